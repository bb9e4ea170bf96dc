package io.keystead;

import java.util.concurrent.TimeUnit;

/** The newest hybrid time that a peer has reported, advanced by the monotonic clock. */
final class GridClock {
    private static final int STALE_MS = 60_000;

    private long newest;
    private long seenNanos;
    private long seenWallMs;

    synchronized void observe(long time) {
        if (time > newest) {
            newest = time;
            seenNanos = System.nanoTime();
            seenWallMs = System.currentTimeMillis();
        }
    }

    synchronized boolean isStale() {
        // The monotonic clock stops while the machine is suspended, and the wall clock does not.
        return Math.abs(System.currentTimeMillis() - seenWallMs) > STALE_MS;
    }

    synchronized long now() {
        return newest + (TimeUnit.NANOSECONDS.toMillis(System.nanoTime() - seenNanos) << 16);
    }
}
