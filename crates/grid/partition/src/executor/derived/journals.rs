//! Writes the [journals](crate::journal) of followed maps in the batches of their changes, and trims them.

use crate::entry::RowWrite;
use crate::executor::run::Run;
use crate::executor::turn::Turn;
use crate::journal::{self, Follower, FollowerId, Following, JournalId};
use crate::{ReplicaState, rows};
use keystead_base::error::{Code, Error, Result};
use keystead_base::types::{MapId, SlotRange};
use std::collections::BTreeMap;
use std::ops::RangeInclusive;
use tokio::sync::watch;

/// The segments that one batch deletes.
const TRIM_ROWS: usize = 1_024;

#[derive(Default)]
struct Journal {
    /// The position after the proposed changes.
    head: u64,
    /// The changes of the current turn.
    open: Vec<u8>,
    /// No segment ends at or before this position.
    trimmed: u64,
    /// The last batch with a segment.
    written_in: u64,
    followers: BTreeMap<u32, Follower>,
}

impl Journal {
    fn slowest(&self) -> Option<&Follower> {
        self.followers.values().min_by_key(|follower| follower.position)
    }

    /// How far it is due to be trimmed. Segments are found in the applied rows, which followers never overtake.
    fn trim_to(&self, effective: u64) -> Option<u64> {
        match self.slowest() {
            Some(slowest) => Some(slowest.position).filter(|position| *position > self.trimmed),
            None => (self.written_in <= effective).then_some(self.head),
        }
    }
}

fn of_map(map: MapId) -> RangeInclusive<JournalId> {
    (map, SlotRange::new(0, 0))..=(map, SlotRange::new(u16::MAX, u16::MAX))
}

pub(in crate::executor) struct Journals {
    all: BTreeMap<JournalId, Journal>,
    /// Changes when segments have been applied.
    pub(in crate::executor) grown: watch::Sender<()>,
}

impl Journals {
    pub(in crate::executor) fn rebuild(replica: &ReplicaState) -> Result<Self> {
        let mut all = BTreeMap::<_, Journal>::new();
        for id in journal::all(replica)? {
            all.entry(id).or_default().head = journal::head(replica, id)?;
        }
        for ((id, _), follower) in Follower::all(replica)? {
            all.entry(follower.journal()).or_default().followers.insert(id, follower);
        }
        Ok(Journals { all, grown: watch::Sender::new(()) })
    }

    pub(in crate::executor) fn has_garbage(&self, effective: u64) -> bool {
        self.all.values().any(|journal| journal.trim_to(effective).is_some())
    }

    pub(in crate::executor) fn is_followed(&self, map: MapId) -> bool {
        self.all.range(of_map(map)).any(|(_, journal)| !journal.followers.is_empty())
    }

    pub(in crate::executor) fn followed(&self) -> impl Iterator<Item = MapId> {
        self.all.iter().filter(|(_, journal)| !journal.followers.is_empty()).map(|((map, _), _)| *map)
    }

    pub(in crate::executor) fn note_applied(&self, batch: u64) {
        if self.all.values().any(|journal| journal.written_in >= batch) {
            self.grown.send_replace(());
        }
    }
}

impl Run {
    /// Notes a change of an entry, if its map is followed.
    #[inline]
    pub(in crate::executor) fn journal(&mut self, turn: &mut Turn, write: &RowWrite) {
        if !self.journals.all.is_empty()
            && let Some(map) = rows::map_of(&write.row).filter(|map| !self.dropped.contains(map))
            && let Some(slot) = rows::slot_of_row(&write.row)
        {
            for ((_, slots), journal) in self.journals.all.range_mut(of_map(map)) {
                if slots.contains(slot) && !journal.followers.is_empty() {
                    let before = journal.open.len();
                    journal::put_change(&mut journal.open, &write.row, write.value());
                    turn.bytes += journal.open.len() - before;
                }
            }
        }
    }

    /// Refuses writes to these maps while a follower is too far behind. Clients retry them.
    pub(in crate::executor) fn check_backlog(&self, maps: impl IntoIterator<Item = MapId>) -> Result<()> {
        if self.journals.all.is_empty() {
            return Ok(());
        }
        let mut before = None;
        let live = maps.into_iter().filter(|map| before.replace(*map) != Some(*map) && !self.dropped.contains(map));
        for ((_, slots), journal) in live.flat_map(|map| self.journals.all.range(of_map(map))) {
            let limit = journal::backlog_limit(*slots);
            if let Some(Follower { pipeline, .. }) = journal.slowest().filter(|it| it.position + limit < journal.head) {
                let what = format!("the pipeline {pipeline} is {} MiB behind the map that it follows", limit >> 20);
                return Err(Error::new(Code::Overloaded, what).remedy("wait for it, or resume or cancel it"));
            }
        }
        Ok(())
    }

    pub(in crate::executor) fn follow(&mut self, turn: &mut Turn, (id, slots): FollowerId, following: Following) {
        let mut of_shard = self.journals.all.iter_mut().filter(|((_, own), _)| *own == slots);
        let before = of_shard.find_map(|(_, journal)| journal.followers.remove(&id));
        let mut join = |map, since, pipeline| {
            let journal = self.journals.all.entry((map, slots)).or_default();
            Some(Follower { map, slots, since, position: journal.head + journal.open.len() as u64, pipeline })
        };
        let after = match following {
            Following::Join(map, pipeline) => join(map, self.revision, pipeline),
            Following::Continue(Follower { map, since, pipeline, .. }) => join(map, since, pipeline),
            Following::Advance(position) => before.map(|follower| Follower { position, ..follower }),
            Following::Rename(pipeline) => before.map(|follower| Follower { pipeline, ..follower }),
            Following::Leave => None,
        };
        let Some(follower) = after else { return self.put(turn, RowWrite::drop(Follower::row((id, slots)))) };
        self.put(turn, RowWrite::put(Follower::row((id, slots)), follower.encode()));
        self.journals.all.entry(follower.journal()).or_default().followers.insert(id, follower);
    }

    /// Ends a turn: stores its changes, and deletes some that every follower has processed.
    pub(in crate::executor) fn write_journals(&mut self, turn: &mut Turn) {
        let mut writes = Vec::new();
        self.journals.all.retain(|id, journal| {
            if !journal.open.is_empty() {
                (journal.head, journal.written_in) = (journal.head + journal.open.len() as u64, self.next);
                let (row, value) = journal::segment(*id, journal.head, &std::mem::take(&mut journal.open));
                writes.push(RowWrite::put(row, value));
                writes.push(RowWrite::put(journal::head_row(*id), rows::encode_number(journal.head)));
            }
            let Some(goal) = journal.trim_to(self.effective) else { return true };
            let next = |after| journal::segment_after(&self.replica, *id, after).filter(|(_, end)| *end <= goal);
            while let Some((row, end)) = next(journal.trimmed) {
                if writes.len() >= TRIM_ROWS {
                    return true;
                }
                writes.push(RowWrite::drop(row));
                journal.trimmed = end;
            }
            journal.trimmed = goal;
            writes.extend(journal.followers.is_empty().then(|| RowWrite::drop(journal::head_row(*id))));
            !journal.followers.is_empty()
        });
        writes.into_iter().for_each(|write| self.put(turn, write));
    }
}
