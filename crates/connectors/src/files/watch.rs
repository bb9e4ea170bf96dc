//! Looks for new files in a watched directory, and for changes to those that have been read.

use super::errors::{fatal, io_error, shown};
use super::input::Input;
use super::listing::Stamp;
use super::place::Place;
use super::position::Position;
use crate::options::FileOptions;
use keystead_stream::{Result, Timestamp};
use std::collections::BTreeMap;
use std::io;
use std::path::Path;
use std::time::Duration;

pub(super) struct Watch {
    interval: Duration,
    last_scan: Option<Timestamp>,
    /// What the last scan found.
    seen: BTreeMap<String, Stamp>,
}

impl Watch {
    pub(super) fn new(interval: Duration) -> Watch {
        Watch { interval, last_scan: None, seen: BTreeMap::new() }
    }

    /// Scans if it is time to. Returns whether the position has changed, so that it must be committed.
    pub(super) fn scan(
        &mut self,
        now: Timestamp,
        place: &Place,
        options: &FileOptions,
        position: &mut Position,
    ) -> Result<bool> {
        if self.last_scan.is_some_and(|last| last <= now && now < last + self.interval) {
            return Ok(false);
        }
        self.last_scan = Some(now);
        let found = place.list()?;
        let mut changed = false;
        for (name, file) in &mut position.finished {
            changed |= !file.gone && !found.contains_key(name);
            file.gone |= !found.contains_key(name);
        }
        for (name, &stamp) in &found {
            // A file that was modified within the last interval may still be being written.
            let modified = Timestamp((stamp.modified_ns / 1_000_000) as i64);
            if self.seen.get(name) != Some(&stamp) && modified + self.interval > now {
                continue;
            }
            if let Some(known) = position.finished.get_mut(name) {
                let file = || place.file(name);
                if known.stamp == stamp || digest(place, &file(), options)?.is_none_or(|digest| digest == known.digest)
                {
                    changed |= known.gone;
                    (known.stamp, known.gone) = (stamp, false);
                    continue;
                }
                if !known.gone {
                    let remedy = "move it away and resume the pipeline; put new rows into a file with a new name";
                    return Err(fatal("the file has changed after it was read", remedy).at(shown(&file())));
                }
                position.finished.remove(name);
            }
            position.pending.push_back((name.clone(), stamp.size));
            changed = true;
        }
        self.seen = found;
        position.fit(&place.path)?;
        Ok(changed)
    }
}

/// The digest of a file's whole text; `None` if it has just been removed.
fn digest(place: &Place, path: &Path, options: &FileOptions) -> Result<Option<u64>> {
    let encoding = options.named_encoding()?;
    let whole = place.open(path).and_then(|file| {
        let mut input = Input::open(file, encoding)?;
        input.skip_to(u64::MAX)?;
        Ok(input.digest())
    });
    match whole {
        Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(None),
        // A binary file has no text to compare, so any write counts as a change.
        Err(error) if error.kind() == io::ErrorKind::Unsupported => Ok(Some(u64::MAX)),
        whole => whole.map(Some).map_err(|error| io_error(path, &error)),
    }
}
