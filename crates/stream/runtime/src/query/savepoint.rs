//! What the coordinator of a savepoint asks of the shards' leaders.

use super::{Answer, Leader, Request, unexpected};
use crate::runtime::Runtime;
use crate::savepoint::{Gate, Order, Saving};
use crate::stored::{ProgressRow, is_restored};
use keystead_base::clock::Instant;
use keystead_base::error::Result;
use keystead_meta::pipelines::PipelineRow;
use keystead_stream::Timestamp;
use keystead_stream::engine::{Role, Shards};
use serde::{Deserialize, Serialize};
use std::sync::Arc;
use std::time::Duration;

/// A shard without a leader for this long fails the attempt.
const ORDER_TIMEOUT: Duration = Duration::from_secs(5);

/// Asks a shard how it stands.
#[derive(Clone, Copy, Debug, Default, Serialize, Deserialize)]
pub(crate) struct Probe {
    /// It first permanently stops the writers of this revision of the pipeline.
    pub fence: Option<u64>,
    /// It holds its sources for a while.
    pub hold: bool,
}

#[derive(Debug, Serialize, Deserialize)]
pub(crate) struct Probed {
    pub epoch: u64,
    /// It has nothing left to load from a savepoint.
    pub is_restored: bool,
    /// Its sources are held, and all output has been delivered except to subscribers.
    pub is_drained: bool,
    /// The changes of maps that its sources have emitted.
    #[serde(default)]
    pub followed: u64,
}

impl Runtime {
    /// By shard.
    pub(crate) async fn probe(&self, row: &PipelineRow, probe: Probe, time: Duration) -> Result<Vec<Probed>> {
        let answers = self.ask_all(row, Request::Probe(probe), Instant::now() + time).await.1.into_iter();
        answers
            .map(|answer| if let Answer::Probed(probed) = answer? { Ok(probed) } else { Err(unexpected()) })
            .collect()
    }

    pub(crate) async fn order_parts(
        &self,
        row: &PipelineRow,
        shards: &Shards,
        orders: Vec<(u32, Order)>,
    ) -> Vec<Result<Saving>> {
        let time = if orders.iter().all(|(_, order)| order.is_withdrawn) { Duration::ZERO } else { ORDER_TIMEOUT };
        let requests = orders.into_iter().map(|(at, order)| (at, Request::Save(order))).collect();
        let answers = self.ask(row, shards, requests, Instant::now() + time).await.into_iter();
        answers
            .map(|answer| if let Answer::Saving(saving) = answer? { Ok(saving) } else { Err(unexpected()) })
            .collect()
    }
}

impl Leader<'_> {
    pub(super) fn gate(&self) -> Result<Arc<Gate>> {
        self.runtime.env.gates.get(self.layout, self.shard, &self.port)
    }

    pub(super) fn is_restored(&self) -> Result<bool> {
        Ok(self.row.restore.is_none() || is_restored(&self.port.rows, self.layout)?)
    }

    pub(super) async fn probe(&self, Probe { fence, hold }: Probe) -> Result<Answer> {
        let gate = self.gate()?;
        match fence {
            Some(revision) => gate.fence(revision).await?,
            None => self.port.confirm().await?,
        }
        let mut is_drained = false;
        if let Some(endpoint) = self.endpoint().filter(|_| hold) {
            gate.hold();
            endpoint.stepped.notify_waiters();
            let nodes = &self.layout.graph.nodes;
            let mut sinks = (0..nodes.len()).filter(|node| matches!(nodes[*node].role, Role::Sink { .. }));
            is_drained = sinks.all(|sink| self.port.rows.pipeline_size(self.layout.outbox(sink)).entries == 0)
                && endpoint.shared().senders.iter().all(|((node, _), (outgoing, _))| {
                    let reads = matches!(nodes[*node].role, Role::Source { .. }) && outgoing.watermark < Timestamp::MAX;
                    outgoing.usage() == 0.0 && (outgoing.is_held || !reads)
                });
        }
        let mut followed = 0;
        for (node, _) in self.layout.graph.nodes.iter().enumerate().filter(|(_, it)| matches!(it.role, Role::Follow(_)))
        {
            followed += ProgressRow::load(&self.port.rows, self.layout.progress(node), self.shard)?.events_in;
        }
        Ok(Answer::Probed(Probed { epoch: gate.epoch(), is_restored: self.is_restored()?, is_drained, followed }))
    }

    pub(super) async fn save(&self, order: Order) -> Result<Answer> {
        self.gate()?.save(&self.runtime.env, order).await.map(Answer::Saving)
    }
}
