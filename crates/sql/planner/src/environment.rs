//! What DataFusion's planner needs from us: functions, tables and options.

use super::errors::explain_error;
use super::{common_types, markers, optimize, passes};
use crate::expr::from_datafusion;
use crate::functions::{default_session, install};
use datafusion::arrow::datatypes::DataType;
use datafusion::common::config::ConfigOptions;
use datafusion::common::{DFSchema, TableReference, plan_datafusion_err};
use datafusion::execution::{SessionState, SessionStateBuilder};
use datafusion::logical_expr::planner::{ContextProvider, ExprPlanner, RelationPlanner, TypePlanner};
use datafusion::logical_expr::{
    self as df, AggregateUDF, EmptyRelation, HigherOrderUDF, LogicalPlan, Projection, ScalarUDF, TableSource, WindowUDF,
};
use datafusion::sql::planner::{NullOrdering, ParserOptions, SqlToRel};
use keystead_sql_streaming::tables::Connectors;
use keystead_sql_syntax::invalid;
use keystead_sql_types::expr::Expr;
use keystead_sql_types::functions::Functions;
use keystead_stream::Result;
use std::collections::BTreeMap;
use std::fmt;
use std::sync::Arc;

/// The tables and views that one query reads, by the parts of their names.
pub(super) type Sources = BTreeMap<Vec<String>, Arc<dyn TableSource>>;

#[derive(Clone)]
pub(super) struct Environment {
    pub(super) state: SessionState,
    pub(super) functions: Functions,
    /// Those of the tables that are read or written as streams.
    pub(super) connectors: Connectors,
    pub(super) is_streaming: bool,
    types: Option<Arc<dyn TypePlanner>>,
}

impl fmt::Debug for Environment {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Environment").finish_non_exhaustive()
    }
}

impl Environment {
    pub(super) fn streaming(functions: &Functions, connectors: Connectors) -> Arc<Self> {
        let mut builder = install(functions, default_session());
        markers::install(&mut builder);
        // `lower` knows the value of GROUPING() in each set, so it needs no bit arithmetic.
        builder.analyzer().get_or_insert_default().rules.retain(|rule| rule.name() != "resolve_grouping_function");
        let types = builder.type_planner().clone();
        Arc::new(Environment {
            state: builder.build(),
            functions: functions.clone(),
            connectors,
            is_streaming: true,
            types,
        })
    }

    pub(super) fn batch(state: &SessionState) -> Arc<Self> {
        let types = SessionStateBuilder::new_from_existing(state.clone()).type_planner().clone();
        Arc::new(Environment {
            state: state.clone(),
            functions: Functions::default().in_zone(crate::functions::udf::zone_of(state)),
            connectors: Connectors::default(),
            is_streaming: false,
            types,
        })
    }

    /// Resolves the types of a plan.
    pub(super) fn analyze(&self, plan: LogicalPlan) -> Result<LogicalPlan> {
        let plan = markers::assign_group_windows(common_types::corrected(plan))?;
        passes::analyze(self.state.analyzer(), plan, self.state.config_options()).map_err(explain_error)
    }

    /// Types, simplifies and converts an expression that is not part of a logical plan.
    pub(super) fn expression(&self, expr: df::Expr, schema: &DFSchema) -> Result<Expr> {
        Ok(self.typed(expr, schema)?.0)
    }

    /// The same with its type, which tells instants from local times.
    pub(super) fn typed(&self, expr: df::Expr, schema: &DFSchema) -> Result<(Expr, DataType)> {
        let projection = Projection::try_new(vec![expr.alias("$value")], placeholder(schema)).map_err(explain_error)?;
        let plan = optimize::simplify(self.analyze(LogicalPlan::Projection(projection))?)?;
        match plan.expressions().first() {
            Some(expr) => {
                Ok((from_datafusion(expr, schema, &self.functions)?, plan.schema().field(0).data_type().clone()))
            }
            None => Err(invalid("expected an expression")),
        }
    }

    pub(super) fn function_names(&self) -> Vec<String> {
        let state = &self.state;
        let mut names = self.functions.names();
        names.extend(state.aggregate_functions().keys().chain(state.window_functions().keys()).cloned());
        if !self.is_streaming {
            names.extend(state.scalar_functions().keys().cloned());
        }
        names.retain(|name| !name.contains(':'));
        names.iter_mut().for_each(|name| name.make_ascii_lowercase());
        names
    }
}

impl keystead_sql_batch::Typing for Environment {
    fn analyze(&self, plan: LogicalPlan) -> Result<LogicalPlan> {
        let plan = super::subqueries::standardize(plan, self).map_err(explain_error)?;
        Environment::analyze(self, super::workers::lateral::unnest_all(plan, &self.functions)?)
    }

    fn constant(&self, expr: df::Expr) -> Result<Option<super::Parameter>> {
        Ok(if let Expr::Literal(value, ty) = self.expression(expr, &DFSchema::empty())? {
            Some((value, ty))
        } else {
            None
        })
    }
}

/// An input that has only a schema.
pub(super) fn placeholder(schema: &DFSchema) -> Arc<LogicalPlan> {
    Arc::new(LogicalPlan::EmptyRelation(EmptyRelation { produce_one_row: true, schema: Arc::new(schema.clone()) }))
}

pub(super) struct Provider<'a> {
    pub(super) environment: &'a Environment,
    pub(super) sources: &'a Sources,
    pub(super) relations: Vec<Arc<dyn RelationPlanner>>,
}

impl Provider<'_> {
    pub(super) fn planner(&self) -> SqlToRel<'_, Self> {
        let options = ParserOptions::new()
            .with_enable_ident_normalization(false)
            .with_parse_float_as_decimal(true)
            .with_map_string_types_to_utf8view(false)
            .with_default_null_ordering(NullOrdering::NullsMin)
            .with_collect_spans(true);
        SqlToRel::new_with_options(self, options)
    }
}

impl ContextProvider for Provider<'_> {
    fn get_table_source(&self, name: TableReference) -> datafusion::common::Result<Arc<dyn TableSource>> {
        self.sources.get(&name.to_vec()).cloned().ok_or_else(|| plan_datafusion_err!("there is no table `{name}`"))
    }

    fn get_table_function_source(
        &self,
        name: &str,
        _arguments: Vec<df::Expr>,
    ) -> datafusion::common::Result<Arc<dyn TableSource>> {
        Err(plan_datafusion_err!("there is no table function `{name}`"))
    }

    fn get_expr_planners(&self) -> &[Arc<dyn ExprPlanner>] {
        self.environment.state.expr_planners()
    }

    fn get_relation_planners(&self) -> &[Arc<dyn RelationPlanner>] {
        &self.relations
    }

    fn get_type_planner(&self) -> Option<Arc<dyn TypePlanner>> {
        self.environment.types.clone()
    }

    fn get_function_meta(&self, name: &str) -> Option<Arc<ScalarUDF>> {
        let function = self.environment.state.scalar_functions().get(name)?;
        // `lower` tells the calls in the text apart by these copies.
        let is_random = matches!(name, "rand" | "rand_integer" | "uuid");
        Some(if is_random { Arc::new(ScalarUDF::clone(function)) } else { Arc::clone(function) })
    }

    fn get_higher_order_meta(&self, _name: &str) -> Option<Arc<HigherOrderUDF>> {
        None
    }

    fn get_aggregate_meta(&self, name: &str) -> Option<Arc<AggregateUDF>> {
        self.environment.state.aggregate_functions().get(name).cloned()
    }

    fn get_window_meta(&self, name: &str) -> Option<Arc<WindowUDF>> {
        self.environment.state.window_functions().get(name).cloned()
    }

    fn get_variable_type(&self, _names: &[String]) -> Option<DataType> {
        None
    }

    fn options(&self) -> &ConfigOptions {
        self.environment.state.config_options()
    }

    fn udf_names(&self) -> Vec<String> {
        self.environment.state.scalar_functions().keys().cloned().collect()
    }

    fn higher_order_function_names(&self) -> Vec<String> {
        Vec::new()
    }

    fn udaf_names(&self) -> Vec<String> {
        self.environment.state.aggregate_functions().keys().cloned().collect()
    }

    fn udwf_names(&self) -> Vec<String> {
        self.environment.state.window_functions().keys().cloned().collect()
    }
}
