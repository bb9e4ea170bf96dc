//! Lets pipelines commit beside the executor.
//!
//! A pipeline is the only writer of its rows, so it needs the run's fence but not its turn: it computes a step
//! elsewhere and hands over the encoded writes. The port's channel closes with the run, so a step that was computed
//! in one run cannot enter the next.

use super::super::entry::{RemovalCause, RowWrite};
use super::super::{ReplicaState, check_entry, rows};
use super::direct::DirectReader;
use super::run::{Ended, Run};
use super::turn::Turn;
use crate::journal::{FollowerId, Following};
use crate::repartition::StepLead;
use crate::state::expiry::expires_at;
use bytes::Bytes;
use keystead_base::clock::{self, Instant};
use keystead_base::error::{Code, Error, Result};
use keystead_base::planted::{Bug, planted};
use keystead_base::types::{Eviction, MapDescriptor, RunId, Slot, StoredValue, Value};
use keystead_raft::{Confirmer, Group};
use keystead_stream::engine::rows::Writes;
use keystead_transactions::limits::LOCK_WAIT;
use keystead_transactions::stored;
use std::collections::BTreeMap;
use std::sync::{Arc, Weak};
use tokio::sync::{mpsc, oneshot, watch};

/// An entry with this many bytes or rows takes no further commit.
const SHARED_BYTES: usize = 256 << 10;
const SHARED_ROWS: u32 = 256;
/// About the bytes of a map row's prefix, header and framing.
const ENTRY_OVERHEAD: usize = 40;

/// What one log entry commits for a pipeline, atomically.
#[derive(Default)]
pub struct Commit {
    /// The pipeline's own rows.
    pub writes: Writes,
    /// The writes of its map sinks. If a map refuses one, nothing is committed.
    pub maps: Vec<(MapDescriptor, Vec<MapWrite>)>,
    /// How its sources, by their ids, follow their maps.
    pub followers: Vec<(FollowerId, Following)>,
    /// Rows of a backup, in a commit of their own; `None` deletes a row.
    pub restored: Vec<(Bytes, Option<Bytes>)>,
    /// Whether more rows of the backup follow.
    pub is_restoring: bool,
}

impl Commit {
    /// The size of its rows and map entries.
    pub fn bytes(&self) -> usize {
        let entry = |write: &MapWrite| {
            ENTRY_OVERHEAD + write.key.len() + write.value.as_ref().map_or(0, |value| value.data.len())
        };
        self.writes.as_bytes().len() + self.maps.iter().flat_map(|(_, writes)| writes).map(entry).sum::<usize>()
    }
}

/// A put, or without a value a delete, of a map's entry.
pub struct MapWrite {
    pub slot: Slot,
    pub key: Bytes,
    pub value: Option<Value>,
}

pub(super) type Waiter = oneshot::Sender<Result<()>>;

/// One run of a partition's executor, as pipelines use it.
#[derive(Clone)]
pub struct RunPort {
    /// The applied rows.
    pub rows: Arc<ReplicaState>,
    pub term: u64,
    pub run: RunId,
    /// Changes when a journal has grown.
    pub journals: watch::Receiver<()>,
    lead: watch::Receiver<Weak<StepLead>>,
    group: Arc<Group>,
    confirmer: Arc<Confirmer>,
    pub(super) direct: Arc<DirectReader>,
    /// Unbounded, because every user waits for its commit before it sends the next.
    commits: mpsc::UnboundedSender<(Commit, Waiter)>,
}

impl RunPort {
    /// Waits while a step of this size would run too far ahead of the copy of a split or merge.
    pub async fn keep_pace_with_copy(&self, bytes: usize) {
        let lead = self.lead.borrow().clone();
        StepLead::admit(lead, bytes).await;
    }

    /// Commits, and returns when the entry has been applied here.
    ///
    /// # Errors
    /// `OutcomeUnknown` when the run has ended; otherwise why a map refused a write.
    pub async fn commit(&self, commit: Commit) -> Result<()> {
        let (waiter, verdict) = oneshot::channel();
        self.commits.send((commit, waiter)).map_err(|_| run_ended())?;
        verdict.await.map_err(|_| run_ended())?
    }

    /// Proves that this run was the partition's current one at some moment after the call began. The applied rows then
    /// hold every commit that had been acknowledged before the call.
    ///
    /// # Errors
    /// `NoLeader` without a quorum, or when the run has ended.
    pub async fn confirm(&self) -> Result<()> {
        let term = self.confirmer.confirm(&self.group).await?;
        match term == self.term && !self.has_ended() && self.rows.check().is_ok() {
            true => Ok(()),
            false => Err(Error::new(Code::NoLeader, "the partition's leader has changed")),
        }
    }

    /// As [`RunPort::confirm`], for the entries of maps. A transaction may have been acknowledged by another partition
    /// before its writes arrive here, so this also waits for the end of the present locks.
    ///
    /// # Errors
    /// As [`RunPort::confirm`]; `NotReady` if a lock stays.
    pub async fn confirm_entries(&self) -> Result<()> {
        self.confirm().await?;
        let (mut applied, deadline) = (self.rows.applied_index(), Instant::now() + LOCK_WAIT);
        for (row, lock) in self.rows.scan(stored::LOCKS, None, usize::MAX)? {
            while self.rows.get(&row)?.as_ref() == Some(&lock) {
                if !matches!(clock::timeout_at(deadline, applied.changed()).await, Ok(Ok(()))) {
                    return Err(Error::new(
                        Code::NotReady,
                        "the outcome of a transaction has not reached the partition",
                    )
                    .remedy("try again; `keystead doctor` shows partitions without a leader"));
                }
            }
        }
        Ok(())
    }

    /// The number of requests that the partition has answered here.
    pub fn requests(&self) -> u64 {
        self.direct.heat.commands()
    }

    /// Whether the run has ended, or the partition is sealed.
    pub fn has_ended(&self) -> bool {
        self.commits.is_closed()
    }

    /// Waits for the end of the run.
    pub async fn ended(&self) {
        self.commits.closed().await;
    }
}

fn run_ended() -> Error {
    Error::new(Code::OutcomeUnknown, "the partition's leader changed during the commit")
}

impl Run {
    /// Opens the run's port.
    pub(super) fn open_port(&mut self) -> RunPort {
        let commits;
        (commits, self.commits) = mpsc::unbounded_channel();
        if !self.repartition.is_open() {
            self.commits.close();
        }
        let (group, confirmer, direct) = (self.group.clone(), self.confirmer.clone(), self.direct.clone());
        RunPort {
            rows: self.replica.clone(),
            term: self.term,
            run: self.run,
            journals: self.journals.grown.subscribe(),
            lead: self.repartition.lead.subscribe(),
            group,
            confirmer,
            direct,
            commits,
        }
    }

    /// Proposes a pipeline's commit, and with `shares` the others that are ready in the same batch.
    pub(super) async fn take_commit(
        &mut self,
        commit: Commit,
        waiter: Waiter,
        shares: bool,
    ) -> std::result::Result<(), Ended> {
        self.time = self.time.tick(keystead_base::clock::settled_ms(&*self.clock).await);
        self.view.set_now(self.time.ms());
        let mut turn = Turn::default();
        self.add_commit(&mut turn, commit, waiter);
        // Commits that wait for locks are resumed one by one, and newer ones must not pass them.
        while shares
            && turn.bytes < SHARED_BYTES
            && turn.steps.count() < SHARED_ROWS
            && !self.transactions.locks.is_due()
            && let Ok((commit, waiter)) = self.commits.try_recv()
        {
            self.add_commit(&mut turn, commit, waiter);
        }
        if turn.committers.is_empty() { Ok(()) } else { self.propose(turn).await }
    }

    fn add_commit(&mut self, turn: &mut Turn, commit: Commit, waiter: Waiter) {
        let Some((commit, waiter)) = self.commit_unless_locked(commit, waiter) else { return };
        let written = self.write_maps(turn, &commit.maps);
        if let Err(error) = written.and_then(|()| self.restore_rows(turn, commit.restored, commit.is_restoring)) {
            return drop(waiter.send(Err(error)));
        }
        commit.followers.into_iter().for_each(|(id, following)| self.follow(turn, id, following));
        if planted(Bug::StepLostInSharedEntry) {
            turn.steps = Writes::default();
        }
        turn.bytes += commit.writes.as_bytes().len();
        turn.steps.append(commit.writes);
        turn.committers.push(waiter);
    }

    /// Map sinks get revisions, limits and eviction like any other write. A refusal changes nothing.
    fn write_maps(&mut self, turn: &mut Turn, maps: &[(MapDescriptor, Vec<MapWrite>)]) -> Result<()> {
        let (mut keeping, mut evicting) = (Vec::new(), Vec::new());
        for (map, entries) in maps {
            self.check_not_dropped(map)?;
            self.check_backlog([map.id])?;
            for entry in entries {
                entry.value.iter().try_for_each(|value| check_entry(map, &entry.key, value))?;
                if map.options.eviction == Eviction::None {
                    keeping.push((map, entry))
                } else {
                    evicting.push((map, entry))
                }
            }
        }
        self.write_entries(turn, &keeping)?;
        // One at a time, since a write evicts nothing that is written together with it.
        for (map, entry) in evicting {
            if self.write_entries(turn, &[(map, entry)]).is_err() {
                // The entry does not fit even into an empty map, so it is the one that is evicted.
                let row = rows::map_row(entry.slot, map.id, &entry.key);
                self.evict(turn, Vec::from_iter(self.view.row_len(&row).map(|_| row.clone())));
            }
        }
        Ok(())
    }

    /// Writes all entries or none.
    fn write_entries(&mut self, turn: &mut Turn, entries: &[(&MapDescriptor, &MapWrite)]) -> Result<()> {
        let (mut revision, mut writes) = (self.revision, Vec::new());
        let (mut present, mut limited) = (BTreeMap::new(), BTreeMap::new());
        for (map, MapWrite { slot, key, value }) in entries {
            if map.options.is_limited() {
                limited.entry(map.id).or_insert_with(|| (*map).clone());
            }
            let row = rows::map_row(*slot, map.id, key);
            let was_written = present.insert(row.clone(), value.is_some());
            if let Some(value) = value {
                revision += 1;
                let expires_ms = expires_at(self.time.ms(), None, &map.options);
                writes.push(RowWrite::put(row, StoredValue { revision, value: value.clone(), expires_ms }.encode()));
            } else if was_written.unwrap_or_else(|| self.view.row_len(&row).is_some()) {
                revision += 1;
                writes.push(RowWrite::remove(row, revision, RemovalCause::Deleted));
            }
        }
        let victims = self.victims_for(&Vec::from_iter(limited.into_values()), &writes)?;
        self.revision = revision;
        writes.into_iter().for_each(|write| self.put(turn, write));
        self.evict(turn, victims);
        Ok(())
    }
}
