//! The table in which sinks store the number of their last batch.
//!
//! A writer's row is locked first. Of two peers that publish one batch, the later waits and then finds it written.

use super::connection::failed;
use keystead_stream::{BatchId, Error, ErrorKind, Result};
use tokio_postgres::Client;
use tokio_postgres::error::SqlState;
use tokio_postgres::types::Type;

const CREATE: &str = "CREATE TABLE IF NOT EXISTS keystead_sink_positions \
    (writer text PRIMARY KEY, batch bigint NOT NULL, written_at timestamptz NOT NULL DEFAULT now())";
/// Keeps writers that start together from colliding in the catalogue.
const LOCK: &str = "SELECT pg_advisory_xact_lock(hashtext('keystead_sink_positions'))";
const ADVANCE: &str = "INSERT INTO keystead_sink_positions AS p (writer, batch) VALUES ($1, $2) \
    ON CONFLICT (writer) DO UPDATE SET batch = excluded.batch, written_at = now() WHERE p.batch < excluded.batch \
    RETURNING true";
const STEP_BACK: &str = "UPDATE keystead_sink_positions SET batch = $2 - 1 WHERE writer = $1";
const IS_USABLE: &str = "SELECT coalesce(CASE WHEN p IS NULL THEN has_schema_privilege(current_schema(), 'CREATE') \
    ELSE has_any_column_privilege(p, 'SELECT') AND has_any_column_privilege(p, 'INSERT') \
    AND has_any_column_privilege(p, 'UPDATE') END, false) FROM to_regclass('keystead_sink_positions') p";

/// One batch of one partition of a sink.
#[derive(Clone)]
pub(super) struct Position {
    pub(super) writer: String,
    pub(super) number: i64,
}

impl Position {
    pub(super) fn of(id: &BatchId) -> Self {
        let writer = format!("{}/{}/{:016x}/{}", id.pipeline, id.sink, id.launch, id.partition);
        Position { writer, number: id.number.cast_signed() }
    }

    /// Stores the number as a transaction's first statement; `false` if the batch has been written.
    pub(super) async fn advance(&self, client: &Client) -> Result<bool> {
        let position = [(&self.writer as _, Type::TEXT), (&self.number as _, Type::INT8)];
        let mut advanced = client.query_typed(ADVANCE, &position).await;
        if advanced.as_ref().is_err_and(|error| error.code() == Some(&SqlState::UNDEFINED_TABLE)) {
            let create = format!("ROLLBACK; BEGIN; {LOCK}; {CREATE}; COMMIT; BEGIN");
            client.batch_execute(&create).await.map_err(explained)?;
            advanced = client.query_typed(ADVANCE, &position).await;
        }
        Ok(!advanced.map_err(explained)?.is_empty())
    }

    /// Leaves the batch unwritten, although the transaction commits.
    pub(super) async fn step_back(&self, client: &Client) -> Result<()> {
        let position = [(&self.writer as _, Type::TEXT), (&self.number as _, Type::INT8)];
        client.query_typed(STEP_BACK, &position).await.map(drop).map_err(failed)
    }
}

/// Checks that this user may change the table, or create it.
pub(super) async fn check(client: &Client) -> Result<()> {
    let is_usable = client.query_one(IS_USABLE, &[]).await.and_then(|row| row.try_get(0));
    if is_usable.map_err(failed)? { Ok(()) } else { Err(denied()) }
}

fn explained(error: tokio_postgres::Error) -> Error {
    if error.code() == Some(&SqlState::INSUFFICIENT_PRIVILEGE) { denied() } else { failed(error) }
}

fn denied() -> Error {
    let cause = "this user may not create or change the table keystead_sink_positions, which makes writes exactly once";
    Error::new(ErrorKind::Fatal, cause).with_remedy(format!(
        "have an owner run `{CREATE}` and grant SELECT, INSERT and UPDATE on it; \
        or set 'sink.delivery-guarantee' = 'at-least-once'"
    ))
}
