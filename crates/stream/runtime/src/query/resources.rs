//! Inspects and releases what a pipeline's sources keep in other systems, such as replication slots.

use super::savepoint::Probed;
use super::{Answer, Leader, Probe, Request};
use crate::errors::coded;
use crate::runtime::Runtime;
use crate::stored::ProgressRow;
use bytes::Bytes;
use futures::future::{BoxFuture, join_all};
use keystead_base::clock::{self, Instant, ThreadKind, run_on};
use keystead_base::error::{Code, Error, Result};
use keystead_meta::pipelines::PipelineRow;
use keystead_stream::ErrorKind;
use keystead_stream::engine::savepoint::Plan;
use keystead_stream::engine::{Dataflow, ExternalResource, Role, contain};
use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering::Relaxed};
use std::time::Duration;

/// Neither a cancellation nor `doctor` may depend on another system's being up.
const RELEASE_TIMEOUT: Duration = Duration::from_secs(5);
const WARNING_TIMEOUT: Duration = Duration::from_secs(2);
const LOADING_PAUSE: Duration = Duration::from_millis(50);
/// The remedy if the source itself has not named one.
const DROP_BY_HAND: &str =
    "unless a job or savepoint needs it, find it in PostgreSQL's pg_replication_slots and run pg_drop_replication_slot";

type Call<T> = fn(&dyn ExternalResource, &[u8]) -> keystead_stream::Result<T>;

fn have_loaded(shards: &[Probed]) -> bool {
    shards.iter().all(|shard| shard.is_restored)
}

impl Runtime {
    /// By node. A peer without the pipeline's code knows none.
    fn resources(&self, row: &PipelineRow) -> BTreeMap<usize, Arc<dyn ExternalResource>> {
        let has_source = row.graph.nodes.iter().any(|node| matches!(node.role, Role::Source { splits: 1, .. }));
        let dataflow = has_source.then(|| self.dataflow_of(row).ok()).flatten();
        dataflow.map(|dataflow| dataflow.resources).unwrap_or_default()
    }

    /// Keeps a restored pipeline's sources from their resources until all shards have loaded the savepoint. They would
    /// move or replace a slot that the savepoint still needs if the restore fails. The result must be run.
    pub(crate) fn hold_resources(&self, row: &PipelineRow, dataflow: &mut Dataflow) -> Option<BoxFuture<'static, ()>> {
        let runtime = self.myself.upgrade().filter(|_| row.restore.is_some() && !dataflow.resources.is_empty())?;
        let (row, is_loaded) = (row.clone(), Arc::new(AtomicBool::new(false)));
        for node in Vec::from_iter(dataflow.resources.keys().copied()) {
            let is_loaded = is_loaded.clone();
            dataflow.guard_source(node, move || {
                let cause = "the source waits until all partitions have loaded the savepoint";
                let waits = || keystead_stream::Error::new(ErrorKind::Unavailable, cause);
                is_loaded.load(Relaxed).then_some(()).ok_or_else(waits)
            });
        }
        Some(Box::pin(async move {
            while !runtime.probe(&row, Probe::default(), WARNING_TIMEOUT).await.is_ok_and(|all| have_loaded(&all)) {
                clock::sleep(LOADING_PAUSE).await;
            }
            is_loaded.store(true, Relaxed);
        }))
    }

    /// Pauses a pipeline that has resources, and releases them. With `keeps_saved`, those of its savepoint stay.
    pub(crate) async fn release_resources(&self, row: &PipelineRow, keeps_saved: bool) -> Result<()> {
        let mut resources = self.resources(row);
        if let Some(restore) = row.restore.as_ref().filter(|_| keeps_saved && !resources.is_empty()) {
            let plan = self.savepoint_metadata(&restore.url).await.ok().and_then(|saved| {
                Plan::new(saved, &self.dataflow_of(row).ok()?, self.shards_of(row).count(), restore.may_drop).ok()
            });
            resources.retain(|node, _| plan.as_ref().is_some_and(|plan| !plan.continues(*node)));
        }
        if resources.is_empty() {
            return Ok(());
        }
        let by_hand = |error: Error| error.remedy(DROP_BY_HAND);
        // A source commits a resource's name before it creates it, so behind the fence it begins no other.
        let fence = Some(self.freeze(row).await.map_err(by_hand)?.revision);
        let fenced = self.probe(row, Probe { fence, hold: false }, WARNING_TIMEOUT).await;
        match &fenced {
            Ok(shards) if !have_loaded(shards) => {
                return Err(by_hand(Error::new(Code::ConditionFailed, "the pipeline had not loaded its savepoint")));
            }
            // The silent shard may not have loaded it.
            Err(error) if row.restore.is_some() => return Err(by_hand(error.clone())),
            _ => {}
        }
        let release = |it| self.call_resource(row, it, |resource, at| Ok(resource.release(at).err()), RELEASE_TIMEOUT);
        let outcomes = join_all(resources.into_iter().map(release)).await.into_iter();
        let failures = outcomes.filter_map(|outcome| match outcome {
            Ok(refusal) => refusal.map(|error| coded(&error)),
            Err(error) => Some(by_hand(error)),
        });
        let both = |first: Error, next: Error| Error {
            what: format!("{}; {}", first.what, next.what),
            remedy: format!("{}; {}", first.remedy, next.remedy),
            ..first
        };
        failures.reduce(both).map_or_else(|| fenced.map(drop).map_err(by_hand), Err)
    }

    /// Releases the resources of all pipelines, because the grid is about to be deleted. Returns the failures.
    pub fn release_all_resources(&self) -> BoxFuture<'_, Vec<Error>> {
        Box::pin(async move {
            let (view, mut failures) = (self.env.cluster.view(), Vec::new());
            for pipeline in view.pipelines.all() {
                let released = self.release_resources(&pipeline.row, false).await;
                failures.extend(released.err().filter(|error| error.code != Code::NoSuchJob));
            }
            failures
        })
    }

    /// For `doctor`: a pipeline's name, a warning and its remedy.
    pub fn resource_warnings(&self) -> BoxFuture<'_, Vec<(String, String, String)>> {
        Box::pin(async move {
            let (view, mut calls) = (self.env.cluster.view(), Vec::new());
            for pipeline in view.pipelines.all() {
                let row = &pipeline.row;
                calls.extend(self.resources(row).into_iter().map(|it| async move {
                    let found = self.call_resource(row, it, |resource, at| resource.warning(at), WARNING_TIMEOUT).await;
                    let (what, remedy) = match found {
                        Ok(warning) => warning.map(|it| (it.cause().to_owned(), it.remedy().to_owned()))?,
                        Err(error) => (
                            format!("its source could not be checked: {}", error.brief()),
                            "check that the database is up and that every peer reaches it".to_owned(),
                        ),
                    };
                    Some((row.name.clone(), what, remedy))
                }));
            }
            join_all(calls).await.into_iter().flatten().collect()
        })
    }

    /// Gives the default for a source that has committed nothing.
    async fn call_resource<T: Default + Send + 'static>(
        &self,
        row: &PipelineRow,
        (node, resource): (usize, Arc<dyn ExternalResource>),
        call: Call<T>,
        timeout: Duration,
    ) -> Result<T> {
        let Some(checkpoint) = self.checkpoint_of(row, node, Instant::now() + timeout).await? else {
            return Ok(T::default());
        };
        let called = run_on(&self.env.threads, ThreadKind::Bulk, move || contain(|| call(&*resource, &checkpoint)));
        let late = |_| Error::new(Code::DeadlineExceeded, format!("no answer from {}", row.graph.nodes[node].label));
        clock::timeout(timeout, called).await.map_err(late)??.map_err(|error| coded(&error))
    }

    async fn checkpoint_of(&self, row: &PipelineRow, node: usize, until: Instant) -> Result<Option<Bytes>> {
        let mut outcome = Ok(None);
        for answer in self.ask_all(row, Request::Checkpoint { node }, until).await.1 {
            match answer {
                Ok(Answer::Checkpoint(Some(checkpoint))) => return Ok(Some(checkpoint)),
                Ok(_) => {}
                Err(error) => outcome = Err(error),
            }
        }
        outcome
    }
}

impl Leader<'_> {
    pub(super) async fn checkpoint(&self, node: usize) -> Result<Answer> {
        if !self.layout.senders(node, self.shard).contains(&0) {
            return Ok(Answer::Checkpoint(None));
        }
        self.port.confirm().await?;
        Ok(Answer::Checkpoint(ProgressRow::load(&self.port.rows, self.layout.progress(node), 0)?.checkpoint))
    }
}
