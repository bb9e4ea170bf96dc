//! Runs: their names, their footer, and which of them to merge.
//!
//! A run is an immutable file of rows in key order that covers a range of a replica's checkpoints,
//! numbered from 0. It is a snapshot file (see `memory/format.rs`); numbers are little-endian.
//!
//! ```text
//! name   = <group>-<replica>.<first>-<last>.run
//! value  = 1 | the row's value       a put
//!        | 0                         a delete; never in a run whose first checkpoint is 0
//! meta   = the checkpoint's meta | ahead | footer
//! footer = first (8) | last (8) | puts (8) | deletes (8) | length of ahead (4), 0 for none
//!          | version (2) = 1 | crc32 of these (4)
//! ```
//!
//! The footer ends the file and has its own checksum, so it can be read without reading the rows.

use super::super::ReplicaKey;
use bytes::{Buf, BufMut, Bytes, BytesMut};
use keystead_base::error::{Code, Error, Result};
use keystead_base::types::GroupId;

pub(super) const PUT: u8 = 1;
pub(super) const DELETE: u8 = 0;
pub(super) const FOOTER: usize = 4 * 8 + 4 + 2 + 4;
const VERSION: u16 = 1;
/// Maximum number of runs per replica after a checkpoint. Reading takes one block of RAM for each.
pub(super) const MAX_RUNS: usize = 16;

/// The checkpoints that a run covers, both ends included.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Span {
    pub(super) first: u64,
    pub(super) last: u64,
}

impl Span {
    /// Whether the run holds all rows, not changes.
    pub(super) fn is_base(self) -> bool {
        self.first == 0
    }

    pub(super) fn supersedes(self, other: Span) -> bool {
        self != other && self.first <= other.first && other.last <= self.last
    }

    pub(super) fn name(self, key: ReplicaKey) -> String {
        format!("{key}.{}-{}.run", self.first, self.last)
    }
}

/// The replica and span in a file name; only the canonical spelling counts.
pub(super) fn parse_name(name: &str) -> Option<(ReplicaKey, Span)> {
    let (key, span) = name.strip_suffix(".run")?.split_once('.')?;
    let ((group, replica), (first, last)) = (key.split_once('-')?, span.split_once('-')?);
    let key = ReplicaKey { group: GroupId(group.parse().ok()?), replica: replica.parse().ok()? };
    let span = Span { first: first.parse().ok()?, last: last.parse().ok()? };
    (span.first <= span.last && span.last < u64::MAX && span.name(key) == name).then_some((key, span))
}

/// What a checkpoint stores besides its rows.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(super) struct Metas {
    pub(super) meta: Bytes,
    /// See `StateBackend::ahead`. Only a state imported from a database can have one.
    pub(super) ahead: Option<Bytes>,
}

/// The last bytes of a run.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Footer {
    pub(super) span: Span,
    pub(super) puts: u64,
    pub(super) deletes: u64,
    pub(super) ahead_bytes: u32,
}

impl Footer {
    /// The meta of the snapshot file.
    pub(super) fn encode(span: Span, puts: u64, deletes: u64, metas: &Metas) -> Bytes {
        let ahead = metas.ahead.as_deref().unwrap_or_default();
        let mut out = BytesMut::from(&metas.meta[..]);
        out.put_slice(ahead);
        let start = out.len();
        for number in [span.first, span.last, puts, deletes] {
            out.put_u64_le(number);
        }
        out.put_u32_le(ahead.len() as u32);
        out.put_u16_le(VERSION);
        let crc = crc32fast::hash(&out[start..]);
        out.put_u32_le(crc);
        out.freeze()
    }

    /// Reads the footer at the end of `bytes`, which come from the run named by `span`.
    pub(super) fn decode(bytes: &[u8], span: Span) -> Result<Footer> {
        let footer = bytes.last_chunk::<FOOTER>().ok_or_else(|| corrupt("has no footer"))?;
        let (mut body, crc) = footer.split_at(FOOTER - 4);
        if crc32fast::hash(body).to_le_bytes() != crc {
            return Err(corrupt("has a footer with a wrong checksum"));
        }
        let found = Span { first: body.get_u64_le(), last: body.get_u64_le() };
        let (puts, deletes, ahead_bytes) = (body.get_u64_le(), body.get_u64_le(), body.get_u32_le());
        match body.get_u16_le() {
            VERSION if found == span => Ok(Footer { span, puts, deletes, ahead_bytes }),
            VERSION => Err(corrupt("holds other checkpoints than its name says")),
            other => Err(Error::new(Code::UnknownFormat, format!("a checkpoint file has format version {other}"))),
        }
    }
}

impl Metas {
    /// Decodes the output of [`Footer::encode`].
    pub(super) fn decode(bytes: &Bytes, span: Span) -> Result<Metas> {
        let footer = Footer::decode(bytes, span)?;
        let end = bytes.len() - FOOTER;
        let ahead = end.checked_sub(footer.ahead_bytes as usize).ok_or_else(|| corrupt("has a malformed footer"))?;
        Ok(Metas { meta: bytes.slice(..ahead), ahead: (ahead < end).then(|| bytes.slice(ahead..end)) })
    }
}

/// The value of a put; `None` for a delete.
pub(super) fn decode_value(stored: &Bytes) -> Result<Option<Bytes>> {
    match stored.first() {
        Some(&PUT) => Ok(Some(stored.slice(1..))),
        Some(&DELETE) => Ok(None),
        _ => Err(corrupt("has a malformed row")),
    }
}

pub(super) fn corrupt(what: &str) -> Error {
    Error::new(Code::CorruptLog, format!("a checkpoint file {what}"))
}

/// Given a replica's runs with their lengths, oldest first: the position of the first run to merge.
///
/// The base is rewritten once the changes are as large as it is or delete half of its rows, which bounds the space
/// at about twice the base. Otherwise only the number of runs is bounded, by merging the newest of similar size.
pub(super) fn merge_from(runs: &[(Footer, u64)]) -> Option<usize> {
    let ((base, base_bytes), changes) = runs.split_first().filter(|(_, changes)| !changes.is_empty())?;
    let bytes: u64 = changes.iter().map(|(_, bytes)| bytes).sum();
    let deletes = changes.iter().fold(0_u64, |sum, (run, _)| sum.saturating_add(run.deletes));
    if bytes >= *base_bytes || deletes > base.puts / 2 {
        return Some(0);
    }
    if runs.len() <= MAX_RUNS {
        return None;
    }
    let mut from = MAX_RUNS - 1;
    let mut newer: u64 = runs[from..].iter().map(|(_, bytes)| bytes).sum();
    while from > 0 && runs[from - 1].1 <= newer {
        from -= 1;
        newer += runs[from].1;
    }
    Some(from)
}
