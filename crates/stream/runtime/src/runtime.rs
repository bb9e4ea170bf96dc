//! The pipelines of one peer. It keeps an instance running for every shard of a running pipeline whose partition is led here.
//!
//! The cluster metadata and the partitions' rows are the only truth. Whatever is here can be dropped at any moment,
//! and the next leader builds it again.

use super::cluster::Cluster;
use super::errors::coded;
use super::exchange::{Conclusion, Hub, decode_frame};
use super::instance::{self, Launched};
use super::layout::Layout;
use super::metrics::StageTotals;
use super::pool::Pool;
use super::savepoint::{self, Gates, Operations, SavepointSettings};
use super::shard::ShardPort;
use super::stored::ProgressRow;
use super::{cleanup, split};
use bytes::Bytes;
use futures::future::BoxFuture;
use keystead_base::clock::{self, Instant, Random, Threads, WallClock};
use keystead_base::error::{Code, Error, Result};
use keystead_base::types::{NodeId, RunId};
use keystead_meta::pipelines::{self, Capabilities, PipelineRow, PipelineState};
use keystead_meta::{self as meta, MemberRow, MetaView, Versioned};
use keystead_partition::executor::Commit;
use keystead_stream::engine::{Dataflow, Factory, contain};
use parking_lot::Mutex;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::atomic::{AtomicU64, AtomicUsize, Ordering::Relaxed};
use std::sync::{Arc, Weak};
use std::time::Duration;
use tokio::sync::{OwnedMutexGuard, Semaphore};
use tokio_util::task::AbortOnDropHandle;

/// The steps of all pipelines that a peer has in flight. This bounds how long a map write queues behind them.
const IN_FLIGHT_BYTES: usize = 2 << 20;
/// A commit that takes longer has left the log's queue and lacks a quorum. It no longer counts as in flight.
const STALLED_AFTER: Duration = Duration::from_millis(500);
/// Rows of cancelled pipelines are looked for at this interval, since a last step may commit after the cancellation.
const CLEAN_EVERY: Duration = Duration::from_secs(5);
/// The partitions of a peer that write or read files of savepoints at a time.
const TRANSFERS: usize = 4;
/// Calls that wait for output at other peers. Each takes one of a connection's places, which pushes and watches share.
const AWAITING: usize = 64;
const RETRY_METADATA: Duration = Duration::from_millis(500);

/// The registered code, by kind.
pub type Kinds = BTreeMap<String, Factory>;

/// Names rows that have one writer at a time: a launch, a shard, and a subscription or else the instance.
pub(super) type Writer = (u64, u32, Option<usize>);

type Task = AbortOnDropHandle<()>;

/// What all pipelines of a peer share.
pub(super) struct Env {
    pub cluster: Arc<dyn Cluster>,
    pub clock: Arc<dyn WallClock>,
    pub random: Arc<dyn Random>,
    pub threads: Arc<dyn Threads>,
    pub savepoints: SavepointSettings,
    pub gates: Gates,
    pub transfers: Semaphore,
    pub awaiting: Arc<Semaphore>,
    /// The events that this peer has read for others.
    pub guest_events: AtomicU64,
    started: Instant,
    /// How many pipelines run.
    pipelines: AtomicUsize,
    in_flight: Semaphore,
    /// By launch and node.
    totals: Mutex<BTreeMap<(u64, usize), StageTotals>>,
    writers: Mutex<BTreeMap<Writer, Arc<tokio::sync::Mutex<()>>>>,
}

impl Env {
    /// Commits, within the peer's budget for bytes in flight. Pipelines do so through their gate.
    pub async fn commit(&self, port: &ShardPort, commit: Commit) -> Result<()> {
        let permit = self.in_flight.acquire_many(commit.bytes().min(IN_FLIGHT_BYTES) as u32).await;
        let mut committing = std::pin::pin!(port.commit(commit));
        if let Ok(result) = clock::timeout(STALLED_AFTER, &mut committing).await {
            return result;
        }
        drop(permit);
        committing.await
    }

    /// A pipeline's [`instance::allowance`] now, if there is a memory limit.
    pub fn allowance(&self) -> Option<usize> {
        let (pipelines, is_short) = (self.pipelines.load(Relaxed), keystead_util::PROCESS_MEMORY.is_short());
        self.cluster.memory_limit().map(|limit| instance::allowance(limit, pipelines, is_short))
    }

    /// Waits until the previous writer of some rows has ended.
    pub async fn exclusive(&self, writer: Writer) -> OwnedMutexGuard<()> {
        let mutex = self.writers.lock().entry(writer).or_default().clone();
        mutex.lock_owned().await
    }

    pub fn count(&self, layout: &Layout, node: usize, before: &ProgressRow, after: &ProgressRow) {
        self.totals.lock().entry((layout.launch, node)).or_default().add(before, after);
    }
}

/// A pipeline in the state `Running`.
struct Running {
    /// The revision of its row. Any change of the row restarts the pipeline's instances.
    revision: u64,
    /// Or why this peer cannot run it.
    launched: Result<Arc<Launched>>,
    _hub: Option<Task>,
    _checkpoints: Option<Task>,
    _loading: Option<Task>,
    _refusing: Option<Task>,
    instances: BTreeMap<u32, (RunId, Task)>,
}

pub struct Runtime {
    pub(super) env: Arc<Env>,
    pub(super) kinds: Kinds,
    pub(super) myself: Weak<Runtime>,
    pub(super) operations: Operations,
    pub(super) backups: super::backup::Backups,
    /// By launch.
    running: Mutex<BTreeMap<u64, Running>>,
}

impl Runtime {
    pub fn new(
        cluster: Arc<dyn Cluster>,
        (kinds, savepoints): (Kinds, SavepointSettings),
        (clock, random, threads): (Arc<dyn WallClock>, Arc<dyn Random>, Arc<dyn Threads>),
    ) -> Arc<Self> {
        let (in_flight, transfers) = (Semaphore::new(IN_FLIGHT_BYTES), Semaphore::new(TRANSFERS));
        let (gates, totals, writers, operations, backups, running) = Default::default();
        let env = Arc::new(Env {
            cluster,
            clock,
            random,
            threads,
            savepoints,
            gates,
            transfers,
            awaiting: Arc::new(Semaphore::new(AWAITING)),
            guest_events: AtomicU64::new(0),
            started: Instant::now(),
            pipelines: AtomicUsize::new(0),
            in_flight,
            totals,
            writers,
        });
        Arc::new_cyclic(|myself| Runtime { env, kinds, myself: myself.clone(), operations, backups, running })
    }

    /// Follows the metadata and the leaderships until it is dropped.
    pub fn work(&self) -> BoxFuture<'_, ()> {
        Box::pin(async move {
            let cluster = &self.env.cluster;
            let mut views = cluster.watch_view();
            let (mut cleaning, mut advertising): (Option<Task>, Option<Task>) = (None, None);
            let mut splitting = BTreeMap::new();
            let _stop = StopOnDrop(self);
            loop {
                let view = views.borrow_and_update().clone();
                let were_used = view.pipelines.were_used();
                if were_used {
                    self.reconcile(&view);
                    if cleaning.as_ref().is_none_or(Task::is_finished) {
                        cleaning = Some(spawn(cleanup::delete_cancelled(self.env.clone())));
                    }
                    if advertising.as_ref().is_none_or(Task::is_finished) {
                        advertising = self.advertise(&view);
                    }
                    let keep_or_start = |launch| {
                        let start = || self.myself.upgrade().map(|runtime| spawn(split::work(runtime, launch)));
                        Some((launch, splitting.remove(&launch).or_else(start)?))
                    };
                    splitting = split::due(&view).map(|each| each.row.launch).filter_map(keep_or_start).collect();
                }
                tokio::select! {
                    biased;
                    changed = views.changed() => if changed.is_err() { return },
                    () = cluster.run_began(), if were_used => {}
                    () = clock::sleep(CLEAN_EVERY), if were_used => {}
                }
            }
        })
    }

    fn reconcile(&self, view: &MetaView) {
        let runs = |row: &PipelineRow| row.state == PipelineState::Running && row.splitting_to.is_none();
        let wanted = || view.pipelines.all().filter(|each| runs(&each.row));
        let launches: BTreeSet<u64> = view.pipelines.all().map(|each| each.row.launch).collect();
        self.env.totals.lock().retain(|(launch, _), _| launches.contains(launch));
        self.env.writers.lock().retain(|(launch, ..), _| launches.contains(launch));
        self.env.gates.tidy(view);
        self.env.pipelines.store(wanted().count(), Relaxed);
        self.running.lock().retain(|launch, running| {
            wanted().any(|each| (each.row.launch, each.revision) == (*launch, running.revision))
        });
        for pipeline in wanted() {
            if !self.running.lock().contains_key(&pipeline.row.launch) {
                let started = self.start(pipeline, view);
                self.running.lock().insert(pipeline.row.launch, started);
            }
        }
        for running in self.running.lock().values_mut() {
            let Ok(launched) = &running.launched else { continue };
            launched.guests.close_unused();
            let runs = self.shards_here(&launched.layout);
            running.instances.retain(|shard, (run, _)| runs.get(shard).is_some_and(|port| port.run == *run));
            for (shard, port) in &runs {
                let start = || (port.run, spawn(instance::run(launched.clone(), *shard, port.clone())));
                running.instances.entry(*shard).or_insert_with(start);
            }
        }
    }

    fn shards_here(&self, layout: &Layout) -> BTreeMap<u32, ShardPort> {
        (0..layout.shards).filter_map(|at| Some((at, self.env.cluster.shard(layout, at)?))).collect()
    }

    fn start(&self, pipeline: &Versioned<PipelineRow>, view: &MetaView) -> Running {
        let mut loading = None;
        let launched = self.dataflow_of(&pipeline.row).map(|mut dataflow| {
            loading = self.hold_resources(&pipeline.row, &mut dataflow).map(spawn);
            let (env, layout) = (self.env.clone(), Arc::new(Layout::new(&pipeline.row, view)));
            let hub = Arc::new(Hub::new(layout.clone(), env.cluster.clone(), env.gates.epoch(&layout)));
            let (pool, (plan, cached_bytes, guests)) = (Pool::new(env.threads.clone()), Default::default());
            let (revision, restore) = (pipeline.revision, pipeline.row.restore.clone());
            Arc::new(Launched { env, layout, dataflow, hub, pool, cached_bytes, revision, restore, plan, guests })
        });
        if let Err(error) = &launched {
            tracing::warn!(pipeline = pipeline.row.name, %error, "this peer cannot run a pipeline");
        }
        let hub = launched.as_ref().ok().map(|launched| spawn(supervise(launched.clone(), pipeline.revision)));
        let scheduled = launched.as_ref().ok().filter(|_| pipeline.row.checkpoints.is_some());
        let checkpoints = scheduled.zip(self.myself.upgrade()).map(|(launched, runtime)| {
            spawn(savepoint::take_periodically(runtime, pipeline.row.clone(), launched.layout.clone()))
        });
        let refusing = launched.as_ref().ok().and_then(|launched| self.fail_if_refused(&pipeline.row, launched));
        Running {
            revision: pipeline.revision,
            launched,
            _hub: hub,
            _checkpoints: checkpoints,
            _loading: loading,
            _refusing: refusing.map(spawn),
            instances: BTreeMap::new(),
        }
    }

    /// Builds a kind's dataflow from its arguments.
    pub(super) fn build(&self, kind: &str, arguments: &serde_json::Value) -> Result<Dataflow> {
        let factory = self.kinds.get(kind).ok_or_else(|| {
            let known = self.kinds.keys().map(String::as_str).collect::<Vec<_>>().join(", ");
            Error::new(Code::NoSuchTask, format!("this peer has no pipeline of kind {kind:?}; it has {known}"))
                .remedy("correct the kind, or register it on every peer")
        })?;
        contain(|| factory(arguments)).map_err(|error| coded(&error))
    }

    /// This peer's code for a launched pipeline, if it fits the stored graph.
    pub(super) fn dataflow_of(&self, row: &PipelineRow) -> Result<Dataflow> {
        let dataflow = self.build(&row.kind, &row.arguments)?;
        if !dataflow.graph().has_shape_of(&row.graph) {
            let what = format!("this peer's code for {:?} has other stages or states than the launch had", row.kind);
            let remedy = "run code with the same graph, or cancel the pipeline and launch it again";
            return Err(Error::new(Code::ConditionFailed, what).remedy(remedy));
        }
        Ok(dataflow)
    }

    /// A running pipeline on this peer, or why it cannot run here.
    pub(super) fn launched(&self, launch: u64) -> Option<Result<Arc<Launched>>> {
        self.running.lock().get(&launch).map(|running| running.launched.clone())
    }

    /// The report for this peer's member row. A kind whose code does not fit a running pipeline is left out, so
    /// that the partitions are led by peers whose code does.
    pub fn capabilities(&self) -> Capabilities {
        let view = self.env.cluster.view();
        let is_unfit = |row: &PipelineRow| self.launched(row.launch).is_some_and(|launched| launched.is_err());
        let fits = |kind: &&String| !view.pipelines.all().any(|each| each.row.kind == **kind && is_unfit(&each.row));
        Capabilities { pipelines: self.kinds.keys().filter(fits).cloned().collect() }
    }

    /// Updates the member row if the capabilities have changed.
    fn advertise(&self, view: &MetaView) -> Option<Task> {
        let cluster = self.env.cluster.clone();
        let member = view.member(cluster.me()).filter(|member| member.incarnation == cluster.incarnation())?;
        let row = MemberRow { extra: self.capabilities().to_extra(), ..member.clone() };
        meta::member_change(view, &row).ok().filter(|changes| !changes.is_empty())?;
        Some(spawn(async move {
            let extra = row.extra;
            let plan = |view: &MetaView| match view.member(cluster.me()) {
                Some(member) => meta::member_change(view, &MemberRow { extra: extra.clone(), ..member.clone() }),
                None => Ok(Vec::new()),
            };
            if let Err(error) = cluster.change(&plan).await {
                tracing::debug!(%error, "could not report which pipelines this peer runs; trying again later");
            }
        }))
    }

    /// Takes a frame from another peer. One for a pipeline that does not run here with the same shards is dropped.
    pub fn receive_frame(&self, from: NodeId, frame: &Bytes) -> Result<()> {
        let (generation, epoch, messages) = decode_frame(frame)?;
        if let Some(Ok(launched)) = self.launched(generation.launch)
            && launched.hub.generation() == generation
        {
            launched.hub.receive(from, epoch, messages);
        }
        Ok(())
    }

    /// The events that the sources of the existing pipelines have read on this peer.
    pub fn source_events(&self) -> u64 {
        let view = self.env.cluster.view();
        let totals = self.env.totals.lock();
        let read = |row: &PipelineRow| -> u64 {
            let sources = (0..row.graph.nodes.len()).filter(|node| row.graph.inputs(*node).next().is_none());
            sources.filter_map(|node| totals.get(&(row.launch, node))).map(|totals| totals.events_in).sum()
        };
        view.pipelines.all().map(|each| read(&each.row)).sum()
    }

    /// The splits that this peer reads for others, and the events that it has read for them.
    pub fn delegated(&self) -> (u64, u64) {
        let running = self.running.lock();
        let splits: usize = running.values().flat_map(|it| &it.launched).map(|it| it.guests.count()).sum();
        (splits as u64, self.env.guest_events.load(Relaxed))
    }

    /// Whether a savepoint can be requested without naming a directory.
    pub fn has_savepoint_dir(&self) -> bool {
        self.env.savepoints.directory.is_some()
    }

    /// For `/metrics`: (pipeline, stage, totals).
    pub fn totals(&self) -> Vec<(String, String, StageTotals)> {
        let view = self.env.cluster.view();
        let mut all = Vec::new();
        for layout in view.pipelines.all().map(|each| Layout::new(&each.row, &view)) {
            let runs = self.shards_here(&layout);
            for (node, stage) in layout.graph.nodes.iter().enumerate() {
                let mut totals = self.env.totals.lock().get(&(layout.launch, node)).cloned().unwrap_or_default();
                for (shard, port) in &runs {
                    if let Ok(Some(follower)) = port.rows.follower(layout.id(node)) {
                        let backlog = follower.backlog(&port.rows.replica).unwrap_or(0) as f64;
                        *totals.gauges.entry(super::metrics::BACKLOG_GAUGE.to_owned()).or_default() += backlog;
                    }
                    let load = |sender| ProgressRow::load(&port.rows, layout.progress(node), sender).ok();
                    for progress in layout.senders(node, *shard).into_iter().filter_map(load) {
                        for (name, value) in progress.metrics.gauges() {
                            *totals.gauges.entry(name.clone()).or_default() += value;
                        }
                    }
                }
                all.push((layout.name.clone(), stage.uid.clone(), totals));
            }
        }
        all
    }
}

/// Ends all instances when the runtime's task ends.
struct StopOnDrop<'a>(&'a Runtime);

impl Drop for StopOnDrop<'_> {
    fn drop(&mut self) {
        self.0.running.lock().clear();
        self.0.operations.abort_all();
        self.0.backups.abort_all();
        self.0.env.gates.clear();
    }
}

fn spawn(work: impl Future<Output = ()> + Send + 'static) -> Task {
    AbortOnDropHandle::new(clock::spawn(work))
}

/// Runs a pipeline's hub, and records in the metadata when the pipeline has finished or failed.
async fn supervise(pipeline: Arc<Launched>, revision: u64) {
    let record = async {
        let Some(conclusion) = pipeline.hub.concluded().await else { return };
        let (name, now_ms) = (&pipeline.layout.name, pipeline.env.clock.unix_ms());
        if let Conclusion::Failed(error) = &conclusion {
            tracing::warn!(pipeline = name, %error, "a pipeline has failed");
        }
        let plan = |view: &MetaView| {
            // A row that has changed meanwhile was paused, cancelled or concluded by another peer.
            let Some(present) = view.pipelines.get(name).filter(|each| each.revision == revision) else {
                return Ok(Vec::new());
            };
            let mut row = present.row.clone();
            match &conclusion {
                Conclusion::Finished => (row.state, row.finished_ms) = (PipelineState::Finished, Some(now_ms)),
                Conclusion::Failed(error) => (row.state, row.error) = (PipelineState::Failed, Some(error.clone())),
            }
            pipelines::replace(present, Some(&row))
        };
        while let Err(error) = pipeline.env.cluster.change(&plan).await {
            tracing::debug!(pipeline = name, %error, "could not record the end of a pipeline; trying again");
            clock::sleep(RETRY_METADATA).await;
        }
    };
    futures::future::join(pipeline.hub.work(pipeline.env.started), record).await;
}
