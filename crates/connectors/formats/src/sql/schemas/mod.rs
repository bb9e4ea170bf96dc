//! The formats with a schema: Avro and Protobuf, plain or through a registry.
//!
//! A sink's persisted payload has a row's values in the row codec. An operator only checks that they fit the schema.
//! The publisher, which may wait for the registry, makes the message.

mod events;
mod options;

use super::Field;
use super::columns::Columns;
use crate::rows::{ReadRow, RowFormat};
use keystead_connectors::sql::sink::Encode;
use keystead_connectors::sql::{Access, Table};
use keystead_sql_types::data::{Column, Row, SqlType, Value, codec};
use keystead_stream::engine::Kind;
use keystead_stream::{Error, ErrorKind, Result};
use std::sync::Arc;

pub(super) use events::Events;
pub(super) use options::option_names;
pub use options::{avro, compression};

pub const AVRO: &str = "avro";
pub(super) const DEBEZIUM: &str = "debezium-avro-confluent";
const NAMES: [&str; 5] = [AVRO, "avro-confluent", DEBEZIUM, "protobuf", "protobuf-confluent"];

/// Those that a table's connector can have. Only messages and container files show where a binary row ends.
pub fn names(table: &Table) -> &'static [&'static str] {
    match table.connector() {
        "kafka" | "upsert-kafka" | "kinesis" => &NAMES,
        "filesystem" => &[AVRO],
        _ => &[],
    }
}

/// Says which table an error is about, and keeps its kind.
pub fn in_table(table: &Table, error: Error) -> Error {
    super::located(error, table.invalid("").location())
}

/// One of these formats, with its options.
#[derive(Clone)]
pub struct Schema {
    rows: Arc<dyn RowFormat>,
    columns: Arc<[Column]>,
    envelope: Option<events::Envelope>,
}

impl Schema {
    /// `prefix` ends with the format's name and a dot.
    pub fn new(table: &Table, name: &str, prefix: &str, fields: &[Field]) -> Result<Schema> {
        let columns = Vec::from_iter(fields.iter().map(|field| field.column.clone()));
        let envelope = (name == DEBEZIUM).then(|| events::Envelope::new(table, prefix)).transpose()?;
        let written = if envelope.is_some() { events::columns(columns.clone()) } else { columns.clone() };
        let rows: Arc<dyn RowFormat> = match name.starts_with("protobuf") {
            true => Arc::new(options::protobuf(table, prefix, written)?),
            false => Arc::new(avro(table, prefix, written)?),
        };
        Ok(Schema { rows, columns: columns.into(), envelope })
    }

    pub(super) fn is_changelog(&self) -> bool {
        self.envelope.is_some()
    }

    /// Blocks.
    pub fn derived_columns(&self) -> Result<Vec<Column>> {
        self.rows.columns().and_then(|columns| if self.is_changelog() { events::row_of(&columns) } else { Ok(columns) })
    }

    pub(super) fn probe(&self, access: Access) -> Result<()> {
        if access == Access::Read { self.rows.check_reading() } else { self.rows.write_header(&mut Vec::new()) }
    }

    pub(super) fn decoder(&self, fields: &[Field]) -> super::Rows {
        match &self.envelope {
            Some(envelope) => super::Rows::Events(Events::new(envelope.clone(), Arc::clone(&self.rows), fields)),
            None => super::Rows::Schema(Decoder::new(Arc::clone(&self.rows).reader(wanted(fields)), fields)),
        }
    }

    pub(super) fn encoder(self, fields: Vec<Field>) -> Encode {
        Box::new(move |row, out| {
            let values: Row =
                fields.iter().map(|field| field.slot.map_or(Value::Null, |at| canonical(&row[at]))).collect();
            values.iter().for_each(|value| codec::put_value(out, value));
            let end = out.len();
            self.write(Kind::Insert, values, out).map(|()| out.truncate(end))
        })
    }

    /// Appends the message for a payload. Blocks.
    pub(super) fn message(&self, out: &mut Vec<u8>, kind: Kind, payload: &[u8]) -> Result<()> {
        self.rows.write_header(out)?;
        self.write(kind, stored_row(payload, &self.columns)?, out)
    }

    /// A payload as JSON.
    pub(super) fn describe(&self, out: &mut Vec<u8>, payload: &[u8]) {
        if let Ok(row) = stored_row(payload, &self.columns) {
            keystead_sql_types::data::json::write_object(out, &row, &self.columns);
        }
    }

    fn write(&self, kind: Kind, row: Row, out: &mut Vec<u8>) -> Result<()> {
        self.rows.write(&if self.is_changelog() { events::event(kind, row) } else { row }, out)
    }
}

/// The row in a sink's payload.
pub fn stored_row(payload: &[u8], columns: &[Column]) -> Result<Row> {
    let mut row = Row::new();
    codec::read_row(payload, &mut row)?;
    if row.len() != columns.len() || !columns.iter().zip(&row).all(|(column, value)| column.ty.admits(value)) {
        return Err(Error::new(ErrorKind::Fatal, "a row that waits to be written has other columns than the table")
            .with_remedy("start the job from its savepoint with the earlier table"));
    }
    Ok(row)
}

/// Equal values must give equal bytes.
fn canonical(value: &Value) -> Value {
    match value {
        Value::Float(number) => Value::Float(if number.is_nan() { f64::NAN } else { number + 0.0 }),
        Value::List(values) => Value::List(values.iter().map(canonical).collect()),
        other => other.clone(),
    }
}

/// The columns for a reader, which skips those of type `NULL`.
pub fn wanted(fields: &[Field]) -> Vec<Column> {
    let ty = |field: &Field| field.slot.map_or(SqlType::Null, |_| field.column.ty.clone());
    fields.iter().map(|field| Column { ty: ty(field), ..field.column.clone() }).collect()
}

pub struct Decoder {
    read: ReadRow,
    slots: Vec<Option<usize>>,
}

impl Decoder {
    pub fn new(read: ReadRow, fields: &[Field]) -> Decoder {
        Decoder { read, slots: fields.iter().map(|field| field.slot).collect() }
    }

    /// Sets the fields of the current row.
    pub fn fill(&self, message: &[u8], out: &mut Columns) -> Result<()> {
        (self.read)(message).map(|row| self.set(row, out))
    }

    fn set(&self, row: Row, out: &mut Columns) {
        self.slots
            .iter()
            .zip(row)
            .filter_map(|(slot, value)| Some(((*slot)?, value)))
            .for_each(|(slot, value)| out.set(slot, value));
    }
}
