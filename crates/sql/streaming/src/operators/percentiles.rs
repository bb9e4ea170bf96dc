//! The set of a running `PERCENTILE`. A row's cost does not depend on the number of values.
//!
//! Each percentage has a cursor: a place among the values, and the weight of those below it. A row changes that weight,
//! and a result moves the cursor to its rank. State is read only forwards, so each place is stored in both orders.
//!
//! | key | `order` | `values` |
//! |---|---|---|
//! | [`SUMMARY`] | the total weight | the percentages, then each cursor's value, frequency and weight below |
//! | [`RISING`] or [`FALLING`], value, frequency | the rows | value, frequency |

use super::calls::{Delta, Tally};
use super::state::{Sorted, damaged};
use crate::aggregates::{Call, percentile};
use crate::data::{Value, codec};
use keystead_stream::Result;
use keystead_stream::engine::Context;

const SUMMARY: &[u8] = &[0];
const RISING: u8 = 1;
const FALLING: u8 = 2;
/// It is below all values.
const FIRST_CURSOR: [Value; 3] = [Value::Null, Value::Null, Value::Int(0)];

fn set_key(key: &mut Vec<u8>, direction: u8, place: &[Value]) {
    key.clear();
    key.push(direction);
    place.iter().for_each(|value| codec::put_sortable(key, value, direction == FALLING, true));
}

fn weight(call: &Call, rows: u64, frequency: i64) -> Result<i64> {
    let rows = if call.is_distinct { rows.min(1) } else { rows };
    rows.cast_signed().checked_mul(frequency).ok_or_else(percentile::overflow)
}

/// Adds or retracts a row. `key` is scratch space.
pub(super) fn update(
    call: &Call,
    entries: &mut Sorted<Tally>,
    cx: &Context<'_>,
    delta: Delta<'_>,
    key: &mut Vec<u8>,
) -> Result<()> {
    let frequency = percentile::frequency(delta.row, &call.arguments);
    if frequency == 0 || !call.takes(delta.row) {
        return Ok(());
    }
    let place = [delta.row[call.arguments[0]].clone(), Value::Int(frequency)];
    set_key(key, RISING, &place);
    let before = entries.get(cx, key)?.map_or(0, |tally| tally.order);
    // The input may retract a row that this state never held.
    let Some(rows) = before.checked_add_signed(if delta.adds { 1 } else { -1 }) else { return Ok(()) };
    let change = weight(call, rows, frequency)? - weight(call, before, frequency)?;
    if entries.get(cx, SUMMARY)?.is_none() {
        let argument = &delta.row[call.arguments[1]];
        let cursors = percentile::percentages(argument)?.into_iter().flat_map(|_| FIRST_CURSOR);
        let values = [argument.clone()].into_iter().chain(cursors).collect();
        entries.insert(SUMMARY, Tally { values, ..Tally::default() });
    }
    let summary = entries.get_mut(cx, SUMMARY)?.ok_or_else(damaged)?;
    summary.order = summary.order.cast_signed().checked_add(change).ok_or_else(percentile::overflow)?.cast_unsigned();
    for cursor in summary.values.rchunks_exact_mut(FIRST_CURSOR.len()).filter(|cursor| place[..] < cursor[..2]) {
        cursor[2] = Value::Int(cursor[2].as_int().ok_or_else(damaged)? + change);
    }
    if summary.order == 0 {
        entries.remove(cx, SUMMARY)?;
    }
    for direction in [RISING, FALLING] {
        set_key(key, direction, &place);
        match (before, rows) {
            (0, _) => entries.insert(key, Tally { order: rows, values: place.to_vec(), ..Tally::default() }),
            (_, 0) => drop(entries.remove(cx, key)?),
            _ => entries.get_mut(cx, key)?.ok_or_else(damaged)?.order = rows,
        }
    }
    Ok(())
}

pub(super) fn result(call: &Call, entries: &mut Sorted<Tally>, cx: &Context<'_>) -> Result<Value> {
    let Some(summary) = entries.get(cx, SUMMARY)? else { return Ok(Value::Null) };
    let (total, mut values, mut key) = (summary.order.cast_signed(), summary.values.clone(), Vec::new());
    let (argument, cursors) = values.split_first_mut().ok_or_else(damaged)?;
    let result = percentile::result(argument, total, |index, rank| {
        let cursor = cursors.as_chunks_mut::<{ FIRST_CURSOR.len() }>().0.get_mut(index).ok_or_else(damaged)?;
        move_to(rank, cursor, call, entries, cx, &mut key).map(|()| cursor[0].clone())
    })?;
    entries.get_mut(cx, SUMMARY)?.ok_or_else(damaged)?.values = values;
    Ok(result)
}

fn move_to(
    rank: i64,
    cursor: &mut [Value],
    call: &Call,
    entries: &mut Sorted<Tally>,
    cx: &Context<'_>,
    key: &mut Vec<u8>,
) -> Result<()> {
    let weight_of = |tally: &Tally| match tally.values[..] {
        [_, Value::Int(frequency)] => weight(call, tally.order, frequency),
        _ => Err(damaged()),
    };
    let mut below = cursor[2].as_int().ok_or_else(damaged)?;
    // The rows at the cursor may have been retracted.
    set_key(key, RISING, &cursor[..2]);
    let mut here = entries.get(cx, key)?.map_or(Ok(0), weight_of)?;
    while !(below..below + here).contains(&rank) {
        let direction = if rank < below { FALLING } else { RISING };
        set_key(key, direction, &cursor[..2]);
        key.push(0);
        let (_, next) = entries.seek(cx, key)?.filter(|(key, _)| key[0] == direction).ok_or_else(damaged)?;
        let passed = std::mem::replace(&mut here, weight_of(next)?);
        below += if direction == RISING { passed } else { -here };
        cursor[..2].clone_from_slice(&next.values);
    }
    cursor[2] = Value::Int(below);
    Ok(())
}
