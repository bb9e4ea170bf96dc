//! Writes a batch of changes in one transaction, together with the batch's number.
//!
//! The number's row is locked first. Of two peers that publish one batch, the later waits and then finds it written.

use super::connection::failed;
use super::table::{PostgresTable, Schema, TIMEOUT, identifier};
use keystead_stream::{BatchId, Error, ErrorKind, Result};
use tokio_postgres::error::SqlState;
use tokio_postgres::types::Type;

/// The lock keeps writers that start together from colliding in the catalogue.
const CREATE_POSITIONS: &str = "SELECT pg_advisory_xact_lock(hashtext('keystead_sink_positions')); \
    CREATE TABLE IF NOT EXISTS keystead_sink_positions \
    (writer text PRIMARY KEY, batch bigint NOT NULL, written_at timestamptz NOT NULL DEFAULT now())";
const ADVANCE: &str = "INSERT INTO keystead_sink_positions AS p (writer, batch) VALUES ($1, $2) \
    ON CONFLICT (writer) DO UPDATE SET batch = excluded.batch, written_at = now() WHERE p.batch < excluded.batch \
    RETURNING true";

/// The changes of one batch, in order. Rows are JSON objects.
#[derive(Clone, Debug, Default)]
pub struct PostgresChanges {
    /// The elements of a JSON array of `[deletes, row]`, each followed by a comma.
    json: String,
    has_deletes: bool,
}

impl PostgresChanges {
    /// Inserts a row, or replaces the one with its key.
    pub fn upsert(&mut self, row: &str) {
        self.json.extend(["[false,", row, "],"]);
    }

    /// Deletes the row with this row's key.
    pub fn delete(&mut self, row: &str) {
        self.json.extend(["[true,", row, "],"]);
        self.has_deletes = true;
    }
}

impl PostgresTable {
    /// Applies a batch to these columns, unless that has been done. Without a key all rows are inserted. The rules of
    /// `Sink::publish` apply.
    pub fn publish(&self, id: &BatchId, columns: &[String], key: &[String], changes: PostgresChanges) -> Result<()> {
        let writer = format!("{}/{}/{:016x}/{}", id.pipeline, id.sink, id.launch, id.partition);
        let (number, json) = (id.number.cast_signed(), format!("[{}]", changes.json.trim_end_matches(',')));
        self.with_schema(TIMEOUT, |schema| {
            let statement = statement(schema, columns, key, changes.has_deletes)?;
            self.pool.run(TIMEOUT, move |client| async move {
                let position = [(&writer as _, Type::TEXT), (&number as _, Type::INT8)];
                client.batch_execute("BEGIN").await.map_err(failed)?;
                let mut advanced = client.query_typed(ADVANCE, &position).await;
                if advanced.as_ref().is_err_and(|error| error.code() == Some(&SqlState::UNDEFINED_TABLE)) {
                    let create = format!("ROLLBACK; BEGIN; {CREATE_POSITIONS}; COMMIT; BEGIN");
                    client.batch_execute(&create).await.map_err(failed)?;
                    advanced = client.query_typed(ADVANCE, &position).await;
                }
                if !advanced.map_err(failed)?.is_empty() {
                    client.query_typed(&statement, &[(&json, Type::TEXT)]).await.map_err(failed)?;
                }
                client.batch_execute("COMMIT").await.map_err(failed)?;
                Ok((client, ()))
            })
        })
    }
}

/// The statement that applies the changes in `$1`. Of several changes to one key only the last counts.
fn statement(schema: &Schema, columns: &[String], key: &[String], has_deletes: bool) -> Result<String> {
    let list = |items: Vec<String>| items.join(", ");
    let (mut fields, mut values, mut targets) = (Vec::new(), Vec::new(), Vec::new());
    for (at, name) in columns.iter().enumerate() {
        let column = schema.column(name)?;
        // Text that goes into a JSON column is a document, not a JSON string.
        let ty = if matches!(column.ty.as_str(), "json" | "jsonb") { "text" } else { &column.ty };
        fields.push(format!("{} {ty}", identifier(name)));
        values.push(format!("r.{}::{} AS c{at}", identifier(name), column.ty));
        targets.push(identifier(&column.name));
    }
    let index = |name: &String| {
        let missing = || Error::new(ErrorKind::Fatal, format!("the rows have no member {name:?}, which is in the key"));
        columns.iter().position(|column| column == name).ok_or_else(missing)
    };
    let key = key.iter().map(index).collect::<Result<Vec<usize>>>()?;
    let rows = format!(
        "SELECT e.n, (e.change->>0)::bool AS deletes, {} \
        FROM json_array_elements($1::json) WITH ORDINALITY e(change, n), json_to_record(e.change->1) r({})",
        list(values),
        list(fields)
    );
    let (table, all) = (&schema.name, list((0..columns.len()).map(|at| format!("c{at}")).collect()));
    let insert = format!("INSERT INTO {table} ({}) SELECT {all} FROM changes WHERE NOT deletes", targets.join(", "));
    if key.is_empty() {
        return Ok(format!("WITH changes AS ({rows}) {insert} ORDER BY n"));
    }
    let of_key = |item: &dyn Fn(usize) -> String| list(key.iter().map(|at| item(*at)).collect());
    let (sources, keys) = (of_key(&|at| format!("c{at}")), of_key(&|at| targets[at].clone()));
    let others = (0..columns.len()).filter(|at| !key.contains(at));
    let action = match list(others.map(|at| format!("{0} = excluded.{0}", targets[at])).collect()) {
        assignments if assignments.is_empty() => "NOTHING".to_owned(),
        assignments => format!("UPDATE SET {assignments}"),
    };
    // Without deletes the statement needs no permission for them.
    let delete = match has_deletes {
        true => format!(
            ", deleted AS (DELETE FROM {table} t USING changes c WHERE c.deletes AND ({}) = ({}))",
            of_key(&|at| format!("t.{}", targets[at])),
            of_key(&|at| format!("c.c{at}"))
        ),
        false => String::new(),
    };
    let changes = format!("SELECT DISTINCT ON ({sources}) * FROM ({rows}) s ORDER BY {sources}, n DESC");
    Ok(format!("WITH changes AS ({changes}){delete} {insert} ON CONFLICT ({keys}) DO {action}"))
}
