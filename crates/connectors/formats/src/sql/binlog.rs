//! The envelopes of Canal and Maxwell, which capture MySQL's binlog. An update has the new row in `data`, and the old
//! values of the changed columns in `old`.

use super::columns::Columns;
use super::debezium::{Decoder, Rest, parts};
use super::{bad, json};
use keystead_connectors::sql::Table;
use keystead_connectors::sql::options::printable;
use keystead_stream::engine::Kind;
use keystead_stream::{Error, ErrorKind, Result};
use regex::Regex;
use serde_json::value::RawValue;

pub const CANAL: &str = "canal-json";
pub const MAXWELL: &str = "maxwell-json";
pub(super) const CANAL_OPTIONS: [&str; 6] = [
    "database.include",
    "table.include",
    "ignore-parse-errors",
    "timestamp-format.standard",
    "encode.decimal-as-plain-number",
    "encode.ignore-null-fields",
];
pub(super) const MAXWELL_OPTIONS: &[&str] = CANAL_OPTIONS.split_at(2).1;

/// The types of events that have no rows. Canal marks further ones with `isDdl`.
const SKIPPED: [&str; 10] = [
    "create",
    "query",
    "bootstrap-start",
    "bootstrap-complete",
    "database-create",
    "database-alter",
    "database-drop",
    "table-create",
    "table-alter",
    "table-drop",
];

#[derive(Clone)]
pub(super) struct Binlog {
    is_canal: bool,
    /// What the names of the database and of the table must match.
    filters: [Option<Regex>; 2],
}

impl Binlog {
    pub(super) fn new(table: &Table, name: &str, prefix: &str) -> Result<Binlog> {
        let filter = |part: &str| table.pattern(&format!("{prefix}{part}.include"));
        Ok(Binlog { is_canal: name == CANAL, filters: [filter("database")?, filter("table")?] })
    }

    /// Appends the changes in an event.
    pub(super) fn decode(&self, rows: &Decoder, event: &str, out: &mut Columns, rest: Rest<'_>) -> Result<()> {
        let [data, old, kind, is_ddl, database, table] =
            parts(event, ["data", "old", "type", "isDdl", "database", "table"])?;
        for (filter, name) in self.filters.iter().zip([database, table]) {
            if let Some(filter) = filter
                && !filter.is_match(&json::content(name.unwrap_or_default())?)
            {
                return Ok(());
            }
        }
        let kind = json::content(
            kind.ok_or_else(|| bad("the change event has no 'type'").with_remedy("check the table's format"))?,
        )?;
        match kind.to_ascii_lowercase().as_str() {
            "insert" | "init" | "bootstrap-insert" => self
                .rows(data, "data")?
                .into_iter()
                .try_for_each(|row| rows.add(Kind::Insert, Some(row), out, rest).map(drop)),
            "delete" => self
                .rows(data, "data")?
                .into_iter()
                .try_for_each(|row| rows.retract(Kind::Delete, Some(row), out, rest).map(drop)),
            "update" if old.is_none() && rows.has_key() => self
                .rows(data, "data")?
                .into_iter()
                .try_for_each(|row| rows.add(Kind::Insert, Some(row), out, rest).map(drop)),
            "update" => {
                let (new, old) = (self.rows(data, "data")?, self.rows(old, "old")?);
                if new.len() != old.len() {
                    return Err(bad(format!(
                        "the update has {} rows in 'data', but {} in 'old'",
                        new.len(),
                        old.len()
                    )));
                }
                new.into_iter()
                    .zip(old)
                    .try_for_each(|(new, old)| rows.update(Some(&overlaid(new, old)), Some(new), out, rest))
            }
            "truncate" => Err(super::debezium::truncated()),
            other if is_ddl == Some("true") || SKIPPED.contains(&other) => Ok(()),
            _ => Err(bad(format!("the type '{}' is not an insert, update or delete", printable(&kind)))),
        }
    }

    /// The objects in a member of an event.
    fn rows<'a>(&self, json: Option<&'a str>, member: &str) -> Result<Vec<&'a str>> {
        let json = json.ok_or_else(|| bad(format!("the change event has no '{member}'")))?;
        let rows = match self.is_canal {
            true => serde_json::from_str::<Vec<&RawValue>>(json)
                .ok()
                .map(|rows| rows.into_iter().map(RawValue::get).collect()),
            false => Some(vec![json]),
        };
        let rows = rows.filter(|rows| rows.iter().all(|row| row.starts_with('{'))).ok_or_else(|| {
            let expected = if self.is_canal { "an array of objects" } else { "an object" };
            bad(format!("'{member}' is not {expected}")).with_remedy("check the table's format")
        })?;
        if rows.len() > json::MAX_ARRAY_ROWS {
            let cause = format!("the change event has more than {} rows", json::MAX_ARRAY_ROWS);
            return Err(Error::new(ErrorKind::TooLarge, cause).with_remedy("lower MySQL's binlog_row_event_max_size"));
        }
        Ok(rows)
    }

    /// What comes before and after an inserted or deleted row.
    pub(super) fn frame(&self, adds: bool) -> (&'static str, &'static str) {
        match (self.is_canal, adds) {
            (true, true) => (r#"{"data":["#, r#"],"type":"INSERT"}"#),
            (true, false) => (r#"{"data":["#, r#"],"type":"DELETE"}"#),
            (false, true) => (r#"{"data":"#, r#","type":"insert"}"#),
            (false, false) => (r#"{"data":"#, r#","type":"delete"}"#),
        }
    }
}

/// An object with the members of both. Of two members with one name, the decoder takes the last.
fn overlaid(below: &str, above: &str) -> String {
    let [below, above] = [below, above].map(|object| object[1..object.len() - 1].trim());
    format!("{{{below}{}{above}}}", if below.is_empty() || above.is_empty() { "" } else { "," })
}
