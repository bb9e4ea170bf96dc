package io.keystead;

/**
 * The code of a task. Calls overlap, each on its own thread. A call whose worker or peer is lost runs again, so it
 * should have no effects outside its context.
 */
@FunctionalInterface
public interface TaskFunction<P, R> {
    /**
     * Returns null or anything that Jackson can write. If it throws, nothing is written.
     *
     * @throws TaskRefusal to refuse the request
     */
    R run(TaskContext context, P payload) throws Exception;
}
