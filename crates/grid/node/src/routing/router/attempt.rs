//! One attempt at a request, on the local replica if it leads and otherwise on the leader's peer. Also serves reads at
//! level `local`.

use super::Router;
use crate::cluster::wire;
use crate::cluster::wire::{Forward, kind};
use crate::replicas::hosting::Hosted;
use crate::routing::availability;
use crate::routing::availability::group_name;
use crate::routing::spans;
use keystead_base::clock::{self, Instant};
use keystead_base::error::{Code, Error, Result};
use keystead_base::flow::Backoff;
use keystead_base::types::{AckLevel, GroupId, MapDescriptor, NodeId, Reply, Request, Served};
use keystead_net::peer::Lane;
use keystead_partition::View;
use keystead_partition::executor::{QueuedJob, ReplyTo};
use keystead_partition::operations::{read, rows_read};
use keystead_telemetry::spans::{Kind, traceparent};
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;
use tokio::sync::oneshot;
use tracing::Span;

/// Timeout for the first attempt on a peer, so that a stuck connection costs one retry instead of the whole deadline.
const ATTEMPT_TIMEOUT: Duration = Duration::from_secs(1);
/// Maximum number of times that the attempt timeout doubles.
const MAX_DOUBLINGS: u32 = 6;

/// The attempts made for a request so far.
#[derive(Default)]
pub(super) struct Attempts {
    /// Number of attempts.
    pub(super) asked: usize,
    /// Number of attempts that timed out.
    pub(super) late: u32,
    /// Whether the last attempt had all the time that was left.
    pub(super) had_all_time: bool,
    /// Whether the next must have it, because a shorter one was refused.
    pub(super) needs_all_time: bool,
}

impl Attempts {
    /// The timeout for the next forwarded attempt. It doubles after each timeout: if a partition's queueing delay
    /// exceeded a fixed timeout, every retry would rejoin the queue and none would complete.
    fn time(&self) -> Duration {
        Backoff::doubling(ATTEMPT_TIMEOUT, MAX_DOUBLINGS).delay(self.late)
    }
}

/// How long an executor gets to report that its replica has lost leadership.
const STEP_DOWN_GRACE: Duration = Duration::from_millis(100);

/// Waits until the local replica has lost leadership and its executor has had time to report that. An executor that is
/// running user code does not notice the change.
async fn led_elsewhere(hosted: &Hosted) {
    let mut leadership = hosted.group.leadership();
    // An error means that the replica has stopped, so it no longer leads either.
    let _ = leadership.wait_for(|now| !now.is_me).await;
    clock::sleep(STEP_DOWN_GRACE).await;
}

/// The location of a group's leader.
pub(super) enum Route {
    Here(Arc<Hosted>),
    There(NodeId),
    Nowhere,
}

impl Router {
    /// The local replica, if its view of the leader is usable. A replica that has moved away receives no more updates.
    /// A new replica knows no members until it has received the state, which may take longer than any request waits.
    pub(in crate::routing) fn member_here(&self, group: GroupId) -> Option<Arc<Hosted>> {
        let hosted = self.hosting.get(group)?;
        let leadership = hosted.leadership();
        let has_moved = || self.directory.view().is_given_up(group, hosted.group.replica());
        let is_new = || leadership.leader.is_none() && !hosted.group.knows_members();
        (leadership.is_me || !has_moved() && !is_new()).then_some(hosted)
    }

    pub(super) fn route(&self, group: GroupId, asked: usize) -> Route {
        // A replica that has stopped, for example on a full disk, knows no leader: ask the other replicas.
        if let Some(hosted) = self.member_here(group).filter(|hosted| !hosted.group.has_stopped()) {
            let leadership = hosted.leadership();
            return match leadership.leader {
                _ if leadership.is_me => Route::Here(hosted),
                Some((_, node)) => Route::There(node),
                None => Route::Nowhere,
            };
        }
        let me = self.directory.me();
        if let Some(node) = self.leaders.lock().get(&group).filter(|node| **node != me) {
            return Route::There(*node);
        }
        let view = self.directory.view();
        let replicas = view.replicas(group);
        let others = replicas.iter().map(|(_, node)| *node).filter(|node| *node != me);
        let alive: Vec<NodeId> = others.filter(|node| self.directory.is_alive(*node)).collect();
        match alive.len() {
            0 => Route::Nowhere,
            some => Route::There(alive[asked % some]),
        }
    }

    pub(super) async fn attempt(
        &self,
        group: GroupId,
        request: &Request,
        map: Option<&MapDescriptor>,
        hops: u32,
        left: Duration,
        tries: &mut Attempts,
    ) -> Result<Reply> {
        tries.had_all_time = true;
        match self.route(group, tries.asked) {
            Route::Here(hosted) => {
                // Do not start a write that cannot be logged. Another replica may lead shortly, and otherwise the
                // caller needs the reason.
                match self.disk_full_error(group, request) {
                    Some(full) => Err(full),
                    // Use the whole remaining time: a local response cannot be lost, so a retry would only lengthen the
                    // queue.
                    None => {
                        let span = spans::attempt("execute", Kind::Internal, group, request);
                        spans::finish(&span, self.execute_here(&hosted, request, map, hops, left).await)
                    }
                }
            }
            Route::There(node) if hops == 0 => {
                let span = spans::attempt("forward", Kind::Client, group, request);
                // A write may wait for the batch before it, and then needs a round trip of its own.
                let time = tries.time() + self.hosting.parts.transport.round_trip(node) * 2;
                let is_patient = tries.needs_all_time || self.budget.lock().is_spent(Instant::now());
                let time = if is_patient { left } else { left.min(time) };
                tries.had_all_time = time == left;
                let answer = tokio::select! {
                    biased;
                    answer = self.forward(node, group, request, time, left, &span) => answer,
                    () = self.leader_changed(group, node) => {
                        Err(Error::new(Code::OutcomeUnknown, "leadership changed during the request").at(group_name(group)))
                    }
                };
                match &answer {
                    Ok(_) => self.budget.lock().earn(),
                    Err(error) if error.code == Code::DeadlineExceeded => {
                        self.budget.lock().spend(Instant::now());
                    }
                    Err(_) => {}
                }
                spans::finish(&span, answer)
            }
            Route::There(node) => {
                // The sender has not found the leader or has not looked for it, so the leader may have failed.
                self.hosting.suspect(group);
                // If all replicas have stopped on full disks, each would redirect to another; report the full disk
                // instead.
                let error = self.stopped_on_full_disk(group).unwrap_or_else(|| {
                    Error::new(Code::NotLeader, "this peer does not lead the partition").at(group_name(group))
                });
                Err(error.leader(node.to_string()))
            }
            Route::Nowhere => Err(self.stopped_on_full_disk(group).unwrap_or_else(|| {
                Error::new(Code::NoLeader, "no leader is known at the moment").at(group_name(group))
            })),
        }
    }

    fn stopped_on_full_disk(&self, group: GroupId) -> Option<Error> {
        self.trouble(group).filter(|error| error.code == Code::DiskFull)
    }

    /// The error for a write that cannot be executed here because the disk is full.
    pub(super) fn disk_full_error(&self, group: GroupId, request: &Request) -> Option<Error> {
        if request.op.is_read() { None } else { availability::of_log(&self.hosting, group) }
    }

    /// Waits until this peer learns that `node` no longer leads.
    async fn leader_changed(&self, group: GroupId, node: NodeId) {
        // A stopped replica receives no leadership updates.
        let hosted = self.member_here(group).filter(|hosted| !hosted.group.has_stopped());
        let Some(hosted) = hosted else {
            let (known, was_alive) = (self.leader_of(group), self.directory.is_alive(node));
            loop {
                clock::sleep(ATTEMPT_TIMEOUT).await;
                let is_other = |now: NodeId| now != node && Some(now) != known;
                if self.leader_of(group).is_some_and(is_other) || was_alive && !self.directory.is_alive(node) {
                    return;
                }
            }
        };
        let mut leadership = hosted.group.leadership();
        drop(hosted);
        let other = leadership.wait_for(|now| now.leader.map(|(_, leader)| leader) != Some(node)).await.is_ok();
        if !other {
            std::future::pending::<()>().await;
        }
    }

    async fn execute_here(
        &self,
        hosted: &Hosted,
        request: &Request,
        map: Option<&MapDescriptor>,
        hops: u32,
        time: Duration,
    ) -> Result<Reply> {
        let (reply, answer) = oneshot::channel();
        let expires = Instant::now() + time;
        let reply = ReplyTo::Caller(reply);
        let job = QueuedJob {
            request: request.clone(),
            map: map.cloned(),
            hops,
            expires,
            flown: false,
            has_passed: false,
            reply,
        };
        let answered = async {
            hosted.executor.enqueue_in_turn(job).await?;
            Ok::<_, Error>(clock::timeout_at(expires, answer).await)
        };
        let answer = tokio::select! {
            biased;
            answer = answered => answer?,
            () = led_elsewhere(hosted) => {
                return Err(Error::new(Code::OutcomeUnknown, "leadership was lost before the partition responded"));
            }
        };
        match answer {
            Ok(Ok(answer)) => answer.map_err(|error| self.directory.explain_unregistered(error, request)),
            Ok(Err(_)) => Err(Error::new(Code::OutcomeUnknown, "the partition stopped before it responded")),
            Err(_) => Err(Error::new(Code::DeadlineExceeded, "the partition did not respond in time")),
        }
    }

    /// Names the receiver in the span, and returns the span's context.
    fn trace_context(&self, node: NodeId, span: &Span) -> Option<String> {
        let context = traceparent(span)?;
        let view = self.directory.view();
        span.record("keystead.peer", view.member(node).map(|member| &*member.name));
        Some(context)
    }

    async fn forward(
        &self,
        node: NodeId,
        group: GroupId,
        request: &Request,
        time: Duration,
        left: Duration,
        span: &Span,
    ) -> Result<Reply> {
        self.forwarded.fetch_add(1, Ordering::Relaxed);
        let mut request = request.clone();
        request.deadline_ms = time.as_millis() as u32;
        let reads_entries = request.op.is_read() && !matches!(request.op, keystead_base::types::Op::Repartition(_));
        let kind = if reads_entries && group != GroupId::META { kind::FORWARD_READ } else { kind::FORWARD };
        let payload = wire::encode(&Forward { request, hops: 1, traceparent: self.trace_context(node, span) })?;
        let transport = &self.hosting.parts.transport;
        // The transport extends the time on a slow link, but the request's deadline stands. On a fast link the slack
        // lets the transport name the cause.
        let call = transport.call(node, Lane::Request, group, kind, payload, time);
        let late = |_| Err(Error::new(Code::DeadlineExceeded, "no answer in time").at(format!("peer {node}")));
        let answer = clock::timeout(left + Duration::from_millis(50), call).await.unwrap_or_else(late);
        if answer.is_err() {
            // If the group is parked here, its leader may have failed, regardless of gossip.
            self.hosting.suspect(group);
        }
        wire::decode(&answer?)
    }

    /// Serves a read at level `local` from the applied state of a local replica. `None` if no local replica can serve
    /// it.
    pub(super) async fn read_here(
        &self,
        group: GroupId,
        request: &Request,
        map: Option<&MapDescriptor>,
        hops: u32,
    ) -> Option<Result<Reply>> {
        let hosted = self.member_here(group)?;
        let map = map?;
        if !self.hosting.may_serve(&hosted) {
            return None;
        }
        let view = View::new(hosted.state.clone(), self.directory.clone());
        let rows = rows_read(&view, map, request);
        // Load cold values on a thread that may block, and pin them until they are read.
        let _pinned = match hosted.state.any_cold(rows.iter().map(|row| &row[..])) {
            true => hosted.state.warm(rows).await,
            false => Ok(None),
        };
        let applied = *hosted.state.applied_index().borrow();
        let body = read(&view, map, request);
        let served =
            Served { node: self.directory.me(), term: 0, hops, time: self.time(), applied, ack: AckLevel::default() };
        // A snapshot may have been installed while the rows were read.
        hosted.state.may_serve().then(|| body.map(|body| Reply { body, served }))
    }
}
