package io.keystead;

import io.grpc.CallOptions;
import io.grpc.ChannelCredentials;
import io.grpc.ClientCall;
import io.grpc.ConnectivityState;
import io.grpc.Context;
import io.grpc.Grpc;
import io.grpc.ManagedChannel;
import io.grpc.Metadata;
import io.grpc.MethodDescriptor;
import java.net.URI;
import java.util.HashMap;
import java.util.Map;
import java.util.concurrent.ConcurrentHashMap;
import java.util.concurrent.TimeUnit;

/** One gRPC channel for each peer, opened on first use, and single attempts of calls on them. */
final class Channels implements AutoCloseable {
    static final int MAX_REPLY_BYTES = 64 << 20;
    /** How much longer than the peer the client waits, because the peer's own error says more than a timeout. */
    static final int GRACE_MS = 500;
    private static final int RECONNECT_MS = 250;

    private final ChannelCredentials credentials;
    private final Map<Metadata.Key<String>, String> headers = new ConcurrentHashMap<>();
    private final Map<String, Link> links = new HashMap<>();
    private volatile boolean closed;

    private record Link(ManagedChannel channel, RateLimit reconnects) { }

    Channels(ChannelCredentials credentials, String authorization) {
        this.credentials = credentials;
        // This form needs no classes of google.rpc.
        addHeader("keystead-error-details", "bare");
        // A grid that was restored to an earlier state refuses bound watch tokens.
        addHeader("keystead-bind-tokens", "1");
        if (authorization != null) {
            addHeader("authorization", authorization);
        }
    }

    /** Makes peers of other grids refuse this client's calls. */
    void bind(String grid) {
        addHeader("keystead-grid", grid);
    }

    boolean isClosed() {
        return closed;
    }

    <Q, R> R call(String address, MethodDescriptor<Q, R> method, Q request, int millis) throws Failure {
        CallOptions options = CallOptions.DEFAULT.withDeadlineAfter(millis + GRACE_MS, TimeUnit.MILLISECONDS);
        // The call is left to end by itself: cancelling it before its trailers would reset the HTTP/2 stream.
        return start(address, method, request, options).require(Deadline.never());
    }

    <Q, R> Replies<R> open(String address, MethodDescriptor<Q, R> method, Q request) {
        return start(address, method, request, CallOptions.DEFAULT);
    }

    @Override
    public synchronized void close() {
        closed = true;
        links.values().forEach(link -> link.channel().shutdownNow());
        links.clear();
    }

    private void addHeader(String name, String value) {
        headers.put(Metadata.Key.of(name, Metadata.ASCII_STRING_MARSHALLER), value);
    }

    private <Q, R> Replies<R> start(String address, MethodDescriptor<Q, R> method, Q request, CallOptions options) {
        return new Replies<>(address, newCall(address, method, options), metadata(), request);
    }

    Metadata metadata() {
        Metadata metadata = new Metadata();
        headers.forEach(metadata::put);
        return metadata;
    }

    /** A call that is still to be started, with {@link #metadata}. */
    <Q, R> ClientCall<Q, R> newCall(String address, MethodDescriptor<Q, R> method, CallOptions options) {
        Link link = link(address);
        // gRPC's own backoff grows to two minutes, and a restarted peer would stay unused that long.
        if (link.channel().getState(false) == ConnectivityState.TRANSIENT_FAILURE && link.reconnects().isDue()) {
            link.channel().resetConnectBackoff();
        }
        // Inside an application's gRPC handler, the call would otherwise end with that handler's request.
        Context previous = Context.ROOT.attach();
        try {
            return link.channel().newCall(method, options);
        } finally {
            Context.ROOT.detach(previous);
        }
    }

    private synchronized Link link(String address) {
        if (closed) {
            throw Errors.invalid("the client is closed", "connect again");
        }
        return links.computeIfAbsent(address, _ -> new Link(dial(address), new RateLimit(RECONNECT_MS)));
    }

    private ManagedChannel dial(String address) {
        URI target = Addresses.parse(address);
        try {
            return Grpc.newChannelBuilderForAddress(target.getHost(), target.getPort(), credentials)
                    .directExecutor()
                    .disableRetry()
                    .disableServiceConfigLookUp()
                    // A proxy would carry plaintext credentials off loopback.
                    .proxyDetector(_ -> null)
                    .maxInboundMessageSize(MAX_REPLY_BYTES)
                    // Errors in the bare form are not cut to gRPC's default of 8 KiB.
                    .maxInboundMetadataSize(1 << 20)
                    // Only pings can tell an idle SQL result from a lost peer.
                    .keepAliveTime(10, TimeUnit.SECONDS)
                    .keepAliveTimeout(10, TimeUnit.SECONDS)
                    // Stops reconnecting to peers that have left the grid.
                    .idleTimeout(5, TimeUnit.MINUTES)
                    .build();
        } catch (RuntimeException error) {
            String remedy = "check the TLS files, and that all gRPC libraries have one version";
            throw Errors.config("cannot set up a connection: " + error.getMessage(), remedy).from(error);
        }
    }
}
