//! Splits an aggregation of a grid table in two: partial aggregates beside the data, and a merge of those.
//!
//! It applies if every aggregate is a plain `COUNT`, `SUM`, `AVG`, `MIN` or `MAX`.

use super::table::{GridTable, Partial, can_send};
use crate::session::Error;
use datafusion::common::tree_node::Transformed;
use datafusion::common::{DFSchema, TableReference};
use datafusion::datasource::provider_as_source;
use datafusion::error::Result;
use datafusion::functions_aggregate::expr_fn::{max, min, sum};
use datafusion::logical_expr::{self as df, Aggregate, ColumnarValue, LogicalPlan, Volatility, create_udf};
use keystead_sql_batch::numbered_scan;
use keystead_sql_planner::functions::zoned;
use keystead_sql_streaming::batch::finish::Finish;
use keystead_sql_streaming::batch::step::Fold;
use keystead_sql_types::budget::size::can_inline;
use keystead_sql_types::data::{Column, SqlType};
use keystead_sql_types::expr::Expr;
use std::sync::Arc;

/// Rewrites an optimised plan.
pub(super) fn push_down(plan: LogicalPlan) -> Result<LogicalPlan> {
    let mut scans = 0;
    let rewrite = |node: LogicalPlan| {
        let LogicalPlan::Aggregate(aggregate) = &node else { return Ok(Transformed::no(node)) };
        Ok(split(aggregate, &mut scans).transpose()?.map_or(Transformed::no(node), Transformed::yes))
    };
    Ok(plan.transform_up_with_subqueries(rewrite)?.data)
}

/// A plan that only filters and projects one grid table.
pub(super) struct Input {
    name: TableReference,
    pub(super) table: GridTable,
    filters: Vec<Expr>,
    /// The plan's output, over the table's columns.
    columns: Vec<Expr>,
}

impl Input {
    pub(super) fn of(plan: &LogicalPlan) -> Option<Input> {
        match plan {
            LogicalPlan::TableScan(scan) if scan.fetch.is_none() => {
                let table = GridTable::of(scan).filter(|table| table.partial.is_none())?;
                let read =
                    scan.projection.clone().unwrap_or_else(|| (0..table.target.table.physical().len()).collect());
                let (filters, columns) =
                    (table.filters(&scan.filters).ok()?, read.into_iter().map(Expr::Column).collect());
                Some(Input { name: scan.table_name.clone(), table, filters, columns })
            }
            LogicalPlan::SubqueryAlias(alias) => Input::of(&alias.input),
            LogicalPlan::Projection(projection) => {
                let input = Input::of(&projection.input)?;
                let columns = projection.expr.iter().map(|expr| input.convert(expr, projection.input.schema()));
                Some(Input { columns: columns.collect::<Option<_>>()?, ..input })
            }
            _ => None,
        }
    }

    /// An expression over the plan's output, as one over the table's columns.
    pub(super) fn convert(&self, expr: &df::Expr, schema: &DFSchema) -> Option<Expr> {
        let expr = self.table.sent(expr, schema).filter(|expr| can_inline([expr], &self.columns))?;
        // A copy of a volatile expression would have another value.
        Some(expr.substitute(&|at| self.columns[at].clone())).filter(|expr| can_send(expr) && !expr.is_volatile())
    }
}

/// The partial aggregates and their merges, while they are collected.
struct Split {
    partial: Partial,
    merges: Vec<df::Expr>,
}

impl Split {
    /// Adds a partial aggregate, and returns the column of its merged value.
    fn add(&mut self, fold: Fold, argument: Expr, ty: SqlType) -> df::Expr {
        let name = format!("partial_{}", self.merges.len());
        let merge = match fold {
            Fold::Count | Fold::Sum => sum,
            Fold::Min => min,
            Fold::Max => max,
        };
        self.partial.aggregates.push((fold, argument));
        self.partial.columns.push(Column::new(&name, ty));
        let merged = format!("merged_{}", self.merges.len());
        self.merges.push(merge(df::ident(name)).alias(&merged));
        df::ident(merged)
    }

    /// Adds what one of the query's aggregates needs, and returns its value.
    fn aggregate(&mut self, name: &str, argument: Expr, ty: SqlType, result: SqlType) -> Option<df::Expr> {
        let total = match ty {
            SqlType::Double => Some(SqlType::Double),
            SqlType::Decimal(_, scale) => Some(SqlType::Decimal(38, scale)),
            _ => ty.is_integer().then_some(SqlType::Decimal(38, 0)),
        };
        let is_scalar = ty != SqlType::Null && !ty.is_nested();
        let (arguments, finish) = match name {
            "min" if is_scalar && ty == result => return Some(self.add(Fold::Min, argument, ty)),
            "max" if is_scalar && ty == result => return Some(self.add(Fold::Max, argument, ty)),
            "count" => (vec![(Fold::Count, SqlType::BigInt)], Finish::Count),
            "sum" => (vec![(Fold::Sum, total.clone()?)], Finish::Sum),
            "avg" => (vec![(Fold::Sum, total.clone()?), (Fold::Count, SqlType::BigInt)], Finish::Avg),
            _ => return None,
        };
        let scale = if let Some(SqlType::Decimal(_, scale)) = total { scale } else { 0 };
        let types = arguments.iter().map(|(_, ty)| ty.to_arrow()).collect();
        let merged = arguments.into_iter().map(|(fold, ty)| self.add(fold, argument.clone(), ty)).collect();
        let output = result.to_arrow();
        let evaluate = move |arguments: &[ColumnarValue]| {
            let merged = ColumnarValue::values_to_arrays(arguments)?;
            Ok(ColumnarValue::Array(finish.apply(&merged, scale, &result).map_err(Error::from)?))
        };
        Some(
            create_udf(&format!("final_{name}"), types, output, Volatility::Immutable, Arc::new(evaluate)).call(merged),
        )
    }
}

fn split(aggregate: &Aggregate, scans: &mut usize) -> Option<Result<LogicalPlan>> {
    let (input, schema) = (Input::of(&aggregate.input)?, aggregate.input.schema());
    let types: Vec<SqlType> = input.table.target.table.physical().iter().map(|column| column.ty.clone()).collect();
    let groups: Vec<Expr> =
        aggregate.group_expr.iter().map(|expr| input.convert(expr, schema)).collect::<Option<_>>()?;
    let columns: Vec<Column> =
        groups.iter().enumerate().map(|(at, group)| Column::new(format!("group_{at}"), group.ty(&types))).collect();
    let keys: Vec<df::Expr> = columns.iter().map(|column| df::ident(&column.name)).collect();
    let partial = Partial { filters: input.filters.clone(), groups, aggregates: Vec::new(), columns };
    let (mut split, mut outputs) = (Split { partial, merges: Vec::new() }, keys.clone());
    for (expr, field) in aggregate.aggr_expr.iter().zip(aggregate.schema.fields().iter().skip(keys.len())) {
        let df::Expr::AggregateFunction(call) = expr.clone().unalias_nested().data else { return None };
        let is_plain = !call.params.distinct && call.params.filter.is_none() && call.params.order_by.is_empty();
        let ([argument], true) = (&call.params.args[..], is_plain) else { return None };
        let argument = input.convert(argument, schema)?;
        let (ty, result) = (argument.ty(&types), SqlType::from_arrow(field.data_type()).ok()?);
        outputs.push(split.aggregate(call.func.name(), argument, ty, result)?);
    }
    if outputs.len() != aggregate.schema.fields().len() {
        return None;
    }
    let Split { partial, merges } = split;
    let mut table = input.table;
    table.partial = Some(Arc::new(partial));
    let named = outputs.into_iter().zip(aggregate.schema.iter());
    let functions = table.functions.clone();
    let outputs = named.map(|(expr, (qualifier, field))| {
        zoned::mark(expr, field.data_type(), &functions).alias_qualified(qualifier.cloned(), field.name())
    });
    *scans += 1;
    let scan = numbered_scan(&input.name.to_string(), *scans, provider_as_source(Arc::new(table)));
    Some(scan.and_then(|scan| scan.aggregate(keys, merges)?.project(outputs)?.build()))
}
