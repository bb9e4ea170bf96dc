//! The checkpoint of the file source: the committed list of files and the position in it.

use super::errors::{fatal, shown};
use super::limits::{CUT_BYTES, FILES, NAME_BYTES};
use super::listing::Stamp;
use keystead_stream::{Error, Result};
use serde::{Deserialize, Serialize};
use std::collections::{BTreeMap, VecDeque};
use std::path::Path;

/// The first byte of a checkpoint. The rest is [`Position`] and [`Mark`] as positional MessagePack.
const VERSION: u8 = 1;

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
        let decoded = bytes.strip_prefix(&[VERSION]).and_then(|rest| rmp_serde::from_slice(rest).ok());
        decoded.ok_or_else(|| {
            fatal(
                "the checkpoint was not written by this version of the file source",
                "run the version that launched the pipeline, or launch it again",
            )
        })
    }

    /// Forgets removed files if the checkpoint would be too large with them, and fails if it still is.
    pub(super) fn fit(&mut self, path: &Path) -> Result<()> {
        if !self.fits() {
            self.finished.retain(|_, file| !file.gone);
        }
        if self.fits() { Ok(()) } else { Err(too_many_files(path)) }
    }

    fn fits(&self) -> bool {
        let names = self.pending.iter().map(|(name, _)| name).chain(self.finished.keys());
        self.pending.len() + self.finished.len() <= FILES && names.map(String::len).sum::<usize>() <= NAME_BYTES
    }
}

pub(super) fn too_many_files(path: &Path) -> Error {
    fatal(
        format!("there are more than {FILES} files, or their names take more than {} KiB", NAME_BYTES >> 10),
        "narrow the path, join small files, or move files that have been read out of a watched directory",
    )
    .at(shown(path))
}
