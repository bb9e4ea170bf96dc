//! Gives an aggregation without keys a result while its tables of the grid are empty, and in a batch query.

use super::graph::{Graph, Operands, Rel};
use keystead_sql_streaming::plan::Op;
use keystead_sql_streaming::tables::managed;
use keystead_sql_types::aggregates::Aggregate;
use keystead_sql_types::data::{Column, SqlType, Value};
use keystead_sql_types::expr::Expr;

/// `counts` says which columns are computed from a count that may be 0.
fn guard(expr: &mut Expr, counts: &[bool], types: &[SqlType]) {
    let Expr::Call(name, arguments, _) = expr else { return };
    arguments.iter_mut().for_each(|argument| guard(argument, counts, types));
    if let ("/" | "%" | "mod", [_, divisor]) = (name.as_str(), &mut arguments[..])
        && uses(divisor, counts)
    {
        let ty = divisor.ty(types);
        let zero = match ty {
            SqlType::Decimal(..) => Value::Decimal(0),
            SqlType::Float | SqlType::Double => Value::Float(0.0),
            _ => Value::Int(0),
        };
        *divisor = Expr::Call("nullif".to_owned(), vec![divisor.clone(), Expr::Literal(zero, ty.clone())], ty);
    }
}

fn uses(expr: &Expr, counts: &[bool]) -> bool {
    expr.columns().iter().any(|column| counts.get(*column) == Some(&true))
}

impl Graph {
    pub(super) fn needs_seed(&self, node: usize) -> bool {
        self.is_batch || self.follows_grid(node)
    }

    fn follows_grid(&self, node: usize) -> bool {
        let mut follows = Vec::new();
        for node in &self.nodes[..=node] {
            let is_map = matches!(&node.op, Op::Scan(scan) if managed::is_map(&scan.table));
            follows.push(is_map || node.inputs.iter().any(|input| follows[*input]));
        }
        follows[node]
    }

    /// Adds a row that every aggregate leaves out.
    pub(super) fn seeded(&mut self, input: &Rel, aggregates: &mut [Aggregate]) -> Rel {
        let mut operands = Operands::of(input);
        let is_real = operands.column(Expr::Literal(Value::Bool(true), SqlType::Boolean));
        aggregates.iter_mut().for_each(|call| call.filter = call.filter.or(Some(is_real)));
        let rows = self.extend(input, operands).node;
        let columns =
            Vec::from_iter(self.columns(rows).iter().map(|column| Column::new(&column.name, column.ty.clone())));
        let nulls = columns.iter().map(|column| Expr::Literal(Value::Null, column.ty.clone())).collect();
        let seed = self.values(vec![nulls], columns.clone()).node;
        self.plain(Op::Union, vec![rows, seed], columns)
    }

    /// Makes a division by such a count `NULL` while that is 0. The added row may arrive before a table's, and the
    /// job must not fail in between.
    pub(super) fn guard_divisions(&mut self) {
        let mut counts: Vec<Vec<bool>> = Vec::new();
        for at in 0..self.nodes.len() {
            let inputs = self.nodes[at].inputs.iter();
            let types: Vec<SqlType> = inputs.clone().flat_map(|input| self.types(*input)).collect();
            let input: Vec<bool> = inputs.flat_map(|input| counts[*input].clone()).collect();
            let is_seeded =
                matches!(&self.nodes[at].op, Op::Group(group) if group.keys.is_empty()) && self.needs_seed(at);
            let width = self.nodes[at].columns.len();
            let mut own = match &mut self.nodes[at].op {
                Op::Group(group) => {
                    let keys = group.keys.iter().map(|key| input[*key]);
                    let is_count = |call: &Aggregate| {
                        is_seeded && call.function == "count" || call.arguments.iter().any(|it| input[*it])
                    };
                    keys.chain(group.aggregates.iter().map(is_count)).collect()
                }
                Op::Calc { filter, projection } => {
                    projection.iter_mut().chain(filter).for_each(|expr| guard(expr, &input, &types));
                    projection.iter().map(|expr| uses(expr, &input)).collect()
                }
                Op::Join(join) => {
                    join.condition.iter_mut().for_each(|expr| guard(expr, &input, &types));
                    input
                }
                Op::Union => (0..width).map(|column| input.iter().skip(column).step_by(width).any(|is| *is)).collect(),
                Op::WindowGroup(_) | Op::Match(_) | Op::Process(_) => Vec::new(),
                _ => input,
            };
            own.resize(width, false);
            counts.push(own);
        }
    }
}
