package io.keystead.functions.internal;

import io.keystead.functions.ScalarFunction;
import java.util.List;

/** A scalar function whose types are given as classes. */
public record Lambda(List<Class<?>> parameters, Class<?> result, Code code) implements ScalarFunction {
    /** A user's code with its arguments in an array. */
    public interface Code {
        Object call(Object[] arguments) throws Throwable;
    }
}
