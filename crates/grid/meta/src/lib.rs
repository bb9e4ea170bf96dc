//! Cluster metadata: members, partition placement and maps.
//!
//! The metadata is stored as rows of a built-in map in the meta group, an ordinary Raft group. Each write is
//! conditional on the revision that was read, so any peer may compute a change and only one of two conflicting changes
//! takes effect.
//!
//! This module decodes rows (key, revision, bytes) into a [`MetaView`], and computes [`RowChange`]s from a view and
//! external inputs such as a bootstrap record, a lost replica or a committed membership. It is pure: it writes no rows,
//! contacts no peers and reads no clock.

#![forbid(unsafe_code)]
#![deny(clippy::unwrap_used, clippy::expect_used)]
#![allow(missing_docs, reason = "most public items serve only the crates above")]

pub mod access;
pub mod apps;
mod bootstrap;
pub mod catalog;
mod codec;
mod desired;
mod drops;
#[cfg(test)]
mod fuzz;
mod keys;
mod members;
mod moves;
pub mod no_data;
pub mod partitions;
mod pause;
pub mod pipelines;
mod planner;
mod preview;
mod recovery;
pub mod ring;
mod rows;
pub mod secrets;
#[cfg(test)]
mod testing;
mod view;
mod voters;

pub use bootstrap::{BootstrapPeer, BootstrapRecord, MAX_BOOTSTRAP_PEERS, founder_list};
pub use codec::Row;
pub use drops::{DroppedMap, drop_map, forgotten, swap_maps, to_drop};
pub use keys::MetaKey;
pub use members::{find_member, intend, removed};
pub use moves::Avoided;
pub use moves::abandon_move;
pub use moves::plan_moves_avoiding;
pub use moves::{Liveness, MoveLimits, MovePlan, PlannedMove, moved, plan_moves, switching, switching_still};
pub use pause::{MoveReason, PauseRow, pause, resume};
pub use pipelines::Pipelines;
pub use planner::{
    Learners, NewMap, Replacement, RowChange, bootstrap_rows, formed, joined, member_change, missing_learners, new_map,
    replacement,
};
pub use preview::{PREVIEW_ADDS_MAX, Preview, PreviewMember, PreviewMove, WhatIf, preview};
pub use recovery::losses_without;
pub use recovery::{Loss, SurvivingReplica, force_recovered_meta, force_recovered_partitions, losses};
pub use rows::{
    DroppedRow, GridBootstrapPeer, GridRow, MapIdsRow, MapRow, MemberIntent, MemberRow, PlacementRow, RemovedRow,
    ReplicaIdsRow, TaskMark,
};
pub use view::{MetaView, Versioned};
pub use voters::{META_VOTERS_MAX, meta_voters, spare_voters};
