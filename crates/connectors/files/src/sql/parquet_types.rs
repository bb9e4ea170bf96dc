//! Converts the columns of a Parquet file to their declared types. Fields are matched by name at every depth.

use arrow::array::{Array, ArrayRef, AsArray, ListArray, MapArray, StringArray, StructArray, new_null_array};
use arrow::compute::{CastOptions, cast_with_options};
use arrow::datatypes::{DataType, Fields, Float64Type, Int64Type, TimeUnit};
use arrow::error::ArrowError;
use keystead_connectors::sql::options::{printable, resembles};
use std::sync::Arc;

/// The index of the field with this name, exactly or else in another case.
pub(super) fn position(fields: &Fields, name: &str) -> Option<usize> {
    let exact = fields.iter().position(|field| field.name() == name);
    exact.or_else(|| fields.iter().position(|field| field.name().eq_ignore_ascii_case(name)))
}

/// Why a missing field is not read as `NULL`, as one that later files have added is: a field that nothing reads has
/// nearly its name, or no declared one is there at all. Returns the names that may be meant.
pub(super) fn mistaken<'a>(stored: &'a Fields, declared: &[&str], name: &str) -> Option<Vec<&'a str>> {
    let is_read = |at: &usize| declared.iter().any(|name| position(stored, name) == Some(*at));
    let unread: Vec<&str> = (0..stored.len()).filter(|at| !is_read(at)).map(|at| stored[at].name().as_str()).collect();
    let has_near = keystead_util::nearest(name, unread.iter().copied()).is_some();
    (has_near || unread.len() == stored.len()).then_some(unread)
}

pub(super) fn convert(array: &ArrayRef, to: &DataType) -> Result<ArrayRef, ArrowError> {
    let cast = |to| cast_with_options(array, to, &CastOptions { safe: false, ..CastOptions::default() });
    Ok(match (array.data_type(), to) {
        (from, to) if from == to => Arc::clone(array),
        (DataType::Dictionary(_, values), _) => convert(&cast(values)?, to)?,
        (DataType::Struct(_), DataType::Struct(fields)) => Arc::new(convert_row(array.as_struct(), fields)?),
        (DataType::LargeList(element) | DataType::FixedSizeList(element, _), DataType::List(_)) => {
            convert(&cast(&DataType::List(Arc::clone(element)))?, to)?
        }
        (DataType::List(_), DataType::List(element)) => {
            let list = array.as_list::<i32>();
            let values = convert_nested(list.values(), element.data_type())?;
            Arc::new(ListArray::try_new(Arc::clone(element), list.offsets().clone(), values, list.nulls().cloned())?)
        }
        (DataType::Map(..), DataType::Map(entry, is_sorted)) => {
            let (map, DataType::Struct(pair)) = (array.as_map(), entry.data_type()) else { return cast(to) };
            let sides = map.entries().columns().iter().zip(pair);
            let sides = sides.map(|(side, field)| convert_nested(side, field.data_type()));
            let entries = StructArray::try_new(pair.clone(), sides.collect::<Result<_, _>>()?, None)?;
            let (offsets, nulls) = (map.offsets().clone(), map.nulls().cloned());
            Arc::new(MapArray::try_new(Arc::clone(entry), offsets, entries, nulls, *is_sorted)?)
        }
        (DataType::FixedSizeBinary(16), DataType::Utf8) => {
            Arc::new(array.as_fixed_size_binary().iter().map(|bytes| bytes.map(uuid)).collect::<StringArray>())
        }
        // Arrow would drop a fraction, or guess the unit of a time.
        (from, to) if from.is_numeric() && (to.is_temporal() || to.is_integer() && !from.is_integer()) => {
            // In Arrow's order the two zeros of a float differ.
            let floats = |array: &ArrayRef| arrow::compute::cast(array, &DataType::Float64).ok();
            let is_exact = |whole: &ArrayRef| match from.is_floating() {
                true => (floats(whole).zip(floats(array)))
                    .is_some_and(|(a, b)| a.as_primitive::<Float64Type>().iter().eq(b.as_primitive::<Float64Type>())),
                false => arrow::compute::cast(whole, from).is_ok_and(|back| back.to_data() == array.to_data()),
            };
            let whole = cast(to).ok().filter(|whole| to.is_integer() && is_exact(whole));
            whole.ok_or_else(|| ArrowError::CastError(format!("it has the type {from}")))?
        }
        _ => cast(to)?,
    })
}

/// A number inside a column is a time in the declared type's unit, unless the largest number suggests another unit.
fn convert_nested(array: &ArrayRef, to: &DataType) -> Result<ArrayRef, ArrowError> {
    let is_plausible: fn(u64) -> bool = match to {
        _ if !array.data_type().is_numeric() => return convert(array, to),
        DataType::Timestamp(TimeUnit::Second, _) => |number| is_timestamp(number, 1),
        DataType::Timestamp(TimeUnit::Millisecond, _) => |number| is_timestamp(number, 1_000),
        DataType::Timestamp(TimeUnit::Microsecond, _) => |number| is_timestamp(number, 1_000_000),
        DataType::Date32 => |days| days < 2_932_897,
        DataType::Time64(TimeUnit::Microsecond) => |micros| (86_400_000..86_400_000_000).contains(&micros),
        _ => return convert(array, to),
    };
    let numbers = convert(array, &DataType::Int64)?;
    let size = if matches!(to, DataType::Time64(_)) { i64::cast_unsigned } else { i64::unsigned_abs };
    match numbers.as_primitive::<Int64Type>().iter().flatten().map(size).max() {
        Some(largest @ 1..) if !is_plausible(largest) => convert(array, to),
        _ => arrow::compute::cast(&numbers, to),
    }
}

/// Whether a number is a time before the year 10000 in this unit, and none from 1973 to 2099 in a longer unit.
fn is_timestamp(number: u64, per_second: u64) -> bool {
    let is_recent = |unit: u64| unit < per_second && (100_000_000..4_102_444_800).contains(&(number / unit));
    number / per_second < 253_402_300_800 && ![1, 1_000].into_iter().any(is_recent)
}

fn convert_row(row: &StructArray, declared: &Fields) -> Result<StructArray, ArrowError> {
    let names: Vec<&str> = declared.iter().map(|field| field.name().as_str()).collect();
    let (stored, is_as_wide) = (row.fields(), row.fields().len() == declared.len());
    let is_tuple = is_as_wide
        && stored.iter().all(|field| is_number(field.name()))
        && names.iter().all(|name| position(stored, name).is_none());
    let is_respelt = is_as_wide
        && names.iter().enumerate().all(|(index, name)| match position(stored, name) {
            Some(at) => at == index,
            None => stored.iter().enumerate().all(|(at, field)| resembles(name, field.name()) == (at == index)),
        });
    let columns = declared.iter().enumerate().map(|(index, field)| {
        match position(stored, field.name()).or((is_tuple || is_respelt).then_some(index)) {
            Some(at) => convert_nested(row.column(at), field.data_type()),
            // With as many fields as are declared, it has been renamed rather than added.
            None if !is_as_wide && mistaken(stored, &names, field.name()).is_none() => {
                Ok(new_null_array(field.data_type(), row.len()))
            }
            None => {
                let others = printable(&Vec::from_iter(stored.iter().map(|field| field.name().as_str())).join(", "));
                Err(ArrowError::CastError(format!(
                    "it has no field {}; its fields are {others}",
                    printable(field.name())
                )))
            }
        }
    });
    StructArray::try_new_with_length(
        declared.clone(),
        columns.collect::<Result<_, _>>()?,
        row.nulls().cloned(),
        row.len(),
    )
}

/// Whether a name only numbers the field of a tuple, as Spark, Flink and Arrow do.
fn is_number(name: &str) -> bool {
    let prefix = name.trim_end_matches(|character: char| character.is_ascii_digit());
    prefix.len() < name.len() && ["", "_", "c", "f", "col", "EXPR$"].contains(&prefix)
}

fn uuid(bytes: &[u8]) -> String {
    let hex = format!("{:032x}", bytes.iter().fold(0_u128, |number, byte| number << 8 | u128::from(*byte)));
    [&hex[..8], &hex[8..12], &hex[12..16], &hex[16..20], &hex[20..]].join("-")
}
