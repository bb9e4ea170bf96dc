//! Lays events out as a CSV table. It works on their JSON text, which keeps the order of fields and every digit.

use keystead_formats::csv::{Dialect, Guard, Quoting, Style};
use serde::de::IgnoredAny;
use serde_json::Result;
use std::collections::HashMap;

/// Every row has a cell for every column, so maps with ever new keys would make a file grow quadratically.
const MAX_COLUMNS: usize = 1_024;
/// A `Decimal` such as `-4.95` is text in JSON, and stays a number in this style.
const STYLE: Style = Style { quoting: Quoting::Portable, guard: Guard::Reversible };

/// One row for each JSON value, under a header with every column that any of them has.
pub(super) fn table(values: &[String]) -> Result<Vec<u8>> {
    let mut columns = Columns::default();
    let rows = values.iter().map(|value| columns.row(value)).collect::<Result<Vec<_>>>()?;
    // An absent struct is a null under the struct's own name, and needs no column beside those of its fields.
    let is_absent_struct = |at: usize| {
        let prefix = format!("{}.", columns.names[at]);
        rows.iter().all(|row| row.get(at).is_none_or(String::is_empty))
            && columns.names.iter().any(|name| name.starts_with(&prefix))
    };
    let kept: Vec<usize> = (0..columns.names.len()).filter(|at| !is_absent_struct(*at)).collect();
    let header = columns.names.iter().map(|name| STYLE.cell(if name.is_empty() { "value" } else { name })).collect();
    let mut table = Vec::new();
    for row in std::iter::once(&header).chain(&rows) {
        let start = table.len();
        let line = kept.iter().map(|at| row.get(*at).map_or("", String::as_str)).collect::<Vec<_>>().join(",");
        table.extend_from_slice(line.as_bytes());
        Dialect::STANDARD.close_record(&mut table, start);
        table.push(b'\n');
    }
    Ok(table)
}

#[derive(Default)]
pub(super) struct Columns {
    names: Vec<String>,
    indexes: HashMap<String, usize>,
}

impl Columns {
    /// The cells of a JSON value. One that does not fit adds no column.
    pub(super) fn row(&mut self, value: &str) -> Result<Vec<String>> {
        let (mut row, known) = (Vec::new(), self.names.len());
        let flattened = if value.starts_with('[') {
            parts(value)?.into_iter().zip(1..).try_for_each(|(item, at)| self.flatten(format!("{at}"), item, &mut row))
        } else {
            self.flatten(String::new(), value, &mut row)
        };
        if flattened.is_err() {
            self.names.truncate(known);
            self.indexes.retain(|_, index| *index < known);
        }
        flattened.map(|()| row)
    }

    fn flatten(&mut self, name: String, json: &str, row: &mut Vec<String>) -> Result<()> {
        let cell = match json.as_bytes().first() {
            Some(b'{') => {
                for member in parts(json)?.as_chunks::<2>().0 {
                    let key: String = serde_json::from_str(member[0])?;
                    self.flatten(if name.is_empty() { key } else { format!("{name}.{key}") }, member[1], row)?;
                }
                return Ok(());
            }
            Some(b'"') => STYLE.cell(&serde_json::from_str::<String>(json)?),
            Some(b'[') => STYLE.cell(json),
            Some(b'n') => String::new(),
            _ => json.to_owned(),
        };
        let index = *self.indexes.entry(name).or_insert_with_key(|name| {
            self.names.push(name.clone());
            self.names.len() - 1
        });
        if index >= MAX_COLUMNS {
            return Err(serde::ser::Error::custom(format!("the events have more than {MAX_COLUMNS} columns")));
        }
        row.resize(row.len().max(index + 1), String::new());
        if !row[index].is_empty() {
            return Err(serde::ser::Error::custom(format!("two fields have the column name {:?}", self.names[index])));
        }
        row[index] = cell;
        Ok(())
    }
}

/// The items of a compact JSON array, or the keys and values of an object in turn.
fn parts(json: &str) -> Result<Vec<&str>> {
    let mut rest = json.get(1..json.len() - 1).unwrap_or_default();
    let mut parts = Vec::new();
    while !rest.is_empty() {
        let mut values = serde_json::Deserializer::from_str(rest).into_iter::<IgnoredAny>();
        values.next().transpose()?;
        let (part, after) = rest.split_at(values.byte_offset());
        parts.push(part);
        rest = after.get(1..).unwrap_or_default();
    }
    Ok(parts)
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::io::BufRead;

    #[test]
    fn columns_are_limited() {
        let values: Vec<String> = (0..=MAX_COLUMNS).map(|key| format!(r#"{{"k{key}":1}}"#)).collect();
        assert_eq!(table(&values[1..]).expect("at the limit").lines().count(), 1 + MAX_COLUMNS);
        assert!(table(&values).expect_err("above it").to_string().contains("more than 1024 columns"));
    }
}
