package io.keystead.functions;

import java.util.List;

/**
 * Processes the rows of each key in order, with state and timers. It has these public methods:
 *
 * <pre>{@code
 * void eval(ProcessContext<Out> context, In row, constants...)
 * void onTimer(ProcessContext<Out> context, Timer timer, constants...)
 * }</pre>
 *
 * <p>{@code In} is a record whose fields name the columns to read. {@code onTimer} is needed only for timers, and takes
 * all constants or none. A row or timer that throws has no effect on state, timers or output.
 */
public non-sealed interface ProcessFunction extends SqlFunction {
    default List<OutputTag<?>> sideOutputs() {
        return List.of();
    }

    /** Whether the input may have updates and deletions, which {@link ProcessContext#rowKind} tells apart. */
    default boolean acceptsUpdates() {
        return false;
    }
}
