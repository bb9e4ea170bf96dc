package io.keystead;

import java.util.Collections;
import java.util.Iterator;
import java.util.List;
import java.util.NoSuchElementException;
import java.util.Spliterator;
import java.util.Spliterators;
import java.util.function.Supplier;
import java.util.stream.Stream;
import java.util.stream.StreamSupport;

/** Iterates over pages that are fetched on demand. The supplier returns null from the end on. */
final class Pages<T> implements Iterator<T> {
    private final Supplier<List<T>> fetch;
    private Iterator<T> page = Collections.emptyIterator();

    Pages(Supplier<List<T>> fetch) {
        this.fetch = fetch;
    }

    @Override
    public boolean hasNext() {
        while (!page.hasNext()) {
            List<T> next = fetch.get();
            if (next == null) {
                return false;
            }
            page = next.iterator();
        }
        return true;
    }

    @Override
    public T next() {
        if (!hasNext()) {
            throw new NoSuchElementException();
        }
        return page.next();
    }

    Stream<T> stream() {
        return StreamSupport.stream(Spliterators.spliteratorUnknownSize(this, Spliterator.ORDERED), false);
    }
}
