package io.keystead.functions.internal;

import java.io.IOException;
import java.nio.ByteBuffer;
import java.util.ArrayList;
import java.util.Arrays;
import java.util.HashSet;
import java.util.LinkedHashMap;
import java.util.List;
import java.util.Map;
import java.util.Set;
import org.msgpack.core.MessagePacker;
import org.msgpack.core.MessageUnpacker;

/** A Map as MAP. */
final class MapType extends DataType {
    private final DataType keys;
    private final DataType values;

    MapType(DataType keys, DataType values) {
        super(Map.class);
        this.keys = keys;
        this.values = values;
    }

    @Override
    public List<DataType> children() {
        return List.of(keys, values);
    }

    @Override
    String sql() {
        return "MAP<" + keys.sql() + ", " + values.sql() + ">";
    }

    @Override
    Object export(Object value) {
        List<Object> entries = new ArrayList<>();
        Set<Object> seen = new HashSet<>();
        for (var entry : ((Map<?, ?>) value).entrySet()) {
            Object key = keys.toSql(entry.getKey());
            if (key == null || !seen.add(key instanceof byte[] bytes ? ByteBuffer.wrap(bytes) : key)) {
                throw new IllegalArgumentException("a key of a " + sql() + " is null or repeated");
            }
            entries.add(Arrays.asList(key, values.toSql(entry.getValue())));
        }
        return entries;
    }

    @Override
    Object bind(Object value) {
        Map<Object, Object> map = new LinkedHashMap<>();
        for (Object entry : (List<?>) value) {
            List<?> pair = (List<?>) entry;
            map.put(keys.toJava(pair.get(0)), values.toJava(pair.get(1)));
        }
        return map;
    }

    @Override
    void write(Object value, MessagePacker output) throws IOException {
        Map<?, ?> map = (Map<?, ?>) value;
        ArrayType.checkStorable(map.keySet());
        output.packMapHeader(map.size());
        for (var entry : map.entrySet()) {
            keys.pack(entry.getKey(), output);
            values.pack(entry.getValue(), output);
        }
    }

    @Override
    Object read(MessageUnpacker input) throws IOException {
        Map<Object, Object> map = new LinkedHashMap<>();
        for (int left = input.unpackMapHeader(); left > 0; left--) {
            map.put(keys.unpack(input), values.unpack(input));
        }
        return map;
    }
}
