//! Reads single values from an Arrow array, whose type is looked at only once.

use super::calendar::{MILLISECOND, SECOND};
use super::{SqlType, Value, codec};
use arrow::array::{Array, ArrayRef, AsArray, BinaryArray, StringArray};
use arrow::buffer::{BooleanBuffer, NullBuffer, OffsetBuffer, ScalarBuffer};
use arrow::compute::{CastOptions, cast_with_options};
use arrow::datatypes::*;
use keystead_stream::{Error, Result};

/// The values of one array.
pub struct Cells {
    nulls: Option<NullBuffer>,
    data: Data,
}

enum Data {
    Null,
    Bool(BooleanBuffer),
    Int32(ScalarBuffer<i32>),
    /// The numbers and the factor that converts their unit.
    Int64(ScalarBuffer<i64>, i64),
    Float(ScalarBuffer<f64>),
    Decimal(ScalarBuffer<i128>),
    Text(StringArray),
    Bytes(BinaryArray),
    /// An array's elements, or a map's keys and values.
    List(OffsetBuffer<i32>, Vec<Cells>),
    Row(Vec<Cells>),
}

/// Converts an array to another Arrow type. A value that does not fit is an error.
pub fn convert(array: &ArrayRef, to: &DataType) -> Result<ArrayRef> {
    if array.data_type() == to {
        return Ok(array.clone());
    }
    Ok(cast_with_options(array, to, &CastOptions { safe: false, ..CastOptions::default() })?)
}

impl Cells {
    /// Reads the array as the type that [`SqlType::from_arrow`] gives.
    pub fn new(array: &ArrayRef) -> Result<Cells> {
        let data = match array.data_type() {
            DataType::Null => Data::Null,
            DataType::Boolean => Data::Bool(array.as_boolean().values().clone()),
            DataType::Int8 | DataType::Int16 => return Cells::new(&convert(array, &DataType::Int32)?),
            DataType::Int32 => Data::Int32(array.as_primitive::<Int32Type>().values().clone()),
            DataType::Date32 => Data::Int32(array.as_primitive::<Date32Type>().values().clone()),
            DataType::Interval(IntervalUnit::YearMonth) => {
                Data::Int32(array.as_primitive::<IntervalYearMonthType>().values().clone())
            }
            DataType::Int64 => longs::<Int64Type>(array, 1),
            DataType::Time64(TimeUnit::Microsecond) => longs::<Time64MicrosecondType>(array, 1),
            DataType::Duration(TimeUnit::Microsecond) => longs::<DurationMicrosecondType>(array, 1),
            DataType::Timestamp(TimeUnit::Second, _) => longs::<TimestampSecondType>(array, SECOND),
            DataType::Timestamp(TimeUnit::Millisecond, _) => longs::<TimestampMillisecondType>(array, MILLISECOND),
            DataType::Timestamp(TimeUnit::Microsecond, _) => longs::<TimestampMicrosecondType>(array, 1),
            DataType::Timestamp(TimeUnit::Nanosecond, _) => {
                let nanos = array.as_primitive::<TimestampNanosecondType>().values().iter();
                Data::Int64(nanos.map(|nanos| nanos.div_euclid(1_000)).collect(), 1)
            }
            DataType::Interval(IntervalUnit::MonthDayNano) => {
                let intervals = array.as_primitive::<IntervalMonthDayNanoType>().iter();
                let micros = intervals.map(|interval| day_time(interval.unwrap_or_default()));
                Data::Int64(micros.collect::<Result<Vec<_>>>()?.into(), 1)
            }
            DataType::Float32 => return Cells::new(&convert(array, &DataType::Float64)?),
            DataType::Float64 => Data::Float(array.as_primitive::<Float64Type>().values().clone()),
            DataType::Decimal128(..) => Data::Decimal(array.as_primitive::<Decimal128Type>().values().clone()),
            DataType::Utf8 => Data::Text(array.as_string::<i32>().clone()),
            DataType::Binary => Data::Bytes(array.as_binary::<i32>().clone()),
            DataType::List(_) => {
                let list = array.as_list::<i32>();
                Data::List(list.offsets().clone(), vec![Cells::new(list.values())?])
            }
            DataType::Map(..) => {
                let map = array.as_map();
                Data::List(map.offsets().clone(), vec![Cells::new(map.keys())?, Cells::new(map.values())?])
            }
            DataType::Struct(_) => Data::Row(Cells::all(array.as_struct().columns())?),
            other => return Cells::new(&convert(array, &SqlType::from_arrow(other)?.to_arrow())?),
        };
        Ok(Cells { nulls: array.nulls().filter(|nulls| nulls.null_count() > 0).cloned(), data })
    }

    pub fn all(arrays: &[ArrayRef]) -> Result<Vec<Cells>> {
        arrays.iter().map(Cells::new).collect()
    }

    #[inline]
    fn is_null(&self, row: usize) -> bool {
        self.nulls.as_ref().is_some_and(|nulls| nulls.is_null(row))
    }

    /// The value of a row, if it is an `Int`.
    #[inline]
    pub fn int(&self, row: usize) -> Option<i64> {
        match &self.data {
            _ if self.is_null(row) => None,
            Data::Int32(numbers) => Some(numbers[row].into()),
            Data::Int64(numbers, factor) => Some(numbers[row].saturating_mul(*factor)),
            _ => None,
        }
    }

    #[inline]
    pub fn get(&self, row: usize) -> Value {
        match &self.data {
            _ if self.is_null(row) => Value::Null,
            Data::Null => Value::Null,
            Data::Bool(values) => Value::Bool(values.value(row)),
            Data::Int32(numbers) => Value::Int(numbers[row].into()),
            Data::Int64(numbers, factor) => Value::Int(numbers[row].saturating_mul(*factor)),
            Data::Float(numbers) => Value::Float(numbers[row]),
            Data::Decimal(numbers) => Value::Decimal(numbers[row]),
            Data::Text(texts) => Value::Text(texts.value(row).to_owned()),
            Data::Bytes(bytes) => Value::Bytes(bytes.value(row).to_vec()),
            Data::List(offsets, parts) => {
                let range = offsets[row] as usize..offsets[row + 1] as usize;
                // The budget counts a list's length, so it must have no spare room.
                let mut values = Vec::with_capacity(range.len() * parts.len());
                range.for_each(|at| values.extend(parts.iter().map(|part| part.get(at))));
                Value::List(values)
            }
            Data::Row(fields) => Value::List(fields.iter().map(|field| field.get(row)).collect()),
        }
    }

    /// As [`Cells::get`], into a value whose string is reused.
    #[inline]
    pub fn load(&self, row: usize, into: &mut Value) {
        match &self.data {
            Data::Text(texts) if !self.is_null(row) => into.set_text(texts.value(row)),
            Data::Int64(numbers, factor) if !self.is_null(row) => into.set_int(numbers[row].saturating_mul(*factor)),
            _ => *into = self.get(row),
        }
    }

    /// Appends a row's value as [`codec::put_value`] would, or [`codec::put_key`].
    #[inline]
    pub fn put(&self, row: usize, is_key: bool, out: &mut Vec<u8>) {
        match (&self.data, self.int(row)) {
            (_, Some(number)) => codec::put_int(out, number),
            (Data::Text(texts), _) if !self.is_null(row) => codec::put_text(out, texts.value(row)),
            (Data::Bool(values), _) if !self.is_null(row) => codec::put_bool(out, values.value(row)),
            _ if is_key => codec::put_key(out, &self.get(row)),
            _ => codec::put_value(out, &self.get(row)),
        }
    }
}

/// Reads one row of several columns into `into`.
#[inline]
pub fn load_row(columns: &[Cells], row: usize, into: &mut Vec<Value>) {
    if into.len() != columns.len() {
        into.resize(columns.len(), Value::Null);
    }
    columns.iter().zip(into).for_each(|(column, value)| column.load(row, value));
}

fn longs<T: ArrowPrimitiveType<Native = i64>>(array: &ArrayRef, factor: i64) -> Data {
    Data::Int64(array.as_primitive::<T>().values().clone(), factor)
}

fn day_time(interval: IntervalMonthDayNano) -> Result<i64> {
    let days = i64::from(interval.days).checked_mul(super::calendar::DAY).filter(|_| interval.months == 0);
    days.and_then(|days| days.checked_add(interval.nanoseconds / 1_000))
        .ok_or_else(|| Error::failed("an interval mixes months with days or is too long"))
}
