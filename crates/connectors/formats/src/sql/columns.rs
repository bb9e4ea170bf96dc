//! Gathers decoded fields in Arrow's layout. Unlike Arrow's builders, it can take back a row that turns out to be bad.

use super::{bad, in_column};
use ::arrow::array::{
    ArrayRef, Int32Array, Int64Array, RecordBatch, RecordBatchOptions, StringArray, StructArray,
    TimestampMillisecondArray,
};
use ::arrow::buffer::{NullBuffer, OffsetBuffer};
use ::arrow::datatypes::{DataType, SchemaRef};
use keystead_connectors::sql::source::Batch;
use keystead_sql_types::data::{Column, SqlType, Value, arrow};
use keystead_stream::Result;
use keystead_stream::engine::Kind;
use std::sync::Arc;

/// The columns of a batch that is being read.
pub struct Columns {
    pub builders: Vec<Builder>,
    kinds: Vec<Kind>,
    schema: SchemaRef,
}

/// One column.
pub struct Builder {
    pub column: Column,
    valid: Vec<bool>,
    data: Data,
}

enum Data {
    Int(Vec<i64>),
    /// Offsets, starting with 0, and UTF-8.
    Text(Vec<i32>, Vec<u8>),
    Row(Vec<Builder>),
    Values(Vec<Value>),
}

impl Columns {
    pub fn new(columns: impl IntoIterator<Item = Column>) -> Columns {
        let builders: Vec<Builder> = columns.into_iter().map(Builder::new).collect();
        let nullable: Vec<Column> = builders.iter().map(|b| Column { nullable: true, ..b.column.clone() }).collect();
        Columns { builders, kinds: Vec::new(), schema: arrow::schema(&nullable) }
    }

    /// The number of complete rows.
    #[inline]
    pub fn rows(&self) -> usize {
        self.kinds.len()
    }

    /// Sets a column of the current row.
    #[inline]
    pub fn set(&mut self, slot: usize, value: Value) {
        self.builders[slot].truncate(self.kinds.len());
        self.builders[slot].push(value);
    }

    /// Completes the current row, with `NULL` where nothing was set.
    #[inline]
    pub fn end_row(&mut self, kind: Kind) -> Result<()> {
        self.end_row_with(kind, |column| !column.nullable)
    }

    /// Completes a row that needs values only in some columns.
    #[inline]
    pub(super) fn end_row_with(&mut self, kind: Kind, is_required: impl Fn(&Column) -> bool) -> Result<()> {
        let row = self.rows();
        self.end_unchecked_row(kind);
        match self.builders.iter().find(|builder| is_required(&builder.column) && !builder.valid[row]) {
            Some(builder) => Err(in_column(bad("there is no value, but the column is NOT NULL"), &builder.column.name)),
            None => Ok(()),
        }
    }

    /// Completes a row that may lack required values: a delete by key.
    #[inline]
    pub fn end_unchecked_row(&mut self, kind: Kind) {
        self.kinds.push(kind);
        self.builders.iter_mut().for_each(|builder| builder.pad(self.kinds.len()));
    }

    /// Completes rows that were set column by column, up to the first that lacks a required value. Returns how many.
    pub(super) fn end_inserts(&mut self, count: usize) -> usize {
        let (first, mut end) = (self.rows(), self.rows() + count);
        for builder in &mut self.builders {
            (builder.len()..end).for_each(|_| builder.push(Value::Null));
            if !builder.column.nullable {
                end = first + builder.valid[first..end].iter().take_while(|is_valid| **is_valid).count();
            }
        }
        self.kinds.resize(end, Kind::Insert);
        self.truncate(end);
        end - first
    }

    /// Whether the last two rows have the same values.
    pub(super) fn ends_in_equal_rows(&self) -> bool {
        self.rows().checked_sub(2).is_some_and(|row| self.builders.iter().all(|builder| builder.equals_next(row)))
    }

    /// Drops everything after the first rows.
    pub fn truncate(&mut self, rows: usize) {
        self.kinds.truncate(rows);
        self.builders.iter_mut().for_each(|builder| builder.truncate(rows));
    }

    /// Takes the rows.
    pub fn finish(&mut self) -> Result<Batch> {
        let options = RecordBatchOptions::new().with_row_count(Some(self.rows()));
        let arrays = self.builders.iter_mut().map(Builder::finish).collect::<Result<_>>()?;
        let has_changes = self.kinds.iter().any(|kind| *kind != Kind::Insert);
        let kinds = if has_changes { self.kinds.clone() } else { Vec::new() };
        self.kinds.clear();
        Ok(Batch { rows: RecordBatch::try_new_with_options(Arc::clone(&self.schema), arrays, &options)?, kinds })
    }
}

impl Builder {
    fn new(column: Column) -> Builder {
        let data = match &column.ty {
            SqlType::Int | SqlType::BigInt | SqlType::Timestamp(1..=3) => Data::Int(Vec::new()),
            SqlType::String => Data::Text(vec![0], Vec::new()),
            SqlType::Row(fields) => Data::Row(fields.iter().cloned().map(Builder::new).collect()),
            _ => Data::Values(Vec::new()),
        };
        Builder { column, valid: Vec::new(), data }
    }

    #[inline]
    pub(super) fn push(&mut self, value: Value) {
        self.valid.push(!value.is_null());
        match (&mut self.data, value) {
            (Data::Int(numbers), value) => numbers.push(value.as_int().unwrap_or(0)),
            (Data::Text(offsets, bytes), value) => {
                if let Value::Text(text) = value {
                    bytes.extend_from_slice(text.as_bytes());
                }
                offsets.push(bytes.len() as i32);
            }
            (Data::Row(fields), value) => {
                if let Value::List(values) = value {
                    fields.iter_mut().zip(values).for_each(|(field, value)| field.push(value));
                }
                fields.iter_mut().for_each(|field| field.pad(self.valid.len()));
            }
            (Data::Values(values), value) => values.push(value),
        }
    }

    #[inline]
    pub(super) fn push_int(&mut self, number: i64) {
        let Data::Int(numbers) = &mut self.data else { return self.push(Value::Int(number)) };
        self.valid.push(true);
        numbers.push(number);
    }

    /// Appends to a `STRING` column.
    #[inline]
    pub(super) fn push_text(&mut self, text: &str) {
        if let Data::Text(offsets, bytes) = &mut self.data {
            self.valid.push(true);
            bytes.extend_from_slice(text.as_bytes());
            offsets.push(bytes.len() as i32);
        }
    }

    /// The fields of a `ROW` column.
    #[inline]
    pub(super) fn fields(&mut self) -> &mut [Builder] {
        if let Data::Row(fields) = &mut self.data { fields } else { &mut [] }
    }

    /// Completes a value of a `ROW` column, with `NULL` in the fields that were not set.
    #[inline]
    pub(super) fn end_fields(&mut self) {
        self.valid.push(true);
        let rows = self.valid.len();
        self.fields().iter_mut().for_each(|field| field.pad(rows));
    }

    #[inline]
    pub(super) fn len(&self) -> usize {
        self.valid.len()
    }

    #[inline]
    fn pad(&mut self, rows: usize) {
        if self.valid.len() < rows {
            self.push(Value::Null);
        }
    }

    pub(super) fn truncate(&mut self, rows: usize) {
        self.valid.truncate(rows);
        match &mut self.data {
            Data::Int(numbers) => numbers.truncate(rows),
            Data::Text(offsets, bytes) => {
                offsets.truncate(rows + 1);
                bytes.truncate(offsets.last().map_or(0, |end| *end as usize));
            }
            Data::Row(fields) => fields.iter_mut().for_each(|field| field.truncate(rows)),
            Data::Values(values) => values.truncate(rows),
        }
    }

    fn equals_next(&self, row: usize) -> bool {
        self.valid[row] == self.valid[row + 1]
            && match &self.data {
                Data::Int(numbers) => numbers[row] == numbers[row + 1],
                Data::Text(offsets, bytes) => {
                    let text = |row: usize| &bytes[offsets[row] as usize..offsets[row + 1] as usize];
                    text(row) == text(row + 1)
                }
                Data::Row(fields) => fields.iter().all(|field| field.equals_next(row)),
                Data::Values(values) => values[row] == values[row + 1],
            }
    }

    fn finish(&mut self) -> Result<ArrayRef> {
        let (rows, ty) = (self.valid.len(), &self.column.ty);
        let nulls = self.valid.contains(&false).then(|| NullBuffer::from(&self.valid[..]));
        self.valid.clear();
        Ok(match &mut self.data {
            Data::Int(numbers) => match ty {
                SqlType::Int => Arc::new(Int32Array::new(numbers.drain(..).map(|n| n as i32).collect(), nulls)),
                SqlType::BigInt => Arc::new(Int64Array::new(renew(numbers).into(), nulls)),
                _ => {
                    let millis = numbers.drain(..).map(|micros| micros.div_euclid(1_000));
                    Arc::new(TimestampMillisecondArray::new(millis.collect(), nulls))
                }
            },
            Data::Text(offsets, bytes) => {
                let ends = OffsetBuffer::new(renew(offsets).into());
                offsets.push(0);
                Arc::new(StringArray::try_new(ends, renew(bytes).into(), nulls)?)
            }
            Data::Row(builders) => {
                let fields = if let DataType::Struct(fields) = ty.to_arrow() { fields } else { Default::default() };
                let arrays = builders.iter_mut().map(Builder::finish).collect::<Result<_>>()?;
                Arc::new(StructArray::try_new_with_length(fields, arrays, nulls, rows)?)
            }
            Data::Values(values) => arrow::to_array(ty, renew(values).iter())?,
        })
    }
}

/// Takes a vector, and leaves an empty one with room for a batch like it.
fn renew<T>(vector: &mut Vec<T>) -> Vec<T> {
    let room = Vec::with_capacity(vector.len() * 9 / 8);
    std::mem::replace(vector, room)
}
