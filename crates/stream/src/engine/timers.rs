//! The timers of one stage in one partition: an index in memory over their rows, and the changes of the current step.

use super::context::Host;
use super::record::Scope;
use super::rows::{self, Ordered, RowKey, Table, Writes};
use crate::error::{Error, ErrorKind, Result};
use crate::time::Timestamp;
use std::collections::BTreeSet;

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

    fn from_row(row: &[u8]) -> Option<Timer> {
        let (domain, rest) = rows::split(row)?.1.split_first()?;
        let domain = *[TimeDomain::Event, TimeDomain::Processing].get(usize::from(*domain))?;
        Some(Timer {
            domain,
            time: Timestamp(i64::from_be_bytes(*rest.first_chunk()?)),
            row: Ordered(RowKey::from_slice(row)),
        })
    }
}

/// The timers of one domain. Many fire in the step that set them, and so never enter the large tree.
#[derive(Default)]
struct Queue {
    committed: BTreeSet<Timer>,
    added: BTreeSet<Timer>,
    /// The committed timers that this step has deleted or fired. They may also have been added again.
    removed: Vec<Timer>,
    /// The times of the first committed and the first added timer, which are asked for at every record.
    first: [Option<Timestamp>; 2],
}

impl Queue {
    fn refresh(&mut self) {
        self.first = [&self.committed, &self.added].map(|timers| timers.first().map(|timer| timer.time));
    }
}

pub(super) struct Timers {
    id: u32,
    /// By domain.
    queues: [Queue; 2],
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
                let mut queues = found.map(|all| Queue { committed: BTreeSet::from_iter(all), ..Queue::default() });
                queues.iter_mut().for_each(Queue::refresh);
                return Ok(Timers { id, queues });
            }
            after = page.pop().map(|(row, _)| row);
        }
    }

    fn timer(&self, domain: TimeDomain, scope: Scope<'_>, time: Timestamp, tag: &[u8]) -> Timer {
        let mut sub = [domain as u8; 9];
        sub[1..].copy_from_slice(&time.0.to_be_bytes());
        let mut row = rows::key(Table::Timer, self.id, scope, &sub);
        if !tag.is_empty() {
            row.extend_from_slice(tag);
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
        if !queue.added.remove(&timer) {
            queue.removed.extend(queue.committed.take(&timer));
        }
        queue.refresh();
    }

    /// When the earliest timer of a domain is due.
    #[inline]
    pub(super) fn next(&self, domain: TimeDomain) -> Option<Timestamp> {
        match self.queues[domain as usize].first {
            [Some(committed), Some(added)] => Some(committed.min(added)),
            [committed, added] => committed.or(added),
        }
    }

    pub(super) fn pop(&mut self, domain: TimeDomain) -> Option<Timer> {
        let queue = &mut self.queues[domain as usize];
        let timer = match queue.committed.first() {
            Some(first) if queue.added.first().is_none_or(|added| first < added) => {
                queue.removed.push(Timer { row: Ordered(RowKey::from_slice(&first.row.0)), ..*first });
                queue.committed.pop_first()
            }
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
            queue.committed.extend(std::mem::take(&mut queue.added));
            queue.refresh();
        }
    }

    pub(super) fn undo_changes(&mut self) {
        for queue in &mut self.queues {
            queue.added.clear();
            queue.committed.extend(std::mem::take(&mut queue.removed));
            queue.refresh();
        }
    }

    pub(super) fn bytes(&self) -> usize {
        self.queues.iter().map(|queue| queue.committed.len() + queue.added.len()).sum::<usize>() * BYTES_PER_TIMER
    }
}
