//! Merges neighbouring projections and filters, unless that would compute a value twice.

use super::properties::push;
use keystead_sql_streaming::plan::{Node, Op};
use keystead_sql_streaming::tables::Connectors;
use keystead_sql_syntax::MAX_OPERATORS;
use keystead_sql_types::budget::size::can_inline;
use keystead_sql_types::expr::Expr;

pub(super) fn fuse(mut nodes: Vec<Node>, connectors: Connectors) -> Vec<Node> {
    let mut consumers = vec![0; nodes.len()];
    nodes.iter().flat_map(|node| &node.inputs).for_each(|input| consumers[*input] += 1);
    for index in 0..nodes.len() {
        while let [input] = nodes[index].inputs[..]
            && let Some(op) = merged(&nodes[input].op, &nodes[index].op, consumers[input] > 1)
        {
            let below = nodes[input].inputs[0];
            consumers[input] -= 1;
            consumers[below] += usize::from(consumers[input] > 0);
            (nodes[index].op, nodes[index].inputs) = (op, vec![below]);
        }
    }
    let (mut fused, mut moved) = (Vec::<Node>::new(), vec![0; nodes.len()]);
    for (index, node) in nodes.into_iter().enumerate() {
        let inputs: Vec<usize> = node.inputs.iter().map(|input| moved[*input]).collect();
        moved[index] = match &node.op {
            Op::Calc { .. } if consumers[index] == 0 => continue,
            Op::Calc { filter: None, projection } if is_identity(projection, fused[inputs[0]].columns.len()) => {
                inputs[0]
            }
            _ => push(&mut fused, node.op, inputs, node.columns, connectors),
        };
    }
    fused
}

pub(super) fn is_identity(projection: &[Expr], width: usize) -> bool {
    projection.len() == width && projection.iter().enumerate().all(|(index, value)| *value == Expr::Column(index))
}

fn merged(inner: &Op, outer: &Op, is_shared: bool) -> Option<Op> {
    let (Op::Calc { filter: first, projection: values }, Op::Calc { filter: second, projection }) = (inner, outer)
    else {
        return None;
    };
    let mut uses = vec![usize::from(is_shared); values.len()];
    projection.iter().chain(second).for_each(|value| count_uses(value, &mut uses));
    let is_repeated = values.iter().zip(uses).any(|(value, uses)| matches!(value, Expr::Call(..)) && uses > 1);
    let deepest = |values: &[Expr], filter: &Option<Expr>| values.iter().chain(filter).map(depth).max().unwrap_or(0);
    // Rows should be dropped before they reach the stage that calls workers.
    let filters_first = first.is_some() && outer.runs_in_workers() && !inner.runs_in_workers();
    if is_repeated
        || filters_first
        || !can_inline(projection.iter().chain(second), values)
        || (is_shared && first.is_some())
        || deepest(values, first) + deepest(projection, second) > MAX_OPERATORS
    {
        return None;
    }
    let inline = |value: &Expr| value.substitute(&|column| values[column].clone());
    let filter = first.iter().cloned().chain(second.iter().map(inline)).reduce(Expr::and);
    Some(Op::Calc { filter, projection: projection.iter().map(inline).collect() })
}

#[deny(clippy::wildcard_enum_match_arm, reason = "a new kind of expression may read columns")]
fn count_uses(value: &Expr, uses: &mut [usize]) {
    match value {
        Expr::Column(column) => uses[*column] += 1,
        Expr::Call(_, arguments, _) => arguments.iter().for_each(|argument| count_uses(argument, uses)),
        Expr::Literal(..) => {}
        _ => unreachable!("every kind of expression is listed"),
    }
}

pub(super) fn depth(value: &Expr) -> usize {
    match value {
        Expr::Call(_, arguments, _) => 1 + arguments.iter().map(depth).max().unwrap_or(0),
        _ => 0,
    }
}
