//! More files than a checkpoint can name.

use crate::support::*;
use keystead_files::Files;
use keystead_stream::{Result, SECOND, Source, SplitReader, Timestamp};
use std::time::{Duration, UNIX_EPOCH};

/// Long names reach the limit of a checkpoint with 2,700 files.
const FILES: u64 = 6_000;

fn name(number: u64) -> String {
    format!("{number:06}{}", "x".repeat(240))
}

fn write(folder: &Folder, number: u64, modified: u64) {
    let file = std::fs::File::options().write(true).open(folder.write(&name(number), number.to_string()));
    file.unwrap().set_modified(UNIX_EPOCH + Duration::from_secs(modified)).unwrap();
}

/// A folder with the files of even numbers.
fn crowded() -> Folder {
    let folder = Folder::new();
    (0..FILES).for_each(|number| write(&folder, 2 * number, 1_000));
    folder
}

fn numbers(reader: &mut dyn SplitReader<String>, now: i64) -> Result<Vec<u64>> {
    drain(reader, Timestamp(10_000_000 + now * 1_000))?.into_iter().map(|line| Ok(line?.parse()?)).collect()
}

#[test]
fn a_bounded_source_reads_them_all_in_order_from_small_checkpoints() {
    let folder = crowded();
    let files = Files::lines(folder.path());
    let (mut reader, mut read) = (files.open(0, None).unwrap(), Vec::new());
    for calls in 0.. {
        if calls % 900 == 0 {
            let checkpoint = reader.checkpoint().unwrap();
            assert!(checkpoint.len() < 1 << 20);
            reader = files.open(0, Some(&checkpoint)).unwrap();
        }
        match reader.next(Timestamp(0)).unwrap() {
            keystead_stream::Next::Event(line) => read.push(line.parse::<u64>().unwrap()),
            keystead_stream::Next::End => break,
            _ => {}
        }
    }
    assert!(read.into_iter().eq((0..FILES).map(|number| 2 * number)));
    assert!(reader.progress().is_some_and(|progress| progress.done == progress.total));
}

#[test]
fn a_watching_source_tells_new_files_from_those_that_it_no_longer_names() {
    let folder = crowded();
    let files = Files::lines(folder.path()).watch(SECOND);
    let mut reader = files.open(0, None).unwrap();
    assert!(numbers(&mut *reader, 0).unwrap().into_iter().eq((0..FILES).map(|number| 2 * number)));
    let remove = |number| std::fs::remove_file(folder.path().join(name(number))).unwrap();
    let reopen = |reader: &dyn SplitReader<String>| files.open(0, Some(&reader.checkpoint().unwrap())).unwrap();

    // While it runs: old and new times, and deletions, among the same names.
    [(1, 5), (3, 5), (5, 2_000)].into_iter().for_each(|(number, modified)| write(&folder, number, modified));
    [2, 4].into_iter().for_each(remove);
    assert_eq!(numbers(&mut *reader, 1), Ok(vec![1, 3, 5]));

    // While it is down: each of them among other names.
    [(7, 2_000), (1_001, 5)].into_iter().for_each(|(number, modified)| write(&folder, number, modified));
    [2_002, 2_004].into_iter().for_each(remove);
    reader = reopen(&*reader);
    assert_eq!(numbers(&mut *reader, 2), Ok(vec![7, 1_001]));
    reader = reopen(&*reader);
    assert_eq!(numbers(&mut *reader, 3), Ok(vec![]));

    write(&folder, 3_002, 3_000);
    let mut restarted = reopen(&*reader);
    assert_says(&numbers(&mut *reader, 4).unwrap_err(), &["has changed after it was read", "003002"]);
    assert_says(&numbers(&mut *restarted, 4).unwrap_err(), &["have changed", "003002"]);
    remove(3_002);
    [3_003, 3_005].into_iter().for_each(|number| write(&folder, number, 5));
    assert_says(&numbers(&mut *reopen(&*reader), 5).unwrap_err(), &["older", "modification time"]);
}

#[test]
fn old_files_that_arrive_among_the_read_ones_are_read_once() {
    let folder = crowded();
    let files = Files::lines(folder.path()).watch(SECOND);
    let mut reader = files.open(0, None).unwrap();
    numbers(&mut *reader, 0).unwrap();
    let backfill = Vec::from_iter((0..1_400).map(|number| 2 * number + 1));
    backfill.iter().for_each(|number| write(&folder, *number, 5));
    assert_eq!(numbers(&mut *reader, 1), Ok(backfill));
    reader = files.open(0, Some(&reader.checkpoint().unwrap())).unwrap();
    assert_eq!(numbers(&mut *reader, 2), Ok(vec![]));
}
