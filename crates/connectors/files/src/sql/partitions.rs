//! Directories such as `day=2024-01-31` that hold the values of a table's partition columns, as in Hive and Flink.

use keystead_connectors::sql::Table;
use keystead_formats::sql::scalar;
use keystead_sql_types::data::{Column, SqlType, Value};
use keystead_stream::{Error, Result};
use percent_encoding::{percent_decode, percent_encode_byte};
use std::path::{Path, PathBuf};

/// The longest name of a directory on common file systems.
const NAME_BYTES: usize = 255;
/// The name for `NULL` in Hive, Spark, Arrow and Polars.
const HIVE_NULL: &[u8] = b"__HIVE_DEFAULT_PARTITION__";

#[derive(Clone)]
pub(super) struct Partitions {
    /// The columns with their indexes, outermost directory first.
    columns: Vec<(usize, Column)>,
    /// Stands for `NULL` and for empty text.
    default_name: String,
}

impl Partitions {
    pub(super) fn new(table: &Table) -> Result<Partitions> {
        let keys = table.column_list("partition.keys")?;
        let columns: Vec<(usize, Column)> = keys.into_iter().map(|at| (at, table.columns[at].clone())).collect();
        for (_, Column { name, ty, .. }) in &columns {
            if name.starts_with(['.', '_']) || ty.is_nested() {
                return Err(table
                    .invalid(format!("the column {name:?} cannot name directories"))
                    .with_remedy("partition by a scalar column whose name does not start with `.` or `_`"));
            }
        }
        if !columns.is_empty() && columns.len() >= table.physical().len() {
            return Err(table.invalid("every column is a partition column, so the files would be empty"));
        }
        let default_name = table.option("partition.default-name").unwrap_or("__DEFAULT_PARTITION__").to_owned();
        Ok(Partitions { columns, default_name })
    }

    pub(super) fn has(&self, column: usize) -> bool {
        self.columns.iter().any(|(at, _)| *at == column)
    }

    /// The path or glob of the table's files.
    pub(super) fn pattern(&self, root: &Path) -> PathBuf {
        let mut pattern = root.to_owned();
        for (_, column) in &self.columns {
            let mut name = Vec::new();
            escape(&mut name, column.name.as_bytes());
            pattern.push(format!("{}=*", String::from_utf8_lossy(&name)));
        }
        pattern.extend((!self.columns.is_empty()).then_some("*"));
        pattern
    }

    /// The value of a partition column for a file that matches the pattern.
    pub(super) fn value(&self, file: &Path, column: usize) -> Result<Value> {
        let mut directories = self.columns.iter().rev().zip(file.iter().rev().skip(1));
        let Some(((_, column), name)) = directories.find(|((at, _), _)| *at == column) else { return Ok(Value::Null) };
        match unescape(name.to_string_lossy().split_once('=').unwrap_or_default().1.as_bytes()) {
            text if text == self.default_name.as_bytes() || text == HIVE_NULL => Ok(Value::Null),
            // As older versions of DuckDB write it.
            text if text == b"NULL" && column.ty != SqlType::String => Ok(Value::Null),
            text => scalar::parse(&text, &column.ty),
        }
    }

    /// Appends the directories of a row, each followed by `/`.
    pub(super) fn write(&self, out: &mut Vec<u8>, row: &[Value]) -> Result<()> {
        for (at, column) in &self.columns {
            let (start, mut text) = (out.len(), Vec::new());
            if !row[*at].is_null() {
                scalar::write(&mut text, &row[*at], &column.ty)?;
            }
            escape(out, column.name.as_bytes());
            out.push(b'=');
            escape(out, if text.is_empty() { self.default_name.as_bytes() } else { &text });
            // Some readers skip names that end like a temporary file's.
            let lower = out[start..].to_ascii_lowercase();
            if let Some(dot) = lower.iter().rposition(|byte| *byte == b'.')
                && lower.get(dot + 1).is_some_and(u8::is_ascii_alphabetic)
            {
                out.splice(start + dot..=start + dot, *b"%2E");
            }
            if out.len() - start > NAME_BYTES {
                return Err(Error::failed(format!("a value of {:?} is too long to name a directory", column.name)));
            }
            out.push(b'/');
        }
        Ok(())
    }
}

fn escape(out: &mut Vec<u8>, text: &[u8]) {
    for byte in text {
        if byte.is_ascii_control() || b"\"#%'*/:=?\\{}[]^~".contains(byte) {
            out.extend_from_slice(percent_encode_byte(*byte).as_bytes());
        } else {
            out.push(*byte);
        }
    }
}

/// The columns and values that directories name, outermost first.
pub(super) fn named_values(directories: &str) -> Vec<(String, String)> {
    let text = |escaped: &str| String::from_utf8_lossy(&unescape(escaped.as_bytes())).into_owned();
    directories
        .split('/')
        .filter_map(|name| name.split_once('='))
        .map(|(column, value)| (text(column), text(value)))
        .collect()
}

/// A `%` that starts no escape is text, as other programs may have written it.
fn unescape(text: &[u8]) -> Vec<u8> {
    percent_decode(text).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_reserved_characters_are_escaped_and_only_escapes_are_decoded() {
        let mut name = Vec::new();
        escape(&mut name, "é a/%\n".as_bytes());
        assert_eq!(name, "é a%2F%25%0A".as_bytes());
        assert_eq!(unescape(&name), "é a/%\n".as_bytes());
        assert_eq!(unescape(b"10%+5%"), b"10%+5%");
    }
}
