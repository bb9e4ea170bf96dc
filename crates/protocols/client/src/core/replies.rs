//! Handles replies, broken streams and placement updates.

use super::{ATTEMPT_BITS, Core, Effect, LaneKey, Peer, Pending, State};
use crate::security::is_refusal;
use keystead_base::clock::Instant;
use keystead_base::error::{Code, Error, Result, Retry};
use keystead_base::flow::{Backoff, is_shed};
use keystead_base::types::{Reply, Slot};
use keystead_wire::report::PlacementTable;
use std::time::Duration;

/// The number of redirects followed without backoff.
const FREE_REDIRECTIONS: u32 = 3;

impl Core {
    /// Handles a reply on a stream.
    pub(crate) fn on_reply(&mut self, lane: &LaneKey, wire_id: u64, outcome: Result<Reply>, now: Instant) {
        self.routes.mark_up(&lane.0);
        self.silences.record_reply(lane, now);
        let id = wire_id >> ATTEMPT_BITS;
        let Some(pending) = self.pending.get(&id) else { return };
        let attempt = pending.attempts & ((1 << ATTEMPT_BITS) - 1);
        let is_current = attempt == wire_id & ((1 << ATTEMPT_BITS) - 1);
        // Ignore replies to earlier attempts: the current attempt's reply will carry the outcome.
        if !is_current || !matches!(pending.state, State::Sent { .. }) {
            return;
        }
        match outcome {
            Ok(reply) => {
                self.time.observe(reply.served.time, now);
                self.budget.earn();
                if matches!(pending.state, State::Sent { at, .. } if now > at + self.timing.attempt / 2) {
                    self.slow_success = Some(now);
                }
                let alone = pending.others.is_empty() && pending.request.op.footprint().keys.first().is_some();
                if alone && pending.failures > 0 {
                    self.routes.answered(pending.slot, &lane.0, reply.served.term, now);
                }
                if reply.served.hops > 0 {
                    // The request was forwarded, so the cached leader is stale. Refreshes are rate-limited.
                    self.routes.want_refresh();
                    self.refresh_if_due(now);
                } else if reply.served.term > 0 && self.routes.leader(pending.slot).is_none() {
                    self.routes.set_leader(pending.slot, lane.0.clone());
                }
                self.finish(id, Ok(reply), now);
            }
            Err(error) if is_shed(&error) => self.on_shed(id, lane, error, now),
            Err(error) => self.failed(id, lane, error, now),
        }
    }

    /// Handles a failed attempt: completes the call or schedules a retry, as the error code advises.
    fn failed(&mut self, id: u64, lane: &LaneKey, error: Error, now: Instant) {
        if error.code == Code::SessionEnded
            && let Some(write) = self.pending.get(&id).and_then(|pending| pending.write.as_ref())
            && self.sessions.replace(write.session, &*self.random)
        {
            // If the machine was suspended, its clock is behind and the next session would expire too.
            self.effects.push(Effect::AskTime { peer: lane.0.clone() });
        }
        if error.code.retry() == Retry::Never {
            let unsure = self.pending.get(&id).is_some_and(|pending| pending.unsure && pending.write.is_some());
            let error = if unsure { error.of_unsure_write() } else { error };
            self.finish(id, Err(error), now);
            return;
        }
        if error.code == Code::ResendFrom {
            self.recall_earlier(id, lane, now);
        }
        let other_peer = error.code.retry() == Retry::OtherPeer;
        let Some(pending) = self.pending.get_mut(&id) else { return };
        // Another peer has had enough time to take over. Retrying until the deadline would only make the outcome
        // unknown.
        if error.code == Code::DiskFull && !pending.unsure && now >= pending.half_time {
            self.finish(id, Err(error), now);
            return;
        }
        pending.failures += 1;
        // A peer that reports a missing predecessor may already have forwarded this write.
        pending.unsure |= matches!(
            error.code,
            Code::OutcomeUnknown | Code::DeadlineExceeded | Code::PeerUnreachable | Code::ResendFrom
        );
        let timed_out = error.code == Code::OutcomeUnknown && pending.attempt_timed_out(&self.timing, now);
        if error.code == Code::DeadlineExceeded || timed_out {
            pending.next_doublings = pending.doublings + 1;
            self.adaptive_timeout.record_timeout(pending.next_doublings, self.timing.attempt, now);
            self.budget.spend(now);
        }
        let end = pending.is_out_of_time(now).then_some(pending.deadline);
        pending.refused += u64::from(error.code == Code::TaskNotCarried);
        let failures = pending.failures;
        let mut pause = Some(failures);
        if other_peer {
            match error.leader.as_deref().filter(|_| error.code == Code::NotLeader) {
                Some(leader) => {
                    let leader = Peer::from(leader);
                    pending.target = Some(leader.clone());
                    self.routes.set_leader(pending.slot, leader);
                    pause = (failures > FREE_REDIRECTIONS).then_some(failures);
                }
                None => pending.avoid = Some(lane.0.clone()),
            }
            self.routes.want_refresh();
        } else if matches!(error.code, Code::OutcomeUnknown | Code::DeadlineExceeded) {
            // A leader that is partitioned from its followers may stay reachable from here, so try another peer, which
            // knows the new leader. The session number prevents double execution.
            pending.avoid = Some(lane.0.clone());
            self.routes.want_refresh();
        }
        // An error from a peer is more informative than another peer being unreachable.
        let says_less = error.code == Code::PeerUnreachable;
        if !(says_less && pending.last_error.as_ref().is_some_and(|last| last.code != Code::PeerUnreachable)) {
            pending.last_error = Some(error);
        }
        let until = end.unwrap_or_else(|| now + pause.map_or(Duration::ZERO, |failures| self.backoff(failures)));
        self.set_state(id, State::Waiting { until });
        self.pump(id, now);
        self.refresh_if_due(now);
    }

    /// Handles a missing predecessor. Earlier writes to the slot that were sent on another stream may be stuck there,
    /// so they are resent in order.
    fn recall_earlier(&mut self, id: u64, lane: &LaneKey, now: Instant) {
        let Some(slot) = self.pending.get(&id).map(|pending| pending.slot) else { return };
        let Some(queue) = self.slots.get(&slot) else { return };
        let earlier: Vec<u64> = queue.ids.before(id).collect();
        for id in earlier {
            let Some(pending) = self.pending.get_mut(&id) else { continue };
            if pending.slot == slot && matches!(&pending.state, State::Sent { lane: other, .. } if other != lane) {
                // The earlier attempt may have arrived, but its reply is no longer awaited.
                pending.unsure = true;
                self.set_state(id, State::Waiting { until: now });
            }
        }
    }

    fn backoff(&self, failures: u32) -> Duration {
        let backoff = Backoff::new(self.timing.backoff_min, self.timing.backoff_max);
        backoff.jittered(failures.saturating_sub(1), self.random.next_u64())
    }

    /// Handles the timeout of an attempt sent at `sent`. If other replies have arrived since, only its partition is
    /// slow. Otherwise the stream is considered broken and all its requests are resent. A shorter silence must not
    /// count: an overloaded peer pauses occasionally and would receive everything twice.
    pub(super) fn on_attempt_timeout(&mut self, id: u64, lane: &LaneKey, epoch: u64, sent: Instant, now: Instant) {
        if !self.silences.has_been_silent_since(lane, sent) {
            let error = Error::new(Code::DeadlineExceeded, "no answer in time").at(&*lane.0);
            return self.failed(id, lane, error, now);
        }
        if let Some(pending) = self.pending.get_mut(&id) {
            pending.next_doublings = pending.doublings + 1;
        }
        let error = Error::new(Code::PeerUnreachable, "no answer in time").at(&*lane.0);
        self.lane_down(lane, epoch, &error, true, now);
    }

    /// Refreshes the placement from other peers when a stream has gone silent.
    pub(super) fn check_silent_streams(&mut self, now: Instant) {
        let silent = self.silences.poll(now);
        if silent.is_empty() {
            return;
        }
        for (peer, _) in silent {
            self.routes.mark_silent(peer, now);
        }
        self.routes.want_refresh();
        self.reroute_from_silent(now);
    }

    /// Resends requests on a silent stream if their partition has another leader in a later term than when they were
    /// sent. A peer that is still the known leader is only slow and keeps its requests.
    fn reroute_from_silent(&mut self, now: Instant) {
        let is_led_elsewhere = |pending: &Pending| match &pending.state {
            State::Sent { lane, .. } => {
                self.routes.term(pending.slot) > pending.sent_term
                    && self.routes.leader(pending.slot).is_some_and(|leader| *leader != lane.0)
                    && self.silences.is_silent(lane, now)
            }
            State::Waiting { .. } => false,
        };
        let left = self.pending.iter().filter(|(_, pending)| is_led_elsewhere(pending));
        let left: Vec<u64> = left.map(|(id, _)| *id).collect();
        for id in &left {
            if let Some(pending) = self.pending.get_mut(id) {
                pending.unsure = true;
            }
            self.set_state(*id, State::Waiting { until: now });
        }
        for id in left {
            self.pump(id, now);
        }
    }

    /// Handles a stream that broke or could not be opened. If it never connected, nothing was sent on it. If the
    /// credentials were refused, its calls fail instead of being retried.
    pub(crate) fn lane_down(&mut self, lane: &LaneKey, epoch: u64, error: &Error, connected: bool, now: Instant) {
        let current = self.epochs.entry(lane.clone()).or_insert(0);
        if *current != epoch {
            return;
        }
        *current += 1;
        self.effects.push(Effect::Close { lane: lane.clone() });
        self.routes.mark_down(&lane.0, now);
        let affected: Vec<u64> = self
            .pending
            .iter()
            .filter(|(_, pending)| {
                matches!(&pending.state, State::Sent { lane: of, epoch: in_epoch, .. } if of == lane && *in_epoch == epoch)
            })
            .map(|(id, _)| *id)
            .collect();
        for id in affected {
            // Retrying an earlier call may already have completed or resent this one.
            let still = self.pending.get(&id).is_some_and(
                |pending| matches!(&pending.state, State::Sent { lane: of, epoch: then, .. } if of == lane && *then == epoch),
            );
            if still && is_refusal(error) {
                // Credentials that were revoked while the stream was open may have been good for this write.
                if let Some(pending) = self.pending.get_mut(&id) {
                    pending.unsure |= connected;
                }
                self.failed(id, lane, error.clone(), now);
            } else if still {
                let error = Error { code: Code::PeerUnreachable, ..error.clone() };
                let unsure = self.pending.get(&id).is_some_and(|pending| pending.unsure);
                self.failed(id, lane, error, now);
                if let Some(pending) = self.pending.get_mut(&id).filter(|_| !connected) {
                    pending.unsure = unsure;
                    pending.unsent += 1;
                }
            }
        }
        if !is_refusal(error) {
            self.routes.want_refresh();
            self.refresh_if_due(now);
        }
    }

    /// Handles a placement refresh whose credentials were refused.
    pub(crate) fn on_placement_refused(&mut self, now: Instant) {
        self.routes.refresh_refused(now);
    }

    pub(super) fn refresh_if_due(&mut self, now: Instant) {
        if let Some((peer, within)) = self.routes.due_refresh(now) {
            let within = within.min(self.timing.attempt);
            self.effects.push(Effect::Refresh { peer, within });
        }
    }

    /// Handles the result of a placement refresh. Calls waiting for a partition whose leader changed are sent
    /// immediately.
    pub(crate) fn on_placement(&mut self, table: Option<PlacementTable>, now: Instant) {
        let changed = self.routes.refreshed(table, now);
        if changed.is_empty() {
            return;
        }
        self.reroute_from_silent(now);
        let moved = |slot: Slot| changed.iter().any(|(first, last)| (*first..=*last).contains(&slot.0));
        let waiting: Vec<u64> = self
            .pending
            .iter()
            .filter(|(_, pending)| matches!(pending.state, State::Waiting { until } if until > now))
            .filter(|(_, pending)| moved(pending.slot) && self.routes.leader(pending.slot).is_some())
            .map(|(id, _)| *id)
            .collect();
        for id in &waiting {
            self.set_state(*id, State::Waiting { until: now });
        }
        for id in waiting {
            self.pump(id, now);
        }
    }

    /// First slots of the partitions, ascending.
    pub(crate) fn boundaries(&self) -> Vec<u16> {
        self.routes.boundaries()
    }
}
