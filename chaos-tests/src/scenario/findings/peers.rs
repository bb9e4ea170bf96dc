//! Three complete peers with one partition, and a script that runs real clients and controls network faults and power
//! loss.
//!
//! Unexpected peer exits are violations too. Unlike [`super::trio`], which can stop between two steps of a replica,
//! this harness includes gossip, bootstrap, gRPC, the router and client sessions.

use super::injected::{freeze_views, repeat_steps};
use super::pacing::{BURSTS, ECHO, STALLED, TRICKLE, bursts, echo, stalled, trickle};
use super::steps::ScriptResult;
use crate::checks::{LeaderLog, Violation};
use crate::machine::{Life, Machine};
use crate::nemesis::{Fault, Insight, Plan};
use crate::ports::SimThreads;
use crate::simulation::Simulation;
use keystead::client::{Client, ClientConfig};
use keystead::clock::{Instant, sleep};
use keystead::compute::JobContext;
use keystead::config::NodeConfig;
use keystead::stream::{Generator, Pipeline, ToMap};
use keystead::types::{KeyCodec, ValueCodec};
use keystead::{Grid, TaskError};
use keystead_net::membership::{ChitchatMembership, ChitchatOptions};
use keystead_node::{Ended, Node, Ports};
use keystead_raft::LeaderObserver;
use keystead_storage::backend::MemoryBackend;
use keystead_storage::disk::Disk;
use std::cell::RefCell;
use std::collections::BTreeMap;
use std::future::Future;
use std::rc::Rc;
use std::sync::{Arc, Weak};
use std::time::Duration;

/// The map that the scripts use.
pub(super) const MAP: &str = "m";
/// The kind of pipeline that writes rising numbers to the key `k` of a map of that name.
pub(super) const COUNTER: &str = "counter";
/// A job that sleeps for the milliseconds of its input.
pub(super) const SLEEP: &str = "sleep";
pub(super) const NAMES: [&str; 3] = ["n1", "n2", "n3"];
const PORT: u16 = 7401;
/// All peers run again from this time on.
pub(super) const HEALED_AT: Duration = Duration::from_secs(12);
/// After so long without a write a partition is parked.
pub(super) const QUIET: Duration = Duration::from_millis(300);

/// The grid that a script runs on.
#[derive(Clone, Copy)]
pub(super) struct Setting {
    pub(super) peers: usize,
    /// The round trip between any two peers, if it is not the simulator's usual one.
    pub(super) round_trip: Option<Duration>,
    /// Whether the partition commits one command at a time.
    pub(super) is_serial: bool,
    /// The calls that a peer handles for one connection, if not the usual number.
    pub(super) calls: Option<usize>,
    /// All faults end at this time, and the run at five times that.
    pub(super) healed_at: Duration,
}

impl Default for Setting {
    fn default() -> Self {
        Setting { peers: NAMES.len(), round_trip: None, is_serial: false, calls: None, healed_at: HEALED_AT }
    }
}

/// The script's handle on the peers.
pub(super) struct Peers {
    pub(super) life: Life,
    pub(super) endpoints: Vec<String>,
    pub(super) machines: Vec<Machine>,
    pub(super) leaders: LeaderLog,
    director: Rc<Director>,
}

/// The faults that the script has requested, and the running peers.
#[derive(Default)]
struct Director {
    orders: RefCell<Vec<(Fault, Duration)>>,
    nodes: RefCell<BTreeMap<usize, Weak<Node>>>,
}

impl Insight for Director {
    /// The number selects a peer here, not a group.
    fn leader(&self, number: u64) -> Option<String> {
        NAMES.get(number as usize).map(|name| (*name).to_owned())
    }

    fn may_lose_disk(&self, _: &str) -> bool {
        false
    }

    fn lost_disk(&self, _: &str, _: bool) {}

    fn orders(&self) -> Vec<(Fault, Duration)> {
        std::mem::take(&mut *self.orders.borrow_mut())
    }
}

impl Peers {
    /// Starts a fault now.
    pub(super) fn strike(&self, fault: Fault, lasts: Duration) {
        self.director.orders.borrow_mut().push((fault, lasts));
    }

    /// A peer that runs.
    pub(super) fn node(&self, at: usize) -> Option<Arc<Node>> {
        self.director.nodes.borrow().get(&at).and_then(Weak::upgrade)
    }

    /// A client that begins at these peers, by number.
    pub(super) async fn connect(&self, at: &[usize]) -> Client {
        let config = ClientConfig {
            deadline: Duration::from_secs(3),
            attempt_timeout: Duration::from_millis(700),
            connect_deadline: Duration::from_secs(2),
            keepalive: None,
            ..ClientConfig::default()
        };
        let endpoints: Vec<String> = at.iter().map(|at| self.endpoints[*at].clone()).collect();
        loop {
            let builder = Client::builder().config(config.clone()).network(Arc::new(self.life.network.clone()));
            match builder.random(self.life.random.clone()).connect(endpoints.clone()).await {
                Ok(client) => return client,
                Err(_) => sleep(Duration::from_millis(100)).await,
            }
        }
    }

    /// The number of the peer that leads the partition; it knows the map by then.
    pub(super) async fn leader(&self, client: &Client) -> Result<usize, String> {
        while client.create_map(MAP, KeyCodec::Utf8, ValueCodec::I64, 0).await.is_err() {
            sleep(Duration::from_millis(100)).await;
        }
        let start = Instant::now();
        while start.elapsed() < Duration::from_secs(8) {
            if let Ok(partitions) = client.partitions().await
                && let Some(partition) = partitions.first()
                && partition.replicas.len() == NAMES.len()
                && let Some(leader) = &partition.leader
            {
                let at = NAMES.iter().position(|name| name == leader);
                return at.ok_or_else(|| format!("{leader} leads, which is none of the peers"));
            }
            sleep(Duration::from_millis(50)).await;
        }
        Err("the partition has no leader".to_owned())
    }

    /// The number of the peer that leads the meta group.
    pub(super) fn meta_leader(&self) -> Option<usize> {
        let leader = self.leaders.leader_of(0)?;
        NAMES.iter().position(|name| *name == leader)
    }

    /// Cuts a peer off from the other peers, or lets it back; clients reach it all the time.
    pub(super) fn cut(&self, at: usize, cut: bool) {
        for other in (0..NAMES.len()).filter(|other| *other != at) {
            match cut {
                true => turmoil::partition(NAMES[at], NAMES[other]),
                false => turmoil::repair(NAMES[at], NAMES[other]),
            }
        }
        crate::event!("director", "{} is cut off: {cut}", NAMES[at]);
    }
}

/// Runs a script on three peers.
pub(super) fn direct<F, Fut>(seed: u64, script: F) -> Vec<Violation>
where
    F: FnOnce(Peers) -> Fut + 'static,
    Fut: Future<Output = ScriptResult> + 'static,
{
    direct_on(Setting::default(), seed, script)
}

/// Runs a script on another grid.
pub(super) fn direct_on<F, Fut>(setting: Setting, seed: u64, script: F) -> Vec<Violation>
where
    F: FnOnce(Peers) -> Fut + 'static,
    Fut: Future<Output = ScriptResult> + 'static,
{
    let names = &NAMES[..setting.peers];
    let said: Rc<RefCell<Vec<String>>> = Rc::default();
    let finished: Rc<RefCell<bool>> = Rc::default();
    let director: Rc<Director> = Rc::default();
    let leaders = LeaderLog::default();
    let mut simulation = Simulation::new(seed, setting.healed_at * 5);
    let endpoints: Vec<String> = names.iter().map(|name| format!("{}:{PORT}", simulation.address(name))).collect();
    let mut machines = Vec::new();
    for (at, name) in names.iter().enumerate() {
        let (endpoints, leaders, said) = (endpoints.clone(), leaders.clone(), said.clone());
        let nodes = director.clone();
        let run =
            move |life| peer(life, (at, setting), endpoints.clone(), leaders.clone(), (said.clone(), nodes.clone()));
        machines.push(simulation.machine(name, run));
        for (other, round_trip) in names[..at].iter().zip(setting.round_trip.into_iter().cycle()) {
            simulation.set_distance(name, other, round_trip / 2);
        }
    }
    let (tell, done, log, orders) = (said.clone(), finished.clone(), leaders.clone(), director.clone());
    simulation.client("director", move |life| async move {
        if let Err(what) = script(Peers { life, endpoints, machines, leaders: log, director: orders }).await {
            tell.borrow_mut().push(what);
        }
        *done.borrow_mut() = true;
    });
    let ended = simulation.run_with(Plan::calm(setting.healed_at), director);
    freeze_views(Vec::new());
    repeat_steps(false);
    let mut wrong = std::mem::take(&mut *said.borrow_mut());
    if !*finished.borrow() {
        wrong.push(ended.err().unwrap_or_else(|| "the director said nothing".to_owned()));
    }
    let wrong = wrong.into_iter().map(|what| Violation { check: "finding", what });
    wrong.chain(leaders.violations()).collect()
}

fn counter(pipeline: &Pipeline, (): ()) {
    let numbers = Generator::new(None, |index| ("k".to_owned(), index)).rate(200).splits(1);
    pipeline.source("numbers", numbers).sink("latest", ToMap::new(COUNTER));
}

async fn sleep_for(_: JobContext, ms: u64) -> Result<(), TaskError> {
    sleep(Duration::from_millis(ms)).await;
    Ok(())
}

async fn peer(
    life: Life,
    (at, setting): (usize, Setting),
    seeds: Vec<String>,
    leaders: LeaderLog,
    (said, director): (Rc<RefCell<Vec<String>>>, Rc<Director>),
) {
    let config = NodeConfig {
        name: life.name.clone(),
        listen: seeds[at].clone(),
        seeds,
        data: "/data".into(),
        partitions: 1,
        insecure: true,
        ..NodeConfig::default()
    };
    let node = life.name.clone();
    let observer = LeaderObserver(Arc::new(move |group, term, _| leaders.leader_observed(group.0, term, &node)));
    let disk: Arc<dyn Disk> = Arc::new(life.disk.clone());
    let on = disk.clone();
    let ports = Ports {
        clock: life.clock.clone(),
        random: life.random.clone(),
        threads: Arc::new(SimThreads),
        disk,
        network: Arc::new(life.network.clone()),
        membership: Arc::new(ChitchatMembership::new(Arc::new(life.transport()), ChitchatOptions::default())),
        backend: Arc::new(move |dir| Ok(Arc::new(MemoryBackend::open(on.clone(), dir)?))),
    };
    let adjust = move |settings: &mut keystead_node::NodeSettings| {
        settings.group.on_leader = Some(observer);
        settings.peer.grpc.keepalive = None;
        settings.peer.max_handlers = setting.calls.unwrap_or(settings.peer.max_handlers);
        settings.log.segment_bytes = 128 << 10;
        settings.log.slack_bytes = 768 << 10;
        settings.parking.after = Some(QUIET);
        if setting.is_serial {
            (settings.executor.max_turn, settings.executor.max_in_flight) = (1, 1);
        }
    };
    let builder = Grid::builder().config(config).ports(ports).adjust(adjust).pipeline(COUNTER, counter);
    let builder = builder.pipeline(TRICKLE, trickle).pipeline(STALLED, stalled).pipeline(ECHO, echo);
    let builder = builder.pipeline(BURSTS, bursts);
    let failed = match builder.job(SLEEP, sleep_for).start().await {
        Ok(grid) => {
            director.nodes.borrow_mut().insert(at, Arc::downgrade(grid.node()));
            match grid.ended().await {
                Ended::Stopped => "it stopped unexpectedly".to_owned(),
                Ended::Failed(error) => error.to_string(),
            }
        }
        Err(error) => error.to_string(),
    };
    if !life.lost_power() {
        said.borrow_mut().push(format!("{} failed: {failed}", life.name));
    }
}
