//! Code shared by both demo modes: a run's inputs, the kill and the join during it, and its outcomes.

use super::event::Event;
use super::readings::StateReads;
use super::scenes::Scenes;
use crate::cli::local::Peers;
use crate::client::Client;
use crate::clock::{self, Instant};
use crate::error::{Error, Result};
use std::collections::BTreeMap;
use std::time::Duration;
use tokio::sync::watch;

/// The victim is chosen at this percentage of the events, so that choosing does not delay the kill.
const CHOOSE_PERCENT: usize = 35;
/// The partitions begin to split at this percentage of the events.
const SPLIT_PERCENT: usize = 1;
const SPLIT_INTO: u32 = 12;
/// The victim is killed at this percentage of the events.
const KILL_PERCENT: usize = 40;
/// Another peer joins at this percentage of the events.
const JOIN_PERCENT: usize = 50;
/// Without a rate, the input pauses at this percentage of the events.
pub(super) const PAUSE_PERCENT: usize = 60;
/// The pause ends when the joining peer leads one in this many partitions.
const PAUSE_UNTIL_ONE_OF: usize = 5;
/// Maximum length of the pause.
const PAUSE_AT_MOST: Duration = Duration::from_secs(60);
/// Interval between polls of the partition leaders.
const POLL_INTERVAL: Duration = Duration::from_millis(100);

/// The inputs of a run.
#[derive(Clone, Copy)]
pub(super) struct Run<'a> {
    pub(super) client: &'a Client,
    pub(super) peers: &'a Peers,
    pub(super) events: &'a [Event],
    /// Events per second; 0 is unthrottled.
    pub(super) rate: u64,
    pub(super) scenes: Scenes,
}

/// The outcome of one event. Times are relative to when the first event was sent.
#[derive(Clone, Debug)]
pub(super) struct Outcome {
    /// When it was sent, or released to the source.
    pub(super) sent: Duration,
    /// When its result arrived.
    pub(super) answered: Duration,
    /// The result.
    pub(super) total: Result<i64>,
    /// The peer that computed it, as a key of [`RunResult::names`].
    pub(super) by: Option<u64>,
}

/// The kill.
#[derive(Clone, Debug, Default)]
pub(super) struct Kill {
    /// The killed peer.
    pub(super) peer: String,
    /// How many partitions it led.
    pub(super) led: usize,
    /// How many partitions there are.
    pub(super) partitions: usize,
    /// Time of the kill, relative to the first event.
    pub(super) at: Duration,
    /// The victim's counters just before.
    pub(super) reads: StateReads,
}

/// The peer that joins.
#[derive(Clone, Debug, Default)]
pub(super) struct Joiner {
    /// Its name.
    pub(super) peer: String,
    /// When its process was started, relative to the first event.
    pub(super) at: Duration,
}

/// The interval, relative to the first event, in which the input paused to let the joining peer take over its share.
/// Empty if there was no pause.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct Pause {
    pub(super) from: Duration,
    pub(super) to: Duration,
    /// Whether the joining peer led its share when the input resumed.
    pub(super) joiner_leads: bool,
}

impl Pause {
    /// Subtracts the pause from a time.
    pub(super) fn without(&self, at: Duration) -> Duration {
        at - at.min(self.to).saturating_sub(self.from)
    }
}

/// The results of sending the events.
pub(super) struct Drive {
    /// One outcome for each event.
    pub(super) outcomes: Vec<Option<Outcome>>,
    /// The kill.
    pub(super) kill: Kill,
    /// The join.
    pub(super) joiner: Joiner,
    /// The pause.
    pub(super) pause: Pause,
}

/// A [`Drive`], and the grid's state after it.
pub(super) struct RunResult {
    pub(super) drive: Drive,
    /// The stored total for each final query.
    pub(super) stored: Vec<Option<i64>>,
    /// Number of duplicate outputs.
    pub(super) repeated: u64,
    /// State reads of pipeline stages, which the counters of tasks do not include.
    pub(super) stage_reads: u64,
    /// Peer names, keyed by the ids in [`Outcome::by`].
    pub(super) names: BTreeMap<u64, String>,
}

impl Run<'_> {
    /// Kills the busiest leader and starts another peer, each when its share of the events has been `sent`.
    ///
    /// # Errors
    /// When no victim can be chosen, or no peer can be started.
    pub(super) async fn kill_and_join(
        self,
        began: Instant,
        mut sent: watch::Receiver<usize>,
        joined: watch::Sender<Option<String>>,
    ) -> Result<(Kill, Joiner)> {
        self.until_sent(SPLIT_PERCENT, &mut sent).await;
        self.client.set_partitions(SPLIT_INTO).await?;
        // The kill does not wait for the split. The grid finishes that once the fourth peer is there.
        tokio::select! {
            biased;
            () = self.scenes.split(self.client, self.peers) => {}
            () = self.until_sent(CHOOSE_PERCENT, &mut sent) => {}
        }
        let kill = self.kill_busiest(began, &mut sent).await?;
        let join = async {
            self.until_sent(JOIN_PERCENT, &mut sent).await;
            let at = began.elapsed();
            let peer = self.peers.add()?;
            joined.send_replace(Some(peer.clone()));
            Ok::<Joiner, Error>(Joiner { peer, at })
        };
        let ((), joiner) = tokio::join!(self.scenes.killed(self.client, self.peers, &kill), join);
        let joiner = joiner?;
        self.scenes.joins(self.client, self.peers, &joiner.peer).await;
        Ok((kill, joiner))
    }

    async fn until_sent(self, percent: usize, sent: &mut watch::Receiver<usize>) {
        // A dropped sender has either sent everything or reports its own failure.
        drop(sent.wait_for(|sent| *sent >= self.events.len() * percent / 100).await);
    }

    async fn kill_busiest(self, began: Instant, sent: &mut watch::Receiver<usize>) -> Result<Kill> {
        self.until_sent(CHOOSE_PERCENT, sent).await;
        let mut leads: BTreeMap<String, usize> = BTreeMap::new();
        let partitions = self.client.partitions().await?;
        for leader in partitions.iter().filter_map(|partition| partition.leader.clone()) {
            *leads.entry(leader).or_default() += 1;
        }
        let busiest = leads.into_iter().max_by_key(|(_, led)| *led);
        let (peer, led) = busiest.ok_or_else(|| Error::internal("no partition has a leader"))?;
        self.until_sent(KILL_PERCENT, sent).await;
        let reads = StateReads::of(self.peers, &peer).await;
        let at = began.elapsed();
        if !self.peers.kill(&peer) {
            return Err(Error::internal(format!("peer {peer} could not be killed")));
        }
        Ok(Kill { peer, led, partitions: partitions.len(), at, reads })
    }

    /// Waits until the joining peer leads its share. If it never does, the figures report that.
    pub(super) async fn pause(self, began: Instant, joins: &mut watch::Receiver<Option<String>>) -> Pause {
        let from = began.elapsed();
        let joined = joins.wait_for(Option::is_some).await.ok().and_then(|joined| joined.clone());
        let mut joiner_leads = false;
        while joined.is_some() && began.elapsed() < from + PAUSE_AT_MOST {
            let partitions = self.client.partitions().await.unwrap_or_default();
            let led = partitions.iter().filter(|partition| partition.leader == joined).count();
            joiner_leads = led > 0 && led * PAUSE_UNTIL_ONE_OF >= partitions.len();
            if joiner_leads {
                break;
            }
            clock::sleep(POLL_INTERVAL).await;
        }
        Pause { from, to: began.elapsed(), joiner_leads }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn times_without_the_pause() {
        let s = Duration::from_secs;
        let pause = Pause { from: s(2), to: s(5), joiner_leads: true };
        assert_eq!([1, 2, 3, 5, 9].map(|at| pause.without(s(at))), [1, 2, 2, 2, 6].map(s));
        assert_eq!(Pause::default().without(s(9)), s(9));
    }
}
