//! `doctor`: what is wrong with the grid, and what to do. Each peer reports how it stands; the asked one
//! gathers the reports, within a bounded time, and judges them by rules that are a pure function of the facts
//! (`rules`). It changes nothing, and asks only when it is asked.

mod chart;
mod facts;
mod finding;
mod gauges;
mod rules;
mod stalls;

use super::clock_watch::ClockWatch;
use super::directory::Directory;
use super::hosting::{Hosted, Hosting};
use super::movement::Movement;
use super::wire::{self, kind};
use crate::clock::{self, ThreadKind, run_on};
use crate::error::Error;
use crate::meta::{MetaView, PlacementRow};
use crate::net::peer::{AddressBook, Lane, PeerTransport};
use crate::partition::HeatReading;
use crate::storage::disk::DiskRoom;
use crate::types::{GroupId, NodeId, PartitionId};
use bytes::Bytes;
use chart::{Chart, Lasts};
pub use facts::PeerReport;
use facts::{Busy, GridFacts, Lasting, MOST_LAGS, PartitionFacts, PeerFacts};
pub use finding::{BusyPartition, Checkup, Finding, PeerFigures, Severity};
use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

/// How long a peer may take to report; a silent one is a finding.
const ASK: Duration = Duration::from_secs(1);
/// Between two looks for groups without a leader.
const LOOK: Duration = Duration::from_secs(1);
/// Every so many looks the groups led here are looked at, too.
const LOOKS: u32 = 5;
/// Busy partitions that a peer names, and that the page shows.
const BUSIEST: usize = 5;

/// Examines the grid.
pub struct Doctor {
    /// What the node knows of the grid.
    pub directory: Arc<Directory>,
    /// The node's replicas.
    pub hosting: Arc<Hosting>,
    /// Compares the clock with the others'.
    pub clock: Arc<ClockWatch>,
    /// Directs movement, and knows since when peers are away.
    pub movement: Arc<Movement>,
    /// Connections to the others.
    pub transport: Arc<PeerTransport>,
    chart: Chart,
}

impl Doctor {
    /// Has looked at nothing yet.
    pub fn new(
        directory: Arc<Directory>,
        hosting: Arc<Hosting>,
        clock: Arc<ClockWatch>,
        movement: Arc<Movement>,
        transport: Arc<PeerTransport>,
    ) -> Self {
        Doctor { directory, hosting, clock, movement, transport, chart: Chart::default() }
    }

    /// Notes since when things are as they are, until it is dropped.
    pub async fn work(&self) {
        let mut tick = clock::interval(LOOK);
        for turn in 0u32.. {
            tick.tick().await;
            self.chart.look_for_leaders(&self.hosting);
            if turn.is_multiple_of(LOOKS) {
                self.chart.look_at_led(&self.hosting, &self.directory);
                self.chart.note_disk_room(self.disk_room().await);
            }
        }
    }

    /// How this node stands.
    pub async fn report(&self) -> PeerReport {
        self.chart.look_for_leaders(&self.hosting);
        self.chart.look_at_led(&self.hosting, &self.directory);
        let Lasts { leaderless, mut lagging, misplaced, stuck_moves } = self.chart.lasts();
        lagging.truncate(MOST_LAGS);
        let parts = &self.hosting.parts;
        let led: Vec<_> = self.hosting.all().into_iter().filter(|(_, hosted)| hosted.leadership().is_me).collect();
        let (commands_per_second, busiest) = busiest(&led);
        PeerReport {
            trouble: self.directory.trouble(),
            clock_offset_ms: self.clock.offset_ms(),
            syncs: parts.log.took(),
            disk: self.disk_room().await,
            disk_full: parts.log.is_full(),
            memory_used: parts.memory.used(),
            memory_limit: parts.memory.limit().unwrap_or(0),
            memory_exhausted: parts.memory.is_exhausted(),
            largest_partition: led
                .iter()
                .filter(|(group, _)| *group != GroupId::META)
                .map(|(_, hosted)| hosted.state.size().1 as u64)
                .max(),
            stuck_threads: parts.tasks.stuck_threads() as u32,
            led: led.iter().map(|(group, _)| *group).collect(),
            commands_per_second,
            busiest,
            leaderless,
            lagging,
            misplaced,
            stuck_moves,
            away: self.away(),
            rebuilding: self.directory.history(|history| history.is_rebuilding()),
        }
    }

    /// The room on the disk of the data directory.
    async fn disk_room(&self) -> Option<DiskRoom> {
        let ports = &self.hosting.parts.ports;
        let (disk, data) = (ports.disk.clone(), self.hosting.parts.data.clone());
        run_on(&ports.threads, ThreadKind::Backend, move || disk.room(&data)).await.ok()?.ok()?
    }

    fn away(&self) -> Vec<Lasting<NodeId>> {
        let away = self.movement.away().into_iter();
        away.map(|(what, since)| Lasting { what, for_ms: since.as_millis() as u64 }).collect()
    }

    async fn ask(&self, node: NodeId) -> Result<PeerReport, Error> {
        if node == self.directory.me() {
            return Ok(self.report().await);
        }
        let call = self.transport.call(node, Lane::Request, GroupId::META, kind::DOCTOR, Bytes::new(), ASK);
        wire::decode(&call.await?)
    }

    /// Asks all members and judges what they say. `not_ready` is why this peer does not serve, if so.
    pub async fn examine(&self, not_ready: Option<String>) -> Checkup {
        let view = self.directory.view();
        // Those that gossip holds for dead, too: that they answer says what is wrong.
        let asked = view.members.keys().map(|node| async move { (*node, self.ask(*node).await) });
        let mut reports: BTreeMap<NodeId, _> = futures::future::join_all(asked).await.into_iter().collect();
        let peer = |(node, member): (&NodeId, &crate::meta::Versioned<crate::meta::MemberRow>)| {
            let report = reports.remove(node);
            let (report, silence) = match report {
                Some(Ok(report)) => (Some(report), String::new()),
                Some(Err(error)) => (None, error.brief()),
                None => (None, String::new()),
            };
            PeerFacts {
                node: *node,
                name: member.row.name.clone(),
                address: self.directory.address_of(*node).unwrap_or_else(|| member.row.address.clone()),
                alive: self.directory.is_alive(*node),
                intent: member.row.intent,
                replicas: view.held_by(*node).filter(|(group, _)| *group != GroupId::META).count() as u32,
                report,
                silence,
            }
        };
        let mut peers: Vec<PeerFacts> = view.members.iter().map(peer).collect();
        peers.sort_by(|a, b| (&a.name, a.node).cmp(&(&b.name, b.node)));
        let answering = peers.iter().filter(|peer| peer.report.is_some()).map(|peer| peer.node).collect();
        let facts = GridFacts {
            stalled: self.stalled(&view, answering).await,
            not_ready,
            peers,
            replicas: view.grid.as_ref().map_or(0, |grid| grid.row.replicas),
            partitions: partitions(&view),
            meta_voters: view.replicas(GroupId::META).iter().map(|(_, node)| *node).collect(),
            replace_after_ms: self.movement.config.replace_after.as_millis() as u64,
            paused_by: view.pause.as_ref().map(|pause| pause.row.by.clone()),
        };
        checkup(&facts)
    }
}

/// Commands a second of all partitions led here, and those that are asked most.
fn busiest(led: &[(GroupId, Arc<Hosted>)]) -> (u64, Vec<Busy>) {
    let partitions = led.iter().filter(|(group, _)| *group != GroupId::META);
    let mut busy: Vec<(GroupId, HeatReading)> =
        partitions.map(|(group, hosted)| (*group, hosted.executor.heat())).collect();
    let all = busy.iter().map(|(_, heat)| heat.per_second).sum();
    busy.sort_by_key(|(_, heat)| std::cmp::Reverse((heat.refused, heat.per_second)));
    let named = busy.into_iter().filter(|(_, heat)| heat.per_second > 0).take(BUSIEST);
    let shown = |(group, heat): (GroupId, HeatReading)| Busy {
        group,
        per_second: heat.per_second,
        refused: heat.refused,
        keys: heat.keys,
    };
    (all, named.map(shown).collect())
}

fn partitions(view: &MetaView) -> Vec<PartitionFacts> {
    let facts = |id: PartitionId| {
        let row = view.placement_of(id.group());
        PartitionFacts {
            id,
            nodes: view.replicas(id.group()).iter().map(|(_, node)| *node).collect(),
            moving: row.is_some_and(PlacementRow::is_moving),
        }
    };
    (0..view.partitions()).map(|id| facts(PartitionId(id))).collect()
}

/// Judges the facts, and sums them up.
fn checkup(facts: &GridFacts) -> Checkup {
    let living = |partition: &&PartitionFacts| {
        partition.nodes.iter().filter(|node| facts.is_there(**node)).count() < facts.replicas
    };
    let all: u64 = facts.reports().map(|(_, report)| report.commands_per_second).sum();
    let busy = facts.reports().flat_map(|(peer, report)| report.busiest.iter().map(move |busy| (peer, busy)));
    let shown = |(peer, busy): (&PeerFacts, &Busy)| {
        Some(BusyPartition {
            partition: busy.group.partition()?.0,
            leader: peer.name.clone(),
            per_second: busy.per_second,
            percent: (busy.per_second * 100 / all.max(1)) as u32,
            keys: busy.keys.clone(),
        })
    };
    let mut busiest: Vec<BusyPartition> = busy.filter_map(shown).collect();
    busiest.sort_by_key(|busy| std::cmp::Reverse(busy.per_second));
    busiest.truncate(BUSIEST);
    Checkup {
        findings: rules::examine(facts),
        partitions: facts.partitions.len() as u32,
        replicas: facts.replicas as u32,
        moving: facts.partitions.iter().filter(|partition| partition.moving).count() as u32,
        under_replicated: facts.partitions.iter().filter(living).count() as u32,
        leaderless: rules::leaderless(facts).len() as u32,
        peers: facts.peers.iter().map(figures).collect(),
        busiest,
    }
}

fn figures(peer: &PeerFacts) -> PeerFigures {
    let report = peer.report.clone().unwrap_or_default();
    PeerFigures {
        name: peer.name.clone(),
        answers: peer.report.is_some(),
        leaders: report.led.iter().filter(|group| **group != GroupId::META).count() as u32,
        replicas: peer.replicas,
        commands_per_second: report.commands_per_second,
        sync_p99_us: report.syncs.p99_us,
        disk_free: report.disk.unwrap_or_default().free,
        memory_used: report.memory_used,
        memory_limit: report.memory_limit,
        clock_offset_ms: report.clock_offset_ms,
    }
}
