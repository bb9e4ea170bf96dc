//! A statement's result as the protocol sends it.

use crate::session::Rows;
use futures::StreamExt;
use keystead_pg::codec::Field;
use keystead_pg::server::wire::{Failure, Result};
use keystead_pg::server::{Running, values};
use keystead_sql_types::data::{Column, SqlType, Value};
use std::borrow::Cow;

/// The first column of a changelog.
const KIND_COLUMN: &str = "__op";

/// An updating result is sent as a changelog.
pub(super) fn fields_of(rows: &Rows, formats: &[i16]) -> Result<Vec<Field>> {
    let kind_column = rows.is_updating.then(|| Column::new(KIND_COLUMN, SqlType::String));
    values::formatted(kind_column.iter().chain(&rows.columns).map(Field::of).collect(), formats)
}

pub(super) fn running(tag: Cow<'static, str>, fields: Vec<Field>, Rows { is_updating, changes, .. }: Rows) -> Running {
    let pages = changes.map(move |page| {
        let rows = page.map_err(Failure::from)?.into_iter().map(|(kind, mut row)| {
            if is_updating {
                row.insert(0, Value::Text(["+I", "-U", "+U", "-D"][kind as usize].to_owned()));
            }
            row
        });
        Ok(rows.collect())
    });
    Running::new(tag, fields, pages.boxed())
}
