//! Complete peers and real clients under faults.
//!
//! Checks durability of acknowledged writes, linearizability per key, exactly-once requests and broadcasts, complete
//! scatters, one leader per term, acknowledgement levels, watches without gaps or duplicates, and expiry at the right
//! time. After healing, all clients must finish, and every partition's replicas must match the placement and hold the
//! same rows.

mod apart;
mod big;
mod cancels;
mod churn;
mod clients;
mod copies;
mod elastic;
mod expiring;
mod indexes;
mod jobs;
mod local;
mod movement;
mod optional_clients;
mod peer;
mod pipelined;
mod pipelines;
mod repartition;
mod scarce;
mod shape;
mod survey;
mod transactions;
mod transfers;
mod variants;
mod views;
mod walks;
mod watchers;
mod workload;

use crate::checks::{self, Finals, LeaderLog, LocalRead, Milestone, Violation, Watched, Witnessed};
use crate::dice::Dice;
use crate::history::{History, Outcome};
use crate::nemesis::{Fault, Insight, Kinds, Plan, Planned, Profile};
use crate::simulation::Simulation;
use crate::{tally, trace};
use keystead_node::Node;
use shape::Shape;
use std::cell::RefCell;
use std::collections::{BTreeMap, BTreeSet};
use std::rc::Rc;
use std::sync::Weak;
use std::time::Duration;
use variants::Kind;

/// When all faults are healed.
const QUIET_FROM: Duration = Duration::from_secs(14);
/// When everything must be over.
const AT_MOST: Duration = Duration::from_secs(70);
/// The clock skew that peers tolerate without complaint.
const FAR_MS: u64 = 5000;
/// A grid bootstraps within this time if no fault interferes.
const FOUNDED_IN_MS: u64 = 1000;
/// Deadline for the final reads, relative to healing.
const READS_WITHIN: Duration = Duration::from_secs(20);

/// What the clients of a run recorded together. They all run on the simulation's thread.
#[derive(Clone, Default)]
struct Records {
    kind: Kind,
    /// A clock jumps so far that its peer's writes are rightly refused.
    far_jump: bool,
    history: History,
    marks: Rc<RefCell<workload::Marks>>,
    finals: Rc<RefCell<Finals>>,
    working: Rc<RefCell<u32>>,
    /// Marks that broadcasts may have left in partitions.
    issued: Rc<RefCell<u64>>,
    violations: Rc<RefCell<Vec<Violation>>>,
    watched: Rc<RefCell<Vec<Watched>>>,
    local: Rc<RefCell<Vec<LocalRead>>>,
    /// Everything has been read in the end.
    judged: Rc<RefCell<bool>>,
    /// The placement has converged, or the wait for it has timed out.
    settled: Rc<RefCell<bool>>,
    /// The convergence milestones.
    milestones: Rc<RefCell<Vec<Milestone>>>,
    /// Peers whose removal was requested.
    asked: Rc<RefCell<BTreeSet<String>>>,
    /// Peers whose removal, or draining, was granted.
    granted: Rc<RefCell<BTreeSet<String>>>,
    /// Hosts whose disks were lost.
    lost: Rc<RefCell<BTreeSet<String>>>,
    leaders: LeaderLog,
    witnessed: Witnessed,
    /// The running peers, for inspecting their replicas at the end.
    nodes: Rc<RefCell<BTreeMap<String, Weak<Node>>>>,
    /// Each peer's current incarnation.
    lives: Rc<RefCell<BTreeMap<String, u64>>>,
    /// The progress of membership changes, if they are tracked.
    changes: Rc<RefCell<survey::Changes>>,
    /// How many of them are in progress.
    open: Rc<RefCell<usize>>,
    /// Partitions that were parked at their leaders when a fault began, each time.
    rested: Rc<RefCell<u64>>,
    ambush: Rc<RefCell<repartition::Ambush>>,
}

impl Records {
    /// Records a milestone that must be reached within this time after healing.
    fn reached(&self, what: &'static str, within: Duration) {
        self.milestones.borrow_mut().push(Milestone { what, within, reached: Some(trace::now()) });
    }
}

/// The nemesis's view of the grid.
struct GridInsight {
    records: Records,
    /// Peers that are removed or drained never lose a disk, because they would return as new members that stay.
    spared: Vec<String>,
}

impl Insight for GridInsight {
    fn leader(&self, number: u64) -> Option<String> {
        self.records.leaders.leader(number)
    }

    fn may_lose_disk(&self, host: &str) -> bool {
        !self.spared.iter().any(|spared| spared == host) && self.records.witnessed.may_lose(host)
    }

    fn strikes(&self) {
        let nodes = self.records.nodes.borrow();
        let parked = nodes.values().filter_map(Weak::upgrade).flat_map(|node| node.parked());
        let led = parked.filter(|(_, leads)| *leads).count();
        *self.records.rested.borrow_mut() += led as u64;
        tally::operations("partitions that rested when something broke", led);
    }

    fn lost_disk(&self, host: &str, wholly: bool) {
        if wholly {
            self.records.witnessed.disk_lost(host);
            self.records.lost.borrow_mut().insert(host.to_owned());
        }
    }

    fn is_moving(&self) -> bool {
        survey::moving(&self.records) > 0
            || survey::facts(&self.records).is_some_and(|view| !view.pending_changes().is_empty())
    }

    fn orders(&self) -> Vec<(Fault, Duration)> {
        let strikes = self.records.kind == Kind::Repartition && trace::now() < QUIET_FROM;
        strikes.then(|| self.records.ambush.borrow_mut().strike(&self.records)).flatten().into_iter().collect()
    }

    fn is_amid(&self) -> bool {
        // The death comes last among the changes.
        self.is_moving() && (self.records.kind != Kind::Elastic || *self.records.open.borrow() + 1 >= elastic::CHANGES)
    }
}

/// Runs the scenario.
pub fn grid(seed: u64) -> Vec<Violation> {
    run(seed, Kind::General)
}

/// Like `grid`, with all kinds of faults and a heavier workload.
pub fn harsh(seed: u64) -> Vec<Violation> {
    run(seed, Kind::Harsh)
}

/// The same on disks that acknowledge syncs without doing them: the checks must notice.
pub fn grid_on_lying_disks(seed: u64) -> Vec<Violation> {
    run(seed, Kind::LyingDisks)
}

/// The same with proposals that are lost, or late, on their way from an executor to Raft.
pub fn late_proposals(seed: u64) -> Vec<Violation> {
    run(seed, Kind::LateProposals)
}

/// The same with local reads everywhere, and replicas that get snapshots all the time.
pub fn local_reads(seed: u64) -> Vec<Violation> {
    run(seed, Kind::LocalReads)
}

/// Local reads while one peer after another falls behind and catches up from a snapshot.
pub fn catch_up(seed: u64) -> Vec<Violation> {
    run(seed, Kind::CatchUp)
}

/// One peer restarts with a flipped bit in its log.
pub fn damaged_log(seed: u64) -> Vec<Violation> {
    run(seed, Kind::DamagedLog)
}

/// Like `moves`, with slow disks on the peers that join.
pub fn slow_joins(seed: u64) -> Vec<Violation> {
    run(seed, Kind::SlowJoins)
}

/// One fault that affects some partitions; the others must be unaffected.
pub fn apart(seed: u64) -> Vec<Violation> {
    apart::run(seed)
}

/// Faults while partitions are parked.
pub fn idle(seed: u64) -> Vec<Violation> {
    run(seed, Kind::Idle)
}

/// Peers join and leave without faults, while replicas are counted continuously.
pub fn moves(seed: u64) -> Vec<Violation> {
    run(seed, Kind::Moves)
}

/// Two peers join while a third is drained and a fourth dies permanently.
pub fn elastic(seed: u64) -> Vec<Violation> {
    run(seed, Kind::Elastic)
}

/// All kinds of faults while partitions move all the time.
pub fn harsh_moving(seed: u64) -> Vec<Violation> {
    tally::must_move();
    run(seed, Kind::HarshMoving)
}

/// Faults while partitions split and merge all the time.
pub fn repartition(seed: u64) -> Vec<Violation> {
    #[cfg(feature = "faults")]
    keystead_base::planted::repeat_steps(!seed.is_multiple_of(3));
    run(seed, Kind::Repartition)
}

/// A pipeline under faults and moves: each event takes effect once, and watermarks are neither early nor stuck.
pub fn pipelines(seed: u64) -> Vec<Violation> {
    pipelines::run(seed)
}

/// Pipelines that follow maps, under faults and moves: views of views equal a recomputation.
pub fn views(seed: u64) -> Vec<Violation> {
    views::run(seed)
}

/// Transactions across partitions, under faults and moves: they are whole and strictly serializable.
pub fn transactions(seed: u64) -> Vec<Violation> {
    transactions::run(seed)
}

/// One of the other scenarios, with so little room for keys that every partition moves to disk.
pub fn on_disk(seed: u64) -> Vec<Violation> {
    let scenarios = [harsh, pipelines, catch_up, repartition, transactions, views, elastic];
    shape::ON_DISK.set(true);
    let violations = scenarios[seed as usize % scenarios.len()](seed);
    shape::ON_DISK.set(false);
    violations
}

fn run(seed: u64, kind: Kind) -> Vec<Violation> {
    let shape = kind.shape(seed);
    crate::event!("grid", "{shape:?}");
    let mut simulation = Simulation::new(seed, AT_MOST);
    let plan = draw_plan(seed, kind, &shape);
    let far = |planned: &Planned| matches!(planned.fault, Fault::Jump(_, ms) if ms.unsigned_abs() > FAR_MS);
    let records = Records {
        kind,
        far_jump: plan.faults.iter().any(far),
        witnessed: Witnessed::new(shape::COPIES),
        ..Records::default()
    };
    let addresses: Vec<String> = shape.names().iter().map(|name| shape::address(&simulation, name)).collect();
    for name in shape.names() {
        let (shape, records, addresses) = (shape.clone(), records.clone(), addresses.clone());
        let run = move |life| peer::run(life, shape.clone(), addresses.clone(), records.clone());
        simulation.machine(&name, run).disk().set_lying(kind == Kind::LyingDisks);
    }
    add_clients(&mut simulation, seed, &shape, &addresses, &records);
    let hunter = GridInsight { records: records.clone(), spared: shape.leaving() };
    let ended = simulation.run_with(plan, Rc::new(hunter));
    judge_run(ended, &records, &shape)
}

fn draw_plan(seed: u64, kind: Kind, shape: &Shape) -> Plan {
    let mut dice = Dice::new(seed, "kinds");
    let profile = Profile {
        nodes: shape.peers,
        calm_until: Duration::from_millis(shape.calm_ms),
        quiet_from: QUIET_FROM,
        pause_max: Duration::from_millis(1800),
        fault_max: Duration::from_secs(3),
        kinds: if kind.is_harsh() && (kind != Kind::Repartition || seed.is_multiple_of(2)) {
            Kinds::swarm(&mut dice)
        } else {
            Kinds::plain()
        },
    };
    crate::event!("grid", "{:?}", profile.kinds);
    kind.plan(seed, shape, Plan::draw(&mut Dice::new(seed, "nemesis"), &profile))
}

fn add_clients(simulation: &mut Simulation, seed: u64, shape: &Shape, addresses: &[String], records: &Records) {
    let (kind, given) = (records.kind, || (addresses.to_vec(), records.clone()));
    *records.working.borrow_mut() = shape.clients;
    if records.kind != Kind::Idle {
        // Jobs and the enforcement of map limits keep partitions from parking.
        optional_clients::start(simulation, seed, shape, addresses, records);
    }
    for number in 0..shape.clients {
        let ((seeds, records), shape) = (given(), shape.clone());
        simulation.client(&format!("c{number}"), move |life| clients::work(life, seed, number, seeds, shape, records));
    }
    let slow_ms = shape.slow_ms;
    let (seeds, records) = given();
    simulation.client("w0", move |life| watchers::follow(life, seed, seeds, slow_ms, records));
    let (seeds, records) = given();
    simulation.client("w1", move |life| watchers::copy(life, seed, seeds, slow_ms, records));
    let (seeds, records) = given();
    simulation.client("e0", move |life| expiring::expire(life, seed, seeds, records));
    if shape.big {
        let ((seeds, records), limit) = (given(), shape.value_bytes);
        simulation.client("g0", move |life| big::write(life, seed, seeds, limit, records));
    }
    for at in 0..shape.removals.len() {
        let ((seeds, records), shape) = (given(), shape.clone());
        simulation.client(&format!("operator{at}"), move |life| movement::remove(life, seeds, at, shape, records));
    }
    if let Some(removed_ms) = shape.dies.and_then(|dies| dies.removed_ms) {
        let ((seeds, records), shape) = (given(), shape.clone());
        simulation.client("undertaker", move |life| movement::bury(life, seeds, removed_ms, shape, records));
    }
    if kind == Kind::Elastic {
        let (shape, records) = (shape.clone(), given().1);
        simulation.spectator("surveyor", move |life| survey::watch(life, shape, records));
    }
    if shape.continuous_moves {
        let ((seeds, records), shape) = (given(), shape.clone());
        simulation.client("stirrer", move |life| churn::churn(life, seed, seeds, shape, records));
    }
    repartition::start(simulation, (seed, QUIET_FROM), shape, addresses, &given().1);
    let (seeds, records) = given();
    simulation.client("caretaker", move |life| movement::remove_lost(life, seeds, records));
    let ((seeds, records), shape) = (given(), shape.clone());
    simulation.client("judge", move |life| clients::read_all(life, seeds, shape, records));
}

fn judge_run(ended: Result<Duration, String>, records: &Records, shape: &Shape) -> Vec<Violation> {
    let finished = ended.is_ok();
    let mut violations: Vec<Violation> =
        ended.err().map(|what| Violation { check: "all finish", what }).into_iter().collect();
    let operations = records.history.operations();
    let answered = operations.iter().filter(|operation| operation.answer().is_some()).count();
    crate::event!("grid", "{answered} of {} operations answered", operations.len());
    let unknown = operations.iter().filter(|operation| operation.outcome == Outcome::Unknown).count();
    tally::operations("answered", answered);
    tally::operations("of unknown outcome", unknown);
    tally::operations("refused", operations.len() - answered - unknown);
    violations.extend(checks::linearizable(&operations));
    violations.extend(checks::levels(&operations));
    violations.extend(records.leaders.violations());
    violations.extend(records.witnessed.violations());
    violations.extend(checks::local_reads(&records.local.borrow()));
    violations.append(&mut records.violations.borrow_mut());
    if finished {
        let finals = records.finals.borrow();
        violations.extend(checks::kept(&operations, &finals));
        violations.extend(checks::once_in_counters(&operations, &finals));
        violations.extend(records.marks.borrow().check());
        let watched = records.watched.borrow();
        let keys: Vec<&str> = workload::keys().collect();
        violations.extend(watched.iter().flat_map(|watched| checks::watched(watched, &operations, &keys)));
        let milestones = records.milestones.borrow();
        violations.extend(checks::converged(QUIET_FROM, &milestones));
        for milestone in milestones.iter() {
            tally::longest(milestone.what, milestone.took(QUIET_FROM).unwrap_or(AT_MOST));
        }
        let meanwhile = operations.iter().filter(|operation| operation.at < QUIET_FROM && operation.answer().is_some());
        let meanwhile = meanwhile.count();
        tally::operations("answered before the mending", meanwhile);
        // Fault swarms may leave a small grid without a quorum most of the time, or prevent its bootstrap until
        // healing.
        let few = match records.kind {
            kind if kind.is_harsh() && shape.calm_ms < FOUNDED_IN_MS => 0,
            kind if kind.is_harsh() => 5,
            _ => 30,
        };
        if meanwhile < few || records.leaders.leaderships() < 2 {
            violations.push(Violation { check: "scenario", what: "hardly anything happened".to_owned() });
        }
        violations.extend(records.kind.too_little(records));
    }
    violations
}
