//! The checkpoint of the file source: the committed list of files and the position in it.

use super::errors::fatal;
use super::folded::Folded;
use super::limits::{CUT_BYTES, FILES, NAME_BYTES};
use super::listing::Stamp;
use super::migrate;
use keystead_stream::Result;
use serde::{Deserialize, Serialize};
use std::collections::{BTreeMap, VecDeque};

/// The first byte of a checkpoint. [`Position`] and [`Mark`] follow as one value of positional MessagePack.
const VERSION: u8 = 4;

#[derive(Debug, Default, Serialize, Deserialize)]
pub(super) struct Position {
    /// Names and sizes of the files to read. The first is the current one.
    pub(super) pending: VecDeque<(String, u64)>,
    /// The files that a watching source has read to their end.
    pub(super) finished: BTreeMap<String, Finished>,
    /// Data rows so far, in all files.
    pub(super) rows: u64,
    /// Bytes of the files before the current one.
    pub(super) bytes: u64,
    /// The highest watermark of the rows that were read while it was held.
    pub(super) held_ms: Option<i64>,
    pub(super) backlog: Option<Backlog>,
    /// The read files that have no room in `finished`.
    pub(super) folded: Vec<Folded>,
}

/// The files that were listed, but did not fit into the checkpoint.
#[derive(Debug, PartialEq, Serialize, Deserialize)]
pub(super) struct Backlog {
    /// The lowest of their names.
    pub(super) first: String,
    pub(super) files: u64,
    pub(super) bytes: u64,
}

/// How much of the current file's text has been consumed, and its digest.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct Mark {
    pub(super) offset: u64,
    pub(super) digest: u64,
    pub(super) ending: Ending,
}

/// A file's size and the digest of its last bytes.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct Ending {
    pub(super) size: u64,
    pub(super) digest: u64,
}

impl Ending {
    /// Correcting rows either leaves the end of a file as it was or, in its last row, removes little.
    pub(super) fn is_cut_from(self, earlier: Ending) -> bool {
        self.digest != earlier.digest && earlier.size.saturating_sub(self.size) > CUT_BYTES
    }
}

#[derive(Debug, Serialize, Deserialize)]
pub(super) struct Finished {
    pub(super) stamp: Stamp,
    pub(super) digest: u64,
    /// It was missing in a scan, so another file may take its name.
    pub(super) gone: bool,
}

impl Position {
    pub(super) fn encode(&self, mark: Mark) -> Result<Vec<u8>> {
        let mut bytes = vec![VERSION];
        rmp_serde::encode::write(&mut bytes, &(self, mark))?;
        Ok(bytes)
    }

    pub(super) fn decode(bytes: &[u8]) -> Result<(Position, Mark)> {
        let decoded = match bytes {
            [VERSION, rest @ ..] => rmp_serde::from_slice(rest).ok(),
            _ => migrate::position(bytes),
        };
        decoded.ok_or_else(|| {
            fatal(
                "the checkpoint was not written by this version of the file source",
                "run the version that launched the pipeline, or launch it again",
            )
        })
    }

    /// How many of these files, given by name and size, the checkpoint has room for.
    pub(super) fn room_for(&self, files: &[(String, u64)]) -> usize {
        let ranges = self.folded.iter().flat_map(|range| [&range.first, &range.last]);
        let names = self.pending.iter().map(|(name, _)| name).chain(self.finished.keys()).chain(ranges);
        let (count, mut bytes) = names.fold((0, 0), |(count, bytes), name| (count + 1, bytes + name.len()));
        let fits = |(name, _): &&(String, u64)| {
            bytes += name.len();
            bytes <= NAME_BYTES
        };
        files.iter().take(FILES.saturating_sub(count)).take_while(fits).count()
    }

    /// Queues the first `count` of these files, which are in the order of their names. Returns the others, the backlog.
    pub(super) fn enqueue(&mut self, mut files: Vec<(String, u64)>, count: usize) -> Vec<(String, u64)> {
        let rest = files.split_off(count);
        self.pending.extend(files);
        let (files, bytes) = (rest.len() as u64, rest.iter().map(|(_, size)| size).sum());
        self.backlog = rest.first().map(|(first, _)| Backlog { first: first.clone(), files, bytes });
        rest
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_checkpoint_has_golden_bytes() {
        let position = Position {
            pending: [("a".to_owned(), 2)].into(),
            finished: BTreeMap::new(),
            rows: 3,
            bytes: 4,
            held_ms: Some(5),
            backlog: Some(Backlog { first: "b".to_owned(), files: 6, bytes: 7 }),
            folded: vec![Folded { first: "c".into(), last: "d".into(), count: 8, sum: 9, newest_ns: 1 }],
        };
        let golden =
            b"\x04\x92\x97\x91\x92\xa1a\x02\x80\x03\x04\x05\x93\xa1b\x06\x07\x91\x95\xa1c\xa1d\x08\x09\x01\x93\0\0\x92\0\0";
        assert_eq!(position.encode(Mark::default()).unwrap(), golden);
        let (decoded, mark) = Position::decode(golden).unwrap();
        assert_eq!(decoded.encode(mark).unwrap(), golden);
    }
}
