package io.keystead;

import io.keystead.v1.Eviction;
import io.keystead.v1.MapOptions;
import java.time.Duration;

/** The settings of a new map. It is immutable: each method returns a copy. */
public final class MapConfig {
    private final MapOptions options;

    private MapConfig(MapOptions.Builder options) {
        this.options = options.build();
    }

    /** No expiry and no limits. */
    public static MapConfig defaults() {
        return new MapConfig(MapOptions.newBuilder());
    }

    /** The default time to live of entries. */
    public MapConfig withTtl(Duration ttl) {
        return new MapConfig(options.toBuilder().setTtlMs(MapFormat.ttlMillis(ttl)));
    }

    /** Limits the entries. At a limit, a map without eviction refuses writes. */
    public MapConfig withMaxEntries(long entries) {
        return new MapConfig(options.toBuilder().setMaxEntries(positive(entries)));
    }

    /** Limits the bytes of keys and values. */
    public MapConfig withMaxBytes(long bytes) {
        return new MapConfig(options.toBuilder().setMaxBytes(positive(bytes)));
    }

    /** Evicts the least recently used entries at a limit. */
    public MapConfig withLruEviction() {
        return new MapConfig(options.toBuilder().setEviction(Eviction.EVICTION_LRU));
    }

    /** Evicts the least frequently used entries at a limit. */
    public MapConfig withLfuEviction() {
        return new MapConfig(options.toBuilder().setEviction(Eviction.EVICTION_LFU));
    }

    /** Keeps a copy on every peer. */
    public MapConfig replicated() {
        return new MapConfig(options.toBuilder().setReplicated(true));
    }

    MapOptions options() {
        return options;
    }

    private static long positive(long limit) {
        if (limit <= 0) {
            throw Errors.invalid("a map's limit is " + limit, "pass a positive number");
        }
        return limit;
    }
}
