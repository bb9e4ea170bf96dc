//! Implements SQL's view of the grid on a node.

use super::errors::of_statement;
use super::leases::Leases;
use super::{entries, system};
use crate::step::map_codec;
use bytes::Bytes;
use keystead_base::clock::{self, Instant};
use keystead_base::error::{Code, Error, Result, Retry};
use keystead_base::flow::Backoff;
use keystead_meta::catalog;
use keystead_node::{GridService, Node, Ports};
use keystead_runtime::{PipelineService, PipelineState, Push, Restore, cancel_warning};
use keystead_sql::session::{self, Entries, Entry, Host, Job, Lease, MapInfo, Outputs, Source, job};
use keystead_sql_tables::store::Slots;
use keystead_sql_types::data::{Column, Row};
use keystead_stream::engine::savepoint::Metadata;
use std::collections::BTreeMap;
use std::sync::atomic::AtomicUsize;
use std::sync::{Arc, OnceLock, Weak};
use std::time::Duration;
use tokio::runtime::Handle;

/// The timeout of one attempt at a call.
pub(super) const ATTEMPT: Duration = Duration::from_secs(10);
/// A call that fails for a passing reason is repeated for this long.
pub(super) const RETRY_FOR: Duration = Duration::from_secs(30);
/// A subscription without output is checked for its pipeline's failure this often.
const POLL_WAIT: Duration = Duration::from_millis(250);

#[derive(Clone)]
pub struct PeerHost {
    node: OnceLock<Weak<Node>>,
    pub(super) ports: Ports,
    runtime: Handle,
    leases: Arc<Leases>,
    /// The bytes that the open transactions take.
    pub(super) buffered: Arc<AtomicUsize>,
}

fn stopped() -> Error {
    Error::new(Code::ShuttingDown, "the peer is shutting down")
}

/// Turns "there is none" into success.
pub(super) fn unless_absent<T>(result: Result<T>) -> Result<()> {
    result
        .map(drop)
        .or_else(|error| if matches!(error.code, Code::NoSuchJob | Code::NoSuchMap) { Ok(()) } else { Err(error) })
}

/// Whether a pipeline has finished; its error if it has failed or is gone.
fn has_finished(node: &Node, name: &str) -> Result<bool> {
    let view = node.directory.view();
    let cancelled = || Error::new(Code::TaskCancelled, format!("the job {name} was cancelled"));
    let row = &view.pipelines.get(name).ok_or_else(cancelled)?.row;
    match (&row.error, row.state) {
        // A final code, so that the call is not repeated.
        (Some(error), _) if error.code.retry() != Retry::Never => {
            Err(Error { code: Code::TaskFailed, ..error.clone() })
        }
        (Some(error), _) => Err(error.clone()),
        (None, state) => Ok(state == PipelineState::Finished),
    }
}

/// The same for a query's pipeline, which ends with it, so that there is nothing to resume.
fn has_query_finished(node: &Node, name: &str) -> Result<bool> {
    has_finished(node, name).map_err(|error| match error.remedy.contains("pipeline resume") {
        true => error.remedy("correct the query or its input"),
        false => error,
    })
}

pub(super) async fn change_metadata(node: &Node, plan: keystead_runtime::PlanChange<'_>) -> Result<()> {
    node.meta_store.change(|view| Ok(((), plan(view)?))).await.map_err(|error| node.router.for_clients(error))
}

impl PeerHost {
    /// Must be called on the peer's runtime.
    pub fn new(ports: Ports) -> Self {
        PeerHost {
            node: OnceLock::new(),
            ports,
            runtime: Handle::current(),
            leases: Arc::default(),
            buffered: Arc::default(),
        }
    }

    /// Connects the host to its node, and starts to cancel abandoned queries.
    pub fn attach(&self, node: Arc<Node>) {
        self.node.get_or_init(|| Arc::downgrade(&node));
        let leases = self.leases.clone();
        clock::spawn(async move { node.stop.run_until_cancelled(leases.cancel_orphans(&node)).await });
    }

    pub fn node(&self) -> Result<Arc<Node>> {
        self.node.get().and_then(Weak::upgrade).ok_or_else(stopped)
    }

    /// The id of a commit.
    pub(super) fn random_id(&self) -> u128 {
        u128::from(self.ports.random.next_u64()) << 64 | u128::from(self.ports.random.next_u64())
    }

    pub(super) async fn current_view(&self) -> session::Result<Arc<keystead_meta::MetaView>> {
        self.call(|node| async move {
            node.meta_store.catch_up().await.map_err(|error| node.router.for_clients(error))?;
            let view = node.directory.view();
            // The statement is checked next, so it sees a grant that was just given on another peer.
            node.access.follow(&view);
            Ok(view)
        })
        .await
    }

    /// Runs a call on the caller's thread, but so that its tasks, timers and sockets belong to the peer's runtime.
    pub(super) async fn once<T, F: Future<Output = Result<T>>>(
        &self,
        call: impl FnOnce(Arc<Node>) -> F,
    ) -> session::Result<T> {
        let node = self.node().map_err(of_statement)?;
        let stopping = node.stopping();
        let mut work = Box::pin(stopping.run_until_cancelled(call(node)));
        let done = std::future::poll_fn(|context| {
            let _entered = self.runtime.enter();
            work.as_mut().poll(context)
        });
        done.await.unwrap_or_else(|| Err(stopped())).map_err(of_statement)
    }

    /// As [`PeerHost::once`], for the crates below SQL's sessions.
    pub(super) async fn lowered<T, F: Future<Output = Result<T>>>(
        &self,
        call: impl FnOnce(Arc<Node>) -> F,
    ) -> keystead_stream::Result<T> {
        self.once(call).await.map_err(session::Error::lowered)
    }

    /// As [`PeerHost::once`] for an idempotent call, which is repeated through a failover.
    pub(super) async fn call<T, F: Future<Output = Result<T>>>(
        &self,
        call: impl Fn(Arc<Node>) -> F,
    ) -> session::Result<T> {
        self.once(|node| async move {
            let until = Instant::now() + RETRY_FOR;
            let mut backoff = Backoff::new(Duration::from_millis(10), Duration::from_millis(500));
            loop {
                match call(node.clone()).await {
                    // The limit on pipelines does not pass by itself.
                    Err(error)
                        if error.code.retry() != Retry::Never
                            && error.code != Code::Overloaded
                            && Instant::now() < until => {}
                    result => return result,
                }
                clock::sleep(backoff.next_delay()).await;
            }
        })
        .await
    }
}

#[async_trait::async_trait]
#[keystead_macros::outline]
impl Host for PeerHost {
    fn now_ms(&self) -> u64 {
        self.ports.clock.unix_ms()
    }

    fn random(&self) -> u64 {
        self.ports.random.next_u64()
    }

    async fn objects(&self) -> session::Result<BTreeMap<String, String>> {
        Ok(self.current_view().await?.catalog.all().map(|(name, text)| (name.clone(), text.clone())).collect())
    }

    async fn replace_object(&self, name: &str, old: Option<&str>, new: Option<&str>) -> session::Result<()> {
        self.call(|node| async move { change_metadata(&node, &|view| catalog::replace(view, name, old, new)).await })
            .await
    }

    fn store(&self) -> Option<&dyn session::Store> {
        Some(self)
    }

    async fn launch(&self, name: &str, arguments: serde_json::Value) -> session::Result<()> {
        let arguments = &arguments;
        self.call(|node| async move { node.pipelines.launch(name, job::KIND, arguments.clone()).await.map(drop) }).await
    }

    async fn launch_graph(&self, name: &str, arguments: serde_json::Value) -> session::Result<()> {
        let (kind, arguments) = (keystead_graph::job::KIND, &arguments);
        self.call(|node| async move { node.pipelines.launch(name, kind, arguments.clone()).await.map(drop) }).await
    }

    async fn feed(
        &self,
        name: &str,
        source: &str,
        first: u64,
        events: Vec<Bytes>,
        is_last: bool,
    ) -> session::Result<()> {
        let push = &Push { producer: name.to_owned(), first, events, finish: is_last };
        self.call(|node| async move {
            loop {
                let Err(error) = node.pipelines.push(name, source, push.clone(), ATTEMPT).await else { return Ok(()) };
                has_query_finished(&node, name)?;
                if error.code != Code::Overloaded {
                    return Err(error);
                }
                clock::sleep(POLL_WAIT).await;
            }
        })
        .await
    }

    async fn restore(
        &self,
        name: &str,
        arguments: serde_json::Value,
        savepoint: &str,
        is_lenient: bool,
    ) -> session::Result<()> {
        let restore = &Restore::from_savepoint(savepoint)
            .name(name)
            .kind(job::KIND, arguments)
            .allow_non_restored_state(is_lenient);
        self.once(|node| async move { node.pipelines.restore_savepoint(restore).await.map(drop) }).await
    }

    async fn saved(&self, savepoint: &str) -> session::Result<Option<Metadata>> {
        self.call(|node| async move { node.pipelines.savepoint_metadata(savepoint).await.map(Some) }).await
    }

    fn job_arguments(&self, name: &str) -> Option<serde_json::Value> {
        let view = self.node().ok()?.directory.view();
        view.pipelines.get(name).map(|pipeline| pipeline.row.arguments.clone())
    }

    fn lease(&self, name: &str) -> session::Result<Lease> {
        Ok(Lease {
            owner: self.node().map_err(of_statement)?.id().to_string(),
            guard: Box::new(self.leases.hold(name)),
        })
    }

    async fn jobs(&self) -> session::Result<Vec<Job>> {
        let all = self.call(|node| async move { node.pipelines.list().await }).await?;
        let jobs = all.into_iter().filter(|info| info.kind == job::KIND).map(|info| Job {
            name: info.name,
            state: info.state.name(),
            launched_ms: info.launched_ms,
            error: info.error.as_ref().map(Error::brief),
        });
        Ok(jobs.collect())
    }

    async fn finished(&self, name: &str) -> session::Result<()> {
        self.once(|node| async move {
            let mut views = node.directory.watch_view();
            let is_temporary = self.leases.holds(name);
            while !if is_temporary { has_query_finished(&node, name)? } else { has_finished(&node, name)? } {
                views.changed().await.map_err(|_| stopped())?;
            }
            Ok(())
        })
        .await
    }

    async fn cancel(&self, name: &str) -> session::Result<()> {
        Host::remove(self, name, false).await.map(drop)
    }

    async fn remove(&self, name: &str, keeps_saved: bool) -> session::Result<Vec<String>> {
        self.call(|node| async move {
            let removed = node.pipelines.remove(name, keeps_saved).await;
            let warnings = Vec::from_iter(removed.as_ref().ok().and_then(cancel_warning));
            unless_absent(removed).map(|()| warnings)
        })
        .await
    }

    async fn savepoint(&self, name: &str, directory: Option<&str>, stop: bool) -> session::Result<String> {
        self.once(|node| async move { Ok(node.pipelines.create_savepoint(name, directory, stop).await?.url) }).await
    }

    async fn poll(&self, name: &str, sink: &str, token: Option<Bytes>) -> session::Result<Outputs> {
        let token = &token;
        self.call(|node| async move {
            let page = node.pipelines.poll(name, sink, token.clone(), POLL_WAIT).await;
            if page.as_ref().map_or(true, |page| page.outputs.is_empty() && token.is_some()) {
                has_query_finished(&node, name)?;
            }
            let page = page?;
            let payloads = page.outputs.into_iter().map(|output| output.json).collect();
            Ok(Outputs { payloads, token: page.token, is_last: page.is_last })
        })
        .await
    }

    async fn acknowledge(&self, name: &str, sink: &str, token: Bytes) -> session::Result<()> {
        let token = &token;
        self.call(
            |node| async move { unless_absent(node.pipelines.acknowledge(name, sink, token.clone(), ATTEMPT).await) },
        )
        .await
    }

    async fn maps(&self) -> session::Result<Vec<MapInfo>> {
        let maps = self.call(|node| async move { node.fresh_maps().await }).await?;
        Ok(maps.into_iter().map(|map| MapInfo { name: map.name, codec: map_codec(map.value_codec) }).collect())
    }

    async fn drop_map(&self, name: &str) -> session::Result<()> {
        self.call(|node| async move { unless_absent(node.drop_map(name, None).await) }).await
    }

    async fn get(&self, source: &Source, key: Bytes) -> session::Result<Option<Entry>> {
        self.call(|node| entries::get(node, source, key.clone())).await
    }

    async fn scan(&self, source: &Source, cursor: Option<Bytes>, limit: usize) -> session::Result<Entries> {
        self.call(|node| entries::scan(node, source, cursor.clone(), limit)).await
    }

    fn partitions(&self) -> session::Result<Vec<Slots>> {
        Ok(crate::rows::partitions(&*self.node().map_err(of_statement)?))
    }

    async fn step(
        &self,
        partition: Slots,
        fragment: Bytes,
        cursor: Option<Bytes>,
    ) -> session::Result<(Bytes, Option<Bytes>)> {
        self.call(|node| entries::step(node, partition, fragment.clone(), cursor.clone())).await
    }

    async fn system_table(&self, name: &str) -> session::Result<(Vec<Column>, Vec<Row>)> {
        self.call(|node| system::table(node, name)).await
    }
}
