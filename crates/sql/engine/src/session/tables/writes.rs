//! `INSERT`, `UPDATE` and `DELETE` that go straight to a table's partitions.

use crate::session::objects::Objects;
use crate::session::{Error, Outcome, Result, Role, Rows, Session};
use datafusion::arrow::datatypes::DataType;
use futures::TryStreamExt;
use keystead_sql_planner::catalog::databases::key_of;
use keystead_sql_planner::catalog::{Entry, TableEntry};
use keystead_sql_planner::writes::{RowPlanner, is_default};
use keystead_sql_planner::{self as planner, Parameter};
use keystead_sql_streaming::tables::{MapFormat, managed};
use keystead_sql_syntax::{Name, Query, Statement, Verb, Write};
use keystead_sql_tables::access::Condition;
use keystead_sql_tables::{Edit, Rule, Writer, assign, check_assignment};
use keystead_sql_types::data::{Column, Row, SqlType};
use keystead_sql_types::expr::RowEvaluator;
use keystead_stream::Timestamp;
use std::collections::BTreeMap;
use std::sync::Arc;

/// Only a streaming query has these.
pub(in crate::session) const STREAMING_WORDS: [&str; 5] =
    ["DESCRIPTOR", "TUMBLE", "HOP", "MATCH_RECOGNIZE", "SYSTEM_TIME"];

fn check_width(given: usize, targets: &[usize], table: &Name) -> Result<()> {
    if given == targets.len() {
        return Ok(());
    }
    let cause = format!("the query gives {given} columns, but the INSERT takes {}", targets.len());
    Err(Error::invalid(cause, "list the columns behind the table's name").at(table.location()))
}

impl Session {
    pub(super) fn row_planner<'a>(&self, entry: &'a TableEntry) -> RowPlanner<'a> {
        let functions = self.shared.functions.at(Timestamp(self.shared.host.now_ms().cast_signed()));
        RowPlanner::new(entry, functions.in_zone(self.zone()), &[])
    }

    /// One that can also call workers, which a column's default cannot.
    fn write_planner<'a>(
        &self,
        write: &Write,
        objects: &'a Objects,
        parameters: &'a [Parameter],
    ) -> Result<RowPlanner<'a>> {
        let functions = objects.functions.at(Timestamp(self.shared.host.now_ms().cast_signed()));
        Ok(RowPlanner::new(self.writable(&write.table, objects)?, functions, parameters))
    }

    /// A writer without rows.
    pub(super) async fn writer(
        &self,
        name: &Name,
        objects: &Objects,
        rule: Rule,
        returning: Vec<RowEvaluator>,
    ) -> Result<Writer> {
        let (table, host) = (&self.writable(name, objects)?.table, &self.shared.host);
        let target = keystead_sql_tables::Target::new(table, false, &[])?;
        target.check_writable()?;
        self.ensure_map(table).await?;
        let now = Timestamp(host.now_ms().cast_signed());
        Ok(Writer::new(Arc::new(host.clone()), Edit::new(target, rule, returning), self.number, now))
    }

    /// Runs a plain `INSERT` if it needs no pipeline.
    pub(in crate::session) async fn insert_directly(
        &self,
        statement: &Statement,
        objects: &Objects,
        parameters: &[Parameter],
    ) -> Result<Option<Outcome>> {
        let (Statement::Insert(inserts), settings) = (statement, self.state.planning()?) else {
            return Ok(None);
        };
        let ([insert], true) = (&inserts[..], inserts.iter().all(|insert| insert.options.is_empty())) else {
            return Ok(None);
        };
        let Ok(TableEntry { table, .. }) = objects.grid_table(&insert.table) else { return Ok(None) };
        let (write, has_values) = (Write::of(insert), insert.query.values().is_some());
        let read = if insert.query.tables().is_empty() {
            Vec::new()
        } else {
            planner::tables_read(&insert.query, &objects.catalog)?
        };
        if read.is_empty() && !table.is_managed {
            // A pipeline takes more: it has an error policy, Flink's casts, and larger rows.
            return match self.prepare(&write, objects, parameters).await {
                Ok(prepared) => finish(&write, prepared).await.map(Some),
                Err(error) if error.code.is_some() => Err(error),
                Err(_) => Ok(None),
            };
        }
        // A job that read its own table would never come to rest.
        let reads_itself = read.iter().any(|name| key_of(name).as_ref().or(name.last()) == Some(&table.name));
        // A job can neither enforce a key, nor carry updates into an append-only table.
        let is_appended = |name: &Vec<String>| matches!(objects.catalog.resolve(name), Some(Entry::Table(entry)) if managed::is_append_only(&entry.table));
        let suits_job = !table.enforces_key || managed::is_append_only(table) && read.iter().all(is_appended);
        let wants_job = settings.wants_job() || STREAMING_WORDS.iter().any(|word| insert.query.has_word(word));
        let is_once = self.runs_once(&insert.query, objects)?
            || !suits_job && !wants_job
            || self.shared.host.transaction.is_some() && table.is_managed && !wants_job
            || has_values && table.is_managed
            || reads_itself && !insert.query.has_word("SYSTEM_TIME");
        if (read.is_empty() || is_once) && !self.streams(&insert.query, objects)? {
            return self.write(&write, objects, parameters).await.map(Some);
        }
        Ok(None)
    }

    pub(in crate::session) async fn write(
        &self,
        write: &Write,
        objects: &Objects,
        parameters: &[Parameter],
    ) -> Result<Outcome> {
        finish(write, self.prepare(write, objects, parameters).await?).await
    }

    /// Finds or computes all rows, and writes none. Also returns the columns of `RETURNING`.
    async fn prepare(
        &self,
        write: &Write,
        objects: &Objects,
        parameters: &[Parameter],
    ) -> Result<(Writer, Vec<Column>)> {
        let entry = self.writable(&write.table, objects)?;
        let (table, planner) = (&entry.table, self.write_planner(write, objects, parameters)?);
        let is_insert = matches!(write.verb, Verb::Insert { .. });
        if managed::is_append_only(table) && !is_insert {
            let cause = format!("`{}` has no primary key, so it is append-only", table.name);
            return Err(
                Error::invalid(cause, "use TRUNCATE, a 'retention', or a table with a key").at(write.table.location())
            );
        }
        // A batch query evaluates what one row does not decide, or reports what is wrong with it.
        let filter = match planner.filter(write) {
            filter if is_insert => filter?,
            filter => filter.ok().flatten().filter(|_| {
                !["RAND", "RAND_INTEGER", "RANDOM", "UUID"].iter().any(|name| write.query().has_word(name))
            }),
        };
        let (columns, returning) = planner.returning(write)?;
        let mut writer = self.writer(&write.table, objects, planner.rule(write, filter.as_ref())?, returning).await?;
        let target = writer.edit.target().clone();
        match (&write.verb, target.keys(&Condition::implied_by(filter.as_slice(), &target.types))) {
            (Verb::Insert { columns, query, .. }, _) if query.values().is_some() && query.tables().is_empty() => {
                propose_values(&mut writer, &planner, write, columns).await?;
            }
            (Verb::Insert { columns, query, .. }, _) => {
                let targets = planner.targets(columns)?;
                let types = targets.iter().map(|at| planner.type_of(&table.columns[*at])).collect();
                let mut rows = self.rows_once(query, types, objects, parameters).await?;
                check_width(rows.columns.len(), &targets, &write.table)?;
                let pairs: Vec<_> =
                    rows.columns.iter().zip(&targets).map(|(from, to)| (&from.ty, &table.columns[*to])).collect();
                pairs.iter().try_for_each(|(from, to)| check_assignment(from, to))?;
                writer.fallbacks = planner.fallbacks(|at| targets.contains(&at))?;
                while let Some(page) = rows.changes.try_next().await? {
                    let mut proposed = Vec::new();
                    for (_, row) in page {
                        let values = row.into_iter().zip(&pairs).map(|(value, (from, to))| assign(value, from, to));
                        proposed.push(values.collect::<Result<_, _>>()?);
                    }
                    writer.propose(writer.spread(&targets, proposed)).await?;
                }
            }
            (_, Some(keys)) => keys.into_iter().try_for_each(|key| writer.edit.select_key(key))?,
            (_, None) => {
                let types = entry.columns.iter().map(|(column, _)| planner.type_of(column)).collect();
                let mut rows = self.rows_once(write.query(), types, objects, parameters).await?;
                while let Some(page) = rows.changes.try_next().await? {
                    for (_, row) in page {
                        let physical =
                            row.into_iter().zip(&entry.columns).filter(|(_, (_, computed))| computed.is_none());
                        let row: Row = physical.map(|(value, _)| value).collect();
                        writer.edit.select(row, write.filter.is_some() && filter.is_none())?;
                    }
                }
            }
        }
        Ok((writer, columns))
    }

    /// Checks the role before anything is said about the table's columns.
    pub(in crate::session) fn writable<'a>(&self, name: &Name, objects: &'a Objects) -> Result<&'a TableEntry> {
        let entry = objects.grid_table(name)?;
        self.shared.host.store(Role::Write, MapFormat::new(&entry.table)?.map()).map(|_| entry)
    }

    async fn rows_once(
        &self,
        query: &Query,
        targets: Vec<DataType>,
        objects: &Objects,
        parameters: &[Parameter],
    ) -> Result<Rows> {
        if self.streams(query, objects)? {
            let cause = "this statement can read only tables of the grid";
            let remedy =
                "load the other rows with a plain INSERT INTO first, or SET 'execution.runtime-mode' = 'batch'";
            return Err(Error::invalid(cause, remedy));
        }
        let mut batch = self.batch(query, objects, parameters).await?;
        batch.targets = targets;
        batch.run(query, parameters).await
    }

    /// The result of `RETURNING`, without rows.
    pub(in crate::session) async fn shape_of_write(
        &self,
        write: &Write,
        parameters: &[Parameter],
    ) -> Result<Option<Rows>> {
        let objects = self.objects().await?;
        let (columns, _) = self.write_planner(write, &objects, parameters)?.returning(write)?;
        Ok(write.returning.as_ref().map(|_| Rows::of(columns, Vec::new())))
    }

    /// The types of the parameters of a statement that writes a table of the grid, by their index.
    pub(crate) async fn written_types(&self, statement: &Statement) -> Result<BTreeMap<usize, SqlType>> {
        let write = Write::in_statement(statement);
        let Some(write) = write.filter(|write| write.parameters() > 0) else { return Ok(BTreeMap::new()) };
        let objects = self.objects().await?;
        if objects.grid_table(&write.table).is_err() {
            return Ok(BTreeMap::new());
        }
        let mut types = self.write_planner(&write, &objects, &[])?.parameter_types(&write)?;
        if types.len() < write.parameters() && write.query().values().is_none() {
            types = self.parameter_types(write.query()).await?.into_iter().chain(types).collect();
        }
        Ok(types)
    }
}

async fn propose_values(writer: &mut Writer, planner: &RowPlanner<'_>, write: &Write, names: &[Name]) -> Result<()> {
    let (query, table, mut targets) = (write.query(), &writer.edit.target().table, planner.targets(names)?);
    let (given, mut rows, mut casts) = (query.values().unwrap_or_default(), Vec::new(), BTreeMap::new());
    planner.admit(query)?;
    // As in Postgres, so that statements outlast an added column.
    if names.is_empty() && table.is_managed {
        targets.truncate(given.first().map_or(0, |first| first.len()));
    }
    for (number, exprs) in (1..).zip(given) {
        check_width(exprs.len(), &targets, &write.table)?;
        let mut row = vec![None; table.physical().len()];
        for (expr, at) in exprs.iter().zip(&targets).filter(|(expr, _)| !is_default(expr)) {
            let value = planner.value(expr, &table.columns[*at], query, &mut casts);
            let value = value.map_err(|error| error.at(format!("row {number}")))?;
            keystead_sql_types::budget::charge(keystead_sql_types::budget::size::of_row(std::slice::from_ref(&value)))?;
            row[*at] = Some(value);
        }
        rows.push(row);
    }
    writer.fallbacks = planner.fallbacks(|at| rows.iter().all(|row| row[at].is_some()))?;
    Ok(writer.propose(rows).await?)
}

async fn finish(write: &Write, (mut writer, columns): (Writer, Vec<Column>)) -> Result<Outcome> {
    let rows = writer.commit().await.map_err(|error| writer.failed(error))?;
    let rows = write.returning.as_ref().map(|_| Rows::of(columns, rows));
    Ok(Outcome { rows, count: Some(writer.edit.count()), ..Outcome::done(write.tag()) })
}
