//! The timers of one stage in one partition: an index in memory over their rows, and the changes of the current step.
//!
//! If the host has a [`TimerIndex`], memory holds the timers of keys only before a *horizon*. Later ones are written and
//! deleted without knowing whether they exist. A step that reaches the horizon ends there, and the next one loads more.

#[cfg(test)]
mod tests;

use super::context::{Host, TimerIndex};
use super::record::Scope;
use super::rows::{self, Ordered, RowKey, Table, Writes};
use crate::error::{Error, ErrorKind, Result};
use crate::time::Timestamp;
use std::collections::BTreeSet;
use std::ops::RangeInclusive;

/// Rows that are loaded at a time when the index is built.
const PAGE: usize = 4_096;
/// Pages of a [`TimerIndex`] that are read before a step, at most. They may hold only other shards' timers.
const MAX_PAGES: usize = 32;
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

const DOMAINS: [TimeDomain; 2] = [TimeDomain::Event, TimeDomain::Processing];

/// A timer. Timers are ordered by domain, then by time.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Timer {
    /// Its clock.
    pub domain: TimeDomain,
    /// When it is due.
    pub time: Timestamp,
    row: Ordered,
}

impl Timer {
    /// The key that it was set for.
    pub fn scope(&self) -> Scope<'_> {
        rows::split(&self.row.0).map_or(Scope::OPERATOR, |(scope, _)| scope)
    }

    /// The tag that it was set with.
    pub fn tag(&self) -> &[u8] {
        rows::split(&self.row.0).and_then(|(_, sub)| sub.get(9..)).unwrap_or_default()
    }

    fn from_row(row: &[u8]) -> Result<Timer> {
        let parse = || {
            let (domain, time) = rows::timer_of(row)?;
            Some(Timer::at(*DOMAINS.get(usize::from(domain))?, Timestamp(time), row))
        };
        parse().ok_or_else(|| Error::new(ErrorKind::Fatal, "a timer is damaged"))
    }

    /// With only the start of a row, it is a position among timers.
    fn at(domain: TimeDomain, time: Timestamp, row: &[u8]) -> Timer {
        Timer { domain, time, row: Ordered(RowKey::from(row)) }
    }

    fn is_unkeyed(&self) -> bool {
        self.scope().slot == Scope::OPERATOR.slot
    }

    /// The first position from this one on that is not among the timers of other slots.
    fn skip_to(self, slots: &RangeInclusive<u16>) -> Timer {
        match self.scope().slot {
            slot if slot < *slots.start() => Timer::at(self.domain, self.time, &slots.start().to_be_bytes()),
            slot if slot > *slots.end() => Timer::at(self.domain, self.time, &Scope::OPERATOR.slot.to_be_bytes()),
            _ => self,
        }
    }
}

/// The timers of one domain. Many fire in the step that set them, and so never enter the large tree.
#[derive(Default)]
struct Queue {
    committed: BTreeSet<Timer>,
    added: BTreeSet<Timer>,
    /// The committed timers that this step has deleted or fired. They may also have been added again.
    removed: Vec<Timer>,
    /// `committed` has no timer from here on, although there may be rows.
    horizon: Option<Timer>,
    /// The committed timers without a key from the horizon on. The index has only those of keys.
    unkeyed: BTreeSet<Timer>,
    /// The times of the first committed and the first added timer, which are asked for at every record.
    first: [Option<Timestamp>; 2],
}

impl Queue {
    fn refresh(&mut self) {
        let committed = self.committed.first().or(self.horizon.as_ref());
        self.first = [committed, self.added.first()].map(|timer| timer.map(|timer| timer.time));
    }

    #[inline]
    fn is_beyond(&self, timer: &Timer) -> bool {
        self.horizon.as_ref().is_some_and(|horizon| timer >= horizon)
    }

    /// Counts these as committed.
    fn admit(&mut self, timers: impl IntoIterator<Item = Timer>) {
        for timer in timers {
            if !self.is_beyond(&timer) {
                self.committed.insert(timer);
            } else if timer.is_unkeyed() {
                self.unkeyed.insert(timer);
            }
        }
        self.refresh();
    }

    fn trim(&mut self, window: usize) {
        if self.committed.len() > 2 * window {
            let mut all = std::mem::take(&mut self.committed).into_iter().peekable();
            self.committed = all.by_ref().take(window).collect();
            self.horizon = all.peek().cloned();
            self.unkeyed.extend(all.filter(Timer::is_unkeyed));
        }
    }

    /// Moves the horizon on, once every timer before it is gone. An error changes nothing.
    fn refill(&mut self, index: &dyn TimerIndex, id: u32) -> Result<()> {
        let Some(start) = self.horizon.as_ref().filter(|_| self.committed.is_empty()) else { return Ok(()) };
        let (window, slots) = (index.window(), index.slots());
        let (mut found, mut next) = (Vec::new(), Some(start.clone()));
        for _ in 0..MAX_PAGES {
            let Some(from) = next.as_ref().filter(|_| found.len() < window) else { break };
            let position = rows::timer_position(id, from.domain as u8, from.time.0, &from.row.0);
            let page = index.timers_from(&position, window + 1)?;
            let mut page = page.iter().map(|row| Timer::from_row(row)).collect::<Result<Vec<_>>>()?;
            next = (page.len() > window).then(|| page.pop()).flatten().map(|last| last.skip_to(&slots));
            found.extend(page.into_iter().filter(|timer| slots.contains(&timer.scope().slot)));
        }
        found.extend(std::iter::from_fn(|| self.unkeyed.pop_first()).take(window));
        self.horizon = next.into_iter().chain(self.unkeyed.first().cloned()).min();
        self.admit(found);
        Ok(())
    }
}

pub(super) struct Timers {
    id: u32,
    /// By domain.
    queues: [Queue; 2],
}

impl Timers {
    pub(super) fn load(host: &dyn Host, id: u32) -> Result<Self> {
        if host.timer_index().is_some() {
            let unread = |domain| Queue { horizon: Some(Timer::at(domain, Timestamp::MIN, &[])), ..Queue::default() };
            let mut timers = Timers { id, queues: DOMAINS.map(unread) };
            let of_operator = rows::prefix(Scope::OPERATOR.slot, Table::Timer, id);
            for (row, _) in host.scan(&of_operator, &of_operator, usize::MAX)? {
                let timer = Timer::from_row(&row)?;
                timers.queues[timer.domain as usize].unkeyed.insert(timer);
            }
            return timers.fit(host).map(|()| timers);
        }
        let mut found = [Vec::new(), Vec::new()];
        let mut after = None;
        loop {
            let mut page = host.scan_slots(Table::Timer, id, after.as_deref(), PAGE)?;
            for (row, _) in &page {
                let timer = Timer::from_row(row)?;
                found[timer.domain as usize].push(timer);
            }
            if page.len() < PAGE {
                let mut queues = found.map(|all| Queue { committed: BTreeSet::from_iter(all), ..Queue::default() });
                queues.iter_mut().for_each(Queue::refresh);
                return Ok(Timers { id, queues });
            }
            after = page.pop().map(|(row, _)| row);
        }
    }

    /// The host must have the rows of all earlier steps.
    pub(super) fn fit(&mut self, host: &dyn Host) -> Result<()> {
        let Some(index) = host.timer_index() else { return Ok(()) };
        self.queues.iter_mut().try_for_each(|queue| {
            queue.trim(index.window());
            queue.refill(index, self.id)
        })
    }

    fn timer(&self, domain: TimeDomain, scope: Scope<'_>, time: Timestamp, tag: &[u8]) -> Timer {
        let mut sub = [domain as u8; 9];
        sub[1..].copy_from_slice(&time.0.to_be_bytes());
        let mut row = rows::key(Table::Timer, self.id, scope, &sub);
        if !tag.is_empty() {
            row.extend_from_slice_copy(tag);
        }
        Timer { domain, time, row: Ordered(row) }
    }

    pub(super) fn set(&mut self, domain: TimeDomain, scope: Scope<'_>, time: Timestamp, tag: &[u8]) {
        let (timer, queue) = (self.timer(domain, scope, time, tag), &mut self.queues[domain as usize]);
        if queue.first[0].is_none_or(|first| time < first) || !queue.committed.contains(&timer) {
            queue.added.insert(timer);
            queue.first[1] = Some(queue.first[1].map_or(time, |first| first.min(time)));
        }
    }

    pub(super) fn delete(&mut self, domain: TimeDomain, scope: Scope<'_>, time: Timestamp, tag: &[u8]) {
        let (timer, queue) = (self.timer(domain, scope, time, tag), &mut self.queues[domain as usize]);
        let was_added = queue.added.remove(&timer);
        if queue.is_beyond(&timer) {
            queue.removed.extend(if timer.is_unkeyed() { queue.unkeyed.take(&timer) } else { Some(timer) });
        } else if !was_added {
            queue.removed.extend(queue.committed.take(&timer));
        }
        queue.refresh();
    }

    /// When the earliest timer of a domain is due. At the horizon, that may be too early.
    #[inline]
    pub(super) fn next(&self, domain: TimeDomain) -> Option<Timestamp> {
        match self.queues[domain as usize].first {
            [Some(committed), Some(added)] => Some(committed.min(added)),
            [committed, added] => committed.or(added),
        }
    }

    /// `None` also at the horizon.
    pub(super) fn pop(&mut self, domain: TimeDomain) -> Option<Timer> {
        let queue = &mut self.queues[domain as usize];
        let timer = match queue.committed.first() {
            Some(first) if queue.added.first().is_none_or(|added| first < added) => {
                queue.removed.push(Timer::at(domain, first.time, &first.row.0));
                queue.committed.pop_first()
            }
            _ if queue.added.first().is_some_and(|added| queue.is_beyond(added)) => None,
            _ => queue.added.pop_first(),
        };
        queue.refresh();
        timer
    }

    pub(super) fn write_changes(&self, writes: &mut Writes) {
        for queue in &self.queues {
            queue.removed.iter().for_each(|timer| writes.delete(&timer.row.0));
            queue.added.iter().for_each(|timer| writes.put(&timer.row.0, &[]));
        }
    }

    pub(super) fn keep_changes(&mut self) {
        for queue in &mut self.queues {
            queue.removed = Vec::new();
            let added = std::mem::take(&mut queue.added);
            queue.admit(added);
        }
    }

    pub(super) fn undo_changes(&mut self) {
        for queue in &mut self.queues {
            queue.added.clear();
            let removed = std::mem::take(&mut queue.removed);
            queue.admit(removed);
        }
    }

    pub(super) fn bytes(&self) -> usize {
        let held = |queue: &Queue| queue.committed.len() + queue.added.len() + queue.unkeyed.len();
        self.queues.iter().map(held).sum::<usize>() * BYTES_PER_TIMER
    }
}
