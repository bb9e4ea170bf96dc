//! What a partition keeps so that it can be saved while it runs: rows as they were at a cut, and which have changed.

use crate::engine::rows::{RowKey, Writes};
use crate::engine::{Scope, record::SLOTS};
use bytes::Bytes;
use foldhash::HashMap;
use std::collections::BTreeMap;

/// What an entry takes besides its key and value.
const ENTRY_BYTES: usize = 64;

/// The before-images of the rows that have changed since a cut and that its scan has not reached yet.
#[derive(Debug, Default)]
pub struct Images {
    /// `None` for a row that did not exist.
    rows: BTreeMap<Bytes, Option<Bytes>>,
    /// The scan has passed the rows below this key.
    scanned: Bytes,
    bytes: usize,
}

fn size(row: &[u8], value: Option<&Bytes>) -> usize {
    ENTRY_BYTES + row.len() + value.map_or(0, Bytes::len)
}

impl Images {
    /// Whether a row needs an image before it is written.
    pub fn lacks(&self, row: &[u8]) -> bool {
        row >= &self.scanned[..] && !self.rows.contains_key(row)
    }

    /// Keeps a row's value, if it needs an image.
    pub fn keep(&mut self, row: Bytes, value: Option<Bytes>) {
        if self.lacks(&row) {
            self.bytes += size(&row, value.as_ref());
            self.rows.insert(row, value);
        }
    }

    /// Turns the next rows of the scan, which were read before this call and lie below `end`, into the rows at the cut.
    pub fn correct(&mut self, page: Vec<(Bytes, Option<Bytes>)>, end: Bytes) -> BTreeMap<Bytes, Option<Bytes>> {
        let later = self.rows.split_off(&end);
        let mut images = std::mem::replace(&mut self.rows, later);
        self.bytes -= images.iter().map(|(row, value)| size(row, value.as_ref())).sum::<usize>();
        self.scanned = end;
        let mut page = BTreeMap::from_iter(page);
        page.append(&mut images);
        page
    }

    /// The memory that the images take.
    pub fn bytes(&self) -> usize {
        self.bytes
    }
}

/// The keyed rows that were written since a cut, for incremental checkpoints.
#[derive(Debug)]
pub struct Changes {
    /// Writes after the cut of this epoch are known.
    since: u64,
    /// The epoch of each row's last write.
    rows: HashMap<RowKey, u64>,
    bytes: usize,
}

impl Changes {
    /// Begins at a cut.
    pub fn since(epoch: u64) -> Self {
        Changes { since: epoch, rows: HashMap::default(), bytes: 0 }
    }

    /// Notes writes that follow the cut of an epoch.
    pub fn note(&mut self, writes: &Writes, epoch: u64) {
        let slot = |row: &[u8]| row.first_chunk().map_or(Scope::OPERATOR.slot, |slot| u16::from_be_bytes(*slot));
        for (row, _) in writes.iter().filter(|(row, _)| slot(row) < SLOTS) {
            if self.rows.insert(row.into(), epoch).is_none() {
                self.bytes += size(row, None);
            }
        }
    }

    /// The rows that were written after the cut of an epoch, in order; `None` if that is not known. Forgets the others.
    pub fn after(&mut self, epoch: u64) -> Option<Vec<RowKey>> {
        if epoch < self.since {
            return None;
        }
        self.since = epoch;
        self.rows.retain(|_, written| *written >= epoch);
        self.bytes = self.rows.keys().map(|row| size(row, None)).sum();
        let mut rows: Vec<RowKey> = self.rows.keys().cloned().collect();
        rows.sort_unstable();
        Some(rows)
    }

    /// The memory that it takes.
    pub fn bytes(&self) -> usize {
        self.bytes
    }
}
