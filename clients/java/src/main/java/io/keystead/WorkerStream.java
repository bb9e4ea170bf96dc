package io.keystead;

import io.grpc.CallOptions;
import io.grpc.ClientCall;
import io.grpc.Metadata;
import io.grpc.Status;
import io.keystead.v1.FromWorker;
import io.keystead.v1.TaskEntries;
import io.keystead.v1.TaskRead;
import io.keystead.v1.ToWorker;
import io.keystead.v1.WorkersGrpc;
import java.util.HashMap;
import java.util.HashSet;
import java.util.Map;
import java.util.Set;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.Executor;
import java.util.concurrent.TimeUnit;
import java.util.function.Supplier;

/** One stream of the worker protocol, with its open calls. The listener runs on gRPC's threads, and never waits. */
final class WorkerStream extends ClientCall.Listener<ToWorker> {
    static final int MAX_CALLS = 32;
    private static final int MAX_SENT_BYTES = 4 << 20;
    /** The largest call with its envelope. */
    private static final int MAX_RECEIVED_BYTES = (16 << 20) + 64;
    private static final int WELCOME_MS = 30_000;

    private final String address;
    private final WorkerApp app;
    private final Executor threads;
    private final ClientCall<FromWorker, ToWorker> stream;
    private final CompletableFuture<Boolean> welcome = new CompletableFuture<>();
    private final CompletableFuture<Failure> end = new CompletableFuture<>();
    private final Map<Long, CompletableFuture<TaskEntries>> reads = new HashMap<>();
    private final Set<Thread> running = new HashSet<>();

    WorkerStream(Channels channels, String address, WorkerApp app, Executor threads) {
        this.address = address;
        this.app = app;
        this.threads = threads;
        var options = CallOptions.DEFAULT.withMaxInboundMessageSize(MAX_RECEIVED_BYTES);
        stream = channels.newCall(address, WorkersGrpc.getServeMethod(), options);
        stream.start(this, channels.metadata());
        stream.request(MAX_CALLS);
        send(FromWorker.newBuilder().setHello(app.hello()).build());
    }

    /** A larger message would end the stream, with all its calls. */
    static void requireFit(long bytes) {
        if (bytes > MAX_SENT_BYTES) {
            throw Errors.of(Errors.TOO_LARGE, "the task would send more than " + MAX_SENT_BYTES + " bytes at once",
                    "keep its result within 512 KiB, and its writes within 1 MiB");
        }
    }

    /** False if the stream has ended without one. */
    boolean awaitWelcome() {
        boolean welcomed = welcome.completeOnTimeout(false, WELCOME_MS, TimeUnit.MILLISECONDS).join();
        if (!welcomed) {
            cancel("no answer in time");
        }
        return welcomed;
    }

    Failure awaitEnd() {
        return end.join();
    }

    synchronized void cancel(String cause) {
        if (finish(Failure.lost(cause, address))) {
            stream.cancel(cause, null);
        }
    }

    @Override
    public void onMessage(ToWorker message) {
        long call = message.getCall();
        if (message.hasWelcome()) {
            welcome.complete(true);
        } else if (message.hasTask()) {
            var task = message.getTask();
            threads.execute(() -> run(() ->
                    app.tasks().get(task.getName()).run(call, new TaskState(task, request -> read(call, request)))));
        } else if (message.hasFunction()) {
            var function = message.getFunction();
            threads.execute(() -> run(() -> app.functions().get(function.getName()).run(call, function, end::isDone)));
        } else if (message.hasEntries()) {
            answer(call, message.getEntries());
        }
        stream.request(1);
    }

    @Override
    public void onClose(Status status, Metadata trailers) {
        finish(status.isOk() ? Failure.lost("the stream has ended", address) : Failure.of(status, trailers, address));
    }

    private synchronized boolean finish(Failure failure) {
        if (!end.complete(failure)) {
            return false;
        }
        welcome.complete(false);
        running.forEach(Thread::interrupt);
        reads.values().forEach(read -> read.complete(null));
        return true;
    }

    private void run(Supplier<FromWorker> call) {
        synchronized (this) {
            if (end.isDone()) {
                return;
            }
            running.add(Thread.currentThread());
        }
        try {
            send(call.get());
        } finally {
            synchronized (this) {
                running.remove(Thread.currentThread());
            }
        }
    }

    private TaskEntries read(long call, TaskRead request) {
        FromWorker message = FromWorker.newBuilder().setCall(call).setRead(request).build();
        requireFit(message.getSerializedSize());
        // An interrupt does not end the wait, because the call may send nothing while its read is open.
        TaskEntries entries = ask(message).join();
        if (entries == null) {
            throw Errors.of(Errors.UNREACHABLE, "the call has lost its peer", "let the task end", address);
        }
        return entries;
    }

    /** The answer is null if the stream ends. */
    private synchronized CompletableFuture<TaskEntries> ask(FromWorker message) {
        if (end.isDone()) {
            return CompletableFuture.completedFuture(null);
        }
        var read = new CompletableFuture<TaskEntries>();
        reads.put(message.getCall(), read);
        send(message);
        return read;
    }

    private synchronized void answer(long call, TaskEntries entries) {
        var read = reads.remove(call);
        if (read != null) {
            read.complete(entries);
        }
    }

    /** Each call has one message in flight, which bounds gRPC's buffer. */
    private synchronized void send(FromWorker message) {
        if (!end.isDone()) {
            stream.sendMessage(message);
        }
    }
}
