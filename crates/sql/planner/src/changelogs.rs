//! Puts a `Normalize` behind each scan of captured change events, once for each use of its rows.
//!
//! This runs on the finished plan, so it changes neither which queries are accepted nor any other operator.

use keystead_sql_streaming::plan::{Node, Op, Scan};
use keystead_sql_streaming::tables::changelog::{self, Use};
use keystead_sql_types::expr::Expr;
use std::collections::{BTreeMap, BTreeSet};

/// Where the output of an old node is.
enum Moved {
    Shared(usize),
    ByUse(BTreeMap<Use, usize>),
}

/// A database's log always needs it, and messages do if they `may_repeat`.
pub(super) fn normalize(nodes: Vec<Node>, may_repeat: bool) -> Vec<Node> {
    let mut uses = vec![BTreeSet::new(); nodes.len()];
    for (at, node) in nodes.iter().enumerate().rev() {
        for (input, from) in node.inputs.iter().enumerate() {
            let own = Use::of(&node.op, input).map_or_else(|| uses[at].clone(), |own| [own].into());
            uses[*from].extend(own);
        }
    }
    let (mut new, mut moved) = (Vec::new(), Vec::new());
    for (node, uses) in nodes.into_iter().zip(uses) {
        let inputs = |passed: Use| -> Vec<usize> {
            let input = |(input, from): (usize, &usize)| match &moved[*from] {
                Moved::Shared(at) => *at,
                Moved::ByUse(copies) => copies[&Use::of(&node.op, input).unwrap_or(passed)],
            };
            node.inputs.iter().enumerate().map(input).collect()
        };
        let is_divided = node.inputs.iter().any(|from| matches!(moved[*from], Moved::ByUse(_)));
        let place = match &node.op {
            Op::Scan(scan) if changelog::is_direct(&scan.table) || may_repeat && needs_state(scan, &uses) => {
                Moved::ByUse(scanned(&mut new, &node, scan, uses))
            }
            op if is_divided && Use::of(op, 0).is_none() => {
                let copy = |used| (used, push(&mut new, Node { inputs: inputs(used), ..node.clone() }));
                Moved::ByUse(uses.into_iter().map(copy).collect())
            }
            _ => {
                let inputs = inputs(Use::Rows);
                Moved::Shared(push(&mut new, Node { inputs, ..node }))
            }
        };
        moved.push(place);
    }
    new
}

/// Events without a key that are only copied pass as they are.
fn needs_state(scan: &Scan, uses: &BTreeSet<Use>) -> bool {
    changelog::is_captured(&scan.table) && !(scan.table.primary_key.is_empty() && uses.iter().eq([&Use::Copy]))
}

fn push(nodes: &mut Vec<Node>, node: Node) -> usize {
    nodes.push(node);
    nodes.len() - 1
}

/// Adds a scan and what follows it. Columns other than the event time are computed only once the rows are whole.
fn scanned(nodes: &mut Vec<Node>, old: &Node, scan: &Scan, uses: BTreeSet<Use>) -> BTreeMap<Use, usize> {
    let mut scan = scan.clone();
    changelog::mark(&mut scan);
    let mut columns: Vec<_> = scan.read.iter().map(|at| scan.table.columns[*at].clone()).collect();
    let mut projection = std::mem::replace(&mut scan.projection, (0..columns.len()).map(Expr::Column).collect());
    if let Some((time, watermark)) = &mut scan.watermark {
        let column = if let Expr::Column(column) = projection[*time] { column } else { columns.len() };
        if column == columns.len() {
            scan.projection.push(std::mem::replace(&mut projection[*time], Expr::Column(column)));
            columns.push(old.columns[*time].clone());
        }
        (*time, *watermark) = (column, watermark.substitute(&|column| projection[column].clone()));
    }
    let position = |key: &usize| scan.read.iter().position(|read| read == key);
    let keys: Vec<usize> = scan.table.primary_key.iter().filter_map(position).collect();
    let is_identity = projection.iter().cloned().eq((0..columns.len()).map(Expr::Column));
    let unique_key = Some(keys.clone()).filter(|keys| !keys.is_empty());
    let node =
        |op, inputs| Node { op, inputs, columns: columns.clone(), updating: true, unique_key: unique_key.clone() };
    let is_direct = changelog::is_direct(&scan.table);
    let source = push(nodes, node(Op::Scan(scan), Vec::new()));
    let branch = |used| {
        let mut last = source;
        if is_direct || !keys.is_empty() || used != Use::Copy {
            last = push(nodes, node(Op::Normalize(keys.clone()), vec![last]));
        }
        if !is_identity {
            let op = Op::Calc { filter: None, projection: projection.clone() };
            last = push(nodes, Node { op, inputs: vec![last], ..old.clone() });
        }
        (used, last)
    };
    uses.into_iter().map(branch).collect()
}
