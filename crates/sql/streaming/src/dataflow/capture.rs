//! The source that the captured tables of one database share. Its watermark is the lowest of theirs.
//!
//! The checkpoint is persisted: [`VERSION`] | the scans' watermarks (8 each, big-endian), after their varint length |
//! the reader's checkpoint.

use super::source::Program;
use super::steps::{self, Target};
use crate::data::Row;
use crate::functions::{Functions, clock};
use crate::plan::Scan;
use crate::tables::secrets::Resolver;
use crate::tables::{Connectors, Table, cdc};
use keystead_cdc::sql::{capture, idle_timeout};
use keystead_connectors::change::{Capture, ChangeLog, ChangeReader};
use keystead_connectors::sql::Connector;
use keystead_stream::engine::{Code, ExternalResource, Output, Read, Reader, Role, varint};
use keystead_stream::{Error, ErrorKind, Next, Progress, Result, Timestamp};
use std::sync::Arc;
use std::time::Duration;

const VERSION: u8 = 1;
const RETAINED_GAUGE: &str = "retained_log_bytes";

/// The label and role of the source of these scans. It can be idle if all tables with a watermark can.
pub(super) fn node(table: &Table, scans: &[(usize, &Scan)], connectors: Connectors) -> Result<(String, Role)> {
    let timed = scans.iter().filter(|(_, scan)| scan.watermark.is_some());
    let timeouts: Option<Vec<Duration>> = timed.map(|(_, scan)| idle_timeout(&scan.table)).collect::<Result<_>>()?;
    let idle_after_ms = timeouts.into_iter().flatten().max().map(|idle| idle.as_millis() as u64);
    let log = connectors.find(table)?.change_log(&Resolver::placeholders(table))?;
    Ok((log.describe(), Role::Source { splits: 1, idle_after_ms }))
}

/// A table's database, with the secrets that it has at each use.
#[derive(Clone)]
pub(super) struct Database {
    table: Table,
    resolver: Resolver,
    connector: &'static dyn Connector,
}

impl Database {
    pub(super) fn new(table: &Table, functions: &Functions, connectors: Connectors) -> Result<Database> {
        Ok(Database { table: table.clone(), resolver: Resolver::of(functions), connector: connectors.find(table)? })
    }

    fn with<T>(&self, work: impl FnOnce(&dyn ChangeLog) -> Result<T>) -> Result<T> {
        let Database { table, resolver, connector } = self;
        work(&*connector.change_log(&resolver.resolve(table)?)?).map_err(|error| resolver.judge(table, error))
    }
}

impl ExternalResource for Database {
    fn release(&self, checkpoint: &[u8]) -> Result<()> {
        self.with(|log| log.release(split_checkpoint(checkpoint)?.1))
    }

    fn warning(&self, checkpoint: &[u8]) -> Result<Option<Error>> {
        self.with(|log| log.warning(split_checkpoint(checkpoint)?.1))
    }
}

fn split_checkpoint(checkpoint: &[u8]) -> Result<(&[u8], &[u8])> {
    let parts = checkpoint.strip_prefix(&[VERSION]).and_then(|mut rest| Some((varint::take_bytes(&mut rest)?, rest)));
    parts.ok_or_else(|| Error::new(ErrorKind::Fatal, "a source's checkpoint is damaged or from a newer version"))
}

/// One scan of the source.
#[derive(Clone)]
pub(super) struct Lane {
    capture: Capture,
    decoder: cdc::Decoder,
    program: Program,
    watermark: Timestamp,
    idle_timeout: Option<Duration>,
    silent_since: Option<Timestamp>,
}

impl Lane {
    pub(super) fn new(scan: &Scan, program: Program) -> Result<Lane> {
        let (capture, idle_timeout) = (capture(&scan.table, &scan.read)?, idle_timeout(&scan.table)?);
        Ok(Lane {
            capture,
            decoder: cdc::Decoder::new(scan)?,
            program,
            watermark: Timestamp::MIN,
            idle_timeout,
            silent_since: None,
        })
    }

    fn delete(&mut self, mut row: Row, out: &mut Output) -> Result<()> {
        // A computed time may fail for the values that the row lacks. The stored row has the right one.
        let time = self.program.compute(&row, 0, out).map_or(out.watermark(), |(time, _)| time);
        row.resize(self.program.calc.projection.len(), Default::default());
        let mut to = Target { out, location: &|| self.decoder.location.clone() };
        let pushed = steps::push(&mut self.program.steps, Some((time, &row)), None, &mut to);
        pushed.or_else(|error| to.reject(error, &row, &self.program.calc.input))
    }

    fn add(&mut self, row: Row, out: &mut Output) -> Result<()> {
        let (program, location) = (&mut self.program, &|| self.decoder.location.clone());
        let mut to = Target { out, location };
        let pushed = program.compute(&row, 1, to.out).and_then(|(time, watermark)| {
            self.watermark = self.watermark.max(watermark.unwrap_or(Timestamp::MIN));
            steps::push(&mut program.steps, None, Some((time, &program.calc.rows[1])), &mut to)
        });
        pushed.or_else(|error| to.reject(error, &row, &program.calc.input))?;
        self.decoder.spare = row;
        Ok(())
    }
}

pub(super) fn code(database: Database, lanes: Vec<Lane>) -> Code {
    let captures: Vec<Capture> = lanes.iter().map(|lane| lane.capture.clone()).collect();
    Code::Source(Arc::new(move |_, checkpoint| {
        let (watermarks, position) = checkpoint.map(split_checkpoint).transpose()?.unzip();
        let mut lanes = lanes.clone();
        for (lane, stored) in lanes.iter_mut().zip(watermarks.unwrap_or_default().as_chunks().0) {
            lane.watermark = Timestamp(i64::from_be_bytes(*stored));
        }
        Ok(Box::new(CaptureReader { reader: database.with(|log| log.open(&captures, position))?, lanes }))
    }))
}

struct CaptureReader {
    reader: Box<dyn ChangeReader>,
    lanes: Vec<Lane>,
}

impl CaptureReader {
    /// The lowest of the tables that are not idle, or the highest if all are.
    fn watermark(&mut self, now: Timestamp) -> Timestamp {
        let (mut lowest, mut highest) = (None, Timestamp::MIN);
        for lane in self.lanes.iter_mut().filter(|lane| lane.program.timing.is_some()) {
            let watermark = match lane.program.is_on_clock() {
                true => now.previous(),
                false if self.reader.is_out_of_order() => return Timestamp::MIN,
                false => lane.watermark,
            };
            let since = *lane.silent_since.get_or_insert(now);
            if lane.idle_timeout.is_none_or(|timeout| now < since + timeout) {
                lowest = Some(lowest.map_or(watermark, |lowest| watermark.min(lowest)));
            }
            highest = highest.max(watermark);
        }
        lowest.unwrap_or(highest)
    }
}

impl Reader for CaptureReader {
    fn is_backfilling(&self) -> bool {
        self.reader.is_out_of_order()
    }

    fn is_cheap_to_poll(&self) -> bool {
        true
    }

    fn read(&mut self, now: Timestamp, out: &mut Output) -> Result<Read> {
        let read = match self.reader.next(now)? {
            Next::Event(change) => {
                let lane = &mut self.lanes[change.capture];
                // The clock of a peer that takes the source over may be behind.
                let least = Timestamp(out.watermark().0.saturating_add(1));
                clock::set(if lane.program.is_on_clock() { now.max(least) } else { now });
                lane.silent_since = None;
                let (deleted, added) = lane.decoder.decode(&change, out)?;
                deleted.into_iter().try_for_each(|row| lane.delete(row, out))?;
                added.map_or(Ok(()), |row| lane.add(row, out))?;
                Read::Event
            }
            Next::Bad { error, text } => out.reject(error, &text).map(|()| Read::Event)?,
            Next::Lost => {
                // All tables will be read again, and the stored watermarks may be those of other scans.
                self.lanes.iter_mut().for_each(|lane| lane.watermark = Timestamp::MIN);
                Read::Event
            }
            Next::Commit => {
                out.metrics().gauge(RETAINED_GAUGE, self.reader.retained_bytes() as f64);
                Read::Commit
            }
            _ => Read::Pending,
        };
        out.advance_watermark(self.watermark(now));
        Ok(read)
    }

    fn checkpoint(&self) -> Result<Vec<u8>> {
        let mut checkpoint = vec![VERSION];
        let watermarks = Vec::from_iter(self.lanes.iter().flat_map(|lane| lane.watermark.0.to_be_bytes()));
        varint::put_bytes(&mut checkpoint, &watermarks);
        self.reader.checkpoint(&mut checkpoint).map(|()| checkpoint)
    }

    fn progress(&self) -> Option<Progress> {
        self.reader.progress()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_checkpoint_has_golden_bytes() {
        let parts = split_checkpoint(b"\x01\x08\0\0\0\0\0\0\0\x07position");
        assert_eq!(parts, Ok((&7_i64.to_be_bytes()[..], &b"position"[..])));
        assert!(split_checkpoint(b"\x02\0").is_err() && split_checkpoint(b"\x01\x08\0").is_err());
    }
}
