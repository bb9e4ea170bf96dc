//! Options of the commands on single entries, and the levels of reads and writes.

use super::Connection;
use crate::cli::commands::scan_args::Conditions;
use crate::client::CallOptions;
use crate::types::{AckLevel, ReadLevel};
use bytes::Bytes;
use clap::{Args, ValueEnum};
use std::time::Duration;

/// When a write is acknowledged.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, ValueEnum)]
pub enum Ack {
    /// On disk at a quorum of the partition's replicas
    #[default]
    MajorityFsync,
    /// Accepted by the leader; may be lost
    Accepted,
}

impl From<Ack> for AckLevel {
    fn from(ack: Ack) -> Self {
        match ack {
            Ack::MajorityFsync => AckLevel::MajorityFsync,
            Ack::Accepted => AckLevel::Accepted,
        }
    }
}

/// How fresh a read must be.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, ValueEnum)]
pub enum Fresh {
    /// Sees every write acknowledged before the read began
    #[default]
    Linearizable,
    /// Served by the contacted peer's own replica; may be stale
    Local,
}

impl From<Fresh> for ReadLevel {
    fn from(read: Fresh) -> Self {
        match read {
            Fresh::Linearizable => ReadLevel::Linearizable,
            Fresh::Local => ReadLevel::Local,
        }
    }
}

/// The affinity option, which determines an entry's slot.
#[derive(Clone, Debug, Default, Args)]
pub struct Affinity {
    /// Place the entry by this text instead of its key; every access must use the same affinity
    #[arg(long, allow_hyphen_values = true)]
    pub affinity: Option<String>,
}

impl Affinity {
    pub(in crate::cli) fn bytes(&self) -> Option<Bytes> {
        self.affinity.as_ref().map(|text| Bytes::copy_from_slice(text.as_bytes()))
    }

    pub(in crate::cli) fn options(&self) -> CallOptions {
        CallOptions { affinity: self.bytes(), ..CallOptions::default() }
    }
}

/// `put`.
#[derive(Debug, Args)]
#[command(after_help = "Example:\n  keystead put orders 42 open")]
pub struct PutArgs {
    /// The map
    pub map: String,
    /// The key; a tag in {braces} determines its slot
    #[arg(allow_hyphen_values = true)]
    pub key: String,
    /// The value as text; it is encoded with the map's codec
    #[arg(allow_hyphen_values = true)]
    pub value: String,
    /// Time to live, such as 90s or 10m; 0s never expires [default: the map's]
    #[arg(long, value_name = "TIME", value_parser = crate::config::parse_duration)]
    pub ttl: Option<Duration>,
    /// Conditions on the current entry.
    #[command(flatten)]
    pub conditions: Conditions,
    /// When the write is acknowledged
    #[arg(long, value_enum, default_value_t)]
    pub ack: Ack,
    /// The affinity option.
    #[command(flatten)]
    pub affinity: Affinity,
    /// Connection and output options.
    #[command(flatten)]
    pub connection: Connection,
}

/// `touch`.
#[derive(Debug, Args)]
#[command(after_help = "\
The entry keeps its value and gets a new revision.

Example:
  keystead touch sessions 42 --ttl 30m")]
pub struct TouchArgs {
    /// The map
    pub map: String,
    /// The key
    #[arg(allow_hyphen_values = true)]
    pub key: String,
    /// New time to live, counted from now; 0s never expires [default: the map's]
    #[arg(long, value_name = "TIME", value_parser = crate::config::parse_duration)]
    pub ttl: Option<Duration>,
    /// The affinity option.
    #[command(flatten)]
    pub affinity: Affinity,
    /// Connection and output options.
    #[command(flatten)]
    pub connection: Connection,
}

/// `get`.
#[derive(Debug, Args)]
#[command(after_help = "Example:\n  keystead get orders 42")]
pub struct KeyArgs {
    /// The map
    pub map: String,
    /// The key
    #[arg(allow_hyphen_values = true)]
    pub key: String,
    /// Read from the contacted peer's copy of a replicated map
    #[arg(long, conflicts_with = "affinity")]
    pub local: bool,
    /// With --local: wait until the copy has reached this revision, for example to read your own write
    #[arg(long, value_name = "REVISION", requires = "local", default_value_t = 0)]
    pub at_least: u64,
    /// How fresh the value must be
    #[arg(long, value_enum, default_value_t)]
    pub read: Fresh,
    /// The affinity option.
    #[command(flatten)]
    pub affinity: Affinity,
    /// Connection and output options.
    #[command(flatten)]
    pub connection: Connection,
}

/// `delete`.
#[derive(Debug, Args)]
#[command(after_help = "Example:\n  keystead delete orders 42")]
pub struct DeleteArgs {
    /// The map
    pub map: String,
    /// The key
    #[arg(allow_hyphen_values = true)]
    pub key: String,
    /// Conditions on the current entry.
    #[command(flatten)]
    pub conditions: Conditions,
    /// When the deletion is acknowledged
    #[arg(long, value_enum, default_value_t)]
    pub ack: Ack,
    /// The affinity option.
    #[command(flatten)]
    pub affinity: Affinity,
    /// Connection and output options.
    #[command(flatten)]
    pub connection: Connection,
}

/// `incr`.
#[derive(Debug, Args)]
#[command(after_help = "Example:\n  keystead incr visits home 5")]
pub struct IncrArgs {
    /// The map
    pub map: String,
    /// The key
    #[arg(allow_hyphen_values = true)]
    pub key: String,
    /// The amount to add
    #[arg(default_value_t = 1, allow_hyphen_values = true)]
    pub delta: i64,
    /// When the sum is acknowledged
    #[arg(long, value_enum, default_value_t)]
    pub ack: Ack,
    /// The affinity option.
    #[command(flatten)]
    pub affinity: Affinity,
    /// Connection and output options.
    #[command(flatten)]
    pub connection: Connection,
}
