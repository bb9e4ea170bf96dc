//! Tests of single-row reads, and of what they keep in the database and in RAM.

use crate::backend::conformance::{Model, loaded};
use crate::backend::test_disk::TestDisk;
use crate::backend::{DurableBackend, ReplicaKey, Rows, SledConfig, StateBackend, open_durable_sled};
use crate::disk::{Disk, OpenMode};
use bytes::Bytes;
use keystead_base::error::{Code, Error, Result};
use keystead_base::types::GroupId;
use rand::{RngExt, SeedableRng, rngs::StdRng};
use std::collections::BTreeMap;
use std::path::Path;
use std::sync::{Arc, Mutex, MutexGuard};

const KEY: ReplicaKey = ReplicaKey { group: GroupId(3), replica: 9 };
const META: Bytes = Bytes::from_static(b"meta");

/// A database for one replica. Clones share it.
#[derive(Clone, Default)]
struct Database(Arc<Mutex<Contents>>);

#[derive(Default)]
struct Contents {
    rows: BTreeMap<Bytes, Bytes>,
    fails_after: Option<u32>,
}

impl Database {
    fn contents(&self) -> MutexGuard<'_, Contents> {
        self.0.lock().expect("not poisoned")
    }

    fn bytes(&self) -> usize {
        self.contents().rows.iter().map(|(row, value)| row.len() + value.len()).sum()
    }
}

impl StateBackend for Database {
    fn name(&self) -> &'static str {
        "test"
    }
    fn takes_changes(&self) -> bool {
        true
    }
    fn get_many(&self, _: ReplicaKey, rows: &[Bytes]) -> Result<Vec<Option<Bytes>>> {
        Ok(rows.iter().map(|row| self.contents().rows.get(row).cloned()).collect())
    }
    fn load(&self, _: ReplicaKey, _: &mut dyn FnMut(Bytes, Bytes)) -> Result<Option<Bytes>> {
        Ok(None)
    }
    fn checkpoint(&self, _: ReplicaKey, rows: Rows<'_>, _: &mut dyn FnMut() -> Bytes) -> Result<()> {
        let Rows::Changed(changes) = rows else { panic!("the served blocks were replaced") };
        for change in changes {
            let mut contents = self.contents();
            match change? {
                (row, Some(value)) => contents.rows.insert(row, value),
                (row, None) => contents.rows.remove(&row),
            };
            if let Some(left) = &mut contents.fails_after {
                *left = left.checked_sub(1).ok_or_else(|| Error::new(Code::DiskFull, "the test's failure"))?;
            }
        }
        Ok(())
    }
    fn remove(&self, _: ReplicaKey) -> Result<()> {
        self.contents().rows.clear();
        Ok(())
    }
    fn replicas(&self) -> Result<Vec<ReplicaKey>> {
        Ok(Vec::new())
    }
}

fn open(disk: &TestDisk) -> (DurableBackend, Database) {
    let runs = DurableBackend::open("test", Arc::new(disk.clone()), Path::new("/runs")).expect("opens");
    let database = Database::default();
    (runs.with_cache(Box::new(database.clone())), database)
}

fn row(number: u32) -> Bytes {
    format!("row-{number:08}").into()
}

fn puts(numbers: std::ops::Range<u32>, byte: u8, length: usize) -> Vec<(Bytes, Option<Bytes>)> {
    numbers.map(|number| (row(number), Some(vec![byte; length].into()))).collect()
}

fn assert_serves(backend: &DurableBackend, model: &Model, numbers: impl Iterator<Item = u32>) {
    let rows: Vec<Bytes> = numbers.map(row).collect();
    for (row, value) in rows.iter().zip(backend.get_many(KEY, &rows).expect("read")) {
        assert_eq!(value.as_ref(), model.rows.get(row), "{row:?}");
    }
}

#[test]
fn reads_equal_the_model_through_merges_failures_and_restarts() {
    let (disk, mut random, mut model) = (TestDisk::default(), StdRng::seed_from_u64(1), Model::default());
    let (mut backend, mut database) = open(&disk);
    let (mut pending, mut failures) = (puts(0..400, 0, 200), 0);
    for step in 0..250_u8 {
        for _ in 0..random.random_range(0..30) {
            let length = [0, 3, 100, 100, 700, 2100][random.random_range(0..6)];
            pending
                .push((row(random.random_range(0..500)), random.random_bool(0.8).then(|| vec![step; length].into())));
        }
        disk.fail_after(if random.random_bool(0.3) { random.random_range(0..25) } else { u32::MAX });
        database.contents().fails_after = random.random_bool(0.3).then(|| random.random_range(0..4));
        let (mut tried, all) = (model.clone(), backend.wants_all(KEY) || step % 100 == 0);
        match tried.checkpoint(&backend, KEY, &pending, &META, all) {
            Ok(()) => (model, pending) = (tried, Vec::new()),
            Err(_) => failures += 1,
        }
        if pending.is_empty() && step % 40 == 0 {
            disk.crash();
            (backend, database) = open(&disk);
        }
        assert_serves(&backend, &model, (0..510).rev());
    }
    assert!(failures > 20, "{failures}");
}

#[test]
fn the_database_holds_a_few_bytes_per_row_however_often_they_change() {
    for (rows, length, bytes_per_row) in [(3000, 4, 4), (3000, 100, 5), (100, 20_000, 21)] {
        let ((backend, database), mut model) = (open(&TestDisk::default()), Model::default());
        for round in 0..4 {
            model.checkpoint(&backend, KEY, &puts(0..rows, round, length), &META, false).expect("written");
        }
        model.checkpoint(&backend, KEY, &[], &META, false).expect("written");
        assert!(database.bytes() < rows as usize * bytes_per_row, "{} for values of {length}", database.bytes());
        assert_serves(&backend, &model, 0..rows);
        backend.remove(KEY).expect("removed");
        assert_eq!(database.bytes(), 0);
    }
}

#[test]
fn writing_and_reading_through_sled_allocates_far_less_than_the_values() {
    let dir = tempfile::tempdir().expect("a directory");
    let backend = open_durable_sled(dir.path(), Some(SledConfig::within(Some(32 << 20)))).expect("opens");
    let value = Bytes::from(vec![7; 8 << 10]);
    let allocated = allocation_counter::measure(|| {
        let mut rows = (0..4096).map(|number| Ok((row(number), value.clone())));
        backend.checkpoint(KEY, Rows::All(&mut rows), &mut || META).expect("written");
        (0..4096).for_each(|number| assert_eq!(backend.get(KEY, &row(number)), Ok(Some(value.clone()))));
    });
    assert!(allocated.bytes_max < 4 << 20, "{} bytes for 32 MiB", allocated.bytes_max);
}

#[test]
fn rows_with_equal_hashes_are_told_apart() {
    let twins: Vec<u32> = (0..).filter(|number| crc32fast::hash(&row(*number)) as u16 == 7).take(4).collect();
    let ((backend, _), mut model) = (open(&TestDisk::default()), Model::default());
    let changes: Vec<_> = (0..3).map(|at| (row(twins[at]), Some(vec![at as u8; 900].into()))).collect();
    model.checkpoint(&backend, KEY, &changes, &META, true).expect("written");
    model.checkpoint(&backend, KEY, &[(row(twins[0]), None)], &META, false).expect("written");
    assert_serves(&backend, &model, twins.into_iter());
}

#[test]
fn reads_continue_while_their_files_are_merged_and_removed() {
    let ((backend, _), mut model) = (open(&TestDisk::default()), Model::default());
    model.checkpoint(&backend, KEY, &puts(0..40, 0, 100), &META, true).expect("written");
    let first = model.clone();
    std::thread::scope(|scope| {
        let writer = scope.spawn(|| {
            for step in 0..200 {
                model.checkpoint(&backend, KEY, &puts(20..40, step, 100), &META, step % 7 == 0).expect("written");
            }
        });
        while !writer.is_finished() {
            assert_serves(&backend, &first, 0..20);
        }
    });
}

#[test]
fn damage_is_an_error_and_never_yields_an_older_value() {
    let (disk, mut model) = (TestDisk::default(), Model::default());
    let (backend, database) = open(&disk);
    model.checkpoint(&backend, KEY, &puts(0..40, 0, 100), &META, true).expect("written");
    model.checkpoint(&backend, KEY, &puts(0..1, 1, 100), &META, false).expect("written");
    let (newest, code) = (Path::new("/runs/3-9.1-1.run"), || backend.get(KEY, &row(0)).expect_err("damaged").code);
    disk.open(newest, OpenMode::ReadWrite).and_then(|file| file.write_all_at(&[9], 100)).expect("written");
    assert_eq!(code(), Code::CorruptLog);
    disk.remove(newest).expect("removed");
    assert_eq!(code(), Code::DiskFailed);
    database.contents().rows.pop_last();
    assert_eq!(code(), Code::CorruptRow);
    model.checkpoint(&backend, KEY, &puts(1..2, 2, 100), &META, false).expect_err("a run is missing");
    assert!(backend.wants_all(KEY));
    model.checkpoint(&backend, KEY, &[], &META, true).expect("written");
    assert_serves(&backend, &model, 0..40);
}

#[test]
fn a_checkpoint_that_cannot_be_indexed_leaves_no_file() {
    let (disk, mut model) = (TestDisk::default(), Model::default());
    let (backend, database) = open(&disk);
    model.checkpoint(&backend, KEY, &puts(0..40, 0, 100), &META, true).expect("written");
    database.contents().fails_after = Some(0);
    for all in [false, true] {
        model.clone().checkpoint(&backend, KEY, &puts(0..1, 1, 100), &META, all).expect_err("full");
    }
    assert_eq!(disk.list(Path::new("/runs")).expect("listed"), ["3-9.0-0.run"]);
    assert_eq!(loaded(&backend, KEY), Ok(Some(model)));
}
