//! Decides which of two rows of equal rank comes first.

use crate::expr::Expr;
use crate::plan::{JoinKind, Op, Plan, Rank, RankOrder};

/// Whether the later arrival does, as in keep-last deduplication. In a window, a plan stores that as a top-1.
pub(in crate::operators) fn later_wins(plan: &Plan, node: usize) -> bool {
    let Op::Rank(Rank { order, range, window, .. }) = &plan.nodes[node].op else { return false };
    match order {
        RankOrder::Columns(keys) if window.is_some() && *range == (1, 1) => {
            matches!(&keys[..], [key] if key.descending && is_event_time(plan, node, key.column) == Some(true))
        }
        other => *other == RankOrder::LastByArrival,
    }
}

/// Follows a column of a node's input to its origin.
fn is_event_time(plan: &Plan, mut at: usize, mut column: usize) -> Option<bool> {
    loop {
        at = plan.nodes[at].inputs.first().copied().filter(|input| *input < at)?;
        let node = &plan.nodes[at];
        let is_last = column + 1 == node.columns.len();
        match &node.op {
            _ if column >= node.columns.len() => return None,
            Op::Scan(scan) => {
                return Some(scan.projection.get(scan.watermark.as_ref()?.0) == scan.projection.get(column));
            }
            Op::Calc { projection, .. } => {
                let Expr::Column(from) = projection.get(column)? else { return None };
                column = *from;
            }
            Op::Retime { column: time, .. } => return Some(*time == column),
            // This is `window_time` or `rowtime`.
            Op::AssignWindows(_) | Op::WindowGroup(_) | Op::Process(_) if is_last => return Some(true),
            Op::WindowGroup(_) | Op::Group(_) | Op::Match(_) | Op::Process(_) => return None,
            Op::Join(join) if join.kind == JoinKind::Regular => return None,
            _ => {}
        }
    }
}
