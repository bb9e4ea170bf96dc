//! Reads consecutive runs as one sequence in key order, in which the newest change of each row wins.

use super::super::memory::format::SnapshotReader;
use super::super::{PackedRows, ReplicaKey};
use super::run::{Metas, Span, decode_value};
use crate::disk::DiskFile;
use bytes::Bytes;
use keystead_base::error::{Error, Result};
use std::cmp::Reverse;
use std::collections::BinaryHeap;
use std::path::Path;

/// A row's key and value; `None` for a deleted row.
pub(super) type Change = (Bytes, Option<Bytes>);

/// One run, read block by block.
struct Cursor<'a> {
    span: Span,
    path: &'a Path,
    /// `None` after the last row.
    reader: Option<SnapshotReader<'a>>,
    block: Option<PackedRows>,
    /// Known once the whole file is verified.
    metas: Option<Metas>,
}

impl Cursor<'_> {
    fn next(&mut self) -> Result<Option<Change>> {
        let here = |error: Error| error.at(self.path.display().to_string());
        loop {
            if let Some((row, value)) = self.block.as_mut().and_then(Iterator::next) {
                return Ok(Some((row, decode_value(&value).map_err(here)?)));
            }
            let Some(mut reader) = self.reader.take() else { return Ok(None) };
            self.block = reader.next_rows()?;
            match self.block {
                Some(_) => self.reader = Some(reader),
                None => self.metas = Some(Metas::decode(&reader.finish()?, self.span).map_err(here)?),
            }
        }
    }
}

/// The next row of a run. The greatest has the least key and, among equal keys, the newest run.
type Head = (Reverse<Bytes>, usize, Option<Bytes>);

/// The merged rows. After an error they must be discarded.
pub(super) struct Merged<'a> {
    cursors: Vec<Cursor<'a>>,
    heads: BinaryHeap<Head>,
}

impl<'a> Merged<'a> {
    /// `runs` come oldest first.
    pub(super) fn begin(
        key: ReplicaKey,
        runs: impl Iterator<Item = (Span, &'a dyn DiskFile, &'a Path)>,
    ) -> Result<Self> {
        let mut merged = Merged { cursors: Vec::new(), heads: BinaryHeap::new() };
        for (span, file, path) in runs {
            let reader = Some(SnapshotReader::begin(file, path, key)?);
            merged.cursors.push(Cursor { span, path, reader, block: None, metas: None });
            merged.advance(merged.cursors.len() - 1)?;
        }
        Ok(merged)
    }

    fn advance(&mut self, run: usize) -> Result<()> {
        self.heads.extend(self.cursors[run].next()?.map(|(row, value)| (Reverse(row), run, value)));
        Ok(())
    }

    fn pop(&mut self) -> Result<Option<Change>> {
        let Some((row, run, value)) = self.heads.pop() else { return Ok(None) };
        self.advance(run)?;
        while let Some(older) = self.heads.peek().filter(|head| head.0 == row).map(|head| head.1) {
            self.heads.pop();
            self.advance(older)?;
        }
        Ok(Some((row.0, value)))
    }

    /// The metas of the newest run, once every run has been read and verified to its end.
    pub(super) fn metas(&self) -> Result<Metas> {
        let complete = self.heads.is_empty() && self.cursors.iter().all(|cursor| cursor.metas.is_some());
        let metas = self.cursors.last().and_then(|cursor| cursor.metas.clone()).filter(|_| complete);
        metas.ok_or_else(|| Error::internal("a checkpoint was not read to its end"))
    }
}

impl Iterator for Merged<'_> {
    type Item = Result<Change>;

    fn next(&mut self) -> Option<Self::Item> {
        self.pop().transpose()
    }
}
