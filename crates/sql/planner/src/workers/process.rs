//! The call of a process function: `f(TABLE t PARTITION BY k ORDER BY ts, 1, on_time => DESCRIPTOR(ts), output => 'o')`.

use crate::errors::explain_error;
use crate::expr::rewrite;
use crate::extension::{Kind, Relation};
use crate::normalize::distinct_name;
use crate::relations::{Scope, WINDOW_TYPE, bind, descriptor};
use crate::writes::is_default;
use datafusion::common::{self, DFSchema};
use datafusion::logical_expr::LogicalPlan;
use datafusion::sql::sqlparser::ast::{self, FunctionArg};
use keystead_sql_syntax::{KEYS, ORDER, invalid, refuse, unknown};
use keystead_sql_types::data::{Column, SqlType, Value, arrow, instants};
use keystead_sql_types::expr::{Expr, RowEvaluator};
use keystead_sql_types::functions::workers::Signature;
use keystead_stream::Result;
use std::collections::BTreeSet;

/// The parameters that every process function has. State is identified without `uid`.
pub(crate) const IMPLICIT: [&str; 3] = ["on_time", "uid", "output"];

#[derive(Debug)]
pub(crate) struct Call {
    pub(crate) function: Signature,
    pub(crate) keys: Vec<usize>,
    pub(crate) arguments: Vec<Expr>,
    pub(crate) constants: Vec<Value>,
    pub(crate) on_time: Option<usize>,
    pub(crate) order: Option<usize>,
    /// Among the function's results.
    pub(crate) output: usize,
}

pub(crate) fn plan(scope: &mut Scope<'_>, function: &Signature, mut given: Vec<FunctionArg>) -> Result<LogicalPlan> {
    let name = &function.name;
    if given.iter().filter(|it| matches!(it, FunctionArg::Named { name, .. } if name.value == KEYS)).count() > 1 {
        return Err(refuse(format!("`{name}` takes one table"), "combine the tables with UNION ALL"));
    }
    let order =
        given.extract_if(.., |it| matches!(it, FunctionArg::Named { name, .. } if name.value == ORDER)).collect();
    let order = bind(order, &[ORDER], name)?.0.pop().flatten();
    let (given, keys) =
        bind(given, &Vec::from_iter(function.parameters.iter().map(|it| &*it.name).chain(IMPLICIT)), name)?;
    let mut given = given.into_iter().map(|argument| argument.filter(|argument| !is_default(argument)));
    let input = scope.subquery(given.next().flatten(), name)?;
    let has_instants = input.schema().fields().iter().any(|field| instants::has_any(field.data_type()));
    if has_instants && scope.environment.functions.zone().is_some() {
        let cause = format!("outside UTC, the input of `{name}` cannot have a TIMESTAMP_LTZ");
        return Err(refuse(cause, "cast it to TIMESTAMP in a subquery, or RESET 'table.local-time-zone'"));
    }
    let (schema, columns) = (input.schema(), arrow::columns(input.schema().as_arrow())?);
    let constants = function.parameters[1..].iter().map(|it| constant(scope, function, it, given.next().flatten()));
    let constants = constants.collect::<Result<_>>()?;
    let (on_time, output) = (given.next().flatten(), given.nth(1).flatten());
    let on_time = on_time.map(|it| descriptor(it).ok_or_else(|| invalid("`on_time` needs DESCRIPTOR(column)")));
    let call = Call {
        function: function.clone(),
        keys: scope.keys(keys, schema)?,
        arguments: fields(function, schema, &columns)?,
        constants,
        on_time: on_time.map(|time| scope.column(time?, schema, "DESCRIPTOR")).transpose()?,
        order: order.map(|time| scope.column(time, schema, "ORDER BY")).transpose()?,
        output: output.map_or(Ok(0), |output| side_output(scope, function, output))?,
    };
    if call.on_time.zip(call.order).is_some_and(|(on_time, order)| on_time != order) {
        return Err(invalid("ORDER BY and `on_time` must name the same column"));
    }
    let (rowtime, mut taken) = (call.on_time.map(|_| Column::new("rowtime", WINDOW_TYPE)), BTreeSet::new());
    let own =
        call.keys.iter().map(|key| &columns[*key]).chain(function.results[call.output].ty.fields()).chain(&rowtime);
    let own = Vec::from_iter(own.map(|column| Column::new(distinct_name(&column.name, &mut taken), column.ty.clone())));
    Relation::plan(Kind::Process(call), Some(input), None, &own).map_err(explain_error)
}

/// The columns that the function reads, with its types.
fn fields(function: &Signature, schema: &DFSchema, columns: &[Column]) -> Result<Vec<Expr>> {
    let find = |field: &Column| {
        let found = schema.qualified_field_with_unqualified_name(&field.name).map(common::Column::from);
        found.and_then(|column| schema.index_of_column(&column)).map(Expr::Column).map_err(|_| {
            let cause = format!("`{}` needs one column `{}` in its table", function.name, field.name);
            refuse(cause, "pass a subquery that renames a column with AS")
        })
    };
    let (fields, types) = (function.parameters[0].ty.fields(), Vec::from_iter(columns.iter().map(|it| it.ty.clone())));
    function.convert(fields.iter().map(find).collect::<Result<_>>()?, &types, fields)
}

fn constant(
    scope: &mut Scope<'_>,
    function: &Signature,
    parameter: &Column,
    given: Option<ast::Expr>,
) -> Result<Value> {
    let wrong = || invalid(format!("`{}` needs a constant for its parameter `{}`", function.name, parameter.name));
    let mut given = given.ok_or_else(wrong)?;
    rewrite::rewrite(&mut given)?;
    let given =
        Some(scope.expression(given, &DFSchema::empty())?).filter(|it| !it.is_volatile() && !it.calls_workers());
    let converted = function.convert(vec![given.ok_or_else(wrong)?], &[], std::slice::from_ref(parameter))?;
    RowEvaluator::new(&converted[0], &[], &scope.environment.functions)?.eval(&[])
}

fn side_output(scope: &mut Scope<'_>, function: &Signature, given: ast::Expr) -> Result<usize> {
    let Value::Text(name) = constant(scope, function, &Column::new("output", SqlType::String), Some(given))? else {
        return Err(invalid("`output` needs the name of a side output"));
    };
    let names = function.results.iter().map(|result| result.name.as_str());
    names.clone().position(|known| known == name).ok_or_else(|| unknown("side output", &name, names.skip(1)))
}
