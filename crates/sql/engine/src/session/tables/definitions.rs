//! The map of a table: `CREATE TABLE` without a connector, `ALTER TABLE` and `TRUNCATE`.

use crate::session::jobs::is_name_character;
use crate::session::objects::Stored;
use crate::session::{Error, Outcome, Result, Role, Session};
use keystead_connectors::sql::Table;
use keystead_sql_planner::catalog::{Entry, TableEntry};
use keystead_sql_streaming::tables::{MapFormat, managed};
use keystead_sql_syntax::{Create, Name};
use keystead_sql_types::data::{Column, SqlType};

/// Refuses what the entries of a Redis stream could not give a table.
fn check_mirror(table: &Table) -> Result<()> {
    let is_unfit = |column: &&Column| {
        !column.nullable || column.ty.is_nested() || column.ty == SqlType::Bytes || column.details.default.is_some()
    };
    let what = match table.physical().iter().find(is_unfit) {
        _ if managed::redis_stream(table).is_none() => return Ok(()),
        _ if managed::shards(table)? != Some(1) => "a primary key or shards".to_owned(),
        Some(column) => format!("the column `{}`", column.name),
        None => return Ok(()),
    };
    let remedy = "declare the fields as text, numbers, booleans or times, without NOT NULL or DEFAULT";
    Err(Error::invalid(format!("a table with the option 'redis.stream' cannot have {what}"), remedy))
}

/// Refuses a new definition that the rows in a table's map would not fit.
pub(in crate::session) fn check_altered(before: &TableEntry, after: &TableEntry) -> Result<()> {
    let (old, new) = (&before.table, &after.table);
    let is_added = |name: &str| old.columns.iter().all(|it| it.name != name);
    let is_required = |it: &Column| is_added(&it.name) && (!it.nullable || it.details.default.is_some());
    let fixed_options = |table: &Table| {
        let options = table.options.clone().into_iter().filter(|(key, _)| !key.starts_with("scan."));
        (Vec::from_iter(options), table.distribution.clone())
    };
    let what = if managed::is_map(old) && new.columns.iter().any(is_required) {
        let cause = "an added column is NULL in the rows that exist, so it takes no NOT NULL, DEFAULT or key";
        return Err(Error::invalid(cause, "add it without, and UPDATE the rows"));
    } else if !old.is_managed && !new.is_managed {
        return Ok(());
    } else if before.primary_key() != after.primary_key() {
        "the primary key"
    } else if old
        .columns
        .iter()
        .any(|it| new.column(&it.name).map(Column::without_details) != Some(it.without_details()))
    {
        "a stored column"
    } else if old.columns.iter().any(|column| !new.columns.contains(column)) || fixed_options(old) != fixed_options(new)
    {
        "a default, a length or an option other than 'scan.*'"
    } else if managed::is_append_only(old) && before.watermark.is_none() && after.watermark.is_some() {
        // Jobs may have written its rows in no common order.
        "the lack of a watermark"
    } else {
        return check_mirror(new);
    };
    Err(Error::invalid(
        format!("{what} cannot be changed in a table of the grid"),
        "create a new table, and copy the rows",
    ))
}

impl Session {
    pub(in crate::session) async fn create_managed(&self, create: &Create, entry: &TableEntry) -> Result<()> {
        let (name, table, host) = (&create.name.text, &entry.table, &self.shared.host);
        let refused = |cause: String, remedy: &str| Err(Error::invalid(cause, remedy).at(create.name.location()));
        if create.temporary {
            return refused(
                "a temporary table needs the option 'connector'".to_owned(),
                "add it, or leave out TEMPORARY",
            );
        } else if !name.chars().all(is_name_character) || name == "redis" {
            return refused(format!("{name:?} cannot name a table's map"), "use letters, digits, '-', '_', '.' or ':'");
        }
        // Dropping the table drops its map, so it must not adopt somebody else's.
        if host.store(Role::Admin, name)?.has_map(name) {
            let remedy = "choose another name, drop that map, or declare its columns WITH ('connector' = 'keystead')";
            return refused(format!("a map named {name} exists"), remedy);
        }
        check_mirror(table)?;
        self.row_planner(entry).fallbacks(|_| false)?;
        host.create_table(
            table,
            &Stored::new(Entry::Table(entry.clone()), None).created_at(Some(host.now_ms())).encode()?,
        )
        .await
    }

    /// The first statement that writes or follows a declared map creates it.
    pub(super) async fn ensure_map(&self, table: &Table) -> Result<()> {
        let (format, host) = (MapFormat::new(table)?, &self.shared.host);
        if host.store(Role::Read, format.map())?.has_map(format.map()) {
            return Ok(());
        } else if table.is_managed {
            return Err(Error::invalid(
                format!("the map {} was dropped", table.name),
                "DROP the table and create it again",
            ));
        }
        host.store(Role::Write, format.map())?.create_map(format.map(), format.formats()).await
    }

    pub(super) async fn truncate(&self, names: &[Name]) -> Result<Outcome> {
        let (objects, host, mut maps) = (self.objects().await?, &self.shared.host, Vec::new());
        for name in names {
            let table = &self.writable(name, &objects)?.table;
            let map = MapFormat::new(table)?.map().to_owned();
            // A declared table may name the map of a managed one.
            let is_append_only = matches!(objects.catalog.entries.get(&map), Some(Entry::Table(it)) if managed::is_append_only(&it.table));
            if is_append_only && !self.followers_of(&map, &objects)?.is_empty() {
                let cause = format!("{map} is append-only, and the views or jobs that follow it would keep its rows");
                return Err(Error::invalid(cause, "drop them first; SHOW DEPENDENCIES lists them").at(name.location()));
            }
            maps.push(map);
        }
        for map in maps {
            let store = host.store(Role::Write, &map)?;
            match &host.transaction {
                Some(transaction) if store.has_map(&map) => transaction.clear(&map).await?,
                _ => store.clear(&map).await?,
            }
        }
        Ok(Outcome::done("TRUNCATE TABLE"))
    }
}
