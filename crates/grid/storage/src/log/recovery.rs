//! Recovers the log after a crash or corruption by reading all segments.
//!
//! Damage below a position that a later batch records as durable is corruption and is attributed to the affected
//! replicas. Damage above it is a torn tail. This module only reads; the caller truncates.

use super::format::{
    self, BATCH_HEADER, BatchHeader, CHECKPOINT, HeaderVerdict, Position, Record, SEAL, SEGMENT_HEADER,
};
use super::rebuild::Rebuild;
use super::segment::{disk_error, segment_name, segment_sequence};
use crate::disk::{Disk, OpenMode};
use keystead_base::error::{Code, Error, Result};
use keystead_base::planted::{Bug, planted};
use std::collections::BTreeMap;
use std::path::Path;

/// The recovered state and the repairs needed before the log can continue.
#[derive(Debug, Default)]
pub(super) struct Found {
    pub(super) rebuild: Rebuild,
    /// The segments to keep, with their valid length.
    pub(super) segments: BTreeMap<u64, u64>,
    /// Up to here the last segment was known to be durable when its last batch was written.
    pub(super) known_durable: u64,
    /// A segment whose creation was torn; nothing in it was ever durable.
    pub(super) torn_segment: Option<u64>,
    /// Bytes to cut from the newest segment.
    pub(super) torn_tail_bytes: u64,
    /// The newest segment ends in a seal.
    pub(super) sealed: bool,
    /// Segments in which only the header is damaged and must be rewritten.
    pub(super) headers_lost: Vec<u64>,
    /// Number of corrupt regions in previously durable data.
    pub(super) damaged_places: usize,
}

/// A piece of a segment.
enum Piece {
    Batch(BatchHeader),
    /// Invalid bytes before the next batch.
    Hole,
    /// No batch follows this offset.
    Tail(usize),
}

/// Cuts a segment into pieces.
fn pieces(bytes: &[u8], sequence: u64) -> Vec<Piece> {
    let mut pieces = Vec::new();
    let mut at = SEGMENT_HEADER;
    while at < bytes.len() {
        if let Some(batch) = format::batch_at(bytes, sequence, at) {
            at = batch.end();
            pieces.push(Piece::Batch(batch));
        } else if let Some(batch) = format::find_batch(bytes, sequence, at + 1) {
            at = batch.offset;
            pieces.push(Piece::Hole);
        } else {
            break;
        }
    }
    pieces.push(Piece::Tail(at));
    pieces
}

fn read_segment(disk: &dyn Disk, path: &Path) -> Result<Vec<u8>> {
    let read = || {
        let file = disk.open(path, OpenMode::Read)?;
        let mut bytes = vec![0; file.len()? as usize];
        file.read_exact_at(&mut bytes, 0)?;
        Ok(bytes)
    };
    read().map_err(|error| disk_error("a log segment cannot be read", path, &error))
}

fn sequences(disk: &dyn Disk, dir: &Path) -> Result<Vec<u64>> {
    let names = disk.list(dir).map_err(|error| disk_error("the log's directory cannot be read", dir, &error))?;
    let mut found: Vec<u64> = names.iter().filter_map(|name| segment_sequence(name)).collect();
    found.sort_unstable();
    Ok(found)
}

/// The highest position that a segment's batches record as durable.
fn durable_named(pieces: &[Piece]) -> Option<Position> {
    let batches = pieces.iter().filter_map(|piece| match piece {
        Piece::Batch(batch) => Some(batch.durable),
        _ => None,
    });
    batches.max()
}

/// Reads all segments of a directory.
pub(super) fn recover(disk: &dyn Disk, dir: &Path) -> Result<Found> {
    let sequences = sequences(disk, dir)?;
    let mut found = Found::default();
    let Some((&newest, older)) = sequences.split_last() else { return Ok(found) };
    let mut expected = None;
    // A segment's durable end is recorded in its successor, so read one segment ahead.
    let mut ahead = older.first().map(|first| read_segment(disk, &dir.join(segment_name(*first)))).transpose()?;
    for (nth, &sequence) in older.iter().enumerate() {
        let next = older.get(nth + 1).copied().unwrap_or(newest);
        let next_bytes = read_segment(disk, &dir.join(segment_name(next)))?;
        let Some(bytes) = ahead.replace(next_bytes) else { break };
        let durable = durable_end(ahead.as_deref().unwrap_or_default(), next, sequence, next == newest);
        found.gap(expected, sequence);
        found.segment(&bytes, sequence, durable)?;
        expected = Some(sequence + 1);
    }
    let bytes = match ahead {
        Some(bytes) => bytes,
        None => read_segment(disk, &dir.join(segment_name(newest)))?,
    };
    found.gap(expected, newest);
    found.newest(&bytes, newest)?;
    Ok(found)
}

/// A segment's durable end according to its successor. A successor that contains a batch was started only after the
/// whole segment was durable; one without may itself be torn.
fn durable_end(next_bytes: &[u8], next: u64, sequence: u64, newest: bool) -> Option<u64> {
    match durable_named(&pieces(next_bytes, next)) {
        Some(position) if position.segment == sequence => Some(position.offset),
        Some(_) => {
            let first = format::batch_at(next_bytes, next, SEGMENT_HEADER);
            let named = first.filter(|batch| batch.durable.segment == sequence).map(|batch| batch.durable.offset);
            Some(named.unwrap_or(u64::MAX))
        }
        None if newest => None,
        None => Some(u64::MAX),
    }
}

impl Found {
    /// Records missing segments. Removals reach the disk in any order, so a gap alone is not damage: the next
    /// checkpoint shows whether any replica needed them.
    fn gap(&mut self, expected: Option<u64>, sequence: u64) {
        if let Some(expected) = expected.filter(|expected| *expected != sequence) {
            self.rebuild.lost(expected);
        }
    }

    fn header(&mut self, bytes: &[u8], sequence: u64) -> Result<()> {
        match format::read_segment_header(bytes, sequence) {
            HeaderVerdict::Sound => {}
            HeaderVerdict::Unknown(version) => {
                let what = format!("a log segment has format version {version}");
                return Err(Error::new(Code::UnknownFormat, what).at(segment_name(sequence)));
            }
            // The header holds no replica data, and each batch records its own segment.
            HeaderVerdict::Damaged => {
                self.headers_lost.push(sequence);
                self.damaged_places += 1;
            }
        }
        Ok(())
    }

    /// Recovers a segment that has a successor.
    fn segment(&mut self, bytes: &[u8], sequence: u64, durable: Option<u64>) -> Result<()> {
        self.header(bytes, sequence)?;
        let mut end = SEGMENT_HEADER.min(bytes.len());
        for piece in pieces(bytes, sequence) {
            match piece {
                Piece::Batch(batch) => {
                    end = batch.end();
                    if !self.batch(bytes, sequence, &batch) {
                        self.attribute_damage(bytes, sequence, &batch);
                    }
                }
                Piece::Hole => self.hole(sequence),
                Piece::Tail(at) => {
                    let complete = durable == Some(u64::MAX) && at == bytes.len() && at > SEGMENT_HEADER;
                    if !complete && durable.is_some_and(|durable| durable > at as u64) {
                        self.hole(sequence);
                    }
                }
            }
        }
        self.segments.insert(sequence, end as u64);
        Ok(())
    }

    /// Recovers the newest segment. Its last batch may be torn; all earlier ones were durable.
    fn newest(&mut self, bytes: &[u8], sequence: u64) -> Result<()> {
        let pieces = pieces(bytes, sequence);
        if !pieces.iter().any(|piece| matches!(piece, Piece::Batch(_))) {
            if let HeaderVerdict::Unknown(_) = format::read_segment_header(bytes, sequence) {
                self.header(bytes, sequence)?;
            }
            self.torn_segment = Some(sequence);
            self.torn_tail_bytes = bytes.len() as u64;
            // The previous segment was complete when this one was started.
            self.known_durable = u64::MAX;
            return Ok(());
        }
        self.header(bytes, sequence)?;
        let durable = durable_named(&pieces).unwrap_or_default();
        let known = if durable.segment == sequence && !planted(Bug::CutTail) { durable.offset } else { 0 };
        self.known_durable = known;
        let mut end = SEGMENT_HEADER;
        for piece in pieces {
            match piece {
                Piece::Batch(batch) if self.batch(bytes, sequence, &batch) => {
                    end = batch.end();
                    self.sealed = batch.flags & SEAL != 0;
                }
                Piece::Batch(batch) if batch.end() as u64 > known => break,
                Piece::Batch(batch) => {
                    end = batch.end();
                    self.attribute_damage(bytes, sequence, &batch);
                }
                Piece::Hole => self.hole(sequence),
                Piece::Tail(_) => {}
            }
        }
        if end == SEGMENT_HEADER {
            self.torn_segment = Some(sequence);
            self.known_durable = u64::MAX;
        } else {
            self.segments.insert(sequence, end as u64);
        }
        // Preallocated zeros are not a torn write.
        let written_ahead = bytes[end..].iter().all(|byte| *byte == 0);
        self.torn_tail_bytes = if written_ahead { 0 } else { (bytes.len() - end) as u64 };
        Ok(())
    }

    fn hole(&mut self, sequence: u64) {
        self.rebuild.lost(sequence);
        self.damaged_places += 1;
    }

    /// Applies a batch if it is fully intact.
    fn batch(&mut self, bytes: &[u8], sequence: u64, batch: &BatchHeader) -> bool {
        let (records, complete) = records(bytes, batch);
        if !complete || records.iter().any(|record| !record.sound) || batch.touched(bytes).is_none() {
            return false;
        }
        if batch.flags & CHECKPOINT != 0 {
            return self.rebuild.checkpoint(bytes, &records);
        }
        for record in &records {
            self.rebuild.record(sequence, bytes, record);
        }
        true
    }

    /// Applies the readable records of a damaged, previously durable batch and attributes the rest to replicas.
    fn attribute_damage(&mut self, bytes: &[u8], sequence: u64, batch: &BatchHeader) {
        self.damaged_places += 1;
        if batch.flags & CHECKPOINT != 0 {
            // A checkpoint is redundant if all earlier data was readable; otherwise the next checkpoint is needed.
            return;
        }
        let (records, complete) = records(bytes, batch);
        for record in &records {
            self.rebuild.record(sequence, bytes, record);
        }
        if complete {
            return;
        }
        match batch.touched(bytes) {
            Some(touched) => self.rebuild.lost_of(sequence, &touched),
            None => self.rebuild.lost(sequence),
        }
    }
}

/// The records of a batch up to the first damaged head, and whether all heads were intact.
fn records(bytes: &[u8], batch: &BatchHeader) -> (Vec<Record>, bool) {
    let range = batch.records();
    debug_assert_eq!(range.start, batch.offset + BATCH_HEADER);
    let mut at = range.start;
    let mut records = Vec::new();
    while at < range.end {
        let Some(record) = format::record_at(bytes, at, range.end) else { return (records, false) };
        at = record.body.end;
        records.push(record);
    }
    (records, true)
}
