//! The rounds of the crash suite: one peer at each failpoint, then all peers at some, then full disks. After each round
//! the clients pause and the data, the peers' logs and every exit are checked.

use super::control::Ask;
use super::full;
use super::grid::{GUEST, Grid};
use super::load::Load;
use super::moving::Mover;
use super::points::{How, PLAN, Planned};
use super::poll_budget::PollBudget;
use super::process::Death;
use super::provoke;
use super::table::{Row, Table};
use crate::alarms::alarms;
use anyhow::bail;
use keystead::clock::Instant;
use std::path::PathBuf;
use std::time::Duration;

/// With all peers armed, how long the others get to reach the failpoint after the first crash.
const OTHERS: Duration = Duration::from_millis(1500);
/// Acknowledged writes before a round's fault, so that it meets a grid at work.
const WARM: u64 = 30;
/// Attempts to make a crash coincide with a move. At a failpoint just at a move's start or after its end, a poll shows
/// a move in only about two attempts of five.
const TRIES: u32 = 25;
/// The attempts vary the hits that a failpoint skips, in a cycle of this length. A longer one would take too long to
/// reach its hits, or halve every count to zero. Small counts reach zero within this one.
const HITS: u32 = 5;
/// Timeout for the warm-up writes.
const SLOW: Duration = Duration::from_secs(30);

/// Which rounds are run, and where.
#[derive(Clone, Debug)]
pub struct Options {
    /// The failpoints to test; empty means all.
    pub points: Vec<String>,
    /// Partitions are kept moving in each round.
    pub moving: bool,
    /// This crate's program: the peers are processes of it.
    pub program: PathBuf,
    /// Where the peers keep their data and logs.
    pub dir: PathBuf,
}

impl Options {
    fn wants(&self, point: &str) -> bool {
        self.points.is_empty() || self.points.iter().any(|wanted| wanted == point)
    }
}

/// Runs the rounds and reports each as it ends.
///
/// # Errors
/// If the grid cannot start or a failpoint is unknown.
pub async fn run(options: &Options, mut told: impl FnMut(&Row)) -> anyhow::Result<Table> {
    let known = |point: &String| PLAN.iter().any(|planned| planned.point == point) || full::NAMES.contains(&&**point);
    if let Some(unknown) = options.points.iter().find(|point| !known(point)) {
        bail!("there is no failpoint {unknown:?}");
    }
    let mut grid = Grid::start(&options.program, &options.dir).await?;
    let mut load = Load::start(&grid.client);
    let mut table = Table::default();
    let mut add = |table: &mut Table, row: Row| {
        told(&row);
        table.rows.push(row);
    };
    let one = PLAN.iter().map(|planned| (planned, false));
    let all = PLAN.iter().filter(|planned| planned.all).map(|planned| (planned, true));
    for (planned, all) in one.chain(all).filter(|(planned, _)| options.wants(planned.point)) {
        let row = match options.moving {
            true => moving_round(&mut grid, &mut load, planned, all).await,
            false => round(&mut grid, &mut load, planned, all).await,
        };
        add(&mut table, row);
    }
    for name in full::NAMES.iter().filter(|name| options.wants(name)) {
        if options.moving {
            grid.start_moves().await;
        }
        let row = full_round(&mut grid, &mut load, name).await;
        add(&mut table, row);
    }
    Ok(table)
}

/// A round that must crash during a move; repeated if it had no finding, but missed the moves.
async fn moving_round(grid: &mut Grid, load: &mut Load, first: &Planned, all: bool) -> Row {
    let mut repeats = 0;
    loop {
        let moves = grid.start_moves().await;
        let mut row = round(grid, load, &attempt(first, repeats), all).await;
        // If no move even begins, further attempts would only wait for one.
        if row.amid || !moves || repeats + 1 == TRIES || !row.findings.is_empty() {
            row.findings.extend((!row.amid).then(|| "nothing moved when the peer died".to_owned()));
            return Row { repeats, ..row };
        }
        repeats += 1;
    }
}

/// The plan of a round that has missed the moves `repeats` times.
fn attempt(first: &Planned, repeats: u32) -> Planned {
    let skip = match first.how {
        // The first hits of a move can come before a poll has shown it.
        How::Moves => first.skip + repeats % HITS,
        // After the same number of hits, the crash would fall into the same pause between two moves.
        _ => first.skip >> (repeats % HITS),
    };
    Planned { skip, ..*first }
}

/// Counters at the start of a round.
struct Before {
    acknowledged: u64,
    restarts: u32,
}

impl Before {
    fn of(grid: &Grid, load: &Load) -> Before {
        let restarts = grid.peers.iter().map(|peer| peer.restarts).sum();
        Before { acknowledged: load.acknowledged(), restarts }
    }

    fn into_row(self, grid: &Grid, load: &Load, row: Row) -> Row {
        let restarts: u32 = grid.peers.iter().map(|peer| peer.restarts).sum();
        Row { restarts: restarts - self.restarts, operations: load.acknowledged() - self.acknowledged, ..row }
    }
}

/// One round: reach the failpoint, crash, restart and verify.
async fn round(grid: &mut Grid, load: &mut Load, planned: &Planned, all: bool) -> Row {
    let before = Before::of(grid, load);
    let armed = if all { "all".to_owned() } else { grid.peers[planned.peer].name.clone() };
    let mut row = Row { point: planned.point.to_owned(), armed, ..Row::default() };
    load.more(WARM, SLOW).await;
    let begun = Instant::now();
    let done = match all {
        true => everywhere(grid, load, planned).await,
        false => provoke::to_the_point(grid, load, planned).await,
    };
    row.findings.extend(done.err().map(|error| format!("{error:#}")));
    row.seconds[0] = begun.elapsed().as_secs_f64();
    row.amid = std::mem::take(&mut grid.died_during_move);
    verify(grid, load, (&[planned.point], &[]), &mut row).await;
    before.into_row(grid, load, row)
}

/// Arms all peers; when one has died, those that live on are killed a little later.
async fn everywhere(grid: &mut Grid, load: &mut Load, planned: &Planned) -> anyhow::Result<()> {
    for peer in &mut grid.peers {
        peer.ask(&Ask::Arm(planned.point.to_owned(), provoke::crash(planned.skip))).await?;
    }
    // The peer that is killed to force elections is only armed until its first restart and is not waited for. If it
    // reaches the failpoint first, that counts.
    let killed = provoke::killed(planned);
    let watched: Vec<usize> = (0..grid.peers.len()).filter(|at| Some(*at) != killed).collect();
    let first = provoke::wait(grid, load, planned, &watched).await;
    let mut polls = PollBudget::of(OTHERS, Duration::from_millis(10));
    while first && (0..GUEST).any(|at| !grid.peers[at].has_ended()) && polls.next().await {}
    for peer in &mut grid.peers {
        peer.kill().await;
    }
    Ok(())
}

/// A round's failpoints, and the log lines of a peer that hits one and survives.
type Points<'a> = (&'a [&'a str], &'a [&'a str]);

/// Restarts dead peers, pauses the clients and runs all checks.
async fn verify(grid: &mut Grid, load: &mut Load, points: Points<'_>, row: &mut Row) {
    let begun = Instant::now();
    // A peer that is started again is not armed any more.
    for peer in &mut grid.peers {
        for point in points.0 {
            if !peer.has_ended() {
                drop(peer.ask(&Ask::Disarm((*point).to_owned())).await);
            }
        }
    }
    let started = grid.start_all().await;
    grid.stop_moves().await;
    if let Err(error) = started {
        row.findings.push(format!("not started again: {error:#}"));
    }
    if !load.more(WARM, SLOW).await {
        row.findings.push(format!("writes no longer make progress: {:?}", load.errors()));
    }
    row.seconds[1] = begun.elapsed().as_secs_f64();
    let begun = Instant::now();
    load.pause().await;
    row.findings.extend(grid.wait_until_settled().await);
    row.findings.extend(load.check().await);
    load.go_on();
    row.seconds[2] = begun.elapsed().as_secs_f64();
    for peer in &mut grid.peers {
        let (deaths, said) = peer.end_round();
        judge_peer(&peer.name, &deaths, &said, points, row);
    }
    if !row.reached {
        row.findings.push("no peer reached the failpoint".to_owned());
    }
}

/// Checks a peer's exits and log for one round. Crashes at the round's failpoints are expected; other exits, panics and
/// internal errors are findings.
fn judge_peer(name: &str, deaths: &[Death], said: &str, (points, signs): Points<'_>, row: &mut Row) {
    for death in deaths {
        match &death.point {
            Some(point) if points.contains(&point.as_str()) => row.died += 1,
            _ => row.findings.push(format!("{name} died elsewhere, {}", death.how)),
        }
    }
    row.reached |= row.died > 0 || signs.iter().any(|sign| said.contains(sign));
    row.findings.extend(alarms(said).into_iter().map(|line| format!("{name} said: {line}")));
}

/// A round with a full disk.
async fn full_round(grid: &mut Grid, load: &mut Load, name: &str) -> Row {
    let before = Before::of(grid, load);
    let mut row = Row { point: name.to_owned(), armed: full::armed(name).to_owned(), ..Row::default() };
    load.more(WARM, SLOW).await;
    let begun = Instant::now();
    // Moves in progress hit the full disk; no new ones start.
    row.amid = grid.mover.as_ref().is_some_and(Mover::is_moving);
    grid.stop_moves().await;
    match full::round(grid, load, name).await {
        Ok(found) => row.findings.extend(found),
        Err(error) => row.findings.push(format!("{error:#}")),
    }
    row.seconds[0] = begun.elapsed().as_secs_f64();
    verify(grid, load, (full::POINTS, full::signs(name)), &mut row).await;
    before.into_row(grid, load, row)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn attempts_cycle_through_hits_near_the_planned_one() {
        let skips = |how, skip| -> Vec<u32> {
            let first = Planned { point: "point", peer: 0, how, skip, all: false };
            (0..TRIES).map(|repeats| attempt(&first, repeats).skip).collect()
        };
        assert_eq!(skips(How::Moves, 1), [1, 2, 3, 4, 5].repeat(5));
        assert_eq!(skips(How::Absence, 100), [100, 50, 25, 12, 6].repeat(5));
    }

    #[test]
    fn deaths_at_the_point_are_planned_and_everything_else_is_a_finding() {
        let death = |point: Option<&str>| Death { point: point.map(str::to_owned), how: "signal: 6".to_owned() };
        let judge = |deaths: &[Death], said: &str| {
            let mut row = Row::default();
            judge_peer("n1", deaths, said, (&["roll-before-create"], &["disk full"]), &mut row);
            (row.reached, row.died, row.findings.len())
        };
        let here = "failpoint roll-before-create: the process ends here\n";
        let planned = death(Some("roll-before-create"));
        assert_eq!(judge(&[planned.clone(), planned.clone()], &here.repeat(2)), (true, 2, 0));
        assert_eq!(judge(&[], ""), (false, 0, 0));
        assert_eq!(judge(&[death(None)], ""), (false, 0, 1), "a death elsewhere");
        assert_eq!(judge(&[planned, death(Some("apply-before"))], here), (true, 1, 1), "at another point");
        assert_eq!(judge(&[], "thread 'a' panicked at src/x.rs:1\n"), (false, 0, 1), "a panic");
        assert_eq!(judge(&[], "WARN KS9001: it cannot be\n"), (false, 0, 1), "a bug");
        assert_eq!(judge(&[], "WARN disk: disk full\n"), (true, 0, 0), "reached, and lived on");
    }
}
