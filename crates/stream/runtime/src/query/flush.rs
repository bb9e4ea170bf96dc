//! Waits until pipelines have processed what was written to the maps that they follow.
//!
//! The nodes are drained in the graph's order. A receiver acknowledges records only with their effects committed, so
//! when a node's senders are drained, its own output for those records has positions that can be waited for.

use super::{Answer, Leader, Request, unexpected};
use crate::control::find;
use crate::layout::{follows_map, is_constant};
use crate::replace;
use crate::runtime::Runtime;
use futures::future::BoxFuture;
use keystead_base::clock::{self, Instant};
use keystead_base::error::{Code, Error, Result, Retry};
use keystead_base::flow::Backoff;
use keystead_meta::MetaView;
use keystead_meta::pipelines::{PipelineRow, PipelineState};
use keystead_partition::journal::{self};
use keystead_stream::Timestamp;
use keystead_stream::engine::{Role, Shards};
use serde::{Deserialize, Serialize};
use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

/// A shard that is not drained answers after this time, and is asked again.
const LONG_POLL: Duration = Duration::from_millis(250);
const ASK_FOR: Duration = Duration::from_secs(1);
/// The wait ends when no shard has made progress for this long.
const PATIENCE: Duration = Duration::from_secs(60);

/// What a node must reach in one shard. The positions are fixed at first sight, so later writes add no waiting.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct Goal {
    watermark: Timestamp,
    /// Processing timers up to this time must have fired, because a step's clock can be behind a `NOW()` in its input.
    clock: Option<Timestamp>,
    /// The position in its map's journal.
    input: Option<u64>,
    /// The position of its output, once it has processed that input.
    output: Option<u64>,
    /// In an answer: the node's steps so far.
    steps: u64,
}

impl Goal {
    fn at(watermark: Timestamp) -> Self {
        Goal { watermark, clock: None, input: None, output: None, steps: 0 }
    }
}

/// Adds a pipeline to `order`, behind those that write the maps which it follows.
fn add_with_inputs<'a>(
    view: &'a MetaView,
    row: &'a PipelineRow,
    seen: &mut BTreeSet<u64>,
    order: &mut Vec<&'a PipelineRow>,
) {
    if row.followed_maps().next().is_some() && seen.insert(row.launch) {
        for other in view.pipelines.all().map(|each| &each.row) {
            if other.written_maps().any(|written| row.followed_maps().any(|followed| followed == written)) {
                add_with_inputs(view, other, seen, order);
            }
        }
        order.push(row);
        replace::successor(view, row).into_iter().for_each(|next| add_with_inputs(view, next, seen, order));
    }
}

impl Runtime {
    /// Waits until the maps that a pipeline writes reflect all writes that preceded the call; without a name, those of
    /// all pipelines. Returns why some do not: their pipelines are paused or have failed.
    pub fn flush<'a>(&'a self, name: Option<&'a str>) -> BoxFuture<'a, Result<Vec<(String, Error)>>> {
        Box::pin(async move {
            self.env.cluster.refresh().await?;
            loop {
                let (view, mut seen, mut order) = (self.env.cluster.view(), BTreeSet::new(), Vec::new());
                name.map(|name| find(&view, name)).transpose()?;
                for row in view.pipelines.all().map(|each| &each.row).filter(|row| !replace::is_standby(row)) {
                    if name.map_or(row.written_maps().next().is_some(), |name| name == row.name) {
                        add_with_inputs(&view, row, &mut seen, &mut order);
                    }
                }
                let flushed = self.flush_all(&order).await;
                // The pipeline that has replaced one of them may be behind.
                let now = self.env.cluster.view();
                if order.iter().all(|row| find(&now, &row.name).is_ok_and(|each| each.row.launch == row.launch)) {
                    return flushed;
                }
            }
        })
    }

    async fn flush_all(&self, order: &[&PipelineRow]) -> Result<Vec<(String, Error)>> {
        let mut stopped = Vec::new();
        for row in order {
            if let Err(error) = self.flush_one(row).await {
                self.env.cluster.refresh().await?;
                stopped.push((row.name.clone(), self.check_running(row).err().ok_or(error)?));
            }
        }
        Ok(stopped)
    }

    /// Waits until every shard keeps a journal for a new pipeline.
    pub(crate) async fn wait_until_following(&self, row: &PipelineRow) -> Result<()> {
        let Some(node) = row.graph.nodes.iter().position(follows_map) else {
            return Ok(());
        };
        let joined = self.drain_node(row, node, Goal { output: Some(0), ..Goal::at(Timestamp::MIN) }).await;
        self.check_running(row).map_or(Ok(()), |()| joined.map(drop))
    }

    fn check_running(&self, row: &PipelineRow) -> Result<()> {
        let view = self.env.cluster.view();
        match &find(&view, &row.name)?.row {
            PipelineRow { state: PipelineState::Running, .. } => Ok(()),
            PipelineRow { error: Some(error), .. } => Err(error.clone()),
            PipelineRow { name, state, .. } => {
                Err(Error::new(Code::ConditionFailed, format!("pipeline {name:?} is {}", state.name()))
                    .remedy(format!("run `keystead pipeline resume {name}`")))
            }
        }
    }

    pub(crate) async fn flush_one(&self, row: &PipelineRow) -> Result<()> {
        // The output watermarks of the nodes that depend on a map.
        let (graph, mut reached) = (&row.graph, BTreeMap::<usize, Timestamp>::new());
        let clock = Some(Timestamp(self.env.clock.unix_ms().cast_signed()));
        for (node, each) in graph.nodes.iter().enumerate() {
            let inputs: Vec<_> = graph.inputs(node).map(|edge| reached.get(&graph.edges[edge].from).copied()).collect();
            let watermark = match each.role {
                _ if follows_map(each) => match self.drain_node(row, node, Goal::at(Timestamp::MIN)).await? {
                    (least, most) if least < most => self.drain_node(row, node, Goal::at(most)).await?.0,
                    (least, _) => least,
                },
                _ if is_constant(each) => self.drain_node(row, node, Goal::at(Timestamp::MAX)).await?.0,
                Role::Operator if inputs.iter().any(Option::is_some) && !graph.loops(node) => {
                    let input = inputs.into_iter().min().flatten().unwrap_or(Timestamp::MIN);
                    self.drain_node(row, node, Goal { clock, ..Goal::at(input) }).await?.0
                }
                _ => continue,
            };
            reached.insert(node, watermark);
        }
        Ok(())
    }

    /// Returns the lowest and highest output watermark of the node's shards.
    async fn drain_node(&self, row: &PipelineRow, node: usize, goal: Goal) -> Result<(Timestamp, Timestamp)> {
        let all = |shards: &Shards| Vec::from_iter((0..shards.count()).map(|at| (at, goal)));
        let mut shards = self.shards_of(row);
        let mut open = all(&shards);
        let (mut least, mut most, mut progressed) = (Timestamp::MAX, Timestamp::MIN, Instant::now());
        while !open.is_empty() {
            self.check_running(row)?;
            if progressed.elapsed() >= PATIENCE {
                let what = format!("pipeline {:?} has made no progress for {} s", row.name, PATIENCE.as_secs());
                let remedy = format!("`keystead pipeline show {}` says what it waits for", row.name);
                return Err(Error::new(Code::DeadlineExceeded, what).remedy(remedy));
            }
            let requests = open.iter().map(|(at, goal)| (*at, Request::Drain { node, goal: *goal })).collect();
            let mut left = Vec::new();
            for (asked, answer) in open.iter().zip(self.ask(row, &shards, requests, Instant::now() + ASK_FOR).await) {
                match answer {
                    Ok(Answer::Drained(watermark)) => (least, most) = (least.min(watermark), most.max(watermark)),
                    Ok(Answer::Draining(goal)) => left.push((asked.0, goal)),
                    Err(error) if error.code.retry() != Retry::Never => left.push(*asked),
                    other => return Err(other.err().unwrap_or_else(unexpected)),
                }
            }
            // Positions in a journal mean nothing after a split.
            if !left.is_empty() && self.shards_of(row) != shards {
                shards = self.shards_of(row);
                (left, least, most) = (all(&shards), Timestamp::MAX, Timestamp::MIN);
            }
            if std::mem::replace(&mut open, left) != open {
                progressed = Instant::now();
            }
        }
        Ok((least, most))
    }
}

impl Leader<'_> {
    pub(super) async fn drain(&self, node: usize, mut goal: Goal) -> Result<Answer> {
        self.port.confirm_entries().await?;
        let until = Instant::now() + LONG_POLL;
        let mut backoff = Backoff::new(Duration::from_millis(1), Duration::from_millis(10));
        while Instant::now() < until {
            if let Some(watermark) = self.reached(node, &mut goal)? {
                return Ok(Answer::Drained(watermark));
            }
            clock::sleep(backoff.next_delay()).await;
        }
        Ok(Answer::Draining(goal))
    }

    /// The node's output watermark, if it has reached its goal.
    fn reached(&self, node: usize, goal: &mut Goal) -> Result<Option<Timestamp>> {
        let Some(endpoint) = self.endpoint().filter(|endpoint| endpoint.port.run == self.port.run) else {
            return Ok(None);
        };
        let (stage, rows, mut head) = (&self.layout.graph.nodes[node], &self.port.rows, 0);
        if is_constant(stage) {
            let promise = endpoint.shared().senders.get(&(node, 0)).map(|(outgoing, _)| outgoing.promise());
            return Ok(promise.is_none_or(|promise| promise == Timestamp::MAX).then_some(Timestamp::MAX));
        } else if let (Role::Follow(spec), Some(follower)) = (&stage.role, rows.follower(self.layout.id(node))?) {
            // It has yet to join the map that has replaced this one.
            if self.runtime.env.cluster.view().map(&spec.map).is_some_and(|map| map.id != follower.map) {
                return Ok(None);
            }
            head = journal::head(&rows.replica, follower.journal())?;
        }
        // The journal of such a map starts at 0.
        goal.input = Some(goal.input.unwrap_or(head).min(head));
        let shared = endpoint.shared();
        let sender = shared.senders.get(&(node, self.shard));
        let (settled, (outgoing, _)) = shared.settled.get(&node).zip(sender).ok_or_else(unexpected)?;
        goal.steps = settled.steps;
        let is_due = settled.timer.zip(goal.clock).is_some_and(|(timer, clock)| timer <= clock);
        if !is_due && settled.watermark >= Some(goal.watermark) && Some(settled.input) >= goal.input {
            goal.output.get_or_insert(settled.output);
        }
        Ok(goal.output.filter(|position| outgoing.has_delivered(*position)).map(|_| outgoing.watermark))
    }
}
