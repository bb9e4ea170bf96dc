//! Splits and merges partitions. `docs/design/repartitioning.md` explains the protocol and why it is safe.
//!
//! A *change* copies its *parents* into new *children* through the children's own logs. The meta group's leader
//! runs [`coordinate`], each parent's leader runs a [`Copier`], and each child records what it has received in a
//! [`Filling`].
//!
//! This module knows neither the executor nor what a row means, and reaches partitions only through a [`Courier`].

mod coordinator;
mod copier;
mod filling;
mod messages;
mod step_lead;

pub use coordinator::coordinate;
pub use copier::{Copier, CopyState, Parent};
pub use filling::Filling;
pub use messages::{Courier, End, Message, Part, Piece, Plan, Progress, Row, Sealed, decode, encode};
pub use step_lead::StepLead;
