//! Turns statements into plans and catalogue entries.
//!
//! A query goes through these steps:
//! 1. `normalize` rewrites its syntax tree into what DataFusion reads as Flink would.
//! 2. `resolve` has DataFusion build a logical plan. Flink's own relations become `extension` nodes.
//! 3. `optimize` applies those of DataFusion's rules that hold for streams, as `rules` corrects them.
//! 4. `lower` picks the streaming operators, and shares equal subplans.
//! 5. `prune` removes unused columns, and `fuse` merges neighbouring projections.
//!
//! It knows no connector to another system: the caller passes [`Connectors`]. The release profile does not optimise this
//! crate.

#![allow(missing_docs, reason = "most public items serve only the crates above")]

mod aggregates;
pub mod catalog;
mod changelogs;
mod common_types;
mod define;
mod environment;
mod errors;
pub mod expr;
mod extension;
pub mod functions;
mod insert;
mod lower;
mod markers;
mod migrate;
mod named_windows;
mod normalize;
mod optimize;
mod passes;
mod pattern;
pub mod piped;
mod relations;
mod resolve;
mod rows;
pub mod rules;
pub mod scalars;
mod settings;
mod source;
mod subqueries;
#[cfg(test)]
mod tests;
mod using;
mod workers;
pub mod writes;

pub(crate) use define::inherit;
pub use errors::explain_error;
pub(crate) use errors::{carry, without_debug_output};
pub use passes::analyze_and_optimize;
pub use settings::{ON_ERROR, Settings};
pub(crate) use workers::process::IMPLICIT;

use crate::catalog::{Catalog, Entry};
use datafusion::catalog::TableProvider;
use datafusion::execution::SessionState;
use datafusion::logical_expr::LogicalPlan;
use environment::Environment;
use keystead_sql_batch::corrections::scopes;
use keystead_sql_streaming::plan::{Op, Plan};
use keystead_sql_streaming::tables::Connectors;
use keystead_sql_streaming::{dataflow, operators};
use keystead_sql_syntax::{Create, Definition, MAX_VIEW_DEPTH, Name, Query, Statement, invalid, on_large_stack};
use keystead_sql_types::data::{Column, SqlType, Value, instants};
use keystead_sql_types::expr::Expr;
use keystead_sql_types::functions::Functions;
use keystead_sql_types::functions::zones::{Zone, typing};
use keystead_stream::Result;
use lower::Graph;
use resolve::Resolver;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

/// The value of a `?` or `$n`.
pub type Parameter = (Value, SqlType);

/// Tables that a batch query can read, by the parts of their names. They hide entries of the catalogue.
pub type Tables = BTreeMap<Vec<String>, Arc<dyn TableProvider>>;

/// Plans a streaming statement.
///
/// The plan of a query or materialized view ends in [`Op::Collect`]; that of inserts has one [`Op::Insert`] for each.
pub fn plan(
    statement: &Statement,
    catalog: &Catalog,
    settings: &Settings,
    functions: &Functions,
    parameters: &[Parameter],
    connectors: Connectors,
) -> Result<Plan> {
    if let Statement::Explain(explained) = statement {
        return plan(explained, catalog, settings, functions, parameters, connectors);
    }
    let attempt = |is_second_try| -> Result<Plan> {
        let functions = &functions.in_zone(settings.zone());
        let environment = Environment::streaming(functions, connectors);
        let no_tables = Tables::new();
        let mut resolver = Resolver::new(&environment, catalog, &no_tables);
        let mut graph = Graph::new(functions, connectors);
        graph.frames.clone_from(&settings.frames);
        graph.is_second_try = is_second_try;
        graph.follows_clock = settings.follows_clock;
        let first = match statement {
            Statement::Query(query) => collect(query, None, &mut resolver, &mut graph, parameters)?,
            Statement::Create(Create { definition: Definition::MaterializedView { columns, query }, .. }) => {
                collect(query, Some(columns), &mut resolver, &mut graph, parameters)?
            }
            Statement::Insert(inserts) if !inserts.is_empty() => {
                inserts.iter().try_for_each(|insert| insert::lower(insert, &mut resolver, &mut graph, parameters))?;
                &inserts[0].query
            }
            _ => return Err(invalid("only a query, an INSERT or a materialized view has a plan")),
        };
        let plan = settings.plan(graph.finish().map_err(|error| first.locate(error))?);
        // What the peers would refuse is refused here, with a position.
        let built = operators::check(&plan, functions).and_then(|()| dataflow::build(&plan, functions, connectors));
        built.map_err(|error| first.locate(error))?;
        Ok(plan)
    };
    on_large_stack(|| {
        attempt(false).or_else(|error| {
            if error.kind() == keystead_stream::ErrorKind::Invalid { attempt(true) } else { Err(error) }
        })
    })
}

/// A materialized view has `names`, and keeps its instants. A client gets local times.
fn collect<'q>(
    query: &'q Query,
    names: Option<&[Name]>,
    resolver: &mut Resolver<'_>,
    graph: &mut Graph,
    parameters: &[Parameter],
) -> Result<&'q Query> {
    let (mut rows, columns) = resolver.lower(query, graph, parameters)?;
    if let (None, zone @ Some(_)) = (names, resolver.environment.functions.zone()) {
        let types = Vec::from_iter(columns.iter().map(|column| column.ty.clone()));
        let local = |(at, ty)| typing::convert(Expr::Column(at), (ty, &instants::local(ty)), &types, zone, &Ok);
        rows = graph.project(rows, None, resolver.result.iter().enumerate().map(local).collect::<Result<_>>()?);
    }
    graph.add_sink(Op::Collect, rows, define::rename(columns, names.unwrap_or_default())?);
    Ok(query)
}

/// The masks of instants of the columns that store a query's result, by name. Those without any are left out.
pub fn zoned_columns(
    query: &Query,
    columns: &[Column],
    catalog: &Catalog,
    functions: &Functions,
    connectors: Connectors,
) -> Result<BTreeMap<String, String>> {
    if columns.iter().all(|column| instants::marks(&column.ty.to_arrow()).is_empty()) {
        return Ok(BTreeMap::new());
    }
    let found = on_large_stack(|| {
        // Types are the same in all zones but UTC.
        let environment = Environment::streaming(&functions.in_zone(Some(Zone::fixed(60))), connectors);
        let tables = Tables::new();
        let mut resolver = Resolver::new(&environment, catalog, &tables);
        resolver.columns(query)?;
        let typed = columns.iter().zip(&resolver.result);
        Ok(typed
            .filter(|(_, ty)| instants::has_any(ty))
            .map(|(it, ty)| (it.name.clone(), instants::mask(ty)))
            .collect())
    });
    // Some queries are accepted only in UTC.
    if functions.zone().is_some() { found } else { Ok(found.unwrap_or_default()) }
}

/// Checks a definition and makes its entry. Whether the name is free is the caller's concern.
pub fn define(create: &Create, catalog: &Catalog, functions: &Functions, connectors: Connectors) -> Result<Entry> {
    on_large_stack(|| {
        let environment = Environment::streaming(functions, connectors);
        define::entry(create, &mut Resolver::new(&environment, catalog, &Tables::new()))
    })
}

/// Like [`define`], but a view may read `tables`.
pub fn define_with(
    create: &Create,
    catalog: &Catalog,
    functions: &Functions,
    state: &SessionState,
    tables: &Tables,
    connectors: Connectors,
) -> Result<Entry> {
    let Definition::View { query, .. } = &create.definition else {
        return define(create, catalog, functions, connectors);
    };
    let Reads { tables: read, has_stage, .. } = reads(query, catalog)?;
    if read.is_empty() && !has_stage
        || read.iter().any(|name| !tables.contains_key(name) && catalog.resolve(name).is_some())
    {
        return define(create, catalog, functions, connectors);
    }
    let in_batch =
        on_large_stack(|| define::entry(create, &mut Resolver::new(&Environment::batch(state), catalog, tables)));
    // A view of materialized views may also be meant for streaming queries.
    in_batch.or_else(|error| define(create, catalog, functions, connectors).map_err(|_| error))
}

/// Plans a batch query, without optimising it. Without `parameters` its placeholders remain.
pub fn logical(
    query: &Query,
    catalog: &Catalog,
    state: &SessionState,
    tables: &Tables,
    parameters: Option<&[Parameter]>,
) -> Result<LogicalPlan> {
    on_large_stack(|| Resolver::new(&Environment::batch(state), catalog, tables).logical(query, parameters))
}

/// The names that a query reads, with those of plain views replaced by what they read.
pub fn tables_read(query: &Query, catalog: &Catalog) -> Result<Vec<Vec<String>>> {
    reads(query, catalog).map(|reads| reads.tables)
}

/// What a query and its plain views read.
#[derive(Default)]
pub struct Reads {
    pub tables: Vec<Vec<String>>,
    /// The query, and those of the views.
    pub queries: Vec<Query>,
    pub has_process: bool,
    /// See [`Query::has_stage`].
    pub has_stage: bool,
}

pub fn reads(query: &Query, catalog: &Catalog) -> Result<Reads> {
    on_large_stack(|| {
        let (mut reads, mut seen, mut level) = (Reads::default(), BTreeSet::new(), vec![query.clone()]);
        for _ in 0..=MAX_VIEW_DEPTH {
            for query in std::mem::take(&mut level) {
                reads.has_process |= query.passes_table();
                reads.has_stage |= query.has_stage();
                for name in query.tables().into_iter().filter(|name| seen.insert(name.clone())) {
                    match catalog.resolve(&name) {
                        Some(Entry::View(view)) => level.push(Query::parse(&view.query)?),
                        _ => reads.tables.push(name),
                    }
                }
                reads.queries.push(query);
            }
        }
        Ok(reads)
    })
}

/// Whether a query reads a connector's table or a process function, directly or through views.
pub fn is_streaming(query: &Query, catalog: &Catalog) -> bool {
    let Reads { tables, has_process, .. } = reads(query, catalog).unwrap_or_default();
    has_process || tables.iter().any(|name| matches!(catalog.resolve(name), Some(Entry::Table(_))))
}
