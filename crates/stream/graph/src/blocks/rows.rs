//! The rows of a block. A sub-key is a tag and big-endian numbers, and large values are cut into numbered parts.

use super::File;
use bytes::Bytes;
use keystead_stream::Result;
use keystead_stream::engine::{Context, OrderedState, Scope, StateId};
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;

const STATE: StateId = StateId(0);
pub(super) const HEADER: u8 = 0;
/// Followed by the input and a running number.
pub(super) const INPUT: u8 = 1;
/// Followed by the superstep that reads it, the sender, its attempt and the part.
pub(super) const INBOX: u8 = 2;
/// Followed by the superstep and attempt that wrote it, the file and the part.
pub(super) const FILE: u8 = 3;
/// Followed by the superstep, the attempt and the part.
pub(super) const OUTPUT: u8 = 4;

/// The most in one row or record.
pub(super) const PART_BYTES: usize = 256 << 10;

pub(super) fn sub(tag: u8, numbers: &[u32]) -> Vec<u8> {
    [tag].into_iter().chain(numbers.iter().flat_map(|number| number.to_be_bytes())).collect()
}

/// The prefix of a file's parts.
pub(super) fn file(File(kind, index): File, (superstep, attempt): (u32, u32)) -> Vec<u8> {
    sub(FILE, &[superstep, attempt, kind.into(), index])
}

/// At least one, which may be empty.
pub(super) fn parts(bytes: Bytes) -> impl Iterator<Item = (u32, Bytes)> {
    let starts = (0..bytes.len().max(1)).step_by(PART_BYTES);
    (0..).zip(starts.map(move |start| bytes.slice(start..bytes.len().min(start + PART_BYTES))))
}

/// Stored as MessagePack with field names. Writing it ends a superstep.
#[derive(Clone, Default, Serialize, Deserialize)]
pub(super) struct Header {
    /// The next one to compute, and how often that has begun.
    pub superstep: u32,
    pub attempts: u32,
    /// The rows of input so far.
    pub inputs: u32,
    /// The superstep and attempt that wrote each file.
    pub files: BTreeMap<File, (u32, u32)>,
    /// The prefix of the results that are still to be emitted.
    pub output: Option<Bytes>,
    /// The prefixes of the rows that are still to be deleted.
    pub garbage: Vec<Bytes>,
    pub is_finished: bool,
}

/// Writes rows at once, so that the step ends when it is large, and reads them back within the step.
pub(super) struct Rows(OrderedState);

impl Rows {
    pub fn new() -> Self {
        Rows(OrderedState::new(STATE))
    }

    pub fn set(&mut self, cx: &mut Context<'_>, scope: Scope<'_>, sub: &[u8], value: Option<Bytes>) -> Result<()> {
        cx.store(&cx.row(STATE, scope, sub), value.as_deref())?;
        match value {
            Some(value) => self.0.put(cx, scope, sub, value),
            None => self.0.delete(cx, scope, sub),
        }
        Ok(())
    }

    pub fn first(
        &self,
        cx: &Context<'_>,
        scope: Scope<'_>,
        prefix: &[u8],
        limit: usize,
    ) -> Result<Vec<(Bytes, Bytes)>> {
        self.0.range(cx, scope, prefix, &[], limit)
    }

    pub fn all(&self, cx: &Context<'_>, scope: Scope<'_>, prefix: &[u8]) -> Result<Vec<(Bytes, Bytes)>> {
        self.first(cx, scope, prefix, usize::MAX)
    }
}

pub(super) fn joined(rows: &[(Bytes, Bytes)]) -> Bytes {
    match rows {
        [(_, only)] => only.clone(),
        _ => Vec::from_iter(rows.iter().map(|(_, part)| &part[..])).concat().into(),
    }
}
