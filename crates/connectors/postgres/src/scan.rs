//! Reads a table page by page, in the order of its key.
//!
//! The table may change before a replay, and a snapshot does not outlive its connection. So each page is part of the
//! checkpoint, and is committed before its rows are returned. The checkpoint is a version byte and MessagePack.

use super::connection::failed;
use super::table::{Column, PostgresTable, Schema, TIMEOUT, key_lists};
use keystead_connectors::errors::invalid;
use keystead_stream::{Error, ErrorKind, Next, Result};
use serde::{Deserialize, Serialize};
use std::cmp::Ordering;
use tokio_postgres::types::Type;

const VERSION: u8 = 1;
/// The most JSON in a page, and so in a row.
const PAGE_BYTES: usize = 900 << 10;
/// A table without a key is read in ranges of this many blocks.
const BLOCKS: u64 = 128;
/// The address before a table's first row.
const START: &str = "(0,0)";
/// The table `$1` and all that inherit from it: the object id, and the number of blocks or nothing for a foreign table.
const FAMILY: &str = "WITH RECURSIVE f(id) AS (SELECT $1::regclass::oid UNION \
    SELECT inhrelid FROM pg_inherits JOIN f ON inhparent = id) \
    SELECT id::text, CASE WHEN relkind = 'f' THEN '' \
    ELSE (pg_relation_size(id) / current_setting('block_size')::int)::text END \
    FROM f JOIN pg_class c ON c.oid = id ORDER BY id <> $1::regclass::oid, id";

/// A scan of a table, as JSON objects.
pub struct PostgresScan {
    table: PostgresTable,
    columns: Option<Vec<String>>,
    key: Vec<String>,
    page: Page,
    taken: usize,
    /// The number of rows to ask for, which follows their size.
    limit: usize,
}

#[derive(Default, Serialize, Deserialize)]
struct Page {
    /// The number of rows before it.
    first: u64,
    /// `None` stands for a row that is too large.
    rows: Vec<Option<String>>,
    /// The key of its last row as a JSON array, or that row's physical address, which in an inheriting table follows
    /// that table's object id.
    cursor: Option<String>,
}

impl PostgresTable {
    /// Opens a scan of some columns, or of all, at its start or at a checkpoint. `key` names columns that are unique
    /// and not null; it is needed only for a view or a partitioned table without a primary key.
    pub fn scan(&self, columns: Option<&[String]>, key: &[String], checkpoint: Option<&[u8]>) -> Result<PostgresScan> {
        let decode = |bytes: &[u8]| {
            bytes.strip_prefix(&[VERSION]).and_then(|rest| rmp_serde::from_slice(rest).ok()).ok_or_else(|| {
                Error::new(ErrorKind::Fatal, "the checkpoint was not written by this version of the PostgreSQL source")
            })
        };
        let page = checkpoint.map(decode).transpose()?.unwrap_or_default();
        let (table, columns, key) = (self.clone(), columns.map(<[String]>::to_vec), key.to_vec());
        Ok(PostgresScan { table, columns, key, page, taken: 0, limit: 100 })
    }
}

impl PostgresScan {
    /// Moves on to the next row, which [`PostgresScan::peek`] then gives. The rules of `SplitReader::next` apply.
    pub fn advance(&mut self) -> Result<Next<()>> {
        if self.taken < self.page.rows.len() {
            return Ok(Next::Event(()));
        }
        let mut page = Page { first: self.page.first + self.page.rows.len() as u64, ..Page::default() };
        let mut bytes = 0;
        for (row, cursor) in self.table.with_schema(TIMEOUT, |schema| self.fetch(schema))? {
            bytes += row.len() + 8;
            page.rows.push(Some(row).filter(|row| row.len() <= PAGE_BYTES));
            page.cursor = Some(cursor);
        }
        if page.rows.is_empty() {
            return Ok(Next::End);
        }
        self.limit = (page.rows.len() * PAGE_BYTES / bytes).clamp(1, 20_000);
        (self.page, self.taken) = (page, 0);
        Ok(Next::Commit)
    }

    /// The row `ahead` places after the next one, as long as it is in the same page.
    pub fn peek(&self, ahead: usize) -> Option<Result<&str>> {
        Some(self.page.rows.get(self.taken + ahead)?.as_deref().ok_or_else(|| {
            Error::new(ErrorKind::TooLarge, format!("the row has more than {} KiB as JSON", PAGE_BYTES >> 10))
                .with_remedy("read fewer or shorter columns")
        }))
    }

    /// Moves past rows that [`PostgresScan::peek`] has given.
    pub fn consume(&mut self, count: usize) {
        self.taken += count;
    }

    /// The checkpoint after `ahead` more rows.
    pub fn checkpoint(&self, ahead: usize) -> Result<Vec<u8>> {
        let (Page { first, rows, cursor }, mut bytes) = (&self.page, vec![VERSION]);
        let done = rows.len().min(self.taken + ahead);
        rmp_serde::encode::write(&mut bytes, &(first + done as u64, &rows[done..], cursor))?;
        Ok(bytes)
    }

    /// The table and the number of a row that [`PostgresScan::peek`] gives.
    pub fn location(&self, ahead: usize) -> String {
        format!("{}, row {}", self.table, self.page.first + (self.taken + ahead) as u64 + 1)
    }

    /// The rows of the next page, each with the cursor after it.
    fn fetch(&self, schema: &Schema) -> Result<Vec<(String, String)>> {
        let (row, table) = (schema.row_as_json(self.columns.as_deref(), &self.table.documents)?, &schema.name);
        let mut key: Vec<&Column> = schema.columns.iter().filter(|column| column.in_key.is_some()).collect();
        key.sort_by_key(|column| column.in_key);
        let is_declared = key.is_empty();
        if is_declared && schema.is_heap {
            let mut rows = self.fetch_by_address(&row, table)?;
            rows.truncate(page_length(&rows));
            return Ok(rows);
        } else if is_declared {
            key = self.key.iter().map(|name| schema.column(name)).collect::<Result<_>>()?;
        }
        if key.is_empty() {
            return Err(self.needs_key("has no key to read it by"));
        }
        let (key, after) = key_lists(&key);
        let filter = if self.page.cursor.is_some() { format!("({key}) > ({after})") } else { "$1 = ''".to_owned() };
        let select = format!("SELECT {row}, json_build_array({key})::text FROM {table} t");
        // A key repeats in a view or in inheriting tables. One row more shows whether the page would end within it.
        let mut limit = self.limit;
        let (mut rows, length) = loop {
            let select = format!("{select} WHERE {filter} ORDER BY {key} LIMIT {}", limit + 1);
            let rows = self.query(select, self.page.cursor.clone())?;
            let fitting = page_length(&rows).min(limit);
            let Some((_, next)) = rows.get(fitting) else { return Ok(rows) };
            match rows.iter().take_while(|(_, cursor)| cursor != next).count() {
                0 if fitting == limit => limit *= 2,
                0 => return Err(self.needs_key("has more rows with the same key than fit into a page")),
                length => break (rows, length),
            }
        };
        if is_declared && self.page.cursor.is_none() {
            let nulls = format!("SELECT '', '' FROM {table} t WHERE $1 = '' AND NOT (({key}) IS NOT NULL) LIMIT 1");
            if !self.query(nulls, None)?.is_empty() {
                return Err(self.needs_key("has NULL in its key"));
            }
        }
        rows.truncate(length);
        Ok(rows)
    }

    fn needs_key(&self, fault: &str) -> Error {
        let remedy = "declare columns that are unique and not null as its key";
        invalid(format!("the {} {fault}", self.table)).with_remedy(remedy)
    }

    /// The server does not know that a scan by address is ordered, so each query sorts only a range of blocks.
    fn fetch_by_address(&self, row: &str, table: &str) -> Result<Vec<(String, String)>> {
        let cursor = self.page.cursor.as_deref().unwrap_or(START);
        let (heir, address) = cursor.split_at(cursor.find('(').unwrap_or(0));
        let reached: u64 = heir.parse().unwrap_or(0);
        for (at, (id, blocks)) in self.query(FAMILY.to_owned(), Some(table.to_owned()))?.iter().enumerate() {
            let blocks: u64 = blocks.parse().map_err(|_| {
                invalid(format!("a foreign table inherits from the {}, which has no primary key", self.table))
                    .with_remedy("read it through a view, and declare a key for that")
            })?;
            let prefix = if at == 0 { "" } else { id.as_str() };
            let after = match prefix.parse().unwrap_or(0).cmp(&reached) {
                Ordering::Less => continue,
                Ordering::Equal => address,
                Ordering::Greater => START,
            };
            let first: u64 = after.trim_start_matches('(').split(',').next().and_then(|n| n.parse().ok()).unwrap_or(0);
            for start in (first..blocks).step_by(BLOCKS as usize) {
                let range = format!("t.ctid > greatest($1::tid, '({start},0)') AND t.ctid < '({},0)'", start + BLOCKS);
                // Through the parent, because only its grants and policies apply.
                let select = format!("SELECT {row}, '{prefix}' || t.ctid::text FROM {table} t WHERE t.tableoid = {id}");
                let select = format!("{select} AND {range} ORDER BY t.ctid LIMIT {}", self.limit);
                let rows = self.query(select, Some(after.to_owned()))?;
                if !rows.is_empty() {
                    return Ok(rows);
                }
            }
        }
        Ok(Vec::new())
    }

    fn query(&self, query: String, parameter: Option<String>) -> Result<Vec<(String, String)>> {
        self.table.pool.run(TIMEOUT, |client| async move {
            let rows = client.query_typed(&query, &[(&parameter.unwrap_or_default(), Type::TEXT)]).await;
            let pairs = rows.and_then(|rows| rows.iter().map(|row| Ok((row.try_get(0)?, row.try_get(1)?))).collect());
            Ok((client, pairs.map_err(failed)?))
        })
    }
}

/// How many of these rows fit into a page. The first always does.
fn page_length(rows: &[(String, String)]) -> usize {
    let mut bytes = 0;
    let fits = |(row, _): &&(String, String)| {
        bytes += row.len() + 8;
        bytes <= PAGE_BYTES
    };
    rows.iter().take_while(fits).count().max(1)
}

#[cfg(test)]
mod tests {
    use super::super::Postgres;
    use super::*;

    #[test]
    fn a_checkpoint_has_golden_bytes() {
        let table = PostgresTable::new(Postgres::new("postgresql://127.0.0.1/x").unwrap(), "t");
        let scan = table.scan(None, &[], Some(b"\x01\x93\x07\x92\xa2{}\xc0\xa3[9]")).unwrap();
        assert_eq!((scan.peek(0), scan.peek(1).map(|row| row.is_err())), (Some(Ok("{}")), Some(true)));
        assert_eq!(scan.checkpoint(1).unwrap(), b"\x01\x93\x08\x91\xc0\xa3[9]");
    }
}
