//! Avro's container files in the Rust API.

use super::avro::{Anything, padded_array};
use super::*;
use crate::avro::container::{self, Reader};
use crate::{AvroCompression, AvroFiles, ToAvroFiles};
use keystead_stream::{BatchId, Next, Sink, Source, Timestamp};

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

#[test]
fn a_damaged_file_is_never_a_bad_row() {
    let count = |bytes: &[u8]| {
        let mut reader = Reader::open(bytes)?;
        std::iter::from_fn(|| reader.next_record().transpose()).try_fold(0, |count, size| size.map(|_| count + 1))
    };
    let file = include_bytes!("data/snappy.avro");
    assert_fails(count(&file[..file.len() - 1]), ErrorKind::Fatal, "ends early");
    for bytes in mutations(file) {
        match count(&bytes) {
            // Nothing shows that a file was cut at the end of a block.
            Ok(count) => assert!(count == 3 || (bytes.len() < file.len() && bytes.ends_with(&file[file.len() - 16..]))),
            Err(error) => assert_eq!(error.kind(), ErrorKind::Fatal),
        }
    }
}

#[test]
fn a_record_with_too_many_elements_that_take_no_bytes_is_a_bad_row() {
    let records = [100_001, 1].map(|count| padded_array(&"null".into(), b"", count));
    let (schema, dir) = (&records[0].0, tempfile::tempdir().unwrap());
    let file = container::write(schema, AvroCompression::Deflate, &records, |(_, bytes), out| {
        out.extend(bytes);
        Ok(())
    });
    std::fs::write(dir.path().join("a.avro"), file.unwrap()).unwrap();
    let mut reader = AvroFiles::<Anything>::new(dir.path(), schema).unwrap().open(0, None).unwrap();
    let mut rows = std::iter::repeat_with(|| reader.next(Timestamp::MAX).unwrap())
        .filter(|it| !matches!(it, Next::Commit | Next::Pending));
    let Some(Next::Bad { error, .. }) = rows.next() else { panic!("no bad row") };
    assert_fails::<()>(Err(error), ErrorKind::BadInput, "take no bytes");
    assert!(matches!(rows.next(), Some(Next::Event(_))));
}
