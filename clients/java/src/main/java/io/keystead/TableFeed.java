package io.keystead;

import io.keystead.v1.SqlGrpc;
import io.keystead.v1.SqlReply;
import io.keystead.v1.SqlRequest;
import java.util.ArrayList;
import java.util.List;
import java.util.Optional;
import java.util.stream.Stream;

/** Runs SUBSCRIBE, whose columns are the operation, the table's own, the key and a token. */
final class TableFeed extends Feed<TableChange> {
    private final ResumingStream<SqlReply> stream;
    /** Changes that no token covers yet. They are held back, because a resumed stream sends them again. */
    private final List<TableChange> held = new ArrayList<>();
    private long heldBytes;
    private List<Column> columns;
    private String received;
    private volatile String returned;
    private List<TableChange> firstBatch;

    TableFeed(Transport transport, String table, String token, boolean snapshot) {
        this.received = token;
        this.stream = new ResumingStream<>(transport, SqlGrpc.getExecuteMethod(), () -> request(table, snapshot));
        Deadline deadline = transport.deadline();
        try {
            // With a token, it misses nothing even if it loses its first peer.
            do {
                firstBatch = receive(deadline);
                if (firstBatch == null) {
                    throw Errors.of(Errors.DEADLINE, "the subscription did not start in time", "allow more time");
                }
            } while (received == null);
        } catch (RuntimeException error) {
            close();
            throw error;
        }
        this.returned = token;
    }

    @Override
    String position() {
        return returned;
    }

    @Override
    ResumingStream<?> stream() {
        return stream;
    }

    @Override
    List<TableChange> take(Deadline until) {
        List<TableChange> batch = firstBatch != null && isOpen() ? firstBatch : receive(until);
        if (batch != null) {
            firstBatch = null;
            returned = received;
        }
        return batch;
    }

    private SqlRequest request(String table, boolean snapshot) {
        String start = snapshot ? "" : "WITHOUT SNAPSHOT";
        if (received != null) {
            start = "FROM '" + received.replace("'", "''") + "'";
        }
        String script = "SUBSCRIBE `" + table.replace("`", "``") + "` " + start + " WITH PROGRESS";
        return SqlRequest.newBuilder().setScript(script).build();
    }

    private List<TableChange> receive(Deadline until) {
        SqlReply reply = stream.peek(until);
        if (reply == null) {
            return null;
        }
        if (reply.hasStart()) {
            columns = SqlValues.columns(reply.getStart());
            held.clear();
            heldBytes = 0;
        }
        if (heldBytes > Channels.MAX_REPLY_BYTES) {
            throw Errors.of(Errors.TOO_LARGE, "a batch of changes exceeds 64 MiB", "run SUBSCRIBE as a query");
        }
        // All rows are decoded first, so that an error changes nothing.
        var rows = reply.getRows().getRowsList().stream().map(row -> SqlValues.decode(columns, row)).toList();
        var changes = rows.stream().map(this::change).toList();
        heldBytes += reply.getSerializedSize();
        List<TableChange> batch = new ArrayList<>();
        for (int at = 0; at < rows.size(); at++) {
            changes.get(at).ifPresent(held::add);
            if (rows.get(at).get(columns.size() - 1) instanceof String token) {
                received = token;
                batch.addAll(held);
                held.clear();
                heldBytes = 0;
            }
        }
        stream.consume();
        return batch;
    }

    private Optional<TableChange> change(List<Object> values) {
        String operation = (String) values.get(0);
        if (operation.equals("progress")) {
            return Optional.empty();
        }
        var kind = Stream.of(TableChange.Kind.values()).filter(known -> known.name().equalsIgnoreCase(operation))
                .findAny().orElseThrow(() -> Errors.tooNew("the operation " + operation));
        int keyAt = values.size() - 2;
        String key = (String) values.get(keyAt);
        Row.Kind effect = kind == TableChange.Kind.DELETE ? Row.Kind.DELETE : Row.Kind.INSERT;
        Row row = key == null ? null : new Row(effect, columns.subList(1, keyAt), values.subList(1, keyAt));
        return Optional.of(new TableChange(kind, key, row));
    }
}
