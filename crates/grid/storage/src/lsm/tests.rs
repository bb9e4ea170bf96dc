//! Trees against a sorted map, through flushes, merges, disk errors, crashes and damage.

use crate::backend::test_disk;

use crate::backend::ReplicaKey;
use crate::disk::{Disk, OpenMode};
use crate::lsm::block::Handle;
use crate::lsm::manifest::{Manifest, RunInfo};
use crate::lsm::{Batch, Export, Flush, Import, Limit, Loader, Range, ReadAhead, Store, Tree, filter, merge};
use bytes::Bytes;
use keystead_base::error::{Code, Result};
use keystead_base::types::GroupId;
use rand::rngs::StdRng;
use rand::{RngExt, SeedableRng};
use std::collections::BTreeMap;
use std::path::Path;
use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;
use test_disk::TestDisk;

const KEY: ReplicaKey = ReplicaKey { group: GroupId(3), replica: 7 };
const DIR: &str = "trees";

type Rows = BTreeMap<Vec<u8>, Vec<u8>>;

fn range(from: &[u8], to: &[u8], is_descending: bool) -> Range {
    Range { from: from.to_vec(), to: to.to_vec(), is_descending }
}

/// The first two bytes, unless the key begins with 0.
fn family(key: &[u8]) -> Option<&[u8]> {
    key.get(..2).filter(|family| family[0] != 0)
}

fn numbered(number: u32) -> [u8; 4] {
    number.to_be_bytes()
}

struct Harness {
    disk: TestDisk,
    store: Arc<Store>,
    tree: Tree,
    rows: Rows,
}

impl Harness {
    fn on(disk: TestDisk, cache_bytes: u64) -> Self {
        let store = Store::open(Arc::new(disk.clone()), Path::new(DIR), cache_bytes, family).unwrap();
        let tree = match Tree::open(&store, KEY).unwrap() {
            Some((tree, _)) => tree,
            None => store.remove_abandoned(KEY).and_then(|()| Loader::new(&store, KEY)?.finish()).unwrap(),
        };
        let mut harness = Harness { disk, store, tree, rows: Rows::new() };
        harness.rows = harness.all().unwrap();
        harness
    }

    fn new() -> Self {
        Harness::on(TestDisk::default(), 64 << 10)
    }

    fn write(&mut self, key: &[u8], value: Option<&[u8]>) {
        let before = match value {
            Some(value) => self.rows.insert(key.to_vec(), value.to_vec()),
            None => self.rows.remove(key),
        };
        self.tree.write(key, value, before.map(|before| before.len()));
    }

    fn get(&self, key: &[u8]) -> Result<Option<Vec<u8>>> {
        match self.tree.peek(key, |value| value.map(<[u8]>::to_vec)) {
            Some(value) => Ok(value),
            None => Ok(self.tree.reader().get_and_cache(key)?.map(Vec::from)),
        }
    }

    fn all(&self) -> Result<Rows> {
        let (rows, _) = self.tree.scan(range(&[], &[255; 9], false), Limit::rows(usize::MAX)).run()?;
        Ok(rows.into_iter().map(|(key, value)| (key.into(), value.into())).collect())
    }

    fn finish(&mut self, flush: Flush) -> Result<()> {
        flush.write(Bytes::from_static(b"meta")).map(|()| self.tree.flushed(&flush))
    }

    fn flush(&mut self) -> Result<()> {
        let flush = self.tree.freeze();
        self.finish(flush)
    }

    fn settle(&mut self) -> Result<()> {
        self.flush()?;
        std::iter::from_fn(|| self.tree.merge()).try_for_each(|merge| merge.run(&mut || ()))
    }

    fn files(&self) -> Vec<String> {
        self.disk.list(Path::new(DIR)).unwrap()
    }

    fn bytes_on_disk(&self) -> usize {
        self.files().iter().map(|name| self.disk.read(&Path::new(DIR).join(name)).unwrap().len()).sum()
    }
}

fn pieces(export: &Export, bytes: usize) -> Result<Vec<Vec<u8>>> {
    let (mut pieces, mut cursor) = (Vec::new(), None);
    while pieces.is_empty() || cursor.is_some() {
        let mut piece = Vec::new();
        cursor = export.read(cursor.as_deref(), bytes, &mut piece)?;
        pieces.push(piece);
    }
    Ok(pieces)
}

/// Replaces the tree of an empty store, and restarts that.
fn import(pieces: &[Vec<u8>]) -> Result<Harness> {
    let mut other = Harness::new();
    let mut import = Import::new(&other.store, KEY, &pieces[0])?;
    pieces[1..].iter().try_for_each(|piece| import.write(piece))?;
    let (tree, meta) = import.finish()?;
    assert_eq!(meta, "copied");
    other.tree = tree;
    other.flush()?;
    other.disk.crash();
    Ok(Harness::on(other.disk.clone(), 0))
}

#[test]
fn a_copy_has_the_rows_of_its_moment_and_frees_its_files() {
    let (mut random, mut harness) = (StdRng::seed_from_u64(53), Harness::new());
    for round in 0..12u8 {
        let (pinned, rows) = (harness.tree.pin(), harness.rows.clone());
        for _ in 0..3 {
            harness.settle().unwrap();
            for _ in 0..random.random_range(0..900) {
                let value = vec![round; if random.random_bool(0.01) { 9_000 } else { 20 }];
                harness.write(&numbered(random.random_range(0..4_000)), random.random_bool(0.8).then_some(&value));
            }
        }
        let export = pinned.export(Bytes::from_static(b"copied")).unwrap();
        let sent = pieces(&export, 1 << random.random_range(0..16)).unwrap();
        assert_eq!(sent[1..].concat().len() as u64, export.bytes());
        assert_eq!(import(&sent).unwrap().rows, rows, "{round}");
        drop(export);
        assert_eq!(harness.files().len(), harness.tree.runs().0 + 1);
    }
}

#[test]
fn a_copy_refuses_damaged_blocks_and_missing_or_further_bytes() {
    let mut harness = Harness::new();
    (0..5).for_each(|at| harness.write(&numbered(at), Some(&[7; 10])));
    let export = harness.tree.pin().export(Bytes::from_static(b"copied")).unwrap();
    let sent = pieces(&export, 1).unwrap();
    for wrong in [&sent[..sent.len() - 1], &[&sent[..], &[vec![0]]].concat()] {
        assert_eq!(import(wrong).err().map(|error| error.code), Some(Code::CorruptRow));
    }
    let path = Path::new(DIR).join(&harness.files()[0]);
    let file = harness.disk.open(&path, OpenMode::ReadWrite).unwrap();
    for (at, byte) in (0..).zip(harness.disk.read(&path).unwrap()) {
        file.write_all_at(&[byte ^ 1], at).unwrap();
        assert_eq!(pieces(&export, 1 << 20).unwrap_err().code, Code::CorruptRow, "byte {at}");
        file.write_all_at(&[byte], at).unwrap();
    }
}

fn expected(rows: &Rows, range: &Range, limit: Limit) -> Vec<(Bytes, Bytes)> {
    let mut found = Vec::from_iter(rows.iter().filter(|(key, _)| **key >= range.from && **key < range.to));
    if range.is_descending {
        found.reverse();
    }
    let (mut taken, mut bytes) = (Vec::new(), 0);
    for (key, value) in found {
        if taken.len() < limit.rows && bytes < limit.bytes {
            bytes += key.len() + value.len();
            taken.push((key.clone().into(), value.clone().into()));
        }
    }
    taken
}

/// Each kind of work is begun at one step and finished at a later one, as it is beside `apply`.
#[test]
fn a_tree_reads_as_a_sorted_map_while_it_is_flushed_and_merged() {
    for seed in 0..24 {
        let mut random = StdRng::seed_from_u64(seed);
        let mut harness = Harness::on(TestDisk::default(), [0, 8 << 10, 1 << 20][seed as usize % 3]);
        let (mut flush, mut merge, mut scan, mut read) = (None, None, None, None);
        let mut ahead: [Option<ReadAhead>; 2] = [None, None];
        let (mut durable, alphabet) = (Rows::new(), random.random_range(2..7u8));
        for step in 0..1500u32 {
            let mut key = || Vec::from_iter((0..random.random_range(0..5)).map(|_| random.random_range(0..alphabet)));
            let (key, other) = (key(), key());
            match random.random_range(0..100) {
                0..40 => {
                    let length = if random.random_bool(0.1) { 1500 } else { random.random_range(0..4) };
                    harness.write(&key, Some(&step.to_le_bytes().repeat(length)));
                }
                40..52 => harness.write(&key, None),
                52 => {
                    let keys = Vec::from_iter(harness.rows.range(key..).take(40).map(|(key, _)| key.clone()));
                    keys.iter().for_each(|key| harness.write(key, None));
                }
                53..56 => {
                    let keys = harness.rows.range(key..).take(20).map(|(key, _)| key.clone()).chain([other]);
                    let begun = harness.tree.read_ahead(Batch::new(keys.map(Bytes::from).collect()));
                    // The one before it reads only now, and stays for the next steps.
                    ahead = [Some(begun), ahead[0].take()];
                    ahead[1].iter_mut().for_each(|earlier| _ = earlier.run(1 << random.random_range(8..16)).unwrap());
                }
                56..65 => assert_eq!(harness.get(&key).unwrap().as_ref(), harness.rows.get(&key), "{seed} {step}"),
                65..70 if read.is_none() && harness.tree.peek(&key, |_| ()).is_none() => {
                    read = Some((harness.tree.reader(), harness.rows.get(&key).cloned(), key));
                }
                65..70 => {
                    let Some((mut reader, value, key)) = read.take() else { continue };
                    assert_eq!(reader.get_and_cache(&key).unwrap().map(Vec::from), value, "{seed} {step}");
                }
                70..88 => {
                    let other = match (&key[..], random.random_range(0..4)) {
                        ([first, second, ..], 0) => vec![*first, second + 1],
                        ([first, second, ..], 1) => [&[*first, *second], &other[..]].concat(),
                        _ => other,
                    };
                    let range = range(&key, &other, random.random_bool(0.3));
                    let limit = Limit { rows: random.random_range(0..30), bytes: 1 << random.random_range(2..20) };
                    let begun = (expected(&harness.rows, &range, limit), harness.tree.scan(range, limit));
                    let Some((rows, earlier)) = scan.replace(begun) else { continue };
                    let (found, gap) = earlier.reporting_any_gap().run().unwrap();
                    assert_eq!(found, rows, "{seed} {step}");
                    gap.into_iter().for_each(|gap| harness.tree.remember(gap));
                }
                88..95 => match flush.take() {
                    None => flush = Some((harness.tree.freeze(), harness.rows.clone())),
                    // As if it had failed.
                    Some(_) if random.random_bool(0.2) => {}
                    Some((flush, rows)) => durable = harness.finish(flush).map(|()| rows).unwrap(),
                },
                95..99 => match merge.take() {
                    None => merge = harness.tree.merge(),
                    Some(merge) => merge.run(&mut || ()).unwrap(),
                },
                _ if random.random_bool(0.2) => {
                    (flush, merge, scan, read, ahead) = (None, None, None, None, [None, None]);
                    let disk = harness.disk.clone();
                    drop(harness);
                    disk.crash();
                    harness = Harness::on(disk, 8 << 10);
                    assert_eq!(harness.rows, durable, "{seed} {step}");
                }
                _ => {}
            }
        }
        assert_eq!(harness.all().unwrap(), harness.rows, "{seed}");
    }
}

#[test]
fn a_failure_at_any_step_leaves_a_whole_flush_and_no_stray_file() {
    for failing in 0.. {
        let mut harness = Harness::new();
        harness.disk.fail_after(failing);
        let (mut durable, mut is_done) = (Rows::new(), true);
        for round in 0..6 {
            (0..20).for_each(|at| harness.write(&numbered(at * 3 + round), (at != round).then_some(&[round as u8; 9])));
            is_done = harness.flush().inspect(|()| durable = harness.rows.clone()).is_ok() && harness.settle().is_ok();
            if !is_done {
                break;
            }
        }
        assert_eq!(harness.all().unwrap(), harness.rows, "it reads on after an error");
        let (disk, attempted) = (harness.disk.clone(), harness.rows.clone());
        let merged = harness.store.stats.merged_bytes.load(Relaxed);
        drop(harness);
        disk.crash();
        let reopened = Harness::on(disk, 0);
        assert!(reopened.rows == durable || reopened.rows == attempted, "step {failing}");
        let files = reopened.files();
        assert_eq!(files.iter().filter(|name| name.ends_with(".run")).count(), reopened.tree.runs().0, "{files:?}");
        if is_done {
            assert!(merged > 0 && reopened.disk.changes() > 50);
            return;
        }
    }
}

#[test]
fn any_damaged_byte_is_an_error_and_is_found_again_when_the_tree_is_reopened() {
    let mut harness = Harness::on(TestDisk::default(), 0);
    (0..5).for_each(|at| harness.write(&numbered(at), Some(&[7; 10])));
    harness.flush().unwrap();
    for name in harness.files() {
        let path = Path::new(DIR).join(name);
        let (intact, file) =
            (harness.disk.read(&path).unwrap(), harness.disk.open(&path, OpenMode::ReadWrite).unwrap());
        for at in 0..intact.len() {
            file.write_all_at(&[intact[at] ^ 0x10], at as u64).unwrap();
            let read = Tree::open(&harness.store, KEY).and_then(|opened| opened.unwrap().0.reader().get(&numbered(2)));
            assert_eq!(read.unwrap_err().code, Code::CorruptRow, "byte {at} of {path:?}");
            assert!(Tree::open(&harness.store, KEY).is_err());
            file.write_all_at(&intact[at..=at], at as u64).unwrap();
            assert!(Tree::open(&harness.store, KEY).is_ok(), "the error has passed");
        }
    }
    let run = harness.files().into_iter().find(|name| name.ends_with(".run")).unwrap();
    harness.disk.remove(&Path::new(DIR).join(run)).unwrap();
    let store = Store::open(Arc::new(harness.disk.clone()), Path::new(DIR), 0, family).unwrap();
    assert_eq!(Tree::open(&store, KEY).err().map(|error| error.code), Some(Code::CorruptRow));
}

#[test]
fn runs_without_a_manifest_stay_until_they_are_given_up() {
    let mut harness = Harness::new();
    harness.write(b"key", Some(b"value"));
    harness.flush().unwrap();
    harness.disk.remove(Path::new("trees/3-7.manifest")).unwrap();
    let store = Store::open(Arc::new(harness.disk.clone()), Path::new(DIR), 0, family).unwrap();
    assert!(Tree::open(&store, KEY).unwrap().is_none());
    assert_eq!(harness.files(), ["3-7.3.run"]);
    let _begun = Loader::new(&store, KEY).unwrap();
    store.remove_abandoned(KEY).unwrap();
    assert_eq!(harness.files(), ["3-7.4.run"]);
}

#[test]
fn a_large_run_is_read_in_both_directions_and_ram_holds_little_of_it() {
    const ROWS: u32 = 20_000;
    let disk = TestDisk::default();
    let store = Store::open(Arc::new(disk.clone()), Path::new(DIR), 0, family).unwrap();
    let mut loader = Loader::new(&store, KEY).unwrap();
    for at in 0..ROWS {
        loader.push(&numbered(4 * at), &numbered(at)).unwrap();
        if at % 16 == 0 {
            loader.insert(&numbered(4 * (ROWS - at) + 1), b"").unwrap();
        }
    }
    assert_eq!(loader.push(&numbered(8), b"").unwrap_err().code, Code::Internal);
    loader.finish().unwrap().freeze().write(Bytes::new()).unwrap();
    let harness = Harness::on(disk, 1 << 20);
    assert_eq!(harness.rows.len() as u32, ROWS + ROWS / 16);
    assert!(harness.tree.held().0 < ROWS as usize / 10 && harness.tree.runs().0 <= 12);
    let (descending, _) = harness.tree.scan(range(&[], &[255], true), Limit::rows(usize::MAX)).run().unwrap();
    assert!(descending.iter().map(|(key, _)| &key[..]).eq(harness.rows.keys().rev().map(|key| &key[..])));
    let mut reader = harness.tree.reader();
    (0..ROWS).for_each(|at| assert_eq!(reader.get(&numbered(4 * at)).unwrap().as_deref(), Some(&numbered(at)[..])));
    let before = harness.store.stats.blocks_read.load(Relaxed);
    (0..ROWS).for_each(|at| assert_eq!(harness.tree.reader().get(&numbered(4 * at + 2)).unwrap(), None));
    let blocks = harness.store.stats.blocks_read.load(Relaxed) - before;
    assert!(blocks < u64::from(ROWS) / 10, "the filters let {blocks} absent keys pass");
}

#[test]
fn a_scan_within_a_family_skips_the_runs_without_it() {
    let mut harness = Harness::on(TestDisk::default(), 0);
    for run in 1..=5 {
        // The last family spans several groups.
        let keys = (0..=255)
            .step_by(5)
            .flat_map(|second| (0..if second == 255 { 5000 } else { 3 }).map(move |at| (second, at)));
        keys.for_each(|(second, at)| harness.write(&[&[run, second][..], &numbered(at)].concat(), Some(b"value")));
        harness.write(&[9, run], Some(b""));
        harness.flush().unwrap();
    }
    let scan = |from: &[u8], to: &[u8]| {
        let before = harness.store.stats.blocks_read.load(Relaxed);
        let (rows, _) = harness.tree.scan(range(from, to, false), Limit::rows(3)).run().unwrap();
        (rows.len(), harness.store.stats.blocks_read.load(Relaxed) - before)
    };
    // A filter for each run, and an index and a data block for the one that has rows.
    assert_eq!([scan(&[3, 6], &[3, 7]), scan(&[3, 5], &[3, 6])], [(0, 5), (3, 7)]);
    assert_eq!(scan(&[&[3, 255][..], &numbered(4000)].concat(), &[4]), (3, 7));
    assert_eq!([scan(&[3, 6], &[3, 11]).0, scan(&[9, 2], &[9, 3]).0], [3, 1]);
}

#[test]
fn merges_bound_the_runs_and_the_rewriting_and_give_back_space() {
    let mut harness = Harness::new();
    for round in 0..256 {
        (0..20).for_each(|at| harness.write(&numbered(at * 256 + round), Some(&[1; 100])));
        harness.settle().unwrap();
        assert!(harness.tree.runs().0 <= 12);
    }
    let full = harness.bytes_on_disk();
    assert!(harness.store.stats.merged_bytes.load(Relaxed) < 5 * full as u64);
    (0..20 * 256).filter(|at| at % 10 != 0).for_each(|at| harness.write(&numbered(at), None));
    harness.settle().unwrap();
    assert!(harness.bytes_on_disk() < full / 8);
    harness.store.remove(KEY).unwrap();
    assert_eq!((harness.files(), harness.store.replicas().unwrap()), (Vec::new(), Vec::new()));
    assert_eq!(merge::choose(&Vec::from_iter((0..13).map(|level| 3u64.pow(level))), u64::MAX), Some(0..4));
}

#[test]
fn a_queue_is_scanned_without_passing_its_old_tombstones() {
    let mut harness = Harness::on(TestDisk::default(), 0);
    (0..20_000).for_each(|at| harness.write(&numbered(at), Some(&[0; 100])));
    harness.flush().unwrap();
    for _ in 0..200 {
        let (rows, gap) = harness.tree.scan(range(&[], &[255], false), Limit::rows(100)).run().unwrap();
        gap.into_iter().for_each(|gap| harness.tree.remember(gap));
        assert_eq!(rows.len(), 100);
        rows.iter().for_each(|(key, _)| harness.write(key, None));
    }
    assert!(harness.store.stats.blocks_read.load(Relaxed) < 3000);
}

#[test]
fn a_closed_tree_commits_nothing_and_a_replaced_one_keeps_its_files_for_its_readers() {
    let mut harness = Harness::on(TestDisk::default(), 0);
    for value in [b"one", b"two"] {
        harness.write(b"key", Some(value));
        harness.flush().unwrap();
    }
    let (merge, mut reader) = (harness.tree.merge().unwrap(), harness.tree.reader());
    harness.tree.close();
    let mut fresh = Loader::new(&harness.store, KEY).unwrap().finish().unwrap();
    fresh.freeze().write(Bytes::new()).unwrap();
    assert_eq!(merge.run(&mut || ()).unwrap_err().code, Code::ShuttingDown);
    std::mem::replace(&mut harness.tree, fresh).discard();
    assert_eq!(reader.get(b"key").unwrap().as_deref(), Some(&b"two"[..]));
    drop(reader);
    assert_eq!(harness.files(), ["3-7.manifest"]);
}

#[test]
fn the_files_have_golden_bytes() {
    let mut harness = Harness::new();
    harness.write(b"gone", Some(b""));
    harness.flush().unwrap();
    harness.write(b"gone", None);
    harness.write(b"key", Some(b"value"));
    harness.flush().unwrap();
    let hex = |name: &str| -> String {
        harness.disk.read(&Path::new(DIR).join(name)).unwrap().iter().map(|byte| format!("{byte:02x}")).collect()
    };
    assert_eq!(harness.files(), ["3-7.3.run", "3-7.4.run", "3-7.manifest"]);
    assert_eq!([hex("3-7.4.run"), hex("3-7.manifest")], [GOLDEN_RUN, GOLDEN_MANIFEST]);
    assert!(filter::may_contain(&filter::build(&[filter::hash(b"key")]), filter::hash(b"key")));

    let runs = vec![RunInfo { number: 1, entry_bytes: 2, top: Handle { offset: 3, length: 4 } }];
    let mut newer = Manifest { live_bytes: 5, runs, meta: Bytes::new() }.encode();
    newer[6] = 2;
    newer.truncate(newer.len() - 4);
    newer.extend(crc32fast::hash(&newer).to_le_bytes());
    assert_eq!(Manifest::decode(&newer).unwrap_err().code, Code::UnknownFormat);
}

const GOLDEN_RUN: &str = "676f6e656b657976616c75650400000004000080070000000c00000002000000014619e86b65790000000000\
    00000024000000030000000f0000000100000040ef9021000400000000000000000000020000000000180400000000800800000002002000\
    800c04200000000000088001100000000400000000800000c00000000000c0000000004000000001000000379b37fb6b6579240000000000\
    00001f000000430000000000000050000000030000001b000000010000007acf385a";
const GOLDEN_MANIFEST: &str = "4b5354524545010010000000000000000200000004000000000000001c000000000000009300000000000000\
    2b00000003000000000000000c0000000000000084000000000000002c0000006d657461482b340c";
