//! Moves the volatile calls over updating rows into operators that keep their values for the retractions.

use super::properties::push;
use crate::data::Column;
use crate::expr::Expr;
use crate::plan::{Node, Op};
use keystead_sql_exec::functions::is_volatile;

pub(super) fn add(nodes: Vec<Node>) -> Vec<Node> {
    let (mut stamped, mut moved) = (Vec::<Node>::new(), Vec::new());
    for mut node in nodes {
        let mut inputs: Vec<usize> = node.inputs.iter().map(|input| moved[*input]).collect();
        if let (Op::Calc { filter, projection }, true) = (&mut node.op, node.updating) {
            let (mut columns, mut calls) = (stamped[inputs[0]].columns.clone(), Vec::new());
            projection.iter_mut().chain(filter).for_each(|value| extract(value, &mut columns, &mut calls));
            if !calls.is_empty() {
                inputs = vec![push(&mut stamped, Op::Stamp(calls), inputs, columns)];
            }
        }
        moved.push(push(&mut stamped, node.op, inputs, node.columns));
    }
    stamped
}

fn extract(value: &mut Expr, columns: &mut Vec<Column>, calls: &mut Vec<Expr>) {
    let Expr::Call(name, arguments, ty) = value else { return };
    if is_volatile(name) {
        columns.push(Column::new(format!("${name}"), ty.clone()));
        calls.push(std::mem::replace(value, Expr::Column(columns.len() - 1)));
    } else {
        arguments.iter_mut().for_each(|argument| extract(argument, columns, calls));
    }
}
