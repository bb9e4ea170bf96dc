//! A stage in a logical plan, and its replacement with a table.

use crate::graphs::{self, RunGraph};
use crate::producer::{Producer, numbered_scan, table};
use crate::recursion::{Recursion, Work};
use datafusion::arrow::datatypes::{Field, Schema};
use datafusion::common::tree_node::Transformed;
use datafusion::common::{DFSchema, DFSchemaRef, Result};
use datafusion::datasource::provider_as_source;
use datafusion::execution::SessionState;
use datafusion::logical_expr::{Expr, Extension, LogicalPlan, UserDefinedLogicalNodeCore, ident};
use std::cmp::Ordering;
use std::fmt;
use std::hash::{Hash, Hasher};
use std::sync::Arc;

#[derive(Clone, Debug)]
pub(crate) enum Kind {
    /// The rows of a recursion's last round. Its input gives those of the first.
    Work,
    /// Its input is the step, which has a `Work` of the same name.
    Recursion { is_distinct: bool },
    /// Its input gives the edges.
    Graph(Arc<graphs::Call>),
}

#[derive(Clone, Debug)]
pub(crate) struct Pending {
    pub(crate) kind: Kind,
    pub(crate) name: String,
    input: LogicalPlan,
    schema: DFSchemaRef,
}

/// What the stages of one query run with.
pub struct Stages<'a> {
    pub state: &'a SessionState,
    pub optimize: &'a dyn Fn(LogicalPlan) -> Result<LogicalPlan>,
    /// The most rounds of a recursion that may add rows, and the setting that says so.
    pub max_rounds: (u32, &'static str),
    pub run_graph: &'a RunGraph,
}

impl Stages<'_> {
    /// Replaces the stages of a plan that is not optimised yet. Nothing runs before their tables are scanned.
    pub fn prepare(&self, plan: LogicalPlan) -> Result<LogicalPlan> {
        let mut stages = 0;
        let replace = |node: LogicalPlan| {
            let Some(Pending { kind, name, input, schema }) = Pending::of(&node).cloned() else {
                return Ok(Transformed::no(node));
            };
            let (own, columns) = (Arc::clone(schema.inner()), schema.fields().iter().map(|field| field.name()));
            let producer: Arc<dyn Producer> = match kind {
                Kind::Work => Arc::new(Work { first: input }),
                Kind::Recursion { is_distinct } => Arc::new(Recursion::new(&name, &own, input, is_distinct, self)?),
                Kind::Graph(call) => Arc::new(graphs::Job::new(call, input, self)?),
            };
            stages += 1;
            let scan = numbered_scan(&name, stages, provider_as_source(table(own, producer)));
            scan?.project(columns.map(|name| ident(name).alias(name)))?.build().map(Transformed::yes)
        };
        Ok(plan.transform_up_with_subqueries(replace)?.data)
    }
}

impl Pending {
    pub(crate) fn plan(kind: Kind, name: String, fields: Vec<Field>, input: LogicalPlan) -> Result<LogicalPlan> {
        let schema = Arc::new(DFSchema::try_from(Schema::new(fields))?);
        Ok(LogicalPlan::Extension(Extension { node: Arc::new(Pending { kind, name, input, schema }) }))
    }

    pub(crate) fn of(plan: &LogicalPlan) -> Option<&Pending> {
        let LogicalPlan::Extension(extension) = plan else { return None };
        extension.node.as_any().downcast_ref()
    }
}

impl UserDefinedLogicalNodeCore for Pending {
    fn name(&self) -> &str {
        &self.name
    }

    fn inputs(&self) -> Vec<&LogicalPlan> {
        vec![&self.input]
    }

    fn schema(&self) -> &DFSchemaRef {
        &self.schema
    }

    fn expressions(&self) -> Vec<Expr> {
        Vec::new()
    }

    fn fmt_for_explain(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.name)
    }

    fn with_exprs_and_inputs(&self, _: Vec<Expr>, mut inputs: Vec<LogicalPlan>) -> Result<Self> {
        Ok(Pending { input: inputs.swap_remove(0), ..self.clone() })
    }
}

impl PartialEq for Pending {
    fn eq(&self, other: &Self) -> bool {
        Arc::ptr_eq(&self.schema, &other.schema) && self.input == other.input
    }
}

impl Eq for Pending {}

impl PartialOrd for Pending {
    fn partial_cmp(&self, other: &Self) -> Option<Ordering> {
        (self == other).then_some(Ordering::Equal)
    }
}

impl Hash for Pending {
    fn hash<H: Hasher>(&self, state: &mut H) {
        self.input.hash(state);
    }
}
