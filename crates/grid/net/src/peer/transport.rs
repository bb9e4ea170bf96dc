//! The transport: dispatches each call to its lane.

use super::dial::Target;
use super::lane::{Keepalive, LaneSlot};
use super::link::Link;
use super::positions::Positions;
use super::server::PeerService;
use super::stats::Stats;
use super::{AddressBook, KindStats, Lane, LongCall, PeerConfig, PeerEvent, PeerHandler, PeerIdentity};
use crate::Network;
use bytes::Bytes;
use grid_proto::keystead::peer::v1::RequestFrame;
use keystead_base::error::Result;
use keystead_base::types::{GroupId, Incarnation, NodeId};
use parking_lot::Mutex;
use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::AtomicU64;
use std::time::Duration;
use tokio::sync::broadcast;
use tokio_util::sync::CancellationToken;

/// Events that a slow subscriber may leave unread; it then misses the oldest.
const EVENTS: usize = 256;

/// State shared by the lanes and the service.
pub(super) struct Context {
    pub(super) me: Arc<dyn Fn() -> PeerIdentity + Send + Sync>,
    pub(super) network: Arc<dyn Network>,
    pub(super) addresses: Arc<dyn AddressBook>,
    pub(super) config: PeerConfig,
    pub(super) stats: Arc<Stats>,
    pub(super) positions: Arc<Positions>,
    pub(super) stop: CancellationToken,
    events: broadcast::Sender<PeerEvent>,
}

impl Context {
    pub(super) fn notify(&self, event: PeerEvent) {
        // There may be no subscribers.
        drop(self.events.send(event));
    }
}

#[derive(Default)]
struct Slots {
    /// Without a lane: the connection of pipelines.
    nodes: BTreeMap<(NodeId, Option<Lane>), Arc<LaneSlot>>,
    addresses: BTreeMap<(Arc<str>, Lane), Arc<LaneSlot>>,
    links: BTreeMap<NodeId, Arc<Link>>,
}

/// Calls to other peers; see the module.
pub struct PeerTransport {
    context: Arc<Context>,
    slots: Mutex<Slots>,
}

impl PeerTransport {
    /// Creates a transport without connections. `me` is evaluated for each call: when the identity changes (a grid was
    /// bootstrapped or joined), the lanes reconnect with the new one.
    pub fn new(
        me: Arc<dyn Fn() -> PeerIdentity + Send + Sync>,
        network: Arc<dyn Network>,
        addresses: Arc<dyn AddressBook>,
        config: PeerConfig,
    ) -> Arc<Self> {
        let (events, _) = broadcast::channel(EVENTS);
        let stats = Arc::new(Stats::new());
        let context = Context {
            me,
            network,
            addresses,
            config,
            stats,
            positions: Arc::default(),
            stop: CancellationToken::new(),
            events,
        };
        Arc::new(PeerTransport { context: Arc::new(context), slots: Mutex::default() })
    }

    fn slot_of_node(&self, node: NodeId, lane: impl Into<Option<Lane>>) -> Arc<LaneSlot> {
        let (lane, mut slots) = (lane.into(), self.slots.lock());
        let Slots { nodes, links, .. } = &mut *slots;
        let new =
            || LaneSlot::new(self.context.clone(), Target::Node(node), lane, links.entry(node).or_default().clone());
        nodes.entry((node, lane)).or_insert_with(new).clone()
    }

    fn slot_of_address(&self, address: &str, lane: Lane) -> Arc<LaneSlot> {
        let mut slots = self.slots.lock();
        let address: Arc<str> = address.into();
        if slots.addresses.len() >= self.context.config.max_addresses {
            slots.addresses.retain(|key, slot| key.0 == address || !slot.idle());
        }
        let new = || LaneSlot::new(self.context.clone(), Target::Address(address.clone()), Some(lane), Arc::default());
        slots.addresses.entry((address.clone(), lane)).or_insert_with(new).clone()
    }

    /// Calls a node.
    ///
    /// # Errors
    /// See the module; `Overloaded` and `TooLarge` when a limit is met.
    pub async fn call(
        &self,
        to: NodeId,
        lane: Lane,
        group: GroupId,
        kind: u8,
        payload: Bytes,
        deadline: Duration,
    ) -> Result<Bytes> {
        let slot = self.slot_of_node(to, lane);
        slot.call(frame(group, kind, payload, deadline), deadline).await.map(|(_, response)| response)
    }

    /// As [`PeerTransport::call`], on a connection that carries only the frames of pipelines.
    pub async fn call_for_pipeline(&self, to: NodeId, kind: u8, payload: Bytes, deadline: Duration) -> Result<Bytes> {
        let slot = self.slot_of_node(to, None);
        slot.call(frame(GroupId::META, kind, payload, deadline), deadline).await.map(|(_, response)| response)
    }

    /// Calls a node and waits as long as keepalive probes succeed on the call's own connection, since the response
    /// cannot arrive on another.
    ///
    /// # Errors
    /// As [`PeerTransport::call`]; `OutcomeUnknown` when a probe fails.
    pub async fn call_long(&self, to: NodeId, lane: Lane, group: GroupId, call: LongCall) -> Result<Bytes> {
        long(self.slot_of_node(to, lane), group, call).await
    }

    /// Calls the node at an address; for seeds, whose node id is not known yet.
    ///
    /// # Errors
    /// As [`PeerTransport::call`].
    pub async fn call_address(
        &self,
        address: &str,
        lane: Lane,
        group: GroupId,
        kind: u8,
        payload: Bytes,
        deadline: Duration,
    ) -> Result<(PeerIdentity, Bytes)> {
        let slot = self.slot_of_address(address, lane);
        slot.call(frame(group, kind, payload, deadline), deadline).await
    }

    /// As [`PeerTransport::call_long`], to the node at an address.
    ///
    /// # Errors
    /// As [`PeerTransport::call_long`].
    pub async fn call_address_long(&self, address: &str, lane: Lane, group: GroupId, call: LongCall) -> Result<Bytes> {
        long(self.slot_of_address(address, lane), group, call).await
    }

    /// The service for other peers' calls, served on the same address as clients.
    pub fn service(&self, handler: Arc<dyn PeerHandler>) -> Arc<PeerService> {
        Arc::new(PeerService::new(self.context.clone(), handler))
    }

    /// Announces this log position with every message on connections that are opened from now on.
    pub fn announce(&self, position: Arc<AtomicU64>) {
        self.context.positions.announce(position);
    }

    /// The highest log position that each recent incarnation of a node has announced.
    pub fn positions_of(&self, node: NodeId) -> Vec<(Incarnation, u64)> {
        self.context.positions.of(node)
    }

    /// Clears the reconnect backoff when gossip reports that the node is back.
    pub fn reset(&self, node: NodeId) {
        for slot in self.lanes(node) {
            slot.reset();
        }
    }

    /// Whether the lane's last attempt to connect to the node has failed. A new one changes that only when it ends.
    pub fn has_failed(&self, node: NodeId, lane: Lane) -> bool {
        self.slots.lock().nodes.get(&(node, Some(lane))).is_some_and(|slot| slot.has_failed())
    }

    /// Closes all connections to a node and forgets it; in-flight calls fail with `OutcomeUnknown`.
    pub fn disconnect(&self, node: NodeId) {
        for slot in self.lanes(node) {
            slot.disconnect();
        }
        let mut slots = self.slots.lock();
        slots.nodes.retain(|key, _| key.0 != node);
        slots.links.remove(&node);
    }

    /// Disconnects from a node that will never return, and forgets its log positions too.
    pub fn forget(&self, node: NodeId) {
        self.disconnect(node);
        self.context.positions.forget(node);
    }

    /// The usual round trip to a node; zero until it has been called, and while it is unreachable.
    pub fn round_trip(&self, node: NodeId) -> Duration {
        self.slots.lock().links.get(&node).map_or(Duration::ZERO, |link| link.usual_round_trip())
    }

    /// How many calls for one partition a connection may have in flight, by this node's configuration.
    pub fn max_handlers_per_group(&self) -> usize {
        self.context.config.max_handlers_per_group
    }

    /// The longest usual round trip to any node.
    pub fn longest_round_trip(&self) -> Duration {
        self.slots.lock().links.values().map(|link| link.usual_round_trip()).max().unwrap_or_default()
    }

    /// Records how long a call took that the node answers at once. It keeps a link without control calls measured.
    pub fn record_round_trip(&self, node: NodeId, took: Duration) {
        self.slots.lock().links.get(&node).into_iter().for_each(|link| link.record_round_trip(took));
    }

    /// The nodes that are reached through a relay, each with that relay.
    pub fn relayed(&self) -> Vec<(NodeId, NodeId)> {
        self.slots.lock().links.iter().filter_map(|(node, link)| Some((*node, link.relay()?))).collect()
    }

    fn lanes(&self, node: NodeId) -> Vec<Arc<LaneSlot>> {
        self.slots.lock().nodes.iter().filter(|(key, _)| key.0 == node).map(|(_, slot)| slot.clone()).collect()
    }

    /// Subscribes to connection events.
    pub fn events(&self) -> broadcast::Receiver<PeerEvent> {
        self.context.events.subscribe()
    }

    /// Traffic counters by kind, ascending.
    pub fn stats(&self) -> Vec<KindStats> {
        self.context.stats.read()
    }

    /// Ends all connections, so that the server's shutdown need not wait for them.
    pub fn shutdown(&self) {
        self.context.stop.cancel();
        let slots = std::mem::take(&mut *self.slots.lock());
        slots.nodes.values().chain(slots.addresses.values()).for_each(|slot| slot.disconnect());
    }
}

async fn long(slot: Arc<LaneSlot>, group: GroupId, call: LongCall) -> Result<Bytes> {
    let (kind, payload) = call.sign;
    let sign = Keepalive { frame: frame(group, kind, payload, call.every), every: call.every };
    slot.call_long(frame(group, call.kind, call.payload, call.deadline), call.deadline, sign).await
}

fn frame(group: GroupId, kind: u8, payload: Bytes, deadline: Duration) -> RequestFrame {
    let deadline_ms = u32::try_from(deadline.as_millis()).unwrap_or(u32::MAX);
    RequestFrame { id: 0, group: group.0, kind: u32::from(kind), deadline_ms, payload }
}
