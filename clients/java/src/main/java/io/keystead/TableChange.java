package io.keystead;

/** A change of a table. The key identifies the row; both are null for LIVE, RESET and GAP. */
public record TableChange(Kind kind, String key, Row row) {
    /** What happened. */
    public enum Kind {
        /** The row with this key is now this. */
        UPSERT,
        /** The row is gone. Only the columns of its primary key have values. */
        DELETE,
        /** A new row of an append-only table. */
        INSERT,
        /** The snapshot is complete. It comes again after each resumption. */
        LIVE,
        /** Forget all rows: a new snapshot follows. */
        RESET,
        /** Rows of an append-only table were removed before they could be delivered. */
        GAP
    }
}
