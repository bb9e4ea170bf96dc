package io.keystead.functions;

import java.util.Objects;

/** A side output of a {@link ProcessFunction}, which SQL selects with {@code output => 'name'}. */
public record OutputTag<T>(String name, Class<T> type) {
    public OutputTag {
        Objects.requireNonNull(name, "name");
        Objects.requireNonNull(type, "type");
    }
}
