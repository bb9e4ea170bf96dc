package io.keystead.functions.internal;

import java.io.IOException;
import java.lang.reflect.Array;
import java.util.ArrayList;
import java.util.Collection;
import java.util.LinkedHashSet;
import java.util.List;
import java.util.Set;
import java.util.SortedSet;
import java.util.stream.IntStream;
import org.msgpack.core.MessagePacker;
import org.msgpack.core.MessageUnpacker;

/** A List, Set or Java array as ARRAY. */
final class ArrayType extends DataType {
    final DataType element;

    ArrayType(Class<?> type, DataType element) {
        super(type);
        this.element = element;
    }

    static List<?> elements(Object container) {
        return container instanceof Collection<?> collection ? new ArrayList<>(collection)
                : IntStream.range(0, Array.getLength(container)).mapToObj(at -> Array.get(container, at)).toList();
    }

    /** Refuses a set, or a map's keys, whose stored copy would behave differently. */
    static void checkStorable(Set<?> keys) {
        if (keys instanceof SortedSet) {
            throw new IllegalArgumentException("a stored map or set does not stay sorted: use a HashMap or HashSet");
        }
        if (keys.stream().anyMatch(key -> key != null && key.getClass().isArray())) {
            throw new IllegalArgumentException("an array cannot be a key of a stored map or set: use a List or String");
        }
    }

    /** A mutable container of this type. */
    Object containerOf(List<Object> elements) {
        if (!javaClass.isArray()) {
            return javaClass == Set.class ? new LinkedHashSet<>(elements) : new ArrayList<>(elements);
        }
        Object array = Array.newInstance(javaClass.getComponentType(), elements.size());
        for (int at = 0; at < elements.size(); at++) {
            Array.set(array, at, elements.get(at));
        }
        return array;
    }

    @Override
    public List<DataType> children() {
        return List.of(element);
    }

    @Override
    String sql() {
        return "ARRAY<" + element.sql() + ">";
    }

    @Override
    Object export(Object value) {
        return elements(value).stream().map(element::toSql).toList();
    }

    @Override
    Object bind(Object value) {
        return containerOf(((List<?>) value).stream().map(element::toJava).toList());
    }

    @Override
    void write(Object value, MessagePacker output) throws IOException {
        if (value instanceof Set<?> set) {
            checkStorable(set);
        }
        List<?> elements = elements(value);
        output.packArrayHeader(elements.size());
        for (Object item : elements) {
            element.pack(item, output);
        }
    }

    @Override
    Object read(MessageUnpacker input) throws IOException {
        List<Object> elements = new ArrayList<>();
        for (int left = input.unpackArrayHeader(); left > 0; left--) {
            elements.add(element.unpack(input));
        }
        return containerOf(elements);
    }
}
