package io.keystead.functions.internal;

import io.keystead.Row;
import io.keystead.functions.ListState;
import io.keystead.functions.MapState;
import io.keystead.functions.OutputTag;
import io.keystead.functions.ProcessContext;
import io.keystead.functions.Timer;
import io.keystead.functions.ValueState;
import java.time.Duration;
import java.time.Instant;
import java.util.ArrayList;
import java.util.List;
import java.util.Objects;
import java.util.function.Supplier;

/** The context of one row or timer. It holds the emitted rows until the function has returned. */
final class EventContext implements ProcessContext<Object> {
    final List<Emitted> emitted = new ArrayList<>();
    private final ProcessHandler.Call call;
    private final int event;
    private final Row.Kind kind;
    private final long time;
    private boolean ended;

    record Emitted(int output, List<?> columns) { }

    EventContext(ProcessHandler.Call call, int event, Row.Kind kind, long time) {
        this.call = call;
        this.event = event;
        this.kind = kind;
        this.time = time;
    }

    void end() {
        ended = true;
    }

    KeyState state() {
        requireOpen();
        return call.stateOf(event);
    }

    /** Unreadable state fails the call, even if the function catches the exception. */
    <T> T reading(Supplier<T> access) {
        try {
            return access.get();
        } catch (CallFailure failure) {
            throw call.reply.abort(failure);
        }
    }

    @Override
    public List<Object> key() {
        return call.keyOf(event);
    }

    @Override
    public Row.Kind rowKind() {
        return kind;
    }

    @Override
    public Instant time() {
        return instant(time);
    }

    @Override
    public Instant watermark() {
        return instant(call.events.getWatermarks(event));
    }

    @Override
    public Instant processingTime() {
        return instant(call.events.getNowMs());
    }

    @Override
    public boolean isEndOfInput() {
        return call.events.getWatermarks(event) == Long.MAX_VALUE;
    }

    @Override
    public void collect(Object row) {
        emit(0, row);
    }

    @Override
    public <T> void output(OutputTag<T> tag, T row) {
        int index = call.handler.sideOutputs.indexOf(tag);
        if (index < 0) {
            throw new IllegalArgumentException("sideOutputs() does not list " + tag);
        }
        emit(1 + index, row);
    }

    @Override
    public <T> ValueState<T> valueState(String name, Class<T> type, Duration ttl) {
        return new StateView.OfValue<>(this, name, type, ttl);
    }

    @Override
    public <T> ListState<T> listState(String name, Class<T> type, Duration ttl) {
        return new StateView.OfList<>(this, name, type, ttl);
    }

    @Override
    public <K, V> MapState<K, V> mapState(String name, Class<K> keys, Class<V> values, Duration ttl) {
        return new StateView.OfMap<>(this, name, keys, values, ttl);
    }

    @Override
    public void registerEventTimeTimer(String name, Instant at) {
        Handler.require(call.events.getHasEventTime(), "an event-time timer needs on_time => DESCRIPTOR(column)");
        register(timer(name, at, true));
    }

    @Override
    public void registerProcessingTimeTimer(String name, Instant at) {
        if (!isEndOfInput()) {
            register(timer(name, at, false));
        }
    }

    @Override
    public void deleteEventTimeTimer(Instant at) {
        state().delete(timer(null, at, true));
    }

    @Override
    public void deleteProcessingTimeTimer(Instant at) {
        state().delete(timer(null, at, false));
    }

    @Override
    public void deleteTimer(String name) {
        state().delete(Objects.requireNonNull(name, "name"));
    }

    @Override
    public void clearAll() {
        state().clearAll();
    }

    private void register(Timer timer) {
        Handler.require(call.handler.hasTimers(), "a timer needs a public method named onTimer");
        state().register(timer);
    }

    private void emit(int output, Object row) {
        requireOpen();
        RowType type = (RowType) call.handler.results.get(output);
        emitted.add(new Emitted(output, call.reply.counted(type.toColumns(row))));
    }

    private void requireOpen() {
        if (ended) {
            throw new IllegalStateException("this context or state belongs to an earlier row or timer");
        }
    }

    private static Timer timer(String name, Instant at, boolean isEventTime) {
        Handler.require(at.toEpochMilli() != KeyState.NONE, "the timer's time is out of range");
        return new Timer(name == null ? null : ScalarType.checkedText(name), instant(at.toEpochMilli()), isEventTime);
    }

    private static Instant instant(long millis) {
        return millis == KeyState.NONE ? null : Instant.ofEpochMilli(millis);
    }
}
