//! A partition's share of SQL's commits: it stores the parts of large ones, checks them, and writes them.

use super::{Draft, step_reply};
use crate::entry::RowWrite;
use crate::executor::BoxedJob;
use crate::executor::run::Run;
use crate::executor::turn::Turn;
use crate::index::{self, Index};
use crate::operations::{self, check_entry, check_key, holds};
use crate::state::expiry::expires_at;
use crate::{ReplicaState, rows};
use bytes::Bytes;
use keystead_base::error::{Code, Error, Result};
use keystead_base::planted::{Bug, planted};
use keystead_base::types::table::{Action, Change, TableOp, appended_key};
use keystead_base::types::{Condition, MapDescriptor, MapId, Op, Request, StoredValue, Value};
use keystead_index::IRREGULAR;
use keystead_transactions::limits::{MAX_RESERVED_BYTES, STAGED_FOR};
use keystead_transactions::tables::{Check, Commit, Outcome, Part, Parts, Rows, Seen, Verdict, slot_in};
use keystead_transactions::{Attempt, Held, Named, Writes, decode, encode, stored};
use std::collections::BTreeMap;
use std::time::Duration;

/// The rows of the staged parts, each with the time at which it expires.
pub(super) type Staged = BTreeMap<Bytes, u64>;
/// By how many entries and bytes each map grows.
type Growth = BTreeMap<MapId, (i64, i64)>;

pub(super) fn rebuild(replica: &ReplicaState) -> Result<Staged> {
    let rows = replica.scan(stored::STAGED, None, usize::MAX)?.into_iter();
    rows.map(|(row, value)| Ok((row, decode::<(u64, Bytes)>(&value)?.0))).collect()
}

fn row_of(map: &MapDescriptor, key: &[u8]) -> Bytes {
    rows::map_row(slot_in(map, key), map.id, key)
}

/// Runs a commit at its home.
pub(super) async fn commit(commit: &Commit, attempt: &mut Attempt) -> Result<(Outcome, Option<Writes>)> {
    let was_reserved = attempt.resume(commit.id);
    Ok(match commit.run(attempt).await? {
        Err(Outcome::Conflict) if commit.reserves && !was_reserved => {
            (reserve(commit, attempt).await.unwrap_or(Outcome::Conflict), None)
        }
        Err(outcome) => (outcome, None),
        Ok(writes) => (Outcome::Committed, Some(writes)),
    })
}

/// Reads the keys of a commit that has lost a race, and keeps them locked unless their entries are too large.
async fn reserve(commit: &Commit, attempt: &mut Attempt) -> Option<Outcome> {
    let mut keys = Vec::new();
    for (_, share) in &commit.shares {
        let Parts::Inline(part) = &share.parts else { return None };
        for Rows { map: Named(map), changes, .. } in part {
            keys.extend(changes.iter().map(|change| (change.key.clone(), row_of(map, &change.key))));
        }
    }
    attempt.fetch(keys.iter().map(|(_, row)| row.clone()).collect::<Vec<_>>()).await.ok()?;
    let (draft, mut entries, mut bytes) = (Draft::new(attempt.fetched()), Vec::new(), 0);
    for (key, row) in keys {
        let entry = draft.entry(&row).ok()?;
        bytes += key.len() + entry.as_ref().map_or(0, |entry| entry.value.data.len());
        entries.push((key, entry));
    }
    (bytes <= MAX_RESERVED_BYTES).then(|| {
        attempt.suspend(commit.id);
        Outcome::Reserved(entries)
    })
}

impl Run {
    pub(super) fn stage(
        &mut self,
        turn: &mut Turn,
        job: BoxedJob,
        (id, number): (u128, u32),
        (part, frees): (&Bytes, bool),
    ) {
        let (row, expires_ms) = (stored::staged_row(id, number), self.time.ms() + STAGED_FOR.as_millis() as u64);
        let write = RowWrite::put(row.clone(), encode(&(expires_ms, part)));
        let mut writes = vec![write];
        if frees {
            // Deletions must work when memory is exhausted.
            writes.drain(..).for_each(|write| self.put(turn, write));
        }
        if self.record(turn, job, step_reply(&()), writes, &[]).accepted {
            self.transactions.staged.insert(row, expires_ms);
        }
    }

    fn staged_rows(&self, id: u128) -> impl Iterator<Item = (&Bytes, &u64)> {
        self.transactions.staged.range(stored::staged_row(id, 0)..=stored::staged_row(id, u32::MAX))
    }

    fn staged_part(&self, row: &Bytes) -> Result<Part> {
        let value = self.view.get(row)?.ok_or_else(|| Error::internal("a staged part has no row"))?;
        decode(&decode::<(u64, Bytes)>(&value)?.1)
    }

    fn unstage(&mut self, turn: &mut Turn, row: Bytes) {
        self.transactions.staged.remove(&row);
        self.put(turn, RowWrite::drop(row));
    }

    pub(super) fn discard(&mut self, turn: &mut Turn, id: u128) {
        for row in Vec::from_iter(self.staged_rows(id).map(|(row, _)| row.clone())) {
            self.unstage(turn, row);
        }
    }

    /// A part stays while a lock is older than its expiry, because its commit may have been decided.
    pub(super) fn expire_staged(&mut self, turn: &mut Turn) {
        let state = &mut self.transactions;
        let oldest = state.locks.all_held().map(|(_, held)| held.token).fold(self.time, Ord::min).ms();
        let expired = state.staged.iter().filter(|(_, expires_ms)| **expires_ms <= oldest);
        for row in Vec::from_iter(expired.map(|(row, _)| row.clone())) {
            self.unstage(turn, row);
        }
    }

    pub(super) fn check_share(&mut self, turn: &mut Turn, Check { claim, share, awaited }: Check) -> Result<Verdict> {
        if !self.has_slots(share.slots) {
            return Ok(Verdict::Repartitioned);
        }
        let unlocked = || Error::new(Code::NotReady, "the transaction has lost its locks");
        let held = claim.map(|claim| self.transactions.locks.held(claim).ok_or_else(unlocked)).transpose()?;
        let locked_ms = held.map_or(u64::MAX, |held| held.token.ms());
        for seen in &share.seen {
            if self.has_changed(seen)? {
                return Ok(Verdict::Changed);
            }
        }
        let may_write =
            |held: &Held| share.seen.iter().any(|seen| held.maps.as_ref().is_none_or(|maps| maps.contains(&seen.map)));
        let others =
            self.transactions.locks.all_held().filter(|(other, held)| claim != Some(**other) && may_write(held));
        let busy =
            others.map(|(other, _)| *other).filter(|other| awaited.as_ref().is_none_or(|all| all.contains(other)));
        let (busy, mut growth, mut is_unchanged) = (Vec::from_iter(busy), Growth::new(), true);
        if !busy.is_empty() && !planted(Bug::CheckThroughLock) {
            return Ok(Verdict::Busy(busy));
        }
        match share.parts {
            Parts::Inline(part) => is_unchanged = self.check_part(&part, &mut growth)?,
            Parts::Staged(id, count) => {
                let usable = self.staged_rows(id).filter(|(_, expires_ms)| **expires_ms > locked_ms);
                let usable = Vec::from_iter(usable.map(|(row, _)| row.clone()));
                if usable.len() != count as usize {
                    let what = format!("the transaction's writes took over {} s to arrive", STAGED_FOR.as_secs());
                    return Err(Error::new(Code::TooLarge, what).remedy("divide it into several transactions"));
                }
                for row in usable {
                    is_unchanged = is_unchanged && self.check_part(&self.staged_part(&row)?, &mut growth)?;
                }
            }
        }
        self.delete_hidden_expired(turn);
        Ok(if is_unchanged { Verdict::Holds } else { Verdict::Changed })
    }

    fn has_changed(&self, Seen { map, mark, search: Named(search) }: &Seen) -> Result<bool> {
        let marks = &self.transactions.marks;
        let is_written = mark.run != self.run || marks.has_changed(*map, mark.number);
        let Some(search) = search.as_ref().filter(|_| is_written && mark.run == self.run) else {
            return Ok(is_written);
        };
        let Some(state) = self.view.get(&index::state_row(*map, search.index))? else { return Ok(true) };
        let (index, irregular) = (Index::decode(&state)?, (IRREGULAR, &[0xFF; 2][..]));
        let ranges = search.ranges.iter().map(|range| (&range.from[..], &range.to[..])).chain([irregular]);
        let ranges = Vec::from_iter(ranges.map(|(from, to)| (index.prefix(from), index.prefix(to))));
        let is_searched = |row: &[u8]| ranges.iter().any(|(from, to)| &from[..] <= row && row < &to[..]);
        Ok(marks.has_changed_in(*map, mark.number, is_searched))
    }

    /// Returns whether its conditions hold. Its decision cannot be refused, so this also checks the maps' limits.
    fn check_part(&mut self, part: &Part, growth: &mut Growth) -> Result<bool> {
        for rows @ Rows { map: Named(map), checked, changes, .. } in part {
            let changed = changes.iter().map(|change| (&change.key, &change.condition));
            for (key, condition) in checked.iter().map(|(key, condition)| (key, condition)).chain(changed) {
                check_key(map, key)?;
                if *condition != Condition::Always && !holds(condition, self.view.stored(&row_of(map, key))?.as_ref()) {
                    return Ok(false);
                }
            }
            if rows.writes() {
                self.check_room(rows, growth.entry(map.id).or_default())?;
            }
        }
        Ok(true)
    }

    fn check_room(&mut self, rows: &Rows, (entries, bytes): &mut (i64, i64)) -> Result<()> {
        let (map, left) = (&rows.map.0, self.growth_left(&rows.map.0));
        self.check_not_dropped(map)?;
        self.check_backlog([map.id])?;
        let changed = rows.changes.iter().map(|change| (change.key.clone(), change.value.as_ref()));
        let appended = rows.appended.iter().map(|(shard, value)| (appended_key(shard, 0).into(), Some(value)));
        for (key, value) in changed.chain(appended) {
            value.map_or(Ok(()), |value| check_entry(map, &key, value))?;
            let Some(row) = left.as_ref().map(|_| row_of(map, &key)) else { continue };
            let new = value.map(|value| self.entry_for(map, value.clone(), None).encode().len());
            for (sign, weight) in [(-1, self.weight(&row)), (1, new)] {
                *entries += sign * i64::from(weight.is_some());
                *bytes += sign * weight.map_or(0, |weight| (row.len() + weight) as i64);
            }
        }
        left.filter(|left| *entries > left.0 || *bytes > left.1).map_or(Ok(()), |(.., error)| Err(error))
    }

    fn entry_for(&self, map: &MapDescriptor, value: Value, expires_ms: Option<u64>) -> StoredValue {
        let expires_ms = expires_ms.unwrap_or_else(|| expires_at(self.view.now_ms(), None, &map.options));
        StoredValue { revision: 0, value, expires_ms }
    }

    /// Writes the rows, or the next staged part. Returns whether more remain.
    pub(super) fn put_parts(&mut self, turn: &mut Turn, parts: Parts) -> Result<bool> {
        let id = match parts {
            Parts::Inline(part) => return self.put_part(turn, part).map(|()| false),
            Parts::Staged(id, _) => id,
        };
        if let Some(row) = { self.staged_rows(id).next().map(|(row, _)| row.clone()) } {
            let part = self.staged_part(&row)?;
            self.unstage(turn, row);
            self.put_part(turn, part)?;
        }
        Ok(self.staged_rows(id).next().is_some())
    }

    fn put_part(&mut self, turn: &mut Turn, part: Part) -> Result<()> {
        for Rows { map: Named(map), changes, appended, .. } in part {
            let entry = |Change { key, condition, value }| {
                let row = row_of(&map, &key);
                // An update must not make an entry permanent.
                let is_update = matches!(condition, Condition::Revision(_)) && map.options.ttl_ms == 0;
                let kept = is_update.then(|| self.view.expiry(&row)).flatten();
                (row, value.map(|value| self.entry_for(&map, value, kept)))
            };
            self.put_decided(turn, Writes { entries: changes.into_iter().map(entry).collect(), ..Writes::default() });
            let is_dropped = self.dropped.contains(&map.id);
            for run in appended.chunk_by(|one, other| one.0 == other.0).filter(|_| !is_dropped) {
                let action = Action::Append(run[0].0.clone(), run.iter().map(|(_, value)| value.clone()).collect());
                let op = Op::Table(TableOp { map: map.name.clone(), action });
                let request = Request { affinity: map.affinity(), ..Request::new(op, Duration::ZERO) };
                let writes = operations::execute(&self.view, &map, &request, &mut self.revision)?.writes;
                writes.into_iter().for_each(|write| self.put(turn, write));
            }
        }
        Ok(())
    }
}
