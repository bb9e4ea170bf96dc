//! The parts of a definition that `SHOW CREATE TABLE` spells as options, and that a statement can give so.

use keystead_connectors::sql::Table;
use keystead_sql_syntax::{ColumnKind, Name, TableSyntax, refuse};
use keystead_sql_types::data::Details;
use keystead_stream::Result;

const DISTRIBUTION: &str = "distribution";
/// Followed by a column's name. Its value is the most characters that the column takes.
const LENGTH: &str = "length.";
/// Followed by a column's name. Its value is the mask of its instants, or `true` for a `TIMESTAMP_LTZ`.
const ZONED: &str = "zoned.";

/// The options that spell what the columns' types do not show.
pub(super) fn options(table: &Table) -> Vec<(String, String)> {
    let mut options = Vec::from_iter(table.distribution.clone().map(|text| (DISTRIBUTION.to_owned(), text)));
    for column in &table.columns {
        if let Some(length) = column.details.max_length {
            options.push((format!("{LENGTH}{}", column.name), length.to_string()));
        }
        if column.ty.is_nested() && !column.details.instants.is_empty() {
            options.push((format!("{ZONED}{}", column.name), column.details.instants.clone()));
        }
    }
    options
}

/// Moves such options to the parts that they stand for. The others are the connector's.
pub(crate) fn absorb(table: &mut TableSyntax) -> Result<()> {
    for (key, value) in std::mem::take(&mut table.options) {
        if !set(table, &key, &value)? {
            table.options.push((key, value));
        }
    }
    Ok(())
}

/// Returns whether the option is one of these.
fn set(table: &mut TableSyntax, key: &Name, value: &str) -> Result<bool> {
    let bad =
        |remedy: &str| refuse(format!("the option '{}' has an invalid value", key.text), remedy).at(key.location());
    if key.text == DISTRIBUTION {
        table.distribution = Some(value.to_owned());
    } else if let Some(details) = details_of(table, &key.text, ZONED) {
        details.instants = match value {
            "true" => "1".to_owned(),
            "false" => String::new(),
            mask if mask.bytes().all(|digit| matches!(digit, b'0' | b'1')) => Details::with_instants(mask).instants,
            _ => return Err(bad("write a 1 for each instant within the type, and a 0 for each local time")),
        };
    } else if table.is_managed
        && let Some(details) = details_of(table, &key.text, LENGTH)
    {
        details.max_length = Some(value.trim().parse().map_err(|_| bad("it must be a whole number"))?);
    } else {
        return Ok(false);
    }
    Ok(true)
}

/// Removes the part that an option stands for, if there is one.
pub(super) fn reset(table: &mut TableSyntax, key: &str) {
    if key == DISTRIBUTION {
        table.distribution = None;
    } else if let Some(details) = details_of(table, key, ZONED) {
        details.instants.clear();
    } else if let Some(details) = details_of(table, key, LENGTH) {
        details.max_length = None;
    }
}

/// The details of the column whose name follows the prefix.
fn details_of<'a>(table: &'a mut TableSyntax, key: &str, prefix: &str) -> Option<&'a mut Details> {
    let name = key.strip_prefix(prefix)?;
    match &mut table.columns.iter_mut().find(|(column, _)| column.text == name)?.1 {
        ColumnKind::Physical { details, .. } | ColumnKind::Metadata { details, .. } => Some(details),
        ColumnKind::Computed(_) => None,
    }
}
