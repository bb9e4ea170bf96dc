//! Sees a table as it was at one place in the log, from several connections and without locking rows.
//!
//! Each connection's snapshot begins somewhere between two places. They differ only in the rows that the log changes
//! between those, so these rows are taken from the log instead.

use super::definition::{Definition, Key};
use super::effect::{Effect, Logged};
use super::page::{self, PAGE_BYTES};
use super::position::{Phase, Table};
use super::server::Server;
use crate::binlog::{Item, Place};
use crate::errors::unavailable;
use crate::literal;
use crate::session::Session;
use bytes::Bytes;
use keystead_connectors::change::Capture;
use keystead_stream::Result;
use std::collections::BTreeMap;

/// How often a view is tried before the runtime's backoff takes over.
const ATTEMPTS: usize = 10;
/// A wait for a lock may be one for an `ALTER TABLE` that waits for another of these connections. A chunk may
/// end at any date that was stored.
const SETTINGS: &str = "SET SESSION TRANSACTION ISOLATION LEVEL REPEATABLE READ; \
    SET wait_timeout = 600, net_write_timeout = 600, lock_wait_timeout = 2, sql_big_selects = 1, \
    sql_mode = 'ALLOW_INVALID_DATES'";

/// The rows that replace those of the snapshots, as in a page. A deleted one is empty.
pub(super) type Corrections = BTreeMap<Key, Vec<u8>>;

pub(super) struct View {
    pub(super) table: Table,
    pub(super) place: Place,
    /// An ordered table has one more, to find the ends of chunks.
    pub(super) sessions: Vec<Session>,
    pub(super) corrections: Corrections,
}

impl View {
    pub(super) fn open(server: &Server, capture: &Capture) -> Result<View> {
        let (mut control, mut table) = (server.connect()?, Table::new(capture.clone(), Phase::Copying));
        (table.definition, table.estimated_rows) = Definition::read(server, &mut control, capture)?;
        let time_limit = if server.is_mariadb { "max_statement_time" } else { "max_execution_time" };
        let connect =
            |_| server.connect().and_then(|mut it| it.rows(format!("{SETTINGS}, {time_limit} = 0")).map(|_| it));
        let further = if table.definition.is_ordered { server.settings.connections } else { 0 };
        let mut sessions: Vec<Session> = (0..=further).map(connect).collect::<Result<_>>()?;
        // The query keeps the definition from changing.
        let name = literal::table(&capture.schema, &capture.table);
        let begin = format!("START TRANSACTION WITH CONSISTENT SNAPSHOT, READ ONLY; SELECT 1 FROM {name} LIMIT 1");
        for _ in 0..ATTEMPTS {
            let visible = server.visible(&mut control)?;
            sessions.iter_mut().try_for_each(|session| session.rows(&*begin).map(drop))?;
            let place = server.logged(&mut control)?;
            if Definition::read(server, &mut control, capture)?.0 != table.definition {
                break;
            } else if let Some(corrections) = corrections(server, &table, visible, place)? {
                return Ok(View { table, place, sessions, corrections });
            }
        }
        let error = unavailable(format!("the snapshot of {} waits for a moment with fewer changes", capture.name()));
        Err(error.with_remedy(if table.definition.key.is_empty() { "give the table a primary key" } else { "" }))
    }
}

/// `None` if the changes between the places are too large, or not those of rows with a key.
fn corrections(server: &Server, table: &Table, from: Place, to: Place) -> Result<Option<Corrections>> {
    let (mut corrections, definition) = (Corrections::new(), &table.definition);
    if from == to {
        return Ok(Some(corrections));
    }
    let (mut log, mut layout, mut unrelated, mut bytes) = (server.log(from)?, None, Vec::new(), 0);
    while bytes <= PAGE_BYTES {
        let entry = match log.wait()? {
            Item::File(place, _) | Item::Boundary(place) if place >= to => {
                return Ok((place == to).then_some(corrections));
            }
            Item::Entry(entry) => entry,
            Item::Gap(_) => break,
            _ => continue,
        };
        let logged = Logged { server, transaction: &log.transaction, entry: &entry };
        let rows = match logged.effect(table, &mut layout, &unrelated)? {
            Effect::None => Vec::new(),
            Effect::Rows(rows) if !definition.key.is_empty() => rows,
            _ => break,
        };
        logged.track(std::slice::from_ref(table), &mut unrelated);
        for (row, exists) in
            rows.into_iter().flat_map(|(old, new)| [old.zip(Some(false)), new.zip(Some(true))]).flatten()
        {
            // A slice would keep its whole event in memory.
            let (key, mut encoded) =
                (Key::from_iter(definition.key_of(&row).iter().map(|it| Bytes::copy_from_slice(it))), Vec::new());
            if exists {
                page::put_row(&mut encoded, &row, &definition.key);
            }
            bytes += encoded.len().max(key.iter().map(Bytes::len).sum());
            corrections.insert(key, encoded);
        }
    }
    Ok(None)
}
