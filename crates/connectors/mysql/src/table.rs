//! A table with its connections, and lookups in it.

use crate::catalog::{Attribute, Kind, Schema, select_list};
use crate::errors::{is_about_a_row, is_incomparable, refused};
use crate::literal::{self, identifier};
use crate::session::{Pool, Session};
use crate::{MySql, tokens};
use keystead_connectors::Allowlist;
use keystead_connectors::change::{Cell, Column};
use keystead_connectors::errors::{printable, quoted};
use keystead_stream::{Error, ErrorKind, Result};
use parking_lot::Mutex;
use serde::Serialize;
use serde::de::DeserializeOwned;
use serde_json::value::RawValue;
use std::collections::{BTreeMap, HashMap};
use std::fmt;
use std::sync::Arc;

const MAX_FOUND: usize = 10_000;

/// A row as a JSON object.
pub(crate) type Members<'a> = BTreeMap<String, &'a RawValue>;

/// A table of MySQL or MariaDB. Its clones share up to four connections.
#[derive(Clone)]
pub struct MySqlTable {
    pool: Arc<Pool>,
    pub(crate) database: String,
    name: String,
    /// Read again after every error.
    schema: Arc<Mutex<Option<Arc<Schema>>>>,
    pub(crate) stores_positions: bool,
    text_keys: Vec<String>,
    /// By writer: a batch, and how often it has met a conflict.
    pub(crate) conflicts: Arc<Mutex<HashMap<String, (u64, u32)>>>,
}

impl MySqlTable {
    /// The table with a name such as `orders` or `shop.orders`. It does no I/O.
    pub fn new(server: MySql, name: &str) -> Result<Self> {
        let tokens = tokens::split(name, false);
        let mut rest = &tokens[..];
        let is_whole = name.contains(['`', '"']) || !name.contains(['#', '/', ' ']);
        let parts = tokens::table_name(&mut rest, &server.database).filter(|_| is_whole && rest.is_empty());
        let (database, name) = parts.unwrap_or((&server.database, name));
        if database.is_empty() {
            let cause = format!("the table {} has no database", quoted(name));
            return Err(
                Error::new(ErrorKind::Invalid, cause).with_remedy("name one in the URL, as in mysql://host/shop")
            );
        }
        let (database, name, (schema, conflicts)) = (database.to_owned(), name.to_owned(), Default::default());
        let (pool, text_keys) = (Arc::new(Pool::new(server)), Vec::new());
        Ok(MySqlTable { pool, database, name, schema, stores_positions: true, text_keys, conflicts })
    }

    /// Writes without the table `keystead_sink_positions`, so that a failover can repeat a batch.
    #[must_use]
    pub fn at_least_once(self) -> Self {
        MySqlTable { stores_positions: false, ..self }
    }

    /// Says that these columns of the key are text, so that two notations of one time are two keys.
    #[doc(hidden)]
    #[must_use]
    pub fn text_keys(self, text_keys: Vec<String>) -> Self {
        MySqlTable { text_keys, schema: Arc::default(), ..self }
    }

    /// Contacts the server from this machine, to report a wrong password, table or column before a launch. Blocks.
    pub fn check(&self, columns: &[String]) -> Result<()> {
        self.run(|_, schema| schema.named(columns).map(drop))
    }

    /// The rows whose columns equal the fields of `key`, read as JSON objects. Blocks.
    pub fn lookup<T: DeserializeOwned>(&self, key: &impl Serialize) -> Result<Vec<T>> {
        let key = serde_json::to_string(key)?;
        let (names, values): (Vec<_>, Vec<_>) = serde_json::from_str::<Members<'_>>(&key)?.into_iter().unzip();
        let (columns, rows) = self.find(None, &names, &values)?;
        rows.iter().map(|row| Ok(serde_json::from_str(&keystead_cdc::text::json(&columns, row))?)).collect()
    }

    /// Some or all columns of the rows with these values in the columns `key`. Blocks.
    #[doc(hidden)]
    pub fn find(
        &self,
        columns: Option<&[String]>,
        key: &[String],
        values: &[&RawValue],
    ) -> Result<(Vec<Column>, Vec<Vec<Cell>>)> {
        self.run(|session, schema| {
            let wanted = columns.map_or_else(|| Ok(schema.attributes.clone()), |names| schema.named(names))?;
            let mut query = format!("SELECT {} FROM {} WHERE true", select_list(&wanted), schema.name);
            for (name, value) in key.iter().zip(values) {
                let column = schema.attribute(name)?;
                let Ok(mut value) = literal::of_json(value, column) else { return Ok(Default::default()) };
                // MySQL would compare a document with a JSON string. In MariaDB it is text, with a character set.
                if column.kind == Kind::Json && column.charset.is_empty() {
                    value = format!("CAST({value} AS JSON)");
                }
                query += &format!(" AND {} = {value}", identifier(name));
            }
            let rows = match session.attempt(format!("{query} LIMIT {}", MAX_FOUND + 1))? {
                Err(error) if is_incomparable(&error) => Vec::new(),
                Err(error) if is_about_a_row(&error) => return Err(Error::failed(refused(&error).cause())),
                rows => rows.map_err(|error| refused(&error))?,
            };
            if rows.len() > MAX_FOUND {
                let error = Error::new(ErrorKind::TooLarge, format!("a lookup finds more than {MAX_FOUND} rows"));
                return Err(error.with_remedy("look up by more columns"));
            }
            let rows = rows.iter().map(|row| wanted.iter().enumerate().map(|(at, it)| it.cell(row.get(at))).collect());
            Ok((wanted.iter().map(Attribute::column).collect(), rows.collect::<Result<_>>()?))
        })
    }

    pub(crate) fn run<T>(&self, work: impl FnOnce(&mut Session, &Schema) -> Result<T>) -> Result<T> {
        let known = self.schema.lock().clone();
        let outcome = self.pool.run(|session| {
            let schema = known.map_or_else(|| self.read_schema(session), Ok)?;
            work(session, &schema).map_err(|error| error.at(self.to_string()))
        });
        outcome.inspect_err(|_| *self.schema.lock() = None)
    }

    fn read_schema(&self, session: &mut Session) -> Result<Arc<Schema>> {
        self.pool.database.check_allowed(Allowlist::installed(), &self.database)?;
        let mut schema = Schema::read(session, &self.database, &self.name)?;
        schema.text_keys = schema.named(&self.text_keys)?.iter().map(|column| column.place).collect();
        Ok(self.schema.lock().insert(Arc::new(schema)).clone())
    }
}

impl fmt::Display for MySqlTable {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let name = printable(&format!("{}.{}", self.database, self.name), 200);
        write!(f, "table {name} of MySQL at {}", self.pool.database)
    }
}

impl fmt::Debug for MySqlTable {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "MySqlTable({self})")
    }
}
