package io.keystead.functions;

import io.keystead.functions.internal.Failures;
import java.time.Duration;

/**
 * How an {@link AsyncScalarFunction} is called.
 *
 * @param concurrency the rows in flight in one worker, including those that wait for a retry; 1 to 4,096
 * @param timeout the limit of one attempt; 1 ms to an hour
 * @param retries the further attempts after an exception or timeout; 0 to 100
 * @param backoff the pause before the first retry, which doubles up to its maximum of a minute
 */
public record AsyncPolicy(int concurrency, Duration timeout, int retries, Duration backoff) {
    public AsyncPolicy {
        Failures.requireRange("concurrency", concurrency, 1, 4096);
        Failures.requireRange("timeout", timeout, Duration.ofMillis(1), Duration.ofHours(1));
        Failures.requireRange("number of retries", retries, 0, 100);
        Failures.requireRange("backoff", backoff, Duration.ZERO, Duration.ofMinutes(1));
    }

    /** 10 rows in flight, 30 s for an attempt, and 2 retries, the first after 100 ms. */
    public static AsyncPolicy defaults() {
        return new AsyncPolicy(10, Duration.ofSeconds(30), 2, Duration.ofMillis(100));
    }

    public AsyncPolicy withConcurrency(int rows) {
        return new AsyncPolicy(rows, timeout, retries, backoff);
    }

    public AsyncPolicy withTimeout(Duration limit) {
        return new AsyncPolicy(concurrency, limit, retries, backoff);
    }

    public AsyncPolicy withRetries(int count, Duration firstPause) {
        return new AsyncPolicy(concurrency, timeout, count, firstPause);
    }
}
