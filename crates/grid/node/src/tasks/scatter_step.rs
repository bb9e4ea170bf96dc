//! Runs a scatter's steps on the partitions that this peer leads, and combines their results before they are sent.
//!
//! Each step first confirms its partition's leadership with a barrier read, so that it sees every write acknowledged
//! earlier. It then reads the applied rows on its own thread. A handler that never returns keeps its thread and its
//! permit.

use crate::replicas::hosting::Hosting;
use crate::routing::router::{Router, not_ready};
use crate::service::compute::{MapReply, StepCall};
use bytes::Bytes;
use keystead_base::clock::{self, Instant, ThreadKind, run_on};
use keystead_base::error::{Code, Error, Result};
use keystead_base::types::{PartitionId, Request, Slot, SlotRange, TaskPayload};
use keystead_partition::View;
use keystead_partition::compute::{PartitionScan, Registry};
use keystead_runtime::engine::Cancellation;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;
use tokio::sync::Semaphore;

/// Maximum number of concurrent steps per peer; further steps wait.
const MAX_CONCURRENT: usize = 2;

/// Maximum size of a combined partial result, in bytes.
const MAX_PART: usize = 8 << 20;

/// Runs the steps of scatters.
pub struct Mapper {
    hosting: Arc<Hosting>,
    router: Arc<Router>,
    registry: Arc<Registry>,
    permits: Arc<Semaphore>,
    /// Number of steps started.
    pub(crate) steps: AtomicU64,
}

impl Mapper {
    /// Runs the registry's scatters on the partitions that `hosting` leads.
    pub fn new(hosting: Arc<Hosting>, router: Arc<Router>, registry: Arc<Registry>) -> Self {
        Mapper {
            hosting,
            router,
            registry,
            permits: Arc::new(Semaphore::new(MAX_CONCURRENT)),
            steps: AtomicU64::new(0),
        }
    }

    /// Runs a scatter's step on the given partitions and combines the results.
    pub(crate) async fn map(&self, call: StepCall) -> MapReply {
        let expires = Instant::now() + Duration::from_millis(call.deadline_ms.into());
        let (mut reply, mut parts) = (MapReply::default(), Vec::new());
        let steps = call
            .partitions
            .iter()
            .enumerate()
            .map(|(at, id)| self.map_one(&call, (*id, call.slots.get(at).copied()), expires));
        let outcomes = futures::future::join_all(steps).await;
        for (partition, outcome) in call.partitions.iter().zip(outcomes) {
            match outcome {
                Ok(part) => {
                    parts.push(part);
                    reply.done.push(*partition);
                }
                Err(error) => reply.failed.push((*partition, error)),
            }
        }
        if parts.is_empty() {
            return reply;
        }
        match self.combine(call.name, call.payload, parts).await {
            Ok(part) => reply.part = Some(part),
            Err(error) => reply.failed.extend(reply.done.drain(..).map(|partition| (partition, error.clone()))),
        }
        reply
    }

    /// Combines partial results on a user code thread.
    pub(crate) async fn combine(&self, name: String, payload: TaskPayload, parts: Vec<Bytes>) -> Result<Bytes> {
        let registry = self.registry.clone();
        let combine = move || registry.scatter_combine(&name, &payload, parts);
        let part = run_on(&self.hosting.parts.ports.threads, ThreadKind::Task, combine).await??;
        if part.len() > MAX_PART {
            let what =
                format!("the combined result of the partitions has {} bytes; the limit is {MAX_PART}", part.len());
            return Err(Error::new(Code::TooLarge, what).remedy("request less data, or use a smaller map"));
        }
        Ok(part)
    }

    /// Confirms that this peer leads and has applied every write acknowledged earlier.
    async fn confirm(&self, partition: PartitionId, slot: Slot, expires: Instant) -> Result<()> {
        let request = Request::barrier(slot, expires.saturating_duration_since(Instant::now()));
        // A hop count of 1 prevents forwarding: only this peer may confirm.
        self.router.execute_in(partition.group(), request, None, 1, expires).await.map(drop)
    }

    async fn map_one(
        &self,
        call: &StepCall,
        (partition, slots): (PartitionId, Option<SlotRange>),
        expires: Instant,
    ) -> Result<Bytes> {
        let directory = &self.hosting.parts.directory;
        let slots = slots.or_else(|| Some(directory.view().range_of(partition)?.slots())).ok_or_else(not_ready)?;
        let slots = (slots.first, slots.last);
        self.confirm(partition, slots.0, expires).await?;
        // Checked after the barrier: a missing registration matters only on the leader.
        let unregistered_error = |error| directory.unregistered_error(error, &call.name, "leads the partition and ");
        self.registry.check_scatter(&call.name).map_err(unregistered_error)?;
        let late = || Error::new(Code::DeadlineExceeded, "the scatter's deadline expired");
        let permit = clock::timeout_at(expires, self.permits.clone().acquire_owned()).await;
        let Ok(Ok(permit)) = permit else {
            return Err(Error::new(
                Code::Overloaded,
                format!("{MAX_CONCURRENT} scatter steps are already running on the peer"),
            ));
        };
        let hosted = self
            .hosting
            .get(partition.group())
            .ok_or_else(|| Error::new(Code::NotLeader, "the replica is no longer on this peer"))?;
        self.steps.fetch_add(1, Ordering::Relaxed);
        let view = View::new(hosted.state.clone(), directory.clone());
        let (registry, cancelled) = (self.registry.clone(), self.hosting.cancelled.clone());
        let (name, payload, id) = (call.name.clone(), call.payload.clone(), call.id);
        let cancellation = Cancellation::default();
        let _waiting = cancellation.on_drop();
        let step = move || {
            let _permit = permit;
            let check_continue = || match () {
                () if cancelled.contains(id) => Err(Error::new(Code::TaskCancelled, "the scatter was cancelled")),
                () if Instant::now() >= expires => Err(late()),
                // A snapshot is being installed over the rows.
                () if !hosted.state.may_serve() => Err(Error::new(Code::NotLeader, "the replica is being replaced")),
                () => Ok(()),
            };
            let mut scan = PartitionScan::new(&view, partition, slots, &check_continue);
            cancellation.run(|| registry.scatter_map(&name, &payload, &mut scan))
        };
        let running = run_on(&self.hosting.parts.ports.threads, ThreadKind::Task, step);
        clock::timeout_at(expires, running).await.map_err(|clock::Elapsed| late())??
    }
}
