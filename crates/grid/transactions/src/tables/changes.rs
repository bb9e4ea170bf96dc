//! Divides a commit among the partitions, and sends it.

use super::{Commit, Outcome, Part, Parts, Rows, Seen, Share, slot_in};
use crate::limits::{LOCK_WAIT, RETRY_FOR};
use crate::links::Links;
use crate::messages::{Message, Named, decode, encode};
use bytes::Bytes;
use futures::channel::oneshot;
use futures::future::join_all;
use futures::{FutureExt, StreamExt, TryStreamExt, stream};
use keystead_base::clock;
use keystead_base::error::{Code, Error, Result, Retry};
use keystead_base::types::table::Change;
use keystead_base::types::{Condition, MapDescriptor, Slot, SlotRange, StoredValue, Value};
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

/// A part must fit into a log entry with its rows of indexes and journals. A commit up to this size is not staged.
const PART_BYTES: usize = 384 << 10;
/// What a row counts besides its key and value.
const ROW_BYTES: usize = 64;
const PARALLEL_PARTS: usize = 8;
/// How often a commit is divided again after a split or merge, and how long the local metadata gets to show that.
const REDIVISIONS: (u32, Duration) = (50, Duration::from_millis(10));

#[derive(Default)]
struct Building {
    parts: Vec<Part>,
    /// The size of the last part.
    bytes: usize,
    slots: BTreeSet<Slot>,
    seen: Vec<Seen>,
}

/// Keys that stay locked for a moment after a conflict. Dropping this unlocks them.
pub struct Reservation {
    /// Their entries.
    pub entries: Vec<(Bytes, Option<StoredValue>)>,
    id: u128,
    home: Slot,
    used: oneshot::Sender<()>,
}

/// The reads and writes of one commit. A key may occur once.
pub struct Changes {
    links: Arc<dyn Links>,
    /// By the slots of their partitions.
    shares: BTreeMap<SlotRange, Building>,
    written: Vec<MapDescriptor>,
    /// A slot that is written.
    home: Option<Slot>,
    bytes: usize,
}

impl Changes {
    /// A commit without rows.
    pub fn new(links: Arc<dyn Links>) -> Self {
        Changes { links, shares: BTreeMap::new(), written: Vec::new(), home: None, bytes: 0 }
    }

    fn rows(&mut self, map: &MapDescriptor, key: &[u8], value_bytes: usize) -> &mut Rows {
        let (slot, bytes) = (slot_in(map, key), ROW_BYTES + key.len() + value_bytes);
        let share = self.shares.entry(self.links.partition_of(slot)).or_default();
        if share.parts.is_empty() || share.bytes + bytes > PART_BYTES {
            share.parts.push(Part::new());
            share.bytes = 0;
        }
        share.slots.insert(slot);
        (share.bytes, self.bytes) = (share.bytes + bytes, self.bytes + bytes);
        let last = share.parts.len() - 1;
        let part = &mut share.parts[last];
        let at = part.iter().position(|rows| rows.map.0.id == map.id).unwrap_or(part.len());
        if at == part.len() {
            let (checked, changes, appended) = Default::default();
            part.push(Rows { map: Named(map.clone()), checked, changes, appended });
        }
        &mut part[at]
    }

    fn note_written(&mut self, map: &MapDescriptor, key: &[u8]) {
        self.home.get_or_insert_with(|| slot_in(map, key));
        if self.written.iter().all(|known| known.id != map.id) {
            self.written.push(map.clone());
        }
    }

    /// Requires a condition of an entry.
    pub fn check(&mut self, map: &MapDescriptor, key: Bytes, condition: Condition) {
        self.rows(map, &key, 0).checked.push((key, condition));
    }

    /// Requires that a scan or search of the partition with these slots would find the same.
    pub fn require(&mut self, partition: SlotRange, seen: Seen) {
        self.shares.entry(partition).or_default().seen.push(seen);
    }

    /// Adds a put or delete, and requires its condition.
    pub fn change(&mut self, map: &MapDescriptor, change: Change) {
        self.note_written(map, &change.key);
        self.rows(map, &change.key, change.bytes() - change.key.len()).changes.push(change);
    }

    /// Adds a row to a shard of an append-only table.
    pub fn append(&mut self, map: &MapDescriptor, shard: Bytes, value: Value) {
        self.note_written(map, &shard);
        self.rows(map, &shard, value.data.len()).appended.push((shard, value));
    }

    /// Writes everything, or after a conflict nothing and returns false. `id` is random.
    ///
    /// # Errors
    /// Why a partition does not take the rows, or is unavailable. The error says if the commit may have taken effect.
    pub async fn commit(self, id: u128) -> Result<bool> {
        Ok(self.send(id, false).await? == Outcome::Committed)
    }

    /// As [`Changes::commit`], for writes to one map. A conflict may leave a reservation, with which the next commit of
    /// these keys cannot lose again.
    ///
    /// # Errors
    /// As [`Changes::commit`].
    pub async fn commit_or_reserve(mut self, mut id: u128, reservation: &mut Option<Reservation>) -> Result<bool> {
        let (reserved, links) = (reservation.take(), self.links.clone());
        let Some(home) = &mut self.home else { return Ok(true) };
        if let Some(reserved) = reserved {
            (id, *home) = (reserved.id, reserved.home);
            // From now on a `Discard` could delete staged parts that a decision needs.
            let _ = reserved.used.send(());
        }
        let (home, reserves) = (*home, self.bytes <= PART_BYTES);
        let entries = match self.send(id, reserves).await? {
            Outcome::Reserved(entries) => entries,
            other => return Ok(other == Outcome::Committed),
        };
        let (used, is_used) = oneshot::channel();
        clock::spawn(async move {
            if is_used.await.is_err() {
                drop(links.call(Message::Discard(id).to(home), LOCK_WAIT).await);
            }
        });
        *reservation = Some(Reservation { entries, id, home, used });
        Ok(false)
    }

    /// A staged commit that meets a split or merge counts as a conflict, because its rows are no longer here.
    async fn send(mut self, id: u128, reserves: bool) -> Result<Outcome> {
        for _ in 0..REDIVISIONS.0 {
            let (links, home) = (self.links.clone(), self.home);
            let (outcome, shares) = self.send_once(id, reserves).await?;
            if outcome != Outcome::Repartitioned {
                return Ok(outcome);
            }
            clock::sleep(REDIVISIONS.1).await;
            self = Changes { home, ..Changes::new(links) };
            for (_, Share { slots, parts, seen }) in shares {
                let Parts::Inline(part) = parts else { return Ok(Outcome::Conflict) };
                // A scan is valid only in the partition that it has read.
                if !seen.is_empty() && self.links.partition_of(slots.first) != slots {
                    return Ok(Outcome::Conflict);
                }
                seen.into_iter().for_each(|seen| self.require(slots, seen));
                part.into_iter().for_each(|rows| self.add(rows));
            }
        }
        Ok(Outcome::Conflict)
    }

    fn add(&mut self, Rows { map: Named(map), checked, changes, appended }: Rows) {
        checked.into_iter().for_each(|(key, condition)| self.check(&map, key, condition));
        changes.into_iter().for_each(|change| self.change(&map, change));
        appended.into_iter().for_each(|(shard, value)| self.append(&map, shard, value));
    }

    /// Also returns the shares.
    async fn send_once(self, id: u128, reserves: bool) -> Result<(Outcome, Vec<(Slot, Share)>)> {
        let Changes { links, shares: built, written, home: Some(home), bytes } = self else {
            return Ok((Outcome::Committed, Vec::new()));
        };
        let mut commit = Box::new(Commit { id, maps: Named(written), slots: Vec::new(), shares: Vec::new(), reserves });
        let (mut staged, mut stores) = (Vec::new(), Vec::new());
        for (partition, Building { mut parts, slots, seen, .. }) in built {
            let slot = slots.first().copied().unwrap_or(partition.first);
            let parts = if bytes <= PART_BYTES || parts.is_empty() {
                Parts::Inline(parts.pop().unwrap_or_default())
            } else {
                let count = parts.len() as u32;
                stores.push(slot);
                staged.extend((0..).zip(parts).map(|(number, part)| (number, slot, part)));
                Parts::Staged(id, count)
            };
            commit.slots.extend(slots);
            commit.shares.push((slot, Share { slots: partition, parts, seen }));
        }
        // The partitions take turns.
        staged.sort_by_key(|(number, ..)| *number);
        let stage = |(number, slot, part): (u32, Slot, Part)| {
            let adds = |rows: &Rows| !rows.appended.is_empty() || rows.changes.iter().any(|it| it.value.is_some());
            links.call(
                Message::Stage { id, number, part: encode(&part), frees: !part.iter().any(adds) }.to(slot),
                RETRY_FOR,
            )
        };
        let stored =
            stream::iter(staged).map(stage).buffer_unordered(PARALLEL_PARTS).try_for_each(|_| futures::future::ok(()));
        let shares = commit.shares.clone();
        let committed = match stored.boxed().await {
            Ok(()) => match links.call(Message::Commit(commit).to(home), RETRY_FOR).await {
                // Its parts expire, since it may still need them.
                Err(error) if error.code.retry() != Retry::Never || error.code == Code::SessionEnded => {
                    return Err(Error { what: format!("{}; the writes may have been committed", error.what), ..error });
                }
                reply => reply.and_then(|reply| decode(&reply)),
            },
            Err(error) => Err(error),
        };
        if committed != Ok(Outcome::Committed) {
            join_all(stores.into_iter().map(|slot| links.call(Message::Discard(id).to(slot), LOCK_WAIT))).await;
        }
        Ok((committed?, shares))
    }
}
