package io.keystead;

import io.keystead.v1.SqlReply;
import io.keystead.v1.SqlRow;
import io.keystead.v1.SqlStart;
import java.time.Duration;
import java.util.ArrayDeque;
import java.util.ArrayList;
import java.util.Collections;
import java.util.Deque;
import java.util.Iterator;
import java.util.LinkedHashMap;
import java.util.List;
import java.util.Map;
import java.util.Optional;
import java.util.OptionalLong;

/**
 * The rows of a statement as they arrive. One thread reads them, once. Any thread may close the result, which cancels
 * a query but not a job. A result without columns, or one that was read to its end, needs no closing.
 */
public final class SqlResult implements Iterable<Row>, AutoCloseable {
    private final Replies<SqlReply> replies;
    private final SqlStart start;
    private final List<Column> columns;
    private final Deque<SqlRow> rows = new ArrayDeque<>();
    private boolean isConsumed;
    private volatile boolean ended;
    private volatile boolean closed;

    SqlResult(Replies<SqlReply> replies, SqlStart start) {
        this.replies = replies;
        this.start = start;
        this.columns = SqlValues.columns(start);
        if (columns.isEmpty()) {
            fill(Deadline.never());
        }
    }

    /** The kind of statement, such as {@code CREATE TABLE}. */
    public String tag() {
        return start.getTag();
    }

    /** Empty if the statement has no result. */
    public List<Column> columns() {
        return columns;
    }

    /** The name of the pipeline that the statement left running. */
    public Optional<String> job() {
        return start.hasJob() ? Optional.of(start.getJob()) : Optional.empty();
    }

    /** The rows that an INSERT, UPDATE or DELETE has written; empty for a job. */
    public OptionalLong rowCount() {
        return start.hasRowCount() ? OptionalLong.of(start.getRowCount()) : OptionalLong.empty();
    }

    /** What the user should know about the result, such as that a view is no longer updated. */
    public List<String> warnings() {
        return List.copyOf(start.getWarningsList());
    }

    /** Whether rows can be retracted; see {@link Row#kind}. */
    public boolean isUpdating() {
        return start.getUpdating();
    }

    /** Whether the result ends. */
    public boolean isBounded() {
        return start.getBounded();
    }

    /** Whether all rows have been returned. */
    public boolean hasEnded() {
        return ended;
    }

    /** The rows as they arrive, including retractions. Closing the result ends the iteration. */
    @Override
    public Iterator<Row> iterator() {
        claim();
        return new Pages<>(() -> fill(Deadline.never()) ? List.of(decode(rows.remove())) : null);
    }

    /** The next batch of rows; empty at the end, or if none comes within the timeout. */
    public List<Row> poll(Duration timeout) {
        isConsumed = true;
        List<Row> batch = fill(Deadline.in(timeout)) ? rows.stream().map(this::decode).toList() : List.of();
        rows.clear();
        return batch;
    }

    /** The rows that remain at the end, after retractions. They are all held in memory. Closes the result. */
    public List<Row> toList() {
        claim();
        try {
            if (!isBounded()) {
                throw Errors.invalid("the query's result never ends", "iterate over it, or add a LIMIT");
            }
            List<Row> all = new ArrayList<>();
            // A retraction may arrive before the row that it removes, so a count can be negative for a while.
            Map<SqlRow, Integer> counts = new LinkedHashMap<>();
            while (fill(Deadline.never())) {
                SqlRow row = rows.remove();
                if (isUpdating()) {
                    int delta = kind(row) == Row.Kind.INSERT || kind(row) == Row.Kind.UPDATE_AFTER ? 1 : -1;
                    counts.merge(row.toBuilder().clearChange().build(), delta, (a, b) -> a + b == 0 ? null : a + b);
                } else {
                    all.add(decode(row));
                }
            }
            if (!ended) {
                throw Errors.invalid("the result was closed before its end", "run the query again");
            }
            counts.forEach((row, count) -> all.addAll(Collections.nCopies(count, decode(row))));
            return all;
        } finally {
            close();
        }
    }

    @Override
    public void close() {
        closed = true;
        if (!ended) {
            replies.close();
        }
    }

    private void claim() {
        if (isConsumed || closed) {
            throw Errors.invalid("the result has been read or closed", "keep its rows, or run the query again");
        }
        isConsumed = true;
    }

    private boolean fill(Deadline until) {
        try {
            while (rows.isEmpty() && !ended && !closed) {
                SqlReply reply = replies.poll(until);
                if (reply == null && replies.hasEnded()) {
                    throw Failure.lost("the peer ended the result early", replies.address);
                }
                if (reply == null) {
                    return false;
                }
                rows.addAll(reply.getRows().getRowsList());
                if (reply.hasEnd()) {
                    // Only the call's status confirms the whole script.
                    replies.next(Deadline.never());
                    ended = true;
                }
            }
        } catch (Failure failure) {
            replies.close();
            if (!closed) {
                throw SqlSession.errorOf(failure);
            }
        }
        return !rows.isEmpty() && !closed;
    }

    private Row decode(SqlRow row) {
        return new Row(kind(row), columns, SqlValues.decode(columns, row));
    }

    private static Row.Kind kind(SqlRow row) {
        return switch (row.getChange()) {
            case SQL_CHANGE_INSERT -> Row.Kind.INSERT;
            case SQL_CHANGE_UPDATE_BEFORE -> Row.Kind.UPDATE_BEFORE;
            case SQL_CHANGE_UPDATE_AFTER -> Row.Kind.UPDATE_AFTER;
            case SQL_CHANGE_DELETE -> Row.Kind.DELETE;
            default -> throw Errors.tooNew("a kind of row");
        };
    }
}
