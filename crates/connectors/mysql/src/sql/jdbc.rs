//! The connector `jdbc`, for MySQL and MariaDB: lookups, and a sink that inserts or upserts exactly once.

use crate::write::Write;
use crate::{MySql, MySqlTable};
use keystead_cdc::sql::cells;
use keystead_connectors::change::Cell;
use keystead_connectors::sql::jdbc::{self, USUAL_LINGER, column_names};
use keystead_connectors::sql::lookup::Lookup;
use keystead_connectors::sql::sink::{End, Mode, Target};
use keystead_connectors::sql::{Access, Capabilities, Connector, Table, lookup_cache};
use keystead_formats::sql::database::{key_encoder, style};
use keystead_formats::sql::{Field, in_column, json_writer, located};
use keystead_sql_types::data::{Row, SqlType};
use keystead_stream::engine::{Kind, Publisher, Record};
use keystead_stream::{BatchId, Error, Result};
use serde_json::value::RawValue;
use std::sync::Arc;

const DRIVERS: [&str; 3] = ["com.mysql.cj.jdbc.Driver", "com.mysql.jdbc.Driver", "org.mariadb.jdbc.Driver"];

fn remote(table: &Table) -> Result<MySqlTable> {
    let invalid = |error: Error| table.invalid(error.cause()).with_remedy(error.remedy());
    let mut server = MySql::new(table.required("url")?).map_err(invalid)?;
    server = table.option("username").into_iter().fold(server, MySql::user);
    server = table.option("password").into_iter().fold(server, MySql::password);
    let texts = Vec::from_iter(table.primary_key.iter().copied().filter(|at| table.columns[*at].ty == SqlType::String));
    let remote = MySqlTable::new(server, table.required("table-name")?).map_err(invalid)?;
    let remote = remote.text_keys(column_names(table, &texts));
    let guarantee = table.choice("sink.delivery-guarantee", &["exactly-once", "at-least-once"])?;
    Ok(if guarantee == Some("at-least-once") { remote.at_least_once() } else { remote })
}

pub struct MySqlJdbc;

impl Connector for MySqlJdbc {
    fn accepts(&self, table: &Table) -> bool {
        let url = table.option("url").unwrap_or_default();
        url.starts_with("jdbc:mysql:") || url.starts_with("jdbc:mariadb:")
    }

    fn options(&self, _: &Table) -> Result<Vec<String>> {
        Ok(jdbc::options())
    }

    fn capabilities(&self, table: &Table) -> Result<Capabilities> {
        table.choice("driver", &DRIVERS)?;
        lookup_cache::check(table)?;
        self.target(table)?;
        Ok(Capabilities {
            lookup: true,
            insert: true,
            accepts_updates: !table.primary_key.is_empty(),
            ..Capabilities::default()
        })
    }

    fn target(&self, table: &Table) -> Result<Target> {
        let (remote, all, key) = (remote(table)?, table.written(), column_names(table, &table.primary_key));
        let mode = match key.is_empty() {
            true => Mode::Changes,
            false => Mode::Upserts(key_encoder(table, table.primary_key.iter().map(|at| (*at, *at)))),
        };
        let linger = table.duration("sink.buffer-flush.interval")?.unwrap_or(USUAL_LINGER);
        let (label, encode) =
            (remote.to_string(), json_writer::encoder(&Field::list(table, all.clone(), &all), style()));
        Ok(Target { label, mode, encode, end: End::Publish { publisher: Arc::new(Writer { remote, key }), linger } })
    }

    fn lookup(&self, table: &Table, keys: &[(usize, usize)]) -> Result<Lookup> {
        if keys.is_empty() {
            return Err(table.invalid("a lookup needs a key").with_remedy("compare one of its columns with `=` in ON"));
        }
        let (remote, write_key) = (remote(table)?, key_encoder(table, keys.iter().copied()));
        let key = column_names(table, &Vec::from_iter(keys.iter().map(|(_, column)| *column)));
        let (names, declared) = (column_names(table, &table.written()), table.physical().to_vec());
        let fetch = move |values: &[u8]| -> Result<Vec<Row>> {
            // A key that could not be written is not valid JSON, and matches no row.
            let Ok(values) = serde_json::from_slice::<Vec<&RawValue>>(values) else { return Ok(Vec::new()) };
            let (columns, rows) = remote.find(Some(&names), &key, &values)?;
            let value = |(at, cell): (usize, &Cell)| match cells::value(cell, &columns[at], &declared[at]) {
                Ok(value) => Ok(value.unwrap_or_default()),
                Err(error) => Err(located(in_column(error, &names[at]), &remote.to_string())),
            };
            rows.iter().map(|row| row.iter().enumerate().map(value).collect()).collect()
        };
        let key = Arc::new(move |row: &[_], out: &mut _| drop(write_key(row, out)));
        Ok(Lookup { compares_text: true, key, find: lookup_cache::cached(table, fetch)? })
    }

    fn orders_keys(&self) -> bool {
        true
    }

    fn probe(&self, table: &Table, access: Access) -> Result<()> {
        let remote = remote(table)?;
        remote.check(&column_names(table, &table.written()))?;
        if access == Access::Write { remote.check_writable(&column_names(table, &table.primary_key)) } else { Ok(()) }
    }
}

struct Writer {
    remote: MySqlTable,
    key: Vec<String>,
}

impl Publisher for Writer {
    fn publish(&self, id: &BatchId, records: &[Record<'_>]) -> Result<()> {
        self.remote.publish(id, &self.key, &writes(records)?)
    }

    fn find_refused(&self, id: &BatchId, records: &[Record<'_>]) -> Result<Vec<(usize, Error)>> {
        self.remote.find_refused(id, &self.key, &writes(records)?)
    }
}

fn writes(records: &[Record<'_>]) -> Result<Vec<Write>> {
    records
        .iter()
        .map(|it| Ok(Write { row: str::from_utf8(it.payload)?.to_owned(), deletes: it.kind == Kind::Delete }))
        .collect()
}
