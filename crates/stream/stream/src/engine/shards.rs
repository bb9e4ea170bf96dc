//! The numbers of a pipeline's shards, and where records go after those have split.
//!
//! When `n` shards split, shard `s` keeps its number and the first part of its slots. Its other parts get the numbers
//! `s + n`, `s + 2n` and so on. Sender ids are therefore stable, and anything assigned modulo the shard count stays
//! within its original shard.

use super::graph::Routing;
use super::output::{partition_of, spread};
use super::record::{Cursor, Record};
use super::{Graph, Role, Section, StateSpec, savepoint::Form};
use crate::error::Result;
use std::collections::BTreeMap;

/// The counts of shards that a pipeline has had since its launch. Each divides the next.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Shards {
    former: Vec<u32>,
    count: u32,
}

impl Shards {
    /// `former` starts with the count at the launch.
    pub fn new(former: &[u32], count: u32) -> Self {
        Shards { former: former.to_vec(), count: count.max(1) }
    }

    /// The present count.
    pub fn count(&self) -> u32 {
        self.count
    }

    /// The count at the launch.
    pub fn at_launch(&self) -> u32 {
        self.former.first().copied().unwrap_or(self.count)
    }

    /// The earlier counts.
    pub fn former(&self) -> &[u32] {
        &self.former
    }

    /// As they are after a split.
    pub fn split_to(&self, count: u32) -> Self {
        Shards::new(&[&self.former[..], &[self.count]].concat(), count)
    }

    /// Each split's count before it, and its factor.
    fn splits(&self) -> impl DoubleEndedIterator<Item = (u32, u32)> {
        let after = |at: usize| self.former.get(at + 1).copied().unwrap_or(self.count);
        self.former.iter().enumerate().map(move |(at, before)| (*before, after(at) / before))
    }

    /// Which of the equal ranges of slots a shard has.
    pub fn range_of(&self, shard: u32) -> u32 {
        self.splits().fold(shard % self.at_launch(), |range, (before, factor)| range * factor + shard / before % factor)
    }

    /// The shard that has one of those ranges.
    pub fn at_range(&self, range: u32) -> u32 {
        let undo = |(range, shard), (before, factor)| (range / factor, shard + range % factor * before);
        let (first, shard) = self.splits().rev().fold((range, 0), undo);
        first + shard
    }

    /// The shard that has a slot.
    pub fn of_slot(&self, slot: u16) -> u32 {
        self.at_range(partition_of(slot, self.count))
    }

    /// The shard that this one was split from.
    pub fn parent(&self, shard: u32) -> Option<u32> {
        self.former.iter().rfind(|count| **count <= shard).map(|count| shard % count)
    }

    /// Its parent, if it is a part of the last split.
    pub fn recent_parent(&self, shard: u32) -> Option<u32> {
        self.parent(shard).filter(|_| self.former.last().is_some_and(|count| *count <= shard))
    }

    /// Divides records that were emitted before the last split among their receiver's parts. Positions stay.
    pub fn reroute(&self, routing: Routing, section: Section) -> Result<Vec<Section>> {
        let receiver_of = |record: &Record<'_>| match routing {
            Routing::Keyed => self.of_slot(record.scope.slot),
            _ => (spread(record.position) % u64::from(self.count)) as u32,
        };
        match (routing, self.former.last()) {
            (Routing::Forward, _) | (_, None) => return Ok(vec![section]),
            (Routing::Broadcast, Some(before)) => {
                let parts = (section.receiver..self.count).step_by(*before as usize);
                return Ok(parts.map(|receiver| Section { receiver, ..section.clone() }).collect());
            }
            _ => {}
        }
        let (mut cursor, mut parts) = (Cursor::default(), BTreeMap::<u32, (Cursor, Vec<u8>, u64, u32)>::new());
        while let Some(record) = cursor.read(&section.records)? {
            let (cursor, records, end, count) = parts.entry(receiver_of(&record)).or_default();
            cursor.write(records, &record);
            (*end, *count) = (record.position + 1, *count + 1);
        }
        let part = |(receiver, (_, records, end, count)): (u32, (Cursor, Vec<u8>, u64, u32))| Section {
            port: section.port,
            receiver,
            end,
            count,
            records: records.into(),
        };
        Ok(parts.into_iter().map(part).collect())
    }
}

/// What a split does with the rows of a state that belong to no key.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Keyless {
    /// The first part keeps them, and the others start without.
    Stay,
    /// Every part gets them.
    AreCopied,
    /// Only their operator knows what they mean, so they prevent the split.
    Refuse,
}

impl Keyless {
    /// For a state of a node with this role.
    pub fn of(role: &Role, state: &StateSpec) -> Self {
        match Form::of(state) {
            _ if matches!(role, Role::Push { .. }) => Keyless::Stay,
            Form::SplitList | Form::UnionList => Keyless::Stay,
            Form::Broadcast => Keyless::AreCopied,
            _ => Keyless::Refuse,
        }
    }

    /// The `uid/name` of a state without keys that prevents splits.
    pub fn refusing(graph: &Graph) -> Option<String> {
        graph.nodes.iter().find_map(|node| {
            let refuses = |state: &&StateSpec| state.key.is_none() && Keyless::of(&node.role, state) == Keyless::Refuse;
            node.states.iter().find(refuses).map(|state| format!("{}/{}", node.uid, state.name))
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::Timestamp;
    use crate::engine::{Kind, Output, Port};

    #[test]
    fn every_shard_lies_in_the_one_that_it_was_split_from() {
        let mut before = Shards::new(&[], 3);
        for count in [6, 30, 120] {
            let after = before.split_to(count);
            for slot in 0..16_384 {
                assert_eq!(after.of_slot(slot) % before.count(), before.of_slot(slot));
            }
            for shard in 0..count {
                assert_eq!(after.at_range(after.range_of(shard)), shard);
                let is_first = after.range_of(shard).is_multiple_of(count / before.count());
                assert_eq!(after.recent_parent(shard), (!is_first).then_some(shard % before.count()));
            }
            before = after;
        }
        assert_eq!([2, 4, 29, 119].map(|shard| before.parent(shard)), [None, Some(1), Some(5), Some(29)]);
    }

    #[test]
    fn rerouted_records_are_those_that_the_new_shards_would_have_got() {
        let (before, after) = (Shards::new(&[2], 4), Shards::new(&[2, 4], 12));
        for routing in [Routing::Keyed, Routing::Spread, Routing::Broadcast, Routing::Forward] {
            let emitted = |shards: &Shards| {
                let port = Port { routing, fixed_slot: None, dead_letters: false };
                let mut out = Output::among(vec![port], shards.clone(), 3, String::new());
                for number in 0..200_i64 {
                    out.emit(0, Kind::Insert, Timestamp(number), &number.to_be_bytes(), b"payload").unwrap();
                }
                out.take()
            };
            let rerouted = emitted(&before).into_iter().flat_map(|section| after.reroute(routing, section).unwrap());
            let mut both = [Vec::from_iter(rerouted), emitted(&after)];
            both.iter_mut().for_each(|sections| sections.sort_by_key(|section| section.receiver));
            assert_eq!(both[0], both[1], "{routing:?}");
        }
    }
}
