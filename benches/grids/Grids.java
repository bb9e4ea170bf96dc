import java.io.BufferedReader;
import java.io.InputStreamReader;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.CompletionStage;
import java.util.concurrent.ExecutorService;
import java.util.concurrent.Executors;
import java.util.concurrent.ThreadLocalRandom;
import java.util.function.IntFunction;
import java.util.stream.IntStream;

/**
 * The loads of `keystead bench` on other grids. Usage: Grids hazelcast|ignite|ignite-durable [SERVER_NUMBER]
 *
 * <p>Without a number it is the client, which reads lines of `LOAD KEYS SECONDS` and answers each with a line of JSON.
 * A wrong reply or a failed request ends it.
 */
public final class Grids {
    private static final int VALUE_SIZE = 100;
    private static final long HOUR = 480_000;

    private final Store store;
    /** Ignite binds a transaction to its thread. */
    private final ExecutorService threads = Executors.newFixedThreadPool(ClosedLoop.IN_FLIGHT);
    private String[] keys;
    private String prepared = "";

    private Grids(Store store) {
        this.store = store;
    }

    public static void main(String[] arguments) {
        try {
            boolean isHazelcast = arguments[0].equals("hazelcast");
            if (arguments.length == 1) {
                new Grids(isHazelcast ? new HazelcastStore() : new IgniteStore()).answer();
                System.exit(0);
            } else if (isHazelcast) {
                HazelcastStore.serve(Integer.parseInt(arguments[1]));
            } else {
                IgniteStore.serve(Integer.parseInt(arguments[1]), arguments[0].equals("ignite-durable"));
            }
        } catch (Exception error) {
            error.printStackTrace();
            // The grid's threads would keep the process alive.
            Runtime.getRuntime().halt(1);
        }
    }

    private void answer() throws Exception {
        BufferedReader input = new BufferedReader(new InputStreamReader(System.in));
        for (String line; (line = input.readLine()) != null; ) {
            String[] words = line.split(" ");
            String load = words[0];
            if (!prepared.equals(load + words[1])) {
                prepare(load, Integer.parseInt(words[1]));
                prepared = load + words[1];
            }
            ClosedLoop.Result result = ClosedLoop.run(Double.parseDouble(words[2]), Integer.MAX_VALUE, requests(load));
            if (load.equals("transfers")) {
                check(((IgniteStore) store).sumOfAccounts() == 0, "the accounts do not sum to 0");
            }
            System.out.println("{\"rate\": " + result.perSecond() + ", \"p99_ms\": " + result.p99Ms() + "}");
        }
    }

    private void prepare(String load, int count) {
        keys = IntStream.range(0, count).mapToObj("key-%08d"::formatted).toArray(String[]::new);
        switch (load) {
            case "gets" -> ClosedLoop.run(Double.POSITIVE_INFINITY, count, number -> store.put(keys[number], value()));
            case "transfers" -> ((IgniteStore) store).openAccounts(keys);
            case "tasks" -> {
                // One event an hour, until the first ones have left the window.
                for (int age = 0; age < Window.HOURS + 2; age++) {
                    long total = store.addToWindow("probe", HOUR + age, 1).toCompletableFuture().join();
                    check(total == Math.min(age + 1, Window.HOURS), "a window's total is wrong");
                }
            }
            default -> { }
        }
    }

    private IntFunction<CompletionStage<?>> requests(String load) {
        return switch (load) {
            case "puts" -> number -> store.put(key(), value());
            case "gets" -> number -> store.get(key())
                .thenAcceptAsync(value -> check(value.length == VALUE_SIZE, "a value is wrong"), Runnable::run);
            case "tasks" -> number -> store.addToWindow(key(), HOUR, 1 + ThreadLocalRandom.current().nextInt(10_000));
            case "transfers" ->
                number -> CompletableFuture.runAsync(() -> ((IgniteStore) store).transfer(key(), key()), threads);
            default -> throw new IllegalArgumentException("there is no load " + load);
        };
    }

    private String key() {
        return keys[ThreadLocalRandom.current().nextInt(keys.length)];
    }

    private static byte[] value() {
        byte[] value = new byte[VALUE_SIZE];
        ThreadLocalRandom.current().nextBytes(value);
        return value;
    }

    private static void check(boolean holds, String otherwise) {
        if (!holds) {
            throw new IllegalStateException(otherwise);
        }
    }
}
