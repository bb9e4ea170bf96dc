//! The directory of runs: listing, writing, merging and removing them in a crash-safe order.
//!
//! A run is written under a temporary name, synced, renamed, and the directory is synced. Runs that it supersedes
//! are removed only after that. Nothing about the files is cached, so a failed call cannot leave a wrong picture.

use super::super::memory::format::SnapshotWriter;
use super::super::{ReplicaKey, io_error};
use super::merge::{Change, Merged};
use super::run::{self, DELETE, FOOTER, Footer, Metas, PUT, Span, corrupt};
use crate::disk::{Disk, DiskFile, OpenMode};
use bytes::Bytes;
use keystead_base::error::{Error, Result};
use keystead_base::failpoint;
use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;

const TEMPORARY: &str = ".tmp";

pub(super) struct RunFiles {
    disk: Arc<dyn Disk>,
    dir: PathBuf,
}

/// A run that is being written.
pub(super) struct RunWriter<'a> {
    disk: &'a dyn Disk,
    dir: &'a Path,
    temporary: &'a Path,
    path: &'a Path,
    span: Span,
    snapshot: SnapshotWriter<'a>,
    previous: Option<Bytes>,
    value: Vec<u8>,
    puts: u64,
    deletes: u64,
}

/// A run that is open for reading.
pub(super) struct OpenRun {
    pub(super) span: Span,
    pub(super) file: Box<dyn DiskFile>,
    pub(super) path: PathBuf,
}

pub(super) fn unread(path: &Path, error: &io::Error) -> Error {
    io_error("a checkpoint file cannot be read", path, error)
}

fn unwritten(path: &Path, error: &io::Error) -> Error {
    io_error("a checkpoint file cannot be written", path, error)
}

impl RunWriter<'_> {
    /// Adds a row; keys must ascend, since merging relies on it.
    pub(super) fn push(&mut self, (row, value): &Change) -> Result<()> {
        if self.previous.replace(row.clone()).is_some_and(|previous| previous >= row) {
            return Err(Error::internal("the rows of a checkpoint are not in key order"));
        }
        self.value.clear();
        match value {
            Some(value) => {
                self.puts += 1;
                self.value.push(PUT);
                self.value.extend_from_slice(value);
            }
            None if self.span.is_base() => return Ok(()),
            None => {
                self.deletes += 1;
                self.value.push(DELETE);
            }
        }
        self.snapshot.row(row, &self.value).map_err(|error| unwritten(self.path, &error))
    }

    /// Makes the run durable under its name. After an error it may or may not count.
    pub(super) fn commit(self, metas: &Metas) -> Result<()> {
        let meta = Footer::encode(self.span, self.puts, self.deletes, metas);
        let failed = |error: io::Error| unwritten(self.path, &error);
        failpoint::disk("state-room").map_err(failed)?;
        self.snapshot.finish_durably(&meta).map_err(failed)?;
        failpoint::reach("run-before-rename");
        self.disk.rename(self.temporary, self.path).map_err(failed)?;
        failpoint::reach("run-before-sync-dir");
        self.disk.sync_dir(self.dir).map_err(failed)
    }
}

impl RunFiles {
    /// Opens the directory, creating it if needed, and removes leftovers of interrupted calls.
    pub(super) fn open(disk: Arc<dyn Disk>, dir: &Path) -> Result<Self> {
        let files = RunFiles { disk, dir: dir.to_owned() };
        files.disk.create_dir_all(dir).map_err(|error| files.failed(&error))?;
        // A killed process may have renamed a run without syncing, and log purges are about to rely on that run.
        files.sync()?;
        for name in files.names()? {
            if name.strip_suffix(TEMPORARY).and_then(run::parse_name).is_some() {
                files.disk.remove(&dir.join(name)).map_err(|error| files.failed(&error))?;
            }
        }
        Ok(files)
    }

    fn failed(&self, error: &io::Error) -> Error {
        io_error("the checkpoint directory cannot be used", &self.dir, error)
    }

    fn sync(&self) -> Result<()> {
        self.disk.sync_dir(&self.dir).map_err(|error| self.failed(&error))
    }

    fn names(&self) -> Result<Vec<String>> {
        self.disk.list(&self.dir).map_err(|error| self.failed(&error))
    }

    fn path(&self, key: ReplicaKey, span: Span) -> PathBuf {
        self.dir.join(span.name(key))
    }

    pub(super) fn replicas(&self) -> Result<Vec<ReplicaKey>> {
        let mut keys: Vec<_> = self.names()?.iter().filter_map(|name| Some(run::parse_name(name)?.0)).collect();
        keys.sort_unstable();
        keys.dedup();
        Ok(keys)
    }

    /// A replica's live runs and its superseded runs, each oldest first.
    fn spans(&self, key: ReplicaKey) -> Result<(Vec<Span>, Vec<Span>)> {
        let (names, prefix) = (self.names()?, format!("{key}."));
        let own = names.iter().filter(|name| name.starts_with(&prefix));
        let mut all: Vec<Span> = own.filter_map(|name| Some(run::parse_name(name)?.1)).collect();
        all.sort_unstable();
        Ok(all.iter().partition(|span| !all.iter().any(|other| other.supersedes(**span))))
    }

    /// The runs that make up a replica's checkpoint, oldest first; empty if it has none.
    pub(super) fn chain(&self, key: ReplicaKey) -> Result<Vec<Span>> {
        let (chain, _) = self.spans(key)?;
        let mut next = 0;
        for span in &chain {
            if span.first != next {
                return Err(corrupt("is missing before this one").at(self.path(key, *span).display().to_string()));
            }
            next = span.last + 1;
        }
        Ok(chain)
    }

    /// The number of a replica's next checkpoint.
    pub(super) fn next(&self, key: ReplicaKey) -> Result<u64> {
        Ok(self.spans(key)?.0.last().map_or(0, |span| span.last + 1))
    }

    /// Lets `fill` write a run and commit it.
    pub(super) fn write(
        &self,
        key: ReplicaKey,
        span: Span,
        fill: impl FnOnce(RunWriter<'_>) -> Result<()>,
    ) -> Result<()> {
        let (path, temporary) = (self.path(key, span), self.dir.join(span.name(key) + TEMPORARY));
        let write = || {
            let mut file = self.disk.create_large(&temporary).map_err(|error| unwritten(&path, &error))?;
            let snapshot = SnapshotWriter::begin(file.as_mut(), key).map_err(|error| unwritten(&path, &error))?;
            fill(RunWriter {
                disk: &*self.disk,
                dir: &self.dir,
                temporary: &temporary,
                path: &path,
                span,
                snapshot,
                previous: None,
                value: Vec::new(),
                puts: 0,
                deletes: 0,
            })
        };
        // Free the space in case the disk is full. If this fails too, the next open removes the file.
        write().inspect_err(|_| drop(self.disk.remove(&temporary)))
    }

    /// Passes the merged rows of consecutive runs to `read`.
    pub(super) fn read<T>(
        &self,
        key: ReplicaKey,
        spans: &[Span],
        read: impl FnOnce(&mut Merged<'_>) -> Result<T>,
    ) -> Result<T> {
        let runs = spans.iter().map(|span| self.open_run(key, *span)).collect::<Result<Vec<_>>>()?;
        read(&mut Merged::begin(key, runs.iter().map(|run| (run.span, run.file.as_ref(), run.path.as_path())))?)
    }

    pub(super) fn open_run(&self, key: ReplicaKey, span: Span) -> Result<OpenRun> {
        let path = self.path(key, span);
        let file = self.disk.open(&path, OpenMode::Read).map_err(|error| unread(&path, &error))?;
        Ok(OpenRun { span, file, path })
    }

    /// A run's footer and length.
    pub(super) fn footer(&self, key: ReplicaKey, span: Span) -> Result<(Footer, u64)> {
        let path = self.path(key, span);
        let read = || {
            let file = self.disk.open(&path, OpenMode::Read)?;
            let length = file.len()?;
            let mut end = vec![0; length.min(FOOTER as u64) as usize];
            file.read_exact_at(&mut end, length.saturating_sub(FOOTER as u64))?;
            io::Result::Ok((end, length))
        };
        let (end, length) = read().map_err(|error| unread(&path, &error))?;
        Ok((Footer::decode(&end, span).map_err(|error| error.at(path.display().to_string()))?, length))
    }

    /// Merges runs if that is due, and returns the new run.
    pub(super) fn merge(&self, key: ReplicaKey) -> Result<Option<Span>> {
        let chain = self.chain(key)?;
        let runs = chain.iter().map(|span| self.footer(key, *span)).collect::<Result<Vec<_>>>()?;
        let Some(from) = run::merge_from(&runs) else { return Ok(None) };
        let span = Span { first: chain[from].first, last: chain[chain.len() - 1].last };
        self.read(key, &chain[from..], |rows| {
            self.write(key, span, |mut writer| {
                rows.try_for_each(|row| writer.push(&row?))?;
                writer.commit(&rows.metas()?)
            })
        })?;
        failpoint::reach("run-after-merge");
        Ok(Some(span))
    }

    /// The names of the runs that supersede them must be durable.
    pub(super) fn remove_superseded(&self, key: ReplicaKey) -> Result<()> {
        self.spans(key)?.1.into_iter().try_for_each(|span| self.remove_run(key, span))
    }

    /// Not durable before the next commit.
    pub(super) fn remove_run(&self, key: ReplicaKey, span: Span) -> Result<()> {
        self.disk.remove(&self.path(key, span)).map_err(|error| self.failed(&error))
    }

    /// Removes a replica's runs durably, newest first: a crash in between leaves an earlier checkpoint, not a gap.
    pub(super) fn remove(&self, key: ReplicaKey) -> Result<()> {
        let (chain, superseded) = self.spans(key)?;
        if chain.is_empty() {
            return Ok(());
        }
        if !superseded.is_empty() {
            self.sync()?;
            self.remove_superseded(key)?;
        }
        for span in chain.into_iter().rev() {
            self.sync()?;
            self.remove_run(key, span)?;
        }
        self.sync()
    }
}
