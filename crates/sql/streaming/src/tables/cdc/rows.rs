//! Converts captured changes to the rows that a scan sends to its [`Normalize`](crate::tables::changelog::direct).

use crate::data::{Column, Row, SqlType, Value};
use crate::plan::Scan;
use crate::tables::changelog::address::Address;
use crate::tables::changelog::direct::Layout;
use keystead_cdc::sql::cells::value;
use keystead_cdc::sql::{COMMIT_TIME, capture};
use keystead_cdc::text;
use keystead_connectors::change::{Cell, Notation, Operation, RowChange};
use keystead_formats::sql::{bad, in_column, located, scalar};
use keystead_stream::engine::Output;
use keystead_stream::{Result, Timestamp};

#[derive(Clone)]
enum Origin {
    Cell(usize),
    Constant(Value),
    CommitTime,
}

#[derive(Clone)]
pub(crate) struct Decoder {
    pub(crate) location: String,
    columns: Vec<(Column, Origin)>,
    layout: Layout,
    /// The columns that the event time is computed from, before missing values are filled in.
    timing: Vec<usize>,
    address: Address,
    /// A row whose memory is used again.
    pub(crate) spare: Row,
}

impl Decoder {
    pub(crate) fn new(scan: &Scan) -> Result<Decoder> {
        let (table, capture, mut cells) = (&scan.table, capture(&scan.table, &[])?, 0..);
        let name = |name: &str| Origin::Constant(Value::Text(name.to_owned()));
        let mut origin = |at: usize| match table.metadata_key(at) {
            None => Origin::Cell(cells.next().unwrap_or_default()),
            Some("database_name") => name(table.option("database-name").unwrap_or_default()),
            Some("schema_name") => name(&capture.schema),
            Some("table_name") => name(&capture.table),
            Some(COMMIT_TIME) => Origin::CommitTime,
            Some(_) => Origin::Constant(Value::Null),
        };
        let columns = scan.read.iter().map(|at| (table.columns[*at].clone(), origin(*at))).collect();
        let timing = scan.watermark.iter().flat_map(|(time, _)| scan.projection[*time].columns()).collect();
        let (location, layout) = (format!("table {}", capture.name()), Layout::of(scan)?);
        Ok(Decoder { location, columns, layout, timing, address: Address::default(), spare: Row::new() })
    }

    /// The rows to delete, and the one to add or replace. A row that does not fit follows the error policy.
    pub(crate) fn decode(&mut self, change: &RowChange, out: &mut Output) -> Result<(Vec<Row>, Option<Row>)> {
        let mut row = |decoder: &mut Self, cells: &[Cell], is_old| match decoder.row(change, cells, is_old) {
            Ok(row) => Ok(Some(row)),
            Err(error) => {
                out.reject(located(error, &decoder.location), &text::json(&change.columns, cells)).map(|()| None)
            }
        };
        let (old, new) = match &change.operation {
            Operation::Truncate => return Ok((self.layout.truncation(), None)),
            Operation::Insert(new) => (None, row(self, new, false)?),
            Operation::Delete(old) => (row(self, old, true)?, None),
            Operation::Update(old, new) if self.has_same_identity(old, new) => match self.layout.has_key {
                true => match row(self, new, false)? {
                    // A later update must not take its unchanged values from the outdated row.
                    None => (self.row(change, old, true).ok(), None),
                    new => (None, new),
                },
                false => (None, None),
            },
            Operation::Update(old, new) => (row(self, old, true)?, row(self, new, false)?),
        };
        Ok((Vec::from_iter(old), new))
    }

    fn has_same_identity(&self, old: &[Cell], new: &[Cell]) -> bool {
        self.layout.identity.iter().all(|at| matches!(self.columns[*at].1, Origin::Cell(at) if old[at] == new[at]))
    }

    fn value(&self, at: usize, cell: &Cell, source: &keystead_connectors::change::Column) -> Result<Option<Value>> {
        let (column, is_key) = (&self.columns[at].0, self.layout.has_key && self.layout.identity.contains(&at));
        match cell {
            Cell::Missing if self.timing.contains(&at) => {
                let cause = "the update leaves out an unchanged value that the event time needs";
                Err(bad(cause).with_remedy("set the table's REPLICA IDENTITY to FULL"))
            }
            Cell::Text(text) if is_key && loses_digits(text, &column.ty) => {
                let cause = format!("the key has more digits than {}, so two rows could get the same", column.ty);
                Err(bad(cause).with_remedy("declare the column with the precision that it has in the database"))
            }
            _ => value(cell, source, column),
        }
    }

    fn row(&mut self, change: &RowChange, cells: &[Cell], is_old: bool) -> Result<Row> {
        let (mut row, mut missing) = (std::mem::take(&mut self.spare), Vec::new());
        row.resize(self.columns.len(), Value::Null);
        for (at, ((column, origin), value)) in self.columns.iter().zip(&mut row).enumerate() {
            match origin {
                Origin::Constant(constant) => value.set(constant),
                Origin::CommitTime => *value = Value::timestamp(change.committed.unwrap_or(Timestamp(0))),
                Origin::Cell(cell) if read_in_place(&cells[*cell], &change.columns[*cell], &column.ty, value) => {}
                Origin::Cell(cell) => {
                    let read = match self.value(at, &cells[*cell], &change.columns[*cell]) {
                        // A delete needs only its key.
                        Err(_) if is_old && !self.layout.identity.contains(&at) => None,
                        read => read.map_err(|error| in_column(error, &column.name))?,
                    };
                    missing.extend(read.is_none().then_some(at));
                    *value = read.unwrap_or_default();
                }
            }
        }
        self.layout.complete(&mut row, &missing, &mut self.address);
        Ok(row)
    }
}

/// Reads the most common values without an allocation. `false` leaves the cell to [`value`].
#[inline]
fn read_in_place(cell: &Cell, source: &keystead_connectors::change::Column, ty: &SqlType, value: &mut Value) -> bool {
    let Cell::Text(text) = cell else { return false };
    match (source.notation, ty, value) {
        (Notation::Number, SqlType::BigInt | SqlType::Int, Value::Int(number)) if !source.is_array => {
            let fits = |read: &i64| matches!(ty, SqlType::BigInt) || i32::try_from(*read).is_ok();
            scalar::integer(text).filter(fits).map(|read| *number = read).is_some()
        }
        (Notation::Other | Notation::Json, SqlType::String, Value::Text(buffer)) => {
            str::from_utf8(text).map(|text| text.clone_into(buffer)).is_ok()
        }
        _ => false,
    }
}

fn loses_digits(text: &[u8], ty: &SqlType) -> bool {
    let kept = match ty {
        SqlType::Timestamp(digits) => usize::from(*digits),
        SqlType::Decimal(_, scale) => *scale as usize,
        SqlType::Date => return text.len() > "2024-01-31".len(),
        _ => return false,
    };
    let fraction = text.iter().skip_while(|byte| **byte != b'.').skip(1).take_while(|byte| byte.is_ascii_digit());
    fraction.skip(kept).any(|digit| *digit != b'0')
}
