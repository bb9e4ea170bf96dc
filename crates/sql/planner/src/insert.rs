//! Plans `INSERT INTO`.

use super::Parameter;
use super::define::{PARTITION_KEYS, check_distinct, find_column};
use super::lower::Graph;
use super::resolve::Resolver;
use super::source::with_options;
use crate::catalog::Entry;
use keystead_connectors::sql::Table;
use keystead_formats::sql::scalar::parse as parse_scalar;
use keystead_sql_streaming::plan::{Op, zones};
use keystead_sql_streaming::tables::{self, Connectors, managed};
use keystead_sql_syntax::{Insert, Name, STATIC_PARTITION, invalid, refuse, unknown};
use keystead_sql_types::data::{Column, SqlType, Value};
use keystead_sql_types::expr::Expr;
use keystead_sql_types::functions::zones::typing;
use keystead_stream::Result;
use std::collections::BTreeMap;

pub(super) fn lower(
    insert: &Insert,
    resolver: &mut Resolver<'_>,
    graph: &mut Graph,
    parameters: &[Parameter],
) -> Result<()> {
    let name = &insert.table;
    let connectors = resolver.environment.connectors;
    let (partition, hinted): (Vec<_>, Vec<_>) =
        insert.options.iter().cloned().partition(|(key, _)| key.starts_with(STATIC_PARTITION));
    let table = match resolver.catalog.find(name)? {
        // Its rows would arrive in many partitions, in no common order.
        Entry::Table(entry) if managed::is_append_only(&entry.table) && entry.watermark.is_some() => Err(refuse(
            format!("a job cannot write `{}`, which is append-only and has a watermark", name.text),
            "read the job's input in the views, or load the rows with COPY",
        )),
        Entry::Table(entry) => with_options(&entry.table, &hinted, connectors),
        other => Err(invalid(format!("`{}` is a {}, which takes no INSERT", name.text, other.kind()))),
    };
    let table = table.map_err(|error| error.at(name.location()))?;
    let (rows, given) = resolver.lower(&insert.query, graph, parameters)?;
    check_target(&table, graph.is_updating(rows), connectors).map_err(|error| error.at(name.location()))?;
    let columns: Vec<Column> = table.written().into_iter().map(|index| table.columns[index].clone()).collect();
    let is_omitted =
        |column: &&Column| !insert.columns.is_empty() && insert.columns.iter().all(|it| it.text != column.name);
    if let Some(column) = columns.iter().filter(is_omitted).find(|it| it.details.default.is_some()) {
        let cause = format!("a job does not compute the default of the column `{}`", column.name);
        return Err(refuse(cause, "select a value for it").at(name.location()));
    }
    let (zone, written) = (resolver.environment.functions.zone(), table.written());
    let constants = static_values(insert, &table, &partition).map_err(|error| error.at(name.location()))?;
    let open = Vec::from_iter((0..columns.len()).filter(|at| !constants.contains_key(at)));
    let selected = Vec::from_iter(open.iter().map(|at| columns[*at].clone()));
    let mut projection = assign(insert, &given, &selected, &|from, to, input| {
        let types = (&resolver.result[from], &zones::connector_type(&table, written[open[to]], zone));
        typing::convert(Expr::Column(from), types, input, zone, &|value| value.cast(input, &selected[to].ty))
    })?;
    constants.into_iter().for_each(|(at, value)| projection.insert(at, value));
    let rows = graph.project(rows, None, projection);
    graph.add_sink(Op::Insert(table), rows, columns);
    Ok(())
}

/// The values in the `PARTITION` clause, by the index of their column.
fn static_values(insert: &Insert, table: &Table, partition: &[(String, String)]) -> Result<BTreeMap<usize, Expr>> {
    let names = Vec::from_iter(
        partition
            .iter()
            .map(|(key, _)| Name { text: key[STATIC_PARTITION.len()..].to_owned(), ..insert.table.clone() }),
    );
    if !names.is_empty() {
        check_distinct("column", names.iter().chain(&insert.columns))?;
    }
    let keys = || table.options.get(PARTITION_KEYS).into_iter().flat_map(|keys| keys.split([',', ';'])).map(str::trim);
    let value = |(name, (_, text)): (&Name, &(String, String))| {
        if keys().all(|key| key != name.text) {
            return Err(unknown("partition column", &name.text, keys()));
        }
        let at = find_column("column", table.physical(), name)?;
        let ty = &table.columns[at].ty;
        let value = parse_scalar(text.as_bytes(), ty)
            .map_err(|error| invalid(format!("{}, in the partition column `{}`", error.cause(), name.text)))?;
        Ok((at, Expr::Literal(value, ty.clone())))
    };
    names.iter().zip(partition).map(value).collect()
}

fn check_target(table: &Table, is_updating: bool, connectors: Connectors) -> Result<()> {
    let capabilities = tables::capabilities(table, connectors)?;
    if table.distribution.is_some() && !managed::is_map(table) {
        return Err(refuse(
            format!("`{}` is DISTRIBUTED, but the {} connector has no buckets", table.name, table.connector()),
            "remove the clause with ALTER TABLE ... DROP DISTRIBUTION",
        ));
    }
    if !capabilities.insert && capabilities.updating && table.connector() != "kafka" {
        return Err(refuse(
            format!("`{}` takes no INSERT: the {} connector only reads change events", table.name, table.connector()),
            "write them to Kafka, or use the format json",
        ));
    }
    if !capabilities.insert {
        return Err(invalid(format!(
            "`{}` takes no INSERT: the {} connector only reads",
            table.name,
            table.connector()
        )));
    }
    if is_updating && !capabilities.accepts_updates {
        return Err(refuse(
            format!("the query updates its earlier results, but `{}` only takes new rows", table.name),
            "group by a window, or write to a table with a primary key whose connector takes updates",
        ));
    }
    Ok(())
}

/// Casts a column of the query to a written column, given the query's types.
type Cast<'a> = &'a dyn Fn(usize, usize, &[SqlType]) -> Result<Expr>;

/// The value of each written column, over the columns that the query gives.
fn assign(insert: &Insert, given: &[Column], columns: &[Column], cast: Cast<'_>) -> Result<Vec<Expr>> {
    check_distinct("column", &insert.columns)?;
    let targets: Vec<usize> = match insert.columns.as_slice() {
        [] => (0..columns.len()).collect(),
        names => names.iter().map(|name| find_column("writable column", columns, name)).collect::<Result<_>>()?,
    };
    let at = insert.table.location();
    if targets.len() != given.len() {
        let names: Vec<&str> = targets.iter().map(|target| columns[*target].name.as_str()).collect();
        let cause = format!("the query gives {} columns, but the INSERT takes {}", given.len(), targets.len());
        return Err(refuse(cause, format!("select values for {}", names.join(", "))).at(at));
    }
    let types: Vec<SqlType> = given.iter().map(|column| column.ty.clone()).collect();
    let value = |(index, column): (usize, &Column)| match targets.iter().position(|target| *target == index) {
        None if column.nullable => Ok(Expr::Literal(Value::Null, column.ty.clone())),
        None => Err(invalid(format!("the column `{}` is NOT NULL, but gets no value", column.name))),
        // Clients often send the values of parameters as text.
        Some(from)
            if fits(&types[from], &column.ty) || (insert.query.parameters > 0 && types[from] == SqlType::String) =>
        {
            cast(from, index, &types)
        }
        Some(from) => Err(refuse(
            format!("the column `{}` is of type {}, but the query gives {}", column.name, column.ty, types[from]),
            "check the order of the columns, or use CAST",
        )),
    };
    columns.iter().enumerate().map(value).collect::<Result<_>>().map_err(|error| error.at(at))
}

/// Whether a value is cast implicitly when it is written.
fn fits(from: &SqlType, to: &SqlType) -> bool {
    match (from, to) {
        (SqlType::Null, _) | (SqlType::Timestamp(_) | SqlType::Date, SqlType::Timestamp(_)) => true,
        (SqlType::Array(from), SqlType::Array(to)) => fits(from, to),
        (SqlType::Multiset(from), SqlType::Multiset(to)) => fits(from, to),
        (SqlType::Map(from_key, from), SqlType::Map(to_key, to)) => fits(from_key, to_key) && fits(from, to),
        (SqlType::Row(from), SqlType::Row(to)) => {
            from.len() == to.len() && from.iter().zip(to).all(|(from, to)| fits(&from.ty, &to.ty))
        }
        // An integer literal is an INT, so that is accepted for the smaller types, where the cast checks its range.
        _ if to.is_integer() => from.is_integer() && (*from != SqlType::BigInt || from == to),
        _ => from == to || (from.is_numeric() && to.is_numeric()),
    }
}
