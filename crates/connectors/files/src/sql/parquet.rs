//! Reads and writes Parquet files. Columns are matched by name and converted to their declared types.

use super::parquet_types::{convert, mistaken, position};
use super::{Scan, parquet_footer, unreadable};
use crate::BinaryFiles;
use ::arrow::array::{Array, ArrayRef, RecordBatch, RecordBatchOptions};
use ::arrow::error::ArrowError;
use keystead_connectors::sql::Table;
use keystead_connectors::sql::options::suggestion;
use keystead_connectors::sql::source::{BATCH_ROWS, Batch, BatchReader, event_of};
use keystead_sql_types::data::{Column, Row, Value, arrow};
use keystead_stream::{Error, Next, Progress, Result, Timestamp};
use parquet::arrow::arrow_reader::{ParquetRecordBatchReader, ParquetRecordBatchReaderBuilder};
use parquet::arrow::{ArrowWriter, ProjectionMask};
use parquet::basic::Compression;
use parquet::file::properties::WriterProperties;
use std::fmt::Display;
use std::fs::File;
use std::path::{Path, PathBuf};
use std::sync::Arc;

/// Timestamps are always in UTC, whatever `parquet.utc-timezone` says.
pub(super) const OPTIONS: [&str; 2] = ["parquet.compression", "parquet.utc-timezone"];

pub(super) fn compression(table: &Table) -> Result<Compression> {
    table.flag("parquet.utc-timezone")?;
    Ok(match table.choice("parquet.compression", &["SNAPPY", "GZIP", "ZSTD", "UNCOMPRESSED"])? {
        Some("GZIP") => Compression::GZIP(Default::default()),
        Some("ZSTD") => Compression::ZSTD(Default::default()),
        Some("UNCOMPRESSED") => Compression::UNCOMPRESSED,
        _ => Compression::SNAPPY,
    })
}

/// The content of a file with these rows.
pub(super) fn encode(columns: &[Column], rows: &[Row], compression: Compression) -> Result<Vec<u8>> {
    let batch = arrow::to_batch(columns, rows)?;
    let properties = WriterProperties::builder().set_compression(compression).build();
    let mut writer = ArrowWriter::try_new(Vec::new(), batch.schema(), Some(properties))?;
    writer.write(&batch)?;
    Ok(writer.into_inner()?)
}

/// The content of one file with the rows of files that have the same columns. Empty without any.
pub(super) fn merge(files: impl Iterator<Item = Result<bytes::Bytes>>, compression: Compression) -> Result<Vec<u8>> {
    let (properties, mut merged) = (WriterProperties::builder().set_compression(compression).build(), None);
    for file in files {
        let reader = ParquetRecordBatchReaderBuilder::try_new(file?)?;
        let writer = match &mut merged {
            Some(writer) => writer,
            None => {
                merged.insert(ArrowWriter::try_new(Vec::new(), Arc::clone(reader.schema()), Some(properties.clone()))?)
            }
        };
        for batch in reader.build()? {
            writer.write(&batch?)?;
        }
    }
    Ok(merged.map(ArrowWriter::into_inner).transpose()?.unwrap_or_default())
}

pub(super) struct Reader {
    scan: Arc<Scan>,
    files: BinaryFiles,
    file: Option<OpenFile>,
}

struct OpenFile {
    path: PathBuf,
    batches: ParquetRecordBatchReader,
    /// For each column that is read, its name in the file or its constant value.
    origins: Vec<Result<String, Value>>,
    total: u64,
    /// The rows before the last batch, and in it.
    done: u64,
    batch: u64,
}

fn damaged(path: &Path, error: impl Display) -> Error {
    let cause = format!("the file cannot be read as Parquet: {}", error.to_string().escape_debug());
    unreadable(path, cause, "check the option 'format', or replace the file with a complete copy")
}

impl OpenFile {
    fn open(scan: &Scan, path: PathBuf, file: File, done: u64) -> Result<OpenFile> {
        let footer = parquet_footer::load(&file).map_err(|error| damaged(&path, error))?;
        let builder = ParquetRecordBatchReaderBuilder::new_with_metadata(file, footer);
        let fields = builder.schema().fields();
        let declared: Vec<&str> = scan.spec.stored.iter().map(|at| scan.table.columns[*at].name.as_str()).collect();
        let (constants, mut origins, mut roots) = (scan.constants(&path)?, Vec::new(), Vec::new());
        for (slot, Column { name, nullable, .. }) in scan.columns().enumerate() {
            if let Some((_, value)) = constants.iter().find(|(constant, _)| *constant == slot) {
                origins.push(Err(value.clone()));
            } else if let Some(root) = position(fields, &name) {
                origins.push(Ok(fields[root].name().clone()));
                roots.push(root);
            } else {
                let remedy = match mistaken(fields, &declared, &name) {
                    Some(others) => suggestion(&name, others).escape_debug().to_string().replace("\\'", "'"),
                    None if !nullable => "declare it without NOT NULL, to read it as NULL".to_owned(),
                    None => {
                        origins.push(Err(Value::Null));
                        continue;
                    }
                };
                return Err(unreadable(&path, format!("the file has no column {name:?}"), remedy));
            }
        }
        let total = builder.metadata().file_metadata().num_rows().max(0).cast_unsigned();
        let projection = ProjectionMask::roots(builder.parquet_schema(), roots);
        let builder = builder.with_projection(projection).with_offset(done as usize).with_batch_size(BATCH_ROWS);
        let batches = builder.build().map_err(|error| damaged(&path, error))?;
        Ok(OpenFile { path, batches, origins, total, done, batch: 0 })
    }

    fn convert(&self, stored: &RecordBatch, column: &Column, origin: &Result<String, Value>) -> Result<ArrayRef> {
        let name = match origin {
            Ok(name) => name,
            Err(constant) => return arrow::to_array(&column.ty, std::iter::repeat_n(constant, stored.num_rows())),
        };
        let refuse = |why: &dyn Display| {
            let why = why.to_string().escape_debug().to_string();
            let cause = format!("the column {name:?} cannot be read as {}: {why}", column.ty);
            unreadable(&self.path, cause, "declare the column as the file has it, and convert it in the query")
        };
        let array = stored.column_by_name(name).ok_or_else(|| refuse(&"it is missing"))?;
        if !column.nullable && array.logical_null_count() > 0 {
            return Err(refuse(&"it has NULL, but is declared NOT NULL"));
        }
        convert(array, &column.ty.to_arrow()).map_err(|error| match error {
            ArrowError::CastError(why) => refuse(&why),
            error => refuse(&error),
        })
    }
}

impl Reader {
    pub(super) fn open(scan: &Arc<Scan>, checkpoint: Option<&[u8]>) -> Result<Reader> {
        let files = BinaryFiles::open(&scan.path(), &scan.spec.files, checkpoint)?;
        Ok(Reader { scan: Arc::clone(scan), files, file: None })
    }
}

impl BatchReader for Reader {
    fn next(&mut self, now: Timestamp) -> Result<Next<Batch>> {
        loop {
            if let Some(file) = &mut self.file
                && let Some(stored) = file.batches.next()
            {
                let stored = stored.map_err(|error| damaged(&file.path, error))?;
                (file.done, file.batch) = (file.done + file.batch, stored.num_rows() as u64);
                let columns: Vec<Column> = self.scan.columns().collect();
                let arrays = columns.iter().zip(&file.origins).map(|(to, from)| file.convert(&stored, to, from));
                let options = RecordBatchOptions::new().with_row_count(Some(stored.num_rows()));
                let arrays = arrays.collect::<Result<_>>()?;
                let rows = RecordBatch::try_new_with_options(arrow::schema(&columns), arrays, &options)?;
                return Ok(Next::Event(Batch { rows, kinds: Vec::new() }));
            }
            if let Some(OpenFile { path, total, done, batch, .. }) = self.file.take()
                && done + batch != total
            {
                return Err(damaged(&path, format!("it claims {total} rows, and has {}", done + batch)));
            }
            match event_of(self.files.advance(now)?) {
                Ok((path, file, done)) => self.file = Some(OpenFile::open(&self.scan, path, file, done)?),
                Err(other) => return Ok(other),
            }
        }
    }

    fn checkpoint(&self, taken: usize) -> Result<Vec<u8>> {
        self.files.checkpoint(self.file.as_ref().map_or(0, |file| file.done + file.batch.min(taken as u64)))
    }

    fn watermark(&mut self, proposed: Timestamp) -> Timestamp {
        self.files.watermark(proposed)
    }

    fn location(&self, row: usize) -> String {
        let place = |file: &OpenFile| {
            format!("{}, row {}", file.path.to_string_lossy().escape_debug(), file.done + row as u64 + 1)
        };
        self.file.as_ref().map(place).unwrap_or_default()
    }

    fn progress(&self) -> Option<Progress> {
        self.files.progress(self.file.as_ref().map_or(0.0, |file| file.done as f64 / file.total.max(1) as f64))
    }
}
