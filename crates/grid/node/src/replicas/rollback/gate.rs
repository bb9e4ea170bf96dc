//! Holds back Raft's messages to and from a peer until that peer has confirmed that this directory lacks nothing it
//! has seen. So a peer that counted a vote never gets a second one from a copy that has forgotten the first.

use super::history::Sighting;
use super::witness::{REQUEST_TIMEOUT, Seen};
use crate::cluster::directory::Directory;
use crate::cluster::wire::{self, kind};
use bytes::Bytes;
use keystead_base::clock;
use keystead_base::error::{Code, Error, Result};
use keystead_base::types::{GroupId, NodeId};
use keystead_net::peer::{Lane, LongCall, PeerTransport};
use keystead_raft::network::RaftTransport;
use parking_lot::{Mutex, RwLock};
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::watch;

/// The transport of Raft's messages, behind the check.
pub struct Gate {
    directory: Arc<Directory>,
    transport: Arc<PeerTransport>,
    /// A new directory has nothing to forget.
    is_first_start: bool,
    confirmed: RwLock<BTreeSet<NodeId>>,
    /// One question at a time to each peer.
    asking: Mutex<BTreeMap<NodeId, Arc<tokio::sync::Mutex<()>>>>,
    /// A sighting that the directory lacks. Nothing passes until the replicas are fenced.
    pub(super) alarm: watch::Sender<Option<Sighting>>,
}

impl Gate {
    pub(crate) fn new(directory: Arc<Directory>, transport: Arc<PeerTransport>) -> Self {
        Gate {
            is_first_start: directory.history(|history| history.is_first_start()),
            directory,
            transport,
            confirmed: RwLock::default(),
            asking: Mutex::default(),
            alarm: watch::Sender::new(None),
        }
    }

    pub(super) fn is_confirmed_by(&self, node: NodeId) -> bool {
        self.is_first_start || self.confirmed.read().contains(&node)
    }

    /// Waits until Raft's messages may be exchanged with `node`.
    ///
    /// # Errors
    /// `NotReady` when the peer does not answer, or has seen more than the directory contains.
    pub(crate) async fn pass(&self, node: NodeId) -> Result<()> {
        if !self.is_confirmed_by(node) {
            // Boxed: this future is part of every Raft message's.
            Box::pin(self.confirm(node)).await?;
        }
        match self.alarm.borrow().is_some() {
            true => Err(Error::new(Code::NotReady, super::REBUILDING)),
            false => Ok(()),
        }
    }

    async fn confirm(&self, node: NodeId) -> Result<()> {
        let turn = self.asking.lock().entry(node).or_default().clone();
        let asked = clock::timeout(REQUEST_TIMEOUT + self.transport.round_trip(node) * 4, async {
            let _turn = turn.lock().await;
            if self.is_confirmed_by(node) { Ok(()) } else { self.ask(node).await }
        });
        let cause = match asked.await {
            Ok(Ok(())) => return Ok(()),
            Ok(Err(error)) => error.what,
            Err(_) => "no answer in time".to_owned(),
        };
        Err(Error::new(Code::NotReady, format!("node {node} has not confirmed this peer's history: {cause}")))
    }

    /// Asks `node` what it has seen of this peer, and judges the answer.
    pub(super) async fn ask(&self, node: NodeId) -> Result<()> {
        let call =
            self.transport.call(node, Lane::Control, GroupId::META, kind::WITNESS, Bytes::new(), REQUEST_TIMEOUT);
        let seen: Seen = wire::decode(&call.await?)?;
        self.judge(seen.sightings)?;
        self.confirmed.write().insert(node);
        Ok(())
    }

    pub(crate) fn forget(&self, node: NodeId) {
        self.confirmed.write().remove(&node);
        self.asking.lock().remove(&node);
    }

    /// Raises the alarm if the directory lacks one of these.
    ///
    /// # Errors
    /// `NotReady` in that case.
    pub(crate) fn judge(&self, sightings: impl IntoIterator<Item = Sighting>) -> Result<()> {
        let lacking = self.directory.history(|history| sightings.into_iter().filter(|one| history.lacks(*one)).max());
        if lacking.is_none() {
            return Ok(());
        }
        self.alarm.send_modify(|alarm| *alarm = lacking.max(*alarm));
        Err(Error::new(Code::NotReady, super::REBUILDING))
    }
}

#[async_trait::async_trait]
impl RaftTransport for Gate {
    async fn call(
        &self,
        to: NodeId,
        lane: Lane,
        group: GroupId,
        kind: u8,
        payload: Bytes,
        deadline: Duration,
    ) -> Result<Bytes> {
        self.pass(to).await?;
        self.transport.call(to, lane, group, kind, payload, deadline).await
    }

    async fn call_long(&self, to: NodeId, lane: Lane, group: GroupId, call: LongCall) -> Result<Bytes> {
        self.pass(to).await?;
        self.transport.call_long(to, lane, group, call).await
    }

    fn round_trip(&self, to: NodeId) -> Duration {
        self.transport.round_trip(to)
    }
}
