//! Finds the tables and views of a query, and has DataFusion plan it.

use super::environment::{Environment, Provider, Sources};
use super::errors::{NO_FUNCTION, explain_error};
use super::lower::Graph;
use super::normalize::{distinct_name, normalize};
use super::relations::FlinkRelations;
use super::source::StreamSource;
use super::using;
use super::workers::lateral;
use super::{Parameter, Tables, optimize};
use crate::catalog::databases::key_of;
use crate::catalog::{Catalog, Entry, MAP_CONNECTOR, ViewEntry};
use crate::functions::udf;
use crate::migrate::views::{Selected, select_stored_columns};
use datafusion::arrow::datatypes::{DataType, SchemaRef};
use datafusion::datasource::provider_as_source;
use datafusion::logical_expr::planner::RelationPlanner;
use datafusion::logical_expr::{self as df, LogicalPlan, LogicalPlanBuilder, TableSource};
use datafusion::sql::sqlparser::ast;
use keystead_sql_batch::budget;
use keystead_sql_syntax::{MAX_VIEW_DEPTH, Name, Query, Size, refuse, unknown};
use keystead_sql_types::data::{Column, arrow};
use keystead_sql_types::functions::workers::FunctionKind;
use keystead_stream::{Error, Result};
use std::borrow::Cow;
use std::collections::{BTreeMap, BTreeSet};
use std::ops::ControlFlow;
use std::sync::Arc;

/// The options that decide what a batch query reads from a table. Others do not affect it.
const MAP_OPTIONS: [&str; 4] = ["connector", "map", "key.format", "value.format"];

pub(super) struct Resolver<'a> {
    pub(super) environment: &'a Arc<Environment>,
    pub(super) catalog: &'a Catalog,
    tables: &'a Tables,
    known: BTreeMap<Vec<String>, Resolved>,
    /// The views that are being expanded, outermost first.
    pub(super) expanding: Vec<String>,
    /// The size of the statement's queries so far.
    total: Size,
    /// The types of the last result, with their instants.
    pub(super) result: Vec<DataType>,
}

#[derive(Clone)]
struct Resolved {
    source: Arc<dyn TableSource>,
    size: Size,
    /// The length of the longest chain of views in it.
    views: usize,
}

/// A view, which DataFusion puts in place of a scan.
struct ViewSource(LogicalPlan);

impl TableSource for ViewSource {
    fn schema(&self) -> SchemaRef {
        Arc::clone(self.0.schema().inner())
    }

    fn get_logical_plan(&self) -> Option<Cow<'_, LogicalPlan>> {
        Some(Cow::Borrowed(&self.0))
    }
}

impl<'a> Resolver<'a> {
    pub(super) fn new(environment: &'a Arc<Environment>, catalog: &'a Catalog, tables: &'a Tables) -> Self {
        Resolver {
            environment,
            catalog,
            tables,
            known: BTreeMap::new(),
            expanding: Vec::new(),
            total: Size::default(),
            result: Vec::new(),
        }
    }

    pub(super) fn logical(&mut self, query: &Query, parameters: Option<&[Parameter]>) -> Result<LogicalPlan> {
        let (plan, size, _) = self.expand(query, parameters)?;
        self.total.add(size);
        self.total.check().map_err(|error| query.locate(error))?;
        Ok(plan)
    }

    /// Adds a query's operators to the graph. Returns the last one, and the columns of the result.
    pub(super) fn lower(
        &mut self,
        query: &Query,
        graph: &mut Graph,
        parameters: &[Parameter],
    ) -> Result<(usize, Vec<Column>)> {
        let plan = self.logical(query, Some(parameters))?;
        let lowered = self.analyze(plan).and_then(|plan| {
            let names = column_names(&plan);
            let node = graph.lower_query(&optimize::optimize(plan)?)?;
            let columns = graph.columns(node).iter().zip(names).map(|(column, name)| Column { name, ..column.clone() });
            Ok((node, columns.collect()))
        });
        lowered.map_err(|error| query.locate(error))
    }

    /// The columns of a query's result.
    pub(super) fn columns(&mut self, query: &Query) -> Result<Vec<Column>> {
        let plan = self.logical(query, Some(&[]))?;
        self.analyze(plan).and_then(|plan| columns(&plan)).map_err(|error| query.locate(error))
    }

    fn analyze(&mut self, plan: LogicalPlan) -> Result<LogicalPlan> {
        let plan = self.environment.analyze(plan)?;
        self.result = plan.schema().fields().iter().map(|field| field.data_type().clone()).collect();
        Ok(plan)
    }

    fn expand(&mut self, query: &Query, parameters: Option<&[Parameter]>) -> Result<(LogicalPlan, Size, usize)> {
        budget::admit(&query.text, query.tree(), parameters.unwrap_or_default())?;
        let mut tree = query.tree().clone();
        let has_using = normalize(&mut tree, self.environment, parameters).map_err(|error| query.locate(error))?;
        let (mut sources, mut views) = (Sources::new(), 0);
        let size = query.measure(&mut |parts, name| {
            let resolved = self.table(&parts, &name)?;
            sources.insert(parts, resolved.source);
            views = resolved.views.max(views);
            Ok(resolved.size)
        })?;
        size.check().map_err(|error| query.locate(error))?;
        let mut relations: Vec<Arc<dyn RelationPlanner>> = Vec::new();
        if query.has_stage() {
            let (typing, is_streaming) = (self.environment.clone(), self.environment.is_streaming);
            relations.push(Arc::new(keystead_sql_batch::Planner { typing, is_streaming }));
        }
        if self.environment.is_streaming {
            relations
                .push(Arc::new(FlinkRelations { environment: Arc::clone(self.environment), query: query.clone() }));
        } else if let ControlFlow::Break(error) =
            ast::visit_relations(query.tree(), |name| self.check_hint(query, name))
        {
            return Err(error);
        }
        let prefix = FunctionKind::Table.key("");
        let has_table_functions = || self.environment.state.scalar_functions().keys().any(|it| it.starts_with(&prefix));
        let may_unnest = !self.environment.is_streaming && (query.has_word("UNNEST") || has_table_functions());
        if may_unnest {
            relations.push(Arc::new(lateral::BatchTables(Arc::clone(self.environment))));
        }
        if let Some(row) = self.environment.state.scalar_functions().get("row") {
            relations.push(Arc::new(super::subqueries::arrays::Elements(Arc::clone(row))));
        }
        let provider = Provider { environment: self.environment, sources: &sources, relations };
        let plan_of = |tree| -> Result<LogicalPlan> {
            let plan = provider.planner().sql_statement_to_plan(ast::Statement::Query(Box::new(tree)));
            let plan = plan.map_err(|error| query.locate(suggest_function(self.environment, explain_error(error))))?;
            budget::admit_plan(&plan).map(|()| plan).map_err(explain_error)
        };
        let with_names = |spells_out| {
            plan_of(using::with_named_keys(tree.clone(), &provider, spells_out).map_err(|error| query.locate(error))?)
        };
        let plan = match has_using {
            true => with_names(false),
            false => match plan_of(tree.clone()) {
                Ok(plan) if using::skips_ambiguous_name(&plan) => with_names(false),
                // A name that has no meaning inside stays the outer query's.
                Ok(plan) if using::skips_inner_name(&plan) => match with_names(false) {
                    Err(error) if error.kind() == keystead_stream::ErrorKind::Invalid => Ok(plan),
                    named => named,
                },
                other => other,
            },
        };
        let is_retried =
            |it: &Error| using::may_be_spelled_out(it, query.has_word("LATERAL") || query.has_word("UNNEST"));
        let plan = plan.or_else(|error| if is_retried(&error) { with_names(true) } else { Err(error) })?;
        let plan =
            super::subqueries::standardize(plan, self.environment).map_err(|it| query.locate(explain_error(it)))?;
        Ok((
            if may_unnest {
                lateral::unnest_all(plan, &self.environment.functions).map_err(|error| query.locate(error))?
            } else {
                plan
            },
            size,
            views,
        ))
    }

    /// A batch query has one source for each name, so a hint must not change what it reads.
    fn check_hint(&self, query: &Query, name: &ast::ObjectName) -> ControlFlow<Error> {
        let Some(table) = name.0.last().and_then(|part| part.as_ident()) else { return ControlFlow::Continue(()) };
        let parts = Vec::from_iter(name.0.iter().filter_map(|part| Some(part.as_ident()?.value.clone())));
        let key = key_of(&parts).unwrap_or_else(|| table.value.clone());
        let declared = |option: &str| match self.catalog.entries.get(&key) {
            Some(Entry::Table(entry)) => entry.table.options.get(option),
            _ => None,
        };
        let current = |option: &str| declared(option).or((option == "map").then_some(&key));
        let is_map = declared("connector").is_none_or(|connector| connector == MAP_CONNECTOR);
        let changes = |(option, value): &&(String, String)| {
            (!is_map || MAP_OPTIONS.contains(&option.as_str())) && current(option) != Some(value)
        };
        query.options(table).iter().find(changes).map_or(ControlFlow::Continue(()), |(option, _)| {
            let cause = format!("a query over the grid cannot change the option '{option}' with a hint");
            let place = Name::new("", table.span.start).location();
            ControlFlow::Break(refuse(cause, "create a temporary table with that option").at(place))
        })
    }

    fn table(&mut self, parts: &[String], name: &Name) -> Result<Resolved> {
        let resolved = match self.known.get(parts) {
            Some(resolved) => resolved.clone(),
            None => self.find(parts, name).map_err(|error| error.at(name.location()))?,
        };
        self.check_depth(resolved.views).map_err(|error| error.at(name.location()))?;
        self.known.insert(parts.to_vec(), resolved.clone());
        Ok(resolved)
    }

    fn check_depth(&self, more: usize) -> Result<()> {
        if self.expanding.len() + more > MAX_VIEW_DEPTH {
            return Err(refuse(format!("views are nested more than {MAX_VIEW_DEPTH} deep"), "merge some of them"));
        }
        Ok(())
    }

    fn find(&mut self, parts: &[String], name: &Name) -> Result<Resolved> {
        let plain = |source| Resolved { source, size: Size::default(), views: 0 };
        if let Some(provider) = self.tables.get(parts) {
            return Ok(plain(provider_as_source(Arc::clone(provider))));
        }
        match self.catalog.resolve(parts) {
            Some(Entry::Table(table)) if self.environment.is_streaming => {
                Ok(plain(Arc::new(StreamSource::new(table, self.environment)?)))
            }
            Some(Entry::Table(_)) => Err(refuse(
                format!("the stream `{}` cannot be read in a query over the grid", name.text),
                "declare the map as a table with the keystead connector, and use a lookup join",
            )),
            Some(Entry::View(view) | Entry::MaterializedView(view)) => {
                self.view(&key_of(parts).unwrap_or_default(), view)
            }
            None => {
                let others: Vec<String> = self.tables.keys().map(|parts| parts.join(".")).collect();
                Err(unknown(
                    "table or view",
                    &name.text,
                    self.catalog.entries.keys().chain(&others).map(String::as_str),
                ))
            }
        }
    }

    fn view(&mut self, name: &str, view: &ViewEntry) -> Result<Resolved> {
        if self.expanding.iter().any(|outer| outer == name) {
            return Err(refuse(format!("the view `{name}` reads itself"), "give the new view another name"));
        }
        self.check_depth(1)?;
        self.expanding.push(name.to_owned());
        let expanded = Query::parse(&view.query).and_then(|query| self.expand(&query, Some(&[])));
        self.expanding.pop();
        let (plan, size, views) = expanded.map_err(|error| match error.cause().contains(", in the view `") {
            true => error,
            false => refuse(format!("{}, in the view `{name}`", error.cause()), error.remedy()),
        })?;
        let plan = self.environment.analyze(plan)?;
        let found = columns(&plan)?;
        let selected = match arrow_types(&found) == arrow_types(&view.columns) {
            true => Some((0..found.len()).map(|position| Selected { position, is_cast: false }).collect()),
            false => select_stored_columns(view, &found),
        };
        let Some(selected): Option<Vec<Selected>> = selected else {
            let cause = format!("the columns of the view `{name}` have changed since it was created");
            return Err(refuse(cause, "drop the view and create it again"));
        };
        let available = plan.schema().columns();
        let mut values = Vec::new();
        for (Selected { position, is_cast }, declared) in selected.into_iter().zip(&view.columns) {
            let mut value = df::Expr::Column(available[position].clone());
            if is_cast {
                let from = plan.schema().field(position).data_type();
                value = udf::cast_to(value, from, &declared.ty, &self.environment.functions);
            }
            values.push(value.alias(&declared.name));
        }
        let plan = LogicalPlanBuilder::from(plan).project(values).and_then(LogicalPlanBuilder::build);
        Ok(Resolved { source: Arc::new(ViewSource(plan.map_err(explain_error)?)), size, views: views + 1 })
    }
}

fn arrow_types(columns: &[Column]) -> Vec<DataType> {
    columns.iter().map(|column| column.ty.to_arrow()).collect()
}

/// Adds the nearest name to the error for an unknown function.
pub(super) fn suggest_function(environment: &Environment, error: Error) -> Error {
    let Some(name) = error.cause().strip_prefix(NO_FUNCTION).and_then(|rest| rest.strip_suffix('`')) else {
        return error;
    };
    let is_in_from = |kind: &FunctionKind| environment.state.scalar_functions().contains_key(&kind.key(name));
    if [FunctionKind::Table, FunctionKind::Process].iter().any(is_in_from) {
        let remedy = "call it in FROM, as LATERAL TABLE(f(x)) or, for a process function, as f(TABLE t)";
        return refuse(format!("`{name}` returns rows, not a value"), remedy).at(error.location());
    }
    unknown("function", name, environment.function_names().iter().map(String::as_str)).at(error.location())
}

/// The names of a result's columns. As in Flink, a repeated name gets a number.
fn column_names(plan: &LogicalPlan) -> Vec<String> {
    let mut taken = BTreeSet::new();
    plan.schema().fields().iter().map(|field| distinct_name(field.name(), &mut taken)).collect()
}

fn columns(plan: &LogicalPlan) -> Result<Vec<Column>> {
    let columns = arrow::columns(plan.schema().as_arrow())?;
    Ok(columns.into_iter().zip(column_names(plan)).map(|(column, name)| Column::new(name, column.ty)).collect())
}
