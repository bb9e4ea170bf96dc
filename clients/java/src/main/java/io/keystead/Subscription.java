package io.keystead;

import com.google.protobuf.ByteString;
import io.keystead.v1.AcknowledgeRequest;
import io.keystead.v1.OutputPage;
import io.keystead.v1.PipelineOutput;
import io.keystead.v1.PipelinesGrpc;
import io.keystead.v1.SubscribeRequest;
import java.time.Instant;
import java.util.List;

/**
 * A sink's outputs, each once and in order within a partition. The grid keeps outputs until they are acknowledged,
 * and stalls the pipeline when too many wait. To survive a crash, store the token together with a batch's effects,
 * then acknowledge, and later subscribe with that token.
 */
public final class Subscription<T> extends Feed<Output<T>> {
    private final Transport transport;
    private final SubscribeRequest target;
    private final Codec<T> values;
    private final ResumingStream<OutputPage> stream;
    private volatile SubscriptionToken place;
    private volatile ByteString acknowledged = ByteString.EMPTY;

    Subscription(Transport transport, SubscribeRequest target, Codec<T> values, SubscriptionToken start) {
        this.transport = transport;
        this.target = target;
        this.values = values;
        this.place = start;
        this.stream = new ResumingStream<>(transport, PipelinesGrpc.getSubscribeMethod(),
                () -> place.page().isEmpty() ? target : target.toBuilder().setToken(place.page()).build());
        // Opens the stream now, so that a wrong request fails here.
        stream.peek(Deadline.never());
    }

    @Override
    String position() {
        return place.toString();
    }

    /** Lets the grid delete the outputs that {@link #token} covers. Closing acknowledges nothing. */
    public void acknowledge() {
        ByteString page = SubscriptionToken.parse(token()).page();
        if (!page.equals(acknowledged)) {
            var request = AcknowledgeRequest.newBuilder()
                    .setPipeline(target.getPipeline()).setSink(target.getSink()).setToken(page);
            transport.change(PipelinesGrpc.getAcknowledgeMethod(), millis -> request.setDeadlineMs(millis).build());
            acknowledged = page;
        }
    }

    @Override
    ResumingStream<?> stream() {
        return stream;
    }

    @Override
    List<Output<T>> take(Deadline until) {
        OutputPage page = stream.peek(until);
        if (page == null) {
            return null;
        }
        var outputs = page.getOutputsList().stream().filter(output -> !place.covers(output)).map(this::decode).toList();
        place = place.after(page);
        stream.consume();
        if (page.getLast()) {
            close();
        }
        return outputs;
    }

    private Output<T> decode(PipelineOutput output) {
        Instant time = Instant.ofEpochMilli(output.getTimeMs());
        return new Output<>(values.decode(output.getJsonBytes()), output.getPartition(), output.getPosition(), time);
    }
}
