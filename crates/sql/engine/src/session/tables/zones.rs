//! The timestamps that a session exchanges with its client.
//!
//! In UTC, plans have one type of timestamp. Drivers convert from their own time zone only if they are told
//! `timestamptz`, so this is traced by the names of the columns. In other zones, results have only local times.

use crate::session::{Error, Result, Session};
use datafusion::sql::sqlparser::ast::{Expr, SelectItem, SetExpr, visit_expressions};
use keystead_connectors::sql::Table;
use keystead_sql_planner::catalog::Entry;
use keystead_sql_planner::catalog::databases::key_of;
use keystead_sql_planner::writes::parameter_of;
use keystead_sql_planner::{self as planner, Parameter};
use keystead_sql_streaming::plan::zones::column_type;
use keystead_sql_streaming::tables::managed;
use keystead_sql_syntax::{Statement, Verb, Write};
use keystead_sql_types::data::{SqlType, instants};
use keystead_stream::engine::windows::Zone;
use std::collections::{BTreeMap, BTreeSet};
use std::ops::ControlFlow;

#[derive(Default)]
pub(crate) struct Zones {
    /// For the timestamps of the tables, and then of the result: whether they have a time zone.
    columns: BTreeMap<String, bool>,
    parameters: BTreeMap<usize, bool>,
    /// Whether all timestamps of the tables have one.
    all: bool,
}

impl Zones {
    pub(crate) fn has_column(&self, name: &str) -> bool {
        self.columns.get(name).copied().unwrap_or(self.all)
    }

    pub(crate) fn has_parameter(&self, index: usize) -> bool {
        self.parameters.get(&index).copied().unwrap_or(self.all)
    }

    /// As its first timestamp.
    fn of(&self, expr: &Expr) -> Option<bool> {
        let first = visit_expressions(expr, |part| {
            let found = match part {
                Expr::Identifier(name) => self.columns.get(&name.value),
                Expr::CompoundIdentifier(parts) => parts.last().and_then(|name| self.columns.get(&name.value)),
                _ => None,
            };
            found.copied().map_or(ControlFlow::Continue(()), ControlFlow::Break)
        });
        first.break_value()
    }

    fn assign(&mut self, column: &str, value: Option<&Expr>) {
        self.parameters.extend(value.and_then(parameter_of).zip(self.columns.get(column).copied()));
    }

    fn compare(&mut self, expr: &Expr) -> ControlFlow<()> {
        let operands: Vec<&Expr> = match expr {
            Expr::BinaryOp { left, right, .. } | Expr::Between { low: left, high: right, .. } => vec![left, right],
            Expr::InList { list, .. } => list.iter().collect(),
            _ => Vec::new(),
        };
        for parameter in operands.into_iter().filter_map(parameter_of) {
            self.parameters.extend(self.of(expr).map(|is_zoned| (parameter, is_zoned)));
        }
        ControlFlow::Continue(())
    }
}

impl Session {
    /// Its time zone, unless that is UTC.
    pub(crate) fn zone(&self) -> Option<Zone> {
        self.state.get("table.local-time-zone").and_then(|_| self.state.planning().ok()?.zone())
    }

    /// A parameter does not say whether it is an instant or a local time.
    pub(in crate::session) fn check_parameters(&self, parameters: &[Parameter]) -> Result<()> {
        let is_time = |(value, ty): &Parameter| !value.is_null() && !instants::marks(&ty.to_arrow()).is_empty();
        if self.zone().is_some() && parameters.iter().any(is_time) {
            let remedy = "pass it as text, which is a local time unless it has an offset";
            return Err(Error::invalid("outside UTC, a parameter cannot be a timestamp", remedy));
        }
        Ok(())
    }

    /// Refuses a statement that passes instants on as they are stored.
    pub(super) fn check_unconverted(&self, statement: &str, table: &Table) -> Result<()> {
        let zone = self.zone();
        table.columns.iter().find(|it| instants::has_any(&column_type(table, it, zone))).map_or(Ok(()), |column| {
            let cause = format!("{statement} does not convert `{}` to or from the session's time zone", column.name);
            Err(Error::invalid(cause, "RESET 'table.local-time-zone' first"))
        })
    }

    pub(crate) async fn zones(&self, statement: &Statement) -> Result<Zones> {
        let (objects, write, mut zones) = (self.objects().await?, Write::in_statement(statement), Zones::default());
        let (query, result) = match (statement, &write) {
            _ if !objects.has_zones || self.zone().is_some() => return Ok(zones),
            (Statement::Query(query), _) => (query, Some(query)),
            (Statement::Grid(grid), None) => match grid.subscription() {
                Some(subscribe) => (&subscribe.query, None),
                None => return Ok(zones),
            },
            (_, Some(write)) => (write.query(), write.returning.as_ref()),
            _ => return Ok(zones),
        };
        let read = planner::tables_read(query, &objects.catalog)?
            .into_iter()
            .filter_map(|mut name| key_of(&name).or_else(|| name.pop()));
        let (mut open, mut seen) =
            (Vec::from_iter(read.chain(write.iter().map(|it| it.table.text.clone()))), BTreeSet::new());
        while let Some(name) = open.pop() {
            if let Some(Entry::Table(entry)) = objects.catalog.entries.get(&name) {
                for column in entry.table.columns.iter().filter(|column| matches!(column.ty, SqlType::Timestamp(_))) {
                    zones.columns.entry(column.name.clone()).or_insert(managed::is_zoned(&entry.table, &column.name));
                }
            }
            open.extend(objects.following.get(&name).filter(|_| seen.insert(name)).into_iter().flatten().cloned());
        }
        zones.all = zones.columns.values().min() == Some(&true);
        let _ = visit_expressions(query.tree(), |expr| zones.compare(expr));
        if let Some((write, entry)) = write.as_ref().and_then(|it| Some((it, objects.grid_table(&it.table).ok()?))) {
            write.assignments.iter().for_each(|(column, value)| zones.assign(&column.text, value.expression()));
            if let (Verb::Insert { columns, .. }, Some(rows)) = (&write.verb, query.values()) {
                for (at, target) in self.row_planner(entry).targets(columns)?.into_iter().enumerate() {
                    rows.iter().for_each(|row| zones.assign(&entry.table.columns[target].name, row.get(at)));
                }
            }
        }
        if let Some(SetExpr::Select(select)) = result.map(|result| &*result.tree().body) {
            let named = select.projection.iter().enumerate().filter_map(|(at, item)| match item {
                SelectItem::ExprWithAlias { expr, alias } => Some((alias.value.clone(), zones.of(expr)?)),
                SelectItem::UnnamedExpr(expr) => Some((format!("EXPR${at}"), zones.of(expr)?)),
                _ => None,
            });
            zones.columns.extend(Vec::from_iter(named));
        }
        Ok(zones)
    }
}
