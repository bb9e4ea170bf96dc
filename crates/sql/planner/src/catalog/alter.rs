//! Applies `ALTER TABLE` to a table's definition, which is then checked like a new one.

use super::{Catalog, Entry, spelled};
use keystead_connectors::sql::options::option_of;
use keystead_sql_streaming::tables::{Connectors, managed};
use keystead_sql_syntax::{
    Change, ColumnKind, Create, Definition, MAX_COLUMNS, Name, Place, TableSyntax, invalid, refuse, unknown,
};
use keystead_sql_types::functions::Functions;
use keystead_stream::Result;

pub fn altered(
    name: &Name,
    changes: &[Change],
    catalog: &Catalog,
    functions: &Functions,
    connectors: Connectors,
) -> Result<Entry> {
    let (is_managed, is_map) = match catalog.find(name)? {
        Entry::Table(it) => (it.table.is_managed, managed::is_map(&it.table)),
        _ => (false, false),
    };
    let mut table = crate::inherit(
        &TableSyntax { like: Some(Box::new((name.clone(), Vec::new()))), ..TableSyntax::default() },
        catalog,
    )?;
    let defined =
        changes.iter().try_for_each(|change| apply(name, &mut table, change.clone(), is_managed, is_map)).and_then(
            |()| crate::define(&Create::replacing(name, Definition::Table(table)), catalog, functions, connectors),
        );
    // The positions in stored expressions are not those of this statement.
    defined.map_err(|error| error.at(name.location()))
}

fn position(table: &TableSyntax, column: &Name) -> Result<usize> {
    let names = || table.columns.iter().map(|(name, _)| name.text.as_str());
    names().position(|name| name == column.text).ok_or_else(|| unknown("column", &column.text, names()))
}

fn check_presence(what: &str, is_present: bool, is_new: bool) -> Result<()> {
    match (is_present, is_new) {
        (true, true) => Err(refuse(format!("the table already has a {what}"), "use MODIFY")),
        (false, false) => Err(refuse(format!("the table has no {what}"), "ADD defines one")),
        _ => Ok(()),
    }
}

/// Removes a column, and returns where it was.
fn remove(table: &mut TableSyntax, column: &Name) -> Result<usize> {
    let at = position(table, column)?;
    table.columns.remove(at);
    Ok(at)
}

/// Refuses a name other than the key's. A key without one has the names that Flink and Postgres would give it.
fn check_key_name(name: &Name, table: &TableSyntax, given: &Name) -> Result<()> {
    let columns = Vec::from_iter(table.primary_key.iter().map(|column| column.text.as_str()));
    let own = name.text.rsplit('.').next().unwrap_or_default();
    let names = match &table.key_name {
        Some(key) => vec![key.text.clone()],
        None => vec![format!("PK_{}", columns.join("_")), format!("{own}_pkey")],
    };
    if names.contains(&given.text) {
        return Ok(());
    }
    let remedy = format!("the primary key is `{}`; name it, or use DROP PRIMARY KEY", names[0]);
    Err(refuse(format!("there is no constraint `{}`", given.text), remedy))
}

fn apply(name: &Name, table: &mut TableSyntax, change: Change, is_managed: bool, is_map: bool) -> Result<()> {
    let is_stored = |column: &Name| {
        position(table, column).is_ok_and(|at| matches!(table.columns[at].1, ColumnKind::Physical { .. }))
    };
    match change {
        Change::DropColumn(ref column, true) if position(table, column).is_err() => {}
        // Rows keep their values by name, so a later change could bring them back in another column.
        Change::DropColumn(ref column, _) | Change::RenameColumn(ref column, _) if is_managed && is_stored(column) => {
            let cause = "a stored column cannot be changed in a table of the grid";
            return Err(refuse(cause, "create a new table, and copy the rows"));
        }
        Change::RenameColumn(ref column, _) if is_map && is_stored(column) => {
            let cause = format!("the map's entries would keep the name `{}`", column.text);
            return Err(refuse(cause, "ADD a computed column with the new name, or declare the table again"));
        }
        Change::Put { element, if_not_exists: true, .. }
            if element.columns.iter().any(|(name, _)| position(table, name).is_ok()) => {}
        Change::Put { mut element, place, is_new, .. } => {
            if is_managed {
                element.type_as_postgres();
            }
            put(table, *element, place.as_ref(), is_new)?;
        }
        Change::DropColumn(column, _) => drop(remove(table, &column)?),
        Change::DropKey(given) => {
            check_presence("primary key", !table.primary_key.is_empty(), false)?;
            if let Some(given) = given {
                check_key_name(name, table, &given)?;
            }
            (table.primary_key, table.key_name) = (Vec::new(), None);
        }
        Change::DropWatermark => check_presence("watermark", table.watermark.take().is_some(), false)?,
        Change::RenameColumn(old, new) => {
            position(table, &old)?;
            let names = table.columns.iter_mut().map(|(name, _)| name).chain(&mut table.primary_key);
            names.filter(|name| name.text == old.text).for_each(|name| name.clone_from(&new));
        }
        Change::Set(key, value) => {
            table.options.retain(|(old, _)| option_of(&old.text) != option_of(&key.text));
            table.options.push((key, value));
            spelled::absorb(table)?;
        }
        Change::Reset(key) => {
            spelled::reset(table, &key);
            table.options.retain(|(old, _)| option_of(&old.text) != key);
        }
        Change::Distribution(text) => table.distribution = text,
    }
    Ok(())
}

fn put(table: &mut TableSyntax, element: TableSyntax, place: Option<&Place>, is_new: bool) -> Result<()> {
    if !element.primary_key.is_empty() {
        check_presence("primary key", !table.primary_key.is_empty(), is_new)?;
        (table.primary_key, table.key_name) = (element.primary_key, element.key_name);
    }
    if let Some(watermark) = element.watermark {
        check_presence("watermark", table.watermark.replace(watermark).is_some(), is_new)?;
    }
    for (name, kind) in element.columns {
        let usual = if is_new { table.columns.len() } else { remove(table, &name)? };
        check_presence(&format!("column `{}`", name.text), position(table, &name).is_ok(), true)?;
        if table.columns.len() >= MAX_COLUMNS {
            return Err(invalid(format!("a table has at most {MAX_COLUMNS} columns")));
        }
        let at = match place {
            Some(Place::First) => 0,
            Some(Place::After(other)) => position(table, other)? + 1,
            None => usual,
        };
        table.columns.insert(at, (name, kind));
    }
    Ok(())
}
