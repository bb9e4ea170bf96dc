//! Data files: `KSSD` | version (1) | entries. Their lengths and checksums are in the metadata.
//!
//! A row is: 1 for a put or 2 for a delete | node | item | slot | key | sub-key | value, for a put. Records are: 3 |
//! edge | sender | receiver | records. Numbers are varints, and bytes follow their length.

use super::damaged;
use super::metadata::{Channel, Content, DataFile, Part};
use crate::engine::varint::{put, put_bytes, take, take_bytes};
use crate::engine::{Scope, record::SLOTS};
use crate::error::Result;
use bytes::Bytes;
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;
use xxhash_rust::xxh3::xxh3_64;

/// Ends the name of every data file.
pub const DATA_SUFFIX: &str = ".ksdata";

const HEAD: &[u8] = b"KSSD\x01";
const PUT: u8 = 1;
const DELETE: u8 = 2;
const RECORDS: u8 = 3;

/// Which of a node's rows are meant.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Item {
    /// Its timers.
    Timers,
    /// The next number of each producer of a push source.
    Producers,
    /// The state with this index.
    State(usize),
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Row<'a> {
    pub node: usize,
    pub item: Item,
    pub scope: Scope<'a>,
    pub sub: &'a [u8],
    pub value: Option<&'a [u8]>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Entry<'a> {
    Row(Row<'a>),
    Records { edge: usize, sender: u32, receiver: u32, records: &'a [u8] },
}

/// The entries of a file whose checksum is right.
pub(super) fn entries(file: &[u8]) -> impl Iterator<Item = Result<Entry<'_>>> {
    let mut rest = Some(file.strip_prefix(HEAD).unwrap_or(&[0]));
    std::iter::from_fn(move || {
        let entry = take_entry(rest.as_mut().filter(|rest| !rest.is_empty())?);
        rest = rest.filter(|_| entry.is_some());
        Some(entry.ok_or_else(|| damaged("the savepoint is damaged: a data file cannot be decoded")))
    })
}

fn take_entry<'a>(rest: &mut &'a [u8]) -> Option<Entry<'a>> {
    let small = |rest: &mut &[u8]| u32::try_from(take(rest)?).ok();
    match *rest.split_off_first()? {
        tag @ (PUT | DELETE) => {
            let node = small(rest)? as usize;
            let item = match small(rest)? {
                0 => Item::Timers,
                1 => Item::Producers,
                state => Item::State(state as usize - 2),
            };
            let scope = Scope { slot: take(rest)?.try_into().ok()?, key: take_bytes(rest)? };
            let sub = take_bytes(rest)?;
            let value = if tag == PUT { Some(take_bytes(rest)?) } else { None };
            Some(Entry::Row(Row { node, item, scope, sub, value }))
        }
        RECORDS => {
            let (edge, sender, receiver) = (small(rest)? as usize, small(rest)?, small(rest)?);
            Some(Entry::Records { edge, sender, receiver, records: take_bytes(rest)? })
        }
        _ => None,
    }
}

/// Turns one partition's rows, which come in slot order, into data files.
pub struct PartWriter {
    /// The part so far. The caller adds positions and sizes.
    pub part: Part,
    name: String,
    keyed: Content,
    file_bytes: usize,
    open: BTreeMap<Content, (Vec<u8>, (u16, u16))>,
    channels: BTreeMap<(usize, u32, u32), u64>,
    closed: Vec<(String, Bytes)>,
}

impl PartWriter {
    /// A writer whose files close at `file_bytes`. Their names begin with `attempt`. Only a delta keeps deletes.
    pub fn new(attempt: u64, partition: u32, is_delta: bool, file_bytes: usize) -> Self {
        let (part, open, channels, closed) = Default::default();
        let keyed = if is_delta { Content::Delta } else { Content::Keyed };
        PartWriter { part, name: format!("{attempt:x}-{partition:05}"), keyed, file_bytes, open, channels, closed }
    }

    /// Adds a row, or its absence.
    pub fn row(&mut self, node: usize, item: Item, scope: Scope<'_>, sub: &[u8], value: Option<&[u8]>) {
        let content = if scope.slot < SLOTS { self.keyed } else { Content::Operator };
        if value.is_none() && content != Content::Delta {
            return;
        }
        let item = match item {
            Item::Timers => 0,
            Item::Producers => 1,
            Item::State(state) => 2 + state as u64,
        };
        self.add(content, scope.slot, |out| {
            out.push(if value.is_some() { PUT } else { DELETE });
            [node as u64, item, scope.slot.into()].into_iter().for_each(|number| put(out, number));
            [scope.key, sub].into_iter().chain(value).for_each(|bytes| put_bytes(out, bytes));
        });
    }

    /// Adds records of an outbox, or records that a restore has left for the partition.
    pub fn records(&mut self, is_inherited: bool, channel: Channel, records: &[u8]) {
        let Channel { edge, sender, receiver, end } = channel;
        let known = self.channels.entry((edge, sender, receiver)).or_default();
        *known = end.max(*known);
        self.add(if is_inherited { Content::Inherited } else { Content::Outbox }, Scope::OPERATOR.slot, |out| {
            out.push(RECORDS);
            [edge as u64, sender.into(), receiver.into()].into_iter().for_each(|number| put(out, number));
            put_bytes(out, records);
        });
    }

    fn add(&mut self, content: Content, slot: u16, write: impl FnOnce(&mut Vec<u8>)) {
        let (out, slots) = self.open.entry(content).or_insert_with(|| (HEAD.to_vec(), (slot, slot)));
        *slots = (slots.0.min(slot), slots.1.max(slot));
        write(out);
        if out.len() >= self.file_bytes {
            self.close(content);
        }
    }

    fn close(&mut self, content: Content) {
        let Some((out, slots)) = self.open.remove(&content) else { return };
        let name = format!("{}-{}{DATA_SUFFIX}", self.name, self.part.files.len());
        let (bytes, checksum) = (out.len() as u64, xxh3_64(&out));
        self.part.files.push(DataFile { folder: None, name: name.clone(), content, slots, bytes, checksum });
        self.closed.push((name, out.into()));
    }

    /// Closes all files.
    pub fn finish(&mut self) {
        while let Some(content) = self.open.keys().next().copied() {
            self.close(content);
        }
        let channel = |((edge, sender, receiver), end)| Channel { edge, sender, receiver, end };
        self.part.channels.extend(std::mem::take(&mut self.channels).into_iter().map(channel));
    }

    /// The files that were closed since the last call, with their names.
    pub fn take_files(&mut self) -> Vec<(String, Bytes)> {
        std::mem::take(&mut self.closed)
    }
}
