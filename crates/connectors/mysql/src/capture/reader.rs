//! Decides what comes next: a table's snapshot, or the log.
//!
//! Whatever does not follow from the log is committed in the position before it affects an item. A deposed reader
//! cannot commit, so it gives only items that its successor gives too.

use super::definition::Definition;
use super::follow::{Follower, Polled};
use super::page::{self, PAGE_BYTES};
use super::position::{Phase, Position, Segment, Table};
use super::server::Server;
use super::snapshot::Pages;
use super::view::View;
use super::{READ_AGAIN, Snapshots};
use crate::binlog::{Place, file_name};
use crate::catalog::Attribute;
use crate::errors::{CHECK_LOGIN, fatal, malformed, unavailable};
use keystead_connectors::Allowlist;
use keystead_connectors::change::{Capture, Cell, ChangeReader, Column, Operation, RowChange};
use keystead_stream::{Error, ErrorKind, Next, Progress, Result, Timestamp};
use std::sync::Arc;

/// The most items between two commits. A reader that cannot repeat them passes over as many numbers.
const MAX_UNCOMMITTED: u32 = 1 << 17;
/// How often a place is committed that only other tables have moved.
const COMMIT_EVERY_MS: u64 = 2_000;
/// A snapshot that was interrupted this often begins again.
const MAX_SEGMENTS: usize = 256;

pub(super) struct Reader {
    server: Server,
    position: Position,
    /// By table.
    columns: Vec<Arc<[Column]>>,
    must_commit: bool,
    pages: Option<Pages>,
    follower: Option<Follower>,
    committed: Place,
    committed_at: Option<Timestamp>,
}

fn columns_of(position: &Position) -> Vec<Arc<[Column]>> {
    position.tables.iter().map(|table| table.definition.attributes.iter().map(Attribute::column).collect()).collect()
}

/// A position at the end of the log.
fn start(server: &Server, captures: &[Capture], phase: Phase) -> Result<Position> {
    let table = |capture: &Capture| {
        let (definition, estimated_rows) = server.pool.run(|session| Definition::read(server, session, capture))?;
        Ok(Table { definition, estimated_rows, ..Table::new(capture.clone(), phase) })
    };
    let (tables, (place, file_created)) = (captures.iter().map(table).collect::<Result<Vec<_>>>()?, server.start()?);
    // Without a snapshot, these definitions must be those at the place.
    for before in tables.iter().filter(|_| phase == Phase::Following) {
        if table(&before.capture)?.definition != before.definition {
            return Err(unavailable(format!("the table {} is being altered", before.capture.name())));
        }
    }
    let padding = if phase == Phase::Truncating { MAX_UNCOMMITTED } else { 0 };
    Ok(Position {
        server: server.identity.clone(),
        base: server.base.clone(),
        place,
        file_created,
        tables,
        padding,
        ..Position::default()
    })
}

fn after_gap(server: &Server, captures: &[Capture], at: &Position, gap: &str) -> Result<Position> {
    if server.settings.snapshots != Snapshots::WhenNeeded {
        let file = file_name(&at.base, at.place.file);
        return Err(fatal(format!("the changes after {file}:{} cannot be read: {gap}", at.place.offset), READ_AGAIN));
    }
    tracing::warn!(gap, "change capture reads all tables again");
    start(server, captures, Phase::Truncating)
}

impl Reader {
    pub(super) fn open(server: Server, captures: &[Capture], stored: Option<Position>) -> Result<Reader> {
        captures
            .iter()
            .try_for_each(|it| server.settings.database.check_allowed(Allowlist::installed(), &it.schema))?;
        let copies = server.settings.snapshots != Snapshots::Never;
        let (position, must_commit) = match stored {
            None => (start(&server, captures, if copies { Phase::Copying } else { Phase::Following })?, true),
            Some(at) if (&at.server, &at.base) != (&server.identity, &server.base) => {
                (after_gap(&server, captures, &at, "the job's state belongs to the binlog of another server")?, true)
            }
            Some(at) if server.refuses_cascades && at.tables.iter().any(|table| table.definition.has_cascades) => {
                (after_gap(&server, captures, &at, "the server does not log what foreign keys change")?, true)
            }
            Some(at) if at.tables.iter().map(|table| &table.capture).eq(captures) => (at, false),
            Some(_) if copies => (start(&server, captures, Phase::Truncating)?, true),
            Some(_) => return Err(fatal("the job captures other tables or columns than its state has", READ_AGAIN)),
        };
        let (columns, committed) = (columns_of(&position), position.place);
        Ok(Reader {
            server,
            position,
            columns,
            must_commit,
            pages: None,
            follower: None,
            committed,
            committed_at: None,
        })
    }

    fn event(&self, capture: usize, operation: Operation, committed: Option<Timestamp>) -> Next<RowChange> {
        Next::Event(RowChange { capture, columns: self.columns[capture].clone(), operation, committed })
    }

    fn advance(&mut self, now: Timestamp) -> Result<Next<RowChange>> {
        let position = &mut self.position;
        if std::mem::take(&mut self.must_commit) || position.uncommitted >= MAX_UNCOMMITTED {
            return Ok(Next::Commit);
        } else if position.padding > 0 {
            position.padding -= 1;
            return Ok(Next::Lost);
        } else if !position.page.0.is_empty() {
            return self.next_of_page();
        }
        // All tables are emptied first, so that no join meets old and new rows.
        let find = |phase| position.tables.iter().position(|table| table.phase == phase);
        match (find(Phase::Truncating), find(Phase::Copying)) {
            (Some(table), _) => {
                position.tables[table].phase = Phase::Copying;
                // A replay has only the position, which has forgotten the table's definition.
                self.columns = columns_of(position);
                Ok(self.event(table, Operation::Truncate, None))
            }
            (None, Some(table)) => self.copy(table),
            (None, None) => self.follow(now),
        }
    }

    fn next_of_page(&mut self) -> Result<Next<RowChange>> {
        let at = self.position.page.1;
        let row = page::take_row(&mut self.position.page.0, self.columns[at].len()).ok_or_else(malformed)?;
        self.position.tables[at].copied_rows += 1;
        if !row.contains(&Cell::Missing) {
            return Ok(self.event(at, Operation::Insert(row), None));
        }
        let error = Error::new(ErrorKind::TooLarge, format!("the row has more than {} KiB as text", PAGE_BYTES >> 10))
            .at(format!("table {}", self.position.tables[at].capture.name()))
            .with_remedy("read fewer or shorter columns");
        Ok(Next::Bad { error, text: keystead_cdc::text::json(&self.columns[at], &row) })
    }

    /// Puts the next page of a table into the position.
    fn copy(&mut self, at: usize) -> Result<Next<RowChange>> {
        let Some(pages) = &mut self.pages else { return self.start_copy(at) };
        let Some((rows, end)) = pages.poll(&self.server.pool)? else { return Ok(Next::Pending) };
        let (table, place) = (&mut self.position.tables[at], pages.place);
        if end.is_none() {
            (table.phase, self.pages) = (Phase::Following, None);
        }
        table.segments.pop_if(|last| last.place == place);
        table.segments.push(Segment { place, last_key: end.unwrap_or_default() });
        self.position.page = (rows.into(), at);
        Ok(Next::Commit)
    }

    fn start_copy(&mut self, at: usize) -> Result<Next<RowChange>> {
        let table = &mut self.position.tables[at];
        let (view, after) =
            (View::open(&self.server, &table.capture)?, table.segments.last().map(|it| it.last_key.clone()));
        let can_resume = table.definition.is_ordered
            && table.definition == view.table.definition
            && table.segments.len() < MAX_SEGMENTS;
        if after.is_some() && !can_resume {
            table.copy_again("its snapshot cannot be continued");
            return Ok(Next::Commit);
        }
        (table.definition, table.estimated_rows) = (view.table.definition.clone(), view.table.estimated_rows);
        self.columns = columns_of(&self.position);
        self.pages = Some(Pages::start(view, after, self.server.settings.chunk_rows, &self.server.pool)?);
        Ok(Next::Pending)
    }

    fn follow(&mut self, now: Timestamp) -> Result<Next<RowChange>> {
        let follower = match &mut self.follower {
            Some(follower) => follower,
            closed => closed.insert(Follower::open(&self.server, &self.position)?),
        };
        let is_due = now.0.abs_diff(self.committed_at.get_or_insert(now).0) >= COMMIT_EVERY_MS;
        match follower.poll(&self.server, &mut self.position)? {
            Polled::Change(table, operation, time) => {
                // The runtime commits after events by itself.
                self.committed_at = Some(now);
                return Ok(self.event(table, operation, Some(time)));
            }
            Polled::Pending if is_due && self.position.place != self.committed => {}
            Polled::Pending => return Ok(Next::Pending),
            Polled::Stale => (self.follower, self.columns) = (None, columns_of(&self.position)),
            Polled::Gap(gap) => {
                let captures = Vec::from_iter(self.position.tables.iter().map(|table| table.capture.clone()));
                (self.follower, self.position) = (None, after_gap(&self.server, &captures, &self.position, &gap)?);
            }
        }
        Ok(Next::Commit)
    }
}

impl ChangeReader for Reader {
    fn next(&mut self, now: Timestamp) -> Result<Next<RowChange>> {
        // A new reader may have a newer password.
        let next = self.advance(now).map_err(|error| {
            if error.remedy() == CHECK_LOGIN { unavailable("MySQL has refused a further connection") } else { error }
        })?;
        match next {
            Next::Pending => {}
            Next::Commit => {
                (self.position.uncommitted, self.committed, self.committed_at) = (0, self.position.place, Some(now))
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
            total: tables().map(|table| table.estimated_rows.max(table.copied_rows + 1)).sum(),
        })
    }

    /// The server keeps its log for a time, whoever reads it.
    fn retained_bytes(&self) -> u64 {
        0
    }
}
