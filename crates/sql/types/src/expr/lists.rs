//! Functions of arrays that work on whole Arrow columns. As [`Value`](crate::data::Value)s, the elements would take
//! four times the memory and far more time.

use crate::budget::{self, size};
use crate::data::SqlType;
use arrow::array::{Array, ArrayRef, AsArray, Int32Array, ListArray, MutableArrayData, make_array};
use arrow::buffer::{BooleanBuffer, NullBuffer, OffsetBuffer};
use arrow::datatypes::DataType;
use keystead_stream::{Error, ErrorKind, Result};
use std::ops::Range;
use std::sync::Arc;

/// Takes the arguments, the rows that count, and the type of the result.
pub(super) type Kernel = fn(&[ArrayRef], &BooleanBuffer, &SqlType) -> Result<ArrayRef>;

pub(super) fn kernel(function: &str, parameters: &[SqlType]) -> Option<Kernel> {
    match (function, parameters.first()?) {
        ("cardinality", SqlType::Array(_)) => Some(cardinality),
        ("array", SqlType::Array(_)) => Some(array),
        ("array_concat", SqlType::Array(_)) => Some(concat),
        _ => None,
    }
}

fn cardinality(arguments: &[ArrayRef], _: &BooleanBuffer, _: &SqlType) -> Result<ArrayRef> {
    let lists = arguments[0].as_list::<i32>();
    let lengths = lists.offsets().windows(2).map(|ends| ends[1] - ends[0]);
    Ok(Arc::new(Int32Array::new(lengths.collect(), lists.nulls().cloned())))
}

fn array(arguments: &[ArrayRef], mask: &BooleanBuffer, ty: &SqlType) -> Result<ArrayRef> {
    gather(arguments, |_, row| row..row + 1, mask, ty)
}

fn concat(arguments: &[ArrayRef], mask: &BooleanBuffer, ty: &SqlType) -> Result<ArrayRef> {
    let lists: Vec<&ListArray> = arguments.iter().map(|argument| argument.as_list()).collect();
    let valid = lists.iter().filter_map(|list| list.nulls()).fold(mask.clone(), |valid, nulls| &valid & nulls.inner());
    let elements: Vec<ArrayRef> = lists.iter().map(|list| list.values().clone()).collect();
    gather(&elements, |at, row| lists[at].offsets()[row] as usize..lists[at].offsets()[row + 1] as usize, &valid, ty)
}

/// For each valid row, a list with a range of each source. `range` takes the source's index and the row.
fn gather(
    sources: &[ArrayRef],
    range: impl Fn(usize, usize) -> Range<usize>,
    valid: &BooleanBuffer,
    ty: &SqlType,
) -> Result<ArrayRef> {
    let (mut lengths, mut bytes) = (vec![0; valid.len()], 0);
    let parts = || valid.set_indices().flat_map(|row| (0..sources.len()).map(move |at| (at, row)));
    for (at, row) in parts() {
        lengths[row] += range(at, row).len();
        bytes += size::of_array(&sources[at], range(at, row));
    }
    budget::fits(bytes)?;
    // Each element counts at least one byte, so this also keeps the offsets in range.
    let (DataType::List(item), Ok(_)) = (ty.to_arrow(), i32::try_from(bytes)) else {
        return Err(Error::new(ErrorKind::TooLarge, "the arrays of one batch exceed 2 GiB"));
    };
    let sources: Vec<_> = sources.iter().map(|source| source.to_data()).collect();
    let mut elements = MutableArrayData::new(sources.iter().collect(), false, lengths.iter().sum());
    for (at, row) in parts() {
        let Range { start, end } = range(at, row);
        elements.try_extend(at, start, end)?;
    }
    let (offsets, nulls) = (OffsetBuffer::from_lengths(lengths), NullBuffer::new(valid.clone()));
    let nulls = Some(nulls).filter(|nulls| nulls.null_count() > 0);
    budget::track(Arc::new(ListArray::try_new(item, offsets, make_array(elements.freeze()), nulls)?))
}
