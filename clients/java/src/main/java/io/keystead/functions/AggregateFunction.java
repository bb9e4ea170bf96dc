package io.keystead.functions;

/**
 * Computes a result {@code R} for a group, through an accumulator {@code A} that the grid stores.
 *
 * <p>It needs a public method {@code accumulate(A accumulator, X x, ...)}, which either is void and changes the
 * accumulator, or returns the next one. Over updating input it also needs {@code retract}, with the same parameters. A
 * row with a NULL for a primitive parameter is skipped.
 */
public non-sealed interface AggregateFunction<R, A> extends SqlFunction {
    A createAccumulator();

    /** It may change and return either accumulator. */
    A merge(A first, A second) throws Exception;

    /** It is also called for an accumulator without rows. Its changes to the accumulator are not stored. */
    R getValue(A accumulator) throws Exception;
}
