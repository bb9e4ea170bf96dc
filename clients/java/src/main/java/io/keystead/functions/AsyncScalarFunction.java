package io.keystead.functions;

import java.time.Duration;

/**
 * A scalar function that works on many rows at a time, in a public method {@code CompletableFuture<R> eval(A a, ...)}.
 * The future is cancelled when its attempt times out or its peer is lost.
 */
public non-sealed interface AsyncScalarFunction extends SqlFunction {
    default AsyncPolicy policy() {
        return AsyncPolicy.defaults();
    }

    /** An hour, because a call waits behind others, and the policy already limits each attempt. */
    @Override
    default Duration callTimeout() {
        return Duration.ofHours(1);
    }
}
