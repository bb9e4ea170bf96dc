//! Decodes the messages of logical replication: version 1 of `pgoutput`, with values as text.

use bytes::{Buf, Bytes};
use keystead_connectors::change::Cell;
use keystead_stream::Timestamp;

/// The start of the year 2000, from which PostgreSQL counts.
const EPOCH_MS: i64 = 946_684_800_000;

pub(super) enum Message {
    /// The server has sent all transactions that commit before this LSN.
    Keepalive(u64),
    Begin(Transaction),
    /// With the LSN after it.
    Commit(u64),
    Relation(u32, Vec<RelationColumn>),
    Change(Logged),
    Other,
}

#[derive(Clone, Copy)]
pub(super) struct Transaction {
    pub(super) commit: u64,
    pub(super) time: Timestamp,
    pub(super) id: u32,
}

pub(super) struct RelationColumn {
    /// Whether old rows have it.
    pub(super) identifies: bool,
    pub(super) name: Bytes,
    pub(super) type_id: u32,
}

pub(super) enum Logged {
    /// An update has no old row if its key is unchanged.
    Row {
        relation: u32,
        is_update: bool,
        old: Option<Vec<Cell>>,
        new: Option<Vec<Cell>>,
    },
    Truncate(Vec<u32>),
}

pub(super) fn decode(mut input: Bytes) -> Option<Message> {
    let input = &mut input;
    match input.try_get_u8().ok()? {
        b'k' => return input.try_get_u64().ok().map(Message::Keepalive),
        b'w' => take(input, 24)?,
        _ => return None,
    };
    Some(match input.try_get_u8().ok()? {
        b'B' => Message::Begin(Transaction {
            commit: input.try_get_u64().ok()?,
            time: Timestamp(input.try_get_i64().ok()?.div_euclid(1_000) + EPOCH_MS),
            id: input.try_get_u32().ok()?,
        }),
        b'C' => Message::Commit(take(input, 9).and_then(|_| input.try_get_u64().ok())?),
        b'R' => relation(input)?,
        kind @ (b'I' | b'U' | b'D') => {
            let relation = input.try_get_u32().ok()?;
            let old = if *input.first()? == b'N' { None } else { Some(tuple(input)?) };
            let new = if kind == b'D' { None } else { Some(tuple(input)?) };
            Message::Change(Logged::Row { relation, is_update: kind == b'U', old, new })
        }
        b'T' => {
            let (count, _options) = (input.try_get_u32().ok()?, take(input, 1)?);
            Message::Change(Logged::Truncate((0..count).map(|_| input.try_get_u32().ok()).collect::<Option<_>>()?))
        }
        b'O' | b'Y' | b'M' => Message::Other,
        _ => return None,
    })
}

/// When the server sent a message of the log, and for the start of a transaction when that committed. In microseconds.
pub(super) fn times(message: &[u8]) -> Option<(i64, Option<i64>)> {
    let time_at = |at: usize| message.get(at..)?.first_chunk().map(|bytes| i64::from_be_bytes(*bytes));
    let sent = time_at(17).filter(|_| message[0] == b'w')?;
    Some((sent, time_at(34).filter(|_| message[25] == b'B')))
}

fn take(input: &mut Bytes, length: usize) -> Option<Bytes> {
    (length <= input.len()).then(|| input.split_to(length))
}

fn name(input: &mut Bytes) -> Option<Bytes> {
    let length = memchr::memchr(0, input)?;
    Some(input.split_to(length + 1).slice(..length))
}

fn relation(input: &mut Bytes) -> Option<Message> {
    let (id, _schema, _table, _identity) = (input.try_get_u32().ok()?, name(input)?, name(input)?, take(input, 1)?);
    let columns = (0..input.try_get_u16().ok()?).map(|_| {
        let (flags, name) = (input.try_get_u8().ok()?, name(input)?);
        let (type_id, _modifier) = (input.try_get_u32().ok()?, take(input, 4)?);
        Some(RelationColumn { identifies: flags & 1 == 1, name, type_id })
    });
    Some(Message::Relation(id, columns.collect::<Option<_>>()?))
}

fn tuple(input: &mut Bytes) -> Option<Vec<Cell>> {
    let (_kind, count) = (input.try_get_u8().ok()?, input.try_get_u16().ok()?);
    let cell = |_| match input.try_get_u8().ok()? {
        b'n' => Some(Cell::Null),
        b'u' => Some(Cell::Missing),
        b't' => input.try_get_u32().ok().and_then(|length| take(input, length as usize)).map(Cell::Text),
        _ => None,
    };
    (0..count).map(cell).collect()
}
