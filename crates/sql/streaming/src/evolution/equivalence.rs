//! Proves that two plans write the same rows to the same tables, although an optimizer has treated them differently.
//!
//! Besides what every comparison ignores, it sees through a filter that has moved across a window function and through
//! the removal of rows that a false filter drops. State does not carry over between such plans; a job keeps its own.

use super::meaning::{Meaning, Rows, result};
use super::terms::{Id, Terms};
use crate::dataflow::is_stateless;
use crate::expr::Expr;
use crate::plan::{LookupJoin, Node, Op, Over, Plan, Rank, Scan, SortedOver};
use crate::tables::Table;
use std::collections::BTreeSet;

/// Whether the nodes of two plans compute the same. `false` may also mean that this cannot be shown.
pub fn is_equivalent(first: &Plan, second: &Plan) -> bool {
    let ends = |plan: &Plan| plan.nodes.iter().filter(|node| is_end(node)).count();
    first.nodes == second.nodes || ends(first) == ends(second) && equivalent_inserts(first, second).len() == ends(first)
}

/// Pairs the inserts of two plans that write the same rows to the same table. Each is in at most one pair.
pub(super) fn equivalent_inserts(first: &Plan, second: &Plan) -> Vec<(usize, usize)> {
    // Equal calls are one term, so the terms do not tell which of them share their values.
    let mut expressions = first.nodes.iter().chain(&second.nodes).flat_map(|node| node.op.expressions());
    if expressions.any(is_random) {
        return Vec::new();
    }
    let mut proof = Proof::default();
    let mut unpaired = proof.outputs(first);
    let mut pairs = Vec::new();
    for (at, output) in proof.outputs(second) {
        if let Some(found) = unpaired.iter().position(|(_, other)| *other == output) {
            pairs.push((unpaired.remove(found).0, at));
        }
    }
    pairs
}

fn is_end(node: &Node) -> bool {
    matches!(node.op, Op::Insert(_) | Op::Collect)
}

fn is_random(expr: &Expr) -> bool {
    let Expr::Call(name, arguments, _) = expr else { return false };
    matches!(name.as_str(), "rand" | "rand_integer" | "uuid") || arguments.iter().any(is_random)
}

#[derive(Default)]
struct Proof<'a> {
    terms: Terms,
    /// The distinct tables of both plans.
    tables: Vec<&'a Table>,
}

impl<'a> Proof<'a> {
    /// Each insert, with a term for what it writes.
    fn outputs(&mut self, plan: &'a Plan) -> Vec<(usize, Id)> {
        let mut rows: Vec<Rows> = Vec::new();
        let mut outputs = Vec::new();
        for node in &plan.nodes {
            let own = if is_end(node) {
                let input = rows[node.inputs[0]].clone();
                let parts = [self.details(node, &input.columns), vec![input.id], input.columns.clone()].concat();
                let label = format!("output {}", plan.nodes[node.inputs[0]].updating);
                outputs.push((rows.len(), self.terms.of(label, parts)));
                input
            } else if is_stateless(&node.op) {
                self.step(plan, &rows)
            } else {
                self.stage(plan, &mut rows)
            };
            rows.push(own);
        }
        outputs
    }

    /// The output of the next node, which has no state.
    fn step(&mut self, plan: &Plan, before: &[Rows]) -> Rows {
        let node = &plan.nodes[before.len()];
        let rows = Meaning::of_next(&mut self.terms, plan, before, false).stateless();
        let nothing = self.nothing(node);
        if rows.base == nothing.base || self.terms.are_never_true(&rows.filters) { nothing } else { rows }
    }

    /// The output of the next node, which is a source or has state.
    fn stage(&mut self, plan: &'a Plan, before: &mut [Rows]) -> Rows {
        let node = &plan.nodes[before.len()];
        let partition_keys = match &node.op {
            Op::Values(values) if values.is_empty() => return self.nothing(node),
            Op::Over(Over { keys, .. }) | Op::SortedOver(SortedOver { keys, .. }) | Op::Rank(Rank { keys, .. }) => keys,
            _ => return self.plain_stage(plan, before),
        };
        // A filter on the partition's keys has the same effect before and behind the stage. It counts as behind.
        let input = before[node.inputs[0]].clone();
        let keys = Vec::from_iter(partition_keys.iter().map(|key| input.columns[*key]));
        let (behind, in_front): (BTreeSet<Id>, BTreeSet<Id>) =
            input.filters.iter().partition(|filter| self.terms.is_function_of(**filter, &keys));
        before[node.inputs[0]] = Rows::new(&mut self.terms, input.base, in_front, input.columns.clone(), input.time);
        let mut output = self.plain_stage(plan, before);
        output.columns[..input.columns.len()].copy_from_slice(&input.columns);
        before[node.inputs[0]] = input;
        Rows::new(&mut self.terms, output.base, behind, output.columns, output.time)
    }

    fn plain_stage(&mut self, plan: &'a Plan, before: &[Rows]) -> Rows {
        let node = &plan.nodes[before.len()];
        let definition = Meaning::of_next(&mut self.terms, plan, before, false).define();
        let input = node.inputs.first().map_or(&[][..], |input| &before[*input].columns);
        let parts = [self.details(node, input), vec![definition.id]].concat();
        let state = self.terms.of("state", parts);
        let mut rows = Meaning::of_next(&mut self.terms, plan, before, false).output(&definition, state);
        if let Op::Scan(Scan { watermark: Some((_, watermark)), .. }) = &node.op {
            let watermark = self.terms.expr(watermark, &rows.columns);
            rows.time = result(&mut self.terms, watermark, rows.time);
        }
        rows
    }

    /// What a job may change while it keeps its state, and what is therefore no part of a node's definition.
    fn details(&mut self, node: &'a Node, input: &[Id]) -> Vec<Id> {
        match &node.op {
            Op::Scan(Scan { table, .. }) | Op::LookupJoin(LookupJoin { table, .. }) | Op::Insert(table) => {
                let known = self.tables.iter().position(|known| *known == table);
                let number = known.unwrap_or(self.tables.len());
                if known.is_none() {
                    self.tables.push(table);
                }
                vec![self.terms.of(format!("table {number}"), [])]
            }
            op @ (Op::Process(_) | Op::Retime { .. }) => vec![self.terms.of(format!("{op:?}"), input)],
            _ => Vec::new(),
        }
    }

    /// The output of a node that never has a row.
    fn nothing(&mut self, node: &Node) -> Rows {
        let nothing = self.terms.of("nothing", []);
        Rows::new(&mut self.terms, nothing, BTreeSet::new(), vec![nothing; node.columns.len()], nothing)
    }
}
