//! The stream to one worker, with its open calls.

use crate::functions::Checker;
use futures::stream::{self, BoxStream};
use futures::{FutureExt, StreamExt};
use grid_proto::keystead::v1::{self, from_worker, to_worker};
use keystead_base::clock::{self, Instant};
use keystead_base::error::{Code, Error, Result};
use keystead_wire as wire;
use parking_lot::{Condvar, Mutex};
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering::Relaxed};
use std::sync::mpsc::{Receiver, RecvTimeoutError, SyncSender, sync_channel};
use std::time::Duration;
use tokio::sync::{mpsc, watch};
use tokio_stream::wrappers::ReceiverStream;
use tonic::{Status, Streaming};

pub(crate) const MAX_MESSAGE_BYTES: usize = 16 << 20;
const MAX_CALLS: usize = 32;
/// The other calls are kept for tasks.
const MAX_PATIENT_CALLS: usize = 16;
/// How often a patient call asks whether it is still awaited.
const POLL_INTERVAL: Duration = Duration::from_millis(100);
const MAX_FUNCTIONS: usize = 256;
const HELLO_WITHIN: Duration = Duration::from_secs(10);

pub(crate) type Outgoing = BoxStream<'static, Result<v1::ToWorker, Status>>;

pub(crate) struct Link {
    pub(crate) version: u32,
    pub(crate) tasks: BTreeSet<String>,
    /// By name, in lower case.
    pub(crate) functions: BTreeMap<String, v1::FunctionDeclaration>,
    outgoing: mpsc::Sender<v1::ToWorker>,
    /// `None` once the link has ended.
    calls: Mutex<Option<BTreeMap<u64, SyncSender<from_worker::Body>>>>,
    call_ended: Condvar,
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
pub(crate) async fn hello(incoming: &mut Streaming<v1::FromWorker>, sql: Option<Checker>) -> Result<v1::WorkerHello> {
    let mut hello = match clock::timeout(HELLO_WITHIN, incoming.message()).await {
        Ok(Ok(Some(v1::FromWorker { body: Some(from_worker::Body::Hello(hello)), .. }))) => hello,
        Ok(Ok(_)) => return Err(violation("did not begin with hello")),
        _ => return Err(Error::new(Code::NotReady, "the worker's hello has not arrived")),
    };
    let count = hello.tasks.len() + hello.functions.len();
    if !(1..=MAX_FUNCTIONS).contains(&count) {
        let what = format!("the worker has {count} tasks and functions");
        return Err(Error::new(Code::InvalidRequest, what).remedy(format!("give an app 1 to {MAX_FUNCTIONS}")));
    }
    hello.tasks.iter().try_for_each(|task| wire::check_name("task", task))?;
    let without_sql =
        || Error::new(Code::InvalidRequest, "the app has SQL functions, but the peer is built without SQL");
    if !hello.functions.is_empty() {
        sql.ok_or_else(|| without_sql().remedy("put its tasks into an app of their own"))?(&mut hello.functions)?;
    }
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
            functions: hello.functions.into_iter().map(|it| (it.name.to_lowercase(), it)).collect(),
            outgoing,
            call_ended: Condvar::new(),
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

    /// Opens a call, unless `most` are open and none ends within `wait`.
    fn try_call(self: &Arc<Self>, limit: Duration, most: usize, wait: Duration) -> Result<Option<Call>> {
        let mut calls = self.calls.lock();
        self.call_ended.wait_while_for(&mut calls, |calls| calls.as_ref().is_some_and(|it| it.len() >= most), wait);
        let calls = calls.as_mut().ok_or_else(|| self.lost())?;
        Ok((calls.len() < most).then(|| {
            let (id, (sender, replies)) = (self.last_call.fetch_add(1, Relaxed) + 1, sync_channel(1));
            calls.insert(id, sender);
            Call { link: self.clone(), id, replies, began: Instant::now(), limit }
        }))
    }

    pub(crate) fn call(self: &Arc<Self>, limit: Duration) -> Result<Call> {
        self.try_call(limit, MAX_CALLS, Duration::ZERO)?
            .ok_or_else(|| Error::new(Code::Overloaded, format!("the worker has {MAX_CALLS} open calls")))
    }

    /// A call of one exchange, which waits for its turn.
    pub(crate) fn call_patiently(
        self: &Arc<Self>,
        body: to_worker::Body,
        limit: Duration,
        is_awaited: &dyn Fn() -> bool,
    ) -> Result<from_worker::Body> {
        let cancelled = || Error::new(Code::TaskCancelled, "the call was cancelled");
        let polls = || std::iter::from_fn(|| is_awaited().then_some(POLL_INTERVAL));
        let call = polls().find_map(|wait| self.try_call(limit, MAX_PATIENT_CALLS, wait).transpose());
        let call = call.ok_or_else(cancelled)??;
        self.send(call.id, body);
        polls().find_map(|wait| call.receive(wait)).unwrap_or_else(|| {
            // The worker continues, so the call keeps its place and its time limit.
            drop(std::thread::Builder::new().name("keystead-call".to_owned()).spawn(move || call.receive(limit)));
            Err(cancelled())
        })
    }
}

pub(crate) struct Call {
    link: Arc<Link>,
    id: u64,
    replies: Receiver<from_worker::Body>,
    began: Instant,
    limit: Duration,
}

impl Call {
    /// Sends a message, and blocks until the worker's next one.
    pub(crate) fn exchange(&self, body: to_worker::Body) -> Result<from_worker::Body> {
        self.link.send(self.id, body);
        self.receive(self.limit).unwrap_or_else(|| Err(self.overrun()))
    }

    /// `None` if the call is still open after `wait`.
    fn receive(&self, wait: Duration) -> Option<Result<from_worker::Body>> {
        let Some(left) = self.limit.checked_sub(self.began.elapsed()) else { return Some(Err(self.overrun())) };
        match self.replies.recv_timeout(left.min(wait)) {
            Ok(body) => Some(Ok(body)),
            Err(RecvTimeoutError::Disconnected) => Some(Err(self.link.lost())),
            Err(RecvTimeoutError::Timeout) => (left <= wait).then(|| Err(self.overrun())),
        }
    }

    fn overrun(&self) -> Error {
        let what = format!("a function ran longer than its {} ms", self.limit.as_millis());
        let overrun = Error::new(Code::TaskOverrun, what).remedy("make the function shorter");
        // Only the end of its process can stop it.
        self.link.end(overrun.clone());
        overrun
    }
}

impl Drop for Call {
    fn drop(&mut self) {
        if let Some(calls) = &mut *self.link.calls.lock() {
            calls.remove(&self.id);
        }
        self.link.call_ended.notify_one();
    }
}
