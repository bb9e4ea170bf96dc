//! Reads the state of a step's keys in one sorted pass, if its partition is on disk.
//!
//! An operator does not say what it will read. So a step notes which states and sub-keys it has read for many keys, such
//! as a total or the current window, and the next step reads those ahead for its own keys. A wrong guess only costs time.

use crate::errors::unavailable;
use crate::exchange::Received;
use crate::host::ShardHost;
use bytes::{Bytes, BytesMut};
use keystead_partition::ReadAhead;
use keystead_stream::Result;
use keystead_stream::engine::rows::{self, Table};
use keystead_stream::engine::{Host, MapValue, Scope, StoredRow, TimerIndex};
use parking_lot::Mutex;
use std::collections::VecDeque;
use tokio::sync::OwnedSemaphorePermit;

/// The most states and sub-keys that a step counts.
const MOST_SHAPES: usize = 8;
/// One is read ahead if it was read for at least one in this many records.
const RECORDS_PER_READ: u64 = 16;
/// Fewer keys rarely share a block.
const LEAST_RECORDS: usize = 8;
/// Beyond this many bytes, or what the peer lends it, a step reads its rows one by one.
const MOST_BYTES: usize = 4 << 20;
/// What a row takes in a batch besides its key and value.
const ROW_OVERHEAD: usize = 112;

/// The rows that a step has read ahead, and the memory that was lent for them.
pub(super) type Ahead = (ReadAhead, OwnedSemaphorePermit);

/// A state's id and a sub-key.
type Shape = (u32, Vec<u8>);

/// What a stage's last step has read.
#[derive(Default)]
pub(super) struct Habits {
    shapes: Vec<Shape>,
    records: usize,
}

impl Habits {
    /// Reads ahead for the first `limit` records at most. Keep the result until the step has been applied, which looks
    /// up the rows that it writes.
    pub fn read_ahead(&self, host: &ShardHost, input: &VecDeque<Received>, limit: usize) -> Result<Option<Ahead>> {
        if self.shapes.is_empty() {
            return Ok(None);
        }
        // A step may end before its limit, because its output is full.
        let (limit, replica) = (limit.min(2 * self.records + LEAST_RECORDS), &host.rows.replica);
        let (rows, bytes, _) = replica.size();
        let row_bytes = ROW_OVERHEAD + bytes / rows.max(1);
        let needed = (limit * self.shapes.len()).saturating_mul(row_bytes).min(MOST_BYTES);
        let Some(loan) = replica.memory().lend_for_reading_ahead(needed) else { return Ok(None) };
        let room = loan.num_permits() << 10;
        let (mut wanted, mut buffer, mut taken) = (Vec::new(), BytesMut::new(), 0);
        for scope in scopes(input).take(limit).filter(|scope| host.slots.contains(&scope.slot)) {
            if taken >= room {
                break;
            }
            for (id, sub) in &self.shapes {
                let row = rows::key(Table::State, *id, scope, sub);
                if buffer.capacity() < row.len() {
                    buffer.reserve(row.len().max(16 << 10));
                }
                buffer.extend_from_slice(&row);
                wanted.push(buffer.split().freeze());
                taken += row_bytes.max(ROW_OVERHEAD + row.len());
            }
        }
        if wanted.len() < LEAST_RECORDS {
            return Ok(None);
        }
        Ok(replica.read_ahead(wanted, room).map_err(unavailable)?.map(|ahead| (ahead, loan)))
    }

    /// Takes over what a step of this many records has read. One without records says nothing.
    pub fn learn(&mut self, observed: Observed<'_>, records: u64) {
        if records > 0 {
            let counts = observed.counts.into_inner();
            let frequent = counts.into_iter().filter(|(_, count)| count * RECORDS_PER_READ >= records);
            *self = Habits { shapes: frequent.map(|(shape, _)| shape).collect(), records: records as usize };
        }
    }
}

/// The keys of the waiting records. The step itself reports a malformed one.
fn scopes(input: &VecDeque<Received>) -> impl Iterator<Item = Scope<'_>> {
    input.iter().flat_map(|chunk| {
        let mut cursor = chunk.cursor;
        let records = std::iter::from_fn(move || cursor.read(&chunk.records).ok()?);
        records.filter(|record| record.position >= chunk.from).map(|record| record.scope)
    })
}

/// A host that counts the most frequent shapes among the rows that are read (Misra and Gries).
pub(super) struct Observed<'a> {
    host: &'a ShardHost,
    counts: Mutex<Vec<(Shape, u64)>>,
}

impl<'a> Observed<'a> {
    pub fn new(host: &'a ShardHost) -> Self {
        Observed { host, counts: Mutex::default() }
    }

    /// The host for the step, which counts nothing for a partition in RAM.
    pub fn host(&self) -> &dyn Host {
        if self.host.rows.replica.is_on_disk() { self } else { self.host }
    }

    fn count(&self, id: u32, sub: &[u8]) {
        let mut counts = self.counts.lock();
        if let Some((_, count)) = counts.iter_mut().find(|(shape, _)| shape.0 == id && shape.1 == sub) {
            *count += 1;
        } else if counts.len() < MOST_SHAPES {
            counts.push(((id, sub.to_vec()), 1));
        } else {
            counts.iter_mut().for_each(|(_, count)| *count -= 1);
            counts.retain(|(_, count)| *count > 0);
        }
    }
}

impl Host for Observed<'_> {
    fn get(&self, row: &[u8]) -> Result<Option<Bytes>> {
        if let (Some(id), Some((scope, sub))) = (rows::id_of(row), rows::split(row))
            && scope.slot != Scope::OPERATOR.slot
        {
            self.count(id, sub);
        }
        self.host.get(row)
    }

    fn scan(&self, prefix: &[u8], from: &[u8], limit: usize) -> Result<Vec<StoredRow>> {
        self.host.scan(prefix, from, limit)
    }

    fn scan_slots(&self, table: Table, id: u32, after: Option<&[u8]>, limit: usize) -> Result<Vec<StoredRow>> {
        self.host.scan_slots(table, id, after, limit)
    }

    fn lookup(&self, map: &str, key: &[u8]) -> Result<Option<MapValue>> {
        self.host.lookup(map, key)
    }

    fn timer_index(&self) -> Option<&dyn TimerIndex> {
        self.host.timer_index()
    }
}
