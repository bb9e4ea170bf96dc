package io.keystead;

import static org.junit.jupiter.api.Assertions.assertDoesNotThrow;
import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertThrows;

import io.keystead.v1.ClusterGrpc;
import io.keystead.v1.DropMapRequest;
import java.time.Duration;
import java.util.List;
import java.util.Map;
import java.util.concurrent.atomic.AtomicReference;
import java.util.function.BooleanSupplier;
import java.util.function.Supplier;
import org.junit.jupiter.api.AfterEach;
import org.junit.jupiter.api.BeforeEach;
import org.junit.jupiter.api.Test;
import org.junit.jupiter.api.condition.EnabledIf;

@EnabledIf("io.keystead.Peers#areAvailable")
class LostRepliesTest extends OnePeer {
    private Proxy proxy;
    private KeysteadClient proxied;
    private GridMap<String, Long> direct;
    private GridMap<String, Long> map;

    @BeforeEach
    void connect() {
        proxy = new Proxy(peers.endpoints());
        proxied = proxy.connect();
        direct = numbers(grid);
        map = numbers(proxied);
        map.put("a", 0L);
    }

    @AfterEach
    void disconnect() {
        proxied.close();
        proxy.close();
    }

    private <T> T losingReply(Supplier<T> call, BooleanSupplier applied, Runnable then) {
        proxy.mute();
        var result = Peers.inBackground(call);
        Peers.eventually(applied);
        then.run();
        return result.join();
    }

    private String failedIncrement() {
        return assertThrows(KeysteadException.class, () -> map.increment("a", 1)).code();
    }

    @Test
    void aRetryGetsTheFirstAttemptsReply() {
        assertEquals(1L, losingReply(() -> map.increment("a", 1), () -> direct.get("a") == 1, proxy::cut));
        assertEquals(true, losingReply(() -> map.putIfAbsent("b", 1L), () -> direct.containsKey("b"), proxy::cut));
        losingReply(() -> proxied.callInTransaction(transaction -> {
            transaction.increment(map, "a", 1);
            transaction.increment(map, "b", 1);
            return null;
        }), () -> direct.get("a") == 2, proxy::cut);
        assertEquals(Map.of("a", 2L, "b", 2L), direct.getAll(List.of("a", "b")));
    }

    @Test
    void aPushIsCommittedOnce() {
        var observer = grid.launch("tally", name, null).pusher("events", "p");
        var pusher = proxied.pipeline(name).pusher("events", "p");
        pusher.send(Tally.ONE);
        assertEquals(1L, losingReply(() -> {
            pusher.flush();
            return pusher.committed();
        }, () -> observer.committed() == 1, proxy::cut));
    }

    @Test
    void aTimeoutIsUnknownOnlyIfTheWriteWasSent() {
        map = new GridMap<>(new Transport(map.transport.connection(), Duration.ofSeconds(3)), map.format);
        assertEquals("KS3008", losingReply(this::failedIncrement, () -> direct.get("a") == 1, proxy::close));
        assertEquals("KS3003", failedIncrement());
    }

    @Test
    void closingTheClientLeavesAWriteUnknown() {
        assertEquals("KS3008", losingReply(this::failedIncrement, () -> direct.get("a") == 1, proxied::close));
        assertEquals("KS1001", failedIncrement());
    }

    @Test
    void anInterruptLeavesAWriteUnknown() {
        AtomicReference<Thread> writer = new AtomicReference<>();
        assertEquals(List.of("KS3008", "KS3007"), losingReply(() -> {
            writer.set(Thread.currentThread());
            return List.of(failedIncrement(), failedIncrement());
        }, () -> direct.get("a") == 1, () -> writer.get().interrupt()));
    }

    @Test
    void theRetryOfADropSucceeds() {
        // dropMap would wait for its look-up while the proxy is muted.
        var request = DropMapRequest.newBuilder().setName(name).setId(map.format.descriptor().getId()).build();
        assertDoesNotThrow(() -> losingReply(() -> {
            map.transport.remove(ClusterGrpc.getDropMapMethod(), request);
            return null;
        }, () -> !grid.mapNames().contains(name), proxy::cut));
    }

    @Test
    void aWatchGetsTheEventsThatWereLost() {
        try (var watch = map.watch().open()) {
            proxy.mute();
            Tally.range(1, 20).forEach(value -> direct.put("a", value));
            proxy.cut();
            assertEquals(Tally.range(1, 20), Peers.take(watch, 20).stream().map(MapEvent::value).toList());
        }
    }

    @Test
    void aWatchLeavesASilentPeer() {
        try (var client = peers.client().endpoints(proxy.address(), peers.endpoints()).connect();
                var watch = numbers(client).watch().open()) {
            proxy.mute();
            direct.put("a", 7L);
            assertEquals(7, Peers.take(watch, 1).get(0).value());
        }
    }
}
