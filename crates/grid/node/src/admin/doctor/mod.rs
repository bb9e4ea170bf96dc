//! `doctor`: diagnoses the grid's problems and suggests remedies. The queried peer collects a report from every peer,
//! with a timeout, and evaluates them with rules that are pure functions of the observations (`rules`). It changes
//! nothing, and contacts other peers only on request.

mod gauges;
mod history;
mod observations;
mod rules;
mod stalls;
mod workers;

use super::clock_watch::ClockWatch;
use crate::cluster::directory::Directory;
use crate::cluster::wire;
use crate::cluster::wire::kind;
use crate::control::movement::Movement;
use crate::replicas::hosting::{Hosted, Hosting};
use bytes::Bytes;
use history::{ProblemTracker, Problems};
use keystead_base::clock::{self, ThreadKind, run_on};
use keystead_base::error::Error;
use keystead_base::types::{GroupId, NodeId, PartitionId};
use keystead_meta::pipelines::PipelineState;
use keystead_meta::{MetaView, PlacementRow};
use keystead_net::peer::{AddressBook, Lane, PeerTransport};
use keystead_partition::HeatReading;
use keystead_partition::index::Index;
use keystead_storage::disk::DiskSpace;
use keystead_transactions::stored;
use keystead_util::PROCESS_MEMORY;
pub use keystead_wire::report::{BusyPartition, Checkup, Finding, PeerFigures, Severity};
pub use observations::PeerReport;
use observations::{Busy, GridObservations, MAX_LAGS, Ongoing, PartitionObservations, PeerObservations};
use std::collections::BTreeMap;
use std::sync::{Arc, OnceLock};
use std::time::Duration;

/// Timeout for a peer's report. A peer that does not respond becomes a finding.
const REQUEST_TIMEOUT: Duration = Duration::from_secs(1);
/// Sampling interval for groups without a leader.
const SAMPLE_INTERVAL: Duration = Duration::from_secs(1);
/// The groups that this node leads are examined once per this many samples.
const LED_SAMPLE_EVERY: u64 = 5;
/// Number of busy partitions in a peer's report and in the final result.
const BUSIEST: usize = 5;
/// A lock of this age has outlasted its attempt and a failover.
const OLD_LOCK_MS: u64 = 20_000;

/// Diagnoses the grid.
pub struct Doctor {
    /// This node's view of the grid.
    pub directory: Arc<Directory>,
    /// The node's replicas.
    pub hosting: Arc<Hosting>,
    /// Monitors the offset of the wall clock.
    pub clock: Arc<ClockWatch>,
    /// The rebalancing controller, which tracks how long peers have been unreachable.
    pub movement: Arc<Movement>,
    /// Connections to the other peers.
    pub transport: Arc<PeerTransport>,
    pub workers: OnceLock<workers::WorkerSource>,
    tracker: ProblemTracker,
}

impl Doctor {
    /// Creates a doctor without any samples.
    pub fn new(
        directory: Arc<Directory>,
        hosting: Arc<Hosting>,
        clock: Arc<ClockWatch>,
        movement: Arc<Movement>,
        transport: Arc<PeerTransport>,
    ) -> Self {
        Doctor {
            directory,
            hosting,
            clock,
            movement,
            transport,
            workers: OnceLock::new(),
            tracker: ProblemTracker::default(),
        }
    }

    /// Samples the local replicas to track how long problems persist. Runs until the future is dropped.
    pub async fn work(&self) {
        let mut tick = clock::interval(SAMPLE_INTERVAL);
        for turn in 0..u64::MAX {
            tick.tick().await;
            self.tracker.sample_leaderless(&self.hosting);
            if turn.is_multiple_of(LED_SAMPLE_EVERY) {
                self.tracker.sample_led(&self.hosting, &self.directory);
                self.tracker.record_disk_space(self.disk_space().await);
            }
        }
    }

    /// This node's health report.
    pub async fn report(&self) -> PeerReport {
        self.tracker.sample_leaderless(&self.hosting);
        self.tracker.sample_led(&self.hosting, &self.directory);
        let Problems { leaderless, mut lagging, misplaced, stuck_moves } = self.tracker.problems();
        lagging.truncate(MAX_LAGS);
        let parts = &self.hosting.parts;
        let all = self.hosting.all();
        let led: Vec<_> = all.iter().filter(|(_, hosted)| hosted.leadership().is_me).cloned().collect();
        let (commands_per_second, busiest) = busiest(&led);
        let (view, building) =
            (self.directory.view(), led.iter().flat_map(|(_, hosted)| Index::building(&hosted.state)));
        let building = std::collections::BTreeSet::from_iter(building);
        PeerReport {
            indexing: view
                .maps
                .keys()
                .filter_map(|name| view.map(name))
                .filter(|map| building.contains(&map.id))
                .map(|map| map.name.clone())
                .collect(),
            locked: led
                .iter()
                .filter(|(_, hosted)| has_old_lock(hosted, parts.ports.clock.unix_ms()))
                .map(|(group, _)| *group)
                .collect(),
            trouble: self.directory.trouble(),
            clock_offset_ms: self.clock.offset_ms(),
            syncs: parts.log.took(),
            disk: self.disk_space().await,
            disk_full: parts.log.is_full(),
            memory_used: parts.memory.used(),
            memory_limit: parts.memory.limit().unwrap_or(0),
            memory_exhausted: parts.memory.is_exhausted(),
            memory_over: PROCESS_MEMORY.is_short().then(crate::replicas::resident::resident_bytes).flatten(),
            largest_partition: led
                .iter()
                .filter(|(group, _)| view.is_in_use(*group))
                .map(|(_, hosted)| hosted.state.size().1 as u64)
                .max(),
            largest_on_disk: all.iter().filter_map(|(_, hosted)| hosted.state.runs()).map(|(_, bytes)| bytes).max(),
            awaiting_merges: all.iter().filter(|(_, it)| it.state.awaits_merge()).map(|(group, _)| *group).collect(),
            stuck_threads: parts.tasks.stuck_threads() as u32,
            led: led.iter().map(|(group, _)| *group).collect(),
            commands_per_second,
            busiest,
            leaderless,
            lagging,
            misplaced,
            stuck_moves,
            away: self.away(),
            unserved_apps: self.unserved_apps(),
            slowness: self.directory.slowness().map(str::to_owned),
            certificate: parts.ports.network.acceptor().certificate_age_and_time_left(),
            relayed: self.transport.relayed(),
            rebuilding: self.directory.history(|history| history.is_rebuilding()),
        }
    }

    /// The disk space of the data directory.
    async fn disk_space(&self) -> Option<DiskSpace> {
        let ports = &self.hosting.parts.ports;
        let (disk, data) = (ports.disk.clone(), self.hosting.parts.data.clone());
        run_on(&ports.threads, ThreadKind::Backend, move || disk.room(&data)).await.ok()?.ok()?
    }

    fn away(&self) -> Vec<Ongoing<NodeId>> {
        let away = self.movement.away().into_iter();
        away.map(|(what, since)| Ongoing { what, for_ms: since.as_millis() as u64 }).collect()
    }

    async fn ask(&self, node: NodeId) -> Result<PeerReport, Error> {
        if node == self.directory.me() {
            return Ok(self.report().await);
        }
        let call = self.transport.call(node, Lane::Request, GroupId::META, kind::DOCTOR, Bytes::new(), REQUEST_TIMEOUT);
        wire::decode(&call.await?)
    }

    /// Collects the reports of all members and evaluates them. `not_ready` is the reason why this peer is not ready, if
    /// any.
    pub async fn examine(&self, not_ready: Option<String>, source_warnings: Vec<(String, String, String)>) -> Checkup {
        let view = self.directory.view();
        // Include members that gossip considers dead: a response from one shows that gossip is the problem.
        let asked = view.members.keys().map(|node| async move { (*node, self.ask(*node).await) });
        let mut reports: BTreeMap<NodeId, _> = futures::future::join_all(asked).await.into_iter().collect();
        let peer = |(node, member): (&NodeId, &keystead_meta::Versioned<keystead_meta::MemberRow>)| {
            let report = reports.remove(node);
            let (report, report_error) = match report {
                Some(Ok(report)) => (Some(report), String::new()),
                Some(Err(error)) => (None, error.brief()),
                None => (None, String::new()),
            };
            PeerObservations {
                node: *node,
                name: member.row.name.clone(),
                address: self.directory.address_of(*node).unwrap_or_else(|| member.row.address.clone()),
                alive: self.directory.is_alive(*node),
                intent: member.row.intent,
                is_without_data: !member.row.holds_data(),
                replicas: view.held_by(*node).filter(|(group, _)| *group != GroupId::META).count() as u32,
                report,
                report_error,
            }
        };
        let mut peers: Vec<PeerObservations> = view.members.iter().map(peer).collect();
        peers.sort_by(|a, b| (&a.name, a.node).cmp(&(&b.name, b.node)));
        let answering = peers.iter().filter(|peer| peer.report.is_some()).map(|peer| peer.node).collect();
        let observations = GridObservations {
            stalled: self.stalled(&view, answering).await,
            not_ready,
            peers,
            replicas: view.grid.as_ref().map_or(0, |grid| grid.row.replicas),
            partitions: partitions(&view),
            meta_voters: view.replicas(GroupId::META).iter().map(|(_, node)| *node).collect(),
            replace_after_ms: self.movement.config.replace_after.as_millis() as u64,
            paused_by: view.pause.as_ref().map(|pause| pause.row.by.clone()),
            failed_pipelines: failed_pipelines(&view),
            halted_followers: halted_followers(&view),
            source_warnings,
            coarse_maps: coarse_maps(&view),
            partitioning: super::partitioning::without_progress(&view, &self.directory),
        };
        checkup(&observations)
    }
}

fn has_old_lock(hosted: &Hosted, now_ms: u64) -> bool {
    let locks = hosted.state.scan(stored::LOCKS, None, usize::MAX).unwrap_or_default();
    locks
        .iter()
        .flat_map(|(row, value)| stored::read_lock(row, value))
        .any(|(.., token)| token.ms() + OLD_LOCK_MS < now_ms)
}

/// The total commands per second of the partitions that this node leads, and the busiest of them.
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

fn failed_pipelines(view: &MetaView) -> Vec<(String, String)> {
    let rows = view.pipelines.all().map(|pipeline| &pipeline.row);
    let failed = rows.filter(|row| row.state == PipelineState::Failed);
    failed.map(|row| (row.name.clone(), row.error.as_ref().map(Error::brief).unwrap_or_default())).collect()
}

fn halted_followers(view: &MetaView) -> Vec<(String, String)> {
    let rows = view.pipelines.all().map(|pipeline| &pipeline.row);
    let halted = rows.filter(|row| row.state != PipelineState::Running);
    halted.flat_map(|row| row.followed_maps().map(|map| (row.name.clone(), map.to_owned()))).collect()
}

fn coarse_maps(view: &MetaView) -> Vec<(String, String)> {
    let maps = view.maps.values().map(|map| &map.row.descriptor);
    maps.filter_map(|map| Some((map.name.clone(), map.options.coarse_limits(view.partitions())?))).collect()
}

fn partitions(view: &MetaView) -> Vec<PartitionObservations> {
    let observations = |id: PartitionId| {
        let row = view.placement_of(id.group());
        PartitionObservations {
            id,
            nodes: view.replicas(id.group()).iter().map(|(_, node)| *node).collect(),
            moving: row.is_some_and(PlacementRow::is_moving),
        }
    };
    view.ranges().iter().map(|range| observations(range.id)).collect()
}

/// Evaluates the observations and summarizes them.
fn checkup(observations: &GridObservations) -> Checkup {
    let living = |partition: &&PartitionObservations| {
        partition.nodes.iter().filter(|node| observations.is_reachable(**node)).count() < observations.replicas
    };
    let all: u64 = observations.reports().map(|(_, report)| report.commands_per_second).sum();
    let busy = observations.reports().flat_map(|(peer, report)| report.busiest.iter().map(move |busy| (peer, busy)));
    let shown = |(peer, busy): (&PeerObservations, &Busy)| {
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
        findings: rules::examine(observations),
        partitions: observations.partitions.len() as u32,
        replicas: observations.replicas as u32,
        moving: observations.partitions.iter().filter(|partition| partition.moving).count() as u32,
        under_replicated: observations.partitions.iter().filter(living).count() as u32,
        leaderless: rules::leaderless(observations).len() as u32,
        peers: observations.peers.iter().map(figures).collect(),
        busiest,
    }
}

fn figures(peer: &PeerObservations) -> PeerFigures {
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
