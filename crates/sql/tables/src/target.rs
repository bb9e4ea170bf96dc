//! A table with what reading and writing its entries takes.

use crate::store::Entry;
use bytes::Bytes;
use keystead_connectors::sql::sink::Encode;
use keystead_index::{Definition, fingerprint};
use keystead_sql_streaming::data::text::{quoted, to_text};
use keystead_sql_streaming::data::{Row, SqlType, Value};
use keystead_sql_streaming::tables::{MapFormat, Table, managed};
use keystead_stream::engine::MAX_KEY_BYTES;
use keystead_stream::{Error, ErrorKind, Result};
use std::sync::Arc;

/// The default limit of a map's value.
const MAX_ROW_BYTES: usize = 512 << 10;

/// A table of the grid, or the map of a materialized view.
pub struct Target {
    /// Its definition.
    pub table: Table,
    /// The format of its map.
    pub format: MapFormat,
    /// The types of its physical columns, twice: a present row may be followed by a proposed one.
    pub types: Vec<SqlType>,
    /// Set if it is append-only.
    pub shards: Option<u32>,
    /// Whether SQL has created the map for it.
    pub(crate) owns_map: bool,
    pub(crate) indexes: Vec<Index>,
    encode: Encode,
}

pub(crate) struct Index {
    pub(crate) name: String,
    pub(crate) fingerprint: u64,
    /// The positions of its columns.
    pub(crate) columns: Vec<usize>,
}

impl Target {
    /// Prepares a table with its indexes. Those that do not fit its columns are not used.
    pub fn new(table: &Table, is_view: bool, indexes: &[Definition]) -> Result<Arc<Self>> {
        let (format, columns) = (MapFormat::new(table)?, table.physical().iter());
        let types = columns.clone().chain(columns).map(|column| column.ty.clone()).collect();
        let (encode, shards) = (format.encoder(table), managed::shards(table)?);
        let owns_map = is_view || table.is_managed;
        let mut target = Target { table: table.clone(), format, types, shards, owns_map, indexes: Vec::new(), encode };
        for index in indexes {
            let names = Vec::from_iter(index.columns.iter().map(|column| column.name.as_str()));
            if target.define_index(&index.name, &names).as_ref() == Ok(index) {
                let columns = names.iter().filter_map(|name| target.position(name)).collect();
                target.indexes.push(Index {
                    name: index.name.clone(),
                    fingerprint: fingerprint(&index.columns),
                    columns,
                });
            }
        }
        Ok(Arc::new(target))
    }

    /// The position of a physical column.
    pub fn position(&self, name: &str) -> Option<usize> {
        self.table.physical().iter().position(|column| column.name == name)
    }

    /// The name of its map.
    pub fn map(&self) -> &str {
        self.format.map()
    }

    /// Refuses a table whose rows have no place to go.
    pub fn check_writable(&self) -> Result<()> {
        let Target { table, .. } = self;
        let (cause, remedy) = match managed::redis_stream(table) {
            Some(key) => (format!("`{}` has the entries of a Redis stream", table.name), format!("XADD to {key}")),
            None if table.primary_key.is_empty() && !table.is_managed => (
                format!("`{}` has no primary key, so it takes only a plain INSERT", table.name),
                "declare a key, or create a table without a connector".to_owned(),
            ),
            None => return Ok(()),
        };
        Err(Error::new(ErrorKind::Invalid, cause).with_remedy(remedy))
    }

    pub(crate) fn row_of(&self, entry: &Entry) -> Result<Row> {
        let mut row = Row::new();
        self.format.read(&entry.key, entry.codec, &entry.value, &mut row).map(|()| row)
    }

    pub(crate) fn key_of(&self, row: &[Value]) -> Result<Bytes> {
        // The two zeros are one key.
        let part = |at: &usize| {
            if let Value::Float(number) = row[*at] { Value::Float(number + 0.0) } else { row[*at].clone() }
        };
        let mut key = Vec::new();
        if !self.table.primary_key.is_empty() {
            self.format.write_key(&Row::from_iter(self.table.primary_key.iter().map(part)), &mut key)?;
        }
        Ok(key.into())
    }

    pub(crate) fn value_of(&self, row: &[Value]) -> Result<Bytes> {
        let mut value = Vec::with_capacity(24 * row.len());
        (self.encode)(row, &mut value)?;
        within("a row", value.len(), MAX_ROW_BYTES).map(|()| value.into())
    }

    /// The key and value of a new row.
    pub(crate) fn entry_of(&self, row: &[Value]) -> Result<(Bytes, Bytes)> {
        row.iter().zip(&self.table.columns).try_for_each(|(value, column)| MapFormat::check_null(value, column))?;
        let (value, key) = (self.value_of(row)?, self.key_of(row)?);
        within("a key", key.len(), MAX_KEY_BYTES).map(|()| (key, value))
    }

    pub(crate) fn shown_key(&self, row: &[Value]) -> String {
        let part = |at: &usize| {
            let column = &self.table.columns[*at];
            format!("{} = {}", column.name, quoted(&to_text(&row[*at], &column.ty)))
        };
        Vec::from_iter(self.table.primary_key.iter().map(part)).join(", ")
    }
}

fn within(what: &str, bytes: usize, limit: usize) -> Result<()> {
    if bytes > limit {
        let error = Error::new(ErrorKind::TooLarge, format!("{what} has {bytes} bytes; the limit is {limit}"));
        return Err(error.with_remedy("shorten its values"));
    }
    Ok(())
}
