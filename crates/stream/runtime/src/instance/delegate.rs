//! Lets a peer without data read a split. The shard's leader still sends the records and commits the checkpoints, and
//! asks for one batch at a time. So a lost peer or reply costs only the batch that was being read.

use super::Launched;
use super::batch::{Batch, Bounds, Opening};
use super::guests::{KEEP_EVERY, Order, Request, decode, encode};
use crate::cluster::Call;
use keystead_base::clock::{self, Instant};
use keystead_base::error::{Code, Error, Result};
use keystead_base::flow::Backoff;
use keystead_base::types::NodeId;
use std::collections::BTreeMap;
use std::ops::Range;
use std::time::Duration;
use tokio_util::task::AbortOnDropHandle;

const CHOOSE_EVERY: Duration = Duration::from_millis(500);
/// Opening a source can take long.
const READ_TIMEOUT: Duration = Duration::from_secs(60);
const CLOSE_TIMEOUT: Duration = Duration::from_millis(500);
/// How long a peer that has failed is left out.
const AVOID: Backoff = Backoff::new(Duration::from_secs(1), Duration::from_secs(300));
/// After a session has answered for so long, its failure counts as the first.
const PROVEN_AFTER: Duration = Duration::from_secs(60);

/// Which peer reads a split.
pub(super) struct Choice {
    node: usize,
    split: u32,
    /// `None` stands for this peer.
    chosen: Option<NodeId>,
    chosen_at: Option<Instant>,
    avoided_until: BTreeMap<NodeId, Instant>,
    pauses: Backoff,
    /// Only a failure moves the reader, because another might copy its tables from the start.
    pub stays: bool,
}

impl Choice {
    pub fn new(node: usize, split: u32) -> Self {
        Choice {
            node,
            split,
            chosen: None,
            chosen_at: None,
            avoided_until: BTreeMap::new(),
            pauses: AVOID,
            stays: false,
        }
    }

    /// The peer that is to read from now on, if that is another. Every leader of the shard chooses the same.
    pub fn changed(&mut self, pipeline: &Launched) -> Option<Option<NodeId>> {
        let (now, cluster) = (Instant::now(), &pipeline.env.cluster);
        let is_recent = self.chosen_at.is_some_and(|at| now < at + CHOOSE_EVERY);
        if !pipeline.dataflow.portable.contains(&self.node) || self.stays || is_recent {
            return None;
        }
        let view = cluster.view();
        let kind = view.pipelines.get(&pipeline.layout.name).map(|each| &each.row.kind);
        let is_fit = |peer: &NodeId| cluster.is_alive(*peer) && !self.avoided_until.contains_key(peer);
        let peers = Vec::from_iter(kind.into_iter().flat_map(|kind| view.readers_of(kind)).filter(is_fit));
        // Only now, so that a failed session is always left.
        self.avoided_until.retain(|_, until| *until > now);
        let turn = pipeline.layout.launch.wrapping_add(self.node as u64 + u64::from(self.split));
        let peer = turn.checked_rem(peers.len() as u64).map(|at| peers[at as usize]);
        self.chosen_at = Some(now);
        (std::mem::replace(&mut self.chosen, peer) != peer).then_some(peer)
    }

    /// Makes the next choice leave a session's peer out.
    pub fn avoid(&mut self, pipeline: &Launched, session: &Session, error: &Error) {
        let (layout, view, pause) = (&pipeline.layout, pipeline.env.cluster.view(), self.pause_after(&session.served));
        let (source, peer) = (&layout.graph.nodes[self.node].uid, view.member(session.peer).map(|it| it.name.as_str()));
        let (name, split, error) = (&layout.name, self.split, error.brief());
        tracing::warn!(pipeline = name, source, split, peer, error, ?pause, "a peer without data cannot read a split");
        self.avoided_until.insert(session.peer, Instant::now() + pause);
        (self.chosen_at, self.stays) = (None, false);
    }

    fn pause_after(&mut self, served: &Range<Instant>) -> Duration {
        if served.end >= served.start + PROVEN_AFTER {
            self.pauses = AVOID;
        }
        self.pauses.next_delay()
    }
}

/// One reader on another peer. After an error it cannot be used again.
pub(super) struct Session {
    peer: NodeId,
    /// Its order is replaced for each call.
    request: Request,
    /// Sent with the first request.
    opening: Option<Box<Opening>>,
    batches: u64,
    /// From its start to its last batch.
    served: Range<Instant>,
    /// Keeps the reader open while the split waits for its receivers.
    _keeping: AbortOnDropHandle<()>,
}

impl Session {
    pub fn new(pipeline: &Launched, peer: NodeId, split: (usize, u32), opening: Opening) -> Result<Box<Self>> {
        let (launch, revision, shards) = (pipeline.layout.launch, pipeline.revision, pipeline.layout.shards);
        let session = pipeline.env.random.next_u64();
        let request = Request { launch, revision, shards, split, session, order: Order::Keep };
        let (cluster, keep) = (pipeline.env.cluster.clone(), encode(&request)?);
        let _keeping = AbortOnDropHandle::new(clock::spawn(async move {
            loop {
                clock::sleep(KEEP_EVERY).await;
                drop(cluster.call(peer, Call::Query, keep.clone(), KEEP_EVERY).await);
            }
        }));
        let (opening, since) = (Some(Box::new(opening)), Instant::now());
        Ok(Box::new(Session { peer, request, opening, batches: 0, served: since..since, _keeping }))
    }

    pub async fn read(&mut self, pipeline: &Launched, bounds: Bounds) -> Result<Batch> {
        let order = Order::Read { opening: self.opening.take(), batch: self.batches, bounds };
        self.batches += 1;
        let gone = async {
            while pipeline.env.cluster.is_alive(self.peer) {
                clock::sleep(CHOOSE_EVERY).await;
            }
        };
        let answer = tokio::select! {
            biased;
            answer = self.send(pipeline, order, READ_TIMEOUT) => answer?,
            () = gone => return Err(Error::new(Code::PeerUnreachable, "the peer is no longer heard from")),
        };
        self.served.end = Instant::now();
        decode(&answer)
    }

    /// Frees what the reader holds, such as a replication slot. Otherwise that happens some time after the drop.
    pub async fn close(&self, pipeline: &Launched) {
        drop(self.send(pipeline, Order::Close, CLOSE_TIMEOUT).await);
    }

    async fn send(&self, pipeline: &Launched, order: Order, timeout: Duration) -> Result<bytes::Bytes> {
        pipeline.env.cluster.call(self.peer, Call::Query, encode(&Request { order, ..self.request })?, timeout).await
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn pauses_grow_while_sessions_time_out_without_an_answer() {
        let (mut choice, began) = (Choice::new(0, 0), Instant::now() - READ_TIMEOUT);
        let pauses = [(); 3].map(|()| choice.pause_after(&(began..began)));
        assert!(pauses[0] < pauses[1] && pauses[1] < pauses[2], "{pauses:?}");
        assert_eq!(choice.pause_after(&(began..began + PROVEN_AFTER)), pauses[0]);
    }
}
