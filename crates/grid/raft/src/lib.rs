//! All code that depends on openraft: types, runtime, log store, network and groups. Higher layers see a group as a log
//! of opaque payloads with verdicts; storage and connections lie below.

#![forbid(unsafe_code)]
#![deny(clippy::unwrap_used, clippy::expect_used)]
#![allow(missing_docs, reason = "most public items serve only the crates above")]

mod campaign;
mod confirm;
mod force_recovery;
#[cfg(test)]
mod fuzz;
mod group;
mod lease;
mod log_codec;
mod log_store;
mod machine;
pub mod network;
mod parking;
mod promise;
mod read_ahead;
mod rpc_codec;
mod runtime;
mod snapshot;
mod spool;
mod ticker;
mod types;
mod witness;

pub use campaign::{ELECTION, ElectionStats, LeaderContact, Reason};
pub use confirm::{Confirmer, answer_questions};
pub use force_recovery::only_voter;
pub use group::{Group, GroupConfig, GroupStatus, LeaderObserver, Leadership, RaftHandle, Verdict, VerdictReceiver};
pub use log_codec::{
    decode_entry, decode_entry_id, decode_log_id, decode_vote, encode_entry, encode_log_id, encode_vote,
};
pub use log_store::LogStore;
pub use machine::{Committed, Machine, MachineAdapter, term_of};
pub use snapshot::{Chunk, SnapshotData, SnapshotSource};
pub use spool::{SnapshotChunks, SpoolDir};
pub use ticker::TICK_INTERVAL;
pub use types::{
    Entry, EntryPayload, LeaderId, LogId, LogPayload, Outcome, ReplicaNode, SnapshotMeta, StoredMembership, TypeConfig,
    Vote,
};
pub use witness::{LogPosition, ReplicaEvent, SavedVote, Witness};
