package io.keystead;

import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertTrue;

import io.keystead.functions.Samples;
import io.keystead.functions.ScalarFunction;
import java.util.List;
import java.util.stream.Collectors;
import java.util.stream.IntStream;
import org.junit.jupiter.api.AfterAll;
import org.junit.jupiter.api.BeforeAll;
import org.junit.jupiter.api.Test;
import org.junit.jupiter.api.condition.EnabledIf;

@EnabledIf("io.keystead.Peers#haveSql")
class FunctionsTest extends OnePeer {
    private static final String DEAD_LETTERS = "SET 'pipeline.on-error' = 'dead-letter'; ";

    private Worker worker;

    @BeforeAll
    void serve() {
        worker = Worker.builder("samples")
                .function("inverse", ScalarFunction.of(long.class, long.class, n -> 12 / n))
                .function("inverses", new Samples.Inverses())
                .function("later", new Samples.Later())
                .function("copies", new Samples.Repeat())
                .function("inverse_sum", new Samples.InverseSum())
                .function("total", new Samples.Total())
                .function("idle", new Samples.Idle())
                .function("filler", ScalarFunction.of(int.class, String.class, "x"::repeat))
                .function("everything", new Samples.Constant())
                .function("same", ScalarFunction.of(Samples.All.class, Samples.All.class, all -> all))
                .function("blank", ScalarFunction.of(int.class, Samples.All.class, n -> n == 0 ? null : Samples.NULLS))
                .function("is_full", ScalarFunction.of(Samples.All.class, boolean.class, Samples.FULL::equals))
                .function("is_blank", ScalarFunction.of(Samples.All.class, boolean.class, Samples.NULLS::equals))
                .function("same_bytes", ScalarFunction.of(byte[].class, byte[].class, bytes -> bytes))
                .start(peers.client());
    }

    @AfterAll
    void closeWorker() {
        worker.close();
    }

    @Test
    void scalarAndTableFunctionsRunInAQuery() {
        sql("CREATE TABLE # (n INT); INSERT INTO # VALUES (1), (2), (NULL)");
        assertEquals("[[12, 12, 12], [6, 6, 6], [null, null, null]]",
                rows("SELECT inverse(n), INVERSES(n), later(n) FROM #"));
        assertEquals("[[1, 0], [2, 0], [2, 1]]", rows("SELECT n, f0 FROM #, LATERAL TABLE(copies(n))"));
        assertEquals("[[1, 0], [2, 0], [2, 1], [null, null]]",
                rows("SELECT n, i FROM # LEFT JOIN LATERAL TABLE(copies(n)) AS c(i) ON TRUE"));
        assertEquals("[[2]]", rows("CREATE TEMPORARY FUNCTION other AS 'samples.inverse' LANGUAGE JAVA; "
                + "SELECT n FROM # WHERE other(n) = 6"));
    }

    @Test
    void allTypesKeepTheirValues() {
        assertEquals("[[true, true, true]]",
                rows("SELECT is_full(same(everything())), is_blank(same(blank(1))), same(blank(0)) IS NULL"));
        assertEquals("[[true, -128, 32767, -7, -9223372036854775808, 1.5, NaN, -12.50, é😀, DELETE, 0001-01-01, "
                + "23:59:59.999999, 1969-12-31T23:59:59.999999, 9999-12-31T23:59:59.999, 1969-12-31T23:59:59, 1, 5]]",
                rows("SELECT a.flag, a.i8, a.i16, a.i32, a.i64, a.f32, a.f64, a.price, a.label, a.kind, a.born, "
                + "a.clock, a.micros, a.millis, a.whole, a.lists[1][1], b.n "
                + "FROM (SELECT a, a.named['a'] b FROM (SELECT everything() a))"));
        assertEquals("[[true, true]]", rows("SELECT same_bytes(x'00ff') = x'00ff', same_bytes(NULL) IS NULL"));
    }

    @Test
    void largeRepliesAreSplit() {
        sql("CREATE TABLE # (n INT); INSERT INTO # VALUES (6000000), (6000001), (6000002)");
        assertEquals("[[18000003]]", rows("SELECT SUM(CHAR_LENGTH(filler(n))) FROM #"));
        Samples.failsWith(() -> rows("SELECT CHAR_LENGTH(filler(17000000))"), "filler");
    }

    @Test
    void anAggregateRetractsAndMerges() {
        sql("CREATE TABLE # (k INT PRIMARY KEY, n INT); CREATE MATERIALIZED VIEW #v AS SELECT inverse_sum(n) s FROM #");
        assertEquals("[[0]]", rows("SELECT inverse_sum(n) FROM #"));
        sql("INSERT INTO # VALUES (1, 1), (2, 2), (3, 3), (4, NULL)");
        awaitRows("[[22]]", "#v");
        sql("UPDATE # SET n = 4 WHERE k = 1; DELETE FROM # WHERE k = 2");
        awaitRows("[[7]]", "#v");
        assertEquals("[[0, 0], [1, 7]]", rows("SELECT k % 2, inverse_sum(n) FROM # GROUP BY k % 2"));
    }

    @Test
    void anAggregateRunsInWindows() {
        createEvents();
        sql("CREATE MATERIALIZED VIEW #h AS SELECT inverse_sum(n) s FROM TABLE(HOP(TABLE #, DESCRIPTOR(ts), "
                + "INTERVAL '2' SECOND, INTERVAL '4' SECOND)) GROUP BY window_start, window_end; "
                + "CREATE MATERIALIZED VIEW #o AS SELECT inverse_sum(n) OVER (PARTITION BY k ORDER BY ts) s FROM #");
        insertEvents(1, 2, 3);
        awaitRows("[[18], [22], [4]]", "#h");
        awaitRows("[[12], [18], [22]]", "#o");
    }

    @Test
    void aProcessFunctionHasTimersAndSideOutputsAndUndoesAFailedRow() {
        createEvents();
        String call = " AS SELECT * FROM total(TABLE # PARTITION BY k ORDER BY ts, gap => 5, on_time => DESCRIPTOR(ts)";
        sql(DEAD_LETTERS + "CREATE MATERIALIZED VIEW #v" + call + ")");
        sql(DEAD_LETTERS + "CREATE MATERIALIZED VIEW #s" + call + ", output => 'closed')");
        insertEvents(1, 2, 13);
        awaitRows("[[a, 1, 2030-01-01T00:00], [a, 3, 2030-01-01T00:00:01]]", "#v");
        awaitRows("[[a, [a]=3, 2030-01-01T00:00:06]]", "#s");
        awaitDeadLetter(name + "v");
    }

    @Test
    void aProcessFunctionSeesUpdates() {
        sql("CREATE TABLE # (k INT PRIMARY KEY, n INT); INSERT INTO # VALUES (1, 5); "
                + "CREATE MATERIALIZED VIEW #v AS SELECT n FROM total(TABLE # PARTITION BY k, 0)");
        sql("UPDATE # SET n = 7; FLUSH #v; DELETE FROM #");
        awaitRows("[[0], [0], [5], [7]]", "#v");
        Samples.failsWith(
                () -> sql("CREATE MATERIALIZED VIEW #w AS SELECT * FROM idle(TABLE # PARTITION BY k)"), "idle");
    }

    @Test
    void processingTimeFiresTimersAndExpiresState() {
        sql("CREATE TABLE # (k INT, n INT); CREATE MATERIALIZED VIEW #v AS SELECT * FROM idle(TABLE # PARTITION BY k)");
        sql("INSERT INTO # VALUES (1, 5), (NULL, 6)");
        awaitRows("[[1, [] {5=true}], [null, [] {6=true}]]", "#v");
    }

    @Test
    void anExceptionFollowsTheErrorPolicy() {
        List<String> functions = List.of("inverse", "inverses", "later", "inverse_sum");
        sql("CREATE TABLE # (n INT); CREATE MATERIALIZED VIEW #stop AS SELECT inverse(n) r FROM #");
        functions.forEach(
                f -> sql(DEAD_LETTERS + "CREATE MATERIALIZED VIEW #" + f + " AS SELECT " + f + "(n) r FROM #"));
        sql(DEAD_LETTERS + "CREATE MATERIALIZED VIEW #rows AS SELECT f0 FROM #, LATERAL TABLE(copies(n - 1))");
        sql("INSERT INTO # VALUES (1), (0), (2)");
        for (String function : functions) {
            Samples.failsWith(() -> rows("SELECT " + function + "(n) FROM #"), "ArithmeticException", ".java:");
            awaitRows(function.equals("inverse_sum") ? "[[18]]" : "[[12], [6]]", "#" + function);
            awaitDeadLetter(name + function);
        }
        awaitRows("[[0]]", "#rows");
        awaitDeadLetter(name + "rows");
        awaitStop(name + "stop", "FunctionsTest.java:");
    }

    @Test
    void unreadableStateStopsAJobUntilARollback() {
        sql("CREATE TABLE # (k INT, n INT); INSERT INTO # VALUES (1, 5); " + DEAD_LETTERS
                + "CREATE MATERIALIZED VIEW #v AS SELECT n FROM total(TABLE # PARTITION BY k, 0)");
        awaitRows("[[5]]", "#v");
        var next = Worker.builder("samples").version(2).function("total", new Samples.Misread()).start(peers.client());
        try (next) {
            sql("INSERT INTO # VALUES (1, 2)");
            awaitStop(name + "v", "stored state sum");
        }
        grid.pipeline("view-" + name + "v").resume();
        awaitRows("[[5], [7]]", "#v");
    }

    private void createEvents() {
        sql("CREATE TABLE # (k STRING, n INT, ts TIMESTAMP(3), WATERMARK FOR ts AS ts - INTERVAL '1' SECOND)");
    }

    /** One row a second, and a later one that only moves the watermark. */
    private void insertEvents(int... numbers) {
        sql(IntStream.range(0, numbers.length)
                .mapToObj(at -> "('a', " + numbers[at] + ", '2030-01-01 00:00:0" + at + "')")
                .collect(Collectors.joining(", ", "INSERT INTO # VALUES ", ", ('z', 1, '2030-01-01 01:00:00')")));
    }

    /** A # stands for the test's name. */
    private SqlResult sql(String script) {
        return grid.sql(script.replace("#", name));
    }

    private String rows(String query) {
        return sql(query).toList().stream().map(row -> row.values().toString()).sorted().toList().toString();
    }

    private void awaitRows(String expected, String view) {
        Deadline until = Deadline.in(Peers.TIMEOUT);
        String query = "FLUSH " + view + "; SELECT * FROM " + view;
        while (!rows(query).equals(expected) && !until.hasPassed()) {
            Deadline.sleep(50);
        }
        assertEquals(expected, rows(query));
    }

    private void awaitDeadLetter(String view) {
        Peers.eventually(() -> peers.command("scan", "view-" + view + ".dead-letters").contains(".java:"));
    }

    private void awaitStop(String view, String cause) {
        Peers.eventually(() -> grid.pipeline("view-" + view).status() == Pipeline.Status.FAILED);
        String report = peers.command("pipeline", "show", "view-" + view);
        assertTrue(report.contains(cause), report);
    }
}
