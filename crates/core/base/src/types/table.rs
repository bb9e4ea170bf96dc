//! The operations behind SQL's tables. They travel only between peers.

use super::footprint::{Access, Argument, Footprint, Keys};
use super::{Condition, MapId, Slot, SlotRange, Value, affinity_of, slot_of};
use bytes::Bytes;
use keystead_index::Search;
use serde::{Deserialize, Serialize};

/// The length of a shard's name, and of the hexadecimal number behind it in the key of an appended row.
const SHARD_BYTES: usize = 6;
const NUMBER_BYTES: usize = 16;

/// An operation on a table's map. Its reply is an [`Outcome`].
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct TableOp {
    /// The map.
    pub map: String,
    /// What it does.
    pub action: Action,
}

/// What a [`TableOp`] does.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Action {
    /// Changes distinct entries in this slot's partition. Replies with [`Outcome::Changed`].
    Change(Slot, Vec<Change>),
    /// Appends values to a [`shard`] under consecutive numbers. Replies with [`Outcome::First`].
    Append(Bytes, Vec<Value>),
    /// Takes this many numbers of a named sequence, which starts at 1. Replies with [`Outcome::First`].
    Reserve(Bytes, u64),
    /// Searches an index in this slot's partition, at one moment.
    Find(SlotRange, Search),
    /// Writes those of a producer's rows that are new. Replies with [`Outcome::Pushed`].
    Push(Producer, Pushed),
    /// Copies entries to a [`shard_beside`] the Redis stream with this map and key. Replies with
    /// [`Outcome::Mirrored`].
    Mirror(Bytes, MapId, Bytes),
}

/// The reply to a [`TableOp`].
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Outcome {
    /// The indexes of the changes whose condition failed. The others are written.
    Changed(Vec<u64>),
    /// The first of the consecutive numbers that were taken.
    First(u64),
    /// The result of a search.
    Found(Found),
    /// The producer's next number before and after, except for [`Pushed::Begin`].
    Pushed([u64; 2]),
    /// How many entries were copied; 0 once the table has all and gets every further one.
    Mirrored(u64),
}

/// A sender of numbered rows. A partition remembers how far it has come.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Producer {
    /// The hash of its name.
    pub id: Bytes,
    /// It is remembered for at least this long after its last row.
    pub keep_ms: u64,
    /// If it sends only one request, the hash of that, and else 0. Another hash is refused.
    pub request: u64,
}

/// A producer's rows. Those that would leave a gap behind its next number are not taken.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Pushed {
    /// Appends values, from this number on, to a [`shard`].
    Append(Bytes, u64, Vec<Value>),
    /// Makes sure that this slot remembers the producer. Replies with its next number, and the time since when it does.
    Begin(Slot),
    /// Puts entries in the partition with this first and last slot, given the reply to [`Pushed::Begin`]. The numbers of
    /// other partitions are no gap.
    Put((Slot, Slot), [u64; 2], Vec<Numbered>),
    /// Notes in this slot that all partitions have the rows from one number up to another.
    Confirm(Slot, u64, u64),
}

/// A producer's row for a table with a key.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Numbered {
    /// Its number.
    pub number: u64,
    /// The hash of what the producer sent. Until a number is confirmed, it may be given to another row.
    pub hash: u32,
    /// Its key.
    pub key: Bytes,
    /// Its value.
    pub value: Value,
}

/// The result of [`Action::Find`].
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Found {
    /// The entries that may be in the ranges.
    Entries {
        /// In the order of the search.
        sorted: Vec<(Bytes, Value)>,
        /// Those whose place in the index is unknown.
        irregular: Vec<(Bytes, Value)>,
        /// Whether the ranges have entries behind the search's top.
        has_more: bool,
    },
    /// There are more than one reply takes.
    TooMany,
    /// The index is not complete. The number changes while it is being built.
    Building(u64),
}

/// A conditional put or delete.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Change {
    /// The entry's key.
    pub key: Bytes,
    /// What must hold of the entry.
    pub condition: Condition,
    /// `None` deletes it.
    pub value: Option<Value>,
}

impl Change {
    /// The size of its key and value.
    pub fn bytes(&self) -> usize {
        self.key.len() + self.value.as_ref().map_or(0, |value| value.data.len())
    }
}

impl TableOp {
    pub(super) fn footprint(&self) -> Footprint<'_> {
        let (name, keys, bytes) = match &self.action {
            Action::Change(slot, changes) => {
                let keys = if let [only] = &changes[..] { Keys::One(&only.key) } else { Keys::Partition(*slot) };
                ("change_rows", keys, changes.iter().map(Change::bytes).sum())
            }
            Action::Append(shard, values) => {
                ("append_rows", Keys::SlotOf(shard), values.iter().map(|value| value.data.len()).sum())
            }
            Action::Reserve(name, _) => ("reserve_numbers", Keys::Slot(slot_of(name)), name.len()),
            Action::Find(slots, search) => {
                let bytes = search.ranges.iter().map(|range| range.from.len() + range.to.len()).sum();
                ("find_rows", Keys::Slot(slots.first), bytes)
            }
            Action::Push(_, Pushed::Append(shard, _, values)) => {
                ("push_rows", Keys::SlotOf(shard), values.iter().map(|value| value.data.len()).sum())
            }
            Action::Push(_, Pushed::Put((slot, _), _, rows)) => {
                let bytes = rows.iter().map(|row| row.key.len() + row.value.data.len()).sum();
                ("push_rows", Keys::Partition(*slot), bytes)
            }
            Action::Mirror(shard, _, key) => ("mirror_stream", Keys::SlotOf(shard), key.len()),
            Action::Push(_, Pushed::Begin(slot) | Pushed::Confirm(slot, ..)) => ("push_rows", Keys::Slot(*slot), 0),
        };
        let access = if matches!(self.action, Action::Find(..)) { Access::Read } else { Access::Write };
        Footprint { name, map: Some(&self.map), keys, access, argument: Argument::Opaque(bytes) }
    }
}

/// The name of one shard of an append-only table. It is a hash tag, so the shard's rows share a slot.
pub fn shard(map: &str, index: u32) -> Bytes {
    format!("{{{:04x}}}", slot_of(format!("{map}/{index}").as_bytes()).0).into()
}

/// The name of a shard in the slot of a key.
pub fn shard_beside(key: &[u8]) -> Bytes {
    let slot = slot_of(affinity_of(key));
    let tag = tags().find(|tag| slot_of(tag) == slot).unwrap_or_default();
    [&b"{"[..], &tag, b"}"].concat().into()
}

/// Every slot has some of these.
fn tags() -> impl Iterator<Item = [u8; 4]> {
    let letters = b"0123456789abcdefghijklmnopqrstuvwxyz";
    (0..36_usize.pow(4)).map(|number| [3, 2, 1, 0].map(|place| letters[number / 36_usize.pow(place) % 36]))
}

/// The key of an appended row. Keys sort by their numbers.
pub fn appended_key(shard: &[u8], number: u64) -> Vec<u8> {
    [shard, format!("{number:016x}").as_bytes()].concat()
}

/// The shard and number of an appended row's key.
pub fn split_appended_key(key: &[u8]) -> Option<(&[u8], u64)> {
    let (shard @ [b'{', .., b'}'], number) = key.split_at_checked(SHARD_BYTES)? else { return None };
    let number = std::str::from_utf8(number).ok().filter(|number| number.len() == NUMBER_BYTES)?;
    Some((shard, u64::from_str_radix(number, 16).ok()?))
}

#[cfg(test)]
mod tests {
    use super::super::{Op, msgpack};
    use super::*;

    #[test]
    fn every_key_has_a_shard_beside_it() {
        let mut open = std::collections::BTreeSet::from_iter(0..super::super::SLOTS);
        assert!(tags().any(|tag| open.remove(&slot_of(&tag).0) && open.is_empty()));
        assert_eq!(shard_beside(b"a{0001}b"), "{0001}");
    }

    #[test]
    fn keys_and_operations_keep_their_bytes() {
        assert_eq!(shard("t", 0), "{2443}");
        assert_eq!(appended_key(b"{00ab}", 258), b"{00ab}0000000000000102");
        assert_eq!(split_appended_key(b"{00ab}0000000000000102"), Some((&b"{00ab}"[..], 258)));
        assert_eq!(split_appended_key(b"{00ab}102"), None);

        let change = Change { key: "k".into(), condition: Condition::Absent, value: None };
        let search =
            Search { index: 9, ranges: vec![keystead_index::Range::equal(&[])], is_descending: true, top: None };
        let actions: [(Action, &[u8]); 6] = [
            (Action::Mirror("s".into(), MapId(4), "k".into()), b"\xa6Mirror\x93\xc4\x01s\x04\xc4\x01k"),
            (
                Action::Find(SlotRange::new(3, 4), search),
                b"\xa4Find\x92\x82\xa5first\x03\xa4last\x04\x84\xa5index\x09\xa6ranges\x91\x82\xa4from\xc4\0\xa2to\xc4\x01\x02\
                  \xadis_descending\xc3\xa3top\xc0",
            ),
            (
                Action::Push(Producer { id: "p".into(), keep_ms: 5, request: 6 }, Pushed::Confirm(Slot(3), 1, 2)),
                b"\xa4Push\x92\x83\xa2id\xc4\x01p\xa7keep_ms\x05\xa7request\x06\x81\xa7Confirm\x93\x03\x01\x02",
            ),
            (Action::Reserve("s".into(), 2), b"\xa7Reserve\x92\xc4\x01s\x02"),
            (Action::Append("s".into(), Vec::new()), b"\xa6Append\x92\xc4\x01s\x90"),
            (
                Action::Change(Slot(3), vec![change]),
                b"\xa6Change\x92\x03\x91\x83\xa3key\xc4\x01k\xa9condition\xa6Absent\xa5value\xc0",
            ),
        ];
        for (action, bytes) in actions {
            let op = Op::Table(TableOp { map: "t".to_owned(), action });
            let bytes = [b"\x81\xa5Table\x82\xa3map\xa1t\xa6action\x81", bytes].concat();
            assert_eq!(rmp_serde::to_vec_named(&op).unwrap(), bytes);
            assert_eq!(msgpack::from_slice::<Op>(&bytes).unwrap(), op);
        }
    }
}
