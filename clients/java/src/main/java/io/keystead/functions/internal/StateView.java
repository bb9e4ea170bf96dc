package io.keystead.functions.internal;

import com.google.protobuf.ByteString;
import io.keystead.functions.ListState;
import io.keystead.functions.MapState;
import io.keystead.functions.ValueState;
import java.time.Duration;
import java.util.ArrayList;
import java.util.LinkedHashMap;
import java.util.List;
import java.util.Map;
import java.util.Objects;
import java.util.stream.Collectors;

/** A typed view of one of a key's states. */
abstract class StateView<T> {
    private static final Duration MIN_TTL = Duration.ofMillis(1);

    private final EventContext context;
    private final String name;
    private final KeyState.Kind kind;
    private final DataType type;
    private final long expiry;

    StateView(EventContext context, String name, KeyState.Kind kind, Class<T> type, Duration ttl) {
        Handler.require(ttl == null || ttl.compareTo(MIN_TTL) >= 0, "a TTL must be at least 1 ms");
        this.context = context;
        this.name = ScalarType.checkedText(name);
        this.kind = kind;
        this.type = DataType.of(type);
        this.expiry = ttl == null ? KeyState.NONE : context.processingTime().plus(ttl).toEpochMilli();
    }

    public int size() {
        return items().size();
    }

    public void clear() {
        context.state().clear(name);
    }

    Map<ByteString, KeyState.Item> items() {
        return context.reading(() -> context.state().items(name, kind));
    }

    KeyState.Item item(T value) {
        return new KeyState.Item(type.encode(value), expiry);
    }

    void store(ByteString key, KeyState.Item item) {
        context.reading(() -> {
            context.state().put(name, kind, key, item);
            return null;
        });
    }

    T valueOf(KeyState.Item item) {
        return item == null ? null : decode(type, item.value());
    }

    @SuppressWarnings("unchecked")
    <V> V decode(DataType as, ByteString data) {
        return (V) context.reading(() -> as.decode(data, "state " + name));
    }

    static final class OfValue<T> extends StateView<T> implements ValueState<T> {
        private static final ByteString KEY = KeyState.position(0);

        OfValue(EventContext context, String name, Class<T> type, Duration ttl) {
            super(context, name, KeyState.Kind.VALUE, type, ttl);
        }

        @Override
        public T value() {
            return valueOf(items().get(KEY));
        }

        @Override
        public void update(T value) {
            store(KEY, value == null ? null : item(value));
        }
    }

    static final class OfList<T> extends StateView<T> implements ListState<T> {
        OfList(EventContext context, String name, Class<T> type, Duration ttl) {
            super(context, name, KeyState.Kind.LIST, type, ttl);
        }

        @Override
        public List<T> get() {
            return items().values().stream().map(this::valueOf).collect(Collectors.toCollection(ArrayList::new));
        }

        @Override
        public void add(T element) {
            store(KeyState.position(size()), item(element));
        }

        @Override
        public void update(List<? extends T> elements) {
            List<KeyState.Item> encoded = elements.stream().map(this::item).toList();
            clear();
            encoded.forEach(item -> store(KeyState.position(size()), item));
        }
    }

    static final class OfMap<K, V> extends StateView<V> implements MapState<K, V> {
        private final DataType keys;

        OfMap(EventContext context, String name, Class<K> keys, Class<V> values, Duration ttl) {
            super(context, name, KeyState.Kind.MAP, values, ttl);
            this.keys = DataType.of(keys);
            // Keys are compared as bytes, which a new field or another order of elements would change.
            Handler.require(this.keys instanceof ScalarType, "the keys of a map state cannot be rows or collections");
            // Otherwise keys of a changed type would only seem absent.
            if (size() > 0) {
                decode(this.keys, items().keySet().iterator().next());
            }
        }

        @Override
        public V get(K key) {
            return valueOf(items().get(encode(key)));
        }

        @Override
        public boolean contains(K key) {
            return items().containsKey(encode(key));
        }

        @Override
        public void put(K key, V value) {
            store(encode(key), item(value));
        }

        @Override
        public void remove(K key) {
            store(encode(key), null);
        }

        @Override
        public Map<K, V> toMap() {
            Map<K, V> map = new LinkedHashMap<>();
            items().forEach((key, item) -> map.put(decode(keys, key), valueOf(item)));
            return map;
        }

        private ByteString encode(K key) {
            return keys.encode(Objects.requireNonNull(key, "the key of a map state is null"));
        }
    }
}
