//! Reads the records of one Avro container file.

use super::codec::Parsed;
use super::container;
use crate::errors::{shown, with_kind};
use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use keystead_stream::{Error, ErrorKind, Result};
use std::fs::File;
use std::io::{BufReader, Seek};
use std::path::PathBuf;

/// A file that is being read.
pub struct AvroFile {
    path: PathBuf,
    pub(crate) reader: container::Reader<BufReader<File>>,
    /// The number of the current record, from 1, and its size.
    number: u64,
    size: usize,
}

impl AvroFile {
    /// Takes its path, the open file, and the number of records to skip.
    pub fn open((path, file, done): (PathBuf, File, u64)) -> Result<AvroFile> {
        let reader = container::Reader::open(BufReader::new(file)).and_then(|mut it| it.start_at(done).map(|()| it));
        Ok(AvroFile { reader: reader.map_err(|error| error.at(shown(path.display())))?, path, number: done, size: 0 })
    }

    /// Moves to the next record, and returns whether there is one.
    pub fn advance(&mut self) -> Result<bool> {
        let size = self.reader.next_record().map_err(|error| error.at(self.location(self.number + 1)))?;
        (self.number, self.size) = (self.number + u64::from(size.is_some()), size.unwrap_or(0));
        Ok(size.is_some())
    }

    /// The number of the current record, from 1.
    pub fn number(&self) -> u64 {
        self.number
    }

    /// The file's schema, if its records can be resolved to the reader's.
    pub fn writer_schema(&self, reader: &Parsed) -> Result<Parsed> {
        reader.writer(&self.reader.text, &[]).map_err(|error| self.unfit(error))
    }

    /// The current record.
    pub fn record(&self) -> &[u8] {
        self.reader.record(self.size)
    }

    /// The current record for a dead letter, in base64.
    pub fn excerpt(&self) -> String {
        STANDARD.encode(&self.record()[..self.size.min(64 << 10)])
    }

    /// Names the record with this number.
    pub fn location(&self, number: u64) -> String {
        format!("{}, row {number}", shown(self.path.display()))
    }

    /// How much of it has been read, from 0 to 1.
    pub fn share(&self) -> f64 {
        let mut file = self.reader.source().get_ref();
        file.stream_position().unwrap_or(0) as f64 / file.metadata().map_or(1, |it| it.len().max(1)) as f64
    }

    pub(crate) fn unfit(&self, error: Error) -> Error {
        let place = [shown(self.path.display()), error.location().to_owned()].join(", ");
        with_kind(ErrorKind::Fatal)(error).at(place.trim_end_matches(", "))
    }
}
