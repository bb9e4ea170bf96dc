//! Tests of the run files, on the real disk.

use super::super::conformance::{self, Model, loaded};
use super::super::{SledBackend, SledConfig};
use super::merge::Change;
use super::run::{Footer, MAX_RUNS};
use super::*;
use crate::disk::StdDisk;
use keystead_base::types::GroupId;
use rand::{RngExt, SeedableRng, rngs::StdRng};

const KEY: ReplicaKey = ReplicaKey { group: GroupId(3), replica: 9 };
const META: Bytes = Bytes::from_static(b"meta");

fn dir() -> tempfile::TempDir {
    tempfile::tempdir().expect("a directory")
}

fn open(dir: &tempfile::TempDir) -> DurableBackend {
    DurableBackend::open("test", Arc::new(StdDisk), dir.path()).expect("opens")
}

fn names(dir: &tempfile::TempDir) -> Vec<String> {
    StdDisk.list(dir.path()).expect("listed")
}

fn bytes_in(dir: &tempfile::TempDir) -> u64 {
    names(dir).iter().map(|name| dir.path().join(name).metadata().expect("known").len()).sum()
}

fn changes(rows: std::ops::Range<u16>, value: Option<u8>) -> Vec<Change> {
    rows.map(|row| (row.to_be_bytes().to_vec().into(), value.map(|byte| vec![byte; 100].into()))).collect()
}

/// A base and two runs of changes.
fn three_runs(backend: &DurableBackend) -> Model {
    let mut model = Model::default();
    for step in [changes(0..20, Some(1)), changes(0..2, Some(2)), changes(1..3, None)] {
        model.checkpoint(backend, KEY, &step, &META, false).expect("written");
    }
    model
}

#[test]
fn it_conforms() {
    let dir = dir();
    conformance::run(&|| Box::new(open(&dir)));
}

#[test]
fn a_run_has_golden_bytes() {
    let dir = dir();
    let (backend, mut model) = (open(&dir), Model::default());
    model.checkpoint(&backend, KEY, &changes(0..9, Some(1)), &META, true).expect("written");
    let step = [("a".into(), Some("v".into())), ("b".into(), None)];
    model.checkpoint(&backend, KEY, &step, &META, false).expect("written");
    assert_eq!(names(&dir), ["3-9.0-0.run", "3-9.1-1.run"]);
    let file = std::fs::read(dir.path().join("3-9.1-1.run")).expect("read");
    assert_eq!(file.iter().map(|byte| format!("{byte:02x}")).collect::<String>(), GOLDEN_RUN);
}

const GOLDEN_RUN: &str = "4b53534e41500100030000000900000000000000e436d86c01150000008ee745b8010000006102000000\
    017601000000620100000000023a0000007870854f0200000000000000cf58dbc86d657461010000000000\
    0000010000000000000001000000000000000100000000000000000000000100ae312dba";

#[test]
fn a_later_format_is_refused_as_such() {
    let span = Span { first: 0, last: 0 };
    let mut footer = Footer::encode(span, 0, 0, &Metas::default()).to_vec();
    footer[36] = 2;
    let crc = crc32fast::hash(&footer[..38]);
    footer[38..].copy_from_slice(&crc.to_le_bytes());
    assert_eq!(Footer::decode(&footer, span).expect_err("refused").code, Code::UnknownFormat);
}

#[test]
fn random_changes_equal_the_model_in_bounded_files() {
    let (dir, mut random, mut model) = (dir(), StdRng::seed_from_u64(1), Model::default());
    let backend = open(&dir);
    model.checkpoint(&backend, KEY, &changes(0..300, Some(0)), &META, true).expect("written");
    let (mut most_runs, mut bases) = (0, std::collections::BTreeSet::new());
    for step in 0..120_u8 {
        let from = random.random_range(0..300);
        let step_changes = changes(from..from + random.random_range(0..16), random.random_bool(0.8).then_some(step));
        model.checkpoint(&backend, KEY, &step_changes, &vec![step].into(), false).expect("written");
        assert_eq!(loaded(&backend, KEY), Ok(Some(model.clone())), "step {step}");
        assert!(bytes_in(&dir) < 2 * 320 * 112, "step {step}: {} bytes", bytes_in(&dir));
        most_runs = most_runs.max(names(&dir).len());
        bases.insert(names(&dir).remove(0));
    }
    assert_eq!(most_runs, MAX_RUNS);
    assert!((2..=6).contains(&bases.len()), "the base is rewritten, but seldom: {bases:?}");
}

#[test]
fn deleting_most_rows_frees_their_space() {
    let (dir, mut model) = (dir(), Model::default());
    model.checkpoint(&open(&dir), KEY, &changes(0..1000, Some(1)), &META, true).expect("written");
    model.checkpoint(&open(&dir), KEY, &changes(1..1000, None), &META, false).expect("written");
    assert!(bytes_in(&dir) < 1000, "{} bytes", bytes_in(&dir));
    assert_eq!(loaded(&open(&dir), KEY), Ok(Some(model)));
}

/// Removals are not synced, so a power loss can bring back any of the runs that a merge superseded.
#[test]
fn superseded_runs_that_come_back_do_not_count() {
    for comes_back in 1..8_usize {
        let dir = dir();
        let mut model = three_runs(&open(&dir));
        let path = |name: &String| dir.path().join(name);
        let old: Vec<_> =
            names(&dir).iter().map(|name| (path(name), std::fs::read(path(name)).expect("read"))).collect();
        model.checkpoint(&open(&dir), KEY, &changes(0..19, None), &META, false).expect("written");
        for (_, (path, bytes)) in old.iter().enumerate().filter(|(at, _)| comes_back & (1 << at) != 0) {
            std::fs::write(path, bytes).expect("written");
        }
        std::fs::write(dir.path().join("3-9.4-4.run.tmp"), b"torn").expect("written");
        assert_eq!(loaded(&open(&dir), KEY), Ok(Some(model)));
        open(&dir).remove(KEY).expect("removed");
        assert_eq!(names(&dir), Vec::<String>::new());
    }
}

#[test]
fn damaged_missing_and_misnamed_runs_are_errors() {
    let dir = dir();
    let backend = open(&dir);
    three_runs(&backend);
    let refused = |what: &str| assert_eq!(loaded(&backend, KEY).expect_err(what).code, Code::CorruptLog, "{what}");
    for name in ["3-9.0-0.run", "3-9.1-1.run"] {
        let path = dir.path().join(name);
        let good = std::fs::read(&path).expect("read");
        for at in (0..good.len()).step_by(17) {
            let mut bad = good.clone();
            bad[at] ^= 1;
            std::fs::write(&path, bad).expect("written");
            refused("a flipped bit");
        }
        std::fs::copy(dir.path().join("3-9.2-2.run"), &path).expect("copied");
        refused("another run under this name");
        std::fs::remove_file(&path).expect("removed");
        refused("a missing run");
        std::fs::write(&path, good).expect("written");
    }
}

#[test]
fn damage_that_a_merge_finds_is_repaired_by_a_checkpoint_of_all_rows() {
    let dir = dir();
    let backend = open(&dir);
    let mut model = three_runs(&backend);
    std::fs::write(dir.path().join("3-9.0-0.run"), b"damaged").expect("written");
    model.checkpoint(&backend, KEY, &changes(0..1, Some(7)), &META, false).expect("written");
    assert!(backend.wants_all(KEY));
    model.checkpoint(&backend, KEY, &[], &META, false).expect_err("changes are refused");
    model.checkpoint(&backend, KEY, &[], &META, true).expect("written");
    assert_eq!((loaded(&backend, KEY), backend.wants_all(KEY)), (Ok(Some(model)), false));
}

#[test]
fn rows_out_of_order_are_refused_and_change_nothing() {
    let dir = dir();
    let backend = open(&dir);
    let model = three_runs(&backend);
    let mut rows = changes(0..2, Some(9)).into_iter().rev().map(Ok);
    let error = backend.checkpoint(KEY, Rows::Changed(&mut rows), &mut || META).expect_err("refused");
    assert_eq!((error.code, loaded(&backend, KEY), names(&dir).len()), (Code::Internal, Ok(Some(model)), 3));
}

#[test]
fn the_cache_is_filled_before_changes_build_on_it() {
    let (dir, cache) = (dir(), dir());
    let mut model = three_runs(&open(&dir));
    let backend =
        open(&dir).with_cache(Box::new(SledBackend::open(cache.path(), SledConfig::default()).expect("opens")));
    model.checkpoint(&backend, KEY, &changes(5..6, Some(9)), &META, false).expect("written");
    let rows: Vec<Bytes> = changes(0..20, None).into_iter().map(|(row, _)| row).collect();
    assert_eq!(backend.get_many(KEY, &rows), Ok(rows.iter().map(|row| model.rows.get(row).cloned()).collect()));
}
