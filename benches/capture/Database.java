import java.net.URI;
import java.sql.Connection;
import java.sql.DriverManager;
import java.sql.ResultSet;
import java.sql.SQLException;
import java.sql.Statement;
import java.util.List;

/** The captured table, and the load on it. Its rows have about 100 bytes, as in pgbench. */
final class Database {
    /** A transaction updates this many neighbouring rows, and so one of each branch. */
    static final int BRANCHES = 10;
    static final String TOTALS = "SELECT branch, COUNT(*) AS n, SUM(balance) AS balance, SUM(CHAR_LENGTH(note)) AS notes"
        + " FROM accounts GROUP BY branch";

    final URI url;
    final boolean isPostgres;
    final String user;
    final String password;
    final String name;
    private final int rows;
    private final Connection connection;

    Database(URI url, int rows) throws SQLException {
        this.url = url;
        this.rows = rows;
        isPostgres = url.getScheme().equals("postgresql");
        user = url.getUserInfo().split(":")[0];
        password = url.getUserInfo().split(":")[1];
        name = isPostgres ? "postgres" : "bench";
        String server = "jdbc:%s://%s:%d".formatted(isPostgres ? "postgresql" : "mariadb", url.getHost(), url.getPort());
        connection = DriverManager.getConnection(server + url.getPath(), user, password);
        if (!isPostgres) {
            run("CREATE DATABASE bench", "USE bench", "SET GLOBAL innodb_buffer_pool_size = 1073741824");
        }
    }

    String product() {
        return isPostgres ? "PostgreSQL" : "MariaDB";
    }

    /** Each engine gets a new table. No vacuum takes CPU time from a measurement. */
    void load() throws SQLException {
        run("DROP TABLE IF EXISTS accounts", "CREATE TABLE accounts (id BIGINT PRIMARY KEY, branch INT, balance INT, note VARCHAR(84))"
            + (isPostgres ? " WITH (autovacuum_enabled = false)" : ""));
        String insert = "INSERT INTO accounts SELECT seq, MOD(seq, %d), 0, RPAD(MD5(CONCAT(seq)), 84, 'x') FROM ".formatted(BRANCHES);
        if (isPostgres) {
            run(insert + "generate_series(0, %d) seq".formatted(rows - 1), "VACUUM ANALYZE accounts", "CHECKPOINT");
        } else {
            run(insert + "seq_0_to_" + (rows - 1), "ANALYZE TABLE accounts");
        }
    }

    void run(String... statements) throws SQLException {
        try (Statement statement = connection.createStatement()) {
            for (String text : statements) {
                statement.execute(text);
            }
        }
    }

    /** The database's own client, which reads the table as fast as it can. */
    ProcessBuilder dump() {
        List<String> command = isPostgres
            ? List.of("psql", "-Xqc", "COPY accounts TO STDOUT", url.toString())
            : List.of("mariadb", "--no-defaults", "--quick", "--batch", "--host=" + url.getHost(), "--port=" + url.getPort(),
                "--user=" + user, "--password=" + password, "--execute=SELECT * FROM accounts", name);
        return new ProcessBuilder(command).redirectOutput(ProcessBuilder.Redirect.DISCARD)
            .redirectError(ProcessBuilder.Redirect.INHERIT);
    }

    /** The rate at which PostgreSQL sends a backlog to its own client, which no engine can exceed by much. */
    double logRate(int changes) throws Exception {
        run("CREATE PUBLICATION own FOR TABLE accounts", "SELECT pg_create_logical_replication_slot('own', 'pgoutput')");
        buildBacklog(changes);
        String end;
        try (Statement statement = connection.createStatement(); ResultSet row = statement.executeQuery("SELECT pg_current_wal_lsn()")) {
            row.next();
            end = row.getString(1);
        }
        // The client stops at the first commit after the end.
        transact(0);
        long began = System.nanoTime();
        Bench.run(new ProcessBuilder("pg_recvlogical", "--dbname=" + url, "--slot=own", "--start", "--no-loop", "--endpos=" + end,
            "--file=/dev/null", "--fsync-interval=0", "--option=proto_version=1", "--option=publication_names=own").inheritIO());
        double rate = Bench.perSecond(changes, began);
        Bench.run(new ProcessBuilder("pg_recvlogical", "--dbname=" + url, "--slot=own", "--drop-slot").inheritIO());
        run("DROP PUBLICATION own");
        return rate;
    }

    /** Without a sync for each commit, it builds up sooner. */
    void buildBacklog(int changes) throws SQLException {
        syncCommits(false);
        for (int number = 0; number < changes / BRANCHES; number++) {
            transact(number);
        }
        syncCommits(true);
        settle();
    }

    /** Runs the transaction with this number. Their rows are spread over the table. */
    void transact(long number) throws SQLException {
        long first = number * 1_000_003 % (rows / BRANCHES) * BRANCHES;
        update(first, BRANCHES);
    }

    void update(long first, int count) throws SQLException {
        run("UPDATE accounts SET balance = balance + 1 WHERE id BETWEEN %d AND %d".formatted(first, first + count - 1));
    }

    private void syncCommits(boolean syncs) throws SQLException {
        run(isPostgres ? "SET synchronous_commit = " + syncs : "SET GLOBAL innodb_flush_log_at_trx_commit = " + (syncs ? 1 : 0));
    }

    /** Ends the writes that the load has left to the background, so that they disturb no measurement. */
    void settle() throws SQLException {
        run(isPostgres ? "CHECKPOINT" : "FLUSH ENGINE LOGS");
    }

    Totals totals() throws SQLException {
        return totals(connection, TOTALS);
    }

    static Totals totals(Connection connection, String query) throws SQLException {
        try (Statement statement = connection.createStatement(); ResultSet branches = statement.executeQuery(query)) {
            Totals totals = new Totals(0, 0, 0);
            while (branches.next()) {
                totals = totals.plus(branches.getLong(2), branches.getLong(3), branches.getLong(4));
            }
            return totals;
        }
    }

    /** Every change adds 1 to a balance, so `balance` counts the changes. */
    record Totals(long rows, long balance, long notes) {
        Totals plus(long rows, long balance, long notes) {
            return new Totals(this.rows + rows, this.balance + balance, this.notes + notes);
        }
    }
}
