//! The stream to one worker, with its open calls.

use futures::stream::{self, BoxStream};
use futures::{FutureExt, StreamExt};
use grid_proto::keystead::v1::{self, from_worker, to_worker};
use keystead_base::clock::{self, Instant};
use keystead_base::error::{Code, Error, Result};
use keystead_wire as wire;
use parking_lot::Mutex;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering::Relaxed};
use std::sync::mpsc::{Receiver, RecvTimeoutError, SyncSender, sync_channel};
use std::time::Duration;
use tokio::sync::{mpsc, watch};
use tokio_stream::wrappers::ReceiverStream;
use tonic::{Status, Streaming};

pub(crate) const MAX_MESSAGE_BYTES: usize = 4 << 20;
const MAX_CALLS: usize = 32;
const MAX_TASKS: usize = 256;
const HELLO_WITHIN: Duration = Duration::from_secs(10);

pub(crate) type Outgoing = BoxStream<'static, Result<v1::ToWorker, Status>>;

pub(crate) struct Link {
    pub(crate) version: u32,
    pub(crate) tasks: BTreeSet<String>,
    outgoing: mpsc::Sender<v1::ToWorker>,
    /// `None` once the link has ended.
    calls: Mutex<Option<BTreeMap<u64, SyncSender<from_worker::Body>>>>,
    last_call: AtomicU64,
    ended: watch::Sender<Option<Error>>,
}

pub(crate) fn violation(what: &str) -> Error {
    Error::new(Code::InvalidRequest, format!("the worker {what}")).remedy("follow the protocol in workers.proto")
}

/// The error of a call that has had no effect, and may be repeated.
pub(crate) fn unavailable(what: impl Into<String>) -> Error {
    Error::new(Code::TaskNotCarried, what).remedy("`keystead app list` and `keystead app logs` show the workers")
}

/// Reads a stream's first message.
pub(crate) async fn hello(incoming: &mut Streaming<v1::FromWorker>) -> Result<v1::WorkerHello> {
    let hello = match clock::timeout(HELLO_WITHIN, incoming.message()).await {
        Ok(Ok(Some(v1::FromWorker { body: Some(from_worker::Body::Hello(hello)), .. }))) => hello,
        Ok(Ok(_)) => return Err(violation("did not begin with hello")),
        _ => return Err(Error::new(Code::NotReady, "the worker's hello has not arrived")),
    };
    if !(1..=MAX_TASKS).contains(&hello.tasks.len()) {
        let what = format!("the worker has {} tasks", hello.tasks.len());
        return Err(Error::new(Code::InvalidRequest, what).remedy(format!("give an app 1 to {MAX_TASKS}")));
    }
    hello.tasks.iter().try_for_each(|task| wire::check_name("task", task))?;
    Ok(hello)
}

impl Link {
    /// Welcomes a worker, and passes its messages to their calls until either side ends the link.
    pub(crate) fn open(
        peer: &str,
        hello: v1::WorkerHello,
        incoming: Streaming<v1::FromWorker>,
    ) -> (Arc<Link>, Outgoing) {
        // Each call has one message in flight.
        let (outgoing, queued) = mpsc::channel(MAX_CALLS + 1);
        let link = Arc::new(Link {
            version: hello.version,
            tasks: hello.tasks.into_iter().collect(),
            outgoing,
            calls: Mutex::new(Some(BTreeMap::new())),
            last_call: AtomicU64::new(0),
            ended: watch::Sender::new(None),
        });
        link.send(0, to_worker::Body::Welcome(v1::WorkerWelcome { peer: peer.to_owned() }));
        let reading = link.clone();
        clock::spawn(async move {
            tokio::select! {
                _ = reading.ended() => {}
                error = reading.dispatch(incoming) => reading.end(error),
            }
        });
        let last = stream::once(link.ended().map(|error| Err(wire::status(&error))));
        let messages = ReceiverStream::new(queued).map(Ok).take_until(link.ended()).chain(last).boxed();
        (link, messages)
    }

    async fn dispatch(&self, mut incoming: Streaming<v1::FromWorker>) -> Error {
        loop {
            let v1::FromWorker { call, body } = match incoming.message().await {
                Ok(Some(message)) => message,
                Err(status) if status.code() == tonic::Code::OutOfRange => {
                    return unavailable(format!("the worker sent a message of more than {MAX_MESSAGE_BYTES} bytes"));
                }
                _ => return unavailable("the worker's connection has ended"),
            };
            let waiting = self.calls.lock().as_ref().and_then(|calls| calls.get(&call).cloned());
            if waiting.zip(body).is_none_or(|(waiting, body)| waiting.try_send(body).is_err()) {
                return violation("sent a message that no call waits for");
            }
        }
    }

    fn send(&self, call: u64, body: to_worker::Body) {
        if self.outgoing.try_send(v1::ToWorker { call, body: Some(body) }).is_err() {
            self.end(unavailable("the worker takes no messages"));
        }
    }

    /// Fails the open calls, and ends the stream with the first reason that was given.
    pub(crate) fn end(&self, reason: Error) {
        let mut calls = self.calls.lock();
        if calls.is_some() {
            self.ended.send_replace(Some(reason));
            *calls = None;
        }
    }

    pub(crate) fn ended(&self) -> impl Future<Output = Error> + Send + use<> {
        let mut ended = self.ended.subscribe();
        async move {
            let reason = ended.wait_for(Option::is_some).await.ok().and_then(|reason| reason.clone());
            reason.unwrap_or_else(|| Error::new(Code::ShuttingDown, "the peer is shutting down"))
        }
    }

    /// `None` once the link has ended.
    pub(crate) fn open_calls(&self) -> Option<usize> {
        self.calls.lock().as_ref().map(BTreeMap::len)
    }

    fn lost(&self) -> Error {
        let reason = self.ended.borrow().as_ref().map(|reason| reason.what.clone()).unwrap_or_default();
        unavailable(format!("the call lost its worker, and had no effect: {reason}"))
    }

    pub(crate) fn call(&self, limit: Duration) -> Result<Call<'_>> {
        let (id, (sender, replies)) = (self.last_call.fetch_add(1, Relaxed) + 1, sync_channel(1));
        let mut calls = self.calls.lock();
        let calls = calls.as_mut().ok_or_else(|| self.lost())?;
        if calls.len() >= MAX_CALLS {
            return Err(Error::new(Code::Overloaded, format!("the worker has {MAX_CALLS} open calls")));
        }
        calls.insert(id, sender);
        Ok(Call { link: self, id, replies, began: Instant::now(), limit })
    }
}

pub(crate) struct Call<'a> {
    link: &'a Link,
    id: u64,
    replies: Receiver<from_worker::Body>,
    began: Instant,
    limit: Duration,
}

impl Call<'_> {
    /// Sends a message, and blocks until the worker's next one.
    pub(crate) fn exchange(&self, body: to_worker::Body) -> Result<from_worker::Body> {
        self.link.send(self.id, body);
        let left = self.limit.checked_sub(self.began.elapsed()).ok_or(RecvTimeoutError::Timeout);
        left.and_then(|left| self.replies.recv_timeout(left)).map_err(|error| match error {
            RecvTimeoutError::Disconnected => self.link.lost(),
            RecvTimeoutError::Timeout => {
                let what = format!("a function ran longer than its {} ms", self.limit.as_millis());
                let overrun = Error::new(Code::TaskOverrun, what).remedy("make the function shorter");
                // Only the end of its process can stop it.
                self.link.end(overrun.clone());
                overrun
            }
        })
    }
}

impl Drop for Call<'_> {
    fn drop(&mut self) {
        if let Some(calls) = &mut *self.link.calls.lock() {
            calls.remove(&self.id);
        }
    }
}
