//! Rows as Avro messages and files.

mod defaults;
mod read;
mod types;
mod write;

use super::{AvroFile, Confluent, ReadRow, RowFormat};
use crate::avro::container::{self, AvroCompression};
use crate::avro::schema::{Field, Node, Schema, malformed};
use crate::cache::Cache;
use crate::errors::{invalid, with_kind};
use crate::registry::{AVRO, Document, Registered, Subject};
use crate::wire;
use keystead_sql_types::data::{Column, Row, Value};
use keystead_stream::{Error, ErrorKind, Result};
use read::Reader;
use std::sync::{Arc, OnceLock};
use write::Writer;

/// The Avro formats.
pub struct AvroRows {
    columns: Vec<Column>,
    /// The schema in the table's options, and its text.
    given: Option<(Arc<Schema>, String)>,
    subject: Option<Subject>,
    /// A table that is only read may have columns that cannot be written.
    writer: OnceLock<Result<(Writer, Document)>>,
}

impl AvroRows {
    /// Without a schema, messages are written in the one that Flink makes of the columns. Does no I/O.
    pub fn new(columns: Vec<Column>, schema: Option<&str>, confluent: Option<Confluent>) -> Result<AvroRows> {
        let given =
            schema.map(|text| Schema::parse(text, &[]).map(|it| (Arc::new(it), text.to_owned()))).transpose()?;
        let subject = confluent.map(|(registry, name)| Subject::new(registry, name));
        Ok(AvroRows { columns, given, subject, writer: OnceLock::new() })
    }

    fn own_schema(&self) -> Result<(Arc<Schema>, String)> {
        if let Some(given) = &self.given {
            return Ok(given.clone());
        }
        let text = types::schema_of(&self.columns)?;
        Ok((Arc::new(Schema::parse(&text, &[])?), text))
    }

    fn writer(&self) -> Result<&(Writer, Document)> {
        let writer = self.writer.get_or_init(|| {
            let (schema, text) = self.own_schema()?;
            // Other readers are stricter about names and defaults than ours.
            apache_avro::Schema::parse_str(&text)
                .map_err(|error| malformed(error).with_remedy("correct the schema, or the names of the columns"))?;
            Ok((Writer::new(schema, &self.columns)?, Document { text, ..Document::default() }))
        });
        writer.as_ref().map_err(Error::clone)
    }

    fn resolve(&self, writer: Arc<Schema>, columns: &[Column]) -> Result<Reader> {
        Reader::new(writer, self.given.as_ref().map(|(schema, _)| &**schema), columns)
    }

    fn own_reader(&self, columns: &[Column]) -> Result<Reader> {
        Reader::of_only_version(self.own_schema()?.0, columns).map_err(with_kind(ErrorKind::Invalid))
    }

    /// Reads the records of a file as these columns.
    pub fn file_reader(&self, file: &AvroFile, columns: &[Column]) -> Result<ReadRow> {
        let reader = self.resolve(Arc::clone(&file.reader.schema), columns).map_err(|error| file.unfit(error))?;
        Ok(Box::new(move |record| reader.read(record)))
    }

    /// The columns of a file's schema.
    pub fn file_columns(file: &AvroFile) -> Result<Vec<Column>> {
        types::columns_of(&file.reader.schema)
    }

    /// The content of a file with these rows.
    pub fn file(&self, rows: &[Row], compression: AvroCompression) -> Result<Vec<u8>> {
        let (writer, document) = self.writer()?;
        container::write(&document.text, compression, rows, |row, out| writer.write(row, out))
    }
}

impl RowFormat for AvroRows {
    fn reader(self: Arc<Self>, columns: Vec<Column>) -> ReadRow {
        let Some(registry) = self.subject.as_ref().map(|subject| subject.registry.clone()) else {
            let reader = self.own_reader(&columns);
            return Box::new(move |message| reader.as_ref().map_err(Error::clone)?.read(message));
        };
        let readers = Cache::default();
        Box::new(move |message| {
            let (id, body) = wire::split_id(message)?;
            let resolve = |it: &Registered| self.resolve(Arc::new(Schema::parse(&it.text, &it.references)?), &columns);
            let reader = readers.get(&id, || registry.compiled(id, AVRO, resolve))?;
            reader.read(&wire::avro_value(body, &reader.schema))
        })
    }

    fn check_reading(&self) -> Result<()> {
        match &self.subject {
            Some(subject) => subject.registry.check(),
            None => self.own_reader(&self.columns).map(drop),
        }
    }

    fn write_header(&self, out: &mut Vec<u8>) -> Result<()> {
        let (_, document) = self.writer()?;
        if let Some(subject) = &self.subject {
            wire::put_id(out, subject.id(AVRO, std::slice::from_ref(document))?);
        }
        Ok(())
    }

    fn write(&self, row: &[Value], out: &mut Vec<u8>) -> Result<()> {
        let (writer, _) = self.writer()?;
        match self.subject {
            Some(_) => wire::put_avro(out, &writer.schema, |out| writer.write(row, out)),
            None => writer.write(row, out),
        }
    }

    fn columns(&self) -> Result<Vec<Column>> {
        match (&self.given, &self.subject) {
            (Some((schema, _)), _) => types::columns_of(schema),
            (None, Some(subject)) => {
                let latest = subject.registry.latest(subject.name()?, AVRO)?;
                types::columns_of(&Schema::parse(&latest.text, &latest.references)?)
            }
            (None, None) => Err(invalid(
                "plain Avro messages do not name their schema",
                "declare the columns, or set the format's option 'schema'",
            )),
        }
    }
}

/// Whether a schema's value is that of a single column rather than a record, as keys often are.
fn is_bare(schema: &Schema) -> bool {
    !schema.branches(schema.root).iter().any(|id| matches!(schema[*id], Node::Record(..)))
}

fn names(fields: &[Field]) -> Vec<&str> {
    fields.iter().map(|field| field.name.as_str()).collect()
}
