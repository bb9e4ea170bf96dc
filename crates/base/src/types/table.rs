//! The operations behind SQL's writes to tables. They belong to format version 3, and travel only between peers.

use super::footprint::{Access, Argument, Footprint, Keys};
use super::{Condition, Slot, Value, slot_of};
use bytes::Bytes;
use serde::{Deserialize, Serialize};

/// The length of a shard's name, and of the hexadecimal number behind it in the key of an appended row.
const SHARD_BYTES: usize = 6;
const NUMBER_BYTES: usize = 16;

/// An operation on a table's map. Its reply is a list of numbers, as MessagePack in `ReplyBody::Task`.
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
    /// Changes distinct entries in this slot's partition. Replies with the indexes of those whose condition failed.
    Change(Slot, Vec<Change>),
    /// Appends values to a [`shard`] under consecutive numbers. Replies with the first.
    Append(Bytes, Vec<Value>),
    /// Takes this many numbers of a named sequence, which starts at 1. Replies with the first.
    Reserve(Bytes, u64),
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
        };
        Footprint { name, map: Some(&self.map), keys, access: Access::Write, argument: Argument::Opaque(bytes) }
    }
}

/// The name of one shard of an append-only table. It is a hash tag, so the shard's rows share a slot.
pub fn shard(map: &str, index: u32) -> Bytes {
    format!("{{{:04x}}}", slot_of(format!("{map}/{index}").as_bytes()).0).into()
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
    use super::super::{Operation, msgpack};
    use super::*;

    #[test]
    fn keys_and_operations_keep_their_bytes() {
        assert_eq!(shard("t", 0), "{2443}");
        assert_eq!(appended_key(b"{00ab}", 258), b"{00ab}0000000000000102");
        assert_eq!(split_appended_key(b"{00ab}0000000000000102"), Some((&b"{00ab}"[..], 258)));
        assert_eq!(split_appended_key(b"{00ab}102"), None);

        let change = Change { key: "k".into(), condition: Condition::Absent, value: None };
        let actions: [(Action, &[u8]); 3] = [
            (Action::Reserve("s".into(), 2), b"\xa7Reserve\x92\xc4\x01s\x02"),
            (Action::Append("s".into(), Vec::new()), b"\xa6Append\x92\xc4\x01s\x90"),
            (
                Action::Change(Slot(3), vec![change]),
                b"\xa6Change\x92\x03\x91\x83\xa3key\xc4\x01k\xa9condition\xa6Absent\xa5value\xc0",
            ),
        ];
        for (action, bytes) in actions {
            let op = Operation::Table(TableOp { map: "t".to_owned(), action });
            let bytes = [b"\x81\xa5Table\x82\xa3map\xa1t\xa6action\x81", bytes].concat();
            assert_eq!(rmp_serde::to_vec_named(&op).unwrap(), bytes);
            assert_eq!(msgpack::from_slice::<Operation>(&bytes).unwrap(), op);
        }
    }
}
