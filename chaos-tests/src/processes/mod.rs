//! Checks the guarantees on real processes: `keystead start` under kills, pauses, link faults and membership changes,
//! while clients read and write.
//!
//! It needs no privileges: every link goes through a [`proxy`], processes are disrupted by signals ([`nemesis`],
//! [`peer`]), and all of them exit with this program. The histories of [`clients`] and [`watchers`] go through the same
//! [`crate::checks`] as in the simulator. Time is real, so a seed determines the actions but not their outcomes. A
//! [`round`] ends in bounded time as measured by the [`pulse`].

pub mod agree;
pub mod cli;
pub mod clients;
pub mod converge;
pub mod fleet;
pub mod namespace;
pub mod nemesis;
pub mod peer;
pub mod proxy;
pub mod pulse;
pub mod record;
pub mod report;
pub mod round;
pub mod timeline;
pub mod watchers;
pub mod workload;

#[cfg(test)]
mod tests;
