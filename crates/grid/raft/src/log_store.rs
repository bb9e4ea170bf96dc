//! openraft's log storage on top of the node's shared log. Encodes and decodes one replica's entries, vote and commit
//! mark; the shared log provides write ordering and durability.

use super::log_codec::{
    decode_entry, decode_entry_id, decode_log_id, decode_vote, encode_entry, encode_log_id, encode_vote,
};
use super::read_ahead::ReadAhead;
use super::types::{Entry, LogId, TypeConfig, Vote};
use super::witness::{LogPosition, ReplicaEvent, Watched, voters_of};
use bytes::Bytes;
use futures::{Stream, stream};
use keystead_base::error::{Code, Error};
use keystead_base::failpoint;
use keystead_storage::log::GroupLog;
use openraft::storage::{IOFlushed, LogState, RaftLogReader, RaftLogStorage};
use openraft::{OptionalSend, entry::RaftEntry};
use std::fmt::Debug;
use std::io;
use std::ops::{Bound, RangeBounds};

/// Byte limit of one replication read; a single larger entry is still returned.
const READ_BYTES: usize = 1 << 20;
/// Byte limit of a read that does not advance past the previous one. The follower is then unreachable or being probed
/// for the point of divergence (a probe, in etcd's Raft), so the entries are probably wasted. If they are accepted, the
/// remainder follows one round trip later.
const PROBE_BYTES: usize = 4 << 10;

/// One replica's log, adapted for openraft. Cheap to clone; clones serve as readers.
#[derive(Clone)]
pub struct LogStore {
    log: GroupLog,
    watched: Watched,
    /// Start index of the last replication read. openraft has one reader per follower.
    last_read: Option<u64>,
    read_ahead: ReadAhead,
}

impl LogStore {
    /// The store over a replica's log.
    pub fn new(log: GroupLog) -> Self {
        LogStore { log, watched: Watched::default(), last_read: None, read_ahead: ReadAhead::default() }
    }

    /// Attaches a witness.
    pub(super) fn watched(self, watched: Watched) -> Self {
        LogStore { watched, ..self }
    }

    /// The replica's log.
    pub fn log(&self) -> &GroupLog {
        &self.log
    }

    /// The vote as saved; `None` without one, or when it cannot be read.
    pub fn saved_vote(&self) -> Option<Vote> {
        decode_vote(&self.log.vote()?).ok()
    }

    /// Whether this entry is in the log and not yet purged.
    pub(super) async fn has(&self, id: &LogId) -> bool {
        let found = self.log.read(id.index()..id.index() + 1, READ_BYTES).await;
        let found = found.ok().and_then(|found| decode_entry_id(&found.first()?.1).ok());
        found.as_ref() == Some(id)
    }

    pub(super) async fn entries(&self, start: u64, end: u64, max_bytes: usize) -> io::Result<Vec<Entry>> {
        let found = self.log.read(start..end, max_bytes).await.map_err(to_io)?;
        found.iter().map(|(_, bytes)| decode_entry(bytes)).collect()
    }

    /// Reads committed entries, some perhaps without their payload: see [`ReadAhead`].
    async fn read_ahead(&self, mut start: u64, end: u64) -> io::Result<Vec<Entry>> {
        let mut entries = Vec::new();
        while start < end {
            let found = self.entries(start, end, READ_BYTES).await?;
            let Some(last) = found.last() else { break };
            start = last.index() + 1;
            entries.extend(found.into_iter().map(|entry| self.read_ahead.admit(entry)));
        }
        Ok(entries)
    }

    /// An entry of [`RaftLogReader::entries_stream`] with its payload, to be applied now.
    pub(super) async fn with_payload(&self, entry: Entry) -> io::Result<Entry> {
        if !self.read_ahead.release(&entry) {
            return Ok(entry);
        }
        let index = entry.index();
        let stored = self.entries(index, index + 1, READ_BYTES).await?.pop();
        let stored = stored.filter(|stored| stored.log_id == entry.log_id);
        stored.ok_or_else(|| to_io(Error::new(Code::CorruptLog, format!("the committed entry {index} is gone"))))
    }
}

/// Converts a log error for openraft, preserving the disk-full kind.
fn to_io(error: Error) -> io::Error {
    let kind = match error.code {
        Code::DiskFull => io::ErrorKind::StorageFull,
        Code::CorruptLog => io::ErrorKind::InvalidData,
        _ => io::ErrorKind::Other,
    };
    io::Error::new(kind, error)
}

fn bounds(range: &impl RangeBounds<u64>) -> (u64, u64) {
    let start = match range.start_bound() {
        Bound::Included(start) => *start,
        Bound::Excluded(start) => start.saturating_add(1),
        Bound::Unbounded => 0,
    };
    let end = match range.end_bound() {
        Bound::Included(end) => end.saturating_add(1),
        Bound::Excluded(end) => *end,
        Bound::Unbounded => u64::MAX,
    };
    (start, end)
}

impl RaftLogReader<TypeConfig> for LogStore {
    async fn try_get_log_entries<RB: RangeBounds<u64> + Clone + Debug + OptionalSend>(
        &mut self,
        range: RB,
    ) -> Result<Vec<Entry>, io::Error> {
        let (start, end) = bounds(&range);
        self.entries(start, end, usize::MAX).await
    }

    /// Streams entries to apply. Entries that failed for lack of disk space are gone, although openraft counts them as
    /// appended until it sees the failure. They must produce an error, not the end of the stream.
    async fn entries_stream<RB>(&mut self, range: RB) -> impl Stream<Item = io::Result<Entry>> + OptionalSend
    where
        RB: RangeBounds<u64> + Clone + Debug + OptionalSend,
    {
        let (start, end) = bounds(&range);
        let mut items = match self.read_ahead(start, end).await {
            Ok(entries) => entries.into_iter().map(Ok).collect(),
            Err(error) => vec![Err(error)],
        };
        if (items.len() as u64) < end.saturating_sub(start) && self.log.refused() {
            items.push(Err(to_io(Error::new(Code::DiskFull, "entries to be applied were not written"))));
        }
        stream::iter(items)
    }

    async fn limited_get_log_entries(&mut self, start: u64, end: u64) -> Result<Vec<Entry>, io::Error> {
        let advances = self.last_read.replace(start).is_some_and(|before| before < start);
        let entries = self.entries(start, end, if advances { READ_BYTES } else { PROBE_BYTES }).await?;
        // A closed replication stream does not hold back a purge, and may have begun this read on another thread just
        // before it was cancelled. openraft would send the remaining entries as if they began at `start`. It takes an
        // empty result for a heartbeat, whereas an error would stop the group.
        Ok(if entries.first().is_some_and(|first| first.index() == start) { entries } else { Vec::new() })
    }

    async fn read_vote(&mut self) -> Result<Option<Vote>, io::Error> {
        self.log.vote().map(|bytes| decode_vote(&bytes)).transpose()
    }
}

impl RaftLogStorage<TypeConfig> for LogStore {
    type LogReader = LogStore;

    async fn get_log_state(&mut self) -> Result<LogState<TypeConfig>, io::Error> {
        let extent = self.log.extent();
        let last_purged_log_id = extent.purged.map(|(_, id)| decode_log_id(&id)).transpose()?;
        let mut last_log_id = last_purged_log_id;
        if !extent.entries.is_empty() {
            let end = extent.entries.end;
            let last = self.log.read(end - 1..end, READ_BYTES).await.map_err(to_io)?;
            if let Some((_, bytes)) = last.first() {
                last_log_id = Some(decode_entry_id(bytes)?);
            }
        }
        self.watched.report(|| ReplicaEvent::Starts {
            last: last_log_id.as_ref().map(LogPosition::from),
            vote: self.saved_vote().as_ref().map(Into::into),
        });
        Ok(LogState { last_purged_log_id, last_log_id })
    }

    async fn get_log_reader(&mut self) -> Self::LogReader {
        self.clone()
    }

    async fn save_vote(&mut self, vote: &Vote) -> Result<(), io::Error> {
        failpoint::reach("vote-before-save");
        self.log.save_vote(encode_vote(vote)).await.map_err(to_io)?;
        failpoint::reach("vote-after-save");
        self.watched.report(|| ReplicaEvent::Votes(vote.into()));
        Ok(())
    }

    async fn save_committed(&mut self, committed: Option<LogId>) -> Result<(), io::Error> {
        self.log.save_committed(committed.map_or_else(Bytes::new, |id| encode_log_id(&id)));
        Ok(())
    }

    async fn read_committed(&mut self) -> Result<Option<LogId>, io::Error> {
        let mark = self.log.committed().filter(|bytes| !bytes.is_empty());
        let Some(mark) = mark.map(|bytes| decode_log_id(&bytes)).transpose()? else { return Ok(None) };
        // After a full disk, the mark may name an entry that was never written, and the entries at or below its index
        // may be from another leader. Ignore it then; the leader will send the commit index.
        let extent = self.log.extent();
        if mark.index() < extent.entries.start {
            return Ok(Some(mark));
        }
        let there = self.log.read(mark.index()..mark.index() + 1, READ_BYTES).await.map_err(to_io)?;
        let same = there.first().map(|(_, bytes)| decode_entry_id(bytes)).transpose()? == Some(mark);
        Ok(same.then_some(mark))
    }

    async fn append<I>(&mut self, entries: I, callback: IOFlushed<TypeConfig>) -> Result<(), io::Error>
    where
        I: IntoIterator<Item = Entry> + OptionalSend,
        I::IntoIter: OptionalSend,
    {
        let encode = |entry: Entry| {
            let bytes = encode_entry(&entry)?;
            let at = LogPosition::from(&entry.log_id);
            self.watched.report(|| ReplicaEvent::Appends { at, bytes: &bytes, voters: voters_of(&entry) });
            Ok((entry.index(), bytes))
        };
        let entries = entries.into_iter().map(encode).collect::<io::Result<Vec<_>>>()?;
        failpoint::reach("append-before-queue");
        let bounds = entries.first().zip(entries.last()).map(|((first, _), (last, _))| (*first, *last));
        let watched = self.watched.clone();
        let done = move |result: io::Result<()>| {
            failpoint::reach("append-before-callback");
            if let Some((first, last)) = bounds.filter(|_| watched.listens()) {
                watched.report(|| {
                    if result.is_ok() { ReplicaEvent::Durable(last) } else { ReplicaEvent::TakesBack(first) }
                });
            }
            callback.io_completed(result);
        };
        self.log.append(entries, done).await.map_err(to_io)
    }

    async fn truncate_after(&mut self, last_log_id: Option<LogId>) -> Result<(), io::Error> {
        failpoint::reach("truncate-before-queue");
        let after = last_log_id.map(|id| id.index());
        self.watched.report(|| ReplicaEvent::Truncates(after));
        self.log.truncate_after(after).await.map_err(to_io)?;
        failpoint::reach("truncate-after-queue");
        Ok(())
    }

    async fn purge(&mut self, log_id: LogId) -> Result<(), io::Error> {
        failpoint::reach("purge-before-queue");
        self.log.purge(log_id.index(), encode_log_id(&log_id)).await.map_err(to_io)?;
        self.watched.report(|| ReplicaEvent::Purges((&log_id).into()));
        failpoint::reach("purge-after-queue");
        Ok(())
    }
}

#[cfg(test)]
mod tests;
