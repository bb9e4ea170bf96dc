//! Decides what comes next: creating the slot, a table's snapshot, or the log.
//!
//! Whatever a replay could find different is committed in the position before it affects an item.

use super::log::{self, Log, Polled};
use super::position::{PAGE_BYTES, Phase, Position, Setup, Table};
use super::session::Session;
use super::snapshot::{self, Pages, View};
use super::visibility::Segment;
use super::{PostgresCdc, Snapshots, fatal, malformed, publication, slot};
use keystead_connectors::change::{Capture, Cell, ChangeReader, Column, Operation, RowChange};
use keystead_stream::{Error, ErrorKind, Next, Progress, Result, Timestamp};
use std::sync::Arc;
use std::task::Poll;

/// The most items between two commits. A reader that cannot repeat them passes over as many numbers.
const MAX_UNCOMMITTED: u32 = 1 << 17;
/// How often the slot advances and the definitions are compared.
const UPKEEP_EVERY_MS: u64 = 2_000;
/// A snapshot that was interrupted this often begins again.
const MAX_SEGMENTS: usize = 256;

pub(super) struct Reader {
    settings: PostgresCdc,
    session: Session,
    position: Position,
    /// By table.
    columns: Vec<Arc<[Column]>>,
    must_commit: bool,
    /// Why the slot was not created. It is reported once the claim to its name has been given up.
    refusal: Option<Error>,
    /// The snapshot in progress, and its segment until the position has that.
    copying: Option<(Pages, Option<Segment>)>,
    log: Option<Log>,
    /// The LSN of the last commit, until it is confirmed to the server.
    unconfirmed: Option<u64>,
    committed_lsn: u64,
    compared_at: Option<Timestamp>,
    retained_bytes: u64,
}

fn columns_of(position: &Position) -> Vec<Arc<[Column]>> {
    let columns = |table: &Table| table.definition.attributes.iter().map(|it| it.column.clone()).collect();
    position.tables.iter().map(columns).collect()
}

/// Whether a stored position cannot be continued, so that all tables are to be read again.
fn must_start_over(settings: &PostgresCdc, session: &Session, captures: &[Capture], at: &Position) -> Result<bool> {
    let differs = |named: &Option<String>, stored: &String| named.as_ref().is_some_and(|name| name != stored);
    if differs(&settings.slot, &at.slot) || differs(&settings.publication, &at.publication) {
        let cause = format!("the job's state belongs to the slot {} and its publication", at.slot);
        return Err(fatal(cause, "keep their names, or start the job without state"));
    }
    let gap = slot::gap(session, at)?;
    let is_changed = at.tables.iter().map(|table| &table.capture).ne(captures);
    match (gap, settings.snapshots) {
        (Some(gap), Snapshots::WhenNeeded) => {
            tracing::warn!(gap, "change capture reads all tables again");
            Ok(true)
        }
        (Some(gap), _) => Err(fatal(gap, slot::READ_AGAIN)),
        (None, Snapshots::Never) if is_changed => {
            Err(fatal("the job captures other tables or columns than its state has", slot::READ_AGAIN))
        }
        (None, _) => Ok(is_changed),
    }
}

/// A job that starts over replaces its slot, unless the job whose savepoint it has is still reading that.
fn next_slot(settings: &PostgresCdc, session: &Session, stored: Position) -> Result<Position> {
    let Position { slot, publication, owns_publication, setup, .. } = stored;
    if slot::wait_until_free(session, &slot).is_err() && slot::find(session, &slot)?.is_some_and(|it| it.is_active) {
        return slot::claim(settings);
    }
    let setup = if setup == Setup::Named { setup } else { Setup::Replacing };
    Ok(Position { slot, publication, owns_publication, setup, ..Position::default() })
}

impl Reader {
    pub(super) fn open(settings: PostgresCdc, captures: &[Capture], stored: Option<Position>) -> Result<Reader> {
        let session = Session::open(&settings.database)?;
        slot::check_server(&session)?;
        let tables = |phase| captures.iter().map(|capture| Table::new(capture.clone(), phase)).collect();
        let (position, must_commit) = match stored {
            Some(stored) if !must_start_over(&settings, &session, captures, &stored)? => (stored, false),
            Some(stored) => {
                let (tables, padding) = (tables(Phase::Truncating), MAX_UNCOMMITTED);
                (Position { tables, padding, ..next_slot(&settings, &session, stored)? }, true)
            }
            None => {
                let phase = if settings.snapshots == Snapshots::Never { Phase::Following } else { Phase::Copying };
                (Position { tables: tables(phase), ..slot::claim(&settings)? }, true)
            }
        };
        Ok(Reader {
            settings,
            session,
            columns: columns_of(&position),
            position,
            must_commit,
            refusal: None,
            copying: None,
            log: None,
            unconfirmed: None,
            committed_lsn: 0,
            compared_at: None,
            retained_bytes: 0,
        })
    }

    fn event(&self, capture: usize, operation: Operation, committed: Option<Timestamp>) -> Next<RowChange> {
        Next::Event(RowChange { capture, columns: self.columns[capture].clone(), operation, committed })
    }

    fn too_large(&self, table: usize, row: &[Cell]) -> Next<RowChange> {
        let error = Error::new(ErrorKind::TooLarge, format!("the row has more than {} KiB as text", PAGE_BYTES >> 10))
            .at(format!("table {}", self.position.tables[table].capture.name()))
            .with_remedy("read fewer or shorter columns");
        Next::Bad { error, text: keystead_cdc::text::json(&self.columns[table], row) }
    }

    fn advance(&mut self, now: Timestamp) -> Result<Next<RowChange>> {
        let position = &mut self.position;
        if std::mem::take(&mut self.must_commit) || position.uncommitted >= MAX_UNCOMMITTED {
            return Ok(Next::Commit);
        } else if position.padding > 0 {
            position.padding -= 1;
            return Ok(Next::Lost);
        } else if !matches!(position.setup, Setup::Ready { .. }) {
            return self.set_up().map(|()| Next::Commit);
        } else if !position.page.0.is_empty() {
            let table = position.page.1;
            let row = snapshot::take_row(&mut position.page.0, self.columns[table].len())?;
            position.tables[table].copied_rows += 1;
            let is_whole = !row.contains(&Cell::Missing);
            return Ok(if is_whole {
                self.event(table, Operation::Insert(row), None)
            } else {
                self.too_large(table, &row)
            });
        }
        // All tables are emptied first, so that no join meets old and new rows.
        let find = |phase| position.tables.iter().position(|table| table.phase == phase);
        match (find(Phase::Truncating), find(Phase::Copying)) {
            (Some(table), _) => {
                // The old rows stay until the snapshot can begin.
                slot::wait_for_barrier(&self.session, position.barrier)?;
                position.tables[table].phase = Phase::Copying;
                // A replay has only the position, which has forgotten the table's definition.
                self.columns = columns_of(position);
                Ok(self.event(table, Operation::Truncate, None))
            }
            (None, Some(table)) => self.copy(table),
            (None, None) => self.follow(now),
        }
    }

    fn set_up(&mut self) -> Result<()> {
        self.refusal.take().map_or(Ok(()), Err)?;
        let (session, position) = (&self.session, &mut self.position);
        if let Err(error) = slot::set_up(session, position) {
            let is_refused = error.kind() == ErrorKind::Fatal && position.setup == Setup::Creating;
            if !is_refused || slot::find(session, &position.slot)?.is_some() {
                return Err(error);
            }
            (position.setup, self.refusal) = (Setup::Named, Some(error));
        }
        self.columns = columns_of(position);
        Ok(())
    }

    /// Puts the next page of a table into the position.
    fn copy(&mut self, at: usize) -> Result<Next<RowChange>> {
        let Some((pages, segment)) = &mut self.copying else { return self.start_copy(at) };
        let Poll::Ready(page) = pages.poll()? else { return Ok(Next::Pending) };
        let table = &mut self.position.tables[at];
        table.segments.extend(segment.take());
        match page {
            Some(page) => {
                let last_key = table.definition.key_of(&snapshot::last_row(&page, self.columns[at].len())?);
                table.segments.last_mut().ok_or_else(malformed)?.last_key = last_key;
                self.position.page = (page, at);
            }
            None => (table.phase, self.copying) = (Phase::Following, None),
        }
        Ok(Next::Commit)
    }

    fn start_copy(&mut self, at: usize) -> Result<Next<RowChange>> {
        let view = View::open(&self.settings, &self.session, &self.position, at)?;
        let table = &mut self.position.tables[at];
        let (old, after) = (&table.definition, table.segments.last().map(|segment| segment.last_key.clone()));
        let can_resume = !old.key.is_empty() && table.segments.len() < MAX_SEGMENTS;
        if after.is_some() && !(can_resume && old.continues_as(&view.definition, &self.session)?) {
            table.copy_again();
            return Ok(Next::Commit);
        }
        table.definition = view.definition.clone();
        self.columns = columns_of(&self.position);
        let segment = view.segment.clone();
        self.copying = Some((view.copy(self.settings.clone(), after)?, Some(segment)));
        Ok(Next::Pending)
    }

    fn follow(&mut self, now: Timestamp) -> Result<Next<RowChange>> {
        let since_commit = now.0.abs_diff(self.position.committed_at);
        loop {
            let Some(log) = &mut self.log else {
                self.log = Some(Log::open(&self.settings, &self.session, &self.position)?);
                // A deposed leader that gets the slot must not read on, and cannot commit. The exception is for
                // the test harness, whose clock stands still while it opens a new reader after each commit.
                if since_commit > 0 {
                    return Ok(Next::Commit);
                }
                continue;
            };
            if let Some(lsn) = self.unconfirmed.take() {
                log.replication.confirm(lsn);
            }
            if since_commit >= UPKEEP_EVERY_MS && self.position.lsn > self.committed_lsn {
                return Ok(Next::Commit);
            }
            let is_due = self.compared_at.is_none_or(|then| now.0.abs_diff(then.0) >= UPKEEP_EVERY_MS);
            if is_due && log.may_leave(&self.position) {
                self.compared_at = Some(now);
                if self.compare_definitions()? {
                    (self.log, self.position.barrier) = (None, slot::barrier(&self.session)?);
                    return Ok(Next::Commit);
                }
                continue;
            }
            return Ok(match log.poll(&mut self.position, &self.session)? {
                Polled::Change(table, operation, time) => self.event(table, operation, Some(time)),
                Polled::TooLarge(table, row) => self.too_large(table, &row),
                Polled::Fetched => Next::Commit,
                Polled::Pending => Next::Pending,
                Polled::Again => continue,
            });
        }
    }

    /// Looks for changes that the log does not have. Returns whether a table is to be read again.
    fn compare_definitions(&mut self) -> Result<bool> {
        let Position { tables, slot, publication, .. } = &mut self.position;
        self.retained_bytes = slot::find(&self.session, slot)?.map_or(0, |slot| slot.retained_bytes);
        for table in tables.iter_mut() {
            let new = publication::check_table(&self.session, &table.capture, Some(publication))?;
            let old = &mut table.definition;
            if self.settings.snapshots == Snapshots::Never {
                if !old.is_logged_until(&new) {
                    return Err(log::altered(&table.capture.name()));
                }
                (old.files, old.column_versions) = (new.files, new.column_versions);
            } else if table.phase == Phase::Stale
                || table.has_unknown_partition
                || !old.continues_as(&new, &self.session)?
            {
                table.copy_again();
            } else {
                // No change depends on these, so they need no commit.
                (old.files, old.column_versions) = (new.files, new.column_versions);
            }
        }
        Ok(tables.iter().any(|table| table.phase == Phase::Truncating))
    }
}

impl ChangeReader for Reader {
    fn next(&mut self, now: Timestamp) -> Result<Next<RowChange>> {
        let next = self.advance(now)?;
        match next {
            Next::Pending => {}
            Next::Commit => {
                (self.position.uncommitted, self.position.committed_at) = (0, now.0);
                (self.committed_lsn, self.unconfirmed) = (self.position.lsn, Some(self.position.lsn));
            }
            _ => self.position.uncommitted += 1,
        }
        Ok(next)
    }

    fn checkpoint(&self, out: &mut Vec<u8>) -> Result<()> {
        self.position.encode(out)
    }

    fn is_out_of_order(&self) -> bool {
        self.position.tables.iter().any(|table| table.phase != Phase::Following || !table.segments.is_empty())
    }

    fn progress(&self) -> Option<Progress> {
        let tables = || self.position.tables.iter();
        tables().any(|table| table.phase == Phase::Copying).then(|| Progress {
            done: tables().map(|table| table.copied_rows).sum(),
            total: tables().map(|table| table.definition.estimated_rows.max(table.copied_rows + 1)).sum(),
        })
    }

    fn retained_bytes(&self) -> u64 {
        self.retained_bytes
    }
}
