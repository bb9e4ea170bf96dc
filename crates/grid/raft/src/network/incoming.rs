//! Incoming snapshots, at most one per group. Checksummed chunks may arrive out of order or repeatedly. The snapshot is
//! released for installation once, when the final message has arrived and no chunk is missing; nothing is applied
//! earlier. Chunks beyond a small RAM budget are spooled to a file.

use super::transfers::Transfers;
use crate::rpc_codec::SnapshotPart;
use crate::snapshot::SnapshotData;
use crate::spool::{SnapshotChunks, Spool, SpoolDir};
use crate::types::{SnapshotMeta, TypeConfig, Vote};
use keystead_base::clock::{Instant, Threads, run_on};
use keystead_base::error::{Code, Error, Result};
use keystead_base::failpoint;
use keystead_base::types::{GroupId, ReplicaId};
use openraft::alias::SnapshotOf;
use parking_lot::Mutex;
use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering::Relaxed};
use std::time::Duration;
use tokio::sync::watch;

/// Limits on a node's incoming snapshots.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct IncomingSnapshotConfig {
    /// Maximum concurrent incoming snapshots. Default 64.
    pub max_receptions: usize,
    /// Bytes of unfinished snapshots in RAM, across all groups; further chunks go to one file per snapshot. Default 32
    /// MiB.
    pub max_held_bytes: usize,
    /// Bytes of unfinished snapshots, over all groups. Default 1 TiB; where there is no directory
    /// for files, `max_held_bytes` bounds them.
    pub max_snapshot_bytes: u64,
    /// A snapshot that receives no chunk for this long is evicted when its slot is needed. Default 30 s.
    pub idle_timeout: Duration,
}

impl Default for IncomingSnapshotConfig {
    fn default() -> Self {
        IncomingSnapshotConfig {
            max_receptions: 64,
            max_held_bytes: 32 << 20,
            max_snapshot_bytes: 1 << 40,
            idle_timeout: Duration::from_secs(30),
        }
    }
}

/// How many chunks ahead of the first missing one a chunk may arrive.
const MAX_CHUNKS_AHEAD: usize = 1024;

/// Identifies a transfer by receiver, number and the sender's vote.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
struct Id {
    replica: ReplicaId,
    transfer: u64,
    vote: Vote,
}

impl Id {
    fn of(replica: ReplicaId, part: &SnapshotPart) -> Self {
        Id { replica, transfer: part.transfer, vote: part.vote }
    }
}

struct Reception {
    id: Id,
    meta: SnapshotMeta,
    pieces: SnapshotChunks,
    spool: Spool,
    touched: Instant,
}

/// The result of an installation: the vote on success; closed without a value on failure.
type Answer = watch::Receiver<Option<Vote>>;

/// A group's last complete snapshot, kept so that a retried final message gets the same response.
struct Ended {
    id: Id,
    answer: Answer,
}

/// An installation in progress; dropped without a result on failure.
pub(super) struct Installing {
    answer: watch::Sender<Option<Vote>>,
    /// The snapshot's bytes in RAM, accounted for until the drop.
    held: (Arc<AtomicUsize>, usize),
}

impl Installing {
    pub(super) fn succeeded(self, vote: Vote) {
        self.answer.send_replace(Some(vote));
    }
}

impl Drop for Installing {
    fn drop(&mut self) {
        self.held.0.fetch_sub(self.held.1, Relaxed);
    }
}

/// The result of handling a snapshot's final message.
pub(super) struct End {
    /// The snapshot to install; returned only for the first delivery of the message.
    pub(super) whole: Option<(Box<SnapshotOf<TypeConfig, SnapshotData>>, Installing)>,
    pub(super) answer: Answer,
}

/// A node's unfinished snapshots.
pub struct IncomingSnapshots {
    config: IncomingSnapshotConfig,
    groups: Mutex<BTreeMap<GroupId, Reception>>,
    ended: Mutex<BTreeMap<GroupId, Ended>>,
    /// Bytes in RAM of snapshots that are being installed.
    installing: Arc<AtomicUsize>,
    /// The spool directory for chunks that do not fit in RAM, and the threads that write them.
    spool: Option<(SpoolDir, Arc<dyn Threads>)>,
    /// Counts received bytes, and throttles them when client latency on this node rises.
    transfers: Arc<Transfers>,
}

fn start_again(what: &str) -> Error {
    Error::new(Code::NotReady, format!("the snapshot must be sent again: {what}"))
}

impl IncomingSnapshots {
    /// Creates an empty set that buffers in RAM only.
    pub fn new(config: IncomingSnapshotConfig) -> Self {
        let transfers = Arc::default();
        let (groups, ended, installing) = Default::default();
        IncomingSnapshots { config, groups, ended, installing, spool: None, transfers }
    }

    /// Spools chunks that do not fit in RAM to files.
    #[must_use]
    pub fn spooling(mut self, dir: SpoolDir, threads: Arc<dyn Threads>) -> Self {
        self.spool = Some((dir, threads));
        self
    }

    /// Accounts for received bytes in the node's transfers.
    #[must_use]
    pub fn counted(mut self, transfers: Arc<Transfers>) -> Self {
        self.transfers = transfers;
        self
    }

    /// Drops the received data of a group that is no longer hosted here.
    pub fn forget(&self, group: GroupId) {
        self.groups.lock().remove(&group);
        self.ended.lock().remove(&group);
    }

    /// Accepts a chunk. Duplicates are acknowledged and ignored.
    pub(super) async fn piece(&self, group: GroupId, replica: ReplicaId, part: SnapshotPart) -> Result<()> {
        failpoint::reach("receive-before-piece");
        if crc32fast::hash(&part.body) != part.crc {
            return Err(Error::new(Code::CorruptRow, "a snapshot chunk was corrupted in transit"));
        }
        if let Some(spool) = self.place(group, replica, &part)? {
            self.write(group, replica, &part, spool).await?;
        }
        self.transfers.received(part.body.len()).await;
        Ok(())
    }

    /// Spools a chunk that does not fit in RAM.
    async fn write(&self, group: GroupId, replica: ReplicaId, part: &SnapshotPart, spool: Spool) -> Result<()> {
        let Some((dir, threads)) = self.spool.clone() else {
            self.groups.lock().remove(&group);
            return Err(Error::new(Code::Overloaded, "unfinished snapshots fill max_held_bytes"));
        };
        let (piece, crc) = (part.body.clone(), part.crc);
        // The name is unique because a snapshot being installed may still be read while the next one arrives.
        let name = format!("{group}-{replica}-{}-{}", part.vote.leader_id.term, part.transfer);
        let write = move || {
            let stored = spool.write(&dir, &name, &piece, crc)?;
            failpoint::reach("receive-after-spool");
            Ok(stored)
        };
        let written = run_on(&threads, self.transfers.thread_kind(), write).await.and_then(|written| written);
        let mut groups = self.groups.lock();
        let same = groups.get_mut(&group).filter(|reception| reception.id == Id::of(replica, part));
        let Some(reception) = same else { return Err(start_again("it was dropped")) };
        match written {
            Ok(stored) => reception.pieces.store(part.sequence as usize, stored),
            Err(error) => {
                groups.remove(&group);
                return Err(error);
            }
        }
        Ok(())
    }

    /// Keeps a chunk in RAM, or returns the spool to write it to.
    fn place(&self, group: GroupId, replica: ReplicaId, part: &SnapshotPart) -> Result<Option<Spool>> {
        let mut groups = self.groups.lock();
        let id = Id::of(replica, part);
        if groups.get(&group).is_none_or(|reception| reception.id != id) {
            if part.sequence != 0 {
                return Err(start_again("its first chunk is missing"));
            }
            self.begin(&mut groups, group, id, part)?;
        }
        let held: usize = groups.values().map(|reception| reception.pieces.held_bytes()).sum();
        let held = held + self.installing.load(Relaxed);
        let stored: u64 = groups.values().map(|reception| reception.pieces.stored_bytes()).sum();
        let Some(reception) = groups.get_mut(&group) else { return Err(start_again("it was dropped")) };
        reception.touched = Instant::now();
        let number = part.sequence as usize;
        if reception.pieces.has(number) {
            return Ok(None);
        }
        if number > reception.pieces.complete() + MAX_CHUNKS_AHEAD {
            return Err(start_again("a chunk is missing"));
        }
        if (held + part.body.len()) as u64 + stored > self.config.max_snapshot_bytes {
            groups.remove(&group);
            return Err(Error::new(Code::Overloaded, "unfinished snapshots fill max_snapshot_bytes"));
        }
        if held + part.body.len() <= self.config.max_held_bytes {
            reception.pieces.hold(number, part.body.clone());
            return Ok(None);
        }
        Ok(Some(reception.spool.clone()))
    }

    /// Replaces whatever the group was receiving.
    fn begin(
        &self,
        groups: &mut BTreeMap<GroupId, Reception>,
        group: GroupId,
        id: Id,
        part: &SnapshotPart,
    ) -> Result<()> {
        let Some(meta) = part.meta.clone() else { return Err(start_again("it has no metadata")) };
        groups.remove(&group);
        if groups.len() >= self.config.max_receptions {
            groups.retain(|_, reception| reception.touched.elapsed() < self.config.idle_timeout);
        }
        if groups.len() >= self.config.max_receptions {
            return Err(Error::new(Code::Overloaded, "too many snapshots are being received"));
        }
        let (pieces, spool, touched) = (SnapshotChunks::default(), Spool::default(), Instant::now());
        groups.insert(group, Reception { id, meta, pieces, spool, touched });
        Ok(())
    }

    /// Handles the final message. Only its first delivery returns the complete snapshot.
    pub(super) fn end(&self, group: GroupId, replica: ReplicaId, part: SnapshotPart) -> Result<End> {
        let id = Id::of(replica, &part);
        let mut groups = self.groups.lock();
        let Some(reception) = groups.get(&group).filter(|reception| reception.id == id) else {
            return match self.ended.lock().get(&group).filter(|ended| ended.id == id) {
                // The sender was dropped without a result, so installation failed.
                Some(ended) if ended.answer.borrow().is_none() && ended.answer.has_changed().is_err() => {
                    Err(start_again("it could not be installed"))
                }
                Some(ended) => Ok(End { whole: None, answer: ended.answer.clone() }),
                None => Err(start_again("its first chunk is missing")),
            };
        };
        let count = part.sequence as usize;
        if (reception.pieces.complete(), reception.pieces.len()) != (count, count) {
            return Err(start_again("a chunk is missing"));
        }
        let Some(Reception { meta, pieces, .. }) = groups.remove(&group) else {
            return Err(start_again("it was dropped"));
        };
        let (answer, answered) = watch::channel(None);
        self.ended.lock().insert(group, Ended { id, answer: answered.clone() });
        let held = pieces.held_bytes();
        self.installing.fetch_add(held, Relaxed);
        let snapshot = SnapshotData::Received { pieces, trailer: part.body };
        let snapshot = Box::new(openraft::Snapshot { meta, snapshot });
        let installing = Installing { answer, held: (self.installing.clone(), held) };
        Ok(End { whole: Some((snapshot, installing)), answer: answered })
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::types::LeaderId;
    use bytes::Bytes;

    fn part(transfer: u64, sequence: u32, body: &'static [u8]) -> SnapshotPart {
        let vote = Vote { leader_id: LeaderId { term: 1, voted_for: 1 }, committed: true };
        let meta = (sequence == 0).then(|| SnapshotMeta { last_log_id: None, last_membership: Default::default() });
        SnapshotPart { transfer, vote, sequence, meta, crc: crc32fast::hash(body), body: Bytes::from_static(body) }
    }

    fn receptions() -> IncomingSnapshots {
        let idle_timeout = Duration::from_secs(30);
        let config =
            IncomingSnapshotConfig { max_receptions: 2, max_held_bytes: 10, max_snapshot_bytes: 20, idle_timeout };
        IncomingSnapshots::new(config)
    }

    fn chunks(end: End) -> Vec<Bytes> {
        let (snapshot, _) = end.whole.expect("the first delivery");
        match snapshot.snapshot {
            SnapshotData::Received { pieces, .. } => pieces.in_order().collect::<Result<_>>().expect("readable"),
            SnapshotData::Source(_) => panic!("a received snapshot is never a source"),
        }
    }

    const G: GroupId = GroupId(1);

    #[tokio::test]
    async fn pieces_come_together_in_any_order_and_repeated_ones_count_once() {
        let here = receptions();
        for (sequence, body) in [(0, b"aa".as_slice()), (2, b"cc"), (0, b"aa"), (1, b"bb"), (2, b"cc"), (1, b"bb")] {
            here.piece(G, 5, part(1, sequence, body)).await.expect("taken");
        }
        let far = part(1, MAX_CHUNKS_AHEAD as u32 + 4, b"dd");
        assert_eq!(here.piece(G, 5, far).await.expect_err("too far ahead").code, Code::NotReady);
        assert_eq!(chunks(here.end(G, 5, part(1, 3, b"t")).expect("complete")), ["aa", "bb", "cc"]);
    }

    #[tokio::test]
    async fn a_damaged_piece_is_refused() {
        let here = receptions();
        let damaged = SnapshotPart { body: Bytes::from_static(b"ab"), ..part(1, 0, b"aa") };
        assert_eq!(here.piece(G, 5, damaged).await.expect_err("damaged").code, Code::CorruptRow);
        here.piece(G, 5, part(1, 0, b"aa")).await.expect("sent again");
        assert_eq!(chunks(here.end(G, 5, part(1, 1, b"t")).expect("complete")), ["aa"]);
    }

    #[tokio::test]
    async fn a_retried_final_message_gets_the_same_response() {
        let here = receptions();
        here.piece(G, 5, part(1, 0, b"aa")).await.expect("taken");
        let (_, installing) = here.end(G, 5, part(1, 1, b"t")).expect("complete").whole.expect("the first to ask");
        assert_eq!(here.installing.load(Relaxed), 2);
        let again = || here.end(G, 5, part(1, 1, b"t"));
        let End { whole: None, answer: mut waiting } = again().expect("it is being installed") else {
            panic!("it is installed once")
        };
        let vote = part(1, 1, b"t").vote;
        installing.succeeded(vote);
        assert_eq!(*waiting.wait_for(Option::is_some).await.expect("an answer"), Some(vote));
        assert_eq!(*again().expect("it was installed").answer.borrow(), Some(vote));
        assert_eq!(here.installing.load(Relaxed), 0);
        assert!(here.end(G, 5, part(2, 1, b"t")).is_err(), "another transfer");
    }

    #[tokio::test]
    async fn one_that_could_not_be_installed_is_sent_again() {
        let here = receptions();
        here.piece(G, 5, part(1, 0, b"aa")).await.expect("taken");
        let mut end = here.end(G, 5, part(1, 1, b"t")).expect("complete");
        drop(end.whole);
        assert!(end.answer.wait_for(Option::is_some).await.is_err());
        assert_eq!(here.end(G, 5, part(1, 1, b"t")).err().map(|error| error.code), Some(Code::NotReady));
    }

    #[tokio::test]
    async fn an_incomplete_snapshot_is_never_handed_out() {
        let here = receptions();
        here.piece(G, 5, part(1, 0, b"aa")).await.expect("taken");
        assert!(here.end(G, 5, part(1, 2, b"t")).is_err());
    }

    #[tokio::test]
    async fn a_new_transfer_replaces_the_old_and_the_old_cannot_end_it() {
        let here = receptions();
        here.piece(G, 5, part(1, 0, b"old")).await.expect("taken");
        here.piece(G, 5, part(2, 0, b"new")).await.expect("taken");
        assert!(here.piece(G, 5, part(1, 1, b"old")).await.is_err());
        assert!(here.end(G, 5, part(1, 1, b"t")).is_err());
        assert!(here.end(G, 6, part(2, 1, b"t")).is_err(), "for another replica");
        assert_eq!(chunks(here.end(G, 5, part(2, 1, b"t")).expect("complete")), ["new"]);
    }

    #[tokio::test(start_paused = true)]
    async fn receptions_are_bounded_in_number_and_bytes_and_idle_ones_give_way() {
        let here = receptions();
        here.piece(GroupId(1), 1, part(1, 0, b"aaaa")).await.expect("taken");
        here.piece(GroupId(2), 2, part(1, 0, b"bbbb")).await.expect("taken");
        assert_eq!(here.piece(GroupId(3), 3, part(1, 0, b"")).await.expect_err("a third").code, Code::Overloaded);
        assert_eq!(here.piece(GroupId(2), 2, part(1, 1, b"bbb")).await.expect_err("11 bytes").code, Code::Overloaded);
        here.piece(GroupId(2), 2, part(2, 0, b"b")).await.expect("room again");
        keystead_base::clock::sleep(Duration::from_secs(31)).await;
        here.piece(GroupId(3), 3, part(1, 0, b"cccccccccc")).await.expect("idle ones were evicted");
    }

    #[tokio::test]
    async fn what_does_not_fit_into_ram_waits_in_a_file() {
        let dir = tempfile::tempdir().expect("a directory");
        let path = dir.path().join("incoming");
        let spool = SpoolDir::open(Arc::new(keystead_storage::disk::StdDisk), &path).expect("opens");
        let here = receptions().spooling(spool, Arc::new(keystead_base::clock::SystemThreads));
        let sent = [&b"aaaa"[..], b"bbbb", b"cccc", b"d", b"ee"];
        for (sequence, body) in sent.iter().enumerate() {
            here.piece(G, 5, part(1, sequence as u32, body)).await.expect("taken");
            here.piece(G, 5, part(1, sequence as u32, body)).await.expect("a duplicate");
        }
        assert_eq!(std::fs::read(path.join("1-5-1-1")).expect("there"), b"ccccee", "what fits is held");
        let error = here.piece(GroupId(2), 6, part(1, 0, b"ffffff")).await.expect_err("21 bytes");
        assert_eq!(error.code, Code::Overloaded);
        let snapshot = here.end(G, 5, part(1, 5, b"t")).expect("complete");
        assert_eq!(chunks(snapshot), sent);
        assert!(!path.join("1-5-1-1").exists(), "the file goes with the snapshot");
        here.piece(G, 5, part(2, 0, b"more than ten")).await.expect("taken");
        assert!(path.join("1-5-1-2").exists());
        here.forget(G);
        assert!(!path.join("1-5-1-2").exists());
    }
}
