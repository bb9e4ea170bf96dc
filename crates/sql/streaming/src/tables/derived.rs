//! The columns of a table that declares none, from the schema of its format.

use super::{Connectors, Table};
use crate::data::Column;
use keystead_formats::sql::schemas::{self, Schema, in_table};
use keystead_stream::Result;

/// The columns that a table's options imply; `None` if its format has no schema. Blocks.
pub fn columns(table: &Table, connectors: Connectors) -> Result<Option<Vec<Column>>> {
    if !schemas::names(table).contains(&table.value_format()) {
        return Ok(None);
    }
    if let Some(columns) = connectors.find(table)?.stored_columns(table)? {
        return Ok(Some(columns));
    }
    let mut columns = of_format(table, if table.option("format").is_some() { "" } else { "value." })?;
    if table.choice("value.fields-include", &["ALL", "EXCEPT_KEY"])? == Some("EXCEPT_KEY") {
        let mut keys = of_format(table, "key.")?;
        keys.iter_mut().for_each(|key| key.name.insert_str(0, table.option("key.fields-prefix").unwrap_or_default()));
        keys.retain(|key| columns.iter().all(|column| column.name != key.name));
        // A key's field that is not listed would be looked for in the value.
        let listed = |key: &Column, names: &str| names.split([';', ',']).any(|name| name.trim() == key.name);
        keys.retain(|key| table.option("key.fields").is_none_or(|names| listed(key, names)));
        columns.splice(..0, keys);
    }
    Ok(Some(columns))
}

fn of_format(table: &Table, prefix: &str) -> Result<Vec<Column>> {
    let format = table.option(&format!("{prefix}format")).filter(|name| schemas::names(table).contains(name));
    let Some(name) = format else { return Ok(Vec::new()) };
    Schema::new(table, name, &format!("{prefix}{name}."), &[])?
        .derived_columns()
        .map_err(|error| in_table(table, error))
}
