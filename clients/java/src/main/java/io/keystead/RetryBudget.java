package io.keystead;

/** Limits resends after timeouts, so that they do not add to an overload. See docs/design/flow-control.md. */
final class RetryBudget {
    private static final int SUCCESSES_PER_RESEND = 10;
    private static final int SAVED_RESENDS = 100;
    private static final int DEBT_MS = 10_000;

    private long debt;
    private Deadline forgiven = Deadline.in(0);

    synchronized void earn() {
        debt = Math.max(0, debt - 1);
    }

    synchronized void spend() {
        debt = (forgiven.hasPassed() ? 0 : debt) + SUCCESSES_PER_RESEND;
        forgiven = Deadline.in(DEBT_MS);
    }

    synchronized boolean isSpent() {
        return debt >= SAVED_RESENDS * SUCCESSES_PER_RESEND && !forgiven.hasPassed();
    }
}
