package io.keystead;

import io.keystead.v1.BroadcastReply;
import io.keystead.v1.BroadcastRequest;
import io.keystead.v1.Payload;
import io.keystead.v1.RequestOptions;
import io.keystead.v1.TasksGrpc;
import java.util.HashMap;
import java.util.HashSet;
import java.util.Map;
import java.util.Set;

/** The attempts of one broadcast, which share a stamp so that no partition runs it twice. */
final class Broadcast {
    private final Transport transport;
    private final BroadcastRequest.Builder request;
    private final Deadline deadline;
    private final Map<Integer, Payload> answers = new HashMap<>();
    private boolean inDoubt;

    Broadcast(Transport transport, BroadcastRequest.Builder request) {
        this.transport = transport;
        this.request = request;
        this.deadline = transport.deadline();
    }

    Map<Integer, Payload> run() {
        return transport.stamped(1, stamps -> transport.retry(true, (address, millis) -> {
            int left = (int) Math.max(1, deadline.millisLeft());
            request.setOptions(RequestOptions.newBuilder().setStamp(stamps.get(0)).setDeadlineMs(left));
            try (var replies = transport.channels().open(address, TasksGrpc.getBroadcastMethod(), request.build())) {
                collect(replies, Deadline.in(left + Channels.GRACE_MS));
                return answers;
            } catch (Failure failure) {
                // One partition's verdict says nothing about the others, and a revoked token ends a running stream.
                inDoubt |= failure.inDoubt || !answers.isEmpty() || failure.error instanceof AuthenticationException;
                throw inDoubt ? failure.doubted() : failure;
            }
        }));
    }

    private void collect(Replies<BroadcastReply> replies, Deadline until) throws Failure {
        Set<Integer> named = new HashSet<>();
        int partitions = 1;
        Failure worst = null;
        for (BroadcastReply reply = replies.next(until); reply != null; reply = replies.next(until)) {
            partitions = reply.getOf();
            named.add(reply.getPartition());
            if (reply.hasAnswer()) {
                answers.put(reply.getPartition(), reply.getAnswer());
            } else if (!answers.containsKey(reply.getPartition())) {
                Failure failure = Failure.of(reply.getError());
                inDoubt |= failure.inDoubt || failure.error.code().equals(Errors.TOO_LARGE);
                if (worst == null || failure.advice == Failure.Advice.STOP) {
                    worst = failure;
                }
            }
        }
        if (named.size() < partitions) {
            throw Failure.lost("the peer ended the broadcast before all partitions had answered", replies.address);
        }
        if (worst != null) {
            throw worst;
        }
        // The others have been split or merged since an earlier attempt.
        answers.keySet().retainAll(named);
    }
}
