//! Sessions deduplicate retried writes (Raft dissertation, 6.3; RIFL). This module is pure: it returns decisions and
//! row writes.
//!
//! A write's stamp holds the session, the write's number, the lowest unanswered number, the previous unanswered write
//! to the same slot, and the time it was first sent. A partition keeps the replies from the lowest unanswered number up
//! and executes nothing below it, so an abandoned write cannot take effect late. If the client still waits for an older
//! write, later writes to the same slots list the abandoned numbers ([`abandoned`]).
//!
//! For an unknown session, a partition executes only writes first sent after the *floor*: the latest time at which an
//! evicted session may have been active. Every write of an evicted session was first sent no later than that session's
//! last activity, because the partition's time merges the stamps. Such writes are therefore refused permanently, and
//! opening a session needs no round trip.
//!
//! The small replies of one batch to one session share a *packed reply row* ([`packed_replies`]); with a row each, they
//! would cost more tree operations than the puts themselves. Large replies get their own rows.

pub(crate) mod abandoned;
pub(crate) mod packed_replies;
#[cfg(test)]
mod tests;

use super::entry::RowWrite;
use super::rows::{self, PartitionRow};
use abandoned::AbandonedWrites;
use bytes::{BufMut, Bytes, BytesMut};
use keystead_base::error::{Code, Error, Result};
use keystead_base::planted::{Bug, planted};
use keystead_base::types::{HybridTime, NumberRange, SessionId, SessionStamp, Slot};
use packed_replies::{Lot, PackedRowBuilder};
use std::collections::{BTreeMap, BTreeSet, HashMap};

/// Bounds of a partition's sessions.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct SessionLimits {
    /// The idle timeout of a session.
    pub idle_ms: u64,
    /// Open sessions in a partition; beyond it the longest idle one ends.
    pub max_sessions: usize,
    /// Deduplication records per session.
    pub max_answers: usize,
    /// Bytes of deduplication records per session.
    pub max_answer_bytes: usize,
    /// Ranges of abandoned write numbers per session, kept while it waits for older writes.
    pub max_given_up: usize,
}

impl Default for SessionLimits {
    fn default() -> Self {
        SessionLimits {
            idle_ms: 600_000,
            max_sessions: 10_000,
            max_answers: 8_192,
            max_answer_bytes: 32 << 20,
            max_given_up: 1_024,
        }
    }
}

/// A session's row is renewed when its recorded activity ends within this time; it records the
/// activity as lasting twice as long. So a busy session writes its row twice a minute, not at
/// every write, and the record is never too early.
const ACTIVITY_MS: u64 = 30_000;

/// Replies are deleted in groups of this size, to amortize the write of the session's row.
const CLEANUP_BATCH: usize = 32;

/// Where a reply is stored.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum ReplyLocation {
    /// In its own row: the slot of its write and the size in bytes.
    Own(Slot, usize),
    /// In the packed row with this first number.
    Lot(u64),
}

#[derive(Clone, Debug, Default, PartialEq, Eq)]
struct Session {
    /// No reply below this number is kept.
    lowest: u64,
    /// The lowest number that the client is known to wait for; nothing below it is executed. At least `lowest`, because
    /// replies are deleted later, in groups.
    unanswered_from: u64,
    /// The value of `unanswered_from` that the rows record.
    recorded_from: u64,
    /// Higher numbers that the client abandoned before writing to their slots again.
    given_up: AbandonedWrites,
    /// The floor when the session was opened here. Earlier writes may have run before the session was evicted and
    /// reopened.
    opened_at_floor: HybridTime,
    active_until: HybridTime,
    answers: BTreeMap<u64, ReplyLocation>,
    lots: BTreeMap<u64, Lot>,
    /// Bytes of all reply rows; a packed row counts in full until it is deleted.
    bytes: usize,
}

impl Session {
    /// Whether the session is at its limit of replies or reply bytes.
    fn is_full(&self, limits: &SessionLimits) -> bool {
        self.answers.len() >= limits.max_answers || self.bytes >= limits.max_answer_bytes
    }

    /// Like `is_full`, but ignores replies below `lowest`.
    fn is_full_from(&self, lowest: u64, limits: &SessionLimits) -> bool {
        let (mut answers, mut bytes, mut counted) = (0, 0, BTreeSet::new());
        for location in self.answers.range(lowest..).map(|(_, location)| location) {
            answers += 1;
            bytes += match location {
                ReplyLocation::Own(_, size) => *size,
                ReplyLocation::Lot(first) if counted.insert(*first) => {
                    self.lots.get(first).map_or(0, |packed| packed.bytes)
                }
                ReplyLocation::Lot(_) => 0,
            };
        }
        answers >= limits.max_answers || bytes >= limits.max_answer_bytes
    }

    /// Whether the stamp's abandoned ranges fit within the limit.
    fn abandoned_ranges_fit(&self, stamp: &SessionStamp, limits: &SessionLimits) -> bool {
        if stamp.given_up.is_empty() {
            return true;
        }
        let mut given_up = self.given_up.clone();
        let from = self.unanswered_from.max(stamp.lowest_unanswered.min(stamp.number));
        given_up.forget_below(from);
        for range in clipped(stamp, from) {
            given_up.add(range);
        }
        given_up.len() <= limits.max_given_up
    }

    /// Records the stamp's abandoned ranges. Returns whether any is new, in which case the session's row must be
    /// written.
    fn record_abandoned(&mut self, stamp: &SessionStamp) -> bool {
        let mut new = false;
        for range in clipped(stamp, self.unanswered_from) {
            new |= self.given_up.add(range);
        }
        new
    }

    /// Records that the client waits for nothing below `number`.
    fn waits_from(&mut self, number: u64) {
        if number > self.unanswered_from {
            self.unanswered_from = number;
            self.given_up.forget_below(number);
        }
    }

    /// An upper bound on the last activity. The floor cannot use the recorded end of activity: that is in the future,
    /// and a floor ahead of the clock would refuse every new session.
    fn last_active_before(&self) -> HybridTime {
        // A write skips renewal only while the record ends at least `ACTIVITY_MS` later.
        HybridTime::from_ms((self.active_until.ms() + 1).saturating_sub(ACTIVITY_MS))
    }

    /// Drops the replies below `lowest` and appends the row deletions to `writes`.
    fn forget(&mut self, id: SessionId, lowest: u64, writes: &mut Vec<RowWrite>) {
        let kept = self.answers.split_off(&lowest);
        for (number, location) in std::mem::replace(&mut self.answers, kept) {
            match location {
                ReplyLocation::Own(slot, size) => {
                    self.bytes -= size;
                    writes.push(RowWrite::drop(rows::answer_row(slot, id, number)));
                }
                ReplyLocation::Lot(first) => {
                    let Some(packed) = self.lots.get_mut(&first) else { continue };
                    packed.left -= 1;
                    if packed.left == 0 {
                        self.bytes -= packed.bytes;
                        self.lots.remove(&first);
                        writes.push(RowWrite::drop(rows::packed_reply_row(id, first)));
                    }
                }
            }
        }
        self.lowest = lowest;
    }
}

/// A row of deduplication records.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum KeptAnswer {
    /// A single reply: session, number, slot and size.
    Own(SessionId, u64, Slot, usize),
    /// A packed reply row: session, first number and the row's value.
    Lot(SessionId, u64, Bytes),
}

impl KeptAnswer {
    /// Parses a reply row; `None` for any other row.
    pub fn of_row(row: &[u8], len: usize, value: impl FnOnce() -> Option<Bytes>) -> Option<Self> {
        match rows::parse_packed_reply_row(row) {
            Some((session, first)) => Some(KeptAnswer::Lot(session, first, value()?)),
            None => {
                let (slot, session, number) = rows::parse_answer_row(row)?;
                Some(KeptAnswer::Own(session, number, slot, len))
            }
        }
    }
}

/// What to do with a stamped write.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Admission {
    /// Execute it.
    Execute,
    /// Already executed; the reply is in this row.
    Kept(Bytes),
    /// Already executed in the current turn, with this reply.
    Now(Bytes),
    /// Possibly executed, but the reply is gone: the outcome is unknown.
    Ended,
    /// The session's previous write to the slot has not been executed: resend from that number.
    ResendFrom(u64),
    /// The session holds too many unanswered writes.
    Full,
}

/// The sessions of one partition.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Sessions {
    limits: SessionLimits,
    floor: HybridTime,
    open: HashMap<SessionId, Session>,
    /// Sessions in the order in which they end: (recorded end of activity, session).
    by_activity: BTreeMap<(HybridTime, SessionId), ()>,
    /// The packed reply rows of the current turn.
    filling: BTreeMap<SessionId, PackedRowBuilder>,
}

impl Sessions {
    /// No sessions.
    pub fn new(limits: SessionLimits) -> Self {
        Sessions {
            limits,
            floor: HybridTime::default(),
            open: HashMap::new(),
            by_activity: BTreeMap::new(),
            filling: BTreeMap::new(),
        }
    }

    /// Rebuilds the sessions from a partition's floor, session rows and deduplication records.
    ///
    /// # Errors
    /// `UnknownFormat`, `CorruptRow`. Skipping an unreadable record would let a retry run twice.
    pub fn rebuild(
        limits: SessionLimits,
        floor: HybridTime,
        sessions: impl IntoIterator<Item = (SessionId, Bytes)>,
        answers: impl IntoIterator<Item = KeptAnswer>,
    ) -> Result<Self> {
        let mut all = Sessions { floor, ..Self::new(limits) };
        for (id, row) in sessions {
            let session = decode_session(&row).ok_or_else(|| {
                Error::new(Code::UnknownFormat, format!("the row of session {id} cannot be read: {:?}", row.first()))
            })?;
            all.by_activity.insert((session.active_until, id), ());
            all.open.insert(id, session);
        }
        for answer in answers {
            match answer {
                KeptAnswer::Own(id, number, slot, size) => {
                    let Some(session) = all.open.get_mut(&id) else { continue };
                    session.answers.insert(number, ReplyLocation::Own(slot, size));
                    session.bytes += size;
                }
                KeptAnswer::Lot(id, first, row) => {
                    packed_replies::check(&row)?;
                    let Some(session) = all.open.get_mut(&id) else { continue };
                    let lowest = session.lowest;
                    let kept = packed_replies::numbers(&row).filter(|number| *number >= lowest);
                    session.answers.extend(kept.map(|number| (number, ReplyLocation::Lot(first))));
                    session.bytes += row.len();
                    session.lots.insert(first, Lot { left: 0, bytes: row.len() });
                    session.waits_from(packed_replies::unanswered_from(&row));
                    session.recorded_from = session.unanswered_from;
                }
            }
        }
        // Count at the end: damaged rows may hold a number twice, but it is dropped only once.
        for session in all.open.values_mut() {
            for location in session.answers.values() {
                if let ReplyLocation::Lot(first) = location
                    && let Some(packed) = session.lots.get_mut(first)
                {
                    packed.left += 1;
                }
            }
        }
        Ok(all)
    }

    /// How many sessions are open.
    pub fn len(&self) -> usize {
        self.open.len()
    }

    /// Whether none is open.
    pub fn is_empty(&self) -> bool {
        self.open.is_empty()
    }

    /// Whether the client has declared the stamp's number answered or abandoned.
    pub(crate) fn is_settled(&self, stamp: &SessionStamp) -> bool {
        let session = self.open.get(&stamp.session);
        session.is_some_and(|session| stamp.number < session.unanswered_from || session.given_up.contains(stamp.number))
    }

    /// Whether a write has been executed, or is no longer awaited.
    pub(crate) fn is_past(&self, session: SessionId, number: u64) -> bool {
        self.open.get(&session).is_some_and(|it| number < it.unanswered_from || it.answers.contains_key(&number))
    }

    /// Decides whether to execute a stamped write to a slot.
    pub fn admit(&self, stamp: &SessionStamp, _slot: Slot) -> Admission {
        let Some(session) = self.open.get(&stamp.session) else {
            return match stamp.previous {
                _ if stamp.first_sent <= self.floor => Admission::Ended,
                Some(previous) => Admission::ResendFrom(previous),
                None => Admission::Execute,
            };
        };
        match session.answers.get(&stamp.number) {
            Some(_) if planted(Bug::ApplyTwice) => return Admission::Execute,
            Some(ReplyLocation::Own(slot, _)) => {
                return Admission::Kept(rows::answer_row(*slot, stamp.session, stamp.number));
            }
            Some(ReplyLocation::Lot(first)) => {
                let filling = self.filling.get(&stamp.session).filter(|packed| packed.first() == *first);
                let now = filling.and_then(|packed| packed_replies::find(packed.so_far(), stamp.number));
                return now
                    .map_or_else(|| Admission::Kept(rows::packed_reply_row(stamp.session, *first)), Admission::Now);
            }
            None => {}
        }
        if session.given_up.contains(stamp.number)
            || stamp.number < session.unanswered_from
            || stamp.first_sent <= session.opened_at_floor
        {
            return Admission::Ended;
        }
        if !session.abandoned_ranges_fit(stamp, &self.limits) {
            return Admission::Full;
        }
        match stamp.previous {
            Some(previous) if previous >= session.unanswered_from && !session.answers.contains_key(&previous) => {
                Admission::ResendFrom(previous)
            }
            // Exclude the replies that this write acknowledges; otherwise a full session could never recover.
            _ if session.is_full(&self.limits)
                && session.is_full_from(stamp.lowest_unanswered.min(stamp.number), &self.limits) =>
            {
                Admission::Full
            }
            _ => Admission::Execute,
        }
    }

    /// Records an executed write's reply and returns the rows to write with it. A small reply has no row until
    /// [`Sessions::take_lots`].
    pub fn record(&mut self, stamp: &SessionStamp, slot: Slot, answer: &[u8], now: HybridTime) -> Vec<RowWrite> {
        let mut writes = Vec::new();
        let new = !self.open.contains_key(&stamp.session);
        if new {
            self.make_room(now, &mut writes);
        }
        let fresh = Session { opened_at_floor: self.floor, ..Session::default() };
        let session = self.open.entry(stamp.session).or_insert(fresh);
        session.waits_from(stamp.lowest_unanswered.min(stamp.number));
        let newly_abandoned = session.record_abandoned(stamp);
        // Store no reply for a write that the client has already acknowledged.
        if stamp.number >= session.lowest {
            let location = if answer.len() > packed_replies::MAX_PACKED_REPLY_BYTES {
                session.bytes += answer.len();
                writes.push(RowWrite::put(
                    rows::answer_row(slot, stamp.session, stamp.number),
                    Bytes::copy_from_slice(answer),
                ));
                ReplyLocation::Own(slot, answer.len())
            } else {
                let packed = self.filling.entry(stamp.session).or_insert_with(|| PackedRowBuilder::new(stamp.number));
                packed.add(stamp.number, answer);
                ReplyLocation::Lot(packed.first())
            };
            session.answers.insert(stamp.number, location);
        }

        let lowest = stamp.lowest_unanswered.min(stamp.number).max(session.lowest);
        let many =
            lowest - session.lowest >= CLEANUP_BATCH as u64 && session.answers.range(..lowest).count() >= CLEANUP_BATCH;
        // This turn's packed row would also record it.
        let unrecorded = session.recorded_from < session.unanswered_from && !self.filling.contains_key(&stamp.session);
        let idle = session.active_until.ms() < now.ms() + ACTIVITY_MS;
        if many || new || unrecorded || idle || newly_abandoned || session.is_full(&self.limits) {
            // Keep the current turn's replies: their packed row is not counted until the turn ends.
            let filling = self.filling.get(&stamp.session).map_or(lowest, PackedRowBuilder::lowest);
            session.forget(stamp.session, lowest.min(filling), &mut writes);
            self.by_activity.remove(&(session.active_until, stamp.session));
            session.active_until = session.active_until.max(HybridTime::from_ms(now.ms() + 2 * ACTIVITY_MS));
            self.by_activity.insert((session.active_until, stamp.session), ());
            session.recorded_from = session.unanswered_from;
            let row = encode_session(session);
            writes.push(RowWrite::put(rows::session_row(stamp.session), row));
        }
        writes
    }

    /// Takes the packed rows of the replies recorded since the last call. Call it at the end of each turn, so that
    /// replies commit with their writes.
    pub fn take_lots(&mut self) -> Vec<RowWrite> {
        let mut writes = Vec::new();
        for (id, packed) in std::mem::take(&mut self.filling) {
            // The session may have ended in the same turn.
            let Some(session) = self.open.get_mut(&id) else { continue };
            let (first, left, row) = packed.finish(session.unanswered_from);
            session.recorded_from = session.unanswered_from;
            session.bytes += row.len();
            session.lots.insert(first, Lot { left, bytes: row.len() });
            writes.push(RowWrite::put(rows::packed_reply_row(id, first), row));
        }
        writes
    }

    /// Ends up to `limit` idle sessions and returns the rows to write. Never call it between a write's admission and
    /// its record.
    pub fn expire(&mut self, now: HybridTime, limit: usize) -> Vec<RowWrite> {
        let mut writes = Vec::new();
        for _ in 0..limit {
            match self.by_activity.first_key_value() {
                Some((&(until, id), ())) if until.ms() + self.limits.idle_ms < now.ms() => {
                    self.end(id, now, &mut writes);
                }
                _ => break,
            }
        }
        writes
    }

    /// Evicts sessions to fit a new one. Call it only for a session that is not open yet: evicting the admitted write's
    /// own session would lose its replies.
    fn make_room(&mut self, now: HybridTime, writes: &mut Vec<RowWrite>) {
        while self.open.len() >= self.limits.max_sessions {
            let Some((&(_, id), ())) = self.by_activity.first_key_value() else { break };
            self.end(id, now, writes);
        }
    }

    fn end(&mut self, id: SessionId, now: HybridTime, writes: &mut Vec<RowWrite>) {
        let Some(session) = self.open.remove(&id) else { return };
        self.by_activity.remove(&(session.active_until, id));
        self.floor = self.floor.max(session.last_active_before().min(now));
        self.filling.remove(&id);
        writes.push(RowWrite::drop(rows::session_row(id)));
        for (number, location) in session.answers {
            if let ReplyLocation::Own(slot, _) = location {
                writes.push(RowWrite::drop(rows::answer_row(slot, id, number)));
            }
        }
        for first in session.lots.into_keys() {
            writes.push(RowWrite::drop(rows::packed_reply_row(id, first)));
        }
        let floor = rows::encode_number(self.floor.0);
        writes.push(RowWrite::put(rows::partition_row(PartitionRow::SessionFloor), floor));
    }
}

/// The stamp's abandoned ranges, clipped to start at `from` and end below its own number. Some may be empty.
fn clipped(stamp: &SessionStamp, from: u64) -> impl Iterator<Item = NumberRange> {
    let below = stamp.number.saturating_sub(1);
    stamp.given_up.iter().map(move |(first, last)| (*first.max(&from), *last.min(&below)))
}

/// version (3) | lowest kept number (8) | recorded end of activity (8) | floor at opening (8) | lowest unanswered
/// number (8) | ranges of abandoned numbers. Little-endian. Version 2 lacks the last part, and version 1 the last two.
fn encode_session(session: &Session) -> Bytes {
    let mut out = BytesMut::with_capacity(33);
    out.put_u8(3);
    out.put_u64_le(session.lowest);
    out.put_u64_le(session.active_until.0);
    out.put_u64_le(session.opened_at_floor.0);
    out.put_u64_le(session.unanswered_from);
    session.given_up.encode(&mut out);
    out.freeze()
}

fn decode_session(row: &[u8]) -> Option<Session> {
    let (version, numbers) = row.split_first()?;
    if !matches!((*version, numbers.len()), (1, 24) | (2, 32) | (3, 32..)) {
        return None;
    }
    let given_up = AbandonedWrites::decode(numbers.get(32..).unwrap_or_default())?;
    let number = |at: usize| numbers[at..at + 8].iter().rev().fold(0u64, |sum, &byte| (sum << 8) | u64::from(byte));
    let lowest = number(0);
    let unanswered_from = if *version == 1 { lowest } else { number(24).max(lowest) };
    Some(Session {
        lowest,
        unanswered_from,
        recorded_from: unanswered_from,
        given_up,
        active_until: HybridTime(number(8)),
        opened_at_floor: HybridTime(number(16)),
        ..Session::default()
    })
}
