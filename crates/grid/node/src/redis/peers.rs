//! What peers ask each other for their Redis clients: messages and scripts, the listeners' addresses, and changes to
//! the keys of blocked commands. Every peer answers, with or without a listener.

use super::turns::Turns;
use crate::cluster::wire::{self, kind};
use crate::replicas::hosting::Hosting;
use crate::routing::router::{Router, not_ready};
use crate::watch::Watching;
use bytes::Bytes;
use futures::future::join_all;
use keystead_base::clock::{self, Instant};
use keystead_base::error::{Code, Error, Result};
use keystead_base::types::{GroupId, NodeId, PartitionId, Slot, StoredValue, redis};
use keystead_net::peer::{Lane, LongCall};
use keystead_partition::rows;
use keystead_resp::hub::{Found, Hub, Query};
use keystead_resp::session::{Peer, Topology};
use keystead_resp::slot_of;
use parking_lot::Mutex;
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;
use std::sync::{Arc, OnceLock};
use std::time::Duration;

const ASK_TIMEOUT: Duration = Duration::from_secs(2);
/// How long one request waits for a change.
const POLL: Duration = Duration::from_secs(2);

/// A message to another peer is full with so many bytes of keyspace events.
const PUBLISH_BYTES: usize = 256 << 10;

#[derive(Serialize, Deserialize)]
enum Message {
    /// Answered with [`Found`].
    Hub(Query),
    /// Answered with [`Description`].
    Describe,
    /// Answered with whether a key was written after the revision.
    Wait(Wait),
    /// Channels and messages for the peer's subscribers.
    Publish(Vec<(Bytes, Bytes)>),
    /// The classes of notifications have changed.
    Settings,
}

/// What a blocked command waits for: a write after the revision, to one of the keys of a slot.
#[derive(Clone, Serialize, Deserialize)]
pub(super) struct Wait {
    pub database: u8,
    pub keys: Vec<Bytes>,
    pub revision: u64,
    /// A missing key ends the wait too.
    pub must_exist: bool,
}

/// The address of a peer's listener, and the partitions that it leads.
type Description = (Option<(String, u16)>, Vec<u32>);

/// This peer's side of those exchanges.
pub(crate) struct Peers {
    pub(super) hub: Hub,
    hosting: Arc<Hosting>,
    pub(super) router: Arc<Router>,
    pub(super) watching: Arc<Watching>,
    /// The databases that are watched, and whether each watch is live.
    pub(super) followed: Mutex<BTreeMap<u8, tokio::sync::watch::Receiver<bool>>>,
    /// Held while the settings are read.
    pub(super) loading: tokio::sync::Mutex<()>,
    listener: OnceLock<(String, u16)>,
    /// The other peers' listeners, as of the last topology.
    addresses: Mutex<BTreeMap<NodeId, String>>,
    pub(super) turns: Turns,
}

impl Peers {
    pub(crate) fn new(hosting: Arc<Hosting>, router: Arc<Router>, watching: Arc<Watching>) -> Self {
        let (hub, followed, loading, listener, addresses, turns) = Default::default();
        Peers { hub, hosting, router, watching, followed, loading, listener, addresses, turns }
    }

    /// Records the listener's address, and returns its port.
    pub(super) fn listen_at(&self, address: &str) -> u16 {
        self.listener.get_or_init(|| split_address(address)).1
    }

    /// Answers another peer.
    pub(crate) async fn answer(self: &Arc<Self>, payload: &Bytes) -> Result<Bytes> {
        match wire::decode(payload)? {
            Message::Hub(query) => wire::encode(&self.hub.answer_in_slices(&query).await),
            Message::Describe => wire::encode(&self.describe()),
            Message::Wait(wait) => wire::encode(&self.wait_here(&wait).await?),
            Message::Publish(messages) => wire::encode(&self.hub.publish_all(&messages).await),
            Message::Settings => wire::encode(&self.load_notifications().await?),
        }
    }

    /// The answers of the other members that answer in time.
    async fn ask_all<T: DeserializeOwned>(&self, message: &Message) -> Vec<(NodeId, T)> {
        let (directory, transport) = (self.router.directory(), &self.hosting.parts.transport);
        let view = directory.view();
        // Gossip reports a peer late after a start or a pause, so its word alone must not cost a message.
        let is_down = |node: NodeId| !directory.is_alive(node) && transport.has_failed(node, Lane::Request);
        let others = view.members.keys().copied().filter(|node| *node != directory.me() && !is_down(*node));
        let others: Vec<NodeId> = others.collect();
        let Some(Ok(payload)) = (!others.is_empty()).then(|| wire::encode(message)) else { return Vec::new() };
        let ask = |node: NodeId| {
            let call = transport.call(node, Lane::Request, GroupId::META, kind::REDIS, payload.clone(), ASK_TIMEOUT);
            async move { Some((node, wire::decode(&call.await.ok()?).ok()?)) }
        };
        join_all(others.into_iter().map(ask)).await.into_iter().flatten().collect()
    }

    pub(super) async fn ask_hubs(&self, query: &Query) -> Found {
        self.ask_all::<Found>(&Message::Hub(query.clone())).await.into_iter().flat_map(|(_, found)| found).collect()
    }

    pub(super) async fn publish_elsewhere(&self, mut messages: &[(Bytes, Bytes)]) {
        while !messages.is_empty() {
            let mut bytes = 0;
            let has_room = |(channel, message): &&(Bytes, Bytes)| {
                let before = bytes;
                bytes += channel.len() + message.len() + 16;
                before < PUBLISH_BYTES
            };
            let (first, rest) = messages.split_at(messages.iter().take_while(has_room).count());
            self.ask_all::<()>(&Message::Publish(first.to_vec())).await;
            messages = rest;
        }
    }

    pub(super) async fn announce_settings(&self) {
        self.ask_all::<()>(&Message::Settings).await;
    }

    fn describe(&self) -> Description {
        let (directory, listener) = (self.router.directory(), self.listener.get().cloned());
        let view = directory.view();
        // A listener on all interfaces is reached at the host that the peer advertises.
        let listener = listener.map(|(host, port)| match (host.as_str(), view.address(directory.me())) {
            ("0.0.0.0" | "::", Some(advertised)) => (split_address(advertised).0, port),
            _ => (host, port),
        });
        let leads =
            |id: &u32| self.hosting.get(PartitionId(*id).group()).is_some_and(|hosted| hosted.leadership().is_me);
        (listener, view.ranges().iter().map(|range| range.id.0).filter(leads).collect())
    }

    /// A partition whose leader is unknown or has no listener is listed with this peer, which forwards to it.
    pub(super) async fn topology(&self) -> Result<Topology> {
        let view = self.router.directory().view();
        view.grid.as_ref().ok_or_else(not_ready)?;
        let mut described = vec![(self.router.directory().me(), self.describe())];
        described.extend(self.ask_all::<Description>(&Message::Describe).await);
        let (mut peers, mut owners, mut addresses) = (Vec::new(), BTreeMap::new(), BTreeMap::new());
        for (node, (listener, led)) in described {
            led.iter().for_each(|id| self.router.note_leader(PartitionId(*id).group(), node));
            let Some((host, port)) = listener else { continue };
            owners.extend(led.into_iter().map(|id| (id, peers.len())));
            addresses.extend((!peers.is_empty()).then(|| (node, format!("{host}:{port}"))));
            peers.push(Peer { id: node.0, host, port });
        }
        *self.addresses.lock() = addresses;
        let mut ranges: Vec<(u16, u16, usize)> = Vec::new();
        for range in view.ranges().iter() {
            let (slots, owner) = (range.slots().numbers(), owners.get(&range.id.0).copied().unwrap_or(0));
            let first = ranges.pop_if(|last| last.2 == owner).map_or(*slots.start(), |last| last.0);
            ranges.push((first, *slots.end(), owner));
        }
        Ok(Topology { peers, ranges, epoch: view.version })
    }

    fn group_of(&self, slot: u16) -> Option<GroupId> {
        self.router.directory().view().partition_of(Slot(slot)).map(PartitionId::group)
    }

    pub(super) fn leader_elsewhere(&self, slot: u16) -> Option<String> {
        let leader = self.router.leader_of(self.group_of(slot)?)?;
        self.addresses.lock().get(&leader).filter(|_| self.router.directory().is_alive(leader)).cloned()
    }

    /// Waits until a key may have been written after `revision`. If the leader cannot say, or after a while, the
    /// command is simply tried again.
    pub(super) async fn wait(&self, wait: Wait) {
        const RETRY_AFTER_POLLS: u32 = 15;
        for _ in 0..RETRY_AFTER_POLLS {
            match self.poll(&wait).await {
                Ok(true) => return,
                Ok(false) => {}
                Err(_) => return clock::sleep(Duration::from_millis(100)).await,
            }
        }
    }

    async fn poll(&self, wait: &Wait) -> Result<bool> {
        let group = wait.keys.first().and_then(|key| self.group_of(slot_of(key))).ok_or_else(not_ready)?;
        let leader = self.router.leader_or_replica(group).ok_or_else(not_ready)?;
        if leader == self.router.directory().me() {
            return self.wait_here(wait).await;
        }
        let payload = wire::encode(&Message::Wait(wait.clone()))?;
        let sign = (kind::REDIS, wire::encode(&Message::Hub(Query::Cursor(0)))?);
        let call = LongCall { kind: kind::REDIS, payload, deadline: 2 * POLL, sign, every: POLL / 2 };
        wire::decode(&self.hosting.parts.transport.call_long(leader, Lane::Watch, group, call).await?)
    }

    /// Watches the applied rows of a partition that this peer leads.
    async fn wait_here(&self, wait: &Wait) -> Result<bool> {
        let Wait { database, keys, revision, must_exist } = wait;
        let not_leader = || Error::new(Code::NotLeader, "this peer does not lead the partition");
        let slot = slot_of(keys.first().ok_or_else(not_ready)?);
        let map = self.router.directory().view().map(&redis::map_of(*database)).ok_or_else(not_ready)?.id;
        let hosted = self.group_of(slot).and_then(|group| self.hosting.get(group)).ok_or_else(not_leader)?;
        let rows: Vec<Bytes> = keys.iter().map(|key| rows::map_row(Slot(slot), map, key)).collect();
        let (mut applied, deadline) = (hosted.state.applied_index(), Instant::now() + POLL);
        let mut view = self.router.directory().watch_view();
        while hosted.leadership().is_me {
            for row in &rows {
                if hosted
                    .state
                    .get(row)?
                    .map(|value| StoredValue::decode(&value))
                    .transpose()?
                    .map_or(*must_exist, |entry| entry.revision > *revision)
                {
                    return Ok(true);
                }
            }
            let has_applied = tokio::select! {
                biased;
                changed = clock::timeout_at(deadline, applied.changed()) => matches!(changed, Ok(Ok(()))),
                () = async { drop(view.wait_for(|view| view.is_retired(hosted.group.id())).await) } => false,
            };
            if !has_applied {
                return Ok(false);
            }
        }
        Err(not_leader())
    }
}

/// Redis Cluster writes IPv6 addresses without brackets.
fn split_address(address: &str) -> (String, u16) {
    let (host, port) = address.rsplit_once(':').unwrap_or((address, ""));
    (host.trim_matches(['[', ']']).to_owned(), port.parse().unwrap_or(0))
}
