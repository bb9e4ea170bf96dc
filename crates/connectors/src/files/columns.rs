//! Binds an event's fields to a CSV file's columns, and settles each column's notation from its first rows.

use super::errors::fatal;
use super::limits::SAMPLE_ROWS;
use crate::csv::record::Record;
use crate::options::{DecimalMark, FileOptions};
use crate::values::names::alike;
use crate::values::{Rules, listed, number, quoted, text, time};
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

/// What the values of a column agree on.
#[derive(Clone, Copy)]
enum Vote<T> {
    None,
    All(T),
    Mixed,
}

impl<T: Copy + PartialEq> Vote<T> {
    fn add(&mut self, value: Option<T>) {
        match (*self, value) {
            (Vote::None, Some(value)) => *self = Vote::All(value),
            (Vote::All(so_far), Some(value)) if so_far != value => *self = Vote::Mixed,
            _ => {}
        }
    }

    fn result(self) -> Option<T> {
        if let Vote::All(value) = self { Some(value) } else { None }
    }
}

/// Completes the rules from the rows in `sample`: one `4,95` or `31/01/2024` settles its column.
pub(super) fn settle(bindings: &mut [Binding], record: &mut Record, sample: (&[u8], bool)) {
    let mut votes = vec![(Vote::None, Vote::None, Vote::None); bindings.len()];
    let mut at = 0;
    for _ in 0..SAMPLE_ROWS {
        if record.next_in(sample, &mut at).is_none() {
            break;
        }
        for (binding, (mark, order, day_numbers)) in bindings.iter().zip(&mut votes) {
            let cell = text::lossy(record.cell(binding.index));
            mark.add(number::mark_shown(&cell));
            order.add(time::order_shown(&cell));
            let whole = cell.split(['.', ',']).next().and_then(|whole| whole.parse::<u32>().ok());
            day_numbers.add((!cell.is_empty()).then(|| whole.is_some_and(|days| time::DAY_NUMBERS.contains(&days))));
        }
    }
    // Where decimal commas are in use, cells are separated by semicolons and `1.234` may be a whole number.
    let has_commas = votes.iter().any(|(mark, ..)| mark.result() == Some(DecimalMark::Comma));
    let doubt_points = record.delimiter() == b';' || (has_commas && record.delimiter() != b',');
    for (Binding { rules, .. }, (mark, order, day_numbers)) in bindings.iter_mut().zip(votes) {
        rules.decimal = rules.decimal.or(mark.result());
        rules.doubt_points = doubt_points || (matches!(mark, Vote::Mixed) && record.delimiter() != b',');
        rules.date_order = rules.date_order.or(order.result());
        rules.day_numbers = day_numbers.result() == Some(true);
    }
}
