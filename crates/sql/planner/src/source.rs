//! A table of the catalogue as DataFusion's planner sees it, with its computed columns and watermark planned.

use super::environment::{Environment, Provider, Sources};
use super::errors::explain_error;
use super::normalize::normalize;
use super::resolve::suggest_function;
use crate::catalog::TableEntry;
use crate::migrate::views::may_have_retyped_cast;
use datafusion::arrow::datatypes::{DataType, Field, Schema, SchemaRef};
use datafusion::common::DFSchema;
use datafusion::logical_expr::TableSource;
use datafusion::sql::planner::PlannerContext;
use keystead_connectors::sql::Table;
use keystead_sql_streaming::plan::{Scan, zones};
use keystead_sql_streaming::tables::{self, Connectors};
use keystead_sql_syntax::{Query, invalid};
use keystead_sql_types::data::{Column, instants};
use keystead_sql_types::expr::Expr;
use keystead_sql_types::functions::zones::typing;
use keystead_stream::Result;

#[derive(Clone)]
pub(super) struct StreamSource {
    /// A scan of all columns.
    pub(super) scan: Scan,
    pub(super) columns: Vec<Column>,
    /// Those of the columns, with their instants.
    pub(super) types: Vec<DataType>,
}

impl StreamSource {
    pub(super) fn new(entry: &TableEntry, environment: &Environment) -> Result<Self> {
        let stored = &entry.table.columns;
        let position = |columns: &[Column], name: &str| {
            let index = columns.iter().position(|column| column.name == name);
            index.ok_or_else(|| invalid(format!("the table `{}` has no column `{name}`", entry.table.name)))
        };
        let (table, zone) = (&entry.table, environment.functions.zone());
        let input = Vec::from_iter(stored.iter().map(|column| column.ty.clone()));
        let declared = Vec::from_iter(stored.iter().map(|column| zones::column_type(table, column, zone)));
        let read = declared.iter().enumerate().map(|(at, to)| {
            typing::convert(Expr::Column(at), (&zones::connector_type(table, at, zone), to), &input, zone, &Ok)
        });
        let read = read.collect::<Result<Vec<_>>>()?;
        let value = |(column, computed): &(Column, Option<String>)| {
            let Some(sql) = computed else {
                return position(stored, &column.name).map(|at| (read[at].clone(), declared[at].clone()));
            };
            let (value, ty) = typed(&Query::parse_expression(sql)?, nullable_schema(stored, &declared), environment)?;
            let value = if may_have_retyped_cast(sql) { value.cast(&input, &column.ty)? } else { value };
            let ty = instants::masked(&column.ty.to_arrow(), &instants::mask(&ty), zone);
            Ok((value.substitute(&|at| read[at].clone()), ty))
        };
        let (projection, types): (_, Vec<_>) = entry.columns.iter().map(value).collect::<Result<_>>()?;
        let columns: Vec<Column> = entry.columns.iter().map(|(column, _)| column.clone()).collect();
        let watermark = match &entry.watermark {
            Some((time, sql)) => {
                let (at, output) = (position(&columns, time)?, Vec::from_iter(columns.iter().map(|it| it.ty.clone())));
                let (value, ty) =
                    typed(&Query::parse_expression(sql)?, nullable_schema(&columns, &types), environment)?;
                Some((at, typing::convert(value, (&ty, &types[at]), &output, zone, &Ok)?))
            }
            None => None,
        };
        let scan = Scan { table: entry.table.clone(), read: (0..stored.len()).collect(), projection, watermark };
        Ok(StreamSource { scan, columns, types })
    }

    pub(super) fn with_options(&self, options: &[(String, String)], connectors: Connectors) -> Result<Self> {
        let mut source = self.clone();
        source.scan.table = with_options(&self.scan.table, options, connectors)?;
        Ok(source)
    }
}

impl TableSource for StreamSource {
    fn schema(&self) -> SchemaRef {
        nullable_schema(&self.columns, &self.types)
    }
}

/// Nothing enforces `NOT NULL` in a computed column or an outside system, so the optimizer must not rely on it.
pub(super) fn nullable_schema(columns: &[Column], types: &[DataType]) -> SchemaRef {
    let fields = columns.iter().zip(types).map(|(column, ty)| Field::new(&column.name, ty.clone(), true));
    Schema::new(Vec::from_iter(fields)).into()
}

/// A table with the options of a hint.
pub(super) fn with_options(table: &Table, options: &[(String, String)], connectors: Connectors) -> Result<Table> {
    let mut table = table.clone();
    options.iter().for_each(|(key, value)| table.set_option(key, value));
    tables::check(&table, connectors)?;
    Ok(table)
}

/// Plans a computed column or watermark.
pub(super) fn expression(query: &Query, columns: &[Column], environment: &Environment) -> Result<Expr> {
    let types = Vec::from_iter(columns.iter().map(|column| column.ty.to_arrow()));
    Ok(typed(query, nullable_schema(columns, &types), environment)?.0)
}

fn typed(query: &Query, schema: SchemaRef, environment: &Environment) -> Result<(Expr, DataType)> {
    let plan = || {
        query.measure(&mut |_, _| Ok(Default::default()))?.check()?;
        let mut tree = query.expression().cloned().ok_or_else(|| invalid("expected an expression"))?;
        normalize(&mut tree, environment, Some(&[]))?;
        let schema = DFSchema::try_from(schema).map_err(explain_error)?;
        let provider = Provider { environment, sources: &Sources::new(), relations: Vec::new() };
        let expr = provider.planner().sql_to_expr(tree, &schema, &mut PlannerContext::new()).map_err(explain_error)?;
        environment.typed(expr, &schema)
    };
    plan().map_err(|error| query.locate(suggest_function(environment, error)))
}
