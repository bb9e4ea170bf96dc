package io.keystead.functions.internal;

import java.io.IOException;
import java.math.BigDecimal;
import java.math.RoundingMode;
import java.nio.charset.StandardCharsets;
import java.time.Instant;
import java.time.LocalDate;
import java.time.LocalDateTime;
import java.time.LocalTime;
import java.time.ZoneOffset;
import java.util.List;
import java.util.Locale;
import java.util.regex.Matcher;
import java.util.regex.Pattern;
import java.util.stream.Stream;
import org.msgpack.core.MessagePacker;
import org.msgpack.core.MessageUnpacker;

/** A type without parts. The SQL value of a timestamp is a LocalDateTime, and that of an enum its name. */
final class ScalarType extends DataType {
    private static final Pattern DECIMAL = Pattern.compile("DECIMAL\\((\\d{1,2}),(\\d{1,2})\\)");
    private static final Pattern TIMESTAMP = Pattern.compile("TIMESTAMP\\(([036])\\)");
    private static final int MAX_PRECISION = 38;

    final Kind kind;
    final int precision;
    /** The digits after the point, of a decimal or of a time's seconds. */
    final int scale;

    enum Kind {
        BOOLEAN(Boolean.class), TINYINT(Byte.class), SMALLINT(Short.class), INT(Integer.class), BIGINT(Long.class),
        FLOAT(Float.class), DOUBLE(Double.class), DECIMAL(BigDecimal.class), STRING(String.class), BYTES(byte[].class),
        DATE(LocalDate.class), TIME(LocalTime.class), TIMESTAMP(LocalDateTime.class);

        private final Class<?> values;

        Kind(Class<?> values) {
            this.values = values;
        }
    }

    private ScalarType(Class<?> type, Kind kind, int precision, int scale) {
        super(type);
        this.kind = kind;
        this.precision = precision;
        this.scale = scale;
    }

    /** Null for any other type. */
    static ScalarType find(Class<?> type) {
        Class<?> values = type.isEnum() ? String.class : type == Instant.class ? LocalDateTime.class : box(type);
        return Stream.of(Kind.values()).filter(kind -> kind.values == values).findFirst()
                .map(kind -> new ScalarType(type, kind, MAX_PRECISION, kind == Kind.DECIMAL ? 18 : 6)).orElse(null);
    }

    static ScalarType hinted(Class<?> type, String hint) {
        String text = hint.replace(" ", "").toUpperCase(Locale.ROOT);
        Matcher decimal = DECIMAL.matcher(text);
        if (type == BigDecimal.class && decimal.matches()) {
            int precision = Integer.parseInt(decimal.group(1));
            int scale = Integer.parseInt(decimal.group(2));
            if (precision >= Math.max(1, scale) && precision <= MAX_PRECISION) {
                return new ScalarType(type, Kind.DECIMAL, precision, scale);
            }
        }
        Matcher timestamp = TIMESTAMP.matcher(text);
        if ((type == Instant.class || type == LocalDateTime.class) && timestamp.matches()) {
            return new ScalarType(type, Kind.TIMESTAMP, 0, Integer.parseInt(timestamp.group(1)));
        }
        throw new IllegalArgumentException("the hint " + hint + " does not fit " + type.getTypeName()
                + ": a BigDecimal takes DECIMAL(p, s) with up to 38 digits, and a timestamp TIMESTAMP(0), (3) or (6)");
    }

    /** Java would write an unpaired surrogate as a question mark. */
    static String checkedText(String text) {
        for (int at = 0; at < text.length(); at++) {
            if (Character.isSurrogate(text.charAt(at)) && Character.isBmpCodePoint(text.codePointAt(at++))) {
                throw new IllegalArgumentException("the text has an unpaired surrogate");
            }
        }
        return text;
    }

    int nanosPerUnit() {
        return scale == 0 ? 1_000_000_000 : scale == 3 ? 1_000_000 : 1000;
    }

    @Override
    public List<DataType> children() {
        return List.of();
    }

    @Override
    String sql() {
        return switch (kind) {
            case DECIMAL -> "DECIMAL(" + precision + ", " + scale + ")";
            case TIMESTAMP -> "TIMESTAMP(" + scale + ")";
            default -> kind.name();
        };
    }

    @Override
    Object export(Object value) {
        return switch (kind) {
            case DECIMAL -> rounded((BigDecimal) value);
            case STRING -> value instanceof Enum<?> constant ? constant.name() : checkedText((String) value);
            case BYTES -> ((byte[]) value).clone();
            case DATE -> checkedTime(value, ((LocalDate) value).getYear(), 0);
            case TIME -> checkedTime(value, 0, ((LocalTime) value).getNano());
            case TIMESTAMP -> {
                var time = value instanceof Instant instant
                        ? LocalDateTime.ofInstant(instant, ZoneOffset.UTC) : (LocalDateTime) value;
                yield checkedTime(time, time.getYear(), time.getNano());
            }
            default -> value;
        };
    }

    @Override
    Object bind(Object value) {
        if (javaClass.isEnum()) {
            return Stream.of(javaClass.getEnumConstants()).filter(known -> ((Enum<?>) known).name().equals(value))
                    .findFirst().orElseThrow(() -> new IllegalArgumentException(
                            javaClass.getSimpleName() + " has no constant named " + value));
        }
        if (value instanceof byte[] bytes) {
            return bytes.clone();
        }
        return javaClass == Instant.class ? ((LocalDateTime) value).toInstant(ZoneOffset.UTC) : value;
    }

    @Override
    void write(Object value, MessagePacker output) throws IOException {
        switch (kind) {
            case BOOLEAN -> output.packBoolean((Boolean) value);
            case TINYINT, SMALLINT, INT, BIGINT -> output.packLong(((Number) value).longValue());
            case FLOAT, DOUBLE -> output.packDouble(((Number) value).doubleValue());
            case STRING -> output.packString((String) export(value));
            case BYTES -> Packing.writeBytes((byte[]) value, output);
            case TIMESTAMP -> output.packTimestamp(
                    value instanceof LocalDateTime time ? time.toInstant(ZoneOffset.UTC) : (Instant) value);
            default -> output.packString(value.toString());
        }
    }

    @Override
    Object read(MessageUnpacker input) throws IOException {
        return switch (kind) {
            case BOOLEAN -> input.unpackBoolean();
            case TINYINT -> input.unpackByte();
            case SMALLINT -> input.unpackShort();
            case INT -> input.unpackInt();
            case BIGINT -> input.unpackLong();
            case FLOAT -> exactFloat(input.unpackDouble());
            case DOUBLE -> input.unpackDouble();
            case DECIMAL -> new BigDecimal(readText(input));
            case STRING -> bind(readText(input));
            case BYTES -> Packing.readBytes(input);
            case DATE -> LocalDate.parse(readText(input));
            case TIME -> LocalTime.parse(readText(input));
            case TIMESTAMP -> javaClass == Instant.class
                    ? input.unpackTimestamp() : LocalDateTime.ofInstant(input.unpackTimestamp(), ZoneOffset.UTC);
        };
    }

    private static String readText(MessageUnpacker input) throws IOException {
        if (!input.getNextFormat().getValueType().isStringType()) {
            throw new IOException("expected text, but got " + input.getNextFormat().getValueType());
        }
        return new String(input.readPayload(input.unpackRawStringHeader()), StandardCharsets.UTF_8);
    }

    private float exactFloat(double value) {
        if (Double.compare((float) value, value) != 0) {
            throw misfit(value, "use double");
        }
        return (float) value;
    }

    private BigDecimal rounded(BigDecimal value) {
        // Rounding a number with a huge exponent would take minutes.
        long wholeDigits = (long) value.precision() - value.scale();
        if (value.signum() == 0 || wholeDigits < -scale) {
            return BigDecimal.valueOf(0, scale);
        }
        BigDecimal rounded = wholeDigits > precision ? null : value.setScale(scale, RoundingMode.HALF_UP);
        if (rounded == null || rounded.precision() > precision) {
            throw misfit(value, "it has too many digits before the point");
        }
        return rounded;
    }

    private Object checkedTime(Object value, int year, int nanos) {
        if (year < 0 || year > 9999) {
            throw misfit(value, "the year must be from 0 to 9999");
        }
        if (nanos % nanosPerUnit() != 0) {
            throw misfit(value, "shorten its fraction with truncatedTo");
        }
        return value;
    }

    private IllegalArgumentException misfit(Object value, String advice) {
        return new IllegalArgumentException(value + " does not fit " + sql() + ": " + advice);
    }
}
