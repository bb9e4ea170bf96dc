//! Table functions. A call gives an array of rows, so `LATERAL TABLE(f(x))` is planned as `UNNEST(f(x))`.

use crate::environment::Environment;
use crate::errors::{carry, explain_error};
use crate::extension::{Kind, Relation};
use crate::functions::udf;
use crate::normalize::upper_name;
use crate::relations::Scope;
use crate::using::has;
use datafusion::common::tree_node::{Transformed, TreeNode};
use datafusion::common::{self, DFSchema, UnnestOptions};
use datafusion::functions::core::expr_fn::get_field;
use datafusion::functions_nested::expr_fn::array_empty;
use datafusion::logical_expr::planner::{PlannedRelation, RelationPlanner, RelationPlannerContext, RelationPlanning};
use datafusion::logical_expr::{self as df, ExprSchemable, JoinType, LogicalPlan, LogicalPlanBuilder};
use datafusion::sql::sqlparser::ast::{Expr, FunctionArg, FunctionArgExpr, FunctionArguments, ObjectName, TableFactor};
use keystead_sql_syntax::calls::call;
use keystead_sql_syntax::{invalid, refuse, unknown};
use keystead_sql_types::data::SqlType;
use keystead_sql_types::functions::Functions;
use keystead_sql_types::functions::workers::FunctionKind;
use keystead_stream::{Error, Result};
use std::sync::Arc;

/// The function that numbers the rows of `UNNEST`.
pub(crate) const ORDINALITY: &str = "with ordinality";
const ELEMENTS: &str = "$elements";

fn parts(expr: &Expr) -> Option<(&ObjectName, &[FunctionArg])> {
    let Expr::Function(function) = expr else { return None };
    let FunctionArguments::List(list) = &function.args else { return None };
    Some((&function.name, &list.args))
}

fn positional(argument: &FunctionArg) -> Option<&Expr> {
    if let FunctionArg::Unnamed(FunctionArgExpr::Expr(value)) = argument { Some(value) } else { None }
}

/// Replaces a call of a table function, in any of its spellings.
pub(crate) fn rewrite(factor: &mut TableFactor, environment: &Environment) -> Result<()> {
    let (called, alias) = match &*factor {
        TableFactor::Function { name, args, alias, with_ordinality: false, .. } => match &args[..] {
            [only] if upper_name(name) == "TABLE" => (positional(only).and_then(parts), alias),
            _ => (Some((name, &args[..])), alias),
        },
        TableFactor::TableFunction { expr, alias } => (parts(expr), alias),
        TableFactor::Table { name, args: Some(list), alias, with_ordinality: false, sample: None, .. } => {
            (Some((name, &list.args[..])), alias)
        }
        _ => return Ok(()),
    };
    let (Some((name, arguments)), known) = (called, environment.state.scalar_functions()) else { return Ok(()) };
    let [table, process] = [FunctionKind::Table, FunctionKind::Process].map(|kind| kind.key(&upper_name(name)));
    if known.contains_key(&table) {
        let arguments: Option<Vec<Expr>> = arguments.iter().map(|argument| positional(argument).cloned()).collect();
        let arguments = arguments.ok_or_else(|| invalid(format!("`{name}` takes its arguments by position")))?;
        let (alias, array_exprs) = (alias.clone(), vec![call(&table, arguments)]);
        *factor = TableFactor::UNNEST {
            alias,
            array_exprs,
            with_offset: false,
            with_offset_alias: None,
            with_ordinality: false,
        };
    } else if known.contains_key(&process) && !environment.is_streaming {
        let cause = format!("the process function `{name}` needs a table as its first argument");
        return Err(refuse(cause, "write TABLE before the name or the subquery"));
    } else if keystead_sql_batch::is_graph_function(&upper_name(name)) && !known.contains_key(&process) {
        let cause = format!("`{name}` needs its edges as the first argument, and cannot be LATERAL");
        return Err(refuse(cause, "write TABLE name, or (SELECT source, target FROM ...)"));
    } else if matches!(factor, TableFactor::Function { .. }) && upper_name(name) != "UNNEST" {
        return Err(no_table_function(environment, name, &[]));
    }
    Ok(())
}

pub(crate) fn no_table_function(environment: &Environment, name: &ObjectName, built_in: &[&str]) -> Error {
    let own = environment.state.scalar_functions().keys().filter_map(|key| Some(key.split_once(':')?.1));
    let error = unknown("table function", &name.to_string(), own.chain(built_in.iter().copied()));
    match error.remedy().to_owned() {
        near if near.ends_with('?') => error,
        none if none.is_empty() => error.with_remedy("deploy its app; SHOW USER FUNCTIONS lists those that exist"),
        known => error.with_remedy(format!("{known}, or deploy its app")),
    }
}

/// Leaves such an `UNNEST` in a batch query to [`unnest_all`]. DataFusion's cannot read the tables before it.
#[derive(Debug)]
pub(crate) struct BatchTables(pub(crate) Arc<Environment>);

impl RelationPlanner for BatchTables {
    fn plan_relation(
        &self,
        factor: TableFactor,
        context: &mut dyn RelationPlannerContext,
    ) -> common::Result<RelationPlanning> {
        let is_own = |name: String| name == ORDINALITY || name.starts_with(&FunctionKind::Table.key(""));
        let is_call =
            |array: &Expr| parts(array).is_some_and(|(name, _)| is_own(name.to_string())) || reads_columns(array);
        match &factor {
            TableFactor::UNNEST { array_exprs, alias, .. } if array_exprs.iter().any(is_call) => {
                let plan = Scope { environment: &self.0, context }.elements(array_exprs.clone(), alias.clone());
                Ok(RelationPlanning::Planned(Box::new(PlannedRelation::new(plan.map_err(carry)?, None))))
            }
            _ => Ok(RelationPlanning::Original(Box::new(factor))),
        }
    }
}

/// Whether it names a column, and has no subquery whose column that might be.
fn reads_columns(array: &Expr) -> bool {
    let is_query = |part: &Expr| matches!(part, Expr::Subquery(_) | Expr::InSubquery { .. } | Expr::Exists { .. });
    has(array, &|part| matches!(part, Expr::Identifier(_) | Expr::CompoundIdentifier(_))) && !has(array, &is_query)
}

/// The refusal of an `UNNEST` that reads other columns than those of the tables before it.
pub(crate) fn check_scope(array: &df::Expr, left: &DFSchema) -> Result<()> {
    let is_foreign =
        |part: &df::Expr| Ok(matches!(part, df::Expr::OuterReferenceColumn(_, it) if !left.has_column(it)));
    if array.exists(is_foreign).map_err(explain_error)? {
        let remedy = "write FROM t CROSS JOIN UNNEST(column), or in a subquery FROM (SELECT t.column AS a), UNNEST(a)";
        return Err(refuse("UNNEST can read only the tables that it is joined to", remedy));
    }
    Ok(())
}

fn array_of(plan: &LogicalPlan) -> Option<&df::Expr> {
    if let Kind::Elements(array) = &*Relation::of(plan)?.kind { Some(array) } else { None }
}

pub(crate) fn unnest_all(plan: LogicalPlan, functions: &Functions) -> Result<LogicalPlan> {
    let replace = |plan: LogicalPlan| {
        let unnested = if let Some(array) = array_of(&plan) {
            unnest(LogicalPlanBuilder::empty(true), array, plan.schema(), false, functions)?
        } else if let LogicalPlan::Join(join) = &plan
            && let Some(array) = array_of(&join.right)
        {
            let (filter, is_outer) =
                (join.filter.clone().filter(|it| *it != df::lit(true)), join.join_type == JoinType::Left);
            if !join.on.is_empty() || join.join_type != JoinType::Inner && (!is_outer || filter.is_some()) {
                return Err(carry(invalid(
                    "UNNEST or a table function needs a comma, JOIN with ON, or LEFT JOIN with ON TRUE",
                )));
            }
            let rows = unnest(Arc::clone(&join.left).into(), array, join.right.schema(), is_outer, functions)?;
            filter.into_iter().try_fold(rows, LogicalPlanBuilder::filter)?
        } else {
            return Ok(Transformed::no(plan));
        };
        unnested.build().map(Transformed::yes)
    };
    Ok(plan.transform_down_with_subqueries(replace).map_err(explain_error)?.data)
}

fn unnest(
    left: LogicalPlanBuilder,
    array: &df::Expr,
    right: &DFSchema,
    is_outer: bool,
    functions: &Functions,
) -> common::Result<LogicalPlanBuilder> {
    let own = |expr| match expr {
        df::Expr::OuterReferenceColumn(_, column) => Ok(Transformed::yes(df::Expr::Column(column))),
        other => Ok(Transformed::no(other)),
    };
    check_scope(array, left.schema()).map_err(carry)?;
    let (mut array, columns, elements) =
        (array.clone().transform(own)?.data, left.schema().columns(), df::ident(ELEMENTS));
    let ty = SqlType::from_arrow(&array.get_type(left.schema())?).map_err(carry)?;
    if let SqlType::Multiset(_) = ty {
        array = udf::new("multiset elements", functions).call(vec![array]);
    }
    if !matches!(ty, SqlType::Array(element) | SqlType::Multiset(element) if matches!(*element, SqlType::Row(_))) {
        // This makes rows of other elements. Their last field is not read.
        array = udf::new(ORDINALITY, functions).call(vec![array]);
    }
    let SqlType::Array(row) = SqlType::from_arrow(&array.get_type(left.schema())?).map_err(carry)? else {
        return common::plan_err!("a table function returns an array");
    };
    let field = |(field, name): (&keystead_sql_types::data::Column, common::Column)| {
        get_field(elements.clone(), &field.name).alias_qualified(name.relation, name.name)
    };
    let with = |more: Vec<df::Expr>| columns.iter().cloned().map(df::Expr::Column).chain(more);
    // DataFusion keeps the row of a NULL, but not that of an empty array.
    let unless_empty = df::when(!array_empty(elements.clone()), elements.clone()).end()?;
    left.project(with(vec![array.alias(ELEMENTS)]))?
        .project(with(vec![if is_outer { unless_empty.alias(ELEMENTS) } else { elements.clone() }]))?
        .unnest_column_with_options(
            common::Column::new_unqualified(ELEMENTS),
            UnnestOptions::new().with_preserve_nulls(is_outer),
        )?
        .project(with(row.fields().iter().zip(right.columns()).map(field).collect()))
}
