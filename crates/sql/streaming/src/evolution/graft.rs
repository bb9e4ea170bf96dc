//! Joins the saved plans of a job's unchanged inserts with today's plan of the others.
//!
//! An optimizer may place an insert's filters differently than it once did, and the saved state then fits only the saved
//! nodes. With those, the job can gain, lose or change its other inserts.

use super::equivalence::equivalent_inserts;
use crate::expr::Expr;
use crate::plan::{Node, Op, Plan};
use std::collections::{BTreeMap, BTreeSet};

/// `fresh` with the saved nodes of each insert that computes the same in both plans. `None` if there is no such insert.
/// `known` has pairs of a saved and a fresh insert for which that need not be proved.
pub fn graft(saved: &Plan, fresh: &Plan, known: Vec<(usize, usize)>) -> Option<Plan> {
    let mut kept = BTreeSet::new();
    let mut replaced = BTreeSet::new();
    for (old, new) in known.into_iter().chain(equivalent_inserts(saved, fresh)) {
        if !kept.contains(&old) && !replaced.contains(&new) {
            kept.insert(old);
            replaced.insert(new);
        }
    }
    if kept.is_empty() {
        return None;
    }
    let is_other_insert = |at: &usize| matches!(fresh.nodes[*at].op, Op::Insert(_)) && !replaced.contains(at);
    let mut nodes = Vec::new();
    append(&mut nodes, fresh, (0..fresh.nodes.len()).filter(is_other_insert).collect());
    let first_saved = nodes.len();
    append(&mut nodes, saved, kept);

    let (of_fresh, of_saved) = nodes.split_at_mut(first_saved);
    for node in of_saved {
        let shared = of_fresh.iter().enumerate().find_map(|(at, other)| Some((at, columns_in(node, other)?)));
        if let Some((scan, projection)) = shared {
            node.op = Op::Calc { filter: None, projection };
            node.inputs = vec![scan];
        }
    }
    Some(Plan { nodes, ..fresh.clone() })
}

/// Appends these nodes of a plan with all that they read.
fn append(nodes: &mut Vec<Node>, plan: &Plan, mut needed: BTreeSet<usize>) {
    for (at, node) in plan.nodes.iter().enumerate().rev() {
        if needed.contains(&at) {
            needed.extend(&node.inputs);
        }
    }
    let mut moved = BTreeMap::new();
    for at in needed {
        let node = &plan.nodes[at];
        let inputs = node.inputs.iter().map(|input| moved[input]).collect();
        moved.insert(at, nodes.len());
        nodes.push(Node { inputs, ..node.clone() });
    }
}

/// The output of a scan as columns of another scan, if that has them all. The table is then read only once.
fn columns_in(node: &Node, other: &Node) -> Option<Vec<Expr>> {
    let (Op::Scan(own), Op::Scan(wider)) = (&node.op, &other.op) else { return None };
    let has_same_time = own.watermark.is_none() || own.time_over_table() == wider.time_over_table();
    // The stage behind a scan of changes depends on how that scan is laid out.
    if own.table != wider.table || node.updating || !has_same_time {
        return None;
    }
    let available = wider.values_over_table();
    let column = |value: &Expr| available.iter().position(|other| other == value).map(Expr::Column);
    own.values_over_table().iter().map(column).collect()
}
