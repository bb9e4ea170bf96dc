//! This node's view of the grid: its own identity, the live peers according to gossip, and the local copy of the
//! cluster metadata. Other components look up addresses and maps here.

use super::identity::Identity;
use crate::replicas::rollback::History;
use keystead_base::error::{Code, Error};
use keystead_base::planted::{Bug, allows_relays, planted};
use keystead_base::types::transaction::{Task, Transaction};
use keystead_base::types::{
    GroupId, KeyCodec, MapDescriptor, MapId, MapOptions, NodeId, Op, ReplicaId, Request, ValueCodec,
};
use keystead_meta::{BootstrapRecord, MemberRow, MetaView};
use keystead_net::membership::{Gossip, LivePeers};
use keystead_net::peer::{AddressBook, PeerIdentity};
use keystead_partition::repartition::Courier;
use keystead_partition::{MapCopies, MapCopy, MapDirectory, Standing};
use keystead_transactions::Links;
use parking_lot::RwLock;
use std::ops::RangeInclusive;
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering::Relaxed};
use std::sync::{Arc, OnceLock};
use tokio::sync::watch;

/// The name of the meta group's built-in map; no user map can have it.
pub const META_MAP: &str = "$meta";

/// The meta group's built-in map.
pub fn meta_map() -> MapDescriptor {
    MapDescriptor {
        id: MapId(0),
        name: META_MAP.to_owned(),
        key_codec: KeyCodec::Utf8,
        value_codec: ValueCodec::Bytes,
        schema: 0,
        options: MapOptions::default(),
    }
}

/// A node's view of the grid.
pub struct Directory {
    pub(crate) name: Arc<str>,
    identity: RwLock<Identity>,
    gossip: OnceLock<Arc<dyn Gossip>>,
    view: watch::Sender<Arc<MetaView>>,
    /// Changes with `view`, for the layers that do not know its type.
    view_changed: watch::Sender<()>,
    copies: MapCopies,
    /// The index up to which `view` reflects the meta group's log.
    reflected: watch::Sender<u64>,
    /// The health fault that makes this node give up its leaderships, if any.
    trouble: RwLock<Option<String>>,
    /// Why this node is slow, if it is. It then leads only where no faster peer can.
    slowness: RwLock<Option<&'static str>>,
    /// Describes the local groups that appear to have lost their quorum permanently.
    lost_quorum: RwLock<Option<String>>,
    /// Number of local replicas that have not caught up since the start; `usize::MAX` until they are first counted.
    lagging: AtomicUsize,
    /// Whether this node is transferring its leaderships and shutting down.
    stopping: AtomicBool,
    /// Set before the node starts, if it is to hold no data.
    without_data: AtomicBool,
    /// Whether the local meta group replica has started or failed to start.
    tried_meta: AtomicBool,
    /// Set once the router exists.
    pub(crate) links: OnceLock<Arc<dyn Links>>,
    pub(crate) courier: OnceLock<Arc<dyn Courier>>,
}

impl Directory {
    /// Creates a directory that holds only the node's identity.
    pub fn new(name: &str, identity: Identity) -> Arc<Self> {
        let view = watch::Sender::new(Arc::default());
        Arc::new(Directory {
            name: name.into(),
            identity: RwLock::new(identity),
            gossip: OnceLock::new(),
            links: OnceLock::new(),
            courier: OnceLock::new(),
            view,
            view_changed: watch::Sender::new(()),
            copies: MapCopies::default(),
            reflected: watch::Sender::new(0),
            trouble: RwLock::default(),
            slowness: RwLock::default(),
            lost_quorum: RwLock::default(),
            lagging: AtomicUsize::new(usize::MAX),
            stopping: AtomicBool::new(false),
            without_data: AtomicBool::new(false),
            tried_meta: AtomicBool::new(false),
        })
    }

    /// The node's current identity.
    pub fn identity(&self) -> Identity {
        self.identity.read().clone()
    }

    /// Replaces the identity, which must already be persisted.
    pub fn set_identity(&self, identity: Identity) {
        *self.identity.write() = identity;
    }

    /// Reads the directory's record of its starts.
    pub fn history<T>(&self, read: impl FnOnce(&History) -> T) -> T {
        read(&self.identity.read().history)
    }

    /// Whether a replica must not run because the directory is an older copy.
    pub fn is_fenced(&self, group: GroupId, replica: ReplicaId) -> bool {
        self.history(|history| history.is_fenced(group, replica))
    }

    /// This node's id.
    pub fn me(&self) -> NodeId {
        self.identity.read().node
    }

    /// The identity that this node presents in handshakes. It includes the grid id once bootstrap is confirmed.
    pub fn greeting(&self) -> PeerIdentity {
        let identity = self.identity.read();
        PeerIdentity {
            grid: identity.record.as_ref().filter(|_| identity.founded).map(|record| record.grid),
            node: identity.node,
            incarnation: identity.incarnation,
            name: self.name.clone(),
        }
    }

    /// Whether a node is excluded from the forced recovery of the meta group that this node takes part in.
    pub fn is_excluded(&self, node: NodeId) -> bool {
        let identity = self.identity.read();
        let recovering = identity.founds_anew.as_ref().map(|begun| &begun.survivors);
        let survivors = recovering.or(identity.promise.as_ref().map(|promise| &promise.survivors));
        survivors.is_some_and(|survivors| !survivors.contains(&node))
    }

    /// The grid's bootstrap record, once bootstrap is confirmed.
    pub fn record(&self) -> Option<BootstrapRecord> {
        let identity = self.identity.read();
        identity.record.clone().filter(|_| identity.founded)
    }

    /// The health fault that makes this node give up its leaderships; `None` while it is fit to lead.
    pub fn trouble(&self) -> Option<String> {
        self.trouble.read().clone()
    }

    /// Sets or clears the health fault. Returns whether the node's fitness to lead changed.
    pub fn set_trouble(&self, trouble: Option<String>) -> bool {
        let mut known = self.trouble.write();
        // A different text, such as a slightly different clock offset, does not count as a change.
        let changed = known.is_some() != trouble.is_some();
        *known = trouble;
        changed
    }

    pub(crate) fn slowness(&self) -> Option<&'static str> {
        *self.slowness.read()
    }

    /// Returns whether that is a change.
    pub(crate) fn set_slowness(&self, why: Option<&'static str>) -> bool {
        std::mem::replace(&mut *self.slowness.write(), why) != why
    }

    /// Why this node should not take on more leaderships, if there is a reason: it is unfit, is shutting down, or has
    /// not caught up since its start.
    pub fn reason_not_to_lead(&self) -> Option<String> {
        if self.is_stopping() {
            return Some("this peer is stopping".to_owned());
        }
        if self.history(History::is_rebuilding) {
            return Some(crate::replicas::rollback::REBUILDING.to_owned());
        }
        self.trouble().or_else(|| match self.lagging.load(Relaxed) {
            0 => None,
            usize::MAX => Some("this peer is starting".to_owned()),
            lagging => Some(format!("this peer is starting: {lagging} replicas are still catching up")),
        })
    }

    /// Marks this node as shutting down, so that it accepts no more leaderships.
    pub fn set_stopping(&self) {
        self.stopping.store(true, Relaxed);
    }

    pub(crate) fn is_stopping(&self) -> bool {
        self.stopping.load(Relaxed)
    }

    pub(crate) fn set_without_data(&self, is_without: bool) {
        self.without_data.store(is_without, Relaxed);
    }

    pub(crate) fn is_without_data(&self) -> bool {
        self.without_data.load(Relaxed)
    }

    /// Records how many local replicas still have to catch up after the start.
    pub fn set_lagging(&self, replicas: usize) {
        self.lagging.store(replicas, Relaxed);
    }

    /// Records that the local meta group replica has started or failed to start.
    pub fn set_tried_meta(&self) {
        self.tried_meta.store(true, Relaxed);
    }

    /// Whether the local meta group replica has started or failed to start. Until then this node cannot know which
    /// groups are lost.
    pub fn has_tried_meta(&self) -> bool {
        self.tried_meta.load(Relaxed)
    }

    /// Describes the local groups that appear to have lost their quorum permanently.
    pub fn lost_quorum(&self) -> Option<String> {
        self.lost_quorum.read().clone()
    }

    /// Records which groups appear to have lost their quorum permanently. Returns whether that changed.
    pub fn set_lost_quorum(&self, lost_quorum: Option<String>) -> bool {
        let mut known = self.lost_quorum.write();
        std::mem::replace(&mut *known, lost_quorum) != *known
    }

    /// Installs the gossip handle once gossip is running.
    pub fn set_gossip(&self, gossip: Arc<dyn Gossip>) {
        // Set once, at startup; a second call would be a bug and is ignored.
        let _ = self.gossip.set(gossip);
    }

    /// The gossip handle, if gossip is running.
    pub fn gossip(&self) -> Option<&Arc<dyn Gossip>> {
        self.gossip.get()
    }

    /// The peers that gossip considers alive.
    pub fn live(&self) -> Arc<LivePeers> {
        self.gossip.get().map_or_else(Arc::default, |gossip| gossip.live().borrow().clone())
    }

    /// Whether gossip considers a node alive. Always true for this node.
    pub fn is_alive(&self, node: NodeId) -> bool {
        node == self.me() || self.live().contains_key(&node)
    }

    /// The local copy of the cluster metadata.
    pub fn view(&self) -> Arc<MetaView> {
        self.view.borrow().clone()
    }

    /// Subscribes to the local copy of the cluster metadata.
    pub fn watch_view(&self) -> watch::Receiver<Arc<MetaView>> {
        self.view.subscribe()
    }

    /// Publishes newer metadata.
    pub fn set_view(&self, view: MetaView) {
        self.view.send_replace(Arc::new(view));
        self.view_changed.send_replace(());
    }

    /// The local copies of replicated maps.
    pub fn copies(&self) -> &MapCopies {
        &self.copies
    }

    /// Subscribes to the meta group log index that the local metadata reflects.
    pub fn reflected(&self) -> watch::Receiver<u64> {
        self.reflected.subscribe()
    }

    /// Whether the local metadata reflects the meta group's log up to an index.
    pub(crate) fn reflects(&self, index: u64) -> bool {
        *self.reflected.borrow() >= index
    }

    /// Records that the local metadata reflects the meta group's log up to an index.
    pub fn set_reflected(&self, index: u64) {
        self.reflected.send_if_modified(|at| std::mem::replace(at, index.max(*at)) < index);
    }

    /// Explains the failure of a task that is registered on other peers but not on this one. Leadership is transferred
    /// to a peer that has the task as soon as one is available.
    pub fn explain_unregistered(&self, error: Error, request: &Request) -> Error {
        let (Op::Task { name, .. }
        | Op::PartitionTask { name, .. }
        | Op::Transaction(Transaction { task: Some(Task { name, .. }), .. })) = &request.op
        else {
            return error;
        };
        self.unregistered_error(error, name, "leads the partition and ")
    }

    /// Turns `NoSuchTask` into an error that lists the members on which the name is registered. `role` describes why
    /// this peer was involved, and may be empty. Other errors, and names that no member has registered, are returned
    /// unchanged.
    pub fn unregistered_error(&self, error: Error, name: &str, role: &str) -> Error {
        let view = self.view();
        let has_tasks = |row: &&MemberRow| row.tasks.iter().any(|task| task.name == name);
        let registered_on: Vec<&MemberRow> =
            view.members.values().map(|member| &member.row).filter(has_tasks).collect();
        if error.code != Code::NoSuchTask || registered_on.is_empty() {
            return error;
        }
        let describe = |row: &MemberRow| {
            let alive = if self.is_alive(row.node) { "alive" } else { "unreachable" };
            let lacks = if view.may_lead(row, |node| self.counts(node)) {
                ""
            } else {
                ", lacks another task that the grid needs"
            };
            format!("{} ({alive}{lacks})", row.name)
        };
        let registered_on: Vec<String> = registered_on.into_iter().map(describe).collect();
        let what = format!(
            "peer {} {role}has not registered task {name:?}; it is registered on {}",
            self.name,
            registered_on.join(", ")
        );
        Error::new(Code::TaskNotCarried, what)
    }

    /// Whether a node's registered tasks count when deciding which peers may lead: only those of live nodes do.
    pub fn counts(&self, node: NodeId) -> bool {
        node == self.me() || self.is_alive(node)
    }

    /// A node's display name, or its id if the name is unknown.
    pub fn name_of(&self, node: NodeId) -> String {
        let live = self.live();
        let known = live.get(&node).map(|peer| peer.name.clone());
        known.or_else(|| self.view().member(node).map(|row| row.name.clone())).unwrap_or_else(|| node.to_string())
    }
}

impl AddressBook for Directory {
    fn address_of(&self, node: NodeId) -> Option<String> {
        if let Some(peer) = self.live().get(&node) {
            return Some(peer.address.clone());
        }
        if let Some(address) = self.view.borrow().address(node) {
            return Some(address.to_owned());
        }
        let identity = self.identity.read();
        let founders = identity.record.iter().flat_map(|record| &record.founders);
        founders.into_iter().find(|founder| founder.node == node).map(|founder| founder.address.clone())
    }

    fn relays_to(&self, node: NodeId) -> Vec<NodeId> {
        let (me, live, view) = (self.me(), self.live(), self.view());
        if !live.contains_key(&node) || view.removed.contains_key(&node) || planted(Bug::NeverRelay) || !allows_relays()
        {
            return Vec::new();
        }
        let grid = self.greeting().grid;
        let may_relay = |other: &&NodeId| ![me, node].contains(other) && !view.removed.contains_key(other);
        let peers = live.iter().filter(|(_, peer)| grid.is_some() && peer.grid == grid);
        let mut relays: Vec<NodeId> = peers.map(|(other, _)| other).filter(may_relay).copied().collect();
        // Each pair of peers prefers another relay.
        relays.sort_by_key(|relay| relay.0 ^ me.0 ^ node.0);
        relays
    }
}

impl MapDirectory for Directory {
    fn map(&self, name: &str) -> Option<MapDescriptor> {
        if name == META_MAP { Some(meta_map()) } else { self.view.borrow().map(name).cloned() }
    }

    fn copy(&self, name: &str) -> Option<Arc<MapCopy>> {
        self.copies.get(name)
    }

    fn metadata_version(&self) -> u64 {
        self.view.borrow().version
    }

    fn indexes(&self) -> (u64, Vec<(MapId, Vec<keystead_index::Column>)>) {
        let view = self.view();
        let resolved = view.catalog.indexes().filter_map(|it| Some((view.map(&it.map)?.id, it.columns)));
        (view.version, resolved.collect())
    }

    fn slots_of(&self, group: GroupId) -> Option<RangeInclusive<u16>> {
        Some(self.view.borrow().range_of(group.partition()?)?.slots().numbers())
    }

    fn count_of(&self, group: GroupId) -> u32 {
        group.partition().and_then(|id| self.view.borrow().range_of(id)).map_or(1, |range| range.count)
    }

    fn is_child(&self, group: GroupId) -> bool {
        group.partition().is_some_and(|id| self.view.borrow().is_child(id))
    }

    fn standing(&self, group: GroupId, seal: Option<u64>) -> Standing {
        // One view answers all questions: a newer one may have ended the change by retiring this partition.
        let view = self.view();
        let is_older = |change: &u64| view.replica_ids.as_ref().is_none_or(|ids| ids.row.next <= *change);
        match seal.filter(|change| !view.has_ended(*change)) {
            _ if view.is_retired(group) => Standing::Retired,
            _ if group.partition().is_some_and(|id| !view.is_current(id)) => Standing::Filling,
            Some(change) if planted(Bug::UnsealStaleView) && is_older(&change) => Standing::Open,
            Some(change) => Standing::Sealed(change),
            None => Standing::Open,
        }
    }

    fn changes(&self) -> Option<watch::Receiver<()>> {
        Some(self.view_changed.subscribe())
    }

    fn courier(&self) -> Option<Arc<dyn Courier>> {
        self.courier.get().cloned()
    }

    fn links(&self) -> Option<Arc<dyn Links>> {
        self.links.get().cloned()
    }

    fn partitions(&self) -> u32 {
        self.view.borrow().partitions().max(1)
    }
}
