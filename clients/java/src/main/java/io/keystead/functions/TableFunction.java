package io.keystead.functions;

/**
 * Computes rows for {@code LATERAL TABLE}, in a public method {@code List<R> eval(A a, ...)}. It may also return an
 * Iterable, Collection, Set or Stream. The fields of the record {@code R} are the columns; any other type gives one
 * column named {@code f0}. A NULL for a primitive parameter gives no rows, without a call.
 */
public non-sealed interface TableFunction extends SqlFunction { }
