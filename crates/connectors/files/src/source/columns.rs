//! Binds an event's fields to a CSV file's columns.

use super::errors::fatal;
use crate::options::FileOptions;
use keystead_connectors::errors::{listed, quoted};
use keystead_formats::values::Rules;
use keystead_formats::values::names::alike;
use keystead_stream::{Error, Result};

/// A field and the column that it is read from.
pub(super) struct Binding {
    pub(super) field: String,
    pub(super) index: usize,
    pub(super) rules: Rules,
    pub(super) skip_if_empty: bool,
}

/// The name under which a field is looked for.
pub(super) fn column_of<'a>(field: &'a str, options: &'a FileOptions) -> &'a str {
    options.columns.get(field).map_or(field, String::as_str)
}

pub(super) fn missing_column(column: &str, names: &[String]) -> Error {
    let present = listed(names.iter().filter(|name| !name.is_empty()));
    fatal(
        format!("there is no column {}; the columns are {present}", quoted(column)),
        "rename the column in the file, or choose another with the option `columns`",
    )
}

/// Binds the fields of a struct, or every named column if the event type has no `fields`.
pub(super) fn bind(fields: &[&str], names: &[String], options: &FileOptions, rules: &Rules) -> Result<Vec<Binding>> {
    let mut bound: Vec<(&str, usize)> = Vec::new();
    for (field, column) in &options.columns {
        bound.push((field, find(column, names, &[])?.ok_or_else(|| missing_column(column, names))?));
    }
    let is_free = |field: &&str| !options.columns.contains_key(*field) && options.row_number.as_deref() != Some(field);
    if fields.is_empty() {
        let all = names.iter().map(String::as_str).zip(0..);
        bound.extend(all.filter(|(name, _)| !name.is_empty() && is_free(name)));
    }
    // A column goes to one field only, exact names first, because a field's aliases are among the fields.
    let (exact, loose): (Vec<&str>, Vec<&str>) =
        fields.iter().copied().filter(is_free).partition(|field| names.iter().any(|name| name == field));
    let mut taken = Vec::new();
    for field in exact.into_iter().chain(loose) {
        let is_alias = !names.iter().any(|name| name == field) && bound.iter().any(|(other, _)| alike(other, field));
        if !is_alias && let Some(index) = find(field, names, &taken)? {
            taken.push(index);
            bound.push((field, index));
        }
    }
    if let Some(field) = options.skip_if_empty.iter().find(|field| bound.iter().all(|(bound, _)| bound != field)) {
        return Err(missing_column(field, names));
    }
    if bound.is_empty() {
        return Err(missing_column(fields.iter().copied().find(is_free).unwrap_or_default(), names));
    }
    let binding = |(field, index): (&str, usize)| {
        let skip_if_empty = options.skip_if_empty.iter().any(|name| name == field);
        Binding { field: field.to_owned(), index, rules: rules.clone(), skip_if_empty }
    };
    Ok(bound.into_iter().map(binding).collect())
}

fn find(column: &str, names: &[String], taken: &[usize]) -> Result<Option<usize>> {
    if let Some(index) = names.iter().position(|name| name == column) {
        return Ok(Some(index));
    }
    let similar: Vec<usize> = (0..names.len()).filter(|at| alike(&names[*at], column) && !taken.contains(at)).collect();
    if similar.len() > 1 {
        let candidates = listed(similar.iter().map(|at| &names[*at]));
        let cause = format!("the column {} is ambiguous: it may be {candidates}", quoted(column));
        return Err(fatal(cause, "give its exact name with the option `columns`"));
    }
    Ok(similar.first().copied())
}
