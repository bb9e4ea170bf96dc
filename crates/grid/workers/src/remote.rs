//! Gives the calls of stateless SQL functions to the workers of peers without data.
//!
//! Those peers take turns. One whose worker is busy declines, so the caller's own worker does what they have no time for.

use crate::Hub;
use crate::functions::DEFAULT_TIMEOUT;
use bytes::Bytes;
use grid_proto::keystead::v1;
use keystead_base::clock::Instant;
use keystead_base::error::{Code, Error, Result};
use keystead_base::types::NodeId;
use keystead_node::Node;
use parking_lot::Mutex;
use prost::Message;
use std::collections::BTreeMap;
use std::sync::atomic::{AtomicUsize, Ordering::Relaxed};
use std::sync::mpsc::{RecvTimeoutError, sync_channel};
use std::sync::{Arc, OnceLock};
use std::time::Duration;
use tokio::runtime::Handle;

/// A worker is busy with one call running and one waiting.
const BUSY_AT: usize = 2;
/// Each attempt sends the arguments.
const MOST_ATTEMPTS: usize = 2;
/// How long a peer that is unreachable or has no worker is left out.
const AVOID_FOR: Duration = Duration::from_secs(5);
const POLL_INTERVAL: Duration = Duration::from_millis(100);

#[derive(Message)]
struct Request {
    #[prost(message, required, tag = "1")]
    function: v1::FunctionDeclaration,
    #[prost(message, required, tag = "2")]
    call: v1::FunctionCall,
    /// The caller has no worker, so a busy one must not decline.
    #[prost(bool, tag = "3")]
    insists: bool,
}

#[derive(Default)]
pub(crate) struct Remotes {
    runtime: OnceLock<Handle>,
    turn: AtomicUsize,
    /// Since when, by peer and app.
    avoided: Mutex<BTreeMap<(NodeId, String), Instant>>,
}

impl Remotes {
    fn candidates(&self, node: &Node, app: &str) -> Vec<NodeId> {
        let (view, mut avoided) = (node.directory.view(), self.avoided.lock());
        avoided.retain(|_, since| since.elapsed() < AVOID_FOR);
        let is_fit = |peer: &NodeId| node.directory.is_alive(*peer) && !avoided.contains_key(&(*peer, app.to_owned()));
        let mut peers = Vec::from_iter(view.offered_without_data().map(|row| row.node).filter(is_fit));
        let first = self.turn.fetch_add(1, Relaxed).checked_rem(peers.len()).unwrap_or(0);
        peers.rotate_left(first);
        peers
    }

    /// Blocks. `None` if the peer has not answered.
    fn send(
        &self,
        node: &Node,
        (peer, request, deadline): (NodeId, Bytes, Duration),
        is_awaited: &dyn Fn() -> bool,
    ) -> Option<Result<Bytes>> {
        let (calls, (sender, answers)) = (node.functions.clone(), sync_channel(1));
        let task =
            self.runtime.get()?.spawn(async move { drop(sender.send(calls.call(peer, request, deadline).await)) });
        let answer = loop {
            match answers.recv_timeout(POLL_INTERVAL) {
                Ok(answer) => break answer.ok(),
                Err(_) if !is_awaited() => break Some(Err(Error::new(Code::TaskCancelled, "the call was cancelled"))),
                Err(RecvTimeoutError::Timeout) if node.directory.is_alive(peer) => {}
                Err(_) => break None,
            }
        };
        task.abort();
        answer
    }
}

fn malformed(error: prost::DecodeError) -> Error {
    Error::new(Code::ProtocolMismatch, format!("a function's call between peers is malformed: {error}"))
}

impl Hub {
    /// Blocks. `None` if the call is left to this peer.
    pub(crate) fn call_elsewhere(
        &self,
        wanted: &v1::FunctionDeclaration,
        call: &v1::FunctionCall,
        is_awaited: &dyn Fn() -> bool,
    ) -> Option<Result<v1::FunctionReply>> {
        let is_stateless = matches!(wanted.kind(), v1::FunctionKind::Scalar | v1::FunctionKind::Table);
        let node = self.node().ok().filter(|_| is_stateless)?;
        let view = node.directory.view();
        view.member(node.directory.me()).filter(|me| me.holds_data())?;
        let (app, declared) = view.apps.function(&wanted.name)?;
        let peers = Some(self.remotes.candidates(&node, app)).filter(|peers| !peers.is_empty())?;
        let insists = self.worker_of(app, wanted).is_none();
        let request = Bytes::from(Request { function: wanted.clone(), call: call.clone(), insists }.encode_to_vec());
        // The call may wait for others first.
        let deadline = 4 * DEFAULT_TIMEOUT.max(Duration::from_millis(declared.timeout_ms.into()));
        for peer in peers.into_iter().take(if insists { usize::MAX } else { MOST_ATTEMPTS }) {
            match self.remotes.send(&node, (peer, request.clone(), deadline), is_awaited) {
                Some(Err(Error { code: Code::Overloaded, .. })) => {}
                None | Some(Err(Error { code: Code::NotReady | Code::ShuttingDown | Code::ProtocolMismatch, .. })) => {
                    self.remotes.avoided.lock().insert((peer, app.to_string()), Instant::now());
                }
                Some(outcome) => return Some(outcome.and_then(|it| v1::FunctionReply::decode(it).map_err(malformed))),
            }
        }
        None
    }

    pub(crate) fn serve_other_peers(self: &Arc<Self>, node: &Node) {
        self.remotes.runtime.get_or_init(Handle::current);
        let hub = self.clone();
        node.functions.server.get_or_init(|| Box::new(move |request| Box::pin(hub.clone().answer(request))));
    }

    async fn answer(self: Arc<Self>, request: Bytes) -> Result<Bytes> {
        let Request { function, call, insists } = Request::decode(request).map_err(malformed)?;
        let view = self.node()?.directory.view();
        let worker = view.apps.function(&function.name).and_then(|(app, _)| self.worker_of(app, &function));
        let open = worker.and_then(|link| link.open_calls()).ok_or_else(|| Error::new(Code::NotReady, "no worker"))?;
        if open >= BUSY_AT && !insists {
            return Err(Error::new(Code::Overloaded, "the worker is busy"));
        }
        let waiting = Arc::new(());
        let caller = Arc::downgrade(&waiting);
        let called =
            tokio::task::spawn_blocking(move || self.call_here(&function, call, &|| caller.strong_count() > 0));
        let reply = called.await.map_err(|_| Error::new(Code::ShuttingDown, "the peer has stopped"))??;
        Ok(reply.encode_to_vec().into())
    }
}
