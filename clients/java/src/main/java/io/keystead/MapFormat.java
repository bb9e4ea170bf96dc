package io.keystead;

import com.google.protobuf.ByteString;
import io.keystead.v1.KeyCodec;
import io.keystead.v1.MapDescriptor;
import io.keystead.v1.StoredValue;
import io.keystead.v1.Value;
import java.time.Duration;
import java.time.Instant;
import java.util.Locale;
import java.util.Objects;

/** The wire form of one map's keys, values and times to live. */
record MapFormat<K, V>(MapDescriptor descriptor, Codec<K> keys, Codec<V> values) {
    private static final Duration MAX_TTL = Duration.ofSeconds(1_000_000_000_000L);

    MapFormat {
        if (keys.keyCodec() != descriptor.getKeyCodec() || values.wire() != descriptor.getValueCodec()) {
            String cause = "the map " + descriptor.getName() + " has " + label(descriptor.getKeyCodec()) + " keys and "
                    + label(descriptor.getValueCodec()) + " values";
            throw Errors.of(Errors.WRONG_CODEC, cause, "open it with those codecs; utf8 is STRING and i64 is LONG");
        }
    }

    static long ttlMillis(Duration ttl) {
        if (ttl.equals(GridMap.NO_EXPIRY)) {
            return 0;
        }
        // The wire's 0 means no expiry, which is the opposite of what a countdown that has reached 0 asks for.
        if (ttl.isNegative() || ttl.isZero() || ttl.compareTo(MAX_TTL) > 0) {
            throw Errors.invalid("the time to live is " + ttl, "pass a positive time, or GridMap.NO_EXPIRY");
        }
        return ttl.plusNanos(999_999).toMillis();
    }

    String name() {
        return descriptor.getName();
    }

    int slot(ByteString key) {
        // A replicated map is stored in the partition of its name.
        return Slots.of(descriptor.getOptions().getReplicated() ? descriptor.getNameBytes() : key);
    }

    ByteString key(K key) {
        return keys.encodeKey(key);
    }

    ByteString prefix(K prefix) {
        if (keys.keyCodec() == KeyCodec.KEY_CODEC_I64) {
            throw Errors.invalid("integer keys have no prefix", "leave it out");
        }
        return key(prefix);
    }

    Value encode(V value) {
        ByteString data = values.encode(Objects.requireNonNull(value, "value"));
        return Value.newBuilder().setCodec(values.wire()).setSchema(descriptor.getSchema()).setData(data).build();
    }

    V decode(Value value) {
        if (value.getCodec() != values.wire()) {
            throw Errors.of(Errors.MISMATCH, "the value is " + label(value.getCodec()),
                    "the map was dropped and created with other codecs: open it again", "map " + name());
        }
        V decoded = values.decode(value.getData());
        if (decoded == null) {
            throw Errors.of(Errors.MISMATCH, "the stored value is null, which would look like a missing entry",
                    "read it as a JsonNode or an Optional", "map " + name());
        }
        return decoded;
    }

    MapEntry<K, V> entry(ByteString key, StoredValue stored) {
        Instant expires = stored.getExpiresMs() == 0 ? null : Instant.ofEpochMilli(stored.getExpiresMs());
        return new MapEntry<>(keys.decodeKey(key), decode(stored.getValue()), stored.getRevision(), expires);
    }

    private static String label(Enum<?> codec) {
        return codec.name().substring(codec.name().lastIndexOf('_') + 1).toLowerCase(Locale.ROOT);
    }
}
