//! The metadata columns that come from the envelope of a change event.

use super::binlog::{CANAL, MAXWELL};
use super::columns::Columns;
use super::debezium::parts;
use super::{in_column, json, schemas};
use keystead_connectors::sql::{Metadata, Table};
use keystead_sql_types::data::{SqlType, Value};
use keystead_stream::Result;

/// Kafka's keys start with it. Connectors whose messages have no key leave it out.
const PREFIX: &str = "value.";

#[derive(Clone, Copy, PartialEq)]
enum Form {
    Text,
    Millis,
    Seconds,
    Names,
    Numbers,
    Properties,
}

/// A key, the path to its member, and what that holds.
type Key = (&'static str, &'static [&'static str], Form);

/// Events in Avro lack the first two.
const DEBEZIUM: &[Key] = &[
    ("value.schema", &["schema"], Form::Text),
    ("value.source.properties", &["source"], Form::Properties),
    ("value.ingestion-timestamp", &["ts_ms"], Form::Millis),
    ("value.source.timestamp", &["source", "ts_ms"], Form::Millis),
    ("value.source.database", &["source", "db"], Form::Text),
    ("value.source.schema", &["source", "schema"], Form::Text),
    ("value.source.table", &["source", "table"], Form::Text),
];

fn keys(table: &Table) -> impl Iterator<Item = Key> {
    let keys: &[Key] = match table.value_format() {
        CANAL => &[
            ("value.database", &["database"], Form::Text),
            ("value.table", &["table"], Form::Text),
            ("value.sql-type", &["sqlType"], Form::Numbers),
            ("value.pk-names", &["pkNames"], Form::Names),
            ("value.ingestion-timestamp", &["ts"], Form::Millis),
            ("value.event-timestamp", &["es"], Form::Millis),
        ],
        MAXWELL => &[
            ("value.database", &["database"], Form::Text),
            ("value.table", &["table"], Form::Text),
            ("value.primary-key-columns", &["primary_key_columns"], Form::Names),
            ("value.ingestion-timestamp", &["ts"], Form::Seconds),
        ],
        "debezium-json" => DEBEZIUM,
        schemas::DEBEZIUM => &DEBEZIUM[2..],
        _ => &[],
    };
    let skipped = if table.connector() == "kafka" { 0 } else { PREFIX.len() };
    keys.iter().map(move |(key, path, form)| (&key[skipped..], *path, *form))
}

/// The keys that a table's format adds to those of its connector.
pub fn known(table: &Table) -> impl Iterator<Item = Metadata> {
    fn is_map_of(ty: &SqlType, wanted: &SqlType) -> bool {
        matches!(ty, SqlType::Map(key, value) if **key == SqlType::String && **value == *wanted)
    }
    keys(table).map(|(key, _, form)| {
        let ty: (_, fn(&SqlType) -> bool) = match form {
            Form::Text => ("STRING", |ty| *ty == SqlType::String),
            Form::Millis | Form::Seconds => ("TIMESTAMP(3)", |ty| matches!(ty, SqlType::Timestamp(_))),
            Form::Names => ("ARRAY<STRING>", |ty| matches!(ty, SqlType::Array(name) if **name == SqlType::String)),
            Form::Numbers => ("MAP<STRING, INT>", |ty| is_map_of(ty, &SqlType::Int)),
            Form::Properties => ("MAP<STRING, STRING>", |ty| is_map_of(ty, &SqlType::String)),
        };
        Metadata { key, ty, is_writable: false }
    })
}

/// Whether the format sets the metadata with this key, rather than the connector.
pub fn is_of_format(table: &Table, key: &str) -> bool {
    keys(table).any(|(known, ..)| known == key)
}

/// The names of a table's columns that its format sets, with their keys.
#[derive(Clone)]
pub(super) struct Declared(Vec<(String, Key)>);

impl Declared {
    pub(super) fn new(table: &Table) -> Declared {
        let declared = |at: usize| {
            let key = keys(table).find(|(key, ..)| Some(*key) == table.metadata_key(at))?;
            Some((table.columns[at].name.clone(), key))
        };
        Declared((0..table.columns.len()).filter_map(declared).collect())
    }

    /// Each column's name, and the path to its value in an event.
    pub(super) fn paths(&self) -> impl Iterator<Item = (&str, &[&str])> {
        self.0.iter().map(|(name, (_, path, _))| (name.as_str(), *path))
    }

    /// The values of those that are read, by their index in the batch, and the size of their text. `message` may wrap
    /// `event` with its schema.
    pub(super) fn values(&self, message: &str, event: &str, out: &Columns) -> Result<(Vec<(usize, Value)>, usize)> {
        let (mut values, mut bytes) = (Vec::new(), 0);
        for (name, (_, path, form)) in &self.0 {
            let Some(slot) = out.builders.iter().position(|builder| builder.column.name == *name) else { continue };
            let mut member = if *path == ["schema"] { message } else { event };
            for step in *path {
                member = if member == "null" { member } else { parts(member, [*step])?[0].unwrap_or("null") };
            }
            bytes += member.len();
            let millis = member
                .parse::<i64>()
                .ok()
                .filter(|_| *form == Form::Seconds)
                .map(|it| it.saturating_mul(1_000).to_string());
            let value = json::read_json(millis.as_deref().unwrap_or(member).as_bytes(), &out.builders[slot].column.ty);
            values.push((slot, value.map_err(|error| in_column(error, name))?));
        }
        Ok((values, bytes))
    }
}
