//! Compares row constructors field by field, so that `(1, NULL) = (1, 2)` is `NULL`.
//!
//! Other values of a `ROW` type are compared as a whole, as in Flink and PostgreSQL.
//! `BETWEEN SYMMETRIC` and lists behind `WHEN` are expanded here too, because they also copy their operands.

use super::normalize::upper_name;
use datafusion::sql::sqlparser::ast::BinaryOperator::{self, And, Eq, Gt, GtEq, Lt, LtEq, NotEq, Or};
use datafusion::sql::sqlparser::ast::{CaseWhen, Expr, FunctionArg, FunctionArgExpr, FunctionArguments, UnaryOperator};
use keystead_sql_batch::visit::visit_expressions;
use keystead_sql_syntax::{ALTERNATIVES, Size};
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
            Expr::Between { expr: value, negated, low, high } if arguments(low, ALTERNATIVES).is_some() => {
                let Some(&[low]) = arguments(low, ALTERNATIVES).as_deref() else { return Ok(()) };
                let rising = binary(self.compare(value, &GtEq, low)?, And, self.compare(value, &LtEq, high)?);
                let falling = binary(self.compare(value, &GtEq, high)?, And, self.compare(value, &LtEq, low)?);
                (binary(rising, Or, falling), *negated)
            }
            Expr::Between { expr: row, negated, low, high } if fields(row).is_some() => {
                (binary(self.compare(row, &GtEq, low)?, And, self.compare(row, &LtEq, high)?), *negated)
            }
            Expr::Case { operand, conditions, .. } => {
                for branch in std::mem::take(conditions) {
                    let Some(values) = arguments(&branch.condition, ALTERNATIVES) else {
                        conditions.push(branch);
                        continue;
                    };
                    for value in values {
                        conditions.push(CaseWhen { condition: value.clone(), result: self.copy(&branch.result)? });
                    }
                }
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

    pub(super) fn copy(&mut self, field: &Expr) -> Result<Expr> {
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
pub(super) fn fields(expr: &Expr) -> Option<Vec<&Expr>> {
    match expr {
        Expr::Nested(inner) => fields(inner),
        Expr::Tuple(fields) => Some(fields.iter().collect()),
        _ => arguments(expr, "ROW"),
    }
}

pub(super) fn arguments<'a>(expr: &'a Expr, name: &str) -> Option<Vec<&'a Expr>> {
    match expr {
        Expr::Function(function) if upper_name(&function.name) == name => {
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
