//! The answering side of a connection: greets, hands frames to the handler, sends answers back.

use super::error_codec::encode_error;
use super::pack::{Queued, batch};
use super::transport::Context;
use super::wire::{Incoming, OPENING, Outgoing, halves};
use super::{IncomingFrame, PeerEvent, PeerHandler, PeerIdentity};
use crate::clock;
use crate::error::{Code, Error, Result};
use crate::net::grpc::{GatedIo, RawService};
use crate::types::GroupId;
use bytes::Bytes;
use grid_proto::keystead::peer::v1::response_frame::Outcome;
use grid_proto::keystead::peer::v1::{
    RequestFrame, ResponseFrame, Responses, ToCallee, ToCaller, to_callee, to_caller,
};
use std::collections::BTreeMap;
use std::pin::pin;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;
use tokio::sync::{OwnedSemaphorePermit, Semaphore, mpsc};
use tokio_util::task::AbortOnDropHandle;

type Answers = mpsc::UnboundedSender<Queued<ResponseFrame, OwnedSemaphorePermit>>;

/// What answers other peers.
pub struct PeerService {
    context: Arc<Context>,
    handler: Arc<dyn PeerHandler>,
}

impl PeerService {
    pub(super) fn new(context: Arc<Context>, handler: Arc<dyn PeerHandler>) -> Self {
        PeerService { context, handler }
    }

    /// The caller, and its newest protocol.
    async fn greeted(&self, me: &PeerIdentity, inbound: &mut Incoming<ToCallee>) -> Result<(PeerIdentity, u32)> {
        if self.context.stop.is_cancelled() {
            return Err(Error::new(Code::ShuttingDown, "this peer is shutting down"));
        }
        let first = clock::timeout(self.context.config.connect_timeout, inbound.next()).await;
        match first {
            Ok(Some(ToCallee { content: Some(to_callee::Content::Greeting(greeting)) })) => {
                me.accept_from(&greeting, self.context.oldest()).map(|from| (from, greeting.protocol_max))
            }
            _ => Err(Error::new(Code::ProtocolMismatch, "the caller did not greet")),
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
            (Ok((from, protocol)), Ok(())) => {
                inbound.allow(self.context.config.grpc.max_message_bytes);
                let positions = &self.context.positions;
                (inbound.position, outbound.position) = (positions.slot(&from), positions.own());
                let (answers, queue) = mpsc::unbounded_channel();
                let writing =
                    AbortOnDropHandle::new(clock::spawn(write(outbound, queue, self.context.config.pack_bytes)));
                let session = Session {
                    context: self.context.clone(),
                    handler: self.handler.clone(),
                    me,
                    from: Arc::new(from),
                    protocol,
                    answers,
                    room: Arc::new(Semaphore::new(self.context.config.max_handlers)),
                    crowds: Arc::default(),
                };
                if session.run(&mut inbound).await == Ended::Here {
                    // Calls that are being handled are still answered.
                    drop(writing.await);
                }
            }
            (Ok(_), Err(error)) => tracing::debug!(%error, "a peer has gone before it was greeted"),
            (Err(error), _) => {
                tracing::debug!(%error, "a peer was refused");
                outbound.close().await;
            }
        }
        if clock::timeout(self.context.config.connect_timeout, inbound.drain()).await.is_err() {
            tracing::trace!("the caller keeps a connection that has ended");
        }
    }
}

/// Sends answers until there will be no more, or nobody takes them.
async fn write(
    mut outbound: Outgoing,
    mut queue: mpsc::UnboundedReceiver<Queued<ResponseFrame, OwnedSemaphorePermit>>,
    pack_bytes: usize,
) {
    while let Some(frames) = batch(&mut queue, pack_bytes).await {
        let responses = ToCaller { content: Some(to_caller::Content::Responses(Responses { frames })) };
        if outbound.send(&responses).await.is_err() {
            return;
        }
    }
    outbound.close().await;
}

/// One peer's connection.
struct Session {
    context: Arc<Context>,
    handler: Arc<dyn PeerHandler>,
    /// What was said of oneself in the greeting.
    me: PeerIdentity,
    from: Arc<PeerIdentity>,
    /// The caller's newest protocol.
    protocol: u32,
    /// Bounded by `room`: a permit travels with each answer until it is packed.
    answers: Answers,
    room: Arc<Semaphore>,
    crowds: Arc<Crowds>,
}

/// Who has ended a connection.
#[derive(Clone, Copy, PartialEq)]
enum Ended {
    Here,
    There,
}

/// How many calls are being handled, by group.
#[derive(Default)]
struct Crowds(Mutex<BTreeMap<u32, usize>>);

impl Crowds {
    fn counts(&self) -> MutexGuard<'_, BTreeMap<u32, usize>> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// A place among those of a group, if there are fewer than so many.
    fn enter(self: &Arc<Self>, group: u32, most: usize) -> Option<Entered> {
        let mut counts = self.counts();
        let count = counts.entry(group).or_default();
        let fits = *count < most;
        *count += usize::from(fits);
        fits.then(|| Entered(self.clone(), group))
    }
}

struct Entered(Arc<Crowds>, u32);

impl Drop for Entered {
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
                () = stop.cancelled() => Ended::Here,
                () = self.answers.closed() => Ended::There,
            }
        });
        let ended = loop {
            let message = tokio::select! {
                biased;
                ended = &mut ending => break ended,
                message = inbound.next() => message,
            };
            let Some(ToCallee { content: Some(to_callee::Content::Requests(requests)) }) = message else {
                break Ended::There;
            };
            // The grid has raised its version since the greeting. The next greeting is refused with the reason.
            if self.protocol < self.context.oldest() {
                break Ended::Here;
            }
            for frame in requests.frames {
                self.take(frame).await;
            }
            // The caller must see the new greeting: its next call makes a new connection.
            if (self.context.me)() != self.me {
                break Ended::Here;
            }
        };
        if ended == Ended::There {
            self.context.notify(PeerEvent::Lost(self.from.node));
        }
        ended
    }

    /// Starts a frame's handler; waits while too many run, so that more stay on the wire.
    async fn take(&self, frame: RequestFrame) {
        let Ok(permit) = self.room.clone().acquire_owned().await else { return };
        let kind = frame.kind as u8;
        self.context.stats.received(kind, frame.payload.len());
        // What concerns no partition bears the meta group's number, whatever it asks.
        let is_of_one = GroupId(frame.group) != GroupId::META;
        let most = if is_of_one { self.context.config.max_handlers_per_group } else { usize::MAX };
        let entered = self.crowds.enter(frame.group, most);
        let crowded = || Error::new(Code::Overloaded, "too many calls wait for this group").at(frame.group.to_string());
        let refused = (self.context.me)().same_grid(&self.from).err().or_else(|| entered.is_none().then(crowded));
        let (context, answers, id) = (self.context.clone(), self.answers.clone(), frame.id);
        let handling = handle(self.handler.clone(), self.from.clone(), frame, refused);
        clock::spawn(async move {
            let _entered = entered;
            let (outcome, bytes) = match handling.await {
                Ok(payload) => (Outcome::Payload(payload.clone()), payload.len()),
                Err(error) => (Outcome::Error(encode_error(&error)), 0),
            };
            context.stats.sent(kind, bytes);
            let frame = ResponseFrame { id, outcome: Some(outcome) };
            // A caller that has gone needs no answer.
            drop(answers.send(Queued { frame, bytes, _held: permit }));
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
        Ok(answer) => answer,
        Err(clock::Elapsed) => Err(Error::new(Code::DeadlineExceeded, "the call was not answered in time")),
    }
}
