//! `CREATE TABLE AS` and `REPLACE TABLE AS`: a `CREATE TABLE` with a query's columns, and an `INSERT` of its rows.

use crate::session::statements::is_streaming;
use crate::session::{Error, Outcome, Result, Session};
use crate::tables::CONNECTORS;
use keystead_connectors::sql::Table;
use keystead_sql_planner as planner;
use keystead_sql_planner::catalog::databases::key_of;
use keystead_sql_planner::catalog::{Entry, MAP_CONNECTOR};
use keystead_sql_syntax::{
    ColumnKind, Create, Definition, Insert, MAX_COLUMNS, Name, ObjectKind, Query, Statement, TableSyntax, Write,
};
use keystead_sql_types::data::{Column, Details, SqlType};
use std::path::Path;

/// Puts a query's columns behind those that are only declared. A declaration of one of them gives it its type.
fn add_columns(table: &mut TableSyntax, names: &[Name], selected: Vec<Column>, order: &[Name]) -> Result<()> {
    for (name, Column { ty, details, .. }) in names.iter().zip(selected) {
        let declared = table.columns.iter().position(|(it, _)| it.text == name.text).map(|at| table.columns.remove(at));
        if declared.is_none() && ty == SqlType::Null {
            return Err(Error::invalid(format!("the column `{}` has no type", name.text), "CAST its NULL"));
        }
        table.columns.push(declared.unwrap_or((name.clone(), ColumnKind::Physical { ty, nullable: true, details })));
    }
    let place = |name: &Name| order.iter().position(|it| it.text == name.text);
    if !order.is_empty() && (order.len() != names.len() || names.iter().any(|name| place(name).is_none())) {
        return Err(Error::invalid(
            "a list without types must have the names of the query's columns",
            "name them with AS in the query",
        ));
    } else if table.columns.len() > MAX_COLUMNS {
        return Err(Error::invalid(format!("a table has at most {MAX_COLUMNS} columns"), "select fewer"));
    }
    table.columns.sort_by_key(|(name, _)| place(name));
    Ok(())
}

/// The option that says where a table's rows are, and its value. `None` if it keeps no rows.
fn place(table: &Table) -> Option<(&str, &str)> {
    let named = |option: &'static str| Some((option, table.option(option)?));
    match table.connector() {
        "blackhole" | "print" | "datagen" => None,
        MAP_CONNECTOR => named("map").or(Some(("map", table.name.as_str()))),
        "iceberg" => named("catalog-table").or(Some(("catalog-table", table.name.as_str()))),
        connector => {
            let options = ["path", "topic", "table-name", "index", "stream.arn", "stream"];
            options.into_iter().find_map(named).or(Some(("connector", connector)))
        }
    }
}

/// Whether the rows of one table may show up in the other. Servers are not compared, because one has many addresses.
fn may_share_rows(old: &Table, new: &Table) -> bool {
    match (place(old), place(new)) {
        (Some(("path", old)), Some(("path", new))) => {
            let [old, new] = [old, new].map(|path| {
                let path = path.split('?').next().unwrap_or_default();
                let path = Path::new(path.strip_prefix("file:").unwrap_or(path));
                std::path::absolute(path).unwrap_or_else(|_| path.to_owned())
            });
            old.starts_with(&new) || new.starts_with(&old)
        }
        (old, new) => old.is_some() && old == new,
    }
}

impl Session {
    pub(super) async fn create_as(
        &mut self,
        create: &Create,
        order: &[Name],
        query: &Query,
        must_exist: bool,
    ) -> Result<Outcome> {
        let (before, name, key) = (self.objects().await?, &create.name, &create.name.text);
        let refused = |cause: &str, remedy: &str| Err(Error::invalid(cause, remedy).at(name.location()));
        if must_exist {
            before.catalog.find(name)?;
        }
        if create.temporary || self.state.temporary.contains_key(key) {
            return refused("CREATE TABLE AS cannot fill a temporary table", "use CREATE TABLE and INSERT INTO");
        } else if create.if_not_exists && before.definition(key).is_some() {
            return Ok(Outcome {
                warnings: vec![format!("{key} exists, so no rows were inserted")],
                ..Outcome::done("CREATE TABLE")
            });
        } else if planner::tables_read(query, &before.catalog)?.iter().any(|parts| key_of(parts).as_ref() == Some(key))
        {
            return refused("the query reads the table that it defines", "choose another name");
        }
        let is_streamed = is_streaming(query, &before.catalog)?;
        let streams = match self.with_streams(&Statement::Query(query.clone()), before.clone()).await {
            Err(_) if !is_streamed => (*before).clone(),
            streams => streams?,
        };
        let mut selected = match self.runs_once(query, &before)? {
            true => self.batch(query, &before, &[]).await?.columns(query, &[])?,
            false => self.columns_of(query, if is_streamed { &streams } else { &before }).await?,
        };
        // If only a batch query can read its tables, the columns get local times.
        let mut zoned = planner::zoned_columns(query, &selected, &streams.catalog, &streams.functions, CONNECTORS)
            .unwrap_or_default();
        if zoned.is_empty() && planner::reads(query, &before.catalog)?.has_stage {
            zoned = self.zoned_columns(query, &before).await.unwrap_or_default();
        }
        for column in &mut selected {
            column.details = Details::with_instants(zoned.get(&column.name).map_or("", String::as_str));
        }
        let columns = Vec::from_iter(selected.iter().map(|column| Name { text: column.name.clone(), ..name.clone() }));
        // If another session creates the table now, this one must neither fill nor drop it.
        let mut create = Create { if_not_exists: false, ..create.clone() };
        if let Definition::Table(table) = &mut create.definition {
            if table.like.is_some() {
                return refused("a table cannot have both LIKE and AS", "use CREATE TABLE and INSERT INTO");
            }
            add_columns(table, &columns, selected, order).map_err(|error| error.at(name.location()))?;
        }
        // A connector's rows belong to another system or to other programs, and cannot be swapped in one step.
        if create.or_replace
            && let Some(Entry::Table(old)) = before.catalog.entries.get(key)
            && !old.table.is_managed
        {
            self.check_administrator()?;
            if let Entry::Table(new) = planner::define(&create, &before.catalog, &before.functions, CONNECTORS)?
                && may_share_rows(&old.table, &new.table)
            {
                return refused(
                    "the table's earlier rows cannot be replaced, and would stay among the new ones",
                    "give it another path, map, topic or table; or delete the rows and use INSERT INTO",
                );
            }
        }
        let created = self.execute_inner(&Statement::Create(create)).await?;
        let (after, insert) =
            (self.objects().await?, Insert { table: name.clone(), columns, query: query.clone(), options: Vec::new() });
        // As in Postgres, a table of the grid gets the present rows of other such tables.
        let inserted = match after.is_managed(key) && !self.streams(query, &after)? {
            true => self.write(&Write::of(&insert), &after, &[]).await,
            false => self.execute_inner(&Statement::Insert(vec![insert])).await,
        };
        match inserted {
            Ok(Outcome { job, warnings, .. }) => {
                Ok(Outcome { job, warnings: [created.warnings, warnings].concat(), ..created })
            }
            Err(error) => {
                match before.definition(key) {
                    None => drop(self.drop_object(ObjectKind::Table, name, true, false).await),
                    old => drop(self.shared.host.replace_object(key, after.definition(key), old).await),
                }
                Err(error)
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_replacement_must_keep_its_rows_elsewhere() {
        let table = |connector: &str, option: &str, value: &str| {
            let options = [("connector", connector), (option, value)].map(|(a, b)| (a.to_owned(), b.to_owned()));
            Table { name: "t".to_owned(), options: options.into(), ..Table::default() }
        };
        let files = |path| table("filesystem", "path", path);
        for (old, new, is_shared) in [
            (files("/d/a"), files("file:///d/a/"), true),
            (files("/d/a"), files("/d"), true),
            (files("/d/a"), files("/d/ab"), false),
            (files("s3://b/a?retries=1"), files("s3://b/a"), true),
            (table("keystead", "value.format", "json"), table("keystead", "map", "t"), true),
            (table("keystead", "map", "t"), table("keystead", "map", "u"), false),
            (table("kafka", "topic", "t"), table("upsert-kafka", "topic", "t"), true),
            (table("blackhole", "a", "b"), table("blackhole", "a", "b"), false),
        ] {
            assert_eq!(may_share_rows(&old, &new), is_shared, "{old:?} {new:?}");
        }
    }
}
