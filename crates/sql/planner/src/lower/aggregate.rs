//! `GROUP BY`, with and without windows, and `DISTINCT`.

use super::graph::{Graph, Operands, Rel, Role};
use super::time::{Origin, WINDOW_ROLES, window_columns};
use super::{columns_of, type_at, unaliased};
use datafusion::logical_expr::expr::NullTreatment;
use datafusion::logical_expr::{self as df, GroupingSet};
use keystead_sql_streaming::plan::{Group, Op, Window, WindowGroup, Windowing};
use keystead_sql_syntax::{invalid, refuse};
use keystead_sql_types::aggregates::Aggregate;
use keystead_sql_types::data::{Column, SqlType, Value};
use keystead_sql_types::expr::Expr;
use keystead_stream::Result;
use std::collections::BTreeSet;

const GROUPING: &str = "grouping";

/// Each grouping set is an operator.
const MAX_GROUPING_SETS: usize = 64;

/// Translates a call of an aggregate function. `column` gives the input column that has a value.
pub(crate) fn aggregate_call(
    call: &df::Expr,
    ty: SqlType,
    column: &mut dyn FnMut(&df::Expr) -> Result<usize>,
) -> Result<Aggregate> {
    let (function, arguments, distinct, filter, nulls) = match unaliased(call) {
        df::Expr::AggregateFunction(call) if call.params.order_by.is_empty() => {
            let params = &call.params;
            (call.func.name(), &params.args, params.distinct, &params.filter, params.null_treatment)
        }
        df::Expr::WindowFunction(call) => {
            let params = &call.params;
            (call.fun.name(), &params.args, params.distinct, &params.filter, params.null_treatment)
        }
        df::Expr::AggregateFunction(call) => {
            return Err(invalid(format!("`{}` cannot have an ORDER BY in a streaming query", call.func.name())));
        }
        other => return Err(invalid(format!("`{other}` is not an aggregate function"))),
    };
    let mut filter = filter.as_deref().cloned();
    match (nulls, function, arguments.first()) {
        (None, ..) | (Some(NullTreatment::RespectNulls), "array_agg" | "lag", _) => {}
        (Some(NullTreatment::IgnoreNulls), "first_value" | "last_value", _) => {}
        (Some(NullTreatment::IgnoreNulls), "array_agg", Some(value)) => {
            filter = filter.into_iter().chain([value.clone().is_not_null()]).reduce(df::Expr::and);
        }
        (Some(nulls), ..) => return Err(invalid(format!("`{function}` does not support {nulls}"))),
    }
    let is_row_count = function == "count"
        && !distinct
        && matches!(arguments.as_slice(), [only] if matches!(unaliased(only), df::Expr::Literal(value, _) if !value.is_null()));
    let arguments =
        if is_row_count { Vec::new() } else { arguments.iter().map(&mut *column).collect::<Result<_>>()? };
    Ok(Aggregate {
        function: function.to_owned(),
        arguments,
        distinct,
        filter: filter.as_ref().map(column).transpose()?,
        ty,
    })
}

impl Graph {
    pub(super) fn aggregate(&mut self, aggregate: &df::Aggregate) -> Result<Rel> {
        let input = self.lower(&aggregate.input)?;
        let mut operands = Operands::of(&input);
        let mut column = |value: &df::Expr| Ok(operands.column(self.convert(value, aggregate.input.schema())?));
        let sets = if let [df::Expr::GroupingSet(sets)] = aggregate.group_expr.as_slice() { Some(sets) } else { None };
        let keys: Vec<&df::Expr> =
            sets.map_or_else(|| aggregate.group_expr.iter().collect(), GroupingSet::distinct_expr);
        let key_columns = keys.iter().map(|key| column(key)).collect::<Result<Vec<_>>>()?;
        let first = aggregate.schema.fields().len() - aggregate.aggr_expr.len();
        let calls = aggregate.aggr_expr.iter().enumerate();
        let calls =
            calls.map(|(index, call)| aggregate_call(call, type_at(&aggregate.schema, first + index)?, &mut column));
        let calls = calls.collect::<Result<Vec<_>>>()?;
        let input = self.extend(&input, operands);
        match sets {
            None if calls.iter().any(|call| call.function == GROUPING) => {
                let mut columns = columns_of(&aggregate.schema)?;
                columns.insert(first, Column::new("$set", SqlType::Int));
                let only = self.grouping_sets(&input, &key_columns, &[(0..first).collect()], &calls, &columns)?;
                Ok(self.select(&only, (0..columns.len()).filter(|column| *column != first)))
            }
            None => Ok(self.group(&input, &key_columns, calls)),
            Some(sets) => {
                let sets = expand(sets, &keys)?;
                self.grouping_sets(&input, &key_columns, &sets, &calls, &columns_of(&aggregate.schema)?)
            }
        }
    }

    /// The result has the keys, then the aggregates.
    pub(super) fn group(&mut self, input: &Rel, keys: &[usize], mut aggregates: Vec<Aggregate>) -> Rel {
        let seeded = (keys.is_empty() && !aggregates.is_empty() && self.needs_seed(input.node))
            .then(|| self.seeded(input, &mut aggregates));
        let input = seeded.as_ref().unwrap_or(input);
        let window = input.window(keys);
        let mut seen = BTreeSet::new();
        let is_own = |key: &usize| !(window.is_some() && input.is_of_window(*key)) && seen.insert(*key);
        let own: Vec<usize> = keys.iter().copied().filter(is_own).collect();
        let mut columns: Vec<Column> = own.iter().map(|key| self.columns(input.node)[*key].clone()).collect();
        columns.extend(aggregates.iter().map(|call| Column::new(&call.function, call.ty.clone())));
        let width = columns.len();
        let grouped = match window {
            None => self.plain(Op::Group(Group { keys: own.clone(), aggregates }), vec![input.node], columns),
            Some((start, end)) => {
                let assigned = self.assigned(input.node, &own, &aggregates);
                let (node, windowing) = assigned.unwrap_or((input.node, Windowing::Attached(start, end)));
                columns.extend(window_columns());
                let op = Op::WindowGroup(WindowGroup { windowing, keys: own.clone(), aggregates });
                let mut grouped = self.plain(op, vec![node], columns);
                grouped.roles[width..].copy_from_slice(&WINDOW_ROLES);
                grouped
            }
        };
        let position = |key: &usize| {
            let of_window =
                || WINDOW_ROLES.iter().position(|role| *role == input.roles[*key]).map(|index| width + index);
            own.iter().position(|own| own == key).or_else(of_window)
        };
        self.select(&grouped, keys.iter().filter_map(position).chain(own.len()..width))
    }

    /// The input for an aggregation that assigns the windows itself, if it can.
    fn assigned(&mut self, input: usize, keys: &[usize], aggregates: &[Aggregate]) -> Option<(usize, Windowing)> {
        let plain = self.unwindowed(input)?;
        let arguments = aggregates.iter().flat_map(|call| call.arguments.iter().chain(&call.filter));
        if keys.iter().chain(arguments).any(|column| plain.origins[*column] == Origin::Window) {
            return None;
        }
        if let Window::Session { .. } = plain.assign.window {
            let grouped: Vec<Origin> = keys.iter().map(|key| plain.origins[*key]).collect();
            let partitioned: Vec<Origin> = plain.assign.keys.iter().copied().map(Origin::Input).collect();
            if !grouped.iter().all(|key| partitioned.contains(key))
                || !partitioned.iter().all(|key| grouped.contains(key))
            {
                return None;
            }
        }
        Some((plain.node, Windowing::Assigned(plain.assign.window)))
    }

    /// A union of one aggregation for each set. `sets` has positions in `keys`.
    fn grouping_sets(
        &mut self,
        input: &Rel,
        keys: &[usize],
        sets: &[Vec<usize>],
        aggregates: &[Aggregate],
        columns: &[Column],
    ) -> Result<Rel> {
        let mut branches = Vec::new();
        for set in sets {
            let set_keys: Vec<usize> = set.iter().map(|key| keys[*key]).collect();
            let grouped = self.group(
                input,
                &set_keys,
                aggregates.iter().filter(|call| call.function != GROUPING).cloned().collect(),
            );
            let key = |(key, column): (usize, &Column)| match set.iter().position(|grouped| *grouped == key) {
                Some(position) => Expr::Column(position),
                None => Expr::Literal(Value::Null, column.ty.clone()),
            };
            // DataFusion has a column for the set's number behind the keys, which nothing reads.
            let mut values: Vec<Expr> = columns[..=keys.len()].iter().enumerate().map(key).collect();
            let mut next = set.len();
            for call in aggregates {
                if call.function != GROUPING {
                    values.push(Expr::Column(next));
                    next += 1;
                } else if call.arguments.len() < 32 && call.arguments.iter().all(|argument| keys.contains(argument)) {
                    let absent =
                        call.arguments.iter().fold(0, |bits, key| (bits << 1) | i64::from(!set_keys.contains(key)));
                    values.push(Expr::Literal(Value::Int(absent), call.ty.clone()));
                } else {
                    return Err(invalid("GROUPING takes up to 31 keys of GROUP BY"));
                }
            }
            let mut branch = self.calc(&grouped, None, values);
            if branch.window(&(0..keys.len()).collect::<Vec<_>>()).is_none() {
                branch.roles.fill(Role::Plain);
            }
            branches.push(branch);
        }
        self.union(&branches, columns)
    }
}

/// Each set of a `ROLLUP`, `CUBE` or `GROUPING SETS`, as positions in `keys`.
fn expand(sets: &GroupingSet, keys: &[&df::Expr]) -> Result<Vec<Vec<usize>>> {
    let positions =
        |set: &[df::Expr]| set.iter().filter_map(|key| keys.iter().position(|known| *known == key)).collect();
    let count = match sets {
        GroupingSet::Rollup(all) => all.len() + 1,
        GroupingSet::Cube(all) => 1 << all.len().min(16),
        GroupingSet::GroupingSets(sets) => sets.len(),
    };
    if count > MAX_GROUPING_SETS {
        return Err(refuse(format!("GROUP BY has more than {MAX_GROUPING_SETS} grouping sets"), "split the query"));
    }
    let set = |index: usize| -> Vec<usize> {
        match sets {
            GroupingSet::Rollup(all) => positions(&all[..index]),
            GroupingSet::GroupingSets(sets) => positions(&sets[index]),
            GroupingSet::Cube(all) => {
                let chosen = all.iter().enumerate().filter(|(bit, _)| index >> bit & 1 == 1);
                positions(&chosen.map(|(_, key)| key.clone()).collect::<Vec<_>>())
            }
        }
    };
    Ok((0..count).map(set).collect())
}
