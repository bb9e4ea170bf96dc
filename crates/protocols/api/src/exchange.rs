//! Serves one bidirectional stream: many requests in flight, replies in completion order.
//!
//! Requests start in stream order, so a client's writes to a key reach the grid in order. At most `stream_in_flight`
//! run concurrently; the rest stay unread in the network. While the peer is overloaded fewer run, but as many are read,
//! so that their deadlines count the wait. Each outgoing message batches the replies that are ready.
//!
//! The stream ends when the client closes it and every request has a reply, when the client disconnects, or when the
//! client reads no reply for too long, which discards its buffered replies. On shutdown, and when the client's
//! credentials are revoked, the peer stops reading, replies to the requests it has read, and ends the stream.

use super::Edge;
use super::guard::{overloaded, transport_error};
use super::in_flight::InFlight;
use super::wire;
use futures::{Stream, TryStreamExt};
use keystead_base::clock::{self, Instant};
use keystead_base::config::Limits;
use keystead_base::error::{Code, Error, Result};
use keystead_base::flow::check_wait;
use keystead_base::types::{Reply, Request};
use parking_lot::Mutex;
use std::collections::VecDeque;
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll};
use std::time::Duration;
use tokio::sync::{OwnedSemaphorePermit, mpsc};
use tonic::Status;

/// Reply messages buffered for a slow client before backpressure stops its requests.
const WAITING_MESSAGES: usize = 4;
/// How often a throttled stream rechecks its concurrency limit.
const LIMIT_POLL_INTERVAL: Duration = Duration::from_millis(100);
/// Budget for the in-flight replies of one client, estimated from recent reply sizes. A slow or stalled client holds
/// about this much memory, plus the buffered messages. It also bounds the requests that are read ahead.
const IN_FLIGHT_BYTES: usize = 4 << 20;
/// The estimated reply size before the first reply.
const FIRST_GUESS_BYTES: usize = 32 << 10;

/// The message types of a stream and their conversions.
pub(super) trait Lane: Send + 'static {
    /// A message from the client.
    type In: Send + 'static;
    /// A message to the client.
    type Out: Send + 'static;
    /// A request's id and the kind of reply it needs.
    type Tag: Send + 'static;
    /// One reply.
    type Item: Send + 'static;

    /// Splits a message into validated requests.
    fn split(message: Self::In, limits: &Limits) -> Vec<(Self::Tag, Result<Request>)>;
    /// The reply to one request.
    fn item(tag: &Self::Tag, outcome: Result<Reply>) -> Self::Item;
    /// The encoded size of a reply in bytes.
    fn size(item: &Self::Item) -> usize;
    /// Batches replies into one message.
    fn join(items: Vec<Self::Item>) -> Self::Out;
}

/// A client's messages, from the network or from this process.
pub(super) trait Inbound<T>: Stream<Item = Result<T, Status>> + Unpin + Send + 'static {}

impl<T, S: Stream<Item = Result<T, Status>> + Unpin + Send + 'static> Inbound<T> for S {}

/// The replies buffered for a client, or the reason why the stream was aborted.
enum ReplyBuffer<T> {
    Open(mpsc::Receiver<Result<T, Status>>),
    Aborted(Option<Status>),
}

/// A stream's replies. The buffer is shared with the serving task, which discards it if the client stops reading.
pub(super) struct Replies<T>(Arc<Mutex<ReplyBuffer<T>>>);

impl<T> Stream for Replies<T> {
    type Item = Result<T, Status>;

    fn poll_next(self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<Option<Self::Item>> {
        match &mut *self.0.lock() {
            ReplyBuffer::Open(receiver) => receiver.poll_recv(context),
            ReplyBuffer::Aborted(status) => Poll::Ready(status.take().map(Err)),
        }
    }
}

/// Closes the channel, so that the serving task notices that the client has disconnected.
impl<T> Drop for Replies<T> {
    fn drop(&mut self) {
        *self.0.lock() = ReplyBuffer::Aborted(None);
    }
}

/// Serves one stream.
///
/// # Errors
/// `Overloaded` when this peer has reached its stream limit.
pub fn serve<L: Lane>(inbound: impl Inbound<L::In>, edge: Edge) -> Result<Replies<L::Out>, Status> {
    let permit = edge.streams.clone().try_acquire_owned();
    let permit = permit.map_err(|_| wire::status(&overloaded(edge.limits.max_streams, "streams open")))?;
    let (sender, receiver) = mpsc::channel(WAITING_MESSAGES);
    let waiting = Arc::new(Mutex::new(ReplyBuffer::Open(receiver)));
    clock::spawn(keep::<L>(inbound, edge, sender, waiting.clone(), permit));
    Ok(Replies(waiting))
}

/// Runs a stream to its end, then releases its permit.
async fn keep<L: Lane>(
    inbound: impl Inbound<L::In>,
    edge: Edge,
    sender: mpsc::Sender<Result<L::Out, Status>>,
    waiting: Arc<Mutex<ReplyBuffer<L::Out>>>,
    _permit: OwnedSemaphorePermit,
) {
    let slow_ms = edge.limits.slow_client_ms;
    if run::<L>(inbound, edge, sender).await == Ended::ClientStalled {
        let what = format!("the client has not read a reply for {slow_ms} ms; its stream is closed");
        tracing::warn!("{what}");
        let error = Error::new(Code::Overloaded, what).remedy("open a new stream and keep reading its replies");
        *waiting.lock() = ReplyBuffer::Aborted(Some(wire::status(&error)));
    }
}

/// How a stream ended.
#[derive(PartialEq, Eq)]
enum Ended {
    /// Normally, or because the client disconnected.
    Done,
    /// The client is connected but has stopped reading.
    ClientStalled,
}

fn bytes_of(request: &Result<Request>) -> usize {
    request.as_ref().map_or(0, |request| request.op.footprint().size())
}

/// Takes the time that a request has waited in its stream off its deadline, or sheds it if too little would be left.
fn after_wait(mut request: Request, waited: Duration) -> Result<Request> {
    let time = Duration::from_millis(request.deadline_ms.into());
    check_wait(waited, 1, time)?;
    request.deadline_ms = request.deadline_ms.saturating_sub(waited.as_millis() as u32).max(1);
    Ok(request)
}

async fn run<L: Lane>(
    mut inbound: impl Inbound<L::In>,
    edge: Edge,
    sender: mpsc::Sender<Result<L::Out, Status>>,
) -> Ended {
    let slow = Duration::from_millis(edge.limits.slow_client_ms.into());
    let limits = edge.limits.clone();
    let service = edge.service.clone();
    let stopping = service.stopping();
    let requester = edge.requester.clone();
    let mut logged_out = std::pin::pin!(requester.logged_out());
    let mut refusal = None;
    let mut running = InFlight::<L>::new(edge);
    let (mut backlog, mut backlog_bytes) = (VecDeque::<(L::Tag, Result<Request>, Instant)>::new(), 0);
    let mut open = true;
    let mut reply_bytes_estimate = FIRST_GUESS_BYTES;
    while open || !running.is_empty() || !backlog.is_empty() {
        let (allowed, now) = (service.at_once(limits.stream_in_flight), Instant::now());
        let at_once = (IN_FLIGHT_BYTES / reply_bytes_estimate.max(1)).clamp(1, allowed);
        while running.len() < at_once
            && let Some((tag, request, read_at)) = backlog.pop_front()
        {
            backlog_bytes -= bytes_of(&request);
            running.begin(tag, request.and_then(|request| after_wait(request, now.saturating_duration_since(read_at))));
        }
        let has_room = match allowed < limits.stream_in_flight {
            true => running.len() + backlog.len() < limits.stream_in_flight && backlog_bytes < IN_FLIGHT_BYTES,
            false => backlog.is_empty() && running.len() < at_once,
        };
        tokio::select! {
            biased;
            () = sender.closed() => return Ended::Done,
            () = stopping.cancelled(), if open => open = false,
            error = &mut logged_out, if open => (open, refusal) = (false, Some(error)),
            (first, mut bytes) = running.next(), if !running.is_empty() => {
                let mut items = vec![first];
                while items.len() < limits.stream_reply_batch
                    && bytes < limits.stream_reply_bytes
                    && let Some((item, more)) = running.ready()
                {
                    items.push(item);
                    bytes += more;
                }
                // The estimate rises immediately and decays gradually.
                let mean = bytes / items.len();
                reply_bytes_estimate = mean.max((7 * reply_bytes_estimate + mean) / 8);
                let sent = tokio::select! {
                    biased;
                    sent = clock::timeout(slow, sender.send(Ok(L::join(items)))) => sent,
                    never = running.run_routed() => match never {},
                };
                match sent {
                    Ok(Ok(())) => {}
                    Ok(Err(_)) => return Ended::Done,
                    Err(clock::Elapsed) => return Ended::ClientStalled,
                }
            }
            // The limit may rise again even if this stream gets no reply.
            () = clock::sleep(LIMIT_POLL_INTERVAL), if allowed < limits.stream_in_flight && running.len() >= at_once => {}
            message = inbound.try_next(), if open && has_room => {
                match message {
                    Ok(Some(message)) => {
                        let now = Instant::now();
                        for (tag, request) in L::split(message, &limits) {
                            backlog_bytes += bytes_of(&request);
                            backlog.push_back((tag, request, now));
                        }
                    }
                    Ok(None) => open = false,
                    // The message could not be decoded or the connection broke. Report it if the client is still
                    // connected, and end the stream, since request ids may have been lost.
                    Err(status) => {
                        let status = transport_error(&status).map_or(status, |error| wire::status(&error));
                        drop(sender.try_send(Err(status)));
                        return Ended::Done;
                    }
                }
            }
        }
    }
    if let Some(error) = refusal
        && clock::timeout(slow, sender.send(Err(wire::status(&error)))).await.is_err()
    {
        return Ended::ClientStalled;
    }
    Ended::Done
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::kv::KvLane;
    use crate::testing::{FakePeer, World};
    use grid_proto::keystead::v1;
    use std::sync::atomic::Ordering::SeqCst;

    #[test]
    fn the_wait_in_a_stream_counts_against_the_deadline() {
        let op = keystead_base::types::Op::Get { map: "m".into(), key: "k".into() };
        let (read, ack) = Default::default();
        let request = Request { affinity: None, op, read, ack, stamp: None, deadline_ms: 1_000 };
        let left = |waited| after_wait(request.clone(), Duration::from_millis(waited)).map(|it| it.deadline_ms).ok();
        assert_eq!([0, 900, 901].map(left), [Some(1_000), Some(100), None]);
    }

    /// Opens a stream with a hundred puts, which the peer holds up. The sender's capacity is how many have been read.
    fn hundred_puts(
        peer: &Arc<FakePeer>,
        bytes: usize,
    ) -> (mpsc::Sender<Result<v1::KvBatch, Status>>, Replies<<KvLane as Lane>::Out>) {
        peer.gate.forget_permits(1 << 20);
        let value = v1::Value { codec: v1::ValueCodec::Utf8.into(), schema: 0, data: vec![b'v'; bytes].into() };
        let put = v1::PutRequest { map: "m".into(), key: "k".into(), value: Some(value), ..Default::default() };
        let batch = v1::KvBatch { requests: vec![v1::KvRequest { id: 1, op: Some(v1::kv_request::Op::Put(put)) }] };
        let (sender, mut batches) = mpsc::channel(100);
        (0..100).for_each(|_| sender.try_send(Ok(batch.clone())).unwrap());
        let (limits, streams) = (Limits { stream_reply_batch: 1, ..Limits::default() }, tokio::sync::Semaphore::new(1));
        let requester = crate::Requester::internal();
        let edge = Edge { service: peer.clone(), limits: limits.into(), streams: streams.into(), requester };
        let inbound = futures::stream::poll_fn(move |context| batches.poll_recv(context));
        (sender, serve::<KvLane>(inbound, edge).unwrap())
    }

    #[tokio::test(start_paused = true)]
    async fn a_throttled_stream_reads_ahead_a_limited_number_of_bytes() {
        let peer = FakePeer::new(&World::new());
        peer.at_once.store(1, SeqCst);
        let (sender, _replies) = hundred_puts(&peer, IN_FLIGHT_BYTES / 8);
        clock::sleep(LIMIT_POLL_INTERVAL).await;
        assert_eq!(sender.capacity(), 9, "one runs and eight wait");
    }

    #[tokio::test(start_paused = true)]
    async fn requests_run_to_their_end_while_their_client_reads_nothing() {
        let peer = FakePeer::new(&World::new());
        let (sender, replies) = hundred_puts(&peer, 1);
        clock::sleep(LIMIT_POLL_INTERVAL).await;
        assert_eq!(peer.inside.load(SeqCst), 100);
        peer.gate.add_permits(100);
        clock::sleep(LIMIT_POLL_INTERVAL).await;
        assert_eq!(peer.inside.load(SeqCst), 0);
        drop(sender);
        assert_eq!(futures::StreamExt::count(replies).await, 100);
    }

    #[test]
    fn a_disconnected_client_is_noticed_immediately() {
        let (sender, receiver) = mpsc::channel::<Result<(), Status>>(1);
        let waiting = Arc::new(Mutex::new(ReplyBuffer::Open(receiver)));
        let replies = Replies(waiting.clone());
        assert!(!sender.is_closed());
        drop(replies);
        assert!(sender.is_closed(), "the channel must close although the serving task still holds the buffer");
        drop(waiting);
    }
}
