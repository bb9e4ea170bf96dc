//! The source and the sink of Avro container files.

use super::codec::Parsed;
use super::container::{self, AvroCompression};
use crate::errors::{shown, with_kind};
use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use keystead_connectors::{BinaryFiles, FileOptions, ToFiles, store};
use keystead_stream::engine::contain;
use keystead_stream::{BatchId, Error, ErrorKind, Next, Progress, Result, Sink, Source, SplitReader, Timestamp};
use serde::Serialize;
use serde::de::DeserializeOwned;
use std::fs::File;
use std::io::{BufReader, Seek};
use std::marker::PhantomData;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

/// A file that is being read.
pub struct AvroFile {
    path: PathBuf,
    pub(crate) reader: container::Reader<BufReader<File>>,
    /// The number of the current record, from 1, and its size.
    number: u64,
    size: usize,
}

impl AvroFile {
    /// Takes what [`BinaryFiles::advance`] gives.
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

fn describe(path: &Path) -> String {
    format!("Avro files {}", shown(store::redact(&path.to_string_lossy())))
}

/// A source that reads Avro files exactly once, in name order.
pub struct AvroFiles<T> {
    path: PathBuf,
    options: FileOptions,
    schema: Arc<Parsed>,
    event: PhantomData<fn() -> T>,
}

impl<T> AvroFiles<T> {
    /// Reads a file, directory, glob or store's URL. Each file's records are resolved to this schema.
    pub fn new(path: impl Into<PathBuf>, schema: &str) -> Result<Self> {
        Ok(AvroFiles {
            path: path.into(),
            options: FileOptions::default(),
            schema: Arc::new(Parsed::new(schema, &[])?),
            event: PhantomData,
        })
    }

    /// Looks for new files at this interval, and never ends.
    #[must_use]
    pub fn watch(mut self, interval: Duration) -> Self {
        self.options.watch_ms = Some(interval.as_millis() as u64);
        self
    }
}

impl<T: DeserializeOwned + 'static> Source for AvroFiles<T> {
    type Event = T;

    fn describe(&self) -> String {
        describe(&self.path)
    }

    fn is_portable(&self) -> bool {
        store::is_shared(&self.path)
    }

    fn open(&self, _: u32, checkpoint: Option<&[u8]>) -> Result<Box<dyn SplitReader<T>>> {
        self.options.validate()?;
        let files = BinaryFiles::open(&self.path, &self.options, checkpoint)?;
        Ok(Box::new(Split { files, file: None, schema: Arc::clone(&self.schema) }))
    }
}

struct Split {
    files: BinaryFiles,
    file: Option<(AvroFile, Parsed)>,
    schema: Arc<Parsed>,
}

impl<T: DeserializeOwned> SplitReader<T> for Split {
    fn next(&mut self, now: Timestamp) -> Result<Next<T>> {
        loop {
            if let Some((file, writer)) = &mut self.file
                && file.advance()?
            {
                return Ok(match contain(|| self.schema.read(writer, file.record())) {
                    Ok(event) => Next::Event(event),
                    Err(error) => Next::Bad { error: error.at(file.location(file.number)), text: file.excerpt() },
                });
            }
            self.file = None;
            let file = match self.files.advance(now)? {
                Next::Event(found) => AvroFile::open(found)?,
                Next::Commit => return Ok(Next::Commit),
                Next::End => return Ok(Next::End),
                _ => return Ok(Next::Pending),
            };
            let writer = self.schema.writer(&file.reader.text, &[]).map_err(|error| file.unfit(error))?;
            self.file = Some((file, writer));
        }
    }

    fn checkpoint(&self) -> Result<Vec<u8>> {
        self.files.checkpoint(self.file.as_ref().map_or(0, |(file, _)| file.number))
    }

    fn location(&self) -> String {
        self.file.as_ref().map(|(file, _)| file.location(file.number)).unwrap_or_default()
    }

    fn progress(&self) -> Option<Progress> {
        self.files.progress(self.file.as_ref().map_or(0.0, |(file, _)| file.share()))
    }

    fn holds_watermark(&self) -> bool {
        self.files.holds_watermark()
    }

    fn held_watermark(&mut self, proposed: Timestamp) -> Timestamp {
        self.files.watermark(proposed)
    }
}

/// A sink that writes each batch as one Avro file, exactly once, as [`ToFiles`] does.
pub struct ToAvroFiles {
    files: ToFiles,
    label: String,
    schema: Parsed,
    compression: AvroCompression,
}

impl ToAvroFiles {
    /// Writes records of this schema into a directory, which may be a store's URL.
    pub fn new(directory: impl AsRef<Path>, schema: &str) -> Result<Self> {
        let (label, schema) = (describe(directory.as_ref()), Parsed::new(schema, &[])?);
        Ok(ToAvroFiles { files: ToFiles::json(directory), label, schema, compression: AvroCompression::default() })
    }

    /// Sets the codec. Default: Snappy.
    #[must_use]
    pub fn compression(self, compression: AvroCompression) -> Self {
        ToAvroFiles { compression, ..self }
    }

    /// Sets how long a partition gathers events for one file. Default: 5 seconds.
    #[must_use]
    pub fn linger(self, linger: Duration) -> Self {
        ToAvroFiles { files: self.files.linger(linger), ..self }
    }
}

impl<T: Serialize> Sink<T> for ToAvroFiles {
    fn describe(&self) -> String {
        self.label.clone()
    }

    fn linger(&self) -> Duration {
        Sink::<T>::linger(&self.files)
    }

    fn publish(&self, id: &BatchId, events: Vec<(Timestamp, T)>) -> Result<()> {
        let content = container::write(&self.schema.document.text, self.compression, &events, |(_, event), out| {
            self.schema.write(event, out)
        })?;
        self.files.publish_encoded(id, "avro", (!events.is_empty()).then_some(Ok((Vec::new(), content))))
    }

    fn find_refused(&self, _: &BatchId, events: Vec<(Timestamp, T)>) -> Result<Vec<(usize, Error)>> {
        let failure = |event| contain(|| self.schema.write(event, &mut Vec::new())).err();
        Ok(events.iter().enumerate().filter_map(|(at, (_, event))| Some((at, failure(event)?))).collect())
    }
}
