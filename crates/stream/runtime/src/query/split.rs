//! What the coordinator of a split asks of the shards' leaders.

use super::{Answer, Leader, Request, unexpected};
use crate::runtime::Runtime;
use crate::split::{Backlog, SplitRow, check_fit};
use crate::stored::OutboxRow;
use keystead_base::clock::Instant;
use keystead_base::error::Result;
use keystead_meta::pipelines::PipelineRow;
use keystead_stream::engine::rows::{self, Table};
use keystead_stream::engine::{Keyless, Scope, Shards};
use serde::{Deserialize, Serialize};

#[derive(Debug, Serialize, Deserialize)]
pub(crate) struct SplitState {
    /// The count that its rows have been divided for; 0 in between.
    pub shards: u32,
    /// Whether a stage has yet to process records that were forwarded to it before the last split.
    pub has_forwarded: bool,
    /// Why no split may begin. It continues a sentence that ends with "while".
    pub obstacle: Option<String>,
}

impl Runtime {
    /// Asks every shard once.
    pub(crate) async fn split_states(&self, row: &PipelineRow, shards: &Shards) -> Result<Vec<SplitState>> {
        let requests = (0..shards.count()).map(|shard| (shard, Request::Split)).collect();
        let answers = self.ask(row, shards, requests, Instant::now()).await.into_iter();
        answers.map(|answer| if let Answer::Split(state) = answer? { Ok(state) } else { Err(unexpected()) }).collect()
    }
}

impl Leader<'_> {
    /// Needs no leadership check: rows stay divided, and an obstacle that has gone does not return.
    pub(super) fn split_state(&self) -> Result<Answer> {
        let row = SplitRow::load(&self.port.rows, self.layout)?;
        let obstacle = if self.row.splitting_to.is_some() {
            None
        } else {
            check_fit(&self.port.rows, self.layout)?;
            self.obstacle(&row)?
        };
        Ok(Answer::Split(SplitState {
            shards: if row.is_divided { row.shards } else { 0 },
            has_forwarded: row.unbounded() != 0,
            obstacle,
        }))
    }

    fn obstacle(&self, split: &SplitRow) -> Result<Option<String>> {
        let (layout, own) = (self.layout, &self.port.rows);
        for (node, spec) in layout.graph.nodes.iter().enumerate() {
            for (at, state) in spec.states.iter().enumerate() {
                let keyless = rows::key(Table::State, layout.state(node, at), Scope::OPERATOR, &[]);
                if Keyless::of(&spec.role, state) == Keyless::Refuse && !own.lengths(&keyless, None, 1).is_empty() {
                    return Ok(Some(format!("its state {}/{} has rows without a key", spec.uid, state.name)));
                }
            }
        }
        let (view, nodes) = (self.runtime.env.cluster.view(), 0..layout.graph.nodes.len());
        let has_backlog = |node| Backlog::of(own, layout, node).if_any(own).is_some();
        let cause =
            if !self.is_restored()? || nodes.clone().any(|node| OutboxRow::has_inherited(own, layout.outbox(node))) {
                "it has records of its savepoint to process; resume it if it has stopped"
            } else if split.undelivered(own, layout) != 0 || nodes.clone().any(has_backlog) {
                "it has records from before its last split to process; resume it if it has stopped"
            } else if self.gate()?.is_fenced(view.pipelines.get(&layout.name).map_or(0, |each| each.revision)) {
                "it is being stopped with a savepoint"
            } else {
                return Ok(None);
            };
        Ok(Some(cause.to_owned()))
    }
}
