//! Lets a dataflow say itself which saved node each of its nodes continues. SQL needs this: its uids are generated.

use super::data::{Item, Row};
use super::metadata::Metadata;
use crate::engine::{Edge, Graph, Scope, TimeDomain, record::SLOTS};
use crate::error::Result;
use crate::time::Timestamp;
use std::sync::Arc;

/// Maps a savepoint, given whether state may be dropped. `None` matches it by uid. Every peer must get the same result.
pub type Mapper = Arc<dyn Fn(&Metadata, bool) -> Result<Option<Mapping>> + Send + Sync>;
/// Turns a saved row of a key into the rows that replace it.
pub type Convert = Arc<dyn Fn(SavedRow) -> Result<Vec<SavedRow>> + Send + Sync>;
/// Turns a saved key into the new one.
pub type Rekey = Arc<dyn Fn(&[u8]) -> Result<Vec<u8>> + Send + Sync>;

/// Where a dataflow's nodes and edges come from. A saved one may be continued several times, or be dropped.
#[derive(Clone, Default)]
pub struct Mapping {
    /// By new node.
    pub nodes: Vec<Option<Origin>>,
    /// By new edge: the saved edge.
    pub edges: Vec<Option<usize>>,
}

/// The saved node that a node continues. Their states correspond by index.
#[derive(Clone)]
pub struct Origin {
    /// Its index.
    pub node: usize,
    /// For rows with another layout.
    pub convert: Option<Convert>,
    /// For keys with another layout. Nothing may be in flight to the node.
    pub rekey: Option<Rekey>,
}

/// One row of a key's state or timers.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct SavedRow {
    /// The state, or the timers.
    pub item: Item,
    /// The sub-key.
    pub sub: Vec<u8>,
    /// `None` where an incremental checkpoint deletes the row.
    pub value: Option<Vec<u8>>,
}

fn postponed_prefix() -> Vec<u8> {
    [&[TimeDomain::Event as u8][..], &Timestamp::MIN.0.to_be_bytes()].concat()
}

impl SavedRow {
    /// The timer that [`Budget::postpone`](crate::engine::Budget::postpone) would set.
    pub fn postponed(tag: &[u8]) -> Self {
        SavedRow { item: Item::Timers, sub: [&postponed_prefix(), tag].concat(), value: Some(Vec::new()) }
    }

    /// The tag, if this row sets such a timer.
    pub fn postponed_tag(&self) -> Option<&[u8]> {
        let is_set = self.item == Item::Timers && self.value.is_some();
        is_set.then(|| self.sub.strip_prefix(&postponed_prefix()[..]))?
    }
}

impl Mapping {
    /// The new nodes that continue a saved one.
    pub fn nodes_from(&self, old: usize) -> impl Iterator<Item = (usize, &Origin)> {
        let all = self.nodes.iter().enumerate().filter_map(|(new, origin)| Some((new, origin.as_ref()?)));
        all.filter(move |(_, origin)| origin.node == old)
    }

    /// Derives the edges from the nodes. Parallel edges correspond in their order.
    pub fn match_edges(&mut self, old: &Graph, new: &Graph) {
        let origin = |node: usize| Some(self.nodes[node].as_ref()?.node);
        let edges = new.edges.iter().enumerate().map(|(at, edge)| {
            let wanted = Edge { from: origin(edge.from)?, to: origin(edge.to)?, ..*edge };
            let earlier = new.edges[..at].iter().filter(|other| *other == edge).count();
            (0..old.edges.len()).filter(|at| old.edges[*at] == wanted).nth(earlier)
        });
        self.edges = edges.collect();
    }
}

impl Origin {
    /// A node whose rows stay as they are.
    pub fn unchanged(node: usize) -> Self {
        Origin { node, convert: None, rekey: None }
    }

    /// Passes on the rows that replace a saved one, if `is_wanted` accepts their scope.
    pub(super) fn apply(
        &self,
        row: &Row<'_>,
        is_wanted: impl FnOnce(Scope<'_>) -> bool,
        mut take: impl FnMut(&Row<'_>),
    ) -> Result<()> {
        let is_keyed = row.scope.slot < SLOTS;
        let key = self.rekey.as_ref().filter(|_| is_keyed).map(|rekey| rekey(row.scope.key)).transpose()?;
        let row = Row { scope: key.as_deref().map_or(row.scope, Scope::of), ..*row };
        match self.convert.as_ref().filter(|_| is_keyed) {
            _ if !is_wanted(row.scope) => {}
            None => take(&row),
            Some(convert) => {
                let saved = SavedRow { item: row.item, sub: row.sub.to_vec(), value: row.value.map(<[u8]>::to_vec) };
                for SavedRow { item, sub, value } in convert(saved)? {
                    take(&Row { item, sub: &sub, value: value.as_deref(), ..row });
                }
            }
        }
        Ok(())
    }
}
