//! The nodes that Flink's relations add to DataFusion's logical plan.
//!
//! They name their input's columns by position. That is safe because no rule in use removes or reorders columns.

use datafusion::arrow::datatypes::{Field, Metadata};
use datafusion::common::{self, DFSchema, DFSchemaRef, TableReference};
use datafusion::logical_expr::{self as df, Extension, LogicalPlan, UserDefinedLogicalNodeCore};
use keystead_sql_streaming::plan::{Match, Window};
use keystead_sql_types::data::Column;
use keystead_sql_types::data::instants::{self, Mark};
use keystead_sql_types::expr::Expr;
use std::cmp::Ordering;
use std::collections::HashSet;
use std::fmt;
use std::hash::{Hash, Hasher};
use std::sync::Arc;

#[derive(Debug)]
pub(super) enum Kind {
    /// The input's columns, then the start, end and time of each window.
    Windows { window: Window, time: usize, keys: Vec<usize> },
    /// The right side of a join `FOR SYSTEM_TIME AS OF` a column of the left side, or of `PROCTIME()`.
    Versioned(Option<common::Column>),
    /// `UNNEST` of an expression over the left side of a join. It has no input.
    Elements(df::Expr),
    /// `MATCH_RECOGNIZE`.
    Match(Pattern),
    /// A process function.
    Process(super::workers::process::Call),
}

#[derive(Debug)]
pub(super) struct Pattern {
    /// Columns that are appended to the input for `spec`.
    pub(super) computed: Vec<Expr>,
    /// The first column of `ORDER BY`.
    pub(super) time: usize,
    pub(super) spec: Match,
    /// The measures that are `MATCH_ROWTIME()`.
    pub(super) rowtime: Vec<usize>,
    /// Which timestamps of the output are instants.
    pub(super) marks: Vec<Mark>,
}

#[derive(Debug)]
pub(super) struct Relation {
    pub(super) kind: Arc<Kind>,
    pub(super) input: Option<LogicalPlan>,
    /// The columns that it adds.
    own: DFSchema,
    schema: DFSchemaRef,
}

impl Relation {
    pub(super) fn plan(
        kind: Kind,
        input: Option<LogicalPlan>,
        qualifier: Option<&str>,
        own: &[Column],
    ) -> common::Result<LogicalPlan> {
        let marks = match (&kind, &input) {
            (Kind::Windows { time, .. }, Some(input)) => {
                [vec![None, None], instants::marks(input.schema().field(*time).data_type())].concat()
            }
            (Kind::Elements(array, ..), _) => instants::marks(&df::ExprSchemable::get_type(array, &DFSchema::empty())?),
            (Kind::Match(pattern), _) => pattern.marks.clone(),
            _ => Vec::new(),
        };
        let (qualifier, mut marks) = (qualifier.map(TableReference::bare), marks.into_iter());
        let field = |it: &Column| Field::new(&it.name, instants::marked(&it.ty.to_arrow(), &mut marks), it.nullable);
        let fields = own.iter().map(field).map(|field| (qualifier.clone(), Arc::new(field))).collect();
        let own = DFSchema::new_with_metadata(fields, Metadata::default())?;
        Ok(LogicalPlan::Extension(Extension { node: Arc::new(Relation::new(Arc::new(kind), input, own)?) }))
    }

    pub(super) fn of(plan: &LogicalPlan) -> Option<&Relation> {
        let LogicalPlan::Extension(extension) = plan else { return None };
        extension.node.as_any().downcast_ref()
    }

    fn new(kind: Arc<Kind>, input: Option<LogicalPlan>, own: DFSchema) -> common::Result<Self> {
        let inherited = input
            .iter()
            .filter(|_| !matches!(*kind, Kind::Match(_) | Kind::Process(_)))
            .flat_map(|input| input.schema().iter());
        let fields = inherited.chain(own.iter()).map(|(qualifier, field)| (qualifier.cloned(), Arc::clone(field)));
        // A new schema, because the input's unique keys do not hold for copies of its rows.
        let schema = DFSchema::new_with_metadata(fields.collect(), Metadata::default())?;
        schema.check_names()?;
        Ok(Relation { kind, input, own, schema: Arc::new(schema) })
    }
}

impl UserDefinedLogicalNodeCore for Relation {
    fn name(&self) -> &str {
        match *self.kind {
            Kind::Windows { .. } => "Windows",
            Kind::Versioned(_) => "Versioned",
            Kind::Elements(_) => "Elements",
            Kind::Match(_) => "Match",
            Kind::Process(_) => "Process",
        }
    }

    fn inputs(&self) -> Vec<&LogicalPlan> {
        self.input.iter().collect()
    }

    fn schema(&self) -> &DFSchemaRef {
        &self.schema
    }

    fn expressions(&self) -> Vec<df::Expr> {
        Vec::new()
    }

    fn prevent_predicate_push_down_columns(&self) -> HashSet<String> {
        let inherited = self.schema.fields().len() - self.own.fields().len();
        let passes = |index: usize| match &*self.kind {
            // Removing some rows of a key would split its sessions.
            Kind::Windows { window: Window::Session { .. }, keys, .. } => keys.contains(&index),
            Kind::Windows { .. } => index < inherited,
            _ => false,
        };
        let fields = self.schema.fields().iter().enumerate();
        fields.filter(|(index, _)| !passes(*index)).map(|(_, field)| field.name().clone()).collect()
    }

    fn fmt_for_explain(&self, f: &mut fmt::Formatter) -> fmt::Result {
        f.write_str(self.name())
    }

    fn with_exprs_and_inputs(&self, _exprs: Vec<df::Expr>, mut inputs: Vec<LogicalPlan>) -> common::Result<Self> {
        Relation::new(Arc::clone(&self.kind), inputs.pop(), self.own.clone())
    }
}

impl PartialEq for Relation {
    fn eq(&self, other: &Self) -> bool {
        Arc::ptr_eq(&self.kind, &other.kind) && self.input == other.input
    }
}

impl Eq for Relation {}

impl PartialOrd for Relation {
    fn partial_cmp(&self, other: &Self) -> Option<Ordering> {
        (self == other).then_some(Ordering::Equal)
    }
}

impl Hash for Relation {
    fn hash<H: Hasher>(&self, state: &mut H) {
        self.input.hash(state);
    }
}
