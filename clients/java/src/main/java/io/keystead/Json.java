package io.keystead;

import com.fasterxml.jackson.core.JsonParser;
import com.fasterxml.jackson.core.JsonProcessingException;
import com.fasterxml.jackson.databind.DeserializationFeature;
import com.fasterxml.jackson.databind.JsonNode;
import com.fasterxml.jackson.databind.ObjectMapper;
import com.fasterxml.jackson.databind.SerializationFeature;
import com.fasterxml.jackson.databind.cfg.CoercionAction;
import com.fasterxml.jackson.databind.cfg.CoercionInputShape;
import com.fasterxml.jackson.databind.cfg.JsonNodeFeature;
import com.fasterxml.jackson.databind.json.JsonMapper;
import com.fasterxml.jackson.databind.type.LogicalType;
import com.fasterxml.jackson.datatype.jdk8.Jdk8Module;
import com.fasterxml.jackson.datatype.jsr310.JavaTimeModule;
import com.google.protobuf.ByteString;
import java.io.IOException;
import java.lang.reflect.Type;
import java.math.BigDecimal;

/** Binds objects to JSON and to Jackson's trees, and refuses conversions that would change a value. */
final class Json {
    private static final ObjectMapper MAPPER = JsonMapper.builder()
            .addModules(new JavaTimeModule(), new Jdk8Module(), ExactScalars.module())
            .disable(SerializationFeature.WRITE_DATES_AS_TIMESTAMPS, SerializationFeature.WRITE_DURATIONS_AS_TIMESTAMPS)
            .disable(DeserializationFeature.ACCEPT_FLOAT_AS_INT)
            .disable(DeserializationFeature.ADJUST_DATES_TO_CONTEXT_TIME_ZONE)
            // The grid's numeric times are milliseconds; Jackson would take them for seconds.
            .disable(DeserializationFeature.READ_DATE_TIMESTAMPS_AS_NANOSECONDS)
            .disable(JsonNodeFeature.STRIP_TRAILING_BIGDECIMAL_ZEROES)
            .enable(DeserializationFeature.FAIL_ON_NULL_FOR_PRIMITIVES)
            .enable(DeserializationFeature.FAIL_ON_NUMBERS_FOR_ENUMS)
            .build();
    private static final ObjectMapper STRICT = withoutCoercion(MAPPER.copy());

    private Json() { }

    static JsonNode tree(Object value) {
        try {
            return value instanceof JsonNode node ? node : MAPPER.valueToTree(value);
        } catch (IllegalArgumentException error) {
            throw Codec.unwritable(error.getMessage()).from(error);
        }
    }

    static ByteString encode(Object value) {
        JsonNode tree = tree(value);
        requireFinite(tree);
        try {
            return Text.encode(MAPPER.writeValueAsString(tree));
        } catch (JsonProcessingException error) {
            throw Codec.unwritable(error.getOriginalMessage()).from(error);
        }
    }

    static <T> T decode(ByteString data, Type type) {
        return decode(MAPPER, data, type);
    }

    static <T> T bind(JsonNode tree, Type type) {
        return bind(MAPPER, MAPPER.treeAsTokens(tree), type);
    }

    /** Also refuses the conversions between text, numbers and booleans that would keep the value. */
    static <T> T decodeStrictly(ByteString data, Type type) {
        return decode(STRICT, data, type);
    }

    static <T> T bindStrictly(JsonNode tree, Type type) {
        return bind(STRICT, STRICT.treeAsTokens(tree), type);
    }

    /** Loads Jackson and a type's strict reader, which would otherwise count against the time of a first call. */
    static void prepare(Type type) {
        STRICT.readerFor(STRICT.constructType(type));
    }

    private static ObjectMapper withoutCoercion(ObjectMapper mapper) {
        refuse(mapper, LogicalType.Integer, CoercionInputShape.String);
        refuse(mapper, LogicalType.Float, CoercionInputShape.String);
        refuse(mapper, LogicalType.Boolean, CoercionInputShape.String, CoercionInputShape.Integer);
        refuse(mapper, LogicalType.Textual,
                CoercionInputShape.Integer, CoercionInputShape.Float, CoercionInputShape.Boolean);
        // That is its form in MessagePack.
        mapper.coercionConfigFor(BigDecimal.class).setCoercion(CoercionInputShape.String, CoercionAction.TryConvert);
        return mapper;
    }

    private static void refuse(ObjectMapper mapper, LogicalType target, CoercionInputShape... shapes) {
        for (CoercionInputShape shape : shapes) {
            mapper.coercionConfigFor(target).setCoercion(shape, CoercionAction.Fail);
        }
    }

    private static <T> T decode(ObjectMapper mapper, ByteString data, Type type) {
        try {
            return bind(mapper, mapper.createParser(data.toByteArray()), type);
        } catch (IOException error) {
            throw Codec.unreadable(error.getMessage()).from(error);
        }
    }

    private static <T> T bind(ObjectMapper mapper, JsonParser source, Type type) {
        try (JsonParser parser = new ExactNumbers(source)) {
            return mapper.readerFor(mapper.constructType(type))
                    .with(DeserializationFeature.FAIL_ON_TRAILING_TOKENS).readValue(parser);
        } catch (JsonProcessingException error) {
            // The message names the field; a position in the bytes would only be noise.
            error.clearLocation();
            throw Codec.unreadable(error.getMessage()).from(error);
        } catch (IOException error) {
            throw Codec.unreadable(error.getMessage()).from(error);
        }
    }

    /** Jackson would write such a number as a string. */
    private static void requireFinite(JsonNode node) {
        if ((node.isDouble() || node.isFloat()) && !Double.isFinite(node.doubleValue())) {
            throw Codec.unwritable("JSON has no " + node.doubleValue());
        }
        node.forEach(Json::requireFinite);
    }
}
