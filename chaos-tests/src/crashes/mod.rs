//! The crash suite: crashes real peers at each failpoint.
//!
//! Four processes on loopback serve a grid under write load. For each failpoint in `keystead_base::failpoint`, one peer is
//! armed, driven to the point, crashes and is restarted. Every acknowledged write must then be present, each increment
//! counted once, and all replicas of a partition equal. A second pass arms all peers together, and a last one simulates
//! full disks ([`full`]). One grid serves the whole suite, so each round starts from the state that the previous one
//! left. A failpoint that is never reached is a finding.
//!
//! Optionally, partitions move during each crash ([`moving`]).
//!
//! The suite does not interfere with traffic between peers. It uses real time and processes, so rounds are not exactly
//! reproducible.

mod control;
mod full;
mod grid;
mod load;
mod moving;
mod peer;
mod points;
mod poll_budget;
mod process;
mod provoke;
mod rounds;
mod table;

pub use peer::{PeerArgs, run as run_peer};
pub use rounds::{Options, run};
pub use table::{Row, Table};
