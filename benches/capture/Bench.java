import java.io.IOException;
import java.net.URI;
import java.nio.file.Files;
import java.nio.file.Path;
import java.nio.file.StandardOpenOption;
import java.util.Arrays;
import java.util.concurrent.FutureTask;
import java.util.concurrent.locks.LockSupport;
import java.util.logging.LogManager;

/** The measurements of run.sh, on one database. */
public final class Bench {
    private static final int ROWS = number("ROWS");
    private static final int CHANGES = number("CHANGES");
    private static final int RATE = number("RATE");
    private static final long SECOND = 1_000_000_000;
    private static final long PATIENCE = 600 * SECOND;
    /** While rates are measured. More frequent reads, as for the delay, make Keystead take smaller steps. */
    private static final long POLL_MS = 70;

    private final Database database;
    private final Engine engine;
    private final String name;

    private Bench(Database database, Engine engine) {
        this.database = database;
        this.engine = engine;
        name = engine.getClass().getName();
    }

    static int number(String variable) {
        return Integer.parseInt(System.getenv(variable));
    }

    static void run(ProcessBuilder command) throws Exception {
        if (command.start().waitFor() != 0) {
            throw new IllegalStateException(command.command().get(0) + " has failed");
        }
    }

    /** Appends a sample to the file in FIGURES, like benches/figure.sh. */
    private static void figure(Database database, String name, double value) throws IOException {
        String line = "{\"name\": \"%s, %s\", \"value\": %s}%n".formatted(database.product(), name, value);
        Path file = Path.of(System.getenv().getOrDefault("FIGURES", "/dev/null"));
        Files.writeString(file, line, StandardOpenOption.CREATE, StandardOpenOption.APPEND);
    }

    private double figure(String what, double value) throws IOException {
        figure(database, name + ", " + what, value);
        return value;
    }

    public static void main(String[] arguments) {
        LogManager.getLogManager().reset();
        // Debezium's threads would keep the process alive.
        try {
            compare(new Database(URI.create(arguments[0]), ROWS), Path.of(arguments[1]));
            System.exit(0);
        } catch (Exception error) {
            error.printStackTrace();
            System.exit(1);
        }
    }

    private static void compare(Database database, Path folder) throws Exception {
        database.load();
        double[] rates = new double[3];
        for (int at = 0; at < rates.length; at++) {
            long began = System.nanoTime();
            run(database.dump());
            rates[at] = perSecond(ROWS, began);
            figure(database, "client, snapshot", rates[at]);
        }
        Arrays.sort(rates);
        System.out.printf("%s: its own client reads %,.0f rows/s%n", database.product(), rates[1]);
        if (database.isPostgres) {
            double rate = database.logRate(CHANGES);
            figure(database, "client, backlog", rate);
            System.out.printf("  pg_recvlogical: a backlog at %,.0f changes/s%n", rate);
        }
        for (String name : System.getenv("ENGINES").split(" ")) {
            database.load();
            Engine engine = switch (name) {
                case "keystead" -> new Keystead(database, folder);
                case "debezium" -> new Debezium(database, folder);
                default -> throw new IllegalArgumentException("there is no engine " + name);
            };
            Bench bench = new Bench(database, engine);
            bench.snapshot();
            // It also warms up the JVM for the next two.
            bench.largeTransaction();
            bench.delay();
            bench.backlog();
            engine.stop();
        }
    }

    static double perSecond(long count, long since) {
        return (double) count * SECOND / (System.nanoTime() - since);
    }

    private long cpuNanos() {
        return engine.process().info().totalCpuDuration().orElseThrow().toNanos();
    }

    private static void checkPatience(long since) {
        if (System.nanoTime() - since > PATIENCE) {
            throw new IllegalStateException("the engine's totals do not reach the database's");
        }
    }

    private void await(Database.Totals expected) throws Exception {
        for (long began = System.nanoTime(); !engine.totals().equals(expected); Thread.sleep(POLL_MS)) {
            checkPatience(began);
        }
    }

    /** Includes the start of the job, and for Debezium the JVM's warm-up. */
    private void snapshot() throws Exception {
        Database.Totals expected = database.totals();
        database.settle();
        long began = System.nanoTime();
        long cpu = cpuNanos();
        engine.start();
        await(expected);
        System.out.printf("  %s: a snapshot of %,d rows at %,.0f/s, %.1f us of CPU each%n", name, ROWS,
            figure("snapshot", perSecond(ROWS, began)), (cpuNanos() - cpu) / 1e3 / ROWS);
    }

    /** Is timed from the first change that shows, which leaves out the engine's restart. */
    private void backlog() throws Exception {
        long before = engine.totals().balance();
        engine.pause();
        database.buildBacklog(CHANGES);
        Database.Totals expected = database.totals();
        engine.resume();
        long first;
        for (long resumed = System.nanoTime(); (first = engine.totals().balance()) <= before; Thread.sleep(POLL_MS)) {
            checkPatience(resumed);
        }
        long began = System.nanoTime();
        long cpu = cpuNanos();
        await(expected);
        long count = expected.balance() - first;
        if (count < CHANGES / 2) {
            throw new IllegalStateException("the backlog was too short to be timed; raise CHANGES");
        }
        System.out.printf("  %s: a backlog of %,d changes at %,.0f/s, %.1f us of CPU each%n", name, count,
            figure("backlog", perSecond(count, began)), (cpuNanos() - cpu) / 1e3 / count);
    }

    /** From the reply to a commit until the totals show it. The first fifth warms up. */
    private void delay() throws Exception {
        int perSecond = RATE / Database.BRANCHES;
        long[] committed = new long[perSecond * number("LIVE_SECONDS")];
        long[] shown = new long[committed.length];
        long before = engine.firstBalance();
        long began = System.nanoTime();
        FutureTask<Double> load = new FutureTask<>(() -> {
            for (int number = 0; number < committed.length; number++) {
                LockSupport.parkNanos(began + number * SECOND / perSecond - System.nanoTime());
                database.transact(number);
                committed[number] = System.nanoTime();
            }
            return perSecond((long) committed.length * Database.BRANCHES, began);
        });
        new Thread(load).start();
        for (int seen = 0; seen < shown.length; Thread.sleep(1)) {
            int count = (int) Math.max(seen, engine.firstBalance() - before);
            Arrays.fill(shown, seen, count, System.nanoTime());
            seen = count;
            checkPatience(began);
        }
        double rate = figure("live rate", load.get());
        Arrays.setAll(shown, at -> shown[at] - committed[at]);
        long[] delays = Arrays.stream(shown).skip(shown.length / 5).sorted().toArray();
        await(database.totals());
        System.out.printf("  %s: at %,.0f changes/s, a delay of %.1f ms in the median and %.1f ms at p99%n", name, rate,
            figure("p50", delays[delays.length / 2] / 1e6), figure("p99", delays[delays.length * 99 / 100] / 1e6));
    }

    /** The memory is that of the whole process, which for Debezium includes garbage. */
    private void largeTransaction() throws Exception {
        Path process = Path.of("/proc/" + engine.process().pid());
        // Resets the peak to the present size.
        Files.writeString(process.resolve("clear_refs"), "5");
        long before = peakMiB(process);
        int rows = Math.min(ROWS, 1_000_000);
        Database.Totals expected = engine.totals().plus(0, rows, 0);
        database.update(0, rows);
        long began = System.nanoTime();
        await(expected);
        System.out.printf("  %s: one transaction of %,d changes at %,.0f/s; memory peaks at %.0f MiB, from %d%n", name, rows,
            figure("transaction", perSecond(rows, began)), figure("peak", peakMiB(process)), before);
        await(database.totals());
    }

    private static long peakMiB(Path process) throws Exception {
        String line = Files.readAllLines(process.resolve("status")).stream().filter(it -> it.startsWith("VmHWM:")).findAny().orElseThrow();
        return Long.parseLong(line.replaceAll("\\D", "")) / 1024;
    }
}
