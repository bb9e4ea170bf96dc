package io.keystead.functions;

import static org.junit.jupiter.api.Assertions.assertThrows;
import static org.junit.jupiter.api.Assertions.assertTrue;

import io.keystead.KeysteadException;
import io.keystead.Row;
import java.math.BigDecimal;
import java.time.Duration;
import java.time.Instant;
import java.time.LocalDate;
import java.time.LocalDateTime;
import java.time.LocalTime;
import java.util.Arrays;
import java.util.List;
import java.util.Map;
import java.util.Set;
import java.util.concurrent.CompletableFuture;
import java.util.stream.LongStream;
import java.util.stream.Stream;
import org.junit.jupiter.api.function.Executable;

/** The functions that are tested both in the harnesses and on a peer. */
public final class Samples {
    public static final All FULL = new All(true, Byte.MIN_VALUE, Short.MAX_VALUE, -7, Long.MIN_VALUE, 1.5f, Double.NaN,
            new BigDecimal("-12.50"), "é😀", Row.Kind.DELETE, LocalDate.of(1, 1, 1), LocalTime.parse("23:59:59.999999"),
            Instant.EPOCH.minusNanos(1000), LocalDateTime.parse("9999-12-31T23:59:59.999"), Instant.ofEpochSecond(-1),
            Arrays.asList(Arrays.asList(1, null), null, List.of()), Map.of("a", new Amount(5)),
            Set.of(new BigDecimal("99999999999999999999.999999999999999999")));
    public static final All NULLS = new All(
            null, null, null, null, null, null, null, null, null, null, null, null, null, null, null, null, null, null);
    static final OutputTag<String> CLOSED = new OutputTag<>("closed", String.class);

    /** A row of one number. */
    public record Amount(long n) { }

    /** Every type that has value equality. */
    public record All(Boolean flag, Byte i8, Short i16, Integer i32, Long i64, Float f32, Double f64,
            @DataTypeHint("DECIMAL(4, 2)") BigDecimal price, String label, Row.Kind kind, LocalDate born,
            LocalTime clock, Instant micros, @DataTypeHint("TIMESTAMP(3)") LocalDateTime millis,
            @DataTypeHint("TIMESTAMP(0)") Instant whole, List<List<Integer>> lists, Map<String, Amount> named,
            Set<BigDecimal> decimals) { }

    private Samples() { }

    public static void failsWith(Executable call, String... words) {
        String message = assertThrows(KeysteadException.class, call).getMessage();
        assertTrue(Stream.of(words).allMatch(message::contains), message);
    }

    /** Has no parameters. */
    public static class Constant implements ScalarFunction {
        public All eval() {
            return FULL;
        }
    }

    /** Fails at 0. */
    public static class Inverses implements BatchScalarFunction {
        public long[] eval(long[] numbers) {
            return LongStream.of(numbers).map(n -> 12 / n).toArray();
        }
    }

    /** Fails at 0. */
    public static class Later implements AsyncScalarFunction {
        public CompletableFuture<Long> eval(long n) {
            return CompletableFuture.supplyAsync(() -> 12 / n);
        }
    }

    /** Fails below 0. */
    public static class Repeat implements TableFunction {
        public Stream<Integer> eval(int count) {
            return Stream.iterate(0, n -> n + 1).limit(count);
        }
    }

    /** Fails at 0. */
    public static class InverseSum implements AggregateFunction<Long, Amount> {
        @Override
        public Amount createAccumulator() {
            return new Amount(0);
        }

        public Amount accumulate(Amount sum, long n) {
            return new Amount(sum.n + 12 / n);
        }

        public Amount retract(Amount sum, long n) {
            return accumulate(sum, -n);
        }

        @Override
        public Amount merge(Amount first, Amount second) {
            return new Amount(first.n + second.n);
        }

        @Override
        public Long getValue(Amount sum) {
            return sum.n;
        }
    }

    /** A running sum that closes after a gap. It fails at 13, after all its effects. */
    public static class Total implements ProcessFunction {
        public void eval(ProcessContext<Amount> context, Amount row, @ArgumentHint(name = "gap") int gap) {
            var sum = context.valueState("sum", Long.class);
            boolean adds = context.rowKind() == Row.Kind.INSERT || context.rowKind() == Row.Kind.UPDATE_AFTER;
            sum.update(sum.valueOr(0L) + (adds ? row.n : -row.n));
            context.collect(new Amount(sum.value()));
            if (gap > 0) {
                context.registerEventTimeTimer("close", context.time().plusSeconds(gap));
            }
            if (row.n == 13) {
                throw new IllegalStateException("unlucky");
            }
        }

        public void onTimer(ProcessContext<Amount> context, Timer timer, int gap) {
            context.output(CLOSED, context.key() + "=" + context.valueState("sum", Long.class).value());
            context.clearAll();
        }

        @Override
        public List<OutputTag<?>> sideOutputs() {
            return List.of(CLOSED);
        }

        @Override
        public boolean acceptsUpdates() {
            return true;
        }
    }

    /** A version that cannot read the sum, and catches the exception. */
    public static class Misread extends Total {
        @Override
        public void eval(ProcessContext<Amount> context, Amount row, @ArgumentHint(name = "gap") int gap) {
            assertThrows(RuntimeException.class, context.valueState("sum", String.class)::value);
        }
    }

    /** Reports what is left of its state after 100 ms. */
    public static class Idle implements ProcessFunction {
        public void eval(ProcessContext<String> context, Amount row) {
            context.listState("brief", Long.class, Duration.ofMillis(50)).add(row.n);
            context.mapState("lasting", Long.class, Boolean.class, Duration.ofDays(1)).put(row.n, true);
            context.registerProcessingTimeTimer(context.processingTime().plusMillis(100));
        }

        public void onTimer(ProcessContext<String> context, Timer timer) {
            context.collect(context.listState("brief", Long.class).get() + " "
                    + context.mapState("lasting", Long.class, Boolean.class).toMap());
        }
    }
}
