//! Builds a batch: encodes each request as records and updates its replica's image to the state after the sync. The
//! previous images are kept for rollback until the batch is written.

use super::ReplicaKey;
use super::core::LogCore;
use super::format::{Kind, RECORD_HEAD};
use super::group::place;
use super::image::Image;
use super::queue::Op;
use bytes::Bytes;
use keystead_base::error::{Code, Error};

/// The outcome of adding a request to a batch.
pub(super) enum Verdict {
    /// Added; its first record begins at this offset in the batch.
    Put(usize),
    Refused(Error),
}

impl LogCore {
    /// The replica's image for modification. Saves a copy for rollback in case the disk is full.
    fn image(&mut self, key: ReplicaKey) -> Option<&mut Image> {
        if !self.before.contains_key(&key) {
            self.before.insert(key, self.images.get(&key).cloned());
        }
        self.images.get_mut(&key)
    }

    /// Puts a request into the batch and into the images.
    pub(super) fn put(&mut self, op: &Op) -> Verdict {
        match op {
            Op::Append { cell, entries, .. } => self.put_entries(cell.key, entries),
            Op::Vote { cell, vote, .. } => match self.image(cell.key) {
                None => retired(cell.key),
                Some(image) => {
                    image.vote = Some(vote.clone());
                    Verdict::Put(self.writer.record(Kind::Vote, cell.key, 0, vote))
                }
            },
            Op::Truncate { key, after } => self.put_truncate(*key, *after),
            Op::Purge { key, index, id } => self.put_purge(*key, *index, id.clone()),
            Op::Register { key, .. } => self.put_register(*key),
            Op::Tombstone { key, .. } => {
                self.image(*key);
                self.images.remove(key);
                self.clean_up = true;
                if !self.tombstones.insert(*key) {
                    return Verdict::Put(0);
                }
                self.newly_retired.push(*key);
                Verdict::Put(self.writer.record(Kind::Tombstone, *key, 0, &[]))
            }
        }
    }

    fn put_entries(&mut self, key: ReplicaKey, entries: &[(u64, Bytes)]) -> Verdict {
        let segment = self.segments.current();
        let start = self.writer.len();
        let Some(image) = self.image(key) else { return retired(key) };
        // The handle checked for gaps, so a gap here means that earlier entries failed on a full disk.
        let first = entries.first().map(|(index, _)| *index);
        if image.last().is_some_and(|last| first != Some(last + 1)) {
            return Verdict::Refused(
                Error::new(Code::DiskFull, "an earlier entry failed because the disk was full").at(place(key)),
            );
        }
        for (index, bytes) in entries {
            image.append(segment, *index, (bytes.len() + RECORD_HEAD) as u64);
        }
        for (index, bytes) in entries {
            self.writer.record(Kind::Entry, key, *index, bytes);
        }
        Verdict::Put(start)
    }

    fn put_truncate(&mut self, key: ReplicaKey, after: Option<u64>) -> Verdict {
        let Some(image) = self.image(key) else { return retired(key) };
        image.truncate_after(after);
        self.clean_up = true;
        Verdict::Put(match after {
            Some(after) => self.writer.record(Kind::TruncateAfter, key, after, &[]),
            None => self.writer.record(Kind::TruncateAll, key, 0, &[]),
        })
    }

    fn put_purge(&mut self, key: ReplicaKey, index: u64, id: Bytes) -> Verdict {
        let Some(image) = self.image(key) else { return retired(key) };
        image.purge(index, id.clone());
        self.clean_up = true;
        Verdict::Put(self.writer.record(Kind::Purge, key, index, &id))
    }

    fn put_register(&mut self, key: ReplicaKey) -> Verdict {
        if self.tombstones.contains(&key) {
            let error = Error::new(Code::InvalidRequest, "the replica id is retired").at(place(key));
            return Verdict::Refused(error.remedy("register the replica under a new id"));
        }
        if self.image(key).is_some() {
            return Verdict::Put(0);
        }
        self.images.insert(key, Image::default());
        Verdict::Put(self.writer.record(Kind::Register, key, 0, &[]))
    }

    pub(super) fn put_committed(&mut self, key: ReplicaKey, mark: Bytes) {
        if let Some(image) = self.image(key) {
            image.committed = Some(mark.clone());
            self.writer.record(Kind::Committed, key, 0, &mark);
        }
    }

    pub(super) fn put_deferred(&mut self) {
        for (key, deferred) in std::mem::take(&mut self.deferred) {
            if let Some(after) = deferred.truncate {
                self.put_truncate(key, after);
            }
            if let Some((index, id)) = deferred.purge.clone() {
                self.put_purge(key, index, id);
            }
            self.deferred.insert(key, deferred);
        }
        for (key, mark) in self.deferred_committed.clone() {
            self.put_committed(key, mark);
        }
    }
}

fn retired(key: ReplicaKey) -> Verdict {
    Verdict::Refused(Error::new(Code::InvalidRequest, "the replica is retired").at(place(key)))
}
