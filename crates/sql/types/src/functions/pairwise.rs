//! The functions of DataFusion that compare each part of one argument with each part of another, for long arguments.
//!
//! Its own loops cannot be interrupted. These take linear time, or check the budget.

use super::strings::trimmed;
use crate::budget;
use crate::data::arrow::{to_array, to_values};
use crate::data::{SqlType, Value};
use arrow::array::{Array, ArrayRef, AsArray};
use arrow::row::{RowConverter, SortField};
use foldhash::{HashMap, HashSet};
use keystead_stream::Result;

/// The result for two arguments of one row each.
pub type Kernel = fn(&ArrayRef, &ArrayRef) -> Result<ArrayRef>;

/// The replacement for a function.
pub fn kernel(function: &str) -> Option<Kernel> {
    Some(match function {
        "levenshtein" => |a, b| of_texts(a, b, &SqlType::BigInt, |a, b| distance(a, b).map(Value::Int)),
        "array_has_all" => |a, b| has(a, b, true),
        "array_has_any" => |a, b| has(a, b, false),
        "ltrim" => |a, b| of_texts(a, b, &SqlType::String, |a, b| Ok(trimmed(a, b, true, false))),
        "rtrim" => |a, b| of_texts(a, b, &SqlType::String, |a, b| Ok(trimmed(a, b, false, true))),
        "btrim" => |a, b| of_texts(a, b, &SqlType::String, |a, b| Ok(trimmed(a, b, true, true))),
        _ => return None,
    })
}

fn of_texts(a: &ArrayRef, b: &ArrayRef, ty: &SqlType, kernel: fn(&str, &str) -> Result<Value>) -> Result<ArrayRef> {
    let result = match (&to_values(a)?[..], &to_values(b)?[..]) {
        ([Value::Text(a)], [Value::Text(b)]) => kernel(a, b)?,
        _ => Value::Null,
    };
    to_array(ty, [&result].into_iter())
}

/// Whether a list has all or any of the elements of another. As in DataFusion, a `NULL` element equals another.
fn has(list: &ArrayRef, wanted: &ArrayRef, needs_all: bool) -> Result<ArrayRef> {
    let elements = |list: &ArrayRef| {
        let small = list.as_list_opt::<i32>().map(|list| list.value(0));
        let large = || list.as_list_opt::<i64>().map(|list| list.value(0));
        let fixed = || list.as_fixed_size_list_opt().map(|list| list.value(0));
        small.or_else(large).or_else(fixed).filter(|_| list.is_valid(0))
    };
    let mut result = Value::Null;
    if let (Some(list), Some(wanted)) = (elements(list), elements(wanted)) {
        // An element's row, its offset, and its entry in the set.
        budget::fits((list.len() + wanted.len()) * 48)?;
        let converter = RowConverter::new(vec![SortField::new(list.data_type().clone())])?;
        let (list, wanted) = (converter.convert_columns(&[list])?, converter.convert_columns(&[wanted])?);
        let present: HashSet<&[u8]> = list.iter().map(|row| row.data()).collect();
        let mut found = wanted.iter().map(|row| present.contains(row.data()));
        result = Value::Bool(if needs_all { found.all(|is| is) } else { found.any(|is| is) });
    }
    to_array(&SqlType::Boolean, [&result].into_iter())
}

/// The edit distance, by Myers' algorithm: each pass over `b` computes 64 rows of the table as differences in bits.
fn distance(a: &str, b: &str) -> Result<i64> {
    let same = |(a, b): (char, char)| (a == b).then(|| a.len_utf8());
    let start: usize = a.chars().zip(b.chars()).map_while(same).sum();
    let (a, b) = (&a[start..], &b[start..]);
    let end: usize = a.chars().rev().zip(b.chars().rev()).map_while(same).sum();
    budget::fits((a.len() + b.len()) * 5)?;
    let mut numbers = HashMap::default();
    let mut numbered = |text: &str| -> Vec<u32> {
        let number = |letter| {
            let next = numbers.len() as u32;
            *numbers.entry(letter).or_insert(next)
        };
        text[..text.len() - end].chars().map(number).collect()
    };
    let (a, b) = (numbered(a), numbered(b));
    // Where each letter is in the block, and by how much each cell of the last row exceeds the one to its left.
    let (mut places, mut steps) = (vec![0_u64; numbers.len()], vec![1_i8; b.len()]);
    for block in a.chunks(64) {
        budget::check()?;
        block.iter().enumerate().for_each(|(at, letter)| places[*letter as usize] |= 1 << at);
        let (mut rises, mut falls, last) = (u64::MAX, 0, block.len() - 1);
        for (letter, step) in b.iter().zip(&mut steps) {
            let (rose, fell) = (u64::from(*step > 0), u64::from(*step < 0));
            let (vertical, equal) = (places[*letter as usize] | falls, places[*letter as usize] | fell);
            let horizontal = ((equal & rises).wrapping_add(rises) ^ rises) | equal;
            let (more, less) = (falls | !(horizontal | rises), rises & horizontal);
            *step = ((more >> last) & 1) as i8 - ((less >> last) & 1) as i8;
            let (more, less) = ((more << 1) | rose, (less << 1) | fell);
            (rises, falls) = (less | !(vertical | more), more & vertical);
        }
        block.iter().for_each(|letter| places[*letter as usize] = 0);
    }
    Ok(a.len() as i64 + steps.into_iter().map(i64::from).sum::<i64>())
}

#[cfg(test)]
mod tests {
    use super::*;
    use rand::prelude::*;

    #[test]
    fn the_distance_is_that_of_the_whole_table() {
        let mut random = StdRng::seed_from_u64(1);
        for _ in 0..200 {
            let [a, b]: [String; 2] = std::array::from_fn(|_| {
                (0..random.random_range(0..200)).filter_map(|_| "abé".chars().choose(&mut random)).collect()
            });
            let mut row: Vec<i64> = (0..=b.chars().count() as i64).collect();
            for letter in a.chars() {
                let above = row.clone();
                row[0] += 1;
                for (at, other) in b.chars().enumerate() {
                    row[at + 1] = (above[at] + i64::from(letter != other)).min(above[at + 1].min(row[at]) + 1);
                }
            }
            assert_eq!(distance(&a, &b).ok(), row.pop(), "{a} {b}");
        }
    }
}
