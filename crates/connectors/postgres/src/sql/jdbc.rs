//! The connector `jdbc`, for PostgreSQL: a bounded scan, lookups, and a sink that inserts or upserts exactly once.

use crate::{Postgres, PostgresChanges, PostgresScan, PostgresTable};
use keystead_connectors::sql::jdbc::{self, USUAL_LINGER, WITHOUT_EFFECT, column_names};
use keystead_connectors::sql::lookup::Lookup;
use keystead_connectors::sql::lookup_cache;
use keystead_connectors::sql::sink::{Encode, End, Mode, Target};
use keystead_connectors::sql::source::{BATCH_ROWS, Batch, BatchReader, Source, event_of, excerpt};
use keystead_connectors::sql::{Access, Capabilities, Connector, Table};
use keystead_formats::sql::columns::Columns;
use keystead_formats::sql::database::{key_encoder, style};
use keystead_formats::sql::json;
use keystead_formats::sql::{Field, in_column, json_writer, located};
use keystead_sql_types::data::{SqlType, Value};
use keystead_stream::engine::{Kind, Publisher, Record};
use keystead_stream::{BatchId, Error, Next, Result, Timestamp};
use std::sync::Arc;

fn remote(table: &Table) -> Result<PostgresTable> {
    let database = Postgres::new(table.required("url")?);
    let mut database = database.map_err(|error| table.invalid(error.cause()).with_remedy(error.remedy()))?;
    if let Some(user) = table.option("username") {
        database = database.user(user);
    }
    if let Some(password) = table.option("password") {
        database = database.password(password);
    }
    let of_type = |ty: SqlType| table.columns.iter().filter(|it| it.ty == ty).map(|it| it.name.clone()).collect();
    let (texts, lists) = (of_type(SqlType::String), of_type(SqlType::Array(Box::new(SqlType::String))));
    let remote = PostgresTable::new(database, table.required("table-name")?).json_as_text(texts, lists);
    let guarantee = table.choice("sink.delivery-guarantee", &["exactly-once", "at-least-once"])?;
    Ok(if guarantee == Some("at-least-once") { remote.at_least_once() } else { remote })
}

pub struct Jdbc;

impl Connector for Jdbc {
    fn options(&self, _: &Table) -> Result<Vec<String>> {
        Ok(jdbc::options())
    }

    fn capabilities(&self, table: &Table) -> Result<Capabilities> {
        table.choice("driver", &["org.postgresql.Driver"])?;
        WITHOUT_EFFECT.iter().try_for_each(|name| table.number(name, 0, u64::MAX).map(drop))?;
        lookup_cache::check(table)?;
        self.target(table)?;
        let accepts_updates = !table.primary_key.is_empty();
        Ok(Capabilities {
            scan: true,
            lookup: true,
            insert: true,
            bounded: true,
            accepts_updates,
            ..Capabilities::default()
        })
    }

    fn source(&self, table: &Table, read: &[usize]) -> Result<Source> {
        let (remote, fields) = (remote(table)?, Field::list(table, read.to_vec(), read));
        let (wanted, key) = (column_names(table, read), column_names(table, &table.primary_key));
        Ok(Source::new(remote.to_string(), 1, move |_, checkpoint| {
            Ok(Reader {
                scan: remote.scan(Some(&wanted), &key, checkpoint)?,
                decoder: json::Decoder::new(style(), &fields),
                columns: Columns::new(fields.iter().map(|field| field.column.clone())),
                rows: 0,
                is_bad: false,
            })
        }))
    }

    fn target(&self, table: &Table) -> Result<Target> {
        let (remote, all) = (remote(table)?, table.written());
        let (columns, key) = (column_names(table, &all), column_names(table, &table.primary_key));
        let write = json_writer::encoder(&Field::list(table, all.clone(), &all), style());
        let (names, keys) = (columns.clone(), table.primary_key.clone());
        // The server would refuse the whole batch for these.
        let encode: Encode = Box::new(move |row, out| {
            if let Some(at) = row.iter().position(has_zero_character) {
                return Err(in_column(Error::failed("PostgreSQL cannot store the character U+0000"), &names[at]));
            } else if let Some(at) = keys.iter().find(|at| row[**at].is_null()) {
                return Err(in_column(Error::failed("the primary key is NULL"), &names[*at]));
            }
            write(row, out)
        });
        let mode = match table.primary_key.is_empty() {
            true => Mode::Changes,
            false => Mode::Upserts(key_encoder(table, table.primary_key.iter().map(|at| (*at, *at)))),
        };
        let (label, linger) =
            (remote.to_string(), table.duration("sink.buffer-flush.interval")?.unwrap_or(USUAL_LINGER));
        Ok(Target {
            label,
            mode,
            encode,
            end: End::Publish { publisher: Arc::new(Writer { remote, columns, key }), linger },
        })
    }

    fn lookup(&self, table: &Table, keys: &[(usize, usize)]) -> Result<Lookup> {
        if keys.is_empty() {
            return Err(table.invalid("a lookup needs a key").with_remedy("compare one of its columns with `=` in ON"));
        }
        let (remote, write_key) = (remote(table)?, key_encoder(table, keys.iter().copied()));
        let key = column_names(table, &keys.iter().map(|(_, column)| *column).collect::<Vec<_>>());
        let (columns, row_type) = (column_names(table, &table.written()), SqlType::Row(table.physical().to_vec()));
        let fetch = move |values: &[u8]| {
            let decode = |row: &String| match json::read(row.as_bytes(), &row_type, style()) {
                Ok(Value::List(row)) => Ok(row),
                Ok(_) => Err(Error::failed("a row is not an object")),
                Err(error) => Err(located(error, &remote.to_string())),
            };
            remote.lookup(&columns, &key, &String::from_utf8_lossy(values))?.iter().map(decode).collect()
        };
        Ok(Lookup {
            compares_text: true,
            // A key that cannot be written is not valid JSON, which matches no row.
            key: Arc::new(move |row, out| drop(write_key(row, out))),
            find: lookup_cache::cached(table, fetch)?,
        })
    }

    fn orders_keys(&self) -> bool {
        true
    }

    fn probe(&self, table: &Table, access: Access) -> Result<()> {
        let remote = remote(table)?;
        remote.check(&column_names(table, &table.written()))?;
        if access == Access::Write { remote.check_writable() } else { Ok(()) }
    }
}

fn has_zero_character(value: &Value) -> bool {
    match value {
        Value::Text(text) => text.contains('\0'),
        Value::List(values) => values.iter().any(has_zero_character),
        _ => false,
    }
}

struct Reader {
    scan: PostgresScan,
    decoder: json::Decoder,
    columns: Columns,
    /// What `next` returned last, and the scan has not moved past: some rows, or a bad one.
    rows: usize,
    is_bad: bool,
}

impl BatchReader for Reader {
    fn next(&mut self, _: Timestamp) -> Result<Next<Batch>> {
        self.scan.consume(std::mem::take(&mut self.rows) + usize::from(std::mem::take(&mut self.is_bad)));
        if let Err(other) = event_of(self.scan.advance()?) {
            return Ok(other);
        }
        while let Some(row) = self.scan.peek(self.rows).filter(|_| self.rows < BATCH_ROWS) {
            let decoded = row.clone().and_then(|row| self.decoder.decode(row.as_bytes(), &mut self.columns));
            if let Err(error) = decoded.and_then(|()| self.columns.end_row(Kind::Insert)) {
                self.columns.truncate(self.rows);
                if self.rows > 0 {
                    break;
                }
                self.is_bad = true;
                let text = excerpt(row.unwrap_or_default().as_bytes());
                return Ok(Next::Bad { error: located(error, &self.scan.location(0)), text });
            }
            self.rows += 1;
        }
        self.columns.finish().map(Next::Event)
    }

    fn checkpoint(&self, taken: usize) -> Result<Vec<u8>> {
        self.scan.checkpoint(taken.min(self.rows) + usize::from(self.is_bad))
    }

    fn location(&self, row: usize) -> String {
        self.scan.location(row)
    }
}

struct Writer {
    remote: PostgresTable,
    columns: Vec<String>,
    key: Vec<String>,
}

impl Publisher for Writer {
    fn publish(&self, id: &BatchId, records: &[Record<'_>]) -> Result<()> {
        self.remote.publish(id, &self.columns, &self.key, changes(records)?)
    }

    fn find_refused(&self, id: &BatchId, records: &[Record<'_>]) -> Result<Vec<(usize, Error)>> {
        self.remote.find_refused(id, &self.columns, &self.key, changes(records)?)
    }
}

fn changes(records: &[Record<'_>]) -> Result<PostgresChanges> {
    let mut changes = PostgresChanges::default();
    for record in records {
        let row = str::from_utf8(record.payload)?;
        if record.kind == Kind::Delete { changes.delete(row) } else { changes.upsert(row) }
    }
    Ok(changes)
}
