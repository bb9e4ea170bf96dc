//! Debezium's change events in Avro, by the rules of [those in JSON](crate::sql::debezium).

use super::{Decoder, options, wanted};
use crate::rows::{AvroRows, ReadRow, RowFormat};
use crate::sql::columns::Columns;
use crate::sql::debezium::{IDENTITY_REMEDY, Rest, truncated};
use crate::sql::metadata::Declared;
use crate::sql::{Field, bad, scalar};
use keystead_connectors::sql::options::printable;
use keystead_connectors::sql::{Table, changelog};
use keystead_sql_types::data::{Column, Row, SqlType, Value};
use keystead_stream::engine::Kind;
use keystead_stream::{Error, ErrorKind, Result};
use std::sync::Arc;

const FOREIGN_REMEDY: &str = "use the format 'avro-confluent' for rows without Debezium's envelope";
/// The fields of an event's `source` that are metadata. The first is a number.
const SOURCE: [&str; 4] = ["ts_ms", "db", "schema", "table"];

/// The fields of an event that is written, as in Flink.
pub(super) fn columns(row: Vec<Column>) -> Vec<Column> {
    let row = SqlType::Row(row);
    vec![Column::new("before", row.clone()), Column::new("after", row), Column::new("op", SqlType::String)]
}

/// Their values. An update is a delete and an insert.
pub(super) fn event(kind: Kind, row: Row) -> Row {
    match kind {
        Kind::Insert | Kind::UpdateAfter => vec![Value::Null, Value::List(row), Value::Text("c".to_owned())],
        _ => vec![Value::List(row), Value::Null, Value::Text("d".to_owned())],
    }
}

/// The columns of the captured table, given those of its events.
pub(super) fn row_of(event: &[Column]) -> Result<Vec<Column>> {
    match event.iter().find(|column| column.name == "after") {
        Some(Column { ty: SqlType::Row(columns), .. }) => Ok(columns.clone()),
        _ => Err(Error::new(ErrorKind::Invalid, "the schema has no record 'after'").with_remedy(FOREIGN_REMEDY)),
    }
}

#[derive(Clone)]
pub(super) struct Envelope {
    /// The names of the key's columns, if old rows need no others.
    key: Vec<String>,
    /// Reads the keys of tombstones, unless the table has a format for them.
    keys: Option<Arc<AvroRows>>,
    metadata: Declared,
}

impl Envelope {
    pub(super) fn new(table: &Table, prefix: &str) -> Result<Envelope> {
        let key =
            table.primary_key.iter().filter(|_| changelog::is_marked(table)).map(|at| table.columns[*at].name.clone());
        let keys = Arc::new(AvroRows::new(Vec::new(), None, options::confluent(table, prefix)?)?);
        Ok(Envelope {
            key: key.collect(),
            keys: table.option("key.format").is_none().then_some(keys),
            metadata: Declared::new(table),
        })
    }
}

pub(in crate::sql) struct Events {
    envelope: Envelope,
    events: Decoder,
    /// Reads only the key of the old row. What stands in for its other values need not fit their types.
    by_key: Option<ReadRow>,
    keys: Option<Decoder>,
}

impl Events {
    pub(super) fn new(envelope: Envelope, rows: Arc<dyn RowFormat>, fields: &[Field]) -> Events {
        let mut event = columns(wanted(fields));
        if envelope.metadata.paths().next().is_some() {
            let source =
                SOURCE.map(|name| Column::new(name, if name == SOURCE[0] { SqlType::BigInt } else { SqlType::String }));
            event.extend([Column::new("ts_ms", SqlType::BigInt), Column::new("source", SqlType::Row(source.into()))]);
        }
        let key = Vec::from_iter(fields.iter().filter(|field| envelope.key.contains(&field.column.name)).cloned());
        let keys = envelope.keys.clone().map(|keys| Decoder::new(keys.reader(wanted(&key)), &key));
        let by_key = (!envelope.key.is_empty()).then(|| {
            let (mut event, mut before) = (event.clone(), wanted(fields));
            before.iter_mut().filter(|it| !envelope.key.contains(&it.name)).for_each(|it| it.ty = SqlType::Null);
            event[0].ty = SqlType::Row(before);
            Arc::clone(&rows).reader(event)
        });
        Events { envelope, events: Decoder::new(rows.reader(event), fields), by_key, keys }
    }

    /// Appends the rows of a change event.
    pub(in crate::sql) fn decode(&self, message: &[u8], out: &mut Columns, rest: Rest<'_>) -> Result<()> {
        if message.is_empty() {
            return Ok(());
        }
        let mut event = match ((self.events.read)(message), &self.by_key) {
            (Err(error), Some(by_key)) if error.is_about_one_event() => by_key(message)?.into_iter(),
            (event, _) => event?.into_iter(),
        };
        let [before, after, operation, time, source] = std::array::from_fn(|_| event.next().unwrap_or_default());
        let Value::Text(operation) = operation else {
            return Err(bad("the change event has no 'op'").with_remedy(FOREIGN_REMEDY));
        };
        let rest: Rest<'_> = &mut |out| rest(out).map(|()| self.set_metadata(&time, &source, out));
        let has_key = !self.envelope.key.is_empty();
        match operation.as_str() {
            "c" | "r" => self.add(Kind::Insert, after, out, rest),
            // An equal pair would be dropped as no change, but the old row may only lack the values that became NULL.
            "u" if has_key && (before.is_null() || before == after) => self.add(Kind::Insert, after, out, rest),
            "u" => self
                .retract(Kind::UpdateBefore, before, out, rest)
                .and_then(|()| self.add(Kind::UpdateAfter, after, out, rest)),
            "d" => self.retract(Kind::Delete, before, out, rest),
            // A message that an application has written to the database's log.
            "m" => Ok(()),
            "t" => Err(truncated()),
            other => Err(bad(format!("the operation '{}' is not one of c, r, u and d", printable(other)))),
        }
    }

    /// Appends a delete for a message that has only a key, if that or `rest` gives the table's key.
    pub(in crate::sql) fn tombstone(&self, key: &[u8], out: &mut Columns, rest: Rest<'_>) -> Result<()> {
        if self.envelope.key.is_empty() {
            return Ok(());
        }
        let (rows, filled) = (out.rows(), self.keys.as_ref().map_or(Ok(()), |keys| keys.fill(key, out)));
        filled.and_then(|()| self.retract(Kind::Delete, Value::Null, out, rest)).or_else(|error| {
            out.truncate(rows);
            if error.is_about_one_event() { Ok(()) } else { Err(error) }
        })
    }

    fn add(&self, kind: Kind, row: Value, out: &mut Columns, rest: Rest<'_>) -> Result<()> {
        let Value::List(row) = row else { return Err(bad("an insert or update has no row in 'after'")) };
        self.events.set(row, out);
        rest(out).and_then(|()| out.end_row(kind))
    }

    fn retract(&self, kind: Kind, row: Value, out: &mut Columns, rest: Rest<'_>) -> Result<()> {
        let key = &self.envelope.key;
        match row {
            Value::List(row) => self.events.set(row, out),
            _ if key.is_empty() => {
                return Err(bad("an update or delete has no row in 'before'").with_remedy(IDENTITY_REMEDY));
            }
            _ => {}
        }
        rest(out)?;
        let ended =
            out.end_row_with(kind, |column| if key.is_empty() { !column.nullable } else { key.contains(&column.name) });
        ended.map_err(|error| {
            bad("an update or delete lacks a value in 'before'").at(error.location()).with_remedy(IDENTITY_REMEDY)
        })
    }

    fn set_metadata(&self, time: &Value, source: &Value, out: &mut Columns) {
        for (name, path) in self.envelope.metadata.paths() {
            let Some(slot) = out.builders.iter().position(|builder| builder.column.name == name) else { continue };
            let value = match (path, source) {
                ([_], _) => Some(time),
                ([_, field], Value::List(values)) => SOURCE.iter().position(|it| it == field).map(|at| &values[at]),
                _ => None,
            };
            let value = match (value, &out.builders[slot].column.ty) {
                (Some(Value::Int(millis)), SqlType::Timestamp(digits)) => {
                    Value::Int(scalar::truncate(millis.saturating_mul(1_000).max(i64::MIN / 2), *digits))
                }
                _ => value.cloned().unwrap_or_default(),
            };
            out.set(slot, value);
        }
    }
}
