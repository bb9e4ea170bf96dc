//! Resolves `*` and the bare names of keys over joins with `USING` or `NATURAL`, by naming their columns in the query.
//!
//! DataFusion refuses a key's bare name in most clauses, or takes it for a column of an outer query. For `*` it may keep
//! the right side's key of a left join, or drop a column that is a key only in a subquery. Where it is right, the
//! rewritten query has the same plan, on which savepoints depend.

mod names;
mod outputs;
mod source;
mod wildcards;

pub(super) use source::has;

use super::environment::Provider;
use super::errors::NO_QUALIFIER;
use datafusion::common::tree_node::{TreeNode, TreeNodeRecursion};
use datafusion::common::{self, DFSchemaRef};
use datafusion::logical_expr::planner::{PlannedRelation, RelationPlanner, RelationPlannerContext, RelationPlanning};
use datafusion::logical_expr::{Expr, LogicalPlan};
use datafusion::sql::sqlparser::ast::{
    Ident, Query, Select, Statement, TableAlias, TableAliasColumnDef, TableFactor, VisitorMut,
};
use keystead_sql_batch::corrections::scopes::{alias_mut, factors};
use keystead_sql_batch::visit::visit;
use keystead_stream::{Error, Result};
use parking_lot::Mutex;
use std::collections::BTreeMap;
use std::ops::ControlFlow;
use std::sync::Arc;

/// A table's number follows this, as the last column of its alias. It is also the alias of a table that has none.
const MARK: &str = "$table ";

/// The columns of the tables in `FROM`, by their numbers.
type Columns = BTreeMap<usize, DFSchemaRef>;

/// Whether DataFusion may have taken a name that a subquery has for a column of the outer query.
pub(super) fn skips_inner_name(plan: &LogicalPlan) -> bool {
    has_outer_name(plan, may_skip)
}

/// The same for a name that is ambiguous in a node's own inputs, as in `WHERE`, `ON` and the select list.
pub(super) fn skips_ambiguous_name(plan: &LogicalPlan) -> bool {
    has_outer_name(plan, |node, name| count_in_inputs(node, name) > 1)
}

fn count_in_inputs(node: &LogicalPlan, name: &str) -> usize {
    let fields = node.inputs().into_iter().flat_map(|input| input.schema().fields().iter());
    fields.filter(|field| field.name() == name).count()
}

fn has_outer_name(plan: &LogicalPlan, is_wanted: fn(&LogicalPlan, &str) -> bool) -> bool {
    let search = plan.apply_with_subqueries(|node| {
        node.apply_expressions(|expr| {
            expr.apply(|part| match part {
                Expr::OuterReferenceColumn(_, column) if is_wanted(node, &column.name) => Ok(TreeNodeRecursion::Stop),
                _ => Ok(TreeNodeRecursion::Continue),
            })
        })
    });
    matches!(search, Ok(TreeNodeRecursion::Stop))
}

/// DataFusion skips a name that is ambiguous in `FROM`, which may lie below a projection or an aggregate. In the
/// `ORDER BY` of a select in parentheses, it skips any name that is not selected.
fn may_skip(node: &LogicalPlan, name: &str) -> bool {
    let least = if matches!(node, LogicalPlan::Sort(_)) { 1 } else { 2 };
    let chain =
        std::iter::successors(Some(node), |above| if let [only] = above.inputs()[..] { Some(only) } else { None });
    chain
        .take_while(|below| !matches!(below, LogicalPlan::SubqueryAlias(_)))
        .any(|below| count_in_inputs(below, name) >= least)
}

/// Whether DataFusion may have failed on `row.*`, on a name that `*` repeats, on a field of an outer query's row, or
/// on a name in a lateral table that the outer query has too.
pub(super) fn may_be_spelled_out(error: &Error, has_lateral: bool) -> bool {
    let causes = [NO_QUALIFIER, "Qualified wildcard", "unique expression names", "ambiguous", "Nested identifiers"];
    causes.iter().chain(has_lateral.then_some(&"there is no column")).any(|cause| error.cause().contains(cause))
}

/// The query with its keys named. With `spells_out`, the forms of [`may_be_spelled_out`] are replaced too.
///
/// Only planning shows a table's columns, and it stops at the first name that it cannot resolve. So planning and naming
/// alternate until nothing changes. The caller's own planning reports any error that remains.
pub(super) fn with_named_keys(mut query: Query, provider: &Provider<'_>, spells_out: bool) -> Result<Query> {
    let (mut marks, recorder) = (Marks(0), Arc::new(Recorder::default()));
    visit(&mut query, &mut marks)?;
    let relations = [&[recorder.clone() as Arc<dyn RelationPlanner>], &provider.relations[..]].concat();
    let (provider, mut named) = (Provider { relations, ..*provider }, query.clone());
    // Each round settles the columns of at least one further table.
    for _ in 0..=marks.0 {
        keystead_sql_types::budget::check()?;
        let known = recorder.0.lock().len();
        drop(provider.planner().sql_statement_to_plan(Statement::Query(Box::new(named.clone()))));
        let (mut next, columns) = (query.clone(), recorder.0.lock());
        keystead_sql_batch::budget::allow_inputs(columns.len() - known);
        names::resolve(&mut next, &columns, &provider, spells_out)?;
        if std::mem::replace(&mut named, next) == named {
            break;
        }
    }
    visit(&mut named, &mut Unmarks).map(|()| named)
}

fn number_of(factor: &mut TableFactor) -> Option<usize> {
    alias_mut(factor)?.as_ref()?.columns.last()?.name.value.strip_prefix(MARK)?.parse().ok()
}

fn unmark(factor: &mut TableFactor) -> Option<usize> {
    let (number, alias) = (number_of(factor)?, alias_mut(factor)?);
    alias.as_mut()?.columns.pop();
    alias.take_if(|alias| alias.name.value == MARK);
    Some(number)
}

/// Numbers the tables of each select.
struct Marks(usize);

impl Marks {
    fn mark(&mut self, factor: &mut TableFactor) {
        if let TableFactor::NestedJoin { table_with_joins, .. } = factor {
            factors(std::slice::from_mut(&mut **table_with_joins)).into_iter().for_each(|inner| self.mark(inner));
        }
        let Some(alias) = alias_mut(factor) else { return };
        let unnamed = || TableAlias { explicit: true, name: Ident::new(MARK), columns: Vec::new(), at: None };
        alias.get_or_insert_with(unnamed).columns.push(TableAliasColumnDef::from_name(format!("{MARK}{}", self.0)));
        self.0 += 1;
    }
}

impl VisitorMut for Marks {
    type Break = Error;

    fn pre_visit_select(&mut self, select: &mut Select) -> ControlFlow<Error> {
        factors(&mut select.from).into_iter().for_each(|factor| self.mark(factor));
        ControlFlow::Continue(())
    }
}

struct Unmarks;

impl VisitorMut for Unmarks {
    type Break = Error;

    fn pre_visit_table_factor(&mut self, factor: &mut TableFactor) -> ControlFlow<Error> {
        unmark(factor);
        ControlFlow::Continue(())
    }
}

/// Notes the columns of each numbered table that is planned.
#[derive(Debug, Default)]
struct Recorder(Mutex<Columns>);

impl RelationPlanner for Recorder {
    fn plan_relation(
        &self,
        mut factor: TableFactor,
        context: &mut dyn RelationPlannerContext,
    ) -> common::Result<RelationPlanning> {
        let Some(number) = unmark(&mut factor) else { return Ok(RelationPlanning::Original(Box::new(factor))) };
        keystead_sql_types::budget::check().map_err(super::carry)?;
        let plan = context.plan(factor)?;
        self.0.lock().insert(number, Arc::clone(plan.schema()));
        Ok(RelationPlanning::Planned(Box::new(PlannedRelation::new(plan, None))))
    }
}
