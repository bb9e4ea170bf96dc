package io.keystead.functions;

import java.time.Duration;

/**
 * A function that a worker runs for SQL. Its SQL types are derived from its methods' Java types, so these methods
 * cannot be overloaded. One instance serves overlapping calls, and a call may run again after a fault.
 */
public sealed interface SqlFunction permits ScalarFunction, BatchScalarFunction, AsyncScalarFunction, TableFunction,
        AggregateFunction, ProcessFunction {
    /** The time limit of a call, which has many rows. It is at most an hour. */
    default Duration callTimeout() {
        return Duration.ofMinutes(1);
    }
}
