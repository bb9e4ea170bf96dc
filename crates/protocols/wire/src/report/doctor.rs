//! The output of `doctor`: findings and the key figures behind them. Plain data.

use keystead_base::types::HotKey;
use serde::Serialize;

/// The severity of a finding.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize)]
#[serde(rename_all = "snake_case")]
pub enum Severity {
    /// Requests fail, or data is about to be at risk.
    Critical,
    /// Should be fixed before another failure occurs.
    Warning,
    /// Informational; no action is needed.
    #[default]
    Note,
}

/// A problem found by `doctor`.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize)]
pub struct Finding {
    /// Its severity.
    pub severity: Severity,
    /// The stable name of the rule that found it.
    pub kind: String,
    /// The problem, in one sentence.
    pub what: String,
    /// The observations that support it.
    pub evidence: Vec<String>,
    /// How to fix it.
    pub remedy: String,
    /// The command that applies the remedy, if there is one.
    pub command: Option<String>,
}

impl Finding {
    /// A finding without evidence.
    pub fn new(severity: Severity, kind: &str, what: impl Into<String>, remedy: impl Into<String>) -> Self {
        let (kind, what, remedy) = (kind.to_owned(), what.into(), remedy.into());
        Finding { severity, kind, what, evidence: Vec::new(), remedy, command: None }
    }

    /// Adds a piece of evidence.
    pub fn shown_by(mut self, evidence: impl Into<String>) -> Self {
        self.evidence.push(evidence.into());
        self
    }

    /// Sets the command that fixes the problem.
    pub fn run(mut self, command: impl Into<String>) -> Self {
        self.command = Some(command.into());
        self
    }
}

/// The key figures of a peer.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize)]
pub struct PeerFigures {
    /// Its name.
    pub name: String,
    /// Whether it responded. If not, the figures that it reports are 0.
    pub answers: bool,
    /// Number of partitions that it leads.
    pub leaders: u32,
    /// Number of partition replicas assigned to it.
    pub replicas: u32,
    /// Recent commands per second.
    pub commands_per_second: u64,
    /// The p99 latency of its log writes, including syncs, in microseconds; 0 if there were none.
    pub sync_p99_us: u64,
    /// Free bytes on its disk; 0 if unknown.
    pub disk_free: u64,
    /// Bytes of RAM used by its state.
    pub memory_used: u64,
    /// Its memory limit in bytes; 0 if unlimited.
    pub memory_limit: u64,
    /// How far its clock is ahead of the members' median, in milliseconds.
    pub clock_offset_ms: i64,
}

/// A partition under high load.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize)]
pub struct BusyPartition {
    /// The partition id.
    pub partition: u32,
    /// The peer that leads it.
    pub leader: String,
    /// Recent commands per second.
    pub per_second: u64,
    /// Its share of the commands of all partitions, in percent.
    pub percent: u32,
    /// Its hottest keys, with their shares of the partition's commands.
    pub keys: Vec<HotKey>,
}

/// The complete report of `doctor`.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize)]
pub struct Checkup {
    /// The findings, most severe first.
    pub findings: Vec<Finding>,
    /// Number of partitions in the grid.
    pub partitions: u32,
    /// The configured number of replicas per partition.
    pub replicas: u32,
    /// Number of partitions whose replicas are being replaced.
    pub moving: u32,
    /// Number of partitions with fewer live replicas than configured.
    pub under_replicated: u32,
    /// Number of partitions without a leader.
    pub leaderless: u32,
    /// The peers, by name.
    pub peers: Vec<PeerFigures>,
    /// The busiest partitions.
    pub busiest: Vec<BusyPartition>,
}

impl Checkup {
    /// Whether nothing needs attention.
    pub fn is_well(&self) -> bool {
        self.findings.iter().all(|finding| finding.severity == Severity::Note)
    }
}
