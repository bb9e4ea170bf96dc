//! Reads the committed list of files in order, and keeps the position for checkpoints.

use super::errors::{fatal, io_error, shown};
use super::item::{Count, Item};
use super::listing;
use super::open_file::OpenFile;
use super::position::{Finished, Mark, Position};
use super::watch::Watch;
use crate::options::FileOptions;
use crate::values::names::fields_of;
use crate::values::{Problem, quoted};
use keystead_stream::{Error, ErrorKind, Next, Progress, Result, SplitReader, Timestamp};
use serde::de::DeserializeOwned;
use std::path::{Path, PathBuf};
use std::time::Duration;

pub(super) struct Reader {
    path: PathBuf,
    options: FileOptions,
    fields: &'static [&'static str],
    position: Position,
    /// The first of the pending files, once it is open.
    file: Option<OpenFile>,
    line: u64,
    total_bytes: u64,
    must_commit: bool,
    watch: Option<Watch>,
}

impl Reader {
    pub(super) fn open<T: DeserializeOwned>(
        path: &Path,
        options: &FileOptions,
        checkpoint: Option<&[u8]>,
    ) -> Result<Reader> {
        let watch = options.watch_ms.map(|interval| Watch::new(Duration::from_millis(interval)));
        let (position, mark) = match checkpoint {
            Some(bytes) => Position::decode(bytes)?,
            None => (first_position(path, watch.is_some())?, Mark::default()),
        };
        let mut reader = Reader {
            path: path.to_owned(),
            options: options.clone(),
            fields: fields_of::<T>(),
            total_bytes: position.bytes + position.pending.iter().map(|(_, size)| size).sum::<u64>(),
            must_commit: checkpoint.is_none() && watch.is_none(),
            position,
            file: None,
            line: 0,
            watch,
        };
        if mark.offset > 0 {
            reader.open_file(mark)?;
        }
        Ok(reader)
    }

    /// Opens the first pending file; `false` if there is none.
    fn open_file(&mut self, mark: Mark) -> Result<bool> {
        let Some((name, _)) = self.position.pending.front() else { return Ok(false) };
        self.file = Some(OpenFile::open(listing::base(&self.path).join(name), mark, self.fields, &self.options)?);
        Ok(true)
    }

    fn finish_file(&mut self) -> Result<()> {
        let Some(file) = &self.file else { return Ok(()) };
        let stamp = file.input.unchanged().map_err(|error| io_error(&file.path, &error))?.ok_or_else(|| {
            let remedy = "resume the pipeline when the file is complete; write files under a temporary name";
            fatal("the file has changed while it was being read", remedy).at(shown(&file.path))
        })?;
        if let Some((name, size)) = self.position.pending.pop_front() {
            self.position.bytes += size;
            if self.watch.is_some() {
                self.position.finished.insert(name, Finished { stamp, digest: file.input.digest(), gone: false });
            }
        }
        self.file = None;
        Ok(())
    }

    fn place(&self) -> String {
        self.file.as_ref().map(|file| format!("{}, line {}", shown(&file.path), self.line)).unwrap_or_default()
    }

    fn bad_row(&self, kind: ErrorKind, Problem(problem): Problem) -> Error {
        let column = problem.column.map(|column| format!(", column {}", quoted(&column))).unwrap_or_default();
        let remedy = if problem.remedy.is_empty() { "correct the row" } else { problem.remedy };
        Error::new(kind, problem.cause).at(self.place() + &column).with_remedy(remedy)
    }
}

/// A bounded source lists its files once. A watching one starts with none, but its directory must exist.
fn first_position(path: &Path, watches: bool) -> Result<Position> {
    let files = listing::list(path)?;
    let mut position = Position::default();
    if !watches {
        if files.is_empty() {
            return Err(listing::no_match(path));
        }
        position.pending = files.into_iter().map(|(name, stamp)| (name, stamp.size)).collect();
        position.fit(path)?;
    }
    Ok(position)
}

impl<T: DeserializeOwned> SplitReader<T> for Reader {
    fn next(&mut self, now: Timestamp) -> Result<Next<T>> {
        if std::mem::take(&mut self.must_commit) {
            return Ok(Next::Commit);
        }
        loop {
            let Some(file) = &mut self.file else {
                if self.open_file(Mark::default())? {
                    continue;
                }
                let Some(watch) = &mut self.watch else { return Ok(Next::End) };
                let changed = watch.scan(now, &self.path, &self.options, &mut self.position)?;
                return Ok(if changed { Next::Commit } else { Next::Pending });
            };
            let mut count = Count { rows: self.position.rows, line: self.line };
            let item = file.next(&mut count, &self.options)?;
            (self.position.rows, self.line) = (count.rows, count.line);
            match item {
                Item::Event(event) => return Ok(Next::Event(event)),
                Item::Bad { kind, problem, text } => return Ok(Next::Bad { error: self.bad_row(kind, problem), text }),
                Item::Skipped => {}
                Item::End => self.finish_file()?,
            }
        }
    }

    fn checkpoint(&self) -> Result<Vec<u8>> {
        self.position.encode(self.file.as_ref().map(OpenFile::mark).unwrap_or_default())
    }

    fn location(&self) -> String {
        self.place()
    }

    fn progress(&self) -> Option<Progress> {
        let current = self.file.as_ref().zip(self.position.pending.front());
        let done =
            self.position.bytes + current.map_or(0, |(file, (_, size))| file.input.consumed_on_disk().min(*size));
        self.watch.is_none().then_some(Progress { done, total: self.total_bytes })
    }

    fn holds_watermark(&self) -> bool {
        self.position.pending.len() > 1
    }
}
