//! Plans `INSERT INTO`.

use super::Parameter;
use super::define::{check_distinct, find_column};
use super::lower::Graph;
use super::resolve::Resolver;
use super::source::with_options;
use crate::catalog::Entry;
use crate::data::{Column, SqlType, Value};
use crate::expr::Expr;
use crate::plan::Op;
use crate::syntax::{Insert, invalid, refuse};
use crate::tables::managed;
use crate::tables::{self, Table};
use keystead_stream::Result;

pub(super) fn lower(
    insert: &Insert,
    resolver: &mut Resolver<'_>,
    graph: &mut Graph,
    parameters: &[Parameter],
) -> Result<()> {
    let name = &insert.table;
    let table = match resolver.catalog.find(name)? {
        // Its rows would arrive in many partitions, in no common order.
        Entry::Table(entry) if managed::is_append_only(&entry.table) && entry.watermark.is_some() => Err(refuse(
            format!("a job cannot write `{}`, which is append-only and has a watermark", name.text),
            "read the job's input in the views, or load the rows with COPY",
        )),
        Entry::Table(entry) => with_options(&entry.table, &insert.options),
        other => Err(invalid(format!("`{}` is a {}, which takes no INSERT", name.text, other.kind()))),
    };
    let table = table.map_err(|error| error.at(name.location()))?;
    let (rows, given) = resolver.lower(&insert.query, graph, parameters)?;
    check_target(&table, graph.is_updating(rows)).map_err(|error| error.at(name.location()))?;
    let columns: Vec<Column> = table.written().into_iter().map(|index| table.columns[index].clone()).collect();
    let is_omitted =
        |column: &&Column| !insert.columns.is_empty() && insert.columns.iter().all(|it| it.text != column.name);
    if let Some(column) = columns.iter().filter(is_omitted).find(|it| managed::default_of(&table, &it.name).is_some()) {
        let cause = format!("a job does not compute the default of the column `{}`", column.name);
        return Err(refuse(cause, "select a value for it").at(name.location()));
    }
    let projection = assign(insert, &given, &columns)?;
    let rows = graph.project(rows, None, projection);
    graph.add_sink(Op::Insert(table), rows, columns);
    Ok(())
}

fn check_target(table: &Table, is_updating: bool) -> Result<()> {
    let capabilities = tables::capabilities(table)?;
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

/// The value of each written column, over the columns that the query gives.
fn assign(insert: &Insert, given: &[Column], columns: &[Column]) -> Result<Vec<Expr>> {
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
            Expr::Column(from).cast(&types, &column.ty)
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
        (SqlType::Map(from_key, from), SqlType::Map(to_key, to)) => fits(from_key, to_key) && fits(from, to),
        (SqlType::Row(from), SqlType::Row(to)) => {
            from.len() == to.len() && from.iter().zip(to).all(|(from, to)| fits(&from.ty, &to.ty))
        }
        // An integer literal is an INT, so that is accepted for the smaller types, where the cast checks its range.
        _ if to.is_integer() => from.is_integer() && (*from != SqlType::BigInt || from == to),
        _ => from == to || (from.is_numeric() && to.is_numeric()),
    }
}
