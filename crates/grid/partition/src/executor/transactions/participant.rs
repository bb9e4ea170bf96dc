//! A partition's side of a claim: it locks slots, reads their rows, and applies the decision.

use super::{Transactions, step_reply};
use crate::entry::{RemovalCause, RowWrite};
use crate::executor::BoxedJob;
use crate::executor::redis::rows_ahead;
use crate::executor::run::{Run, Waiting};
use crate::executor::turn::Turn;
use crate::rows;
use bytes::Bytes;
use keystead_base::error::{Code, Error, Result};
use keystead_base::planted::{Bug, planted};
use keystead_base::types::{Eviction, HybridTime, MapDescriptor, MapId, RunId, Slot, StoredValue, redis};
use keystead_transactions::limits::REPLY_BYTES;
use keystead_transactions::{ClaimId, Finish, Granted, Held, Lock, Needs, Room, Writes, stored};
use std::sync::Arc;

/// The code is final for the step, so that the attempt releases its other locks at once. The transaction is sent again.
fn repartitioned() -> Error {
    Error::new(Code::CrossSlot, "its partition is being split or merged")
}

impl Run {
    pub(super) fn lock(&mut self, turn: &mut Turn, job: BoxedJob, lock: Lock) {
        let slots = stored::slots_of(&lock.rows);
        let token = self.transactions.locks.held(lock.claim).map(|held| held.token);
        if let Err(error) = self.check_lock(&lock, &slots) {
            return self.answer(Waiting { job, body: Err(error) });
        } else if token.is_none() && self.is_draining() {
            return self.answer(Waiting { job, body: Err(repartitioned()) });
        } else if token.is_none() && !self.transactions.locks.may_lock(&slots) {
            return match lock.waits {
                true => self.park(job, Needs::Slots(slots)),
                false => self.answer(Waiting { job, body: step_reply(&None::<Granted>) }),
            };
        }
        self.advance_time(lock.time);
        let granted = self.grant(turn, &lock, &slots, token);
        let is_own = lock.claim.run == self.run;
        if token.is_none() && granted.is_ok() {
            let is_stored = !is_own && !planted(Bug::LockInMemory);
            slots.iter().for_each(|slot| self.direct.set_locked(*slot, true));
            self.transactions.locks.lock(lock.claim, Held::new(slots, self.time, false));
            if is_stored {
                self.store_lock(turn, lock.claim);
            }
        }
        if let Some(held) = self.transactions.locks.held_mut(lock.claim) {
            // A late copy of an earlier request names fewer.
            let maps = held.maps.get_or_insert_default();
            maps.extend(Vec::from_iter(lock.maps.0.iter().map(|map| map.id).filter(|map| !maps.contains(map))));
        }
        if is_own {
            let has_tasks = Arc::strong_count(&self.transactions.locked_view) > 1;
            *self.transactions.locked_view.lock() = has_tasks.then(|| self.view.clone());
        }
        let waiting = Waiting { job, body: granted.and_then(|granted| step_reply(&Some(granted))) };
        // The transaction's own reply follows everything that this run has shown it.
        if is_own { self.answer(waiting) } else { turn.reads.push(waiting) }
    }

    /// Reads rows without locking them.
    pub(super) fn read_unlocked(&mut self, turn: &mut Turn, job: BoxedJob, read: Lock) {
        let slots = stored::slots_of(&read.rows);
        if let Err(error) = self.check_lock(&read, &slots) {
            return self.answer(Waiting { job, body: Err(error) });
        } else if slots.iter().any(|slot| self.transactions.locks.is_locked(*slot)) && !planted(Bug::ReadThroughLock) {
            return self.park(job, Needs::Slots(slots));
        }
        self.advance_time(read.time);
        let granted = self.grant(turn, &read, &slots, None);
        let token = HybridTime(self.transactions.written.count());
        turn.reads.push(Waiting { job, body: granted.and_then(|granted| step_reply(&Granted { token, ..granted })) });
    }

    /// Whether the slots are as [`Run::read_unlocked`] has found them. A locked one may have a decision on its way.
    pub(super) fn is_unchanged(&self, slots: &[Slot], run: RunId, token: HybridTime) -> bool {
        let Transactions { locks, written, .. } = &self.transactions;
        let is_free = |slot: Slot| !locks.is_locked(slot) || planted(Bug::ReadThroughLock);
        run == self.run && slots.iter().all(|slot| is_free(*slot) && !written.is_after(*slot, token.0))
    }

    /// `token` is that of the claim, if it has the slots already.
    fn grant(&mut self, turn: &mut Turn, lock: &Lock, slots: &[Slot], token: Option<HybridTime>) -> Result<Granted> {
        if token.is_none() {
            for row in &lock.rows {
                self.expire(turn, row.clone());
            }
        }
        Ok(Granted {
            token: token.unwrap_or(self.time),
            run: self.run,
            time: self.time,
            revision: self.revision,
            rows: self.read_for(lock)?,
            rooms: lock.maps.0.iter().filter_map(|map| self.room(map, slots)).collect(),
        })
    }

    fn check_lock(&mut self, lock: &Lock, slots: &[Slot]) -> Result<()> {
        let own = self.own_slots()?;
        let held = self.transactions.locks.held(lock.claim);
        let is_meant = |slot: &Slot| held.is_none_or(|held| held.slots.binary_search(slot).is_ok());
        if slots.is_empty() || !slots.is_sorted() {
            return Err(Error::internal("a transaction's request for locks is malformed"));
        } else if !slots.iter().all(|slot| own.contains(&slot.0)) {
            return Err(repartitioned());
        } else if !slots.iter().all(is_meant) {
            return Err(Error::new(Code::NotReady, "the slots of a transaction's request are not those of its claim"));
        }
        self.check_time(lock.time)?;
        lock.maps.0.iter().try_for_each(|map| self.check_not_dropped(map))
    }

    /// Refuses the time of another partition if it would drag this one far ahead.
    pub(super) fn check_time(&self, time: HybridTime) -> Result<()> {
        let now_ms = self.clock.unix_ms().max(self.time.ms());
        if !time.too_far_ahead(now_ms) {
            return Ok(());
        }
        Err(Error::new(
            Code::ClockAhead,
            format!("a transaction's other partition has the time {time}, this one {now_ms}"),
        ))
    }

    /// An entry that a transaction has seen expired must not be shown afterwards.
    pub(super) fn advance_time(&mut self, time: HybridTime) {
        self.time = self.time.max(time);
        if self.time.ms() > self.view.now_ms() {
            self.view.set_now(self.time.ms());
        }
    }

    fn read_for(&mut self, lock: &Lock) -> Result<Vec<(Bytes, Option<Bytes>)>> {
        let (mut found, mut bytes) = (Vec::with_capacity(lock.rows.len()), 0);
        for row in &lock.rows {
            let value = self.view.get_even_expired(row)?;
            bytes += row.len() + value.as_ref().map_or(0, Bytes::len);
            found.push((row.clone(), value));
            if bytes >= REPLY_BYTES {
                break;
            }
        }
        for map in lock.maps.0.iter().filter(|map| map.options.eviction != Eviction::None) {
            found
                .iter()
                .filter(|(row, _)| rows::map_of(row) == Some(map.id))
                .for_each(|(row, _)| self.note_read(map, row));
        }
        lock.rows.iter().for_each(|row| self.transactions.hot_pages.note(row));
        if let Some(fetches) = lock.fetches {
            let room = REPLY_BYTES.saturating_sub(bytes);
            found.extend(rows_ahead((&self.view, &self.transactions.hot_pages), &found, fetches, room)?);
        }
        Ok(found)
    }

    /// `None` if the map takes every write.
    fn room(&mut self, map: &MapDescriptor, slots: &[Slot]) -> Option<Room> {
        let has_sequences = |slot: &Slot| {
            let [from, to] = [0, u32::MAX].map(|map| rows::sequence_row(*slot, MapId(map), &[]));
            !self.view.rows_between(&from, &to, false, 1).is_empty()
        };
        let is_mirrored = map.name == redis::MAP && slots.iter().any(has_sequences);
        let (growth, is_followed) = (self.growth_left(map), self.journals.is_followed(map.id));
        let refusal = match is_mirrored {
            true => self.check_backlog(self.journals.followed()).err(),
            false => self.check_backlog([map.id]).err(),
        };
        let is_bounded = growth.is_some() || refusal.is_some() || is_followed || is_mirrored;
        is_bounded.then_some(Room { map: map.id, growth, refusal, is_followed, is_mirrored })
    }

    /// Applies a decision, unless that has been done. Returns whether staged parts remain.
    ///
    /// # Errors
    /// When a staged part cannot be read. The slots stay locked.
    pub(super) fn finish(
        &mut self,
        turn: &mut Turn,
        Finish { claim, token, time, writes, .. }: Finish,
    ) -> Result<bool> {
        if !self.transactions.locks.held(claim).is_some_and(|held| held.token == token || planted(Bug::NoToken)) {
            return Ok(false);
        }
        self.advance_time(time);
        let mut has_more = false;
        // Still locked, so that these writes evict nothing that later ones build on.
        self.on_behalf_of(claim, |run| {
            for mut writes in writes {
                for (_, parts) in std::mem::take(&mut writes.tables) {
                    has_more |= run.put_parts(turn, parts)?;
                }
                run.put_decided(turn, writes);
            }
            Ok::<_, Error>(())
        })?;
        if !has_more {
            self.unlock(turn, claim);
        }
        Ok(has_more)
    }

    /// Gives a claim the rows that let it outlast the run.
    pub(super) fn store_lock(&mut self, turn: &mut Turn, claim: ClaimId) {
        let Some(held) = self.transactions.locks.held_mut(claim) else { return };
        held.is_stored = true;
        let value = stored::lock_value(claim, held.token);
        for slot in held.slots.clone() {
            self.put(turn, RowWrite::put(stored::lock_row(slot), value.clone()));
        }
    }

    pub(super) fn unlock(&mut self, turn: &mut Turn, claim: ClaimId) {
        let Some(held) = self.transactions.locks.unlock(claim) else { return };
        self.transactions.snapshots.note_unlocked(claim);
        for slot in held.slots {
            self.direct.set_locked(slot, false);
            if held.is_stored {
                self.put(turn, RowWrite::drop(stored::lock_row(slot)));
            }
        }
    }

    /// No limit refuses these writes: the home has checked them against the room that was left.
    pub(super) fn put_decided(&mut self, turn: &mut Turn, mut writes: Writes) {
        let is_kept = |row: &Bytes| rows::map_of_sequence(row).is_some_and(|map| !self.dropped.contains(&map));
        writes.entries.retain(|(row, _)| is_kept(row));
        writes.pages.retain(|(row, _)| is_kept(row));
        writes.pages.iter().for_each(|(row, _)| self.transactions.hot_pages.note(row));
        let mut entries = self.entry_rows(writes.entries);
        match self.mirrored(&writes.appended) {
            Ok(mirrored) => entries.extend(mirrored),
            Err(error) => tracing::error!(%error, "a table misses entries that a transaction has added to its stream"),
        }
        let victims = self.victims_without_refusal(&entries);
        self.put_with_pages(turn, entries, writes.pages, victims);
    }

    /// The rows for changes of entries, with the next revision.
    pub(in crate::executor) fn entry_rows(&self, entries: Vec<(Bytes, Option<StoredValue>)>) -> Vec<RowWrite> {
        let revision = self.revision + 1;
        let write = |(row, entry): (Bytes, Option<StoredValue>)| match entry {
            Some(entry) => Some(RowWrite::put(row, StoredValue { revision, ..entry }.encode())),
            None => self.view.row_len(&row).map(|_| RowWrite::remove(row, revision, RemovalCause::Deleted)),
        };
        entries.into_iter().filter_map(write).collect()
    }
}
