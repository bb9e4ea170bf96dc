//! The file sink. Each batch becomes a file whose name follows from the batch's id, so publishing twice is harmless.

pub(crate) mod csv;
mod names;
mod publish;

use crate::source::place::{Place, redacted};
use chrono::{DateTime, Datelike, Timelike};
use flate2::Compression;
use flate2::write::GzEncoder;
use keystead_connectors::errors::shown;
use keystead_connectors::refused::find_refused;
use keystead_stream::{BatchId, Error, ErrorKind, Result, Sink, Timestamp};
use names::BatchName;
use parking_lot::Mutex;
use serde::Serialize;
use std::collections::BTreeMap;
use std::io::{self, Write};
use std::path::{Path, PathBuf};
use std::sync::OnceLock;
use std::time::Duration;

const DEFAULT_LINGER: Duration = Duration::from_secs(5);
/// Even without a failover, one in this many batches looks for leftovers.
const SWEEP_EVERY: u64 = 256;
/// The longest name of an object in S3, Google Cloud Storage and Azure.
const MAX_OBJECT_NAME_BYTES: usize = 1_024;

/// A sink that writes events to files in a directory, exactly once. A file is complete when it appears and never
/// changes. Every peer must see the same directory under the same path, which may be a
/// [store](keystead_connectors::store)'s URL.
pub struct ToFiles {
    directory: PathBuf,
    place: OnceLock<Result<Place>>,
    format: Format,
    layout: Layout,
    linger: Duration,
    /// For each partition, the launch and number of the batch that this peer published last.
    published: Mutex<BTreeMap<u32, (u64, u64)>>,
}

impl std::fmt::Debug for ToFiles {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("ToFiles")
            .field("directory", &redacted(&self.directory))
            .field("format", &self.format)
            .field("layout", &self.layout)
            .field("linger", &self.linger)
            .finish_non_exhaustive()
    }
}

#[derive(Clone, Copy, Debug)]
enum Format {
    Json,
    Csv,
}

#[derive(Clone, Copy, Debug)]
enum Layout {
    Flat,
    Days,
    Hours,
}

impl ToFiles {
    /// Writes `.jsonl` files, with one JSON value per line.
    pub fn json(directory: impl AsRef<Path>) -> Self {
        ToFiles::new(directory.as_ref(), Format::Json)
    }

    /// Writes `.csv` files with a header. Nested fields become columns such as `value.sum`. Text that a spreadsheet
    /// would take for a formula gets a leading apostrophe.
    pub fn csv(directory: impl AsRef<Path>) -> Self {
        ToFiles::new(directory.as_ref(), Format::Csv)
    }

    fn new(directory: &Path, format: Format) -> Self {
        let (directory, place) = (directory.to_owned(), OnceLock::new());
        ToFiles { directory, place, format, layout: Layout::Flat, linger: DEFAULT_LINGER, published: Mutex::default() }
    }

    /// Writes into a subdirectory for each day of event time (UTC), such as `date=2024-01-31`.
    #[must_use]
    pub fn by_day(self) -> Self {
        ToFiles { layout: Layout::Days, ..self }
    }

    /// Writes into a subdirectory for each hour of event time (UTC), such as `date=2024-01-31/hour=08`.
    #[must_use]
    pub fn by_hour(self) -> Self {
        ToFiles { layout: Layout::Hours, ..self }
    }

    /// Sets how long a partition gathers events for one file. Default: 5 seconds.
    #[must_use]
    pub fn linger(self, linger: Duration) -> Self {
        ToFiles { linger, ..self }
    }

    /// Publishes a batch in a format of the caller's: one file for each pair of subdirectories and content. With an
    /// extension that ends in `.gz` the content is compressed.
    pub fn publish_encoded(
        &self,
        id: &BatchId,
        extension: &'static str,
        files: impl IntoIterator<Item = Result<(Vec<String>, Vec<u8>)>>,
    ) -> Result<()> {
        let name = BatchName::new(id, extension);
        let place = self.place()?;
        let sweep = self.may_have_leftovers(id);
        for file in files {
            let (subdirectories, mut content) = file?;
            if extension.ends_with(".gz") {
                let mut encoder = GzEncoder::new(Vec::new(), Compression::default());
                encoder.write_all(&content)?;
                content = encoder.finish()?;
            }
            if let Some((bucket, folder)) = place.in_bucket(&place.path) {
                publish::put_once(bucket, folder, &subdirectories, &name, content)?;
                continue;
            }
            let inside: PathBuf = subdirectories.iter().collect();
            keystead_connectors::Allowlist::installed().check_file(&place.path.join(inside))?;
            let directory = publish::create_directories(&place.path, &subdirectories)
                .map_err(|error| write_error(&place.path, &error))?;
            publish::write_once(&directory, &name, &content).map_err(|error| write_error(&directory, &error))?;
            if sweep {
                publish::remove_leftovers(&directory, &name);
            }
        }
        Ok(())
    }

    /// Whether these subdirectories are what keeps a batch's file from being written: their names are too long or not
    /// allowed, or belong to files. Blocks.
    #[doc(hidden)]
    pub fn is_impossible(&self, id: &BatchId, extension: &'static str, subdirectories: &[String]) -> Result<bool> {
        let (name, place) = (BatchName::new(id, extension), self.place()?);
        let is_possible = |subdirectories: &[String]| match place.in_bucket(&place.path) {
            Some((_, folder)) => publish::object_name(folder, subdirectories, &name).len() <= MAX_OBJECT_NAME_BYTES,
            None => publish::is_possible(&place.path, subdirectories, &name),
        };
        if place.in_bucket(&place.path).is_none() {
            keystead_connectors::Allowlist::installed().check_file(&place.path)?;
        }
        Ok(is_possible(&[]) && !is_possible(subdirectories))
    }

    /// If the directory is in a store, reports a wrong URL, wrong credentials or a missing bucket. Writes nothing.
    /// Blocks.
    pub fn check(&self) -> Result<()> {
        let place = self.place()?;
        let Some((bucket, folder)) = place.in_bucket(&place.path) else { return Ok(()) };
        // Only a listing tells a missing bucket from a missing object. This one is empty, and so quick.
        bucket.objects_in(format!("{folder}/_keystead-check").trim_start_matches('/'), false).map(drop)
    }

    fn place(&self) -> Result<&Place> {
        self.place.get_or_init(|| Place::new(&self.directory)).as_ref().map_err(Error::clone)
    }

    /// A writer that crashed leaves its batch to be published again, by a peer that did not publish the one before.
    fn may_have_leftovers(&self, id: &BatchId) -> bool {
        let mut published = self.published.lock();
        let last = published.insert(id.partition, (id.launch, id.number));
        last != Some((id.launch, id.number.wrapping_sub(1))) || id.number.is_multiple_of(SWEEP_EVERY)
    }
}

impl Layout {
    /// The day and hour that name an event's directory. `None` in a flat layout and for events without a time.
    fn slot(self, time: Timestamp) -> Option<(chrono::NaiveDate, u32)> {
        let time = DateTime::from_timestamp_millis(time.0).filter(|time| (0..=9999).contains(&time.year()))?;
        match self {
            Layout::Flat => None,
            Layout::Days => Some((time.date_naive(), 0)),
            Layout::Hours => Some((time.date_naive(), time.hour())),
        }
    }

    fn subdirectories(self, slot: Option<(chrono::NaiveDate, u32)>) -> Vec<String> {
        let date = slot.map_or("date=none".to_owned(), |(date, _)| format!("date={date}"));
        let hour = slot.map_or("hour=none".to_owned(), |(_, hour)| format!("hour={hour:02}"));
        match self {
            Layout::Flat => vec![],
            Layout::Days => vec![date],
            Layout::Hours => vec![date, hour],
        }
    }
}

impl Format {
    fn encode<T: Serialize>(self, events: &[T]) -> serde_json::Result<Vec<u8>> {
        let values = events.iter().map(serde_json::to_string).collect::<Result<Vec<_>, _>>()?;
        match self {
            Format::Json => Ok((values.join("\n") + "\n").into_bytes()),
            Format::Csv => csv::table(&values),
        }
    }

    fn extension(self) -> &'static str {
        match self {
            Format::Json => "jsonl",
            Format::Csv => "csv",
        }
    }
}

impl<T: Serialize> Sink<T> for ToFiles {
    fn describe(&self) -> String {
        let layout = match self.layout {
            Layout::Flat => "",
            Layout::Days => ", by day",
            Layout::Hours => ", by hour",
        };
        format!("{} files in {}{layout}", self.format.extension(), redacted(&self.directory))
    }

    fn linger(&self) -> Duration {
        self.linger
    }

    fn needs_event_time(&self) -> bool {
        !matches!(self.layout, Layout::Flat)
    }

    fn publish(&self, id: &BatchId, events: Vec<(Timestamp, T)>) -> Result<()> {
        let mut slots = BTreeMap::<_, Vec<T>>::new();
        for (time, event) in events {
            slots.entry(self.layout.slot(time)).or_default().push(event);
        }
        let files = slots.into_iter().map(|(slot, events)| {
            let content = self.format.encode(&events).map_err(|error| {
                Error::new(ErrorKind::Fatal, format!("an event cannot be written: {error}"))
                    .at(redacted(&self.directory))
                    .with_remedy("map the events to a type that JSON can represent")
            })?;
            Ok((self.layout.subdirectories(slot), content))
        });
        self.publish_encoded(id, self.format.extension(), files)
    }

    fn find_refused(&self, _: &BatchId, events: Vec<(Timestamp, T)>) -> Result<Vec<(usize, Error)>> {
        let mut slots = events.iter().map(|(time, _)| self.layout.slot(*time));
        let mut tables = BTreeMap::<_, csv::Columns>::new();
        let encode = |event: &T| {
            let columns = tables.entry(slots.next()).or_default();
            let json = serde_json::to_string(event)?;
            if matches!(self.format, Format::Csv) {
                columns.row(&json)?;
            }
            Ok(())
        };
        find_refused(&events, encode, |_| Ok(Vec::new()))
    }
}

/// A full disk or an absent file server is retried; a wrong path is not.
fn write_error(directory: &Path, error: &io::Error) -> Error {
    use io::ErrorKind::*;
    let (kind, remedy) = match error.kind() {
        PermissionDenied | NotADirectory | AlreadyExists | ReadOnlyFilesystem | InvalidFilename | InvalidInput => {
            (ErrorKind::Fatal, "name a directory that every peer may write to")
        }
        _ => (ErrorKind::Unavailable, ""),
    };
    Error::new(kind, format!("the output cannot be written: {error}")).at(shown(directory)).with_remedy(remedy)
}
