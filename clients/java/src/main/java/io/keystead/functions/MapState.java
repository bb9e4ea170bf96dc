package io.keystead.functions;

import java.util.Map;

/** A map of a key, from {@link ProcessContext#mapState}. Its keys cannot be null, rows or collections. */
public interface MapState<K, V> {
    /** Null if the key is absent. */
    V get(K key);

    default V getOrDefault(K key, V fallback) {
        return contains(key) ? get(key) : fallback;
    }

    boolean contains(K key);

    void put(K key, V value);

    void remove(K key);

    /** A copy, in an order that depends only on the keys. */
    Map<K, V> toMap();

    int size();

    void clear();
}
