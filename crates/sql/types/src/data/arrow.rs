//! Converts types, values and rows to and from Arrow.

use super::calendar::{MILLISECOND, SECOND};
use super::cells::Cells;
use super::{Column, Row, SqlType, Value};
use arrow::array::*;
use arrow::buffer::{NullBuffer, OffsetBuffer};
use arrow::datatypes::*;
use keystead_stream::{Error, ErrorKind, Result};
use std::sync::Arc;

/// Stands in for the fields of a `NULL` row.
static NULL: Value = Value::Null;
/// A multiset is a map whose entries have this name.
const MULTISET: &str = "multiset";

impl SqlType {
    /// The Arrow type that holds it. Of a timestamp's precision only 0, 3 and 6 are told apart.
    pub fn to_arrow(&self) -> DataType {
        match self {
            SqlType::Null => DataType::Null,
            SqlType::Boolean => DataType::Boolean,
            SqlType::TinyInt => DataType::Int8,
            SqlType::SmallInt => DataType::Int16,
            SqlType::Int => DataType::Int32,
            SqlType::BigInt => DataType::Int64,
            SqlType::Float => DataType::Float32,
            SqlType::Double => DataType::Float64,
            SqlType::Decimal(precision, scale) => DataType::Decimal128(*precision, *scale),
            SqlType::String => DataType::Utf8,
            SqlType::Bytes => DataType::Binary,
            SqlType::Date => DataType::Date32,
            SqlType::Time => DataType::Time64(TimeUnit::Microsecond),
            SqlType::Timestamp(0) => DataType::Timestamp(TimeUnit::Second, None),
            SqlType::Timestamp(1..=3) => DataType::Timestamp(TimeUnit::Millisecond, None),
            SqlType::Timestamp(_) => DataType::Timestamp(TimeUnit::Microsecond, None),
            SqlType::IntervalDay => DataType::Duration(TimeUnit::Microsecond),
            SqlType::IntervalMonth => DataType::Interval(IntervalUnit::YearMonth),
            SqlType::Array(element) => DataType::List(item_field(element)),
            SqlType::Map(..) | SqlType::Multiset(_) => DataType::Map(entries_field(self), false),
            SqlType::Row(fields) => DataType::Struct(struct_fields(fields)),
        }
    }

    /// The type that holds the values of an Arrow type.
    pub fn from_arrow(ty: &DataType) -> Result<SqlType> {
        let boxed = |field: &FieldRef| SqlType::from_arrow(field.data_type()).map(Box::new);
        let unsupported = || Error::new(ErrorKind::Invalid, format!("the type {ty} is not supported"));
        Ok(match ty {
            DataType::Null => SqlType::Null,
            DataType::Boolean => SqlType::Boolean,
            DataType::Int8 => SqlType::TinyInt,
            DataType::Int16 | DataType::UInt8 => SqlType::SmallInt,
            DataType::Int32 | DataType::UInt16 => SqlType::Int,
            DataType::Int64 | DataType::UInt32 | DataType::UInt64 => SqlType::BigInt,
            DataType::Float16 | DataType::Float32 => SqlType::Float,
            DataType::Float64 => SqlType::Double,
            DataType::Decimal32(precision, scale)
            | DataType::Decimal64(precision, scale)
            | DataType::Decimal128(precision, scale)
            | DataType::Decimal256(precision, scale) => SqlType::Decimal(*precision.min(&38), *scale.min(&38)),
            DataType::Utf8 | DataType::LargeUtf8 | DataType::Utf8View => SqlType::String,
            DataType::Binary | DataType::LargeBinary | DataType::BinaryView | DataType::FixedSizeBinary(_) => {
                SqlType::Bytes
            }
            DataType::Date32 | DataType::Date64 => SqlType::Date,
            DataType::Time32(_) | DataType::Time64(_) => SqlType::Time,
            DataType::Timestamp(TimeUnit::Second, _) => SqlType::Timestamp(0),
            DataType::Timestamp(TimeUnit::Millisecond, _) => SqlType::Timestamp(3),
            DataType::Timestamp(..) => SqlType::Timestamp(6),
            DataType::Duration(_) | DataType::Interval(IntervalUnit::MonthDayNano) => SqlType::IntervalDay,
            DataType::Interval(IntervalUnit::YearMonth) => SqlType::IntervalMonth,
            DataType::List(item) | DataType::LargeList(item) | DataType::FixedSizeList(item, _) => {
                SqlType::Array(boxed(item)?)
            }
            DataType::Map(entries, _) => match entries.data_type() {
                DataType::Struct(entry) if entry.len() == 2 && entries.name() == MULTISET => {
                    SqlType::Multiset(boxed(&entry[0])?)
                }
                DataType::Struct(entry) if entry.len() == 2 => SqlType::Map(boxed(&entry[0])?, boxed(&entry[1])?),
                _ => return Err(unsupported()),
            },
            DataType::Struct(fields) => {
                let field = |field: &FieldRef| Ok(Column::new(field.name(), SqlType::from_arrow(field.data_type())?));
                SqlType::Row(fields.iter().map(field).collect::<Result<_>>()?)
            }
            DataType::Dictionary(_, values) => SqlType::from_arrow(values)?,
            _ => return Err(unsupported()),
        })
    }
}

fn item_field(element: &SqlType) -> FieldRef {
    Arc::new(Field::new("item", element.to_arrow(), true))
}

fn entry_fields(ty: &SqlType) -> Fields {
    let [key, value] = ty.entry();
    vec![Field::new("key", key.to_arrow(), false), Field::new("value", value.to_arrow(), true)].into()
}

fn entries_field(ty: &SqlType) -> FieldRef {
    let name = if let SqlType::Multiset(_) = ty { MULTISET } else { "entries" };
    Arc::new(Field::new(name, DataType::Struct(entry_fields(ty)), false))
}

fn struct_fields(fields: &[Column]) -> Fields {
    fields.iter().map(|field| Field::new(&field.name, field.ty.to_arrow(), true)).collect()
}

/// The schema of rows with these columns.
pub fn schema(columns: &[Column]) -> SchemaRef {
    let fields = columns.iter().map(|column| Field::new(&column.name, column.ty.to_arrow(), column.nullable));
    Arc::new(Schema::new(fields.collect::<Fields>()))
}

/// The columns of a schema.
pub fn columns(schema: &Schema) -> Result<Vec<Column>> {
    let column = |field: &FieldRef| {
        Ok(Column {
            nullable: field.is_nullable(),
            ..Column::new(field.name(), SqlType::from_arrow(field.data_type())?)
        })
    };
    schema.fields().iter().map(column).collect()
}

/// Rows as a batch.
pub fn to_batch(columns: &[Column], rows: &[Row]) -> Result<RecordBatch> {
    let array =
        |(at, column): (usize, &Column)| to_array(&column.ty, rows.iter().map(|row| row.get(at).unwrap_or(&NULL)));
    let arrays = columns.iter().enumerate().map(array).collect::<Result<_>>()?;
    let options = RecordBatchOptions::new().with_row_count(Some(rows.len()));
    Ok(RecordBatch::try_new_with_options(schema(columns), arrays, &options)?)
}

/// The rows of a batch.
pub fn to_rows(batch: &RecordBatch) -> Result<Vec<Row>> {
    let columns = Cells::all(batch.columns())?;
    Ok((0..batch.num_rows()).map(|row| columns.iter().map(|column| column.get(row)).collect()).collect())
}

/// The values of an array.
pub fn to_values(array: &ArrayRef) -> Result<Vec<Value>> {
    let cells = Cells::new(array)?;
    Ok((0..array.len()).map(|row| cells.get(row)).collect())
}

/// Values of one type as an array.
pub fn to_array<'a>(ty: &SqlType, values: impl Iterator<Item = &'a Value>) -> Result<ArrayRef> {
    build(ty, &values.collect::<Vec<_>>())
}

fn build(ty: &SqlType, values: &[&Value]) -> Result<ArrayRef> {
    if !values.iter().all(|value| ty.admits(value)) {
        return Err(Error::failed(format!("a value does not have the type {ty}")));
    }
    let float = |value: &Value| if let Value::Float(number) = value { *number } else { 0.0 };
    let int = |value: &Value| value.as_int().unwrap_or(0);
    let has_nulls = values.iter().any(|value| value.is_null());
    let nulls = has_nulls.then(|| values.iter().map(|value| !value.is_null()).collect::<NullBuffer>());
    let lists = values.iter().map(|value| if let Value::List(parts) = value { &parts[..] } else { &[][..] });
    Ok(match ty {
        SqlType::Null => Arc::new(NullArray::new(values.len())),
        SqlType::Boolean => {
            Arc::new(BooleanArray::new(values.iter().map(|value| matches!(value, Value::Bool(true))).collect(), nulls))
        }
        SqlType::TinyInt => numbers::<Int8Type>(values, nulls, |value| int(value) as i8),
        SqlType::SmallInt => numbers::<Int16Type>(values, nulls, |value| int(value) as i16),
        SqlType::Int => numbers::<Int32Type>(values, nulls, |value| int(value) as i32),
        SqlType::BigInt => numbers::<Int64Type>(values, nulls, int),
        SqlType::Float => numbers::<Float32Type>(values, nulls, |value| float(value) as f32),
        SqlType::Double => numbers::<Float64Type>(values, nulls, float),
        SqlType::Decimal(precision, scale) => {
            let digits = values.iter().map(|value| if let Value::Decimal(digits) = value { *digits } else { 0 });
            Arc::new(Decimal128Array::new(digits.collect(), nulls).with_precision_and_scale(*precision, *scale)?)
        }
        SqlType::String => {
            let texts = values.iter().map(|value| if let Value::Text(text) = value { Some(&text[..]) } else { None });
            let mut builder = StringBuilder::with_capacity(values.len(), total(texts.clone().flatten().map(str::len))?);
            texts.for_each(|text| builder.append_option(text));
            Arc::new(builder.finish())
        }
        SqlType::Bytes => {
            let all = values.iter().map(|value| if let Value::Bytes(bytes) = value { Some(bytes) } else { None });
            let mut builder = BinaryBuilder::with_capacity(values.len(), total(all.clone().flatten().map(Vec::len))?);
            all.for_each(|bytes| builder.append_option(bytes));
            Arc::new(builder.finish())
        }
        SqlType::Date => numbers::<Date32Type>(values, nulls, |value| int(value) as i32),
        SqlType::Time => numbers::<Time64MicrosecondType>(values, nulls, int),
        SqlType::Timestamp(0) => numbers::<TimestampSecondType>(values, nulls, |value| int(value).div_euclid(SECOND)),
        SqlType::Timestamp(1..=3) => {
            numbers::<TimestampMillisecondType>(values, nulls, |value| int(value).div_euclid(MILLISECOND))
        }
        SqlType::Timestamp(_) => numbers::<TimestampMicrosecondType>(values, nulls, int),
        SqlType::IntervalDay => numbers::<DurationMicrosecondType>(values, nulls, int),
        SqlType::IntervalMonth => numbers::<IntervalYearMonthType>(values, nulls, |value| int(value) as i32),
        SqlType::Array(element) => {
            let offsets = OffsetBuffer::from_lengths(lists.clone().map(<[Value]>::len));
            Arc::new(ListArray::try_new(item_field(element), offsets, to_array(element, lists.flatten())?, nulls)?)
        }
        SqlType::Map(..) | SqlType::Multiset(_) => {
            let [key, value] = ty.entry();
            let offsets = OffsetBuffer::from_lengths(lists.clone().map(|parts| parts.len() / 2));
            let keys = to_array(key, lists.clone().flatten().step_by(2))?;
            let values = to_array(value, lists.flatten().skip(1).step_by(2))?;
            let entries = StructArray::try_new(entry_fields(ty), vec![keys, values], None)?;
            Arc::new(MapArray::try_new(entries_field(ty), offsets, entries, nulls, false)?)
        }
        SqlType::Row(fields) => {
            let array = |(at, field): (usize, &Column)| {
                to_array(&field.ty, lists.clone().map(|parts| parts.get(at).unwrap_or(&NULL)))
            };
            let arrays = fields.iter().enumerate().map(array).collect::<Result<_>>()?;
            Arc::new(StructArray::try_new_with_length(struct_fields(fields), arrays, nulls, values.len())?)
        }
    })
}

fn numbers<T: ArrowPrimitiveType>(
    values: &[&Value],
    nulls: Option<NullBuffer>,
    number: impl Fn(&Value) -> T::Native,
) -> ArrayRef {
    Arc::new(PrimitiveArray::<T>::new(values.iter().map(|value| number(value)).collect(), nulls))
}

/// The bytes of an array's strings, which have 32-bit offsets.
fn total(lengths: impl Iterator<Item = usize>) -> Result<usize> {
    Some(lengths.sum::<usize>())
        .filter(|total| i32::try_from(*total).is_ok())
        .ok_or_else(|| Error::new(ErrorKind::TooLarge, "the strings of one batch exceed 2 GiB"))
}
