import io.debezium.embedded.Connect;
import io.debezium.engine.DebeziumEngine;
import io.debezium.engine.RecordChangeEvent;
import io.debezium.engine.format.ChangeEventFormat;
import java.io.IOException;
import java.nio.file.Path;
import java.util.Arrays;
import java.util.HashMap;
import java.util.List;
import java.util.Map;
import java.util.Properties;
import org.apache.kafka.connect.data.Struct;
import org.apache.kafka.connect.source.SourceRecord;

/** The embedded engine in this process. Its rows and totals are only in the heap, and its events are not serialized. */
final class Debezium implements Engine {
    private record Account(int branch, int balance, String note) {}

    private final Database database;
    private final Properties settings = new Properties();
    private final Map<Long, Account> accounts = new HashMap<>();
    private final Database.Totals[] branches = new Database.Totals[Database.BRANCHES];
    private DebeziumEngine<RecordChangeEvent<SourceRecord>> engine;
    private Thread thread;

    Debezium(Database database, Path folder) {
        this.database = database;
        Arrays.fill(branches, new Database.Totals(0, 0, 0));
        settings.putAll(Map.of("name", "bench", "topic.prefix", "bench",
            "offset.storage.file.filename", folder.resolve("offsets").toString(),
            "database.hostname", database.url.getHost(), "database.port", "" + database.url.getPort(),
            "database.user", database.user, "database.password", database.password,
            // The default of 500 ms would be most of its delay.
            "poll.interval.ms", "2"));
        // As many connections as Keystead's default, and four times the default batches.
        settings.putAll(Map.of("snapshot.max.threads", "4", "max.batch.size", "8192", "max.queue.size", "32768"));
        settings.putAll(database.isPostgres
            ? Map.of("connector.class", "io.debezium.connector.postgresql.PostgresConnector", "plugin.name", "pgoutput",
                "database.dbname", database.name, "table.include.list", "public.accounts", "slot.name", "debezium")
            : Map.of("connector.class", "io.debezium.connector.mariadb.MariaDbConnector", "database.server.id", "2",
                "table.include.list", database.name + ".accounts", "include.schema.changes", "false",
                "schema.history.internal", "io.debezium.storage.file.history.FileSchemaHistory",
                "schema.history.internal.file.filename", folder.resolve("history").toString()));
    }

    private synchronized void count(Account account, int sign) {
        branches[account.branch] = branches[account.branch].plus(sign, sign * account.balance, sign * account.note.length());
    }

    private void consume(List<RecordChangeEvent<SourceRecord>> events,
        DebeziumEngine.RecordCommitter<RecordChangeEvent<SourceRecord>> committer) throws InterruptedException {
        for (RecordChangeEvent<SourceRecord> event : events) {
            Struct value = (Struct) event.record().value();
            if (value.schema().field("after") != null) {
                Struct row = value.getStruct("after");
                Account account = new Account(row.getInt32("branch"), row.getInt32("balance"), row.getString("note"));
                Account old = accounts.put(row.getInt64("id"), account);
                synchronized (this) {
                    if (old != null) {
                        count(old, -1);
                    }
                    count(account, 1);
                }
            }
        }
        // One offset for each batch is enough, and cheaper.
        if (!events.isEmpty()) {
            committer.markProcessed(events.get(events.size() - 1));
        }
        committer.markBatchFinished();
    }

    @Override
    public void start() {
        engine = DebeziumEngine.create(ChangeEventFormat.of(Connect.class)).using(settings).notifying(this::consume).build();
        thread = new Thread(engine);
        thread.start();
    }

    @Override
    public void pause() throws IOException, InterruptedException {
        engine.close();
        thread.join();
    }

    @Override
    public void resume() {
        start();
    }

    @Override
    public synchronized Database.Totals totals() {
        return Arrays.stream(branches).reduce((a, b) -> a.plus(b.rows(), b.balance(), b.notes())).orElseThrow();
    }

    @Override
    public synchronized long firstBalance() {
        return branches[0].balance();
    }

    @Override
    public ProcessHandle process() {
        return ProcessHandle.current();
    }

    @Override
    public void stop() throws Exception {
        pause();
        if (database.isPostgres) {
            database.run("SELECT pg_drop_replication_slot('debezium')");
        }
    }
}
