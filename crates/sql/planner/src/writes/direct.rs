//! Plans the statements that are cached. Their literals are parameters by now. `None` leaves one to the full planner.

use super::{RowPlanner, is_default, parameter_of, rows_of};
use datafusion::sql::sqlparser::ast::{self, BinaryOperator, CastKind};
use keystead_sql_syntax::{Lookup, Name, Query, Verb, Write, column_name, sql_type};
use keystead_sql_tables::Target;
use keystead_sql_tables::access::SortKey;
use keystead_sql_tables::plan::{self, Body, Comparison, Operand, Operator, Rows, Setting};
use keystead_sql_types::data::{Column, SqlType, arrow};
use keystead_sql_types::expr::Expr;
use std::collections::BTreeSet;

/// Cached plans run on the threads that serve the grid, so they call only what is quick.
const QUICK_CALLS: &str = "+ - * / = <> < <= > >= and or not negate is_null is_not_null case coalesce cast greatest least \
    abs now uuid";
const MAX_DEPTH: usize = 16;
const MAX_COMPARISONS: usize = 16;

pub(super) fn is_quick(expr: &Expr) -> bool {
    fn within(expr: &Expr, depth: usize) -> bool {
        let Expr::Call(name, arguments, _) = expr else { return true };
        depth > 0
            && QUICK_CALLS.split(' ').any(|quick| quick == name)
            && arguments.iter().all(|it| within(it, depth - 1))
    }
    within(expr, MAX_DEPTH)
}

fn unnested(expr: &ast::Expr) -> &ast::Expr {
    if let ast::Expr::Nested(inner) = expr { unnested(inner) } else { expr }
}

/// The operator, and the one for its operands in the other order.
fn sign_of(operator: &BinaryOperator) -> Option<[&'static str; 2]> {
    Some(match operator {
        BinaryOperator::Eq => ["=", "="],
        BinaryOperator::Lt => ["<", ">"],
        BinaryOperator::LtEq => ["<=", ">="],
        BinaryOperator::Gt => [">", "<"],
        BinaryOperator::GtEq => [">=", "<="],
        _ => return None,
    })
}

/// The planner of one statement over one table.
pub struct Planner<'a> {
    pub target: &'a Target,
    /// It has no parameters, and its clock runs.
    pub rows: RowPlanner<'a>,
}

impl Planner<'_> {
    fn operand(&self, expr: &ast::Expr, query: &Query, may_be_random: bool) -> Option<Operand> {
        match unnested(expr) {
            ast::Expr::Value(literal) if !matches!(literal.value, ast::Value::Null | ast::Value::Boolean(_)) => {
                parameter_of(unnested(expr)).map(Operand::Given)
            }
            ast::Expr::Cast { kind: CastKind::Cast | CastKind::DoubleColon, expr, data_type, format: None, .. }
                if parameter_of(unnested(expr)).is_some() =>
            {
                // Other types lose their length or precision here, and `CHAR` has the length 1.
                let name = data_type.to_string();
                let is_whole = |ty: &SqlType| match ty {
                    SqlType::Decimal(..) | SqlType::Timestamp(_) => true,
                    SqlType::String => matches!(name.as_str(), "TEXT" | "STRING" | "VARCHAR"),
                    SqlType::Bytes => matches!(name.as_str(), "BYTEA" | "BYTES"),
                    _ => !name.contains('('),
                };
                Some(Operand::Cast(parameter_of(unnested(expr))?, sql_type(data_type).ok().filter(is_whole)?))
            }
            _ if !may_be_random && query.has_word("UUID") => None,
            expr => {
                let (value, ty) = self.rows.evaluator(&self.rows.plan(expr, &[], query).ok()?).ok()?;
                Some(Operand::Computed(value, ty))
            }
        }
    }

    fn comparisons(&self, filter: Option<&ast::Expr>, alias: &str, query: &Query) -> Option<Vec<Comparison>> {
        let position = |expr: &ast::Expr| self.target.position(column_name(unnested(expr), alias)?);
        let operand = |expr: &ast::Expr| self.operand(expr, query, false);
        let (mut open, mut all) = (Vec::from_iter(filter), Vec::new());
        while let Some(next) = open.pop() {
            let (column, operator) = match unnested(next) {
                ast::Expr::BinaryOp { left, op: BinaryOperator::And, right } => {
                    open.extend([&**left, right]);
                    continue;
                }
                ast::Expr::BinaryOp { left, op, right } => match (position(left), sign_of(op)?) {
                    (Some(column), [sign, _]) => (column, Operator::Binary(sign, operand(right)?)),
                    (None, [_, sign]) => (position(right)?, Operator::Binary(sign, operand(left)?)),
                },
                ast::Expr::Between { expr, negated: false, low, high } => {
                    all.push(Comparison { column: position(expr)?, operator: Operator::Binary(">=", operand(low)?) });
                    (position(expr)?, Operator::Binary("<=", operand(high)?))
                }
                ast::Expr::InList { expr, list, negated: false } => {
                    (position(expr)?, Operator::In(list.iter().map(operand).collect::<Option<_>>()?))
                }
                ast::Expr::AnyOp { left, compare_op: BinaryOperator::Eq, right, .. } => {
                    (position(left)?, Operator::Any(operand(right)?))
                }
                ast::Expr::IsNull(expr) => (position(expr)?, Operator::IsNull(true)),
                ast::Expr::IsNotNull(expr) => (position(expr)?, Operator::IsNull(false)),
                _ => return None,
            };
            all.push(Comparison { column, operator });
        }
        Some(all).filter(|all| {
            all.len() <= MAX_COMPARISONS && all.iter().all(|it| !self.target.types[it.column].is_nested())
        })
    }

    /// Also returns the result's columns, as a batch query would have them.
    pub fn read(&self, lookup: &Lookup<'_>, query: &Query) -> Option<(Option<Vec<Column>>, Body)> {
        let all = self.target.table.physical();
        let selected = |(name, alias): &(&str, &str)| {
            self.target.position(name).map(|at| (Column { name: (*alias).to_owned(), ..all[at].clone() }, at))
        };
        let (columns, positions): (Vec<_>, Vec<_>) = match &lookup.columns {
            Some(named) => named.iter().map(selected).collect::<Option<_>>()?,
            None => self.rows.is_all_stored().then(|| all.iter().cloned().zip(0..).collect())?,
        };
        let sort_key = |key: &ast::OrderByExpr| {
            let name = column_name(&key.expr, lookup.alias)?;
            let output =
                columns.iter().position(|it| it.name == name).filter(|_| matches!(key.expr, ast::Expr::Identifier(_)));
            let column = output.map(|at| positions[at]).or_else(|| self.target.position(name))?;
            let is_descending = key.options.sort == Some(ast::OrderBySort::Desc);
            let has_nulls_first = key.options.nulls_first.unwrap_or(!is_descending);
            // A batch query has its own order for the zeros and NaNs of floats.
            (!all[column].ty.is_nested() && !all[column].ty.is_float()).then_some(SortKey {
                column,
                is_descending,
                has_nulls_first,
            })
        };
        if BTreeSet::from_iter(&positions).len() < positions.len() {
            return None;
        }
        let count = |count: Option<&ast::Expr>| count.map_or(Some(None), |it| self.operand(it, query, false).map(Some));
        let read = plan::Read {
            comparisons: self.comparisons(lookup.filter, lookup.alias, query)?,
            order: lookup.order.iter().map(sort_key).collect::<Option<_>>()?,
            limit: count(lookup.limit)?,
            offset: count(lookup.offset)?,
            positions,
        };
        let is_distinct = BTreeSet::from_iter(columns.iter().map(|column| &column.name)).len() == columns.len();
        Some((Some(arrow::columns(&arrow::schema(&columns)).ok().filter(|_| is_distinct)?), Body::Read(read)))
    }

    fn values(&self, names: &[Name], query: &Query) -> Option<Rows> {
        let (table, given, mut targets) = (&self.target.table, query.values()?, self.rows.targets(names).ok()?);
        self.rows.admit(query).ok()?;
        if names.is_empty() && table.is_managed {
            targets.truncate(given.first()?.len());
        }
        let row = |exprs: &[ast::Expr]| {
            let mut row = Vec::from_iter(table.physical().iter().map(|_| None));
            for (expr, at) in exprs.iter().zip(&targets).filter(|(expr, _)| !is_default(expr)) {
                row[*at] = Some(self.operand(expr, query, true)?);
            }
            (exprs.len() == targets.len()).then_some(row)
        };
        let rows: Vec<_> = given.into_iter().map(row).collect::<Option<_>>()?;
        let fallbacks = self.rows.fallbacks(|at| rows.iter().all(|row| row[at].is_some())).ok()?;
        Some(Rows::Values(rows, fallbacks))
    }

    fn setting(&self, (name, query): &(Name, Query), write: &Write) -> Option<Setting> {
        let (column, expr) = (self.target.position(&name.text)?, unnested(query.expression()?));
        let ast::Expr::BinaryOp { left, op: op @ (BinaryOperator::Plus | BinaryOperator::Minus), right } = expr else {
            return Some(Setting { column, base: None, operand: self.operand(expr, query, false)? });
        };
        self.rows.admit(query).ok()?;
        let base = self.rows.plan(left, &rows_of(write), query).ok();
        let base = base.filter(|base| is_quick(base) && base.ty(&self.target.types).is_numeric())?;
        let sign = if *op == BinaryOperator::Plus { "+" } else { "-" };
        Some(Setting { column, base: Some((base, sign)), operand: self.operand(right, query, false)? })
    }

    /// Also returns the columns of `RETURNING`.
    pub fn write(&self, write: &Write) -> Option<(Option<Vec<Column>>, Body)> {
        let (rows, filter) = match (&write.verb, &write.filter) {
            (Verb::Insert { columns, query, .. }, _) => (self.values(columns, query)?, self.rows.filter(write).ok()?),
            (_, Some(filter)) if self.target.shards.is_none() => {
                (Rows::Selected(self.comparisons(Some(filter.expression()?), rows_of(write)[0], filter)?), None)
            }
            _ => return None,
        };
        let is_open = |query: &Query| query.parameters > 0;
        let open = write.assignments.iter().filter(|(_, query)| is_open(query));
        let (columns, returning) = self.rows.returning(write).ok()?;
        let plan = plan::Write {
            tag: write.tag(),
            rows,
            rule: self.rows.rule_without(write, filter.as_ref(), &is_open).ok()?,
            settings: open.map(|assignment| self.setting(assignment, write)).collect::<Option<_>>()?,
            returning,
            functions: self.rows.functions.clone(),
        };
        self.target.check_writable().ok().map(|()| (write.returning.as_ref().map(|_| columns), Body::Write(plan)))
    }
}
