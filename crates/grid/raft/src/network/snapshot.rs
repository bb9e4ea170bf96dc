//! Sends a snapshot, from a fuzzy scan or a previously received snapshot: pipelined chunks, then the trailer. The
//! result is the receiver's vote after installation.
//!
//! Each chunk is kept until it is acknowledged. When a connection breaks, unacknowledged chunks are resent, the
//! receiver ignores duplicates, and the scan continues. A transfer restarts only if the receiver has dropped it or was
//! unreachable for long, or if the leader changes. The state that determines entry verdicts is captured when the
//! snapshot is created and sent in the trailer, however long the scan takes.

use super::client::{Call, ReplicaClient};
use super::transfers::{ActiveTransfer, MAX_RESPONSE_DELAY, TransferPermit};
use super::{RaftNetworkConfig, Shared, kind};
use crate::confirm::no_questions;
use crate::rpc_codec::{self as codec, ChunkAnswer, SnapshotPart};
use crate::snapshot::{Chunk, SnapshotData, SnapshotSource};
use crate::types::{SnapshotMeta, TypeConfig, Vote};
use bytes::Bytes;
use futures::stream::FuturesUnordered;
use futures::{Stream, StreamExt, stream};
use keystead_base::clock::{self, Instant, run_on};
use keystead_base::error::{Code, Error, Result};
use keystead_base::failpoint;
use keystead_net::peer::{Lane, LongCall};
use openraft::RPCTypes;
use openraft::alias::SnapshotOf;
use openraft::errors::{NetworkError, RPCError};
use std::pin::pin;
use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;
use std::time::Duration;

type Failed = RPCError<TypeConfig>;

/// Delay before resending a chunk to an unreachable receiver.
const PAUSE: Duration = Duration::from_millis(100);
/// An installation that takes longer is abandoned.
const MAX_INSTALL_TIME: Duration = Duration::from_secs(3600);
/// Maximum retries of a chunk that arrives corrupt.
const MAX_CORRUPT_RETRIES: u32 = 3;

/// A message body with its CRC-32, computed on the thread that read the bytes, where it is cheapest.
struct Checked {
    body: Bytes,
    crc: u32,
}

impl Checked {
    fn of(body: Bytes) -> Self {
        Checked { crc: crc32fast::hash(&body), body }
    }
}

/// The source of the chunks.
#[derive(Clone)]
enum Origin {
    Scan(Arc<dyn SnapshotSource>),
    Received { pieces: Arc<crate::SnapshotChunks>, trailer: Bytes },
}

/// The next position in an origin; `None` after the last chunk.
type ScanPosition = Option<(usize, Option<Bytes>)>;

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

    /// Reads a chunk and returns it with the next position. Even an empty snapshot has a first chunk.
    async fn piece(&self, shared: &Shared, number: usize, cursor: Option<Bytes>) -> Result<(Checked, ScanPosition)> {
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

    /// The files of a scan, if the receiver wants them.
    async fn files(&self, shared: &Shared, answer: &ChunkAnswer) -> Option<Origin> {
        let Origin::Scan(source) = self else { return None };
        let (source, least_rows) = (source.clone(), answer.files_from?);
        let files = run_on(&shared.threads, shared.transfers.thread_kind(), move || source.files(least_rows)).await;
        let warn = |error: &Error| tracing::warn!(group = %shared.group, %error, "a snapshot is sent as rows");
        files.and_then(|files| files).inspect_err(warn).ok()?.map(Origin::Scan)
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
    active: ActiveTransfer,
}

/// Sends a snapshot and returns the receiver's vote, which is higher than the sender's if the receiver knows a later
/// leader.
pub(super) async fn send(
    client: &ReplicaClient,
    vote: Vote,
    snapshot: SnapshotOf<TypeConfig, SnapshotData>,
) -> Result<Vote, Failed> {
    let shared = &*client.shared;
    let max_wait = shared.config.transfer_patience;
    if shared.transfers.is_paused(shared.group) {
        // Nothing has been read yet, and the snapshot will be stale after the pause, so fail: openraft requests a new
        // one.
        shared.transfers.resumed(shared.group, max_wait).await;
        return Err(client.paused());
    }
    let mut origin = Origin::of(snapshot.snapshot);
    let number = shared.numbers.fetch_add(1, Relaxed) + 1;
    let active = shared.transfers.begin(shared.group, (client.target, client.node), origin.bytes());
    let transfer = Transfer { client, number, vote, active };
    // The first chunk is sent alone, because the receiver accepts no other without its metadata.
    let (first, mut next) = origin.piece(shared, 0, None).await.map_err(local)?;
    // Once the first chunk is read, the log is retained from the snapshot's start, however long this wait takes.
    let mut turn = shared.transfers.turn(client.node, origin.bytes()).await;
    let begun = Instant::now();
    let answer = transfer.piece(0, Some(snapshot.meta), first).await?;
    if answer.vote() > vote {
        return Ok(answer.vote());
    }
    let mut last_took = begun.elapsed();
    if next.is_some()
        && let Some(files) = origin.files(shared, &answer).await
    {
        transfer.active.expect(files.bytes());
        (origin, next) = (files, Some((1, None)));
    }
    let mut rest = pin!(transfer.read(&origin, next));
    let (mut sent, mut count, mut ended) = (FuturesUnordered::new(), 1, false);
    while !(ended && sent.is_empty()) {
        if ended || shared.transfers.is_paused(shared.group) {
            // Let the next transfer send while this one is being installed or is paused.
            turn.iter_mut().for_each(TransferPermit::release_sending);
        }
        // Transfers without a permit keep the small window: there may be many, and the lane's queue is bounded.
        let window = match turn.is_some() && shared.transfers.is_urgent() {
            true => urgent_window(&shared.config, count as usize - sent.len(), begun.elapsed(), last_took),
            false => shared.config.snapshot_in_flight,
        };
        tokio::select! {
            biased;
            Some((answer, took)) = sent.next(), if !sent.is_empty() => {
                last_took = took;
                let theirs = ChunkAnswer::vote(&answer?);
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
    turn.iter_mut().for_each(TransferPermit::release_sending);
    let trailer = origin.trailer(shared).await.map_err(local)?;
    failpoint::reach("snapshot-before-end");
    // `origin` must live until here: it retains the log from the snapshot's start while the receiver installs.
    transfer.end(count, trailer).await
}

async fn timed<T>(work: impl Future<Output = T>) -> (T, Duration) {
    let begun = Instant::now();
    (work.await, begun.elapsed())
}

/// The window of an urgent transfer, given that `answered` chunks were acknowledged in `time`. Between busy peers a
/// response takes tens of milliseconds, so the normal window limits the rate. This window holds one second of chunks;
/// more would time out on a slow link.
fn urgent_window(config: &RaftNetworkConfig, answered: usize, time: Duration, last_took: Duration) -> usize {
    if last_took > MAX_RESPONSE_DELAY / 2 {
        // The receiver is delaying responses as backpressure, or the link has become slow.
        return config.snapshot_in_flight;
    }
    let in_a_second = answered as f64 / time.as_secs_f64().max(1e-3);
    (in_a_second as usize).min(config.snapshot_in_flight_urgent).max(config.snapshot_in_flight)
}

/// Whether the error means that no response arrived, so the call should be retried.
fn is_silence(code: Code) -> bool {
    matches!(code, Code::DeadlineExceeded | Code::OutcomeUnknown | Code::PeerUnreachable)
}

fn local(error: Error) -> Failed {
    RPCError::Network(NetworkError::new(&error))
}

impl ReplicaClient {
    fn paused(&self) -> Failed {
        let error = Error::new(Code::NotReady, "movement is paused");
        RPCError::Unreachable(openraft::errors::Unreachable::new(&error))
    }
}

impl Transfer<'_> {
    /// Reads the chunks after the first, subject to the rate limit and to pauses.
    fn read(&self, origin: &Origin, from: ScanPosition) -> impl Stream<Item = Result<Checked, Failed>> {
        let shared = &self.client.shared;
        stream::try_unfold(from, move |place| async move {
            let Some((number, cursor)) = place else { return Ok(None) };
            let (bytes, max_wait) = (shared.config.snapshot_chunk_bytes, shared.config.transfer_patience);
            if !self.active.wait_to_send(bytes, max_wait).await {
                return Err(self.client.paused());
            }
            origin.piece(shared, number, cursor).await.map(Some).map_err(local)
        })
    }

    /// Sends a chunk until it is acknowledged; the receiver ignores duplicates.
    async fn piece(&self, sequence: u32, meta: Option<SnapshotMeta>, rows: Checked) -> Result<ChunkAnswer, Failed> {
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
                Ok(answer) => {
                    self.active.arrived(bytes);
                    return Ok(answer);
                }
                Err(error) => error,
            };
            damaged += u32::from(error.code == Code::CorruptRow);
            let again = is_silence(error.code) || (error.code == Code::CorruptRow && damaged <= MAX_CORRUPT_RETRIES);
            if !again || begun.elapsed() >= config.transfer_patience {
                return Err(self.client.rpc_error(call, &error));
            }
            clock::sleep(PAUSE).await;
        }
    }

    /// Sends the trailer until it is acknowledged. Installation may be slow, so the receiver is probed for liveness
    /// meanwhile. If the response was lost with its connection, the trailer is resent.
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
                // All liveness probes succeeded, so installation is still running.
                Err(error) if error.code == Code::DeadlineExceeded && begun.elapsed() < MAX_INSTALL_TIME => {
                    silent_since = None;
                }
                // Measure only the silence: installation may have run for a long time before the connection broke.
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

    async fn call(&self, call: Call, payload: Bytes) -> Result<ChunkAnswer> {
        codec::decode_answer(self.client.send(call, payload).await?)
    }
}
