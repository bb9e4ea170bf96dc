//! The control protocol between the suite and a peer process: one line on the peer's standard input, one line of JSON
//! on its standard output. The peer exits at end of input.

use serde::{Deserialize, Serialize};

/// A request to a peer.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(super) enum Ask {
    /// Arm a failpoint, in the syntax of the `fail` crate.
    Arm(String, String),
    /// Disarm a failpoint.
    Disarm(String),
    /// Respond once the peer is serving.
    Ready,
    /// Report the state of each replica.
    Replicas,
}

/// A replica as its peer has it.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct Held {
    /// The group.
    pub(super) group: u32,
    /// The replica's id.
    pub(super) replica: u64,
    /// The applied index.
    pub(super) applied: u64,
    /// The log is purged to here.
    pub(super) purged: u64,
    /// Number of rows, and a digest of them all.
    pub(super) rows: (usize, u64),
}

/// A peer's response.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(super) enum Told {
    /// Done.
    Done,
    /// It cannot be done.
    Failed(String),
    /// What it holds.
    Replicas(Vec<Held>),
}
