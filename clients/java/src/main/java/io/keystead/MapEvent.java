package io.keystead;

import java.time.Instant;

/**
 * An event of a watch.
 *
 * @param key null in a reset
 * @param value null unless the kind is ENTRY or PUT
 * @param partition the partition that sent it
 * @param revision grows with each change of the key
 * @param time null in a snapshot or reset
 */
public record MapEvent<K, V>(Kind kind, K key, V value, int partition, long revision, Instant time) {
    /** What happened. */
    public enum Kind {
        /** The entry is part of a snapshot. */
        ENTRY,
        PUT,
        REMOVED,
        EXPIRED,
        EVICTED,
        /** Discard the entries that this partition has sent: a new snapshot of them follows. */
        RESET
    }
}
