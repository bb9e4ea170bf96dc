package io.keystead.functions.internal;

import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertIterableEquals;
import static org.junit.jupiter.api.Assertions.assertTrue;

import com.google.protobuf.ByteString;
import io.keystead.functions.ProcessContext;
import io.keystead.functions.ProcessFunction;
import io.keystead.functions.Samples;
import io.keystead.functions.Timer;
import io.keystead.v1.FromWorker;
import io.keystead.v1.FunctionCall;
import io.keystead.v1.FunctionOutput;
import io.keystead.v1.FunctionReply;
import io.keystead.v1.ProcessEventKind;
import io.keystead.v1.ProcessEvents;
import java.time.Duration;
import java.time.Instant;
import java.util.ArrayList;
import java.util.Collections;
import java.util.Comparator;
import java.util.List;
import java.util.Objects;
import java.util.Random;
import java.util.Set;
import java.util.TreeMap;
import java.util.function.Predicate;
import java.util.stream.Collectors;
import java.util.stream.IntStream;
import java.util.stream.LongStream;
import java.util.stream.Stream;
import org.junit.jupiter.api.Test;

/** Runs random programs in randomly cut calls, beside a model that keeps one flat list of facts for each key. */
class ProcessModelTest {
    private static final long NONE = Long.MIN_VALUE;
    private static final long END = Long.MAX_VALUE;
    private static final int KEYS = 3;
    private static final Handler HANDLER = Handler.of("f", new Interpreter());

    enum Op { SET, UNSET, ADD, REPLACE, PUT, REMOVE, EVENT, CLOCK, NO_EVENT, NO_CLOCK, NO_NAME, CLEAR, THROW }

    record Step(Op op, int n, Duration ttl, String name, long time) { }

    /** A state's item with its expiry, or a timer with its time and the call that has set it. */
    record Fact(Op op, String name, int n, long time) { }

    /** The seed is null in a wake event. */
    record Event(int key, Long seed, long watermark) { }

    /** A timer only registers later timers, and none after 80, so that each chain ends. */
    static List<Step> program(long seed, long after) {
        Random random = new Random(seed * 0x9E3779B97F4A7C15L);
        return Stream.generate(() -> new Step(Op.values()[random.nextInt(random.nextBoolean() ? 8 : 13)],
                random.nextInt(9), random.nextBoolean() ? null : Duration.ofMillis(1 + random.nextInt(9)),
                random.nextBoolean() ? null : "t" + random.nextInt(2), after + 1 + random.nextInt(8)))
                .limit(after > 80 ? 0 : random.nextInt(6)).toList();
    }

    static class Interpreter implements ProcessFunction {
        public void eval(ProcessContext<String> context, Samples.Amount row) {
            run(context, "row", program(row.n(), context.processingTime().toEpochMilli() - 3));
        }

        public void onTimer(ProcessContext<String> context, Timer timer) {
            long time = timer.time().toEpochMilli();
            long seed = time + context.processingTime().toEpochMilli() * 100;
            run(context, timer.name() + "@" + time, program(seed, time));
        }

        private void run(ProcessContext<String> context, String cause, List<Step> steps) {
            for (Step step : steps) {
                var value = context.valueState("v", Integer.class, step.ttl);
                var list = context.listState("l", Integer.class, step.ttl);
                var map = context.mapState("m", String.class, Integer.class, step.ttl);
                Instant time = Instant.ofEpochMilli(step.time);
                context.collect(context.key() + cause + value.value() + list.get() + new TreeMap<>(map.toMap()));
                switch (step.op) {
                    case SET -> value.update(step.n);
                    case UNSET -> value.clear();
                    case ADD -> list.add(step.n);
                    case REPLACE -> list.update(List.of(step.n));
                    case PUT -> map.put("" + step.name, step.n);
                    case REMOVE -> map.remove("" + step.name);
                    case EVENT -> context.registerEventTimeTimer(step.name, time);
                    case CLOCK -> context.registerProcessingTimeTimer(step.name, time);
                    case NO_EVENT -> context.deleteEventTimeTimer(time);
                    case NO_CLOCK -> context.deleteProcessingTimeTimer(time);
                    case NO_NAME -> context.deleteTimer("" + step.name);
                    case CLEAR -> context.clearAll();
                    default -> throw new IllegalStateException();
                }
            }
        }
    }

    /** One key during one call. */
    record Model(List<Fact> facts, int call, long now, List<String> outputs, List<String> failures) {
        void handle(int index, Event event) {
            facts.removeIf(fact -> !isTimer(fact) && fact.time != NONE && fact.time <= now);
            fire(index, event, fact -> fact.op == Op.EVENT && fact.time <= event.watermark);
            fire(index, event,
                    fact -> fact.op == Op.CLOCK && (event.watermark == END || fact.time <= now && fact.n != call));
            if (event.seed != null && !run(event, "row", now, program(event.seed, now - 3))) {
                failures.add(index + " row");
            }
        }

        void fire(int index, Event event, Predicate<Fact> isDue) {
            while (facts.stream().anyMatch(isDue)) {
                Fact timer = facts.stream().filter(isDue)
                        .min(Comparator.comparing(Fact::time).thenComparing(fact -> "" + fact.name)).orElseThrow();
                facts.remove(timer);
                if (!run(event, timer.name + "@" + timer.time, timer.op == Op.EVENT ? timer.time : NONE,
                        program(timer.time + now * 100, timer.time))) {
                    failures.add(index + " " + timer.time);
                }
            }
        }

        boolean run(Event event, String cause, long time, List<Step> steps) {
            if (steps.stream().anyMatch(step -> step.op == Op.THROW)) {
                return false;
            }
            for (Step step : steps) {
                outputs.add(event.key + " " + time + " [" + event.key + "]" + cause
                        + all(Op.SET).map(Fact::n).findAny().orElse(null) + all(Op.ADD).map(Fact::n).toList()
                        + new TreeMap<>(all(Op.PUT).collect(Collectors.toMap(fact -> "" + fact.name, Fact::n))));
                if (step.op != Op.CLOCK || event.watermark != END) {
                    apply(step);
                }
            }
            return true;
        }

        void apply(Step step) {
            facts.removeIf(fact -> switch (step.op) {
                case SET, UNSET -> fact.op == Op.SET;
                case REPLACE -> fact.op == Op.ADD;
                case PUT, REMOVE -> fact.op == Op.PUT && Objects.equals(fact.name, step.name);
                case EVENT, CLOCK, NO_NAME -> isTimer(fact) && step.name != null && step.name.equals(fact.name);
                case NO_EVENT -> fact.op == Op.EVENT && fact.name == null && fact.time == step.time;
                case NO_CLOCK -> fact.op == Op.CLOCK && fact.name == null && fact.time == step.time;
                default -> step.op == Op.CLEAR;
            });
            if (Set.of(Op.SET, Op.ADD, Op.REPLACE, Op.PUT).contains(step.op)) {
                long expiry = step.ttl == null ? NONE : now + step.ttl.toMillis();
                facts.add(new Fact(step.op == Op.REPLACE ? Op.ADD : step.op, step.name, step.n, expiry));
            } else if (Set.of(Op.EVENT, Op.CLOCK).contains(step.op)
                    && all(step.op).noneMatch(fact -> Objects.equals(fact.name, step.name) && fact.time == step.time)) {
                facts.add(new Fact(step.op, step.name, call, step.time));
            }
        }

        List<Long> wakes() {
            var expiry = facts.stream().filter(fact -> !isTimer(fact) && fact.time != NONE)
                    .max(Comparator.comparing(Fact::time));
            return Stream.of(all(Op.EVENT), Stream.concat(all(Op.CLOCK), expiry.stream()))
                    .map(times -> times.mapToLong(Fact::time).min().orElse(NONE)).toList();
        }

        Stream<Fact> all(Op op) {
            return facts.stream().filter(fact -> fact.op == op);
        }

        static boolean isTimer(Fact fact) {
            return fact.op == Op.EVENT || fact.op == Op.CLOCK;
        }
    }

    @Test
    void stateAndTimersMatchTheModelUnderAnyBatching() {
        for (int seed = 0; seed < 200; seed++) {
            Random random = new Random(seed);
            var facts = Stream.generate(ArrayList<Fact>::new).limit(KEYS).toList();
            var states = new ArrayList<>(Collections.nCopies(KEYS, ByteString.EMPTY));
            long watermark = NONE;
            long now = 0;
            for (int call = 0; call < 20; call++) {
                now += random.nextInt(4);
                List<Event> events = new ArrayList<>();
                for (int left = 1 + random.nextInt(1 + seed % 20); left > 0; left--) {
                    Long row = random.nextInt(4) == 0 ? null : random.nextLong();
                    events.add(new Event(random.nextInt(KEYS), row, watermark));
                    watermark = call == 19 && left < 5 ? END : Math.max(watermark, now - random.nextInt(20));
                }
                compare("seed " + seed + ", call " + call, events, call, now, facts, states);
            }
        }
    }

    @Test
    void aWakeFiresAThousandTimersAndARowAll() {
        KeyState key = new KeyState();
        LongStream.range(1000, 3500).forEach(time -> key.register(new Timer(null, Instant.ofEpochMilli(time), true)));
        var states = List.of(key.encode());
        assertEquals(2000, send(List.of(new Event(0, null, 9999)), List.of(0), states, 99).getEventWakes(0));
        assertEquals(NONE, send(List.of(new Event(0, 1L, 9999)), List.of(0), states, 99).getEventWakes(0));
    }

    private static void compare(String place, List<Event> events, int call, long now,
            List<ArrayList<Fact>> facts, List<ByteString> states) {
        List<String> outputs = new ArrayList<>();
        List<String> failures = new ArrayList<>();
        var models = facts.stream().map(known -> new Model(known, call, now, outputs, failures)).toList();
        IntStream.range(0, events.size()).forEach(at -> models.get(events.get(at).key).handle(at, events.get(at)));

        List<Integer> keys = events.stream().map(Event::key).distinct().toList();
        FunctionReply reply = send(events, keys, states, now);
        FunctionOutput output = reply.getOutputs(0);
        var rows = Batches.read(output.getBatch());
        assertIterableEquals(outputs, IntStream.range(0, rows.size()).mapToObj(at -> keys.get(output.getKeyIndexes(at))
                + " " + output.getTimes(at) + " " + rows.get(at).get(0)).toList(), place);
        assertEquals(failures, reply.getFailuresList().stream()
                .map(one -> one.getIndex() + " " + (one.hasTimerMs() ? one.getTimerMs() : "row")).toList(), place);
        for (int at = 0; at < keys.size(); at++) {
            Model model = models.get(keys.get(at));
            assertEquals(model.wakes(), List.of(reply.getEventWakes(at), reply.getProcessingWakes(at)), place);
            assertEquals(model.facts.isEmpty(), reply.getStates(at).isEmpty(), place);
            states.set(keys.get(at), reply.getStates(at));
        }
    }

    private static FunctionReply send(List<Event> events, List<Integer> keys, List<ByteString> states, long now) {
        var message = ProcessEvents.newBuilder().setNowMs(now).setHasEventTime(true).setKeys(column(int.class, keys))
                .addAllStates(keys.stream().map(states::get).toList());
        for (Event event : events) {
            message.addKeyIndexes(keys.indexOf(event.key)).addTimes(now).addWatermarks(event.watermark)
                    .addKinds(event.seed == null
                            ? ProcessEventKind.PROCESS_EVENT_KIND_WAKE : ProcessEventKind.PROCESS_EVENT_KIND_INSERT);
        }
        var rows = events.stream().map(Event::seed).filter(Objects::nonNull).toList();
        var call = FunctionCall.newBuilder().setRows(rows.size()).setArguments(column(long.class, rows));
        FromWorker answer = HANDLER.run(1, call.setEvents(message).build(), () -> false);
        assertTrue(answer.hasReply(), answer::toString);
        return answer.getReply();
    }

    private static ByteString column(Class<?> type, List<?> values) {
        return Batches.write(List.of(DataType.of(type)), values.stream().map(List::of).toList());
    }
}
