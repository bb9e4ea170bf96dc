//! Measures placement balance and data movement while a grid grows and shrinks, and the planning time for a large grid.
//!
//! Run with `cargo bench --bench placement`; it fails if a bound is exceeded.

use keystead::clock::Instant;
use keystead::config::Limits;
use keystead::types::{GridId, NodeId};
use keystead_meta::ring::{RingNode, place};
use keystead_meta::{BootstrapPeer, BootstrapRecord, Liveness, MetaView, MoveLimits, bootstrap_rows, plan_moves};
use std::collections::BTreeSet;
use std::time::Duration;

const PARTITIONS: u32 = 256;
const REPLICAS: usize = 3;
const LARGE: (u64, u32) = (1000, 16_384);
const LARGE_WITHIN: Duration = Duration::from_secs(2);

type Table = Vec<Vec<NodeId>>;

/// Ids are spread like real ones, which are random.
fn id(number: u64) -> NodeId {
    NodeId(number.wrapping_mul(0x9E37_79B9_7F4A_7C15))
}

fn nodes(count: u64, zones: u64) -> Vec<RingNode> {
    let zone = |number: u64| (zones > 0).then(|| format!("zone-{}", number % zones));
    (1..=count).map(|number| RingNode { node: id(number), weight: 1, zone: zone(number), leads: true }).collect()
}

/// The maximum of `has` over all nodes.
fn most(nodes: &[RingNode], has: impl Fn(NodeId) -> usize) -> usize {
    nodes.iter().map(|node| has(node.node)).max().unwrap_or(0)
}

/// The result of one membership change.
struct Step {
    count: u64,
    replicas: usize,
    leaders: usize,
    moved: usize,
    /// The minimum movement: the least that a joining node must hold, or the replicas of the node that left.
    needed: usize,
}

impl Step {
    fn mean(&self) -> f64 {
        f64::from(PARTITIONS) * REPLICAS as f64 / self.count as f64
    }

    fn bounds(&self) -> (usize, usize) {
        let bound = |mean: f64| (mean * 1.10).ceil() as usize;
        (bound(self.mean()), bound(self.mean() / REPLICAS as f64))
    }

    fn is_within(&self) -> bool {
        let (replicas, leaders) = self.bounds();
        self.replicas <= replicas && self.leaders <= leaders
    }

    fn print(&self) {
        let (mean, (replicas, leaders)) = (self.mean(), self.bounds());
        let of_mean = |most: usize, mean: f64| most as f64 / mean;
        println!(
            "{:>5} {:>9} {:>6} {:>8.3} {:>8} {:>6} {:>8.3} {:>6} {:>7} {}",
            self.count,
            self.replicas,
            replicas,
            of_mean(self.replicas, mean),
            self.leaders,
            leaders,
            of_mean(self.leaders, mean / REPLICAS as f64),
            self.moved,
            self.needed,
            if self.is_within() { "" } else { "OVER" }
        );
    }
}

/// Computes the next placement, and counts the replicas per node and the replicas moved.
fn step(there: &[RingNode], before: &Table) -> (Table, Step) {
    let after = place(there, PARTITIONS, REPLICAS, before).replicas;
    let holds = |table: &Table, node: NodeId| table.iter().filter(|row| row.contains(&node)).count();
    let pairs = || before.iter().zip(&after);
    let moved = pairs().map(|(old, new)| new.iter().filter(|node| !old.contains(node)).count()).sum();
    let lost = before.iter().flatten().filter(|node| there.iter().all(|other| other.node != **node)).count();
    let mean = f64::from(PARTITIONS) * REPLICAS as f64 / there.len() as f64;
    let joined = there.iter().filter(|node| holds(before, node.node) == 0).count();
    let step = Step {
        count: there.len() as u64,
        replicas: most(there, |node| holds(&after, node)),
        leaders: most(there, |node| after.iter().filter(|row| row.first() == Some(&node)).count()),
        moved,
        needed: if before.is_empty() { 0 } else { lost.max(joined * (mean * 0.90).floor() as usize) },
    };
    (after, step)
}

/// Grows from 3 to 20 nodes and back, one node at a time. Returns whether all bounds held.
fn up_and_down(zones: u64) -> bool {
    println!("\n{PARTITIONS} partitions, {REPLICAS} replicas, {zones} zones; NEEDED: what had to move at least");
    println!("NODES  REPLICAS  BOUND  OF MEAN  LEADERS  BOUND  OF MEAN  MOVED  NEEDED");
    let (mut table, mut kept) = (Table::new(), true);
    let all = nodes(20, zones);
    for count in (3..=20).chain((3..20).rev()) {
        let (next, step) = step(&all[..count], &table);
        step.print();
        (table, kept) = (next, kept && step.is_within());
    }
    kept
}

/// The cluster metadata of a large grid.
fn large_grid(count: u64, partitions: u32) -> Result<MetaView, keystead::error::Error> {
    let founder = |number: u64| BootstrapPeer {
        node: id(number),
        name: format!("n{number}"),
        address: format!("10.0.{}.{}:7400", number / 256, number % 256),
        zone: Some(format!("zone-{}", number % 5)),
        weight: 1,
    };
    let record = BootstrapRecord {
        grid: GridId(1),
        founders: (1..=count).map(founder).collect(),
        founder_list: Vec::new(),
        partitions,
        replicas: REPLICAS,
        created_ms: 0,
    };
    let rows = bootstrap_rows(&record)?;
    let mut view = MetaView::build(rows.iter().map(|(key, value)| (key.as_str(), 1, &value[..])))?;
    view.placement.values_mut().for_each(|placed| placed.row.formed = true);
    Ok(view)
}

/// Times the plan for a large grid in which `gone` nodes are declared dead.
fn large(count: u64, partitions: u32, gone: u64) -> Result<Duration, keystead::error::Error> {
    let view = large_grid(count, partitions)?;
    let gone: BTreeSet<NodeId> = (1..=gone).map(id).collect();
    let alive = view.members.keys().copied().filter(|node| !gone.contains(node)).collect();
    let liveness = Liveness { alive, gone, ..Liveness::default() };
    let defaults = Limits::default();
    let limits = MoveLimits { per_grid: defaults.moves_per_grid, per_node: defaults.moves_per_node };
    let start = Instant::now();
    let plan = plan_moves(&view, &liveness, &limits)?;
    let took = start.elapsed();
    println!(
        "{count} nodes x {partitions} partitions, {} gone: {:.3} s; {} moves begin, {} wait",
        liveness.gone.len(),
        took.as_secs_f64(),
        plan.begun.len(),
        plan.waiting
    );
    Ok(took)
}

fn main() -> Result<(), Box<dyn std::error::Error>> {
    // With three zones each would hold a replica of every partition, so nodes in a smaller zone would hold more.
    let kept = [0, 5].map(up_and_down);
    println!();
    for gone in [0, 1, 100] {
        let took = large(LARGE.0, LARGE.1, gone)?;
        if took > LARGE_WITHIN {
            return Err(format!("a plan took {took:?}; the limit is {LARGE_WITHIN:?}").into());
        }
    }
    if kept.contains(&false) {
        return Err("a node has more than 1.10 times the mean".into());
    }
    Ok(())
}
