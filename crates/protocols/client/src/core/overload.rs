//! Keeps the client from adding to an overload: a call that is shed, or finds the retry budget spent, becomes patient.

use super::silence::SILENT;
use super::{Core, GRACE, LaneKey, Pending, State};
use keystead_base::clock::Instant;
use keystead_base::error::Error;
use keystead_base::types::Slot;
use std::time::Duration;

/// How long after a write's refusal its successor's may still arrive.
const NEXT_REFUSAL: Duration = Duration::from_millis(50);

/// What an overload has done to a call.
#[derive(Default)]
pub(super) struct Patience {
    /// The peer gets all the time that is left, and the call is resent only on evidence of a failure.
    pub(super) is_patient: bool,
    /// The current attempt got all the time that was left, also if the call is not patient.
    pub(super) has_all_time: bool,
    /// A peer has said that its queue is long, so its silence proves nothing.
    was_shed: bool,
    /// The current attempt names a predecessor that was refused, so it would wait in vain.
    pub(super) is_unchained: bool,
}

/// The time that a patient attempt gets of what is left. The rest lets the peer's reply arrive.
pub(super) fn last_attempt(left: Duration) -> Duration {
    left - GRACE.min(left / 4)
}

impl Pending {
    /// Whether the current attempt has used all the time that a peer can be given.
    pub(super) fn is_out_of_time(&self, now: Instant) -> bool {
        let is_over = |at: Instant| now >= at + last_attempt(self.deadline.saturating_duration_since(at));
        self.patience.has_all_time && matches!(self.state, State::Sent { at, .. } if is_over(at))
    }
}

impl Core {
    /// Handles an attempt that would have waited too long. The refusal is final if it had all the call's time.
    pub(super) fn on_shed(&mut self, id: u64, lane: &LaneKey, error: Error, now: Instant) {
        self.budget.spend(now);
        let Some(pending) = self.pending.get(&id) else { return };
        let next = pending.write.as_ref().and_then(|_| self.sent_writes(pending.slot, id + 1).next());
        if let Some((next, pending)) = next.and_then(|next| Some((next, self.pending.get_mut(&next)?))) {
            pending.patience.is_unchained = true;
            let at = pending.deadline.min(now + NEXT_REFUSAL);
            self.set_timer(next, at);
        }
        let Some(pending) = self.pending.get_mut(&id) else { return };
        if pending.patience.has_all_time {
            let error = if pending.unsure && pending.write.is_some() { error.of_unsure_write() } else { error };
            return self.finish(id, Err(error), now);
        }
        (pending.patience.is_patient, pending.patience.was_shed) = (true, true);
        (pending.target, pending.last_error) = (Some(lane.0.clone()), Some(error));
        self.set_state(id, State::Waiting { until: now });
        self.pump(id, now);
    }

    /// The writes of a slot that are in flight, from this id on.
    fn sent_writes(&self, slot: Slot, from: u64) -> impl Iterator<Item = u64> {
        let ids = self.slots.get(&slot).map(|queue| &queue.ids.0);
        let ids = ids.into_iter().flat_map(move |ids| ids.range(ids.partition_point(|id| *id < from)..)).copied();
        ids.filter(|id| self.pending.get(id).is_some_and(|call| matches!(call.state, State::Sent { .. })))
    }

    /// Handles the timer of an attempt, if an overload decides what happens. Returns whether it does.
    pub(super) fn on_overdue(&mut self, id: u64, lane: &LaneKey, sent: Instant, now: Instant) -> bool {
        let Some(pending) = self.pending.get(&id) else { return false };
        let slot = pending.slot;
        if pending.patience.is_unchained {
            for id in Vec::from_iter(self.sent_writes(slot, id)) {
                self.pending.get_mut(&id).into_iter().for_each(|pending| pending.unsure = true);
                self.set_state(id, State::Waiting { until: now });
            }
            self.pump_slot(slot, now);
            return true;
        }
        let is_broken = !pending.patience.was_shed && self.silences.has_been_silent_since(lane, sent);
        let is_led_elsewhere = self.routes.leader(slot).is_some_and(|leader| *leader != lane.0)
            && (self.routes.term(slot) > pending.sent_term || self.silences.is_silent(lane, now));
        // While other calls succeed after long waits, this one is more likely queued than lost.
        let is_queued =
            pending.patience.has_all_time && self.slow_success.is_some_and(|at| now < at + self.timing.attempt);
        let waits = (pending.patience.is_patient || is_queued) && !is_broken && !is_led_elsewhere;
        if waits {
            self.set_timer(id, pending.deadline.min(now + SILENT));
            self.routes.want_refresh();
        }
        waits
    }
}
