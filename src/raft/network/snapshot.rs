//! The sending side of a snapshot: pieces, several on their way at once, then the trailer. In: a fuzzy
//! scan, or a snapshot that was received. Out: the receiver's vote, once it has installed the whole.
//!
//! Each piece is answered by itself and kept until then. When a connection breaks, the pieces without
//! an answer are sent again, of which the receiver knows those that it has, and the scan goes on where
//! it was: a transfer begins anew only when its receiver has forgotten it, or was away for long, or when
//! another replica leads. What decides about entries was taken when the snapshot was made, and is what
//! the trailer brings, however long the scan takes.

use super::client::{Call, ReplicaClient};
use super::transfers::{MOST_DELAY, Turn, UnderWay};
use super::{RaftNetworkConfig, Shared, kind};
use crate::clock::{self, Instant, run_on};
use crate::error::{Code, Error, Result};
use crate::failpoint;
use crate::net::peer::{Lane, LongCall};
use crate::raft::confirm::no_questions;
use crate::raft::rpc_codec::{self as codec, SnapshotPart};
use crate::raft::snapshot::{Chunk, SnapshotData, SnapshotSource};
use crate::raft::types::{SnapshotMeta, TypeConfig, Vote};
use bytes::Bytes;
use futures::stream::FuturesUnordered;
use futures::{Stream, StreamExt, stream};
use openraft::RPCTypes;
use openraft::alias::SnapshotOf;
use openraft::errors::{NetworkError, RPCError};
use std::pin::pin;
use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;
use std::time::Duration;

type Failed = RPCError<TypeConfig>;

/// Before a piece is sent again whose receiver could not be reached.
const PAUSE: Duration = Duration::from_millis(100);
/// A receiver that needs longer to install a snapshot is given up.
const LONGEST_INSTALL: Duration = Duration::from_secs(3600);
/// How often a piece may arrive damaged.
const MOST_DAMAGED: u32 = 3;

/// What a message brings, with its CRC-32: made where the bytes were, which is the cheapest place.
struct Checked {
    body: Bytes,
    crc: u32,
}

impl Checked {
    fn of(body: Bytes) -> Self {
        Checked { crc: crc32fast::hash(&body), body }
    }
}

/// Where the pieces come from.
#[derive(Clone)]
enum Origin {
    Scan(Arc<dyn SnapshotSource>),
    Received { pieces: Arc<crate::raft::Pieces>, trailer: Bytes },
}

/// The next place in an origin; `None` after the last piece.
type Place = Option<(usize, Option<Bytes>)>;

impl Origin {
    fn of(data: SnapshotData) -> Self {
        match data {
            SnapshotData::Source(source) => Origin::Scan(source),
            SnapshotData::Received { pieces, trailer } => Origin::Received { pieces: Arc::new(pieces), trailer },
        }
    }

    fn bytes(&self) -> u64 {
        match self {
            Origin::Scan(source) => source.bytes(),
            Origin::Received { pieces, .. } => pieces.bytes(),
        }
    }

    /// A piece, and where the next one begins. The first is there even of a snapshot without rows.
    async fn piece(&self, shared: &Shared, number: usize, cursor: Option<Bytes>) -> Result<(Checked, Place)> {
        let (origin, bytes) = (self.clone(), shared.config.snapshot_chunk_bytes);
        let read = move || match origin {
            Origin::Received { pieces, .. } => {
                let next = (number + 1 < pieces.len()).then_some((number + 1, None));
                Ok((Checked::of(pieces.get(number)?.unwrap_or_default()), next))
            }
            Origin::Scan(source) => {
                let Chunk { rows, next } = source.chunk(cursor.as_deref(), bytes)?;
                Ok((Checked::of(rows), next.map(|cursor| (number + 1, Some(cursor)))))
            }
        };
        run_on(&shared.threads, shared.transfers.thread_kind(), read).await?
    }

    async fn trailer(&self, shared: &Shared) -> Result<Bytes> {
        match self {
            Origin::Received { trailer, .. } => Ok(trailer.clone()),
            Origin::Scan(source) => {
                let source = source.clone();
                run_on(&shared.threads, shared.transfers.thread_kind(), move || source.trailer()).await
            }
        }
    }
}

/// One transfer to one replica.
struct Transfer<'a> {
    client: &'a ReplicaClient,
    number: u64,
    vote: Vote,
    way: UnderWay,
}

/// Sends a snapshot; answers with the receiver's vote, which is higher than the sender's when the
/// receiver knows a later leader.
pub(super) async fn send(
    client: &ReplicaClient,
    vote: Vote,
    snapshot: SnapshotOf<TypeConfig, SnapshotData>,
) -> Result<Vote, Failed> {
    let shared = &*client.shared;
    let patience = shared.config.transfer_patience;
    if shared.transfers.is_resting(shared.group) {
        // Nothing has been read yet, and by then the snapshot is an old one: openraft asks for another.
        shared.transfers.awake(shared.group, patience).await;
        return Err(client.resting());
    }
    let origin = Origin::of(snapshot.snapshot);
    let number = shared.numbers.fetch_add(1, Relaxed) + 1;
    let way = shared.transfers.begin(shared.group, (client.target, client.node), origin.bytes());
    let transfer = Transfer { client, number, vote, way };
    // The first piece goes alone: it brings the metadata, without which no other is taken.
    let (first, next) = origin.piece(shared, 0, None).await.map_err(local)?;
    // From the first piece on the log is kept from the snapshot's start, however long this takes.
    let mut turn = shared.transfers.turn(client.node, origin.bytes()).await;
    let begun = Instant::now();
    let theirs = transfer.piece(0, Some(snapshot.meta), first).await?;
    if theirs > vote {
        return Ok(theirs);
    }
    let mut last_took = begun.elapsed();
    let mut rest = pin!(transfer.read(&origin, next));
    let (mut sent, mut count, mut ended) = (FuturesUnordered::new(), 1, false);
    while !(ended && sent.is_empty()) {
        if ended || shared.transfers.is_resting(shared.group) {
            // The next one's pieces may go: before this one is taken in, or movement goes on.
            turn.iter_mut().for_each(Turn::has_sent);
        }
        // Those without a turn may be many, and the lane's queue is bounded.
        let window = match turn.is_some() && shared.transfers.is_urgent() {
            true => urgent_window(&shared.config, count as usize - sent.len(), begun.elapsed(), last_took),
            false => shared.config.snapshot_in_flight,
        };
        tokio::select! {
            biased;
            Some((theirs, took)) = sent.next(), if !sent.is_empty() => {
                last_took = took;
                let theirs = theirs?;
                if theirs > vote {
                    return Ok(theirs);
                }
            }
            rows = rest.next(), if !ended && sent.len() < window => match rows {
                Some(rows) => {
                    sent.push(timed(transfer.piece(count, None, rows?)));
                    count += 1;
                }
                None => ended = true,
            }
        }
    }
    turn.iter_mut().for_each(Turn::has_sent);
    let trailer = origin.trailer(shared).await.map_err(local)?;
    failpoint::reach("snapshot-before-end");
    // `origin` lives until here: while the receiver installs, it keeps the log from the snapshot's start.
    transfer.end(count, trailer).await
}

async fn timed<T>(work: impl Future<Output = T>) -> (T, Duration) {
    let begun = Instant::now();
    (work.await, begun.elapsed())
}

/// How many pieces of an urgent copy may be unanswered, when so many were answered in this time. Between busy peers an
/// answer takes tens of milliseconds, and the usual window bounds the rate. This one holds what arrives in a second: more
/// would time out on a slow link.
fn urgent_window(config: &RaftNetworkConfig, answered: usize, time: Duration, last_took: Duration) -> usize {
    if last_took > MOST_DELAY / 2 {
        // The receiver holds its answers back to get less, or the link has become slow.
        return config.snapshot_in_flight;
    }
    let in_a_second = answered as f64 / time.as_secs_f64().max(1e-3);
    (in_a_second as usize).min(config.snapshot_in_flight_urgent).max(config.snapshot_in_flight)
}

/// Whether a call's answer did not come, so that it is asked for again.
fn is_silence(code: Code) -> bool {
    matches!(code, Code::DeadlineExceeded | Code::OutcomeUnknown | Code::PeerUnreachable)
}

fn local(error: Error) -> Failed {
    RPCError::Network(NetworkError::new(&error))
}

impl ReplicaClient {
    fn resting(&self) -> Failed {
        let error = Error::new(Code::NotReady, "movement is paused");
        RPCError::Unreachable(openraft::errors::Unreachable::new(&error))
    }
}

impl Transfer<'_> {
    /// Reads the pieces behind the first, each when it may go.
    fn read(&self, origin: &Origin, from: Place) -> impl Stream<Item = Result<Checked, Failed>> {
        let shared = &self.client.shared;
        stream::try_unfold(from, move |place| async move {
            let Some((number, cursor)) = place else { return Ok(None) };
            let (bytes, patience) = (shared.config.snapshot_chunk_bytes, shared.config.transfer_patience);
            if !self.way.leave(bytes, patience).await {
                return Err(self.client.resting());
            }
            origin.piece(shared, number, cursor).await.map(Some).map_err(local)
        })
    }

    /// Sends a piece until it is answered: the receiver knows a piece that it has.
    async fn piece(&self, sequence: u32, meta: Option<SnapshotMeta>, rows: Checked) -> Result<Vote, Failed> {
        failpoint::reach("snapshot-before-piece");
        let config = &self.client.shared.config;
        let call = Call {
            lane: Lane::Bulk,
            kind: kind::SNAPSHOT_CHUNK,
            deadline: config.chunk_timeout,
            action: RPCTypes::InstallSnapshot,
        };
        let bytes = rows.body.len();
        let payload = self.encode(sequence, meta, rows).map_err(local)?;
        let (begun, mut damaged) = (Instant::now(), 0);
        loop {
            let error = match self.call(call, payload.clone()).await {
                Ok(vote) => {
                    self.way.arrived(bytes);
                    return Ok(vote);
                }
                Err(error) => error,
            };
            damaged += u32::from(error.code == Code::CorruptRow);
            let again = is_silence(error.code) || (error.code == Code::CorruptRow && damaged <= MOST_DAMAGED);
            if !again || begun.elapsed() >= config.transfer_patience {
                return Err(self.client.rpc_error(call, &error));
            }
            clock::sleep(PAUSE).await;
        }
    }

    /// Sends the trailer, until it is answered. Installing may take long; while its answer does not
    /// come, the receiver is asked for signs of life: an answer that was lost with its connection is
    /// not waited for, but asked for again.
    async fn end(&self, pieces: u32, trailer: Bytes) -> Result<Vote, Failed> {
        let Shared { transport, group, config, .. } = &*self.client.shared;
        let payload = self.encode(pieces, None, Checked::of(trailer)).map_err(local)?;
        let call = Call {
            lane: Lane::Bulk,
            kind: kind::SNAPSHOT_END,
            deadline: config.install_timeout,
            action: RPCTypes::InstallSnapshot,
        };
        let (begun, mut silent_since) = (Instant::now(), None);
        loop {
            let long = LongCall {
                kind: call.kind,
                payload: payload.clone(),
                deadline: call.deadline,
                sign: (kind::CONFIRM, no_questions()),
                every: config.chunk_timeout,
            };
            let ended = transport.call_long(self.client.node, call.lane, *group, long).await;
            match ended.and_then(codec::decode_answer) {
                Ok(vote) => return Ok(vote),
                // Signs of life came all the time: it is still being installed.
                Err(error) if error.code == Code::DeadlineExceeded && begun.elapsed() < LONGEST_INSTALL => {
                    silent_since = None;
                }
                // Only the silence counts: the receiver may have been at it for long before a connection broke.
                Err(error)
                    if is_silence(error.code)
                        && silent_since.get_or_insert_with(Instant::now).elapsed() < config.transfer_patience =>
                {
                    clock::sleep(PAUSE).await;
                }
                Err(error) => return Err(self.client.rpc_error(call, &error)),
            }
        }
    }

    fn encode(&self, sequence: u32, meta: Option<SnapshotMeta>, Checked { body, crc }: Checked) -> Result<Bytes> {
        let part = SnapshotPart { transfer: self.number, vote: self.vote, sequence, meta, crc, body };
        codec::encode_part(self.client.target, part)
    }

    async fn call(&self, call: Call, payload: Bytes) -> Result<Vote> {
        codec::decode_answer(self.client.send(call, payload).await?)
    }
}
