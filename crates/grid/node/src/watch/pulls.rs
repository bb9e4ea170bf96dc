//! Pulls: long polls to one node for the events after given positions. A pull returns when there are events or its
//! timeout expires, with at most one message's worth of events and the new positions.

use crate::replicas::hosting::{Hosted, Hosting};
use futures::future::{BoxFuture, select_all};
use keystead_base::clock::{self, Instant, ThreadKind, run_on};
use keystead_base::error::Result;
use keystead_base::types::{MapId, PartitionId, Position, Slot, WatchEvent, WatchKeys};
use keystead_partition::{Step, WatchTarget};
use serde::{Deserialize, Serialize};
use std::sync::Arc;
use std::time::Duration;

/// Delay before a woken pull polls again, so that under load it handles many changes together, including those that it
/// filters out.
const COALESCE_DELAY: Duration = Duration::from_millis(2);

/// A request for the events after the given positions.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Pull {
    /// The map.
    pub map: MapId,
    /// The keys to watch.
    pub keys: WatchKeys,
    /// The slot of the keys, if they are all in one.
    pub slot: Option<Slot>,
    /// The position to continue from in each partition.
    pub positions: Vec<(PartitionId, Position)>,
    /// The response is full at this many bytes of events.
    pub max_bytes: u32,
    /// How long to wait for events, in milliseconds.
    pub wait_ms: u32,
}

/// The result of a pull for one partition.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Pulled {
    /// Zero or more events, and the position after them.
    On(Vec<WatchEvent>, Position),
    /// The node no longer has the events after the position; it has only those above this revision.
    Compacted(u64),
    /// The node has no replica that can serve the pull.
    Unable,
}

/// Serves pulls from this node's replicas.
pub struct Pulls {
    hosting: Arc<Hosting>,
}

/// The result of one poll.
struct PollResult {
    parts: Vec<(PartitionId, Pulled)>,
    /// There is something to report, so the pull returns.
    should_return: bool,
}

impl Pulls {
    /// Serves pulls from the replicas in `hosting`.
    pub fn new(hosting: Arc<Hosting>) -> Self {
        Pulls { hosting }
    }

    /// Polls until there is something to report or the timeout expires. Partitions that did not fit are omitted from
    /// the response.
    ///
    /// # Errors
    /// `CorruptRow`.
    pub async fn pull(&self, mut pull: Pull) -> Result<Vec<(PartitionId, Pulled)>> {
        self.mark_watched(&pull.positions);
        let until = Instant::now() + Duration::from_millis(u64::from(pull.wait_ms));
        loop {
            let poll = self.poll(&pull).await?;
            if poll.should_return || Instant::now() >= until {
                return Ok(poll.parts);
            }
            pull.positions = poll
                .parts
                .into_iter()
                .filter_map(|(partition, pulled)| match pulled {
                    Pulled::On(_, position) => Some((partition, position)),
                    Pulled::Compacted(_) | Pulled::Unable => None,
                })
                .collect();
            self.wait(&pull.positions, until).await;
            clock::sleep(COALESCE_DELAY).await;
        }
    }

    /// Makes the replicas here keep their full history for a while.
    pub(super) fn mark_watched(&self, positions: &[(PartitionId, Position)]) {
        for hosted in positions.iter().filter_map(|(partition, _)| self.hosting.get(partition.group())) {
            if let Some(feed) = hosted.state.feed() {
                feed.mark_watched();
            }
        }
    }

    async fn poll(&self, pull: &Pull) -> Result<PollResult> {
        let followed = WatchTarget { map: pull.map, keys: pull.keys.clone(), slot: pull.slot };
        let mut poll = PollResult { parts: Vec::with_capacity(pull.positions.len()), should_return: false };
        let mut remaining_bytes = pull.max_bytes as usize;
        for (partition, position) in &pull.positions {
            if remaining_bytes == 0 {
                break;
            }
            let pulled = match self.hosting.get(partition.group()).filter(|hosted| self.hosting.may_serve(hosted)) {
                Some(hosted) => {
                    follow(&self.hosting, &hosted, *partition, &followed, position, remaining_bytes).await?
                }
                None => Step::Unable,
            };
            let pulled = match pulled {
                Step::On { events, position: next_position, more } => {
                    remaining_bytes = remaining_bytes.saturating_sub(events.iter().map(size_of_event).sum());
                    let is_live = |position: &Position| matches!(position, Position::Live { .. });
                    poll.should_return |= more || !events.is_empty() || (is_live(&next_position) && !is_live(position));
                    Pulled::On(events, next_position)
                }
                Step::Compacted(floor) => {
                    poll.should_return = true;
                    Pulled::Compacted(floor)
                }
                Step::Unable => {
                    poll.should_return = true;
                    Pulled::Unable
                }
            };
            poll.parts.push((*partition, pulled));
        }
        Ok(poll)
    }

    /// Waits until one of the partitions has an event after its position, or the timeout expires.
    async fn wait(&self, positions: &[(PartitionId, Position)], until: Instant) {
        let mut heads: Vec<BoxFuture<'_, ()>> = Vec::with_capacity(positions.len());
        for (partition, position) in positions {
            let revision = match *position {
                Position::Live { revision } => revision,
                // The replica may be behind the revision of the scan.
                Position::Scan { revision, .. } => revision.saturating_sub(1),
                Position::Now | Position::Begin => return,
            };
            let Some(hosted) = self.hosting.get(partition.group()) else { return };
            let Some(mut head) = hosted.state.feed().map(|feed| feed.head()) else { return };
            heads.push(Box::pin(async move {
                // A closed feed also ends the wait.
                let _ = head.wait_for(|head| *head > revision).await;
            }));
        }
        if !heads.is_empty() {
            let _ = clock::timeout_at(until, select_all(heads)).await;
        }
    }
}

async fn follow(
    hosting: &Hosting,
    hosted: &Arc<Hosted>,
    partition: PartitionId,
    followed: &WatchTarget,
    position: &Position,
    remaining_bytes: usize,
) -> Result<Step> {
    let scans = matches!(position, Position::Begin | Position::Scan { .. });
    if !scans || !hosted.state.may_block() {
        return hosted.state.follow(partition, followed, position, remaining_bytes);
    }
    let (hosted, followed, position) = (hosted.clone(), followed.clone(), position.clone());
    let load = move || hosted.state.follow(partition, &followed, &position, remaining_bytes);
    run_on(&hosting.parts.ports.threads, ThreadKind::Backend, load).await?
}

/// The approximate size of an event in a message, in bytes.
pub(super) fn size_of_event(event: &WatchEvent) -> usize {
    use keystead_base::types::WatchKind;
    let value = match &event.kind {
        WatchKind::Entry(value) | WatchKind::Put(value) => value.data.len(),
        WatchKind::Removed(_) | WatchKind::Reset => 0,
    };
    32 + event.key.len() + value
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::cluster::wire;
    use bytes::Bytes;
    use keystead_base::types::{RemovalCause, Value, WatchKind};

    fn hex(bytes: &[u8]) -> String {
        bytes.iter().map(|byte| format!("{byte:02x}")).collect()
    }

    #[test]
    fn pulls_and_their_responses_have_golden_bytes() {
        let pull = Pull {
            map: MapId(1),
            keys: WatchKeys::Prefix(Bytes::from_static(b"p")),
            slot: Some(Slot(2)),
            positions: vec![(PartitionId(3), Position::Live { revision: 4 })],
            max_bytes: 5,
            wait_ms: 6,
        };
        let bytes = wire::encode(&pull).expect("encodes");
        assert_eq!(hex(&bytes), GOLDEN_PULL);
        assert_eq!(wire::decode::<Pull>(&bytes).expect("decodes"), pull);
        let event = |kind| WatchEvent { partition: PartitionId(3), key: "k".into(), revision: 5, time_ms: 6, kind };
        let events = vec![event(WatchKind::Put(Value::utf8("v"))), event(WatchKind::Removed(RemovalCause::Expired))];
        let scan = Position::Scan { revision: 7, after: Bytes::from_static(b"r") };
        let answer = vec![
            (PartitionId(3), Pulled::On(events, scan)),
            (PartitionId(4), Pulled::Compacted(8)),
            (PartitionId(5), Pulled::Unable),
        ];
        let bytes = wire::encode(&answer).expect("encodes");
        assert_eq!(hex(&bytes), GOLDEN_ANSWER);
        assert_eq!(wire::decode::<Vec<(PartitionId, Pulled)>>(&bytes).expect("decodes"), answer);
    }

    const GOLDEN_PULL: &str = "0186a36d617001a46b65797381a6507265666978c40170a4736c6f7402a9706f736974696f6e7391920381a44c69766581a8\
        7265766973696f6e04a96d61785f627974657305a7776169745f6d7306";
    const GOLDEN_ANSWER: &str = "0193920381a24f6e929285a9706172746974696f6e03a36b6579c4016ba87265766973696f6e05a774696d655f6d7306a46b\
        696e6481a350757483a5636f646563a475746638a6736368656d6100a464617461c4017685a9706172746974696f6e03a36b\
        6579c4016ba87265766973696f6e05a774696d655f6d7306a46b696e6481a752656d6f766564a76578706972656481a45363\
        616e82a87265766973696f6e07a56166746572c40172920481a9436f6d706163746564089205a6556e61626c65";
}
