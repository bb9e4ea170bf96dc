package io.keystead;

import io.keystead.v1.ClusterGrpc;
import io.keystead.v1.Member;
import io.keystead.v1.MemberState;
import io.keystead.v1.MembersRequest;
import java.lang.System.Logger.Level;
import java.util.ArrayList;
import java.util.Collections;
import java.util.Comparator;
import java.util.HashMap;
import java.util.List;
import java.util.Map;
import java.util.Objects;
import java.util.concurrent.CountDownLatch;
import java.util.function.Predicate;

/**
 * Runs an app's tasks and SQL functions for a grid's peers, and reconnects to them until it is closed or refused.
 * It holds no state. Its threads do not keep the JVM alive; {@link #await} does.
 */
public final class Worker implements AutoCloseable {
    private static final int MEMBERS_PAUSE_MS = 500;
    private static final int START_PAUSE_MS = 10;

    private final WorkerApp app;
    private final List<String> endpoints;
    private final Predicate<String> isSafe;
    private final Transport transport;
    private final Map<String, WorkerLink> links = new HashMap<>();
    private final CountDownLatch end = new CountDownLatch(1);
    /** The peers whose welcome the start waits for. */
    private List<String> awaited = List.of();
    private KeysteadException failure;
    private boolean started;

    private Worker(WorkerApp app, ClientBuilder settings) {
        this.app = app;
        this.endpoints = settings.addresses();
        this.isSafe = settings.safeAddresses();
        this.transport = settings.open();
    }

    /** Begins a worker of an app, which is a named set of tasks and SQL functions. */
    public static WorkerBuilder builder(String app) {
        return new WorkerBuilder(app);
    }

    /**
     * Waits until the worker is closed.
     *
     * @throws KeysteadException if an error has ended it, such as revoked credentials or the app's removal (KS2020)
     */
    public void await() throws InterruptedException {
        end.await();
        throwFailure();
    }

    /** Disconnects, and interrupts the open calls. They have no effect, and their callers retry. */
    @Override
    public synchronized void close() {
        end.countDown();
        links.values().forEach(WorkerLink::close);
        transport.connection().close();
    }

    static Worker start(WorkerApp app, ClientBuilder settings) {
        Worker worker = new Worker(app, settings);
        try {
            if (settings.discovers()) {
                worker.spawn(worker::followMembers);
            } else {
                worker.serve(worker.endpoints, worker.endpoints);
            }
            Deadline deadline = worker.transport.deadline();
            while (!worker.tryStart(deadline)) {
                Deadline.sleep(START_PAUSE_MS);
            }
            return worker;
        } catch (RuntimeException error) {
            worker.close();
            throw error;
        }
    }

    private synchronized boolean tryStart(Deadline deadline) {
        throwFailure();
        var problem = awaited.stream().map(peer -> links.get(peer).problem()).filter(Objects::nonNull).findFirst();
        started = !awaited.isEmpty() && problem.isEmpty();
        if (!started && deadline.hasPassed()) {
            throw problem.orElseGet(() -> Errors.of(Errors.DEADLINE, "no member is known", "allow more time"));
        }
        return started;
    }

    private void followMembers() {
        while (!hasEnded()) {
            try {
                List<Member> members = transport.channels().call(informant(), ClusterGrpc.getMembersMethod(),
                        MembersRequest.getDefaultInstance(), Retries.FIRST_ATTEMPT_MS).getMembersList().stream()
                        .filter(member -> Addresses.parse(member.getAddress()) != null).toList();
                serve(members.stream().map(Member::getAddress).toList(),
                        members.stream().filter(Worker::isUp).map(Member::getAddress).toList());
            } catch (Failure refused) {
                if (refused.advice == Failure.Advice.STOP && WorkerLink.isDenial(refused.error)) {
                    throw refused.error;
                }
            }
            Deadline.sleep(MEMBERS_PAUSE_MS);
        }
    }

    /** A random peer, so that one with an old view cannot hide a join; a connected one if possible. */
    private synchronized String informant() {
        List<String> peers = new ArrayList<>(links.keySet());
        peers.addAll(endpoints);
        Collections.shuffle(peers);
        return Collections.max(peers, Comparator.comparing(this::isServed));
    }

    private synchronized void serve(List<String> peers, List<String> up) {
        if (hasEnded() || peers.isEmpty()) {
            return;
        }
        peers.forEach(peer -> links.computeIfAbsent(peer, this::link));
        awaited = up;
        for (String peer : List.copyOf(links.keySet())) {
            // The list may be older than a join, so a connected peer stays.
            if (!peers.contains(peer) && !isServed(peer)) {
                links.remove(peer).close();
            }
        }
    }

    private WorkerLink link(String peer) {
        if (!isSafe.test(peer)) {
            throw ClientBuilder.plaintext(peer);
        }
        var link = new WorkerLink(peer, threads -> new WorkerStream(transport.channels(), peer, app, threads));
        spawn(link::serve);
        return link;
    }

    private void spawn(Runnable work) {
        Connection.daemon("keystead-worker", () -> {
            try {
                work.run();
            } catch (KeysteadException error) {
                fail(error);
            } catch (RuntimeException | Error error) {
                fail(Errors.of(Errors.INTERNAL, error.toString(), "restart the worker").from(error));
            }
        }).start();
    }

    private synchronized void fail(KeysteadException error) {
        if (!hasEnded()) {
            failure = error;
            close();
            if (started) {
                WorkerLink.LOG.log(Level.ERROR, "The worker has ended with " + error.getMessage());
            }
        }
    }

    private synchronized void throwFailure() {
        if (failure != null) {
            throw failure;
        }
    }

    private boolean isServed(String peer) {
        return links.containsKey(peer) && links.get(peer).problem() == null;
    }

    private boolean hasEnded() {
        return end.getCount() == 0;
    }

    private static boolean isUp(Member member) {
        return member.getState() == MemberState.MEMBER_STATE_ALIVE
                || member.getState() == MemberState.MEMBER_STATE_DRAINING;
    }
}
