//! Avro's container files in the Rust API.

use keystead_files::avro::{AvroFiles, ToAvroFiles};
use keystead_formats::avro::container;
use keystead_formats::{AvroCompression, apache_avro};
use keystead_stream::engine::varint;
use keystead_stream::{BatchId, ErrorKind, Next, Sink, Source, Timestamp};
use serde_json::json;

const DATA: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/../formats/src/tests/data");
const SCHEMA: &str = r#"{"type":"record","name":"Order","fields":[{"name":"id","type":"long"}]}"#;

#[derive(serde::Serialize, serde::Deserialize)]
struct Order {
    id: i64,
}

#[test]
fn files_of_every_codec_and_version_continue_at_any_record() {
    let source = AvroFiles::<Order>::new(format!("{DATA}/*.avro"), SCHEMA).unwrap();
    let (mut reader, mut ids) = (source.open(0, None).unwrap(), Vec::new());
    loop {
        match reader.next(Timestamp::MAX).unwrap() {
            Next::Event(order) => ids.push(order.id),
            Next::End => break,
            _ => continue,
        }
        reader = source.open(0, Some(&reader.checkpoint().unwrap())).unwrap();
    }
    assert_eq!(ids, [3, 4, 5, 0, 1, 2, 6, 7, 8, 9, 10, 11]);
}

#[test]
fn the_library_reads_a_batch_that_was_published_twice_once() {
    use AvroCompression::*;
    for compression in [None, Deflate, Snappy, Zstandard] {
        let (dir, ids) = (tempfile::tempdir().unwrap(), i64::MIN..i64::MIN + 7_000);
        let sink = ToAvroFiles::new(dir.path(), SCHEMA).unwrap().compression(compression);
        let batch = BatchId { pipeline: "p".into(), launch: 1, sink: "out".into(), partition: 0, number: 0 };
        (0..2)
            .for_each(|_| sink.publish(&batch, ids.clone().map(|id| (Timestamp(0), Order { id })).collect()).unwrap());
        let files = dir.path().read_dir().unwrap().map(|it| std::fs::File::open(it.unwrap().path()).unwrap());
        let records = files.flat_map(|file| apache_avro::Reader::new(file).unwrap());
        assert!(records.map(|it| apache_avro::from_value::<Order>(&it.unwrap()).unwrap().id).eq(ids));
        assert_eq!(sink.find_refused(&batch, vec![(Timestamp(0), "no order")]).unwrap().len(), 1);
    }
}

/// A record that is read only for its errors.
#[derive(serde::Deserialize)]
struct Anything {}

/// A record with an array of this many nulls, and with padding that would allow that number of other elements.
fn padded_nulls(count: u64) -> Vec<u8> {
    const PADDING: usize = 1 << 19;
    // Avro's varint of a positive number is that of its double.
    let mut bytes = Vec::new();
    varint::put(&mut bytes, 2 * count);
    bytes.push(0);
    varint::put(&mut bytes, 2 * PADDING as u64);
    bytes.resize(bytes.len() + PADDING, 0);
    bytes
}

#[test]
fn a_record_with_too_many_elements_that_take_no_bytes_is_a_bad_row() {
    let records = [100_001, 1].map(padded_nulls);
    let fields = json!([{"name": "a", "type": {"type": "array", "items": "null"}}, {"name": "pad", "type": "bytes"}]);
    let schema = &json!({"type": "record", "name": "r", "fields": fields}).to_string();
    let dir = tempfile::tempdir().unwrap();
    let file = container::write(schema, AvroCompression::Deflate, &records, |bytes, out| {
        out.extend(bytes);
        Ok(())
    });
    std::fs::write(dir.path().join("a.avro"), file.unwrap()).unwrap();
    let mut reader = AvroFiles::<Anything>::new(dir.path(), schema).unwrap().open(0, None).unwrap();
    let mut rows = std::iter::repeat_with(|| reader.next(Timestamp::MAX).unwrap())
        .filter(|it| !matches!(it, Next::Commit | Next::Pending));
    let Some(Next::Bad { error, .. }) = rows.next() else { panic!("no bad row") };
    assert!(error.kind() == ErrorKind::BadInput && error.to_string().contains("take no bytes"), "{error:?}");
    assert!(!error.remedy().is_empty(), "{error}");
    assert!(matches!(rows.next(), Some(Next::Event(_))));
}
