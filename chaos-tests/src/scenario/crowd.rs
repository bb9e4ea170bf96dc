//! 200 complete peers with default settings form one grid, which chooses its partitions. A client writes all the while.
//!
//! No faults are injected. Every acknowledged write must be read at the end. The summary shows what an idle peer sends.

use crate::checks::Violation;
use crate::machine::Life;
use crate::nemesis::Plan;
use crate::ports::SimThreads;
use crate::simulation::Simulation;
use crate::tally;
use futures::future::try_join_all;
use keystead::Grid;
use keystead::client::{Client, ClientConfig};
use keystead::clock::sleep;
use keystead::config::NodeConfig;
use keystead::error::{Error, Result};
use keystead::types::{KeyCodec, Value, ValueCodec};
use keystead_net::membership::{ChitchatMembership, ChitchatOptions};
use keystead_node::{Node, NodeSettings, Ports};
use keystead_storage::backend::MemoryBackend;
use keystead_storage::disk::Disk;
use std::cell::RefCell;
use std::rc::Rc;
use std::sync::Arc;
use std::time::Duration;

const PEERS: u32 = 200;
const JOIN_EVERY: Duration = Duration::from_millis(50);
const TICK: Duration = Duration::from_millis(5);
const AT_MOST: Duration = Duration::from_secs(600);
/// How long the grid is left alone, before and during the measurement.
const IDLE: Duration = Duration::from_secs(5);
const MAP: &str = "m";

type Nodes = Rc<RefCell<Vec<Arc<Node>>>>;

/// Runs the scenario. `KEYSTEAD_CROWD` sets another number of peers.
pub fn crowd(seed: u64) -> Vec<Violation> {
    let count = std::env::var("KEYSTEAD_CROWD").ok().and_then(|count| count.parse().ok()).unwrap_or(PEERS);
    let (mut simulation, nodes) = (Simulation::with_tick(seed, AT_MOST, TICK), Nodes::default());
    let wrong = Rc::new(RefCell::new(Vec::new()));
    let addresses = Vec::from_iter((0..count).map(|at| format!("{}:7401", simulation.address(&format!("n{at}")))));
    let seeds = Vec::from_iter(addresses.iter().take(3).cloned());
    for (at, listen) in (0..).zip(addresses) {
        let shared = (listen, seeds.clone(), nodes.clone(), wrong.clone());
        simulation.machine(&format!("n{at}"), move |life| {
            let (listen, seeds, nodes, wrong) = shared.clone();
            async move {
                sleep(JOIN_EVERY * at).await;
                let ended = peer(&life, (listen, seeds), &nodes).await;
                wrong.borrow_mut().push(format!("{} has ended: {ended:?}", life.name));
            }
        });
    }
    let (running, told) = (nodes.clone(), wrong.clone());
    simulation.client("writer", move |life| async move {
        let checked = Box::pin(write_and_check(&life, seeds, count, &running)).await;
        told.borrow_mut().extend(checked.err().map(|error| error.to_string()));
        running.borrow_mut().clear();
    });
    let ended = simulation.run(Plan::calm(Duration::ZERO));
    let all = wrong.take().into_iter().chain(ended.err());
    all.map(|what| Violation { check: "a large grid works", what }).collect()
}

async fn peer(life: &Life, (listen, seeds): (String, Vec<String>), nodes: &Nodes) -> Result<keystead_node::Ended> {
    let (name, data) = (life.name.clone(), "/data".into());
    let config = NodeConfig { name, listen, seeds, data, insecure: true, ..NodeConfig::default() };
    let disk: Arc<dyn Disk> = Arc::new(life.disk.clone());
    let ports = Ports {
        clock: life.clock.clone(),
        random: life.random.clone(),
        threads: Arc::new(SimThreads),
        disk: disk.clone(),
        network: Arc::new(life.network.clone()),
        membership: Arc::new(ChitchatMembership::new(Arc::new(life.transport()), ChitchatOptions::default())),
        backend: Arc::new(move |dir| Ok(Arc::new(MemoryBackend::open(disk.clone(), dir)?))),
    };
    // Simulated disks are in memory, and keepalives need a real clock.
    let adjust = |settings: &mut NodeSettings| {
        (settings.log.segment_bytes, settings.log.slack_bytes) = (128 << 10, 768 << 10);
        settings.peer.grpc.keepalive = None;
    };
    let grid = Grid::builder().config(config).ports(ports).adjust(adjust).start().await?;
    nodes.borrow_mut().push(grid.node().clone());
    Ok(grid.ended().await)
}

async fn write_and_check(life: &Life, seeds: Vec<String>, peers: u32, nodes: &Nodes) -> Result<()> {
    let config = ClientConfig { keepalive: None, ..ClientConfig::default() };
    let builder = Client::builder().config(config).network(Arc::new(life.network.clone()));
    sleep(Duration::from_secs(3)).await;
    let client = builder.random(life.random.clone()).connect(seeds).await?;
    client.create_map(MAP, KeyCodec::Utf8, ValueCodec::I64, 0).await?;
    let is_complete = || {
        let view = nodes.borrow().first().map(|node| node.watch_facts().borrow().clone()).unwrap_or_default();
        let is_still = !view.is_repartitioning() && view.placement.values().all(|placed| !placed.row.is_moving());
        (view.takers(|_| true) == peers && view.partitions() >= 2 * peers && is_still).then(|| view.partitions())
    };
    let mut written = 0;
    while is_complete().is_none() {
        client.put(MAP, written.to_string(), Value::i64(written)).await?;
        written += 1;
        sleep(JOIN_EVERY).await;
    }
    tally::operations("partitions", is_complete().unwrap_or(0) as usize);
    tally::longest("until the grid was complete", crate::trace::now());
    for (key, found) in (0..).zip(try_join_all((0..written).map(|key| client.get(MAP, key.to_string()))).await?) {
        let found = found.map(|entry| entry.value);
        if found != Some(Value::i64(key)) {
            return Err(Error::internal(format!("key {key} was written, and is {found:?}")));
        }
    }
    sleep(IDLE).await;
    let before = sent(nodes);
    sleep(IDLE).await;
    let rates =
        Vec::from_iter(sent(nodes).into_iter().zip(before).map(|(now, then)| [0, 1].map(|at| now[at] - then[at])));
    for (at, unit) in ["frames", "bytes"].into_iter().enumerate() {
        let each = || rates.iter().map(|rate| (rate[at] / IDLE.as_secs()) as usize);
        tally::operations(&format!("idle {unit} a second, mean peer"), each().sum::<usize>() / peers as usize);
        tally::operations(&format!("idle {unit} a second, busiest peer"), each().max().unwrap_or(0));
    }
    Ok(())
}

/// The frames and bytes that each peer has sent, without gossip.
fn sent(nodes: &Nodes) -> Vec<[u64; 2]> {
    let of = |node: &Arc<Node>| {
        node.network_stats().iter().fold([0, 0], |sum, kind| [sum[0] + kind.frames_out, sum[1] + kind.bytes_out])
    };
    nodes.borrow().iter().map(of).collect()
}
