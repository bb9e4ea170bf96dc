//! The rows of SQL as Avro and Protobuf.
//!
//! A reader gets all declared columns, so that it can tell a foreign schema from one that lacks a field. Those that it
//! need not read have the type `NULL`.

mod avro;
mod protobuf;
mod scalar;

pub use crate::avro::container::merge as merge_avro_files;
pub use crate::avro::file::AvroFile;
pub use avro::AvroRows;
pub use protobuf::{ProtobufOptions, ProtobufRows, ProtobufSource};

use crate::SchemaRegistry;
use crate::errors::{bad, invalid};
use keystead_connectors::errors::listed;
use keystead_sql_types::data::{Column, Row, Value};
use keystead_stream::{Error, Result};
use std::sync::Arc;

/// Named types can be used many times, so a small schema can stand for a huge one.
const MAX_EXPANDED_FIELDS: usize = 100_000;
/// Of a type that is derived from a schema.
const MAX_TYPE_DEPTH: usize = 16;

/// Gives the values of a message's columns. It may block on the registry.
pub type ReadRow = Box<dyn Fn(&[u8]) -> Result<Row> + Send + Sync>;
/// A registry, and the subject if it is known.
pub type Confluent = (SchemaRegistry, Option<String>);

/// A format with its options and a table's columns.
pub trait RowFormat: Send + Sync {
    /// Reads messages as these columns.
    fn reader(self: Arc<Self>, columns: Vec<Column>) -> ReadRow;

    /// Reports what would keep all messages from being read. Blocks.
    fn check_reading(&self) -> Result<()>;

    /// Appends what precedes each written row, or reports what keeps all from being written. Blocks the first time.
    fn write_header(&self, out: &mut Vec<u8>) -> Result<()>;

    /// Appends a row, without using the network.
    fn write(&self, row: &[Value], out: &mut Vec<u8>) -> Result<()>;

    /// The columns of the given schema, or else of the subject's latest. Blocks.
    fn columns(&self) -> Result<Vec<Column>>;
}

#[derive(Default)]
struct Expansion(usize);

impl Expansion {
    fn add(&mut self, fields: usize) -> Result<()> {
        self.0 += fields;
        match self.0 {
            ..=MAX_EXPANDED_FIELDS => Ok(()),
            _ => Err(invalid(
                format!("the schema expands to more than {MAX_EXPANDED_FIELDS} fields"),
                "use a smaller schema",
            )),
        }
    }

    /// Counts a type that is being derived.
    fn enter(&mut self, depth: usize) -> Result<()> {
        if depth > MAX_TYPE_DEPTH {
            return Err(underivable(&format!("it is recursive or has more than {MAX_TYPE_DEPTH} levels")));
        }
        self.add(1)
    }
}

fn underivable(why: &str) -> Error {
    invalid(format!("the schema gives no SQL type: {why}"), "declare the columns")
}

/// For each column, the index of its field: that with its name, with an alias, or with its name in another case.
fn pair(columns: &[Column], fields: &[&str], is_alias: impl Fn(usize, usize) -> bool) -> Vec<Option<usize>> {
    let (mut pairs, mut is_free) = (vec![None; columns.len()], vec![true; fields.len()]);
    let rules: [&dyn Fn(usize, usize) -> bool; 3] =
        [&|column, field| columns[column].name == fields[field], &is_alias, &|column, field| {
            columns[column].name.eq_ignore_ascii_case(fields[field])
        }];
    for rule in rules {
        for (column, found) in pairs.iter_mut().enumerate().filter(|(_, found)| found.is_none()) {
            *found = (0..fields.len()).find(|field| is_free[*field] && rule(column, *field));
            found.iter().for_each(|field| is_free[*field] = false);
        }
    }
    pairs
}

/// Refuses a schema of something else, which would give rows of `NULL`.
fn expect_any(pairs: &[Option<usize>], fields: &[&str]) -> Result<()> {
    if pairs.is_empty() || pairs.iter().any(Option::is_some) {
        return Ok(());
    }
    Err(bad(
        "the schema has none of the declared fields",
        format!("check the format, or declare some of {}", listed(fields)),
    ))
}

/// Refuses a column that a given schema lacks.
fn expect_all(pairs: &[Option<usize>], columns: &[Column], fields: &[&str]) -> Result<()> {
    let Some(at) = pairs.iter().position(Option::is_none) else { return Ok(()) };
    let error = invalid("the schema has no such field", format!("add it, or use one of {}", listed(fields)));
    Err(crate::errors::in_column(error, &columns[at].name))
}
