package io.keystead.functions;

/**
 * A scalar function whose public method {@code eval} takes and returns columns of equal length, as lists or arrays:
 * {@code double[] eval(long[] a, List<String> b)}. A row with a NULL for an array of primitives is left out, and gives
 * NULL. After an exception, the peer finds the failing row by calling it with fewer rows.
 */
public non-sealed interface BatchScalarFunction extends SqlFunction { }
