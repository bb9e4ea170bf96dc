//! Tests of the membership check: which peers may reject a node, and when that stops it.

use super::*;
use keystead_base::clock::{SystemClock, SystemRandom, SystemThreads};
use keystead_base::types::{GridId, Incarnation, NodeId};
use keystead_meta::{BootstrapPeer, BootstrapRecord, MetaView, bootstrap_rows};
use keystead_net::memory::MemoryNetwork;
use keystead_net::peer::{IncomingFrame, PeerConfig, PeerHandler, PeerIdentity};
use keystead_net::{Network, grpc};
use keystead_storage::disk::StdDisk;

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

fn record() -> BootstrapRecord {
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
