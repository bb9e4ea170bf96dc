//! The file source. `queue` lists the files, `input` and `decode` supply text, `table` and `lines` parse it.

mod columns;
mod decode;
pub(crate) mod errors;
mod folded;
mod input;
mod item;
pub(crate) mod limits;
mod lines;
mod listing;
mod migrate;
mod open_file;
pub(crate) mod place;
mod position;
mod queue;
pub(crate) mod raw;
mod reader;
mod table;
mod watch;

use crate::options::{FileFormat, FileOptions};
use keystead_connectors::errors::invalid;
use keystead_connectors::errors::{listed, quoted};
use keystead_formats::values::names::fields_of;
use keystead_formats::{DateOrder, DecimalMark, TimeUnit};
use keystead_stream::{Next, Result, Source, SplitReader, Timestamp};
use reader::Reader;
use serde::de::DeserializeOwned;
use std::marker::PhantomData;
use std::path::{Path, PathBuf};
use std::time::Duration;

/// A source that reads events from a file, the files in a directory, or the matches of a glob, in name order.
///
/// Compression with gzip, the encoding, the delimiter and the header row are detected. Every peer must see the same
/// files under the same path, which may be a [store](keystead_connectors::store)'s URL.
/// docs/FILES.md lists what is accepted.
///
/// ```
/// use keystead_connectors::Decimal;
/// use keystead_files::Files;
/// use keystead_stream::Timestamp;
///
/// #[derive(serde::Deserialize)]
/// struct Sale { customer: Option<u64>, at: Timestamp, unit_price: Decimal }
///
/// let sales = Files::<Sale>::csv("sales/*.csv").column("customer", "CustomerID").column("at", "InvoiceDate");
/// ```
pub struct Files<T> {
    path: PathBuf,
    options: FileOptions,
    event: PhantomData<fn() -> T>,
}

impl Files<String> {
    /// Reads each line as a string, without its line break.
    pub fn lines(path: impl AsRef<Path>) -> Self {
        Files::of(path, FileFormat::Lines)
    }
}

impl<T> Files<T> {
    /// Reads each row of a table as a `T`. Columns are matched to fields by name.
    pub fn csv(path: impl AsRef<Path>) -> Self {
        Files::of(path, FileFormat::Csv)
    }

    /// Reads each line as a `T` in JSON.
    pub fn json(path: impl AsRef<Path>) -> Self {
        Files::of(path, FileFormat::Json)
    }

    /// Reads with options that are given as data. Without a format, each file's name decides between CSV and JSON.
    pub fn new(path: impl AsRef<Path>, options: FileOptions) -> Self {
        Files { path: path.as_ref().to_owned(), options, event: PhantomData }
    }

    fn of(path: impl AsRef<Path>, format: FileFormat) -> Self {
        Files::new(path, FileOptions { format: Some(format), ..FileOptions::default() })
    }

    fn with(mut self, change: impl FnOnce(&mut FileOptions)) -> Self {
        change(&mut self.options);
        self
    }

    /// Never ends, and looks for new files at this interval.
    #[must_use]
    pub fn watch(self, interval: Duration) -> Self {
        self.with(|options| options.watch_ms = Some(interval.as_millis().try_into().unwrap_or(u64::MAX)))
    }

    /// Reads `field` from this column or JSON key. A CSV file must have the column, even for an optional field.
    #[must_use]
    pub fn column(self, field: impl Into<String>, column: impl Into<String>) -> Self {
        self.with(|options| _ = options.columns.insert(field.into(), column.into()))
    }

    /// Fills `field` with the number of the data row: from 1, across all files. Headers and empty lines do not count;
    /// bad rows, rows that are left out and rows of bare delimiters do.
    #[must_use]
    pub fn row_number(self, field: impl Into<String>) -> Self {
        self.with(|options| options.row_number = Some(field.into()))
    }

    /// Leaves out the rows in which `field` is empty, without looking at their other values.
    #[must_use]
    pub fn skip_if_empty(self, field: impl Into<String>) -> Self {
        self.with(|options| options.skip_if_empty.push(field.into()))
    }

    /// Treats this text, such as `NA`, as an empty cell.
    #[must_use]
    pub fn null(self, text: impl Into<String>) -> Self {
        self.with(|options| options.nulls.push(text.into()))
    }

    /// Names the encoding of files without a byte order mark, such as `windows-1251` or `shift_jis`.
    #[must_use]
    pub fn encoding(self, label: impl Into<String>) -> Self {
        self.with(|options| options.encoding = Some(label.into()))
    }

    /// Sets the character between cells.
    #[must_use]
    pub fn delimiter(self, delimiter: char) -> Self {
        self.with(|options| options.delimiter = Some(delimiter))
    }

    /// Ignores the first lines of each file.
    #[must_use]
    pub fn skip_lines(self, lines: u32) -> Self {
        self.with(|options| options.skip_lines = lines)
    }

    /// Reads CSV without a header. The columns are the fields in order, or are chosen by number, from `"1"`, with
    /// [`Files::column`].
    #[must_use]
    pub fn no_header(self) -> Self {
        self.with(|options| options.no_header = true)
    }

    /// Keeps a CSV cell's first `'` even before text that a spreadsheet would evaluate.
    #[must_use]
    pub fn keep_apostrophes(self) -> Self {
        self.with(|options| options.keeps_apostrophes = true)
    }

    /// Sets the decimal mark, which settles `1,234`.
    #[must_use]
    pub fn decimal(self, mark: DecimalMark) -> Self {
        self.with(|options| options.decimal = Some(mark))
    }

    /// Sets the order of day and month, which settles `01/02/2024`.
    #[must_use]
    pub fn date_order(self, order: DateOrder) -> Self {
        self.with(|options| options.date_order = Some(order))
    }

    /// Reads times in this `strftime` format only.
    #[must_use]
    pub fn date_format(self, format: impl Into<String>) -> Self {
        self.with(|options| options.date_format = Some(format.into()))
    }

    /// Sets the offset of times that have none, such as `+01:00`.
    #[must_use]
    pub fn utc_offset(self, offset: impl Into<String>) -> Self {
        self.with(|options| options.utc_offset = Some(offset.into()))
    }

    /// Sets the unit of times that are written as numbers.
    #[must_use]
    pub fn time_unit(self, unit: TimeUnit) -> Self {
        self.with(|options| options.time_unit = Some(unit))
    }
}

impl<T: DeserializeOwned + 'static> Files<T> {
    /// Reads up to the first row on this machine, to report wrong options, a wrong path or a missing column before a
    /// launch. A bad row is not an error here. Blocks.
    pub fn check(&self) -> Result<()> {
        let mut reader = self.open(0, None)?;
        while matches!(reader.next(Timestamp::MAX)?, Next::Commit) {}
        Ok(())
    }

    fn validate(&self) -> Result<()> {
        let options = &self.options;
        options.validate()?;
        let fields = fields_of::<T>();
        let mut named = options.columns.keys().chain(&options.skip_if_empty).chain(&options.row_number);
        let has_fields = options.format != Some(FileFormat::Lines);
        match named.find(|name| !has_fields || !(fields.is_empty() || fields.contains(&name.as_str()))) {
            Some(name) => {
                Err(invalid(format!("the event has no field {}; its fields are {}", quoted(name), listed(fields))))
            }
            None => Ok(()),
        }
    }
}

impl<T: DeserializeOwned + 'static> Source for Files<T> {
    type Event = T;

    fn describe(&self) -> String {
        let format = match self.options.format {
            Some(FileFormat::Csv) => "CSV files",
            Some(FileFormat::Json) => "JSON lines files",
            Some(FileFormat::Lines) => "text files",
            None => "files",
        };
        let watched = self.options.watch_ms.map(|interval| format!(", watched every {interval} ms"));
        format!("{format} {}{}", place::redacted(&self.path), watched.unwrap_or_default())
    }

    fn is_portable(&self) -> bool {
        keystead_connectors::store::is_shared(&self.path)
    }

    fn open(&self, _split: u32, checkpoint: Option<&[u8]>) -> Result<Box<dyn SplitReader<T>>> {
        self.validate()?;
        Ok(Box::new(Reader::open::<T>(&self.path, &self.options, checkpoint)?))
    }
}

impl<T> Clone for Files<T> {
    fn clone(&self) -> Self {
        Files::new(&self.path, self.options.clone())
    }
}

impl<T> std::fmt::Debug for Files<T> {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Files").field("path", &place::redacted(&self.path)).field("options", &self.options).finish()
    }
}
