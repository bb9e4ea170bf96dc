//! The connectors, and what each must provide.

mod blackhole;
pub(crate) mod cdc;
mod datagen;
#[cfg(feature = "elasticsearch")]
mod elasticsearch;
pub mod feed;
pub(super) mod filesystem;
mod http;
#[cfg(feature = "iceberg")]
mod iceberg;
mod jdbc;
#[cfg(feature = "kafka")]
mod kafka;
pub(super) mod keystead;
#[cfg(feature = "kinesis")]
mod kinesis;
mod lookup_cache;
mod mysql;
mod print;
#[cfg(any(test, feature = "test-util"))]
pub(super) mod values;

use super::lookup::Lookup;
use super::options::{printable, suggestion};
use super::sink::Target;
use super::source::Source;
use super::{Capabilities, Table};
use crate::data::SqlType;
use keystead_stream::{Error, Result};

/// The connectors by the name in the option `connector`.
const CONNECTORS: &[(&str, &dyn Connector)] = &[
    ("blackhole", &blackhole::Blackhole),
    ("datagen", &datagen::Datagen),
    #[cfg(feature = "elasticsearch")]
    ("elasticsearch", &elasticsearch::Elasticsearch),
    #[cfg(feature = "elasticsearch")]
    ("elasticsearch-7", &elasticsearch::Elasticsearch),
    #[cfg(feature = "elasticsearch")]
    ("elasticsearch-8", &elasticsearch::Elasticsearch),
    #[cfg(feature = "elasticsearch")]
    ("opensearch", &elasticsearch::Elasticsearch),
    #[cfg(feature = "elasticsearch")]
    ("opensearch-2", &elasticsearch::Elasticsearch),
    ("filesystem", &filesystem::Filesystem),
    ("http", &http::Http),
    ("http-async-sink", &http::Http),
    ("http-sink", &http::Http),
    ("rest-lookup", &http::Http),
    #[cfg(feature = "iceberg")]
    ("iceberg", &iceberg::Iceberg),
    ("jdbc", &jdbc::Jdbc),
    #[cfg(feature = "kafka")]
    ("kafka", &kafka::Kafka),
    #[cfg(feature = "kafka")]
    ("upsert-kafka", &kafka::Kafka),
    ("keystead", &keystead::Keystead),
    #[cfg(feature = "kinesis")]
    ("kinesis", &kinesis::Kinesis),
    ("mysql-cdc", &cdc::mysql::MySqlCdc),
    ("postgres-cdc", &cdc::postgres::PostgresCdc),
    ("print", &print::Print),
    #[cfg(any(test, feature = "test-util"))]
    ("values", &values::Values),
];

/// The connectors that only some builds have, and the Cargo feature of each.
const FEATURES: [(&str, &str); 9] = [
    ("kafka", "kafka"),
    ("upsert-kafka", "kafka"),
    ("elasticsearch", "elasticsearch"),
    ("elasticsearch-7", "elasticsearch"),
    ("elasticsearch-8", "elasticsearch"),
    ("opensearch", "elasticsearch"),
    ("opensearch-2", "elasticsearch"),
    ("iceberg", "iceberg"),
    ("kinesis", "kinesis"),
];

#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Access {
    Read,
    Write,
}

/// A key that a `METADATA` column can name.
pub(super) struct Metadata {
    pub(super) key: &'static str,
    /// The column's type, for messages, and the test for it.
    pub(super) ty: (&'static str, fn(&SqlType) -> bool),
    pub(super) is_writable: bool,
}

/// One kind of table. Only `probe` and what the results do later may use I/O.
pub(super) trait Connector: Sync {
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

    /// Writes rows with the columns of [`Table::written`].
    fn target(&self, table: &Table) -> Result<Target> {
        Err(unable(table, "written"))
    }

    /// Whether the order of changes to different keys matters, as it does under a second unique index.
    fn orders_keys(&self) -> bool {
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
fn names(names: &[&str]) -> Vec<String> {
    names.iter().map(|name| (*name).to_owned()).collect()
}

pub(super) fn find(table: &Table) -> Result<&'static dyn Connector> {
    let name = table.required("connector")?;
    if mysql::is_chosen(table) {
        return Ok(&mysql::MySqlJdbc);
    } else if name == feed::CONNECTOR {
        return Ok(&feed::Feed);
    } else if let Some((_, connector)) = CONNECTORS.iter().find(|(known, _)| *known == name) {
        return Ok(*connector);
    }
    Err(match FEATURES.iter().find(|(known, _)| *known == name) {
        Some((_, feature)) => table
            .invalid(format!("this build does not have the connector '{name}'"))
            .with_remedy(format!("build Keystead with `--features {feature}` and run that build on every peer")),
        None => {
            let known = CONNECTORS.iter().map(|(known, _)| *known).chain(FEATURES.map(|(known, _)| known));
            table.invalid(format!("there is no connector '{}'", printable(name))).with_remedy(suggestion(name, known))
        }
    })
}

pub(super) fn check_metadata(table: &Table, known: Vec<Metadata>) -> Result<()> {
    for (column, (key, _)) in table.columns[table.physical().len()..].iter().zip(&table.metadata) {
        let Some(Metadata { ty: (ty, fits), .. }) = known.iter().find(|known| known.key == key) else {
            return Err(table
                .invalid(format!("the connector '{}' has no metadata '{}'", table.connector(), printable(key)))
                .with_remedy(suggestion(key, known.iter().map(|known| known.key))));
        };
        if !fits(&column.ty) {
            let cause = format!("the metadata '{key}' cannot be read as {}", column.ty);
            return Err(table.invalid(cause).with_remedy(format!("declare the column {:?} as {ty}", column.name)));
        }
    }
    Ok(())
}

/// Refuses to write a table that has read-only metadata in a column that is not virtual.
pub(super) fn check_writable(table: &Table, known: &[Metadata]) -> Result<()> {
    let is_writable = |key: &str| known.iter().any(|known| known.key == key && known.is_writable);
    match table.metadata.iter().find(|(key, is_virtual)| !is_virtual && !is_writable(key)) {
        Some((key, _)) => {
            Err(table.invalid(format!("the metadata '{key}' cannot be written")).with_remedy("declare it as VIRTUAL"))
        }
        None => Ok(()),
    }
}
