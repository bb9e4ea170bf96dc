//! The formats of lines and messages: CSV, JSON, change events in JSON, raw values, Avro and Protobuf.

pub mod binlog;
pub mod columns;
pub mod csv;
mod csv_writer;
pub mod database;
mod debezium;
pub mod json;
pub mod json_writer;
pub mod metadata;
pub mod msgpack;
mod notations;
mod raw;
pub mod scalar;
pub mod schemas;
#[cfg(test)]
mod tests;

use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use columns::Columns;
use keystead_connectors::sql::options::{printable, suggestion};
use keystead_connectors::sql::sink::Encode;
use keystead_connectors::sql::source::excerpt;
use keystead_connectors::sql::{Access, Table};
use keystead_sql_types::data::Column;
use keystead_stream::engine::Kind;
use keystead_stream::{Error, ErrorKind, Result};

const NAMES: [&str; 6] = ["csv", "json", "debezium-json", binlog::CANAL, binlog::MAXWELL, "raw"];

/// One field of a format, and where its values are.
#[derive(Clone)]
pub struct Field {
    pub column: Column,
    /// For reading, its index in the batch, unless it is not read. For writing, its index in the row.
    pub slot: Option<usize>,
}

impl Field {
    /// These columns of a table, of which those in `slots` are used.
    pub fn list(table: &Table, columns: impl IntoIterator<Item = usize>, slots: &[usize]) -> Vec<Field> {
        let field = |at: usize| Field { column: table.columns[at].clone(), slot: slots.iter().position(|s| *s == at) };
        columns.into_iter().map(field).collect()
    }
}

/// A format with its options.
#[derive(Clone)]
pub struct Format {
    syntax: Syntax,
    /// Whether input that cannot be read is skipped.
    lenient: bool,
}

#[derive(Clone)]
enum Syntax {
    Csv(csv::Dialect),
    Json(json::Style),
    Debezium(json::Style, debezium::Envelope),
    Raw { little_endian: bool },
    Schema(schemas::Schema),
}

impl Format {
    /// The names of the options of the format in `<prefix>format`, with that option itself.
    pub fn options(table: &Table, prefix: &str) -> Result<Vec<String>> {
        let name = Format::name(table, prefix)?;
        let options: &[&str] = match name {
            "csv" => &csv::OPTIONS,
            "json" => &json::OPTIONS,
            "debezium-json" => &debezium::OPTIONS,
            binlog::CANAL => &binlog::CANAL_OPTIONS,
            binlog::MAXWELL => binlog::MAXWELL_OPTIONS,
            "raw" => &raw::OPTIONS,
            _ => &schemas::option_names(name),
        };
        Ok(options.iter().map(|option| format!("{prefix}{name}.{option}")).chain([format!("{prefix}format")]).collect())
    }

    fn name<'a>(table: &'a Table, prefix: &str) -> Result<&'a str> {
        let name = table.required(&format!("{prefix}format"))?;
        if NAMES.contains(&name) || schemas::names(table).contains(&name) {
            return Ok(name);
        }
        let others = (table.connector() == "filesystem").then_some("parquet");
        Err(table.invalid(format!("the format '{}' is not supported", printable(name))).with_remedy(suggestion(
            name,
            NAMES.into_iter().chain(others).chain(schemas::names(table).iter().copied()),
        )))
    }

    /// The format in the option `<prefix>format`, for these fields.
    pub fn new(table: &Table, prefix: &str, fields: &[Field]) -> Result<Format> {
        let name = Format::name(table, prefix)?;
        let prefix = format!("{prefix}{name}.");
        let lenient = table.flag(&format!("{prefix}ignore-parse-errors"))?.unwrap_or(false);
        let syntax = match name {
            "csv" => Syntax::Csv(csv::Dialect::new(table, &prefix, fields)?),
            "json" => Syntax::Json(json::Style::new(table, &prefix)?),
            "debezium-json" | binlog::CANAL | binlog::MAXWELL => {
                let binlog =
                    (name != "debezium-json").then(|| binlog::Binlog::new(table, name, &prefix)).transpose()?;
                Syntax::Debezium(json::Style::new(table, &prefix)?, debezium::Envelope::new(table, &prefix, binlog)?)
            }
            "raw" => Syntax::Raw { little_endian: raw::check(table, &prefix, fields)? },
            _ => Syntax::Schema(schemas::Schema::new(table, name, &prefix, fields)?),
        };
        Ok(Format { syntax, lenient })
    }

    /// Whether it carries updates and deletes.
    pub fn is_changelog(&self) -> bool {
        matches!(self.syntax, Syntax::Debezium(..)) || self.schema().is_some_and(schemas::Schema::is_changelog)
    }

    fn schema(&self) -> Option<&schemas::Schema> {
        if let Syntax::Schema(schema) = &self.syntax { Some(schema) } else { None }
    }

    /// Checks its schema and its registry, where a writer's schema is then registered. Blocks.
    pub fn probe(&self, table: &Table, access: Access) -> Result<()> {
        self.schema().map_or(Ok(()), |schema| schema.probe(access)).map_err(|error| schemas::in_table(table, error))
    }

    /// Whether a message is the value of one column.
    pub fn is_raw(&self) -> bool {
        matches!(self.syntax, Syntax::Raw { .. })
    }

    pub fn decoder(&self, fields: &[Field]) -> Decoder {
        let rows = match &self.syntax {
            Syntax::Csv(dialect) => Rows::Csv(csv::Decoder::new(dialect.clone(), fields, self.lenient)),
            Syntax::Json(style) => Rows::Json(json::Decoder::new(*style, fields)),
            Syntax::Debezium(style, envelope) => {
                Rows::Debezium(debezium::Decoder::new(envelope.clone(), *style, fields))
            }
            Syntax::Raw { little_endian } => Rows::Raw(fields.first().and_then(|field| field.slot), *little_endian),
            Syntax::Schema(schema) => schema.decoder(fields),
        };
        Decoder { rows, lenient: self.lenient }
    }

    /// Encodes a row, without a line break. The result must pass through [`Format::message`].
    pub fn encoder(&self, fields: Vec<Field>) -> Encode {
        match self.syntax.clone() {
            Syntax::Csv(dialect) => Box::new(move |row, out| csv_writer::write_row(out, row, &fields, &dialect)),
            Syntax::Json(style) | Syntax::Debezium(style, _) => json_writer::encoder(&fields, style),
            Syntax::Raw { little_endian } => Box::new(move |row, out| raw::write(out, row, &fields, little_endian)),
            Syntax::Schema(schema) => schema.encoder(fields),
        }
    }

    /// The message for a change of an encoded row. May block on a registry.
    pub fn message(&self, kind: Kind, row: &[u8]) -> Result<Vec<u8>> {
        let mut message = Vec::new();
        match self.schema() {
            Some(schema) => schema.message(&mut message, kind, row)?,
            None => self.wrap(&mut message, kind, row),
        }
        Ok(message)
    }

    /// Appends a change of an encoded row as text. Unless the format has a schema, that is its message.
    pub fn wrap(&self, out: &mut Vec<u8>, kind: Kind, row: &[u8]) {
        match &self.syntax {
            Syntax::Debezium(_, envelope) => envelope.wrap(out, kind, row),
            Syntax::Schema(schema) => schema.describe(out, row),
            _ => out.extend_from_slice(row),
        }
    }

    /// The line that starts each file, if the format has one.
    pub fn header(&self, fields: &[Field]) -> Vec<u8> {
        if let Syntax::Csv(dialect) = &self.syntax { csv_writer::header(fields, dialect) } else { Vec::new() }
    }
}

/// Decodes messages or lines into the columns that are read.
pub struct Decoder {
    rows: Rows,
    lenient: bool,
}

enum Rows {
    Csv(csv::Decoder),
    Json(json::Decoder),
    Debezium(debezium::Decoder),
    Raw(Option<usize>, bool),
    Schema(schemas::Decoder),
    Events(schemas::Events),
}

impl Decoder {
    /// The CSV decoder, whose records are not lines.
    pub fn csv(&mut self) -> Option<&mut csv::Decoder> {
        if let Rows::Csv(decoder) = &mut self.rows { Some(decoder) } else { None }
    }

    /// Takes over what the other has learned from the start of its file.
    pub fn adopt_file(&mut self, other: &Decoder) {
        if let Rows::Csv(other) = &other.rows {
            self.rows = Rows::Csv(other.for_same_file());
        }
    }

    /// Sets this format's fields in the current row.
    #[inline]
    pub fn fill(&mut self, message: &[u8], out: &mut Columns) -> Result<()> {
        match &mut self.rows {
            Rows::Csv(decoder) => decoder.decode(message, out),
            Rows::Json(decoder) | Rows::Debezium(debezium::Decoder { new: decoder, .. }) => {
                decoder.decode(message, out)
            }
            Rows::Raw(slot, little_endian) => slot.map_or(Ok(()), |slot| raw::read(message, out, slot, *little_endian)),
            Rows::Schema(decoder) => decoder.fill(message, out),
            Rows::Events(_) => Err(bad("a change event is not a single row")),
        }
    }

    /// Appends the delete that a changelog's message without a value stands for, if any.
    pub fn tombstone(&self, key: &[u8], out: &mut Columns, mut rest: impl FnMut(&mut Columns) -> Result<()>) {
        if let Rows::Debezium(events) = &self.rows {
            events.tombstone(key, out, &mut rest);
        }
    }

    /// As [`Decoder::tombstone`], for keys that may need a registry. Its failure must not pass for a foreign key.
    pub fn try_tombstone(
        &self,
        key: &[u8],
        out: &mut Columns,
        mut rest: impl FnMut(&mut Columns) -> Result<()>,
    ) -> Result<()> {
        if let Rows::Events(events) = &self.rows {
            return events.tombstone(key, out, &mut rest);
        }
        let mut failure = None;
        self.tombstone(key, out, |out| rest(out).inspect_err(|error| failure = Some(error.clone())));
        failure.filter(|error| !error.is_about_one_event()).map_or(Ok(()), Err)
    }

    /// The start of a message, for its dead letter: in base64 if the format is binary.
    pub fn excerpt(&self, message: &[u8]) -> String {
        match self.rows {
            Rows::Schema(_) | Rows::Events(_) => excerpt(STANDARD.encode(message).as_bytes()),
            _ => excerpt(message),
        }
    }

    /// Appends the rows of a message, whose other columns `rest` sets. After an error nothing has been appended.
    #[inline]
    pub fn decode(
        &mut self,
        message: &[u8],
        out: &mut Columns,
        mut rest: impl FnMut(&mut Columns) -> Result<()>,
    ) -> Result<()> {
        let rows = out.rows();
        let appended = match &self.rows {
            Rows::Debezium(events) => events.decode(message, out, &mut rest),
            Rows::Events(events) => events.decode(message, out, &mut rest),
            Rows::Json(decoder) if decoder.is_array(message) => decoder.append_array(message, out, &mut rest),
            _ => self.fill(message, out).and_then(|()| rest(out)).and_then(|()| out.end_row(Kind::Insert)),
        };
        appended.or_else(|error| {
            out.truncate(rows);
            if self.lenient && error.is_about_one_event() && error.kind() != ErrorKind::TooLarge {
                Ok(())
            } else {
                Err(error)
            }
        })
    }
}

/// An error about one line or message.
pub fn bad(cause: impl Into<String>) -> Error {
    Error::new(ErrorKind::BadInput, cause)
}

/// Adds the column to an error's location, in front of any field within it.
#[cold]
pub fn in_column(error: Error, name: &str) -> Error {
    let inner = error.location().strip_prefix("column ").map(|inner| format!(".{inner}")).unwrap_or_default();
    error.at(format!("column {}{inner}", printable(name)))
}

/// Adds the file and line, or the like, in front of an error's column.
#[cold]
pub fn located(error: Error, place: &str) -> Error {
    let location =
        if error.location().is_empty() { place.to_owned() } else { format!("{place}, {}", error.location()) };
    let error = error.at(location);
    if error.remedy().is_empty() { error.with_remedy("correct the input or the table's definition") } else { error }
}
