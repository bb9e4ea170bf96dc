//! The client side of one connection: sends request frames and matches responses by id.

use super::PeerIdentity;
use super::dial::Greeted;
use super::error_codec::decode_error;
use super::pack::{HeldBytes, Queued, batch};
use super::stats::Stats;
use super::transport::Context;
use super::wire::{Incoming, Outgoing};
use bytes::Bytes;
use grid_proto::keystead::peer::v1::response_frame::Outcome;
use grid_proto::keystead::peer::v1::{RequestFrame, Requests, ToCallee, ToCaller, to_callee, to_caller};
use keystead_base::clock::{self, Instant};
use keystead_base::error::Result;
use keystead_base::types::NodeId;
use parking_lot::Mutex;
use std::collections::BTreeMap;
use std::io;
use std::pin::pin;
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::{mpsc, oneshot};
use tokio_util::sync::{CancellationToken, DropGuard};

struct Waiting {
    kind: u8,
    response: oneshot::Sender<Result<Bytes>>,
}

#[derive(Default)]
struct Calls {
    next_id: u64,
    waiting: BTreeMap<u64, Waiting>,
    /// Start of the current period in which responses are outstanding and nothing has arrived.
    silent_since: Option<Instant>,
    ended: bool,
}

/// How a call ended.
pub(super) enum CallEnd {
    /// The peer responded.
    Responded(Result<Bytes>),
    /// The connection had ended before the call was sent.
    NotSent,
    /// The connection closed while the response was outstanding.
    Broken,
    /// The deadline passed.
    TimedOut,
}

/// One connection to one peer.
pub(super) struct Connection {
    /// The remote peer.
    pub(super) peer: PeerIdentity,
    /// The local identity sent in the handshake. The connection is not used after the identity changes.
    pub(super) greeted_as: PeerIdentity,
    /// The peer that it goes through, if any. It is not used after the route changes.
    pub(super) relay: Option<NodeId>,
    calls: Arc<Mutex<Calls>>,
    frames: mpsc::UnboundedSender<Queued<RequestFrame, HeldBytes>>,
    stop: CancellationToken,
    _stop_on_drop: DropGuard,
}

impl Connection {
    /// Starts to read and write. `on_lost` is called once when the connection ends without [`Connection::close`].
    pub(super) fn start(
        context: &Context,
        greeted: Greeted,
        relay: Option<NodeId>,
        on_lost: impl FnOnce(&PeerIdentity) + Send + 'static,
    ) -> Connection {
        let Context { config, stats, positions, .. } = context;
        let Greeted { mut inbound, mut outbound, me, peer, .. } = greeted;
        inbound.allow(config.grpc.max_message_bytes);
        (inbound.position, outbound.position) = (positions.slot(&peer), positions.own());
        let calls = Arc::<Mutex<Calls>>::default();
        let stop = CancellationToken::new();
        let reader = Reader { calls: calls.clone(), stats: stats.clone(), stop: stop.clone() };
        let other = peer.clone();
        clock::spawn(async move {
            if reader.run(inbound).await == Ended::Lost {
                on_lost(&other);
            }
        });
        let (frames, queue) = mpsc::unbounded_channel();
        clock::spawn(write(outbound, queue, config.pack_bytes, stop.clone()));
        let stop_on_drop = stop.clone().drop_guard();
        Connection { peer, greeted_as: me, relay, calls, frames, stop, _stop_on_drop: stop_on_drop }
    }

    pub(super) fn ended(&self) -> bool {
        self.calls.lock().ended
    }

    /// Ends the connection; every call that waits on it ends as broken.
    pub(super) fn close(&self) {
        self.stop.cancel();
        self.calls.lock().end();
    }

    /// Whether responses have been outstanding for this long with nothing received.
    pub(super) fn silent_for(&self, at_least: Duration) -> bool {
        self.calls.lock().silent_since.is_some_and(|since| since.elapsed() >= at_least)
    }

    /// Sends one frame and waits for its response. `frame.id` is set here.
    pub(super) async fn call(&self, frame: RequestFrame, held: HeldBytes, deadline: Instant) -> CallEnd {
        let Some((id, receiver)) = self.send(frame, held) else { return CallEnd::NotSent };
        let _forget = Forget { connection: self, id };
        match clock::timeout_at(deadline, receiver).await {
            Ok(Ok(response)) => CallEnd::Responded(response),
            Ok(Err(_)) => CallEnd::Broken,
            Err(clock::Elapsed) => CallEnd::TimedOut,
        }
    }

    /// Queues a frame; under the lock, so that ids rise in the queue.
    fn send(&self, mut frame: RequestFrame, held: HeldBytes) -> Option<(u64, oneshot::Receiver<Result<Bytes>>)> {
        let (response, receiver) = oneshot::channel();
        let mut calls = self.calls.lock();
        if calls.ended {
            return None;
        }
        calls.next_id += 1;
        let id = calls.next_id;
        frame.id = id;
        calls.waiting.insert(id, Waiting { kind: frame.kind as u8, response });
        calls.silent_since.get_or_insert_with(Instant::now);
        let bytes = frame.payload.len();
        if self.frames.send(Queued { frame, bytes, _held: held }).is_err() {
            calls.waiting.remove(&id);
            return None;
        }
        Some((id, receiver))
    }
}

/// Unregisters a call when its future is dropped.
struct Forget<'a> {
    connection: &'a Connection,
    id: u64,
}

impl Drop for Forget<'_> {
    fn drop(&mut self) {
        self.connection.calls.lock().waiting.remove(&self.id);
    }
}

impl Calls {
    fn end(&mut self) {
        self.ended = true;
        self.waiting.clear();
    }
}

#[derive(PartialEq)]
enum Ended {
    Lost,
    OnRequest,
}

struct Reader {
    calls: Arc<Mutex<Calls>>,
    stats: Arc<Stats>,
    stop: CancellationToken,
}

impl Reader {
    async fn run(self, mut inbound: Incoming<ToCaller>) -> Ended {
        let ended = {
            let mut stopped = pin!(self.stop.cancelled());
            loop {
                let message = tokio::select! {
                    biased;
                    () = &mut stopped => break Ended::OnRequest,
                    message = inbound.next() => message,
                };
                match message {
                    Some(message) => self.take(message),
                    None => break Ended::Lost,
                }
            }
        };
        self.calls.lock().end();
        // Stops the writer.
        self.stop.cancel();
        ended
    }

    fn take(&self, message: ToCaller) {
        let Some(to_caller::Content::Responses(responses)) = message.content else { return };
        let mut calls = self.calls.lock();
        for frame in responses.frames {
            // A response to an abandoned call is ignored.
            let Some(waiting) = calls.waiting.remove(&frame.id) else { continue };
            let response = match frame.outcome {
                Some(Outcome::Payload(payload)) => Ok(payload),
                Some(Outcome::Error(bytes)) => Err(decode_error(&bytes)),
                None => Ok(Bytes::new()),
            };
            self.stats.received(waiting.kind, response.as_ref().map_or(0, Bytes::len));
            drop(waiting.response.send(response));
        }
        calls.silent_since = if calls.waiting.is_empty() { None } else { Some(Instant::now()) };
    }
}

/// Payloads of at least this size are sent without copying, which took as long as sending them.
const LONG: usize = 32 << 10;
/// Protobuf field numbers of the frame within [`ToCallee`] and [`Requests`], and of the payload within the frame.
pub(super) const AROUND_FRAME: &[u8] = &[2, 1];
pub(super) const PAYLOAD: u8 = 5;

async fn send(outbound: &mut Outgoing, mut frames: Vec<RequestFrame>) -> io::Result<()> {
    let long: Vec<_> = frames.extract_if(.., |frame| frame.payload.len() >= LONG).collect();
    if !frames.is_empty() {
        outbound.send(&ToCallee { content: Some(to_callee::Content::Requests(Requests { frames })) }).await?;
    }
    for mut frame in long {
        let payload = std::mem::take(&mut frame.payload);
        outbound.send_long(AROUND_FRAME, &frame, PAYLOAD, payload).await?;
    }
    Ok(())
}

/// Sends queued frames until the connection fails or is closed.
async fn write(
    mut outbound: Outgoing,
    mut queue: mpsc::UnboundedReceiver<Queued<RequestFrame, HeldBytes>>,
    pack_bytes: usize,
    stop: CancellationToken,
) {
    let sending = async {
        while let Some(frames) = batch(&mut queue, pack_bytes).await {
            if let Err(error) = send(&mut outbound, frames).await {
                // The reader detects the failure too.
                tracing::debug!(%error, "could not write to a peer connection");
                break;
            }
        }
    };
    tokio::select! {
        biased;
        () = stop.cancelled() => {}
        () = sending => {}
    }
}
