//! The PostgreSQL source and sink of pipelines in Rust.

use super::{PostgresChanges, PostgresScan, PostgresTable};
use keystead_stream::{BatchId, Error, ErrorKind, Next, Result, Sink, Source, SplitReader, Timestamp};
use serde::Serialize;
use serde::de::{DeserializeOwned, IgnoredAny};
use std::collections::BTreeMap;
use std::marker::PhantomData;

/// A bounded source that reads each row of a table as a `T`, from the JSON that PostgreSQL makes of it.
///
/// ```
/// use keystead_postgres::{FromPostgres, Postgres, PostgresTable, ToPostgres};
/// use keystead_stream::{Pipeline, Result};
///
/// #[derive(Clone, serde::Serialize, serde::Deserialize)]
/// struct Customer { id: i64, country: String }
///
/// fn dutch_customers(pipeline: &Pipeline) -> Result<()> {
///     let shop = Postgres::new("postgresql://app@db/shop")?;
///     let customers = FromPostgres::<Customer>::new(PostgresTable::new(shop.clone(), "customers"));
///     let dutch = ToPostgres::new(PostgresTable::new(shop, "dutch")).key(["id"]);
///     pipeline.source("customers", customers).filter(|customer| customer.country == "NL").sink("dutch", dutch);
///     Ok(())
/// }
/// ```
pub struct FromPostgres<T> {
    table: PostgresTable,
    key: Vec<String>,
    event: PhantomData<fn() -> T>,
}

impl<T> FromPostgres<T> {
    /// Reads this table.
    pub fn new(table: PostgresTable) -> Self {
        FromPostgres { table, key: Vec::new(), event: PhantomData }
    }

    /// Names columns that are unique and not null, for a view or a partitioned table without a primary key.
    #[must_use]
    pub fn key(self, columns: impl IntoIterator<Item = impl Into<String>>) -> Self {
        FromPostgres { key: columns.into_iter().map(Into::into).collect(), ..self }
    }
}

impl<T: DeserializeOwned + 'static> Source for FromPostgres<T> {
    type Event = T;

    fn describe(&self) -> String {
        self.table.to_string()
    }

    fn is_portable(&self) -> bool {
        true
    }

    fn open(&self, _: u32, checkpoint: Option<&[u8]>) -> Result<Box<dyn SplitReader<T>>> {
        Ok(Box::new(Split { scan: self.table.scan(None, &self.key, checkpoint)?, used: 0 }))
    }
}

struct Split {
    scan: PostgresScan,
    /// 1 while the scan still stands at the row that was returned last.
    used: usize,
}

impl<T: DeserializeOwned> SplitReader<T> for Split {
    fn next(&mut self, _: Timestamp) -> Result<Next<T>> {
        self.scan.consume(std::mem::take(&mut self.used));
        let row = match (self.scan.advance()?, self.scan.peek(0)) {
            (Next::Event(()), Some(row)) => row,
            (Next::Commit, _) => return Ok(Next::Commit),
            _ => return Ok(Next::End),
        };
        self.used = 1;
        let event = row.clone().and_then(|row| {
            serde_json::from_str(row).map_err(|error| {
                let cause = format!("the row does not fit the event's type: {}", error.to_string().escape_debug());
                Error::new(ErrorKind::BadInput, cause).with_remedy("correct the row or the type")
            })
        });
        let bad =
            |error: Error| Next::Bad { error: error.at(self.scan.location(0)), text: row.unwrap_or("").to_owned() };
        Ok(event.map_or_else(bad, Next::Event))
    }

    fn checkpoint(&self) -> Result<Vec<u8>> {
        self.scan.checkpoint(self.used)
    }

    fn location(&self) -> String {
        self.scan.location(0)
    }
}

type Deletes<T> = Box<dyn Fn(&T) -> bool + Send + Sync>;

/// A sink that writes each event as a row of a table, exactly once. The fields of its JSON are the columns. See
/// [`FromPostgres`] for an example.
pub struct ToPostgres<T> {
    table: PostgresTable,
    key: Vec<String>,
    deletes: Option<Deletes<T>>,
}

impl<T> ToPostgres<T> {
    /// Inserts into this table.
    pub fn new(table: PostgresTable) -> Self {
        ToPostgres { table, key: Vec::new(), deletes: None }
    }

    /// Replaces the row that has the same values in these columns, which need a unique index. Events with one key
    /// keep their order if the stream is keyed by it.
    #[must_use]
    pub fn key(self, columns: impl IntoIterator<Item = impl Into<String>>) -> Self {
        ToPostgres { key: columns.into_iter().map(Into::into).collect(), ..self }
    }

    /// Deletes the row with an event's key, instead of writing it, if the event passes this test.
    #[must_use]
    pub fn delete_if(self, test: impl Fn(&T) -> bool + Send + Sync + 'static) -> Self {
        ToPostgres { deletes: Some(Box::new(test)), ..self }
    }
}

impl<T: Serialize + 'static> Sink<T> for ToPostgres<T> {
    fn describe(&self) -> String {
        self.table.to_string()
    }

    fn publish(&self, id: &BatchId, events: Vec<(Timestamp, T)>) -> Result<()> {
        let (columns, changes) = self.changes(&events)?;
        if events.is_empty() {
            return Ok(());
        }
        self.table.publish(id, &columns, &self.key, changes)
    }

    fn find_refused(&self, id: &BatchId, events: Vec<(Timestamp, T)>) -> Result<Vec<(usize, Error)>> {
        let unfit = |(at, (_, event)): (usize, &(Timestamp, T))| Some((at, row_of(event).err()?));
        let unfit: Vec<(usize, Error)> = events.iter().enumerate().filter_map(unfit).collect();
        if !unfit.is_empty() {
            return Ok(unfit);
        }
        let (columns, changes) = self.changes(&events)?;
        self.table.find_refused(id, &columns, &self.key, changes)
    }
}

impl<T: Serialize> ToPostgres<T> {
    /// The events as changes, and the columns that they have.
    fn changes(&self, events: &[(Timestamp, T)]) -> Result<(Vec<String>, PostgresChanges)> {
        if self.deletes.is_some() && self.key.is_empty() {
            return Err(Error::new(ErrorKind::Invalid, "deletes need a key").with_remedy("call ToPostgres::key"));
        }
        let (mut changes, mut columns) = (PostgresChanges::default(), BTreeMap::new());
        for (_, event) in events {
            let (row, members) = row_of(event)?;
            columns.extend(members);
            if self.deletes.as_ref().is_some_and(|test| test(event)) {
                changes.delete(&row)
            } else {
                changes.upsert(&row)
            }
        }
        Ok((columns.into_keys().collect(), changes))
    }
}

/// An event as a JSON object, and the names of its members.
fn row_of(event: &impl Serialize) -> Result<(String, BTreeMap<String, IgnoredAny>)> {
    let unfit = |error| Error::new(ErrorKind::Fatal, format!("an event cannot be written as a row: {error}"));
    let row = serde_json::to_string(event).map_err(unfit)?;
    let members = serde_json::from_str(&row).map_err(unfit)?;
    Ok((row, members))
}
