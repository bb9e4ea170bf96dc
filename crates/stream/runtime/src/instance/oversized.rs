//! Makes dead letters of the entries that a map sink's map would refuse even if it were empty.

use super::Instance;
use super::publish::letter_write;
use keystead_base::error::Result;
use keystead_base::types::{Eviction, MapDescriptor, StoredValue};
use keystead_partition::executor::{Commit, MapWrite};
use keystead_partition::rows::map_row;
use keystead_stream::engine::{ErrorPolicy, dead_letter};
use keystead_stream::{Error, ErrorKind};
use std::ops::RangeInclusive;

pub(super) struct Oversized {
    /// This shard's share of the map's bytes.
    share: u64,
    map: MapDescriptor,
    letters: MapDescriptor,
    slots: RangeInclusive<u16>,
    /// Starts the keys of the dead letters.
    origin: String,
}

impl Oversized {
    /// `None` unless the node writes a map that refuses entries for their size, under the policy `DeadLetter`.
    pub fn of(instance: &Instance, node: usize) -> Result<Option<Oversized>> {
        let (layout, shard) = (instance.layout(), instance.endpoint.shard);
        let last = layout.graph.nodes.len() - 1;
        let sets_aside = layout.graph.on_error == ErrorPolicy::DeadLetter && node != last;
        let refuses = |map: &MapDescriptor| map.options.max_bytes > 0 && map.options.eviction == Eviction::None;
        let Some(map) = instance.map_of(node)?.filter(|map| sets_aside && refuses(map)) else { return Ok(None) };
        Ok(instance.map_of(last)?.map(|letters| Oversized {
            share: map.options.shares(instance.endpoint.port.count).1,
            map,
            letters,
            slots: layout.slots(shard).numbers(),
            origin: format!("{}/{:016x}/{shard}", layout.graph.nodes[node].uid, layout.launch),
        }))
    }

    /// What an entry counts towards the share.
    fn stored_bytes(&self, write: &MapWrite) -> u64 {
        let Some(value) = write.value.clone() else { return 0 };
        let stored = StoredValue { revision: 0, value, expires_ms: self.map.options.ttl_ms }.encode();
        (map_row(write.slot, self.map.id, &write.key).len() + stored.len()) as u64
    }

    /// Takes such entries out of `writes`, and adds their letters to the commit, numbered from `first`. Returns how many.
    pub fn set_aside(&self, writes: &mut Vec<MapWrite>, first: u64, commit: &mut Commit) -> Result<u64> {
        let size = |write: &MapWrite| self.stored_bytes(write);
        let letter = |(write, number): (MapWrite, u64)| {
            let cause =
                format!("an entry has {} bytes, and a partition's share of the map is {}", size(&write), self.share);
            let error = Error::new(ErrorKind::TooLarge, cause).at(format!(
                "map {:?}, key {}",
                self.map.name,
                write.key.escape_ascii()
            ));
            let value = write.value.map(|value| value.data).unwrap_or_default();
            let letter = dead_letter(&error, &String::from_utf8_lossy(&value));
            letter_write(&self.letters, &self.slots, &format!("{}/{number:020}", self.origin), letter)
        };
        let letters = writes
            .extract_if(.., |write| size(write) > self.share)
            .zip(first..)
            .map(letter)
            .collect::<Result<Vec<_>>>()?;
        let count = letters.len() as u64;
        commit.maps.extend((count > 0).then(|| (self.letters.clone(), letters)));
        Ok(count)
    }
}
