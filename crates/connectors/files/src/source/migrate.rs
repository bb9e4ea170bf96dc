//! Reads the checkpoints of releases up to 0.1.2.
//!
//! They have the version 1 or 2, and then [`Base`] and [`Mark`] as one value of positional MessagePack. 0.1.2 appended
//! an [`Extension`] unless it was empty, and wrote version 2 if that had a backlog or folded files.

use super::folded::Folded;
use super::position::{Backlog, Finished, Mark, Position};
use serde::Deserialize;
use std::collections::{BTreeMap, VecDeque};

#[derive(Deserialize)]
struct Base {
    pending: VecDeque<(String, u64)>,
    finished: BTreeMap<String, Finished>,
    rows: u64,
    bytes: u64,
}

#[derive(Default, Deserialize)]
struct Extension {
    held_ms: Option<i64>,
    backlog: Option<Backlog>,
    folded: Vec<Folded>,
}

/// `None` if the bytes are not such a checkpoint.
pub(super) fn position(checkpoint: &[u8]) -> Option<(Position, Mark)> {
    let (1 | 2, mut rest) = checkpoint.split_first()? else { return None };
    let (base, mark): (Base, Mark) = rmp_serde::from_read(&mut rest).ok()?;
    let extension = if rest.is_empty() { Extension::default() } else { rmp_serde::from_slice(rest).ok()? };
    let Base { pending, finished, rows, bytes } = base;
    let Extension { held_ms, backlog, folded } = extension;
    Some((Position { pending, finished, rows, bytes, held_ms, backlog, folded }, mark))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_checkpoint_opens_with_and_without_its_extension() {
        let base = &b"\x92\x94\x91\x92\xa1a\x02\x80\x03\x04\x93\x01\x02\x92\x03\x04"[..];
        let open = |version: u8, extension: &[u8]| {
            let (position, mark) = Position::decode(&[&[version], base, extension].concat()).unwrap();
            assert_eq!(position.pending, [("a".to_owned(), 2)]);
            assert_eq!((position.rows, position.bytes), (3, 4));
            assert_eq!((mark.offset, mark.digest, mark.ending.size, mark.ending.digest), (1, 2, 3, 4));
            (position.held_ms, position.backlog, position.folded)
        };
        assert_eq!(open(1, b""), (None, None, Vec::new()));
        assert_eq!(open(1, b"\x93\x05\xc0\x90"), (Some(5), None, Vec::new()));

        let backlog = Backlog { first: "b".to_owned(), files: 6, bytes: 7 };
        let folded = Folded { first: "c".into(), last: "d".into(), count: 8, sum: 9, newest_ns: 1 };
        let many = open(2, b"\x93\x05\x93\xa1b\x06\x07\x91\x95\xa1c\xa1d\x08\x09\x01");
        assert_eq!(many, (Some(5), Some(backlog), vec![folded]));
    }
}
