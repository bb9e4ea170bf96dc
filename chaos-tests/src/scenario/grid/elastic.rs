//! Concurrent membership changes under load: two peers join while a third is drained and a fourth dies permanently,
//! almost simultaneously and in any order. A run in which the changes do not overlap fails.

use super::Records;
use super::shape::{Dies, Shape};
use crate::checks::Violation;
use crate::dice::Dice;
use crate::nemesis::{Death, Fault, Plan, Planned};
use crate::tally;
use std::time::Duration;

/// Peers that join.
const JOIN: usize = 2;
/// All changes: those that join, the one that is drained, and the one that dies.
pub(super) const CHANGES: usize = JOIN + 2;
/// The changes start within this time if one partition moves at a time. Concurrent moves finish sooner, so the changes
/// must then start closer together.
const WITHIN_MS: u64 = 300;
/// Maximum time that the death waits for a move.
const WAITS: Duration = Duration::from_secs(2);
/// Replicas that become voters of groups that others have formed: those that join get their share.
const NEWCOMERS: u64 = 4;

/// Draws the peers and the change that affects each.
pub(super) fn shape(mut shape: Shape, dice: &mut Dice) -> Shape {
    shape.make_plain();
    let there = dice.between(4, 5) as usize;
    // Fewer concurrent moves take longer.
    shape.moves_at_once = dice.between(1, 6) as usize;
    let (from, within) = (dice.between(4000, 6000), WITHIN_MS / shape.moves_at_once as u64);
    let mut soon = || from + dice.below(within);
    let (joins, drained_ms, dies_ms) = ([soon(), soon()], soon(), soon());
    (shape.peers, shape.founders) = (there + JOIN, 3);
    shape.starts_ms = std::iter::repeat_n(0, there).chain(joins).collect();
    let drained = dice.index(there);
    let dies = (drained + 1 + dice.index(there - 1)) % there;
    (shape.removals, shape.drains, shape.plain) = (vec![(drained, drained_ms)], true, None);
    let removed_ms = dice.per_mille(500).then(|| dies_ms + dice.between(100, 4000));
    shape.dies = Some(Dies { peer: dies, at_ms: dies_ms, removed_ms });
    shape.replace_after_ms = dice.between(500, 2500);
    (shape.partitions, shape.clients) = (dice.between(5, 9) as u32, 4);
    shape
}

/// One peer dies; in some runs messages are slow, or lost, meanwhile.
pub(super) fn plan(shape: &Shape, dice: &mut Dice, quiet_from: Duration) -> Plan {
    let Some(Dies { peer, at_ms, .. }) = shape.dies else { return Plan::calm(quiet_from) };
    let at = Duration::from_millis(at_ms);
    let death = *dice.pick(&[Death::Kill, Death::Power, Death::PowerHard]);
    // Usually it dies while the other changes are in progress, so they may lose a source replica or their leader.
    let gone = Fault::Gone { node: peer, death, amid: dice.per_mille(700) };
    let mut faults = vec![Planned { from: at, until: at + WAITS, fault: gone }];
    let weather = match dice.below(4) {
        0 => Some(Fault::Delay(Duration::from_millis(dice.between(20, 80)))),
        1 => Some(Fault::Loss(dice.between(50, 400) as u32)),
        _ => None,
    };
    let (from, until) = (at.saturating_sub(Duration::from_secs(1)), at + Duration::from_secs(3));
    faults.extend(weather.map(|fault| Planned { from, until, fault }));
    faults.sort_by_key(|planned| planned.from);
    Plan { faults, quiet_from }
}

/// Fails a run that did not exercise the intended situation.
pub(super) fn too_little(records: &Records) -> Option<Violation> {
    let changes = records.changes.borrow();
    let nothing = |what: String| Some(Violation { check: "scenario", what });
    let Some(overlap) = changes.overlap(CHANGES) else {
        return nothing(format!("the changes did not overlap: {changes:?}"));
    };
    tally::longest("time in which two joined, one was drained and one had died", overlap);
    let newcomers = records.witnessed.newcomers();
    (newcomers < NEWCOMERS)
        .then(|| format!("{newcomers} replicas became voters after others, but at least {NEWCOMERS} were expected"))
        .and_then(nothing)
}
