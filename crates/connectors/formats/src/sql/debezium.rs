//! The envelope of Debezium's change events: the row before and after, and the operation. The rows of
//! [Canal and Maxwell](super::binlog) are read by the same rules.

use super::binlog::Binlog;
use super::columns::Columns;
use super::json::Unfit;
use super::metadata::Declared;
use super::{Field, bad, json, scalar};
use keystead_connectors::sql::options::printable;
use keystead_connectors::sql::{Table, changelog};
use keystead_sql_types::data::Value;
use keystead_stream::engine::Kind;
use keystead_stream::{Error, ErrorKind, Result};

/// Each row of an event gets a copy of its metadata.
const MAX_METADATA_MIB: usize = 16;

pub(super) const OPTIONS: [&str; 5] = [
    "schema-include",
    "ignore-parse-errors",
    "timestamp-format.standard",
    "encode.decimal-as-plain-number",
    "encode.ignore-null-fields",
];

pub(super) const IDENTITY_REMEDY: &str =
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
    metadata: Declared,
    /// `None` for Debezium.
    binlog: Option<Binlog>,
}

impl Envelope {
    pub(super) fn new(table: &Table, prefix: &str, binlog: Option<Binlog>) -> Result<Envelope> {
        let has_schema = table.flag(&format!("{prefix}schema-include"))?.unwrap_or(false);
        let is_normalized = changelog::is_marked(table);
        let key = table.primary_key.iter().filter(|_| is_normalized).map(|at| table.columns[*at].name.clone());
        let (unused, metadata) = (changelog::unused_columns(table), Declared::new(table));
        Ok(Envelope { has_schema, is_normalized, key: key.collect(), unused, metadata, binlog })
    }

    /// Appends a change event. As in Flink, an update is a delete and an insert.
    pub(super) fn wrap(&self, out: &mut Vec<u8>, kind: Kind, row: &[u8]) {
        let (start, end) = match (&self.binlog, matches!(kind, Kind::Insert | Kind::UpdateAfter)) {
            (Some(binlog), adds) => binlog.frame(adds),
            (None, true) => (r#"{"before":null,"after":"#, r#","op":"c"}"#),
            (None, false) => (r#"{"before":"#, r#","after":null,"op":"d"}"#),
        };
        [start.as_bytes(), row, end.as_bytes()].iter().for_each(|part| out.extend_from_slice(part));
    }
}

/// Sets the columns that are not in the event.
pub(super) type Rest<'a> = &'a mut dyn FnMut(&mut Columns) -> Result<()>;

pub(super) struct Decoder {
    envelope: Envelope,
    pub(super) new: json::Decoder,
    old: json::Decoder,
}

impl Decoder {
    pub(super) fn new(envelope: Envelope, style: json::Style, fields: &[Field]) -> Decoder {
        // What stands in for the values that an old row lacks need not fit their types.
        let old = json::Style { lenient: style.lenient || !envelope.key.is_empty(), ..style };
        let [new, old] = [style, old].map(|style| json::Decoder::new(style, fields).with_unused(&envelope.unused));
        Decoder { envelope, new, old }
    }

    /// Whether a row replaces the one with its key.
    pub(super) fn has_key(&self) -> bool {
        !self.envelope.key.is_empty()
    }

    /// Appends the rows of a change event.
    pub(super) fn decode(&self, message: &[u8], out: &mut Columns, rest: Rest<'_>) -> Result<()> {
        let (text, Envelope { has_schema, is_normalized, key, .. }) = (scalar::utf8(message)?, &self.envelope);
        let event = if *has_schema && !is_tombstone(&text) { payload(&text)?.unwrap_or("{}") } else { &text };
        if (*is_normalized || self.envelope.binlog.is_some()) && is_tombstone(event) {
            return Ok(());
        }
        let ((metadata, bytes), mut copied) = (self.envelope.metadata.values(&text, event, out)?, 0);
        let rest: Rest<'_> = &mut |out| {
            copied += bytes;
            if copied > MAX_METADATA_MIB << 20 {
                let cause = format!("the rows of the change event have more than {MAX_METADATA_MIB} MiB of metadata");
                return Err(Error::new(ErrorKind::TooLarge, cause).with_remedy("read fewer metadata columns"));
            }
            rest(out).map(|()| metadata.iter().for_each(|(slot, value)| out.set(*slot, value.clone())))
        };
        if let Some(binlog) = &self.envelope.binlog {
            return binlog.decode(self, event, out, rest);
        }
        let [before, after, operation] = parts(event, ["before", "after", "op"])?;
        match operation.map(|operation| operation.trim_matches('"')) {
            Some("c" | "r") => self.add(Kind::Insert, after, out, rest).map(drop),
            Some("u") if before.is_none() && !key.is_empty() => self.add(Kind::Insert, after, out, rest).map(drop),
            Some("u") => self.update(before, after, out, rest),
            Some("d") => self.retract(Kind::Delete, before, out, rest).map(drop),
            // A message that an application has written to the database's log.
            Some("m") if *is_normalized => Ok(()),
            Some("t") => Err(truncated()),
            Some(other) => Err(bad(format!("the operation '{}' is not one of c, r, u and d", printable(other)))),
            None => {
                Err(bad("the change event has no 'op'").with_remedy("check the option 'debezium-json.schema-include'"))
            }
        }
    }

    /// Appends a delete for a message that has only a key, if that or `rest` gives the table's key. Compaction may have
    /// removed the event before it.
    pub(super) fn tombstone(&self, key: &[u8], out: &mut Columns, rest: Rest<'_>) {
        if !self.has_key() || self.envelope.binlog.is_some() {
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

    pub(super) fn update(
        &self,
        before: Option<&str>,
        after: Option<&str>,
        out: &mut Columns,
        rest: Rest<'_>,
    ) -> Result<()> {
        let is_moved =
            self.retract(Kind::UpdateBefore, before, out, rest)? != self.add(Kind::UpdateAfter, after, out, rest)?;
        // An equal pair would be dropped as no change, but the old row may only lack the values that became NULL.
        if !self.envelope.key.is_empty() && (is_moved || out.ends_in_equal_rows()) {
            out.truncate(out.rows() - 2);
            // The key's columns do not show that it has changed.
            if is_moved {
                self.retract(Kind::Delete, before, out, rest)?;
            }
            self.add(Kind::Insert, after, out, rest)?;
        }
        Ok(())
    }

    pub(super) fn add(&self, kind: Kind, row: Option<&str>, out: &mut Columns, rest: Rest<'_>) -> Result<Unfit> {
        let unfit = fill(&self.new, row.ok_or_else(|| bad("an insert or update has no row in 'after'"))?, out, rest)?;
        self.end_row(kind, &unfit, out).map(|()| unfit)
    }

    fn end_row(&self, kind: Kind, unfit: &Unfit, out: &mut Columns) -> Result<()> {
        let Envelope { key, unused, .. } = &self.envelope;
        let may_be_null = |name: &String| if key.is_empty() { unused.contains(name) } else { unfit.contains_key(name) };
        out.end_row_with(kind, |column| !column.nullable && !may_be_null(&column.name))
    }

    pub(super) fn retract(&self, kind: Kind, row: Option<&str>, out: &mut Columns, rest: Rest<'_>) -> Result<Unfit> {
        let key = &self.envelope.key;
        if row.is_none() && key.is_empty() {
            return Err(bad("an update or delete has no row in 'before'").with_remedy(IDENTITY_REMEDY));
        }
        let unfit = fill(&self.old, row.unwrap_or("{}"), out, rest)?;
        if key.is_empty() {
            let remedy =
                if self.envelope.binlog.is_some() { "set MySQL's binlog_row_image to FULL" } else { IDENTITY_REMEDY };
            self.end_row(kind, &unfit, out).map_err(|error| error.with_remedy(remedy))?;
            return Ok(unfit);
        }
        out.end_row_with(kind, |column| key.contains(&column.name) && !unfit.contains_key(&column.name)).map_err(
            |error| {
                if self.envelope.binlog.is_some() {
                    return error.with_remedy("declare the captured table's own key");
                }
                bad("an update or delete has no valid key in 'before'")
                    .at(error.location())
                    .with_remedy("declare the captured table's own key, or set REPLICA IDENTITY FULL in PostgreSQL")
            },
        )?;
        Ok(unfit)
    }
}

/// Sets all columns of the current row.
fn fill(decoder: &json::Decoder, row: &str, out: &mut Columns, rest: Rest<'_>) -> Result<Unfit> {
    let mut unfit = Unfit::new();
    decoder.decode_with(row.as_bytes(), out, Some(&mut unfit))?;
    rest(out)?;
    if !unfit.is_empty()
        && let Some(slot) = out.builders.iter().rposition(|builder| builder.column.name == changelog::UNFIT)
    {
        out.set(slot, Value::Text(serde_json::to_string(&unfit)?));
    }
    Ok(unfit)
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
pub(super) fn parts<'a, const N: usize>(object: &'a str, names: [&str; N]) -> Result<[Option<&'a str>; N]> {
    let mut parts = [None; N];
    json::members(object, |name, json| {
        if let Some(at) = names.iter().position(|wanted| *wanted == name) {
            parts[at] = Some(json).filter(|json| *json != "null");
        }
        Ok(())
    })?;
    Ok(parts)
}

pub(super) fn truncated() -> Error {
    bad("the captured table was truncated, and the event does not name its rows").with_remedy(
        "empty the sinks and start a new job behind this event; or keep the rows, and launch from a savepoint with \
         'pipeline.on-error' = 'dead-letter'",
    )
}
