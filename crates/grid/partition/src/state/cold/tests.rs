//! Model tests of replicas with a tiny memory limit: evicted values must load back unchanged.

use super::SweepCursor;
use crate::entry::{Batch, Marker, PartitionEntry, RowWrite};
use crate::rows;
use crate::state::cells::RowKey;
use crate::state::checkpoint::{FuzzyScan, Position};
use crate::state::memory::Memory;
use crate::state::replica::ReplicaState;
use bytes::Bytes;
use keystead_base::clock::{SystemThreads, Threads};
use keystead_base::error::{Code, Error, Result};
use keystead_base::types::{GroupId, MapId, RunId, Slot};
use keystead_raft::{Committed, LogId};
use keystead_storage::backend::{ReplicaKey, Rows, StateBackend};
use proptest::prelude::*;
use std::collections::BTreeMap;
use std::sync::atomic::Ordering::Relaxed;
use std::sync::{Arc, Mutex};

const KEY: ReplicaKey = ReplicaKey { group: GroupId(1), replica: 1 };

type Kept = BTreeMap<Bytes, Bytes>;
type Between = Box<dyn FnOnce() + Send>;

/// A mock backend that serves rows and survives restarts.
#[derive(Clone, Default)]
struct MockBackend {
    kept: Arc<Mutex<Option<(Kept, Bytes)>>>,
    /// Runs once in the middle of the next look-up, after the values have been read.
    while_reading: Arc<Mutex<Option<Between>>>,
    /// Runs once at the end of the next checkpoint, after its rows have been read.
    while_writing: Arc<Mutex<Option<Between>>>,
    /// The next checkpoint fails after its rows.
    full: Arc<Mutex<bool>>,
}

impl StateBackend for MockBackend {
    fn name(&self) -> &'static str {
        "shelf"
    }
    fn takes_changes(&self) -> bool {
        true
    }
    fn serves_rows(&self) -> bool {
        true
    }
    fn get_many(&self, _: ReplicaKey, wanted: &[Bytes]) -> Result<Vec<Option<Bytes>>> {
        let kept = self.kept.lock().expect("lock").clone().unwrap_or_default().0;
        let between = self.while_reading.lock().expect("lock").take();
        if let Some(between) = between {
            between();
        }
        Ok(wanted.iter().map(|row| kept.get(row).cloned()).collect())
    }
    fn load(&self, _: ReplicaKey, visit: &mut dyn FnMut(Bytes, Bytes)) -> Result<Option<Bytes>> {
        let Some((kept, meta)) = self.kept.lock().expect("lock").clone() else { return Ok(None) };
        kept.into_iter().for_each(|(row, value)| visit(row, value));
        Ok(Some(meta))
    }
    fn checkpoint(&self, _: ReplicaKey, rows: Rows<'_>, meta: &mut dyn FnMut() -> Bytes) -> Result<()> {
        let mut kept = match rows {
            Rows::All(rows) => rows.collect::<Result<Kept>>()?,
            Rows::Changed(rows) => {
                let mut kept = self.kept.lock().expect("lock").clone().unwrap_or_default().0;
                for row in rows {
                    match row? {
                        (row, Some(value)) => drop(kept.insert(row, value)),
                        (row, None) => drop(kept.remove(&row)),
                    }
                }
                kept
            }
        };
        let between = self.while_writing.lock().expect("lock").take();
        if let Some(between) = between {
            between();
        }
        if std::mem::take(&mut *self.full.lock().expect("lock")) {
            return Err(Error::new(Code::DiskFull, "the shelf is full"));
        }
        *self.kept.lock().expect("lock") = Some((std::mem::take(&mut kept), meta()));
        Ok(())
    }
    fn remove(&self, _: ReplicaKey) -> Result<()> {
        *self.kept.lock().expect("lock") = None;
        Ok(())
    }
    fn replicas(&self) -> Result<Vec<ReplicaKey>> {
        Ok(vec![KEY])
    }
}

/// A replica and its test harness.
struct Harness {
    backend: MockBackend,
    memory: Arc<Memory>,
    state: Arc<ReplicaState>,
    index: u64,
    number: u64,
}

fn log_id(index: u64) -> LogId {
    LogId::new_term_index(1, index)
}

fn row(name: &[u8]) -> Bytes {
    rows::map_row(Slot(3), MapId(1), name)
}

impl Harness {
    fn new(backend: MockBackend) -> Self {
        // So small that nothing stays in RAM at a start.
        Harness::within(backend, Some(64))
    }

    fn within(backend: MockBackend, limit: Option<u64>) -> Self {
        let memory = Memory::new(limit);
        let threads: Arc<dyn Threads> = Arc::new(SystemThreads);
        let state = ReplicaState::load(KEY, Arc::new(backend.clone()), threads, memory.clone()).expect("loads");
        let index = *state.applied_index().borrow();
        let mut harness = Harness { backend, memory, state, index, number: 0 };
        harness.apply(PartitionEntry::Marker(Marker { term: 1, run: RunId(7) }));
        harness
    }

    fn apply(&mut self, entry: PartitionEntry) {
        self.index += 1;
        apply(&self.state, self.index, entry);
    }

    fn write(&mut self, name: &[u8], value: Option<&[u8]>) {
        let write = match value {
            Some(value) => RowWrite::put(row(name), Bytes::copy_from_slice(value)),
            None => RowWrite::drop(row(name)),
        };
        self.number += 1;
        let batch = Batch { term: 1, run: RunId(7), number: self.number, writes: vec![write] };
        self.apply(PartitionEntry::Batch(batch));
    }

    fn checkpoint(&self) -> Result<()> {
        self.state.write_checkpoint(true).map(drop)
    }

    /// Sweeps often enough that every clean value leaves RAM.
    fn evict(&self) {
        for _ in 0..2 {
            let mut hand = SweepCursor::default();
            loop {
                hand = self.state.sweep(hand, 3).0;
                if hand.is_at_the_start() {
                    break;
                }
            }
        }
    }

    fn get(&self, name: &[u8]) -> Option<Bytes> {
        self.state.get(&row(name)).expect("readable")
    }

    fn restart(self) -> Self {
        let Harness { backend, state, memory, .. } = self;
        drop(state);
        assert_eq!((memory.used(), memory.dirty()), (0, 0), "a dropped replica gives all its memory back");
        Harness::new(backend)
    }
}

fn apply(state: &ReplicaState, index: u64, entry: PartitionEntry) {
    let payload = entry.encode();
    let outcome = state.apply(log_id(index), Committed::Payload(&payload)).expect("applies");
    assert!(outcome.took_effect);
}

#[test]
fn a_value_is_cold_only_when_a_checkpoint_has_it_and_comes_back_as_it_was() {
    let mut harness = Harness::new(MockBackend::default());
    harness.write(b"a", Some(b"first"));
    harness.evict();
    assert_eq!(harness.state.cold_rows(), 0, "no checkpoint has it");
    harness.checkpoint().expect("written");
    harness.evict();
    assert_eq!(harness.state.cold_rows(), 1);
    assert!(harness.state.expiry(&row(b"a")).is_some());
    assert_eq!(harness.get(b"a").as_deref(), Some(&b"first"[..]));
    assert_eq!(harness.state.cold_rows(), 0, "what was read stays in RAM for a while");
    harness.evict();
    harness.write(b"a", Some(b"second"));
    harness.evict();
    assert_eq!(harness.get(b"a").as_deref(), Some(&b"second"[..]), "the newer value is not durable yet");
    assert_eq!(harness.state.cold_rows(), 0);
    harness.write(b"a", None);
    assert_eq!(harness.get(b"a"), None, "the backend still has it");
}

#[test]
fn what_changes_while_a_checkpoint_is_written_does_not_become_cold() {
    let mut harness = Harness::new(MockBackend::default());
    harness.write(b"a", Some(b"first"));
    harness.write(b"b", Some(b"first"));
    harness.checkpoint().expect("written");
    harness.write(b"a", Some(b"second"));
    // "a" changes again after the checkpoint has read its second value.
    let (state, index, number) = (harness.state.clone(), harness.index + 1, harness.number + 1);
    *harness.backend.while_writing.lock().expect("lock") = Some(Box::new(move || {
        let writes = vec![RowWrite::put(row(b"a"), Bytes::from_static(b"third"))];
        apply(&state, index, PartitionEntry::Batch(Batch { term: 1, run: RunId(7), number, writes }));
    }));
    harness.checkpoint().expect("written");
    harness.evict();
    assert_eq!(harness.get(b"a").as_deref(), Some(&b"third"[..]));
    assert_eq!(harness.state.cold_rows(), 1, "only b");
}

#[test]
fn a_failed_checkpoint_makes_nothing_cold() {
    let mut harness = Harness::new(MockBackend::default());
    harness.write(b"a", Some(b"first"));
    harness.checkpoint().expect("written");
    harness.write(b"a", Some(b"second"));
    *harness.backend.full.lock().expect("lock") = true;
    assert_eq!(harness.checkpoint().expect_err("full").code, Code::DiskFull);
    harness.evict();
    assert_eq!((harness.state.cold_rows(), harness.get(b"a").as_deref()), (0, Some(&b"second"[..])));
    harness.checkpoint().expect("there is disk space again");
    harness.evict();
    assert_eq!((harness.state.cold_rows(), harness.get(b"a").as_deref()), (1, Some(&b"second"[..])));
}

#[test]
fn a_row_that_changes_while_it_is_loaded_keeps_the_newer_value() {
    let mut harness = Harness::new(MockBackend::default());
    harness.write(b"a", Some(b"old"));
    harness.checkpoint().expect("written");
    harness.evict();
    // While the old value is being loaded: a newer write, its checkpoint, and a sweep that would evict the row if it
    // were not pinned.
    let (state, index, number) = (harness.state.clone(), harness.index + 1, harness.number + 1);
    *harness.backend.while_reading.lock().expect("lock") = Some(Box::new(move || {
        let writes = vec![RowWrite::put(row(b"a"), Bytes::from_static(b"new"))];
        apply(&state, index, PartitionEntry::Batch(Batch { term: 1, run: RunId(7), number, writes }));
        state.write_checkpoint(true).expect("written");
        for _ in 0..2 {
            state.sweep(SweepCursor::default(), 100);
        }
    }));
    assert_eq!(harness.get(b"a").as_deref(), Some(&b"new"[..]));
    assert_eq!(harness.get(b"a").as_deref(), Some(&b"new"[..]));
}

#[test]
fn a_value_that_the_backend_lost_is_an_error_and_never_passes_for_absent() {
    let mut harness = Harness::new(MockBackend::default());
    harness.write(b"a", Some(b"value"));
    harness.checkpoint().expect("written");
    harness.evict();
    if let Some((kept, _)) = &mut *harness.backend.kept.lock().expect("lock") {
        kept.clear();
    }
    assert_eq!(harness.state.get(&row(b"a")).expect_err("lost").code, Code::CorruptRow);
    assert_eq!(harness.state.scan(b"", None, 10).expect_err("lost").code, Code::CorruptRow);
}

#[test]
fn a_scan_goes_on_past_rows_that_were_deleted_while_it_loaded() {
    let mut harness = Harness::new(MockBackend::default());
    for name in [b"a", b"b", b"c"] {
        harness.write(name, Some(b"value"));
    }
    harness.checkpoint().expect("written");
    harness.evict();
    let (state, index, number) = (harness.state.clone(), harness.index + 1, harness.number + 1);
    *harness.backend.while_reading.lock().expect("lock") = Some(Box::new(move || {
        let writes = vec![RowWrite::drop(row(b"a"))];
        apply(&state, index, PartitionEntry::Batch(Batch { term: 1, run: RunId(7), number, writes }));
    }));
    let found = harness.state.scan(b"", None, 2).expect("readable");
    assert_eq!(found.into_iter().map(|(row, _)| row).collect::<Vec<_>>(), [row(b"b"), row(b"c")]);
}

#[tokio::test]
async fn pinned_rows_stay_in_ram() {
    let mut harness = Harness::new(MockBackend::default());
    harness.write(b"a", Some(b"value"));
    harness.write(b"b", Some(b"value"));
    harness.checkpoint().expect("written");
    harness.evict();
    let pinned = harness.state.warm(vec![row(b"a"), row(b"never there")]).await.expect("readable");
    harness.evict();
    assert!(!harness.state.any_cold([&row(b"a")[..]]) && harness.state.any_cold([&row(b"b")[..]]));
    drop(pinned);
    harness.evict();
    assert!(harness.state.any_cold([&row(b"a")[..]]));
    assert!(harness.state.warm(vec![row(b"never there")]).await.expect("readable").is_none());
}

#[test]
fn a_snapshot_replaces_cold_rows() {
    let mut source = Harness::new(MockBackend::default());
    for name in 0..50u8 {
        source.write(&[name], Some(&[name; 40]));
    }
    source.checkpoint().expect("written");
    source.evict();
    let (mut chunks, mut cursor) = (Vec::new(), None::<Bytes>);
    loop {
        let (rows, next) = source.state.scan_from(cursor.as_deref(), 7, usize::MAX).expect("readable");
        chunks.push(crate::state::snapshot::encode_chunk(&rows));
        cursor = next;
        if cursor.is_none() {
            break;
        }
    }
    assert_eq!(source.state.cold_rows(), 50, "sending does not fill the RAM");
    let mut harness = Harness::new(MockBackend::default());
    harness.write(b"old", Some(b"gone with the snapshot"));
    harness.checkpoint().expect("written");
    harness.evict();
    let position = Position { applied: Some(log_id(60)), ..source.state.last_checkpoint().clone().expect("there") };
    let broken = Err(Error::new(Code::CorruptRow, "a piece is damaged"));
    let mut half = chunks.iter().take(2).cloned().map(Ok).chain([broken]);
    harness.state.write_installed(&mut half, position.clone()).expect_err("damaged");
    assert_eq!(harness.get(b"old").as_deref(), Some(&b"gone with the snapshot"[..]), "the state stays as it was");
    harness.state.write_installed(&mut chunks.into_iter().map(Ok), position).expect("installed");
    assert_eq!(harness.get(b"old"), None);
    assert_eq!(harness.state.cold_rows(), 50);
    for name in 0..50u8 {
        assert_eq!(harness.get(&[name]).as_deref(), Some(&[name; 40][..]));
    }
}

#[test]
fn a_scan_for_a_checkpoint_copies_few_large_values_at_a_time() {
    let mut harness = Harness::new(MockBackend::default());
    (0..64).for_each(|name| harness.write(&[name], Some(&vec![name; 128 << 10])));
    let allocated = allocation_counter::measure(|| assert_eq!(FuzzyScan::of(&harness.state).flatten().count(), 64));
    assert!(allocated.bytes_max < 1 << 20, "{} bytes for 8 MiB", allocated.bytes_max);
}

#[test]
fn a_sweep_skips_a_replica_whose_values_are_all_cold() {
    let mut harness = Harness::new(MockBackend::default());
    (0..10).for_each(|name| harness.write(&[name], Some(b"value")));
    harness.checkpoint().expect("written");
    harness.evict();
    let is_skipped = || harness.state.sweep(SweepCursor::default(), 3).0.is_at_the_start();
    assert!(is_skipped());
    harness.get(&[9]);
    assert!(!is_skipped());
}

#[derive(Clone, Debug)]
enum Step {
    Put(u8, u8),
    Delete(u8),
    Get(u8),
    Scan,
    Checkpoint,
    FailedCheckpoint,
    Sweep(u8),
    Restart,
}

fn step() -> impl Strategy<Value = Step> {
    prop_oneof![
        6 => (0u8..12, 0u8..70).prop_map(|(key, length)| Step::Put(key, length)),
        2 => (0u8..12).prop_map(Step::Delete),
        6 => (0u8..12).prop_map(Step::Get),
        1 => Just(Step::Scan),
        3 => Just(Step::Checkpoint),
        1 => Just(Step::FailedCheckpoint),
        5 => (1u8..20).prop_map(Step::Sweep),
        1 => Just(Step::Restart),
    ]
}

/// The value of that length at step `n`.
fn value_of(length: u8, n: usize) -> Vec<u8> {
    (0..length).map(|at| at.wrapping_add(n as u8)).collect()
}

proptest! {
    #![proptest_config(ProptestConfig { cases: 300, ..ProptestConfig::default() })]
    #[test]
    fn rows_that_come_and_go_are_those_of_the_model(steps in proptest::collection::vec(step(), 1..80)) {
        let mut harness = Harness::new(MockBackend::default());
        let (mut model, mut durable, mut hand) = (BTreeMap::new(), BTreeMap::new(), SweepCursor::default());
        for (n, step) in steps.into_iter().enumerate() {
            match step {
                Step::Put(key, length) => {
                    harness.write(&[key], Some(&value_of(length, n)));
                    model.insert(row(&[key]), Bytes::from(value_of(length, n)));
                }
                Step::Delete(key) => {
                    harness.write(&[key], None);
                    model.remove(&row(&[key]));
                }
                Step::Get(key) => prop_assert_eq!(harness.get(&[key]), model.get(&row(&[key])).cloned()),
                Step::Scan => {
                    let rows = harness.state.scan(b"", None, 100).expect("readable");
                    prop_assert_eq!(rows, model.clone().into_iter().collect::<Vec<_>>());
                }
                Step::Checkpoint => {
                    harness.checkpoint().expect("written");
                    durable = model.clone();
                }
                Step::FailedCheckpoint => {
                    *harness.backend.full.lock().expect("lock") = true;
                    prop_assert!(harness.checkpoint().is_err());
                }
                Step::Sweep(most) => hand = harness.state.sweep(hand, usize::from(most)).0,
                Step::Restart => {
                    hand = SweepCursor::default();
                    harness = harness.restart();
                    // The log that a real replica would replay is not here.
                    model = durable.clone();
                    harness.number = 0;
                }
            }
            let held: usize = harness.state.held_bytes();
            prop_assert_eq!(held as u64, harness.memory.used());
        }
        harness.evict();
        for key in 0..12 {
            prop_assert_eq!(harness.get(&[key]), model.get(&row(&[key])).cloned());
        }
        prop_assert!(harness.state.read().pins.is_empty(), "{:?}", harness.state.read().pins.keys().map(RowKey::to_bytes).collect::<Vec<_>>());
        prop_assert!(harness.memory.stats.stalls.load(Relaxed) == 0);
    }
}

#[test]
fn rows_in_pages_reach_a_checkpoint_whether_they_are_listed_or_not() {
    let (mut harness, mut expected) = (Harness::within(MockBackend::default(), None), Kept::new());
    harness.checkpoint().expect("written");
    for (round, (count, fails)) in (1_u8..).zip([(9, false), (40_000, false), (9, true), (40_000, true), (9, false)]) {
        let write = |number: u16| {
            let row = Bytes::from([&[0, number as u8, 6, 0, 0, 0, 1, 2][..], &number.to_be_bytes()].concat());
            if (number + u16::from(round)).is_multiple_of(5) {
                expected.remove(&row);
                return RowWrite::drop(row);
            }
            expected.insert(row.clone(), vec![round].into());
            RowWrite::put(row, vec![round].into())
        };
        let writes = (0..count).map(write).collect();
        harness.apply(PartitionEntry::Batch(Batch { term: 1, run: RunId(7), number: round.into(), writes }));
        assert_eq!(harness.state.writes_all(), count > 9);
        if fails {
            *harness.backend.full.lock().expect("lock") = true;
            harness.checkpoint().expect_err("the disk is full");
        }
        harness.checkpoint().expect("written");
        let loaded = Harness::within(harness.backend.clone(), None);
        assert!(FuzzyScan::of(&loaded.state).collect::<Result<Kept>>().expect("readable") == expected, "round {round}");
    }
    harness.restart();
}
