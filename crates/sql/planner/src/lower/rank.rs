//! Top-N, deduplication, `ORDER BY` and `LIMIT`.

use super::graph::{Graph, Operands, Rel, Role};
use super::unaliased;
use crate::errors::explain_error;
use datafusion::common::DFSchema;
use datafusion::logical_expr::{self as df, FetchType, LogicalPlan, SkipType, SortExpr};
use keystead_sql_streaming::plan::{Op, Rank, RankOrder, SortKey};
use keystead_sql_syntax::{invalid, refuse};
use keystead_sql_types::data::{Column, SqlType, Value};
use keystead_sql_types::expr::Expr;
use keystead_stream::Result;

/// The first and last row number that is kept, from 1.
type Range = (u64, u64);

impl Graph {
    /// Plans `ROW_NUMBER()`, `RANK()` or `DENSE_RANK()` with an upper bound among `conditions`, and removes the bounds from them.
    pub(super) fn top_n(&mut self, plan: &LogicalPlan, conditions: &mut Vec<Expr>) -> Result<Option<Rel>> {
        let LogicalPlan::Window(window) = plan else { return Ok(None) };
        let [only] = window.window_expr.as_slice() else { return Ok(None) };
        let df::Expr::WindowFunction(call) = unaliased(only) else { return Ok(None) };
        let schema = window.input.schema();
        let width = schema.fields().len();
        let all = conditions.iter().filter_map(|condition| bounds(condition, width));
        let range = all.fold((1, u64::MAX), |range, (first, last)| (first.max(range.0), last.min(range.1)));
        if super::over::is_rank(call) && range.1 < u64::MAX {
            return self.over(window, Some(range.1)).map(Some);
        }
        if call.fun.name() != "row_number" || range.1 == u64::MAX {
            return Ok(None);
        }
        conditions.retain(|condition| bounds(condition, width).is_none() || is_list(condition));
        let input = self.lower(&window.input)?;
        let mut operands = Operands::of(&input);
        let keys = self.convert_all(&call.params.partition_by, schema)?;
        let keys = keys.into_iter().map(|key| operands.column(key)).collect();
        let order = self.sort_keys(&call.params.order_by, schema, &mut operands)?;
        let mut input = self.extend(&input, operands);
        if let ([time], (1, 1), true) = (&order[..], range, self.is_second_try) {
            input = self.timed_by(&input, time.column);
        }
        let ranked = self.rank(&input, keys, order, range);
        Ok(Some(self.select(&ranked, (0..width).chain([input.roles.len()]))))
    }

    pub(super) fn sort_keys(
        &self,
        keys: &[SortExpr],
        schema: &DFSchema,
        operands: &mut Operands,
    ) -> Result<Vec<SortKey>> {
        let key = |key: &SortExpr| {
            let column = operands.column(self.convert(&key.expr, schema)?);
            Ok(SortKey { column, descending: !key.asc, nulls_first: key.nulls_first })
        };
        keys.iter().map(key).collect()
    }

    /// The result has the input's columns, then the row number.
    fn rank(&mut self, input: &Rel, mut keys: Vec<usize>, order: Vec<SortKey>, range: Range) -> Rel {
        let mut columns = self.columns(input.node).to_vec();
        let number = Column::new("row_number", SqlType::BigInt);
        if range.0 > range.1 {
            columns.push(number);
            return self.values(Vec::new(), columns);
        }
        let appends = !self.is_updating(input.node);
        let window = input.window(&keys).filter(|_| appends);
        keys.retain(|key| window.is_none() || !input.is_of_window(*key));
        let order = match order.as_slice() {
            [key] if appends && range == (1, 1) => match (input.roles[key.column], key.descending) {
                (Role::EventTime, false) if window.is_none() => RankOrder::FirstByTime,
                (Role::EventTime, true) if window.is_none() => RankOrder::LastByTime,
                (Role::ProcessingTime, false) => RankOrder::FirstByArrival,
                (Role::ProcessingTime, true) => RankOrder::LastByArrival,
                _ => RankOrder::Columns(order),
            },
            _ => RankOrder::Columns(order),
        };
        let role = |role: &Role| match (&order, role) {
            _ if window.is_some() => *role,
            (RankOrder::FirstByTime | RankOrder::FirstByArrival, _) | (RankOrder::LastByTime, Role::EventTime) => *role,
            _ => role.untimed(),
        };
        let roles: Vec<Role> = input.roles.iter().map(role).chain([Role::Plain]).collect();
        let with_number = range.0 != range.1;
        let mut values: Vec<Expr> = (0..roles.len()).map(Expr::Column).collect();
        if with_number {
            columns.push(number);
        } else {
            values[columns.len()] = Expr::Literal(Value::Int(i64::try_from(range.0).unwrap_or(i64::MAX)), number.ty);
        }
        let node = self.add(Op::Rank(Rank { keys, order, range, with_number, window }), vec![input.node], columns);
        self.calc(&Rel { node, roles }, None, values)
    }

    pub(super) fn sort(&mut self, sort: &df::Sort) -> Result<Rel> {
        let input = self.lower(&sort.input)?;
        let mut operands = Operands::of(&input);
        let order = self.sort_keys(&sort.expr, sort.input.schema(), &mut operands)?;
        let extended = self.extend(&input, operands);
        let extended = order.first().map(|time| self.timed_by(&extended, time.column)).unwrap_or(extended);
        let sorted = match order.split_first() {
            Some((time, rest)) if !time.descending && !self.is_updating(input.node) => {
                match extended.roles[time.column] {
                    Role::EventTime => Some(rest),
                    Role::ProcessingTime if rest.is_empty() => return Ok(input),
                    _ => None,
                }
            }
            _ => None,
        };
        let rest = sorted.ok_or_else(|| {
            let cause =
                "ORDER BY in a streaming query must start with the event time, ascending, of rows that are only added";
            refuse(cause, "add a LIMIT to get a top-N, or query a materialized view")
        })?;
        let node = self.add(Op::SortByTime(rest.to_vec()), vec![extended.node], self.columns(extended.node).to_vec());
        Ok(self.select(&Rel { node, roles: extended.roles }, 0..input.roles.len()))
    }

    pub(super) fn limit(&mut self, limit: &df::Limit) -> Result<Rel> {
        match (limit.get_skip_type().map_err(explain_error)?, limit.get_fetch_type().map_err(explain_error)?) {
            (SkipType::Literal(0), FetchType::Literal(None)) => self.lower(&limit.input),
            (SkipType::Literal(skip), FetchType::Literal(Some(fetch))) => {
                self.first_rows(&limit.input, (skip as u64 + 1, (skip as u64).saturating_add(fetch as u64)))
            }
            (_, FetchType::Literal(None)) => Err(invalid("OFFSET needs a LIMIT in a streaming query")),
            _ => Err(invalid("LIMIT and OFFSET need constants")),
        }
    }

    fn first_rows(&mut self, plan: &LogicalPlan, range: Range) -> Result<Rel> {
        let (plan, order) = match plan {
            // This removes the columns that only ORDER BY needs.
            LogicalPlan::Projection(projection) if matches!(*projection.input, LogicalPlan::Sort(_)) => {
                let input = self.first_rows(&projection.input, range)?;
                return self.projection(&input, projection);
            }
            LogicalPlan::Sort(sort) => (&*sort.input, sort.expr.as_slice()),
            other => (other, [].as_slice()),
        };
        let input = self.lower(plan)?;
        let mut operands = Operands::of(&input);
        let order = self.sort_keys(order, plan.schema(), &mut operands)?;
        let extended = self.extend(&input, operands);
        let ranked = self.rank(&extended, Vec::new(), order, range);
        Ok(self.select(&ranked, 0..input.roles.len()))
    }
}

fn is_list(condition: &Expr) -> bool {
    matches!(condition, Expr::Call(name, ..) if name == "in" || name == "or")
}

/// The row numbers that a condition on the column `number` allows.
fn bounds(condition: &Expr, number: usize) -> Option<Range> {
    let Expr::Call(name, arguments, _) = condition else { return None };
    let constant = |value: &Expr| match value {
        Expr::Literal(Value::Int(value), ty) if ty.is_integer() => Some(u64::try_from(*value).unwrap_or(0)),
        _ => None,
    };
    let hull = |a: Range, b: Range| (a.0.min(b.0), a.1.max(b.1));
    let (name, value) = match (name.as_str(), arguments.as_slice()) {
        ("or", alternatives) => {
            let ranges: Option<Vec<Range>> = alternatives.iter().map(|condition| bounds(condition, number)).collect();
            return ranges?.into_iter().reduce(hull);
        }
        ("in", [Expr::Column(column), list @ ..]) if *column == number => {
            let values: Option<Vec<u64>> = list.iter().map(constant).collect();
            return values?.into_iter().map(|value| (value, value)).reduce(hull);
        }
        (name, [Expr::Column(column), value]) if *column == number => (name, constant(value)?),
        (name, [value, Expr::Column(column)]) if *column == number => (mirrored(name), constant(value)?),
        _ => return None,
    };
    match name {
        "=" => Some((value, value)),
        "<" => Some((1, value.saturating_sub(1))),
        "<=" => Some((1, value)),
        ">" => Some((value + 1, u64::MAX)),
        ">=" => Some((value, u64::MAX)),
        _ => None,
    }
}

/// The comparison that holds with the operands swapped.
pub(super) fn mirrored(comparison: &str) -> &str {
    match comparison {
        "<" => ">",
        "<=" => ">=",
        ">" => "<",
        ">=" => "<=",
        other => other,
    }
}
