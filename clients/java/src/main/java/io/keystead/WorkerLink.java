package io.keystead;

import java.lang.System.Logger.Level;
import java.util.concurrent.Executor;
import java.util.concurrent.SynchronousQueue;
import java.util.concurrent.ThreadLocalRandom;
import java.util.concurrent.ThreadPoolExecutor;
import java.util.concurrent.TimeUnit;
import java.util.function.Function;

/** Keeps a worker's stream to one peer open. */
final class WorkerLink {
    static final System.Logger LOG = System.getLogger(Worker.class.getName());
    private static final int MIN_PAUSE_MS = 50;
    private static final int MAX_PAUSE_MS = 2000;

    private final String address;
    private final Function<Executor, WorkerStream> opener;
    /** It has no queue. The peer limits a stream's calls, and {@link #serve} those left from earlier streams. */
    private final ThreadPoolExecutor threads = new ThreadPoolExecutor(0, Integer.MAX_VALUE, 30, TimeUnit.SECONDS,
            new SynchronousQueue<>(), work -> Connection.daemon("keystead-task", work));
    private WorkerStream stream;
    private volatile boolean closed;
    private volatile KeysteadException problem;
    private String logged;
    private int pauseMs = MIN_PAUSE_MS;

    WorkerLink(String address, Function<Executor, WorkerStream> opener) {
        this.address = address;
        this.opener = opener;
        this.problem = Errors.of(Errors.DEADLINE, "the peer has not welcomed the worker", "allow more time", address);
    }

    /** Whether the worker's credentials were refused. */
    static boolean isDenial(KeysteadException error) {
        return error instanceof AuthenticationException || error.code().equals("KS6004");
    }

    /** Why the peer is not served, or null. */
    KeysteadException problem() {
        return problem;
    }

    /** Runs until the link is closed, or throws a refusal that cannot pass. */
    void serve() {
        while (!closed) {
            if (threads.getActiveCount() < WorkerStream.MAX_CALLS) {
                serveStream();
            } else {
                note(Errors.of("KS3006", "too many interrupted calls are still running",
                        "make the tasks end at an interrupt, and restart the worker", address));
            }
            Deadline.sleep(ThreadLocalRandom.current().nextInt(pauseMs / 2, pauseMs + 1));
            pauseMs = Math.min(2 * pauseMs, MAX_PAUSE_MS);
        }
    }

    synchronized void close() {
        closed = true;
        if (stream != null) {
            stream.cancel("the worker is closed");
        }
        threads.shutdown();
    }

    private void serveStream() {
        synchronized (this) {
            if (closed) {
                return;
            }
            stream = opener.apply(threads);
        }
        boolean welcomed = stream.awaitWelcome();
        if (welcomed) {
            LOG.log(logged == null ? Level.DEBUG : Level.INFO, "The worker serves " + address);
            problem = null;
            logged = null;
            pauseMs = MIN_PAUSE_MS;
        }
        Failure failure = stream.awaitEnd();
        if (failure.advice == Failure.Advice.STOP && isFinal(failure.error, welcomed)) {
            throw failure.error;
        }
        note(failure.error);
    }

    private void note(KeysteadException error) {
        problem = error;
        if (!closed && !error.code().equals(logged)) {
            logged = error.code();
            LOG.log(Level.WARNING, "The worker will reconnect to " + address + " after " + error.getMessage());
        }
    }

    /** Other errors concern one call or one peer, such as an overrun or a peer that awaits its upgrade. */
    private static boolean isFinal(KeysteadException error, boolean welcomed) {
        return switch (error.code()) {
            case "KS2020" -> true;
            case "KS1001", "KS1002", "KS1003", "KS2010" -> !welcomed;
            default -> isDenial(error);
        };
    }
}
