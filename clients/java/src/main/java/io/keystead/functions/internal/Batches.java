package io.keystead.functions.internal;

import com.google.protobuf.ByteString;
import java.io.IOException;
import java.io.UncheckedIOException;
import java.math.BigDecimal;
import java.nio.charset.StandardCharsets;
import java.time.LocalDate;
import java.time.LocalDateTime;
import java.time.LocalTime;
import java.time.ZoneOffset;
import java.time.temporal.ChronoUnit;
import java.util.ArrayList;
import java.util.Arrays;
import java.util.List;
import java.util.stream.IntStream;
import org.apache.arrow.memory.BufferAllocator;
import org.apache.arrow.memory.RootAllocator;
import org.apache.arrow.vector.BaseIntVector;
import org.apache.arrow.vector.BitVector;
import org.apache.arrow.vector.DateDayVector;
import org.apache.arrow.vector.DecimalVector;
import org.apache.arrow.vector.FieldVector;
import org.apache.arrow.vector.Float4Vector;
import org.apache.arrow.vector.Float8Vector;
import org.apache.arrow.vector.TimeMicroVector;
import org.apache.arrow.vector.TimeStampVector;
import org.apache.arrow.vector.VarBinaryVector;
import org.apache.arrow.vector.VarCharVector;
import org.apache.arrow.vector.VectorSchemaRoot;
import org.apache.arrow.vector.complex.ListVector;
import org.apache.arrow.vector.complex.StructVector;
import org.apache.arrow.vector.ipc.ArrowStreamReader;
import org.apache.arrow.vector.ipc.ArrowStreamWriter;
import org.apache.arrow.vector.types.Types.MinorType;
import org.apache.arrow.vector.types.pojo.ArrowType;
import org.apache.arrow.vector.types.pojo.Field;
import org.apache.arrow.vector.types.pojo.FieldType;
import org.apache.arrow.vector.types.pojo.Schema;

/** Converts between Arrow's IPC streams and rows of SQL values. No other class refers to Arrow. */
public final class Batches {
    private static final BufferAllocator MEMORY = new RootAllocator();

    private Batches() { }

    public static List<List<Object>> read(ByteString batch) {
        try (var reader = new ArrowStreamReader(batch.newInput(), MEMORY)) {
            List<List<Object>> rows = new ArrayList<>();
            while (reader.loadNextBatch()) {
                VectorSchemaRoot root = reader.getVectorSchemaRoot();
                List<FieldVector> columns = root.getFieldVectors();
                for (int at = 0; at < root.getRowCount(); at++) {
                    rows.add(getRow(columns, at));
                }
            }
            return rows;
        } catch (IOException error) {
            throw new UncheckedIOException(error);
        }
    }

    public static ByteString write(List<DataType> types, List<? extends List<?>> rows) {
        var fields = IntStream.range(0, types.size()).mapToObj(at -> field("c" + at, types.get(at))).toList();
        var bytes = ByteString.newOutput();
        // A function may have set the flag, which would close the writer's channel.
        boolean interrupted = Thread.interrupted();
        try (var root = VectorSchemaRoot.create(new Schema(fields), MEMORY);
                var writer = new ArrowStreamWriter(root, null, bytes)) {
            List<FieldVector> columns = root.getFieldVectors();
            columns.forEach(column -> allocate(column, rows.size()));
            for (int at = 0; at < rows.size(); at++) {
                setRow(columns, types, at, rows.get(at));
            }
            root.setRowCount(rows.size());
            writer.writeBatch();
            writer.end();
            return bytes.toByteString();
        } catch (IOException error) {
            throw new UncheckedIOException(error);
        } finally {
            if (interrupted) {
                Thread.currentThread().interrupt();
            }
        }
    }

    private static void allocate(FieldVector column, int rows) {
        // Arrow would multiply the capacity by five for each level of lists.
        if (column.getChildrenFromFields().isEmpty()) {
            column.setInitialCapacity(Math.max(1, rows));
        }
        column.allocateNew();
    }

    private static List<Object> getRow(List<FieldVector> columns, int at) {
        Object[] row = new Object[columns.size()];
        Arrays.setAll(row, column -> get(columns.get(column), at));
        return Arrays.asList(row);
    }

    private static Object get(FieldVector vector, int at) {
        if (vector.isNull(at)) {
            return null;
        }
        return switch (vector.getMinorType()) {
            case VARCHAR -> new String(((VarCharVector) vector).get(at), StandardCharsets.UTF_8);
            case DATEDAY -> LocalDate.ofEpochDay(((DateDayVector) vector).get(at));
            case TIMEMICRO -> LocalTime.ofNanoOfDay(((TimeMicroVector) vector).get(at) * 1000);
            case TIMESTAMPSEC -> timestamp(vector, at, ChronoUnit.SECONDS);
            case TIMESTAMPMILLI -> timestamp(vector, at, ChronoUnit.MILLIS);
            case TIMESTAMPMICRO -> timestamp(vector, at, ChronoUnit.MICROS);
            case STRUCT -> getRow(vector.getChildrenFromFields(), at);
            case LIST, MAP -> {
                ListVector list = (ListVector) vector;
                yield IntStream.range(list.getElementStartIndex(at), list.getElementEndIndex(at))
                        .mapToObj(element -> get(list.getDataVector(), element)).toList();
            }
            default -> vector.getObject(at);
        };
    }

    private static LocalDateTime timestamp(FieldVector vector, int at, ChronoUnit unit) {
        return LocalDate.EPOCH.atStartOfDay().plus(((TimeStampVector) vector).get(at), unit);
    }

    private static void setRow(List<FieldVector> columns, List<DataType> types, int at, List<?> row) {
        for (int column = 0; column < types.size(); column++) {
            set(columns.get(column), types.get(column), at, row.get(column));
        }
    }

    private static void set(FieldVector vector, DataType type, int at, Object value) {
        if (value == null) {
            vector.setNull(at);
        } else if (type instanceof ScalarType scalar) {
            setScalar(vector, scalar, at, value);
        } else if (vector instanceof StructVector struct) {
            struct.setIndexDefined(at);
            setRow(struct.getChildrenFromFields(), type.children(), at, (List<?>) value);
        } else {
            ListVector list = (ListVector) vector;
            List<?> elements = (List<?>) value;
            // A map's entry is a struct of the map's own children.
            DataType elementType = type instanceof ArrayType array ? array.element : type;
            int next = list.startNewValue(at);
            for (Object element : elements) {
                set(list.getDataVector(), elementType, next++, element);
            }
            list.endValue(at, elements.size());
        }
    }

    private static void setScalar(FieldVector vector, ScalarType type, int at, Object value) {
        switch (type.kind) {
            case BOOLEAN -> ((BitVector) vector).setSafe(at, (Boolean) value ? 1 : 0);
            case FLOAT -> ((Float4Vector) vector).setSafe(at, (Float) value);
            case DOUBLE -> ((Float8Vector) vector).setSafe(at, (Double) value);
            case DECIMAL -> ((DecimalVector) vector).setSafe(at, (BigDecimal) value);
            case STRING -> ((VarCharVector) vector).setSafe(at, ((String) value).getBytes(StandardCharsets.UTF_8));
            case BYTES -> ((VarBinaryVector) vector).setSafe(at, (byte[]) value);
            case DATE -> ((DateDayVector) vector).setSafe(at, (int) ((LocalDate) value).toEpochDay());
            case TIME -> ((TimeMicroVector) vector).setSafe(at, ((LocalTime) value).toNanoOfDay() / 1000);
            case TIMESTAMP -> {
                LocalDateTime time = (LocalDateTime) value;
                long whole = time.toEpochSecond(ZoneOffset.UTC) * (1_000_000_000 / type.nanosPerUnit());
                ((TimeStampVector) vector).setSafe(at, whole + time.getNano() / type.nanosPerUnit());
            }
            default -> ((BaseIntVector) vector).setWithPossibleTruncate(at, ((Number) value).longValue());
        }
    }

    private static Field field(String name, DataType type) {
        List<DataType> parts = type.children();
        if (type instanceof ScalarType scalar) {
            return Field.nullable(name, arrowType(scalar));
        }
        if (type instanceof RowType row) {
            return new Field(name, FieldType.nullable(ArrowType.Struct.INSTANCE),
                    IntStream.range(0, parts.size()).mapToObj(at -> field(row.names.get(at), parts.get(at))).toList());
        }
        Field item = field("item", parts.get(0));
        if (type instanceof ArrayType) {
            return new Field(name, FieldType.nullable(ArrowType.List.INSTANCE), List.of(item));
        }
        Field key = new Field("key", FieldType.notNullable(item.getType()), item.getChildren());
        Field entries = new Field("entries", FieldType.notNullable(ArrowType.Struct.INSTANCE),
                List.of(key, field("value", parts.get(1))));
        return new Field(name, FieldType.nullable(new ArrowType.Map(false)), List.of(entries));
    }

    private static ArrowType arrowType(ScalarType type) {
        return switch (type.kind) {
            case BOOLEAN -> MinorType.BIT.getType();
            case TINYINT -> MinorType.TINYINT.getType();
            case SMALLINT -> MinorType.SMALLINT.getType();
            case INT -> MinorType.INT.getType();
            case BIGINT -> MinorType.BIGINT.getType();
            case FLOAT -> MinorType.FLOAT4.getType();
            case DOUBLE -> MinorType.FLOAT8.getType();
            case DECIMAL -> new ArrowType.Decimal(type.precision, type.scale, 128);
            case STRING -> MinorType.VARCHAR.getType();
            case BYTES -> MinorType.VARBINARY.getType();
            case DATE -> MinorType.DATEDAY.getType();
            case TIME -> MinorType.TIMEMICRO.getType();
            case TIMESTAMP -> (type.scale == 0 ? MinorType.TIMESTAMPSEC
                    : type.scale == 3 ? MinorType.TIMESTAMPMILLI : MinorType.TIMESTAMPMICRO).getType();
        };
    }
}
