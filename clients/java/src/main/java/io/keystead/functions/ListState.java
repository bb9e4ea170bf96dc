package io.keystead.functions;

import java.util.List;

/** A list of a key, from {@link ProcessContext#listState}. */
public interface ListState<T> {
    /** A copy, oldest first. */
    List<T> get();

    void add(T element);

    /** Replaces the elements, which restarts their TTL. */
    void update(List<? extends T> elements);

    int size();

    void clear();
}
