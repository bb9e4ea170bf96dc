//! Turns literals that fit their types into Arrow arrays.

use arrow_array::{
    ArrayRef, BooleanArray, Date32Array, Decimal128Array, FixedSizeBinaryArray, Float32Array, Float64Array, Int32Array,
    Int64Array, LargeBinaryArray, ListArray, MapArray, StringArray, StructArray, Time64MicrosecondArray,
    TimestampMicrosecondArray, cast::AsArray,
};
use arrow_buffer::{NullBuffer, OffsetBuffer};
use arrow_schema::{ArrowError, DataType, Fields, TimeUnit};
use iceberg::spec::{Literal, PrimitiveLiteral, Struct};
use std::sync::Arc;

pub(crate) fn structs(rows: &[Option<&Struct>], fields: &Fields) -> Result<StructArray, ArrowError> {
    let column = |at: usize| Vec::from_iter(rows.iter().map(|row| row.and_then(|row| row.fields()[at].as_ref())));
    let columns = fields.iter().enumerate().map(|(at, field)| array(&column(at), field.data_type()));
    StructArray::try_new(fields.clone(), columns.collect::<Result<_, _>>()?, nulls(rows))
}

fn nulls<T>(values: &[Option<T>]) -> Option<NullBuffer> {
    Some(values.iter().map(Option::is_some).collect())
}

pub(crate) fn array(values: &[Option<&Literal>], ty: &DataType) -> Result<ArrayRef, ArrowError> {
    use {Literal::Primitive, PrimitiveLiteral as P};
    macro_rules! each {
        ($($pattern:pat => $value:expr),+) => {
            values.iter().map(|value| match value {
                $(Some($pattern) => Some($value),)+
                _ => None,
            })
        };
    }
    let (ints, longs) = (each!(Primitive(P::Int(it)) => *it), each!(Primitive(P::Long(it)) => *it));
    Ok(match ty {
        DataType::Boolean => Arc::new(BooleanArray::from_iter(each!(Primitive(P::Boolean(it)) => *it))),
        DataType::Int32 => Arc::new(Int32Array::from_iter(ints)),
        DataType::Date32 => Arc::new(Date32Array::from_iter(ints)),
        DataType::Int64 => Arc::new(Int64Array::from_iter(longs)),
        DataType::Time64(TimeUnit::Microsecond) => Arc::new(Time64MicrosecondArray::from_iter(longs)),
        DataType::Timestamp(TimeUnit::Microsecond, _) => {
            Arc::new(TimestampMicrosecondArray::from_iter(longs).with_data_type(ty.clone()))
        }
        DataType::Float32 => Arc::new(Float32Array::from_iter(each!(Primitive(P::Float(it)) => it.0))),
        DataType::Float64 => Arc::new(Float64Array::from_iter(each!(Primitive(P::Double(it)) => it.0))),
        DataType::Decimal128(..) => {
            Arc::new(Decimal128Array::from_iter(each!(Primitive(P::Int128(it)) => *it)).with_data_type(ty.clone()))
        }
        DataType::Utf8 => Arc::new(StringArray::from_iter(each!(Primitive(P::String(it)) => it))),
        DataType::LargeBinary => Arc::new(LargeBinaryArray::from_iter(each!(Primitive(P::Binary(it)) => it))),
        DataType::FixedSizeBinary(size) => {
            let bytes =
                each!(Primitive(P::Binary(it)) => it.clone(), Primitive(P::UInt128(it)) => it.to_be_bytes().to_vec());
            Arc::new(FixedSizeBinaryArray::try_from_sparse_iter_with_size(bytes, *size)?)
        }
        DataType::Struct(fields) => Arc::new(structs(&Vec::from_iter(each!(Literal::Struct(it) => it)), fields)?),
        DataType::List(item) => {
            let lists = each!(Literal::List(it) => it.as_slice()).map(Option::unwrap_or_default);
            let offsets = OffsetBuffer::from_lengths(lists.clone().map(<[_]>::len));
            let items = array(&Vec::from_iter(lists.flatten().map(Option::as_ref)), item.data_type())?;
            Arc::new(ListArray::try_new(item.clone(), offsets, items, nulls(values))?)
        }
        DataType::Map(entry, _) => {
            let offsets =
                OffsetBuffer::from_lengths(each!(Literal::Map(it) => it.len()).map(Option::unwrap_or_default));
            let pairs = each!(Literal::Map(it) => it.clone()).flatten().flatten();
            let pairs: Vec<_> =
                pairs.map(|(key, value)| Literal::Struct(Struct::from_iter([Some(key), value]))).collect();
            let entries = array(&Vec::from_iter(pairs.iter().map(Some)), entry.data_type())?;
            Arc::new(MapArray::try_new(entry.clone(), offsets, entries.as_struct().clone(), nulls(values), false)?)
        }
        other => return Err(ArrowError::NotYetImplemented(other.to_string())),
    })
}
