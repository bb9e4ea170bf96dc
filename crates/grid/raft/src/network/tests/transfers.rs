//! Tests of snapshot transfers over transports that lose responses or never respond.

use super::*;
use crate::rpc_codec as codec;
use crate::snapshot::{Chunk, SnapshotData, SnapshotSource};
use crate::types::{LeaderId, SnapshotMeta, Vote};
use keystead_base::clock::{self, Inline, SystemThreads};
use keystead_base::error::{Code, Error};
use openraft::RaftNetworkV2;
use openraft::alias::SnapshotOf;
use openraft::errors::{ReplicationClosed, StreamingError};
use openraft::network::RPCOption;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Mutex;
use std::sync::atomic::{AtomicUsize, Ordering::SeqCst};

const VOTE: Vote = Vote { leader_id: LeaderId { term: 3, voted_for: 1 }, committed: true };

/// Passes frames to `IncomingSnapshots` and loses the first response to each chunk.
struct Lossy {
    receptions: IncomingSnapshots,
    heard: Mutex<Vec<(u8, Bytes)>>,
    received: Mutex<Option<SnapshotOf<TypeConfig, SnapshotData>>>,
    answer: Vote,
}

impl Lossy {
    fn new(answer: Vote) -> Arc<Self> {
        let receptions = IncomingSnapshots::new(IncomingSnapshotConfig::default());
        Arc::new(Lossy { receptions, heard: Mutex::default(), received: Mutex::default(), answer })
    }
}

#[async_trait::async_trait]
impl RaftTransport for Lossy {
    async fn call(
        &self,
        _to: NodeId,
        _lane: Lane,
        group: GroupId,
        kind: u8,
        payload: Bytes,
        _deadline: Duration,
    ) -> Result<Bytes> {
        let (replica, part) = codec::decode_part(payload.clone())?;
        let again = {
            let mut heard = self.heard.lock().expect("lock");
            let again = heard.contains(&(kind, payload.clone()));
            heard.push((kind, payload));
            again
        };
        if kind == kind::SNAPSHOT_END {
            if let Some((snapshot, installing)) = self.receptions.end(group, replica, part)?.whole {
                *self.received.lock().expect("lock") = Some(*snapshot);
                installing.succeeded(self.answer);
            }
            return codec::encode_answer(&self.answer);
        }
        self.receptions.piece(group, replica, part).await?;
        if again {
            return codec::encode_answer(&self.answer);
        }
        Err(Error::new(Code::DeadlineExceeded, "the answer was lost"))
    }
}

/// Never answers.
struct Silent;

#[async_trait::async_trait]
impl RaftTransport for Silent {
    async fn call(&self, _: NodeId, _: Lane, _: GroupId, _: u8, _: Bytes, _: Duration) -> Result<Bytes> {
        std::future::pending().await
    }
}

async fn client(transport: Arc<dyn RaftTransport>) -> ReplicaClient {
    let config = RaftNetworkConfig::default();
    let mut network = GroupNetwork::new(GroupId(1), 1, transport, Arc::new(SystemThreads), config);
    openraft::RaftNetworkFactory::new_client(&mut network, 2, &ReplicaNode { node: NodeId(2) }).await
}

fn snapshot(chunks: &[&'static [u8]]) -> SnapshotOf<TypeConfig, SnapshotData> {
    let meta = SnapshotMeta { last_log_id: Some(codec::log_id(2, 9)), last_membership: Default::default() };
    let chunks: Vec<Bytes> = chunks.iter().map(|chunk| Bytes::from_static(chunk)).collect();
    openraft::Snapshot { meta, snapshot: SnapshotData::Received { pieces: chunks.into(), trailer: "end".into() } }
}

fn option() -> RPCOption {
    RPCOption::new(Duration::from_millis(1))
}

#[tokio::test]
async fn lost_answers_are_asked_for_again_and_nothing_comes_twice() {
    for chunks in [vec![], vec![b"aa".as_slice(), b"bb"]] {
        let lossy = Lossy::new(VOTE);
        let mut client = client(lossy.clone()).await;
        let sent = client.full_snapshot(VOTE, snapshot(&chunks), std::future::pending(), option()).await;
        assert_eq!(sent.expect("sent").vote, VOTE);
        let received = lossy.received.lock().expect("lock").take().expect("received");
        assert_eq!(received.meta.last_log_id, Some(codec::log_id(2, 9)));
        let SnapshotData::Received { pieces, trailer } = received.snapshot else { panic!("not received") };
        let came: Vec<Bytes> = pieces.in_order().collect::<keystead_base::error::Result<_>>().expect("readable");
        // An empty snapshot still has one chunk, for its metadata.
        let expected: Vec<&[u8]> = if chunks.is_empty() { vec![b""] } else { chunks };
        assert_eq!(
            (came, trailer.as_ref()),
            (expected.into_iter().map(Bytes::from_static).collect(), b"end".as_slice())
        );
    }
}

#[tokio::test]
async fn a_receiver_with_a_higher_vote_ends_the_transfer() {
    let higher = Vote { leader_id: LeaderId { term: 4, voted_for: 3 }, committed: true };
    let lossy = Lossy::new(higher);
    let mut client = client(lossy.clone()).await;
    let sent = client.full_snapshot(VOTE, snapshot(&[b"aa", b"bb", b"cc"]), std::future::pending(), option()).await;
    assert_eq!(sent.expect("answered").vote, higher);
    assert!(lossy.heard.lock().expect("lock").len() <= 2, "it went on sending");
}

/// Accepts all chunks and records the calls that carry the trailer.
#[derive(Default)]
struct Ended(Mutex<Vec<LongCall>>);

#[async_trait::async_trait]
impl RaftTransport for Ended {
    async fn call(&self, _: NodeId, _: Lane, _: GroupId, _: u8, _: Bytes, _: Duration) -> Result<Bytes> {
        codec::encode_answer(&VOTE)
    }

    async fn call_long(&self, _: NodeId, _: Lane, _: GroupId, call: LongCall) -> Result<Bytes> {
        self.0.lock().expect("lock").push(call);
        Err(Error::new(Code::OutcomeUnknown, "no sign of life"))
    }
}

#[tokio::test(start_paused = true)]
async fn an_installation_is_waited_for_with_signs_of_life_and_asked_for_again() {
    let config = RaftNetworkConfig::default();
    let transport = Arc::<Ended>::default();
    let mut client = client(transport.clone()).await;
    let sent = client.full_snapshot(VOTE, snapshot(&[b"aa"]), std::future::pending(), option()).await;
    assert!(matches!(sent, Err(StreamingError::Network(_))), "openraft sends it again");
    let calls = std::mem::take(&mut *transport.0.lock().expect("lock"));
    let call = calls.first().expect("the trailer was sent so");
    assert!(calls.len() > 100 && calls.iter().all(|again| again.payload == call.payload), "{}", calls.len());
    assert_eq!((call.kind, call.deadline), (kind::SNAPSHOT_END, config.install_timeout));
    assert_eq!((call.sign.0, call.every), (kind::CONFIRM, config.chunk_timeout));
}

/// Rows 0 to 99, one per chunk; counts the reads.
#[derive(Default)]
struct Counted(AtomicUsize);

impl SnapshotSource for Counted {
    fn chunk(&self, cursor: Option<&[u8]>, _max_bytes: usize) -> Result<Chunk> {
        self.0.fetch_add(1, SeqCst);
        let row = cursor.map_or(0, |cursor| cursor[0]);
        let next = (row < 99).then(|| Bytes::copy_from_slice(&[row + 1]));
        Ok(Chunk { rows: Bytes::copy_from_slice(&[row; 9]), next })
    }

    fn bytes(&self) -> u64 {
        1 << 30
    }

    fn trailer(&self) -> Bytes {
        "end".into()
    }
}

/// A connection that breaks once every ten calls: some in-flight chunks had arrived, and the peer is then briefly
/// unreachable.
struct Breaking {
    inner: Arc<Lossy>,
    calls: AtomicUsize,
    arrived: Mutex<BTreeSet<u32>>,
    twice: AtomicUsize,
}

#[async_trait::async_trait]
impl RaftTransport for Breaking {
    async fn call(&self, _: NodeId, _: Lane, group: GroupId, kind: u8, payload: Bytes, _: Duration) -> Result<Bytes> {
        let (replica, part) = codec::decode_part(payload.clone())?;
        if kind == kind::SNAPSHOT_END {
            return self.inner.call(NodeId(2), Lane::Bulk, group, kind, payload, Duration::ZERO).await;
        }
        let call = self.calls.fetch_add(1, SeqCst);
        if call % 10 >= 7 {
            return Err(Error::new(Code::PeerUnreachable, "the connection is broken"));
        }
        let number = part.sequence;
        self.inner.receptions.piece(group, replica, part).await?;
        self.twice.fetch_add(usize::from(!self.arrived.lock().expect("lock").insert(number)), SeqCst);
        match call % 10 {
            6 => Err(Error::new(Code::OutcomeUnknown, "the connection broke before the answer")),
            _ => codec::encode_answer(&VOTE),
        }
    }
}

#[tokio::test(start_paused = true)]
async fn a_transfer_goes_on_where_its_connection_broke() {
    let inner = Lossy::new(VOTE);
    let breaking = Arc::new(Breaking {
        inner: inner.clone(),
        calls: AtomicUsize::new(0),
        arrived: Mutex::default(),
        twice: AtomicUsize::new(0),
    });
    let mut client = client(breaking.clone()).await;
    let source = Arc::<Counted>::default();
    let snapshot = SnapshotData::Source(source.clone());
    let snapshot = openraft::Snapshot { meta: SnapshotMeta { last_log_id: None, ..Default::default() }, snapshot };
    client.full_snapshot(VOTE, snapshot, std::future::pending(), option()).await.expect("sent");
    assert_eq!(source.0.load(SeqCst), 100, "no row is read twice");
    let twice = breaking.twice.load(SeqCst);
    assert!((5..30).contains(&twice), "{twice} pieces came twice: those whose answer was lost");
    let received = inner.received.lock().expect("lock").take().expect("received");
    let SnapshotData::Received { pieces, .. } = received.snapshot else { panic!("not received") };
    let came: Vec<Bytes> = pieces.in_order().collect::<Result<_>>().expect("readable");
    assert!(came.iter().zip(0_u8..).all(|(piece, row)| piece[..] == [row; 9]) && came.len() == 100);
}

#[tokio::test]
async fn a_cancelled_transfer_ends_immediately() {
    let (cancel, cancelled) = tokio::sync::oneshot::channel::<()>();
    let mut client = client(Arc::new(Silent)).await;
    let cancelled = async move {
        drop(cancelled.await);
        ReplicationClosed::new("not leader any more")
    };
    let sending = client.full_snapshot(VOTE, snapshot(&[b"aa"]), cancelled, option());
    drop(cancel);
    assert!(matches!(sending.await, Err(StreamingError::Closed(_))));
}

/// Accepts all chunks, counted by group, but never completes an installation.
#[derive(Default)]
struct Full {
    transfers: Arc<Transfers>,
    /// The group that is paused after its tenth chunk.
    rests: Option<GroupId>,
    came: Mutex<BTreeMap<GroupId, usize>>,
}

#[async_trait::async_trait]
impl RaftTransport for Full {
    async fn call(&self, _: NodeId, _: Lane, group: GroupId, _: u8, _: Bytes, _: Duration) -> Result<Bytes> {
        let mut came = self.came.lock().expect("lock");
        let count = came.entry(group).or_default();
        *count += 1;
        if self.rests == Some(group) && *count == 10 {
            self.transfers.rest(BTreeSet::from([group]));
        }
        codec::encode_answer(&VOTE)
    }

    async fn call_long(&self, _: NodeId, _: Lane, _: GroupId, _: LongCall) -> Result<Bytes> {
        std::future::pending().await
    }
}

#[tokio::test(start_paused = true)]
async fn a_snapshot_is_sent_while_the_previous_one_is_installed_or_paused() {
    for rests in [None, Some(GroupId(1))] {
        let full = Arc::new(Full { rests, ..Full::default() });
        full.transfers.set_rate(None);
        let send = |group| send_large(GroupId(group), full.clone(), full.transfers.clone());
        // Half the stall timeout, after which a transfer would stop waiting anyway.
        let both = clock::timeout(Duration::from_secs(1), futures::future::join(send(1), send(2))).await;
        assert!(both.is_err(), "neither is installed");
        let came = full.came.lock().expect("lock").clone();
        assert_eq!(came.get(&GroupId(2)), Some(&100), "{rests:?}: {came:?}");
    }
}

/// Sends a hundred chunks as one of a node's transfers.
async fn send_large(group: GroupId, transport: Arc<dyn RaftTransport>, transfers: Arc<Transfers>) {
    let network = GroupNetwork::new(group, 1, transport, Arc::new(Inline), RaftNetworkConfig::default());
    let mut network = network.counted(transfers);
    let mut client = openraft::RaftNetworkFactory::new_client(&mut network, 2, &ReplicaNode { node: NodeId(2) }).await;
    let snapshot = SnapshotData::Source(Arc::<Counted>::default());
    let snapshot = openraft::Snapshot { meta: SnapshotMeta::default(), snapshot };
    client.full_snapshot(VOTE, snapshot, std::future::pending(), option()).await.expect("sent");
}

/// Responds after a delay and records the number of calls in flight at each call.
#[derive(Default)]
struct Late {
    /// Milliseconds for the first call, and for the others.
    by: [u64; 2],
    waiting: AtomicUsize,
    seen: Mutex<Vec<usize>>,
}

#[async_trait::async_trait]
impl RaftTransport for Late {
    async fn call(&self, _: NodeId, _: Lane, _: GroupId, _: u8, _: Bytes, _: Duration) -> Result<Bytes> {
        let by = {
            let mut seen = self.seen.lock().expect("lock");
            seen.push(self.waiting.fetch_add(1, SeqCst) + 1);
            self.by[usize::from(seen.len() > 1)]
        };
        clock::sleep(Duration::from_millis(by)).await;
        self.waiting.fetch_sub(1, SeqCst);
        codec::encode_answer(&VOTE)
    }
}

#[tokio::test(start_paused = true)]
async fn an_urgent_transfer_widens_its_window_while_responses_are_fast() {
    for (is_urgent, by, at_first, later) in
        [(false, [10, 50], 8, 8), (true, [10, 50], 32, 32), (true, [10, 1000], 32, 8), (true, [400, 1000], 8, 8)]
    {
        let late = Arc::new(Late { by, ..Late::default() });
        let transfers = Arc::<Transfers>::default();
        transfers.set_urgent(is_urgent);
        send_large(GroupId(1), late.clone(), transfers).await;
        let seen = late.seen.lock().expect("lock");
        let most = [&seen[..50], &seen[50..]].map(|half| half.iter().copied().max());
        assert_eq!(most, [Some(at_first), Some(later)], "urgent: {is_urgent}, answers after {by:?} ms");
    }
}
