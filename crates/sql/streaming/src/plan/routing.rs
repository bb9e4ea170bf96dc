//! The key of a stage that calls workers for rows with updates.

use super::{JoinType, Node, Op};
use crate::expr::Expr;

/// Columns of a node's output by which its changes can be routed without losing the order that they have. With none,
/// all go to one key.
pub fn order_key(nodes: &[Node], at: usize) -> Vec<usize> {
    let node = &nodes[at];
    node.unique_key.clone().unwrap_or_else(|| match &node.op {
        Op::Calc { projection, .. } => {
            let position = |key| projection.iter().position(|value| *value == Expr::Column(key));
            order_key(nodes, node.inputs[0]).into_iter().filter_map(position).collect()
        }
        Op::Unnest { .. } | Op::AssignWindows(_) | Op::Stamp(_) => order_key(nodes, node.inputs[0]),
        Op::Join(join) if !matches!(join.join_type, JoinType::Right | JoinType::Full) => {
            join.keys.iter().map(|key| key.0).collect()
        }
        Op::LookupJoin(join) => join.keys.iter().map(|key| key.0).collect(),
        Op::SortedOver(over) => over.keys.clone(),
        Op::Rank(rank) => rank.keys.clone(),
        _ => Vec::new(),
    })
}
