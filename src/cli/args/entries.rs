//! Options of the commands on single entries, and the levels of reads and writes.

use super::Connection;
use crate::client::CallOptions;
use crate::types::{AckLevel, ReadLevel};
use bytes::Bytes;
use clap::{Args, ValueEnum};
use std::path::PathBuf;
use std::time::Duration;

/// When a write is acknowledged.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, ValueEnum)]
pub(crate) enum Ack {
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
pub(crate) enum Fresh {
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
pub(crate) struct Affinity {
    /// Place the entry by this text instead of its key; every access must use the same affinity
    #[arg(long, allow_hyphen_values = true)]
    pub(crate) affinity: Option<String>,
}

impl Affinity {
    pub(crate) fn bytes(&self) -> Option<Bytes> {
        self.affinity.as_ref().map(|text| Bytes::copy_from_slice(text.as_bytes()))
    }

    pub(crate) fn options(&self) -> CallOptions {
        CallOptions { affinity: self.bytes(), ..CallOptions::default() }
    }
}

/// Conditions on the current entry. At most one may be given.
#[derive(Clone, Debug, Default, Args)]
pub(crate) struct Conditions {
    /// Only if there is no entry
    #[arg(long, group = "condition")]
    pub(crate) if_absent: bool,
    /// Only if there is an entry
    #[arg(long, group = "condition")]
    pub(crate) if_present: bool,
    /// Only if the entry has this revision
    #[arg(long, value_name = "N", group = "condition")]
    pub(crate) if_revision: Option<u64>,
    /// Only if the entry's value is this
    #[arg(long, value_name = "VALUE", allow_hyphen_values = true, group = "condition")]
    pub(crate) if_value: Option<String>,
    /// Print the previous entry instead of the revision
    #[arg(long)]
    pub(crate) previous: bool,
}

/// `put`.
#[derive(Debug, Args)]
#[command(after_help = "Example:\n  keystead put orders 42 open")]
pub(crate) struct PutArgs {
    /// The map
    pub(crate) map: String,
    /// The key; a tag in {braces} determines its slot
    #[arg(allow_hyphen_values = true)]
    pub(crate) key: String,
    /// The value as text; it is encoded with the map's codec
    #[arg(allow_hyphen_values = true, required_unless_present = "value_file")]
    pub(crate) value: Option<String>,
    /// Take the value from this file, or from standard input for -
    #[arg(long, value_name = "FILE", conflicts_with = "value")]
    pub(crate) value_file: Option<PathBuf>,
    /// Time to live, such as 90s or 10m; 0s never expires [default: the map's]
    #[arg(long, value_name = "TIME", value_parser = crate::config::parse_duration)]
    pub(crate) ttl: Option<Duration>,
    #[command(flatten)]
    pub(crate) conditions: Conditions,
    /// When the write is acknowledged
    #[arg(long, value_enum, default_value_t)]
    pub(crate) ack: Ack,
    #[command(flatten)]
    pub(crate) affinity: Affinity,
    #[command(flatten)]
    pub(crate) connection: Connection,
}

/// `touch`.
#[derive(Debug, Args)]
#[command(after_help = "\
The entry keeps its value and gets a new revision.

Example:
  keystead touch sessions 42 --ttl 30m")]
pub(crate) struct TouchArgs {
    /// The map
    pub(crate) map: String,
    /// The key
    #[arg(allow_hyphen_values = true)]
    pub(crate) key: String,
    /// New time to live, counted from now; 0s never expires [default: the map's]
    #[arg(long, value_name = "TIME", value_parser = crate::config::parse_duration)]
    pub(crate) ttl: Option<Duration>,
    #[command(flatten)]
    pub(crate) affinity: Affinity,
    #[command(flatten)]
    pub(crate) connection: Connection,
}

/// `get`.
#[derive(Debug, Args)]
#[command(after_help = "Example:\n  keystead get orders 42")]
pub(crate) struct KeyArgs {
    /// The map
    pub(crate) map: String,
    /// The key
    #[arg(allow_hyphen_values = true)]
    pub(crate) key: String,
    /// Read from the contacted peer's copy of a replicated map
    #[arg(long, conflicts_with = "affinity")]
    pub(crate) local: bool,
    /// With --local: wait until the copy has reached this revision, for example to read your own write
    #[arg(long, value_name = "REVISION", requires = "local", default_value_t = 0)]
    pub(crate) at_least: u64,
    /// How fresh the value must be
    #[arg(long, value_enum, default_value_t)]
    pub(crate) read: Fresh,
    #[command(flatten)]
    pub(crate) affinity: Affinity,
    #[command(flatten)]
    pub(crate) connection: Connection,
}

/// `delete`.
#[derive(Debug, Args)]
#[command(after_help = "Example:\n  keystead delete orders 42")]
pub(crate) struct DeleteArgs {
    /// The map
    pub(crate) map: String,
    /// The key
    #[arg(allow_hyphen_values = true)]
    pub(crate) key: String,
    #[command(flatten)]
    pub(crate) conditions: Conditions,
    /// When the deletion is acknowledged
    #[arg(long, value_enum, default_value_t)]
    pub(crate) ack: Ack,
    #[command(flatten)]
    pub(crate) affinity: Affinity,
    #[command(flatten)]
    pub(crate) connection: Connection,
}

/// `incr`.
#[derive(Debug, Args)]
#[command(after_help = "Example:\n  keystead incr visits home 5")]
pub(crate) struct IncrArgs {
    /// The map
    pub(crate) map: String,
    /// The key
    #[arg(allow_hyphen_values = true)]
    pub(crate) key: String,
    /// The amount to add
    #[arg(default_value_t = 1, allow_hyphen_values = true)]
    pub(crate) delta: i64,
    /// Time to live of a new counter, such as 90s; an existing one keeps its expiry
    #[arg(long, value_name = "TIME", value_parser = crate::config::parse_duration)]
    pub(crate) ttl: Option<Duration>,
    /// When the sum is acknowledged
    #[arg(long, value_enum, default_value_t)]
    pub(crate) ack: Ack,
    #[command(flatten)]
    pub(crate) affinity: Affinity,
    #[command(flatten)]
    pub(crate) connection: Connection,
}
