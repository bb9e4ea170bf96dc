//! Data directories that went back in time or exist twice.
//!
//! A peer restored from an older copy has forgotten votes and acknowledged entries, which Raft does not tolerate. The
//! copy cannot know that, but the other peers can: they remember each incarnation and the log position that it
//! announced (`witness`). A starting peer compares this with its own record of starts (`history`), and exchanges no
//! Raft message with a peer that it has not asked (`gate`). If anything is missing, all its replica ids are fenced and
//! replaced (`rebuild`).

mod gate;
mod history;
mod rebuild;
mod witness;

pub(crate) use gate::Gate;
pub(crate) use history::History;
pub(crate) use witness::{check_start, inventory};

/// Why a peer with fenced replicas is not ready.
pub(crate) const REBUILDING: &str =
    "the data directory is an older copy: its replicas are being rebuilt from the other peers";
