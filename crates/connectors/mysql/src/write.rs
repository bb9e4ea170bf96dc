//! Writes a batch of changes in one transaction, together with the batch's number.
//!
//! The writer's row of positions is locked first: of two peers with one batch, the later waits and finds it written.
//! Changes that fail together are applied in halves, which keeps their order and finds those that the server refuses.

use crate::catalog::{Index, Kind, Schema};
use crate::errors::{CORRECT_ROW, fatal, is_about_a_row, refused, unavailable};
use crate::literal::{self, identifier};
use crate::session::Session;
use crate::table::Members;
use crate::{MySqlTable, key};
use keystead_connectors::errors::quoted;
use keystead_stream::{BatchId, Error, Result};
use mysql_async::ServerError;
use std::collections::HashMap;

const POSITIONS: &str = "keystead_sink_positions";
const POSITION_COLUMNS: &str = "(writer VARBINARY(767) PRIMARY KEY, batch BIGINT NOT NULL, \
    written_at DATETIME NOT NULL DEFAULT NOW() ON UPDATE NOW()) ENGINE = InnoDB";
const NO_SUCH_TABLE: u16 = 1146;
const DENIED: u16 = 1142;
const OVERFLOW: u16 = 1690;
/// The most changes in one request. With many more keys, the server would scan the table for a delete.
const PART_CHANGES: usize = 1_000;
/// The search for refused changes ends at this many.
const MAX_REFUSED: usize = 1_000;
/// How often a batch waits for another partition to remove a conflict: about ten seconds, with the runtime's backoff.
const CONFLICT_RETRIES: u32 = 7;

/// One change of a batch.
#[derive(Clone, Debug)]
pub struct Write {
    /// A JSON object.
    pub row: String,
    /// Whether the row with its key is deleted.
    pub deletes: bool,
}

/// A [`Write`] as parts of statements.
struct Change {
    /// The condition for its key.
    key: String,
    /// Its columns and their values; `None` in a delete.
    row: Option<(Vec<String>, String)>,
}

struct Refusal {
    error: Error,
    /// Whether a change to another row may remove it.
    is_conflict: bool,
}

fn writer(id: &BatchId) -> String {
    format!("{}/{}/{:016x}/{}", id.pipeline, id.sink, id.launch, id.partition)
}

impl MySqlTable {
    /// Reports before a launch that the table cannot be written with this key. It changes no row, but creates the
    /// table of positions. Blocks.
    pub fn check_writable(&self, key: &[String]) -> Result<()> {
        self.run(|session, schema| {
            check_target(schema, key)?;
            self.begin(session, "", 0)?;
            session.rows("ROLLBACK").map(drop)
        })
    }

    /// Applies a batch, unless that has been done. The rules of `Sink::publish` apply.
    #[doc(hidden)]
    pub fn publish(&self, id: &BatchId, key: &[String], writes: &[Write]) -> Result<()> {
        let writer = writer(id);
        self.run(|session, schema| {
            if !self.begin(session, &writer, id.number)? {
                return session.rows("ROLLBACK").map(drop);
            }
            match Batch::apply(session, schema, key, writes)?.first() {
                None if self.stores_positions => {
                    let (table, number, writer) = (self.positions(), id.number, literal::bytes(&writer));
                    session
                        .rows(format!("UPDATE {table} SET batch = {number} WHERE writer = {writer}; COMMIT"))
                        .map(drop)
                }
                None => session.rows("COMMIT").map(drop),
                Some((_, it)) if it.is_conflict && !key.is_empty() && self.may_wait(&writer, id.number) => {
                    // Another partition may wait for the other changes. With a key, applying them twice does no harm.
                    session.rows("COMMIT")?;
                    Err(unavailable(format!("a row waits for the changes of other partitions: {}", it.error.cause())))
                }
                Some((_, it)) => Err(fatal(it.error.cause(), CORRECT_ROW)),
            }
        })
    }

    /// The changes that make [`MySqlTable::publish`] fail, as for `Sink::find_refused`. It writes nothing.
    #[doc(hidden)]
    pub fn find_refused(&self, id: &BatchId, key: &[String], writes: &[Write]) -> Result<Vec<(usize, Error)>> {
        self.run(|session, schema| {
            let is_new = self.begin(session, &writer(id), id.number)?;
            let refused = if is_new { Batch::apply(session, schema, key, writes)? } else { Vec::new() };
            session.rows("ROLLBACK")?;
            Ok(refused.into_iter().map(|(at, it)| (at, it.error.at(self.to_string()))).collect())
        })
    }

    fn positions(&self) -> String {
        literal::table(&self.database, POSITIONS)
    }

    fn may_wait(&self, writer: &str, number: u64) -> bool {
        let mut conflicts = self.conflicts.lock();
        let (batch, tries) = conflicts.entry(writer.to_owned()).or_default();
        (*batch, *tries) = (number, if *batch == number { *tries + 1 } else { 1 });
        *tries <= CONFLICT_RETRIES
    }

    /// Starts a transaction; `false` if the batch has been written.
    fn begin(&self, session: &mut Session, writer: &str, number: u64) -> Result<bool> {
        if !self.stores_positions {
            return session.rows("BEGIN").map(|_| true);
        }
        let (table, writer) = (self.positions(), literal::bytes(writer));
        let create = format!("CREATE TABLE IF NOT EXISTS {table} {POSITION_COLUMNS}");
        let lock = format!(
            "BEGIN; INSERT INTO {table} (writer, batch) VALUES ({writer}, -1) ON DUPLICATE KEY UPDATE batch = batch; \
             SELECT 1 FROM {table} WHERE writer = {writer} AND batch >= {number} FOR UPDATE"
        );
        let written = match session.attempt(&*lock)? {
            Err(error) if error.code == NO_SUCH_TABLE => session.attempt(format!("{create}; {lock}"))?,
            written => written,
        };
        written.map(|rows| rows.is_empty()).map_err(|error| match error.code {
            DENIED => fatal(
                format!("this user may not create or change the table {POSITIONS}, which makes writes exactly once"),
                format!(
                    "have an owner run \"{create}\" and grant SELECT, INSERT and UPDATE on it; \
                     or set 'sink.delivery-guarantee' = 'at-least-once'"
                ),
            ),
            _ => refused(&error),
        })
    }
}

fn check_target(schema: &Schema, key: &[String]) -> Result<()> {
    let key = schema.named(key)?;
    let is_of_key = |index: &Index| {
        index.columns.len() == key.len() && index.columns.iter().all(|name| key.iter().any(|it| it.is_named(name)))
    };
    if !schema.is_innodb {
        Err(fatal("a sink needs a table with transactions", "write to a table with ENGINE = InnoDB"))
    } else if !key.is_empty() && !schema.unique.values().any(is_of_key) {
        Err(fatal(
            "the sink's key is not unique in the table",
            "give it a primary key or unique index on the key's columns",
        ))
    } else if let Some(column) = key.iter().find(|column| column.kind == Kind::Json) {
        let cause =
            format!("the key's column {} is JSON, in which different keys can be one document", quoted(&column.name));
        Err(fatal(cause, "keep the key in a column of text"))
    } else {
        Ok(())
    }
}

impl Change {
    fn new(schema: &Schema, key: &[String], write: &Write) -> Result<Change> {
        let members: Members<'_> =
            serde_json::from_str(&write.row).map_err(|_| Error::failed("an event is not a struct or map"))?;
        let equality = |name: &String| {
            let value = members.get(name).filter(|value| value.get() != "null");
            let value = value.ok_or_else(|| Error::failed(format!("the key's column {} is NULL", quoted(name))))?;
            key::condition(schema, name, value, write.deletes)
        };
        let key = key.iter().map(equality).collect::<Result<Vec<_>>>()?.join(" AND ");
        if write.deletes {
            return Ok(Change { key, row: None });
        }
        let values = members.iter().map(|(name, value)| literal::of_json(value, schema.attribute(name)?));
        let values = values.collect::<Result<Vec<_>>>()?.join(", ");
        Ok(Change { key, row: Some((members.into_keys().collect(), values)) })
    }

    fn columns(&self) -> Option<&[String]> {
        self.row.as_ref().map(|(columns, _)| &columns[..])
    }
}

struct Batch<'a> {
    session: &'a mut Session,
    schema: &'a Schema,
    key: &'a [String],
    changes: &'a [Change],
}

impl Batch<'_> {
    /// Applies the changes that the server takes, and returns the others: conflicts only if nothing else is wrong.
    fn apply(
        session: &mut Session,
        schema: &Schema,
        key: &[String],
        writes: &[Write],
    ) -> Result<Vec<(usize, Refusal)>> {
        check_target(schema, key)?;
        let (mut changes, mut unfit) = (Vec::new(), Vec::new());
        for (at, write) in writes.iter().enumerate() {
            match Change::new(schema, key, write) {
                Err(error) if error.is_about_one_event() => unfit.push((at, Refusal { error, is_conflict: false })),
                change => changes.push(change?),
            }
        }
        if unfit.is_empty() { Batch { session, schema, key, changes: &changes }.apply_in_parts() } else { Ok(unfit) }
    }

    fn apply_in_parts(mut self) -> Result<Vec<(usize, Refusal)>> {
        let (changes, has_key) = (self.changes, !self.key.is_empty());
        let last_of_key: HashMap<_, _> = changes.iter().enumerate().map(|(at, change)| (&change.key, at)).collect();
        let last = |at: usize| if has_key { last_of_key[&changes[at].key] } else { at };
        // A delete before an upsert of its key would cascade, and reset the columns that the sink does not write.
        let (left_out, kept): (Vec<_>, Vec<_>) =
            (0..changes.len()).partition(|at| changes[*at].row.is_none() && last(*at) != *at);
        let (mut parts, mut refused) = (Vec::from_iter(kept.chunks(PART_CHANGES).rev()), Vec::new());
        while let Some(part) = parts.pop().filter(|_| refused.len() < MAX_REFUSED) {
            match (self.attempt(part)?, part) {
                (None, _) => {}
                (Some(refusal), &[at]) => refused.extend((last(at) == at).then_some((at, refusal))),
                _ => parts.extend([&part[part.len() / 2..], &part[..part.len() / 2]]),
            }
        }
        if refused.iter().any(|(_, it)| !it.is_conflict) {
            refused.retain(|(_, it)| !it.is_conflict);
            return Ok(refused);
        }
        // A later change may have removed a conflict. Rows that swap values need their deletes after all.
        let conflicting = Vec::from_iter(refused.iter().map(|(at, _)| *at));
        let deletes = Vec::from_iter(left_out.into_iter().filter(|at| conflicting.contains(&last(*at))));
        if has_key
            && !conflicting.is_empty()
            && refused.len() < MAX_REFUSED
            && self.attempt(&[deletes, conflicting].concat())?.is_none()
        {
            refused.clear();
        }
        Ok(refused)
    }

    /// Applies all of these changes, or none.
    fn attempt(&mut self, part: &[usize]) -> Result<Option<Refusal>> {
        let changes = Vec::from_iter(part.iter().map(|at| &self.changes[*at]));
        let runs = changes.chunk_by(|a, b| a.columns() == b.columns());
        let statements = runs.fold("SAVEPOINT part".to_owned(), |all, run| all + "; " + &self.statement(run));
        if statements.len() + 16 > self.schema.max_statement_bytes {
            let error = Error::failed("the row takes more than half of the server's max_allowed_packet");
            return Ok(Some(Refusal { error, is_conflict: false }));
        }
        match self.session.attempt(statements)? {
            Ok(_) => Ok(None),
            Err(error) if is_about_a_row(&error) => {
                self.session.rows("ROLLBACK TO part").map(|_| Some(refusal(&error)))
            }
            Err(error) => Err(refused(&error)),
        }
    }

    /// One statement for changes of the same form.
    fn statement(&self, run: &[&Change]) -> String {
        let table = &self.schema.name;
        let Some(columns) = run[0].columns() else {
            return format!("DELETE FROM {table} WHERE {}", Vec::from_iter(run.iter().map(|it| &*it.key)).join(" OR "));
        };
        let names = Vec::from_iter(columns.iter().map(|name| identifier(name))).join(", ");
        let rows = Vec::from_iter(run.iter().flat_map(|it| &it.row).map(|(_, values)| &**values)).join("), (");
        let insert = format!("INSERT INTO {table} ({names}) VALUES ({rows})");
        let Some(first) = self.key.first().map(|name| identifier(name)) else { return insert };
        let is_same = Vec::from_iter(self.key.iter().map(|name| key::is_unchanged(self.schema, name))).join(" AND ");
        let updates = Vec::from_iter(columns.iter().map(|name| format!("{0} = VALUES({0})", identifier(name))));
        // The clause applies to every unique index. An overflow stops it from overwriting a row with another key.
        let guard = format!("{first} = IF({} + (NOT ({is_same})), {first}, {first})", u64::MAX);
        format!("{insert} ON DUPLICATE KEY UPDATE {guard}, {}", updates.join(", "))
    }
}

fn refusal(error: &ServerError) -> Refusal {
    if error.code == OVERFLOW && error.message.contains(&u64::MAX.to_string()) {
        return Refusal {
            error: Error::failed(
                "a row with another key has the same value in a unique index, or one that the collation takes as \
                 the same; keys that differ in case, accents or trailing spaces need a binary collation without padding",
            ),
            is_conflict: true,
        };
    }
    // Unique indexes and foreign keys.
    Refusal {
        error: Error::failed(refused(error).cause()),
        is_conflict: matches!(error.code, 1062 | 1216 | 1217 | 1451 | 1452),
    }
}
