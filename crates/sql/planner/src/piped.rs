//! The part of a batch query that a pipeline computes: a connector's table, or all of a query with Flink's own
//! relations, such as windows, up to its `ORDER BY`.

use super::environment::Environment;
use super::errors::explain_error;
use super::lower::Graph;
use super::resolve::Resolver;
use super::subqueries::has_subquery;
use super::{Parameter, Settings, Tables, optimize};
use crate::catalog::Catalog;
use crate::expr::from_datafusion;
use datafusion::arrow::datatypes::SchemaRef;
use datafusion::catalog::TableProvider;
use datafusion::common::tree_node::{Transformed, TreeNode, TreeNodeRecursion::Jump};
use datafusion::datasource::provider_as_source;
use datafusion::logical_expr::expr_rewriter::unnormalize_col;
use datafusion::logical_expr::{Expr, LogicalPlan, LogicalPlanBuilder, ident, lit};
use keystead_sql_streaming::plan::{Op, Plan};
use keystead_sql_streaming::tables::Connectors;
use keystead_sql_streaming::{dataflow, operators};
use keystead_sql_syntax::{Query, on_large_stack};
use keystead_sql_types::functions::Functions;
use keystead_stream::{ErrorKind, Result};
use std::sync::Arc;

pub struct Piped {
    functions: Functions,
    connectors: Connectors,
    settings: Settings,
    /// The whole query.
    whole: LogicalPlan,
    /// What is cut from it, with columns that have distinct names and no qualifiers.
    part: LogicalPlan,
}

/// The input of a query's `ORDER BY`, or else the query.
fn unordered(plan: &LogicalPlan) -> &LogicalPlan {
    let is_column = |expr: &Expr| matches!(expr.clone().unalias(), Expr::Column(_));
    let mut below = plan;
    loop {
        below = match below {
            LogicalPlan::Sort(sort) if !sort.expr.iter().any(|key| has_subquery(&key.expr)) => return &sort.input,
            LogicalPlan::Limit(limit) => &limit.input,
            LogicalPlan::SubqueryAlias(alias) => &alias.input,
            LogicalPlan::Projection(projection) if projection.expr.iter().all(is_column) => &projection.input,
            _ => return plan,
        };
    }
}

impl Piped {
    pub fn new(
        query: &Query,
        catalog: &Catalog,
        settings: Settings,
        functions: &Functions,
        parameters: &[Parameter],
        connectors: Connectors,
    ) -> Result<Piped> {
        let planned = on_large_stack(|| {
            let environment = Environment::streaming(functions, connectors);
            let whole = Resolver::new(&environment, catalog, &Tables::new()).logical(query, Some(parameters))?;
            let whole = environment.analyze(whole)?;
            let (input, mut taken) = (unordered(&whole).clone(), Default::default());
            let columns = input.schema().columns().into_iter();
            let named =
                columns.map(|it| Expr::Column(it.clone()).alias(super::normalize::distinct_name(&it.name, &mut taken)));
            let part = LogicalPlanBuilder::from(input.clone()).project(named).and_then(LogicalPlanBuilder::build);
            Ok(Piped { functions: functions.clone(), connectors, settings, whole, part: part.map_err(explain_error)? })
        });
        planned.map_err(|error| query.locate(error))
    }

    /// Those of the part. A pipeline may give `NULL` in any.
    pub fn schema(&self) -> SchemaRef {
        let fields = self.part.schema().fields().iter().map(|field| field.as_ref().clone().with_nullable(true));
        Arc::new(datafusion::arrow::datatypes::Schema::new(Vec::from_iter(fields)))
    }

    /// The whole query, with a table in place of the part.
    pub fn around(&self, table: Arc<dyn TableProvider>) -> datafusion::error::Result<LogicalPlan> {
        let cut = unordered(&self.whole);
        let names = self.part.schema().columns().into_iter().zip(cut.schema().columns());
        let restored = names.map(|(own, old)| Expr::Column(own).alias_qualified(old.relation, old.name));
        let rows = LogicalPlanBuilder::scan("pipeline", provider_as_source(table), None)?.project(restored)?.build()?;
        let replaced = self.whole.clone().transform_down_up(
            |node| Ok(if node == *cut { Transformed::new(rows.clone(), true, Jump) } else { Transformed::no(node) }),
            |node| node.recompute_schema().map(Transformed::yes),
        );
        Ok(replaced?.data)
    }

    /// Whether a pipeline gives a condition the value that the query would.
    pub fn takes(&self, filter: &Expr) -> bool {
        let converted = from_datafusion(&unnormalize_col(filter.clone()), self.part.schema(), &self.functions);
        converted.is_ok_and(|filter| !filter.is_volatile() && !filter.calls_workers())
    }

    /// The pipeline that gives some columns of the part, or one constant in place of none.
    pub fn plan(&self, columns: &[usize], filters: &[Expr]) -> Result<Plan> {
        let names = columns.iter().map(|at| ident(self.part.schema().field(*at).name()));
        let values = Vec::from_iter(names.chain(columns.is_empty().then(|| lit(true))));
        let mut conditions = filters.iter().cloned().map(unnormalize_col);
        let rows = conditions.try_fold(LogicalPlanBuilder::from(self.part.clone()), LogicalPlanBuilder::filter);
        let rows = rows.and_then(|rows| rows.project(values)?.build()).map_err(explain_error)?;
        let attempt = |is_second_try| {
            let mut graph = Graph::new(&self.functions, self.connectors);
            (graph.is_batch, graph.is_second_try) = (true, is_second_try);
            let last = graph.lower_query(&optimize::optimize(rows.clone())?)?;
            graph.add_sink(Op::Collect, last, graph.columns(last).to_vec());
            let mut plan = self.settings.plan(graph.finish()?);
            keystead_sql_streaming::batch::piped::read_once(&mut plan, self.connectors)?;
            operators::check(&plan, &self.functions)?;
            dataflow::build(&plan, &self.functions, self.connectors).map(|_| plan)
        };
        on_large_stack(|| {
            attempt(false).or_else(|error| if error.kind() == ErrorKind::Invalid { attempt(true) } else { Err(error) })
        })
    }
}
