//! Reads and finds a row by its whole key, without the planner. Whatever is in doubt is left to that.

use crate::catalog::Entry;
use crate::data::{Column, Row, SqlType, Value, arrow};
use crate::planner::Parameter;
use crate::session::objects::Objects;
use crate::session::{Outcome, Result, Role, Rows, Session, Source};
use crate::syntax::{Constant, Lookup, Query};
use crate::tables::{MapFormat, Table, managed};
use bytes::Bytes;
use keystead_sql_write::assign;
use std::collections::BTreeSet;

fn value_for(constant: &Constant, column: &Column, parameters: &[Parameter]) -> Option<Value> {
    let (value, ty) = match constant {
        Constant::Integer(number) => (Value::Int(*number), SqlType::BigInt),
        Constant::Text(text) => (Value::Text(text.clone()), SqlType::String),
        Constant::Parameter(at) => parameters.get(*at)?.clone(),
    };
    let is_exact = match &value {
        Value::Int(_) => ty.is_integer() && column.ty.is_integer(),
        // Drivers send numbers as text.
        Value::Text(_) => {
            column.ty == SqlType::String || column.ty.is_integer() && matches!(constant, Constant::Parameter(_))
        }
        _ => false,
    };
    assign(value, &ty, column).ok().filter(|_| is_exact)
}

/// The key of the only row that a query selects, if it has no other condition.
pub(super) fn key_of(query: &Query, table: &Table, format: &MapFormat, parameters: &[Parameter]) -> Option<Bytes> {
    let conditions = &query.lookup().filter(|lookup| lookup.conditions.len() == table.primary_key.len())?.conditions;
    let part =
        |column: &Column| value_for(&conditions.iter().find(|(name, _)| *name == column.name)?.1, column, parameters);
    let (parts, mut key) =
        (table.primary_key.iter().map(|at| part(&table.columns[*at])).collect::<Option<Row>>()?, Vec::new());
    format.write_key(&parts, &mut key).ok().map(|()| key.into())
}

/// The result's columns, as a batch query would have them, and their positions in the table.
fn selected(lookup: &Lookup, table: &Table) -> Option<(Vec<Column>, Vec<usize>)> {
    let all = table.physical();
    let find = |(name, alias): &(String, String)| {
        let at = all.iter().position(|column| column.name == *name)?;
        Some((Column { name: alias.clone(), ..all[at].clone() }, at))
    };
    let (columns, positions): (Vec<_>, _) = match &lookup.columns {
        Some(named) => named.iter().map(find).collect::<Option<_>>()?,
        None => all.iter().cloned().zip(0..).collect(),
    };
    let is_distinct = BTreeSet::from_iter(columns.iter().map(|column| &column.name)).len() == columns.len();
    Some((arrow::columns(&arrow::schema(&columns)).ok().filter(|_| is_distinct)?, positions))
}

impl Objects {
    /// The map of a table or materialized view whose columns are all stored.
    fn stored_rows(&self, name: &str) -> Option<&Table> {
        match self.catalog.entries.get(name)? {
            Entry::Table(entry) => Some(&entry.table)
                .filter(|table| managed::is_map(table) && table.physical().len() == entry.columns.len()),
            _ => self.results.get(name),
        }
    }
}

impl Session {
    pub(in crate::session) async fn read_by_key(
        &self,
        query: &Query,
        objects: &Objects,
        parameters: &[Parameter],
    ) -> Result<Option<Outcome>> {
        let host = &self.shared.host;
        let found = query.lookup().and_then(|lookup| {
            let table = objects.stored_rows(&lookup.table)?;
            let format = MapFormat::new(table).ok()?;
            Some((&lookup.table, key_of(query, table, &format, parameters)?, selected(lookup, table)?, format))
        });
        let Some((name, key, (columns, positions), format)) = found else { return Ok(None) };
        let source = Source::Map(format.map().to_owned());
        host.check_source(&source)?;
        if !host.store(Role::Read, format.map()).is_ok_and(|store| store.has_map(format.map())) {
            return Ok(None);
        }
        let (mut rows, mut row) = (Vec::new(), Row::new());
        if let Some(entry) = host.get(&source, key).await? {
            if format.read(&entry.key, entry.codec, &entry.value, &mut row).is_err() {
                return Ok(None);
            }
            rows.push(positions.into_iter().map(|at| row[at].clone()).collect());
        }
        let warnings = self.frozen_among(vec![vec![name.clone()]], objects).await?;
        Ok(Some(Outcome { warnings, ..Outcome::with_rows("SELECT", Rows::of(columns, rows)) }))
    }
}
