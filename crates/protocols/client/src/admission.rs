//! Sheds calls in the client, where a refusal costs the grid nothing.
//!
//! Calls are judged only by others with the same partition and operation, and a similar time limit. Those that
//! are outstanding wait in the client, the network or a peer. How fast they are answered predicts a new call's wait.

use super::core::Call;
use keystead_base::clock::Instant;
use keystead_base::error::{Error, Result};
use keystead_base::flow::{ServiceTime, check_wait, is_shed};
use std::collections::BTreeMap;
use std::time::Duration;

/// No wait is predicted beyond this multiple of what answered calls have waited. Calls that pile up behind one lock, or
/// are slow side by side, say nothing about the others.
const REACH: u32 = 6;

/// For this long after a peer has shed a call, a quarter fewer may be outstanding. The peer may measure a longer
/// wait than the client does.
const BACK_OFF_FOR: Duration = Duration::from_secs(1);

/// A partition's first slot, the binary logarithm of a time limit, and an operation's name.
type Kind = (u16, u32, &'static str);

/// An admitted call.
pub(super) struct Ticket {
    kind: Kind,
    at: Instant,
}

/// What is known since a kind of call last had none outstanding.
struct Flow {
    outstanding: u32,
    time: ServiceTime,
    answered_at: Instant,
    /// The total time and the number of the calls that were answered in this window, and the mean of the last.
    window: (Duration, u32),
    mean: Duration,
    /// The shortest time that an answer took.
    best: Option<Duration>,
    /// The most that may be outstanding, and until when.
    limit: Option<(u32, Instant)>,
}

#[derive(Default)]
pub(super) struct Admission(BTreeMap<Kind, Flow>);

impl Admission {
    /// # Errors
    /// See [`check_wait`].
    pub(super) fn admit(&mut self, call: &Call, partition: u16, now: Instant) -> Result<Ticket> {
        let left = call.deadline.saturating_duration_since(now);
        self.admit_kind((partition, left.as_millis().max(1).ilog2(), call.request.op.footprint().name), left, now)
    }

    fn admit_kind(&mut self, kind: Kind, left: Duration, now: Instant) -> Result<Ticket> {
        let (time, window, mean, best, limit) = Default::default();
        let flow =
            self.0.entry(kind).or_insert(Flow { outstanding: 0, time, answered_at: now, window, mean, best, limit });
        let waited = flow.mean.saturating_sub(flow.best.unwrap_or_default());
        let wait = match flow.limit.is_some_and(|(limit, until)| flow.outstanding >= limit && now < until) {
            true => left,
            // A fifth more, so that the client refuses before a peer does.
            false => (flow.time.each() * flow.outstanding).min(waited * REACH) * 6 / 5,
        };
        check_wait(wait, 1, left)?;
        flow.outstanding += 1;
        Ok(Ticket { kind, at: now })
    }

    /// Records the end of a call.
    pub(super) fn end(&mut self, ticket: &Ticket, error: Option<&Error>, now: Instant) {
        let Some(flow) = self.0.get_mut(&ticket.kind) else { return };
        flow.outstanding -= 1;
        if flow.outstanding == 0 {
            self.0.remove(&ticket.kind);
        } else if error.is_some_and(is_shed) {
            // Calls that were sent before the limit are still being refused, and must not lower it again.
            let current = flow.limit.filter(|(_, until)| now < *until);
            flow.limit = current.or(Some((flow.outstanding - flow.outstanding / 4, now + BACK_OFF_FOR)));
        } else if !error.is_some_and(|error| error.code.may_pass()) {
            let took = now.saturating_duration_since(ticket.at);
            flow.best = Some(flow.best.map_or(took, |best| best.min(took)));
            flow.window = (flow.window.0 + took, flow.window.1 + 1);
            if flow.time.record(1, now.saturating_duration_since(std::mem::replace(&mut flow.answered_at, now))) {
                let (total, count) = std::mem::take(&mut flow.window);
                flow.mean = total / count;
            }
        }
    }

    /// Forgets the measurements, because a failover is no overload.
    pub(super) fn forget(&mut self) {
        self.0.values_mut().for_each(|flow| (flow.time, flow.limit) = Default::default());
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::collections::VecDeque;

    const LIMIT: Duration = Duration::from_secs(10);

    /// Offers five calls each millisecond for 30 s. `serve` picks the one that is answered in that time. Returns the
    /// refusals, and the longest time that an answer took.
    fn offer(serve: fn(&mut VecDeque<Ticket>) -> Option<Ticket>) -> (u32, Duration) {
        let (mut admission, mut queue, begin) = (Admission::default(), VecDeque::new(), Instant::now());
        let (mut refused, mut longest) = (0, Duration::ZERO);
        for now in (0..30_000).map(|ms| begin + Duration::from_millis(ms)) {
            for _ in 0..5 {
                admission
                    .admit_kind((0, 13, "put"), LIMIT, now)
                    .map_or_else(|_| refused += 1, |it| queue.push_back(it));
            }
            let ticket = serve(&mut queue).unwrap();
            admission.end(&ticket, None, now);
            longest = longest.max(now - ticket.at);
            assert!(admission.admit_kind((0, 13, "get"), LIMIT, now).is_ok(), "another kind");
        }
        (refused, longest)
    }

    #[test]
    fn what_is_admitted_in_an_overload_is_answered_in_time() {
        let (refused, longest) = offer(VecDeque::pop_front);
        assert!(refused > 100_000 && longest > LIMIT / 2 && longest < LIMIT, "{refused}, {longest:?}");
    }

    #[test]
    fn after_a_peers_refusal_fewer_calls_are_outstanding() {
        let (mut admission, now) = (Admission::default(), Instant::now());
        let admit = |admission: &mut Admission| admission.admit_kind((0, 13, "put"), LIMIT, now);
        let mut tickets = Vec::from_iter((0..101).map(|_| admit(&mut admission).unwrap()));
        for ticket in tickets.split_off(90) {
            admission.end(&ticket, check_wait(LIMIT, 1, LIMIT).err().as_ref(), now);
        }
        let later = admission.admit_kind((0, 13, "put"), LIMIT, now + BACK_OFF_FOR).expect("the limit has ended");
        admission.end(&later, None, now);
        let answers = tickets.iter().position(|ticket| {
            admission.end(ticket, None, now);
            admit(&mut admission).is_ok()
        });
        assert_eq!(answers, Some(15), "only the first refusal sets the limit, at 75");
    }

    #[test]
    fn slow_calls_that_run_side_by_side_refuse_no_burst() {
        let (mut admission, mut running, begin) = (Admission::default(), VecDeque::new(), Instant::now());
        for now in (0..10).map(|seconds| begin + Duration::from_secs(seconds)) {
            running.push_back(admission.admit_kind((0, 13, "task"), LIMIT, now).unwrap());
            if running.len() > 2 {
                admission.end(&running.pop_front().unwrap(), None, now);
            }
        }
        assert!((0..100).all(|_| admission.admit_kind((0, 13, "task"), LIMIT, begin + LIMIT).is_ok()));
    }

    #[test]
    fn calls_that_are_stuck_refuse_none_while_others_are_quick() {
        assert_eq!(offer(VecDeque::pop_back), (0, Duration::ZERO));
    }
}
