//! The file sink.

use crate::support::*;
use keystead_files::{Files, ToFiles};
use keystead_stream::{BatchId, DAY, ErrorKind, HOUR, Sink, Timestamp};
use serde::Serialize;
use std::path::Path;

fn batch(number: u64) -> BatchId {
    BatchId { pipeline: "shop".to_owned(), launch: 7, sink: "out".to_owned(), partition: 3, number }
}

fn timed<T>(events: impl IntoIterator<Item = T>) -> Vec<(Timestamp, T)> {
    events.into_iter().map(|event| (Timestamp(AT), event)).collect()
}

/// Relative name and content of every file, hidden ones included.
fn tree(root: &Path) -> Vec<(String, String)> {
    let files = glob::glob(root.join("**/*").to_str().unwrap()).unwrap().flatten().filter(|path| path.is_file());
    let name = |path: &Path| path.strip_prefix(root).unwrap().display().to_string();
    files.map(|path| (name(&path), std::fs::read_to_string(&path).unwrap())).collect()
}

fn as_csv<T: Serialize>(events: impl IntoIterator<Item = T>) -> String {
    let folder = Folder::new();
    ToFiles::csv(folder.path()).publish(&batch(0), timed(events)).unwrap();
    tree(folder.path()).remove(0).1
}

#[test]
fn concurrent_and_repeated_publishing_gives_one_file_per_batch() {
    let folder = Folder::new();
    let out = folder.path().join("new/out");
    let start = std::sync::Barrier::new(4);
    let publish = |number| {
        start.wait();
        ToFiles::json(&out).by_hour().publish(&batch(number), timed([number]))
    };
    std::thread::scope(|scope| {
        let peers: Vec<_> = (0..4).map(|_| scope.spawn(|| (0..12).chain([3]).map(publish).collect())).collect();
        peers.into_iter().for_each(|peer| assert_eq!(Result::<Vec<_>, _>::unwrap(peer.join()), vec![Ok(()); 13]));
    });
    assert!(tree(&out).into_iter().map(|(_, content)| content).eq((0..12).map(|number| format!("{number}\n"))));
}

#[test]
fn names_are_stable_and_keep_batches_apart() {
    let folder = Folder::new();
    let sink = ToFiles::json(folder.path());
    sink.publish(&batch(5), timed([1])).unwrap();
    let digest = xxhash_rust::xxh3::xxh3_64(b"7:4:shopout");
    assert_eq!(tree(folder.path())[0].0, format!("shop-out-{digest:016x}-00003-0000000005.jsonl"));
    let named = |name: &str| BatchId { sink: name.to_owned(), pipeline: format!("../{}", "x".repeat(300)), ..batch(5) };
    for id in [BatchId { launch: 8, ..batch(5) }, BatchId { partition: 4, ..batch(5) }, named("a/b"), named("a_b")] {
        sink.publish(&id, timed([1])).unwrap();
    }
    assert_eq!(events(&Files::<u8>::json(folder.path())), Ok(vec![1; 5]));
}

#[test]
fn leftovers_of_crashed_writers_are_removed_and_nothing_else() {
    let folder = Folder::new();
    ToFiles::json(folder.path()).publish(&batch(0), timed([0])).unwrap();
    let first = tree(folder.path()).remove(0).0;
    let temporary =
        |number: &str| format!(".{}.abc.keystead.tmp", first.replace("0.jsonl", &format!("{number}.jsonl")));
    let aged = |name: &str| {
        let path = folder.write(name, "");
        std::fs::File::open(&path).unwrap().set_modified(std::time::UNIX_EPOCH).unwrap();
        path
    };
    let removed = [folder.write(&temporary("1"), "half"), aged(".cancelled.keystead.tmp")];
    let kept = [folder.write(&temporary("2"), ""), folder.write(".other.keystead.tmp", ""), aged(".notes.tmp")];
    ToFiles::json(folder.path()).publish(&batch(1), timed([1])).unwrap();
    assert!(removed.iter().all(|path| !path.exists()) && kept.iter().all(|path| path.exists()));
    assert_eq!(events(&Files::<u8>::json(folder.path())), Ok(vec![0, 1]));
}

#[test]
fn events_are_partitioned_by_time_and_a_partial_batch_is_completed() {
    let folder = Folder::new();
    let at = Timestamp(AT);
    let events = || vec![(at + DAY, 1), (at, 2), (at + HOUR, 3), (at, 4), (Timestamp::MAX, 5)];
    let layout = |sink: ToFiles, root: &Path| {
        assert!(Sink::<u8>::needs_event_time(&sink));
        sink.publish(&batch(0), events()).unwrap();
        std::fs::remove_dir_all(root.join("date=2024-02-01")).unwrap();
        sink.publish(&batch(0), events()).unwrap();
        let place = |(name, content): (String, String)| format!("{} {content}", name.rsplit_once('/').unwrap().0);
        tree(root).into_iter().map(place).collect::<String>()
    };
    let (days, hours) = (folder.path().join("days"), folder.path().join("hours"));
    assert_eq!(
        layout(ToFiles::json(&days).by_day(), &days),
        "date=2024-01-31 2\n3\n4\ndate=2024-02-01 1\ndate=none 5\n"
    );
    assert_eq!(
        layout(ToFiles::json(&hours).by_hour(), &hours),
        "date=2024-01-31/hour=08 2\n4\ndate=2024-01-31/hour=09 3\ndate=2024-02-01/hour=08 1\ndate=none/hour=none 5\n"
    );
}

#[test]
fn formulas_stay_text_and_numbers_stay_numbers() {
    let texts = ["=1+1", "+49 30", "-2+3", "@x", "\t=1", " =1", "a;=1", "=\"a\",1", "plain", ""];
    let expected = "value\n'=1+1\n+49 30\n'-2+3\n@x\n\"'\t=1\"\n\"' =1\"\n\"a;=1\"\n\"'=\"\"a\"\",1\"\nplain\n\"\"\n";
    assert_eq!(as_csv(texts), expected);
    let price: keystead_connectors::Decimal = "-4.95".parse().unwrap();
    assert_eq!(as_csv([(-1, -1.5e-9, price, i128::MIN)]), format!("1,2,3,4\n-1,-1.5e-9,-4.95,{}\n", i128::MIN));
    assert_eq!(as_csv([std::collections::BTreeMap::from([("=a", true)])]), "'=a\ntrue\n");
}

#[test]
fn nested_fields_become_columns_in_their_order() {
    #[derive(Serialize)]
    struct Outer {
        z: u8,
        value: Option<Inner>,
        list: Vec<u8>,
    }
    #[derive(Serialize)]
    struct Inner {
        sum: i8,
    }
    let rows =
        [Outer { z: 1, value: Some(Inner { sum: -2 }), list: vec![1, 2] }, Outer { z: 2, value: None, list: vec![] }];
    assert_eq!(as_csv(rows), "z,value.sum,list\n1,-2,\"[1,2]\"\n2,,[]\n");
}

#[test]
fn the_source_reads_what_the_sink_writes() {
    let sales = vec![sale(Some(1), " a,\"b\"\r\nc ", "-1.234"), sale(None, "", "1000")];
    let folder = Folder::new();
    ToFiles::csv(folder.path()).publish(&batch(0), timed(sales.clone())).unwrap();
    ToFiles::json(folder.path()).publish(&batch(1), timed(sales.clone())).unwrap();
    assert_eq!(events(&Files::new(folder.path(), Default::default())), Ok([sales.clone(), sales].concat()));
}

#[test]
fn a_file_in_place_of_the_directory_stops_the_pipeline() {
    let folder = Folder::new();
    let error = ToFiles::json(folder.write("out", "")).publish(&batch(0), timed([1])).unwrap_err();
    assert_says(&error, &["cannot be written", "out"]);
    assert_eq!(error.kind(), ErrorKind::Fatal);
}

#[test]
fn text_that_is_guarded_against_spreadsheets_is_read_back_as_it_was() {
    let folder = Folder::new();
    let sales = ["+47 22", "=A1", "'=A1", "'tis", "-5"].map(|item| sale(None, item, "-1.5"));
    let id = BatchId { pipeline: "p".to_owned(), launch: 1, sink: "out".to_owned(), partition: 0, number: 0 };
    ToFiles::csv(folder.path()).publish(&id, sales.iter().map(|sale| (sale.at, sale.clone())).collect()).unwrap();
    assert_eq!(events(&keystead_files::Files::<Sale>::csv(folder.path())).unwrap(), sales);
    assert_eq!(events(&keystead_files::Files::<Sale>::csv(folder.path()).keep_apostrophes()).unwrap()[1].item, "'=A1");
}

#[test]
fn events_that_do_not_fit_a_file_are_named() {
    let folder = Folder::new();
    let wide = |keys: std::ops::Range<u32>| std::collections::BTreeMap::from_iter(keys.map(|key| (key, 0)));
    let (sink, mut events) =
        (ToFiles::csv(folder.path()), timed([wide(0..1_000), wide(1_000..1_100), wide(2_000..2_010)]));
    assert!(sink.publish(&batch(0), events.clone()).is_err());
    assert!(matches!(sink.find_refused(&batch(0), events.clone()).unwrap()[..], [(1, _)]));
    events.remove(1);
    sink.publish(&batch(0), events).unwrap();
}
