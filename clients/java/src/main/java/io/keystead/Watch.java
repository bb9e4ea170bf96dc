package io.keystead;

import io.keystead.v1.WatchEvent;
import io.keystead.v1.WatchGrpc;
import io.keystead.v1.WatchMessage;
import io.keystead.v1.WatchRequest;
import java.time.Instant;
import java.util.HexFormat;
import java.util.List;

/** A map's changes, each once and in order for each key. */
public final class Watch<K, V> extends Feed<MapEvent<K, V>> {
    private final MapFormat<K, V> format;
    private final ResumingStream<WatchMessage> stream;
    private volatile WatchRequest request;
    private volatile boolean live;

    Watch(Transport transport, MapFormat<K, V> format, WatchRequest first) {
        this.format = format;
        this.request = first;
        this.stream = new ResumingStream<>(transport, WatchGrpc.getWatchMethod(), () -> request);
        if (stream.peek(Deadline.never()).getEventsCount() == 0) {
            take(Deadline.never());
        }
    }

    @Override
    String position() {
        return request.hasToken() ? HexFormat.of().formatHex(request.getToken().toByteArray()) : null;
    }

    /** Whether all entries of the snapshot, if any, have been returned. */
    public boolean isLive() {
        return live;
    }

    @Override
    ResumingStream<?> stream() {
        return stream;
    }

    @Override
    List<MapEvent<K, V>> take(Deadline until) {
        WatchMessage message = stream.peek(until);
        if (message == null) {
            return null;
        }
        List<MapEvent<K, V>> events = message.getEventsList().stream().map(this::decode).toList();
        request = request.toBuilder().setToken(message.getToken()).build();
        live = message.getLive();
        stream.consume();
        return events;
    }

    private MapEvent<K, V> decode(WatchEvent event) {
        return switch (event.getKindCase()) {
            case ENTRY -> event(event, MapEvent.Kind.ENTRY, format.decode(event.getEntry()));
            case PUT -> event(event, MapEvent.Kind.PUT, format.decode(event.getPut()));
            case RESET -> event(event, MapEvent.Kind.RESET, null);
            case REMOVED -> event(event, switch (event.getRemoved()) {
                case REMOVAL_CAUSE_EXPIRED -> MapEvent.Kind.EXPIRED;
                case REMOVAL_CAUSE_EVICTED -> MapEvent.Kind.EVICTED;
                default -> MapEvent.Kind.REMOVED;
            }, null);
            default -> throw Errors.tooNew("a kind of watch event");
        };
    }

    private MapEvent<K, V> event(WatchEvent event, MapEvent.Kind kind, V value) {
        K key = event.hasReset() ? null : format.keys().decodeKey(event.getKey());
        Instant time = event.getTimeMs() == 0 ? null : Instant.ofEpochMilli(event.getTimeMs());
        return new MapEvent<>(kind, key, value, event.getPartition(), event.getRevision(), time);
    }
}
