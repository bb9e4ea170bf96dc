//! The figures of `pipeline show`: each leader reports its shard, and the peer that was asked adds them up.

use super::{Answer, Leader, Request};
use crate::layout::slots_of;
use crate::metrics::BACKLOG_GAUGE;
use crate::runtime::Runtime;
use crate::stored::ProgressRow;
use keystead_base::clock::Instant;
use keystead_base::error::Result;
use keystead_meta::pipelines::{PipelineRow, PipelineState};
use keystead_stream::engine::{Metrics, Node, Role};
use keystead_stream::{Progress, Timestamp};
use keystead_wire::report::{PipelineInfo, PipelineReport, StageReport};
use serde::{Deserialize, Serialize};
use std::time::Duration;

/// Shards without a leader for this long are reported as missing.
const TIMEOUT: Duration = Duration::from_secs(2);
/// The distinct errors that are shown for a stage.
const MAX_ERRORS: usize = 4;

/// One node's figures in one or more shards.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub(super) struct Figures {
    events_in: u64,
    events_out: u64,
    late: u64,
    dead_letters: u64,
    rate: f64,
    /// `None` where the node does not run.
    watermark: Option<Timestamp>,
    state_bytes: u64,
    backpressure: f64,
    progress: Option<Progress>,
    metrics: Metrics,
    errors: Vec<String>,
}

impl Figures {
    fn add(&mut self, other: Figures) {
        self.events_in += other.events_in;
        self.events_out += other.events_out;
        self.late += other.late;
        self.dead_letters += other.dead_letters;
        self.rate += other.rate;
        self.watermark = self.watermark.into_iter().chain(other.watermark).min();
        self.state_bytes += other.state_bytes;
        self.backpressure = self.backpressure.max(other.backpressure);
        let sum = |a: Progress, b: Progress| Progress {
            done: a.done.saturating_add(b.done),
            total: a.total.saturating_add(b.total),
        };
        self.progress = self.progress.into_iter().chain(other.progress).reduce(sum);
        self.metrics.add(&other.metrics);
        for error in other.errors {
            if self.errors.len() < MAX_ERRORS && !self.errors.contains(&error) {
                self.errors.push(error);
            }
        }
    }

    fn of(row: ProgressRow) -> Figures {
        let ProgressRow { events_in, events_out, late, dead_letters, progress, metrics, .. } = row;
        let watermark = Some(if row.ended { Timestamp::MAX } else { row.watermark });
        Figures { events_in, events_out, late, dead_letters, progress, metrics, watermark, ..Figures::default() }
    }

    fn into_report(self, node: &Node, loops: bool, now_ms: u64) -> StageReport {
        let Figures { events_in, events_out, late, dead_letters, rate, state_bytes, progress, errors, .. } = self;
        // The time of a stage that loops counts supersteps.
        let watermark =
            self.watermark.filter(|watermark| *watermark > Timestamp::MIN && (!loops || *watermark == Timestamp::MAX));
        let lag = |watermark: Timestamp| now_ms.cast_signed().saturating_sub(watermark.0).max(0).cast_unsigned();
        let mut report = StageReport::default();
        report.uid = node.uid.clone();
        report.label = node.label.clone();
        report.events_in = events_in;
        report.events_out = events_out;
        report.rate = rate;
        report.late = late;
        let is_sink = matches!(node.role, keystead_stream::engine::Role::Sink { .. });
        report.dead_letters = if is_sink { events_in.saturating_sub(events_out) } else { dead_letters };
        report.watermark = watermark;
        report.watermark_lag_ms = watermark.filter(|watermark| *watermark < Timestamp::MAX).map(lag);
        report.state_bytes = state_bytes;
        report.backpressure = self.backpressure.min(1.0);
        report.progress = progress;
        report.states =
            node.states.iter().filter(|state| state.key.is_some()).map(|state| state.name.clone()).collect();
        report.counters = self.metrics.counters().iter().cloned().collect();
        report.gauges = self.metrics.gauges().iter().cloned().collect();
        report.errors = errors;
        report
    }
}

impl Runtime {
    pub(crate) async fn report(&self, row: &PipelineRow, info: PipelineInfo) -> PipelineReport {
        let (shards, answers) = self.ask_all(row, Request::Figures, Instant::now() + TIMEOUT).await;
        let (mut totals, mut missing_partitions) = (vec![Figures::default(); row.graph.nodes.len()], Vec::new());
        for (shard, answer) in (0..).zip(answers) {
            match answer {
                Ok(Answer::Figures(nodes)) => totals.iter_mut().zip(nodes).for_each(|(total, one)| total.add(one)),
                _ => missing_partitions.push(self.env.cluster.partition_of(slots_of(&shards, shard)).0),
            }
        }
        missing_partitions.sort_unstable();
        missing_partitions.dedup();
        let now_ms = self.env.clock.unix_ms();
        let stages = totals
            .into_iter()
            .enumerate()
            .map(|(at, total)| total.into_report(&row.graph.nodes[at], row.graph.loops(at), now_ms));
        PipelineReport::new(info, stages.collect(), missing_partitions)
    }
}

impl Leader<'_> {
    pub(super) async fn figures(&self) -> Result<Answer> {
        self.port.confirm().await?;
        let mut nodes =
            (0..self.layout.graph.nodes.len()).map(|node| self.stored_figures(node)).collect::<Result<Vec<_>>>()?;
        if let Some(endpoint) = self.endpoint() {
            let shared = endpoint.shared();
            shared.meters.iter().for_each(|(node, meter)| nodes[*node].rate = meter.rate(Instant::now()));
            shared.errors.iter().for_each(|((node, _), error)| nodes[*node].errors.push(error.clone()));
            for (node, figures) in nodes.iter_mut().enumerate() {
                let senders = || shared.senders.range((node, 0)..=(node, u32::MAX)).map(|(_, (outgoing, _))| outgoing);
                // A watermark that moved without a step is not in the rows.
                figures.watermark = figures.watermark.max(senders().map(|outgoing| outgoing.watermark).min());
                figures.backpressure = senders().map(|outgoing| outgoing.usage()).fold(figures.backpressure, f64::max);
            }
        } else if let (Some(Err(error)), Some(first)) = (self.runtime.launched(self.layout.launch), nodes.first_mut()) {
            let me = self.runtime.env.cluster.me();
            let name =
                self.runtime.env.cluster.view().member(me).map_or_else(|| me.to_string(), |row| row.name.clone());
            first.errors.push(format!("waiting for a leader that can run it; peer {name} cannot: {error}"));
        }
        let loading = (!self.is_restored()?).then(|| "loading the savepoint".to_owned());
        nodes[0].errors.extend(self.gate()?.note().or(loading));
        Ok(Answer::Figures(nodes))
    }

    fn stored_figures(&self, node: usize) -> Result<Figures> {
        let (layout, rows) = (self.layout, &self.port.rows);
        let mut figures = Figures::default();
        for sender in layout.senders(node, self.shard) {
            figures.add(Figures::of(ProgressRow::load(rows, layout.progress(node), sender)?));
        }
        if let Some(follower) = rows.follower(layout.id(node))? {
            figures.metrics.gauge(BACKLOG_GAUGE, follower.backlog(&rows.replica)? as f64);
        }
        let has_finished = self.row.state == PipelineState::Finished;
        figures.watermark = if has_finished { Some(Timestamp::MAX) } else { figures.watermark };
        figures.state_bytes = layout.state_ids(node).map(|id| rows.pipeline_size(id).bytes).sum();
        if layout.graph.nodes[node].role == Role::Subscription {
            figures.state_bytes = rows.pipeline_size(layout.outbox(node)).bytes;
        }
        let sinks = layout.graph.outputs(node).map(|edge| layout.graph.edges[edge].to);
        let backlog =
            sinks.filter(|sink| layout.is_external(*sink)).map(|sink| rows.pipeline_size(layout.outbox(sink)).bytes);
        figures.backpressure = if has_finished {
            0.0
        } else {
            backlog.max().unwrap_or(0) as f64 / layout.window(rows.memory().limit()) as f64
        };
        Ok(figures)
    }
}
