//! `COPY ... FROM STDIN`.

use crate::session::{Result, Session};
use keystead_sql_syntax::Copy;
use keystead_sql_tables::Writer;
use keystead_sql_tables::copy::Reader;
use keystead_stream::{Error, ErrorKind};

/// Rows are checked and kept until they take this much memory, so a smaller `COPY` is atomic also outside of a block.
const PART_BYTES: usize = 64 << 20;
/// What is decoded at a time, since short rows take many times their size.
const PIECE_BYTES: usize = 64 << 10;

/// A `COPY` that takes its data.
pub(crate) struct CopyIn {
    reader: Reader,
    writer: Writer,
    pub(crate) targets: Vec<usize>,
}

impl Session {
    pub(crate) async fn copy_in(&self, copy: &Copy) -> Result<CopyIn> {
        let objects = self.objects().await?;
        let entry = self.writable(&copy.table, &objects)?;
        self.check_unconverted("COPY FROM", &entry.table)?;
        let planner = self.row_planner(entry);
        let targets = planner.targets(&copy.columns)?;
        let mut writer = self.writer(&copy.table, &objects, planner.plain_rule(), Vec::new()).await?;
        writer.fallbacks = planner.fallbacks(|at| targets.contains(&at))?;
        let columns = targets.iter().map(|at| entry.table.columns[*at].clone()).collect();
        Ok(CopyIn { reader: Reader::new(copy.options.clone(), columns).for_table(&entry.table), writer, targets })
    }
}

impl CopyIn {
    pub(crate) async fn write(&mut self, data: &[u8]) -> Result<()> {
        for piece in data.chunks(PIECE_BYTES) {
            self.take(Some(piece)).await.map_err(|error| self.writer.failed(error))?;
        }
        Ok(())
    }

    /// Returns the number of rows, and whether they were written at once.
    pub(crate) async fn finish(mut self) -> Result<(u64, bool)> {
        self.take(None).await.map_err(|error| self.writer.failed(error))?;
        Ok((self.writer.edit.count(), self.writer.is_atomic))
    }

    /// The error for a client that gives up.
    pub(crate) fn abandon(self, why: &str) -> Error {
        self.writer.failed(Error::new(ErrorKind::Invalid, format!("COPY from stdin failed: {why}")))
    }

    async fn take(&mut self, piece: Option<&[u8]>) -> Result<(), Error> {
        let rows = self.writer.spread(&self.targets, self.reader.read(piece)?);
        self.writer.propose(rows).await?;
        if piece.is_none() || self.writer.edit.bytes() >= PART_BYTES {
            // Locks would delay other sessions, and could not make the whole atomic.
            self.writer.is_atomic &= piece.is_none();
            self.writer.commit().await?;
        }
        Ok(())
    }
}
