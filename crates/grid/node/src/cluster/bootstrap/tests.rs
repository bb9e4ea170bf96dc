//! Which seeds a joining node waits for, which peers may reject a node, and when that stops it.

use super::*;
use keystead_base::clock::{SystemClock, SystemRandom, SystemThreads};
use keystead_base::types::{GridId, Incarnation, NodeId};
use keystead_meta::{BootstrapPeer, BootstrapRecord, MetaView, bootstrap_rows};
use keystead_net::memory::MemoryNetwork;
use keystead_net::peer::{IncomingFrame, PeerConfig, PeerHandler, PeerIdentity};
use keystead_net::{Network, grpc};
use keystead_storage::disk::StdDisk;
use tokio::sync::mpsc::{Receiver, Sender, channel};

/// A handler that tells every caller from its grid that the caller was removed.
struct Removed;

#[async_trait::async_trait]
impl PeerHandler for Removed {
    async fn handle(&self, _: &PeerIdentity, _: IncomingFrame) -> Result<Bytes> {
        Err(Error::new(Code::MemberRemoved, "removed"))
    }
}

/// A handler that simulates a power loss on receiving a join request.
struct Dies(MemoryNetwork);

#[async_trait::async_trait]
impl PeerHandler for Dies {
    async fn handle(&self, _: &PeerIdentity, frame: IncomingFrame) -> Result<Bytes> {
        assert_eq!(frame.kind, kind::JOIN);
        self.0.swallow(true);
        std::future::pending().await
    }
}

/// A seed that answers after a delay, and reports each join request and refuses it.
struct Slow {
    hello: Hello,
    delay: Duration,
    joins: Sender<u64>,
}

#[async_trait::async_trait]
impl PeerHandler for Slow {
    async fn handle(&self, _: &PeerIdentity, frame: IncomingFrame) -> Result<Bytes> {
        if frame.kind == kind::JOIN {
            self.joins.send(self.hello.node.0).await.ok();
            return Err(Error::new(Code::NotReady, "cut off from the meta group"));
        }
        clock::sleep(self.delay).await;
        wire::encode(&self.hello)
    }
}

pub(super) fn record() -> BootstrapRecord {
    let founder = |id: u64| BootstrapPeer {
        node: NodeId(id),
        name: format!("n{id}"),
        address: format!("h{id}:7000"),
        zone: None,
        weight: 1,
    };
    let founders: Vec<BootstrapPeer> = (1..=3).map(founder).collect();
    let founder_list = founders.iter().map(|founder| founder.address.clone()).collect();
    BootstrapRecord { grid: GridId(7), founders, founder_list, partitions: 1, replicas: 3, created_ms: 9 }
}

/// Starts a peer at an address that reports every caller as removed.
async fn serve(network: &Arc<dyn Network>, book: &Arc<Directory>, address: &str, node: u64, grid: u128) {
    serve_by(network, book, address, (node, grid), Arc::new(Removed)).await;
}

/// Starts a peer at an address, with the given node id, grid id and handler.
async fn serve_by(
    network: &Arc<dyn Network>,
    book: &Arc<Directory>,
    address: &str,
    (node, grid): (u64, u128),
    handler: Arc<dyn PeerHandler>,
) {
    let me = PeerIdentity {
        grid: Some(GridId(grid)),
        node: NodeId(node),
        incarnation: Incarnation(1),
        name: "other".into(),
    };
    let me = Arc::new(move || me.clone());
    let transport = PeerTransport::new(me, network.clone(), book.clone(), PeerConfig::default());
    let listener = network.listen(address).await.expect("listens");
    let services = grpc::Services { routes: grpc::Routes::default(), raw: Some(transport.service(handler)) };
    clock::spawn(grpc::serve(listener, services, grpc::GrpcConfig::default(), std::future::pending()));
}

/// Node 1 of grid 7, whose metadata lists three members.
fn bootstrap(network: &Arc<dyn Network>, seeds: &[&str]) -> Bootstrap {
    let identity = Identity {
        node: NodeId(1),
        incarnation: Incarnation(1),
        record: Some(record()),
        founded: true,
        meta_replica: None,
        log_created: true,
        backend: None,
        founds_anew: None,
        promise: None,
        history: Default::default(),
    };
    let directory = Directory::new("n1", identity);
    let rows = bootstrap_rows(&record()).expect("rows");
    let rows = rows.iter().map(|(key, value)| (key.as_str(), 1, &value[..]));
    directory.set_view(MetaView::build(rows).expect("readable"));
    let greeting = directory.clone();
    let me = Arc::new(move || greeting.greeting());
    let transport = PeerTransport::new(me, network.clone(), directory.clone(), PeerConfig::default());
    Bootstrap {
        settings: BootstrapSettings {
            name: "n1".into(),
            address: "h1:7000".into(),
            zone: None,
            weight: 1,
            seeds: seeds.iter().map(|seed| (*seed).to_owned()).collect(),
            partitions: None,
            replicas: 3,
        },
        directory,
        file: Arc::new(IdentityFile::new(Arc::new(StdDisk), std::path::Path::new("nowhere"))),
        transport,
        network: network.clone(),
        progress: Mutex::default(),
        threads: Arc::new(SystemThreads),
        random: Arc::new(SystemRandom),
        clock: Arc::new(SystemClock),
        reported: Mutex::default(),
        changing: tokio::sync::Mutex::new(()),
    }
}

#[tokio::test(start_paused = true)]
async fn a_foreign_peer_at_a_members_address_does_not_stop_the_node() {
    let memory = MemoryNetwork::default();
    let network: Arc<dyn Network> = Arc::new(memory.clone());
    let bootstrap = bootstrap(&network, &[]);
    serve(&network, &bootstrap.directory, "h2:7000", 2, 99).await;
    let stopped = clock::timeout(CHECK_EVERY * 20, bootstrap.check_membership()).await;
    assert!(stopped.is_err(), "{stopped:?}");
    assert!(memory.attempts() >= 10, "the check continues: {}", memory.attempts());
    serve(&network, &bootstrap.directory, "h3:7000", 3, 7).await;
    let stopped =
        clock::timeout(CHECK_EVERY * 20, bootstrap.check_membership()).await.expect("its own grid reports the removal");
    assert_eq!(stopped.code, Code::MemberRemoved);
}

#[tokio::test(start_paused = true)]
async fn a_stranger_at_a_seed_address_stops_only_a_grid_of_one() {
    let network: Arc<dyn Network> = Arc::new(MemoryNetwork::default());
    let bootstrap = bootstrap(&network, &["h2:7000"]);
    serve(&network, &bootstrap.directory, "h2:7000", 2, 99).await;
    bootstrap.directory.set_lagging(0);
    let stopped = clock::timeout(CHECK_EVERY * 20, bootstrap.check_membership()).await;
    assert!(stopped.is_err(), "{stopped:?}");

    let mut alone = record();
    alone.founders.truncate(1);
    let rows = bootstrap_rows(&alone).expect("rows");
    let rows = rows.iter().map(|(key, value)| (key.as_str(), 1, &value[..]));
    bootstrap.directory.set_view(MetaView::build(rows).expect("readable"));
    let stopped = clock::timeout(CHECK_EVERY * 20, bootstrap.check_membership()).await.expect("stops");
    assert_eq!(stopped.code, Code::ForeignGrid);
}

#[tokio::test(start_paused = true)]
async fn a_join_does_not_wait_for_a_seed_that_has_lost_power() {
    let memory = MemoryNetwork::default();
    let network: Arc<dyn Network> = Arc::new(memory.clone());
    let bootstrap = bootstrap(&network, &[]);
    serve_by(&network, &bootstrap.directory, "h2:7000", (2, 7), Arc::new(Dies(memory.clone()))).await;
    let begun = clock::Instant::now();
    let refused = bootstrap.request_join("h2:7000", None).await.expect_err("no response arrives");
    assert_eq!(refused.code, Code::OutcomeUnknown, "{refused}");
    assert!(begun.elapsed() < JOIN_TIMEOUT / 3, "after {:?}", begun.elapsed());
}

/// Serves nodes 2, 3 and 4 at the addresses, each with its grid and the milliseconds that it takes to answer. Returns
/// the nodes that get join requests.
async fn serve_seeds(joiner: &Bootstrap, addresses: [&str; 3], seeds: [(u128, u64); 3]) -> Receiver<u64> {
    joiner.directory.set_identity(Identity { record: None, founded: false, ..joiner.directory.identity() });
    let (joins, requests) = channel(8);
    for ((node, address), (grid, delay_ms)) in (2..).zip(addresses).zip(seeds) {
        let record = BootstrapRecord { grid: GridId(grid), ..record() };
        let hello = Hello { grid: Some(record), bootstrap: None, ..plan::tests::hello(node, &[]) };
        let seed = Slow { hello, delay: Duration::from_millis(delay_ms), joins: joins.clone() };
        serve_by(&joiner.network, &joiner.directory, address, (node, grid), Arc::new(seed)).await;
    }
    requests
}

/// The first `count` seeds that a new node asks to admit it, and when.
async fn join_requests(seeds: [(u128, u64); 3], count: usize) -> Vec<(u64, Duration)> {
    let network: Arc<dyn Network> = Arc::new(MemoryNetwork::default());
    let addresses = ["h2:7000", "h3:7000", "h4:7000"];
    let bootstrap = bootstrap(&network, &addresses);
    let mut requests = serve_seeds(&bootstrap, addresses, seeds).await;
    let (begun, mut seen) = (clock::Instant::now(), Vec::new());
    let watch = async {
        while seen.len() < count {
            seen.push((requests.recv().await.expect("the seeds run"), begun.elapsed()));
        }
    };
    tokio::select! {
        ended = bootstrap.find_grid() => panic!("no seed admits the node: {ended:?}"),
        watched = clock::timeout(JOIN_TIMEOUT, watch) => watched.expect("the node asks that often"),
    }
    seen
}

#[tokio::test(start_paused = true)]
async fn a_node_joins_without_waiting_for_one_silent_seed_of_three() {
    let (seed, after) = join_requests([(7, 3_600_000), (7, 1), (7, 1)], 1).await[0];
    assert_eq!(seed, 3);
    assert!(after < REQUEST_TIMEOUT / 10, "after {after:?} of simulated time");
}

#[tokio::test(start_paused = true)]
async fn a_fast_seed_of_another_grid_does_not_outvote_slow_ones() {
    assert_eq!(join_requests([(99, 1), (7, 400), (7, 900)], 1).await[0].0, 3);
}

#[tokio::test(start_paused = true)]
async fn a_slow_seed_is_asked_when_the_fast_ones_cannot_admit_the_node() {
    let requests = join_requests([(7, 900), (7, 1), (7, 1)], 3).await;
    assert!(requests.iter().any(|(seed, _)| *seed == 2), "{requests:?}");
}

#[tokio::test(start_paused = true)]
async fn fast_answers_over_ipv6_do_not_replace_the_ipv4_addresses_of_a_name() {
    let network: Arc<dyn Network> = Arc::new(MemoryNetwork::default());
    let bootstrap = bootstrap(&network, &["name:7000"]);
    let addresses = ["10.0.0.2:7000", "[::3]:7000", "[::4]:7000"];
    serve_seeds(&bootstrap, addresses, [(7, 900), (99, 1), (99, 1)]).await;
    let entries = bootstrap.ask_seeds(&[Ok(addresses.map(str::to_owned).to_vec())], true).await;
    assert_eq!(Vec::from_iter(entries.concat().iter().map(seeds::Seed::node)), [Some(NodeId(2))]);
}
