//! Decides whether and when a failed attempt is repeated.

use super::attempt::{Attempts, Route};
use super::{LEADER_MOVE_TIMEOUT, Router};
use crate::routing::availability::{self, group_name};
use keystead_base::clock::{self, Instant};
use keystead_base::error::{Code, Error, Result, Retry};
use keystead_base::flow::{Backoff, is_shed};
use keystead_base::types::{GroupId, MapDescriptor, Op, ReadLevel, Reply, Request};
use std::sync::atomic::Ordering::Relaxed;
use std::time::Duration;

/// The pause before a refusal is returned. Callers that retry after a timeout count on it to have taken time.
const SHED_PAUSE: Duration = Duration::from_millis(10);

impl Router {
    /// Retries until there is a final response, the group is retired or the deadline expires. `own_stamp` means that
    /// this peer stamped the request.
    pub(super) async fn execute_with_retries(
        &self,
        group: GroupId,
        request: &Request,
        map: Option<&MapDescriptor>,
        hops: u32,
        expires: Instant,
        own_stamp: bool,
    ) -> Result<Reply> {
        if request.op.is_read()
            && request.read == ReadLevel::Local
            && let Some(reply) = self.read_here(group, request, map, hops).await
        {
            return reply;
        }
        let repeatable = request.op.is_idempotent() || request.stamp.is_some();
        let mut backoff = Backoff::new(Duration::from_millis(5), Duration::from_millis(100));
        let (mut tries, mut caught_up, mut unsure) = (Attempts::default(), false, false);
        let leader_move_deadline =
            Instant::now() + LEADER_MOVE_TIMEOUT.min(expires.saturating_duration_since(Instant::now()) / 2);
        let (mut overload, mut place) = (None::<Error>, None);
        loop {
            if place.is_none() && hops == 0 && self.queues_to_forward(group, request) {
                match self.forwards.enter(group, expires).await {
                    Ok(entered) => place = Some(entered),
                    Err(error) if is_shed(&error) => {
                        self.hosting.flow.monitor.shed.fetch_add(1, Relaxed);
                        clock::sleep(SHED_PAUSE.min(expires.saturating_duration_since(Instant::now()))).await;
                        return Err(if unsure && !request.op.is_read() { error.of_unsure_write() } else { error });
                    }
                    Err(error) => overload = Some(error),
                }
            }
            let left = expires.saturating_duration_since(Instant::now());
            if left.is_zero() {
                let error = self.deadline_error(group, unsure && !request.op.is_read());
                return Err(match overload {
                    Some(cause) => Error { what: format!("{}: {}", error.what, cause.what), ..error },
                    None => error,
                });
            }
            if self.directory.view().is_retired(group) {
                let error = Error::new(Code::NotLeader, "it has been split or merged").at(group_name(group));
                return Err(if unsure && !request.op.is_read() { error.of_unsure_write() } else { error });
            }
            let answer = self.attempt(group, request, map, hops, left, &mut tries).await;
            place.iter_mut().for_each(|place| place.record(&answer));
            let Err(error) = answer else { return answer };
            // Only a request that needs more time keeps its place. Others may pause for long.
            place = place.filter(|_| error.code == Code::DeadlineExceeded);
            if error.code == Code::Overloaded {
                overload = Some(error.clone());
            }
            let write_before = unsure && !request.op.is_read();
            let final_error = |error: Error| if write_before { error.of_unsure_write() } else { error };
            if is_shed(&error) {
                if tries.had_all_time {
                    if hops == 0 {
                        clock::sleep(SHED_PAUSE.min(left)).await;
                    }
                    return Err(final_error(error));
                }
                tries.needs_all_time = true;
                continue;
            }
            tries.late += u32::from(error.code == Code::DeadlineExceeded);
            // An attempt that may have reached a log may still take effect.
            unsure |= matches!(error.code, Code::OutcomeUnknown | Code::DeadlineExceeded | Code::PeerUnreachable);
            // Errors that only the session's owner can fix are returned to it immediately.
            let for_session_owner =
                matches!(error.code, Code::ResendFrom | Code::SessionFull | Code::ClockAhead | Code::TaskNotCarried);
            // The leader may not know a worker's task yet, or the maps that the request names only inside.
            let names_maps = request.op.is_task() || matches!(request.op, Op::Transaction(_) | Op::Redis(_));
            let is_unknown = matches!(error.code, Code::NoSuchMap | Code::NoSuchTask) && names_maps;
            if is_unknown && !caught_up && matches!(self.route(group, tries.asked), Route::Here(_)) {
                caught_up = true;
                self.catch_up().await.map_err(final_error)?;
                continue;
            }
            // No other live peer has the partition, so waiting for a leadership transfer is pointless.
            let full = error.code == Code::DiskFull && !unsure;
            let alone_and_full = full && availability::is_alone(&self.directory, group);
            let final_here = error.code.retry() == Retry::Never || alone_and_full;
            if hops > 0 || final_here || (for_session_owner && !own_stamp) {
                // Even a final error may follow an accepted write: for example, peers may reject this peer now although
                // one of them accepted an earlier attempt.
                return Err(final_error(error));
            }
            if !repeatable && matches!(error.code, Code::OutcomeUnknown | Code::DeadlineExceeded) {
                return Err(error);
            }
            tries.asked += 1;
            // Unless an attempt may have reached a log, the request has had no effect.
            if (full || error.code == Code::TaskNotCarried && !unsure) && Instant::now() >= leader_move_deadline {
                return Err(error);
            }
            self.leaders.lock().remove(&group);
            let known = error.leader.as_deref().and_then(|leader| leader.parse().ok());
            if let Some(leader) = known {
                self.note_leader(group, leader);
            }
            if known.is_none() || tries.asked > 1 {
                let mut view = self.directory.watch_view();
                tokio::select! {
                    biased;
                    true = async { view.wait_for(|view| view.is_retired(group)).await.is_ok() } => {}
                    () = self.pause(group, backoff.next_delay().min(left)) => {}
                }
            }
        }
    }

    fn queues_to_forward(&self, group: GroupId, request: &Request) -> bool {
        group != GroupId::META && !request.op.finishes_other_work() && matches!(self.route(group, 0), Route::There(_))
    }

    /// The error for a request that reached its deadline, with the cause if this peer knows it.
    fn deadline_error(&self, group: GroupId, unsure: bool) -> Error {
        match self.trouble(group) {
            Some(error) if unsure => error.of_unsure_write(),
            Some(error) => error,
            None => {
                // Metadata writers re-read the metadata before any retry, so they need no `OutcomeUnknown`.
                let code = if unsure && group != GroupId::META { Code::OutcomeUnknown } else { Code::DeadlineExceeded };
                Error::new(code, "the request's deadline expired").at(group_name(group))
            }
        }
    }

    /// The reason why a group is unavailable, if this peer can determine one.
    pub fn trouble(&self, group: GroupId) -> Option<Error> {
        availability::of_group(&self.hosting, &self.directory, group)
    }

    /// Sleeps for the backoff, or until the leadership of a group with a local replica changes.
    async fn pause(&self, group: GroupId, pause: Duration) {
        let Some(hosted) = self.hosting.get(group) else { return clock::sleep(pause).await };
        let mut leadership = hosted.group.leadership();
        leadership.borrow_and_update();
        if let Ok(Err(_)) = clock::timeout(pause, leadership.changed()).await {
            // The group has stopped, so its leadership will not change.
            clock::sleep(pause).await;
        }
    }
}
