//! The sessions of a partition's ancestors, so that a write which has run there does not run again here.
//!
//! Each table has an ancestor's rows of sessions, replies, floor and time, and names the slots that have come from it.
//! It never changes. Once its sessions would have ended, its rows are deleted, and writes from before its time are
//! refused.

use crate::entry::RowWrite;
use crate::executor::run::{Run, Waiting};
use crate::executor::turn::{Turn, slot_of};
use crate::executor::{BoxedJob, QueuedJob, answers, stamps};
use crate::rows::{self, PartitionRow};
use crate::sessions::{Admission, KeptAnswer, SessionLimits, Sessions, packed_replies};
use crate::{ReplicaState, View};
use bytes::Bytes;
use keystead_base::error::{Code, Error, Result};
use keystead_base::types::{HybridTime, Op, ReplyBody, SessionId, SessionStamp, Slot, SlotRange};

const TABLES: &[u8] = &[0xFF, 0xFF, 24];
const PREFIX_BYTES: usize = TABLES.len() + 8;
/// Stands for all ancestors whose tables have been deleted. Its only row is their latest time.
const FORGOTTEN: u32 = u32::MAX;
/// The rows that one batch deletes.
const SWEEP_ROWS: usize = 512;

pub(super) fn row(slots: SlotRange, ancestor: u32, inner: &[u8]) -> Bytes {
    [TABLES, &slots.to_bytes(), &ancestor.to_be_bytes(), inner].concat().into()
}

/// The arguments of [`row`].
pub(super) fn split(row: &[u8]) -> Option<(SlotRange, u32, &[u8])> {
    let (name, inner) = row.strip_prefix(TABLES)?.split_first_chunk::<8>()?;
    Some((SlotRange::from_bytes(name)?, u32::from_be_bytes(*name.last_chunk()?), inner))
}

/// Whether children inherit this row of a partition.
pub(super) fn is_source(row: &[u8]) -> bool {
    rows::is_answer(row)
        || rows::is_partition_wide(row)
            && (rows::parse_session_row(row).is_some()
                || rows::is_time_row(row)
                || row == rows::partition_row(PartitionRow::SessionFloor))
}

struct Table {
    prefix: Bytes,
    slots: SlotRange,
    /// The ancestor's time at its seal. Every write that it has run was first sent before.
    time: HybridTime,
    sessions: Sessions,
}

impl Table {
    fn read(found: &[(Bytes, Bytes)], limits: SessionLimits) -> Result<Self> {
        let damaged = || Error::new(Code::CorruptRow, "a row of an inherited session cannot be read");
        let (first, _) = found.first().ok_or_else(damaged)?;
        let (slots, ..) = split(first).ok_or_else(damaged)?;
        let inner = || found.iter().map(|(row, value)| (&row[PREFIX_BYTES..], value));
        let number = |which| {
            let value = inner().find(|(row, _)| **row == rows::partition_row(which));
            value.map_or(Some(0), |(_, value)| rows::decode_number(value)).map(HybridTime).ok_or_else(damaged)
        };
        let open = inner().filter_map(|(row, value)| Some((rows::parse_session_row(row)?, value.clone())));
        let replies = inner().filter_map(|(row, value)| KeptAnswer::of_row(row, value.len(), || Some(value.clone())));
        let sessions = Sessions::rebuild(limits, number(PartitionRow::SessionFloor)?, open, replies)?;
        Ok(Table { prefix: first.slice(..PREFIX_BYTES), slots, time: number(PartitionRow::Time)?, sessions })
    }

    /// The reply to a write that has run in the ancestor, or the error for one that may have.
    fn outcome(&self, view: &View, op: &Op, stamp: &SessionStamp) -> Option<Result<ReplyBody>> {
        let inner = match self.sessions.admit(stamp, self.slots.first) {
            Admission::Kept(inner) => inner,
            Admission::Ended => return Some(Err(stamps::not_admitted(stamp, self.sessions.is_settled(stamp)))),
            _ => return None,
        };
        let mut kept = view.get(&[&self.prefix[..], &inner].concat()).ok().flatten();
        if rows::parse_packed_reply_row(&inner).is_some() {
            kept = kept.and_then(|packed| packed_replies::find(&packed, stamp.number));
        }
        Some(kept.and_then(|kept| answers::decode(&kept, op).ok()).unwrap_or_else(|| Err(ran_before())))
    }
}

fn ran_before() -> Error {
    Error::new(
        Code::SessionEnded,
        "the request has run in a partition that was split or merged since; its reply is lost",
    )
    .remedy("read the state and decide")
}

/// A run's copy of the tables.
#[derive(Default)]
pub(in crate::executor) struct Inherited {
    tables: Vec<Table>,
    /// The latest time of any table, present or deleted.
    newest: HybridTime,
    /// The latest time of a table that is being deleted, or has been.
    forgotten: HybridTime,
    /// The prefixes of the tables that are being deleted, and the last batch that did so.
    garbage: (Vec<Bytes>, u64),
}

impl Inherited {
    pub(super) fn rebuild(replica: &ReplicaState, limits: SessionLimits) -> Result<Self> {
        let found = replica.scan(TABLES, None, usize::MAX)?;
        let tables = found.chunk_by(|a, b| a.0.get(..PREFIX_BYTES) == b.0.get(..PREFIX_BYTES));
        let tables = tables.map(|found| Table::read(found, limits)).collect::<Result<Vec<_>>>()?;
        let newest = tables.iter().map(|table| table.time).max().unwrap_or_default();
        let is_marker = |table: &&Table| table.prefix.ends_with(&FORGOTTEN.to_be_bytes());
        let forgotten = tables.iter().filter(is_marker).map(|table| table.time).max().unwrap_or_default();
        Ok(Inherited { tables, newest, forgotten, garbage: Default::default() })
    }

    /// Whether an earlier write to a command's slot needs no waiting for.
    pub(in crate::executor) fn is_past(&self, job: &QueuedJob, session: SessionId, number: u64) -> bool {
        self.tables.iter().any(|table| table.sessions.is_past(session, number) && table.slots.contains(slot_of(job)))
    }

    /// Whether a write may have run in an ancestor whose table is deleted. A reply of this partition's own rules that
    /// out, except for a broadcast, which may have run here for some slots only.
    fn may_have_forgotten(&self, op: &Op, first_sent: HybridTime, has_reply: bool) -> bool {
        first_sent <= self.forgotten && (!has_reply || matches!(op, Op::PartitionTask { .. }))
    }

    fn outcome(&self, view: &View, op: &Op, stamp: &SessionStamp, slots: SlotRange) -> Option<Result<ReplyBody>> {
        self.tables.iter().filter(|table| table.slots.overlaps(slots)).find_map(|table| table.outcome(view, op, stamp))
    }
}

impl Run {
    /// Returns a stamped write, or what is left of it, unless an ancestor has run it.
    #[inline]
    pub(in crate::executor) fn unless_inherited(&mut self, mut job: BoxedJob) -> Option<BoxedJob> {
        let newest = self.repartition.inherited.newest;
        let is_old = |stamp: &&SessionStamp| stamp.first_sent <= newest && newest > HybridTime::default();
        let Some(stamp) = job.request.stamp.as_ref().filter(is_old) else { return Some(job) };
        let stamp = SessionStamp { previous: None, given_up: Vec::new(), ..stamp.clone() };
        match self.inherited_outcome(&mut job, &stamp) {
            Some(body) => self.answer(Waiting { job, body }),
            None => return Some(job),
        }
        None
    }

    fn inherited_outcome(&self, job: &mut BoxedJob, stamp: &SessionStamp) -> Option<Result<ReplyBody>> {
        let inherited = &self.repartition.inherited;
        let in_slot = |slot: Slot| inherited.outcome(&self.view, &job.request.op, stamp, SlotRange::only(slot));
        let outcome = match &job.request.op {
            // The ancestor's result is for other slots than these.
            Op::PartitionTask { slots: (first, last), .. } => {
                let outcome =
                    inherited.outcome(&self.view, &job.request.op, stamp, SlotRange { first: *first, last: *last });
                outcome.map(|outcome| outcome.and_then(|_| Err(ran_before())))
            }
            // A router divides these under one stamp, so only some of a merged partition's parents may have had theirs.
            Op::PutMany { entries, .. } => {
                let outcomes = Vec::from_iter(entries.iter().map(|(key, _)| in_slot(job.request.slot_of(key))));
                let failed = outcomes.iter().flatten().find(|outcome| outcome.is_err()).cloned();
                if failed.is_some() || outcomes.iter().all(Option::is_some) {
                    let revision = |outcome: &Result<ReplyBody>| match outcome {
                        Ok(ReplyBody::Written { revision, .. }) => *revision,
                        _ => 0,
                    };
                    failed.or(outcomes.into_iter().flatten().max_by_key(revision))
                } else {
                    keep_unwritten(job, &outcomes);
                    None
                }
            }
            _ => in_slot(slot_of(job)),
        };
        let is_forgotten = || {
            let has_reply = matches!(self.sessions.admit(stamp, Slot(0)), Admission::Kept(_) | Admission::Now(_));
            inherited.may_have_forgotten(&job.request.op, stamp.first_sent, has_reply)
        };
        outcome.or_else(|| is_forgotten().then(|| Err(stamps::not_admitted(stamp, false))))
    }

    /// Deletes some rows of the tables whose sessions would have ended by now.
    #[inline]
    pub(super) fn expire_inherited(&mut self, turn: &mut Turn) {
        let (inherited, now_ms) = (&mut self.repartition.inherited, self.time.ms());
        if inherited.tables.is_empty() && inherited.garbage.0.is_empty() || inherited.garbage.1 > self.effective {
            return;
        }
        let idle_ms = self.config.sessions.idle_ms;
        let has_ended = |table: &Table| table.time.ms() + idle_ms < now_ms;
        if inherited.tables.iter().any(has_ended)
            && let Some(own) = self.maps.slots_of(self.group.id())
        {
            let marker = row(own.into(), FORGOTTEN, &rows::partition_row(PartitionRow::Time));
            let before = inherited.garbage.0.len();
            for table in inherited.tables.extract_if(.., |table| has_ended(table)) {
                inherited.forgotten = inherited.forgotten.max(table.time);
                inherited.garbage.0.extend((!marker.starts_with(&table.prefix)).then_some(table.prefix));
            }
            if inherited.garbage.0.len() > before {
                let forgotten = rows::encode_number(inherited.forgotten.0);
                self.put(turn, RowWrite::put(marker, forgotten));
            }
        }
        let (garbage, swept_in) = &mut self.repartition.inherited.garbage;
        let Some(prefix) = garbage.last() else { return };
        let found = self.replica.lengths(prefix, None, SWEEP_ROWS);
        garbage.pop_if(|_| found.len() < SWEEP_ROWS);
        *swept_in = if found.is_empty() { *swept_in } else { self.next };
        found.into_iter().for_each(|(row, _)| self.put(turn, RowWrite::drop(row)));
    }
}

/// Reduces a `PutMany` to the entries without an outcome.
fn keep_unwritten(job: &mut BoxedJob, outcomes: &[Option<Result<ReplyBody>>]) {
    let Op::PutMany { entries, .. } = &mut job.request.op else { return };
    let mut each = outcomes.iter();
    entries.retain(|_| each.next().is_none_or(Option::is_none));
    // The predecessor is that of the first entry.
    if outcomes.first().is_some_and(Option::is_some) {
        job.request.stamp.iter_mut().for_each(|stamp| stamp.previous = None);
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use keystead_base::types::{TaskPayload, ValueCodec};

    #[test]
    fn an_old_broadcast_is_refused_although_it_has_a_reply() {
        let inherited = Inherited { forgotten: HybridTime(10), ..Inherited::default() };
        let payload = TaskPayload { codec: ValueCodec::Json, data: "null".into() };
        let broadcast = Op::PartitionTask { name: "count".into(), slots: (Slot(0), Slot(9)), payload, id: 0 };
        let other = Op::Get { map: "m".into(), key: "k".into() };
        assert!(inherited.may_have_forgotten(&broadcast, HybridTime(10), true));
        assert!(!inherited.may_have_forgotten(&broadcast, HybridTime(11), true));
        assert!(!inherited.may_have_forgotten(&other, HybridTime(10), true));
        assert!(inherited.may_have_forgotten(&other, HybridTime(10), false));
    }
}
