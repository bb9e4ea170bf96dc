package io.keystead.functions;

import io.keystead.Row;
import java.time.Duration;
import java.time.Instant;
import java.util.List;

/**
 * The key, state, timers and outputs of one row or timer. It and its states are not thread-safe, and are valid only
 * until the method returns.
 *
 * <p>States are found by name. They copy values in both directions, so a changed object must be written again. With a
 * TTL, each value, element or entry expires that long after it was written, in processing time.
 */
public interface ProcessContext<O> {
    /** The values of PARTITION BY. A timestamp is a LocalDateTime in UTC, and a nested value is a list. */
    List<Object> key();

    /** Null in a timer. */
    Row.Kind rowKind();

    /** The event time of the row or timer. Null without {@code on_time}, and in a processing-time timer. */
    Instant time();

    /** Null before the first watermark. */
    Instant watermark();

    Instant processingTime();

    /** Whether a bounded input has ended. All timers then fire, so a periodic one must not register itself again. */
    boolean isEndOfInput();

    void collect(O row);

    /** Emits to one of {@link ProcessFunction#sideOutputs}. */
    <T> void output(OutputTag<T> tag, T row);

    default <T> ValueState<T> valueState(String name, Class<T> type) {
        return valueState(name, type, null);
    }

    <T> ValueState<T> valueState(String name, Class<T> type, Duration ttl);

    default <T> ListState<T> listState(String name, Class<T> type) {
        return listState(name, type, null);
    }

    <T> ListState<T> listState(String name, Class<T> type, Duration ttl);

    default <K, V> MapState<K, V> mapState(String name, Class<K> keys, Class<V> values) {
        return mapState(name, keys, values, null);
    }

    <K, V> MapState<K, V> mapState(String name, Class<K> keys, Class<V> values, Duration ttl);

    /** Fires when the watermark reaches the time. A key has one unnamed timer for each millisecond. */
    default void registerEventTimeTimer(Instant time) {
        registerEventTimeTimer(null, time);
    }

    /** Replaces the key's timer of this name, in event or processing time. */
    void registerEventTimeTimer(String name, Instant time);

    /** Fires when the peer's clock reaches the time. It is ignored at the end of the input. */
    default void registerProcessingTimeTimer(Instant time) {
        registerProcessingTimeTimer(null, time);
    }

    /** Replaces the key's timer of this name, in event or processing time. */
    void registerProcessingTimeTimer(String name, Instant time);

    /** Deletes an unnamed timer. */
    void deleteEventTimeTimer(Instant time);

    /** Deletes an unnamed timer. */
    void deleteProcessingTimeTimer(Instant time);

    void deleteTimer(String name);

    /** Deletes the key's timers and states, also those that only an earlier version of the function has used. */
    void clearAll();
}
