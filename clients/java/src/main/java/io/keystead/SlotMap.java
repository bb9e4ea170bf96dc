package io.keystead;

import com.google.protobuf.ByteString;
import io.keystead.v1.Value;
import java.util.List;
import java.util.Map;
import java.util.Optional;

/**
 * A map as one call of a task sees it, with the call's own writes. Keys must be in the task's slot or in that of a
 * further key. Reading another key fails at once, and writing one fails the call at its end.
 */
public final class SlotMap<K, V> {
    private final TaskState state;
    private final MapFormat<K, V> format;

    SlotMap(TaskState state, MapFormat<K, V> format) {
        this.state = state;
        this.format = format;
    }

    /** The key's value, or null. */
    public V get(K key) {
        return getOrDefault(key, null);
    }

    /** The key's value, or the fallback. */
    public V getOrDefault(K key, V fallback) {
        return state.get(format.name(), format.key(key)).map(this::decode).orElse(fallback);
    }

    /** The value of any key of a replicated map, or null. It is read from the peer's copy, which may lag. */
    public V getReplicated(K key) {
        return state.getReplicated(format.name(), format.key(key)).map(this::decode).orElse(null);
    }

    /** Creates or replaces an entry. */
    public void put(K key, V value) {
        state.write(format.name(), format.key(key), Optional.of(format.encode(value)));
    }

    /** Deletes an entry, if it exists. */
    public void delete(K key) {
        state.write(format.name(), format.key(key), Optional.empty());
    }

    /** The first entries of the task's slot, in key order. Unrelated keys can share a slot. */
    public List<Map.Entry<K, V>> scan(int limit) {
        return entries(ByteString.EMPTY, limit);
    }

    /** As {@link #scan(int)}, for the keys that start with a prefix. */
    public List<Map.Entry<K, V>> scan(K prefix, int limit) {
        return entries(format.prefix(prefix), limit);
    }

    private List<Map.Entry<K, V>> entries(ByteString prefix, int limit) {
        if (limit < 0) {
            throw Errors.invalid("a scan's limit is " + limit, "pass the most entries that you want");
        }
        return state.scan(format.name(), prefix, limit).stream()
                .map(entry -> Map.entry(format.keys().decodeKey(entry.getKey()), decode(entry.getValue())))
                .toList();
    }

    private V decode(Value value) {
        if (format.values().wire() != Codec.BYTES.wire() || value.getCodec() == Codec.BYTES.wire()) {
            return format.decode(value);
        }
        // Only a Redis database has other codecs in a map of bytes. It stores a string as UTF-8 where it can.
        if (value.getCodec() != Codec.STRING.wire()) {
            throw Errors.of(Errors.MISMATCH, "the value is not a Redis string", "read it with a Redis client",
                    "map " + format.name());
        }
        return format.decode(value.toBuilder().setCodec(Codec.BYTES.wire()).build());
    }
}
