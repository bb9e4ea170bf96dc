//! SQL's writes: conditional changes of many entries, appends, and sequences.

use super::conditions::holds;
use super::{Done, Scope, check_entry, check_key};
use crate::entry::RowWrite;
use crate::rows;
use keystead_base::error::{Code, Error, Result};
use keystead_base::types::table::{Action, Change, appended_key};
use keystead_base::types::{Condition, ReplyBody, Slot, TaskPayload, ValueCodec, slot_of};

/// A shard's first number is the time shifted by this, so that a table that is created again repeats no number.
const NUMBER_BITS_PER_MS: u32 = 20;

pub(super) fn execute(scope: &mut Scope<'_>, action: &Action) -> Result<Done> {
    let mut writes = Vec::new();
    scope.next_revision();
    let numbers = match action {
        Action::Change(_, changes) => change(scope, changes, &mut writes)?,
        Action::Append(shard, values) => {
            let start = scope.view.now_ms() << NUMBER_BITS_PER_MS;
            let first = reserve(scope, (scope.slot(shard), shard), start, values.len() as u64, &mut writes)?;
            for (number, value) in (first..).zip(values) {
                let key = appended_key(shard, number);
                check_entry(scope.map, &key, value)?;
                writes.push(scope.put(&key, value));
            }
            vec![first]
        }
        Action::Reserve(name, count) => vec![reserve(scope, (slot_of(name), name), 1, *count, &mut writes)?],
    };
    let data = rmp_serde::to_vec(&numbers).map_err(|error| Error::internal(error.to_string()))?.into();
    Ok(Done { body: ReplyBody::Task(TaskPayload { codec: ValueCodec::Msgpack, data }), writes })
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

/// Returns the first of `count` numbers.
fn reserve(
    scope: &Scope<'_>,
    (slot, name): (Slot, &[u8]),
    start: u64,
    count: u64,
    writes: &mut Vec<RowWrite>,
) -> Result<u64> {
    let row = rows::sequence_row(slot, scope.map.id, name);
    let first = scope.view.get(&row)?.map_or(Some(start), |stored| rows::decode_number(&stored));
    let first = first.ok_or_else(|| Error::new(Code::CorruptRow, "a sequence's row cannot be decoded"))?;
    let next = first.checked_add(count).ok_or_else(|| Error::new(Code::NumberOverflow, "a sequence has ended"))?;
    writes.push(RowWrite::put(row, rows::encode_number(next)));
    Ok(first)
}
