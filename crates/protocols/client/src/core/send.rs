//! Sends calls while preserving the order of writes per slot.

use super::overload::last_attempt;
use super::{ATTEMPT_BITS, Core, Effect, LaneKind, MAX_DOUBLINGS, State};
use keystead_base::clock::Instant;
use keystead_base::error::{Code, Error};
use keystead_base::flow::RetryBudget;
use keystead_base::types::{MAX_ABANDONED_RANGES, NumberRange, Op, ReadLevel, SessionStamp, Slot};

impl Core {
    /// Sends a waiting call if order allows.
    pub(super) fn pump(&mut self, id: u64, now: Instant) {
        let Some(pending) = self.pending.get(&id) else { return };
        if pending.write.is_some() {
            self.pump_slot(pending.slot, now);
        } else if matches!(pending.state, State::Waiting { until } if until <= now) {
            self.send(id, now);
        }
    }

    /// Sends the waiting writes of a slot, in order, up to the first that has to wait.
    pub(super) fn pump_slot(&mut self, slot: Slot, now: Instant) {
        let Some(queue) = self.slots.get(&slot) else { return };
        if queue.waiting == 0 {
            return;
        }
        // In the common case, one new write behind in-flight ones, only the last needs checking.
        let waits = |id: &u64| self.pending.get(id).is_some_and(|call| matches!(call.state, State::Waiting { .. }));
        let only = queue.ids.last().filter(|last| queue.waiting == 1 && waits(last));
        let all: Vec<u64> = if only.is_some() { Vec::new() } else { queue.ids.before(u64::MAX).collect() };
        for id in only.into_iter().chain(all) {
            let Some(pending) = self.pending.get(&id) else { continue };
            let waits_until = match pending.state {
                State::Sent { .. } => None,
                State::Waiting { until } => Some(until),
            };
            if waits_until.is_some_and(|until| until > now) {
                return;
            }
            // A multi-slot write that starts in another slot holds back later writes here and is sent from its first
            // slot. Ids order both slots alike, so the recursion terminates.
            if pending.slot != slot {
                if waits_until.is_some() {
                    let home = pending.slot;
                    self.pump_slot(home, now);
                }
                return;
            }
            if waits_until.is_some() {
                if self.is_held_back(id) {
                    return;
                }
                self.send(id, now);
                if self.pending.get(&id).is_some_and(|call| matches!(call.state, State::Waiting { .. })) {
                    return;
                }
            }
        }
    }

    /// Whether an earlier outstanding write that cannot be named as predecessor blocks this one.
    fn is_held_back(&self, id: u64) -> bool {
        let Some(pending) = self.pending.get(&id) else { return true };
        let earlier = |slot: &Slot| self.slots.get(slot).and_then(|queue| queue.ids.before(id).next_back());
        if pending.others.iter().any(|slot| earlier(slot).is_some()) {
            return true;
        }
        let Some(before) = earlier(&pending.slot).and_then(|before| self.pending.get(&before)) else { return false };
        let session = |write: &Option<super::Write>| write.as_ref().map(|write| write.session);
        before.slot != pending.slot || session(&before.write) != session(&pending.write)
    }

    fn predecessor(&self, id: u64, slot: Slot) -> Option<u64> {
        let before = self.slots.get(&slot)?.ids.before(id).next_back()?;
        self.pending.get(&before)?.write.as_ref().map(|write| write.number)
    }

    fn stamp(&mut self, id: u64, now: Instant) -> Option<SessionStamp> {
        let pending = self.pending.get(&id)?;
        let previous = self.predecessor(id, pending.slot);
        let time = self.time.now(now);
        let given_up = self.given_up_before(id);
        let write = self.pending.get_mut(&id)?.write.as_mut()?;
        let first_sent = *write.first_sent.get_or_insert(time);
        Some(SessionStamp {
            session: write.session,
            number: write.number,
            lowest_unanswered: self.sessions.lowest(write.session, write.number),
            previous,
            first_sent,
            given_up,
        })
    }

    /// The abandoned earlier writes in this write's slots, for its stamp. The predecessor chain ensures that every
    /// older write there was executed before it, is listed here, or has completed. Writes that the predecessor lists
    /// are therefore omitted.
    fn given_up_before(&self, id: u64) -> Vec<NumberRange> {
        let Some(pending) = self.pending.get(&id) else { return Vec::new() };
        let Some(write) = pending.write.as_ref().filter(|write| self.sessions.any_given_up(write.session)) else {
            return Vec::new();
        };
        let reach = pending.reach();
        let after = if reach.len() == 1 { self.predecessor(id, pending.slot) } else { None };
        self.sessions.given_up_before(write.session, write.number, &reach, after.unwrap_or(0))
    }

    /// Whether this write must wait because more writes were abandoned than a stamp can list.
    fn exceeds_abandoned_limit(&self, id: u64, stamp: Option<&SessionStamp>) -> bool {
        let Some(stamp) = stamp else { return false };
        let first = self.pending.get(&id).is_some_and(|pending| pending.attempts == 0);
        stamp.given_up.len() > MAX_ABANDONED_RANGES || (first && self.sessions.is_full(stamp.session))
    }

    fn send(&mut self, id: u64, now: Instant) {
        let stamp = self.stamp(id, now);
        if self.exceeds_abandoned_limit(id, stamp.as_ref()) {
            let Some(pending) = self.pending.get_mut(&id) else { return };
            pending.last_error = Some(too_many_abandoned());
            self.set_state(id, State::Waiting { until: now + self.timing.backoff_max });
            return;
        }
        let outstanding = self.pending.len();
        let Some(pending) = self.pending.get_mut(&id) else { return };
        let peer = match pending.target.take() {
            Some(target) => Some(target),
            // A local read goes to an endpoint that the caller configured.
            None if pending.request.op.is_read() && pending.request.read == ReadLevel::Local => {
                self.routes.endpoint(pending.avoid.take().as_ref(), now)
            }
            None => self.routes.choose(pending.slot, pending.avoid.take().as_ref(), now),
        };
        // There is always an endpoint; without one the call waits for its deadline.
        let Some(peer) = peer else { return };
        let kind = match pending.request.op {
            Op::Task { .. } => LaneKind::Tasks,
            Op::Transaction(_) => LaneKind::Transactions,
            _ => LaneKind::Kv,
        };
        let lane = (peer, kind);
        let epoch = self.epochs.get(&lane).copied().unwrap_or(0);
        pending.attempts += 1;
        pending.patience.is_unchained = false;
        let wire_id = (id << ATTEMPT_BITS) | (pending.attempts & ((1 << ATTEMPT_BITS) - 1));
        pending.sent_term = self.routes.term(pending.slot);
        let left = pending.deadline.saturating_duration_since(now);
        // The shared timeout must leave time for another attempt, since this partition may have lost its leader.
        let fits = |doublings: &u32| self.timing.attempt * (1 << *doublings) * 3 <= left * 2;
        let learnt = self.adaptive_timeout.doublings(self.timing.attempt, now);
        let learnt = (0..=learnt).rev().find(fits).unwrap_or(0);
        pending.doublings = learnt.max(pending.next_doublings).min(MAX_DOUBLINGS);
        pending.patience.is_patient |= self.budget.is_spent(now);
        // In a growing queue a short attempt would expire, and the writes that name it as predecessor would wait in vain.
        pending.patience.has_all_time = pending.patience.is_patient || RetryBudget::cannot_cover(outstanding);
        let left = if pending.patience.has_all_time {
            last_attempt(left)
        } else {
            left.min(pending.attempt_timeout(&self.timing))
        };
        let mut request = pending.request.clone();
        request.stamp = stamp;
        request.deadline_ms = u32::try_from(left.as_millis()).unwrap_or(u32::MAX).max(1);
        self.effects.push(Effect::Send { lane: lane.clone(), epoch, wire_id, request });
        self.set_state(id, State::Sent { lane, epoch, at: now });
    }
}

fn too_many_abandoned() -> Error {
    Error::new(
        Code::SessionFull,
        "too many writes to these slots were abandoned while older ones are still outstanding",
    )
}
