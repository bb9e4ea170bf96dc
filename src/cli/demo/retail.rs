//! Reads the demo's input with the file source before any peer starts, to report malformed rows early and to feed the
//! independent computation.

#[cfg(test)]
pub(crate) mod tests;

use super::Mode;
use super::event::{BUCKETS, Event};
use crate::error::{Code, Error, Result};
use crate::stream::builtin::demo::invoice_lines;
use crate::stream::{self, Next, Source, Timestamp};
use std::collections::HashMap;
use std::fs::File;
use std::io::{self, Read};
use std::path::{Path, PathBuf};
use tempfile::NamedTempFile;

/// Maximum number of malformed rows listed in an error.
const NAMED_MAX: usize = 5;
/// Maximum size copied from a pipe, in GiB.
const PIPE_GIB: u64 = 1;
/// Limit on the sum of all amounts, so that no total and no difference of two totals overflows.
const PENCE_MAX: u64 = 1 << 61;

/// The contents of an input file.
#[derive(Debug, Default, PartialEq, Eq)]
pub(super) struct Input {
    /// Its events.
    pub(super) events: Vec<Event>,
    /// Malformed rows that were skipped.
    pub(super) skipped: u64,
}

/// A file of invoice lines that can be read more than once.
pub(super) struct InputFile {
    named: PathBuf,
    /// The content of a pipe.
    copy: Option<NamedTempFile>,
}

impl InputFile {
    /// # Errors
    /// `InvalidConfig` when the file cannot be read.
    pub(super) fn open(path: &Path) -> Result<InputFile> {
        let copy = || {
            let file = File::open(path)?;
            match file.metadata()? {
                metadata if metadata.is_file() => Ok(None),
                metadata if metadata.is_dir() => Err(io::Error::other("it is a directory")),
                _ => copy_of_pipe(file).map(Some),
            }
        };
        let copy = copy().map_err(|error| {
            Error::new(Code::InvalidConfig, format!("the input cannot be read: {error}"))
                .at(format!("option input, {}", path.display()))
                .remedy("name a CSV file")
        })?;
        Ok(InputFile { named: path.to_owned(), copy })
    }

    /// The path to read the content from.
    pub(super) fn path(&self) -> &Path {
        self.copy.as_ref().map_or(&self.named, NamedTempFile::path)
    }

    /// Reads one event for each row that names a customer. With `skip_bad`, malformed rows are skipped and counted.
    ///
    /// # Errors
    /// `InvalidRequest` with file, line, column and cause if the file is not an invoice table or, without `skip_bad`,
    /// has malformed rows.
    pub(super) fn read(&self, skip_bad: bool, mode: Mode) -> Result<Input> {
        let name = self.named.display().to_string();
        let refuse = |what: &str, remedy: &str| Error::new(Code::InvalidRequest, what).at(&name).remedy(remedy);
        if std::fs::metadata(self.path()).is_ok_and(|metadata| metadata.len() == 0) {
            return Err(refuse("the file is empty: it has no header", COLUMNS).at(format!("{name}:1")));
        }
        let unreadable = |error: stream::Error| {
            // The demo has none of the source's options.
            let remedy = if error.remedy().contains("option") { COLUMNS } else { error.remedy() };
            let line = line_of(error.location()).map(|line| format!(":{line}")).unwrap_or_default();
            refuse(error.cause(), remedy).at(format!("{name}{line}"))
        };
        let mut rows = invoice_lines(self.path()).open(0, None).map_err(unreadable)?;
        let (mut events, mut broken, mut newest) = (Vec::new(), Broken::default(), Newest::default());
        loop {
            match rows.next(Timestamp::MAX).map_err(unreadable)? {
                Next::Event(line) => {
                    let event = Event::from(line);
                    match (mode == Mode::Tasks).then(|| newest.too_old(&event)).flatten() {
                        Some(cause) => broken.note(&rows.location(), &cause),
                        None => events.push(event),
                    }
                }
                Next::Bad { error, .. } => broken.note(error.location(), error.cause()),
                Next::End => break,
                _ => {}
            }
        }
        if broken.count > 0 && !skip_bad {
            return Err(refuse(&broken.summary(), "correct the rows, or leave them out with --skip-bad"));
        }
        if events.iter().fold(0_u64, |all, event| all.saturating_add(event.pence.unsigned_abs())) > PENCE_MAX {
            return Err(refuse("the amounts add up to more than 2^61 pence", "check Quantity and UnitPrice"));
        }
        Ok(Input { events, skipped: broken.count })
    }
}

const COLUMNS: &str = "name a CSV file with the columns CustomerID, InvoiceDate, Quantity and UnitPrice";

fn copy_of_pipe(pipe: File) -> io::Result<NamedTempFile> {
    let mut copy = tempfile::Builder::new().prefix("keystead-input-").tempfile()?;
    if io::copy(&mut pipe.take((PIPE_GIB << 30) + 1), &mut copy)? > PIPE_GIB << 30 {
        return Err(io::Error::other(format!("it is a pipe or device with more than {PIPE_GIB} GiB")));
    }
    Ok(copy)
}

/// The line, and the column if there is one, of a location that the file source gives.
fn line_of(location: &str) -> Option<&str> {
    location.rsplit_once(", line ").map(|(_, line)| line)
}

/// Each customer's newest bucket so far, and the row that it came from.
#[derive(Default)]
struct Newest(HashMap<String, (i64, u64)>);

impl Newest {
    /// Why the task would refuse the event: it has dropped the buckets that are a week behind the newest.
    fn too_old(&mut self, event: &Event) -> Option<String> {
        let bucket = event.bucket();
        match self.0.get(&event.customer).copied() {
            Some((newest, row)) if bucket <= newest - i64::from(BUCKETS) => {
                return Some(format!(
                    "row {row} of the same customer is over a week newer, but comes earlier in the file"
                ));
            }
            Some((newest, _)) if newest >= bucket => {}
            _ => _ = self.0.insert(event.customer.clone(), (bucket, event.row)),
        }
        None
    }
}

/// The number of malformed rows, and the errors of the first few.
#[derive(Default)]
struct Broken {
    count: u64,
    named: Vec<String>,
}

impl Broken {
    fn note(&mut self, location: &str, cause: &str) {
        self.count += 1;
        if self.named.len() < NAMED_MAX {
            self.named.push(format!("line {}: {cause}", line_of(location).unwrap_or("?")));
        }
    }

    fn summary(&self) -> String {
        let more = self.count - self.named.len() as u64;
        let more = if more == 0 { String::new() } else { format!("; and {more} more") };
        let rows = if self.count == 1 { "row is" } else { "rows are" };
        format!("{} {rows} broken: {}{more}", self.count, self.named.join("; "))
    }
}
