//! Options of `create-map` and `watch`.

use super::Connection;
use crate::types::{Eviction, KeyCodec, ValueCodec};
use clap::Args;
use std::time::Duration;

/// `create-map`.
#[derive(Debug, Args)]
#[command(after_help = "\
Limits are of the whole map; each partition enforces an equal share. A share below 64 entries
or 64 KiB is rounded up, with a warning. Use --replicated for a small limit: it is then exact.

Example:
  keystead create-map sessions --ttl 30m --max-bytes 64MiB --eviction lru")]
pub(crate) struct CreateMapArgs {
    /// The map's name
    pub(crate) map: String,
    /// How its keys are encoded: bytes, utf8 or i64
    #[arg(long, value_name = "CODEC", default_value = "utf8", value_parser = key_codec)]
    pub(crate) keys: KeyCodec,
    /// How its values are encoded: bytes, utf8, json, msgpack or i64
    #[arg(long, value_name = "CODEC", default_value = "utf8", value_parser = value_codec)]
    pub(crate) values: ValueCodec,
    /// Schema version of its values
    #[arg(long, default_value_t = 0)]
    pub(crate) schema: u32,
    /// Default time to live of entries, such as 90s or 10m [default: no expiry]
    #[arg(long, value_name = "TIME", value_parser = crate::config::parse_duration)]
    pub(crate) ttl: Option<Duration>,
    /// Maximum number of entries [default: unlimited]
    #[arg(long, value_name = "N", value_parser = clap::value_parser!(u64).range(1..))]
    pub(crate) max_entries: Option<u64>,
    /// Maximum total size of keys and values, such as 64MiB [default: unlimited]
    #[arg(long, value_name = "SIZE", value_parser = crate::config::parse_size)]
    pub(crate) max_bytes: Option<u64>,
    /// Eviction policy at a limit: none, lru or lfu; with none, writes are refused
    #[arg(long, value_name = "HOW", default_value = "none", value_parser = eviction)]
    pub(crate) eviction: Eviction,
    /// Keep a copy of the map on every peer, for local reads
    #[arg(long)]
    pub(crate) replicated: bool,
    #[command(flatten)]
    pub(crate) connection: Connection,
}

fn key_codec(text: &str) -> Result<KeyCodec, String> {
    let all = [KeyCodec::Bytes, KeyCodec::Utf8, KeyCodec::I64];
    let named = all.into_iter().find(|codec| codec.name() == text);
    named.ok_or_else(|| format!("\"{text}\" is not one of bytes, utf8 and i64"))
}

fn value_codec(text: &str) -> Result<ValueCodec, String> {
    let named = (0..=u8::MAX).map_while(ValueCodec::from_number).find(|codec| codec.name() == text);
    named.ok_or_else(|| format!("\"{text}\" is not one of bytes, utf8, json, msgpack and i64"))
}

fn eviction(text: &str) -> Result<Eviction, String> {
    let named = [Eviction::None, Eviction::Lru, Eviction::Lfu].into_iter().find(|eviction| eviction.name() == text);
    named.ok_or_else(|| format!("\"{text}\" is not one of none, lru and lfu"))
}

/// `watch`.
#[derive(Debug, Args)]
#[command(
    after_help = "Each change is delivered once, in order per key, even if peers fail. --tokens prints the position after each \
     message, and --from resumes there. The history is bounded: a watch that resumes too late fails with KS7001, \
     or, with --snapshot, prints `reset` and the current entries.\n\nExample:\n  keystead watch orders --prefix \
     2026- --snapshot"
)]
pub(crate) struct WatchArgs {
    /// The map
    pub(crate) map: String,
    /// Only this key
    #[arg(long, conflicts_with = "prefix", allow_hyphen_values = true)]
    pub(crate) key: Option<String>,
    /// Only keys with this prefix
    #[arg(long, allow_hyphen_values = true)]
    pub(crate) prefix: Option<String>,
    /// The affinity that the keys were written with, if any
    #[arg(long, allow_hyphen_values = true)]
    pub(crate) affinity: Option<String>,
    /// Resume after this token
    #[arg(long, value_name = "TOKEN")]
    pub(crate) from: Option<String>,
    /// Start with the existing entries
    #[arg(long)]
    pub(crate) snapshot: bool,
    /// Also print the token after each message
    #[arg(long)]
    pub(crate) tokens: bool,
    /// Exit after the message that reaches this many events
    #[arg(long, value_name = "EVENTS")]
    pub(crate) count: Option<u64>,
    #[command(flatten)]
    pub(crate) connection: Connection,
}
