//! Finds where the clock and random numbers would break exactly-once processing or retractions.
//!
//! After a failover a source reads rows again, and receivers drop the records that they have by their positions. So
//! the number of records and their partitions must not depend on a volatile value; their content may. A stage commits
//! its output, so behind one anything goes.

use crate::expr::Expr;
use crate::plan::{Op, Plan, Window};
use keystead_stream::{Error, ErrorKind, Result};

/// The nodes that read a node, with the index among their inputs.
pub(super) fn consumers(plan: &Plan, node: usize) -> impl Iterator<Item = (usize, usize)> {
    let edges = plan
        .nodes
        .iter()
        .enumerate()
        .flat_map(|(at, consumer)| consumer.inputs.iter().enumerate().map(move |(input, from)| (at, input, *from)));
    edges.filter(move |(.., from)| *from == node).map(|(at, input, _)| (at, input))
}

/// Whether a node runs inside the source or stage before it.
pub(crate) fn is_stateless(op: &Op) -> bool {
    match op {
        Op::AssignWindows(assign) => !matches!(assign.window, Window::Session { .. }),
        op => matches!(op, Op::Calc { .. } | Op::Unnest { .. } | Op::Union) && !op.runs_in_workers(),
    }
}

/// Whether a scan or a `Calc` has a volatile expression.
pub(super) fn is_in_steps(plan: &Plan) -> bool {
    plan.nodes.iter().any(|node| match &node.op {
        Op::Scan(scan) => {
            scan.projection.iter().chain(scan.watermark.iter().map(|(_, expr)| expr)).any(Expr::is_volatile)
        }
        Op::Calc { filter, projection } => filter.iter().chain(projection).any(Expr::is_volatile),
        _ => false,
    })
}

/// Whether the steps behind a source emit the same records to the same partitions at every replay. `keys` gives the
/// key columns of a stage's input, or `None` if they are not known.
pub(super) fn is_replayable(plan: &Plan, source: usize, keys: &dyn Fn(usize, usize) -> Option<Vec<usize>>) -> bool {
    // By node inside the source: which of its columns vary.
    let mut varying: Vec<Option<Vec<bool>>> = vec![None; plan.nodes.len()];
    let (columns, time) = match &plan.nodes[source].op {
        Op::Scan(scan) => (scan.projection.iter().map(Expr::is_volatile).collect(), scan.watermark.as_ref()),
        Op::Values(rows) => {
            (vec![rows.iter().flatten().any(Expr::is_volatile); plan.nodes[source].columns.len()], None)
        }
        _ => return true,
    };
    let time_varies = time.is_some_and(|(column, _)| columns.get(*column) == Some(&true));
    varying[source] = Some(columns);
    for (at, node) in plan.nodes.iter().enumerate().skip(source + 1) {
        for (index, from) in node.inputs.iter().enumerate() {
            let Some(mut input) = varying[*from].clone() else { continue };
            let is_varying = |column: &usize| input.get(*column) == Some(&true);
            let varies = |expr: &Expr| expr.is_volatile() || expr.columns().iter().any(is_varying);
            let is_safe = match &node.op {
                // Anything but a copy of a varying value might fail at one reading only.
                Op::Calc { filter, projection } if is_stateless(&node.op) => {
                    let is_copy = |expr: &Expr| expr.is_clock() || matches!(expr, Expr::Column(_));
                    !filter.iter().any(varies) && projection.iter().all(|expr| is_copy(expr) || !varies(expr))
                }
                Op::Unnest { column, .. } => !is_varying(column),
                Op::AssignWindows(_) if is_stateless(&node.op) => !time_varies,
                Op::Union | Op::Collect => true,
                _ => keys(at, index).map_or(!input.contains(&true), |keys| !keys.iter().any(is_varying)),
            };
            if !is_safe {
                return false;
            }
            match &node.op {
                op if !is_stateless(op) => continue,
                Op::Calc { projection, .. } => input = projection.iter().map(varies).collect(),
                _ => {}
            }
            // A union's column varies if that of any input does.
            let before = varying[at].take().unwrap_or_default();
            input.iter_mut().zip(before).for_each(|(varies, before)| *varies |= before);
            varying[at] = Some(input);
        }
    }
    true
}

/// Refuses a volatile function over updates, whose retractions would not match the rows that they retract. A table
/// with a primary key does not mind, as long as the key and the filter are not volatile.
pub(super) fn check_updates(plan: &Plan) -> Result<()> {
    for (at, node) in plan.nodes.iter().enumerate() {
        let (filter, projection, has_updates) = match &node.op {
            Op::Calc { filter, projection } => (filter, projection, plan.nodes[node.inputs[0]].updating),
            Op::Scan(scan) => (&None, &scan.projection, node.updating),
            _ => continue,
        };
        let is_volatile = |column: &usize| projection.get(*column).is_some_and(Expr::is_volatile);
        let overwrites = |(consumer, _): (usize, usize)| match &plan.nodes[consumer].op {
            Op::Insert(table) if table.primary_key.is_empty() => matches!(table.connector(), "print" | "blackhole"),
            Op::Insert(table) => !table.primary_key.iter().any(is_volatile),
            Op::Normalize(key) => !key.iter().any(is_volatile),
            _ => false,
        };
        let is_wrong = filter.iter().any(Expr::is_volatile)
            || (projection.iter().any(Expr::is_volatile) && !consumers(plan, at).all(overwrites));
        if is_wrong && has_updates {
            let cause = "NOW, PROCTIME, RAND and UUID cannot be applied to rows that are updated later";
            return Err(Error::new(ErrorKind::Invalid, cause).with_remedy(
                "call the function before the aggregation or join, or insert the result into a table with a primary key",
            ));
        }
    }
    Ok(())
}
