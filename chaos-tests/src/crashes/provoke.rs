//! Drives an armed peer to its failpoint with ordinary operations: draining, killing peers and waiting.

use super::control::Ask;
use super::grid::{GUEST, Grid};
use super::load::Load;
use super::moving::Mover;
use super::peer::PARTITIONS;
use super::points::{How, Planned};
use super::poll_budget::PollBudget;
use keystead::clock;
use std::time::Duration;

/// Attempts to reach a failpoint.
const TRIES: u32 = 12;
/// Poll interval for the crash.
const POLL_INTERVAL: Duration = Duration::from_millis(10);
/// How long one attempt is given before the next.
const TRY: Duration = Duration::from_secs(4);
/// Writes during which a peer's log falls behind by more than is kept for it.
const GONE_ON: u64 = 2500;
/// How long a peer runs alone: shorter than the time after which it stops accepting writes.
const ALONE: Duration = Duration::from_millis(200);
/// Timeout for a number of writes to be acknowledged.
const SLOW: Duration = Duration::from_secs(30);

/// The failpoint action that crashes the process after `skip` hits.
pub(super) fn crash(skip: u32) -> String {
    if skip == 0 { "return(crash)".to_owned() } else { format!("{skip}*off->return(crash)") }
}

/// Brings a peer to its point, if it comes to it; its deaths are noted as they happen.
pub(super) async fn to_the_point(grid: &mut Grid, load: &mut Load, planned: &Planned) -> anyhow::Result<()> {
    // A log is quiet during a move only if the move is stuck, and such a move is abandoned before a second pause.
    let needs_stuck_move = planned.how == How::Pauses && grid.mover.is_some();
    let actions = crash(if needs_stuck_move { 0 } else { planned.skip });
    match planned.how {
        How::Alone => {
            for _ in 0..TRIES {
                grid.until_leads(planned.peer).await;
                leave(grid, load, planned).await?;
                // A move can take seconds to begin while a peer is dead, and the logs must not be purged meanwhile.
                load.pause().await;
                grid.until_moving().await;
                load.go_on();
                grid.start_peer(planned.peer, Some((planned.point, &actions)))?;
                if ends(grid, &[planned.peer]).await {
                    return Ok(());
                }
                grid.start_all().await?;
            }
            return Ok(());
        }
        How::Splits => {
            for peer in &mut grid.peers {
                peer.ask(&Ask::Arm(planned.point.to_owned(), actions.clone())).await?;
            }
            wait(grid, load, planned, &Vec::from_iter(0..=GUEST)).await;
            // Another peer may come to the point meanwhile. It must have ended before the dead ones are started again.
            for peer in &mut grid.peers {
                if !peer.has_ended() {
                    drop(peer.ask(&Ask::Disarm(planned.point.to_owned())).await);
                }
            }
            clock::sleep(Duration::from_secs(1)).await;
            return Ok(());
        }
        How::Absence if grid.mover.is_some() => {
            // While one of the four peers is down, the only possible moves are those that fill an empty guest.
            grid.stop_moves().await;
            grid.empty_guest().await?;
            leave(grid, load, planned).await?;
            grid.start_moves().await;
            // Otherwise they would end, and replace the peer's replicas, before it has started.
            grid.peers[GUEST].kill().await;
            grid.start_peer(planned.peer, Some((planned.point, &actions)))?;
        }
        How::Start | How::Absence => {
            leave(grid, load, planned).await?;
            grid.until_moving().await;
            grid.start_peer(planned.peer, Some((planned.point, &actions)))?;
        }
        how => {
            if how == How::Moves && planned.peer != GUEST {
                // Only leaders add new replicas and send them data.
                grid.until_leads(planned.peer).await;
            }
            if let Some(mover) = grid.mover.as_ref().filter(|_| needs_stuck_move) {
                mover.until_moving_to_guest().await;
                grid.peers[GUEST].kill().await;
            }
            grid.until_moving().await;
            drop(grid.peers[planned.peer].ask(&Ask::Arm(planned.point.to_owned(), actions)).await?);
        }
    }
    wait(grid, load, planned, &[planned.peer]).await;
    Ok(())
}

/// The bootstrap peer that may be killed to drive a peer to its failpoint.
pub(super) fn killed(planned: &Planned) -> Option<usize> {
    let lead_others = planned.how == How::Moves && planned.peer != GUEST;
    (planned.how == How::Elections || lead_others).then(|| victim(planned))
}

/// The bootstrap peer that is killed first to force elections.
fn victim(planned: &Planned) -> usize {
    (0..GUEST).find(|at| *at != planned.peer).unwrap_or_default()
}

/// Stops the peer so that it reaches its failpoint on restart.
async fn leave(grid: &mut Grid, load: &mut Load, planned: &Planned) -> anyhow::Result<()> {
    let others = || (0..=GUEST).filter(|at| *at != planned.peer);
    match planned.how {
        How::Absence => {
            grid.peers[planned.peer].kill().await;
            load.more(GONE_ON, SLOW).await;
        }
        How::Alone => {
            // Entries that it appends while the others are dead exist only here. Paused peers would receive them from
            // their sockets on resuming.
            for at in others() {
                grid.peers[at].kill().await;
            }
            load.write_everywhere(ALONE).await;
            grid.peers[planned.peer].kill().await;
            for at in others() {
                grid.start_peer(at, None)?;
            }
            // Not so long that their logs would be purged: then a snapshot would come instead.
            load.more(100, SLOW).await;
        }
        _ => grid.peers[planned.peer].kill().await,
    }
    Ok(())
}

/// Keeps provoking the failpoint until one of the `watched` peers exits.
pub(super) async fn wait(grid: &mut Grid, load: &mut Load, planned: &Planned, watched: &[usize]) -> bool {
    for tried in 0..TRIES {
        provoke_once(grid, load, planned, watched, tried).await;
        if ends(grid, watched).await {
            return true;
        }
    }
    false
}

/// Whether one of these ends within the time of an attempt.
async fn ends(grid: &mut Grid, watched: &[usize]) -> bool {
    let mut polls = PollBudget::of(TRY, POLL_INTERVAL);
    while polls.next().await {
        let amid = grid.mover.as_ref().is_some_and(Mover::is_moving);
        if watched.iter().any(|at| grid.peers[*at].has_ended()) {
            grid.died_during_move = amid;
            return true;
        }
    }
    false
}

/// Restarts a bootstrap peer, so that the remaining peers take over its leaderships.
async fn elect(grid: &mut Grid, other: usize) {
    grid.peers[other].kill().await;
    clock::sleep(Duration::from_millis(300)).await;
    drop(grid.start_peer(other, None));
}

/// One attempt. Errors are expected while peers crash; the caller retries.
async fn provoke_once(grid: &mut Grid, load: &mut Load, planned: &Planned, watched: &[usize], tried: u32) {
    // The peers take turns, because one may lead only partitions that are of no use to the watched peer.
    let mut others = (0..GUEST).filter(|at| !watched.contains(at)).cycle();
    let other = others.nth(tried as usize).unwrap_or_else(|| victim(planned));
    match planned.how {
        // The moves may have replaced the peer's replicas before the guest was killed. Further moves bring them back.
        How::Absence if tried > 0 && grid.peers[GUEST].has_ended() => drop(grid.start_peer(GUEST, None)),
        How::Writes | How::Absence | How::Start | How::Alone => {}
        How::Pauses => {
            load.pause().await;
            clock::sleep(Duration::from_millis(300)).await;
            load.go_on();
        }
        How::Elections => {
            grid.until_leads(other).await;
            elect(grid, other).await;
        }
        How::Splits => {
            let has_all = grid.client.partitioning().await.is_ok_and(|state| state.wanted == PARTITIONS);
            drop(grid.client.set_partitions(if has_all { PARTITIONS / 2 } else { PARTITIONS }).await);
        }
        How::Moves => {
            // Always the same few partitions move, chosen by the peers' random ids. A peer that leads none of them
            // never takes part, so force elections.
            if tried > 0 && planned.peer != GUEST {
                elect(grid, other).await;
            }
            if grid.mover.is_none() {
                let drained = !grid.guest_drained;
                drop(clock::timeout(TRY, grid.drain_guest(drained)).await);
            }
        }
    }
}
