//! Implements [`GridService`], the interface that the API layers use, for a running node.

use super::node::Node;
use crate::access::Access;
use crate::admin::doctor::{Checkup, Finding, Severity};
use crate::admin::metrics;
use crate::admin::preview;
use crate::admin::rebalance::{PauseInfo, RebalanceInfo, pause_of};
use crate::cluster::directory::META_MAP;
use crate::control::count::Chooser;
use crate::control::recovery::RecoveryReport;
use crate::service::compute::{
    Broadcast, CancelReport, ComputeService, PartitionAnswer, Scatter, ScatterEvent, StartJob,
};
use crate::service::{Explanation, GridService, MemberInfo, PartitionInfo, PlacementTable};
use crate::tasks::broadcast;
use crate::tasks::cancelling::CancelOnDrop;
use crate::tasks::scatter;
use crate::watch::WatchStream;
use crate::watch::replicated_maps::LocalEntry;
use bytes::Bytes;
use keystead_base::clock::{self, Instant};
use keystead_base::error::{Code, Error, Result};
use keystead_base::types::{
    GridId, GroupId, HybridTime, JobId, JobInfo, JobStep, MapDescriptor, MapId, MapSpec, NodeId, Op, Reply, ReplyBody,
    Request, WatchRequest, affinity_of, slot_of,
};
use keystead_meta::{self as meta, MemberIntent, Preview, WhatIf};
use keystead_partition::compute::ResultMap;
use keystead_partition::executor::StreamReply;
use keystead_wire::report::Partitioning;
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::mpsc;
use tokio_util::sync::CancellationToken;

impl Node {
    /// Returns a guard that cancels a task without a session when its caller stops waiting, because that client will
    /// not retry. A task with a session is not cancelled: its retry may already be in flight.
    fn cancel_if_dropped(&self, request: &mut Request) -> Option<CancelOnDrop> {
        let Op::Task { id, .. } = &mut request.op else { return None };
        if request.stamp.is_some() {
            return None;
        }
        if *id == 0 {
            *id = self.hosting.parts.ports.random.next_u64();
        }
        Some(CancelOnDrop::new(self.canceller.clone(), *id))
    }

    fn users_without_tls(&self) -> Finding {
        let address = self.settings.listen.parse::<std::net::SocketAddr>();
        let is_local = address.map_or(self.settings.listen.starts_with("localhost:"), |at| at.ip().is_loopback());
        let what = format!(
            "the grid has users, but {} does not require TLS: anyone who reaches its port can act as a peer",
            self.settings.name
        );
        let severity = if is_local { Severity::Note } else { Severity::Warning };
        Finding::new(severity, "users_without_tls", what, "run every peer with --tls-cert, in the mode required")
    }

    /// The output map of a result; created if it does not exist.
    pub(crate) async fn map_for_result(&self, result: &ResultMap) -> Result<MapDescriptor> {
        let known = self.directory.view().map(&result.map).cloned();
        if let Some(map) = known {
            return Ok(map);
        }
        self.ensure_map(MapSpec::new(&result.map, result.key_codec, result.value_codec)).await
    }
}

#[async_trait::async_trait]
#[keystead_macros::outline]
impl ComputeService for Node {
    async fn broadcast(&self, request: Broadcast) -> Result<mpsc::Receiver<PartitionAnswer>> {
        broadcast::start(self, request)
    }

    async fn scatter(&self, request: Scatter) -> Result<mpsc::Receiver<ScatterEvent>> {
        let node = self.myself.upgrade();
        scatter::start(node.ok_or_else(|| Error::new(Code::ShuttingDown, "the peer is shutting down"))?, request)
    }

    async fn start_job(&self, job: StartJob) -> Result<JobInfo> {
        if let Err(error) = self.registry.check_job(&job.name)
            && error.code == Code::InvalidRequest
        {
            return Err(error);
        }
        let random = match job.random {
            0 => self.hosting.parts.ports.random.next_u64(),
            drawn => drawn,
        };
        let id = JobId::new(slot_of(affinity_of(&job.key)), random);
        let StartJob { name, key, payload, time_ms, .. } = job;
        let started = self.jobs.step_of(id, JobStep::Start { name, key, payload, time_ms }).await;
        started.map_err(|error| self.router.for_clients(error))
    }

    async fn job(&self, id: JobId) -> Result<JobInfo> {
        self.jobs.step_of(id, JobStep::Get).await.map_err(|error| self.router.for_clients(error))
    }

    async fn jobs(&self) -> Result<Vec<JobInfo>> {
        let list = |(partition, _): broadcast::PartitionSlots| {
            self.jobs.step(partition.group(), JobId::default(), JobStep::List)
        };
        let all = self.router.with_partitions(|view| async move {
            futures::future::try_join_all(broadcast::partitions(&view)?.into_iter().map(list)).await
        });
        let lists = all.await;
        let lists = lists.map_err(|error| self.router.for_clients(error))?;
        let jobs = |list| match list {
            ReplyBody::Jobs(jobs) => jobs,
            _ => Vec::new(),
        };
        let mut all: Vec<JobInfo> = lists.into_iter().flat_map(jobs).collect();
        all.sort_by_key(|job| (job.submitted_ms, job.id));
        Ok(all)
    }

    async fn cancel_job(&self, id: JobId) -> Result<JobInfo> {
        self.jobs.step_of(id, JobStep::Cancel).await.map_err(|error| self.router.for_clients(error))
    }

    async fn cancel(&self, id: u64) -> CancelReport {
        self.canceller.cancel(id).await
    }
}

#[async_trait::async_trait]
#[keystead_macros::outline]
impl GridService for Node {
    async fn execute(&self, mut request: Request, hops: u32) -> Result<Reply> {
        let guard = self.cancel_if_dropped(&mut request);
        let outcome = self.router.execute(request, hops).await;
        if let Some(guard) = guard {
            guard.disarm();
        }
        outcome.map_err(|error| self.router.for_clients(error))
    }

    fn submit_here(
        &self,
        request: Request,
        reply: StreamReply,
    ) -> std::result::Result<GroupId, Box<(Request, StreamReply)>> {
        self.router.submit_here(request, reply)
    }

    fn get_now(&self, request: &Request) -> Option<Reply> {
        self.router.get_now(request)
    }

    fn trouble(&self, group: GroupId) -> Option<Error> {
        self.router.trouble(group).map(|error| self.router.for_clients(error))
    }

    async fn watch(&self, request: WatchRequest) -> Result<WatchStream> {
        self.watching.watch(request).await
    }

    fn access(&self) -> Option<Arc<Access>> {
        Some(self.access.clone())
    }

    fn bind_token(&self, token: &mut keystead_base::types::WatchToken) {
        token.origin = Some(self.watching.origin());
    }

    async fn scan_snapshot(&self, names: Vec<String>, prefix: Bytes) -> Result<crate::service::SnapshotPages> {
        let known = self.fresh_maps().await?;
        let find = |name: &String| {
            let map = known.iter().find(|map| map.name == *name).cloned();
            map.ok_or_else(|| Error::new(Code::NoSuchMap, format!("there is no map {name:?}")))
        };
        let maps = names.iter().map(find).collect::<Result<_>>()?;
        self.snapshots.scan(maps, prefix).await.map_err(|error| self.router.for_clients(error))
    }

    async fn get_local(&self, map: &str, key: Bytes, at_least: u64, at_most: Duration) -> Result<LocalEntry> {
        self.replicated_maps.get(map, &key, at_least, at_most).await
    }

    async fn ensure_map(&self, wanted: MapSpec) -> Result<MapDescriptor> {
        let wanted = bounded(wanted, self.settings.watch.replicated_map_bytes as u64)?;
        let name = wanted.name.as_str();
        let allowed = |c: char| c.is_ascii_alphanumeric() || "-_.:".contains(c);
        if name == META_MAP || !(1..=128).contains(&name.len()) || !name.chars().all(allowed) {
            return Err(Error::new(Code::InvalidName, format!("{name:?} is not a valid map name")));
        }
        if let Some(error) = self.router.trouble(GroupId::META) {
            return Err(error);
        }
        match self.directory.view().map(name).is_some() {
            // Another peer may just have created the map.
            false => self.meta_store.refresh().await,
            // Another peer may just have dropped the map. Only metadata at least as new as this request proves that it
            // exists.
            true => self.meta_store.catch_up().await.map_err(|error| self.router.for_clients(error))?,
        }
        let plan = |view: &meta::MetaView| {
            let map = meta::new_map(view, &wanted)?;
            if let Some(bounds) =
                map.descriptor.options.coarse_limits(view.partitions()).filter(|_| !map.changes.is_empty())
            {
                tracing::warn!(map = name, "{bounds}");
            }
            Ok((map.descriptor, map.changes))
        };
        self.meta_store.change(plan).await.map_err(|error| self.router.for_clients(error))
    }

    async fn fresh_maps(&self) -> Result<Vec<MapDescriptor>> {
        self.meta_store.catch_up().await.map_err(|error| self.router.for_clients(error))?;
        Ok(self.maps())
    }

    async fn drop_map(&self, name: &str, id: Option<MapId>) -> Result<(MapDescriptor, u32)> {
        if name == META_MAP {
            return Err(Error::new(Code::InvalidName, "the internal metadata map cannot be dropped"));
        }
        self.drops().drop_map(name, id).await.map_err(|error| self.router.for_clients(error))
    }

    fn maps(&self) -> Vec<MapDescriptor> {
        self.directory.view().maps.values().map(|map| map.row.descriptor.clone()).collect()
    }

    async fn intend(&self, member: &str, intent: MemberIntent) -> Result<NodeId> {
        // Use the latest metadata: it orders concurrent requests, and only it lists a peer that has just joined.
        self.meta_store.catch_up().await.map_err(|error| self.router.for_clients(error))?;
        let change = self.meta_store.change(|view| meta::intend(view, member, intent)).await;
        change.map_err(|error| self.router.for_clients(error))
    }

    async fn preview(&self, what_if: WhatIf) -> Result<Preview> {
        preview::preview(self, &what_if).await
    }

    async fn rebalance(&self) -> Result<RebalanceInfo> {
        Ok(self.status.rebalance().await)
    }

    async fn partitioning(&self) -> Result<Partitioning> {
        self.meta_store.refresh().await;
        Ok(self.status.partitioning().await)
    }

    async fn set_partitions(&self, count: Option<u32>) -> Result<Partitioning> {
        self.meta_store.catch_up().await.map_err(|error| self.router.for_clients(error))?;
        let plan = |view: &meta::MetaView| Ok(((), meta::partitions::set_count(view, count)?));
        self.meta_store.change(plan).await.map_err(|error| self.router.for_clients(error))?;
        tracing::info!(?count, "the number of partitions was set");
        // An operator does not wait for the delay before a lower automatic count.
        let view = self.directory.view();
        let peers = view.takers(|_| true);
        if let Some(proposal) = Chooser::default().propose(&self.status, &view, peers).await {
            let plan = |view: &meta::MetaView| Ok(((), meta::partitions::adopt(view, &proposal)?));
            self.meta_store.change(plan).await.map_err(|error| self.router.for_clients(error))?;
        }
        Ok(self.status.partitioning().await)
    }

    async fn pause(&self, wanted: Option<(String, bool)>) -> Result<Option<PauseInfo>> {
        self.meta_store.catch_up().await.map_err(|error| self.router.for_clients(error))?;
        let now = self.time().ms();
        let plan = |view: &meta::MetaView| {
            let changes = match &wanted {
                Some((by, repairs_too)) => meta::pause(view, by, now, *repairs_too)?,
                None => meta::resume(view),
            };
            Ok(((), changes))
        };
        self.meta_store.change(plan).await.map_err(|error| self.router.for_clients(error))?;
        match &wanted {
            Some((by, repairs_too)) => tracing::info!(by, repairs_too, "rebalancing paused"),
            None => tracing::info!("rebalancing resumed"),
        }
        Ok(pause_of(&self.directory.view()))
    }

    async fn members(&self) -> Result<Vec<MemberInfo>> {
        Ok(self.status.members().await)
    }

    async fn doctor(&self) -> Checkup {
        let mut checkup = self.doctor.examine(self.ready().err(), self.pipelines.resource_warnings().await).await;
        if self.access.can_be_bypassed() {
            checkup.findings.push(self.users_without_tls());
            checkup.findings.sort_by_key(|finding| finding.severity);
        }
        checkup
    }

    async fn partitions(&self) -> Result<Vec<PartitionInfo>> {
        self.status.partitions().await
    }

    async fn recover(&self, accept: bool) -> Result<RecoveryReport> {
        self.recover.recover(accept).await
    }

    fn grid(&self) -> Option<GridId> {
        self.directory.record().map(|record| record.grid)
    }

    fn placement(&self) -> PlacementTable {
        self.status.placement()
    }

    async fn explain(&self, key: Bytes, affinity: Option<Bytes>) -> Result<Explanation> {
        self.status.explain(key, affinity).await
    }

    fn time(&self) -> HybridTime {
        self.router.time()
    }

    fn tasks(&self) -> Vec<String> {
        self.hosting.parts.tasks.names()
    }

    fn ready(&self) -> std::result::Result<(), String> {
        if self.directory.history(|history| history.is_rebuilding()) {
            return Err(crate::replicas::rollback::REBUILDING.to_owned());
        }
        let view = self.directory.view();
        if view.grid.is_none() {
            let cause = self.bootstrap.obstacle().map(|cause| format!(": {cause}")).unwrap_or_default();
            return Err(format!("no grid has been bootstrapped or joined yet{cause}"));
        }
        if let Some(why) = self.directory.lost_quorum().or_else(|| self.directory.trouble()) {
            return Err(why);
        }
        let serves = |group: &GroupId| group.partition().is_none_or(|id| view.is_current(id));
        for (group, replica) in view.held_by(self.id()).filter(|(group, _)| serves(group)) {
            let Some(hosted) = self.hosting.get(group) else {
                return Err(format!("replica {replica} of group {group} has not started"));
            };
            let leadership = hosted.leadership();
            if leadership.leader.is_none() {
                return Err(format!("group {group} has no leader at the moment"));
            }
            if leadership.is_me && !*hosted.executor.leads().borrow() {
                return Err(format!("the executor of group {group} is starting"));
            }
        }
        if !view.held_by(self.id()).any(|(group, _)| group == GroupId::META) {
            return Err("this peer has no meta group replica yet".to_owned());
        }
        if let Some(why) = self.directory.reason_not_to_lead() {
            return Err(why);
        }
        if self.access.is_known() { Ok(()) } else { Err("this peer does not know the users yet".to_owned()) }
    }

    fn stopping(&self) -> CancellationToken {
        self.stop.clone()
    }

    fn at_once(&self, most: usize) -> usize {
        self.hosting.flow.admitted(most)
    }

    async fn wait_ready(&self, at_most: Duration) -> Result<()> {
        let until = Instant::now() + at_most;
        loop {
            match self.ready() {
                Ok(()) => return Ok(()),
                Err(why) if Instant::now() >= until => return Err(Error::new(Code::NotReady, why)),
                Err(_) => clock::sleep(Duration::from_millis(10)).await,
            }
        }
    }

    fn metrics(&self) -> String {
        metrics::text(self)
    }
}

/// Applies the configured size limit to a replicated map, as its default and as its maximum, because every peer holds
/// the whole map in RAM.
fn bounded(mut wanted: MapSpec, limit: u64) -> Result<MapSpec> {
    let Some(options) = wanted.options.as_mut().filter(|options| options.replicated) else { return Ok(wanted) };
    match options.max_bytes {
        0 => options.max_bytes = limit,
        asked if asked > limit => {
            let what = format!("a replicated map may hold at most {limit} bytes, but {asked} were requested");
            return Err(Error::new(Code::ReplicatedFull, what).at(format!("map {:?}", wanted.name)));
        }
        _ => {}
    }
    Ok(wanted)
}
