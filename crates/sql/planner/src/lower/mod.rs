//! Translates DataFusion's logical plan into streaming operators.

mod aggregate;
mod clock;
mod draws;
mod fuse;
mod graph;
mod join;
mod lookup;
mod over;
mod process;
mod properties;
mod prune;
mod rank;
mod seeds;
mod sorted;
mod stamps;
mod time;
mod watermarks;

pub(super) use aggregate::aggregate_call;
pub(super) use graph::Graph;

use super::extension::{Kind, Pattern, Relation};
use super::source::StreamSource;
use crate::expr::from_datafusion;
use datafusion::common::DFSchema;
use datafusion::logical_expr::{self as df, Distinct, LogicalPlan};
use graph::{Rel, Role};
use keystead_sql_streaming::plan::{Match, Op, zones};
use keystead_sql_streaming::tables;
use keystead_sql_syntax::{invalid, refuse};
use keystead_sql_types::data::{Column, SqlType, arrow, instants};
use keystead_sql_types::expr::Expr;
use keystead_stream::Result;

impl Graph {
    /// Adds the operators of a query, and returns the last one.
    pub(super) fn lower_query(&mut self, plan: &LogicalPlan) -> Result<usize> {
        Ok(self.lower(plan)?.node)
    }

    /// The result has the columns of `plan`'s schema, in their order.
    fn lower(&mut self, plan: &LogicalPlan) -> Result<Rel> {
        let outer = std::mem::replace(&mut self.draws, draws::of(plan));
        let lowered = self.lower_node(plan);
        self.draws = outer;
        lowered
    }

    fn lower_node(&mut self, plan: &LogicalPlan) -> Result<Rel> {
        match plan {
            LogicalPlan::TableScan(scan) => self.scan(stream_source(scan)?),
            LogicalPlan::SubqueryAlias(alias) => self.lower(&alias.input),
            LogicalPlan::Projection(projection) => {
                let input = self.lower(&projection.input)?;
                self.projection(&input, projection)
            }
            LogicalPlan::Filter(filter) => self.filter(filter),
            LogicalPlan::Aggregate(aggregate) => self.aggregate(aggregate),
            LogicalPlan::Distinct(Distinct::All(input)) => {
                let input = self.lower(input)?;
                let all: Vec<usize> = (0..input.roles.len()).collect();
                Ok(self.group(&input, &all, Vec::new()))
            }
            LogicalPlan::Window(window) => self.over(window, None),
            LogicalPlan::Sort(sort) => self.sort(sort),
            LogicalPlan::Limit(limit) => self.limit(limit),
            LogicalPlan::Join(join) => self.join(join),
            LogicalPlan::Union(union) => {
                let inputs = union.inputs.iter().map(|input| self.lower(input)).collect::<Result<Vec<_>>>()?;
                self.union(&inputs, &columns_of(&union.schema)?)
            }
            LogicalPlan::Values(values) => {
                let columns = columns_of(&values.schema)?;
                let value = |(value, column): (&df::Expr, &Column)| {
                    self.convert(value, &DFSchema::empty())?.cast(&[], &column.ty)
                };
                let rows = values.values.iter().map(|row| row.iter().zip(&columns).map(value).collect());
                let rows = rows.collect::<Result<_>>()?;
                Ok(self.values(rows, columns))
            }
            LogicalPlan::EmptyRelation(empty) => {
                let rows = if empty.produce_one_row { vec![Vec::new()] } else { Vec::new() };
                Ok(self.values(rows, columns_of(&empty.schema)?))
            }
            LogicalPlan::Extension(_) => self.relation(plan),
            LogicalPlan::Distinct(Distinct::On(_)) => {
                Err(refuse("DISTINCT ON is not supported in a streaming query", "use ROW_NUMBER() and keep row 1"))
            }
            LogicalPlan::Unnest(_) => {
                Err(refuse("UNNEST is not supported here", "write FROM t CROSS JOIN UNNEST(column)"))
            }
            LogicalPlan::Subquery(_) => Err(refuse("LATERAL with this subquery is not supported", "use a join")),
            other => Err(invalid(format!("`{}` is not supported in a streaming query", other.display()))),
        }
    }

    fn convert(&self, expr: &df::Expr, schema: &DFSchema) -> Result<Expr> {
        if watermarks::reads_watermark(expr) {
            return Err(refuse("CURRENT_WATERMARK is not supported in this clause", "select it in a subquery"));
        }
        from_datafusion(expr, schema, &self.functions)
    }

    fn convert_all<'a>(&self, exprs: impl IntoIterator<Item = &'a df::Expr>, schema: &DFSchema) -> Result<Vec<Expr>> {
        exprs.into_iter().map(|expr| self.convert(expr, schema)).collect()
    }

    fn values(&mut self, rows: Vec<Vec<Expr>>, columns: Vec<Column>) -> Rel {
        self.plain(Op::Values(rows), Vec::new(), columns)
    }

    fn projection(&mut self, input: &Rel, projection: &df::Projection) -> Result<Rel> {
        let (input, values) = self.with_watermark(input, &projection.expr, projection.input.schema())?;
        let names: Vec<&str> = projection.schema.fields().iter().map(|field| field.name().as_str()).collect();
        Ok(self.named_calc(&input, None, values, &names))
    }

    fn filter(&mut self, filter: &df::Filter) -> Result<Rel> {
        if watermarks::reads_watermark(&filter.predicate) {
            let (input, condition) = (self.lower(&filter.input)?, std::slice::from_ref(&filter.predicate));
            let (input, conditions) = self.with_watermark(&input, condition, filter.input.schema())?;
            return Ok(self.keep(&input, conditions));
        }
        let mut conditions = self.convert(&filter.predicate, filter.input.schema())?.conjuncts();
        let input = match self.top_n(&filter.input, &mut conditions)? {
            Some(ranked) => ranked,
            None => self.lower(&filter.input)?,
        };
        Ok(self.keep(&input, conditions))
    }

    fn scan(&mut self, source: &StreamSource) -> Result<Rel> {
        let (scan, table) = (&source.scan, &source.scan.table);
        let capabilities = tables::capabilities(table, self.connectors)?;
        if !capabilities.scan {
            let cause = format!("`{}` cannot be read as a stream with the {} connector", table.name, table.connector());
            let remedy = if capabilities.lookup { "join it FOR SYSTEM_TIME AS OF a processing time" } else { "" };
            return Err(refuse(cause, remedy));
        }
        let mut roles: Vec<Role> = scan.projection.iter().map(|value| Role::of(value, &[])).collect();
        let (mut zoned, time) = (scan.clone(), scan.watermark.as_ref().map(|(time, _)| &source.types[*time]));
        zones::set(&mut zoned, self.functions.zone().filter(|_| time.is_some_and(instants::is_instant)));
        let mut node = self.add(Op::Scan(zoned), Vec::new(), source.columns.clone());
        if let Some((time, _)) = scan.watermark {
            roles[time] = if capabilities.upserts { Role::VersionTime } else { Role::EventTime };
        }
        if capabilities.upserts {
            let keys = properties::follow(&table.primary_key, &scan.projection);
            let keys = keys.ok_or_else(|| invalid(format!("`{}` needs a primary key", table.name)))?;
            node = self.add(Op::Normalize(keys), vec![node], source.columns.clone());
        }
        Ok(Rel { node, roles })
    }

    fn union(&mut self, inputs: &[Rel], columns: &[Column]) -> Result<Rel> {
        let (mut nodes, mut roles) = (Vec::new(), None::<Vec<Role>>);
        for input in inputs {
            let types = self.types(input.node);
            let cast = |(index, column): (usize, &Column)| Expr::Column(index).cast(&types, &column.ty);
            let input = self.calc(input, None, columns.iter().enumerate().map(cast).collect::<Result<_>>()?);
            let common = roles.get_or_insert_with(|| input.roles.clone());
            common.iter_mut().zip(&input.roles).filter(|(a, b)| **a != **b).for_each(|(role, _)| *role = Role::Plain);
            match &self.nodes[input.node] {
                nested if nested.op == Op::Union => nodes.extend(&nested.inputs),
                _ => nodes.push(input.node),
            }
        }
        Ok(Rel { node: self.add(Op::Union, nodes, columns.to_vec()), roles: roles.unwrap_or_default() })
    }

    fn relation(&mut self, plan: &LogicalPlan) -> Result<Rel> {
        let relation = Relation::of(plan).ok_or_else(|| invalid("this table is not supported in a streaming query"))?;
        let columns = columns_of(plan.schema())?;
        match (&*relation.kind, &relation.input) {
            (Kind::Windows { window, time, keys }, Some(input)) => {
                let input = self.lower(input)?;
                let input = self.timed_by(&input, *time);
                self.assign_windows(&input, *window, *time, keys)
            }
            (Kind::Match(pattern), Some(input)) => {
                let input = self.lower(input)?;
                let input = self.timed_by(&input, pattern.time);
                self.pattern(&input, pattern, columns)
            }
            (Kind::Process(call), Some(input)) => {
                let input = self.lower(input)?;
                self.process(&input, call, &columns)
            }
            (Kind::Elements(array), _) => {
                let row = self.values(vec![Vec::new()], Vec::new());
                self.unnest(&row, &DFSchema::empty(), array, false)
            }
            _ => {
                Err(invalid("FOR SYSTEM_TIME AS OF belongs to the right side of an inner or left join")
                    .at("SYSTEM_TIME"))
            }
        }
    }

    fn pattern(&mut self, input: &Rel, pattern: &Pattern, columns: Vec<Column>) -> Result<Rel> {
        let by_arrival = self.is_by_arrival(input, pattern.time, "MATCH_RECOGNIZE")?;
        let values = (0..input.roles.len()).map(Expr::Column).chain(pattern.computed.iter().cloned()).collect();
        let input = self.calc(input, None, values);
        let spec = Match { by_arrival, ..pattern.spec.clone() };
        let mut roles = vec![Role::Plain; spec.keys.len()];
        roles.extend(spec.measures.iter().enumerate().map(|(index, measure)| {
            if pattern.rowtime.contains(&index) && !by_arrival { Role::EventTime } else { Role::of(measure, &[]) }
        }));
        Ok(Rel { node: self.add(Op::Match(spec), vec![input.node], columns), roles })
    }
}

fn stream_source(scan: &df::TableScan) -> Result<&StreamSource> {
    let source = scan.source.downcast_ref::<StreamSource>();
    source.ok_or_else(|| invalid(format!("`{}` cannot be read as a stream", scan.table_name)))
}

fn columns_of(schema: &DFSchema) -> Result<Vec<Column>> {
    let columns = arrow::columns(schema.as_arrow())?;
    Ok(columns.into_iter().map(|column| Column::new(column.name, column.ty)).collect())
}

/// The type of a column of a logical plan.
fn type_at(schema: &DFSchema, index: usize) -> Result<SqlType> {
    SqlType::from_arrow(schema.field(index).data_type())
}

fn unaliased(mut expr: &df::Expr) -> &df::Expr {
    while let df::Expr::Alias(alias) = expr {
        expr = &alias.expr;
    }
    expr
}
