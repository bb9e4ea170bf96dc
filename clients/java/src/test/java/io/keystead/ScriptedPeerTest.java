package io.keystead;

import static io.keystead.OnePeer.fails;
import static org.junit.jupiter.api.Assertions.assertAll;
import static org.junit.jupiter.api.Assertions.assertEquals;

import io.grpc.Metadata;
import io.grpc.Server;
import io.grpc.ServerCall;
import io.grpc.ServerCallHandler;
import io.grpc.ServerServiceDefinition;
import io.grpc.Status;
import io.grpc.netty.shaded.io.grpc.netty.NettyServerBuilder;
import io.keystead.v1.BroadcastReply;
import io.keystead.v1.ClusterGrpc;
import io.keystead.v1.LeaderRange;
import io.keystead.v1.MapDescriptor;
import io.keystead.v1.MapsReply;
import io.keystead.v1.Payload;
import io.keystead.v1.PlacementReply;
import io.keystead.v1.Retry;
import io.keystead.v1.TasksGrpc;
import io.keystead.v1.TimeReply;
import io.keystead.v1.ValueCodec;
import java.io.IOException;
import java.net.InetSocketAddress;
import java.time.Duration;
import java.util.List;
import java.util.Objects;
import java.util.Queue;
import java.util.Set;
import java.util.concurrent.ConcurrentLinkedQueue;
import java.util.function.Supplier;
import org.junit.jupiter.api.AfterEach;
import org.junit.jupiter.api.BeforeEach;
import org.junit.jupiter.api.Test;

/** Sequences of replies that real peers give only in a race. */
class ScriptedPeerTest {
    private static final PlacementReply FORMED =
            PlacementReply.newBuilder().setGrid("7".repeat(32)).addPartitions(LeaderRange.getDefaultInstance()).build();

    private final Queue<PlacementReply> placements = new ConcurrentLinkedQueue<>();
    private final Queue<List<BroadcastReply>> broadcasts = new ConcurrentLinkedQueue<>();
    private final Queue<io.keystead.v1.Error> errors = new ConcurrentLinkedQueue<>();
    private volatile String boundGrid;
    private Server server;

    @BeforeEach
    void start() throws IOException {
        var maps = MapsReply.newBuilder().addMaps(MapDescriptor.newBuilder().setName("old")).build();
        var cluster = ServerServiceDefinition.builder(ClusterGrpc.SERVICE_NAME)
                .addMethod(ClusterGrpc.getPlacementMethod(),
                        replying(() -> List.of(Objects.requireNonNullElse(placements.poll(), FORMED))))
                .addMethod(ClusterGrpc.getTimeMethod(),
                        replying(() -> List.of(TimeReply.newBuilder().setTime(1).build())))
                .addMethod(ClusterGrpc.getMapsMethod(), replying(() -> List.of(maps)))
                .addMethod(ClusterGrpc.getCreateMapMethod(), failing())
                .addMethod(ClusterGrpc.getDropMapMethod(), failing());
        var tasks = ServerServiceDefinition.builder(TasksGrpc.SERVICE_NAME)
                .addMethod(TasksGrpc.getBroadcastMethod(), replying(broadcasts::remove));
        server = NettyServerBuilder.forAddress(new InetSocketAddress("127.0.0.1", 0))
                .addService(cluster.build()).addService(tasks.build()).build().start();
    }

    @AfterEach
    void stop() {
        server.shutdownNow();
    }

    @Test
    void aBroadcastKeepsTheAnswersOfRetiredPartitions() {
        // 0 and 1 merge into 4 after the task has run in 0. So 4 runs it for the slots of 1, and refuses it for all.
        broadcasts.add(List.of(answer(0, 3), answer(4, 3)));
        broadcasts.add(List.of(failure(4, 2, "KS3009", Retry.RETRY_NEVER)));
        broadcasts.add(List.of(failure(4, 2, "KS3009", Retry.RETRY_NEVER), answer(5, 2)));
        assertEquals(Set.of(0, 4, 5), broadcast());
    }

    @Test
    void aBroadcastReportsAnAnswerThatAMergeHasLost() {
        broadcasts.add(List.of(failure(0, 2, "KS3008", Retry.RETRY_SAME_PEER), answer(2, 2)));
        broadcasts.add(List.of(failure(2, 1, "KS3009", Retry.RETRY_NEVER)));
        fails("KS3009", this::broadcast);
    }

    @Test
    void successorsMayAnswerForAPartitionThatFailed() {
        broadcasts.add(List.of(failure(0, 1, "KS3002", Retry.RETRY_OTHER_PEER)));
        broadcasts.add(List.of(answer(1, 2), answer(2, 2)));
        assertEquals(Set.of(1, 2), broadcast());
    }

    @Test
    void connectingWaitsUntilTheGridHasFormed() {
        placements.add(PlacementReply.newBuilder().setGrid("0".repeat(32)).build());
        try (var grid = connect()) {
            grid.mapNames();
            assertEquals(FORMED.getGrid(), boundGrid);
        }
    }

    @Test
    void aChangeOfTheMetadataIsInDoubtAfterAConflict() {
        leavesChangesInDoubt(error("KS2005", Retry.RETRY_SAME_PEER));
    }

    @Test
    void aChangeOfTheMetadataIsInDoubtWithoutAMajority() {
        leavesChangesInDoubt(error("KS3013", Retry.RETRY_OTHER_PEER));
    }

    private void leavesChangesInDoubt(io.keystead.v1.Error first) {
        // A denial ends the retries, and says nothing about the attempt before it.
        var denial = error("KS6004", Retry.RETRY_NEVER);
        errors.addAll(List.of(first, denial, first, denial));
        try (var grid = connect()) {
            assertAll(() -> fails("KS3008", () -> grid.getOrCreateMap("new", Codec.STRING, Codec.LONG)),
                    () -> fails("KS3008", () -> grid.dropMap("old")));
        }
    }

    private KeysteadClient connect() {
        String address = "127.0.0.1:" + server.getPort();
        return KeysteadClient.builder().endpoints(address).timeout(Duration.ofMinutes(1)).connect();
    }

    private Set<Integer> broadcast() {
        try (var grid = connect()) {
            return grid.tasks().broadcast("count", 0, Integer.class).keySet();
        }
    }

    private <Q, R> ServerCallHandler<Q, R> replying(Supplier<List<R>> replies) {
        return (call, headers) -> whenAsked(call, () -> {
            boundGrid = headers.get(Metadata.Key.of("keystead-grid", Metadata.ASCII_STRING_MARSHALLER));
            call.sendHeaders(new Metadata());
            replies.get().forEach(call::sendMessage);
            call.close(Status.OK, new Metadata());
        });
    }

    private <Q, R> ServerCallHandler<Q, R> failing() {
        return (call, headers) -> whenAsked(call, () -> {
            Metadata trailers = new Metadata();
            var details = Metadata.Key.of("grpc-status-details-bin", Metadata.BINARY_BYTE_MARSHALLER);
            trailers.put(details, errors.remove().toByteArray());
            call.close(Status.FAILED_PRECONDITION, trailers);
        });
    }

    private static <Q> ServerCall.Listener<Q> whenAsked(ServerCall<Q, ?> call, Runnable respond) {
        call.request(1);
        return new ServerCall.Listener<>() {
            @Override
            public void onHalfClose() {
                respond.run();
            }
        };
    }

    private static BroadcastReply answer(int partition, int of) {
        var answer = Payload.newBuilder().setCodec(ValueCodec.VALUE_CODEC_JSON).setData(Json.encode(1));
        return BroadcastReply.newBuilder().setPartition(partition).setOf(of).setAnswer(answer).build();
    }

    private static BroadcastReply failure(int partition, int of, String code, Retry retry) {
        return BroadcastReply.newBuilder().setPartition(partition).setOf(of).setError(error(code, retry)).build();
    }

    private static io.keystead.v1.Error error(String code, Retry retry) {
        return io.keystead.v1.Error.newBuilder().setCode(code).setRetry(retry).build();
    }
}
