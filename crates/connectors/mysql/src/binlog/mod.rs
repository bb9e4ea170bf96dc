//! Follows a server's binary log, and finds the places between transactions at which it can be opened again.
//!
//! The client library frames the events. Rows are decoded here, because it lacks MariaDB's events and types.

mod json;
pub(crate) mod rows;
mod values;

use crate::database::MAX_PACKET_BYTES;
use crate::errors::{failed, fatal, malformed, refused, unavailable};
use crate::session::{Session, TIMEOUT, Task, within};
use bytes::Bytes;
use futures::StreamExt;
use keystead_stream::{Result, Timestamp};
use mysql_async::binlog::events::Event;
use mysql_async::{BinlogStreamRequest, Conn};
use rows::{Rows, TableMap};
use serde::{Deserialize, Serialize};
use std::collections::HashMap;
use std::io::Read;
use std::sync::{Arc, mpsc};
use std::time::Duration;
use tokio::sync::{OwnedSemaphorePermit, Semaphore};

const BYTES_AHEAD: usize = 8 << 20;
/// A heartbeat every second, and MariaDB's own events instead of substitutes.
const SETTINGS: &str = "SET @master_heartbeat_period = 1000000000, @source_heartbeat_period = 1000000000, \
    @mariadb_slave_capability = 4, net_write_timeout = 600";
const FIRST_OFFSET: u32 = 4;

/// Types of events.
const QUERY: u8 = 2;
const ROTATE: u8 = 4;
const FORMAT: u8 = 15;
const COMMIT: u8 = 16;
const TABLE_MAP: u8 = 19;
const GTID: u8 = 33;
const ANONYMOUS_GTID: u8 = 34;
const XA_PREPARE: u8 = 38;
const COMPRESSED_TRANSACTION: u8 = 40;
const TAGGED_GTID: u8 = 42;
const MARIADB_GTID: u8 = 162;
const COMPRESSED_QUERY: u8 = 165;
/// Heartbeats and the start of encryption, whose offsets are not those of the stream.
const OUT_OF_BAND: [u8; 3] = [27, 41, 164];
/// A shutdown, the context and text of statements, and bookkeeping of replication.
const WITHOUT_CHANGES: [u8; 14] = [3, 5, 9, 13, 14, 17, 28, 29, 35, 36, 37, 160, 161, 163];

/// Flags of events.
const USES_TEMPORARY_TABLE: u16 = 0x04;
const ARTIFICIAL: u16 = 0x20;
const IGNORABLE: u16 = 0x80;

/// A place between two transactions. It is part of checkpoints.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub(crate) struct Place {
    pub(crate) file: u32,
    pub(crate) offset: u32,
}

pub(crate) fn file_name(base: &str, file: u32) -> String {
    format!("{base}.{file:06}")
}

pub(crate) enum Item {
    /// Reading begins in a file that was created at this second.
    File(Place, u32),
    Boundary(Place),
    Entry(Entry),
    /// The log does not continue, for this reason.
    Gap(String),
    Other,
}

/// An event that may change a table. Every reader that starts at one place gets the same entries.
pub(crate) enum Entry {
    Rows(Rows),
    Statement(Statement),
    /// Takes back some rows that its transaction has logged.
    Rollback,
    /// The steps of an XA transaction, with its id.
    Prepared(Vec<u8>),
    Decided {
        id: Vec<u8>,
        commits: bool,
    },
    Unknown,
}

pub(crate) struct Statement {
    pub(crate) database: String,
    pub(crate) text: String,
    /// It has failed halfway, or may be about a temporary table.
    pub(crate) is_doubtful: bool,
}

/// What is known of the transaction that is being read.
#[derive(Default)]
pub(crate) struct Transaction {
    is_open: bool,
    /// Empty until the id is logged.
    pub(crate) xa: Option<Vec<u8>>,
    pub(crate) tables: HashMap<u64, TableMap>,
}

enum Received {
    Event(Box<Event>, #[allow(dead_code, reason = "it is held until the event is read")] OwnedSemaphorePermit),
    Gap(String),
}

pub(crate) struct Binlog {
    received: mpsc::Receiver<Result<Received>>,
    _task: Task,
    base: String,
    /// The end of the last event.
    place: Place,
    has_begun: bool,
    /// Offsets have 32 bits, so the rest of a larger file counts as one transaction.
    has_overflowed: bool,
    is_at_boundary: bool,
    pub(crate) transaction: Transaction,
    pub(crate) committed: Timestamp,
}

impl Binlog {
    pub(crate) fn open(mut session: Session, base: &str, place: Place) -> Result<Binlog> {
        session.rows(SETTINGS)?;
        let ((sender, received), connection, file) = (mpsc::channel(), session.take()?, file_name(base, place.file));
        let task = Task::spawn(async move {
            let ended = forward(connection, &file, place.offset, &sender).await;
            drop(sender.send(ended.and_then(gap_of).map(Received::Gap)));
        })?;
        Ok(Binlog {
            received,
            _task: task,
            base: base.to_owned(),
            place,
            has_begun: false,
            has_overflowed: false,
            is_at_boundary: false,
            transaction: Transaction::default(),
            committed: Timestamp(0),
        })
    }

    /// `None` if nothing has arrived in this time.
    pub(crate) fn poll(&mut self, patience: Duration) -> Result<Option<Item>> {
        if std::mem::take(&mut self.is_at_boundary) {
            self.transaction = Transaction::default();
            return Ok(Some(if self.has_overflowed { Item::Other } else { Item::Boundary(self.place) }));
        }
        let received = match self.received.try_recv().or_else(|_| self.received.recv_timeout(patience)) {
            Err(mpsc::RecvTimeoutError::Timeout) => return Ok(None),
            received => received.map_err(|_| ended())??,
        };
        match received {
            Received::Event(event, _) => self.read(&event).map(Some).ok_or_else(malformed),
            Received::Gap(cause) => Ok(Some(Item::Gap(cause))),
        }
    }

    pub(crate) fn wait(&mut self) -> Result<Item> {
        self.poll(TIMEOUT)?.ok_or_else(ended)
    }

    fn read(&mut self, event: &Event) -> Option<Item> {
        let (header, data) = (event.header(), event.data());
        let (kind, flags) = (header.event_type_raw(), header.flags_raw());
        match kind {
            ROTATE if self.has_begun => return Some(self.check_rotation(data.get(8..)?)),
            FORMAT => {
                if std::mem::replace(&mut self.has_begun, true) {
                    (self.place, self.has_overflowed) =
                        (Place { file: self.place.file + 1, offset: FIRST_OFFSET }, false);
                }
                return Some(Item::File(self.place, header.timestamp()));
            }
            _ if kind == ROTATE || OUT_OF_BAND.contains(&kind) || flags & ARTIFICIAL != 0 => return Some(Item::Other),
            // Those within a compressed transaction have no offset.
            _ if header.log_pos() == 0 => {}
            _ => self.has_overflowed |= std::mem::replace(&mut self.place.offset, header.log_pos()) > header.log_pos(),
        }
        if matches!(kind, GTID | ANONYMOUS_GTID | TAGGED_GTID | MARIADB_GTID) {
            return self.begin(kind, header.timestamp(), data);
        }
        let entry = self.entry(kind, flags, data)?;
        self.is_at_boundary = !self.transaction.is_open;
        Some(entry.map_or(Item::Other, Item::Entry))
    }

    fn check_rotation(&self, named: &[u8]) -> Item {
        let next = file_name(&self.base, self.place.file + 1);
        // Where checksums are turned on or off, the client takes four bytes too many or too few.
        let is_next = named.starts_with(next.as_bytes()) || *named == next.as_bytes()[..next.len() - 4];
        if is_next && !self.transaction.is_open {
            Item::Other
        } else {
            Item::Gap(format!("the binlog breaks off before {next}"))
        }
    }

    fn begin(&mut self, kind: u8, second: u32, data: &[u8]) -> Option<Item> {
        const STANDALONE: u8 = 1;
        const PREPARED_XA: u8 = 64;
        if self.transaction.is_open {
            return Some(Item::Gap("a transaction in the binlog has no end".to_owned()));
        } else if kind == MARIADB_GTID {
            let flags = data.get(12)?;
            (self.transaction.is_open, self.transaction.xa) =
                (flags & STANDALONE == 0, (flags & PREPARED_XA != 0).then(Vec::new));
        }
        let micros =
            data.get(42..49).filter(|_| matches!(kind, GTID | ANONYMOUS_GTID)).map(|it| little_endian(it) & !(1 << 55));
        self.committed = Timestamp(micros.map_or(i64::from(second) * 1_000, |micros| micros.cast_signed() / 1_000));
        Some(Item::Other)
    }

    /// `None` if the event is malformed.
    fn entry(&mut self, kind: u8, flags: u16, data: &[u8]) -> Option<Option<Entry>> {
        let transaction = &mut self.transaction;
        match kind {
            QUERY | COMPRESSED_QUERY => return self.query(kind, flags, data),
            COMMIT => transaction.is_open = false,
            XA_PREPARE => {
                transaction.is_open = false;
                let has_two_phases = *data.first()? == 0;
                return Some(transaction.xa.clone().filter(|_| has_two_phases).map(Entry::Prepared));
            }
            COMPRESSED_TRANSACTION => transaction.is_open = true,
            TABLE_MAP => {
                transaction.is_open = true;
                transaction
                    .tables
                    .insert(little_endian(data.get(..6)?), TableMap::new(Bytes::copy_from_slice(data.get(8..)?))?);
            }
            _ if rows::is_rows(kind) => {
                // An event that only ends a statement names no table.
                let Some(table) = transaction.tables.get(&little_endian(data.get(..6)?)) else {
                    return (data.len() < 16).then_some(None);
                };
                return Some(Some(Entry::Rows(Rows {
                    table: table.clone(),
                    kind,
                    data: Bytes::copy_from_slice(data.get(8..)?),
                })));
            }
            _ if WITHOUT_CHANGES.contains(&kind) || flags & IGNORABLE != 0 => {}
            _ => return Some(Some(Entry::Unknown)),
        }
        Some(None)
    }

    fn query(&mut self, kind: u8, flags: u16, data: &[u8]) -> Option<Option<Entry>> {
        let mut input = Input(data.get(8..)?);
        let (name_length, error) = (input.number(1)?, input.number(2)?);
        let (_variables, database, _zero) = (input.prefixed(2)?, input.take(name_length)?, input.take(1)?);
        let text = if kind == COMPRESSED_QUERY { &inflate(input.0)? } else { input.0 };
        let transaction = &mut self.transaction;
        // The server writes these itself, always in the same form.
        Some(if matches!(text, b"BEGIN" | b"COMMIT" | b"ROLLBACK") {
            transaction.is_open = text == b"BEGIN";
            (text == b"ROLLBACK").then_some(Entry::Rollback)
        } else if text.starts_with(b"ROLLBACK TO ") {
            Some(Entry::Rollback)
        } else if let Some(id) = text.strip_prefix(b"XA START ").or(text.strip_prefix(b"XA END ")) {
            (transaction.is_open, transaction.xa) = (true, Some(id.to_vec()));
            None
        } else if let Some(id) = text.strip_prefix(b"XA COMMIT ").or(text.strip_prefix(b"XA ROLLBACK ")) {
            transaction.is_open = false;
            Some(Entry::Decided { id: id.to_vec(), commits: text.starts_with(b"XA COMMIT") })
        } else {
            let [database, text] = [database, text].map(|it| String::from_utf8_lossy(it).into_owned());
            Some(Entry::Statement(Statement {
                database,
                text,
                is_doubtful: error != 0 || flags & USES_TEMPORARY_TABLE != 0,
            }))
        })
    }
}

fn ended() -> keystead_stream::Error {
    unavailable("MySQL has stopped sending its binlog")
}

/// Passes events on until the client fails.
async fn forward(
    connection: Conn,
    file: &str,
    offset: u32,
    to: &mpsc::Sender<Result<Received>>,
) -> Result<mysql_async::Error> {
    // The server ends an earlier connection with the same id, so each has its own.
    let request = BinlogStreamRequest::new(rand::random::<u32>() | 1 << 31)
        .with_filename(file.as_bytes())
        .with_pos(offset.into());
    let mut events = match within(TIMEOUT, connection.get_binlog_stream(request)).await? {
        Ok(events) => events,
        Err(error) => return Ok(error),
    };
    let room = Arc::new(Semaphore::new(BYTES_AHEAD));
    loop {
        let event = match within(TIMEOUT, events.next()).await?.ok_or_else(ended)? {
            Ok(event) => Box::new(event),
            Err(error) => return Ok(error),
        };
        let bytes = (event.data().len() + size_of::<Event>()).min(BYTES_AHEAD);
        let permit = room.clone().acquire_many_owned(bytes as u32).await.map_err(|_| ended())?;
        to.send(Ok(Received::Event(event, permit))).map_err(|_| ended())?;
    }
}

fn gap_of(error: mysql_async::Error) -> Result<String> {
    let mysql_async::Error::Server(error) = error else { return Err(failed(error)) };
    let cause = refused(&error).cause().to_owned();
    match error.code {
        1045 | 1227 => Err(fatal(cause, "grant REPLICATION SLAVE and REPLICATION CLIENT to the user")),
        1236 if !cause.contains("same server") => Ok(format!("the binlog was purged, reset or damaged ({cause})")),
        _ => Err(unavailable(cause)),
    }
}

/// Reads what MariaDB has compressed.
fn inflate(data: &[u8]) -> Option<Vec<u8>> {
    let (mut input, mut plain) = (Input(data), Vec::new());
    let width = input.number(1)? & 7;
    let length = big_endian(input.take(width)?);
    flate2::read::ZlibDecoder::new(input.0).take(MAX_PACKET_BYTES as u64).read_to_end(&mut plain).ok()?;
    (plain.len() as u64 == length).then_some(plain)
}

pub(crate) fn big_endian(bytes: &[u8]) -> u64 {
    bytes.iter().fold(0, |sum, byte| sum << 8 | u64::from(*byte))
}

fn little_endian(bytes: &[u8]) -> u64 {
    bytes.iter().rfold(0, |sum, byte| sum << 8 | u64::from(*byte))
}

/// The unread part of an event.
struct Input<'a>(&'a [u8]);

impl<'a> Input<'a> {
    fn take(&mut self, length: usize) -> Option<&'a [u8]> {
        self.0.split_off(..length)
    }

    fn number(&mut self, width: usize) -> Option<usize> {
        little_endian(self.take(width)?).try_into().ok()
    }

    /// Bytes that follow their length.
    fn prefixed(&mut self, width: usize) -> Option<&'a [u8]> {
        self.number(width).and_then(|length| self.take(length))
    }

    fn packed_number(&mut self) -> Option<usize> {
        match self.number(1)? {
            252 => self.number(2),
            253 => self.number(3),
            254 => self.number(8),
            small => Some(small),
        }
    }

    fn packed_bytes(&mut self) -> Option<&'a [u8]> {
        self.packed_number().and_then(|length| self.take(length))
    }
}
