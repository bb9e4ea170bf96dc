package io.keystead;

/** Allows an action once in an interval. */
final class RateLimit {
    private final long millis;
    private Deadline next = Deadline.in(0);

    RateLimit(long millis) {
        this.millis = millis;
    }

    synchronized boolean isDue() {
        boolean due = next.hasPassed();
        if (due) {
            next = Deadline.in(millis);
        }
        return due;
    }
}
