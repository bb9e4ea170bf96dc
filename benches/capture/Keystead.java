import java.nio.file.Path;
import java.sql.Connection;
import java.sql.DriverManager;
import java.sql.PreparedStatement;
import java.sql.ResultSet;
import java.sql.SQLException;
import java.sql.Statement;

/** One durable peer with default settings, and a materialized view that a Postgres client reads. */
final class Keystead implements Engine {
    private static final String PROGRAM = System.getenv("KEYSTEAD");
    private static final int PORT = Bench.number("KEYSTEAD_SERVERS_PORT") + 50;
    private static final String ADDRESS = "127.0.0.1:" + PORT;

    private final Database database;
    private final Process peer;
    private final Connection connection;
    private PreparedStatement firstBalance;

    Keystead(Database database, Path folder) throws Exception {
        this.database = database;
        peer = new ProcessBuilder(PROGRAM, "start", "--name", "n1", "--listen", ADDRESS, "--postgres", "127.0.0.1:" + (PORT + 1),
            "--data", folder.resolve("n1").toString()).redirectErrorStream(true).redirectOutput(folder.resolve("n1.log").toFile()).start();
        Runtime.getRuntime().addShutdownHook(new Thread(peer::destroyForcibly));
        connection = connect();
        run("""
            CREATE TABLE accounts (id BIGINT PRIMARY KEY NOT ENFORCED, branch INT, balance INT, note STRING) WITH (
              'connector' = '%s', 'hostname' = '%s', 'port' = '%d', 'username' = '%s', 'password' = '%s',
              'database-name' = '%s', 'table-name' = 'accounts')""".formatted(database.isPostgres ? "postgres-cdc" : "mysql-cdc",
            database.url.getHost(), database.url.getPort(), database.user, database.password, database.name));
    }

    private Connection connect() throws Exception {
        for (int tries = 1; ; tries++) {
            try {
                return DriverManager.getConnection("jdbc:postgresql://127.0.0.1:%d/keystead?user=me".formatted(PORT + 1));
            } catch (SQLException error) {
                if (tries == 300 || !peer.isAlive()) {
                    throw error;
                }
                Thread.sleep(100);
            }
        }
    }

    private void run(String text) throws SQLException {
        try (Statement statement = connection.createStatement()) {
            statement.execute(text);
        }
    }

    private void control(String action) throws Exception {
        ProcessBuilder command = new ProcessBuilder(PROGRAM, "--endpoint", ADDRESS, "pipeline", action, "view-totals");
        Bench.run(command.redirectOutput(ProcessBuilder.Redirect.DISCARD).redirectError(ProcessBuilder.Redirect.INHERIT));
    }

    @Override
    public void start() throws SQLException {
        run("CREATE MATERIALIZED VIEW totals AS " + Database.TOTALS);
        firstBalance = connection.prepareStatement("SELECT balance FROM totals WHERE branch = 0");
    }

    @Override
    public void pause() throws Exception {
        control("pause");
    }

    @Override
    public void resume() throws Exception {
        control("resume");
    }

    @Override
    public Database.Totals totals() throws SQLException {
        return Database.totals(connection, "SELECT * FROM totals");
    }

    @Override
    public long firstBalance() throws SQLException {
        try (ResultSet row = firstBalance.executeQuery()) {
            return row.next() ? row.getLong(1) : 0;
        }
    }

    @Override
    public ProcessHandle process() {
        return peer.toHandle();
    }

    @Override
    public void stop() throws Exception {
        run("DROP MATERIALIZED VIEW totals");
        peer.destroyForcibly().waitFor();
    }
}
