//! The ring at the moments that matter: when a peer was killed, when the joined one takes its part, and at the
//! end. In: a client and the peers. Out: pictures, two on standard error beside the progress, the last as text.
//! What cannot be seen in time is left out: the demo never waits for a picture.

use super::drive::Kill;
use crate::cli::local::Peers;
use crate::cli::paint::Paint;
use crate::cli::ring::{self, Track};
use crate::client::Client;
use crate::clock::{self, Instant};
use crate::node::{PartitionInfo, ReplicaState};
use std::io::{IsTerminal, Write, stderr};
use std::time::Duration;

/// How long a look at the partitions may take.
const LOOK: Duration = Duration::from_secs(2);
/// Between two looks whether the joined peer gets something.
const PAUSE: Duration = Duration::from_millis(50);
/// How long that may take.
const MOVES_WITHIN: Duration = Duration::from_secs(10);
/// Moves that are named.
const MOVES: usize = 4;

/// Shows the ring, or nothing.
#[derive(Clone, Copy, Debug)]
pub(super) struct Scenes {
    /// Whether people look on.
    pub(super) shown: bool,
}

impl Scenes {
    /// Says what happens next, on standard error.
    pub(super) fn say(self, text: &str) {
        if self.shown {
            drop(writeln!(stderr(), "{text}"));
        }
    }

    /// Just after the kill.
    pub(super) async fn killed(self, client: &Client, peers: &Peers, kill: &Kill) {
        let Some(partitions) = self.look(client).await else { return };
        let without = partitions.iter().filter(|partition| partition.leader.is_none()).count();
        let told = match without {
            0 => "all of them have a new leader already".to_owned(),
            some => format!("{some} have no leader at this moment"),
        };
        let led = format!("{} was killed. It led {} of {} partitions;", kill.peer, kill.led, kill.partitions);
        draw(&partitions, peers, vec![led, told]);
    }

    /// As soon as the joined peer gets something.
    pub(super) async fn joins(self, client: &Client, peers: &Peers, joined: &str) {
        let give_up = Instant::now() + MOVES_WITHIN;
        while let Some(partitions) = self.look(client).await
            && Instant::now() < give_up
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
            clock::sleep(PAUSE).await;
        }
    }

    /// The ring as it is in the end.
    pub(super) async fn end(self, client: &Client, peers: &Peers) -> String {
        let Some(partitions) = self.look(client).await else { return String::new() };
        let mut middle = vec!["in the end".to_owned()];
        middle.extend(ring::moves(&partitions, MOVES));
        picture(&partitions, peers, &middle, Paint::for_stdout())
    }

    async fn look(self, client: &Client) -> Option<Vec<PartitionInfo>> {
        if !self.shown {
            return None;
        }
        clock::timeout(LOOK, client.partitions()).await.ok()?.ok()
    }
}

fn picture(partitions: &[PartitionInfo], peers: &Peers, middle: &[String], paint: Paint) -> String {
    let track =
        |peer: &std::sync::Arc<crate::cli::local::Peer>| Track { name: peer.name.clone(), is_there: !peer.has_ended() };
    let tracks: Vec<Track> = peers.all().iter().map(track).collect();
    format!("{}{:6}{}\n", ring::picture(partitions, &tracks, middle, paint), "", ring::LEGEND)
}

fn draw(partitions: &[PartitionInfo], peers: &Peers, middle: Vec<String>) {
    // The progress stands on the line that the cursor is in.
    let clear = if stderr().is_terminal() { "\r\x1b[K" } else { "" };
    // A courtesy, like the progress: if nobody can see it the demo goes on.
    drop(write!(stderr(), "{clear}{}", picture(partitions, peers, &middle, Paint::for_stderr())));
    drop(stderr().flush());
}
