//! Serves status queries about the grid: members, partitions, leaders and the placement of a key. The data is collected
//! from all members, because each has the most accurate view of its own replicas.

use super::hint_pace::HintPace;
use super::rebalance::{self, RebalanceInfo};
use crate::cluster::directory::Directory;
use crate::cluster::wire;
use crate::cluster::wire::{GroupReport, StatusReport, TransferReport, kind};
use crate::replicas::hosting::Hosting;
use crate::routing::router::Router;
use crate::service::{Explanation, MemberInfo, MemberState, PartitionInfo, PlacementTable, ReplicaInfo, ReplicaState};
use bytes::Bytes;
use futures::stream::{FuturesUnordered, StreamExt};
use keystead_base::clock::{self, ClockReading, Instant, WallClock};
use keystead_base::error::{Code, Error, Result};
use keystead_base::types::{GroupId, HybridTime, NodeId, PartitionId, ReplicaId, affinity_of, slot_of};
use keystead_meta::partitions::Range;
use keystead_meta::ring;
use keystead_meta::{MemberIntent, PlacementRow, TaskMark};
use keystead_net::peer::{AddressBook, Lane, PeerTransport};
use keystead_raft::network::TransferStatus;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

/// Timeout for another peer's status report.
const REQUEST_TIMEOUT: Duration = Duration::from_millis(500);
/// Interval at which a peer that does not host every partition refreshes the leaders of the others.
const FOLLOW: Duration = Duration::from_secs(1);

/// Requests a report without the per-replica part, which is large on a peer with thousands of replicas.
const WITHOUT_GROUPS: Bytes = Bytes::from_static(&[1]);

/// Serves status queries about the grid.
pub struct Status {
    /// This node's view of the grid.
    pub directory: Arc<Directory>,
    /// The node's replicas.
    pub hosting: Arc<Hosting>,
    /// Caches the leaders named in the reports.
    pub router: Arc<Router>,
    /// Connections to the other peers.
    pub transport: Arc<PeerTransport>,
}

impl Status {
    /// This node's status. `with_groups` selects whether it includes all replicas.
    pub fn own_report(&self, with_groups: bool) -> StatusReport {
        let report = |(group, hosted): (GroupId, Arc<crate::replicas::hosting::Hosted>)| {
            let leadership = hosted.leadership();
            let (rows, bytes, _) = hosted.state.size();
            let has_hot_key = || hosted.executor.heat().keys.first().is_some_and(|key| key.percent > 50);
            GroupReport {
                group,
                replica: hosted.group.replica(),
                leader: leadership.leader.map(|(_, node)| node),
                term: leadership.term,
                applied: *hosted.state.applied_index().borrow(),
                rows: rows as u64,
                bytes: bytes as u64,
                parked: hosted.group.is_parked(),
                busy_percent: Some(hosted.executor.busy_percent()).filter(|busy| *busy > 0 && !has_hot_key()),
            }
        };
        let transfers = &self.hosting.parts.transfers;
        let transfer = |one: TransferStatus| TransferReport {
            group: one.group,
            replica: one.replica,
            bytes: one.bytes,
            of: one.of,
            ms: one.time.as_millis() as u64,
        };
        StatusReport {
            groups: if with_groups { self.hosting.all().into_iter().map(report).collect() } else { Vec::new() },
            time: HybridTime::from_ms(self.hosting.clock.wall_ms()),
            transfers: transfers.all().into_iter().map(transfer).collect(),
            copy_rate: transfers.rate(),
            lacks_cpu: self.hosting.flow.monitor.lacks_cpu(),
            agreed_ms: self.hosting.clock.is_confirmed().then(|| self.hosting.clock.unix_ms()),
            is_slow: self.directory.slowness().is_some(),
            trouble: self.directory.lost_quorum().or_else(|| self.directory.reason_not_to_lead()),
        }
    }

    /// Another node's status, if it responds; see [`Status::own_report`].
    pub async fn report_of(&self, node: NodeId, with_groups: bool) -> Option<StatusReport> {
        self.ask(node, with_groups).await.ok()
    }

    async fn ask(&self, node: NodeId, with_groups: bool) -> Result<StatusReport> {
        let payload = if with_groups { Bytes::new() } else { WITHOUT_GROUPS };
        let call = self.transport.call(node, Lane::Request, GroupId::META, kind::STATUS, payload, REQUEST_TIMEOUT);
        wire::decode(&call.await?)
    }

    /// The status of all live members. Members that do not respond are omitted.
    pub(crate) async fn gather(&self) -> BTreeMap<NodeId, StatusReport> {
        self.gather_from(self.live_others()).await
    }

    fn live_others(&self) -> Vec<NodeId> {
        self.directory.view().members.keys().copied().filter(|node| self.is_live_other(*node)).collect()
    }

    fn is_live_other(&self, node: NodeId) -> bool {
        node != self.directory.me() && self.directory.is_alive(node)
    }

    /// The clocks that count here: this peer's and those of the members with data. The others come and go.
    pub(crate) fn clock_count(&self) -> usize {
        self.directory.view().data_members().count() + usize::from(self.directory.is_without_data())
    }

    /// Up to `most` of the other live members with data. With the same `turn`, later calls go on to the next ones.
    fn some_others(&self, turn: &mut usize, most: usize) -> Vec<NodeId> {
        let (me, view) = (self.directory.me(), self.directory.view());
        let mut others = Vec::from_iter(view.data_members().map(|row| row.node).filter(|it| self.is_live_other(*it)));
        if others.len() > most {
            // Each peer begins elsewhere, so that they do not all ask the same one.
            let first = (others.partition_point(|node| *node < me) + *turn) % others.len();
            others.rotate_left(first);
            others.truncate(most);
            *turn = (*turn + most) % (self.clock_count().max(2) - 1);
        }
        others
    }

    async fn gather_from(&self, others: Vec<NodeId>) -> BTreeMap<NodeId, StatusReport> {
        let asked = others.into_iter().map(|node| async move { Some((node, self.report_of(node, true).await?)) });
        let answers = futures::future::join_all(asked.collect::<Vec<_>>()).await;
        let mut reports: BTreeMap<NodeId, StatusReport> = answers.into_iter().flatten().collect();
        reports.insert(self.directory.me(), self.own_report(true));
        for (group, leader, _) in leaders(&reports).values() {
            self.router.note_leader(*group, *leader);
        }
        reports
    }

    /// The clocks of some other members. Just after the start, gossip and the metadata may name none yet, so the
    /// voters of the local replicas are asked.
    pub async fn clocks(&self, turn: &mut usize, most: usize) -> Vec<ClockReading> {
        let mut others = self.some_others(turn, most);
        if others.is_empty() || !self.hosting.clock.is_confirmed() {
            others.extend(self.hosting.all().iter().flat_map(|(_, hosted)| hosted.group.status().voters.into_values()));
        }
        let others = BTreeSet::from_iter(others.into_iter().filter(|node| *node != self.directory.me()));
        let asked = others.into_iter().map(|node| async move {
            let sent = Instant::now();
            let report = self.report_of(node, false).await?;
            self.transport.record_round_trip(node, sent.elapsed());
            let wall_ms = report.time.ms();
            Some(ClockReading { at: self.hosting.clock.moment_of(wall_ms, sent), wall_ms, agreed_ms: report.agreed_ms })
        });
        let (mut asked, mut clocks, own) = (FuturesUnordered::from_iter(asked), Vec::new(), &self.hosting.clock);
        let majority = self.clock_count().max(asked.len() + 1) / 2 + 1;
        while let Some(answer) = asked.next().await {
            clocks.extend(answer);
            // Partitions are waiting, and a silent member cannot change the result.
            let agreeing = 1 + clocks.iter().filter(|other| own.is_close_to(other)).count();
            if agreeing >= majority && (own.is_in_doubt() || !own.is_confirmed()) {
                break;
            }
        }
        clocks
    }

    /// Periodically refreshes the leaders of groups without a local replica, for routing and the placement table.
    pub async fn follow_leaders(&self) {
        let (mut tick, mut turn, mut pace) = (clock::interval(FOLLOW), 0, HintPace::default());
        loop {
            tick.tick().await;
            let view = self.directory.view();
            let mut elsewhere = Vec::from_iter(view.ranges().iter().map(|range| range.id.group()));
            elsewhere.retain(|group| self.hosting.get(*group).is_none());
            let leader = |group: &GroupId| self.router.leader_of(*group).filter(|node| self.directory.is_alive(*node));
            if !elsewhere.is_empty() {
                let most = pace.next(view.version, elsewhere.iter().map(leader).collect(), view.members.len());
                self.gather_from(self.some_others(&mut turn, most)).await;
            }
        }
    }

    /// The leader's applied index for each group led by a live member.
    pub async fn applied_by_leaders(&self) -> BTreeMap<GroupId, u64> {
        let reports = self.gather().await;
        let applied =
            |(group, leader, _): &(GroupId, NodeId, u64)| Some((*group, report_of(&reports, *leader, *group)?.applied));
        leaders(&reports).values().filter_map(applied).collect()
    }

    /// All members, by name.
    pub async fn members(&self) -> Vec<MemberInfo> {
        let view = self.directory.view();
        let live = self.directory.live();
        let reports = self.gather().await;
        let leaders = leaders(&reports);
        let mut members: Vec<MemberInfo> = Vec::new();
        for (node, row) in &view.members {
            let row = &row.row;
            let gossip = live.get(node);
            let serves = |group: GroupId| group.partition().is_some_and(|id| view.is_current(id));
            let led = leaders.iter().filter(|(group, (_, leader, _))| serves(**group) && leader == node);
            let held = view.held_by(*node).filter(|(group, _)| serves(*group));
            let alive = self.directory.is_alive(*node);
            members.push(MemberInfo {
                name: row.name.clone(),
                id: *node,
                address: gossip.map_or_else(|| row.address.clone(), |peer| peer.address.clone()),
                zone: row.zone.clone(),
                state: match row.intent {
                    MemberIntent::Removing => MemberState::Removing,
                    _ if !alive => MemberState::Unreachable,
                    MemberIntent::Draining => MemberState::Draining,
                    MemberIntent::Active => MemberState::Alive,
                },
                leaders: led.count() as u32,
                replicas: held.count() as u32,
                trouble: reports.get(node).and_then(|report| report.trouble.clone()),
                tasks: row.tasks.iter().map(TaskMark::shown).collect(),
            });
        }
        let own_grid = self.directory.record().map(|record| record.grid);
        // A removed peer may gossip on while the program that embeds it runs. It is not joining.
        let is_new = |node: &NodeId| !view.members.contains_key(node) && !view.removed.contains_key(node);
        for (node, peer) in live.iter().filter(|(node, _)| is_new(node)) {
            if peer.grid.is_none() || peer.grid == own_grid {
                members.push(MemberInfo {
                    name: peer.name.clone(),
                    id: *node,
                    address: peer.address.clone(),
                    zone: peer.zone.clone(),
                    state: MemberState::Joining,
                    leaders: 0,
                    replicas: 0,
                    trouble: None,
                    tasks: Vec::new(),
                });
            }
        }
        members.sort_by(|a, b| (&a.name, a.id).cmp(&(&b.name, b.id)));
        members
    }

    /// All partitions.
    ///
    /// # Errors
    /// `NotReady` before the grid is bootstrapped.
    pub async fn partitions(&self) -> Result<Vec<PartitionInfo>> {
        let view = self.directory.view();
        let wanted = view.grid.as_ref().map(|grid| grid.row.replicas).ok_or_else(not_ready)?;
        let reports = self.gather().await;
        let leaders = leaders(&reports);
        let info = |range: &Range| {
            let (id, slots) = (range.id, range.slots().numbers());
            let leader = leaders.get(&id.group());
            let row = view.placement_of(id.group());
            let replicas = view.replicas(id.group());
            let leader_report = leader.and_then(|(group, leader, _)| report_of(&reports, *leader, *group));
            PartitionInfo {
                id,
                first_slot: *slots.start(),
                last_slot: *slots.end(),
                leader: leader.map(|(_, node, _)| self.directory.name_of(*node)),
                replicas: row.map(|row| self.replicas(row)).unwrap_or_default(),
                term: leader.map_or(0, |(_, _, term)| *term),
                applied: leader_report.map_or(0, |report| report.applied),
                rows: leader_report.map_or(0, |report| report.rows),
                bytes: leader_report.map_or(0, |report| report.bytes),
                under_replicated: wanted
                    .saturating_sub(replicas.iter().filter(|(_, node)| self.directory.is_alive(*node)).count())
                    as u32,
                parked: leader_report.is_some_and(|report| report.parked),
            }
        };
        Ok(view.ranges().iter().map(info).collect())
    }

    /// The rebalancing status.
    pub async fn rebalance(&self) -> RebalanceInfo {
        rebalance::gathered(&self.directory, &self.gather().await)
    }

    fn replicas(&self, row: &PlacementRow) -> Vec<ReplicaInfo> {
        let state = |id: ReplicaId| match () {
            () if row.leaving.contains(&id) => ReplicaState::Leaving,
            () if row.learners.iter().any(|(learner, _)| *learner == id) => ReplicaState::Coming,
            () => ReplicaState::Holding,
        };
        let info = |(replica, node): (ReplicaId, NodeId)| ReplicaInfo {
            replica,
            node,
            name: self.directory.name_of(node),
            state: state(replica),
        };
        row.all().map(info).collect()
    }

    /// The leaders of all partitions, as known to this peer.
    pub fn placement(&self) -> PlacementTable {
        let view = self.directory.view();
        let row = |range: &Range| {
            let (group, first) = (range.id.group(), range.slots().first.0);
            let leader = self.router.leader_of(group).and_then(|node| self.directory.address_of(node));
            let term = self.hosting.get(group).map_or(0, |hosted| hosted.leadership().term);
            // Clients compare the terms at one position of the table, whichever partition is there.
            (first, leader.unwrap_or_default(), view.generation() << 32 | term)
        };
        PlacementTable {
            grid: self.directory.record().map(|record| record.grid).unwrap_or_default(),
            version: view.version,
            partitions: view.ranges().iter().map(row).collect(),
        }
    }

    /// Explains where a key is stored, and why.
    ///
    /// # Errors
    /// `NotReady` before the grid is bootstrapped.
    pub async fn explain(&self, key: Bytes, affinity: Option<Bytes>) -> Result<Explanation> {
        let deciding = affinity.clone().unwrap_or_else(|| Bytes::copy_from_slice(affinity_of(&key)));
        let slot = slot_of(&deciding);
        let mut partitions = (0..).map(PartitionId).zip(self.partitions().await?);
        let (position, partition) =
            partitions.find(|(_, partition)| partition.last_slot >= slot.0).ok_or_else(not_ready)?;
        let id = partition.id;
        let text = |bytes: &[u8]| String::from_utf8_lossy(bytes).into_owned();
        let mut why = vec![
            match (&affinity, deciding.len() == key.len()) {
                (Some(_), _) => "the caller specified the affinity".to_owned(),
                (None, true) => "the whole key decides: it has no {tag}".to_owned(),
                (None, false) => format!("the bytes inside the first {{...}} decide: {:?}", text(&deciding)),
            },
            format!("crc16_xmodem({:?}) mod 16384 = slot {slot}", text(&deciding)),
            format!("slots {} to {} are partition {id}", partition.first_slot, partition.last_slot),
        ];
        let view = self.directory.view();
        let replicas = view.grid.as_ref().map_or(1, |grid| grid.row.replicas);
        let placed =
            ring::why(&view.ring_nodes(), replicas, &view.table(), position, |node| self.directory.name_of(node));
        // The ring knows partitions by their position.
        why.extend(
            placed
                .into_iter()
                .map(|it| it.replace(&format!("for partition {position}"), &format!("for partition {id}"))),
        );
        if partition.under_replicated > 0 {
            why.push(format!("replicas that are missing or unreachable: {}", partition.under_replicated));
        }
        Ok(Explanation { key: text(&key), affinity: text(&deciding), slot, partition, why })
    }
}

/// The leader of each group: among the nodes that report themselves as leader, the one with the highest term.
fn leaders(reports: &BTreeMap<NodeId, StatusReport>) -> BTreeMap<GroupId, (GroupId, NodeId, u64)> {
    let mut leaders: BTreeMap<GroupId, (GroupId, NodeId, u64)> = BTreeMap::new();
    for (node, report) in reports {
        for group in report.groups.iter().filter(|group| group.leader == Some(*node)) {
            let known = leaders.entry(group.group).or_insert((group.group, *node, group.term));
            if group.term > known.2 {
                *known = (group.group, *node, group.term);
            }
        }
    }
    leaders
}

fn report_of(reports: &BTreeMap<NodeId, StatusReport>, node: NodeId, group: GroupId) -> Option<&GroupReport> {
    reports.get(&node)?.groups.iter().find(|report| report.group == group)
}

fn not_ready() -> Error {
    Error::new(Code::NotReady, "this peer does not know its grid's partitions yet")
}
