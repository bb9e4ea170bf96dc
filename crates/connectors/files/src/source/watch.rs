//! Looks for new files in a watched directory, and for changes to those that have been read.

use super::errors::{fatal, io_error};
use super::folded::{self, Files};
use super::input::Input;
use super::place::Place;
use super::position::Position;
use crate::options::FileOptions;
use keystead_connectors::errors::shown;
use keystead_stream::{Error, Result, Timestamp};
use std::io;
use std::path::Path;
use std::time::Duration;

pub(super) struct Watch {
    interval: Duration,
    last_scan: Option<Timestamp>,
    /// What the last scan found.
    seen: Files,
    /// The files that the checkpoint's ranges stand for, from the first scan on.
    folded: Option<Files>,
}

impl Watch {
    pub(super) fn new(interval: Duration) -> Watch {
        Watch { interval, last_scan: None, seen: Files::new(), folded: None }
    }

    /// Scans if it is time to. Returns whether the position has changed, so that it must be committed.
    pub(super) fn scan(
        &mut self,
        now: Timestamp,
        place: &Place,
        options: &FileOptions,
        position: &mut Position,
    ) -> Result<bool> {
        let has_backlog = position.backlog.is_some();
        if !has_backlog && self.last_scan.is_some_and(|last| last <= now && now < last + self.interval) {
            return Ok(false);
        }
        self.last_scan = Some(now);
        let found = place.list()?;
        let (mut folded, mut new) = (self.take_folded(&found, position)?, Vec::new());
        folded.retain(|name, _| found.contains_key(name));
        let has_lost_folded = position.folded.iter().map(|range| range.count).sum::<u64>() > folded.len() as u64;
        let mut changed = has_backlog || has_lost_folded;
        for (name, file) in &mut position.finished {
            changed |= !file.gone && !found.contains_key(name);
            file.gone |= !found.contains_key(name);
        }
        for (name, &stamp) in &found {
            match folded.get(name) {
                Some(known) if *known == stamp => continue,
                Some(_) => return Err(has_changed(&place.file(name))),
                None => {}
            }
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
                    return Err(has_changed(&file()));
                }
                position.finished.remove(name);
            }
            new.push((name.clone(), stamp.size));
            changed = true;
        }
        if position.room_for(&new) < new.len() {
            position.finished.retain(|_, file| !file.gone);
        }
        let is_full = position.room_for(&new) < new.len();
        if is_full {
            let unchanged = position.finished.iter().filter(|(name, file)| found.get(*name) == Some(&file.stamp));
            folded.extend(unchanged.map(|(name, file)| (name.clone(), file.stamp)));
            position.finished.retain(|name, _| !folded.contains_key(name));
        }
        let mut count = new.len();
        if is_full || has_lost_folded {
            // Half of the room is for the ranges.
            position.folded.clear();
            count = if is_full { position.room_for(&new).div_ceil(2) } else { count };
            let is_queued = |name: &String| new[..count].binary_search_by(|(queued, _)| queued.cmp(name)).is_ok();
            let unnamed = found.iter().filter(|(name, _)| !position.finished.contains_key(*name) && !is_queued(name));
            position.folded = folded::fold(&folded, unnamed);
            if position.room_for(&new) < count.max(new.len().min(1)) {
                let cause = "too many new files are older than the read files whose names are next to theirs";
                let remedy = "set the new files' modification time to now, and resume the pipeline";
                return Err(fatal(cause, remedy).at(shown(&place.path)));
            }
        }
        position.enqueue(new, count);
        (self.seen, self.folded) = (found, Some(folded));
        Ok(changed)
    }

    fn take_folded(&mut self, found: &Files, position: &Position) -> Result<Files> {
        if let Some(folded) = self.folded.take() {
            return Ok(folded);
        }
        let unnamed = found.iter().filter(|(name, _)| !position.finished.contains_key(*name));
        folded::unfold(&position.folded, &unnamed.map(|(name, stamp)| (name.clone(), *stamp)).collect())
    }
}

fn has_changed(file: &Path) -> Error {
    let remedy = "move it away and resume the pipeline; put new rows into a file with a new name";
    fatal("the file has changed after it was read", remedy).at(shown(file))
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
