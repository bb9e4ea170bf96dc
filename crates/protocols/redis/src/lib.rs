//! The Redis protocol and Redis's commands, as pure functions over rows.
//!
//! A connection's bytes pass through the [`parser`] to its [`session`], which turns commands with keys into
//! [units](mod@unit). The leader of a unit's slot runs it with [`execute`] and commits the writes that it returns.
//! Nothing on that path does I/O or reads a clock. [`client`] and [`export`] read from other servers.

#![forbid(unsafe_code)]
#![deny(clippy::unwrap_used, clippy::expect_used)]
#![allow(missing_docs, reason = "most public items serve only the crates above")]

mod appended;
mod args;
pub mod client;
mod commands;
mod context;
mod events;
mod execute;
pub mod export;
mod functions;
mod glob;
pub mod hub;
pub mod limits;
mod notifications;
mod numbers;
mod origin;
pub mod parser;
pub mod reply;
mod script;
pub mod session;
pub mod stored;
mod table;
#[cfg(test)]
mod tests;
mod tree;
pub mod unit;

pub use appended::Appended;
pub use context::{Entry, Environment, Rows, Writes};
pub use execute::execute_noting;
pub use execute::{Outcome, execute};

use crc::{CRC_16_XMODEM, Crc};

/// The number of hash slots.
pub const SLOTS: u16 = 16384;

/// A key's slot: the checksum of its hash tag, or of the whole key if it has none.
pub fn slot_of(key: &[u8]) -> u16 {
    static CRC16: Crc<u16> = Crc::<u16>::new(&CRC_16_XMODEM);
    let inside = memchr::memchr(b'{', key).map(|open| &key[open + 1..]);
    let tag = inside.and_then(|inside| Some(&inside[..memchr::memchr(b'}', inside)?]));
    CRC16.checksum(tag.filter(|tag| !tag.is_empty()).unwrap_or(key)) % SLOTS
}
