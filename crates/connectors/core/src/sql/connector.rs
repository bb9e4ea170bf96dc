//! What a connector must provide to serve a table.

use super::Table;
use super::lookup::Lookup;
use super::sink::Target;
use super::source::Source;
use crate::change::ChangeLog;
use keystead_sql_types::data::{Column, SqlType};
use keystead_stream::{Error, Result};

/// What a table's connector can do, given its options.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Capabilities {
    /// Whether a streaming query can read it.
    pub scan: bool,
    /// Whether a lookup join can read it.
    pub lookup: bool,
    /// Whether it can be written.
    pub insert: bool,
    /// Whether a scan ends.
    pub bounded: bool,
    /// Whether a scan has retractions.
    pub updating: bool,
    /// Whether a scan gives upserts and deletes by primary key, which a `Normalize` must turn into retractions.
    pub upserts: bool,
    /// Whether what is written may have retractions.
    pub accepts_updates: bool,
}

#[derive(Clone, Copy, PartialEq, Eq)]
pub enum Access {
    Read,
    Write,
}

/// A key that a `METADATA` column can name.
pub struct Metadata {
    pub key: &'static str,
    /// The column's type, for messages, and the test for it.
    pub ty: (&'static str, fn(&SqlType) -> bool),
    pub is_writable: bool,
}

/// One kind of table. Only the methods that block, and what the results do later, may use I/O.
pub trait Connector: Sync {
    /// Whether it serves this table, of several connectors with one name.
    fn accepts(&self, _table: &Table) -> bool {
        true
    }

    /// The names of its options. A name that ends in `*` stands for all with that start.
    fn options(&self, table: &Table) -> Result<Vec<String>>;

    /// Checks the values of the options, and says what the table can do.
    fn capabilities(&self, table: &Table) -> Result<Capabilities>;

    fn metadata(&self) -> Vec<Metadata> {
        Vec::new()
    }

    /// Reads these columns.
    fn source(&self, table: &Table, _read: &[usize]) -> Result<Source> {
        Err(unable(table, "read by a streaming query"))
    }

    /// The log from which a table is captured, in place of a [`source`](Connector::source).
    fn change_log(&self, table: &Table) -> Result<Box<dyn ChangeLog>> {
        Err(unable(table, "captured"))
    }

    /// The columns in the schema that is stored with the table's data, if one is. Blocks.
    fn stored_columns(&self, _table: &Table) -> Result<Option<Vec<Column>>> {
        Ok(None)
    }

    /// Writes rows with the columns of [`Table::written`].
    fn target(&self, table: &Table) -> Result<Target> {
        Err(unable(table, "written"))
    }

    /// Whether the order of changes to different keys matters, as it does under a second unique index.
    fn orders_keys(&self) -> bool {
        false
    }

    /// Whether an insert keeps files open, whose rows stay hidden until it closes them.
    fn rolls_files(&self, _table: &Table) -> bool {
        false
    }

    /// Whether an insert needs the watermark to know when to commit.
    fn commits_by_watermark(&self, _table: &Table) -> bool {
        false
    }

    /// Looks rows up by pairs of an input's column and the table's.
    fn lookup(&self, table: &Table, _keys: &[(usize, usize)]) -> Result<Lookup> {
        Err(unable(table, "used in a lookup join"))
    }

    /// Contacts the other side. Blocks.
    fn probe(&self, _table: &Table, _access: Access) -> Result<()> {
        Ok(())
    }
}

fn unable(table: &Table, what: &str) -> Error {
    table.invalid(format!("a table with the connector '{}' cannot be {what}", table.connector()))
}

/// Option names as [`Connector::options`] returns them.
pub fn names(names: &[&str]) -> Vec<String> {
    names.iter().map(|name| (*name).to_owned()).collect()
}
