//! Infers the types of a query's parameters from their places in its plan.

use super::rewrite::postgres::ELEMENT;
use crate::functions::udf;
use datafusion::common::tree_node::{TreeNode, TreeNodeRecursion};
use datafusion::common::{DFSchema, Result};
use datafusion::logical_expr::utils::merge_schema;
use datafusion::logical_expr::{Expr, ExprSchemable, LogicalPlan, Operator};
use keystead_sql_types::data::SqlType;
use keystead_sql_types::functions::Functions;
use std::collections::BTreeMap;

/// Collects the types, by the parameters' indexes.
pub struct Inference<'a> {
    functions: &'a Functions,
    pub types: BTreeMap<usize, SqlType>,
}

fn is_parameter(expr: &Expr) -> bool {
    matches!(expr, Expr::Placeholder(_))
}

fn type_of(expr: &Expr, schema: &DFSchema) -> Option<SqlType> {
    SqlType::from_arrow(&expr.get_type(schema).ok()?).ok().filter(|ty| *ty != SqlType::Null)
}

impl<'a> Inference<'a> {
    pub fn new(functions: &'a Functions) -> Self {
        Inference { functions, types: BTreeMap::new() }
    }

    pub fn plan(&mut self, plan: &LogicalPlan) -> Result<()> {
        let visited = plan.apply_with_subqueries(|node| {
            let schema = merge_schema(&node.inputs());
            let expected = match node {
                LogicalPlan::Limit(_) => Some(SqlType::BigInt),
                LogicalPlan::Filter(_) => Some(SqlType::Boolean),
                _ => None,
            };
            node.apply_expressions(|expr| {
                self.note(expr, || expected.clone());
                self.expr(expr, &schema).map(|()| TreeNodeRecursion::Continue)
            })
        });
        visited.map(drop)
    }

    pub(crate) fn expr(&mut self, expr: &Expr, schema: &DFSchema) -> Result<()> {
        let visited = expr.apply(|node| {
            self.operands(node, schema);
            Ok(TreeNodeRecursion::Continue)
        });
        visited.map(drop)
    }

    fn note(&mut self, expr: &Expr, ty: impl FnOnce() -> Option<SqlType>) {
        let Expr::Placeholder(parameter) = expr else { return };
        let number = parameter.id.trim_start_matches('$').trim_end_matches(ELEMENT).parse::<usize>().ok();
        if let Some((at, ty)) =
            number.and_then(|number| number.checked_sub(1)).zip(ty().filter(|ty| *ty != SqlType::Null))
        {
            self.types.entry(at).or_insert(if parameter.id.ends_with(ELEMENT) {
                SqlType::Array(Box::new(ty))
            } else {
                ty
            });
        }
    }

    fn operands(&mut self, node: &Expr, schema: &DFSchema) {
        match node {
            // DataFusion has typed those beside its own operators.
            Expr::Placeholder(_) => self.note(node, || type_of(node, schema)),
            Expr::Cast(cast) => self.note(&cast.expr, || type_of(node, schema)),
            Expr::Between(between) => self.note(&between.expr, || type_of(&between.low, schema)),
            Expr::InList(test) => self.note(&test.expr, || test.list.iter().find_map(|value| type_of(value, schema))),
            Expr::Not(operand) => self.note(operand, || Some(SqlType::Boolean)),
            Expr::BinaryExpr(binary) => {
                for (operand, other) in [(&binary.left, &binary.right), (&binary.right, &binary.left)] {
                    self.note(operand, || match (binary.op, type_of(other, schema)) {
                        (Operator::And | Operator::Or, _) => Some(SqlType::Boolean),
                        (_, ty) => ty,
                    });
                }
            }
            Expr::ScalarFunction(call) if call.args.iter().any(is_parameter) => match (call.name(), &call.args[..]) {
                ("array_has", [array, value]) => self.note(value, || match type_of(array, schema)? {
                    SqlType::Array(element) => Some(*element),
                    _ => None,
                }),
                ("date_bin", [step, ..]) => self.note(step, || Some(SqlType::IntervalDay)),
                ("split_part", [_, _, position]) => self.note(position, || Some(SqlType::Int)),
                (name, arguments) if udf::is_own(&call.func) => {
                    let types = udf::parameters(name, arguments, schema, self.functions).unwrap_or_default();
                    arguments.iter().zip(types).for_each(|(argument, ty)| self.note(argument, || Some(ty)));
                }
                _ => {}
            },
            _ => {}
        }
    }
}
