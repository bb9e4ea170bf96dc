//! Resolves the names in a query: declared tables, materialized views, `maps.NAME`, `state.PIPELINE.STATE` and
//! `system.TABLE`. A name that nothing else has is a map's.

use super::infer;
use super::table::GridTable;
use crate::session::{MapInfo, Objects, Result, SYSTEM_TABLES, Shared, Source};
use datafusion::arrow::datatypes::Schema;
use datafusion::catalog::TableProvider;
use datafusion::common::TableReference;
use datafusion::datasource::empty::EmptyTable;
use datafusion::datasource::{MemTable, ViewTable, provider_as_source};
use datafusion::logical_expr::LogicalPlanBuilder;
use keystead_sql_planner::catalog::databases::key_of;
use keystead_sql_planner::catalog::{Catalog, Entry, ViewEntry};
use keystead_sql_planner::functions::zoned;
use keystead_sql_planner::{self as planner, Tables};
use keystead_sql_streaming::plan::zones;
use keystead_sql_syntax::Query;
use keystead_sql_tables::Target;
use keystead_sql_types::data::{Column, arrow, instants};
use keystead_sql_types::functions::Functions;
use keystead_stream::engine::MapCodec;
use std::sync::Arc;

/// The schema under which a view of computed columns finds a table's physical columns.
const PHYSICAL: &str = "physical";

fn quoted(name: &str) -> String {
    format!("`{}`", name.replace('`', "``"))
}

/// The tables for `planner::logical`. A map's table that has computed columns becomes a view in `catalog`.
pub(super) async fn resolve(
    shared: &Shared,
    functions: &Functions,
    query: &Query,
    catalog: &mut Catalog,
    objects: &Objects,
    mut tables: Tables,
) -> Result<Tables> {
    let mut names = planner::tables_read(query, catalog)?;
    names.retain(|name| !tables.contains_key(name));
    let maps = if names.is_empty() { Vec::new() } else { shared.host.maps().await? };
    let mut is_complete = true;
    let declared = |name: &str| -> Result<Option<Arc<dyn TableProvider>>> {
        let Some(target) = objects.target(name)? else { return Ok(None) };
        let map = target.map().to_owned();
        shared.host.check_source(&Source::Map(map.clone()))?;
        let columns = target.table.physical();
        let types = Vec::from_iter(columns.iter().map(|it| zones::column_type(&target.table, it, functions.zone())));
        // The first INSERT creates a table's map.
        let stored: Arc<dyn TableProvider> = match maps.iter().any(|present| present.name == map) {
            true => Arc::new(GridTable::new(shared, functions, Source::Map(map), target)),
            false => Arc::new(EmptyTable::new(arrow::schema(columns))),
        };
        if !types.iter().any(instants::has_any) {
            return Ok(Some(stored));
        }
        let scan = LogicalPlanBuilder::scan(TableReference::bare(name), provider_as_source(stored), None)?.build()?;
        let marked = zoned::map_columns(scan, |at, value, _| zoned::mark(value, &types[at], functions))?;
        Ok(Some(Arc::new(ViewTable::new(marked, None))))
    };
    for name in names {
        let key = key_of(&name);
        let parts: Vec<&str> =
            key.as_deref().map_or_else(|| name.iter().map(String::as_str).collect(), |key| vec![key]);
        let entry = key.as_deref().and_then(|own| Some((own, objects.catalog.entries.get(own)?)));
        let provider = match entry {
            Some((own, Entry::Table(entry))) if entry.columns.iter().any(|(_, computed)| computed.is_some()) => {
                let select = |(column, computed): &(Column, Option<String>)| match computed {
                    Some(computed) => format!("{computed} AS {}", quoted(&column.name)),
                    None => quoted(&column.name),
                };
                let list: Vec<String> = entry.columns.iter().map(select).collect();
                let query = format!("SELECT {} FROM {PHYSICAL}.{}", list.join(", "), quoted(own));
                let columns = entry.columns.iter().map(|(column, _)| column.clone()).collect();
                tables.extend(declared(own)?.map(|table| (vec![PHYSICAL.to_owned(), own.to_owned()], table)));
                catalog.entries.insert(own.to_owned(), Entry::View(ViewEntry { query, columns }));
                continue;
            }
            Some((own, _)) => declared(own)?,
            None => undeclared(shared, functions, &parts, &maps).await?,
        };
        is_complete &= provider.is_some();
        tables.extend(provider.map(|provider| (name.clone(), provider)));
    }
    if !is_complete {
        // The planner refuses the query, and suggests the nearest of these.
        let maps = maps.iter().filter(|map| !catalog.entries.contains_key(&map.name)).map(|map| vec![map.name.clone()]);
        for name in maps.chain(SYSTEM_TABLES.map(|table| vec!["system".to_owned(), table.to_owned()])) {
            tables.entry(name).or_insert_with(|| Arc::new(EmptyTable::new(Arc::new(Schema::empty()))));
        }
    }
    Ok(tables)
}

/// A table that the catalogue does not describe.
async fn undeclared(
    shared: &Shared,
    functions: &Functions,
    name: &[&str],
    maps: &[MapInfo],
) -> Result<Option<Arc<dyn TableProvider>>> {
    let (source, codec) = match *name {
        ["system", table] if SYSTEM_TABLES.contains(&table) => {
            let (columns, rows) = shared.host.system_table(table).await?;
            let batch = arrow::to_batch(&columns, &rows)?;
            return Ok(Some(Arc::new(MemTable::try_new(batch.schema(), vec![vec![batch]])?)));
        }
        ["state", pipeline, state] => (Source::State(pipeline.to_owned(), state.to_owned()), MapCodec::Msgpack),
        [name] | ["maps" | "public", name] => match maps.iter().find(|map| map.name == name) {
            Some(map) => (Source::Map(map.name.clone()), map.codec),
            // The list has only the caller's maps. The refusal does not say whether another exists.
            None => return shared.host.check_source(&Source::Map(name.to_owned())).map(|()| None),
        },
        _ => return Ok(None),
    };
    let table = infer::table(&shared.host, &source, codec).await?;
    Ok(Some(Arc::new(GridTable::new(shared, functions, source, Target::new(&table, false, &[])?))))
}

/// The columns of a map, or of a table whose name has a schema.
pub(crate) async fn columns_of(shared: &Shared, name: &str) -> Result<Option<Vec<Column>>> {
    let maps = shared.host.maps().await?;
    let parts = if maps.iter().any(|map| map.name == name) { vec![name] } else { name.splitn(3, '.').collect() };
    let provider = undeclared(shared, &shared.functions, &parts, &maps).await?;
    Ok(provider.map(|provider| arrow::columns(&provider.schema())).transpose()?)
}
