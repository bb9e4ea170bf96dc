//! Draws the ring after the split and the kill, during the join and at the end. All pictures but the last go to standard
//! error. A picture whose data does not arrive in time is skipped, so that it never blocks the demo.

use super::drive::Kill;
use crate::cli::local::Peers;
use crate::cli::render::paint::Paint;
use crate::cli::render::ring;
use crate::cli::render::ring::Track;
use crate::client::Client;
use crate::clock::{self, Instant};
use keystead_node::{PartitionInfo, ReplicaState};
use std::io::{IsTerminal, Write, stderr};
use std::time::Duration;

/// Timeout for fetching the partitions.
const FETCH_TIMEOUT: Duration = Duration::from_secs(2);
/// Interval between checks for a move to the joining peer.
const POLL_INTERVAL: Duration = Duration::from_millis(50);
/// How long to wait for such a move.
const MOVES_WITHIN: Duration = Duration::from_secs(10);
/// Maximum number of moves listed.
const MOVES: usize = 4;

/// Draws the ring, if enabled.
#[derive(Clone, Copy, Debug)]
pub(super) struct Scenes {
    /// Whether pictures and messages are shown.
    pub(super) shown: bool,
}

impl Scenes {
    /// Prints a status message on standard error.
    pub(super) fn say(self, text: &str) {
        if self.shown {
            drop(writeln!(stderr(), "{text}"));
        }
    }

    /// Names each split as it begins, and draws the ring after the last.
    pub(super) async fn split(self, client: &Client, peers: &Peers) {
        let mut told = Vec::new();
        loop {
            let Some(state) = client.partitioning().await.ok().filter(|_| self.shown) else { return };
            if state.is_settled() {
                break;
            }
            for change in state.changes.iter().map(ToString::to_string) {
                if !told.contains(&change) {
                    self.say(&format!("{}Under load, {change}.", clear_line()));
                    told.push(change);
                }
            }
            clock::sleep(POLL_INTERVAL).await;
        }
        let Some(partitions) = self.fetch_partitions(client).await else { return };
        draw(&partitions, peers, vec![format!("The partitions have split into {}.", partitions.len())]);
    }

    /// Draws the ring just after the kill.
    pub(super) async fn killed(self, client: &Client, peers: &Peers, kill: &Kill) {
        let Some(partitions) = self.fetch_partitions(client).await else { return };
        let without = partitions.iter().filter(|partition| partition.leader.is_none()).count();
        let told = match without {
            0 => "all of them have a new leader already".to_owned(),
            some => format!("{some} have no leader at this moment"),
        };
        let led = format!("{} was killed. It led {} of {} partitions;", kill.peer, kill.led, kill.partitions);
        draw(&partitions, peers, vec![led, told]);
    }

    /// Draws the ring as soon as a replica moves to the joining peer.
    pub(super) async fn joins(self, client: &Client, peers: &Peers, joined: &str) {
        let deadline = Instant::now() + MOVES_WITHIN;
        while let Some(partitions) = self.fetch_partitions(client).await
            && Instant::now() < deadline
        {
            let comes = |partition: &PartitionInfo| {
                let mut replicas = partition.replicas.iter();
                replicas.any(|replica| replica.name == joined && replica.state == ReplicaState::Coming)
            };
            if partitions.iter().any(comes) {
                let mut middle = vec![format!("{joined} has joined. What moves now:")];
                middle.extend(ring::moves(&partitions, MOVES));
                return draw(&partitions, peers, middle);
            }
            clock::sleep(POLL_INTERVAL).await;
        }
    }

    /// Returns the final picture of the ring.
    pub(super) async fn end(self, client: &Client, peers: &Peers) -> String {
        let Some(partitions) = self.fetch_partitions(client).await else { return String::new() };
        let mut middle = vec!["in the end".to_owned()];
        middle.extend(ring::moves(&partitions, MOVES));
        picture(&partitions, peers, &middle, Paint::for_stdout())
    }

    async fn fetch_partitions(self, client: &Client) -> Option<Vec<PartitionInfo>> {
        if !self.shown {
            return None;
        }
        clock::timeout(FETCH_TIMEOUT, client.partitions()).await.ok()?.ok()
    }
}

fn picture(partitions: &[PartitionInfo], peers: &Peers, middle: &[String], paint: Paint) -> String {
    let track = |peer: &std::sync::Arc<crate::cli::local::Peer>| Track {
        name: peer.name.clone(),
        is_reachable: !peer.has_ended(),
    };
    let tracks: Vec<Track> = peers.all().iter().map(track).collect();
    format!("{}{:6}{}\n", ring::picture(partitions, &tracks, middle, paint), "", ring::LEGEND)
}

/// Clears the progress line, which the cursor is on.
fn clear_line() -> &'static str {
    if stderr().is_terminal() { "\r\x1b[K" } else { "" }
}

fn draw(partitions: &[PartitionInfo], peers: &Peers, middle: Vec<String>) {
    let clear = clear_line();
    // Best effort, like the progress line: write errors are ignored.
    drop(write!(stderr(), "{clear}{}", picture(partitions, peers, &middle, Paint::for_stderr())));
    drop(stderr().flush());
}
