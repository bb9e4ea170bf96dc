//! The envelope of Debezium's change events: the row before and after, and the operation.

use super::columns::Columns;
use super::{Field, bad, json, scalar};
use crate::tables::options::printable;
use crate::tables::{Table, changelog};
use keystead_stream::Result;
use keystead_stream::engine::Kind;

pub(super) const OPTIONS: [&str; 5] = [
    "schema-include",
    "ignore-parse-errors",
    "timestamp-format.standard",
    "encode.decimal-as-plain-number",
    "encode.ignore-null-fields",
];

const IDENTITY_REMEDY: &str =
    "declare the table's PRIMARY KEY, or set REPLICA IDENTITY FULL on the captured table in PostgreSQL";

/// How a table's events are read.
#[derive(Clone)]
pub(super) struct Envelope {
    /// Each message is wrapped in an object with its schema.
    has_schema: bool,
    /// See [`changelog`]. A replay of an earlier plan must skip no message that it once counted.
    is_normalized: bool,
    /// The names of the key's columns, if old rows need no others.
    key: Vec<String>,
    unused: Vec<String>,
}

impl Envelope {
    pub(super) fn new(table: &Table, prefix: &str) -> Result<Envelope> {
        let has_schema = table.flag(&format!("{prefix}schema-include"))?.unwrap_or(false);
        let is_normalized = changelog::is_marked(table);
        let key = table.primary_key.iter().filter(|_| is_normalized).map(|at| table.columns[*at].name.clone());
        Ok(Envelope { has_schema, is_normalized, key: key.collect(), unused: changelog::unused_columns(table) })
    }
}

/// Sets the columns that are not in the event.
type Rest<'a> = &'a mut dyn FnMut(&mut Columns) -> Result<()>;

pub(super) struct Decoder {
    envelope: Envelope,
    pub(super) new: json::Decoder,
    old: json::Decoder,
}

impl Decoder {
    pub(super) fn new(envelope: Envelope, style: json::Style, fields: &[Field]) -> Decoder {
        // What stands in for the values that an old row lacks need not fit their types.
        let old = json::Style { lenient: style.lenient || !envelope.key.is_empty(), ..style };
        let [new, old] = [style, old].map(|style| json::Decoder::new(style, fields).lenient_in(&envelope.unused));
        Decoder { envelope, new, old }
    }

    /// Appends the rows of a change event, which are at most two.
    pub(super) fn decode(&self, message: &[u8], out: &mut Columns, rest: Rest<'_>) -> Result<()> {
        let (text, Envelope { has_schema, is_normalized, key, .. }) = (scalar::utf8(message)?, &self.envelope);
        let event = if *has_schema && !is_tombstone(&text) { payload(&text)?.unwrap_or("{}") } else { &text };
        if *is_normalized && is_tombstone(event) {
            return Ok(());
        }
        let [before, after, operation] = parts(event, ["before", "after", "op"])?;
        match operation.map(|operation| operation.trim_matches('"')) {
            Some("c" | "r") => self.add(Kind::Insert, after, out, rest),
            Some("u") if before.is_none() && !key.is_empty() => self.add(Kind::Insert, after, out, rest),
            Some("u") => {
                self.retract(Kind::UpdateBefore, before, out, rest)?;
                self.add(Kind::UpdateAfter, after, out, rest)?;
                // The pair would be dropped as no change, but the old row may only lack the values that became NULL.
                if !key.is_empty() && out.ends_in_equal_rows() {
                    out.truncate(out.rows() - 2);
                    self.add(Kind::Insert, after, out, rest)?;
                }
                Ok(())
            }
            Some("d") => self.retract(Kind::Delete, before, out, rest),
            // A message that an application has written to the database's log.
            Some("m") if *is_normalized => Ok(()),
            Some("t") => Err(bad("the captured table was truncated, and the event does not name its rows").with_remedy(
                "empty the sinks and start a new job behind this event; or keep the rows, and launch from a savepoint \
                 with 'pipeline.on-error' = 'dead-letter'",
            )),
            Some(other) => Err(bad(format!("the operation '{}' is not one of c, r, u and d", printable(other)))),
            None => Err(bad("the change event has no 'op'").with_remedy("check the option 'debezium-json.schema-include'")),
        }
    }

    /// Appends a delete for a message that has only a key, if that or `rest` gives the table's key. Compaction may have
    /// removed the event before it.
    pub(super) fn tombstone(&self, key: &[u8], out: &mut Columns, rest: Rest<'_>) {
        if self.envelope.key.is_empty() {
            return;
        }
        let (key, rows) = (str::from_utf8(key).unwrap_or_default(), out.rows());
        for row in [Some(key), payload(key).ok().flatten()] {
            if self.retract(Kind::Delete, row, out, rest).is_ok() {
                return;
            }
            out.truncate(rows);
        }
    }

    fn add(&self, kind: Kind, row: Option<&str>, out: &mut Columns, rest: Rest<'_>) -> Result<()> {
        self.new.decode(row.ok_or_else(|| bad("an insert or update has no row in 'after'"))?.as_bytes(), out)?;
        rest(out)?;
        self.end_row(kind, out)
    }

    fn end_row(&self, kind: Kind, out: &mut Columns) -> Result<()> {
        out.end_row_with(kind, |column| !column.nullable && !self.envelope.unused.contains(&column.name))
    }

    fn retract(&self, kind: Kind, row: Option<&str>, out: &mut Columns, rest: Rest<'_>) -> Result<()> {
        let key = &self.envelope.key;
        match row {
            Some(row) => self.old.decode(row.as_bytes(), out)?,
            None if key.is_empty() => {
                return Err(bad("an update or delete has no row in 'before'").with_remedy(IDENTITY_REMEDY));
            }
            None => {}
        }
        rest(out)?;
        if key.is_empty() {
            return self.end_row(kind, out).map_err(|error| error.with_remedy(IDENTITY_REMEDY));
        }
        out.end_row_with(kind, |column| key.contains(&column.name)).map_err(|error| {
            bad("an update or delete has no valid key in 'before'")
                .at(error.location())
                .with_remedy("declare the captured table's own key, or set REPLICA IDENTITY FULL in PostgreSQL")
        })
    }
}

/// Whether this is how a tool writes a message without a value.
fn is_tombstone(text: &str) -> bool {
    matches!(text.trim(), "" | "null")
}

/// What an object with a schema wraps.
fn payload(object: &str) -> Result<Option<&str>> {
    let mut payload = None;
    json::members(object, |name, json| {
        payload = payload.or((name == "payload").then_some(json));
        Ok(())
    })?;
    Ok(payload)
}

/// The members with these names, unless they are null.
fn parts<'a, const N: usize>(object: &'a str, names: [&str; N]) -> Result<[Option<&'a str>; N]> {
    let mut parts = [None; N];
    json::members(object, |name, json| {
        if let Some(at) = names.iter().position(|wanted| *wanted == name) {
            parts[at] = Some(json).filter(|json| *json != "null");
        }
        Ok(())
    })?;
    Ok(parts)
}

/// Appends a change event. As in Flink, an update is a delete and an insert.
pub(super) fn wrap(out: &mut Vec<u8>, kind: Kind, row: &[u8]) {
    let (start, end) = match kind {
        Kind::Insert | Kind::UpdateAfter => (r#"{"before":null,"after":"#, r#","op":"c"}"#),
        Kind::Delete | Kind::UpdateBefore => (r#"{"before":"#, r#","after":null,"op":"d"}"#),
    };
    [start.as_bytes(), row, end.as_bytes()].iter().for_each(|part| out.extend_from_slice(part));
}
