package io.keystead;

import io.keystead.v1.MapDescriptor;
import java.time.Instant;

/** One call's view of the grid. It is valid until the task returns; then the writes commit together. */
public final class TaskContext {
    private final TaskState state;

    TaskContext(TaskState state) {
        this.state = state;
    }

    /** The key that the task was submitted with, as text. */
    public String key() {
        return key(Codec.STRING);
    }

    /** The key that the task was submitted with. */
    public <K> K key(Codec<K> codec) {
        return codec.decodeKey(state.task.getKey());
    }

    /** The partition's time, which never runs backwards. Use it instead of a clock. */
    public Instant time() {
        return Instant.ofEpochMilli(state.task.getNowMs());
    }

    /** Opens an existing map, whose encodings must be those of the codecs. */
    public <K, V> SlotMap<K, V> map(String name, Codec<K> keys, Codec<V> values) {
        var map = state.describe(name);
        var descriptor = MapDescriptor.newBuilder().setName(name).setSchema(map.getSchema())
                .setKeyCodecValue(map.getKeyCodecValue()).setValueCodecValue(map.getValueCodecValue()).build();
        return new SlotMap<>(state, new MapFormat<>(descriptor, keys, values));
    }
}
