//! Plans the expressions of `INSERT`, `UPDATE` and `DELETE`, over the physical columns of one row.

pub mod direct;

use super::Parameter;
use super::define::{check_distinct, find_column};
use super::environment::{Environment, Provider, Sources};
use super::errors::explain_error;
use super::normalize::normalize;
use super::resolve::suggest_function;
use super::source::StreamSource;
use crate::catalog::TableEntry;
use crate::expr::parameters::Inference;
use crate::functions::zoned;
use datafusion::arrow::datatypes::{DataType, Field, Metadata};
use datafusion::common::{DFSchema, TableReference};
use datafusion::logical_expr as df;
use datafusion::sql::planner::PlannerContext;
use datafusion::sql::sqlparser::ast::{self, SelectItem};
use keystead_sql_batch::budget;
use keystead_sql_streaming::plan::zones;
use keystead_sql_streaming::tables::Connectors;
use keystead_sql_syntax::{Name, Query, Verb, Write, invalid, on_large_stack, refuse};
use keystead_sql_tables::{Assignment, Fallback, Rule, assign, check_assignment};
use keystead_sql_types::data::{Column, DefaultValue, SqlType, Value, instants};
use keystead_sql_types::expr::{Expr, RowEvaluator};
use keystead_sql_types::functions::Functions;
use keystead_stream::Result;
use std::collections::BTreeMap;
use std::sync::{Arc, OnceLock};

/// The planner of one statement. It starts DataFusion only for what is more than a constant or a column.
pub struct RowPlanner<'a> {
    entry: &'a TableEntry,
    pub(super) functions: Functions,
    parameters: &'a [Parameter],
    environment: OnceLock<Arc<Environment>>,
    /// Set once an evaluator has been made that may take long.
    slow: OnceLock<()>,
}

pub fn is_default(expr: &ast::Expr) -> bool {
    matches!(expr, ast::Expr::Identifier(name) if name.quote_style.is_none() && name.value.eq_ignore_ascii_case("DEFAULT"))
}

fn index_of(placeholder: &str) -> Option<usize> {
    placeholder.strip_prefix('$')?.parse::<usize>().ok()?.checked_sub(1)
}

pub fn parameter_of(expr: &ast::Expr) -> Option<usize> {
    let ast::Expr::Value(ast::ValueWithSpan { value: ast::Value::Placeholder(name), .. }) = expr else { return None };
    index_of(name)
}

fn expression_of(query: &Query) -> Result<&ast::Expr> {
    query.expression().ok_or_else(|| invalid("expected an expression"))
}

/// The names of the rows that a statement's `SET` and `WHERE` see.
pub(super) fn rows_of(write: &Write) -> Vec<&str> {
    let proposed = matches!(write.verb, Verb::Insert { .. }).then_some(["excluded", "EXCLUDED"]);
    [write.alias.as_ref().unwrap_or(&write.table).text.as_str()]
        .into_iter()
        .chain(proposed.into_iter().flatten())
        .collect()
}

impl<'a> RowPlanner<'a> {
    /// `functions` has the statement's time.
    pub fn new(entry: &'a TableEntry, functions: Functions, parameters: &'a [Parameter]) -> Self {
        RowPlanner { entry, functions, parameters, environment: OnceLock::new(), slow: OnceLock::new() }
    }

    /// Whether all evaluators so far are quick.
    pub fn is_quick(&self) -> bool {
        self.slow.get().is_none()
    }

    pub(super) fn is_all_stored(&self) -> bool {
        self.entry.columns.len() == self.entry.table.physical().len()
    }

    fn environment(&self) -> &Environment {
        // These expressions read no other table, so they need no connector.
        self.environment.get_or_init(|| Environment::streaming(&self.functions, Connectors::default()))
    }

    fn types(&self) -> Vec<SqlType> {
        let columns = self.entry.table.physical().iter();
        columns.clone().chain(columns).map(|column| column.ty.clone()).collect()
    }

    /// The physical columns with these names; all if there are none.
    pub fn targets(&self, names: &[Name]) -> Result<Vec<usize>> {
        let columns = self.entry.table.physical();
        check_distinct("column", names)?;
        match names {
            [] => Ok((0..columns.len()).collect()),
            names => names.iter().map(|name| find_column("writable column", columns, name)).collect(),
        }
    }

    fn logical(
        &self,
        expr: &ast::Expr,
        rows: &[&str],
        parameters: Option<&[Parameter]>,
    ) -> Result<(df::Expr, DFSchema)> {
        let (mut tree, environment) = (expr.clone(), self.environment());
        normalize(&mut tree, environment, parameters)?;
        let types = match self.functions.zone().filter(|_| !rows.is_empty()) {
            Some(_) => StreamSource::new(self.entry, environment)?.types,
            None => self.entry.columns.iter().map(|(column, _)| column.ty.to_arrow()).collect(),
        };
        let fields = rows.iter().flat_map(|row| {
            let field =
                |((column, _), ty): (&(Column, _), &DataType)| Arc::new(Field::new(&column.name, ty.clone(), true));
            self.entry.columns.iter().zip(&types).map(move |column| (Some(TableReference::bare(*row)), field(column)))
        });
        let schema = DFSchema::new_with_metadata(fields.collect(), Metadata::default()).map_err(explain_error)?;
        let provider = Provider { environment, sources: &Sources::new(), relations: Vec::new() };
        let expr = provider.planner().sql_to_expr(tree, &schema, &mut PlannerContext::new()).map_err(explain_error)?;
        Ok((expr, schema))
    }

    /// An expression of `query`, over the present row followed by the proposed one.
    pub(super) fn plan(&self, expr: &ast::Expr, rows: &[&str], query: &Query) -> Result<Expr> {
        self.plan_for(None, expr, rows, query)
    }

    /// The type of a column, with its instants.
    pub fn type_of(&self, column: &Column) -> DataType {
        zones::column_type(&self.entry.table, column, self.functions.zone())
    }

    /// Its timestamps are of the kind that the target has, or else local times.
    fn plan_for(&self, target: Option<&Column>, expr: &ast::Expr, rows: &[&str], query: &Query) -> Result<Expr> {
        let physical = self.entry.table.physical();
        if let (ast::Expr::Identifier(name), [_], None) = (expr, rows, self.functions.zone())
            && let Some(at) = physical.iter().position(|column| column.name == name.value)
        {
            return Ok(Expr::Column(at));
        }
        let planned = on_large_stack(|| {
            let (mut expr, schema) = self.logical(expr, rows, Some(self.parameters))?;
            if self.functions.zone().is_some() {
                let from = df::ExprSchemable::get_type(&expr, &schema).map_err(explain_error)?;
                let to = target.map(|column| self.type_of(column)).filter(instants::has_any);
                expr = zoned::convert(expr, &from, to.as_ref(), &self.functions);
            }
            let expr = self.environment().expression(expr, &schema)?;
            if rows.is_empty() {
                return Ok(expr);
            }
            let values = StreamSource::new(self.entry, self.environment())?.scan.projection;
            let shift = |at: usize| if at < values.len() { 0 } else { physical.len() };
            Ok(expr.substitute(&|at| values[at % values.len()].substitute(&|column| Expr::Column(column + shift(at)))))
        });
        planned.map_err(|error| query.locate(suggest_function(self.environment(), error)))
    }

    /// Checks a query's size, and adds its share to the statement's time for planning.
    pub fn admit(&self, query: &Query) -> Result<()> {
        let remedy = "select the value first, and pass it as a parameter";
        let refused = |name: Name| refuse("a subquery is not supported here", remedy).at(name.location());
        query.measure(&mut |_, name| Err(refused(name)))?.check()?;
        budget::admit(&query.text, query.tree(), self.parameters)
    }

    fn plan_query(&self, target: Option<&Column>, query: &Query, rows: &[&str]) -> Result<Expr> {
        self.admit(query)?;
        self.plan_for(target, expression_of(query)?, rows, query)
    }

    pub(super) fn evaluator(&self, expr: &Expr) -> Result<(RowEvaluator, SqlType)> {
        if !direct::is_quick(expr) {
            self.slow.get_or_init(|| ());
        }
        let types = self.types();
        Ok((RowEvaluator::new(expr, &types, &self.functions)?, expr.ty(&types)))
    }

    /// The value of a literal or a parameter that is written to a column.
    fn constant(&self, expr: &ast::Expr, column: &Column) -> Option<Parameter> {
        match expr {
            _ if self.functions.zone().is_some() && instants::has_any(&self.type_of(column)) => None,
            ast::Expr::Value(literal) => match &literal.value {
                ast::Value::Null => Some((Value::Null, SqlType::Null)),
                ast::Value::Boolean(value) => Some((Value::Bool(*value), SqlType::Boolean)),
                ast::Value::SingleQuotedString(text) => Some((Value::Text(text.clone()), SqlType::String)),
                ast::Value::Number(digits, _) if column.ty.is_numeric() => {
                    Some((Value::Text(digits.clone()), SqlType::String))
                }
                _ => self.parameters.get(parameter_of(expr)?).cloned(),
            },
            _ => None,
        }
    }

    fn assign_constant(&self, value: Value, ty: &SqlType, column: &Column) -> Result<Value> {
        if let Value::Text(text) = &value {
            keystead_sql_tables::check_offset(text.as_bytes(), column, &self.entry.table)?;
        }
        assign(value, ty, column)
    }

    /// The value of an item of `VALUES`. `casts` keeps the types of casts, which ORMs put around every parameter.
    pub fn value(
        &self,
        expr: &ast::Expr,
        column: &Column,
        query: &Query,
        casts: &mut BTreeMap<String, SqlType>,
    ) -> Result<Value> {
        if let Some((value, ty)) = self.constant(expr, column) {
            return self.assign_constant(value, &ty, column);
        }
        let cast = match expr {
            ast::Expr::Cast { expr, data_type, .. } if self.functions.zone().is_none() => {
                Some((parameter_of(expr), data_type.to_string()))
            }
            _ => None,
        };
        if let Some((Some(parameter), name)) = &cast
            && let Some(((value, from), to)) = self.parameters.get(*parameter).zip(casts.get(name))
            && let Ok(value) = assign(value.clone(), from, &Column::new("", to.clone()))
        {
            return assign(value, to, column);
        }
        let (value, ty) = self.evaluator(&self.plan_for(Some(column), expr, &[], query)?)?;
        casts.extend(cast.filter(|_| ty != SqlType::Null && ty != SqlType::Bytes).map(|(_, name)| (name, ty.clone())));
        assign(value.eval(&[])?, &ty, column)
    }

    /// The fallbacks of the columns for which some rows have no value.
    pub fn fallbacks(&self, is_given: impl Fn(usize) -> bool) -> Result<Arc<[(usize, Fallback)]>> {
        let missing = self.entry.table.physical().iter().enumerate().filter(|(at, _)| !is_given(*at));
        missing.map(|(at, column)| Ok((at, self.fallback(column)?))).collect()
    }

    fn fallback(&self, column: &Column) -> Result<Fallback> {
        Ok(match &column.details.default {
            None => Fallback::Null,
            Some(DefaultValue::Serial) => Fallback::Serial,
            Some(DefaultValue::Expression(text)) => {
                let query = on_large_stack(|| Query::parse_expression(text))?;
                let (value, ty) = self.assigned(&query, column, &[])?;
                Fallback::Computed(value, ty)
            }
        })
    }

    fn assigned(&self, query: &Query, column: &Column, rows: &[&str]) -> Result<(RowEvaluator, SqlType)> {
        let (value, ty) = self.evaluator(&match self.constant(expression_of(query)?, column) {
            Some((value, ty)) => Expr::Literal(self.assign_constant(value, &ty, column)?, column.ty.clone()),
            None => self.plan_query(Some(column), query, rows)?,
        })?;
        check_assignment(&ty, column).map(|()| (value, ty)).map_err(|error| query.locate(error))
    }

    /// A statement's `WHERE`.
    pub fn filter(&self, write: &Write) -> Result<Option<Expr>> {
        let Some(query) = &write.filter else { return Ok(None) };
        match self.plan_query(None, query, &rows_of(write))? {
            filter if matches!(filter.ty(&self.types()), SqlType::Boolean | SqlType::Null) => Ok(Some(filter)),
            _ => Err(query.locate(invalid("WHERE needs a BOOLEAN"))),
        }
    }

    /// What a statement does to a row that exists.
    pub fn rule(&self, write: &Write, filter: Option<&Expr>) -> Result<Rule> {
        self.rule_without(write, filter, &|_| false)
    }

    /// The same without some items of `SET`.
    pub(super) fn rule_without(
        &self,
        write: &Write,
        filter: Option<&Expr>,
        skips: &dyn Fn(&Query) -> bool,
    ) -> Result<Rule> {
        let (table, filter) = (&self.entry.table, filter.map(|it| self.evaluator(it)).transpose()?.map(|(it, _)| it));
        match &write.verb {
            Verb::Delete(_) => return Ok(Rule::Delete(filter)),
            Verb::Update(_) => {}
            Verb::Insert { conflict: None, .. } => return Ok(self.plain_rule()),
            Verb::Insert { conflict: Some(names), .. } => {
                let named = if names.is_empty() { table.primary_key.clone() } else { self.targets(names)? };
                if named.len() != table.primary_key.len() || named.iter().any(|at| !table.primary_key.contains(at)) {
                    let cause = format!("ON CONFLICT must name the primary key of `{}`", table.name);
                    return Err(refuse(cause, "no other columns are unique").at(write.table.location()));
                } else if write.assignments.is_empty() || named.is_empty() {
                    return Ok(Rule::Keep);
                }
            }
        }
        let names: Vec<Name> = write.assignments.iter().map(|(name, _)| name.clone()).collect();
        let mut assignments = Vec::new();
        for (column, (_, query)) in
            self.targets(&names)?.into_iter().zip(&write.assignments).filter(|(_, (_, it))| !skips(it))
        {
            let target = &table.columns[column];
            let (value, ty) = match is_default(expression_of(query)?).then(|| self.fallback(target)).transpose()? {
                None => self.assigned(query, target, &rows_of(write))?,
                Some(Fallback::Null) => self.evaluator(&Expr::Literal(Value::Null, SqlType::Null))?,
                Some(Fallback::Computed(value, ty)) => (value, ty),
                Some(Fallback::Serial) => return Err(query.locate(invalid("a serial column cannot be set to DEFAULT"))),
            };
            assignments.push(Assignment { column, value, ty });
        }
        Ok(Rule::Update(assignments, filter))
    }

    /// That of `COPY`, and of `INSERT` without `ON CONFLICT`.
    pub fn plain_rule(&self) -> Rule {
        let table = &self.entry.table;
        if table.enforces_key && !table.primary_key.is_empty() { Rule::Refuse } else { Rule::Replace }
    }

    /// The columns and values of `RETURNING`.
    pub fn returning(&self, write: &Write) -> Result<(Vec<Column>, Vec<RowEvaluator>)> {
        let Some(query) = &write.returning else { return Ok(Default::default()) };
        self.admit(query)?;
        let (rows, mut named) = (&rows_of(write)[..1], Vec::new());
        let refused = || query.locate(invalid("RETURNING takes * or expressions over the table's columns"));
        for (at, item) in query.items().ok_or_else(refused)?.iter().enumerate() {
            match item {
                SelectItem::ExprWithAlias { expr, alias } => named.push((alias.value.clone(), expr.clone())),
                SelectItem::UnnamedExpr(expr) => {
                    let name = match expr {
                        ast::Expr::Identifier(name) => Some(name),
                        ast::Expr::CompoundIdentifier(parts) => parts.last(),
                        _ => None,
                    };
                    named.push((name.map_or(format!("EXPR${at}"), |name| name.value.clone()), expr.clone()));
                }
                all if all.to_string().ends_with('*') => named.extend(self.entry.columns.iter().map(|(column, _)| {
                    (column.name.clone(), ast::Expr::Identifier(ast::Ident::with_quote('`', &column.name)))
                })),
                _ => return Err(refused()),
            }
        }
        let planned = named.into_iter().map(|(name, expr)| {
            self.evaluator(&self.plan(&expr, rows, query)?).map(|(value, ty)| (Column::new(name, ty), value))
        });
        planned.collect()
    }

    /// The types that `VALUES`, `SET` and `WHERE` give to the parameters, by their index.
    pub fn parameter_types(&self, write: &Write) -> Result<BTreeMap<usize, SqlType>> {
        let (columns, mut places) = (self.entry.table.physical(), Vec::new());
        if let (Verb::Insert { columns: names, .. }, Some(rows)) = (&write.verb, write.query().values()) {
            let targets = self.targets(names)?;
            places.extend(rows.into_iter().flat_map(|row| row.iter().zip(targets.iter().map(|at| Some(*at)))));
        }
        for (name, query) in &write.assignments {
            places.push((expression_of(query)?, Some(find_column("writable column", columns, name)?)));
        }
        places.extend(write.filter.iter().filter_map(|filter| Some((filter.expression()?, None))));
        let mut inference = Inference::new(&self.functions);
        for (expr, column) in places {
            if let Some((parameter, column)) = parameter_of(expr).zip(column) {
                inference.types.insert(parameter, columns[column].ty.clone());
            } else if let Ok((expr, schema)) = on_large_stack(|| self.logical(expr, &rows_of(write), None)) {
                inference.expr(&expr, &schema).map_err(explain_error)?;
            }
        }
        Ok(inference.types)
    }
}
