package io.keystead.functions;

import io.keystead.functions.internal.Lambda;
import java.util.List;
import java.util.Objects;

/**
 * Computes a value for each row, in a public method {@code R eval(A a, B b, ...)}. A NULL for a primitive parameter
 * gives NULL without a call.
 */
public non-sealed interface ScalarFunction extends SqlFunction {
    /** The code of a function with one parameter. */
    @FunctionalInterface
    interface Unary<A, R> {
        R eval(A argument) throws Exception;
    }

    /** The code of a function with two parameters. */
    @FunctionalInterface
    interface Binary<A, B, R> {
        R eval(A first, B second) throws Exception;
    }

    @SuppressWarnings("unchecked")
    static <A, R> ScalarFunction of(Class<A> parameter, Class<R> result, Unary<A, R> code) {
        Objects.requireNonNull(code, "code");
        return new Lambda(List.of(parameter), result, values -> code.eval((A) values[0]));
    }

    @SuppressWarnings("unchecked")
    static <A, B, R> ScalarFunction of(Class<A> first, Class<B> second, Class<R> result, Binary<A, B, R> code) {
        Objects.requireNonNull(code, "code");
        return new Lambda(List.of(first, second), result, values -> code.eval((A) values[0], (B) values[1]));
    }
}
