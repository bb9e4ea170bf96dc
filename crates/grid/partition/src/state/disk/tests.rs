//! Replicas on disk against a sorted map of their rows, through moves, flushes, merges, snapshots and restarts.

use crate::entry::{Batch, Marker, PartitionEntry, RowWrite};
use crate::state::checkpoint::{FuzzyScan, Position};
use crate::state::snapshot::encode_chunk;
use crate::{
    EntryPosition, MapDirectory, MapSize, Memory, MemoryLimit, ReplicaMachine, ReplicaState, SlotView, View, rows,
};
use bytes::Bytes;
use futures::FutureExt;
use keystead_base::clock::SystemThreads;
use keystead_base::error::{Code, Result};
use keystead_base::types::{
    GroupId, KeyCodec, MapDescriptor, MapId, MapSpec, RunId, SessionId, Slot, StoredValue, Value, ValueCodec,
};
use keystead_raft::{Committed, LogId, Machine, StoredMembership};
use keystead_storage::backend::{ReplicaKey, SledConfig, StateBackend, open_durable_sled};
use keystead_storage::disk::StdDisk;
use proptest::prelude::*;
use std::collections::BTreeMap;
use std::path::Path;
use std::sync::Arc;

const KEY: ReplicaKey = ReplicaKey { group: GroupId(1), replica: 1 };
/// Everything leaves RAM as soon as it may.
const TIGHT: MemoryLimit = MemoryLimit { bytes: Some(64 << 20), evict_above: Some(0) };

type Rows = BTreeMap<Bytes, Bytes>;

struct Harness {
    dir: tempfile::TempDir,
    backend: Arc<dyn StateBackend>,
    state: Arc<ReplicaState>,
    rows: Rows,
    /// The entries since the start of the log.
    log: Vec<Bytes>,
}

fn load(dir: &Path, key: ReplicaKey, backend: &Arc<dyn StateBackend>, limit: MemoryLimit) -> Result<Arc<ReplicaState>> {
    let memory = Memory::new(limit);
    memory.keep_store(super::open_store(Arc::new(StdDisk), &dir.join("trees"), 16 << 10)?);
    ReplicaState::load(key, backend.clone(), Arc::new(SystemThreads), memory)
}

fn entry(expires_ms: u64, bytes: usize) -> Bytes {
    StoredValue { revision: 1, value: Value::bytes(vec![7; bytes]), expires_ms }.encode()
}

fn row(number: u8) -> Bytes {
    let slot = Slot(u16::from(number % 3));
    match number % 8 {
        0 => rows::session_row(SessionId(number.into())),
        1 => rows::answer_row(slot, SessionId(1), number.into()),
        2 => [
            &keystead_stream::engine::rows::prefix(slot.0, keystead_stream::engine::rows::Table::State, 9)[..],
            &[number],
        ]
        .concat()
        .into(),
        7 => {
            let scope = keystead_stream::engine::Scope { slot: slot.0, key: b"k" };
            let sub = [&[0][..], &(20 - i64::from(number)).to_be_bytes()].concat();
            keystead_stream::engine::rows::key(keystead_stream::engine::rows::Table::Timer, 8, scope, &sub)
                .to_vec()
                .into()
        }
        map => rows::map_row(slot, MapId(u32::from(map % 2)), &[number]),
    }
}

impl Harness {
    async fn new() -> Self {
        let dir = tempfile::tempdir().unwrap();
        let backend: Arc<dyn StateBackend> =
            Arc::new(open_durable_sled(&dir.path().join("state"), Some(SledConfig::within(TIGHT.bytes))).unwrap());
        let state = load(dir.path(), KEY, &backend, TIGHT).unwrap();
        let marker = PartitionEntry::Marker(Marker { term: 1, run: RunId(7) }).encode();
        let harness = Harness { dir, backend, state, rows: Rows::new(), log: vec![marker] };
        harness.replay().await.unwrap();
        harness
    }

    async fn replay(&self) -> Result<()> {
        let machine = ReplicaMachine(self.state.clone());
        for (payload, index) in self.log.iter().zip(1..).skip(self.state.applied_now() as usize) {
            let log_id = LogId::new_term_index(1, index);
            // A forced recovery does not prepare.
            if machine.must_prepare() && index % 2 == 0 {
                machine.prepare(log_id, payload).await;
            }
            assert!(machine.apply(log_id, Committed::Payload(payload))?.took_effect);
        }
        Ok(())
    }

    async fn write(&mut self, changes: impl IntoIterator<Item = (Bytes, Option<Bytes>)>) -> Result<()> {
        let write = |(row, value): (Bytes, Option<Bytes>)| match value {
            Some(value) => RowWrite::put(row.clone(), self.rows.entry(row).insert_entry(value).get().clone()),
            None => RowWrite::drop(self.rows.remove_entry(&row).map_or(row, |(row, _)| row)),
        };
        let (number, writes) = (self.log.len() as u64, changes.into_iter().map(write).collect());
        self.log.push(PartitionEntry::Batch(Batch { term: 1, run: RunId(7), number, writes }).encode());
        self.replay().await
    }

    async fn restart(&mut self, limit: MemoryLimit) {
        self.state.close().await;
        self.state = load(self.dir.path(), KEY, &self.backend, limit).unwrap();
        self.replay().await.unwrap();
    }

    fn install(&self) {
        let rows = Vec::from_iter(self.rows.clone());
        let position: Position = self.state.read().position.clone();
        self.state.write_installed(&mut rows.chunks(5).map(|rows| Ok(encode_chunk(rows))), position).unwrap();
    }

    /// Continues as another peer that has got the files of a snapshot. The changes come between its log id and them.
    async fn move_as_files(&mut self, changes: impl IntoIterator<Item = (Bytes, Option<Bytes>)>) {
        let (meta, scan) = ReplicaMachine(self.state.clone()).snapshot().unwrap();
        let mut chunks = vec![scan.chunk(None, 1).unwrap().rows];
        self.write(changes).await.unwrap();
        assert!(scan.clone().files(self.rows.len() as u64 + 1).unwrap().is_none());
        let (files, mut cursor) = (scan.files(0).unwrap().unwrap(), None);
        while chunks.len() == 1 || cursor.is_some() {
            let chunk = files.chunk(cursor.as_deref(), 1_000).unwrap();
            chunks.push(chunk.rows);
            cursor = chunk.next;
        }
        assert!(chunks[1].starts_with(b"\x02KSTREE"));
        let Harness { dir, backend, state, .. } = Harness::new().await;
        state.checkpoint_for_memory().await.unwrap();
        ReplicaMachine(state.clone()).install(meta, chunks.into(), files.trailer()).await.unwrap();
        assert!(state.is_on_disk() && !state.may_serve() && backend.replicas().unwrap().is_empty());
        (self.dir, self.backend, self.state) = (dir, backend, state);
        self.replay().await.unwrap();
        assert!(self.state.may_serve());
    }

    fn files(&self) -> Vec<std::path::PathBuf> {
        let listed = std::fs::read_dir(self.dir.path().join("trees"));
        listed.into_iter().flatten().map(|entry| entry.unwrap().path()).collect()
    }

    fn check(&self, from: &Bytes, now_ms: u64) {
        let (state, all) = (&self.state, &self.rows);
        assert_eq!(FuzzyScan::of(state).collect::<Result<Rows>>().unwrap(), *all);
        let bytes = all.iter().map(|(row, value)| row.len() + value.len()).sum();
        assert_eq!((state.size().0, state.size().1), (all.len(), bytes));
        assert_eq!(
            (state.row_len(from), state.get(from).unwrap()),
            (all.get(from).map(Bytes::len), all.get(from).cloned())
        );
        assert_eq!(state.first_from(from).as_ref(), all.range(from.clone()..).next().map(|(row, _)| row));
        let in_slot = all.iter().filter(|(row, _)| row[..2] == from[..2] && *row > from);
        let in_slot = Vec::from_iter(in_slot.map(|(row, value)| (row.clone(), value.len())).take(3));
        assert_eq!(state.lengths(&from[..2], Some(from), 3), in_slot);
        let size = |table: u8, id: u8| {
            let rows = Vec::from_iter(all.iter().filter(|(row, _)| row[2] == table && row[6] == id));
            MapSize { entries: rows.len() as u64, bytes: rows.iter().map(|it| (it.0.len() + it.1.len()) as u64).sum() }
        };
        assert_eq!([0, 1].map(|map| state.map_size(MapId(map))), [size(1, 0), size(1, 1)]);
        assert_eq!(state.pipeline_size(9, None), size(row(2)[2], 9));
        assert_eq!(state.answers().unwrap().len() as u64, size(2, 0).entries);
        let of_map = Vec::from_iter(all.keys().filter(|row| row.starts_with(&[0, 1, 1])).rev().take(2).cloned());
        assert_eq!(state.between(&[0, 1, 1], &[0, 1, 2], true, 2), of_map);

        if state.is_on_disk() {
            let timers = Vec::from_iter([39, 31, 23, 15, 7].map(row).into_iter().filter(|row| all.contains_key(row)));
            assert_eq!(state.timers_from(&[0, 0, 0, 8, 0], 9).unwrap(), timers);
        }

        let entries = all.iter().filter(|(row, _)| row[2] == 1);
        let times = entries.map(|(row, value)| (StoredValue::decode(value).unwrap().expires_ms, row.clone()));
        let mut expiring = Vec::from_iter(times.filter(|(at, _)| *at != 0));
        expiring.sort();
        let next = expiring.first().map(|(at, _)| *at);
        assert!(state.next_expiry() <= next && state.next_expiry().is_some() == next.is_some());
        let due = Vec::from_iter(expiring.into_iter().filter(|(at, _)| *at <= now_ms).map(|(_, row)| row).take(4));
        assert_eq!(state.expired(now_ms, 4), due);
        assert!(!due.is_empty() || state.next_expiry().is_none_or(|at| at > now_ms), "the executor would spin");
        assert_eq!(state.memory().used(), state.held_bytes() as u64);
        self.check_pages(now_ms);
    }

    /// Reads a map as SQL does, two entries at a time.
    fn check_pages(&self, now_ms: u64) {
        let view = View::new(self.state.clone(), Arc::new(FirstMap)).at(now_ms);
        let (mut found, mut more) = (Vec::<(EntryPosition, StoredValue)>::new(), true);
        while more {
            let page = view.page((Slot(0), Slot(2)), "m", found.last().map(|(at, _)| at), 2).unwrap();
            assert!(page.entries.len() <= 2);
            more = page.more;
            found.extend(page.entries);
        }
        let of_map = self.rows.iter().filter(|(row, _)| row[2] == 1 && row[6] == 1);
        let entries =
            of_map.map(|(row, it)| ((Slot(row[1].into()), row.slice(7..8)), StoredValue::decode(it).unwrap()));
        assert_eq!(found, Vec::from_iter(entries.filter(|(_, it)| it.expires_ms == 0 || it.expires_ms > now_ms)));
    }
}

struct FirstMap;

impl MapDirectory for FirstMap {
    fn map(&self, name: &str) -> Option<MapDescriptor> {
        Some(MapSpec::new(name, KeyCodec::Bytes, ValueCodec::Bytes).descriptor(MapId(1)))
    }

    fn partitions(&self) -> u32 {
        1
    }
}

type Change = (u8, Option<(u64, usize)>);

#[derive(Clone, Debug)]
enum Step {
    Write(Vec<Change>),
    /// The changes are applied while it copies.
    Spill(Vec<Change>),
    Checkpoint,
    Evict,
    Merge,
    Install,
    Move(Vec<Change>),
    Restart {
        has_limit: bool,
    },
    Check(u8, u64),
}

fn step() -> impl Strategy<Value = Step> {
    let changes = || prop::collection::vec((0u8..40, prop::option::weighted(0.7, (0u64..6, 0usize..900))), 1..12);
    prop_oneof![
        8 => changes().prop_map(Step::Write),
        2 => changes().prop_map(Step::Spill),
        3 => Just(Step::Checkpoint),
        1 => Just(Step::Evict),
        2 => Just(Step::Merge),
        1 => Just(Step::Install),
        2 => changes().prop_map(Step::Move),
        1 => prop::bool::weighted(0.7).prop_map(|has_limit| Step::Restart { has_limit }),
        6 => (0u8..40, 0u64..6).prop_map(|(row, now_ms)| Step::Check(row, now_ms)),
    ]
}

async fn follow(steps: Vec<Step>) {
    let mut harness = Harness::new().await;
    let rows = |changes: Vec<Change>| changes.into_iter().map(|(at, it)| (row(at), it.map(|it| entry(it.0, it.1))));
    for step in steps {
        let state = harness.state.clone();
        match step {
            Step::Write(changes) => harness.write(rows(changes)).await.unwrap(),
            Step::Spill(changes) if state.key_bytes() > 0 => {
                let paused = state.writing.lock().await;
                let mut spilling = Box::pin(state.spill());
                assert!(spilling.as_mut().now_or_never().is_none());
                harness.write(rows(changes)).await.unwrap();
                drop(paused);
                spilling.await.unwrap();
                assert!(state.is_on_disk() && harness.backend.replicas().unwrap().is_empty());
            }
            Step::Move(changes) if state.is_on_disk() => harness.move_as_files(rows(changes)).await,
            Step::Spill(_) | Step::Move(_) => {}
            Step::Checkpoint => state.checkpoint_for_memory().await.unwrap(),
            Step::Evict => (0..2).for_each(|_| drop(state.sweep(Default::default(), 100))),
            Step::Merge => state.merge().await.unwrap(),
            Step::Install => harness.install(),
            Step::Restart { has_limit } => {
                harness.restart(if has_limit { TIGHT } else { MemoryLimit::default() }).await;
                assert_eq!(harness.state.is_on_disk(), has_limit && state.is_on_disk());
                assert_eq!(harness.files().len(), harness.state.runs().map_or(0, |(runs, _)| runs + 1));
            }
            Step::Check(at, now_ms) => harness.check(&row(at), now_ms),
        }
    }
    harness.check(&row(3), 3);
}

proptest! {
    #![proptest_config(ProptestConfig { cases: 24, rng_seed: prop::test_runner::RngSeed::Fixed(53), ..Default::default() })]

    #[test]
    fn a_replica_has_the_same_rows_sizes_and_expiry_wherever_it_keeps_them(steps in prop::collection::vec(step(), 20..80)) {
        tokio::runtime::Builder::new_current_thread().enable_time().build().unwrap().block_on(follow(steps));
    }
}

async fn large() -> Harness {
    let mut harness = Harness::new().await;
    let entries = (0..5_000u32).map(|at| (rows::map_row(Slot(1), MapId(1), &at.to_be_bytes()), Some(entry(9, 100))));
    harness.write(entries).await.unwrap();
    harness.state.spill().await.unwrap();
    harness.restart(TIGHT).await;
    harness
}

#[tokio::test]
async fn a_start_reads_no_rows_and_keeps_less_than_a_byte_for_each() {
    let harness = large().await;
    let stats = &harness.state.memory().store().unwrap().stats;
    assert!(stats.blocks_read.load(std::sync::atomic::Ordering::Relaxed) <= 4);
    assert!(harness.state.held_bytes() < 5_000, "{}", harness.state.held_bytes());
    harness.check(&row(3), 9);
}

#[tokio::test]
async fn a_damaged_block_stops_the_replica_and_its_restart() {
    let mut harness = large().await;
    let largest = harness.files().into_iter().max_by_key(|path| path.metadata().unwrap().len()).unwrap();
    let mut bytes = std::fs::read(&largest).unwrap();
    bytes[100] ^= 1;
    std::fs::write(&largest, bytes).unwrap();
    let (state, first) = (harness.state.clone(), harness.rows.keys().next().unwrap().clone());
    assert!(state.check().is_ok() && state.may_serve());
    assert_eq!(state.row_len(&first), None);
    assert_eq!(state.check().unwrap_err().code, Code::CorruptRow);
    assert!(!state.may_serve() && state.get(&first).is_err());
    assert_eq!(harness.write([(row(0), None)]).await.unwrap_err().code, Code::CorruptRow);
    state.close().await;
    let again = ReplicaState::load(KEY, harness.backend.clone(), state.threads.clone(), state.memory().clone());
    assert_eq!(again.err().map(|error| error.code), Some(Code::CorruptRow));
}

#[tokio::test]
async fn only_a_peer_that_would_install_on_disk_asks_for_files() {
    let mut harness = Harness::new().await;
    let roomy = MemoryLimit::from(Some(64 << 20));
    for (limit, rows) in [(roomy, Some(100_000..200_000)), (None.into(), None)] {
        harness.restart(limit).await;
        let least = ReplicaMachine(harness.state.clone()).takes_files_from();
        assert!(
            least.zip(rows.clone()).map_or(least.is_none() && rows.is_none(), |(it, rows)| rows.contains(&it)),
            "{least:?}"
        );
    }
    assert_eq!(ReplicaMachine(large().await.state).takes_files_from(), Some(0));
}

#[tokio::test]
async fn a_forced_recovery_stays_on_disk() {
    let mut harness = large().await;
    let other = ReplicaKey { replica: 2, ..KEY };
    harness.state.write_as(other, StoredMembership::default()).unwrap();
    harness.state = load(harness.dir.path(), other, &harness.backend, TIGHT).unwrap();
    assert!(harness.state.is_on_disk());
    harness.check(&row(3), 9);
}

#[tokio::test]
async fn a_checkpoint_that_is_newer_than_the_tree_wins() {
    let mut harness = large().await;
    harness.state.close().await;
    // Without a store the replica does not see the tree, and replays the log.
    harness.state =
        ReplicaState::load(KEY, harness.backend.clone(), Arc::new(SystemThreads), Memory::new(None)).unwrap();
    harness.write([(row(3), Some(entry(0, 1)))]).await.unwrap();
    harness.state.checkpoint_for_memory().await.unwrap();
    harness.log.clear();
    harness.restart(TIGHT).await;
    assert!(harness.files().is_empty());
    harness.check(&row(3), 9);
}

/// Stored filters depend on it.
#[test]
fn families_have_golden_prefixes() {
    let state = b"\x00\x07\x06\x00\x00\x00\x09\x02ab";
    assert_eq!(super::family(&[&state[..], b"sub"].concat()), Some(&state[..]));
    assert_eq!(super::family(state), Some(&state[..]));
    for other in [&state[..9], b"\x00\x07\x07\x00\x00\x00\x09\x02ab", b"\xE1\x07\x06\x00\x00\x00\x09\x02ab"] {
        assert_eq!(super::family(other), None);
    }
}

#[tokio::test]
async fn writes_wait_for_a_move_to_disk_that_they_outrun() {
    let mut harness = Harness::new().await;
    harness.write([(row(3), Some(entry(0, 1)))]).await.unwrap();
    let (state, machine) = (harness.state.clone(), ReplicaMachine(harness.state.clone()));
    state.memory().set_spilling(true);
    let paused = state.writing.lock().await;
    let mut spilling = Box::pin(state.spill());
    assert!(spilling.as_mut().now_or_never().is_none());
    // The copy begins on another thread.
    let mut number = 0u32;
    while !machine.must_wait() {
        assert!(!state.memory().is_stalled() && number < 5_000, "nothing holds up the writes");
        number += 1;
        let row = rows::map_row(Slot(0), MapId(1), &number.to_be_bytes());
        harness.write([(row, Some(entry(0, 4 << 10)))]).await.unwrap();
    }
    assert!(!state.memory().is_stalled());
    drop(paused);
    spilling.await.unwrap();
    assert!(state.is_on_disk() && !machine.must_wait());
    assert_eq!(FuzzyScan::of(&state).collect::<Result<Rows>>().unwrap(), harness.rows);
}
