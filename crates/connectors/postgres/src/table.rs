//! One table: its columns as the server's catalogue has them, and lookups.
//!
//! Only names from the catalogue and quoted identifiers become part of a statement.

use super::connection::{Pool, Postgres, failed, is_about_a_row, row_failed};
use keystead_connectors::errors::{listed, quoted};
use keystead_stream::{Error, ErrorKind, Result};
use parking_lot::Mutex;
use std::collections::BTreeMap;
use std::fmt;
use std::sync::Arc;
use std::time::Duration;
use tokio_postgres::types::Type;

/// How long a page of a scan or a batch may take.
pub(super) const TIMEOUT: Duration = Duration::from_secs(120);
/// A lookup holds a step up, so it gives up sooner.
const LOOKUP_TIMEOUT: Duration = Duration::from_secs(5);
const MAX_MATCHES: usize = 10_000;

/// The last but one is a column's type without its domains and its length or precision, a cast to which loses nothing.
const COLUMNS: &str = "SELECT c.oid::regclass::text, c.relkind IN ('r', 'm'), a.attname::text, \
    format_type(a.atttypid, a.atttypmod), array_position(i.indkey::int2[], a.attnum), \
    (WITH RECURSIVE b(id, depth) AS (SELECT a.atttypid, 0 UNION ALL \
        SELECT y.typbasetype, depth + 1 FROM b JOIN pg_type y ON y.oid = b.id AND y.typtype = 'd') \
    SELECT format_type(id, -1) FROM b ORDER BY depth DESC LIMIT 1), \
    EXISTS (SELECT FROM pg_rewrite WHERE ev_class = c.oid AND ev_type = '4') \
    FROM pg_class c JOIN pg_attribute a ON a.attrelid = c.oid \
    LEFT JOIN pg_index i ON i.indrelid = c.oid AND i.indisprimary \
    WHERE c.oid = to_regclass($1) AND a.attnum > 0 AND NOT a.attisdropped ORDER BY a.attnum";

/// A table or view of a database. Its clones share their connections, which are opened when first needed.
#[derive(Clone)]
pub struct PostgresTable {
    pub(super) pool: Arc<Pool>,
    name: String,
    schema: Arc<Mutex<Option<Arc<Schema>>>>,
    /// See [`PostgresTable::json_as_text`].
    pub(super) documents: Documents,
    pub(super) stores_positions: bool,
    /// By writer: the batch that conflicts with other rows, and how often it has been tried.
    pub(super) conflicts: Arc<Mutex<BTreeMap<String, (i64, u32)>>>,
}

pub(super) struct Schema {
    /// The table's name, quoted by the server.
    pub(super) name: String,
    /// Whether it is a table or a materialized view that stores rows itself.
    pub(super) is_heap: bool,
    pub(super) has_delete_rule: bool,
    pub(super) columns: Vec<Column>,
}

pub(super) struct Column {
    pub(super) name: String,
    pub(super) ty: String,
    pub(super) base_type: String,
    /// Its place in the primary key.
    pub(super) in_key: Option<i32>,
}

/// The columns that the caller has as text, and as arrays of text.
#[derive(Clone, Default)]
pub(super) struct Documents {
    texts: Vec<String>,
    lists: Vec<String>,
}

impl Documents {
    /// The type that holds the text of a column's documents, if it has JSON in the caller's shape.
    pub(super) fn text_type(&self, name: &String, column: &Column) -> Option<&'static str> {
        match column.base_type.as_str() {
            "json" | "jsonb" if self.texts.contains(name) => Some("text"),
            "json[]" | "jsonb[]" if self.lists.contains(name) => Some("text[]"),
            _ => None,
        }
    }
}

impl Column {
    /// Whether its type is `json` or `jsonb` itself. Text that is written to it must be a document.
    pub(super) fn is_plain_json(&self) -> bool {
        matches!(self.ty.as_str(), "json" | "jsonb")
    }
}

pub(super) fn identifier(name: &str) -> String {
    format!("\"{}\"", name.replace('"', "\"\""))
}

impl Schema {
    /// The column with this name, or with the name in lower case, as an unquoted name would find it.
    pub(super) fn column(&self, name: &str) -> Result<&Column> {
        let find = |name: &str| self.columns.iter().find(|column| column.name == name);
        find(name).or_else(|| find(&name.to_lowercase())).ok_or_else(|| {
            Error::new(ErrorKind::Fatal, format!("the table {} has no column {}", quoted(&self.name), quoted(name)))
                .with_remedy(format!("its columns are {}", listed(self.columns.iter().map(|column| &column.name))))
        })
    }

    /// An expression for a row of `t` as a JSON object with these members, or with all columns.
    pub(super) fn row_as_json(&self, names: Option<&[String]>, documents: &Documents) -> Result<String> {
        let Some(names) = names else { return Ok("row_to_json(t.*)::text".to_owned()) };
        let member = |name: &String| {
            let column = self.column(name)?;
            let cast = documents.text_type(name, column).map(|ty| format!("::{ty}"));
            Ok(format!("t.{}{} AS {}", identifier(&column.name), cast.unwrap_or_default(), identifier(name)))
        };
        let members = names.iter().map(member).collect::<Result<Vec<_>>>()?.join(", ");
        Ok(format!("(SELECT row_to_json(r.*)::text FROM (SELECT {members}) r)"))
    }
}

/// These columns of `t`, and the elements of the JSON array `$1` in their types.
pub(super) fn key_lists(key: &[&Column]) -> (String, String) {
    let columns: Vec<String> = key.iter().map(|column| format!("t.{}", identifier(&column.name))).collect();
    let values: Vec<String> =
        key.iter().zip(0..).map(|(column, at)| format!("($1::json->>{at})::{}", column.base_type)).collect();
    (columns.join(", "), values.join(", "))
}

// `parking_lot`'s locks would take these auto traits away from a public type.
impl std::panic::UnwindSafe for PostgresTable {}
impl std::panic::RefUnwindSafe for PostgresTable {}

impl PostgresTable {
    /// The table with this name, as it would be written in a statement: `orders`, `shop.orders` or `"Orders"`.
    pub fn new(database: Postgres, name: impl Into<String>) -> Self {
        PostgresTable {
            pool: Pool::new(database),
            name: name.into(),
            schema: Arc::default(),
            documents: Documents::default(),
            stores_positions: true,
            conflicts: Arc::default(),
        }
    }

    /// Writes without the table `keystead_sink_positions`, for a user who may not create or change it. After a
    /// failover a batch can then be written twice, and after a newer one.
    #[must_use]
    pub fn at_least_once(self) -> Self {
        PostgresTable { stores_positions: false, ..self }
    }

    /// Those of these columns that hold JSON, or arrays of it, are read and written as the text of their documents.
    #[doc(hidden)]
    #[must_use]
    pub fn json_as_text(self, texts: Vec<String>, lists: Vec<String>) -> Self {
        PostgresTable { documents: Documents { texts, lists }, ..self }
    }

    /// Contacts the server from this machine, to report a wrong password or a missing table or column before a
    /// launch. Blocks.
    pub fn check(&self, columns: &[String]) -> Result<()> {
        self.with_schema(TIMEOUT, |schema| columns.iter().try_for_each(|name| schema.column(name).map(drop)))
    }

    /// The rows whose columns `key` equal the elements of the JSON array `values`, as JSON objects with the members
    /// `columns`. Blocks for at most ten seconds.
    pub fn lookup(&self, columns: &[String], key: &[String], values: &str) -> Result<Vec<String>> {
        self.with_schema(LOOKUP_TIMEOUT, |schema| {
            let (key, wanted) = key_lists(&key.iter().map(|name| schema.column(name)).collect::<Result<Vec<_>>>()?);
            let (row, table, limit) =
                (schema.row_as_json(Some(columns), &self.documents)?, &schema.name, MAX_MATCHES + 1);
            let query = format!("SELECT {row} FROM {table} t WHERE ({key}) = ({wanted}) LIMIT {limit}");
            let values = values.to_owned();
            let rows = self.pool.run(LOOKUP_TIMEOUT, |client| async move {
                let error = match client.query_typed(&query, &[(&values, Type::TEXT)]).await {
                    Ok(rows) => return Ok((client, Ok(rows))),
                    Err(error) if is_about_a_row(&error) => error,
                    Err(error) => return Err(failed(error)),
                };
                // A value that the column's type cannot hold matches no row. Any other error is the view's.
                match client.query_typed(&format!("SELECT {wanted}"), &[(&values, Type::TEXT)]).await {
                    Ok(_) => Ok((client, Err(row_failed(error)))),
                    Err(error) if is_about_a_row(&error) => Ok((client, Ok(Vec::new()))),
                    Err(error) => Err(failed(error)),
                }
            })?;
            let rows = rows.map_err(|error| error.at(self.to_string()))?;
            if rows.len() > MAX_MATCHES {
                let error = Error::new(ErrorKind::TooLarge, format!("a lookup finds more than {MAX_MATCHES} rows"));
                return Err(error.with_remedy("join on a more selective key"));
            }
            rows.iter().map(|row| row.try_get(0).map_err(failed)).collect()
        })
    }

    /// Runs work with the table's columns. After an error they are read again, since the table may have been altered.
    pub(super) fn with_schema<T>(&self, timeout: Duration, work: impl FnOnce(&Schema) -> Result<T>) -> Result<T> {
        let cached = || self.schema.lock();
        let known = cached().clone();
        let schema = if let Some(schema) = known { schema } else { Arc::new(self.describe(timeout)?) };
        let outcome = work(&schema);
        *cached() = outcome.is_ok().then_some(schema);
        outcome
    }

    fn describe(&self, timeout: Duration) -> Result<Schema> {
        let name = self.name.clone();
        self.pool.run(timeout, |client| async move {
            let rows = client.query_typed(COLUMNS, &[(&name, Type::TEXT)]).await.map_err(failed)?;
            let first = rows.first().ok_or_else(|| {
                Error::new(ErrorKind::Fatal, format!("PostgreSQL has no table {}", quoted(&name)))
                    .with_remedy("create it; a name with capitals needs double quotes")
            })?;
            let read = || {
                let column = |row: &tokio_postgres::Row| {
                    Ok(Column {
                        name: row.try_get(2)?,
                        ty: row.try_get(3)?,
                        in_key: row.try_get(4)?,
                        base_type: row.try_get(5)?,
                    })
                };
                let columns = rows.iter().map(column).collect::<Result<_, tokio_postgres::Error>>()?;
                Ok(Schema {
                    name: first.try_get(0)?,
                    is_heap: first.try_get(1)?,
                    has_delete_rule: first.try_get(6)?,
                    columns,
                })
            };
            Ok((client, read().map_err(failed)?))
        })
    }
}

/// A line for the printed plan.
impl fmt::Display for PostgresTable {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "PostgreSQL table {} at {}", quoted(&self.name), self.pool.database)
    }
}

impl fmt::Debug for PostgresTable {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        fmt::Display::fmt(self, f)
    }
}
