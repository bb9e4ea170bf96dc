//! What a stage or sink that starts empty can get from the stages before it, which replay their results.

use super::meaning::Definition;
use super::stages::Start;
use super::{Comparison, Fate};
use crate::dataflow::Route;
use crate::plan::{Join, JoinKind, JoinType, Node, Op, Rank, RankOrder};

/// What a node that starts empty can get of the rows from before the savepoint.
pub(super) struct Refill {
    /// The edges on which they are replayed.
    pub(super) edges: Vec<usize>,
    /// A producer of which some rows are missing.
    pub(super) gap: Option<usize>,
    /// The producers that may retract such rows.
    pub(super) retracting: Vec<usize>,
}

/// Whether the operator's result depends on neither the time nor the order of its input rows.
fn ignores_order(op: &Op) -> bool {
    const BY_ARRIVAL: [&str; 7] =
        ["first_value", "last_value", "any_value", "listagg", "string_agg", "array_agg", "json_arrayagg"];
    match op {
        Op::Group(group) => !group.aggregates.iter().any(|call| BY_ARRIVAL.contains(&call.function.as_str())),
        Op::Rank(rank) => rank.window.is_none() && matches!(rank.order, RankOrder::Columns(_)),
        Op::Join(join) => join.kind == JoinKind::Regular,
        _ => false,
    }
}

/// Whether the node's operator implements `Replay`, and still has the rows that it has emitted.
pub(super) fn can_replay(op: &Op) -> bool {
    match op {
        Op::Rank(Rank { order: RankOrder::FirstByTime | RankOrder::FirstByArrival, .. }) => false,
        Op::Group(_) | Op::Rank(Rank { window: None, .. }) => true,
        Op::Normalize(keys) => !keys.is_empty(),
        other => ignores_order(other),
    }
}

impl Comparison<'_> {
    /// Has a stage computed again, if that gives the result that it had.
    pub(super) fn rebuild(&mut self, new: usize) -> bool {
        let (op, refill) = (&self.new.node(new).op, self.refill(new, true));
        if refill.gap.is_some() || !ignores_order(op) {
            return false;
        }
        self.replays.extend(refill.edges);
        self.report.add(Fate::Rebuilt, self.describe_new(new));
        let width = self.new.input(new, 0).1.columns.len();
        if let (Op::Rank(_), Some(Definition { columns, keys, .. })) = (op, self.new.definitions.get_mut(&new)) {
            // Ties may be decided differently, so a place may get another row.
            for column in columns[..width].iter_mut().filter(|column| !keys.contains(column)) {
                *column = self.terms.of("ranked again", [*column]);
            }
        }
        true
    }

    /// Without `wants_all`, only rows that may be retracted are replayed.
    pub(super) fn refill(&self, consumer: usize, wants_all: bool) -> Refill {
        let mut refill = Refill { edges: Vec::new(), gap: None, retracting: Vec::new() };
        for route in self.new.routes_to(consumer) {
            let producer = self.new.node(route.producer);
            let is_complete = match self.starts[&route.producer] {
                Start::Rebuilt(_) => true,
                Start::New { is_complete } => is_complete,
                Start::Kept(_) if (wants_all || producer.updating) && self.is_replayable(route) => {
                    refill.edges.push(route.edge);
                    self.has_whole_result(producer)
                }
                Start::Kept(_) => {
                    refill.retracting.extend(producer.updating.then_some(route.producer));
                    false
                }
            };
            refill.gap = refill.gap.or((!is_complete).then_some(route.producer));
        }
        refill
    }

    /// Replayed rows have no event time, and come in the order of their keys.
    fn is_replayable(&self, route: &Route) -> bool {
        let (producer, consumer) = (self.new.node(route.producer), &self.new.node(route.consumer).op);
        let takes_them = match consumer {
            Op::Insert(_) => true,
            _ if self.retracts_unstored_rows(producer) => false,
            Op::Group(_) | Op::LookupJoin(_) if producer.updating => true,
            other => ignores_order(other),
        };
        let has_windows = route.steps.iter().any(|(at, _)| matches!(self.new.node(*at).op, Op::AssignWindows(_)));
        can_replay(&producer.op) && takes_them && !has_windows
    }

    /// An outer join emits a row whose key is `NULL` without storing it.
    fn retracts_unstored_rows(&self, node: &Node) -> bool {
        let Op::Join(join) = &node.op else { return false };
        let outer = match join.join_type {
            JoinType::Inner | JoinType::Semi => &[][..],
            JoinType::Left | JoinType::Anti => &node.inputs[..1],
            JoinType::Right => &node.inputs[1..],
            JoinType::Full => &node.inputs,
        };
        outer.iter().any(|side| self.new.node(*side).updating)
    }

    fn has_whole_result(&self, node: &Node) -> bool {
        match node.op {
            Op::Normalize(_) => true,
            Op::Join(Join { join_type, .. }) if join_type != JoinType::Inner => false,
            _ => self.old.plan.state_ttl_ms.is_none_or(|ttl| ttl == 0),
        }
    }
}
