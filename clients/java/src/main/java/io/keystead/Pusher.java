package io.keystead;

import com.google.protobuf.ByteString;
import java.util.ArrayList;
import java.util.List;
import java.util.OptionalLong;
import java.util.function.Function;

/**
 * Numbers events or rows and sends them in batches, so that the grid commits each once. It is thread-safe. Use a
 * producer's name for one pusher at a time: the grid takes the events of a second one for repeats, and skips them.
 *
 * <p>Events are durable once {@link #flush}, {@link #finish} or {@link #close} has returned. After an exception the
 * buffer is kept, and the call can be repeated. If the grid cannot read an event, none of the buffer is committed, and
 * a new pusher continues before it.
 */
public final class Pusher<T> implements AutoCloseable {
    private static final int BATCH_EVENTS = 4096;
    private static final int BATCH_BYTES = 256 << 10;
    private static final int MAX_EVENT_BYTES = 1 << 20;

    private final Target target;
    private final Function<Object, ByteString> encoder;
    private final boolean isReplay;
    private final List<ByteString> buffer = new ArrayList<>();
    private long first;
    private int bytes;
    /** A buffer that was sent is resent unchanged before it takes another event. */
    private boolean wasSent;
    private boolean inDoubt;
    private boolean hasRival;
    private boolean closed;

    /** Commits numbered events, and returns the producer's next number. */
    interface Target {
        long push(long first, List<ByteString> events, boolean finish);
    }

    Pusher(Target target, Function<Object, ByteString> encoder, OptionalLong start) {
        if (start.orElse(0) < 0) {
            throw Errors.invalid("the start is negative", "pass the number of an event, counted from 0");
        }
        this.target = target;
        this.encoder = encoder;
        this.isReplay = start.isPresent();
        this.first = start.orElseGet(this::committed);
    }

    /** Asks how many events of this producer the grid has committed. */
    public long committed() {
        return target.push(0, List.of(), false);
    }

    /** Buffers an event as JSON, after flushing a full buffer. After an exception, the event is not buffered. */
    public synchronized void send(T event) {
        if (closed) {
            throw Errors.invalid("the pusher is closed", "open another");
        }
        ByteString data = encoder.apply(event);
        if (data.size() > MAX_EVENT_BYTES) {
            String cause = "the event has " + data.size() + " bytes; the limit is " + MAX_EVENT_BYTES;
            throw Errors.of(Errors.TOO_LARGE, cause, "send a smaller event");
        }
        if (wasSent || buffer.size() >= BATCH_EVENTS || bytes + data.size() > BATCH_BYTES) {
            flush();
        }
        buffer.add(data);
        bytes += data.size();
    }

    /** Sends the buffered events and waits until they are committed. No timer does this. */
    public synchronized void flush() {
        if (!buffer.isEmpty() || hasRival) {
            commit(false);
        }
    }

    /** Flushes, and ends a source's input for all producers. A table's input has no end. */
    public synchronized void finish() {
        commit(true);
    }

    /** Flushes, and refuses further events. */
    @Override
    public synchronized void close() {
        closed = true;
        flush();
    }

    private void commit(boolean finish) {
        long end = first + buffer.size();
        wasSent = true;
        try {
            hasRival = hasRival || target.push(first, buffer, finish) > end && !isReplay;
        } catch (KeysteadException error) {
            // A refusal does not settle an earlier call with the same buffer.
            inDoubt |= error instanceof OutcomeUnknownException;
            String remedy = "the buffer may be committed: repeat this call, which commits no event twice";
            throw inDoubt ? Errors.of(Errors.UNKNOWN, error.cause(), remedy, error.place()).from(error) : error;
        }
        if (hasRival) {
            throw Errors.of("KS2010", "another pusher sends as this producer, so events were skipped",
                    "give each pusher its own producer name");
        }
        first = end;
        buffer.clear();
        bytes = 0;
        wasSent = false;
        inDoubt = false;
    }
}
