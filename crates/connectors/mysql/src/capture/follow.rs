//! Reads the log from a position, and gives each table the changes that its snapshot lacks.

use super::effect::{Effect, Logged};
use super::position::{Position, Table, Within};
use super::server::Server;
use super::{READ_AGAIN, Snapshots};
use crate::binlog::rows::{Images, Layout};
use crate::binlog::{Binlog, Entry, Item, Place, file_name};
use crate::errors::fatal;
use keystead_connectors::change::Operation;
use keystead_stream::{Result, Timestamp};
use std::time::Duration;

/// A call returns after this many steps without a change, so that the position can be committed.
const MAX_STEPS: usize = 1 << 18;

pub(super) enum Polled {
    Change(usize, Operation, Timestamp),
    /// A table is to be read again.
    Stale,
    Gap(String),
    Pending,
}

pub(super) struct Follower {
    log: Binlog,
    /// By table.
    layouts: Vec<Option<Layout>>,
    /// The entries that an earlier reader has finished.
    repeated: u64,
    entry: Option<Entry>,
    /// What the entry still has for the position's table.
    operations: Option<std::iter::Skip<std::vec::IntoIter<Operation>>>,
}

impl Follower {
    pub(super) fn open(server: &Server, position: &Position) -> Result<Follower> {
        let (log, layouts) = (server.log(position.place)?, position.tables.iter().map(|_| None).collect());
        Ok(Follower { log, layouts, repeated: position.within.entries, entry: None, operations: None })
    }

    pub(super) fn poll(&mut self, server: &Server, position: &mut Position) -> Result<Polled> {
        for _ in 0..MAX_STEPS {
            let within = &mut position.within;
            match self.operations.as_mut().map(Iterator::next) {
                Some(Some(operation)) => {
                    within.changes += 1;
                    return Ok(Polled::Change(within.tables, operation, self.log.committed));
                }
                Some(None) => (self.operations, within.tables, within.changes) = (None, within.tables + 1, 0),
                None => {}
            }
            if let Some(polled) = self.step(server, position)? {
                return Ok(polled);
            }
        }
        Ok(Polled::Pending)
    }

    fn receive(&mut self, position: &mut Position) -> Result<Option<Polled>> {
        match self.log.poll(Duration::ZERO)? {
            None => return Ok(Some(Polled::Pending)),
            Some(Item::Gap(cause)) => return Ok(Some(Polled::Gap(cause))),
            Some(Item::File(place, created)) if place == position.place && created != position.file_created => {
                return Ok(Some(Polled::Gap("the binlog was reset, or is that of another server".to_owned())));
            }
            Some(Item::File(place, _) | Item::Boundary(place)) if place > position.place && self.repeated > 0 => {
                return Ok(Some(Polled::Gap("the binlog has lost a transaction that was being read".to_owned())));
            }
            Some(Item::File(place, created)) => {
                position.file_created = created;
                position.advance(place);
            }
            Some(Item::Boundary(place)) => position.advance(place),
            Some(Item::Entry(_)) if self.repeated > 0 => self.repeated -= 1,
            Some(Item::Entry(entry)) => self.entry = Some(entry),
            Some(Item::Other) => {}
        }
        Ok(None)
    }

    /// Applies the entry to the next table, or moves on to the next entry.
    fn step(&mut self, server: &Server, position: &mut Position) -> Result<Option<Polled>> {
        let Some(entry) = &self.entry else { return self.receive(position) };
        let Position { tables, within, unrelated, place, .. } = position;
        let logged = Logged { server, transaction: &self.log.transaction, entry };
        let Some(table) = tables.get_mut(within.tables) else {
            logged.track(tables, unrelated);
            (self.entry, *within) = (None, Within { entries: within.entries + 1, ..Within::default() });
            return Ok(None);
        };
        let is_copied = table.segments.first().is_some_and(|first| *place < first.place);
        let effect =
            if is_copied { Effect::None } else { logged.effect(table, &mut self.layouts[within.tables], unrelated)? };
        table.has_moved_columns |= matches!(effect, Effect::MovedColumns);
        let operations = match (effect, server.settings.snapshots) {
            (Effect::None | Effect::MovedColumns, _) => Ok(Vec::new()),
            (Effect::Rows(rows), _) => Ok(operations(server, table, *place, rows)?),
            (Effect::Truncated, _) if table.segments.is_empty() => Ok(vec![Operation::Truncate]),
            (Effect::Truncated, _) => Err("a truncation during the snapshot"),
            (Effect::Rewritten(what), Snapshots::Initial)
            | (Effect::Rewritten(what) | Effect::Unlogged(what), Snapshots::WhenNeeded) => Err(what),
            (Effect::Rewritten(what) | Effect::Unlogged(what), _) => {
                let (name, file) = (table.capture.name(), file_name(&server.base, place.file));
                return Err(fatal(
                    format!("changes to {name} cannot be read: at {file}:{} the binlog has {what}", place.offset),
                    READ_AGAIN,
                ));
            }
        };
        match operations {
            Ok(operations) => self.operations = Some(operations.into_iter().skip(within.changes)),
            // The new snapshot will have this transaction.
            Err(cause) => table.copy_again(cause),
        }
        Ok(self.operations.is_none().then_some(Polled::Stale))
    }
}

/// The changes of the transaction at `place`, without those to keys that were copied after it.
fn operations(server: &Server, table: &Table, place: Place, rows: Vec<Images>) -> Result<Vec<Operation>> {
    let (definition, mut operations) = (&table.definition, Vec::with_capacity(rows.len()));
    for images in rows {
        match images {
            (Some(old), Some(new)) if definition.key.iter().all(|at| old[*at] == new[*at]) => {
                operations.push(Operation::Update(old, new))
            }
            (old, new) => operations.extend(old.map(Operation::Delete).into_iter().chain(new.map(Operation::Insert))),
        }
    }
    if let Some(older) = table.segments.iter().rfind(|segment| segment.place <= place) {
        let keys = Vec::from_iter(operations.iter().map(|operation| match operation {
            Operation::Insert(row) | Operation::Update(row, _) | Operation::Delete(row) => definition.key_of(row),
            Operation::Truncate => Vec::new(),
        }));
        let mut is_lacking = definition.are_at_most(&keys, &older.last_key, &server.pool)?.into_iter();
        operations.retain(|_| is_lacking.next() == Some(true));
    }
    Ok(operations)
}
