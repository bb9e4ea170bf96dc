package io.keystead;

import io.grpc.MethodDescriptor;
import java.util.function.Function;
import java.util.function.Supplier;

/**
 * A stream that continues on another peer when its own fails. A message stays at the head until it is consumed, so the
 * owner's token is always the place to resume from, and an event that cannot be decoded is never skipped.
 */
final class ResumingStream<M> implements AutoCloseable {
    /** An idle stream has a message every two seconds. */
    private static final int SILENCE_MS = 8000;
    private static final int RECONNECT_MS = 50;
    /** Streams in a row that may fail right after their first message. */
    private static final int MAX_FALSE_STARTS = 100;

    private final Transport transport;
    private final Function<String, Replies<M>> opener;
    private volatile Replies<M> replies;
    private volatile boolean closed;
    private Deadline silentAt;
    private int falseStarts;
    private M head;

    <Q> ResumingStream(Transport transport, MethodDescriptor<Q, M> method, Supplier<Q> request) {
        this.transport = transport;
        this.opener = address -> transport.channels().open(address, method, request.get());
    }

    /** The message at the head, or null at the deadline or once the stream is closed. */
    M peek(Deadline until) {
        try {
            while (head == null && !closed) {
                if (replies == null) {
                    head = transport.retry(false, this::open);
                } else if (!receive(until)) {
                    break;
                }
            }
        } catch (KeysteadException error) {
            if (!closed) {
                throw error;
            }
        }
        return closed ? null : head;
    }

    void consume() {
        head = null;
        silentAt = Deadline.in(SILENCE_MS);
    }

    boolean isClosed() {
        return closed;
    }

    boolean isClientClosed() {
        return transport.channels().isClosed();
    }

    @Override
    public void close() {
        closed = true;
        Replies<M> open = replies;
        if (open != null) {
            open.close();
        }
    }

    private M open(String address, int millis) throws Failure {
        replies = opener.apply(address);
        // A concurrent close may have missed this call.
        if (closed) {
            close();
            return null;
        }
        try {
            return replies.require(Deadline.in(millis));
        } catch (Failure failure) {
            replies = null;
            throw failure;
        }
    }

    /** Returns false at the deadline. */
    private boolean receive(Deadline until) {
        Replies<M> open = replies;
        try {
            head = open.poll(until.orEarlier(silentAt));
            if (head != null) {
                falseStarts = 0;
            } else if (open.hasEnded() || silentAt.hasPassed()) {
                throw Failure.lost("the peer stopped sending", open.address);
            }
            return head != null;
        } catch (Failure failure) {
            open.close();
            replies = null;
            if (closed || failure.advice == Failure.Advice.STOP || ++falseStarts > MAX_FALSE_STARTS) {
                throw failure.error;
            }
            transport.connection().routes.markFailed(open.address);
            Deadline.sleep(RECONNECT_MS);
            return true;
        }
    }
}
