//! Multi-entry operations: split by partition, executed concurrently, merged in input order.

use super::ops::unexpected;
use super::{CallOptions, Client, Written};
use bytes::Bytes;
use keystead_base::error::{Error, Result};
use keystead_base::types::{Op, ReplyBody, Slot, StoredValue, Value, affinity_of, slot_of};
use std::collections::BTreeMap;

/// The maximum number of entries per request.
const MAX_GROUP_ENTRIES: usize = 1024;
/// The size in bytes at which a request is full; a request becomes one log entry.
const MAX_GROUP_BYTES: usize = 512 << 10;

/// The input positions that form one request.
type Group = Vec<usize>;

/// Groups positions by partition and bounds each group. Positions of one slot stay together and in order regardless of
/// size, because a single-slot request is atomic and must not be split.
fn groups(slots: &[Slot], sizes: &[usize], boundaries: &[u16]) -> Vec<Group> {
    // Until the partitions are known, treat each slot as its own partition.
    let partition = |slot: Slot| match boundaries {
        [] => usize::from(slot.0),
        known => known.partition_point(|first| *first <= slot.0),
    };
    let mut by_slot: BTreeMap<(usize, Slot), Group> = BTreeMap::new();
    for (at, slot) in slots.iter().enumerate() {
        by_slot.entry((partition(*slot), *slot)).or_default().push(at);
    }
    let mut all: Vec<(usize, usize, Group)> = Vec::new();
    for ((partition, _), group) in by_slot {
        let bytes: usize = group.iter().map(|at| sizes[*at]).sum();
        match all.last_mut() {
            Some((of, so_far, last))
                if *of == partition
                    && last.len() + group.len() <= MAX_GROUP_ENTRIES
                    && *so_far + bytes <= MAX_GROUP_BYTES =>
            {
                *so_far += bytes;
                last.extend(group);
            }
            _ => all.push((partition, bytes, group)),
        }
    }
    all.into_iter().map(|(_, _, group)| group).collect()
}

fn slots_of_keys<'a>(keys: impl Iterator<Item = &'a Bytes>) -> Vec<Slot> {
    keys.map(|key| slot_of(affinity_of(key))).collect()
}

impl Client {
    /// The partitions' first slots, ascending, as far as known.
    pub(super) fn boundaries(&self) -> Vec<u16> {
        self.shared.routing_view.read().boundaries.clone()
    }

    /// Reads entries, each linearizably, with one request per partition. Results are in the order of `keys`.
    ///
    /// # Errors
    /// The error of the first partition that failed.
    pub async fn get_many<K: AsRef<[u8]>>(&self, map: &str, keys: &[K]) -> Result<Vec<Option<StoredValue>>> {
        let keys: Vec<Bytes> = keys.iter().map(|key| Bytes::copy_from_slice(key.as_ref())).collect();
        let groups = groups(&slots_of_keys(keys.iter()), &vec![0; keys.len()], &self.boundaries());
        let requests = groups.iter().map(|group| {
            let keys = group.iter().map(|at| keys[*at].clone()).collect();
            self.execute(Op::GetMany { map: map.to_owned(), keys }, CallOptions::default())
        });
        let replies = futures::future::join_all(requests).await;
        let mut merged = vec![None; keys.len()];
        for (group, reply) in groups.iter().zip(replies) {
            let reply = reply?;
            let ReplyBody::Entries(entries) = reply.body else { return Err(unexpected(&reply)) };
            if entries.len() != group.len() {
                return Err(Error::internal("a reply with fewer entries than keys"));
            }
            for (at, entry) in group.iter().zip(entries) {
                merged[*at] = entry;
            }
        }
        Ok(merged)
    }

    /// Writes entries with one request per partition (several for very many entries). Atomic only when all keys share a
    /// slot; otherwise some entries may be written although an error is returned. Returns one result per entry, in
    /// order. Entries get the map's default time to live.
    ///
    /// # Errors
    /// The error of the first partition that failed.
    pub async fn put_many<K: AsRef<[u8]>>(
        &self,
        map: &str,
        entries: impl IntoIterator<Item = (K, Value)>,
    ) -> Result<Vec<Written>> {
        let entries: Vec<(Bytes, Value)> =
            entries.into_iter().map(|(key, value)| (Bytes::copy_from_slice(key.as_ref()), value)).collect();
        let sizes: Vec<usize> = entries.iter().map(|(key, value)| key.len() + value.data.len()).collect();
        let slots = slots_of_keys(entries.iter().map(|(key, _)| key));
        let groups = groups(&slots, &sizes, &self.boundaries());
        let codec = entries.first().map(|(_, value)| value.codec);
        let requests = groups.iter().map(|group| {
            let entries = group.iter().map(|at| entries[*at].clone()).collect();
            self.write(Op::PutMany { map: map.to_owned(), entries }, codec)
        });
        let replies = futures::future::join_all(requests).await;
        let mut merged: Vec<Option<Written>> = vec![None; entries.len()];
        for (group, reply) in groups.iter().zip(replies) {
            let reply = reply?;
            let ReplyBody::Written { revision, .. } = reply.body else { return Err(unexpected(&reply)) };
            for at in group {
                merged[*at] = Some(Written { revision, served: reply.served.clone() });
            }
        }
        Ok(merged.into_iter().flatten().collect())
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;

    proptest! {
        #[test]
        fn every_position_is_in_one_group_of_one_partition(
            slots in proptest::collection::vec(0u16..16384, 0..200),
            boundaries in proptest::collection::btree_set(1u16..16384, 0..20),
        ) {
            let slots: Vec<Slot> = slots.into_iter().map(Slot).collect();
            let boundaries: Vec<u16> = std::iter::once(0).chain(boundaries).collect();
            let groups = groups(&slots, &vec![1; slots.len()], &boundaries);
            let mut seen: Vec<usize> = groups.concat();
            seen.sort_unstable();
            prop_assert_eq!(seen, (0..slots.len()).collect::<Vec<_>>());
            for group in &groups {
                let partitions: std::collections::BTreeSet<usize> = group
                    .iter()
                    .map(|at| boundaries.partition_point(|first| *first <= slots[*at].0))
                    .collect();
                prop_assert_eq!(partitions.len(), 1);
            }
        }
    }

    #[test]
    fn large_groups_are_cut_but_never_within_a_slot() {
        let slots: Vec<Slot> = (0..3000u16).map(|at| Slot(at / 1500)).collect();
        let groups = groups(&slots, &vec![1; 3000], &[0]);
        assert_eq!(groups.iter().map(Vec::len).collect::<Vec<_>>(), [1500, 1500]);
    }
}
