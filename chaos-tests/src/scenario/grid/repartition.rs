//! Keeps partitions splitting and merging during the faults. After healing, the grid must reach the wanted count.

use super::clients::connect;
use super::shape::{COPIES, Shape};
use super::variants::Kind;
use super::{Records, peer, survey};
use crate::checks::Violation;
use crate::dice::Dice;
use crate::machine::Life;
use crate::nemesis::{Death, Fault};
use crate::simulation::Simulation;
use crate::{tally, trace};
use keystead::Client;
use keystead::clock::sleep;
use keystead_meta::MetaView;
use std::time::Duration;

/// The counts that one run moves between. Each divides the next.
const LADDERS: [&[u32]; 6] = [&[1, 2, 4], &[1, 3, 6], &[2, 6], &[1, 5], &[1, 3], &[2, 4]];
const POLL_INTERVAL: Duration = Duration::from_millis(50);
/// How long a count is waited for before the next is set.
const TURN: Duration = Duration::from_millis(1_500);
/// How long the last count may take after healing.
const SETTLES_WITHIN: Duration = Duration::from_secs(40);

/// Has the partitions of this many in 1,000 seeds change.
pub(super) fn draw(shape: &mut Shape, seed: u64, per_mille: u32) {
    let mut dice = Dice::new(seed, "counts");
    let ladders = Vec::from_iter(LADDERS.into_iter().filter(|ladder| ladder.contains(&shape.partitions)));
    shape.counts = if dice.per_mille(per_mille) { dice.pick(&ladders).to_vec() } else { Vec::new() };
}

/// Starts the client that sets the counts, if the shape has any.
pub(super) fn start(
    simulation: &mut Simulation,
    (seed, quiet_from): (u64, Duration),
    shape: &Shape,
    endpoints: &[String],
    records: &Records,
) {
    if shape.counts.is_empty() {
        return;
    }
    let (counts, endpoints, records) = (shape.counts.clone(), endpoints.to_vec(), records.clone());
    // A drained peer keeps replicas that no other can take, and a change would drop them.
    let may_wait = !shape.drained().is_empty() && shape.peers <= COPIES;
    simulation.client("splitter", move |life| async move {
        let client = connect(&life, &endpoints).await;
        change_counts(&life, &client, (seed, quiet_from), &counts).await;
        let (until, committed) =
            (quiet_from + SETTLES_WITHIN, || survey::facts(&records).map_or(0, |it| it.generation()));
        let mut state = settled(&client, until).await;
        // The faults may have prevented every change so far.
        for count in counts.iter().cycle() {
            if records.kind != Kind::Repartition || committed() > 0 || state.is_err() {
                break;
            }
            drop(client.set_partitions(*count).await);
            sleep(POLL_INTERVAL).await;
            state = if trace::now() < until { settled(&client, until).await } else { Err("no change".to_owned()) };
        }
        let unfinished = state.err().filter(|state| !(may_wait && state.contains("too few peers")));
        records.violations.borrow_mut().extend(unfinished.map(|what| Violation { check: "repartitioning ends", what }));
        tally::operations("splits and merges", committed() as usize);
        let of_shards = |view: &MetaView| view.pipelines.all().map(|it| it.row.former_shards.len()).sum();
        tally::operations("splits of shards", survey::facts(&records).map_or(0, |view| of_shards(&view)));
    });
}

async fn change_counts(life: &Life, client: &Client, (seed, quiet_from): (u64, Duration), counts: &[u32]) {
    let mut dice = Dice::new(seed, "splitter");
    // A pipeline that is launched after the first request has more shards than partitions. Others must split theirs.
    sleep(Duration::from_millis(*dice.pick(&[0, 1_500, 2_500, 3_500]))).await;
    while trace::now() < quiet_from {
        let count = *dice.pick(counts);
        let set = client.set_partitions(count).await;
        crate::event!(&life.name, "sets {count}: {:?}", set.as_ref().map(|it| it.count).map_err(|error| error.code));
        if set.is_ok_and(|state| !state.is_settled()) {
            drop(settled(client, trace::now() + TURN).await);
        }
        sleep(Duration::from_millis(dice.between(10, 400))).await;
    }
}

/// Waits until the grid has the wanted count, or says what it has at the deadline.
async fn settled(client: &Client, until: Duration) -> Result<(), String> {
    loop {
        match client.partitioning().await {
            Ok(state) if state.is_settled() => return Ok(()),
            state if trace::now() >= until => return Err(format!("{state:?}")),
            _ => sleep(POLL_INTERVAL).await,
        }
    }
}

/// Strikes the leader of a parent while a change takes long, which the planned faults rarely do.
#[derive(Default)]
pub(super) struct Ambush {
    /// The newest change, and when it is struck.
    next: Option<(u64, Option<Duration>)>,
    strikes: usize,
}

impl Ambush {
    const MOST: usize = 4;

    pub(super) fn strike(&mut self, records: &Records) -> Option<(Fault, Duration)> {
        let view = survey::facts(records).filter(|_| self.strikes < Ambush::MOST)?;
        let change = view.pending_changes().last()?;
        let dice = |name| Dice::new(change.number ^ change.at_ms, name);
        let (_, due) =
            self.next.insert(self.next.filter(|(number, _)| *number == change.number).unwrap_or_else(|| {
                (change.number, Some(trace::now() + Duration::from_millis(dice("when").between(150, 900))))
            }));
        due.take_if(|due| *due <= trace::now())?;
        let mut dice = dice("how");
        let leader = peer::index_of(&records.leaders.leader_of(dice.pick(&change.parents).id.group().0)?);
        self.strikes += 1;
        Some(match dice.below(3) {
            0 => (Fault::Partition { side: vec![leader], clients: true }, Duration::from_millis(1_800)),
            _ => (Fault::Crash(leader, Death::Kill), Duration::from_millis(dice.between(20, 400))),
        })
    }
}
