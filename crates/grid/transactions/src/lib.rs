//! Two-phase commit with locks on slots. `docs/TRANSACTIONS.md` explains the protocol and why it is safe.
//!
//! The leader that receives a transaction is its [`Home`]. An [`Attempt`] there takes a *claim* on the slots that it
//! needs in each partition, and gets their rows. One batch of the home then commits its own writes, the reply, and a
//! decision for each other claim with writes. Each leader keeps the claims on its slots in [`Locks`].
//!
//! SQL commits its [`tables`] through the same locks, and [`snapshots`] read all partitions at one moment.
//!
//! This crate knows neither the executor nor what a row means, and reaches other partitions only through [`Links`].

#![forbid(unsafe_code)]
#![deny(clippy::unwrap_used, clippy::expect_used)]

mod attempt;
mod home;
pub mod limits;
mod links;
mod locks;
mod messages;
pub mod snapshots;
pub mod stored;
pub mod tables;

pub use attempt::{Attempt, Fetched};
pub use home::{Claim, Decided, Home};
pub use links::{Background, Links, Stats, ask, deliver};
pub use locks::{Held, Locks, Needs};
pub use messages::{
    Appended, ClaimId, Finish, Granted, Lock, Look, Mark, Message, Named, Room, Writes, decode, encode,
};
