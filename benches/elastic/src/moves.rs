//! Polls the grid to track partition moves: which partitions move, when, and whether all moves have finished.
//!
//! Produces one time span per move. A move that starts and ends between two polls is missed, but its pause still counts
//! towards the phase.
//!
//! While a partition moves, the load focuses on it and on a control partition that does not move. Pauses that affect
//! both are not caused by the move.

use crate::stage::Stage;
use anyhow::Result;
use keystead::clock;
use keystead_node::{PartitionInfo, ReplicaState};
use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;
use std::path::Path;
use std::time::Duration;

/// Polling interval.
const POLL_INTERVAL: Duration = Duration::from_millis(100);
/// The polled peer may learn of a new move this much later, so a span starts this long before the last poll that did
/// not see the move.
const PROPAGATION_DELAY: Duration = Duration::from_millis(100);
/// A span extends this long past the first poll that no longer sees the move, because the leader may still change.
const MARGIN: Duration = Duration::from_millis(300);
/// Movement counts as finished after this long without a move, since more moves may be pending.
const STILL: Duration = Duration::from_secs(4);

/// One partition's move.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Move {
    /// Which partition.
    pub partition: u16,
    /// When it was observed in flight.
    pub span: Range<Duration>,
    /// A control partition that did not move during the span and got as many requests, if there was one.
    pub beside: Option<u16>,
}

/// The moves observed by polling. Pure.
#[derive(Debug, Default)]
pub struct Moves {
    in_flight: BTreeMap<u16, Move>,
    done: Vec<Move>,
    last: Duration,
}

impl Moves {
    /// Records the result of one poll of a grid with `partitions` partitions.
    pub fn see(&mut self, now: Duration, moving: &[u16], partitions: usize) {
        let ended: Vec<u16> = self.in_flight.keys().filter(|partition| !moving.contains(partition)).copied().collect();
        for partition in ended {
            if let Some(one) = self.in_flight.remove(&partition) {
                self.done.push(Move { span: one.span.start..now + MARGIN, ..one });
            }
        }
        for one in self.in_flight.values_mut() {
            one.beside = one.beside.filter(|beside| !moving.contains(beside));
        }
        for partition in moving.iter().copied() {
            if !self.in_flight.contains_key(&partition) {
                let beside = self.resting(partition, moving, partitions);
                let span = now.saturating_sub(POLL_INTERVAL + PROPAGATION_DELAY)..now;
                self.in_flight.insert(partition, Move { partition, span, beside });
            }
            self.last = now;
        }
    }

    /// Picks a control partition that is neither moving nor a control already. Partitions mostly move in numerical
    /// order, so a distant one will not move soon.
    fn resting(&self, partition: u16, moving: &[u16], partitions: usize) -> Option<u16> {
        let taken = |one: &u16| moving.contains(one) || self.in_flight.values().any(|other| other.beside == Some(*one));
        let partitions = partitions as u16;
        (0..partitions).map(|step| (partition + partitions / 2 + step) % partitions).find(|one| !taken(one))
    }

    /// The partitions that the load should focus on, each until the end of its span.
    fn close(&self, now: Duration) -> Vec<u16> {
        let just_done = self.done.iter().rev().take_while(|one| one.span.end > now);
        let all: BTreeSet<u16> = self
            .in_flight
            .values()
            .chain(just_done)
            .flat_map(|one| [Some(one.partition), one.beside])
            .flatten()
            .collect();
        all.into_iter().collect()
    }

    /// For how long nothing has moved.
    fn still(&self, since: Duration, now: Duration) -> Duration {
        now - self.last.max(since)
    }
}

/// Writes the spans to a file, one per line, so that they can be checked against the peers' logs. `begun_at` is the
/// start of the load in Unix milliseconds.
///
/// # Errors
/// If the file cannot be written.
pub fn keep<'a>(moves: impl IntoIterator<Item = &'a Move>, begun_at: u64, file: &Path) -> std::io::Result<()> {
    let mut lines = "from_unix_ms,until_unix_ms,partition\n".to_owned();
    for one in moves {
        let [from, until] = [one.span.start, one.span.end].map(|at| begun_at + at.as_millis() as u64);
        lines.push_str(&format!("{from},{until},{}\n", one.partition));
    }
    std::fs::write(file, lines)
}

/// Whether a replica of the partition is being added or removed.
fn moves(partition: &PartitionInfo) -> bool {
    partition.replicas.iter().any(|replica| replica.state != ReplicaState::Holding)
}

/// How many replicas the peer of this name holds.
pub fn held_by(partitions: &[PartitionInfo], name: &str) -> usize {
    let holds = |partition: &&PartitionInfo| partition.replicas.iter().any(|replica| replica.name == name);
    partitions.iter().filter(holds).count()
}

/// Polls until nothing moves and the partitions satisfy `done`. Returns the moves and the time when the last one ended.
///
/// # Errors
/// If a peer exits, or after the timeout `within`.
pub async fn follow(
    stage: &mut Stage,
    within: Duration,
    done: impl Fn(&[PartitionInfo]) -> bool,
) -> Result<(Vec<Move>, Duration)> {
    let (mut seen, begun) = (Moves::default(), stage.load.now());
    let mut shown = begun;
    loop {
        stage.fleet.check_running()?;
        // Skip a failed poll; the moves continue regardless.
        if let Ok(partitions) = stage.observer.partitions().await {
            let now = stage.load.now();
            let moving: Vec<u16> = (0u16..).zip(&partitions).filter(|(_, p)| moves(p)).map(|(at, _)| at).collect();
            seen.see(now, &moving, partitions.len());
            stage.load.focus_on(seen.close(now));
            if done(&partitions) && seen.still(begun, now) > STILL {
                return Ok((seen.done, seen.last.max(begun)));
            }
            if now > shown + Duration::from_secs(5) {
                shown = now;
                crate::points::progress(format!("  {} moves done, {} in flight", seen.done.len(), moving.len()));
            }
        }
        anyhow::ensure!(stage.load.now() < begun + within, "the moves did not finish within {within:?}");
        clock::sleep(POLL_INTERVAL).await;
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_move_spans_the_polls_that_observe_it() {
        let at = Duration::from_secs;
        let mut moves = Moves::default();
        for (now, moving) in [(1, vec![]), (2, vec![7]), (3, vec![7, 8]), (4, vec![8]), (5, vec![7]), (6, vec![])] {
            moves.see(at(now), &moving, 64);
        }
        let spans: Vec<(u16, Range<Duration>)> = moves.done.into_iter().map(|one| (one.partition, one.span)).collect();
        let from = |second| at(second) - POLL_INTERVAL - PROPAGATION_DELAY;
        let until = |second| at(second) + MARGIN;
        assert_eq!(spans, [(7, from(2)..until(4)), (8, from(3)..until(5)), (7, from(5)..until(6))]);
        assert_eq!(moves.last, at(5));
    }

    #[test]
    fn each_move_has_a_control_partition_that_does_not_move() {
        let at = Duration::from_secs;
        let mut moves = Moves::default();
        moves.see(at(1), &[1, 2], 6);
        assert_eq!(moves.close(at(1)), [1, 2, 4, 5]);
        moves.see(at(2), &[1, 2, 4], 6);
        assert_eq!(moves.close(at(2)), [1, 2, 3, 4, 5], "the first move's control partition is now moving");
        moves.see(at(3), &[], 6);
        assert_eq!(moves.close(at(3)), [1, 2, 3, 4, 5], "their spans are not over");
        assert!(moves.close(at(4)).is_empty());
        let beside: Vec<_> = moves.done.iter().map(|one| (one.partition, one.beside)).collect();
        assert_eq!(beside, [(1, None), (2, Some(5)), (4, Some(3))]);
    }
}
