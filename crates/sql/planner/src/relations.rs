//! Plans the tables in `FROM` that DataFusion does not know: window functions, versioned tables, `UNNEST` and hints.

use super::environment::Environment;
use super::errors::{carry, explain_error};
use super::extension::{Kind, Relation};
use super::normalize::upper_name;
use super::pattern;
use super::source::StreamSource;
use super::workers::{lateral, process};
use crate::expr::rewrite;
use datafusion::arrow::datatypes::DataType;
use datafusion::common::{self, DFSchema, TableReference};
use datafusion::logical_expr::planner::{PlannedRelation, RelationPlanner, RelationPlannerContext, RelationPlanning};
use datafusion::logical_expr::{ExprSchemable, LogicalPlan, LogicalPlanBuilder};
use datafusion::sql::sqlparser::ast::{
    Expr, FunctionArg, FunctionArgExpr, FunctionArguments, ObjectName, TableAlias, TableFactor, TableVersion,
};
use keystead_sql_streaming::plan::Window;
use keystead_sql_syntax::{INPUT, KEYS, Name, Query, invalid, refuse, unknown};
use keystead_sql_types::data::{Column, SqlType, Value};
use keystead_sql_types::expr;
use keystead_sql_types::functions::workers::FunctionKind;
use keystead_stream::Result;
use std::sync::Arc;

/// The type of `window_start`, `window_end` and `window_time`.
pub(super) const WINDOW_TYPE: SqlType = SqlType::Timestamp(3);

/// The most windows that one row may belong to.
const MAX_WINDOWS_PER_ROW: i64 = 100_000;

const FUNCTIONS: [(&str, &[&str]); 4] = [
    ("TUMBLE", &["DATA", "TIMECOL", "SIZE", "OFFSET"]),
    ("HOP", &["DATA", "TIMECOL", "SLIDE", "SIZE", "OFFSET"]),
    ("CUMULATE", &["DATA", "TIMECOL", "STEP", "SIZE", "OFFSET"]),
    ("SESSION", &["DATA", "TIMECOL", "GAP"]),
];

#[derive(Debug)]
pub(super) struct FlinkRelations {
    pub(super) environment: Arc<Environment>,
    pub(super) query: Query,
}

/// Plans parts of one table in `FROM`.
pub(super) struct Scope<'a> {
    pub(super) environment: &'a Environment,
    pub(super) context: &'a mut dyn RelationPlannerContext,
}

impl RelationPlanner for FlinkRelations {
    fn plan_relation(
        &self,
        factor: TableFactor,
        context: &mut dyn RelationPlannerContext,
    ) -> common::Result<RelationPlanning> {
        let mut scope = Scope { environment: &self.environment, context };
        let (plan, alias) = match factor {
            TableFactor::TableFunction { expr: Expr::Function(call), alias } => {
                let arguments = if let FunctionArguments::List(list) = call.args { list.args } else { Vec::new() };
                (scope.table_function(&call.name, arguments), alias)
            }
            TableFactor::TableFunction { .. } => (Err(invalid("TABLE needs a call of a window function")), None),
            TableFactor::Table { version: Some(_), .. } => (scope.versioned(factor), None),
            TableFactor::Table { name, args: Some(arguments), alias, .. } => {
                (scope.table_function(&name, arguments.args), alias)
            }
            TableFactor::Table { name, alias, .. } if !self.options(&name).is_empty() => {
                let options = self.options(&name);
                (scope.hinted(name, options), alias)
            }
            TableFactor::UNNEST { array_exprs, alias, with_offset: false, with_ordinality: false, .. } => {
                (scope.elements(array_exprs, alias), None)
            }
            TableFactor::MatchRecognize { ref alias, .. } => {
                let alias = alias.clone();
                (pattern::plan(&mut scope, factor), alias)
            }
            other => return Ok(RelationPlanning::Original(Box::new(other))),
        };
        Ok(RelationPlanning::Planned(Box::new(PlannedRelation::new(plan.map_err(carry)?, alias))))
    }
}

impl FlinkRelations {
    fn options(&self, table: &ObjectName) -> &[(String, String)] {
        table.0.last().and_then(|part| part.as_ident()).map(|name| self.query.options(name)).unwrap_or_default()
    }
}

impl Scope<'_> {
    pub(super) fn expression(&mut self, expr: Expr, schema: &DFSchema) -> Result<expr::Expr> {
        Ok(self.typed(expr, schema)?.0)
    }

    pub(super) fn typed(&mut self, expr: Expr, schema: &DFSchema) -> Result<(expr::Expr, DataType)> {
        self.environment.typed(self.context.sql_to_expr(expr, schema).map_err(explain_error)?, schema)
    }

    /// The position of the column that `expr` must be.
    pub(super) fn column(&mut self, expr: Expr, schema: &DFSchema, clause: &str) -> Result<usize> {
        match self.expression(expr, schema)? {
            expr::Expr::Column(index) => Ok(index),
            _ => Err(refuse(format!("{clause} takes only columns"), "compute the value in a subquery or view")),
        }
    }

    /// The columns of `PARTITION BY`.
    pub(super) fn keys(&mut self, keys: Option<Expr>, schema: &DFSchema) -> Result<Vec<usize>> {
        let keys = if let Some(Expr::Tuple(keys)) = keys { keys } else { Vec::from_iter(keys) };
        keys.into_iter().map(|key| self.column(key, schema, "PARTITION BY")).collect()
    }

    pub(super) fn constant(&mut self, expr: Expr, clause: &str) -> Result<(Value, SqlType)> {
        if let Some(interval) = rewrite::interval(&expr)? {
            return Ok(interval);
        }
        match self.expression(expr, &DFSchema::empty())? {
            expr::Expr::Literal(value, ty) => Ok((value, ty)),
            _ => Err(invalid(format!("{clause} needs a constant"))),
        }
    }

    pub(super) fn subquery(&mut self, argument: Option<Expr>, function: &str) -> Result<LogicalPlan> {
        let Some(Expr::Subquery(subquery)) = argument else {
            return Err(refuse(format!("{function} needs a table first"), "write TABLE name, or a subquery"));
        };
        let derived = TableFactor::Derived { lateral: false, subquery, alias: None, sample: None };
        self.context.plan(derived).map_err(explain_error)
    }

    fn table_function(&mut self, name: &ObjectName, arguments: Vec<FunctionArg>) -> Result<LogicalPlan> {
        let function = upper_name(name);
        if function.eq_ignore_ascii_case(INPUT) {
            return self.subquery(bind(arguments, &["DATA"], "MATCH_RECOGNIZE")?.0.pop().flatten(), "MATCH_RECOGNIZE");
        }
        let at = name.0.first().and_then(|part| part.as_ident()).map(|name| Name::from(name).location());
        let declared = self.environment.functions.declared();
        let planned = match FUNCTIONS.iter().find(|(known, _)| *known == function) {
            Some((_, parameters)) => self.windows(&function, parameters, arguments),
            None => match declared.get(&FunctionKind::Process.key(&function)) {
                Some(declared) => process::plan(self, declared, arguments),
                None => Err(lateral::no_table_function(self.environment, name, &FUNCTIONS.map(|(known, _)| known))),
            },
        };
        planned.map_err(|error| if error.location().is_empty() { error.at(at.unwrap_or_default()) } else { error })
    }

    fn windows(&mut self, function: &str, parameters: &[&str], arguments: Vec<FunctionArg>) -> Result<LogicalPlan> {
        let (arguments, keys) = bind(arguments, parameters, function)?;
        let mut arguments = arguments.into_iter();
        let input = self.subquery(arguments.next().flatten(), function)?;
        let time = arguments.next().flatten().and_then(descriptor);
        let time = time.ok_or_else(|| invalid(format!("{function} needs DESCRIPTOR(column) after its table")))?;
        let time = self.column(time, input.schema(), "DESCRIPTOR")?;
        let intervals = arguments.map_while(|interval| interval);
        let intervals = intervals.map(|interval| milliseconds(&self.constant(interval, function)?, function));
        let window = window(function, &intervals.collect::<Result<Vec<_>>>()?)?;
        if keys.is_some() && function != "SESSION" {
            return Err(invalid(format!("{function} takes no PARTITION BY")));
        }
        let keys = self.keys(keys, input.schema())?;
        let columns = ["window_start", "window_end", "window_time"].map(|name| Column::new(name, WINDOW_TYPE));
        if let Some(taken) = columns.iter().find(|column| input.schema().has_column_with_unqualified_name(&column.name))
        {
            return Err(refuse(format!("the input of {function} has a column `{}`", taken.name), "rename it with AS"));
        }
        Relation::plan(Kind::Windows { window, time, keys }, Some(input), None, &columns).map_err(explain_error)
    }

    fn versioned(&mut self, mut factor: TableFactor) -> Result<LogicalPlan> {
        let version = if let TableFactor::Table { version, .. } = &mut factor { version.take() } else { None };
        let time = match version {
            Some(TableVersion::ForSystemTimeAsOf(time)) => match time {
                Expr::Identifier(name) => Some(Some(common::Column::new_unqualified(name.value))),
                Expr::CompoundIdentifier(parts) if parts.len() == 2 => {
                    Some(Some(common::Column::new(Some(TableReference::bare(&*parts[0].value)), &parts[1].value)))
                }
                other => self.expression(other, &DFSchema::empty())?.is_clock().then_some(None),
            },
            _ => None,
        };
        let time = time.ok_or_else(|| {
            invalid("FOR SYSTEM_TIME AS OF needs a time attribute of the join's left side").at("SYSTEM_TIME")
        })?;
        let input = self.context.plan(factor).map_err(explain_error)?;
        Relation::plan(Kind::Versioned(time), Some(input), None, &[]).map_err(explain_error)
    }

    fn hinted(&mut self, name: ObjectName, options: &[(String, String)]) -> Result<LogicalPlan> {
        let name = self.context.object_name_to_table_reference(name).map_err(explain_error)?;
        let source = self.context.context_provider().get_table_source(name.clone()).ok();
        let Some(source) = source.as_ref().and_then(|source| source.downcast_ref::<StreamSource>()) else {
            return Err(refuse(
                format!("`{name}` is not a table, so it takes no OPTIONS"),
                "put the hint behind a table",
            ));
        };
        let source =
            source.with_options(options, self.environment.connectors).map_err(|error| error.at(name.table()))?;
        LogicalPlanBuilder::scan(name, Arc::new(source), None)
            .and_then(LogicalPlanBuilder::build)
            .map_err(explain_error)
    }

    pub(super) fn elements(&mut self, mut arrays: Vec<Expr>, alias: Option<TableAlias>) -> Result<LogicalPlan> {
        let array = arrays.pop().filter(|_| arrays.is_empty()).ok_or_else(|| invalid("UNNEST takes one array"))?;
        let array = self.context.sql_to_expr(array, &DFSchema::empty()).map_err(explain_error)?;
        let mut columns = match SqlType::from_arrow(&array.get_type(&DFSchema::empty()).map_err(explain_error)?)? {
            SqlType::Array(element) | SqlType::Multiset(element) => match *element {
                SqlType::Row(fields) => fields,
                element => vec![Column::new("EXPR$0", element)],
            },
            SqlType::Map(key, value) => vec![Column::new("KEY", *key), Column::new("VALUE", *value)],
            other => return Err(invalid(format!("UNNEST needs an array or a map, not {other}"))),
        };
        match alias.as_ref().map(|alias| (&alias.name, alias.columns.as_slice())) {
            Some((name, [])) if columns.len() == 1 && columns[0].name == "EXPR$0" => {
                columns[0].name.clone_from(&name.value)
            }
            None | Some((_, [])) => {}
            Some((_, names)) if names.len() == columns.len() => {
                columns.iter_mut().zip(names).for_each(|(column, name)| column.name.clone_from(&name.name.value));
            }
            Some((_, names)) => {
                return Err(invalid(format!("UNNEST gives {} columns, but {} are named", columns.len(), names.len())));
            }
        }
        let qualifier = alias.as_ref().map(|alias| alias.name.value.as_str());
        Relation::plan(Kind::Elements(array), None, qualifier, &columns).map_err(explain_error)
    }
}

/// Puts positional and named arguments in the order of the parameters. Also returns `PARTITION BY`.
pub(super) fn bind(
    arguments: Vec<FunctionArg>,
    parameters: &[&str],
    function: &str,
) -> Result<(Vec<Option<Expr>>, Option<Expr>)> {
    let (mut bound, mut keys) = (vec![None; parameters.len()], None);
    let mut positions = 0..;
    for argument in arguments {
        let (slot, value) = match argument {
            FunctionArg::Named { name, arg, .. } if name.value == KEYS => (Some(&mut keys), arg),
            FunctionArg::Named { name, arg, .. } => {
                let index = parameters.iter().position(|parameter| parameter.eq_ignore_ascii_case(&name.value));
                let unknown = || unknown("parameter", &name.value, parameters.iter().copied());
                (bound.get_mut(index.ok_or_else(|| unknown().at(Name::from(&name).location()))?), arg)
            }
            FunctionArg::Unnamed(arg) | FunctionArg::ExprNamed { arg, .. } => {
                (positions.next().and_then(|index| bound.get_mut(index)), arg)
            }
        };
        match (slot, value) {
            (Some(slot @ None), FunctionArgExpr::Expr(value)) => *slot = Some(value),
            _ => return Err(invalid(format!("{function} takes each of {} once", parameters.join(", ")))),
        }
    }
    Ok((bound, keys))
}

pub(super) fn descriptor(argument: Expr) -> Option<Expr> {
    let Expr::Function(call) = argument else { return None };
    let FunctionArguments::List(list) = &call.args else { return None };
    match list.args.as_slice() {
        [FunctionArg::Unnamed(FunctionArgExpr::Expr(time))] if upper_name(&call.name) == "DESCRIPTOR" => {
            Some(time.clone())
        }
        _ => None,
    }
}

pub(super) fn milliseconds(constant: &(Value, SqlType), clause: &str) -> Result<i64> {
    match constant {
        (Value::Int(micros), SqlType::IntervalDay) if micros % 1_000 == 0 => Ok(micros / 1_000),
        _ => Err(refuse(
            format!("{clause} needs an interval of whole milliseconds, without months or years"),
            "write it as INTERVAL '10' MINUTE",
        )),
    }
}

/// The window that a function's intervals describe.
pub(super) fn window(function: &str, intervals: &[i64]) -> Result<Window> {
    let offset = |rest: &[i64]| rest.first().copied().unwrap_or(0);
    let (window, step, size) = match (function, intervals) {
        ("TUMBLE", &[size, ref rest @ ..]) if rest.len() < 2 => {
            (Window::Tumble { size, offset: offset(rest) }, size, size)
        }
        ("HOP", &[slide, size, ref rest @ ..]) if rest.len() < 2 => {
            (Window::Hop { slide, size, offset: offset(rest) }, slide, size)
        }
        ("CUMULATE", &[step, size, ref rest @ ..]) if rest.len() < 2 => {
            (Window::Cumulate { step, size, offset: offset(rest) }, step, size)
        }
        ("SESSION", &[gap]) => (Window::Session { gap }, gap, gap),
        _ => {
            let parameters =
                FUNCTIONS.iter().find(|(known, _)| *known == function).map(|(_, names)| names[2..].join(", "));
            return Err(invalid(format!("{function} takes these intervals: {}", parameters.unwrap_or_default())));
        }
    };
    if step <= 0 || size <= 0 {
        return Err(invalid(format!("{function} needs intervals above zero")));
    }
    if function == "CUMULATE" && size % step != 0 {
        return Err(invalid("CUMULATE needs a size that is a multiple of its step"));
    }
    if size / step > MAX_WINDOWS_PER_ROW {
        let cause = format!("{function} would put each row into more than {MAX_WINDOWS_PER_ROW} windows");
        return Err(refuse(cause, "use a larger slide or step"));
    }
    Ok(window)
}
