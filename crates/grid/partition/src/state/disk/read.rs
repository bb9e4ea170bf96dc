//! Reads a replica on disk. Each read takes what RAM knows under the state's lock, and the rest from immutable files
//! after releasing it. So it sees the rows between two log entries, and never holds up `apply`.

use super::super::State;
use super::super::cells::Before;
use super::super::expiry::is_expired;
use super::super::indexes::Indexes;
use super::super::replica::ReplicaState;
use super::{EXPIRY, OnDisk, TIMERS, expiry_key};
use crate::rows;
use bytes::{Buf, Bytes};
use keystead_base::error::{Error, Result};
use keystead_base::planted::{Bug, planted};
use keystead_storage::lsm::{Batch, Limit, Range, ReadAhead, Reader, Scan};
use keystead_stream::engine::rows::TIMER_ORDER_HEAD;
use std::ops::Bound;
use std::sync::atomic::Ordering::Relaxed;

/// The lengths and expiry times of some rows at one moment, of which the disk has yet to give a part.
pub(in crate::state) struct Lookup {
    found: Vec<Option<Before>>,
    /// Positions in `found`, with their rows.
    missing: Vec<(usize, Bytes)>,
    reader: Option<Reader>,
}

pub(super) fn describe(row: &[u8], value: Option<&[u8]>) -> Option<Before> {
    value.map(|value| Before { len: value.len(), expires_ms: Indexes::expiry_of(row, value), changed_in: 0 })
}

impl State {
    pub(in crate::state) fn look_up<'a>(&self, rows: impl IntoIterator<Item = &'a [u8]>) -> Lookup {
        let mut lookup = Lookup { found: Vec::new(), missing: Vec::new(), reader: None };
        for (at, row) in rows.into_iter().enumerate() {
            let Some(tree) = self.tree_of(row) else {
                let found = self.rows.get(row);
                lookup.found.push(found.map(|it| Before { len: it.len(), expires_ms: it.expires_ms(), changed_in: 0 }));
                continue;
            };
            let known = tree.peek(row, |value| describe(row, value));
            if known.is_none() {
                lookup.missing.push((at, Bytes::copy_from_slice(row)));
                lookup.reader.get_or_insert_with(|| tree.reader());
            }
            lookup.found.push(known.flatten());
        }
        lookup
    }

    /// Whether a read of the row would need the tree's files.
    pub(in crate::state) fn misses(&self, row: &[u8]) -> bool {
        self.tree_of(row).is_some_and(|tree| tree.peek(row, |_| ()).is_none())
    }
}

impl Lookup {
    pub(super) fn would_block(&self) -> bool {
        self.reader.is_some()
    }

    /// `caches` is for rows that will be read again.
    pub(super) fn finish(mut self, caches: bool) -> Result<Vec<Option<Before>>> {
        let Some(mut reader) = self.reader else { return Ok(self.found) };
        self.missing.sort_unstable_by(|a, b| a.1.cmp(&b.1));
        for (at, row) in self.missing {
            let value = if caches { reader.get_and_cache(&row) } else { reader.get(&row) }?;
            self.found[at] = describe(&row, value.as_deref());
        }
        Ok(self.found)
    }
}

impl OnDisk {
    /// No row expires before this time. It may be too early until [`ReplicaState::expired`] has found nothing.
    pub(in crate::state) fn next_expiry(&self) -> Option<u64> {
        let time = |mut key: &[u8]| key.try_get_u64().unwrap_or(0).max(1);
        (self.expiring > 0).then(|| self.tree.lower_bound(&[EXPIRY]).strip_prefix(&[EXPIRY]).map_or(1, time))
    }
}

/// The rows with a prefix, from a bound that is not below it.
pub(in crate::state) fn with_prefix(prefix: &[u8], from: Bound<&[u8]>) -> Range {
    let from = match from {
        Bound::Included(from) => from.to_vec(),
        Bound::Excluded(after) => [after, &[0]].concat(),
        Bound::Unbounded => Vec::new(),
    };
    let mut to = prefix.to_vec();
    while to.pop_if(|last| *last == u8::MAX).is_some() {}
    match to.last_mut() {
        Some(last) => *last += 1,
        // No row has the table number 0xFF.
        None => to = vec![u8::MAX; 3],
    }
    Range { from, to, is_descending: false }
}

impl ReplicaState {
    pub(in crate::state) fn finish(&self, lookup: Lookup) -> Result<Vec<Option<Before>>> {
        self.memory.stats.cold_reads.fetch_add(lookup.missing.len() as u64, Relaxed);
        lookup.finish(true).inspect_err(|error| self.fail(error))
    }

    pub(in crate::state) fn describe_on_disk(&self, row: &[u8]) -> Option<Before> {
        let lookup = self.read().look_up([row]);
        self.memory.stats.cold_reads_inline.fetch_add(lookup.missing.len() as u64, Relaxed);
        self.finish(lookup).ok()?.pop()?
    }

    pub(in crate::state) fn get_on_disk(&self, row: &[u8]) -> Result<Option<Bytes>> {
        let mut reader = {
            let state = self.read();
            match (state.peek(row), &state.disk) {
                (None, Some(disk)) => disk.tree.reader(),
                (known, _) => return Ok(known.flatten()),
            }
        };
        self.memory.stats.cold_reads.fetch_add(1, Relaxed);
        self.memory.stats.cold_reads_inline.fetch_add(1, Relaxed);
        reader.get_and_cache(row).inspect_err(|error| self.fail(error))
    }

    /// Reads rows of slots in one pass, as far as they fit into `most_bytes`. While the result lives, they need no
    /// further read of the disk. Blocks.
    ///
    /// # Errors
    /// As [`ReplicaState::get`].
    pub fn read_ahead(&self, rows: Vec<Bytes>, most_bytes: usize) -> Result<Option<ReadAhead>> {
        let batch = Batch::new(rows);
        let Some(mut ahead) = self.read().disk.as_ref().map(|disk| disk.tree.read_ahead(batch)) else {
            return Ok(None);
        };
        let read = ahead.run(most_bytes).inspect_err(|error| self.fail(error))?;
        self.memory.stats.cold_reads.fetch_add(read as u64, Relaxed);
        Ok(Some(ahead))
    }

    /// A descending range leaves out the kept rows.
    pub(in crate::state) fn scan_on_disk(&self, range: Range, mut limit: Limit) -> Result<Vec<(Bytes, Bytes)>> {
        let (mut kept, mut left) = (Vec::new(), limit);
        let scan = {
            let state = self.read();
            for (row, found) in state.rows.range(Bound::Included(&range.from)) {
                if range.is_descending || row >= &range.to[..] || !left.admit(row.len() + found.len()) {
                    break;
                }
                kept.extend(found.peek().map(|value| (Bytes::copy_from_slice(row), value)));
            }
            let of_slots = Range { to: range.to.min(rows::RESIDENT.to_vec()), ..range };
            state.disk.as_ref().filter(|_| of_slots.from < of_slots.to).map(|disk| disk.tree.scan(of_slots, limit))
        };
        let mut found = self.run_scan(scan)?;
        if !kept.is_empty() {
            found.append(&mut kept);
            found.sort_by(|a, b| a.0.cmp(&b.0));
            found.retain(|(row, value)| limit.admit(row.len() + value.len()));
        }
        Ok(found)
    }

    fn run_scan(&self, scan: Option<Scan>) -> Result<Vec<(Bytes, Bytes)>> {
        let Some(scan) = scan else { return Ok(Vec::new()) };
        let (found, gap) = scan.run().inspect_err(|error| self.fail(error))?;
        if let Some(gap) = gap {
            let mut state = self.write();
            if let Some(disk) = &mut state.disk {
                disk.tree.remember(gap);
            }
            self.report(&mut state);
        }
        Ok(found)
    }

    /// The rows of a stage's timers in one domain, by time. See `keystead_stream::engine::TimerIndex`.
    ///
    /// # Errors
    /// If the replica is not on disk, or cannot be read.
    pub fn timers_from(&self, position: &[u8], limit: usize) -> Result<Vec<Bytes>> {
        let from = [&[TIMERS], position].concat();
        let range = with_prefix(&from[..from.len().min(6)], Bound::Included(&from));
        let skipped = usize::from(planted(Bug::SkipDueTimer));
        let scan = self.read().disk.as_ref().map(|disk| disk.tree.scan(range, Limit::rows(limit + skipped)));
        let scan = scan.ok_or_else(|| Error::internal("a replica in RAM has no index of timers"))?;
        // The next scan starts further on, so a gap would only displace those of queues.
        let (found, _gap) = scan.run().inspect_err(|error| self.fail(error))?;
        Ok(found.into_iter().skip(skipped).map(|(key, _)| key.slice(1 + TIMER_ORDER_HEAD..)).collect())
    }

    pub(in crate::state) fn expired_on_disk(&self, now_ms: u64, limit: usize) -> Result<Vec<Bytes>> {
        if !self.next_expiry().is_some_and(|at| is_expired(at, now_ms)) {
            return Ok(Vec::new());
        }
        let until = |to: Vec<u8>, limit: usize| {
            let range = Range { from: vec![EXPIRY], to, is_descending: false };
            let scan = self.read().disk.as_ref().map(|disk| disk.tree.scan(range, Limit::rows(limit)));
            self.run_scan(scan.map(Scan::reporting_any_gap))
        };
        let due = until(expiry_key(now_ms.saturating_add(1), &[]), limit)?;
        if due.is_empty() {
            // Moves `next_expiry` to the first row.
            until(vec![EXPIRY + 1], 1)?;
        }
        let head = expiry_key(0, &[]).len();
        Ok(due.into_iter().map(|(key, _)| key.slice(head..)).collect())
    }
}
