//! A watched directory.

use crate::support::*;
use keystead_files::Files;
use keystead_stream::{Next, Result, SECOND, Source, SplitReader, Timestamp};

struct Watcher {
    files: Files<String>,
    reader: Box<dyn SplitReader<String>>,
    now: Timestamp,
}

impl Watcher {
    /// Its clock is in the year 2286, so every file is old enough to be read.
    fn new(folder: &Folder) -> Watcher {
        let files = Files::lines(folder.path()).watch(SECOND);
        Watcher { reader: files.open(0, None).unwrap(), files, now: Timestamp(10_000_000_000_000) }
    }

    fn scan(&mut self) -> Result<Vec<String>> {
        self.now = self.now + SECOND;
        drain(&mut *self.reader, self.now)?.into_iter().collect()
    }

    fn reopen(&mut self) {
        self.reader = self.files.open(0, Some(&self.reader.checkpoint().unwrap())).unwrap();
    }
}

#[test]
fn new_files_are_committed_and_then_read_once() {
    let folder = Folder::new();
    let mut watcher = Watcher::new(&folder);
    assert_eq!(watcher.scan(), Ok(vec![]));
    for name in ["m", ".m", "_SUCCESS", "~$m", "m.tmp", "m.PART", "m~", "_sub/m", "sub/.m"] {
        folder.write(name, name);
    }
    assert!(matches!(watcher.reader.next(watcher.now), Ok(Next::Pending)), "the interval has not passed");
    assert!(matches!(watcher.reader.next(watcher.now + SECOND), Ok(Next::Commit)));
    // It sorts first, but the replay must follow the committed list.
    folder.write("a", "a");
    watcher.reopen();
    assert_eq!(watcher.scan().unwrap(), ["m", "a"]);
    watcher.reopen();
    assert_eq!((watcher.scan(), watcher.reader.progress()), (Ok(vec![]), None));
}

#[test]
fn a_recent_file_waits_until_it_stops_growing() {
    let folder = Folder::new();
    let mut watcher = Watcher { now: Timestamp(0), ..Watcher::new(&folder) };
    for content in ["1\n", "1\n2\n"] {
        folder.write("a", content);
        assert_eq!(watcher.scan(), Ok(vec![]));
    }
    assert_eq!(watcher.scan().unwrap(), ["1", "2"]);
}

#[test]
fn a_file_that_changes_after_it_was_read_is_an_error() {
    let folder = Folder::new();
    let path = folder.write("a", "1\n");
    let mut watcher = Watcher::new(&folder);
    assert_eq!(watcher.scan().unwrap(), ["1"]);
    std::fs::File::open(&path).unwrap().set_modified(std::time::UNIX_EPOCH).unwrap();
    assert_eq!(watcher.scan(), Ok(vec![]), "only its time has changed");
    watcher.reopen();
    folder.write("a", "2\n");
    assert_says(&watcher.scan().unwrap_err(), &["changed after it was read"]);
}

#[test]
fn the_name_of_a_removed_file_may_be_used_for_other_content() {
    let folder = Folder::new();
    let mut watcher = Watcher::new(&folder);
    for (content, expected) in [("1", vec!["1"]), ("1", vec![]), ("2", vec!["2"])] {
        let path = folder.write("a", content);
        assert_eq!(watcher.scan().unwrap(), expected);
        std::fs::remove_file(path).unwrap();
        assert_eq!(watcher.scan(), Ok(vec![]));
        watcher.reopen();
    }
}

#[test]
fn the_checkpoint_is_limited_and_removed_files_make_room() {
    let folder = Folder::new();
    // Names in a checkpoint start with the directory's, and have 250 bytes in all here.
    let width = 249 - folder.path().file_name().unwrap().len();
    let name = |number: usize| format!("{number:0width$}");
    let paths: Vec<_> = (0..2621).map(|number| folder.write(&name(number), "x")).collect();
    let mut watcher = Watcher::new(&folder);
    assert_eq!(watcher.scan().unwrap().len(), 2621);
    let checkpoint = watcher.reader.checkpoint().unwrap();
    // Each of at most 10,000 files adds the same to its name.
    let per_file = checkpoint.len().div_ceil(2621) - 250;
    assert!((per_file + 8) * 10_000 + (640 << 10) < 1 << 20, "{per_file}");
    folder.write(&name(2621), "new");
    assert_eq!(watcher.scan().unwrap(), ["new"]);
    assert!(watcher.reader.checkpoint().unwrap().len() < checkpoint.len(), "the read files were not folded");
    std::fs::remove_file(&paths[0]).unwrap();
    watcher.reader = watcher.files.open(0, Some(&checkpoint)).unwrap();
    assert_eq!(watcher.scan().unwrap(), ["new"]);
    let unfolded = watcher.reader.checkpoint().unwrap();
    assert!(unfolded.len() > checkpoint.len() - 250, "the read files were folded although there was room");
}

#[test]
fn held_watermarks_survive_a_restart_and_count_when_the_listed_files_are_read() {
    let folder = Folder::new();
    ["900", "100"].iter().zip(["a", "b"]).for_each(|(time, name)| drop(folder.write(name, time)));
    let files = Files::lines(folder.path()).watch(SECOND);
    for setup in keystead_stream::testing::Setup::both() {
        let time = |line: &String| Timestamp(line.parse().unwrap());
        let mut harness = setup
            .pipeline(|p| {
                let lines = p.source("in", files.clone()).event_time(time, keystead_stream::Disorder::none());
                lines.key_by(|_| 0_u64).aggregate("all", keystead_stream::count());
            })
            .unwrap();
        harness.advance_time(std::time::Duration::from_secs(1 << 34)).unwrap();
        harness.read("in", 2).unwrap();
        assert_eq!(harness.watermark("in"), Ok(Timestamp(100)));
        harness.read("in", 1).unwrap();
        assert_eq!(harness.watermark("in"), Ok(Timestamp(900)));
    }
}
