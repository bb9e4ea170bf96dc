//! The timers of one stage in one partition: an index in memory over their rows, and the changes of the current step.

use super::context::Host;
use super::record::Scope;
use super::rows::{self, RowKey, Table, Writes};
use crate::error::{Error, ErrorKind, Result};
use crate::time::Timestamp;
use std::collections::{BTreeMap, BTreeSet};

/// Rows that are loaded at a time when the index is built.
const PAGE: usize = 4_096;
/// What a timer takes in the index, with the tree's overhead and a short key.
const BYTES_PER_TIMER: usize = 96;

/// Which clock a timer follows.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
#[repr(u8)]
pub enum TimeDomain {
    /// The watermark.
    Event = 0,
    /// The clock of the peer that leads the partition.
    Processing = 1,
}

/// A timer. Timers are ordered by domain, then by time.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Timer {
    /// Its clock.
    pub domain: TimeDomain,
    /// When it is due.
    pub time: Timestamp,
    row: RowKey,
}

impl Timer {
    /// The key that it was set for.
    pub fn scope(&self) -> Scope<'_> {
        rows::split(&self.row).map_or(Scope::OPERATOR, |(scope, _)| scope)
    }

    /// The tag that it was set with.
    pub fn tag(&self) -> &[u8] {
        rows::split(&self.row).and_then(|(_, sub)| sub.get(9..)).unwrap_or_default()
    }

    fn from_row(row: &[u8]) -> Option<Timer> {
        let (domain, rest) = rows::split(row)?.1.split_first()?;
        let domain = *[TimeDomain::Event, TimeDomain::Processing].get(usize::from(*domain))?;
        Some(Timer { domain, time: Timestamp(i64::from_be_bytes(*rest.first_chunk()?)), row: row.into() })
    }
}

pub(super) struct Timers {
    id: u32,
    /// By domain.
    pending: [BTreeSet<Timer>; 2],
    /// The timers that differ from the committed rows: whether each is now set.
    changed: BTreeMap<Timer, bool>,
}

impl Timers {
    pub(super) fn load(host: &dyn Host, id: u32) -> Result<Self> {
        let mut found = [Vec::new(), Vec::new()];
        let mut after = None;
        loop {
            let mut page = host.scan_slots(Table::Timer, id, after.as_deref(), PAGE)?;
            for (row, _) in &page {
                let timer = Timer::from_row(row).ok_or_else(|| Error::new(ErrorKind::Fatal, "a timer is damaged"))?;
                found[timer.domain as usize].push(timer);
            }
            if page.len() < PAGE {
                return Ok(Timers { id, pending: found.map(BTreeSet::from_iter), changed: BTreeMap::new() });
            }
            after = page.pop().map(|(row, _)| row);
        }
    }

    fn timer(&self, domain: TimeDomain, scope: Scope<'_>, time: Timestamp, tag: &[u8]) -> Timer {
        let mut row = rows::key(Table::Timer, self.id, scope, &[domain as u8]);
        row.extend_from_slice(&time.0.to_be_bytes());
        row.extend_from_slice(tag);
        Timer { domain, time, row }
    }

    pub(super) fn set(&mut self, domain: TimeDomain, scope: Scope<'_>, time: Timestamp, tag: &[u8]) {
        let timer = self.timer(domain, scope, time, tag);
        if !self.pending[domain as usize].contains(&timer) {
            self.pending[domain as usize].insert(timer.clone());
            self.note(timer, true);
        }
    }

    pub(super) fn delete(&mut self, domain: TimeDomain, scope: Scope<'_>, time: Timestamp, tag: &[u8]) {
        let timer = self.timer(domain, scope, time, tag);
        if self.pending[domain as usize].remove(&timer) {
            self.note(timer, false);
        }
    }

    /// A second change of the same timer cancels the first.
    fn note(&mut self, timer: Timer, is_set: bool) {
        if self.changed.remove(&timer).is_none() {
            self.changed.insert(timer, is_set);
        }
    }

    /// When the earliest timer of a domain is due.
    #[inline]
    pub(super) fn next(&self, domain: TimeDomain) -> Option<Timestamp> {
        self.pending[domain as usize].first().map(|timer| timer.time)
    }

    pub(super) fn pop(&mut self, domain: TimeDomain) -> Option<Timer> {
        let timer = self.pending[domain as usize].pop_first()?;
        self.note(timer.clone(), false);
        Some(timer)
    }

    pub(super) fn write_changes(&self, writes: &mut Writes) {
        for (timer, is_set) in &self.changed {
            if *is_set { writes.put(&timer.row, &[]) } else { writes.delete(&timer.row) }
        }
    }

    pub(super) fn keep_changes(&mut self) {
        self.changed.clear();
    }

    pub(super) fn undo_changes(&mut self) {
        for (timer, is_set) in std::mem::take(&mut self.changed) {
            let pending = &mut self.pending[timer.domain as usize];
            if is_set {
                pending.remove(&timer)
            } else {
                pending.insert(timer)
            };
        }
    }

    pub(super) fn bytes(&self) -> usize {
        self.pending.iter().map(BTreeSet::len).sum::<usize>() * BYTES_PER_TIMER
    }
}
