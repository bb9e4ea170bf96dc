//! Follows the log from a position, which may be within a transaction, and gives the same changes at every replay.

use super::changes::{self, Projection};
use super::pgoutput::{self, Logged, Message, RelationColumn, Transaction};
use super::position::{Phase, Position, Within};
use super::replication::Replication;
use super::session::Session;
use super::visibility::Covered;
use super::{PostgresCdc, Snapshots, fatal, malformed, slot, unavailable};
use keystead_connectors::change::{Cell, Identity, Operation};
use keystead_stream::{Result, Timestamp};
use std::collections::VecDeque;

/// One call passes over at most this many messages.
const MAX_SKIPPED: usize = 65_536;

pub(super) enum Polled {
    Change(usize, Operation, Timestamp),
    /// A change whose fetched values are too large.
    TooLarge(usize, Vec<Cell>),
    /// The position has fetched values, and must be committed.
    Fetched,
    /// A transaction has ended, or a change was skipped.
    Again,
    Pending,
}

pub(super) struct Log {
    pub(super) replication: Replication,
    /// No earlier reader has got beyond this LSN.
    replay_end: u64,
    has_snapshot: bool,
    /// By table.
    projections: Vec<Option<Projection>>,
    /// The relation that the last message described. A partition's description follows its root's.
    described: Option<u32>,
    transaction: Option<Transaction>,
    /// The transaction's messages that change rows, so far.
    received: u64,
    /// What is left of the last one's changes, with their tables.
    queue: VecDeque<(usize, Operation)>,
}

impl Log {
    /// Blocks.
    pub(super) fn open(settings: &PostgresCdc, session: &Session, position: &Position) -> Result<Log> {
        slot::wait_until_free(session, &position.slot)?;
        let user = session.row("SELECT session_user")?.text(0).to_owned();
        let replication = Replication::start(settings.database.clone(), user, position);
        // Nobody else can move the slot now. The next reader decides what to do about a gap.
        slot::gap(session, position)?.map_or(Ok(()), |gap| Err(unavailable(gap)))?;
        Ok(Log {
            replication: replication?,
            replay_end: slot::flushed(session)?,
            has_snapshot: settings.snapshots != Snapshots::Never,
            projections: position.tables.iter().map(|_| None).collect(),
            described: None,
            transaction: None,
            received: 0,
            queue: VecDeque::new(),
        })
    }

    /// Whether the reader may return something other than the log's next change.
    pub(super) fn may_leave(&self, position: &Position) -> bool {
        position.within.commit == 0 && position.lsn >= self.replay_end
    }

    pub(super) fn poll(&mut self, position: &mut Position, session: &Session) -> Result<Polled> {
        for _ in 0..MAX_SKIPPED {
            if !self.queue.is_empty() {
                return self.take(position, session);
            }
            let Some(message) = self.replication.poll()? else { break };
            match pgoutput::decode(message).ok_or_else(malformed)? {
                Message::Keepalive(lsn) if position.within.commit == 0 => position.advance(lsn),
                Message::Keepalive(_) | Message::Other => {}
                Message::Begin(transaction) => {
                    if ![0, transaction.commit].contains(&position.within.commit) {
                        return Err(fatal(
                            "PostgreSQL's log differs from what was read",
                            "start the job without state",
                        ));
                    }
                    (position.within.commit, self.transaction, self.received) =
                        (transaction.commit, Some(transaction), 0);
                    position.forget_segments(transaction.commit);
                }
                Message::Commit(end) => {
                    (position.within, self.transaction) = (Within::default(), None);
                    position.advance(end);
                    return Ok(Polled::Again);
                }
                Message::Relation(id, columns) => self.describe(position, id, &columns)?,
                Message::Change(logged) => {
                    (self.received, self.described) = (self.received + 1, None);
                    if self.received > position.within.messages {
                        self.enqueue(position, &logged, session)?;
                        self.queue.drain(..position.within.changes.min(self.queue.len()));
                        self.note_progress(position);
                    }
                }
            }
        }
        Ok(Polled::Pending)
    }

    fn note_progress(&self, position: &mut Position) {
        if self.queue.is_empty() {
            (position.within.messages, position.within.changes) = (self.received, 0);
        }
    }

    fn describe(&mut self, position: &mut Position, id: u32, columns: &[RelationColumn]) -> Result<()> {
        let (root, transaction) = (self.described.replace(id), self.transaction.ok_or_else(malformed)?);
        for (table, projection) in position.tables.iter_mut().zip(&mut self.projections) {
            let definition = &table.definition;
            if definition.id == id {
                *projection = Projection::new(table, columns);
            } else if definition.is_partitioned && root == Some(definition.id) && !definition.files.contains_key(&id) {
                table.has_unknown_partition |= !matches!(Covered::of(table, transaction.id), Covered::All);
            }
        }
        Ok(())
    }

    fn enqueue(&mut self, position: &mut Position, logged: &Logged, session: &Session) -> Result<()> {
        let transaction = self.transaction.ok_or_else(malformed)?;
        for (at, table) in position.tables.iter_mut().enumerate() {
            let is_concerned = match logged {
                Logged::Row { relation, .. } => *relation == table.definition.id,
                Logged::Truncate(relations) => relations.contains(&table.definition.id),
            };
            if !is_concerned {
                continue;
            }
            match (logged, Covered::of(table, transaction.id), &self.projections[at]) {
                (_, Covered::All, _) => {}
                (Logged::Truncate(_), Covered::None, _) => self.queue.push_back((at, Operation::Truncate)),
                (Logged::Row { is_update, old, new, .. }, covered, Some(projection)) => {
                    let before = old.as_ref().or(new.as_ref().filter(|_| *is_update));
                    let before = before.map(|row| projection.old_row(row)).transpose()?;
                    let after = new.as_ref().map(|row| projection.new_row(row, old.as_deref())).transpose()?;
                    let operations = changes::operations(table, covered, (before, after), session)?;
                    self.queue.extend(operations.into_iter().flatten().map(|operation| (at, operation)));
                }
                _ if self.has_snapshot => table.phase = Phase::Stale,
                _ => return Err(altered(&table.capture.name())),
            }
        }
        Ok(())
    }

    fn take(&mut self, position: &mut Position, session: &Session) -> Result<Polled> {
        let (transaction, (at, mut operation)) = self.transaction.zip(self.queue.pop_front()).ok_or_else(malformed)?;
        let (table, is_insert) = (&mut position.tables[at], matches!(operation, Operation::Insert(_)));
        let mut instead = (table.phase == Phase::Stale).then_some(Polled::Again);
        let has_old_row = self.has_snapshot && matches!(table.capture.identity, Identity::Key(_));
        let needed_whole = match &mut operation {
            Operation::Insert(row) => Some(row),
            Operation::Update(_, row) if !has_old_row => Some(row),
            _ => None,
        };
        if let Some(row) = needed_whole.filter(|row| instead.is_none() && row.contains(&Cell::Missing)) {
            let Some(values) = position.fetched.take() else {
                position.fetched = Some(changes::fetch(table, row, transaction.id, session)?);
                self.queue.push_front((at, operation));
                return Ok(Polled::Fetched);
            };
            if values.is_empty() {
                // The row's delete follows. Without its insert, that would be a change to an unknown row.
                table.phase = if is_insert && self.has_snapshot { Phase::Stale } else { table.phase };
                instead = Some(Polled::Again);
            } else if values.contains(&Cell::Missing) {
                instead = Some(Polled::TooLarge(at, row.clone()));
            }
            row.iter_mut().filter(|cell| **cell == Cell::Missing).zip(values).for_each(|(cell, value)| *cell = value);
        }
        position.within.changes += 1;
        self.note_progress(position);
        Ok(instead.unwrap_or(Polled::Change(at, operation, transaction.time)))
    }
}

/// Stops a source that may take no snapshot.
pub(super) fn altered(table: &str) -> keystead_stream::Error {
    fatal(format!("the table {table} was altered, and its changes may be incomplete"), slot::READ_AGAIN)
}
