//! Routes a request to the executor of its group's leader, locally or over one hop, and retries until the request's
//! deadline.

mod attempt;
mod direct;
mod fast_path;
mod forwards;
mod retries;
mod split;

pub(crate) use direct::Getter;

use crate::cluster::directory::{Directory, META_MAP, meta_map};
use crate::cluster::wire::Forward;
use crate::replicas::hosting::Hosting;
use bytes::Bytes;
use forwards::Forwards;
use keystead_base::clock::{self, Instant};
use keystead_base::error::{Code, Error, Result};
use keystead_base::flow::RetryBudget;
use keystead_base::types::footprint::Keys;
use keystead_base::types::{
    AckLevel, GroupId, HybridTime, MapDescriptor, MapId, NodeId, Op, ReadLevel, Reply, Request, SlotSet,
};
use keystead_meta::MetaView;
use keystead_net::peer::AddressBook;
use keystead_partition::check_key;
use keystead_wire::{Stamped, Stamper};
use parking_lot::Mutex;
use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::AtomicU64;
use std::time::Duration;
use tokio::sync::watch;

/// Timeout for the local metadata to catch up with the meta group's leader when a map is unknown here.
const CATCH_UP: Duration = Duration::from_millis(1_000);
/// How long a request waits for leadership to move when the leader's peer has not registered the task or has no disk
/// space for the write.
pub(crate) const LEADER_MOVE_TIMEOUT: Duration = Duration::from_secs(3);

/// Routes requests.
pub struct Router {
    hosting: Arc<Hosting>,
    directory: Arc<Directory>,
    stamper: Stamper,
    /// The last known leaders of groups without a local replica.
    leaders: Mutex<BTreeMap<GroupId, NodeId>>,
    /// Limits how often forwarded requests are resent.
    budget: Mutex<RetryBudget>,
    forwards: Forwards,
    /// Number of requests forwarded to another peer.
    pub forwarded: AtomicU64,
    /// Number of client requests in flight.
    in_flight: watch::Sender<usize>,
    /// Referenced by each unanswered task that went straight to its executor, so that a shutdown can wait for it.
    streamed_tasks: Arc<()>,
}

/// Guard that counts a request as in flight until it completes or is dropped.
struct InFlightGuard<'a>(&'a watch::Sender<usize>);

impl Drop for InFlightGuard<'_> {
    fn drop(&mut self) {
        self.0.send_modify(|count| *count -= 1);
    }
}

/// A read whose reply says how far the metadata has come.
fn catch_up_request(within: Duration) -> Request {
    Request {
        affinity: Some(Bytes::new()),
        op: Op::Get { map: META_MAP.to_owned(), key: Bytes::from_static(b"grid") },
        read: ReadLevel::Linearizable,
        ack: AckLevel::MajorityFsync,
        stamp: None,
        deadline_ms: within.as_millis() as u32,
    }
}

impl Router {
    /// Creates a router for the replicas in `hosting` and those on other peers.
    pub fn new(hosting: Arc<Hosting>, directory: Arc<Directory>) -> Self {
        let stamper = Stamper::new(&*hosting.parts.ports.random);
        let in_flight = watch::Sender::new(0);
        let forwards = Forwards::new(hosting.parts.transport.max_handlers_per_group());
        Router {
            hosting,
            directory,
            stamper,
            leaders: Mutex::default(),
            budget: Mutex::default(),
            forwards,
            forwarded: AtomicU64::new(0),
            in_flight,
            streamed_tasks: Arc::default(),
        }
    }

    /// The grid time according to this node's clock.
    pub fn time(&self) -> HybridTime {
        HybridTime::from_ms(self.hosting.parts.ports.clock.unix_ms())
    }

    /// Stamps a write to the given slots with this peer's own session, on behalf of a client without one.
    ///
    /// # Errors
    /// `SessionFull`.
    pub(crate) fn stamp(&self, reach: SlotSet) -> Result<Stamped<'_>> {
        self.stamper.stamp(self.time(), reach)
    }

    /// Waits until no requests are in flight or the timeout expires.
    pub async fn settled(&self, at_most: Duration) {
        let mut in_flight = self.in_flight.subscribe();
        let answered = async {
            while Arc::strong_count(&self.streamed_tasks) > 1 {
                clock::sleep(Duration::from_millis(5)).await;
            }
            let _ = in_flight.wait_for(|count| *count == 0).await;
        };
        // Requests still in flight after the timeout get no response from this peer.
        let _ = clock::timeout(at_most, answered).await;
    }

    /// Caches the leader of a group without a local replica.
    pub fn note_leader(&self, group: GroupId, leader: NodeId) {
        self.leaders.lock().insert(group, leader);
    }

    /// Drops the cached leader of a group, because a peer reported that it is stale.
    pub fn forget_leader(&self, group: GroupId) {
        self.leaders.lock().remove(&group);
    }

    /// The node that leads a group or, if that is unknown, a live replica's node that will know the leader.
    pub fn leader_or_replica(&self, group: GroupId) -> Option<NodeId> {
        self.leader_of(group).or_else(|| {
            let view = self.directory.view();
            view.replicas(group).iter().map(|(_, node)| *node).find(|node| self.directory.is_alive(*node))
        })
    }

    /// The node that leads a group, if known.
    pub fn leader_of(&self, group: GroupId) -> Option<NodeId> {
        match self.member_here(group).filter(|hosted| !hosted.group.has_stopped()) {
            Some(hosted) => hosted.leadership().leader.map(|(_, node)| node),
            // A hint that names this peer is from before its replica moved away.
            None => self.leaders.lock().get(&group).copied().filter(|node| *node != self.directory.me()),
        }
    }

    /// Executes a request on the leaders of the partitions that it touches.
    ///
    /// # Errors
    /// See the table of codes in `error`.
    pub async fn execute(&self, request: Request, hops: u32) -> Result<Reply> {
        if request.op.map() == Some(META_MAP) {
            return Err(Error::new(Code::InvalidName, "the internal metadata map does not accept requests"));
        }
        self.in_flight.send_modify(|count| *count += 1);
        let _counted = InFlightGuard(&self.in_flight);
        let expires = Instant::now() + Duration::from_millis(u64::from(request.deadline_ms));
        self.wait_for_metadata(expires).await?;
        let map = self.map_of(&request).await?;
        let known = map.as_ref().map(|map| map.id);
        let request = by_map(request, map.as_ref());
        let answer = self.execute_with(request.clone(), map, hops, expires).await;
        match self.recreated_map(&request, known, &answer).await? {
            Some(map) => {
                let request = by_map(request, Some(&map));
                self.execute_with(request, Some(map), hops, expires).await
            }
            None => answer,
        }
    }

    /// Handles a `NoSuchMap` caused by stale metadata: the map that this peer knew was dropped, and a new one was
    /// created under the same name. Returns the new map; `None` if the response is not `NoSuchMap` or there is no new
    /// map.
    async fn recreated_map(
        &self,
        request: &Request,
        known: Option<MapId>,
        answer: &Result<Reply>,
    ) -> Result<Option<MapDescriptor>> {
        let refused = answer.as_ref().is_err_and(|error| error.code == Code::NoSuchMap);
        let Some(known) = known.filter(|_| refused) else { return Ok(None) };
        self.catch_up().await.map_err(|error| map_unknown_error(request.op.map().unwrap_or_default(), &error))?;
        Ok(self.map_of(request).await?.filter(|map| map.id != known))
    }

    async fn execute_with(
        &self,
        request: Request,
        map: Option<MapDescriptor>,
        hops: u32,
        expires: Instant,
    ) -> Result<Reply> {
        match (&request.op, &map) {
            (Op::Scan { .. }, Some(map)) => {
                return self.scan(request, map.clone(), hops, expires).await;
            }
            (Op::Clear { .. }, Some(map)) => {
                return self.clear(request, map.clone(), hops, expires).await;
            }
            (Op::Size { slot: None, .. }, Some(map)) => {
                return self.size(request, map.clone(), hops, expires).await;
            }
            _ => {}
        }
        self.execute_by_slot(request, map, hops, expires).await
    }

    /// Waits for the cluster metadata. A peer that has just started accepts requests before it has loaded it.
    async fn wait_for_metadata(&self, expires: Instant) -> Result<()> {
        if self.directory.view().grid.is_some() {
            return Ok(());
        }
        let mut view = self.directory.watch_view();
        match clock::timeout_at(expires, view.wait_for(|view| view.grid.is_some())).await {
            Ok(Ok(_)) => Ok(()),
            _ => Err(not_ready()),
        }
    }

    async fn map_of(&self, request: &Request) -> Result<Option<MapDescriptor>> {
        let Some(name) = request.op.map() else { return Ok(None) };
        let known = || self.directory.view().map(name).cloned();
        let map = match known() {
            Some(map) => map,
            None => {
                self.catch_up().await.map_err(|error| map_unknown_error(name, &error))?;
                known().ok_or_else(|| Error::new(Code::NoSuchMap, format!("there is no map {name:?}")))?
            }
        };
        match request.op.footprint().keys {
            Keys::Many(keys) => keys.iter().try_for_each(|key| check_key(&map, key))?,
            keys => keys.first().into_iter().try_for_each(|key| check_key(&map, key))?,
        }
        Ok(Some(map))
    }

    /// Brings the local metadata up to date with the meta group's leader. Afterwards it reflects everything created or
    /// dropped on any peer before this call.
    ///
    /// # Errors
    /// Errors from the meta group; `NotReady` if the local copy is lagging.
    pub async fn catch_up(&self) -> Result<()> {
        // To the leader, from there to a quorum, and for the entries that this replica lacks.
        let within = CATCH_UP + self.longest_round_trip() * 4;
        let (expires, request) = (Instant::now() + within, catch_up_request(within));
        // Boxed because the call is recursive: executing a request may call this, which executes a request.
        let reply = Box::pin(self.execute_in(GroupId::META, request, Some(meta_map()), 0, expires)).await?;
        let mut reflected = self.directory.reflected();
        match clock::timeout_at(expires, reflected.wait_for(|at| *at >= reply.served.applied)).await {
            Ok(Ok(_)) => Ok(()),
            _ => Err(Error::new(Code::NotReady, "the local copy of the cluster metadata is lagging")),
        }
    }

    /// The longest usual round trip to another peer.
    pub(crate) fn longest_round_trip(&self) -> Duration {
        self.hosting.parts.transport.longest_round_trip()
    }

    /// This node's view of the grid.
    pub(crate) fn directory(&self) -> &Directory {
        &self.directory
    }

    /// Executes a request on the leader of a group. Once that is retired, the error allows a retry.
    ///
    /// # Errors
    /// See the table of codes in `error`.
    pub async fn execute_in(
        &self,
        group: GroupId,
        mut request: Request,
        map: Option<MapDescriptor>,
        hops: u32,
        expires: Instant,
    ) -> Result<Reply> {
        let stamped = if group == GroupId::META { None } else { self.ensure_stamp(&mut request)? };
        let answer = self.execute_with_retries(group, &request, map.as_ref(), hops, expires, stamped.is_some()).await;
        stamped.into_iter().for_each(|stamped| stamped.answered(&answer));
        answer
    }

    /// Stamps a write that could not be repeated otherwise.
    fn ensure_stamp(&self, request: &mut Request) -> Result<Option<Stamped<'_>>> {
        if request.stamp.is_some() || request.op.is_idempotent() {
            return Ok(None);
        }
        let stamped = self.stamp(request.reach())?;
        request.stamp = Some(stamped.stamp());
        Ok(Some(stamped))
    }

    /// Runs work that names partitions, and runs it again if it fails while they are replaced.
    pub(crate) async fn with_partitions<T, F: Future<Output = Result<T>>>(
        &self,
        work: impl Fn(Arc<MetaView>) -> F,
    ) -> Result<T> {
        loop {
            let view = self.directory.view();
            let generation = view.generation();
            match work(view).await {
                Err(error) if error.code.may_pass() && self.directory.view().generation() != generation => {}
                done => return done,
            }
        }
    }

    /// Executes a request forwarded by another peer. [`Router::for_clients`] later turns the leader hint of an error
    /// into an address.
    ///
    /// # Errors
    /// See the table of codes in `error`.
    pub async fn execute_forwarded(&self, group: GroupId, forward: Forward) -> Result<Reply> {
        let expires = Instant::now() + Duration::from_millis(u64::from(forward.request.deadline_ms));
        let Forward { request, hops, .. } = forward;
        if group == GroupId::META {
            return self.execute_in(group, request, Some(meta_map()), hops, expires).await;
        }
        let map = self.map_of(&request).await?;
        let known = map.as_ref().map(|map| map.id);
        let answer = self.execute_in(group, request.clone(), map, hops, expires).await;
        // The sender may already know the re-created map, and would trust this peer's stale `NoSuchMap`.
        match self.recreated_map(&request, known, &answer).await? {
            Some(map) => self.execute_in(group, request, Some(map), hops, expires).await,
            None => answer,
        }
    }

    /// Converts an error for clients: the leader hint becomes an address, and this peer's removal becomes
    /// `ShuttingDown`.
    pub fn for_clients(&self, error: Error) -> Error {
        let mut error = removal_as_shutdown(error);
        let node = error.leader.as_deref().and_then(|leader| leader.parse::<NodeId>().ok());
        if let Some(node) = node {
            error.leader = self.directory.address_of(node);
        }
        error
    }
}

/// Converts `MemberRemoved` into `ShuttingDown`: this peer's removal is not fatal for the caller, which should try
/// another peer. Other errors are unchanged.
pub(crate) fn removal_as_shutdown(error: Error) -> Error {
    match error.code {
        Code::MemberRemoved => Error::new(Code::ShuttingDown, error.what),
        _ => error,
    }
}

/// The error for a map whose existence cannot be determined.
pub(crate) fn map_unknown_error(name: &str, error: &Error) -> Error {
    let what = format!("this peer cannot currently determine whether the map {name:?} exists: {error}");
    Error::new(Code::NotReady, what).remedy("try again in a moment")
}

/// Applies the map's affinity: all keys of a replicated map are in one partition, whatever affinity the caller set.
fn by_map(mut request: Request, map: Option<&MapDescriptor>) -> Request {
    if let Some(affinity) = map.and_then(MapDescriptor::affinity) {
        request.affinity = Some(affinity);
    }
    request
}

pub(crate) fn not_ready() -> Error {
    Error::new(Code::NotReady, "this peer does not know its grid's partitions yet")
}
