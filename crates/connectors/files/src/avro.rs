//! The source and the sink of Avro container files.

use crate::{BinaryFiles, FileOptions, ToFiles};
use keystead_connectors::store;
use keystead_formats::avro::codec::Parsed;
use keystead_formats::avro::container::{self, AvroCompression};
use keystead_formats::avro::file::AvroFile;
use keystead_formats::errors::shown;
use keystead_stream::engine::contain;
use keystead_stream::{BatchId, Error, Next, Progress, Result, Sink, Source, SplitReader, Timestamp};
use serde::Serialize;
use serde::de::DeserializeOwned;
use std::marker::PhantomData;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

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
                    Err(error) => Next::Bad { error: error.at(file.location(file.number())), text: file.excerpt() },
                });
            }
            self.file = None;
            let file = match self.files.advance(now)? {
                Next::Event(found) => AvroFile::open(found)?,
                Next::Commit => return Ok(Next::Commit),
                Next::End => return Ok(Next::End),
                _ => return Ok(Next::Pending),
            };
            let writer = file.writer_schema(&self.schema)?;
            self.file = Some((file, writer));
        }
    }

    fn checkpoint(&self) -> Result<Vec<u8>> {
        self.files.checkpoint(self.file.as_ref().map_or(0, |(file, _)| file.number()))
    }

    fn location(&self) -> String {
        self.file.as_ref().map(|(file, _)| file.location(file.number())).unwrap_or_default()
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
        let content = container::write(self.schema.text(), self.compression, &events, |(_, event), out| {
            self.schema.write(event, out)
        })?;
        self.files.publish_encoded(id, "avro", (!events.is_empty()).then_some(Ok((Vec::new(), content))))
    }

    fn find_refused(&self, _: &BatchId, events: Vec<(Timestamp, T)>) -> Result<Vec<(usize, Error)>> {
        let failure = |event| contain(|| self.schema.write(event, &mut Vec::new())).err();
        Ok(events.iter().enumerate().filter_map(|(at, (_, event))| Some((at, failure(event)?))).collect())
    }
}
