//! The queue of the requests that this peer forwards to a partition's leader.
//!
//! A leader handles a limited number of a peer's calls for one partition, and refuses the others. They wait here
//! instead of being resent, and are shed by the same rule as in the partition's own queue. A queue that stalls lets them
//! pass, since those ahead may be waiting for a lock on another slot.

use keystead_base::clock::{self, Instant};
use keystead_base::error::{Code, Error, Result};
use keystead_base::flow::{ServiceTime, check_wait};
use keystead_base::types::GroupId;
use parking_lot::Mutex;
use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::{OwnedSemaphorePermit, Semaphore};

/// A full queue has stalled when none of the requests at its head has been served for this long.
const STALLED: Duration = Duration::from_secs(1);

/// The queues of the partitions that have a forwarded request.
pub(super) struct Forwards {
    at_once: usize,
    queues: Mutex<BTreeMap<GroupId, Queue>>,
}

struct Queue {
    permits: Arc<Semaphore>,
    /// The requests that have a place.
    requests: usize,
    time: ServiceTime,
    /// When the last request ended, if others were waiting then.
    ended_at: Option<Instant>,
    /// When a request with a permit was last served, or there was room.
    moved_at: Instant,
}

/// A request's place in its queue.
pub(super) struct Place<'a> {
    forwards: &'a Forwards,
    group: GroupId,
    permit: Option<OwnedSemaphorePermit>,
    is_served: bool,
}

impl Forwards {
    /// Of the calls that a leader handles at once, an eighth is left for those that do not queue here.
    pub(super) fn new(leaders_limit: usize) -> Self {
        let at_once = (leaders_limit - leaders_limit / 8).clamp(1, Semaphore::MAX_PERMITS);
        Forwards { at_once, queues: Mutex::default() }
    }

    /// Waits until a request may be forwarded.
    ///
    /// # Errors
    /// See [`check_wait`]; `Overloaded` if the request expires in the queue.
    pub(super) async fn enter(&self, group: GroupId, expires: Instant) -> Result<Place<'_>> {
        let permits = self.join(group, expires)?;
        let mut place =
            Place { forwards: self, group, permit: permits.clone().try_acquire_owned().ok(), is_served: false };
        if place.permit.is_none() {
            place.permit = Box::pin(self.wait(group, permits, expires)).await?;
        }
        Ok(place)
    }

    /// `None` if the queue has stalled.
    async fn wait(
        &self,
        group: GroupId,
        permits: Arc<Semaphore>,
        expires: Instant,
    ) -> Result<Option<OwnedSemaphorePermit>> {
        let mut permit = std::pin::pin!(permits.acquire_owned());
        let stalls_at = || self.queues.lock().get(&group).map(|queue| queue.moved_at + STALLED);
        while let Some(until) = stalls_at().filter(|at| Instant::now() < *at) {
            match clock::timeout_at(until.min(expires), &mut permit).await {
                Ok(permit) => return Ok(permit.ok()),
                Err(_) if until < expires => {}
                Err(_) => return Err(Error::new(Code::Overloaded, "too many requests wait to be forwarded")),
            }
        }
        Ok(None)
    }

    fn join(&self, group: GroupId, expires: Instant) -> Result<Arc<Semaphore>> {
        let (now, mut queues) = (Instant::now(), self.queues.lock());
        let queue = queues.entry(group).or_insert_with(|| Queue {
            permits: Arc::new(Semaphore::new(self.at_once)),
            requests: 0,
            time: ServiceTime::default(),
            ended_at: None,
            moved_at: now,
        });
        if queue.requests < self.at_once {
            queue.moved_at = now;
        } else if now < queue.moved_at + STALLED {
            check_wait(queue.time.each(), queue.requests, expires.saturating_duration_since(now))?;
        }
        queue.requests += 1;
        Ok(queue.permits.clone())
    }
}

impl Place<'_> {
    /// Records an attempt's answer. A final error is work done; a refusal says nothing about how fast the leader works.
    pub(super) fn record<T>(&mut self, answer: &Result<T>) {
        self.is_served = !answer.as_ref().is_err_and(|error| error.code.may_pass());
    }
}

impl Drop for Place<'_> {
    fn drop(&mut self) {
        let mut queues = self.forwards.queues.lock();
        let Some(queue) = queues.get_mut(&self.group) else { return };
        queue.requests -= 1;
        if self.is_served && self.permit.is_some() {
            queue.moved_at = Instant::now();
        }
        if queue.requests == 0 {
            queues.remove(&self.group);
        } else if queue.requests < self.forwards.at_once {
            (queue.time, queue.ended_at) = Default::default();
        } else if let Some(before) = queue.ended_at.replace(Instant::now()) {
            queue.time.record(self.is_served.into(), before.elapsed());
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use futures::future::join_all;
    use keystead_base::flow::is_shed;

    const GROUP: GroupId = GroupId(1);
    const SECOND: Duration = Duration::from_secs(1);

    /// A hundred requests take 100 ms each, one at a time, and two in three end in a task's error. Returns how another
    /// ends that arrives after 2 s.
    async fn behind_a_hundred(group: GroupId, within: Duration) -> Result<()> {
        let forwards = Forwards::new(1);
        let forward = async |number: u32| {
            let mut place = forwards.enter(GROUP, Instant::now() + SECOND * 60).await.expect("a burst is not refused");
            clock::sleep(SECOND / 10).await;
            place.record(&if number.is_multiple_of(3) { Ok(()) } else { Err(Error::new(Code::TaskFailed, "no")) });
        };
        let last = async {
            clock::sleep(SECOND * 2).await;
            forwards.enter(group, Instant::now() + within).await.map(drop)
        };
        let (_, ended) = tokio::join!(join_all((0..100).map(forward)), last);
        assert!(forwards.queues.lock().is_empty());
        ended
    }

    #[tokio::test(start_paused = true)]
    async fn a_standing_queue_refuses_only_what_would_be_late() {
        assert!(is_shed(&behind_a_hundred(GROUP, SECOND * 5).await.unwrap_err()));
        behind_a_hundred(GROUP, SECOND * 10).await.expect("it has time to wait");
        behind_a_hundred(GroupId(2), SECOND).await.expect("another partition");
    }

    #[tokio::test(start_paused = true)]
    async fn a_stalled_queue_lets_requests_pass() {
        let forwards = Forwards::new(1);
        let enter = async |within| forwards.enter(GROUP, Instant::now() + within).await.map(drop);
        let _stuck = forwards.enter(GROUP, Instant::now() + SECOND * 60).await.expect("the first");
        assert_eq!(enter(STALLED / 2).await.unwrap_err().code, Code::Overloaded);
        enter(STALLED).await.expect("it stalls meanwhile");
        enter(Duration::ZERO).await.expect("at once");
    }
}
