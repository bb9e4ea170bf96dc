//! Writes each batch as one file per directory. A record's payload is its directories, a zero byte, and its row.

use super::{Spec, parquet};
use crate::data::json::write_object;
use crate::data::{Column, Row, codec};
use crate::tables::Table;
use crate::tables::formats::Field;
use crate::tables::sink::{Encode, End, Mode, Target};
use ::parquet::basic::Compression;
use keystead_connectors::ToFiles;
use keystead_stream::engine::{Publisher, Record, contain};
use keystead_stream::{BatchId, Error, Result};
use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

const USUAL_LINGER: Duration = Duration::from_secs(5);

pub(super) fn target(table: &Table, spec: &Spec) -> Result<Target> {
    let fields = Field::list(table, spec.stored.clone(), &table.written());
    let is_gzip = table.choice("sink.compression", &["gzip", "none"])? == Some("gzip");
    let extension = match (table.required("format")?, is_gzip) {
        ("parquet", true) => {
            return Err(table.invalid("Parquet has its own compression").with_remedy("set 'parquet.compression'"));
        }
        ("parquet", false) => "parquet",
        ("csv", false) => "csv",
        ("csv", true) => "csv.gz",
        ("raw", false) => "txt",
        ("raw", true) => "txt.gz",
        (_, false) => "jsonl",
        (_, true) => "jsonl.gz",
    };
    let (content, write_row): (Content, Encode) = match &spec.format {
        Some(format) => (Content::Lines(format.header(&fields)), format.encoder(fields)),
        None => {
            let stored = spec.stored.clone();
            // A NULL in a NOT NULL column must not keep a committed batch from being written.
            let columns = fields.into_iter().map(|field| Column { nullable: true, ..field.column }).collect();
            let write: Encode = Box::new(move |row, out| {
                stored.iter().for_each(|at| codec::put_value(out, &row[*at]));
                Ok(())
            });
            (Content::Parquet(columns, parquet::compression(table)?), write)
        }
    };
    let partitions = spec.partitions.clone();
    let encode: Encode = Box::new(move |row, out| {
        partitions.write(out, row)?;
        out.push(0);
        write_row(row, out)
    });
    let linger = table.duration("sink.rolling-policy.rollover-interval")?.unwrap_or(USUAL_LINGER);
    let publisher = Arc::new(Files { files: ToFiles::json(&spec.path), extension, content });
    Ok(Target { label: spec.label(table), mode: Mode::Changes, encode, end: End::Publish { publisher, linger } })
}

enum Content {
    /// A line for each row, after this header.
    Lines(Vec<u8>),
    Parquet(Vec<Column>, Compression),
}

struct Files {
    files: ToFiles,
    extension: &'static str,
    content: Content,
}

impl Content {
    fn of(&self, rows: &[&[u8]]) -> Result<Vec<u8>> {
        match self {
            Content::Lines(header) => Ok([&header[..], &rows.join(&b'\n'), b"\n"].concat()),
            Content::Parquet(columns, compression) => {
                let decode = |bytes: &&[u8]| {
                    let mut row = Row::new();
                    codec::read_row(bytes, &mut row).map(|()| row)
                };
                parquet::encode(columns, &rows.iter().map(decode).collect::<Result<Vec<_>>>()?, *compression)
            }
        }
    }
}

/// A record's directories and row.
fn parts<'a>(record: &Record<'a>) -> (&'a [u8], &'a [u8]) {
    let mut parts = record.payload.splitn(2, |byte| *byte == 0);
    (parts.next().unwrap_or_default(), parts.next().unwrap_or_default())
}

/// The rows of one file, and their indexes in the batch.
type Rows<'a> = (Vec<&'a [u8]>, Vec<usize>);

fn by_directory<'a>(records: &[Record<'a>]) -> impl Iterator<Item = (Vec<String>, Rows<'a>)> {
    let mut directories = BTreeMap::<&[u8], Rows<'a>>::new();
    for (at, (path, row)) in records.iter().map(parts).enumerate() {
        directories.entry(path).or_default().extend([(row, at)]);
    }
    let names = |path| String::from_utf8_lossy(path).split_terminator('/').map(str::to_owned).collect();
    directories.into_iter().map(move |(path, rows)| (names(path), rows))
}

impl Publisher for Files {
    fn publish(&self, id: &BatchId, records: &[Record<'_>]) -> Result<()> {
        let files = by_directory(records).map(|(path, (rows, _))| Ok((path, self.content.of(&rows)?)));
        self.files.publish_encoded(id, self.extension, files)
    }

    fn find_refused(&self, id: &BatchId, records: &[Record<'_>]) -> Result<Vec<(usize, Error)>> {
        let (mut refused, failure) = (Vec::new(), |rows: &[&[u8]]| contain(|| self.content.of(rows)).err());
        for (path, (rows, indexes)) in by_directory(records) {
            if self.files.is_impossible(id, self.extension, &path)? {
                let reason =
                    Error::failed("the row's partition values give a path that is too long or leads through a file");
                refused.extend(indexes.into_iter().map(|at| (at, reason.clone())));
            } else if failure(&rows).is_some() && failure(&[]).is_none() {
                refused.extend(indexes.into_iter().zip(rows).filter_map(|(at, row)| Some((at, failure(&[row])?))));
            }
        }
        Ok(refused)
    }

    fn describe_refused(&self, record: &Record<'_>) -> String {
        let (path, encoded) = parts(record);
        let (mut text, mut row) = (path.to_vec(), Row::new());
        match &self.content {
            Content::Parquet(columns, _) if codec::read_row(encoded, &mut row).is_ok() => {
                write_object(&mut text, &row, columns)
            }
            _ => text.extend_from_slice(encoded),
        }
        String::from_utf8_lossy(&text).into_owned()
    }
}
