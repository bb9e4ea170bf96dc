//! Tells `TIMESTAMP_LTZ` from `TIMESTAMP` while a statement is planned in a zone other than UTC.
//!
//! An *instant* is then an Arrow timestamp with that zone. [`SqlType`](super::SqlType), and so a stored plan, has one
//! type for both. A *mask* has a digit for each timestamp within a type, in the order of writing: `1` for an instant.

use arrow::array::{ArrayData, ArrayRef, make_array};
use arrow::datatypes::{DataType, Field, FieldRef};
use keystead_stream::Result;
use keystead_stream::engine::windows::Zone;
use std::sync::Arc;

/// The zone of one timestamp within a type.
pub type Mark = Option<Arc<str>>;

fn parts(ty: &DataType) -> &[FieldRef] {
    match ty {
        DataType::List(part) | DataType::LargeList(part) | DataType::Map(part, _) => std::slice::from_ref(part),
        DataType::Struct(fields) => fields,
        _ => &[],
    }
}

/// Each timestamp within `ty`, with what `other` has in its place.
pub(crate) fn pairs<'a>(ty: &'a DataType, other: &'a DataType) -> Vec<(&'a Mark, &'a DataType)> {
    if let DataType::Timestamp(_, mark) = ty {
        return vec![(mark, other)];
    }
    let counterpart = |at: usize| parts(other).get(at).map_or(other, |part| part.data_type());
    parts(ty).iter().enumerate().flat_map(|(at, part)| pairs(part.data_type(), counterpart(at))).collect()
}

pub fn marks(ty: &DataType) -> Vec<Mark> {
    pairs(ty, ty).into_iter().map(|(mark, _)| mark.clone()).collect()
}

pub fn is_instant(ty: &DataType) -> bool {
    matches!(ty, DataType::Timestamp(_, Some(_)))
}

pub fn has_any(ty: &DataType) -> bool {
    is_instant(ty) || parts(ty).iter().any(|part| has_any(part.data_type()))
}

/// Takes a mark for each of the type's timestamps. Those that get none are local.
pub fn marked(ty: &DataType, marks: &mut dyn Iterator<Item = Mark>) -> DataType {
    let mut part = |part: &FieldRef| Arc::new(Field::clone(part).with_data_type(marked(part.data_type(), marks)));
    match ty {
        DataType::List(item) => DataType::List(part(item)),
        DataType::LargeList(item) => DataType::LargeList(part(item)),
        DataType::Map(entries, is_sorted) => DataType::Map(part(entries), *is_sorted),
        DataType::Struct(fields) => DataType::Struct(fields.iter().map(part).collect()),
        DataType::Timestamp(unit, _) => DataType::Timestamp(*unit, marks.next().flatten()),
        other => other.clone(),
    }
}

/// A type that holds the timestamps of another.
pub fn like(ty: &DataType, source: &DataType) -> DataType {
    marked(ty, &mut marks(source).into_iter())
}

/// The same type without instants.
pub fn local(ty: &DataType) -> DataType {
    marked(ty, &mut std::iter::empty())
}

pub(crate) fn digit(is_set: bool) -> char {
    if is_set { '1' } else { '0' }
}

pub fn mask(ty: &DataType) -> String {
    marks(ty).iter().map(|mark| digit(mark.is_some())).collect()
}

pub fn masked(ty: &DataType, mask: &str, zone: Option<Zone>) -> DataType {
    marked(ty, &mut mask.chars().map(|digit| zone.filter(|_| digit == '1').map(|zone| zone.to_string().into())))
}

/// Gives an array the marks of a type. Arrow's cast would change the values.
pub fn relabel(array: ArrayRef, source: &DataType) -> Result<ArrayRef> {
    fn retype(data: &ArrayData, ty: &DataType) -> Result<ArrayData> {
        let children = data.child_data().iter().zip(parts(ty)).map(|(child, part)| retype(child, part.data_type()));
        Ok(data.clone().into_builder().data_type(ty.clone()).child_data(children.collect::<Result<_>>()?).build()?)
    }
    if has_any(source) { retype(&array.to_data(), &like(array.data_type(), source)).map(make_array) } else { Ok(array) }
}
