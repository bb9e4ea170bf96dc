package io.keystead;

import io.keystead.v1.PushRowsRequest;
import io.keystead.v1.TablesGrpc;
import java.util.Objects;
import java.util.OptionalLong;

/** A thread-safe handle to a table or materialized view. */
public final class Table {
    private final Transport transport;
    private final String name;
    private final boolean ignoreUnknown;

    Table(Transport transport, String name) {
        this(transport, name, false);
    }

    private Table(Transport transport, String name, boolean ignoreUnknown) {
        this.transport = transport;
        this.name = Text.checked(name);
        this.ignoreUnknown = ignoreUnknown;
    }

    public String name() {
        return name;
    }

    /** A view whose pushers skip properties that are not columns, instead of failing. */
    public Table ignoringUnknown() {
        return new Table(transport, name, true);
    }

    /**
     * Sends rows after the producer's last one. A row is a record, map or other object with the columns' names, and
     * replaces the one with its primary key. The grid remembers a producer for 30 days after its last row.
     */
    public <T> Pusher<T> pusher(String producer) {
        return new Pusher<>(target(producer), SqlValues::row, OptionalLong.empty());
    }

    /** Sends a producer's rows again from the number {@code start}, counted from 0. The grid skips those it has. */
    public <T> Pusher<T> pusher(String producer, long start) {
        return new Pusher<>(target(producer), SqlValues::row, OptionalLong.of(start));
    }

    /** The rows, and then their changes. */
    public Feed<TableChange> subscribe() {
        return new TableFeed(transport, name, null, true);
    }

    /** What follows a {@link Feed#token}. */
    public Feed<TableChange> subscribe(String token) {
        return new TableFeed(transport, name, Objects.requireNonNull(token, "token"), true);
    }

    /** Only the changes from now on. */
    public Feed<TableChange> subscribeWithoutSnapshot() {
        return new TableFeed(transport, name, null, false);
    }

    private Pusher.Target target(String producer) {
        // Without a name, the grid would write a repeated request's rows again.
        if (Text.checked(producer).isEmpty()) {
            throw Errors.invalid("the producer's name is empty", "name the producer");
        }
        return (first, rows, finish) -> {
            var request = PushRowsRequest.newBuilder()
                    .setTable(name).setProducer(producer).setFirst(first).setIgnoreUnknown(ignoreUnknown);
            rows.forEach(request::addRowsJsonBytes);
            return transport.retry(!rows.isEmpty(), (address, millis) -> {
                try {
                    return transport.channels().call(address, TablesGrpc.getPushMethod(), request.build(), millis);
                } catch (Failure failure) {
                    // The rows go to several partitions, and others may have taken theirs.
                    boolean isPartial = failure.advice != Failure.Advice.STOP
                            || failure.error instanceof ExhaustedException;
                    throw isPartial ? failure.doubted() : failure;
                }
            }).getNext();
        };
    }
}
