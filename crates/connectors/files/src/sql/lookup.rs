//! Lookups in files: a peer holds all their rows in memory, by the join's key.

use super::Filesystem;
use foldhash::HashMap;
use keystead_connectors::sql::lookup::Lookup;
use keystead_connectors::sql::source::Source;
use keystead_connectors::sql::{Connector, Table};
use keystead_sql_types::data::{Row, Value, arrow, codec};
use keystead_stream::engine::Cancellation;
use keystead_stream::{Error, ErrorKind, Next, Result, Timestamp};
use parking_lot::Mutex;
use std::sync::Arc;
use std::time::{Duration, Instant};

const CACHE: &str = "lookup.cache";
const STRATEGY: &str = "lookup.full-cache.reload-strategy";
const INTERVAL: &str = "lookup.full-cache.periodic-reload.interval";
const MAX_SIZE: &str = "lookup.full-cache.max-size";
pub(super) const OPTIONS: [&str; 4] = [CACHE, STRATEGY, INTERVAL, MAX_SIZE];
const MONITOR_INTERVAL: &str = "source.monitor-interval";

const USUAL_MAX_BYTES: u64 = 128 << 20;
/// A lookup decodes all rows of its key, which takes many times this memory.
const MOST_BYTES_OF_KEY: usize = 1 << 20;
/// About what the hash table and the allocator add to a key.
const BYTES_PER_KEY: usize = 112;

pub(super) struct Options {
    interval: Option<Duration>,
    max_bytes: u64,
}

impl Options {
    pub(super) fn new(table: &Table) -> Result<Options> {
        table.choice(CACHE, &["FULL"])?;
        if table.choice(STRATEGY, &["PERIODIC"])?.is_some() {
            table.required(INTERVAL)?;
        }
        let interval = table.duration(INTERVAL)?.or(table.duration(MONITOR_INTERVAL)?);
        Ok(Options {
            interval: interval.map(|interval| interval.max(Duration::from_secs(1))),
            max_bytes: table.size(MAX_SIZE)?.unwrap_or(USUAL_MAX_BYTES),
        })
    }
}

pub(super) fn new(table: &Table, keys: &[(usize, usize)]) -> Result<Lookup> {
    if keys.is_empty() {
        return Err(table.invalid("a lookup needs a key").with_remedy("compare one of its columns with `=` in ON"));
    }
    let (options, mut table) = (Options::new(table)?, table.clone());
    table.options.remove(MONITOR_INTERVAL);
    let source = Filesystem.source(&table, &Vec::from_iter(0..table.physical().len()))?;
    let (of_input, key): (Vec<usize>, Vec<usize>) = keys.iter().copied().unzip();
    let cache = Cache { table, source, key, options, loaded: Mutex::default() };
    Ok(Lookup {
        key: Arc::new(move |row, out| put_key(row, &of_input, out)),
        find: Arc::new(move |key, cx| cache.find(key, cx.now())),
        compares_text: false,
    })
}

fn put_key(row: &[Value], columns: &[usize], out: &mut Vec<u8>) {
    columns.iter().for_each(|at| codec::put_key(out, &row[*at]));
}

/// The encoded rows of each key, one after the other.
type Rows = HashMap<Vec<u8>, Vec<u8>>;

/// The partitions of a peer share it.
struct Cache {
    table: Table,
    source: Source,
    key: Vec<usize>,
    options: Options,
    loaded: Mutex<Option<(Timestamp, Rows)>>,
}

impl Cache {
    fn find(&self, key: &[u8], now: Timestamp) -> Result<Vec<Row>> {
        let mut loaded = loop {
            if let Some(loaded) = self.loaded.try_lock_for(Duration::from_secs(1)) {
                break loaded;
            }
            go_on()?;
        };
        // The old rows go first, so that the limit also holds during a reload.
        loaded.take_if(|(since, _)| self.options.interval.is_some_and(|interval| now >= *since + interval));
        if loaded.is_none() {
            // The interval begins after the load, or a slow one would be repeated at every step.
            #[expect(clippy::disallowed_methods, reason = "files are outside the simulation")]
            let began = Instant::now();
            let rows = self.load(now).map_err(of_whole_table)?;
            *loaded = Some((now + began.elapsed(), rows));
        }
        let mut values = Vec::new();
        if let Some(encoded) = loaded.as_ref().and_then(|(_, rows)| rows.get(key)) {
            if encoded.len() > MOST_BYTES_OF_KEY {
                let error = self.table.invalid("the rows for one key of a lookup take more than 1 MiB");
                return Err(of_whole_table(error.with_remedy("compare more of its columns with `=` in ON")));
            }
            codec::read_row(encoded, &mut values)?;
        }
        drop(loaded);
        let width = self.table.physical().len();
        Ok(if values.len() == width { vec![values] } else { values.chunks(width).map(<[Value]>::to_vec).collect() })
    }

    fn load(&self, now: Timestamp) -> Result<Rows> {
        let (mut rows, mut bytes) = (Rows::default(), 0);
        for split in 0..self.source.splits {
            let mut reader = (self.source.open)(split, None)?;
            loop {
                go_on()?;
                match reader.next(now)? {
                    Next::Event(batch) => {
                        bytes += arrow::to_rows(&batch.rows)?.iter().map(|row| self.add(row, &mut rows)).sum::<usize>();
                    }
                    Next::Bad { error, .. } => return Err(error),
                    Next::End => break,
                    _ => {}
                }
                if bytes as u64 > self.options.max_bytes {
                    let cause = format!("the rows for lookups take more than {} bytes", self.options.max_bytes);
                    let remedy = format!("raise '{MAX_SIZE}', or insert them into a table of the grid and join that");
                    return Err(self.table.invalid(cause).with_remedy(remedy));
                }
            }
        }
        Ok(rows)
    }

    /// Returns the memory that the row has taken.
    fn add(&self, row: &[Value], rows: &mut Rows) -> usize {
        let mut key = Vec::new();
        put_key(row, &self.key, &mut key);
        let of_key = key.capacity() + BYTES_PER_KEY;
        let encoded = rows.entry(key).or_default();
        let before = encoded.capacity();
        codec::put_row(encoded, row);
        encoded.capacity() - before + if before == 0 { of_key } else { 0 }
    }
}

/// Loading may take longer than an operator is given for one row.
fn go_on() -> Result<()> {
    Cancellation::current().note_wait();
    Cancellation::check()
}

/// The row that is being joined is not at fault, so no error policy may drop it.
fn of_whole_table(error: Error) -> Error {
    match error.kind() {
        ErrorKind::Unavailable | ErrorKind::Fatal => error,
        _ => Error::new(ErrorKind::Fatal, error.cause()).at(error.location()).with_remedy(error.remedy()),
    }
}
