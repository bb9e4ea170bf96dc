//! Variants of the grid scenario that each stress a situation that the general one rarely reaches.

use super::clients::CYCLE_MS;
use super::shape::{CALM_MS, Shape};
use super::{QUIET_FROM, Records, churn, elastic, pipelines, repartition};
use crate::checks::Violation;
use crate::dice::Dice;
use crate::nemesis::{Fault, Plan, Planned, RESTS, Spot};
use std::time::Duration;

/// What kind of run it is.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(super) enum Kind {
    /// A bit of everything, with the plain faults.
    #[default]
    General,
    /// Swarms of all kinds of faults, bootstrap under faults, hot keys, large values, and two departing peers.
    Harsh,
    /// Disks acknowledge syncs without doing them.
    LyingDisks,
    /// Some of many in-flight proposals are lost or delayed between an executor and Raft. Needs the feature `faults`.
    LateProposals,
    /// Replicas constantly receive snapshots, and are read while they catch up to a snapshot's end.
    LocalReads,
    /// As `LocalReads`, with one peer after another cut off until it needs a snapshot, and with slow messages.
    CatchUp,
    /// Three peers, one of which finds a flipped bit in its log when it restarts.
    DamagedLog,
    /// Five fixed peers; one fault hits only some partitions.
    Apart,
    /// Peers join and go; messages are slow, and nothing else breaks.
    Moves,
    /// As `Moves`, with slow disks on the peers that join, so that new replicas lag.
    SlowJoins,
    /// Two peers join while a third is drained and a fourth dies permanently.
    Elastic,
    /// As `Harsh`, with partitions that move all the time.
    HarshMoving,
    /// As `Harsh`, with partitions that split and merge all the time.
    Repartition,
    /// Many partitions with little to do: most are parked when something breaks.
    Idle,
    /// A pipeline runs while peers fail, join and leave.
    Pipelines,
}

/// One in this many proposals is lost.
#[cfg(feature = "faults")]
const LOSE_EVERY: u64 = 20;

/// The longest delay of a message in `Moves`.
const DELAY: Duration = Duration::from_millis(60);

/// When the first fault of `Idle` begins: partitions have had the longest time to park.
const END_OF_A_PAUSE_MS: u64 = 3 * CYCLE_MS - 100;

/// Minimum counts for a run of the matching kind.
const LOCAL_READS: u64 = 1000;
const NEWCOMERS: u64 = 1;
const PARKED: u64 = 5;
#[cfg(feature = "faults")]
const LOST: u64 = 5;

impl Kind {
    /// The grid for this seed.
    pub(super) fn shape(self, seed: u64) -> Shape {
        let mut shape = Shape::draw(seed);
        let mut dice = Dice::new(seed, "harsher");
        match self {
            Kind::General | Kind::LyingDisks => shape.make_plain(),
            Kind::Harsh => {}
            Kind::LateProposals => {
                #[cfg(feature = "faults")]
                keystead_base::planted::lose_proposals(LOSE_EVERY);
                (shape.partitions, shape.clients) = (1, 6);
            }
            Kind::LocalReads => {
                (shape.peers, shape.founders, shape.starts_ms) = (3, 3, vec![0; 3]);
                (shape.partitions, shape.removals) = (dice.between(1, 2) as u32, Vec::new());
                (shape.checkpoint_bytes, shape.max_lag_entries) = (2 << 10, 5);
            }
            Kind::CatchUp => {
                shape = Kind::LocalReads.shape(seed);
                (shape.partitions, shape.clients, shape.hot_per_mille) = (1, 6, 0);
            }
            Kind::DamagedLog => {
                shape.make_plain();
                (shape.peers, shape.founders, shape.starts_ms) = (3, 3, vec![0; 3]);
                shape.removals.clear();
            }
            Kind::SlowJoins => shape = Kind::Moves.shape(seed),
            Kind::Apart => {
                (shape.peers, shape.founders, shape.starts_ms) = (5, 3, vec![0; 5]);
                (shape.partitions, shape.removals, shape.plain) = (dice.between(6, 8) as u32, Vec::new(), None);
                // Do not replace unreachable peers: a move would also move the leadership.
                shape.replace_after_ms = 60_000;
            }
            Kind::Moves => {
                let joins = dice.between(1, 2) as usize;
                (shape.peers, shape.founders) = (3 + joins, 3);
                shape.starts_ms =
                    (0..shape.peers).map(|at| if at < 3 { 0 } else { dice.between(5000, 8000) }).collect();
                shape.removals = vec![(dice.index(3), dice.between(5000, 10_000))];
                shape.checkpoint_bytes = 2 << 10;
                // Few, long logs, so that a new replica has a lot to catch up on.
                (shape.partitions, shape.clients) = (dice.between(1, 2) as u32, 4);
            }
            Kind::Elastic => shape = elastic::shape(shape, &mut dice),
            Kind::HarshMoving => {
                shape = churn::shape(shape, &mut dice);
                repartition::draw(&mut shape, seed, 300);
            }
            Kind::Repartition => repartition::draw(&mut shape, seed, 1_000),
            Kind::Pipelines => {
                shape = pipelines::shape(shape, &mut dice);
                repartition::draw(&mut shape, seed, 400);
            }
            Kind::Idle => {
                // Clients work only a fifth of the time.
                (shape.partitions, shape.clients) = (dice.between(6, 10) as u32, 6);
                (shape.park_after_ms, shape.naps) = (dice.between(50, 300), true);
                // Leaders are balanced about three seconds after a join, which wakes their partitions.
                let joins_early = shape.starts_ms.iter().any(|start| (1..=CYCLE_MS).contains(start));
                shape.calm_ms = END_OF_A_PAUSE_MS + if joins_early { CYCLE_MS } else { 0 };
                // The moves of a join would keep partitions awake until the first fault.
                for start in shape.starts_ms.iter_mut().filter(|start| **start > CYCLE_MS) {
                    *start = shape.calm_ms.max(*start);
                }
            }
        }
        if matches!(self, Kind::LateProposals | Kind::LocalReads | Kind::Repartition) {
            // Bootstrap needs every founder, so early faults could prevent it for the whole run.
            shape.calm_ms = shape.calm_ms.max(CALM_MS);
        }
        shape
    }

    /// Whether all kinds of faults strike in swarms.
    pub(super) fn is_harsh(self) -> bool {
        matches!(self, Kind::Harsh | Kind::HarshMoving | Kind::Repartition)
    }

    /// Fails a run that hardly exercised the situation that its kind targets.
    pub(super) fn too_little(self, records: &Records) -> Option<Violation> {
        let (what, happened, fewest) = match self {
            Kind::LocalReads | Kind::CatchUp => ("local reads", records.local.borrow().len() as u64, LOCAL_READS),
            Kind::Moves | Kind::SlowJoins => {
                ("replicas that became voters after others", records.witnessed.newcomers(), NEWCOMERS)
            }
            Kind::Idle => ("partitions that rested when something broke", *records.rested.borrow(), PARKED),
            #[cfg(feature = "faults")]
            Kind::LateProposals => ("proposals lost", keystead_base::planted::proposals_lost(), LOST),
            Kind::Elastic => return elastic::too_little(records),
            _ => return None,
        };
        let says = || format!("{what}: {happened}, and {fewest} were to be seen at least");
        (happened < fewest).then(|| Violation { check: "scenario", what: says() })
    }

    /// The faults, given those of a general run.
    pub(super) fn plan(self, seed: u64, shape: &Shape, mut plan: Plan) -> Plan {
        let mut dice = Dice::new(seed, "variant");
        match self {
            Kind::Moves => {
                // No fault that could block an election, so no replica lags for long.
                plan.faults.iter_mut().for_each(|planned| planned.fault = Fault::Delay(DELAY));
            }
            Kind::Elastic => return elastic::plan(shape, &mut Dice::new(seed, "elastic"), QUIET_FROM),
            Kind::CatchUp => plan.faults = outages(shape, &mut dice),
            Kind::DamagedLog => plan.faults = damage(shape, &mut dice),
            Kind::SlowJoins => plan.faults = slow_joins(shape, &mut dice),
            // Later faults may find a grid that is still recovering, and thus not parked.
            Kind::Idle => plan.faults[0].from = Duration::from_millis(shape.calm_ms),
            _ => {}
        }
        plan
    }
}

fn millis(dice: &mut Dice, low: u64, high: u64) -> Duration {
    Duration::from_millis(dice.between(low, high))
}

/// Cuts off one peer after another. Messages are slow when it returns, so that rows change during its snapshot.
fn outages(shape: &Shape, dice: &mut Dice) -> Vec<Planned> {
    let (mut faults, mut from) = (Vec::new(), Duration::from_millis(shape.calm_ms));
    loop {
        let back = from + millis(dice, 600, 900);
        let until = back + millis(dice, 600, 900);
        if until > QUIET_FROM {
            return faults;
        }
        faults.push(Planned { from, until: back, fault: Fault::Clog(dice.index(shape.peers)) });
        faults.push(Planned { from: back, until, fault: Fault::Delay(millis(dice, 10, 60)) });
        from = until;
    }
}

/// Isolates a peer until its log is sealed, and then flips a bit of that log.
fn damage(shape: &Shape, dice: &mut Dice) -> Vec<Planned> {
    let (node, from) = (dice.index(shape.peers), millis(dice, 4000, 9000));
    let until = from + RESTS + millis(dice, 50, 2000);
    let spot = if dice.per_mille(500) { Spot::LogEnd(dice.next_u64()) } else { Spot::Log(dice.next_u64()) };
    vec![
        Planned { from, until, fault: Fault::Rest(node) },
        Planned { from: from + RESTS, until, fault: Fault::Rot(node, spot) },
    ]
}

/// Slows the disks of the peers that join.
fn slow_joins(shape: &Shape, dice: &mut Dice) -> Vec<Planned> {
    let from = Duration::from_millis(shape.calm_ms);
    let slow = |node| Planned { from, until: QUIET_FROM, fault: Fault::SlowDisk(node, millis(dice, 150, 400)) };
    (shape.founders..shape.peers).map(slow).collect()
}
