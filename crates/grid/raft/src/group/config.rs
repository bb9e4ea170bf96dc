//! The timing and limits of groups, and what they mean to openraft.

use crate::campaign::ElectionStats;
use crate::witness::Witness;
use keystead_base::error::{Code, Error, Result};
use keystead_base::types::{GroupId, ReplicaId};
use keystead_net::peer::MAX_ROUND_TRIP;
use openraft::SnapshotPolicy;
use std::sync::Arc;
use std::time::Duration;

/// Timing and limits for all groups of a node.
#[derive(Clone, Debug)]
pub struct GroupConfig {
    /// Heartbeat interval.
    pub heartbeat: Duration,
    /// Minimum and maximum election timeout. The maximum is also how long a voter's promise to its leader lasts.
    pub election: (Duration, Duration),
    /// How long after a quorum acknowledgement a leader serves reads without confirmation. Capped at four fifths of the
    /// voters' lease. With zero, every read is confirmed.
    pub read_lease: Duration,
    /// Maximum entries per AppendEntries; the network adapter limits the bytes.
    pub max_append_entries: u64,
    /// Counts the elections of all groups with this configuration.
    pub elections: Arc<ElectionStats>,
    /// Called whenever a local replica observes that it is leader. Only the simulator sets it.
    pub on_leader: Option<LeaderObserver>,
    /// Observes changes to each local replica's log, vote and state. Only the simulator sets it.
    pub witness: Option<Witness>,
}

/// Callback for each leadership, with group, term and replica.
#[derive(Clone)]
pub struct LeaderObserver(pub Arc<dyn Fn(GroupId, u64, ReplicaId) + Send + Sync>);

impl std::fmt::Debug for LeaderObserver {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str("LeaderObserver")
    }
}

impl Default for GroupConfig {
    fn default() -> Self {
        GroupConfig {
            heartbeat: Duration::from_millis(200),
            election: (Duration::from_millis(300), Duration::from_millis(500)),
            read_lease: Duration::from_millis(400),
            max_append_entries: 256,
            elections: Arc::default(),
            on_leader: None,
            witness: None,
        }
    }
}

impl GroupConfig {
    /// This configuration with 1.5 times the timings, for a group that is never parked and is not on the data path.
    pub fn unhurried(&self) -> Self {
        let slower = |time: Duration| time * 3 / 2;
        let election = (slower(self.election.0), slower(self.election.1));
        GroupConfig { heartbeat: slower(self.heartbeat), election, ..self.clone() }
    }

    /// How long after its last message that a quorum has answered a leader accepts writes.
    pub(super) fn write_lease(&self) -> Duration {
        self.election.1.max(MAX_ROUND_TRIP * 2)
    }

    /// A follower that acknowledged an append within this time needs no heartbeat. `None` if skipping one could trigger
    /// an election.
    fn heartbeat_suppression_ms(&self) -> Option<u64> {
        let (heartbeat, election) = (self.heartbeat.as_millis() as u64, self.election.0.as_millis() as u64);
        // A heartbeat may be late by one tick, a fifth of the interval.
        (heartbeat * 3 / 2 <= election).then_some(heartbeat / 4)
    }

    pub(super) fn openraft(&self, group: GroupId) -> Result<Arc<openraft::Config>> {
        if !(self.heartbeat < self.election.0 && self.election.0 < self.election.1) {
            let what = "the heartbeat interval and the two election timeouts must be in rising order";
            return Err(Error::new(Code::InvalidConfig, what));
        }
        let config = openraft::Config {
            cluster_name: format!("group-{group}"),
            // `ticker` sends heartbeats and starts elections. What is left of these three are the timeout of a
            // heartbeat, that of a vote, and the write lease.
            enable_tick: false,
            enable_elect: false,
            heartbeat_interval: (self.write_lease() / 2).as_millis() as u64,
            election_timeout_min: (self.write_lease() * 5 / 6).as_millis() as u64,
            election_timeout_max: self.write_lease().as_millis() as u64,
            heartbeat_min_interval: self.heartbeat_suppression_ms(),
            max_payload_entries: self.max_append_entries,
            // The node's housekeeping schedules checkpoints and purges.
            snapshot_policy: SnapshotPolicy::Never,
            max_in_snapshot_log_to_keep: u64::MAX,
            install_snapshot_timeout: 60_000,
            enable_pre_vote: Some(true),
            // A restart always starts a new run, so leadership must be won again.
            enable_leader_restore: Some(false),
            // Nothing reads these latency records, which would take 150 KiB for each replica.
            log_stage_capacity: Some(1),
            ..openraft::Config::default()
        };
        let config = config.validate().map_err(|error| Error::new(Code::InvalidConfig, error.to_string()))?;
        Ok(Arc::new(config))
    }
}
