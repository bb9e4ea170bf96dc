//! The server side of a connection: performs the handshake, dispatches frames to the handler and sends responses.

use super::error_codec::encode_error;
use super::pack::{Queued, batch};
use super::relay::{self, RELAY};
use super::transport::Context;
use super::wire::{Incoming, OPENING, Outgoing, halves};
use super::{IncomingFrame, PeerEvent, PeerHandler, PeerIdentity};
use crate::grpc::{GatedIo, RawService};
use bytes::Bytes;
use grid_proto::keystead::peer::v1::response_frame::Outcome;
use grid_proto::keystead::peer::v1::{
    RequestFrame, ResponseFrame, Responses, ToCallee, ToCaller, to_callee, to_caller,
};
use keystead_base::clock;
use keystead_base::error::{Code, Error, Result};
use keystead_base::types::GroupId;
use parking_lot::{Mutex, MutexGuard};
use std::collections::BTreeMap;
use std::pin::pin;
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::{OwnedSemaphorePermit, Semaphore, mpsc};
use tokio_util::task::AbortOnDropHandle;

type ResponseSender = mpsc::UnboundedSender<Queued<ResponseFrame, OwnedSemaphorePermit>>;

/// Serves calls from other peers.
pub struct PeerService {
    context: Arc<Context>,
    handler: Arc<dyn PeerHandler>,
}

impl PeerService {
    pub(super) fn new(context: Arc<Context>, handler: Arc<dyn PeerHandler>) -> Self {
        PeerService { context, handler }
    }

    /// Reads the handshake; returns the caller.
    async fn greeted(&self, me: &PeerIdentity, inbound: &mut Incoming<ToCallee>) -> Result<PeerIdentity> {
        if self.context.stop.is_cancelled() {
            return Err(Error::new(Code::ShuttingDown, "this peer is shutting down"));
        }
        let first = clock::timeout(self.context.config.connect_timeout, inbound.next()).await;
        match first {
            Ok(Some(ToCallee { content: Some(to_callee::Content::Greeting(greeting)) })) => me.accept(&greeting),
            _ => Err(Error::new(Code::ProtocolMismatch, "the caller sent no handshake")),
        }
    }
}

#[async_trait::async_trait]
impl RawService for PeerService {
    fn opening(&self) -> &'static [u8] {
        OPENING
    }

    async fn serve(&self, io: GatedIo) {
        let me = (self.context.me)();
        let (mut inbound, mut outbound) = halves::<ToCallee>(io, b"");
        let greeted = self.greeted(&me, &mut inbound).await;
        let content = match &greeted {
            Ok(_) => to_caller::Content::Greeting(me.greeting()),
            Err(error) => to_caller::Content::Refused(encode_error(error)),
        };
        let sent = outbound.send(&ToCaller { content: Some(content) }).await;
        match (greeted, sent) {
            (Ok(from), Ok(())) => {
                inbound.allow(self.context.config.grpc.max_message_bytes);
                let positions = &self.context.positions;
                (inbound.position, outbound.position) = (positions.slot(&from), positions.own());
                let (outbox, queue) = mpsc::unbounded_channel();
                let writing =
                    AbortOnDropHandle::new(clock::spawn(write(outbound, queue, self.context.config.pack_bytes)));
                let session = Session {
                    context: self.context.clone(),
                    handler: self.handler.clone(),
                    me,
                    from: Arc::new(from),
                    outbox,
                    permits: Arc::new(Semaphore::new(self.context.config.max_handlers)),
                    group_counts: Arc::default(),
                };
                let (handler, from) = (session.handler.clone(), session.from.clone());
                let ended = session.run(&mut inbound).await;
                // In-flight calls still get their responses.
                if ended != Ended::Remotely
                    && let Ok(Some(outbound)) = writing.await
                {
                    if let Ended::ForRelay(request) = ended {
                        let permit = handle(handler, from, request.clone(), None).await;
                        return relay::serve(&self.context, request, permit, (inbound, outbound)).await;
                    }
                    outbound.close().await;
                }
            }
            (Ok(_), Err(error)) => tracing::debug!(%error, "a peer disconnected during the handshake"),
            (Err(error), _) => {
                tracing::debug!(%error, "a peer was refused");
                outbound.close().await;
            }
        }
        if clock::timeout(self.context.config.connect_timeout, inbound.drain()).await.is_err() {
            tracing::trace!("the caller did not close a finished connection");
        }
    }

    async fn refuse(&self, io: GatedIo, error: Error) {
        let (mut inbound, mut outbound) = halves::<ToCallee>(io, b"");
        let refusal = ToCaller { content: Some(to_caller::Content::Refused(encode_error(&error))) };
        let telling = async {
            if outbound.send(&refusal).await.is_ok() {
                outbound.close().await;
                inbound.drain().await;
            }
        };
        if clock::timeout(self.context.config.connect_timeout, telling).await.is_err() {
            tracing::trace!("the caller did not close a refused connection");
        }
    }
}

/// Sends responses until the queue closes, and returns the write half. `None` if a write fails.
async fn write(
    mut outbound: Outgoing,
    mut queue: mpsc::UnboundedReceiver<Queued<ResponseFrame, OwnedSemaphorePermit>>,
    pack_bytes: usize,
) -> Option<Outgoing> {
    while let Some(frames) = batch(&mut queue, pack_bytes).await {
        let responses = ToCaller { content: Some(to_caller::Content::Responses(Responses { frames })) };
        outbound.send(&responses).await.ok()?;
    }
    Some(outbound)
}

/// One peer's connection.
struct Session {
    context: Arc<Context>,
    handler: Arc<dyn PeerHandler>,
    /// The local identity sent in the handshake.
    me: PeerIdentity,
    from: Arc<PeerIdentity>,
    /// Bounded by `permits`: each response holds a permit until it is packed.
    outbox: ResponseSender,
    permits: Arc<Semaphore>,
    group_counts: Arc<GroupCounts>,
}

/// How a session ended.
#[derive(PartialEq)]
enum Ended {
    Locally,
    Remotely,
    /// Its first frame asks for a relay.
    ForRelay(RequestFrame),
}

/// How many calls are being handled, by group.
#[derive(Default)]
struct GroupCounts(Mutex<BTreeMap<u32, usize>>);

impl GroupCounts {
    fn counts(&self) -> MutexGuard<'_, BTreeMap<u32, usize>> {
        self.0.lock()
    }

    /// Admits a call for a group if fewer than `most` are in flight.
    fn enter(self: &Arc<Self>, group: u32, most: usize) -> Option<GroupPermit> {
        let mut counts = self.counts();
        let count = counts.entry(group).or_default();
        let fits = *count < most;
        *count += usize::from(fits);
        fits.then(|| GroupPermit(self.clone(), group))
    }
}

struct GroupPermit(Arc<GroupCounts>, u32);

impl Drop for GroupPermit {
    fn drop(&mut self) {
        let mut counts = self.0.counts();
        if let Some(count) = counts.get_mut(&self.1) {
            *count -= 1;
            if *count == 0 {
                counts.remove(&self.1);
            }
        }
    }
}

impl Session {
    async fn run(self, inbound: &mut Incoming<ToCallee>) -> Ended {
        let stop = self.context.stop.clone();
        let mut ending = pin!(async {
            tokio::select! {
                biased;
                () = stop.cancelled() => Ended::Locally,
                () = self.outbox.closed() => Ended::Remotely,
            }
        });
        let mut is_used = false;
        let ended = loop {
            let message = tokio::select! {
                biased;
                ended = &mut ending => break ended,
                message = inbound.next() => message,
            };
            let Some(ToCallee { content: Some(to_callee::Content::Requests(requests)) }) = message else {
                break Ended::Remotely;
            };
            if let [first] = &requests.frames[..]
                && first.kind == u32::from(RELAY)
                && !is_used
            {
                break Ended::ForRelay(first.clone());
            }
            is_used = true;
            for frame in requests.frames {
                self.take(frame).await;
            }
            // The local identity changed: close, so that the caller reconnects and sees the new one. That fails the calls
            // in transit, so it is not done for a peer that has only joined the caller's grid.
            let me = (self.context.me)();
            if me != self.me && me != (PeerIdentity { grid: self.from.grid, ..self.me.clone() }) {
                break Ended::Locally;
            }
        };
        // A connection without calls only tested a route.
        if ended == Ended::Remotely && is_used {
            self.context.notify(PeerEvent::Lost(self.from.node));
        }
        ended
    }

    /// Starts a frame's handler. Waits while too many are running, which applies backpressure to the connection.
    async fn take(&self, frame: RequestFrame) {
        let Ok(permit) = self.permits.clone().acquire_owned().await else { return };
        let kind = frame.kind as u8;
        self.context.stats.received(kind, frame.payload.len());
        // All calls that concern no partition carry the meta group's id, so it has no per-group limit.
        let is_partition = GroupId(frame.group) != GroupId::META;
        let most = if is_partition { self.context.config.max_handlers_per_group } else { usize::MAX };
        let entered = self.group_counts.enter(frame.group, most);
        let overloaded =
            || Error::new(Code::Overloaded, "too many calls wait for this group").at(frame.group.to_string());
        let refused = (self.context.me)().same_grid(&self.from).err().or_else(|| entered.is_none().then(overloaded));
        let (context, outbox, id) = (self.context.clone(), self.outbox.clone(), frame.id);
        let handling = handle(self.handler.clone(), self.from.clone(), frame, refused);
        clock::spawn(async move {
            let _entered = entered;
            let (outcome, bytes) = match handling.await {
                Ok(payload) => (Outcome::Payload(payload.clone()), payload.len()),
                Err(error) => (Outcome::Error(encode_error(&error)), 0),
            };
            context.stats.sent(kind, bytes);
            let frame = ResponseFrame { id, outcome: Some(outcome) };
            // The caller may have disconnected.
            drop(outbox.send(Queued { frame, bytes, _held: permit }));
        });
    }
}

async fn handle(
    handler: Arc<dyn PeerHandler>,
    from: Arc<PeerIdentity>,
    frame: RequestFrame,
    refused: Option<Error>,
) -> Result<Bytes> {
    if let Some(error) = refused {
        return Err(error);
    }
    let Ok(kind) = u8::try_from(frame.kind) else {
        return Err(Error::new(Code::ProtocolMismatch, format!("unknown kind of frame {}", frame.kind)));
    };
    let deadline = Duration::from_millis(u64::from(frame.deadline_ms));
    let frame = IncomingFrame { group: GroupId(frame.group), kind, deadline, payload: frame.payload };
    match clock::timeout(deadline, handler.handle(&from, frame)).await {
        Ok(response) => response,
        Err(clock::Elapsed) => Err(Error::new(Code::DeadlineExceeded, "the call was not answered in time")),
    }
}
