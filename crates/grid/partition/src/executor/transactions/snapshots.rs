//! A partition's side of snapshots: it holds its writes, keeps the former rows, and reads them.

use super::step_reply;
use crate::entry::RowWrite;
use crate::executor::run::{Run, Waiting};
use crate::executor::turn::Turn;
use crate::executor::{BoxedJob, backup};
use crate::{View, index, operations, rows};
use bytes::Bytes;
use keystead_base::clock::Instant;
use keystead_base::error::{Code, Error, Result};
use keystead_base::planted::{Bug, planted};
use keystead_base::types::{ReplyBody, Request};
use keystead_transactions::limits::{HOLD, MAX_SNAPSHOT_BYTES, MAX_SNAPSHOTS, SNAPSHOT_LEASE};
use keystead_transactions::snapshots::{Order, Saved, lost};
use keystead_transactions::{ClaimId, Look, Mark, Named, Needs};
use std::collections::BTreeMap;
use std::ops::Bound;
use std::time::Duration;

/// What a former row takes besides its bytes.
const ROW_COST: usize = 128;
/// The rows that one step of a backup examines.
const SAVE_BYTES: usize = 256 << 10;

struct Kept {
    id: u64,
    mark: u64,
    /// The applied rows under the former values of all that have been written since.
    view: View,
    bytes: usize,
    /// Whether the partition's writes wait for it. It can be read only afterwards.
    is_holding: bool,
    /// The end of its hold, and then of its lease.
    until: Instant,
    /// The claims whose writes belong to it, and have not arrived.
    awaited: Vec<ClaimId>,
}

#[derive(Default)]
pub(super) struct Snapshots {
    /// Oldest first.
    kept: Vec<Kept>,
    /// For a locked claim, the highest mark of a snapshot that does not await it.
    excluded: BTreeMap<ClaimId, u64>,
    /// The claim whose writes are being applied.
    finishing: Option<ClaimId>,
}

impl Snapshots {
    pub(super) fn is_empty(&self) -> bool {
        self.kept.is_empty()
    }

    #[inline]
    pub(super) fn is_holding(&self) -> bool {
        self.kept.iter().any(|kept| kept.is_holding)
    }

    pub(super) fn next_end(&self) -> Option<Instant> {
        self.kept.iter().map(|kept| kept.until).min()
    }

    fn find(&mut self, id: u64) -> Option<&mut Kept> {
        self.kept.iter_mut().find(|kept| kept.id == id)
    }

    fn readable(&mut self, id: u64) -> Result<&mut Kept> {
        self.find(id).filter(|kept| !kept.is_holding).ok_or_else(lost)
    }

    pub(super) fn note_unlocked(&mut self, claim: ClaimId) {
        self.excluded.remove(&claim);
        self.kept.iter_mut().for_each(|kept| kept.awaited.retain(|awaited| *awaited != claim));
    }
}

impl Run {
    /// Tells marks and snapshots of a write that the view does not show yet.
    #[inline]
    pub(in crate::executor) fn note_for_readers(&mut self, write: &RowWrite) {
        // Every snapshot has a mark.
        if self.transactions.marks.is_used() {
            rows::map_of_row(&write.row).into_iter().for_each(|map| self.transactions.marks.note_entry(map));
            if !self.transactions.snapshots.is_empty() && (backup::is_saved(&write.row) || index::is_row(&write.row)) {
                self.keep_former(write);
            }
        }
    }

    fn keep_former(&mut self, write: &RowWrite) {
        let Snapshots { kept: all, finishing, .. } = &mut self.transactions.snapshots;
        let (mut former, mut bytes) = (None, 0);
        // Newest first, so that the oldest are beyond the limit.
        all.reverse();
        all.retain_mut(|kept| {
            let value = match finishing.is_some_and(|claim| kept.awaited.contains(&claim)) {
                true => Some(write.value().cloned()),
                false if kept.view.pending_number(&write.row).is_some() => None,
                false => match former.get_or_insert_with(|| self.view.get_even_expired(&write.row)) {
                    Ok(former) => Some(former.clone()),
                    Err(_) => return kept.is_holding,
                },
            };
            if let Some(value) = value {
                kept.bytes += ROW_COST + write.row.len() + value.as_ref().map_or(0, Bytes::len);
                // A copy, since a slice would keep its whole message alive.
                kept.view.write(0, Bytes::copy_from_slice(&write.row), value.as_deref().map(Bytes::copy_from_slice));
            }
            bytes += kept.bytes;
            bytes <= MAX_SNAPSHOT_BYTES || kept.is_holding
        });
        all.reverse();
    }

    /// Applies a claim's writes so that they become part of the snapshots that await them.
    pub(super) fn on_behalf_of<T>(&mut self, claim: ClaimId, write: impl FnOnce(&mut Self) -> T) -> T {
        let state = &mut self.transactions;
        // Holds can reach the home in another order, so a newer snapshot may lack what an older one awaits.
        let excluded = state.snapshots.excluded.get(&claim).copied().unwrap_or(0);
        let mut awaiting = state.snapshots.kept.iter().filter(|kept| kept.awaited.contains(&claim));
        state.marks.backdated = awaiting.find(|kept| kept.mark > excluded).map(|kept| kept.mark);
        state.snapshots.finishing = Some(claim);
        let written = write(self);
        (self.transactions.marks.backdated, self.transactions.snapshots.finishing) = (None, None);
        written
    }

    fn drop_snapshots(&mut self, is_dropped: impl Fn(&Kept) -> bool) {
        let snapshots = &mut self.transactions.snapshots;
        let was_holding = snapshots.is_holding();
        snapshots.kept.retain(|kept| !is_dropped(kept));
        if was_holding && !snapshots.is_holding() {
            self.transactions.locks.wake();
        }
    }

    /// Ends the holds and leases that are overdue.
    pub(super) fn end_snapshots(&mut self, now: Instant) {
        if planted(Bug::IgnoreExpiredHold) {
            for kept in self.transactions.snapshots.kept.iter_mut().filter(|kept| kept.is_holding && kept.until <= now)
            {
                (kept.is_holding, kept.until) = (false, now + SNAPSHOT_LEASE);
                self.transactions.locks.wake();
            }
        }
        self.drop_snapshots(|kept| kept.until <= now);
    }

    /// The reply is sent like that of a read, which proves that no other leader has written meanwhile.
    pub(super) fn obey(&mut self, turn: &mut Turn, job: BoxedJob, id: u64, order: Order) {
        let body = match order {
            Order::Hold(_, slots) if !self.has_slots(slots) => {
                Err(Error::new(Code::NotReady, "a partition has been split or merged"))
            }
            Order::Hold(most, _) => step_reply(&self.hold(id, most)),
            Order::Release(mark, decided) => step_reply(&self.release(id, mark, decided)),
            Order::Renew => {
                self.transactions.snapshots.readable(id).into_iter().for_each(|kept| {
                    kept.until = Instant::now() + SNAPSHOT_LEASE;
                });
                step_reply(&())
            }
            Order::Close => {
                self.drop_snapshots(|kept| kept.id == id);
                step_reply(&())
            }
            Order::Save(after) => match self.awaited_by(id) {
                Some(needs) => return self.park(job, needs),
                None => self.save(id, after.as_deref()).and_then(|saved| step_reply(&saved)),
            },
        };
        turn.reads.push(Waiting { job, body });
    }

    fn hold(&mut self, id: u64, most: Duration) -> (Mark, Vec<ClaimId>) {
        let state = &mut self.transactions;
        let number = state.snapshots.find(id).map(|kept| kept.mark).unwrap_or_else(|| {
            let (mark, mut view) = (state.marks.mark(), View::new(self.replica.clone(), self.maps.clone()));
            view.set_now(self.view.now_ms());
            let until = Instant::now() + most.min(HOLD.1);
            let all = &mut state.snapshots.kept;
            all.drain(..(all.len() + 1).saturating_sub(MAX_SNAPSHOTS));
            all.push(Kept { id, mark, view, bytes: 0, is_holding: true, until, awaited: Vec::new() });
            mark
        });
        (Mark { run: self.run, number }, state.decisions.keys().copied().chain(state.home.sealed()).collect())
    }

    fn release(&mut self, id: u64, mark: Mark, mut decided: Vec<ClaimId>) -> bool {
        let state = &mut self.transactions;
        let Some(kept) = state.snapshots.find(id).filter(|kept| mark.run == self.run && mark.number == kept.mark)
        else {
            return false;
        };
        if std::mem::take(&mut kept.is_holding) {
            decided.retain(|claim| state.locks.held(*claim).is_some());
            decided.sort_unstable();
            let held = state.locks.all_held().map(|(claim, _)| *claim);
            let others = Vec::from_iter(held.filter(|claim| decided.binary_search(claim).is_err()));
            (kept.awaited, kept.until) = (decided, Instant::now() + SNAPSHOT_LEASE);
            for claim in others {
                let excluded = state.snapshots.excluded.entry(claim).or_default();
                *excluded = mark.number.max(*excluded);
            }
            state.locks.wake();
        }
        true
    }

    /// What must be free before a snapshot is complete.
    fn awaited_by(&mut self, id: u64) -> Option<Needs> {
        let claim = *self.transactions.snapshots.find(id)?.awaited.first()?;
        Some(Needs::Slots(self.transactions.locks.held(claim)?.slots.clone()))
    }

    pub(super) fn look(&mut self, turn: &mut Turn, job: BoxedJob, look: Look) {
        let is_locked = self.locks_hold_up_reads();
        if let Some(needs) = look.snapshot.map_or(is_locked.then_some(Needs::All), |id| self.awaited_by(id)) {
            return self.park(job, needs);
        }
        let body = self.read_marked(look).and_then(|reply| step_reply(&reply));
        self.delete_hidden_expired(turn);
        turn.reads.push(Waiting { job, body });
    }

    fn read_marked(&mut self, Look { snapshot, slots, read }: Look) -> Result<(Mark, Named<Option<ReplyBody>>)> {
        if !self.has_slots(slots) {
            return Err(lost());
        }
        read.0.iter().try_for_each(|(map, _)| self.check_not_dropped(map))?;
        let (number, view) = match snapshot {
            Some(id) => self.transactions.snapshots.readable(id).map(|kept| (kept.mark, &kept.view))?,
            None => (self.transactions.marks.mark(), &self.view),
        };
        let reply = read.0.map(|(map, op)| {
            operations::read(view, &map, &Request { affinity: map.affinity(), ..Request::new(op, Duration::ZERO) })
        });
        Ok((Mark { run: self.run, number }, Named(reply.transpose()?)))
    }

    fn save(&mut self, id: u64, after: Option<&[u8]>) -> Result<Saved> {
        let former = &self.transactions.snapshots.readable(id)?.view.pending;
        let (applied, mut next) = self.replica.scan_from(after, usize::MAX, SAVE_BYTES)?;
        let (mut rows, mut bytes) = (BTreeMap::from_iter(applied), 0);
        let last = next.clone();
        let range = (
            after.map_or(Bound::Unbounded, Bound::Excluded),
            last.as_deref().map_or(Bound::Unbounded, Bound::Included),
        );
        for (row, (_, value)) in former.range::<[u8], _>(range) {
            match value {
                Some(value) => rows.insert(row.clone(), value.clone()),
                None => rows.remove(row),
            };
            bytes += row.len() + value.as_ref().map_or(0, Bytes::len);
            if bytes >= SAVE_BYTES {
                next = Some(row.clone());
                break;
            }
        }
        let is_sent = |row: &Bytes| backup::is_saved(row) && next.as_ref().is_none_or(|next| row <= next);
        Ok((rows.into_iter().filter(|(row, _)| is_sent(row)).collect(), next))
    }
}
