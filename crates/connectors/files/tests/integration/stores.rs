//! The file source and sink on S3 and HDFS.

use keystead_connectors::store::Store;
use keystead_connectors::testing::{batch, next, take, unique};
use keystead_files::{Files, ToFiles};
use keystead_stream::{ErrorKind, Next, Sink, Source, Timestamp};
use keystead_testkit::require_server as server;
use std::time::Duration;

/// A store's URL with a path.
fn at(url: &str, path: &str) -> String {
    url.replacen('?', &format!("/{path}?"), 1)
}

fn files_go_out_and_come_back_once(root: &str) {
    let url = at(root, &unique("files"));
    let (store, sink) = (Store::open(&url).unwrap(), ToFiles::json(&url).by_day());
    sink.check().unwrap();
    let day = |day: i64, value: u32| (Timestamp(day * 86_400_000), value);
    sink.publish(&batch("p", 0), vec![day(0, 1), day(0, 2), day(1, 4)]).unwrap();
    let first = store.list().unwrap();
    ToFiles::json(&url).by_day().publish(&batch("p", 0), vec![day(0, 1), day(0, 2), day(1, 4)]).unwrap();
    assert_eq!((first.len(), &store.list().unwrap()), (2, &first));
    sink.publish(&batch("p", 1), vec![day(0, 3)]).unwrap();
    store.put("date=1970-01-01/_SUCCESS", "no".into()).unwrap();

    let source = Files::<u32>::json(at(&url, "date=*/*"));
    let shown = format!("{} {source:?} {} {sink:?}", source.describe(), Sink::<u32>::describe(&sink));
    assert!(!shown.contains("password"), "{shown}");
    let (mut checkpoint, mut events) = (None::<Vec<u8>>, Vec::new());
    for _ in 0..5 {
        let mut reader = source.open(0, checkpoint.as_deref()).unwrap();
        events.extend(take(&mut *reader, 1).unwrap());
        checkpoint = Some(reader.checkpoint().unwrap());
    }
    assert_eq!(events, [1, 2, 3, 4]);
    let folder = Files::<u32>::json(at(&url, "date=1970-01-01"));
    assert_eq!(take(&mut *folder.open(0, None).unwrap(), 9).unwrap(), [1, 2, 3]);
    let missing = Files::<u32>::json(at(&url, "none")).check().unwrap_err().to_string();
    assert!(missing.contains("no file matches") && !missing.contains("password"), "{missing}");

    // This object is fetched in two parts.
    let line = "x".repeat(99_999);
    store.put("large.txt", format!("{}last", format!("{line}\n").repeat(90)).into()).unwrap();
    let large = Files::lines(at(&url, "large.txt"));
    let mut reader = large.open(0, None).unwrap();
    assert!(take(&mut *reader, 90).unwrap() == vec![line; 90]);
    let checkpoint = reader.checkpoint().unwrap();
    assert_eq!(take(&mut *reader, 9).unwrap(), ["last"]);
    store.put("large.txt", "other".into()).unwrap();
    let changed = large.open(0, Some(&checkpoint)).err().unwrap();
    assert!(changed.cause().contains("has changed") && changed.location().ends_with("large.txt, line 1"), "{changed}");

    let mut watched = Files::<u32>::json(at(&url, "in")).watch(Duration::from_millis(50)).open(0, None).unwrap();
    for (name, value) in [("in/b", 1), ("in/a", 2)] {
        store.put(name, format!("{value}\n").into()).unwrap();
        assert!(matches!(next(&mut *watched), Ok(Next::Commit)));
        assert_eq!(take(&mut *watched, 1).unwrap(), [value]);
    }
}

#[test]
fn s3_files_go_out_and_come_back_once() {
    let Some(url) = server("KEYSTEAD_TEST_S3") else { return };
    files_go_out_and_come_back_once(&url);
    let wrong = at(&format!("{url}&secret_access_key=hunter2"), "dir");
    let published = ToFiles::json(&wrong).publish(&batch("p", 0), vec![(Timestamp(0), 1)]);
    for error in [Files::lines(&wrong).check(), ToFiles::json(&wrong).check(), published].map(Result::unwrap_err) {
        assert!(error.kind() == ErrorKind::Fatal && !error.to_string().contains("hunter2"), "{error}");
    }
}

#[cfg(feature = "hdfs")]
#[test]
fn hdfs_files_go_out_and_come_back_once() {
    let Some(url) = server("KEYSTEAD_TEST_HDFS") else { return };
    files_go_out_and_come_back_once(&url);
}

#[test]
fn a_store_that_is_down_is_waited_for_and_file_urls_are_paths() {
    let url = keystead_connectors::testing::http::scripted(|_, _| (503, serde_json::Value::Null));
    let mut urls = vec![format!("s3://b/d?endpoint={url}&access_key_id=me&secret_access_key=hunter2&retries=0")];
    if cfg!(feature = "hdfs") {
        urls.push(format!("{}/d?delegation=hunter2&retries=0", url.replace("http", "webhdfs")));
    }
    for url in urls {
        let published = ToFiles::json(&url).publish(&batch("p", 0), vec![(Timestamp(0), 1)]);
        for error in [Files::lines(&url).check(), published].map(Result::unwrap_err) {
            assert!(error.kind() == ErrorKind::Unavailable && !error.to_string().contains("hunter2"), "{error}");
        }
    }
    let directory = tempfile::tempdir().unwrap();
    let url = format!("file://{}/a%20b", directory.path().display());
    ToFiles::json(&url).publish(&batch("p", 0), vec![(Timestamp(0), 1)]).unwrap();
    assert!(directory.path().join("a b").is_dir());
    assert_eq!(take(&mut *Files::<u32>::json(&url).open(0, None).unwrap(), 9).unwrap(), [1]);
}

fn scripted_store(answer: impl FnMut(&str, &str) -> (u16, serde_json::Value) + Send + 'static) -> Store {
    let options = "region=test&access_key_id=test-id&secret_access_key=test-secret&retries=0";
    Store::open(&format!("s3://bucket?endpoint={}&{options}", keystead_connectors::testing::http::scripted(answer)))
        .unwrap()
}

#[test]
fn a_request_that_the_store_gives_up_is_retried_and_a_wrong_one_is_not() {
    for (code, kind) in [("RequestTimeout", ErrorKind::Unavailable), ("InvalidArgument", ErrorKind::Fatal)] {
        let store = scripted_store(move |_, _| (400, format!("<Error><Code>{code}</Code></Error>").into()));
        assert_eq!(store.put("a", "1".into()).unwrap_err().kind(), kind);
    }
}

#[test]
fn odd_keys_do_not_fail_the_listing_of_their_folder() {
    let store = scripted_store(|_, _| {
        let object = |key| {
            format!(
                "<Contents><Key>{key}</Key><Size>2</Size><LastModified>2024-01-31T08:00:00Z</LastModified></Contents>"
            )
        };
        let objects = ["in/a&amp;b&#233;.csv", "in//b.csv", "in/../c.csv", "in/d&#x9;.csv"].map(object).concat();
        (
            200,
            format!(
                "<ListBucketResult>{objects}<CommonPrefixes><Prefix>in//</Prefix></CommonPrefixes></ListBucketResult>"
            )
            .into(),
        )
    });
    let objects = store.child("in").unwrap().list().unwrap();
    assert!(objects.len() == 4 && objects.iter().any(|object| object.name.ends_with("a&bé.csv")), "{objects:?}");
}
