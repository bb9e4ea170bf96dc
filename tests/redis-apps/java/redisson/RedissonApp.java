import static java.util.concurrent.TimeUnit.SECONDS;

import java.util.List;
import java.util.Map;
import java.util.Objects;
import java.util.Set;
import java.util.concurrent.Callable;
import java.util.concurrent.Executors;
import org.redisson.Redisson;
import org.redisson.api.RedissonClient;
import org.redisson.config.Config;

/** Two Redisson clients in the mode for a single server, which share locks, maps and queues. */
public class RedissonApp {
    public static void main(String[] arguments) {
        try {
            RedissonClient first = connect(), second = connect();
            checkLock(first, second);
            checkMaps(first, second);
            checkQueues(first, second);
            first.shutdown();
            second.shutdown();
            System.out.println("passed: Redisson " + Redisson.class.getPackage().getImplementationVersion());
            System.exit(0);
        } catch (Throwable error) {
            error.printStackTrace();
            System.exit(1);
        }
    }

    static RedissonClient connect() {
        var config = new Config();
        config.useSingleServer().setAddress(System.getenv("REDIS_URL"));
        return Redisson.create(config);
    }

    static void checkLock(RedissonClient first, RedissonClient second) throws Exception {
        var lock = first.getLock("lock");
        lock.lock();
        lock.lock();
        expect(lock.getHoldCount(), 2);
        lock.unlock();
        expect(second.getLock("lock").tryLock(), false);
        lock.unlock();

        var threads = Executors.newFixedThreadPool(4);
        var tasks = List.of(increments(first), increments(first), increments(second), increments(second));
        for (var task : threads.invokeAll(tasks)) task.get();
        expect(first.getAtomicLong("counter").get(), 80L);
        expect(lock.isLocked(), false);
    }

    /** Reads and writes separately, so that the count is exact only if the lock excludes the others. */
    static Callable<Void> increments(RedissonClient client) {
        return () -> {
            var lock = client.getLock("lock");
            var counter = client.getAtomicLong("counter");
            for (int i = 0; i < 20; i++) {
                // Less than the lease of 30 s, after which a waiter would try again without the unlock message.
                expect(lock.tryLock(25, SECONDS), true);
                counter.set(counter.get() + 1);
                lock.unlock();
            }
            return null;
        };
    }

    static void checkMaps(RedissonClient first, RedissonClient second) throws Exception {
        var map = first.<String, Integer>getMap("map");
        map.putAll(Map.of("a", 1, "b", 2));
        expect(map.put("a", 3), 1);
        expect(map.putIfAbsent("b", 9), 2);
        expect(map.replace("b", 2, 4), true);
        expect(map.merge("a", 2, Integer::sum), 5);
        expect(second.getMap("map").readAllMap(), Map.of("a", 5, "b", 4));
        expect(map.remove("a"), 5);
        expect(Set.copyOf(second.getMap("map").keySet()), Set.of("b"));

        var cache = first.<String, String>getMapCache("cache");
        cache.put("kept", "x");
        cache.put("brief", "y", 3, SECONDS);
        expect(second.getMapCache("cache").get("brief"), "y");
        Thread.sleep(3100);
        expect(second.getMapCache("cache").readAllMap(), Map.of("kept", "x"));
    }

    static void checkQueues(RedissonClient first, RedissonClient second) throws Exception {
        var producer = first.<Integer>getBlockingQueue("queue");
        var consumer = second.<Integer>getBlockingQueue("queue");
        var waiting = consumer.takeAsync();
        for (int n = 0; n < 4; n++) producer.put(n);
        expect(waiting.get(25, SECONDS), 0);
        expect(consumer.poll(), 1);
        expect(consumer.pollLastAndOfferFirstTo("taken", 25, SECONDS), 3);
        expect(first.getQueue("taken").readAll(), List.of(3));
        expect(second.<Integer>getBlockingQueue("empty").pollFromAny(25, SECONDS, "queue"), 2);
        expect(producer.readAll(), List.of());
    }

    static void expect(Object actual, Object expected) {
        if (!Objects.equals(actual, expected)) throw new AssertionError("expected " + expected + ", got " + actual);
    }
}
