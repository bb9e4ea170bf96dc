package io.keystead.functions.internal;

import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertThrows;
import static org.junit.jupiter.api.Assertions.assertTrue;

import com.google.protobuf.ByteString;
import io.keystead.Row;
import io.keystead.functions.Samples;
import io.keystead.functions.Timer;
import io.keystead.v1.AggregateGroup;
import io.keystead.v1.FromWorker;
import io.keystead.v1.FunctionCall;
import io.keystead.v1.WorkerFailureKind;
import java.math.BigDecimal;
import java.time.Instant;
import java.time.LocalDate;
import java.time.LocalTime;
import java.util.HexFormat;
import java.util.Map;
import java.util.Objects;
import java.util.Set;
import java.util.TreeMap;
import java.util.TreeSet;
import java.util.stream.IntStream;
import java.util.stream.Stream;
import org.junit.jupiter.api.Test;

/** Grids store these bytes, so every later release must read them. */
class StoredFormatTest {
    private static final String KEY = "019283" + "a16c92019192" + "64c40102" + "a16d92029193" + "c0c40103c402a16b"
            + "a17692009192" + "c0c40101" + "92" + "93c005c3" + "93a17406c2";

    @Test
    void aKeysState() {
        KeyState key = new KeyState();
        key.put("v", KeyState.Kind.VALUE, KeyState.position(0), new KeyState.Item(bytes("01"), KeyState.NONE));
        key.put("l", KeyState.Kind.LIST, KeyState.position(0), new KeyState.Item(bytes("02"), 100));
        key.put("m", KeyState.Kind.MAP, bytes("a16b"), new KeyState.Item(bytes("03"), KeyState.NONE));
        key.register(new Timer(null, Instant.ofEpochMilli(5), true));
        key.register(new Timer("t", Instant.ofEpochMilli(6), false));
        assertEquals(bytes(KEY), key.encode());
        assertEquals(bytes(KEY), KeyState.decode(bytes(KEY), 0).encode());
    }

    @Test
    void valuesAndAccumulators() {
        Map<String, Object> values = Map.of("c3", true, "cd012c", 300L, "cb3ff8000000000000", 1.5f, "a2c3a9", "é",
                "a4312e3530", new BigDecimal("1.50"), "aa313937302d30312d3031", LocalDate.EPOCH,
                "a531323a3030", LocalTime.NOON, "d6ff00000001", Instant.ofEpochSecond(1),
                "92c401ffc0", new byte[][] {{-1}, null}, "a644454c455445", Row.Kind.DELETE);
        values.forEach((hex, value) -> {
            assertEquals(bytes(hex), DataType.of(value.getClass()).encode(value), hex);
            assertTrue(Objects.deepEquals(value, DataType.of(value.getClass()).decode(bytes(hex), "value")), hex);
        });
        assertEquals(bytes("0181a16e07"), aggregate("0181a16e07").getReply().getStates(0));
    }

    @Test
    void aCollectionThatWouldBeReadBackDifferentlyIsRefused() {
        DataType keys = DataType.of(byte[].class);
        DataType maps = new MapType(keys, keys);
        DataType sets = new ArrayType(Set.class, keys);
        assertThrows(IllegalArgumentException.class, () -> maps.encode(new TreeMap<>()));
        assertThrows(IllegalArgumentException.class, () -> sets.encode(new TreeSet<>()));
        assertThrows(IllegalArgumentException.class, () -> maps.encode(Map.of(new byte[1], new byte[1])));
        assertThrows(IllegalArgumentException.class, () -> sets.encode(Set.of(new byte[1])));
    }

    @Test
    void damagedStateIsRefused() {
        var cut = IntStream.range(1, KEY.length() / 2).mapToObj(length -> KEY.substring(0, 2 * length));
        Stream.concat(cut, Stream.of(KEY + "00", "02" + KEY.substring(2), "01c67fffffff")).forEach(hex -> {
            assertThrows(CallFailure.class, () -> KeyState.decode(bytes(hex), 0));
            assertEquals(WorkerFailureKind.WORKER_FAILURE_KIND_STATE, aggregate(hex).getFailure().getKind());
        });
    }

    private static FromWorker aggregate(String state) {
        var call = FunctionCall.newBuilder().addGroups(AggregateGroup.newBuilder().setState(bytes(state)));
        return Handler.of("f", new Samples.InverseSum()).run(1, call.build(), () -> false);
    }

    private static ByteString bytes(String hex) {
        return ByteString.copyFrom(HexFormat.of().parseHex(hex));
    }
}
