//! Takes each numbered row of a producer once, by a *mark* that commits with the rows.
//!
//! A mark's name is 0, the producer's id and, for puts, the partition's first and last slot, so that a partition with
//! other slots ignores it. Its value is 1, then a [`Mark`] as a MessagePack array.

use super::table::append;
use super::{Scope, check_entry};
use crate::entry::RowWrite;
use crate::rows;
use bytes::Bytes;
use keystead_base::error::{Code, Error, Result};
use keystead_base::types::table::{Numbered, Producer, Pushed};
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;
use xxhash_rust::xxh3::xxh3_64;

const VERSION: u8 = 1;
/// No sequence has a name that starts so.
const MARKS: &[u8] = &[0];
/// A new mark examines so many of its neighbours, and deletes the expired ones. Ids are hashes, so none is passed over
/// for long.
const SWEPT: usize = 4;

#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
struct Mark {
    /// Every row below this number is written.
    next: u64,
    until_ms: u64,
    /// Since when the producer is known. One that was forgotten counts from 0 again.
    since_ms: u64,
    /// [`Producer::request`].
    request: u64,
    /// The puts from `next` on, in order: each one's number, its hash and that of its key.
    unconfirmed: Vec<(u64, u32, u32)>,
}

impl Mark {
    fn decode(bytes: &[u8]) -> Result<Mark> {
        let mark = bytes.strip_prefix(&[VERSION]).and_then(|bytes| rmp_serde::from_slice(bytes).ok());
        mark.ok_or_else(|| Error::new(Code::CorruptRow, "a producer's row cannot be decoded"))
    }

    fn encode(&self) -> Bytes {
        [vec![VERSION], rmp_serde::to_vec(self).unwrap_or_default()].concat().into()
    }

    /// Notes the rows of a put, and returns the new ones. Behind a new row all are new, so that they keep their order.
    fn take<'a>(&mut self, [next, since_ms]: [u64; 2], rows: &'a [Numbered]) -> &'a [Numbered] {
        if since_ms < self.since_ms {
            return &[];
        } else if since_ms > self.since_ms {
            *self = Mark { since_ms, request: self.request, ..Mark::default() };
        }
        self.next = self.next.max(next);
        self.unconfirmed.retain(|(number, ..)| *number >= self.next);
        let sent = Vec::from_iter(rows.iter().map(|row| (row.number, row.hash, xxh3_64(&row.key) as u32)));
        // A put that does not come again may have overwritten one that does.
        let abandoned = self.unconfirmed.iter().filter(|put| sent.binary_search(put).is_err());
        let abandoned = BTreeMap::from_iter(abandoned.map(|(number, _, key)| (*key, *number)));
        let is_new = |put @ (number, _, key): &(u64, u32, u32)| {
            let is_overwritten = abandoned.get(key).is_some_and(|later| later > number);
            *number >= self.next && (is_overwritten || self.unconfirmed.binary_search(put).is_err())
        };
        let Some(first) = sent.iter().position(is_new) else { return &[] };
        self.unconfirmed.retain(|(number, ..)| *number < rows[first].number);
        self.unconfirmed.extend(&sent[first..]);
        &rows[first..]
    }
}

/// Returns the producer's next number before and after, unless [`Pushed`] says otherwise.
pub(super) fn execute(
    scope: &Scope<'_>,
    producer: &Producer,
    pushed: &Pushed,
    writes: &mut Vec<RowWrite>,
) -> Result<[u64; 2]> {
    let (prefix, slots) = match pushed {
        Pushed::Append(shard, ..) => (rows::sequence_row(scope.slot(shard), scope.map.id, MARKS), Vec::new()),
        Pushed::Put((first, last), ..) => {
            (rows::producer_row(*first, scope.map.id, MARKS), [first.0.to_be_bytes(), last.0.to_be_bytes()].concat())
        }
        Pushed::Begin(slot) | Pushed::Confirm(slot, ..) => (rows::producer_row(*slot, scope.map.id, MARKS), Vec::new()),
    };
    let (row, now_ms) = (Bytes::from([&prefix[..], &producer.id, &slots].concat()), scope.view.now_ms());
    let known = scope.view.get(&row)?.map(|mark| Mark::decode(&mark)).transpose()?;
    let mut mark = known.clone().unwrap_or(Mark { request: producer.request, ..Mark::default() });
    if mark.request != producer.request && !matches!(pushed, Pushed::Put(..)) {
        return Err(Error::new(Code::InvalidRequest, "this name or key has been used for other rows")
            .remedy("repeat the first request unchanged, or use a new one"));
    }
    let before = mark.next;
    let has_changed = match pushed {
        Pushed::Append(shard, first, values) => {
            let new = before.checked_sub(*first).and_then(|old| values.get(usize::try_from(old).ok()?..));
            if let Some(new @ [_, ..]) = new {
                append(scope, shard, new, writes)?;
                mark.next += new.len() as u64;
            }
            mark.next > before
        }
        Pushed::Begin(_) => {
            mark.since_ms = known.as_ref().map_or(now_ms, |known| known.since_ms);
            known.is_none()
        }
        Pushed::Put(_, begun, rows) => {
            // Of the rows with one key, the last counts.
            let new = BTreeMap::from_iter(mark.take(*begun, rows).iter().map(|row| (&row.key, &row.value)));
            for (key, value) in &new {
                check_entry(scope.map, key, value)?;
                writes.push(scope.put(key, value));
            }
            !new.is_empty()
        }
        Pushed::Confirm(_, first, end) => {
            if known.is_some() && *first <= before {
                mark.next = before.max(*end);
            }
            mark.next > before
        }
    };
    if has_changed {
        if known.is_none() {
            sweep(scope, &prefix, &row, writes)?;
        }
        mark.until_ms = now_ms.saturating_add(producer.keep_ms);
        writes.push(RowWrite::put(row, mark.encode()));
    }
    Ok([before, if matches!(pushed, Pushed::Begin(_)) { mark.since_ms } else { mark.next }])
}

fn sweep(scope: &Scope<'_>, prefix: &[u8], new: &[u8], writes: &mut Vec<RowWrite>) -> Result<()> {
    let behind = scope.view.scan_rows(prefix, Some(new), SWEPT)?;
    let first = scope.view.scan_rows(prefix, None, SWEPT - behind.len())?;
    for (row, mark) in BTreeMap::from_iter(behind.into_iter().chain(first)) {
        writes.extend((Mark::decode(&mark)?.until_ms < scope.view.now_ms()).then(|| RowWrite::drop(row)));
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;
    use keystead_base::types::Value;

    #[test]
    fn a_mark_keeps_its_bytes() {
        let mark = Mark { next: 1, until_ms: 2, since_ms: 3, request: 4, unconfirmed: vec![(5, 6, 7)] };
        assert_eq!(mark.encode(), &b"\x01\x95\x01\x02\x03\x04\x91\x93\x05\x06\x07"[..]);
        assert_eq!(Mark::decode(&mark.encode()).unwrap(), mark);
    }

    #[test]
    fn a_put_is_skipped_only_if_it_is_confirmed_or_the_same() {
        let mut mark = Mark::default();
        let mut take = |begun, rows: &[(u64, u32)]| {
            let key = |number: u64| Bytes::from(vec![number as u8 % 5]);
            let row = |&(number, hash)| Numbered { number, hash, key: key(number), value: Value::utf8("") };
            Vec::from_iter(mark.take(begun, &Vec::from_iter(rows.iter().map(row))).iter().map(|row| row.number))
        };
        assert_eq!(take([0, 7], &[(0, 1), (2, 1), (5, 1)]), [0, 2, 5]);
        assert_eq!(take([0, 7], &[(0, 1), (2, 1), (5, 1), (6, 1)]), [6]);
        assert_eq!(take([0, 7], &[(0, 1), (2, 9), (5, 1)]), [2, 5], "the producer has started again with other rows");
        assert_eq!(take([0, 7], &[(0, 1), (2, 9)]), [0, 2], "row 5 has overwritten their key");
        assert_eq!(take([6, 7], &[(6, 1)]), [6]);
        assert_eq!(take([0, 7], &[(2, 1)]), [0; 0], "a late request");
        assert_eq!(take([0, 8], &[(0, 1)]), [0], "the producer was forgotten");
        assert_eq!(take([6, 7], &[(9, 1)]), [0; 0]);
    }
}
