//! The JSON in which rows and keys pass to and from a database.

use super::json::Style;
use super::json_writer;
use keystead_connectors::sql::Table;
use keystead_connectors::sql::sink::Encode;
use keystead_sql_types::data::SqlType;

pub fn style() -> Style {
    Style { hex: true, ..Style::default() }
}

/// Writes a JSON array of values, given as pairs of their index in the row and their column in the table.
pub fn key_encoder(table: &Table, key: impl Iterator<Item = (usize, usize)>) -> Encode {
    let key: Vec<(usize, SqlType)> = key.map(|(at, column)| (at, table.columns[column].ty.clone())).collect();
    Box::new(move |row, out| json_writer::write_array(out, key.iter().map(|(at, ty)| (&row[*at], ty)), style()))
}
