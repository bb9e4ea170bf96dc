//! Transactions across partitions, under faults and moves: they are whole and strictly serializable, no lock stays, and
//! none deadlocks.
//!
//! Clients read lists and append to them: in closures, in batches, in tasks with further keys, one at a time, and from
//! snapshots.

mod scans;

use super::clients::{check_error, connect, count_answer, decode_list, is_unknown};
use super::pipelines::{CALM_UNTIL, QUIET_FROM, draw_plan};
use super::shape::{self, COPIES};
use super::variants::Kind;
use super::{FAR_MS, GridInsight, Records, movement, peer};
use crate::checks::{Appending, Fate, Violation, Witnessed, serializable};
use crate::dice::Dice;
use crate::machine::Life;
use crate::nemesis::{Fault, Planned};
use crate::simulation::Simulation;
use crate::{tally, trace};
use futures::future::{self, join_all, try_join_all};
use futures::{FutureExt, TryStreamExt};
use keystead::GridBuilder;
use keystead::client::{BatchOutcome, Client};
use keystead::clock::{sleep, timeout};
use keystead::compute::{TaskContext, TaskError};
use keystead::error::{Code, Error, Result};
use keystead::types::{KeyCodec, StoredValue, Value, ValueCodec};
use std::cell::{Cell, RefCell};
use std::rc::Rc;
use std::time::Duration;

const MAPS: [&str; 4] = ["left", "right", "up", "down"];
const LISTS: usize = 12;
/// With those of the last two maps, which only [`scans`] write.
const ALL_LISTS: usize = 18;
const TASK: &str = "append-to-all";
const CLIENTS: usize = 3;
const WORKERS: usize = 3;
/// Every run commits at least this many transactions.
const FEWEST: usize = 100;
const SETTLES_WITHIN: Duration = Duration::from_secs(30);
/// How long a real client takes to notice a dead connection.
const FAILED_PING: Duration = Duration::from_secs(4);
const AT_MOST: Duration = Duration::from_secs(120);

type Reads = Vec<(usize, Vec<u64>)>;

/// Pairs of lists share a slot.
fn place(list: usize) -> (&'static str, String) {
    (MAPS[list % 2 + 2 * usize::from(list >= LISTS)], format!("{{list {}}}", list / 2))
}

fn marks(stored: Option<StoredValue>) -> Vec<u64> {
    stored.map(|stored| decode_list(&stored.value.data)).unwrap_or_default()
}

fn append_to_all(context: &mut TaskContext<'_>, (mark, lists): (u64, Vec<usize>)) -> Result<Reads, TaskError> {
    let mut reads = Vec::new();
    for (list, (map, key)) in lists.into_iter().map(|list| (list, place(list))) {
        let seen: Vec<u64> = context.get(map, key.as_bytes())?.unwrap_or_default();
        context.put(map, key.as_bytes(), &[&seen[..], &[mark]].concat())?;
        reads.push((list, seen));
    }
    Ok(reads)
}

/// What the clients share.
struct Run {
    seed: u64,
    records: Records,
    history: RefCell<Vec<Appending>>,
    marks: Cell<u64>,
    working: Cell<usize>,
    deaths: Cell<usize>,
}

/// Counts a death when a peer's process drops it.
struct Alive(Rc<Run>);

impl Drop for Alive {
    fn drop(&mut self) {
        self.0.deaths.update(|deaths| deaths + 1);
    }
}

pub(super) fn run(seed: u64) -> Vec<Violation> {
    let mut shape = Kind::Pipelines.shape(seed);
    shape.partitions = *Dice::new(seed, "transactions").pick(&[2, 3, 3, 4, 5]);
    super::repartition::draw(&mut shape, seed, 400);
    crate::event!("transactions", "{shape:?}");
    #[cfg(feature = "faults")]
    keystead_base::planted::repeat_steps(seed.is_multiple_of(2));
    let plan = draw_plan(seed, &shape, CALM_UNTIL);
    let far = |planned: &Planned| matches!(planned.fault, Fault::Jump(_, ms) if ms.unsigned_abs() > FAR_MS);
    let (far_jump, witnessed) = (plan.faults.iter().any(far), Witnessed::new(COPIES));
    let records = Records { kind: Kind::Pipelines, far_jump, witnessed, ..Records::default() };
    let mut simulation = Simulation::new(seed, AT_MOST);
    let endpoints: Vec<String> = shape.names().iter().map(|name| shape::address(&simulation, name)).collect();
    let given = || (shape.clone(), endpoints.clone(), records.clone());
    let (history, marks, deaths) = Default::default();
    let run = Rc::new(Run { seed, records: records.clone(), history, marks, working: CLIENTS.into(), deaths });
    for name in shape.names() {
        let run = run.clone();
        let ((shape, endpoints, records), register) =
            (given(), |builder: GridBuilder| builder.task(TASK, append_to_all));
        simulation.machine(&name, move |life| {
            let scans = scans::run(run.clone(), life.name.clone(), life.number).then(|()| future::pending::<()>());
            let peer = peer::run_with(life, shape.clone(), endpoints.clone(), records.clone(), register);
            let alive = Alive(run.clone());
            future::select(Box::pin(peer), Box::pin(scans)).map(move |_| drop(alive))
        });
    }
    super::repartition::start(&mut simulation, (seed, QUIET_FROM), &shape, &endpoints, &records);
    if !shape.removals.is_empty() {
        let (shape, endpoints, records) = given();
        simulation.client("operator", move |life| movement::remove(life, endpoints, 0, shape, records));
    }
    let (_, seeds, own) = given();
    simulation.client("caretaker", move |life| movement::remove_lost(life, seeds, own));
    for number in 0..CLIENTS {
        let (run, endpoints) = (run.clone(), endpoints.clone());
        simulation.client(&format!("t{number}"), move |life| async move { run.work(&life, &endpoints).await });
    }
    simulation.client("judge", move |life| async move {
        let violations = run.judge(&life, &endpoints).await;
        run.records.violations.borrow_mut().extend(violations);
        *run.records.settled.borrow_mut() = true;
    });
    let ended = simulation.run_with(plan, Rc::new(GridInsight { records: records.clone(), spared: shape.leaving() }));
    let unfinished = ended.err().map(|what| Violation { check: "all finish", what });
    let found = [records.violations.take(), records.leaders.violations(), records.witnessed.violations()];
    found.into_iter().flatten().chain(unfinished).collect()
}

impl Run {
    fn committed(&self) -> usize {
        self.history.borrow().iter().filter(|each| matches!(each.fate, Fate::Committed(_))).count()
    }

    async fn work(&self, life: &Life, endpoints: &[String]) {
        let client = &connect(life, endpoints).await;
        for map in MAPS {
            while client.create_map(map, KeyCodec::Utf8, ValueCodec::Msgpack, 0).await.is_err() {
                sleep(Duration::from_millis(50)).await;
            }
        }
        let worker = async |number: usize| {
            let mut dice = Dice::new(self.seed, &format!("{} {number}", life.name));
            while trace::now() < QUIET_FROM || (self.committed() < FEWEST && trace::now() < QUIET_FROM + SETTLES_WITHIN)
            {
                self.operate(client, &mut dice).await;
                sleep(Duration::from_millis(dice.below(80))).await;
            }
        };
        join_all((0..WORKERS).map(worker)).await;
        self.working.set(self.working.get() - 1);
    }

    async fn operate(&self, client: &Client, dice: &mut Dice) {
        let mut lists = Vec::new();
        for list in (0..dice.between(2, 4)).map(|_| dice.index(LISTS)) {
            lists.extend((!lists.contains(&list)).then_some(list));
        }
        let (kind, mark, began) = (dice.below(11), self.marks.replace(self.marks.get() + 1), trace::now());
        let (map, key) = place(lists[0]);
        let (appends, reads) = match kind {
            0..3 => (Vec::new(), client.get(map, key).await.map(|stored| vec![(lists[0], marks(stored))])),
            3 => (Vec::new(), read_all(client, &lists).await),
            10 => (Vec::new(), read_snapshot(client, &self.deaths).await),
            4 => (vec![lists[0]], client.submit(TASK, key, &(mark, &lists[..1])).await),
            // It only reads the last list, which allows write skew.
            5 | 6 => {
                let appends = &lists[..lists.len().max(2) - 1];
                (appends.to_vec(), append_in_closure(client, &lists, appends, mark).await)
            }
            // It names the first list of each slot, and has to find the other.
            _ => {
                let further = Vec::from_iter(lists[1..].iter().map(|list| place(list & !1)));
                (lists.clone(), client.submit_with_keys(TASK, key, &further, &(mark, &lists)).await)
            }
        };
        count_answer(&reads);
        let fate = match &reads {
            Ok(_) => Fate::Committed(trace::now()),
            Err(error) if is_unknown(error) => Fate::Unknown,
            Err(error) => {
                if !matches!(error.code, Code::RowChanged | Code::Compacted) {
                    check_error(error, &self.records);
                }
                Fate::Refused
            }
        };
        crate::event!(
            "transaction",
            "{mark} of kind {kind} on {lists:?} from {began:?}: {fate:?} {:?}",
            reads.as_ref().err()
        );
        self.history.borrow_mut().push(Appending { mark, began, fate, reads: reads.unwrap_or_default(), appends });
    }

    async fn judge(&self, life: &Life, endpoints: &[String]) -> Vec<Violation> {
        let client = &connect(life, endpoints).await;
        while self.working.get() > 0 {
            sleep(Duration::from_millis(50)).await;
        }
        let (all, until) = (Vec::from_iter(0..ALL_LISTS), trace::now() + SETTLES_WITHIN);
        let finals = loop {
            match read_all(client, &all).await {
                Ok(finals) => break Vec::from_iter(finals.into_iter().map(|(_, marks)| marks)),
                Err(error) if trace::now() < until => crate::event!("judge", "{error}"),
                Err(error) => return vec![Violation { check: "no lock stays", what: error.to_string() }],
            }
            sleep(Duration::from_millis(50)).await;
        };
        let mut violations = serializable(&self.history.borrow(), &finals);
        tally::operations("transactions checked", self.committed());
        if self.committed() < FEWEST {
            violations.push(Violation { check: "scenario", what: "hardly anything happened".to_owned() });
        }
        violations
            .extend(deadlock(client).await.map(|error| Violation { check: "no deadlock", what: error.to_string() }));
        violations
    }
}

async fn read_all(client: &Client, lists: &[usize]) -> Result<Reads> {
    let batch =
        lists.iter().map(|list| place(*list)).fold(client.atomic_batch(), |batch, (map, key)| batch.get(map, key));
    match batch.commit().await? {
        BatchOutcome::Committed(found) => Ok(lists.iter().copied().zip(found.into_iter().map(marks)).collect()),
        other => Err(Error::internal(format!("a batch without conditions has the outcome {other:?}"))),
    }
}

async fn read_snapshot(client: &Client, deaths: &Cell<usize>) -> Result<Reads> {
    let deaths_before = deaths.get();
    let mut reading = client.scan_snapshot(&MAPS, "").await?.try_collect();
    // Simulated clients send no pings. All workers can share one snapshot, and would wait 40 s if its peer lost power.
    let limit = QUIET_FROM.checked_sub(trace::now()).map_or(AT_MOST, |faulty| faulty + FAILED_PING);
    let entries: Vec<_> = match timeout(limit, &mut reading).await {
        Ok(entries) => entries?,
        Err(_) if deaths.get() == deaths_before => reading.await?,
        Err(_) => return Err(Error::new(Code::PeerUnreachable, "a peer died during a scan that has not ended")),
    };
    tally::operations("snapshots checked", 1);
    let find = |(map, key): (&str, String)| entries.iter().find(|it| it.0 == map && it.1 == key).map(|it| it.2.clone());
    Ok((0..ALL_LISTS).map(|list| (list, marks(find(place(list))))).collect())
}

fn with_mark(seen: &[u64], mark: u64) -> Value {
    let data = rmp_serde::to_vec(&[seen, &[mark]].concat()).unwrap_or_default().into();
    Value { codec: ValueCodec::Msgpack, schema: 0, data }
}

async fn append_in_closure(client: &Client, lists: &[usize], appends: &[usize], mark: u64) -> Result<Reads> {
    let body = |transaction: keystead::client::TransactionContext| async move {
        let mut reads = Vec::new();
        for (list, (map, key)) in lists.iter().map(|list| (*list, place(*list))) {
            let seen = marks(transaction.get(map, &key).await?);
            if appends.contains(&list) {
                transaction.put(map, key, with_mark(&seen, mark));
            }
            reads.push((list, seen));
        }
        Ok(reads)
    };
    client.atomically(body).await
}

/// Transactions from opposite homes must all finish without faults. A move may still delay some, but not every time.
async fn deadlock(client: &Client) -> Option<Error> {
    // Late copies of steps are faults too: each can lock its slots until the home has been asked.
    #[cfg(feature = "faults")]
    keystead_base::planted::repeat_steps(false);
    let slots = || (0..LISTS).step_by(2);
    let pairs = Vec::from_iter(
        slots().flat_map(|one| slots().filter(move |other| *other != one).map(move |other| [one, other])),
    );
    // Reads take no locks, so each transaction deletes an absent key in the slots of its lists.
    let lock = |pair: &[usize; 2]| {
        let places = pair.iter().map(|list| place(*list));
        places.fold(client.atomic_batch(), |batch, (map, key)| batch.delete(map, key + " absent")).commit()
    };
    let mut last = None;
    for _ in 0..10 {
        last = Some(try_join_all(pairs.iter().map(lock)).await.err()?);
        sleep(Duration::from_secs(3)).await;
    }
    last
}
