package io.keystead;

import io.keystead.v1.SessionStamp;
import java.security.SecureRandom;
import java.util.List;
import java.util.Objects;
import java.util.concurrent.BlockingDeque;
import java.util.concurrent.LinkedBlockingDeque;
import java.util.function.Function;
import java.util.stream.LongStream;

/** A pool of sessions, by which the grid recognises a retry. Each serves one call at a time, so that none waits. */
final class Sessions {
    private static final int MAX_IDLE = 1024;
    private static final SecureRandom RANDOM = new SecureRandom();

    private final BlockingDeque<Session> idle = new LinkedBlockingDeque<>(MAX_IDLE);
    private final ThreadLocal<Session> kept = new ThreadLocal<>();

    private record Session(long id, long next) { }

    /** Runs {@code count} writes that have no slot in common. */
    <T> T stamped(int count, long gridTime, Function<List<SessionStamp>, T> writes) {
        Session own = kept.get();
        kept.remove();
        Session session = Objects.requireNonNullElseGet(
                own == null ? idle.pollFirst() : own, () -> new Session(RANDOM.nextLong() | 1, 1));
        var stamp = SessionStamp.newBuilder()
                .setSession(session.id()).setLowestUnanswered(session.next()).setFirstSent(gridTime);
        Session after = new Session(session.id(), session.next() + count);
        boolean keep = own != null;
        boolean ended = false;
        try {
            return writes.apply(LongStream.range(session.next(), after.next())
                    .mapToObj(number -> stamp.setNumber(number).build()).toList());
        } catch (OutcomeUnknownException error) {
            // An abandoned write may still arrive. A partition rejects it once it has seen a later number of the same
            // session, so the thread keeps the session: the write then cannot overtake the thread's later ones.
            keep = true;
            ended = error.code().equals(Errors.SESSION_ENDED);
            throw error;
        } finally {
            if (!ended && keep) {
                kept.set(after);
            } else if (!ended) {
                idle.offerFirst(after);
            }
        }
    }
}
