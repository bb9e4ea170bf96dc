//! The pipelines that live as long as their statements.

use super::{Guard, Permitted};
use crate::session::access::{Need, Resource, Role};
use crate::session::{Error, Lease, Result, job};
use bytes::Bytes;
use futures::stream::{self, BoxStream};
use futures::{Stream, StreamExt, TryStreamExt};
use keystead_sql_batch::graph_job;
use keystead_sql_planner::catalog::MAP_CONNECTOR;
use keystead_sql_streaming::dataflow::RESULT;
use keystead_sql_streaming::plan::Op;
use keystead_sql_streaming::tables::MapFormat;

/// A push takes no further event at this size.
const PUSH_BYTES: usize = 768 << 10;

/// It needs no role on its name, and is cancelled when this is dropped.
pub(in crate::session) struct Temporary {
    guard: Guard,
    name: String,
    /// Its subscription, if it has one.
    sink: &'static str,
    needs: Vec<Need>,
    lease: Lease,
}

impl Permitted {
    /// The plan as part of a batch query.
    pub(in crate::session) fn for_batch(self) -> Permitted {
        Permitted { is_batch: true, ..self }
    }
}

impl Guard {
    fn temporary(&self, sink: &'static str, needs: Vec<Need>) -> Result<Temporary> {
        self.check_all(&needs)?;
        let name = format!("query-{:016x}", self.host.random());
        Ok(Temporary { guard: self.clone(), lease: self.host.lease(&name)?, name, sink, needs })
    }

    /// A pipeline reads the newest rows. A transaction must expect those, and conflict with their later changes.
    async fn note_scans(&self, plan: &Permitted) -> Result<()> {
        let tables = plan.nodes.iter().filter_map(|node| match &node.op {
            Op::Scan(scan) => Some(&scan.table),
            Op::LookupJoin(join) => Some(&join.table),
            _ => None,
        });
        for table in tables.filter(|table| self.transaction.is_some() && table.connector() == MAP_CONNECTOR) {
            let format = MapFormat::new(table)?;
            // The first INSERT creates a table's map.
            let partitions = if self.any_store()?.has_map(format.map()) { self.partitions()? } else { Vec::new() };
            for partition in partitions {
                if self.scan_in_transaction(format.map(), partition).await?.is_some() {
                    let cause = "this query runs as a pipeline, which cannot see the transaction's writes or snapshot";
                    return Err(Error::invalid(
                        cause,
                        "run it at READ COMMITTED, before the writes or after their COMMIT",
                    ));
                }
            }
        }
        Ok(())
    }

    pub(in crate::session) async fn launch_temporary(&self, plan: &Permitted) -> Result<Temporary> {
        let pipeline = self.temporary(RESULT, plan.needs.clone())?;
        if plan.is_batch {
            self.note_scans(plan).await?;
        }
        self.host.launch(&pipeline.name, job::arguments(plan, Some(&pipeline.lease.owner))?).await.map(|()| pipeline)
    }

    /// The job reaches nothing but what is pushed to it.
    pub(in crate::session) async fn launch_graph(&self, arguments: graph_job::Arguments) -> Result<Temporary> {
        let pipeline = self.temporary(graph_job::RESULTS, vec![(Role::Read, Resource::Any)])?;
        let (input, owner) = (graph_job::Input::Pushed, Some(pipeline.lease.owner.clone()));
        let arguments = serde_json::to_value(graph_job::Arguments { input, into: None, owner, ..arguments });
        self.host
            .launch_graph(&pipeline.name, arguments.map_err(keystead_stream::Error::from)?)
            .await
            .map(|()| pipeline)
    }
}

impl Temporary {
    /// Waits for its end, and removes it.
    pub(in crate::session) async fn complete(self) -> Result<()> {
        self.guard.host.finished(&self.name).await?;
        self.guard.host.cancel(&self.name).await
    }

    /// Pushes all events to a source, and ends that.
    pub(in crate::session) async fn feed(
        &self,
        source: &str,
        events: impl Stream<Item = Result<Vec<Bytes>>>,
    ) -> Result<()> {
        let (mut events, mut gathered, mut bytes, mut first) = (std::pin::pin!(events), Vec::new(), 0, 0);
        while let Some(more) = events.try_next().await? {
            for event in more {
                if bytes + event.len() > PUSH_BYTES && bytes > 0 {
                    self.guard.check_all(&self.needs)?;
                    let count = gathered.len() as u64;
                    self.guard.host.feed(&self.name, source, first, std::mem::take(&mut gathered), false).await?;
                    (first, bytes) = (first + count, 0);
                }
                bytes += event.len();
                gathered.push(event);
            }
        }
        self.guard.host.feed(&self.name, source, first, gathered, true).await
    }

    /// Its outputs. A page is acknowledged when the next is wanted, so a slow client slows the pipeline down. One comes
    /// after a short wait even if it is empty, so a revocation also ends an idle query.
    pub(in crate::session) fn pages(self) -> BoxStream<'static, Result<Vec<Bytes>>> {
        let pages = stream::try_unfold(Some((self, None::<Bytes>)), |reading| async move {
            let Some((pipeline, token)) = reading else { return Ok(None) };
            let Temporary { guard, name, sink, needs, .. } = &pipeline;
            let acknowledge = async {
                let Some(token) = token.clone() else { return Ok(()) };
                guard.host.acknowledge(name, sink, token).await
            };
            let (page, ()) = futures::try_join!(guard.host.poll(name, sink, token.clone()), acknowledge)?;
            guard.check_all(needs)?;
            Ok(Some((page.payloads, (!page.is_last).then_some((pipeline, Some(page.token))))))
        });
        pages.boxed()
    }
}
