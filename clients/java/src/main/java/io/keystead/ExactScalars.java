package io.keystead;

import com.fasterxml.jackson.core.JsonGenerator;
import com.fasterxml.jackson.core.JsonParser;
import com.fasterxml.jackson.core.JsonToken;
import com.fasterxml.jackson.databind.BeanDescription;
import com.fasterxml.jackson.databind.DeserializationConfig;
import com.fasterxml.jackson.databind.DeserializationContext;
import com.fasterxml.jackson.databind.JsonDeserializer;
import com.fasterxml.jackson.databind.JsonSerializer;
import com.fasterxml.jackson.databind.SerializationConfig;
import com.fasterxml.jackson.databind.SerializerProvider;
import com.fasterxml.jackson.databind.deser.BeanDeserializerModifier;
import com.fasterxml.jackson.databind.deser.std.DelegatingDeserializer;
import com.fasterxml.jackson.databind.module.SimpleModule;
import com.fasterxml.jackson.databind.ser.BeanSerializerModifier;
import java.io.IOException;
import java.math.BigDecimal;
import java.math.BigInteger;
import java.time.LocalDate;
import java.time.LocalTime;
import java.util.Set;
import java.util.regex.Pattern;

/**
 * Refuses those of Jackson's conversions between kinds of scalars that change the value. Turning them all off would
 * make forms unreadable that annotations write, such as a long as a string.
 */
final class ExactScalars extends DelegatingDeserializer {
    private static final long serialVersionUID = 1L;
    private static final Set<Class<?>> CHECKED = Set.of(Boolean.class, Character.class, Byte.class, Short.class,
            Integer.class, Long.class, Float.class, Double.class, BigInteger.class, BigDecimal.class);
    private static final Pattern INTEGER = Pattern.compile("[-+]?\\d+");
    private static final Pattern TIMESTAMP = Pattern.compile("\\dT\\d");
    private static final Pattern AFTER_MIDNIGHT = Pattern.compile("\\dT[0:.]*[1-9]");

    private ExactScalars(JsonDeserializer<?> lenient) {
        super(lenient);
    }

    static SimpleModule module() {
        return new SimpleModule().setDeserializerModifier(new Readers()).setSerializerModifier(new Writers());
    }

    @Override
    public Object deserialize(JsonParser parser, DeserializationContext context) throws IOException {
        Class<?> type = handledType();
        boolean mayChange = parser.hasToken(JsonToken.VALUE_STRING) || parser.hasToken(JsonToken.VALUE_NUMBER_INT)
                && (type == boolean.class || type == Boolean.class || type == Byte.class);
        String text = mayChange ? parser.getText().trim() : null;
        Object value = super.deserialize(parser, context);
        if (mayChange && !isSame(text, value)) {
            return context.reportInputMismatch(this, "'%s' would be read as %s", text, value);
        }
        return value;
    }

    @Override
    protected JsonDeserializer<?> newDelegatingInstance(JsonDeserializer<?> lenient) {
        return new ExactScalars(lenient);
    }

    private static boolean isSame(String text, Object value) {
        if (value instanceof Boolean flag) {
            return text.equalsIgnoreCase(flag.toString()) || text.equals(flag ? "1" : "0");
        }
        if (value instanceof Byte || value instanceof Float || value instanceof Double) {
            double number = ((Number) value).doubleValue();
            return Double.isFinite(number)
                    ? !INTEGER.matcher(text).matches() || new BigDecimal(number).compareTo(new BigDecimal(text)) == 0
                    : text.chars().noneMatch(Character::isDigit);
        }
        if (value instanceof LocalDate) {
            return !AFTER_MIDNIGHT.matcher(text).find();
        }
        return value instanceof LocalTime ? !TIMESTAMP.matcher(text).find() : value != null;
    }

    private static final class Readers extends BeanDeserializerModifier {
        private static final long serialVersionUID = 1L;

        @Override
        public JsonDeserializer<?> modifyDeserializer(
                DeserializationConfig config, BeanDescription bean, JsonDeserializer<?> reader) {
            Class<?> type = bean.getBeanClass();
            boolean isScalar = type.isPrimitive() && type != void.class || CHECKED.contains(type)
                    || type.getPackageName().equals("java.time");
            return isScalar ? new ExactScalars(reader) : reader;
        }
    }

    private static final class Writers extends BeanSerializerModifier {
        private static final long serialVersionUID = 1L;

        @Override
        public JsonSerializer<?> modifySerializer(
                SerializationConfig config, BeanDescription bean, JsonSerializer<?> writer) {
            // By name, because an application's runtime may lack the module java.sql.
            if (!bean.getBeanClass().getName().equals("java.sql.Timestamp")) {
                return writer;
            }
            return new JsonSerializer<Object>() {
                @Override
                public void serialize(Object value, JsonGenerator output, SerializerProvider provider)
                        throws IOException {
                    provider.reportMappingProblem("a java.sql.Timestamp would be cut to milliseconds; use java.time");
                }
            };
        }
    }
}
