import java.nio.file.Path;
import java.util.Map;
import org.apache.flink.api.common.JobExecutionResult;
import org.apache.flink.api.common.accumulators.LongCounter;
import org.apache.flink.api.common.functions.MapFunction;
import org.apache.flink.api.common.functions.OpenContext;
import org.apache.flink.api.common.functions.RichMapFunction;
import org.apache.flink.api.common.state.ValueState;
import org.apache.flink.api.common.state.ValueStateDescriptor;
import org.apache.flink.api.common.typeinfo.Types;
import org.apache.flink.api.java.tuple.Tuple2;
import org.apache.flink.api.java.tuple.Tuple3;
import org.apache.flink.configuration.Configuration;
import org.apache.flink.streaming.api.environment.StreamExecutionEnvironment;
import org.apache.flink.streaming.api.functions.sink.v2.DiscardingSink;

/**
 * The events, totals and checksum of `keystead bench --load pipeline`, on Flink in this process.
 *
 * <p>Usage: Rolling hashmap|rocksdb uniform|skewed USERS EVENTS... It runs one job for each number of events, and
 * prints a line of JSON for each. Checkpoints go to the current directory.
 */
public final class Rolling {
    private static final long DAY_MS = 86_400_000;
    private static final long START_MS = 1_600_000_000_000L;
    private static final int DAYS = 7;

    private Rolling() {}

    /** SplitMix64, as in crates/stream/runtime/src/builtin/bench.rs. */
    private static long mix(long number) {
        long bits = number + 0x9E3779B97F4A7C15L;
        bits = (bits ^ bits >>> 30) * 0xBF58476D1CE4E5B9L;
        bits = (bits ^ bits >>> 27) * 0x94D049BB133111EBL;
        return bits ^ bits >>> 31;
    }

    /** Gives the user, the amount and the time of an event. */
    private record Generate(long events, long users, boolean isSkewed)
            implements MapFunction<Long, Tuple3<Long, Long, Long>> {
        @Override
        public Tuple3<Long, Long, Long> map(Long index) {
            long hash = mix(index);
            long halvings = isSkewed ? Long.remainderUnsigned(mix(hash), 64 - Long.numberOfLeadingZeros(users)) : 0;
            long time = START_MS + index * 30 * DAY_MS / events;
            return Tuple3.of(Math.floorMod(hash, users >> halvings), (hash >>> 40) % 10_000, time);
        }
    }

    /** A user has one value, so that an event costs one read and one write: the last day, and then the sums by age. */
    private static final class Total extends RichMapFunction<Tuple3<Long, Long, Long>, Tuple2<Long, Long>> {
        private static final long serialVersionUID = 1;
        private final LongCounter checksum = new LongCounter();
        private transient ValueState<long[]> state;

        @Override
        public void open(OpenContext context) {
            state = getRuntimeContext().getState(new ValueStateDescriptor<>("week", long[].class));
            getRuntimeContext().addAccumulator("checksum", checksum);
        }

        @Override
        public Tuple2<Long, Long> map(Tuple3<Long, Long, Long> event) throws Exception {
            long day = event.f2 / DAY_MS;
            long[] week = state.value();
            if (week == null || day - week[0] >= DAYS) {
                week = new long[] {day, 0};
            } else if (day > week[0]) {
                int shift = (int) (day - week[0]);
                long[] moved = new long[Math.min(week.length + shift, 1 + DAYS)];
                moved[0] = day;
                System.arraycopy(week, 1, moved, 1 + shift, moved.length - 1 - shift);
                week = moved;
            }
            week[1] += event.f1;
            state.update(week);
            long total = 0;
            for (int at = 1; at < week.length; at++) {
                total += week[at];
            }
            checksum.add(mix((event.f0 << 32) + total));
            return Tuple2.of(event.f0, total);
        }
    }

    public static void main(String[] arguments) throws Exception {
        for (int at = 3; at < arguments.length; at++) {
            long events = Long.parseLong(arguments[at]);
            run(arguments[0], new Generate(events, Long.parseLong(arguments[2]), arguments[1].equals("skewed")));
        }
    }

    private static void run(String backend, Generate generate) throws Exception {
        Configuration settings = Configuration.fromMap(Map.of(
            "state.backend.type", backend,
            "execution.checkpointing.interval", "5s",
            "execution.checkpointing.incremental", "true",
            "execution.checkpointing.dir", Path.of("checkpoints").toUri().toString(),
            "restart-strategy.type", "none",
            "pipeline.object-reuse", "true",
            "taskmanager.memory.managed.size", "256m"));
        for (String key : new String[] {"rest.address", "rest.bind-address", "jobmanager.bind-host",
            "taskmanager.host", "taskmanager.bind-host"}) {
            settings.setString(key, "127.0.0.1");
        }
        var flink = StreamExecutionEnvironment.createLocalEnvironment(settings);
        flink.setParallelism(Runtime.getRuntime().availableProcessors());
        // One generator, as in Keystead, keeps each user's events in order.
        flink.fromSequence(0, generate.events() - 1).setParallelism(1)
            .map(generate).setParallelism(1)
            .keyBy(event -> event.f0, Types.LONG)
            .map(new Total())
            .sinkTo(new DiscardingSink<>());
        JobExecutionResult result = flink.execute();
        long checksum = result.getAccumulatorResult("checksum");
        System.out.printf("{\"rate\": %s, \"checksum\": \"%016x\"}%n",
            generate.events() * 1e3 / result.getNetRuntime(), checksum);
    }
}
