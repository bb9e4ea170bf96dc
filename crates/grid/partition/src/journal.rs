//! The rows of a map's journal: the changes that the pipelines which follow the map have not processed yet.
//!
//! A position is the number of bytes that the journal has taken.
//!
//! | Row | Key | Value |
//! |---|---|---|
//! | follower | 0xFFFF, 15, slots, its id | 1, map, revision, position as varints, the pipeline's name |
//! | head | 0xFFFF, 16, slots, map | the position after the last change |
//! | segment | first slot, 17, last slot, map, the position after it (8) | 1, then each change's row and stored value, with lengths |
//!
//! A journal has the changes in the slots of one shard, so that it moves with the shard in a split or merge. Segments
//! are not partition-wide, because such rows never leave RAM.

use crate::{ReplicaState, rows};
use bytes::Bytes;
use keystead_base::error::{Code, Error, Result};
use keystead_base::types::{MapId, SLOTS, SlotRange};
use keystead_stream::engine::varint;

const VERSION: u8 = 1;
const FOLLOWERS: &[u8] = &[0xFF, 0xFF, 15];
const HEADS: &[u8] = &[0xFF, 0xFF, 16];
const SEGMENT_TABLE: u8 = 17;

/// What a follower may have left to process in a shard with these slots. Beyond it, writes to the map wait.
pub fn backlog_limit(slots: SlotRange) -> u64 {
    ((1 << 30) / u64::from(SLOTS) * slots.numbers().len() as u64).max(64 << 20)
}

/// Names a journal: its map, and the slots of its shard.
pub type JournalId = (MapId, SlotRange);

/// Names a follower: the id of its source, and the slots of its shard.
pub type FollowerId = (u32, SlotRange);

/// The shard of a follower's or a head's row; `None` for any other row.
pub(crate) fn slots_of(row: &[u8]) -> Option<SlotRange> {
    SlotRange::from_bytes(row.strip_prefix(FOLLOWERS).or_else(|| row.strip_prefix(HEADS))?)
}

/// A source of a pipeline that follows a map.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Follower {
    pub map: MapId,
    pub slots: SlotRange,
    /// Its part of the journal has exactly the changes after this revision.
    pub since: u64,
    /// It has processed the changes before this position.
    pub position: u64,
    pub pipeline: String,
}

/// What a commit does to a follower.
#[derive(Clone, Debug)]
pub enum Following {
    /// The named pipeline follows this map from now on.
    Join(MapId, String),
    /// A part of this follower's shard follows the map from now on. Its scan leaves out what the follower's would.
    Continue(Follower),
    /// It has reached this position.
    Advance(u64),
    /// Its pipeline has this name now.
    Rename(String),
    Leave,
}

/// A change of an entry.
pub struct Change {
    pub row: Bytes,
    /// `None` for a removal.
    pub value: Option<Bytes>,
    /// The position after it.
    pub end: u64,
}

fn damaged() -> Error {
    Error::new(Code::CorruptRow, "a row of a map's journal cannot be decoded")
}

fn id_of(row: &[u8]) -> Result<(u32, SlotRange)> {
    row.last_chunk().map(|id| u32::from_be_bytes(*id)).zip(slots_of(row)).ok_or_else(damaged)
}

impl Follower {
    pub(crate) fn row((id, slots): FollowerId) -> Bytes {
        [FOLLOWERS, &slots.to_bytes(), &id.to_be_bytes()].concat().into()
    }

    pub fn load(rows: &ReplicaState, id: FollowerId) -> Result<Option<Self>> {
        rows.get(&Self::row(id))?.map(|value| Self::decode(id.1, &value).ok_or_else(damaged)).transpose()
    }

    /// A partition's followers with their ids.
    pub fn all(rows: &ReplicaState) -> Result<Vec<(FollowerId, Self)>> {
        let found = rows.scan(FOLLOWERS, None, usize::MAX)?;
        let read = |id: FollowerId, value| Ok((id, Self::decode(id.1, value).ok_or_else(damaged)?));
        found.iter().map(|(row, value)| read(id_of(row)?, value)).collect()
    }

    pub fn journal(&self) -> JournalId {
        (self.map, self.slots)
    }

    /// The bytes that it has left to process.
    pub fn backlog(&self, rows: &ReplicaState) -> Result<u64> {
        Ok(head(rows, self.journal())?.saturating_sub(self.position))
    }

    pub(crate) fn encode(&self) -> Bytes {
        let mut bytes = vec![VERSION];
        [self.map.0.into(), self.since, self.position].into_iter().for_each(|number| varint::put(&mut bytes, number));
        bytes.extend_from_slice(self.pipeline.as_bytes());
        bytes.into()
    }

    fn decode(slots: SlotRange, bytes: &[u8]) -> Option<Self> {
        let rest = &mut bytes.strip_prefix(&[VERSION])?;
        let (map, since, position) = (varint::take(rest)?.try_into().ok()?, varint::take(rest)?, varint::take(rest)?);
        Some(Follower { map: MapId(map), slots, since, position, pipeline: String::from_utf8(rest.to_vec()).ok()? })
    }
}

pub(crate) fn head_row((map, slots): JournalId) -> Bytes {
    [HEADS, &slots.to_bytes(), &map.0.to_be_bytes()].concat().into()
}

/// The position after a journal's last applied change.
pub fn head(rows: &ReplicaState, journal: JournalId) -> Result<u64> {
    rows.get(&head_row(journal))?.map_or(Some(0), |value| rows::decode_number(&value)).ok_or_else(damaged)
}

/// The journals that have a head.
pub(crate) fn all(rows: &ReplicaState) -> Result<Vec<JournalId>> {
    rows.lengths(HEADS, None, usize::MAX)
        .iter()
        .map(|(row, _)| id_of(row).map(|(map, slots)| (MapId(map), slots)))
        .collect()
}

fn segment_row((map, slots): JournalId, end: u64) -> Bytes {
    let [a, b, c, d] = slots.to_bytes();
    [&[a, b, SEGMENT_TABLE, c, d][..], &map.0.to_be_bytes(), &end.to_be_bytes()].concat().into()
}

/// Adds a change to the content of a segment.
pub fn put_change(content: &mut Vec<u8>, row: &[u8], value: Option<&Bytes>) {
    varint::put_bytes(content, row);
    varint::put_bytes(content, value.map_or(&[], |value| value));
}

/// The row and value of a segment.
pub(crate) fn segment(journal: JournalId, end: u64, content: &[u8]) -> (Bytes, Bytes) {
    (segment_row(journal, end), [&[VERSION], content].concat().into())
}

/// The row and end of the first segment that ends after a position.
pub(crate) fn segment_after(rows: &ReplicaState, journal: JournalId, position: u64) -> Option<(Bytes, u64)> {
    let from = segment_row(journal, position + 1);
    let row = rows.first_from(&from)?;
    let end = row.strip_prefix(&from[..from.len() - 8])?.try_into().ok().map(u64::from_be_bytes)?;
    Some((row, end))
}

/// The changes from a position to the end of its segment; none at the head.
pub fn read(rows: &ReplicaState, journal: JournalId, position: u64) -> Result<Vec<Change>> {
    let Some((row, end)) = segment_after(rows, journal, position) else { return Ok(Vec::new()) };
    // Only another leader can have deleted it.
    let gone = || Error::new(Code::NotReady, "a map's journal has been processed by another leader");
    let value = rows.get(&row)?.filter(|value| value.len() as u64 > end - position).ok_or_else(gone)?;
    decode(&value, position, end).ok_or_else(damaged)
}

fn decode(segment: &Bytes, position: u64, end: u64) -> Option<Vec<Change>> {
    let (content, mut changes) = (segment.strip_prefix(&[VERSION])?, Vec::new());
    let rest = &mut &content[content.len().checked_sub((end - position) as usize)?..];
    while !rest.is_empty() {
        let (row, value) = (segment.slice_ref(varint::take_bytes(rest)?), varint::take_bytes(rest)?);
        let value = (!value.is_empty()).then(|| segment.slice_ref(value));
        changes.push(Change { row, value, end: end - rest.len() as u64 });
    }
    Some(changes)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_rows_keep_their_bytes() {
        let slots = SlotRange::new(2, 3);
        let follower = Follower { map: MapId(7), slots, since: 300, position: 5, pipeline: "p".to_owned() };
        assert_eq!(Follower::row((9, slots)), &b"\xff\xff\x0f\0\x02\0\x03\0\0\0\x09"[..]);
        assert_eq!(follower.encode(), &b"\x01\x07\xac\x02\x05p"[..]);
        assert_eq!(Follower::decode(slots, &follower.encode()), Some(follower));
        assert_eq!(head_row((MapId(7), slots)), &b"\xff\xff\x10\0\x02\0\x03\0\0\0\x07"[..]);
        assert_eq!(rows::sequence_row(keystead_base::types::Slot(2), MapId(7), b"id"), &b"\0\x02\x0e\0\0\0\x07id"[..]);

        let mut content = Vec::new();
        put_change(&mut content, b"a", Some(&"v".into()));
        put_change(&mut content, b"b", None);
        let (row, value) = segment((MapId(7), slots), 17, &content);
        assert_eq!(row, &b"\0\x02\x11\0\x03\0\0\0\x07\0\0\0\0\0\0\0\x11"[..]);
        assert_eq!(value, &b"\x01\x01a\x01v\x01b\0"[..]);

        let from = |position| decode(&value, position, 17).map(|all| Vec::from_iter(all.iter().map(|it| it.end)));
        assert_eq!([from(9), from(10), from(14)], [None, Some(vec![14, 17]), Some(vec![17])]);
    }
}
