//! An instance: everything that one pipeline runs in one shard, for one run of that shard's executor.
//!
//! It is built from the shard's committed rows and dropped whole when the run ends. Nothing leaves it (records,
//! acknowledgements, promises, sink output) before the step that produced it has been committed.

mod account;
mod attempt;
mod batch;
mod delegate;
mod follow;
mod guests;
mod older;
mod oversized;
mod pace;
mod publish;
mod push;
mod read_ahead;
mod reader;
mod restore;
mod sink;
mod stage;
mod stepper;

pub(super) use account::allowance;
pub(super) use guests::{Guests, MESSAGE_TAG};

use super::errors::{coded, in_stage};
use super::exchange::{Chunk, Conclusion, Endpoint, Hub};
use super::host::slot_in;
use super::layout::Layout;
use super::pool::Pool;
use super::runtime::Env;
use super::savepoint::Gate;
use super::stored::ProgressRow;
use crate::shard::ShardPort;
use crate::split::{self, SplitRow};
use futures::future::{BoxFuture, try_join_all};
use keystead_base::clock::{self, Instant};
use keystead_base::error::{Code, Error, Result};
use keystead_base::flow::Backoff;
use keystead_base::types::MapDescriptor;
use keystead_meta::pipelines::RestoreRow;
use keystead_partition::executor::Commit;
use keystead_stream::ErrorKind;
use keystead_stream::engine::savepoint::Plan;
use keystead_stream::engine::{Code as NodeCode, Dataflow, Output, Section};
use std::sync::Arc;
use std::sync::atomic::AtomicUsize;
use std::time::Duration;

/// An instance that met a transient error starts again after this time.
const RESTART_AFTER: Duration = Duration::from_secs(1);

/// A running pipeline on this peer: what its instances share.
pub(super) struct Launched {
    pub env: Arc<Env>,
    pub layout: Arc<Layout>,
    pub dataflow: Dataflow,
    pub hub: Arc<Hub>,
    pub pool: Pool,
    /// The memory of its instances' caches.
    pub cached_bytes: Arc<AtomicUsize>,
    /// The revision of its meta row.
    pub revision: u64,
    pub restore: Option<RestoreRow>,
    /// Made when the first shard here loads the savepoint.
    pub plan: tokio::sync::OnceCell<Arc<Plan>>,
    pub guests: Guests,
}

impl Launched {
    /// An empty output for one of a node's senders.
    fn output(&self, node: usize, sender: u32, shard: u32, fixed_slots: Vec<Option<u16>>) -> Output {
        let (layout, mut ports) = (&self.layout, self.dataflow.ports(node));
        ports.iter_mut().zip(fixed_slots).for_each(|(port, slot)| port.fixed_slot = slot);
        let origin = format!("{}/{:016x}/{sender}", layout.graph.nodes[node].uid, layout.launch);
        Output::among(ports, layout.numbers.clone(), shard, origin)
    }
}

/// What the tasks of one instance share.
struct Instance {
    pipeline: Arc<Launched>,
    endpoint: Arc<Endpoint>,
    gate: Arc<Gate>,
}

/// Why an instance stops.
enum Stop {
    /// It is built again from the committed rows, if its run is still the current one.
    Restart(Error),
    /// The pipeline fails.
    Fail(Error),
}

impl From<Error> for Stop {
    fn from(error: Error) -> Self {
        let may_pass = error.code.may_pass() && !matches!(error.code, Code::NoSuchMap | Code::Internal);
        if may_pass { Stop::Restart(error) } else { Stop::Fail(error) }
    }
}

/// Runs a pipeline in a shard until the run ends.
pub(super) async fn run(pipeline: Arc<Launched>, shard: u32, port: ShardPort) {
    let _only_instance = pipeline.env.exclusive((pipeline.layout.launch, shard, None)).await;
    if split::check_fit(&port.rows, &pipeline.layout).is_err() {
        return refuse_other_shards(&pipeline, &port).await;
    }
    let gate = match pipeline.env.gates.get(&pipeline.layout, shard, &port) {
        Ok(gate) => gate,
        Err(error) => return pipeline.hub.conclude(Conclusion::Failed(error)),
    };
    loop {
        let start = pipeline.env.random.next_u64();
        let endpoint =
            Arc::new(Endpoint::new(pipeline.layout.clone(), shard, port.clone(), start, pipeline.hub.news.clone()));
        let instance = Instance { pipeline: pipeline.clone(), endpoint, gate: gate.clone() };
        let mut connection = None;
        let work = async {
            let tasks = instance.load().await?;
            connection = Some(pipeline.hub.connect(instance.endpoint.clone()));
            try_join_all(tasks).await
        };
        let stop = tokio::select! {
            biased;
            () = port.ended() => return,
            ended = work => ended.err(),
        };
        match stop {
            Some(Stop::Restart(error)) => {
                if !port.has_ended() {
                    tracing::warn!(pipeline = pipeline.layout.name, shard, %error, "a pipeline restarts in a partition");
                }
                instance.endpoint.set_error(0, u32::MAX, Some(error.brief()));
                clock::sleep(RESTART_AFTER).await;
            }
            Some(Stop::Fail(error)) => {
                pipeline.hub.conclude(Conclusion::Failed(error));
                return port.ended().await;
            }
            None => return port.ended().await,
        }
    }
}

/// The rows are those of another count of shards. Unless the metadata or the leadership here is stale, some are lost.
async fn refuse_other_shards(pipeline: &Launched, port: &ShardPort) {
    let (cluster, name) = (&pipeline.env.cluster, &pipeline.layout.name);
    while cluster.refresh().await.and(port.confirm().await).is_err() {
        clock::sleep(RESTART_AFTER).await;
    }
    if cluster.view().pipelines.get(name).is_some_and(|each| each.revision == pipeline.revision) {
        let error = Error::new(Code::CorruptRow, "a partition's rows do not fit the pipeline's shards");
        pipeline.hub.conclude(Conclusion::Failed(error.remedy("restore the pipeline from a savepoint")));
    }
}

impl Instance {
    /// Restores the stages, splits and sinks of this shard, and returns their tasks.
    async fn load(&self) -> Result<Vec<BoxFuture<'_, Result<(), Stop>>>, Stop> {
        self.gate.enroll(&self.pipeline.env).await?;
        // An earlier instance in this run may have a commit in flight. Commits are applied in order, so after this
        // empty one the rows no longer change by themselves.
        self.commit(Commit::default()).await?;
        if let Some(restore) = &self.pipeline.restore {
            restore::load(self, restore).await?;
        }
        if self.pipeline.dataflow.refusal.is_some() {
            // The runtime fails the pipeline when all shards have come this far.
            return std::future::pending().await;
        }
        let split = SplitRow::load(&self.endpoint.port.rows, self.layout())?;
        let stepper = stepper::Stepper::load(self, &split).await?;
        let mut tasks: Vec<BoxFuture<'_, _>> = vec![Box::pin(stepper.work())];
        if older::announce(self, &split) {
            tasks.push(Box::pin(older::watch(self, split)));
        }
        if self.layout().follows_maps() {
            tasks.push(Box::pin(self.watch_journals()));
        }
        for (node, code) in self.pipeline.dataflow.code().iter().enumerate() {
            match code {
                NodeCode::Source(_) => {
                    for split in self.layout().senders(node, self.endpoint.shard) {
                        tasks.push(Box::pin(reader::Split::load(self, node, split)?.work()));
                    }
                }
                NodeCode::Sink(publisher) => tasks.push(Box::pin(sink::work(self, node, publisher.clone()))),
                _ => {}
            }
        }
        Ok(tasks)
    }

    async fn watch_journals(&self) -> Result<(), Stop> {
        let mut journals = self.endpoint.port.journals();
        while journals.changed().await.is_ok() {
            self.endpoint.wake.notify_one();
        }
        Ok(())
    }

    fn layout(&self) -> &Layout {
        &self.pipeline.layout
    }

    fn progress(&self, node: usize, sender: u32) -> Result<ProgressRow> {
        ProgressRow::load(&self.endpoint.port.rows, self.layout().progress(node), sender)
    }

    /// The map that a node writes, if it is a map sink.
    fn map_of(&self, node: usize) -> Result<Option<MapDescriptor>> {
        let Some(name) = self.layout().map_name(node) else { return Ok(None) };
        let dropped = || {
            Error::new(Code::NoSuchMap, format!("map {name:?} has been dropped"))
                .remedy("run `keystead pipeline resume`, which creates it again")
        };
        let (view, layout) = (self.pipeline.env.cluster.view(), self.layout());
        // After a replacement the name is that of another pipeline's map.
        if view.pipelines.get(&layout.name).is_none_or(|each| each.row.launch != layout.launch) {
            return Err(Error::new(Code::NotReady, "the pipeline has been cancelled or replaced"));
        }
        view.map(&name).cloned().ok_or_else(dropped).map(Some)
    }

    /// By port of a node: the slot of the replicated map that it writes.
    fn fixed_slots(&self, node: usize) -> Result<Vec<Option<u16>>> {
        let graph = &self.layout().graph;
        let slot = |map: MapDescriptor| map.options.replicated.then(|| slot_in(&map, &[]).0);
        graph.outputs(node).map(|edge| Ok(self.map_of(graph.edges[edge].to)?.and_then(slot))).collect()
    }

    fn output(&self, node: usize, sender: u32) -> Result<Output> {
        Ok(self.pipeline.output(node, sender, self.endpoint.shard, self.fixed_slots(node)?))
    }

    async fn commit(&self, commit: Commit) -> Result<()> {
        self.gate.commit(&self.pipeline.env, self.pipeline.revision, commit).await?;
        self.endpoint.news.note_progress();
        Ok(())
    }

    /// The unacknowledged output that a stage or sink may have in this shard.
    fn window(&self) -> usize {
        self.layout().window(self.endpoint.port.rows.memory().limit())
    }

    /// Counts what a commit has changed, for rates and `/metrics`.
    fn count(&self, node: usize, before: &ProgressRow, after: &ProgressRow) {
        self.pipeline.env.count(self.layout(), node, before, after);
        self.endpoint.shared().meters.entry(node).or_default().add(after.events_in - before.events_in, Instant::now());
    }

    /// Stops the pipeline for an error of user code. A transient one is shown and waited out instead.
    async fn retry_or_fail(
        &self,
        (node, sender): (usize, u32),
        error: &keystead_stream::Error,
        backoff: &mut Backoff,
    ) -> Result<(), Stop> {
        if error.kind() != ErrorKind::Unavailable {
            return Err(self.failure(node, error));
        }
        self.endpoint.set_error(node, sender, Some(super::errors::cut(&error.to_string())));
        clock::sleep(backoff.next_delay()).await;
        Ok(())
    }

    fn failure(&self, node: usize, error: &keystead_stream::Error) -> Stop {
        Stop::Fail(in_stage(coded(error), &self.layout().graph.nodes[node].uid))
    }
}

/// The delays between retries of a source, a sink or a step.
const RETRY: Backoff = Backoff::new(Duration::from_millis(100), Duration::from_secs(5));

/// A section of a node's output as a chunk. `edges` are the node's outgoing edges.
fn chunk_of(section: Section, edges: &[usize], sender: u32) -> Chunk {
    let Section { port, receiver, end, count, records } = section;
    Chunk { edge: edges[port], sender, receiver, after: 0, end, count, records }
}
