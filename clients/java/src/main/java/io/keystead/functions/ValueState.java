package io.keystead.functions;

/** One value of a key, from {@link ProcessContext#valueState}. */
public interface ValueState<T> {
    /** Null if there is none. */
    T value();

    default T valueOr(T fallback) {
        T value = value();
        return value == null ? fallback : value;
    }

    /** Null clears it. */
    void update(T value);

    void clear();
}
