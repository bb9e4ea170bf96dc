//! Plans the tables that [`mark`](crate::mark) has put into a query.

use crate::pending::{Kind, Pending};
use crate::syntax::{ALL, DISTINCT, GRAPH, WORK, only_part, positional};
use crate::{carry, graphs, refuse, refused};
use datafusion::arrow::datatypes::{DataType, Field};
use datafusion::common::tree_node::{TreeNode, TreeNodeRecursion};
use datafusion::common::{DFSchema, Result};
use datafusion::logical_expr::planner::{PlannedRelation, RelationPlanner, RelationPlannerContext, RelationPlanning};
use datafusion::logical_expr::{Expr, LogicalPlan};
use datafusion::sql::sqlparser::ast::{self, FunctionArg, FunctionArgExpr, TableFactor};
use keystead_sql_streaming::data::{SqlType, Value, instants};
use std::collections::BTreeSet;
use std::fmt::Debug;
use std::sync::Arc;

/// What only the whole planner can tell.
pub trait Typing: Debug + Send + Sync {
    /// The plan with its final types.
    fn analyze(&self, plan: LogicalPlan) -> keystead_stream::Result<LogicalPlan>;

    /// The value of an expression, if it is a constant.
    fn constant(&self, expr: Expr) -> keystead_stream::Result<Option<(Value, SqlType)>>;
}

#[derive(Debug)]
pub struct Planner {
    pub typing: Arc<dyn Typing>,
    /// A streaming query can have no stages.
    pub is_streaming: bool,
}

type Context<'a> = &'a mut dyn RelationPlannerContext;

fn mark_of(factor: &TableFactor) -> Option<(&'static str, String)> {
    let name = match factor {
        TableFactor::Derived { alias: Some(alias), .. } => &alias.name,
        TableFactor::Table { name, args: Some(_), .. } => only_part(name)?,
        _ => return None,
    };
    [WORK, ALL, DISTINCT, GRAPH].into_iter().find_map(|mark| Some((mark, name.value.strip_prefix(mark)?.to_owned())))
}

impl RelationPlanner for Planner {
    fn plan_relation(&self, factor: TableFactor, context: Context<'_>) -> Result<RelationPlanning> {
        let Some((mark, name)) = mark_of(&factor) else { return Ok(RelationPlanning::Original(Box::new(factor))) };
        if self.is_streaming {
            let what = if mark == GRAPH { &name } else { "WITH RECURSIVE" };
            return refused(
                format!("`{what}` cannot be read as a stream"),
                "insert its rows into a table, and read that",
            );
        }
        let (plan, alias) = match factor {
            TableFactor::Derived { subquery, alias, .. } if mark == WORK => {
                let first = input(subquery, &name, context)?;
                // As in Postgres, a plain NULL is text.
                let typed = |it: Field| if it.data_type().is_null() { it.with_data_type(DataType::Utf8) } else { it };
                (Pending::plan(Kind::Work, name, self.fields(&first)?.into_iter().map(typed).collect(), first)?, alias)
            }
            TableFactor::Derived { subquery, alias, .. } => {
                (recursion(input(subquery, &name, context)?, name, mark == DISTINCT)?, alias)
            }
            TableFactor::Table { args, alias, .. } => {
                (self.graph(name, &args.map(|list| list.args).unwrap_or_default(), context)?, alias)
            }
            other => return Ok(RelationPlanning::Original(Box::new(other))),
        };
        Ok(RelationPlanning::Planned(Box::new(PlannedRelation::new(plan, alias))))
    }
}

/// A stage runs once, and not for each row of a query around it.
fn input(subquery: Box<ast::Query>, name: &str, context: Context<'_>) -> Result<LogicalPlan> {
    let plan = context.plan(TableFactor::Derived { lateral: false, subquery, alias: None, sample: None })?;
    plan.apply(|node| match node {
        LogicalPlan::Subquery(_) => Ok(TreeNodeRecursion::Jump),
        _ if node.contains_outer_reference() => {
            refused(format!("`{name}` cannot read the columns of an outer query"), "join its rows to that query")
        }
        _ => Ok(TreeNodeRecursion::Continue),
    })?;
    Ok(plan)
}

/// The columns of the work table `own` in a stage's input, which must have no other.
fn work_of(input: &LogicalPlan, own: Option<&str>) -> Result<Option<Vec<Field>>> {
    let mut found = None;
    input.apply_with_subqueries(|node| match Pending::of(node) {
        Some(work @ Pending { kind: Kind::Work, .. }) if own == Some(&work.name) => {
            found = Some(node.schema().fields().iter().map(|field| Field::clone(field)).collect());
            Ok(TreeNodeRecursion::Continue)
        }
        Some(Pending { kind: Kind::Work, name, .. }) => refused(
            format!("`{name}` is read inside another recursive query or a graph function"),
            "compute that part by itself, and join it",
        ),
        Some(_) => Ok(TreeNodeRecursion::Jump),
        None => Ok(TreeNodeRecursion::Continue),
    })?;
    Ok(found)
}

fn recursion(step: LogicalPlan, name: String, is_distinct: bool) -> Result<LogicalPlan> {
    let Some(fields) = work_of(&step, Some(&name))? else {
        return refused(format!("the step of `{name}` does not use its rows"), "leave out RECURSIVE");
    };
    let (first, second) = (fields.len(), step.schema().fields().len());
    if first != second {
        return refused(
            format!("the two parts of `{name}` have {first} and {second} columns"),
            "select as many in both",
        );
    }
    Pending::plan(Kind::Recursion { is_distinct }, name, fields, step)
}

impl Planner {
    /// The columns of a plan, with distinct names and the types in which tables hold them.
    fn fields(&self, plan: &LogicalPlan) -> Result<Vec<Field>> {
        // It fails while parameters have no values. Any other error comes again with the whole query.
        let (analyzed, mut taken) = (self.typing.analyze(plan.clone()), BTreeSet::new());
        let field = |field: &Arc<Field>| {
            let (mut name, ty): (_, &DataType) = (field.name().clone(), field.data_type());
            while !taken.insert(name.clone()) {
                name.push('0');
            }
            Ok(Field::new(name, instants::like(&SqlType::from_arrow(ty).map_err(carry)?.to_arrow(), ty), true))
        };
        analyzed.as_ref().unwrap_or(plan).schema().fields().iter().map(field).collect()
    }

    fn graph(&self, name: String, arguments: &[FunctionArg], context: Context<'_>) -> Result<LogicalPlan> {
        let usage = || {
            let remedy = format!("write {name}(TABLE edges, DESCRIPTOR(source, target), option => value)");
            carry(refuse(format!("`{name}` takes a table, a DESCRIPTOR and named constants"), remedy))
        };
        let Some(ast::Expr::Subquery(edges)) = arguments.first().and_then(positional) else { return Err(usage()) };
        let (edges, mut options) = (input(edges.clone(), &name, context)?, Vec::new());
        work_of(&edges, None)?;
        for argument in &arguments[1..] {
            let FunctionArg::Named { name, arg: FunctionArgExpr::Expr(value), .. } = argument else {
                return Err(usage());
            };
            let value = context.sql_to_expr(value.clone(), &DFSchema::empty())?;
            // Only a statement that is being described still has them.
            if !value.exists(|part| Ok(matches!(part, Expr::Placeholder(_))))? {
                options
                    .push((name.value.to_lowercase(), self.typing.constant(value).map_err(carry)?.ok_or_else(usage)?));
            }
        }
        let call = graphs::Call::new(&name, &self.fields(&edges)?, &options).map_err(carry)?;
        let fields = call.fields();
        Pending::plan(Kind::Graph(Arc::new(call)), name, fields, edges)
    }
}
