//! What an operation touches. Routing, ordering, access control, batching and tracing read it from here, so that they
//! need not know each operation.

use super::{Condition, Cursor, JobStep, Op, Slot, SlotSet, Target, Value, affinity_of, slot_of};
use bytes::Bytes;

/// A borrowed description of an operation. Making one neither allocates nor visits the keys.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Footprint<'a> {
    /// The operation's name in traces.
    pub name: &'static str,
    /// The map that it names.
    pub map: Option<&'a str>,
    /// Where it runs and which entries it touches.
    pub keys: Keys<'a>,
    /// What it may do to them.
    pub access: Access<'a>,
    /// What it carries besides [`Footprint::keys`].
    pub argument: Argument<'a>,
}

/// The entries that an operation touches.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Keys<'a> {
    /// One entry of the map and nothing else. Such an operation takes the fast path, and gets of other keys pass it.
    One(&'a Bytes),
    /// These entries.
    Many(&'a [Bytes]),
    /// These entries, with their new values.
    Entries(&'a [(Bytes, Value)]),
    /// Entries of one slot: those that are checked, and those that are written.
    Checked(&'a [(Bytes, Condition)], &'a [(Bytes, Option<Value>)]),
    /// Any entry in this key's slot.
    SlotOf(&'a Bytes),
    /// No key. It runs in this slot's partition, and writes to no other slot.
    Slot(Slot),
    /// No key. It may write anywhere in this slot's partition.
    Partition(Slot),
    /// Every partition.
    Grid,
}

/// What an operation may do.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Access<'a> {
    /// It only reads.
    Read,
    /// It may write.
    Write,
    /// It runs the user code registered under this name, which may write to any map.
    Task(&'a str),
}

/// An operation's input besides its keys. A retry must repeat a value or a number exactly.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Argument<'a> {
    /// Nothing of notable size.
    None,
    /// The value to write.
    Value(&'a [u8]),
    /// The number to add.
    Number(i64),
    /// This many bytes, which a retry may encode differently.
    Opaque(usize),
}

impl Op {
    /// What the operation touches.
    // Always inlined, so that a caller computes only the fields that it reads.
    #[doc(hidden)]
    #[inline(always)]
    pub fn footprint(&self) -> Footprint<'_> {
        use Access::{Read, Write};
        use Argument::{Number, Opaque};
        let (name, map, keys, access, argument) = match self {
            Op::Get { map, key } => ("get", Some(&**map), Keys::One(key), Read, Argument::None),
            Op::GetMany { map, keys } => ("get_many", Some(&**map), Keys::Many(keys), Read, Argument::None),
            Op::Put { map, key, value, .. } => {
                ("put", Some(&**map), Keys::One(key), Write, Argument::Value(&value.data))
            }
            Op::Touch { map, key, .. } => ("touch", Some(&**map), Keys::One(key), Write, Argument::None),
            Op::PutMany { map, entries } => ("put_many", Some(&**map), Keys::Entries(entries), Write, Argument::None),
            Op::Delete { map, key, .. } => ("delete", Some(&**map), Keys::One(key), Write, Argument::None),
            Op::Increment { map, key, delta } => ("increment", Some(&**map), Keys::One(key), Write, Number(*delta)),
            Op::Transact { map, checks, writes } => {
                ("transact", Some(&**map), Keys::Checked(checks, writes), Write, Argument::None)
            }
            Op::Scan { map, prefix, from, .. } => {
                let (slot, bytes) = slot_and_size(from.as_ref());
                ("scan", Some(&**map), Keys::Slot(slot), Read, Opaque(prefix.len() + bytes))
            }
            Op::Size { map, slot } => ("size", Some(&**map), slot.map_or(Keys::Grid, Keys::Slot), Read, Argument::None),
            Op::Clear { map, from, .. } => {
                let (slot, bytes) = slot_and_size(from.as_ref());
                ("clear", Some(&**map), Keys::Partition(slot), Write, Opaque(bytes))
            }
            Op::Forget { slot, .. } => ("forget", None, Keys::Partition(*slot), Write, Argument::None),
            Op::Barrier { slot } => ("barrier", None, Keys::Slot(*slot), Read, Argument::None),
            Op::QuorumProbe { slot } => ("quorum_probe", None, Keys::Slot(*slot), Read, Argument::None),
            Op::Job { slot, step, .. } => {
                let access = if matches!(step, JobStep::Get | JobStep::List) { Read } else { Write };
                ("job", None, Keys::Slot(*slot), access, Argument::None)
            }
            Op::Task { name, key, payload, .. } => {
                ("task", None, Keys::SlotOf(key), Access::Task(name), Opaque(payload.data.len()))
            }
            Op::PartitionTask { name, slots, payload, .. } => {
                ("partition_task", None, Keys::Partition(slots.0), Access::Task(name), Opaque(payload.data.len()))
            }
            Op::Transaction(transaction) => return transaction.footprint(),
            Op::Redis(batch) => return batch.footprint(),
            Op::Table(op) => return op.footprint(),
            Op::Step(step) => return step.footprint(),
            Op::Repartition(step) => return Footprint { name: "repartition_step", ..step.footprint() },
        };
        Footprint { name, map, keys, access, argument }
    }
}

/// The slot at which a walk continues, and the size of the cursor's key.
#[inline]
fn slot_and_size(from: Option<&Cursor>) -> (Slot, usize) {
    from.map_or((Slot(0), 0), |from| (from.slot, from.after.as_ref().map_or(0, Bytes::len)))
}

impl Footprint<'_> {
    /// Whether it only reads. A task may write and counts as a write.
    #[inline]
    pub fn is_read(&self) -> bool {
        matches!(self.access, Access::Read)
    }

    /// Whether it runs user code.
    #[inline]
    pub fn is_task(&self) -> bool {
        matches!(self.access, Access::Task(_))
    }

    /// The bytes of its keys, values and payload.
    #[inline]
    pub fn size(&self) -> usize {
        let argument = match self.argument {
            Argument::None | Argument::Number(_) => 0,
            Argument::Value(value) => value.len(),
            Argument::Opaque(bytes) => bytes,
        };
        self.keys.size() + argument
    }
}

impl<'a> Keys<'a> {
    /// The keys that are named, in the request's order.
    pub fn iter(self) -> impl Iterator<Item = &'a Bytes> {
        let (mut keys, mut entries, mut checks, mut writes) = (&[][..], &[][..], &[][..], &[][..]);
        match self {
            Keys::One(key) | Keys::SlotOf(key) => keys = std::slice::from_ref(key),
            Keys::Many(many) => keys = many,
            Keys::Entries(many) => entries = many,
            Keys::Checked(checked, written) => (checks, writes) = (checked, written),
            Keys::Slot(_) | Keys::Partition(_) | Keys::Grid => {}
        }
        keys.iter().chain(keys_of(entries)).chain(keys_of(checks)).chain(keys_of(writes))
    }

    /// The key that decides where the operation goes.
    #[inline]
    pub fn first(self) -> Option<&'a Bytes> {
        match self {
            Keys::One(key) | Keys::SlotOf(key) => Some(key),
            many => many.iter().next(),
        }
    }

    /// The slot that the operation is addressed by, if it names no key.
    #[inline]
    pub fn slot(self) -> Option<Slot> {
        match self {
            Keys::Slot(slot) | Keys::Partition(slot) => Some(slot),
            _ => None,
        }
    }

    /// The routing target.
    #[inline]
    pub fn target(self) -> Target<'a> {
        match self {
            Keys::Slot(slot) | Keys::Partition(slot) => Target::Slot(slot),
            Keys::Grid => Target::Grid,
            named => named.first().map_or(Target::Nowhere, Target::Key),
        }
    }

    /// The slots that a write reaches, given the request's affinity. Empty if it ranges over a partition.
    pub fn reach(self, affinity: Option<&[u8]>) -> SlotSet {
        let slot = |key: &Bytes| slot_of(affinity.unwrap_or_else(|| affinity_of(key)));
        let mut reach: SlotSet = match self {
            Keys::Partition(_) => return SlotSet::new(),
            Keys::Entries(entries) => keys_of(entries).map(slot).collect(),
            keys => keys.slot().or_else(|| keys.first().map(slot)).into_iter().collect(),
        };
        reach.sort_unstable();
        reach.dedup();
        reach
    }

    /// The bytes of the keys and of the values that come with them.
    #[inline]
    fn size(self) -> usize {
        match self {
            Keys::One(key) | Keys::SlotOf(key) => key.len(),
            Keys::Many(keys) => keys.iter().map(Bytes::len).sum(),
            Keys::Entries(entries) => entries.iter().map(|(key, value)| key.len() + value.data.len()).sum(),
            Keys::Checked(checks, writes) => {
                let checked = checks.iter().map(|(key, condition)| match condition {
                    Condition::Value(value) => key.len() + value.data.len(),
                    _ => key.len(),
                });
                let written =
                    writes.iter().map(|(key, value)| key.len() + value.as_ref().map_or(0, |value| value.data.len()));
                checked.chain(written).sum()
            }
            Keys::Slot(_) | Keys::Partition(_) | Keys::Grid => 0,
        }
    }
}

fn keys_of<T>(pairs: &[(Bytes, T)]) -> impl Iterator<Item = &Bytes> {
    pairs.iter().map(|(key, _)| key)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::types::redis::{RedisBatch, Scope};
    use crate::types::table::{self, TableOp};
    use crate::types::transaction::{Action, Item, Step, Transaction};
    use crate::types::{JobId, MapId, TaskPayload, ValueCodec, msgpack};

    fn key(text: &'static str) -> Bytes {
        Bytes::from_static(text.as_bytes())
    }

    /// Name, map, access, target, size, and the number of slots reached.
    fn summary(op: &Op) -> String {
        let footprint @ Footprint { name, map, keys, access, .. } = op.footprint();
        let target = match keys.target() {
            Target::Key(key) => key.escape_ascii().to_string(),
            Target::Slot(slot) => format!("#{}", slot.0),
            other => format!("{other:?}"),
        };
        format!("{name} {} {access:?} {target} {} {}", map.unwrap_or("-"), footprint.size(), keys.reach(None).len())
    }

    /// Every operation, with its summary.
    fn examples() -> Vec<(Op, &'static str)> {
        let (map, value, slot, until) = (|| "m".to_owned(), || Value::utf8("123"), Slot(7), Slot(9));
        let from = || Some(Cursor { map: MapId(1), slot, after: Some(key("ab")) });
        let payload = || TaskPayload { codec: ValueCodec::Json, data: key("12345") };
        let id = 3;
        let redis = |scope, writes| RedisBatch { scope, database: 0, writes, defers: false, units: key("12345") };
        let item = |action| Item { map: map(), key: key("k"), affinity: None, condition: Condition::Always, action };
        let transaction = |action| Op::Transaction(Transaction { items: vec![item(action)], task: None });
        let step = Step { slot, is_read: false, is_once: false, message: key("12") };
        let append = TableOp { map: map(), action: table::Action::Append(key("s"), vec![value()]) };
        let task = |name: &str| Op::Task { name: name.into(), key: key("k"), payload: payload(), id };
        let wide = |name: &str| Op::PartitionTask { name: name.into(), slots: (slot, until), payload: payload(), id };
        let (checks, writes) =
            (vec![(key("c"), Condition::Value(value()))], vec![(key("w"), Some(value())), (key("d"), None)]);
        let condition = Condition::Value(value());
        let put = Op::Put { map: map(), key: key("k"), value: value(), condition, previous: false, ttl_ms: None };
        let delete = Op::Delete { map: map(), key: key("k"), condition: Condition::Value(value()), previous: true };
        let entries = vec![(key("a"), value()), (key("b"), value()), (key("a"), value())];
        let scan = Op::Scan { map: map(), prefix: key("p"), from: from(), until, limit: 1, max_bytes: 1 };
        vec![
            (Op::Get { map: map(), key: key("k") }, "get m Read k 1 1"),
            (Op::GetMany { map: map(), keys: vec![key("a"), key("b")] }, "get_many m Read a 2 1"),
            (Op::GetMany { map: map(), keys: Vec::new() }, "get_many m Read Nowhere 0 0"),
            (put, "put m Write k 4 1"),
            (Op::Touch { map: map(), key: key("k"), ttl_ms: None }, "touch m Write k 1 1"),
            (Op::PutMany { map: map(), entries }, "put_many m Write a 12 2"),
            (delete, "delete m Write k 1 1"),
            (Op::Increment { map: map(), key: key("k"), delta: 1 }, "increment m Write k 1 1"),
            (Op::Transact { map: map(), checks, writes: writes.clone() }, "transact m Write c 9 1"),
            (Op::Transact { map: map(), checks: Vec::new(), writes }, "transact m Write w 5 1"),
            (scan, "scan m Read #7 3 1"),
            (Op::Size { map: map(), slot: Some(slot) }, "size m Read #7 0 1"),
            (Op::Size { map: map(), slot: None }, "size m Read Grid 0 0"),
            (Op::Clear { map: map(), from: from(), until, limit: 1 }, "clear m Write #7 2 0"),
            (Op::Clear { map: map(), from: None, until, limit: 1 }, "clear m Write #0 0 0"),
            (Op::Forget { map: MapId(1), slot, limit: 1 }, "forget - Write #7 0 0"),
            (Op::Barrier { slot }, "barrier - Read #7 0 1"),
            (Op::Job { slot, id: JobId::default(), step: JobStep::List }, "job - Read #7 0 1"),
            (Op::Job { slot, id: JobId::default(), step: JobStep::Cancel }, "job - Write #7 0 1"),
            (task("t"), "task - Task(\"t\") k 6 1"),
            (wide("t"), "partition_task - Task(\"t\") #7 5 0"),
            (Op::QuorumProbe { slot }, "quorum_probe - Read #7 0 1"),
            (transaction(Action::Get), "transaction - Read k 2 1"),
            (transaction(Action::Put(value(), None)), "transaction - Write k 5 1"),
            (Op::Redis(redis(Scope::Key(key("k")), false)), "redis redis Read k 6 1"),
            (Op::Redis(redis(Scope::Slots(slot, until), true)), "redis redis Write #7 5 0"),
            (Op::Table(append), "append_rows m Write s 4 1"),
            (Op::Step(step.clone()), "transaction_step - Write #7 2 1"),
            (Op::Repartition(step), "repartition_step - Write #7 2 1"),
        ]
    }

    #[test]
    fn every_operation_has_its_footprint() {
        for (op, expected) in examples() {
            assert_eq!(summary(&op), expected);
        }
    }

    #[test]
    fn every_operation_survives_its_encoding() {
        for (op, _) in examples() {
            let bytes = rmp_serde::to_vec_named(&op).expect("encodes");
            assert_eq!(msgpack::from_slice::<Op>(&bytes).expect("decodes"), op);
        }
    }
}
