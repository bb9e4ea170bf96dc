//! SQL's operations: conditional changes of many entries, appends and sequences, and the dispatch of the others.

use super::conditions::holds;
use super::{Done, Scope, check_entry, check_key, find, mirror, push};
use crate::entry::RowWrite;
use crate::{View, rows};
use bytes::Bytes;
use keystead_base::error::{Code, Error, Result};
use keystead_base::types::table::{Action, Change, Outcome, appended_key};
use keystead_base::types::{Condition, MapId, ReplyBody, Slot, Value, slot_of};

/// A shard's first number is the time shifted by this, so that a table that is created again repeats no number.
const NUMBER_BITS_PER_MS: u32 = 20;

pub(super) fn execute(scope: &mut Scope<'_>, action: &Action) -> Result<Done> {
    let mut writes = Vec::new();
    scope.next_revision();
    let outcome = match action {
        Action::Change(_, changes) => Outcome::Changed(change(scope, changes, &mut writes)?),
        Action::Append(shard, values) => Outcome::First(append(scope, shard, values, &mut writes)?),
        Action::Reserve(name, count) => {
            let row = rows::sequence_row(slot_of(name), scope.map.id, name);
            Outcome::First(reserve(scope.view, row, 1, *count, &mut writes)?)
        }
        Action::Mirror(shard, redis, key) => Outcome::Mirrored(mirror::copy(scope, shard, (*redis, key), &mut writes)?),
        Action::Push(producer, rows) => Outcome::Pushed(push::execute(scope, producer, rows, &mut writes)?),
        Action::Find(_, search) => Outcome::Found(find::execute(scope, search)?),
    };
    Ok(Done { body: ReplyBody::Table(outcome), writes })
}

/// Returns the number of the first row.
pub(super) fn append(scope: &Scope<'_>, shard: &[u8], values: &[Value], writes: &mut Vec<RowWrite>) -> Result<u64> {
    let first = reserve_rows(scope.view, (scope.slot(shard), scope.map.id), shard, values.len(), writes)?;
    for (number, value) in (first..).zip(values) {
        let key = appended_key(shard, number);
        check_entry(scope.map, &key, value)?;
        writes.push(scope.put(&key, value));
    }
    Ok(first)
}

fn change(scope: &Scope<'_>, changes: &[Change], writes: &mut Vec<RowWrite>) -> Result<Vec<u64>> {
    let mut failed = Vec::new();
    for (at, Change { key, condition, value }) in (0..).zip(changes) {
        value.as_ref().map_or_else(|| check_key(scope.map, key), |value| check_entry(scope.map, key, value))?;
        let present = if *condition == Condition::Always && value.is_some() { None } else { scope.present(key)? };
        match (value, present) {
            (_, present) if !holds(condition, present.as_ref()) => failed.push(at),
            // An update must not make an entry permanent.
            (Some(value), Some(present)) if scope.map.options.ttl_ms == 0 => {
                writes.push(scope.put_until(key, value, present.expires_ms));
            }
            (Some(value), _) => writes.push(scope.put(key, value)),
            (None, present) => writes.extend(present.map(|_| scope.delete(key))),
        }
    }
    Ok(failed)
}

/// Returns the number of the first of a shard's next rows.
pub(super) fn reserve_rows(
    view: &View,
    (slot, map): (Slot, MapId),
    shard: &[u8],
    count: usize,
    writes: &mut Vec<RowWrite>,
) -> Result<u64> {
    reserve(view, rows::sequence_row(slot, map, shard), view.now_ms() << NUMBER_BITS_PER_MS, count as u64, writes)
}

/// Returns the first of `count` numbers.
fn reserve(view: &View, row: Bytes, start: u64, count: u64, writes: &mut Vec<RowWrite>) -> Result<u64> {
    let stored = view.get(&row)?;
    let is_changed = stored.is_none() || count > 0;
    let first = stored.map_or(Some(start), |stored| rows::decode_number(&stored));
    let first = first.ok_or_else(|| Error::new(Code::CorruptRow, "a sequence's row cannot be decoded"))?;
    let next = first.checked_add(count).ok_or_else(|| Error::new(Code::NumberOverflow, "a sequence has ended"))?;
    writes.extend(is_changed.then(|| RowWrite::put(row, rows::encode_number(next))));
    Ok(first)
}
