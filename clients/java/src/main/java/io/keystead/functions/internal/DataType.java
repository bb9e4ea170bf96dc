package io.keystead.functions.internal;

import com.google.protobuf.ByteString;
import io.keystead.functions.DataTypeHint;
import java.io.IOException;
import java.lang.reflect.AnnotatedArrayType;
import java.lang.reflect.AnnotatedParameterizedType;
import java.lang.reflect.AnnotatedType;
import java.lang.reflect.ParameterizedType;
import java.util.List;
import java.util.Map;
import java.util.Set;
import org.msgpack.core.MessagePacker;
import org.msgpack.core.MessageUnpacker;

/**
 * A Java type with its SQL type and its stored form. A <i>SQL value</i> is a checked copy that {@link Batches} can
 * write: a scalar, or a list for an array, a row, a map and each of its entries.
 */
public abstract sealed class DataType permits ScalarType, ArrayType, MapType, RowType {
    private static final ClassValue<DataType> BY_CLASS = new ClassValue<>() {
        @Override
        protected DataType computeValue(Class<?> type) {
            return of(type, Set.of());
        }
    };

    final Class<?> javaClass;
    private final Class<?> boxed;

    DataType(Class<?> javaClass) {
        this.javaClass = javaClass;
        this.boxed = box(javaClass);
    }

    public static DataType of(Class<?> type) {
        return BY_CLASS.get(type);
    }

    static DataType of(AnnotatedType type) {
        return of(type, Set.of());
    }

    static DataType of(AnnotatedType type, Set<Class<?>> enclosing) {
        Class<?> raw = raw(type);
        DataTypeHint hint = type.getAnnotation(DataTypeHint.class);
        if (hint != null) {
            return ScalarType.hinted(raw, hint.value());
        }
        if (type instanceof AnnotatedArrayType array && raw != byte[].class) {
            return new ArrayType(raw, of(array.getAnnotatedGenericComponentType(), enclosing));
        }
        if (raw == List.class || raw == Set.class) {
            return new ArrayType(raw, of(argument(type, 0), enclosing));
        }
        if (raw == Map.class) {
            return new MapType(of(argument(type, 0), enclosing), of(argument(type, 1), enclosing));
        }
        return of(raw, enclosing);
    }

    private static DataType of(Class<?> type, Set<Class<?>> enclosing) {
        ScalarType scalar = ScalarType.find(type);
        if (scalar != null) {
            return scalar;
        }
        return type.isArray()
                ? new ArrayType(type, of(type.getComponentType(), enclosing)) : RowType.derive(type, enclosing);
    }

    static Class<?> raw(AnnotatedType type) {
        var plain = type.getType() instanceof ParameterizedType generic ? generic.getRawType() : type.getType();
        if (plain instanceof Class<?> raw) {
            return raw;
        }
        throw new IllegalArgumentException(plain.getTypeName() + " has no SQL type: use a concrete type");
    }

    static AnnotatedType argument(AnnotatedType type, int position) {
        if (type instanceof AnnotatedParameterizedType generic) {
            return generic.getAnnotatedActualTypeArguments()[position];
        }
        throw new IllegalArgumentException(type.getType().getTypeName() + " needs its type arguments");
    }

    static Class<?> box(Class<?> type) {
        return java.lang.invoke.MethodType.methodType(type).wrap().returnType();
    }

    /** The types of a row's fields, an array's elements, or a map's keys and values. */
    public abstract List<DataType> children();

    public final Object toSql(Object value) {
        return value == null ? null : export(checked(value));
    }

    public final Object toJava(Object value) {
        return value == null ? checkedNull() : bind(value);
    }

    /** MessagePack, with fields by name. It keeps all digits, whatever the SQL type's precision. */
    final ByteString encode(Object value) {
        return Packing.write(output -> pack(value, output));
    }

    final Object decode(ByteString data, String what) {
        return Packing.read(data, what, this::unpack);
    }

    final void pack(Object value, MessagePacker output) throws IOException {
        if (value == null) {
            checkedNull();
            output.packNil();
        } else {
            write(checked(value), output);
        }
    }

    final Object unpack(MessageUnpacker input) throws IOException {
        return input.tryUnpackNil() ? checkedNull() : read(input);
    }

    abstract String sql();

    abstract Object export(Object value);

    abstract Object bind(Object value);

    abstract void write(Object value, MessagePacker output) throws IOException;

    abstract Object read(MessageUnpacker input) throws IOException;

    private Object checked(Object value) {
        if (!boxed.isInstance(value)) {
            throw new IllegalArgumentException(
                    "expected a " + javaClass.getTypeName() + ", but got a " + value.getClass().getTypeName());
        }
        return value;
    }

    private Object checkedNull() {
        if (javaClass.isPrimitive()) {
            throw new IllegalArgumentException("NULL does not fit " + javaClass + ": use " + boxed.getSimpleName());
        }
        return null;
    }
}
