//! A table of the catalogue as DataFusion's planner sees it, with its computed columns and watermark planned.

use super::environment::{Environment, Provider, Sources};
use super::errors::explain_error;
use super::normalize::normalize;
use super::resolve::suggest_function;
use crate::catalog::TableEntry;
use crate::data::{Column, arrow};
use crate::expr::Expr;
use crate::expr::rewrite::postgres::may_have_retyped_cast;
use crate::plan::Scan;
use crate::syntax::{Query, invalid};
use crate::tables::{self, Table};
use datafusion::arrow::datatypes::SchemaRef;
use datafusion::common::DFSchema;
use datafusion::logical_expr::TableSource;
use datafusion::sql::planner::PlannerContext;
use keystead_stream::Result;

#[derive(Clone)]
pub(super) struct StreamSource {
    /// A scan of all columns.
    pub(super) scan: Scan,
    pub(super) columns: Vec<Column>,
}

impl StreamSource {
    pub(super) fn new(entry: &TableEntry, environment: &Environment) -> Result<Self> {
        let stored = &entry.table.columns;
        let position = |columns: &[Column], name: &str| {
            let index = columns.iter().position(|column| column.name == name);
            index.ok_or_else(|| invalid(format!("the table `{}` has no column `{name}`", entry.table.name)))
        };
        let value = |(column, computed): &(Column, Option<String>)| match computed {
            // A table of 0.1.1 may have stored another type for `::float` or `::numeric`.
            Some(sql) if may_have_retyped_cast(sql) => expression(&Query::parse_expression(sql)?, stored, environment)?
                .cast(&Vec::from_iter(stored.iter().map(|column| column.ty.clone())), &column.ty),
            Some(sql) => expression(&Query::parse_expression(sql)?, stored, environment),
            None => position(stored, &column.name).map(Expr::Column),
        };
        let projection = entry.columns.iter().map(value).collect::<Result<_>>()?;
        let columns: Vec<Column> = entry.columns.iter().map(|(column, _)| column.clone()).collect();
        let watermark = match &entry.watermark {
            Some((time, sql)) => {
                Some((position(&columns, time)?, expression(&Query::parse_expression(sql)?, &columns, environment)?))
            }
            None => None,
        };
        let scan = Scan { table: entry.table.clone(), read: (0..stored.len()).collect(), projection, watermark };
        Ok(StreamSource { scan, columns })
    }

    pub(super) fn with_options(&self, options: &[(String, String)]) -> Result<Self> {
        let mut source = self.clone();
        source.scan.table = with_options(&self.scan.table, options)?;
        Ok(source)
    }
}

impl TableSource for StreamSource {
    fn schema(&self) -> SchemaRef {
        nullable_schema(&self.columns)
    }
}

/// Nothing enforces `NOT NULL` in a computed column or an outside system, so the optimizer must not rely on it.
fn nullable_schema(columns: &[Column]) -> SchemaRef {
    arrow::schema(&columns.iter().map(|column| Column::new(&column.name, column.ty.clone())).collect::<Vec<_>>())
}

/// A table with the options of a hint.
pub(super) fn with_options(table: &Table, options: &[(String, String)]) -> Result<Table> {
    let mut table = table.clone();
    table.options.extend(options.iter().cloned());
    tables::check(&table)?;
    Ok(table)
}

/// Plans a computed column or watermark.
pub(super) fn expression(query: &Query, columns: &[Column], environment: &Environment) -> Result<Expr> {
    let plan = || {
        query.measure(&mut |_, _| Ok(Default::default()))?.check()?;
        let mut tree = query.expression().cloned().ok_or_else(|| invalid("expected an expression"))?;
        normalize(&mut tree, environment, Some(&[]))?;
        let schema = DFSchema::try_from(nullable_schema(columns)).map_err(explain_error)?;
        let provider = Provider { environment, sources: &Sources::new(), relations: Vec::new() };
        let expr = provider.planner().sql_to_expr(tree, &schema, &mut PlannerContext::new()).map_err(explain_error)?;
        environment.expression(expr, &schema)
    };
    plan().map_err(|error| query.locate(suggest_function(environment, error)))
}
