//! The kind `demo`, which `keystead demo` launches: each customer's total over the past week, at every sale.

use super::rolling_total::AnyOrder;
use keystead_connectors::Decimal;
use keystead_files::{FileOptions, Files};
use keystead_stream::{
    Error, ErrorKind, ErrorPolicy, Next, Pipeline, Progress, Result, Source, SplitReader, Subscription, Timestamp, sum,
};
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};
use std::path::{Path, PathBuf};
use std::time::Duration;

/// The name of the kind.
pub const KIND: &str = "demo";
/// The uid of the rolling stage.
pub const TOTALS: &str = "totals";
/// The uid of the subscription.
pub const OUTPUT: &str = "output";
/// The width of a bucket, in seconds.
pub const BUCKET_SECONDS: i64 = 3600;
/// The buckets of the span: a week.
pub const BUCKETS: u32 = 7 * 24;

#[derive(Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Arguments {
    /// A CSV file.
    pub input: PathBuf,
    /// Whether its rows are invoice lines. Otherwise they have the fields of [`Event`].
    pub invoices: bool,
    /// Whether bad rows go to the dead letters instead of stopping the pipeline.
    pub skip_bad: bool,
    /// A file whose length is the number of events that the source may read. The demo extends it to pace the source,
    /// which works on whichever peer the source runs. One more than the input has lets the source reach its end.
    pub gate: PathBuf,
}

/// A purchase or a return of a customer.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Event {
    /// Its row in the input, from 1.
    pub row: u64,
    /// The key.
    pub customer: String,
    /// When it happened, in Unix seconds.
    pub time_s: i64,
    /// The amount; negative for a return.
    pub pence: i64,
}

impl Event {
    /// The bucket it falls into.
    pub fn bucket(&self) -> i64 {
        self.time_s.div_euclid(BUCKET_SECONDS)
    }
}

/// The output for one event.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct Total {
    pub row: u64,
    pub customer: String,
    pub pence: i64,
    /// The id of the process that computed it, by which the demo tells its peers apart.
    pub process: u32,
}

pub(super) fn define(p: &Pipeline, Arguments { input, invoices, skip_bad, gate }: Arguments) {
    if let Err(error) = super::check_input(&input, &FileOptions::default()) {
        return p.refuse(error);
    }
    p.on_error(if skip_bad { ErrorPolicy::DeadLetter } else { ErrorPolicy::Stop });
    let sales = match invoices {
        true => p.source("sales", Gated { files: invoice_lines(&input), gate }),
        false => p.source("sales", Gated { files: Files::<Event>::csv(&input), gate }),
    };
    let (bucket, process) = (Duration::from_secs(BUCKET_SECONDS.unsigned_abs()), std::process::id());
    let total =
        move |sale: Event, totals: &[i64]| Total { row: sale.row, customer: sale.customer, pence: totals[0], process };
    sales
        .event_time(|sale| Timestamp(sale.time_s.saturating_mul(1000)), AnyOrder)
        .key_by(|sale| sale.customer.clone())
        .rolling_with(TOTALS, [BUCKETS * bucket], bucket, sum(|sale: &Event| sale.pence), total)
        .sink(OUTPUT, Subscription::new());
}

/// The invoice lines of a file that name a customer.
pub fn invoice_lines(path: &Path) -> Files<InvoiceLine> {
    Files::csv(path)
        .row_number("row")
        .column("customer", "CustomerID")
        .column("time", "InvoiceDate")
        .column("quantity", "Quantity")
        .column("price", "UnitPrice")
        .skip_if_empty("customer")
}

/// An event that is read from an invoice line.
#[derive(Deserialize)]
#[serde(try_from = "Columns")]
pub struct InvoiceLine(Event);

#[derive(Deserialize)]
struct Columns {
    row: u64,
    customer: i64,
    time: Timestamp,
    quantity: Decimal,
    price: Decimal,
}

impl TryFrom<Columns> for InvoiceLine {
    type Error = &'static str;

    fn try_from(Columns { row, customer, time, quantity, price }: Columns) -> Result<Self, Self::Error> {
        let pence = quantity.checked_mul(price).and_then(|amount| amount.round_to_units(2));
        let pence = pence.ok_or("Quantity times UnitPrice does not fit into 64 bits")?;
        Ok(InvoiceLine(Event { row, customer: customer.to_string(), time_s: time.0.div_euclid(1000), pence }))
    }
}

impl From<InvoiceLine> for Event {
    fn from(line: InvoiceLine) -> Self {
        line.0
    }
}

/// Files that are read no further than [`Arguments::gate`] allows.
struct Gated<T> {
    files: Files<T>,
    gate: PathBuf,
}

impl<T: DeserializeOwned + Into<Event> + 'static> Source for Gated<T> {
    type Event = Event;

    fn describe(&self) -> String {
        self.files.describe()
    }

    fn open(&self, split: u32, checkpoint: Option<&[u8]>) -> Result<Box<dyn SplitReader<Event>>> {
        let damaged = || Error::new(ErrorKind::Fatal, "the demo's checkpoint is damaged");
        let parts = checkpoint.map(|bytes| bytes.split_first_chunk().ok_or_else(damaged)).transpose()?;
        let read = parts.map_or(0, |(read, _)| u64::from_be_bytes(*read));
        let files = self.files.open(split, parts.map(|(_, position)| position))?;
        Ok(Box::new(GatedReader { files, gate: self.gate.clone(), read, allowed: 0 }))
    }
}

struct GatedReader<T> {
    files: Box<dyn SplitReader<T>>,
    gate: PathBuf,
    /// The events returned. As eight big-endian bytes it precedes the checkpoint of the files.
    read: u64,
    allowed: u64,
}

impl<T: Into<Event>> SplitReader<Event> for GatedReader<T> {
    fn next(&mut self, now: Timestamp) -> Result<Next<Event>> {
        if self.read >= self.allowed {
            let unreadable = |error| Error::new(ErrorKind::Fatal, format!("the demo's gate cannot be read: {error}"));
            keystead_connectors::Allowlist::installed().check_file(self.gate.as_ref())?;
            self.allowed = std::fs::metadata(&self.gate).map_err(unreadable)?.len();
            if self.read >= self.allowed {
                return Ok(Next::Pending);
            }
        }
        Ok(match self.files.next(now)? {
            Next::Event(event) => {
                self.read += 1;
                Next::Event(event.into())
            }
            Next::Bad { error, text } => Next::Bad { error, text },
            Next::Commit => Next::Commit,
            Next::End => Next::End,
            _ => Next::Pending,
        })
    }

    fn checkpoint(&self) -> Result<Vec<u8>> {
        Ok([&self.read.to_be_bytes()[..], &self.files.checkpoint()?].concat())
    }

    fn location(&self) -> String {
        self.files.location()
    }

    fn progress(&self) -> Option<Progress> {
        self.files.progress()
    }
}
