//! Reports changes to a replica's log, vote and state to a witness at the moment they take effect. Events come from the
//! log store and the state machine adapter. Only the simulator installs a witness, to check invariants; it never
//! affects the replica.

use super::types::{Entry, EntryPayload, LogId, Vote};
use super::{machine::term_of, types::SnapshotMeta};
use bytes::Bytes;
use keystead_base::types::{GroupId, ReplicaId};
use std::collections::BTreeSet;
use std::fmt;
use std::sync::Arc;

/// Index and term of an entry.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct LogPosition {
    /// The index.
    pub index: u64,
    /// The term.
    pub term: u64,
}

/// A vote that a replica has saved.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct SavedVote {
    /// The term.
    pub term: u64,
    /// The candidate voted for.
    pub candidate: ReplicaId,
    /// Whether the candidate is known to have won.
    pub committed: bool,
}

/// An event in a replica's log, vote or state.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum ReplicaEvent<'a> {
    /// The replica starts with this recovered state.
    Starts {
        /// The last entry, or the last one that was purged.
        last: Option<LogPosition>,
        /// The vote.
        vote: Option<SavedVote>,
    },
    /// An entry is appended; not yet durable.
    Appends {
        /// The entry's index and term.
        at: LogPosition,
        /// The whole entry.
        bytes: &'a Bytes,
        /// If it is a membership: the sets of voters, two in a joint change.
        voters: Option<Vec<BTreeSet<ReplicaId>>>,
    },
    /// Its log is durable up to this index.
    Durable(u64),
    /// Entries from this index on were rolled back for lack of disk space.
    TakesBack(u64),
    /// The log is truncated after this index.
    Truncates(Option<u64>),
    /// Entries up to this position are purged.
    Purges(LogPosition),
    /// A vote is saved.
    Votes(SavedVote),
    /// It applies a committed entry.
    Applies(LogPosition),
    /// A snapshot at this position is installed.
    Installs(LogPosition),
}

type Told = dyn Fn(GroupId, ReplicaId, &ReplicaEvent<'_>) + Send + Sync;

/// Callback for every event of every replica of a node.
#[derive(Clone)]
pub struct Witness(pub Arc<Told>);

impl fmt::Debug for Witness {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("Witness")
    }
}

/// The witness of one replica, if there is one.
#[derive(Clone, Debug, Default)]
pub(super) struct Watched(Option<(Witness, GroupId, ReplicaId)>);

impl Watched {
    pub(super) fn new(witness: Option<&Witness>, group: GroupId, replica: ReplicaId) -> Self {
        Watched(witness.map(|witness| (witness.clone(), group, replica)))
    }

    /// Reports an event, constructing it only if there is a witness.
    pub(super) fn report<'a>(&self, event: impl FnOnce() -> ReplicaEvent<'a>) {
        if let Some((Witness(report), group, replica)) = &self.0 {
            report(*group, *replica, &event());
        }
    }

    /// Whether there is a witness.
    pub(super) fn listens(&self) -> bool {
        self.0.is_some()
    }
}

impl From<&LogId> for LogPosition {
    fn from(id: &LogId) -> Self {
        LogPosition { index: id.index(), term: term_of(id) }
    }
}

impl From<&Vote> for SavedVote {
    fn from(vote: &Vote) -> Self {
        SavedVote { term: vote.leader_id.term, candidate: vote.leader_id.voted_for, committed: vote.committed }
    }
}

/// The log position of a snapshot.
pub(super) fn place_of(meta: &SnapshotMeta) -> Option<LogPosition> {
    meta.last_log_id.as_ref().map(LogPosition::from)
}

/// The sets of voters that an entry names.
pub(super) fn voters_of(entry: &Entry) -> Option<Vec<BTreeSet<ReplicaId>>> {
    match &entry.payload {
        EntryPayload::Membership(members) => Some(members.get_joint_config().clone()),
        EntryPayload::Blank | EntryPayload::Normal(_) => None,
    }
}
