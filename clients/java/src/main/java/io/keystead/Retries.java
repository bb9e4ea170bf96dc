package io.keystead;

import java.util.HashSet;
import java.util.Set;
import java.util.concurrent.ThreadLocalRandom;
import java.util.function.Consumer;

/** The attempts of one call, until it succeeds, its error is final or its deadline has passed. */
final class Retries {
    static final int FIRST_ATTEMPT_MS = 3000;
    private static final int MAX_ATTEMPT_MS = 48_000;
    private static final int MIN_PAUSE_MS = 10;
    private static final int MAX_PAUSE_MS = 300;

    private final Routes routes;
    private final RetryBudget budget;
    private final Consumer<String> refreshRoutes;
    private final Deadline deadline;
    private final Set<String> untrusted = new HashSet<>();
    private int allowedMs = FIRST_ATTEMPT_MS;
    private int pauseMs = MIN_PAUSE_MS;
    private boolean wasShed;
    private boolean inDoubt;
    private KeysteadException best;

    /** One attempt at one peer, which has {@code millis} to answer. */
    interface Attempt<T> {
        T run(String address, int millis) throws Failure;
    }

    Retries(Routes routes, RetryBudget budget, Consumer<String> refreshRoutes, Deadline deadline) {
        this.routes = routes;
        this.budget = budget;
        this.refreshRoutes = refreshRoutes;
        this.deadline = deadline;
    }

    <T> T run(int slot, boolean writes, Attempt<T> attempt) {
        try {
            return loop(slot, attempt);
        } catch (KeysteadException error) {
            // Every way out passes here, also an interrupt and a closed client.
            throw writes && inDoubt ? Errors.unknownOutcome(error) : error;
        }
    }

    private <T> T loop(int slot, Attempt<T> attempt) {
        String address = routes.choose(slot, "", "");
        while (!Thread.currentThread().isInterrupted()) {
            int left = (int) Math.max(deadline.millisLeft(), MIN_PAUSE_MS);
            int millis = wasShed || budget.isSpent() ? left : Math.min(allowedMs, left);
            // A peer gives up a little before its time is over.
            Deadline usedUp = Deadline.in(millis * 9L / 10);
            try {
                T result = attempt.run(address, millis);
                budget.earn();
                return result;
            } catch (Failure failure) {
                inDoubt = (inDoubt || failure.inDoubt) && !failure.isVerdict();
                if (failure.isShed() || usedUp.hasPassed()) {
                    budget.spend();
                    allowedMs = Math.min(2 * allowedMs, MAX_ATTEMPT_MS);
                }
                if (failure.advice == Failure.Advice.STOP || failure.isShed() && millis == left) {
                    throw failure.error;
                }
                if (failure.isShed()) {
                    wasShed = true;
                    continue;
                }
                note(failure, address);
                pause();
                if (failure.advice == Failure.Advice.OTHER_PEER) {
                    address = routes.choose(slot, failure.leader, address);
                    refreshRoutes.accept(address);
                }
            }
        }
        throw Errors.interrupted();
    }

    private void note(Failure failure, String address) {
        String code = failure.error.code();
        boolean isVague = code.equals(Errors.UNREACHABLE) || code.equals(Errors.DEADLINE);
        // A peer's explanation is more useful than the news that another peer is down or slow.
        if (!isVague || best == null || best.code().equals(Errors.UNREACHABLE)) {
            best = failure.error;
        }
        if (isVague) {
            routes.markFailed(address);
        }
        if (failure.isUntrusted() && untrusted.add(address) && untrusted.containsAll(routes.peers())) {
            throw failure.error;
        }
    }

    private void pause() {
        int millis = ThreadLocalRandom.current().nextInt(pauseMs / 2, pauseMs + 1);
        if (millis >= deadline.millisLeft()) {
            throw best;
        }
        Deadline.sleep(millis);
        pauseMs = Math.min(2 * pauseMs, MAX_PAUSE_MS);
    }
}
