//! A pipeline under faults and moves: every event takes effect once, and watermarks are never early and always advance.
//!
//! The seed draws the grid, the faults, who joins and leaves, and the pipeline's sources and settings. Besides the
//! planned faults, a peer crashes right after it has published a batch. Runs are short and their faults dense.
//! In some, a peer without data comes and goes, and reads the generated source meanwhile.

mod clients;
mod definition;
mod files;
mod iteration;
mod judge;
mod ledger;
mod savepoints;
mod workload;

use super::shape::{self, COPIES, Shape};
use super::variants::Kind;
use super::{FAR_MS, GridInsight, Records, movement, peer};
use crate::checks::{Violation, Witnessed};
use crate::dice::Dice;
use crate::machine::Life;
use crate::nemesis::{Death, Fault, Insight, Kinds, Plan, Planned, Profile};
use crate::simulation::Simulation;
use crate::{tally, trace};
use files::Folders;
use keystead::GridBuilder;
use keystead::clock::sleep;
use keystead::stream::store::MemoryStores;
use ledger::{Observed, Read, Stored};
use std::cell::{Cell, RefCell};
use std::collections::BTreeMap;
use std::rc::Rc;
use std::sync::Arc;
use std::time::Duration;
use workload::{Expected, Posting, Sum, Workload};

/// The grid bootstraps and the pipeline is launched before the first fault.
pub(super) const CALM_UNTIL: Duration = Duration::from_millis(1_500);
/// All faults end.
pub(super) const QUIET_FROM: Duration = Duration::from_millis(6_500);
const AT_MOST: Duration = Duration::from_secs(70);
/// The check that faults met the running pipeline.
const TOO_LITTLE: &str = "scenario";

/// What the hosts of one run share.
struct Run {
    shape: Shape,
    workload: Workload,
    /// When the planned faults and the pauses begin.
    calm_until: Duration,
    expected: Expected,
    endpoints: Vec<String>,
    records: Records,
    folders: Folders,
    /// Those of the copy that is restored from a savepoint.
    copies: Folders,
    stores: MemoryStores,
    seen: RefCell<Seen>,
}

/// What the clients have been told.
#[derive(Default)]
struct Seen {
    subscribed: Vec<Posting>,
    subscription_ended: bool,
    reads: Vec<Read>,
    /// By account: the highest count that any answer or output has shown.
    counts: BTreeMap<u64, u64>,
    stored: Option<Stored>,
    copy_lacks: Option<&'static str>,
    copy_is_checked: bool,
}

impl Seen {
    fn committed(&mut self, account: u64, balance: Sum) {
        let count = self.counts.entry(account).or_default();
        *count = balance.count.max(*count);
    }

    /// Takes an output of the subscription, and returns how many there are.
    fn receive(&mut self, posting: Posting) -> usize {
        self.committed(posting.account, posting.balance);
        self.subscribed.push(posting);
        self.subscribed.len()
    }
}

impl Run {
    fn violation(&self, check: &'static str, what: String) {
        self.records.violations.borrow_mut().push(Violation { check, what });
    }
}

/// Few partitions, and joins and removals while the pipeline runs.
pub(super) fn shape(mut shape: Shape, dice: &mut Dice) -> Shape {
    (shape.founders, shape.peers) =
        *dice.pick(&[(1, 1), (1, 3), (3, 3), (3, 3), (3, 3), (3, 4), (3, 4), (3, 4), (3, 5)]);
    let during_faults = |dice: &mut Dice| dice.between(CALM_UNTIL.as_millis() as u64, 4_500);
    shape.starts_ms = (0..shape.peers).map(|at| if at < shape.founders { 0 } else { during_faults(dice) }).collect();
    let leaves = shape.founders == 3 && dice.per_mille(if shape.peers > 3 { 600 } else { 150 });
    shape.removals = leaves.then(|| (dice.index(shape.founders), during_faults(dice))).into_iter().collect();
    (shape.partitions, shape.plain) = (*dice.pick(&[1, 2, 2, 3, 3, 3, 4]), None);
    // Steps are larger than the writes of the other scenarios.
    shape.checkpoint_bytes *= 4;
    shape.value_bytes = 512 << 10;
    shape
}

/// Runs the scenario. About one plan in 300 keeps the pipeline from producing output until the faults are over. If
/// that is the only finding, the seed runs with another plan. The third begins later, for a pipeline that starts
/// late or is paused often, and must pass every check.
pub(super) fn run(seed: u64) -> Vec<Violation> {
    for plan_seed in [seed, !seed] {
        let violations = run_plan(seed, plan_seed, CALM_UNTIL);
        if !matches!(violations[..], [Violation { check: TOO_LITTLE, .. }]) {
            return violations;
        }
    }
    run_plan(seed, !seed, 2 * CALM_UNTIL)
}

fn run_plan(seed: u64, plan_seed: u64, calm_until: Duration) -> Vec<Violation> {
    let (mut shape, workload) = (Kind::Pipelines.shape(seed), Workload::draw(seed));
    if workload.memo_bytes > 1_000 {
        // Outboxes scale with the limit. With three events each, the input would outlast the run.
        shape.memory.bytes = shape.memory.bytes.map(|bytes| bytes * 4);
    }
    crate::event!("pipelines", "{shape:?} {workload:?}");
    let plan = draw_plan(plan_seed, &shape, calm_until);
    let far = |planned: &Planned| matches!(planned.fault, Fault::Jump(_, ms) if ms.unsigned_abs() > FAR_MS);
    let records = Records {
        kind: Kind::Pipelines,
        far_jump: plan.faults.iter().any(far),
        witnessed: Witnessed::new(COPIES),
        ..Records::default()
    };
    let mut simulation = Simulation::new(seed, AT_MOST);
    let endpoints = shape.names().iter().map(|name| shape::address(&simulation, name)).collect();
    let (expected, folders, seen) = (workload.expected(), Folders::new(seed), RefCell::default());
    let (copies, stores) = (Folders::new(!seed), MemoryStores::default());
    let run = Rc::new(Run { shape, workload, calm_until, expected, endpoints, records, folders, copies, stores, seen });
    add_peers(&mut simulation, &run);
    add_clients(&mut simulation, &run);
    let saboteur = Rc::new(Saboteur::new(run.clone()));
    let ended = simulation.run_with(plan, saboteur.clone());
    let mut violations: Vec<_> = ended.err().map(|what| Violation { check: "all finish", what }).into_iter().collect();
    violations.extend(verdict(&run));
    violations.extend(saboteur.too_little());
    violations
}

pub(super) fn draw_plan(seed: u64, shape: &Shape, calm_until: Duration) -> Plan {
    let mut dice = Dice::new(seed, "kinds");
    let profile = Profile {
        nodes: shape.peers,
        calm_until,
        quiet_from: QUIET_FROM,
        pause_max: Duration::from_millis(1_300),
        fault_max: Duration::from_millis(1_300),
        kinds: if dice.per_mille(400) { Kinds::swarm(&mut dice) } else { Kinds::plain() },
    };
    Plan::draw(&mut Dice::new(seed, "nemesis"), &profile)
}

fn register(builder: GridBuilder, run: &Run, host: &str) -> GridBuilder {
    let kinds = [(definition::NAME, run.folders.clone()), (definition::COPY, run.copies.clone())];
    let own = host.to_owned();
    let builder = builder.pipeline(iteration::NAME, move |p, ()| iteration::define(p, &own));
    kinds.into_iter().fold(builder.stores(Arc::new(run.stores.clone())), |builder, (kind, folders)| {
        let host = host.to_owned();
        builder.pipeline(kind, move |p, workload| definition::define(p, kind, workload, &folders, &host))
    })
}

fn add_peers(simulation: &mut Simulation, run: &Rc<Run>) {
    for name in run.shape.names() {
        let run = run.clone();
        simulation.machine(&name, move |life| {
            let (code, host) = (run.clone(), life.name.clone());
            let register = move |builder| register(builder, &code, &host);
            peer::run_with(life, run.shape.clone(), run.endpoints.clone(), run.records.clone(), register)
        });
    }
    if Dice::new(run.workload.seed, peer::VISITOR).per_mille(350) {
        let (run, address) = (run.clone(), shape::address(simulation, peer::VISITOR));
        simulation.client(peer::VISITOR, move |life| async move {
            sleep(CALM_UNTIL / 2).await;
            while trace::now() < QUIET_FROM {
                let builder = register(keystead::Grid::builder(), &run, peer::VISITOR);
                peer::visit(&life, &run.shape, (&address, &run.endpoints), builder).await;
            }
        });
    }
}

fn add_clients(simulation: &mut Simulation, run: &Rc<Run>) {
    if run.workload.has_push {
        add_client(simulation, run, "producer", clients::produce);
    }
    if iteration::is_in(run) {
        add_client(simulation, run, "iterator", iteration::start);
    }
    add_client(simulation, run, "subscriber", clients::subscribe);
    add_client(simulation, run, "reader", clients::query);
    add_client(simulation, run, "pauser", clients::interrupt);
    add_client(simulation, run, "saver", savepoints::save_and_restore);
    super::repartition::start(simulation, (run.workload.seed, QUIET_FROM), &run.shape, &run.endpoints, &run.records);
    let given = || (run.endpoints.clone(), run.shape.clone(), run.records.clone());
    if !run.shape.removals.is_empty() {
        let (endpoints, shape, records) = given();
        simulation.client("operator", move |life| movement::remove(life, endpoints, 0, shape, records));
    }
    let (endpoints, _, records) = given();
    simulation.client("caretaker", move |life| movement::remove_lost(life, endpoints, records));
    let run = run.clone();
    simulation.client("judge", move |life| async move {
        judge::judge(&life, &run).await;
        *run.records.settled.borrow_mut() = true;
    });
}

/// Adds a client that works until the judge has read the results.
fn add_client(simulation: &mut Simulation, run: &Rc<Run>, name: &str, work: impl AsyncFnOnce(&Life, &Run) + 'static) {
    let run = run.clone();
    simulation.client(name, move |life| async move {
        let judged = async {
            while run.seen.borrow().stored.is_none() {
                sleep(Duration::from_millis(100)).await;
            }
        };
        tokio::select! {
            biased;
            () = judged => {}
            () = work(&life, &run) => {}
        }
    });
}

fn verdict(run: &Run) -> Vec<Violation> {
    let (records, folders, seen) = (&run.records, &run.folders, run.seen.take());
    let mut violations = records.violations.take();
    violations.dedup();
    violations.extend(records.leaders.violations());
    violations.extend(records.witnessed.violations());
    violations.extend(folders.violations());
    violations.extend(run.copies.violations());
    tally::operations("events", run.expected.posted.len() + run.expected.poisoned.len());
    tally::operations("windows", run.expected.totals.len() + run.expected.summaries.len());
    if let Seen { subscribed, reads, stored: Some(stored), .. } = seen {
        let (totals, summaries) = (folders.totals.events(), folders.summaries.events());
        let observed = Observed { journal: folders.journal.events(), subscribed, totals, summaries, reads, stored };
        violations.extend(ledger::check(&run.expected, &observed));
    }
    violations
}

/// Crashes peers that have just published a batch, and counts the faults that meet the running pipeline.
struct Saboteur {
    hunter: GridInsight,
    run: Rc<Run>,
    /// From each of these times on, the next peer that publishes crashes for the given time. Latest first.
    crashes: RefCell<Vec<(Duration, Death, Duration)>>,
    met: Cell<usize>,
    /// The number of leaderships when the first fault met the pipeline.
    leaderships: Cell<Option<usize>>,
}

impl Saboteur {
    fn new(run: Rc<Run>) -> Self {
        let mut dice = Dice::new(run.workload.seed, "saboteur");
        let count = dice.between(1, 2);
        let crash = |number| {
            let from = CALM_UNTIL + Duration::from_millis(2_000 * number + dice.below(2_000));
            let death = *dice.pick(&[Death::Kill, Death::Power, Death::PowerHard]);
            (from, death, Duration::from_millis(dice.between(50, 900)))
        };
        let crashes = RefCell::new((0..count).rev().map(crash).collect());
        let hunter = GridInsight { records: run.records.clone(), spared: run.shape.leaving() };
        Saboteur { hunter, run, crashes, met: Cell::new(0), leaderships: Cell::new(None) }
    }

    /// A run proves nothing unless a fault struck between the first and the last output, and a leader changed.
    fn too_little(&self) -> Option<Violation> {
        tally::operations("faults that met the running pipeline", self.met.get());
        let leaderships = self.run.records.leaders.leaderships();
        let what = format!("{} faults met the running pipeline, and no leader changed after one", self.met.get());
        self.leaderships
            .get()
            .is_none_or(|before| before == leaderships)
            .then_some(Violation { check: TOO_LITTLE, what })
    }
}

impl Insight for Saboteur {
    fn leader(&self, number: u64) -> Option<String> {
        self.hunter.leader(number)
    }

    fn may_lose_disk(&self, host: &str) -> bool {
        self.hunter.may_lose_disk(host)
    }

    fn lost_disk(&self, host: &str, wholly: bool) {
        self.hunter.lost_disk(host, wholly);
    }

    fn is_moving(&self) -> bool {
        self.hunter.is_moving()
    }

    fn strikes(&self) {
        if (1..self.run.expected.posted.len()).contains(&self.run.folders.journal.count()) {
            self.met.set(self.met.get() + 1);
            self.leaderships.set(self.leaderships.get().or(Some(self.run.records.leaders.leaderships())));
        }
    }

    fn orders(&self) -> Vec<(Fault, Duration)> {
        let Some(writer) = self.run.folders.journal.take_writer() else { return Vec::new() };
        // Moves are short, so a crash comes early to meet one.
        let is_due = |from| trace::now() >= if self.is_moving() { CALM_UNTIL } else { from };
        let crash = self.crashes.borrow_mut().pop_if(|(from, ..)| is_due(*from));
        crash.map(|(_, death, lasts)| (Fault::Crash(peer::index_of(&writer), death), lasts)).into_iter().collect()
    }
}
