//! Rows as the lines of a table, of CSV and of JSON.

use crate::cli::commands::transfer::csv_cell;
use crate::cli::render::{escape, output};
use crate::client::{SqlColumn, SqlRow};
use crate::error::Result;
use serde_json::value::RawValue;

/// The first column of a changelog.
const KIND_COLUMN: &str = "__op";

/// Renders the rows of one result.
pub(super) struct Layout {
    pub(super) columns: Vec<SqlColumn>,
    /// Whether each row says what it does to the result.
    pub(super) is_changelog: bool,
}

fn sign(row: &SqlRow) -> &'static str {
    ["+I", "-U", "+U", "-D"][row.kind() as usize]
}

/// A value as text; `None` for `NULL`.
fn text(value: &RawValue) -> Option<String> {
    serde_json::from_str(value.get()).unwrap_or_else(|_| Some(value.get().to_owned()))
}

fn is_numeric(column: &SqlColumn) -> bool {
    ["TINYINT", "SMALLINT", "INT", "BIGINT", "FLOAT", "DOUBLE", "DECIMAL"]
        .contains(&column.ty.split('(').next().unwrap_or_default())
}

impl Layout {
    fn names(&self) -> Vec<&str> {
        self.is_changelog
            .then_some(KIND_COLUMN)
            .into_iter()
            .chain(self.columns.iter().map(|column| &*column.name))
            .collect()
    }

    pub(super) fn json_line(&self, row: &SqlRow) -> Result<String> {
        let mut object = row.object()?;
        if self.is_changelog {
            object.insert_str(1, &format!("\"{KIND_COLUMN}\":\"{}\",", sign(row)));
        }
        Ok(escape::json(&object))
    }

    pub(super) fn csv_header(&self) -> String {
        self.names().into_iter().map(csv_cell).collect::<Vec<_>>().join(",")
    }

    /// Numbers are bare and `NULL` is empty. Text is quoted, and guarded if a spreadsheet would evaluate it.
    pub(super) fn csv_line(&self, row: &SqlRow) -> Result<String> {
        let cell = |(value, column): (&RawValue, &SqlColumn)| match text(value) {
            Some(text) if is_numeric(column) && text.parse().is_ok_and(f64::is_finite) => text,
            Some(text) => csv_cell(&text),
            None => String::new(),
        };
        let sign = self.is_changelog.then(|| format!("\"{}\"", sign(row)));
        Ok(sign.into_iter().chain(row.values()?.into_iter().zip(&self.columns).map(cell)).collect::<Vec<_>>().join(","))
    }

    /// An aligned table with its header.
    pub(super) fn table(&self, rows: &[&SqlRow]) -> Result<String> {
        let cells = |row: &&SqlRow| {
            let values = row.values()?.into_iter().map(|value| text(value).unwrap_or_else(|| "NULL".to_owned()));
            Ok(self.is_changelog.then(|| sign(row).to_owned()).into_iter().chain(values).collect())
        };
        let rows: Vec<Vec<String>> = rows.iter().map(cells).collect::<Result<_>>()?;
        let names: Vec<String> = self.names().into_iter().map(escape::text).collect();
        let head: Vec<&str> = names.iter().map(String::as_str).collect();
        let own = head.iter().skip(usize::from(self.is_changelog)).zip(&self.columns);
        let right: Vec<&str> = own.filter(|(_, column)| is_numeric(column)).map(|(name, _)| *name).collect();
        let mut table = Vec::new();
        output::table(&mut table, &head, &right, &rows)?;
        Ok(String::from_utf8_lossy(&table).into_owned())
    }
}

/// A result of one string in each row, such as a plan, as plain lines.
pub(super) fn document(rows: &[&SqlRow]) -> Result<String> {
    let line = |row: &&SqlRow| {
        Ok(escape::lines(row.values()?.into_iter().filter_map(text).collect::<String>().as_bytes()) + "\n")
    };
    rows.iter().map(line).collect()
}
