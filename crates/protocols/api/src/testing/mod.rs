//! Fake peers for tests. Several can share one [`World`], each with its own scripted faults.

#![allow(clippy::expect_used, reason = "tests may panic")]

mod compute;
mod world;

use bytes::Bytes;
use keystead_base::config::Limits;
use keystead_base::error::{Code, Error, Result};
use keystead_base::types::*;
use keystead_meta::{MemberIntent, MoveReason, Preview, WhatIf};
use keystead_net::grpc::{self, GrpcConfig};
use keystead_net::{Network, TcpNetwork};
use keystead_node::{
    BudgetInfo, BusyPartition, Checkup, Explanation, Finding, GridService, LocalEntry, MemberInfo, MemberState,
    MoveInfo, MoveStep, PartitionInfo, PauseInfo, PeerFigures, PlacementTable, RebalanceInfo, ReplicaInfo,
    ReplicaState, Severity, StreamReply, WatchStream,
};
use keystead_partition::HotKey;
use keystead_partition::executor::ReplyTo;
use std::collections::{BTreeMap, VecDeque};
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};
use std::sync::{Arc, Mutex};
use std::time::Duration;
use tokio_util::sync::CancellationToken;
pub use world::World;

/// A fault injected into one request.
#[derive(Clone, Debug)]
pub enum Fault {
    /// Rejected without being executed.
    Refuse(Error),
    /// Executed, but the response is this error.
    LoseAnswer(Error),
    /// Executed, but no response is sent.
    Silence,
}

/// A fake peer backed by a [`World`].
pub struct FakePeer {
    pub world: Arc<World>,
    pub address: Mutex<String>,
    /// Faults for the next requests, one each.
    pub script: Mutex<VecDeque<Option<Fault>>>,
    /// Why it is not ready, if it is not.
    pub not_ready: Mutex<Option<String>>,
    /// Whether it reports no partitions, like a peer that has not bootstrapped its grid yet.
    pub bootstrapping: AtomicBool,
    /// Whether a non-leader forwards requests instead of redirecting them to the leader.
    pub forwards: bool,
    /// The number of requests received.
    pub asked: AtomicUsize,
    /// Requests block while this has no permits.
    pub gate: tokio::sync::Semaphore,
    pub inside: AtomicUsize,
    pub inside_max: AtomicUsize,
    /// Its grid id.
    pub grid: AtomicUsize,
    /// The concurrency limit per stream; 0 means unlimited.
    pub at_once: AtomicUsize,
    /// Requests in arrival order.
    pub seen: Mutex<Vec<Request>>,
    /// Broadcasts in arrival order.
    pub broadcasts: Mutex<Vec<keystead_node::Broadcast>>,
    /// The answers to the next broadcasts, if they are not the usual ones.
    pub broadcast_answers: Mutex<VecDeque<Vec<keystead_node::PartitionAnswer>>>,
    /// Ids that were cancelled.
    pub cancelled: Mutex<Vec<u64>>,
    /// Background tasks.
    pub jobs: Mutex<BTreeMap<JobId, JobInfo>>,
}

impl FakePeer {
    pub fn new(world: &Arc<World>) -> Arc<Self> {
        Arc::new(FakePeer::with(world, false))
    }

    pub fn with(world: &Arc<World>, forwards: bool) -> Self {
        FakePeer {
            world: world.clone(),
            address: Mutex::default(),
            script: Mutex::default(),
            not_ready: Mutex::default(),
            bootstrapping: AtomicBool::new(false),
            forwards,
            asked: AtomicUsize::new(0),
            gate: tokio::sync::Semaphore::new(1 << 20),
            inside: AtomicUsize::new(0),
            inside_max: AtomicUsize::new(0),
            grid: AtomicUsize::new(1),
            at_once: AtomicUsize::new(0),
            seen: Mutex::default(),
            broadcasts: Mutex::default(),
            broadcast_answers: Mutex::default(),
            cancelled: Mutex::default(),
            jobs: Mutex::default(),
        }
    }

    pub fn trouble(&self, troubles: impl IntoIterator<Item = Option<Fault>>) {
        self.script.lock().expect("lock").extend(troubles);
    }

    fn address(&self) -> String {
        self.address.lock().expect("lock").clone()
    }

    /// Serves on a free port. Cancelling the token stops the server and its connections immediately.
    pub async fn serve(self: &Arc<Self>) -> (String, CancellationToken) {
        self.serve_with(&Limits::default()).await
    }

    pub async fn serve_with(self: &Arc<Self>, limits: &Limits) -> (String, CancellationToken) {
        let routes = crate::routes(self.clone(), limits).expect("routes");
        self.serve_routes(routes).await
    }

    /// For a test that adds methods to the peer's own routes.
    pub async fn serve_routes(&self, routes: grpc::Routes) -> (String, CancellationToken) {
        let listener = TcpNetwork.listen("127.0.0.1:0").await.expect("listens");
        let address = listener.local_addr();
        *self.address.lock().expect("lock") = address.clone();
        let stop = CancellationToken::new();
        let stopped = stop.clone().cancelled_owned();
        let config = GrpcConfig { shutdown_grace: Duration::ZERO, ..GrpcConfig::default() };
        keystead_base::clock::spawn(grpc::serve(listener, routes, config, stopped));
        (address, stop)
    }

    async fn answer(&self, request: Request) -> Result<Reply> {
        let trouble = self.script.lock().expect("lock").pop_front().flatten();
        if let Some(Fault::Refuse(error)) = trouble {
            return Err(error);
        }
        let (leader, term, revision) = {
            let state = self.world.state.lock().expect("lock");
            (state.leader.clone(), state.term, state.revision)
        };
        let here = leader.is_empty() || leader == self.address();
        if !here && !self.forwards {
            return Err(Error::new(Code::NotLeader, "not the leader").leader(leader));
        }
        let body = self.world.execute(&request)?;
        match trouble {
            Some(Fault::LoseAnswer(error)) => return Err(error),
            Some(Fault::Silence) => std::future::pending().await,
            _ => {}
        }
        let time = HybridTime::from_ms(1_000_000 + revision);
        let ack = request.ack;
        Ok(Reply {
            body,
            served: Served { node: NodeId(7), term, hops: u32::from(!here), time, applied: revision, ack },
        })
    }
}

#[async_trait::async_trait]
impl GridService for FakePeer {
    /// Only keys that begin with "short" take the fast path.
    fn submit_here(
        &self,
        request: Request,
        reply: StreamReply,
    ) -> std::result::Result<GroupId, Box<(Request, StreamReply)>> {
        if request.op.routing_key().is_none_or(|key| !key.starts_with(b"short")) {
            return Err(Box::new((request, reply)));
        }
        self.seen.lock().expect("lock").push(request.clone());
        let outcome = match self.script.lock().expect("lock").pop_front().flatten() {
            Some(Fault::Refuse(error)) => Err(error),
            _ => self.world.execute(&request).map(|body| Reply { body, served: Served::default() }),
        };
        match outcome {
            // Drop the request without a reply.
            Err(error) if error.code == Code::NoMajority => drop(reply),
            outcome => ReplyTo::Stream(reply).deliver(outcome, request),
        }
        Ok(GroupId(1))
    }

    fn grid(&self) -> Option<GridId> {
        Some(GridId(self.grid.load(Ordering::SeqCst) as u128))
    }

    fn at_once(&self, most: usize) -> usize {
        match self.at_once.load(Ordering::SeqCst) {
            0 => most,
            few => few.min(most),
        }
    }

    fn trouble(&self, group: GroupId) -> Option<Error> {
        (group == GroupId(1)).then(|| Error::new(Code::NoMajority, "2 of 3 peers cannot be reached"))
    }

    async fn execute(&self, request: Request, hops: u32) -> Result<Reply> {
        assert_eq!(hops, 0, "the edge is where a request enters");
        self.asked.fetch_add(1, Ordering::SeqCst);
        self.seen.lock().expect("lock").push(request.clone());
        let inside = self.inside.fetch_add(1, Ordering::SeqCst) + 1;
        self.inside_max.fetch_max(inside, Ordering::SeqCst);
        self.gate.acquire().await.expect("never closed").forget();
        let answer = self.answer(request).await;
        self.gate.add_permits(1);
        self.inside.fetch_sub(1, Ordering::SeqCst);
        answer
    }

    async fn watch(&self, request: WatchRequest) -> Result<WatchStream> {
        Err(Error::new(Code::NoSuchMap, format!("there is no map {:?}", request.map)))
    }

    async fn get_local(&self, map: &str, _key: Bytes, _at_least: u64, _at_most: Duration) -> Result<LocalEntry> {
        self.asked.fetch_add(1, Ordering::SeqCst);
        if let Some(why) = self.not_ready.lock().expect("lock").clone() {
            return Err(Error::new(Code::NotReady, why));
        }
        Err(Error::new(Code::NoLocalCopy, format!("there is no copy of {map:?}")))
    }

    async fn ensure_map(&self, wanted: MapSpec) -> Result<MapDescriptor> {
        let known = self.maps().into_iter().find(|map| map.name == wanted.name);
        if let Some(map) = known {
            if !wanted.matches(&map) {
                return Err(Error::new(Code::MapExists, "it has other codecs or options"));
            }
            return Ok(map);
        }
        wanted.options.as_ref().map_or(Ok(()), MapOptions::check)?;
        Ok(self.world.add_map_of(&wanted))
    }

    async fn fresh_maps(&self) -> Result<Vec<MapDescriptor>> {
        Ok(self.maps())
    }

    async fn drop_map(&self, name: &str, id: Option<MapId>) -> Result<(MapDescriptor, u32)> {
        let mut state = self.world.state.lock().expect("lock");
        let at = state.maps.iter().position(|map| map.name == name && id.is_none_or(|id| map.id == id));
        let at = at.ok_or_else(|| Error::new(Code::NoSuchMap, format!("there is no map \"{name}\"")))?;
        state.entries.retain(|(map, _), _| map != name);
        Ok((state.maps.remove(at), 0))
    }

    fn maps(&self) -> Vec<MapDescriptor> {
        self.world.state.lock().expect("lock").maps.clone()
    }

    async fn rebalance(&self) -> Result<RebalanceInfo> {
        let moving = MoveInfo {
            partition: PartitionId(1),
            why: MoveReason::Drained,
            coming: vec!["n3".to_owned()],
            leaving: vec!["n1".to_owned()],
            from: Some("n2".to_owned()),
            step: MoveStep::Copying,
            bytes: (3 << 20, 9 << 20),
            rate: 2 << 20,
            paused: false,
        };
        let budgets = vec![BudgetInfo { peer: "n1".to_owned(), rate: Some(8 << 20) }];
        let pause = self.world.state.lock().expect("lock").pause.clone();
        Ok(RebalanceInfo { moves: vec![moving], pause, budgets })
    }

    async fn pause(&self, wanted: Option<(String, bool)>) -> Result<Option<PauseInfo>> {
        let pause = wanted.map(|(by, repairs_too)| PauseInfo { by, since_ms: 5, repairs_too });
        self.world.state.lock().expect("lock").pause.clone_from(&pause);
        Ok(pause)
    }

    async fn intend(&self, member: &str, _intent: MemberIntent) -> Result<NodeId> {
        match member {
            "n1" => Ok(NodeId(7)),
            _ => Err(Error::new(Code::NoSuchMember, format!("the grid has no member {member:?}"))),
        }
    }

    async fn preview(&self, what_if: WhatIf) -> Result<Preview> {
        for member in what_if.drain.iter().chain(&what_if.remove) {
            self.intend(member, MemberIntent::Draining).await?;
        }
        Ok(Preview { missing: what_if.add as usize, ..Preview::default() })
    }

    async fn members(&self) -> Result<Vec<MemberInfo>> {
        let (name, address) = ("n1".to_owned(), self.address());
        let state = MemberState::Alive;
        let tasks = ["bill", "count@2", "errand", "tally"].map(str::to_owned).to_vec();
        let (leaders, replicas) = (2, 3);
        Ok(vec![MemberInfo {
            name,
            id: NodeId(7),
            address,
            zone: None,
            state,
            leaders,
            replicas,
            trouble: None,
            tasks,
        }])
    }

    async fn doctor(&self) -> Checkup {
        let key = HotKey { map: "m".to_owned(), key: "k".to_owned(), percent: 60 };
        let busy =
            BusyPartition { partition: 1, leader: "n1".to_owned(), per_second: 2_000, percent: 90, keys: vec![key] };
        let peer = PeerFigures {
            name: "n1".to_owned(),
            answers: true,
            leaders: 2,
            replicas: 3,
            commands_per_second: 2_222,
            sync_p99_us: 1_500,
            disk_free: 7 << 30,
            memory_used: 5 << 20,
            memory_limit: 1 << 30,
            clock_offset_ms: -3,
        };
        let trouble = self.not_ready.lock().expect("lock").clone();
        let finding = |what: String| {
            let found = Finding::new(Severity::Warning, "away", what, "start it again").shown_by("it holds 5");
            found.run("keystead remove n2")
        };
        Checkup {
            findings: trouble.map(finding).into_iter().collect(),
            partitions: 2,
            replicas: 3,
            moving: 1,
            under_replicated: 1,
            leaderless: 0,
            peers: vec![peer],
            busiest: vec![busy],
        }
    }

    async fn partitions(&self) -> Result<Vec<PartitionInfo>> {
        let replica = |node| ReplicaInfo {
            replica: node,
            node: NodeId(node),
            name: format!("n{node}"),
            state: if node == 3 { ReplicaState::Coming } else { ReplicaState::Holding },
        };
        let one = |id: u32, first_slot, last_slot| PartitionInfo {
            id: PartitionId(id),
            first_slot,
            last_slot,
            leader: (id == 0).then(|| "n1".to_owned()),
            replicas: (1..=2 + u64::from(id)).map(replica).collect(),
            term: 3,
            applied: 17,
            rows: 5,
            bytes: 50,
            under_replicated: id,
            parked: id == 0,
        };
        Ok(vec![one(0, 0, 8191), one(1, 8192, 16383)])
    }

    fn placement(&self) -> PlacementTable {
        if self.bootstrapping.load(Ordering::SeqCst) {
            return PlacementTable { grid: GridId::default(), version: 0, partitions: Vec::new() };
        }
        let state = self.world.state.lock().expect("lock");
        let leader = || state.leader.clone();
        PlacementTable {
            grid: self.grid().unwrap_or_default(),
            version: 1,
            partitions: vec![(0, leader(), state.term), (8192, leader(), state.term)],
        }
    }

    async fn explain(&self, key: Bytes, affinity: Option<Bytes>) -> Result<Explanation> {
        let text = |bytes: &[u8]| String::from_utf8_lossy(bytes).into_owned();
        let affinity = affinity.unwrap_or_else(|| Bytes::copy_from_slice(affinity_of(&key)));
        let slot = slot_of(&affinity);
        let partition = self.partitions().await?.remove(usize::from(slot.0 > 8191));
        Ok(Explanation { key: text(&key), affinity: text(&affinity), slot, partition, why: vec!["Because.".into()] })
    }

    fn time(&self) -> HybridTime {
        HybridTime::from_ms(1_000_000)
    }

    fn tasks(&self) -> Vec<String> {
        vec!["echo".into()]
    }

    fn ready(&self) -> std::result::Result<(), String> {
        self.not_ready.lock().expect("lock").clone().map_or(Ok(()), Err)
    }

    async fn wait_ready(&self, _at_most: Duration) -> Result<()> {
        self.ready().map_err(|why| Error::new(Code::NotReady, why))
    }

    fn metrics(&self) -> String {
        "keystead_up 1\n".into()
    }
}
