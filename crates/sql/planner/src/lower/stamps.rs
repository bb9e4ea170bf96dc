//! Moves the volatile calls over updating rows into operators that keep their values for the retractions.

use super::properties::push;
use keystead_sql_streaming::plan::{Node, Op};
use keystead_sql_streaming::tables::Connectors;
use keystead_sql_types::data::Column;
use keystead_sql_types::expr::Expr;
use keystead_sql_types::functions::is_volatile;

pub(super) fn add(nodes: Vec<Node>, connectors: Connectors) -> Vec<Node> {
    let (mut stamped, mut moved) = (Vec::<Node>::new(), Vec::new());
    for mut node in nodes {
        let mut inputs: Vec<usize> = node.inputs.iter().map(|input| moved[*input]).collect();
        if let (Op::Calc { filter, projection }, true) = (&mut node.op, node.updating) {
            // A call may fail for a row that the filter removes.
            if let Some(mut first) = filter.take_if(|_| projection.iter().any(may_fail)) {
                let columns = stamped[inputs[0]].columns.clone();
                let input = stamp(&mut stamped, inputs[0], [&mut first], connectors);
                let op = Op::Calc { filter: Some(first), projection: (0..columns.len()).map(Expr::Column).collect() };
                inputs[0] = push(&mut stamped, op, vec![input], columns, connectors);
            }
            inputs[0] = stamp(&mut stamped, inputs[0], projection.iter_mut().chain(filter), connectors);
        }
        moved.push(push(&mut stamped, node.op, inputs, node.columns, connectors));
    }
    stamped
}

/// Returns the node that the values read afterwards.
fn stamp<'a>(
    nodes: &mut Vec<Node>,
    input: usize,
    values: impl IntoIterator<Item = &'a mut Expr>,
    connectors: Connectors,
) -> usize {
    let (mut columns, mut calls) = (nodes[input].columns.clone(), Vec::new());
    values.into_iter().for_each(|value| extract(value, &mut columns, &mut calls));
    if calls.is_empty() { input } else { push(nodes, Op::Stamp(calls), vec![input], columns, connectors) }
}

/// Whether it has a volatile call that depends on the row.
fn may_fail(value: &Expr) -> bool {
    matches!(value, Expr::Call(name, arguments, _)
        if is_volatile(name) && !value.columns().is_empty() || arguments.iter().any(may_fail))
}

fn extract(value: &mut Expr, columns: &mut Vec<Column>, calls: &mut Vec<Expr>) {
    // Such a call must stay inside the CASE or AND that guards it.
    let is_whole = may_fail(value) && !value.calls_workers();
    let Expr::Call(name, arguments, ty) = value else { return };
    if is_whole || is_volatile(name) {
        columns.push(Column::new(format!("${name}"), ty.clone()));
        calls.push(std::mem::replace(value, Expr::Column(columns.len() - 1)));
    } else {
        arguments.iter_mut().for_each(|argument| extract(argument, columns, calls));
    }
}
