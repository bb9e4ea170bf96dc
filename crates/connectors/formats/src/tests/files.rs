//! Avro's container files.

use super::*;
use crate::avro::container::Reader;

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
