//! The committed list of files that a source reads in order, and its refilling from a watched directory.

use super::errors::{fatal, io_error};
use super::input::Input;
use super::listing::{self, Stamp};
use super::place::Place;
use super::position::{Finished, Mark, Position};
use super::watch::Watch;
use crate::options::FileOptions;
use keystead_connectors::errors::shown;
use keystead_stream::{Next, Progress, Result, Timestamp};
use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::time::Duration;

pub(super) struct Queue {
    place: Place,
    pub(super) options: FileOptions,
    pub(super) position: Position,
    total_bytes: u64,
    must_commit: bool,
    watch: Option<Watch>,
    /// A file has been finished since the reader last returned `Pending`.
    has_read: bool,
    /// The files of a bounded source's backlog, once they have been listed again.
    backlog: Vec<(String, u64)>,
}

impl Queue {
    /// The queue at its start or at a checkpoint, and how far its first file has been read.
    pub(super) fn open(path: &Path, options: &FileOptions, checkpoint: Option<&[u8]>) -> Result<(Queue, Mark)> {
        let place = Place::new(path)?;
        let watch = options.watch_ms.map(|interval| Watch::new(Duration::from_millis(interval)));
        let (position, mark) = match checkpoint {
            Some(bytes) => Position::decode(bytes)?,
            None => (first_position(&place, watch.is_some())?, Mark::default()),
        };
        let queue = Queue {
            place,
            options: options.clone(),
            total_bytes: total_bytes(&position),
            has_read: false,
            backlog: Vec::new(),
            must_commit: checkpoint.is_none() && watch.is_none(),
            position,
            watch,
        };
        Ok((queue, mark))
    }

    /// True once, if the list is new and must be committed before anything is read.
    pub(super) fn must_commit(&mut self) -> bool {
        std::mem::take(&mut self.must_commit)
    }

    /// The file to read.
    pub(super) fn current(&self) -> Option<PathBuf> {
        self.position.pending.front().map(|(name, _)| self.place.file(name))
    }

    pub(super) fn place(&self) -> &Place {
        &self.place
    }

    /// Opens a file of the queue as text.
    pub(super) fn input(&self, path: &Path) -> Result<Input> {
        let encoding = self.options.named_encoding()?;
        self.place.open(path).and_then(|file| Input::open(file, encoding)).map_err(|error| io_error(path, &error))
    }

    /// What a reader returns when the queue is empty.
    pub(super) fn refill<T>(&mut self, now: Timestamp) -> Result<Next<T>> {
        let Some(watch) = &mut self.watch else { return self.continue_list() };
        // A held watermark is announced at `Pending`, so one must come before the next list.
        let Position { held_ms, backlog, .. } = &self.position;
        if std::mem::take(&mut self.has_read) && held_ms.is_some() && backlog.is_none() {
            return Ok(Next::Pending);
        }
        let changed = watch.scan(now, &self.place, &self.options, &mut self.position)?;
        Ok(if changed { Next::Commit } else { Next::Pending })
    }

    /// Queues more files of a bounded source, if its list did not fit into a checkpoint.
    fn continue_list<T>(&mut self) -> Result<Next<T>> {
        let Some(backlog) = &self.position.backlog else { return Ok(Next::End) };
        let files = match std::mem::take(&mut self.backlog) {
            files if files.is_empty() => sizes(self.place.list()?.split_off(&backlog.first)),
            files => files,
        };
        if (files.len() as u64) < backlog.files {
            let remedy = "restore them and resume the pipeline, or launch it again to start over";
            return Err(fatal("files have vanished before they were read", remedy).at(shown(&self.place.path)));
        }
        let room = self.position.room_for(&files);
        self.backlog = self.position.enqueue(files, room);
        self.total_bytes = total_bytes(&self.position);
        Ok(Next::Commit)
    }

    /// Moves on from a text file that has been read to its end.
    pub(super) fn finish_text(&mut self, path: &Path, input: &Input) -> Result<()> {
        self.finish(path, input.unchanged().map_err(|error| io_error(path, &error))?, input.digest())
    }

    /// Moves on to the next file. Without a stamp the file has been written to since it was opened.
    pub(super) fn finish(&mut self, path: &Path, stamp: Option<Stamp>, digest: u64) -> Result<()> {
        let stamp = stamp.ok_or_else(|| {
            let remedy = "resume the pipeline when the file is complete; write files under a temporary name";
            fatal("the file has changed while it was being read", remedy).at(shown(path))
        })?;
        if let Some((name, size)) = self.position.pending.pop_front() {
            self.position.bytes += size;
            self.has_read = true;
            if self.watch.is_some() {
                self.position.finished.insert(name, Finished { stamp, digest, gone: false });
            }
        }
        Ok(())
    }

    /// The progress when this many bytes of the current file have been read.
    pub(super) fn progress(&self, read: u64) -> Option<Progress> {
        let done = self.position.bytes + self.position.pending.front().map_or(0, |(_, size)| read.min(*size));
        self.watch.is_none().then_some(Progress { done, total: self.total_bytes })
    }

    pub(super) fn holds_watermark(&self) -> bool {
        self.position.pending.len() > 1 || self.position.backlog.is_some()
    }

    /// The watermark after a row that proposes one. Those that were held count once the whole list has been read: any
    /// sooner, they would make the rest of the last file late.
    #[inline]
    pub(super) fn watermark(&mut self, proposed: Timestamp) -> Timestamp {
        if self.holds_watermark() {
            let held = &mut self.position.held_ms;
            // The end of a bounded source passes every watermark.
            *held = (*held).max(self.watch.is_some().then_some(proposed.0));
            return Timestamp::MIN;
        }
        let held = self.position.held_ms.take_if(|_| self.position.pending.is_empty());
        held.map_or(proposed, |held| proposed.max(Timestamp(held)))
    }
}

fn total_bytes(position: &Position) -> u64 {
    let backlog = position.backlog.as_ref().map_or(0, |backlog| backlog.bytes);
    position.bytes + position.pending.iter().map(|(_, size)| size).sum::<u64>() + backlog
}

fn sizes(files: BTreeMap<String, Stamp>) -> Vec<(String, u64)> {
    files.into_iter().map(|(name, stamp)| (name, stamp.size)).collect()
}

/// A bounded source lists its files once. A watching one starts with none, but its directory must exist.
fn first_position(place: &Place, watches: bool) -> Result<Position> {
    let (files, path) = (place.list()?, &place.path);
    let mut position = Position::default();
    if !watches {
        if files.is_empty() {
            return Err(listing::no_match(path));
        }
        let files = sizes(files);
        let room = position.room_for(&files);
        position.enqueue(files, room);
    }
    Ok(position)
}
