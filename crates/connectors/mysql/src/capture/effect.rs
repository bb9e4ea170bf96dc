//! What an entry of the log means for a captured table. It depends on nothing but the log and the position.

use super::position::Table;
use super::server::Server;
use super::statements::{Subject, Verdict};
use crate::binlog::rows::{Images, Layout, Rows, TableMap, Unread};
use crate::binlog::{Entry, Transaction};
use bytes::Bytes;
use keystead_stream::Result;

/// The commit of an XA transaction that was forgotten makes all tables be read again.
const MAX_UNRELATED: usize = 256;

/// The texts say what the log has.
pub(super) enum Effect {
    None,
    Rows(Vec<Images>),
    Truncated,
    MovedColumns,
    /// A rare event, after which the table is read again.
    Rewritten(&'static str),
    /// A way of writing that cannot be captured, and is likely to recur.
    Unlogged(&'static str),
}

/// An entry in its transaction.
pub(super) struct Logged<'a> {
    pub(super) server: &'a Server,
    pub(super) transaction: &'a Transaction,
    pub(super) entry: &'a Entry,
}

impl Logged<'_> {
    fn subject<'a>(&self, table: &'a Table) -> Subject<'a> {
        Subject { table, folds_case: self.server.folds_case }
    }

    fn is_about(&self, map: &TableMap, table: &Table) -> bool {
        self.subject(table).is((&String::from_utf8_lossy(&map.database), &String::from_utf8_lossy(&map.name)))
    }

    fn touches(&self, table: &Table) -> bool {
        self.transaction.tables.values().any(|map| self.is_about(map, table))
    }

    /// `layout` caches that of the table's last rows.
    pub(super) fn effect(&self, table: &Table, layout: &mut Option<Layout>, unrelated: &[Bytes]) -> Result<Effect> {
        Ok(match self.entry {
            Entry::Rows(rows) if !self.is_about(&rows.table, table) => Effect::None,
            Entry::Rows(_) if self.transaction.xa.is_some() => Effect::Unlogged("an XA transaction"),
            Entry::Rows(rows) => match self.decode(rows, table, layout) {
                Ok(Some(rows)) => Effect::Rows(rows),
                Ok(None) => Effect::Rewritten("altered columns without the names of binlog_row_metadata = FULL"),
                Err(Unread::Because(what)) => Effect::Unlogged(what),
                Err(Unread::Failed(error)) => return Err(error),
            },
            Entry::Statement(statement) => match self.subject(table).verdict(statement) {
                Verdict::Harmless => Effect::None,
                Verdict::MovesColumns => Effect::MovedColumns,
                Verdict::Truncates => Effect::Truncated,
                Verdict::Rewrites => Effect::Rewritten("a statement that alters, replaces or drops the table"),
                Verdict::Writes => Effect::Unlogged("a statement of a session without binlog_format = ROW"),
            },
            Entry::Rollback if self.touches(table) => Effect::Rewritten("rows that were rolled back"),
            Entry::Decided { id, commits: true } if !unrelated.iter().any(|known| known == id) => {
                Effect::Rewritten("the commit of an XA transaction that was prepared earlier")
            }
            Entry::Unknown => Effect::Unlogged("an incident, LOAD DATA as a statement, or an unknown event"),
            Entry::Rollback | Entry::Prepared(_) | Entry::Decided { .. } => Effect::None,
        })
    }

    fn decode(&self, rows: &Rows, table: &Table, layout: &mut Option<Layout>) -> Result<Option<Vec<Images>>, Unread> {
        let (pool, have_moved) = (&self.server.pool, table.has_moved_columns);
        if layout.as_ref().is_none_or(|it| it.table != rows.table || have_moved && !it.has_names) {
            *layout = Layout::new(&rows.table, &table.definition.attributes, have_moved, pool)?;
        }
        layout.as_ref().map(|layout| layout.decode(rows, pool)).transpose()
    }

    /// Updates the prepared XA transactions that change none of the tables.
    pub(super) fn track(&self, tables: &[Table], unrelated: &mut Vec<Bytes>) {
        match self.entry {
            Entry::Prepared(id) if unrelated.len() < MAX_UNRELATED && !tables.iter().any(|it| self.touches(it)) => {
                unrelated.push(id.clone().into());
            }
            Entry::Decided { id, .. } => unrelated.retain(|known| known != id),
            _ => {}
        }
    }
}
