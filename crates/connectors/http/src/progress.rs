//! The requests of one batch: which are still to be sent, and their idempotency keys.
//!
//! It is kept in memory only. A peer that starts the batch again forms the same requests with the same keys.

use keystead_stream::{BatchId, Error};
use ring::digest::{Context, SHA256};
use std::collections::{BTreeMap, HashMap, VecDeque};
use std::ops::Range;

pub(crate) type Digest = [u8; 16];

/// Rows come from outside, and one that collided with another would be dropped. So the hash is cryptographic.
pub(crate) fn digest(parts: &[&[u8]]) -> Digest {
    let mut context = Context::new(&SHA256);
    for part in parts {
        context.update(&(part.len() as u64).to_be_bytes());
        context.update(part);
    }
    let hash = context.finish();
    std::array::from_fn(|at| hash.as_ref()[at])
}

pub(crate) struct Progress {
    id: BatchId,
    rows: Vec<Digest>,
    /// The rows of each request that is still to be sent, in order.
    pub pending: VecDeque<Range<usize>>,
    pub refused: BTreeMap<usize, Error>,
    /// How often each body has been accepted.
    accepted: HashMap<Digest, u64>,
}

impl Progress {
    pub(crate) fn new(id: &BatchId, rows: Vec<Digest>, pending: VecDeque<Range<usize>>) -> Progress {
        Progress { id: id.clone(), rows, pending, refused: BTreeMap::new(), accepted: HashMap::new() }
    }

    /// Continues with the same batch, from which refused rows may have been removed. `None` for another batch.
    pub(crate) fn resume(self, id: &BatchId, rows: &[Digest]) -> Option<Progress> {
        if self.id == *id && self.rows == rows {
            return Some(self);
        } else if self.id != *id || !self.pending.is_empty() {
            return None;
        }
        let mut delivered = HashMap::<Digest, usize>::new();
        for (at, row) in self.rows.iter().enumerate() {
            *delivered.entry(*row).or_default() += usize::from(!self.refused.contains_key(&at));
        }
        let mut pending = VecDeque::new();
        for (at, row) in rows.iter().enumerate() {
            match delivered.get_mut(row)? {
                0 => pending.push_back(at..at + 1),
                count => *count -= 1,
            }
        }
        Some(Progress { accepted: self.accepted, ..Progress::new(id, rows.to_vec(), pending) })
    }

    /// The next request's key, as a UUID of version 8. It must not change between releases.
    ///
    /// Equal bodies are told apart by their count, which unlike a position stays when other rows are removed.
    pub(crate) fn key(&self, body: &Digest) -> String {
        let BatchId { pipeline, launch, sink, partition, number } = &self.id;
        let earlier = self.accepted.get(body).copied().unwrap_or(0);
        let numbers = [*launch, u64::from(*partition), *number, earlier].map(u64::to_be_bytes);
        let mut key = digest(&[pipeline.as_bytes(), sink.as_bytes(), numbers.as_flattened(), body]);
        (key[6], key[8]) = ((key[6] & 0x0f) | 0x80, (key[8] & 0x3f) | 0x80);
        [0..4, 4..6, 6..8, 8..10, 10..16].map(|part| hex::encode(&key[part])).join("-")
    }

    /// The server has taken the next request.
    pub(crate) fn accept(&mut self, body: Digest) {
        self.pending.pop_front();
        *self.accepted.entry(body).or_default() += 1;
    }

    /// The server has refused the next request, which has one row.
    pub(crate) fn refuse(&mut self, reason: Error) {
        self.refused.extend(self.pending.pop_front().map(|rows| (rows.start, reason)));
    }

    /// Replaces the next request with its halves.
    pub(crate) fn halve(&mut self) {
        if let Some(Range { start, end }) = self.pending.pop_front() {
            self.pending.push_front(start.midpoint(end)..end);
            self.pending.push_front(start..start.midpoint(end));
        }
    }
}
