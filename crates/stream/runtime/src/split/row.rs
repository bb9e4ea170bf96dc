//! A shard's row about its last split, and its *older output*: what it emitted for keys that are now its parts'.
//!
//! The row is: version (1) | the count of shards | 1 if its rows have been divided | per node, unless the shard is a
//! new part: the position at the split, and 0 or 1 + the end of the older output; all as varints.

use crate::exchange::Chunk;
use crate::layout::Layout;
use crate::shard::ShardRows;
use crate::stored::{OutboxRow, ProgressRow, damaged, own_key};
use keystead_base::error::{Code, Error, Result};
use keystead_base::planted::{Bug, planted};
use keystead_stream::engine::rows::Writes;
use keystead_stream::engine::varint::{put, take};
use keystead_stream::engine::{Role, Routing, Section};

const VERSION: u8 = 1;
const NAME: &[u8; 3] = b"spl";

/// One node's older output.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Older {
    /// The outbox rows up to here name the receivers from before the split.
    pub position: u64,
    /// Unknown until the node has processed the older output that is forwarded to it.
    pub end: Option<u64>,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct SplitRow {
    pub shards: u32,
    pub is_divided: bool,
    /// By node.
    pub older: Vec<Older>,
}

/// The error for a request that meets a split.
pub(crate) fn splitting() -> Error {
    Error::new(Code::Overloaded, "the pipeline's shards are being split").remedy("try again")
}

/// Refuses a layout that is not the one of a shard's rows.
pub(crate) fn check_fit(rows: &ShardRows, layout: &Layout) -> Result<()> {
    let row = SplitRow::load(rows, layout)?;
    if row.shards == layout.shards && row.is_divided { Ok(()) } else { Err(splitting()) }
}

impl SplitRow {
    pub fn load(rows: &ShardRows, layout: &Layout) -> Result<Self> {
        match rows.get(&own_key(layout, NAME))? {
            Some(bytes) => Self::decode(&bytes).ok_or_else(|| damaged("split")),
            None => Ok(SplitRow { shards: layout.numbers.at_launch(), is_divided: true, older: Vec::new() }),
        }
    }

    pub fn store(&self, layout: &Layout, writes: &mut Writes) {
        writes.put(&own_key(layout, NAME), &self.encode());
    }

    fn encode(&self) -> Vec<u8> {
        let mut bytes = vec![VERSION];
        let older = self.older.iter().flat_map(|older| [older.position, older.end.map_or(0, |end| end + 1)]);
        [self.shards.into(), self.is_divided.into()].into_iter().chain(older).for_each(|it| put(&mut bytes, it));
        bytes
    }

    fn decode(bytes: &[u8]) -> Option<Self> {
        let rest = &mut bytes.strip_prefix(&[VERSION])?;
        let mut row =
            SplitRow { shards: take(rest)?.try_into().ok()?, is_divided: take(rest)? == 1, older: Vec::new() };
        while !rest.is_empty() {
            row.older.push(Older { position: take(rest)?, end: take(rest)?.checked_sub(1) });
        }
        Some(row)
    }

    /// Finds the ends of older output that the rows now tell. Returns whether there were any.
    pub fn find_ends(&mut self, rows: &ShardRows, layout: &Layout, shard: u32) -> Result<bool> {
        let (graph, mut found) = (&layout.graph, false);
        'nodes: for node in 0..self.older.len() {
            if self.older[node].end.is_some() {
                continue;
            }
            // The outboxes are read first: what has left them is in the progress that is read later.
            let mut needed = Vec::new();
            for (input, edge) in graph.inputs(node).enumerate() {
                let from = graph.edges[edge].from;
                let sender = layout.stage_in(from, shard).filter(|_| graph.edges[edge].routing == Routing::Forward);
                let Some(sender) = sender else { continue };
                let Some(end) = self.older[from].end else { continue 'nodes };
                let outbox = OutboxRow::load(rows, layout.outbox(from), 0, usize::MAX)?;
                let chunks = outbox.iter().filter(|row| row.end <= end).flat_map(|row| &row.chunks);
                let last = chunks.filter(|chunk| chunk.edge == edge).map(|chunk| chunk.end).max();
                needed.push((input, sender as usize, last));
            }
            let progress =
                ProgressRow::load(rows, layout.progress(node), layout.stage_in(node, shard).unwrap_or(shard))?;
            let mark = |input: usize, sender: usize| progress.marks.get(input)?.get(sender).copied();
            if needed.into_iter().all(|(input, sender, last)| last <= mark(input, sender)) {
                (self.older[node].end, found) = (Some(progress.position), true);
            }
        }
        Ok(found)
    }

    /// A bit for each node whose end of older output is unknown.
    pub fn unbounded(&self) -> u64 {
        (0..).zip(&self.older).filter(|(_, older)| older.end.is_none()).fold(0, |bits, (node, _)| bits | 1 << node)
    }

    /// A bit for each node with older output that has not reached its stages and sinks. Subscribers are not waited for.
    pub fn undelivered(&self, rows: &ShardRows, layout: &Layout) -> u64 {
        let graph = &layout.graph;
        let is_undelivered = |node: &usize| {
            let receivers = graph.outputs(*node).map(|edge| graph.edges[edge].to);
            let sinks = receivers.filter(|to| matches!(graph.nodes[*to].role, Role::Sink { .. }));
            sinks
                .chain([*node])
                .any(|holder| self.has_older(*node, OutboxRow::first_end(rows, layout.outbox(holder), 0)))
        };
        (0..self.older.len()).filter(is_undelivered).fold(0, |bits, node| bits | 1 << node)
    }

    /// Whether a node has older output left, if the next row of its output has this end.
    pub fn has_older(&self, node: usize, next: Option<u64>) -> bool {
        let older = self.older.get(node);
        older.is_some_and(|older| older.end.is_none_or(|end| next.is_some_and(|next| next <= end)))
    }

    /// A row of a stage's outbox, with its records divided among the present shards.
    pub fn reroute(&self, layout: &Layout, node: usize, row: OutboxRow) -> Result<OutboxRow> {
        if self.older.get(node).is_none_or(|older| row.end > older.position) || planted(Bug::OutboxNotRerouted) {
            return Ok(row);
        }
        let mut chunks = Vec::new();
        for Chunk { edge, sender, receiver, end, count, records, .. } in row.chunks {
            let routing = layout.graph.edges.get(edge).ok_or_else(|| damaged("outbox"))?.routing;
            let parts = layout.numbers.reroute(routing, Section { port: 0, receiver, end, count, records });
            for Section { receiver, end, count, records, .. } in parts.map_err(|error| crate::errors::coded(&error))? {
                chunks.push(Chunk { edge, sender, receiver, after: 0, end, count, records });
            }
        }
        Ok(OutboxRow { chunks, ..row })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_row_has_golden_bytes() {
        let older = vec![Older { position: 300, end: None }, Older { position: 2, end: Some(3) }];
        let row = SplitRow { shards: 24, is_divided: true, older };
        assert_eq!(row.encode(), b"\x01\x18\x01\xac\x02\x00\x02\x04");
        assert_eq!(SplitRow::decode(&row.encode()), Some(row));
    }
}
