//! Forced recovery of a group that has permanently lost its quorum. From a stopped survivor's log and state, it builds
//! a state with all logged entries applied and an empty log that continues after them, for a sole voter with a new
//! replica id. It never decides that a group is lost, and does not modify the survivor.
//!
//! Entries not known to be committed are applied too: they may have been acknowledged, and any leader that had them
//! would commit them.

use super::group::Group;
use super::log_codec::{encode_log_id, encode_vote};
use super::log_store::LogStore;
use super::machine::{Committed, Machine, term_of};
use super::types::{LeaderId, LogId, ReplicaNode, StoredMembership, Vote};
use keystead_base::error::{Code, Error, Result};
use keystead_base::types::{NodeId, ReplicaId};
use openraft::Membership;
use openraft::async_runtime::WatchReceiver;
use openraft::entry::RaftEntry;
use openraft::storage::RaftLogStorage;
use std::collections::{BTreeMap, BTreeSet};

/// Terms to skip. The lost replicas may have seen later terms than the survivor, and no two entries may ever share a
/// term and index.
const TERMS_SKIPPED: u64 = 1000;
/// Bytes of entries applied per batch.
const APPLY_BATCH_BYTES: usize = 4 << 20;

/// The membership of a single-replica group.
pub fn only_voter(at: Option<LogId>, replica: ReplicaId, node: NodeId) -> Result<StoredMembership> {
    let nodes = BTreeMap::from([(replica, ReplicaNode { node })]);
    let members = Membership::new(vec![BTreeSet::from([replica])], nodes);
    let members =
        members.map_err(|error| Error::internal(format!("cannot build a single-voter membership: {error}")))?;
    Ok(StoredMembership::new(at, members))
}

impl Group {
    /// The voters, as this replica knows: two sets in a joint change, none before the group is formed.
    pub fn voter_sets(&self) -> Vec<BTreeMap<ReplicaId, NodeId>> {
        let metrics = self.raft().metrics();
        let metrics = metrics.borrow_watched();
        let members = metrics.membership_config.membership();
        let node = |id: &ReplicaId| members.get_node(id).map_or(NodeId(0), |node| node.node);
        let set = |set: &BTreeSet<ReplicaId>| set.iter().map(|id| (*id, node(id))).collect();
        members.get_joint_config().iter().map(set).collect()
    }
}

impl LogStore {
    /// The last entry, or the last one that was purged; `None` of a replica that never had any.
    ///
    /// # Errors
    /// When the log cannot be read.
    pub async fn last(&self) -> Result<Option<LogId>> {
        let state = self.clone().get_log_state().await;
        state.map(|state| state.last_log_id).map_err(|error| Error::new(Code::CorruptLog, error.to_string()))
    }

    /// Applies all entries that the log has and the state lacks; gives the last.
    ///
    /// # Errors
    /// When an entry cannot be read or understood.
    pub async fn apply_all(&self, machine: &dyn Machine) -> Result<Option<LogId>> {
        loop {
            let (applied, _) = machine.applied();
            let next = applied.map_or(0, |id| id.index + 1);
            let entries = self.entries(next, u64::MAX, APPLY_BATCH_BYTES).await;
            let entries = entries.map_err(|error| Error::new(Code::CorruptLog, error.to_string()))?;
            if entries.is_empty() {
                return Ok(applied);
            }
            for entry in entries {
                machine.apply(entry.log_id(), Committed::of(&entry))?;
            }
        }
    }

    /// Whether [`LogStore::go_on_behind`] has completed on this log.
    pub fn goes_on(&self) -> bool {
        self.saved_vote().is_some()
    }

    /// Makes an empty log continue after an entry of the `old` one. Durable on return, and safe to repeat until then.
    ///
    /// # Errors
    /// Disk errors.
    pub async fn go_on_behind(&self, old: &LogStore, last: LogId) -> Result<()> {
        let voted = old.saved_vote().map_or(0, |vote| vote.leader_id.term);
        let term = voted.max(term_of(&last)) + TERMS_SKIPPED;
        self.log().purge(last.index, encode_log_id(&last)).await?;
        // The vote is written last and marks completion.
        let leader_id = LeaderId { term, voted_for: old.log().key().1 };
        self.log().save_vote(encode_vote(&Vote { leader_id, committed: false })).await
    }
}
