//! Compares row constructors field by field, so that `(1, NULL) = (1, 2)` is `NULL`.
//!
//! Other values of a `ROW` type are compared as a whole, as in Flink and PostgreSQL.

use super::normalize::upper_name;
use crate::syntax::{Size, visit_expressions};
use datafusion::sql::sqlparser::ast::BinaryOperator::{self, And, Eq, Gt, GtEq, Lt, LtEq, NotEq, Or};
use datafusion::sql::sqlparser::ast::{Expr, FunctionArg, FunctionArgExpr, FunctionArguments, UnaryOperator};
use keystead_stream::Result;
use std::ops::ControlFlow;

/// Counts the fields that it copies, since nested comparisons multiply them.
#[derive(Default)]
pub(super) struct RowComparisons(Size);

impl RowComparisons {
    pub(super) fn expand(&mut self, expr: &mut Expr) -> Result<()> {
        let (expanded, negated) = match expr {
            Expr::BinaryOp { left, op: op @ (Eq | NotEq | Lt | LtEq | Gt | GtEq), right } if fields(left).is_some() => {
                (self.compare(left, op, right)?, false)
            }
            Expr::InList { expr: row, list, negated } if fields(row).is_some() && !list.is_empty() => {
                (self.any_equal(row, list)?, *negated)
            }
            Expr::Between { expr: row, negated, low, high } if fields(row).is_some() => {
                (binary(self.compare(row, &GtEq, low)?, And, self.compare(row, &LtEq, high)?), *negated)
            }
            Expr::Case { operand, conditions, .. } => {
                if let Some(row) = operand.take_if(|operand| fields(operand).is_some()) {
                    for branch in conditions {
                        branch.condition = self.compare(&row, &Eq, &branch.condition)?;
                    }
                }
                return Ok(());
            }
            _ => return Ok(()),
        };
        *expr = if negated { Expr::UnaryOp { op: UnaryOperator::Not, expr: Box::new(expanded) } } else { expanded };
        Ok(())
    }

    /// Halving keeps the tree shallow, here and in `compare_fields`.
    fn any_equal(&mut self, row: &Expr, list: &[Expr]) -> Result<Expr> {
        if let [only] = list {
            return self.compare(row, &Eq, only);
        }
        let (front, back) = list.split_at(list.len() / 2);
        Ok(binary(self.any_equal(row, front)?, Or, self.any_equal(row, back)?))
    }

    fn compare(&mut self, left: &Expr, op: &BinaryOperator, right: &Expr) -> Result<Expr> {
        match fields(left).zip(fields(right)) {
            Some((left, right)) if left.len() == right.len() && !left.is_empty() => {
                self.compare_fields(&left.into_iter().zip(right).collect::<Vec<_>>(), op)
            }
            _ => Ok(binary(self.copy(left)?, op.clone(), self.copy(right)?)),
        }
    }

    fn compare_fields(&mut self, pairs: &[(&Expr, &Expr)], op: &BinaryOperator) -> Result<Expr> {
        if let [(left, right)] = pairs {
            return self.compare(left, op, right);
        }
        let (front, back) = pairs.split_at(pairs.len() / 2);
        let rest = self.compare_fields(back, op)?;
        Ok(match op {
            Eq => binary(self.compare_fields(front, op)?, And, rest),
            NotEq => binary(self.compare_fields(front, op)?, Or, rest),
            _ => {
                let decided = self.compare_fields(front, if matches!(op, Lt | LtEq) { &Lt } else { &Gt })?;
                binary(decided, Or, binary(self.compare_fields(front, &Eq)?, And, rest))
            }
        })
    }

    fn copy(&mut self, field: &Expr) -> Result<Expr> {
        let mut copy = field.clone();
        visit_expressions(&mut copy, &mut |part| {
            let is_query = matches!(part, Expr::Subquery(_) | Expr::InSubquery { .. } | Expr::Exists { .. });
            self.0.add(Size { relations: is_query.into(), expressions: 1 });
            ControlFlow::Continue(())
        })?;
        self.0.check().map(|()| copy)
    }
}

fn binary(left: Expr, op: BinaryOperator, right: Expr) -> Expr {
    Expr::BinaryOp { left: Box::new(left), op, right: Box::new(right) }
}

/// The fields of `(a, b)` or `ROW(a, b)`.
fn fields(expr: &Expr) -> Option<Vec<&Expr>> {
    match expr {
        Expr::Nested(inner) => fields(inner),
        Expr::Tuple(fields) => Some(fields.iter().collect()),
        Expr::Function(function) if upper_name(&function.name) == "ROW" => {
            let FunctionArguments::List(list) = &function.args else { return None };
            let fields = list.args.iter().map(|argument| match argument {
                FunctionArg::Unnamed(FunctionArgExpr::Expr(field)) => Some(field),
                _ => None,
            });
            fields.collect()
        }
        _ => None,
    }
}
