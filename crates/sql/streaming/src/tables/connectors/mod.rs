//! The connectors that are the grid itself, and the list in which a table's connector is found.

mod blackhole;
mod datagen;
pub mod feed;
pub(super) mod keystead;
mod print;
#[cfg(any(test, feature = "test-util"))]
pub(super) mod values;

use super::Table;
use keystead_connectors::sql::options::{printable, suggestion};
use keystead_connectors::sql::{Connector, Metadata};
use keystead_stream::Result;

/// The connectors of every grid, by the name in the option `connector`.
const BUILT_IN: &[(&str, &dyn Connector)] = &[
    ("blackhole", &blackhole::Blackhole),
    ("datagen", &datagen::Datagen),
    ("keystead", &keystead::Keystead),
    ("print", &print::Print),
    #[cfg(any(test, feature = "test-util"))]
    ("values", &values::Values),
];

/// The connectors to other systems. The default has none, so that only the built-in ones are found.
#[derive(Clone, Copy, Default)]
pub struct Connectors {
    /// By the name in the option `connector`. Of several with one name, a table has the first that accepts it.
    pub available: &'static [(&'static str, &'static dyn Connector)],
    /// The names that only some builds have, and the Cargo feature of each.
    pub features: &'static [(&'static str, &'static str)],
}

impl Connectors {
    fn all(self) -> impl Iterator<Item = (&'static str, &'static dyn Connector)> {
        BUILT_IN.iter().chain(self.available).copied()
    }

    /// A table's connector.
    pub fn find(self, table: &Table) -> Result<&'static dyn Connector> {
        let name = table.required("connector")?;
        if name == feed::CONNECTOR {
            return Ok(&feed::Feed);
        }
        if let Some((_, connector)) = self.all().find(|(known, connector)| *known == name && connector.accepts(table)) {
            return Ok(connector);
        }
        Err(match self.features.iter().find(|(known, _)| *known == name) {
            Some((_, feature)) => table
                .invalid(format!("this build does not have the connector '{name}'"))
                .with_remedy(format!("build Keystead with `--features {feature}` and run that build on every peer")),
            None => {
                let known = self.all().map(|(known, _)| known).chain(self.features.iter().map(|(known, _)| *known));
                let cause = format!("there is no connector '{}'", printable(name));
                table.invalid(cause).with_remedy(suggestion(name, known))
            }
        })
    }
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
