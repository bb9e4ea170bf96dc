//! Checkpoints: exact replay, changed files, corrected rows, order and progress.

use crate::support::*;
use keystead_files::Files;
use keystead_stream::{ErrorKind, Next, Progress, Result, Source, SplitReader, Timestamp};
use serde::Deserialize;
use serde::de::DeserializeOwned;
use std::fmt::Debug;

const NOW: Timestamp = Timestamp(0);

/// For each item, everything that the runtime sees of it and the checkpoint after it.
fn trace<T: Debug>(reader: &mut dyn SplitReader<T>) -> Vec<(String, Vec<u8>)> {
    let mut trace = Vec::new();
    loop {
        let next = reader.next(NOW).unwrap();
        let seen = format!("{next:?} {} {}", reader.location(), reader.holds_watermark());
        trace.push((seen, reader.checkpoint().unwrap()));
        if matches!(next, Next::End) {
            return trace;
        }
    }
}

/// Reopens at every `step`th checkpoint, and returns the number of items.
fn assert_replays<T: Debug + DeserializeOwned + 'static>(files: &Files<T>, step: usize, case: &str) -> usize {
    let whole = trace(&mut *files.open(0, None).unwrap());
    for (at, (_, checkpoint)) in whole.iter().enumerate().step_by(step) {
        let mut reader = files.open(0, Some(checkpoint)).unwrap();
        assert_eq!(&reader.checkpoint().unwrap(), checkpoint, "{case}, at {at}");
        assert_eq!(trace(&mut *reader), whole[(at + 1).min(whole.len() - 1)..], "{case}, after {at}");
    }
    whole.len() - 2
}

fn checkpoint_after<T: DeserializeOwned + 'static>(files: &Files<T>, items: usize) -> Vec<u8> {
    let mut reader = files.open(0, None).unwrap();
    (0..=items).for_each(|_| drop(reader.next(NOW).unwrap()));
    reader.checkpoint().unwrap()
}

fn resume<T: DeserializeOwned + 'static>(files: &Files<T>, checkpoint: &[u8]) -> Result<Vec<T>> {
    drain(&mut *files.open(0, Some(checkpoint))?, NOW)?.into_iter().collect()
}

#[derive(Debug, PartialEq, Deserialize)]
struct Row {
    row: u64,
    name: String,
    n: f64,
}

#[test]
fn every_checkpoint_replays_in_every_format_and_encoding() {
    let csv = "sep=;\nTitle\nname;n\né;1,234\n\n\"a\n\"\"b\";2,5\n;\nbad;x\nopen;\"3\nlast;4";
    let json = "{\"name\":\"é\",\"n\":1}\n\n{bad\n \n{\"name\":\"z\",\"n\":2}\n";
    for (format, text, items) in [("csv", csv, 5), ("json", json, 3), ("lines", "é\n\n\nb\n", 4)] {
        for (encoding, bytes) in encodings(text) {
            let folder = Folder::new();
            for (name, bytes) in [("a", &bytes[..]), ("b", &[]), ("c", &bytes)] {
                folder.write(name, bytes);
            }
            let count = match format {
                "csv" => assert_replays(&Files::<Row>::csv(folder.path()).row_number("row"), 1, &encoding),
                "json" => assert_replays(&Files::<Row>::json(folder.path()).row_number("row"), 1, &encoding),
                _ => assert_replays(&Files::lines(folder.path()), 1, &encoding),
            };
            assert_eq!(count, 2 * items, "{format} {encoding}");
        }
    }
}

#[test]
fn rows_that_straddle_buffers_are_whole_and_replay() {
    let names: Vec<String> = (0..300).map(|n| format!("é\r\n\"{}", "x".repeat(n * 7919 % 10_007))).collect();
    let rows: String = names.iter().map(|name| format!("\"{}\",1\r\n", name.replace('"', "\"\""))).collect();
    let text = format!("name,n\r\n{rows}");
    for bytes in [gzip(text.as_bytes()), format!("\u{feff}{text}").encode_utf16().flat_map(u16::to_le_bytes).collect()]
    {
        let folder = Folder::new();
        let files = Files::<Row>::csv(folder.write("in.csv", bytes)).row_number("row");
        assert!(events(&files).unwrap().iter().map(|row| &row.name).eq(&names));
        assert_eq!(assert_replays(&files, 97, "long rows"), 300);
    }
}

#[test]
fn seeded_noise_never_panics_and_replays() {
    let pieces: [&[u8]; 14] =
        [b",", b";", b"\"", b"\n", b"\r", b" ", b"1", b".", b"a", b"\xE9", b"\xEF\xBB\xBF", b"-", b"\n1,", b"e"];
    let folder = Folder::new();
    let mut items = 0;
    for seed in 0..200_u64 {
        let piece = |at: u64| pieces[xxhash_rust::xxh3::xxh3_64_with_seed(&at.to_le_bytes(), seed) as usize % 14];
        let bytes = [&b"name, n\n"[..]].into_iter().chain((0..40).map(piece)).collect::<Vec<_>>().concat();
        let files = Files::<Row>::csv(folder.write("in.csv", bytes)).row_number("row");
        items += assert_replays(&files, 1, &format!("seed {seed}"));
    }
    assert!(items > 500, "{items}");
}

#[test]
fn a_corrected_row_after_the_checkpoint_is_read() {
    let folder = Folder::new();
    let files = Files::<(u8,)>::csv(folder.write("in.csv", "n\n1\n2\nthree\n4\n"));
    let checkpoint = checkpoint_after(&files, 1);
    assert_says(&resume(&files, &checkpoint).unwrap_err(), &["line 4"]);
    folder.write("in.csv", "n\n1\n2\n3\n4\n");
    assert_eq!(resume(&files, &checkpoint), Ok(vec![(2,), (3,), (4,)]));
}

#[test]
fn a_change_to_what_was_read_is_an_error() {
    let folder = Folder::new();
    let files = Files::lines(folder.write("in.txt", "1\n2\n3\n"));
    let checkpoint = checkpoint_after(&files, 2);
    for changed in ["1\n9\n3\n", "2\n3\n", "1\n", "", "0\n1\n2\n3\n"] {
        folder.write("in.txt", changed);
        let error = resume(&files, &checkpoint).unwrap_err();
        assert_says(&error, &["has changed", "in.txt"]);
        assert_eq!(error.kind(), ErrorKind::Fatal);
    }
}

#[test]
fn a_file_that_was_cut_off_is_an_error_but_a_long_row_may_be_removed() {
    let folder = Folder::new();
    let rows = "good\n".repeat(500);
    let (whole, corrected) = (format!("{rows}{}\n{rows}", "bad".repeat(2000)), rows.repeat(2));
    let files = Files::lines(folder.write("in", &whole));
    let checkpoint = checkpoint_after(&files, 2);
    folder.write("in", &whole[..5000]);
    assert_says(&resume(&files, &checkpoint).unwrap_err(), &["lost its end"]);
    folder.write("in", corrected);
    assert_eq!(resume(&files, &checkpoint).unwrap().len(), 998);
}

#[test]
fn a_last_line_that_grew_is_an_error() {
    let folder = Folder::new();
    let files = Files::lines(folder.write("in.txt", "1\n2"));
    let checkpoint = checkpoint_after(&files, 2);
    folder.write("in.txt", "1\n2\n3\n");
    assert_eq!(resume(&files, &checkpoint).unwrap(), ["3"]);
    folder.write("in.txt", "1\n25\n");
    assert_says(&resume(&files, &checkpoint).unwrap_err(), &["has changed"]);
}

#[test]
fn a_file_that_is_rewritten_while_it_is_read_is_an_error() {
    let folder = Folder::new();
    let mut reader = Files::lines(folder.write("in.txt", "1\n2\n")).open(0, None).unwrap();
    (0..2).for_each(|_| drop(reader.next(NOW)));
    folder.write("in.txt", "1\n");
    assert_says(&drain(&mut *reader, NOW).unwrap_err(), &["changed while it was being read"]);
}

#[test]
fn the_committed_list_holds_when_files_come_and_go() {
    let folder = Folder::new();
    let (first, second) = (folder.write("a", "1\n2\n"), folder.write("c", "3\n"));
    let files = Files::lines(folder.path());
    let (start, within) = (checkpoint_after(&files, 0), checkpoint_after(&files, 1));
    folder.write("b", "late\n");
    assert_eq!(resume(&files, &start).unwrap(), ["1", "2", "3"]);
    for path in [second, first] {
        std::fs::remove_file(&path).unwrap();
        assert_says(&resume(&files, &within).unwrap_err(), &["vanished", path.to_str().unwrap()]);
    }
}

#[test]
fn files_are_read_in_name_order_holding_the_watermark_until_the_last() {
    let folder = Folder::new();
    for name in ["b/1.txt", "a/2.txt", "a/1.txt", "a/.3.txt", "_work/1.txt", "a/1.log"] {
        folder.write(&format!("in [1]/{name}"), format!("{name}\n"));
    }
    let mut reader = Files::lines(folder.path().join("in [1]/**/*.txt")).open(0, None).unwrap();
    assert!(matches!(reader.next(NOW), Ok(Next::Commit)));
    for (name, holds, done) in [("a/1.txt", true, 8), ("a/2.txt", true, 16), ("b/1.txt", false, 24)] {
        assert!(matches!(reader.next(NOW), Ok(Next::Event(line)) if line == name));
        assert_eq!((reader.holds_watermark(), reader.progress()), (holds, Some(Progress { done, total: 24 })));
    }
    assert!(matches!(reader.next(NOW), Ok(Next::End)));
}

#[test]
fn relative_paths_are_found() {
    for path in ["Cargo.toml", "./Cargo.toml", "Cargo.t*", "./Cargo.t*", "./src/../Cargo.t*", "../f*les/Cargo.toml"] {
        assert_eq!(events(&Files::lines(path)).unwrap()[0], "[package]", "{path}");
    }
}

#[test]
fn the_checkpoint_format_is_stable() {
    let folder = Folder::new();
    let files = Files::lines(folder.write("a", "1\n2\n"));
    let [read, ending] = [&b"1\n"[..], b"1\n2\n"].map(|bytes| xxhash_rust::xxh3::xxh3_64(bytes).to_be_bytes());
    let mark = [&b"\x93\x02\xCF"[..], &read, b"\x92\x04\xCF", &ending].concat();
    let golden = [&b"\x04\x92\x97\x91\x92\xA1a\x04\x80\x01\x00\xC0\xC0\x90"[..], &mark].concat();
    assert_eq!(checkpoint_after(&files, 1), golden);
    assert_eq!(resume(&files, &golden).unwrap(), ["2"]);
    let first_version = [&b"\x01\x92\x94\x91\x92\xA1a\x04\x80\x01\x00"[..], &mark].concat();
    assert_eq!(resume(&files, &first_version).unwrap(), ["2"]);
    assert_says(&resume(&files, &[&[5], &golden[1..]].concat()).unwrap_err(), &["version"]);
}
