import java.util.Arrays;
import java.util.concurrent.CompletionStage;
import java.util.concurrent.Semaphore;
import java.util.function.IntFunction;

/** Keeps a fixed number of requests in flight, like `keystead bench`. */
final class ClosedLoop {
    static final int IN_FLIGHT = 256;

    private final Semaphore free = new Semaphore(IN_FLIGHT);
    private int[] micros = new int[1 << 16];
    private int count;
    private volatile Throwable failure;

    record Result(double perSecond, double p99Ms) {}

    private ClosedLoop() {}

    /** Starts requests until either limit is reached, and waits for them. A request gets its number. */
    static Result run(double seconds, int requests, IntFunction<CompletionStage<?>> request) {
        ClosedLoop loop = new ClosedLoop();
        long began = System.nanoTime();
        for (int number = 0; number < requests && System.nanoTime() - began < seconds * 1e9; number++) {
            loop.free.acquireUninterruptibly();
            long sent = System.nanoTime();
            // Without an executor, Hazelcast would hand each callback to a pool.
            request.apply(number).whenCompleteAsync((reply, error) -> loop.finish(sent, error), Runnable::run);
        }
        loop.free.acquireUninterruptibly(IN_FLIGHT);
        double took = (System.nanoTime() - began) / 1e9;
        if (loop.failure != null) {
            throw new IllegalStateException("a request has failed", loop.failure);
        }
        Arrays.sort(loop.micros, 0, loop.count);
        return new Result(loop.count / took, loop.micros[(int) (loop.count * 0.99)] / 1e3);
    }

    private void finish(long sent, Throwable error) {
        int took = (int) ((System.nanoTime() - sent) / 1_000);
        synchronized (this) {
            if (count == micros.length) {
                micros = Arrays.copyOf(micros, 2 * count);
            }
            micros[count++] = took;
        }
        if (error != null) {
            failure = error;
        }
        free.release();
    }
}
