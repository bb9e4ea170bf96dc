//! The promises of all shards, and the watermarks that follow from them. Pure.
//!
//! Every peer keeps this table, so there is no coordinator to fail over. A promise stays true even if it
//! arrives late or from a deposed leader, so the highest counts. A missing one counts as minus infinity.

use super::message::{Promise, Report};
use keystead_stream::Timestamp;
use keystead_stream::engine::{Graph, Role};

const UNKNOWN: Promise = Promise { watermark: Timestamp::MIN, least_active: Timestamp::MIN, greatest: Timestamp::MIN };

pub(super) struct Promises {
    /// By shard, then by node.
    table: Vec<Vec<Promise>>,
    done: Vec<bool>,
    /// By node: the other nodes that send to it.
    upstream: Vec<Vec<usize>>,
    /// By source: the sources whose events meet its own in some stage, itself included.
    related: Vec<Vec<usize>>,
    /// The sources that follow maps.
    followers: Vec<usize>,
    /// The stages that loop. Their promises count supersteps.
    loops: Vec<usize>,
}

impl Promises {
    pub fn new(graph: &Graph, shards: u32) -> Self {
        let nodes = 0..graph.nodes.len();
        let senders =
            |node| graph.inputs(node).map(|edge| graph.edges[edge].from).filter(|from| *from != node).collect();
        let upstream: Vec<Vec<usize>> = nodes.clone().map(senders).collect();
        let mut origins: Vec<Vec<usize>> = Vec::new();
        let mut related = vec![Vec::new(); nodes.len()];
        for node in nodes.clone() {
            let mut own: Vec<usize> = upstream[node].iter().flat_map(|from| origins[*from].clone()).collect();
            own.extend(upstream[node].is_empty().then_some(node));
            own.sort_unstable();
            own.dedup();
            if !matches!(graph.nodes[node].role, Role::MapSink { .. }) {
                own.iter().for_each(|source| related[*source].extend_from_slice(&own));
            }
            origins.push(own);
        }
        for sources in &mut related {
            sources.sort_unstable();
            sources.dedup();
        }
        let shards = shards as usize;
        Promises {
            table: vec![vec![UNKNOWN; nodes.len()]; shards],
            done: vec![false; shards],
            upstream,
            related,
            loops: nodes.clone().filter(|node| graph.loops(*node)).collect(),
            followers: nodes.filter(|node| matches!(graph.nodes[*node].role, Role::Follow(_))).collect(),
        }
    }

    /// Returns whether the report changes anything.
    pub fn take(&mut self, report: &Report) -> bool {
        let shard = report.shard as usize;
        let Some(known) = self.table.get_mut(shard) else { return false };
        let mut is_new = report.done && !std::mem::replace(&mut self.done[shard], true);
        for (known, new) in known.iter_mut().zip(&report.nodes) {
            let new = Promise { watermark: known.watermark.max(new.watermark), ..*new };
            is_new |= std::mem::replace(known, new) != new;
        }
        is_new
    }

    /// By node: a stage's input watermark; for a source, the watermark that its idle splits may assume.
    pub fn watermarks(&self) -> Vec<Timestamp> {
        let of = |nodes: &[usize]| {
            let promises = self.table.iter().flat_map(|shard| nodes.iter().map(|node| shard[*node]));
            promises.fold(Promise { watermark: Timestamp::MAX, least_active: Timestamp::MAX, ..UNKNOWN }, |all, one| {
                Promise {
                    watermark: all.watermark.min(one.watermark),
                    least_active: all.least_active.min(one.least_active),
                    greatest: all.greatest.max(one.greatest),
                }
            })
        };
        let is_looping = |node: &usize| self.loops.contains(node) && of(&[*node]).watermark < Timestamp::MAX;
        let watermark = |(upstream, related): (&Vec<usize>, &Vec<usize>)| match of(related) {
            _ if upstream.iter().any(is_looping) => Timestamp::MIN,
            _ if !upstream.is_empty() => of(upstream).watermark,
            all_idle if all_idle.least_active == Timestamp::MAX => all_idle.greatest,
            sources => sources.least_active,
        };
        let mut watermarks: Vec<Timestamp> = self.upstream.iter().zip(&self.related).map(watermark).collect();
        for node in &self.loops {
            let superstep = Timestamp(of(&[*node]).watermark.0.saturating_add(1).max(0));
            watermarks[*node] = if watermarks[*node] == Timestamp::MAX { superstep } else { Timestamp::MIN };
        }
        // A map has one watermark, however its changes are spread over the shards.
        for node in &self.followers {
            let own = of(&[*node]);
            let if_idle = if own.least_active == Timestamp::MAX { watermarks[*node] } else { Timestamp::MIN };
            watermarks[*node] = own.greatest.max(if_idle);
        }
        watermarks
    }

    /// The least watermark of these sources' splits, without those that are idle or have ended.
    pub fn least_active(&self, sources: impl Iterator<Item = usize>) -> Timestamp {
        let all = sources.flat_map(|node| self.table.iter().map(move |shard| shard[node].least_active));
        all.min().unwrap_or(Timestamp::MAX)
    }

    /// Whether the pipeline has finished in every shard.
    pub fn is_finished(&self) -> bool {
        self.done.iter().all(|done| *done)
    }
}
