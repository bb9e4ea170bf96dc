//! Reads Avro's container files. A record that does not fit is a bad row; a damaged or foreign file stops the job.

use super::{Scan, Spec};
use crate::{BinaryFiles, FileOptions};
use keystead_connectors::sql::Table;
use keystead_connectors::sql::source::{BATCH_ROWS, Batch, BatchReader, event_of};
use keystead_formats::rows::{AvroFile, AvroRows, RowFormat};
use keystead_formats::sql::columns::Columns;
use keystead_formats::sql::located;
use keystead_formats::sql::schemas::{self, Decoder};
use keystead_sql_types::data::{Column, SqlType, Value};
use keystead_stream::engine::Kind;
use keystead_stream::{Next, Progress, Result, Timestamp};
use std::sync::Arc;

pub(super) const PREFIX: &str = "avro.";
/// A batch also closes at this size of its records.
const BATCH_BYTES: usize = 4 << 20;

/// The columns of the table's schema or else of its first file, and its partition keys as text. Blocks.
pub(super) fn columns(table: &Table) -> Result<Vec<Column>> {
    let keys = table.option("partition.keys").unwrap_or_default().split([';', ',']).map(str::trim);
    let mut keys = Vec::from_iter(keys.filter(|key| !key.is_empty()).map(|key| Column::new(key, SqlType::String)));
    let derived = match table.option("avro.schema") {
        Some(_) => schemas::avro(table, PREFIX, Vec::new())?.columns(),
        None => AvroRows::file_columns(&first_file(table, &keys)?),
    };
    let columns = derived.map_err(|error| schemas::in_table(table, error))?;
    keys.retain(|key| columns.iter().all(|column| column.name != key.name));
    Ok([columns, keys].concat())
}

fn first_file(table: &Table, keys: &[Column]) -> Result<AvroFile> {
    // One column stands for those that are not known yet.
    let table = Table { columns: [keys, &[Column::new("", SqlType::Null)]].concat(), ..table.clone() };
    let scan = Scan { spec: Spec::new(&table)?, table, read: Vec::new() };
    let mut files = BinaryFiles::open(&scan.path(), &FileOptions::default(), None)?;
    loop {
        match files.advance(Timestamp::MAX)? {
            Next::Event(found) => return AvroFile::open(found),
            Next::Commit => {}
            _ => return Err(scan.table.invalid("there is no file with a schema").with_remedy("declare the columns")),
        }
    }
}

pub(super) struct Reader {
    scan: Arc<Scan>,
    rows: AvroRows,
    files: BinaryFiles,
    file: Option<OpenFile>,
    columns: Columns,
}

struct OpenFile {
    records: AvroFile,
    decoder: Decoder,
    constants: Vec<(usize, Value)>,
    /// The records before the last batch, and in it.
    done: u64,
    batch: u64,
    /// The current record is bad, and has ended that batch.
    is_held: bool,
}

impl OpenFile {
    /// `None` at its end.
    fn next(&mut self, out: &mut Columns) -> Result<Option<Next<Batch>>> {
        self.done += std::mem::take(&mut self.batch);
        let mut bytes = 0;
        while out.rows() < BATCH_ROWS
            && bytes < BATCH_BYTES
            && (std::mem::take(&mut self.is_held) || self.records.advance()?)
        {
            self.constants.iter().for_each(|(slot, value)| out.set(*slot, value.clone()));
            if let Err(error) = self.decoder.fill(self.records.record(), out).and_then(|()| out.end_row(Kind::Insert)) {
                out.truncate(self.batch as usize);
                self.is_held = self.batch > 0;
                if self.is_held {
                    break;
                }
                self.done += 1;
                let error = located(error, &self.records.location(self.done));
                return Ok(Some(Next::Bad { error, text: self.records.excerpt() }));
            }
            (self.batch, bytes) = (self.batch + 1, bytes + self.records.record().len());
        }
        (self.batch > 0).then(|| out.finish().map(Next::Event)).transpose()
    }
}

impl Reader {
    pub(super) fn open(scan: &Arc<Scan>, checkpoint: Option<&[u8]>) -> Result<Reader> {
        let (rows, columns) = (schemas::avro(&scan.table, PREFIX, Vec::new())?, Columns::new(scan.columns()));
        let files = BinaryFiles::open(&scan.path(), &scan.spec.files, checkpoint)?;
        Ok(Reader { scan: Arc::clone(scan), rows, files, file: None, columns })
    }
}

impl BatchReader for Reader {
    fn next(&mut self, now: Timestamp) -> Result<Next<Batch>> {
        loop {
            if let Some(file) = &mut self.file
                && let Some(next) = file.next(&mut self.columns)?
            {
                return Ok(next);
            }
            self.file = None;
            let found = match event_of(self.files.advance(now)?) {
                Ok(found) => found,
                Err(other) => return Ok(other),
            };
            let (constants, done, fields) = (self.scan.constants(&found.0)?, found.2, self.scan.fields());
            let records = AvroFile::open(found)?;
            let decoder = Decoder::new(self.rows.file_reader(&records, &schemas::wanted(&fields))?, &fields);
            self.file = Some(OpenFile { records, decoder, constants, done, batch: 0, is_held: false });
        }
    }

    fn checkpoint(&self, taken: usize) -> Result<Vec<u8>> {
        self.files.checkpoint(self.file.as_ref().map_or(0, |file| file.done + file.batch.min(taken as u64)))
    }

    fn watermark(&mut self, proposed: Timestamp) -> Timestamp {
        self.files.watermark(proposed)
    }

    fn location(&self, row: usize) -> String {
        self.file.as_ref().map(|file| file.records.location(file.done + row as u64 + 1)).unwrap_or_default()
    }

    fn progress(&self) -> Option<Progress> {
        self.files.progress(self.file.as_ref().map_or(0.0, |file| file.records.share()))
    }
}
