package io.keystead;

import com.fasterxml.jackson.core.JsonParser;
import com.fasterxml.jackson.core.JsonProcessingException;
import com.fasterxml.jackson.databind.DeserializationFeature;
import com.fasterxml.jackson.databind.JsonNode;
import com.fasterxml.jackson.databind.ObjectMapper;
import com.fasterxml.jackson.databind.SerializationFeature;
import com.fasterxml.jackson.databind.cfg.JsonNodeFeature;
import com.fasterxml.jackson.databind.json.JsonMapper;
import com.fasterxml.jackson.datatype.jdk8.Jdk8Module;
import com.fasterxml.jackson.datatype.jsr310.JavaTimeModule;
import com.google.protobuf.ByteString;
import java.io.IOException;
import java.lang.reflect.Type;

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
        try {
            return bind(MAPPER.createParser(data.toByteArray()), type);
        } catch (IOException error) {
            throw Codec.unreadable(error.getMessage()).from(error);
        }
    }

    static <T> T bind(JsonNode tree, Type type) {
        return bind(MAPPER.treeAsTokens(tree), type);
    }

    private static <T> T bind(JsonParser source, Type type) {
        try (JsonParser parser = new ExactNumbers(source)) {
            return MAPPER.readerFor(MAPPER.constructType(type))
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
