package io.keystead.functions;

import static org.junit.jupiter.api.Assertions.assertEquals;

import io.keystead.Row;
import java.time.Duration;
import java.time.Instant;
import java.util.List;
import java.util.Map;
import java.util.concurrent.atomic.AtomicReference;
import java.util.function.Consumer;
import org.junit.jupiter.api.Test;

class StateTest {
    private static final Samples.Amount ONE = new Samples.Amount(1);

    record Script(Consumer<ProcessContext<String>> code) implements ProcessFunction {
        public void eval(ProcessContext<String> context, Samples.Amount row) {
            code.accept(context);
        }
    }

    record Wider(String note, long n, int added) { }

    static class Scaled {
        long n;
        int factor = 10;
    }

    static class ScaledSum implements AggregateFunction<Long, Scaled> {
        @Override
        public Scaled createAccumulator() {
            return new Scaled();
        }

        public void accumulate(Scaled sum, long n) {
            sum.n += n;
        }

        @Override
        public Scaled merge(Scaled first, Scaled second) {
            first.n += second.n;
            return first;
        }

        @Override
        public Long getValue(Scaled sum) {
            sum.n *= sum.factor;
            return sum.n;
        }
    }

    @Test
    void anAccumulatorSurvivesAFailureAnUpgradeAndItsResult() {
        var sum = new AggregateHarness<>(new Samples.InverseSum()).accumulate(1L).accumulate(2L).retract(1L);
        Samples.failsWith(() -> sum.accumulate(0L), "ArithmeticException");
        sum.accumulate((Object) null).merge(new AggregateHarness<>(new Samples.InverseSum()).accumulate(3L));
        assertEquals(10, sum.value());
        assertEquals(110, sum.upgrade(new ScaledSum()).accumulate(1L).value());
        Samples.failsWith(() -> sum.retract(1L), "retract");
        assertEquals(11, sum.upgrade(new Samples.InverseSum()).value());
    }

    @Test
    void theHarnessDrivesBothClocks() {
        var total = new ProcessHarness(new Samples.Total(), 5).process(List.of("a", 1), ONE, Instant.EPOCH);
        total.process(Row.Kind.DELETE, "b", ONE, Instant.ofEpochMilli(1)).advanceWatermark(Instant.ofEpochSecond(5));
        assertEquals(List.of(ONE, new Samples.Amount(-1)), total.take());
        assertEquals(List.of("[a, 1]=1"), total.take(Samples.CLOSED));
        assertEquals(List.of("[b]=-1"), total.endInput().take(Samples.CLOSED));
        var idle = new ProcessHarness(new Samples.Idle()).process(null, ONE);
        assertEquals(List.of("[] {1=true}"), idle.advanceProcessingTime(Duration.ofMillis(100)).take());
        assertEquals(0, idle.advanceProcessingTime(Duration.ofDays(1)).keyCount());
    }

    @Test
    void anotherVersionReadsTheStateOrFailsTheCall() {
        var harness = new ProcessHarness(new Script(context -> {
            context.valueState("row", Samples.Amount.class).update(ONE);
            context.listState("all", Samples.All.class).update(List.of(Samples.FULL, Samples.NULLS));
            context.mapState("map", Integer.class, Instant.class).put(1, Instant.MAX);
        })).process("a", ONE);
        run(harness, context -> assertEquals(new Wider(null, 1, 0), context.valueState("row", Wider.class).value()));
        run(harness, context -> {
            assertEquals(List.of(Samples.FULL, Samples.NULLS), context.listState("all", Samples.All.class).get());
            assertEquals(Instant.MAX, context.mapState("map", Long.class, Instant.class).get(1L));
        });
        Samples.failsWith(() -> run(harness, context -> context.listState("row", Long.class).add(1L)), "KS2012");
        Samples.failsWith(() -> run(harness, context -> context.mapState("map", String.class, Long.class)), "KS2012");
        var total = new ProcessHarness(new Samples.Total(), 0).process("a", ONE).upgrade(new Samples.Misread());
        Samples.failsWith(() -> total.process("a", ONE), "KS2012", "state sum");
    }

    @Test
    void aMistakeFailsTheRowThatMakesIt() {
        var kept = new AtomicReference<ValueState<Long>>();
        var harness = new ProcessHarness(new Script(context -> kept.set(context.valueState("n", Long.class))));
        harness.process("a", ONE);
        Map<String, Consumer<ProcessContext<String>>> mistakes = Map.of(
                "earlier row", context -> kept.get().update(1L),
                "on_time", context -> context.registerEventTimeTimer(Instant.EPOCH),
                "onTimer", context -> context.registerProcessingTimeTimer(Instant.EPOCH),
                "sideOutputs", context -> context.output(Samples.CLOSED, ""),
                "TTL", context -> context.valueState("n", Long.class, Duration.ZERO),
                "NULL does not fit", context -> context.listState("n", long.class).add(null),
                "subclass", context -> context.valueState("n", Scaled.class).update(new Scaled() { }),
                "1000000 bytes", context -> context.valueState("n", byte[].class).update(new byte[1_000_000]));
        mistakes.forEach((words, code) -> Samples.failsWith(() -> run(harness, code), words));
        assertEquals(0, harness.keyCount());
    }

    private static void run(ProcessHarness harness, Consumer<ProcessContext<String>> code) {
        harness.upgrade(new Script(code)).process("a", ONE);
    }
}
