//! Rows as Protobuf messages.

mod read;
mod types;
mod write;

use super::{Confluent, ReadRow, RowFormat};
use crate::cache::Cache;
use crate::errors::{invalid, with_kind};
use crate::protobuf::codec::Header;
use crate::registry::{PROTOBUF, Registered, Subject};
use crate::{ProtobufSchema, wire};
use keystead_sql_types::data::{Column, Value};
use keystead_stream::{Error, ErrorKind, Result};
use std::path::PathBuf;
use std::sync::{Arc, OnceLock};
use types::Binding;

/// Where a table's schema is.
#[non_exhaustive]
pub enum ProtobufSource {
    /// In its options.
    Given(ProtobufSchema),
    /// In a file, which is read when it is first needed.
    File(PathBuf),
}

/// The options of the Protobuf formats.
#[derive(Default)]
#[non_exhaustive]
pub struct ProtobufOptions {
    /// Only a reader with a registry needs none.
    pub source: Option<ProtobufSource>,
    /// The name of the message's type.
    pub message: Option<String>,
    /// Whether an absent field is read as its default instead of `NULL`.
    pub reads_defaults: bool,
    /// What is written for a `NULL` string in an array or map.
    pub null_string: Option<String>,
}

/// The Protobuf formats.
pub struct ProtobufRows {
    columns: Vec<Column>,
    options: ProtobufOptions,
    subject: Option<Subject>,
    own: OnceLock<(Binding, Result<Header>)>,
}

impl ProtobufRows {
    /// Does no I/O.
    pub fn new(columns: Vec<Column>, options: ProtobufOptions, confluent: Option<Confluent>) -> Result<ProtobufRows> {
        let subject = confluent.map(|(registry, name)| Subject::new(registry, name));
        let rows = ProtobufRows { columns, options, subject, own: OnceLock::new() };
        if let (Some(ProtobufSource::Given(_)), _) | (None, None) = (&rows.options.source, &rows.subject) {
            rows.own()?;
        }
        Ok(rows)
    }

    /// The table's own schema. A failure is not kept, since a missing file can be supplied.
    fn own(&self) -> Result<&(Binding, Result<Header>)> {
        if let Some(own) = self.own.get() {
            return Ok(own);
        }
        let schema = match &self.options.source {
            Some(ProtobufSource::Given(schema)) => schema.clone(),
            Some(ProtobufSource::File(path)) => ProtobufSchema::open(path).map_err(with_kind(ErrorKind::Invalid))?,
            None => {
                let remedy = "set the format's option 'schema', 'schema-file' or 'descriptor-set'";
                return Err(invalid("the table has no Protobuf schema", remedy));
            }
        };
        let message = schema.message(self.options.message.as_deref())?;
        let binding = Binding::new(&message, &self.columns, true)?;
        Ok(self.own.get_or_init(|| (binding, Header::new(&schema, &message))))
    }
}

impl RowFormat for ProtobufRows {
    fn reader(self: Arc<Self>, columns: Vec<Column>) -> ReadRow {
        let bindings = Cache::default();
        Box::new(move |message| {
            let read = |binding: &Binding, body: &[u8]| read::row(binding, &columns, body, self.options.reads_defaults);
            let Some(subject) = &self.subject else {
                let (binding, _) = self.own()?;
                return read::check_widths(binding, &columns, message).and_then(|()| read(binding, message));
            };
            let own = self.options.source.as_ref().map(|_| self.own()).transpose()?.map(|(own, _)| &own.message);
            let (id, rest) = wire::split_id(message)?;
            let (path, body) = wire::split_path(rest)?;
            let key = (id, path);
            let bind = |schema: &Registered| {
                let name = own.map(|own| own.full_name()).or(self.options.message.as_deref());
                let written = ProtobufSchema::registered(schema)?.message_at(&key.1, name)?;
                // The table's own schema finds fields by number, and so follows renames.
                Binding::new(own.unwrap_or(&written), &columns, false).map(|binding| binding.reading(written))
            };
            read(&*bindings.get(&key, || subject.registry.compiled(id, PROTOBUF, bind))?, body)
        })
    }

    fn check_reading(&self) -> Result<()> {
        if self.options.source.is_some() {
            self.own()?;
        }
        self.subject.as_ref().map_or(Ok(()), |subject| subject.registry.check())
    }

    fn write_header(&self, out: &mut Vec<u8>) -> Result<()> {
        let (_, header) = self.own()?;
        self.subject.as_ref().map_or(Ok(()), |subject| header.as_ref().map_err(Error::clone)?.write(subject, out))
    }

    fn write(&self, row: &[Value], out: &mut Vec<u8>) -> Result<()> {
        write::Writer { null_string: self.options.null_string.as_deref() }.message(
            &self.own()?.0,
            &self.columns,
            row,
            out,
        )
    }

    fn columns(&self) -> Result<Vec<Column>> {
        let (None, Some(subject)) = (&self.options.source, &self.subject) else {
            return types::columns_of(&self.own()?.0.message);
        };
        let schema = ProtobufSchema::registered(&subject.registry.latest(subject.name()?, PROTOBUF)?)?;
        types::columns_of(&schema.message(self.options.message.as_deref())?)
    }
}
