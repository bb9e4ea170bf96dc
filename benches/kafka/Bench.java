// The load and the measurements of run.sh, and a runner for job.sql on Flink.

import java.nio.file.Files;
import java.nio.file.Path;
import java.time.Duration;
import java.util.ArrayList;
import java.util.BitSet;
import java.util.Collections;
import java.util.List;
import java.util.Map;
import java.util.concurrent.locks.LockSupport;
import java.util.stream.IntStream;
import org.apache.flink.configuration.Configuration;
import org.apache.flink.table.api.TableEnvironment;
import org.apache.kafka.clients.admin.Admin;
import org.apache.kafka.clients.admin.NewTopic;
import org.apache.kafka.clients.consumer.ConsumerRecord;
import org.apache.kafka.clients.consumer.KafkaConsumer;
import org.apache.kafka.clients.producer.KafkaProducer;
import org.apache.kafka.clients.producer.ProducerRecord;
import org.apache.kafka.common.TopicPartition;
import org.apache.kafka.common.serialization.StringDeserializer;
import org.apache.kafka.common.serialization.StringSerializer;

public final class Bench {
    static final String SERVERS = System.getenv("SERVERS"), TOPIC = System.getenv("TOPIC");
    static final int PARTITIONS = 4, BACKLOG = number("BACKLOG"), RATE = number("RATE"), LIVE = RATE * number("LIVE_SECONDS");
    static final long DEADLINE = System.currentTimeMillis() + 300_000;
    static ProcessHandle engine;

    static int number(String variable) {
        return Integer.parseInt(System.getenv(variable));
    }

    public static void main(String[] args) throws Exception {
        switch (args[0]) {
            case "prepare" -> prepare();
            case "measure" -> {
                engine = ProcessHandle.of(Long.parseLong(args[2])).orElseThrow();
                measure(args[1]);
            }
            default -> flink(Path.of(args[1]), args[2]);
        }
    }

    static void prepare() throws Exception {
        try (Admin admin = Admin.create(Map.of("bootstrap.servers", SERVERS))) {
            NewTopic out = new NewTopic(TOPIC + "-out", PARTITIONS, (short) 1);
            out.configs(Map.of("message.timestamp.type", "LogAppendTime"));
            admin.createTopics(List.of(new NewTopic(TOPIC + "-in", PARTITIONS, (short) 1), out)).all().get();
        }
        produce(0, BACKLOG, 0);
    }

    /** A paced message carries the time at which it was due, so that a stall of the producer counts as latency. */
    static void produce(int first, int count, int perSecond) {
        Map<String, Object> config = Map.of("bootstrap.servers", SERVERS, "linger.ms", 2, "batch.size", 262_144);
        try (var producer = new KafkaProducer<>(config, new StringSerializer(), new StringSerializer())) {
            // A first request loads the metadata.
            producer.partitionsFor(TOPIC + "-in");
            long start = System.currentTimeMillis();
            for (int id = first; id < first + count; id++) {
                long due = perSecond == 0 ? start : start + (id - first) * 1_000L / perSecond;
                while (perSecond > 0 && System.currentTimeMillis() < due) LockSupport.parkNanos(500_000);
                String order = "{\"id\":" + id + ",\"sent\":" + due + ",\"customer\":\"customer-" + id % 10_007
                        + "\",\"cents\":" + id % 9_973 + ",\"note\":\"leave it with the neighbour at number " + id % 97 + "\"}";
                producer.send(new ProducerRecord<>(TOPIC + "-in", id % PARTITIONS, null, order));
            }
        }
    }

    static void measure(String label) throws Exception {
        Map<String, Object> config =
                Map.of("bootstrap.servers", SERVERS, "isolation.level", "read_committed", "fetch.max.wait.ms", 10);
        try (var consumer = new KafkaConsumer<>(config, new StringDeserializer(), new StringDeserializer())) {
            var partitions = IntStream.range(0, PARTITIONS).mapToObj(at -> new TopicPartition(TOPIC + "-out", at)).toList();
            consumer.assign(partitions);
            consumer.seekToBeginning(partitions);
            // Reading waits until the engine has finished, so that it does not compete for the processors.
            while (consumer.endOffsets(partitions).values().stream().mapToLong(end -> end).sum() < BACKLOG) {
                checkDeadline();
                Thread.sleep(250);
            }
            BitSet seen = new BitSet();
            long first = Long.MAX_VALUE, last = 0;
            for (int count = 0; count < BACKLOG; checkDeadline()) {
                for (ConsumerRecord<String, String> record : consumer.poll(Duration.ofMillis(100))) {
                    count += once(seen, record);
                    first = Math.min(first, record.timestamp());
                    last = Math.max(last, record.timestamp());
                }
            }
            new Thread(() -> produce(BACKLOG, LIVE, RATE)).start();
            List<Long> delays = new ArrayList<>();
            for (int count = 0; count < LIVE; checkDeadline()) {
                for (ConsumerRecord<String, String> record : consumer.poll(Duration.ofMillis(100))) {
                    count += once(seen, record);
                    // The first fifth warms up.
                    if (count > LIVE / 5) delays.add(System.currentTimeMillis() - field(record, "sent"));
                }
            }
            Collections.sort(delays);
            System.out.printf("| %s | %,d | %,d | %,d |%n", label, BACKLOG * 1_000L / Math.max(1, last - first),
                    delays.get(delays.size() / 2), delays.get(delays.size() * 99 / 100));
        }
    }

    static int once(BitSet seen, ConsumerRecord<String, String> record) {
        int id = (int) field(record, "id");
        if (seen.get(id) || field(record, "gross") != id % 9_973 * 121L / 100) {
            throw new IllegalStateException("a result is doubled or wrong: " + record.value());
        }
        seen.set(id);
        return 1;
    }

    static long field(ConsumerRecord<String, String> record, String name) {
        int start = record.value().indexOf("\"" + name + "\":") + name.length() + 3;
        return Long.parseLong(record.value(), start, record.value().indexOf(',', start), 10);
    }

    static void checkDeadline() {
        if (!engine.isAlive()) throw new IllegalStateException("the engine has stopped");
        if (System.currentTimeMillis() > DEADLINE) throw new IllegalStateException("results are missing after five minutes");
    }

    static void flink(Path job, String directory) throws Exception {
        Configuration config = new Configuration();
        for (String key : List.of("rest.bind-address", "rest.address", "jobmanager.bind-host", "taskmanager.bind-host")) {
            config.setString(key, "127.0.0.1");
        }
        config.setString("parallelism.default", System.getenv("PARALLELISM"));
        config.setString("pipeline.object-reuse", "true");
        config.setString("execution.checkpointing.dir", "file://" + directory);
        TableEnvironment tables = TableEnvironment.create(config);
        for (String statement : Files.readString(job).strip().split(";")) {
            String[] quoted = statement.split("'");
            if (statement.strip().startsWith("SET")) tables.getConfig().set(quoted[1], quoted[3]);
            else tables.executeSql(statement).await();
        }
    }
}
