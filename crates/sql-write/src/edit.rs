//! The rows of one statement on their way into a map.
//!
//! A round reads the open keys, decides each change, and writes it on the condition that the entry is still what was
//! read. Keys whose condition failed stay open. All decisions of a round precede its writes, so a row that does not
//! fit leaves the table as it was.

use crate::{assign, bad};
use bytes::Bytes;
use keystead_sql_exec::budget::{Held, size};
use keystead_sql_exec::data::text::{quoted, to_text};
use keystead_sql_exec::data::{Row, SqlType, Value};
use keystead_sql_exec::expr::RowEvaluator;
use keystead_sql_exec::tables::managed;
use keystead_sql_exec::tables::{MapFormat, RowEncoder, Table};
use keystead_stream::engine::{Cancellation, MAX_KEY_BYTES};
use keystead_stream::{Error, ErrorKind, MapCodec};
use std::collections::BTreeMap;

/// The default limit of a map's value.
const MAX_ROW_BYTES: usize = 512 << 10;
/// What an item takes besides its content.
const ITEM_BYTES: usize = 256;

/// Why a statement cannot write a row.
#[derive(Debug)]
pub enum Failure {
    /// A row with this key exists.
    Duplicate(String),
    /// Another session has changed the row with this key since the statement selected it.
    Overtaken(String),
    /// Anything else.
    Row(Error),
}

impl From<Error> for Failure {
    fn from(error: Error) -> Self {
        Failure::Row(error)
    }
}

type Result<T> = std::result::Result<T, Failure>;

/// An entry as it was read.
#[derive(Clone, Debug)]
pub struct Version {
    /// The revision of its last write.
    pub revision: u64,
    /// The codec of its value.
    pub codec: MapCodec,
    /// Its value.
    pub value: Bytes,
}

/// What must hold of an entry for its change.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Expected {
    /// Nothing.
    Any,
    /// There is none.
    Absent,
    /// It has this revision.
    Revision(u64),
}

/// A conditional put or delete.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Change {
    /// The entry's key; empty in an append-only table.
    pub key: Bytes,
    /// Its condition.
    pub expected: Expected,
    /// `None` deletes it.
    pub value: Option<Bytes>,
}

/// One item of `SET`.
pub struct Assignment {
    /// The physical column.
    pub column: usize,
    /// Its value, over the present row followed by the proposed one.
    pub value: RowEvaluator,
    /// The type of that.
    pub ty: SqlType,
}

/// What happens to a row that exists.
pub enum Rule {
    /// The proposed row replaces it.
    Replace,
    /// The statement fails.
    Refuse,
    /// It stays.
    Keep,
    /// It is updated if it passes the condition.
    Update(Vec<Assignment>, Option<RowEvaluator>),
    /// It is deleted if it passes the condition.
    Delete(Option<RowEvaluator>),
}

struct Item {
    key: Bytes,
    /// The entry to insert.
    proposed: Option<Bytes>,
    /// The proposed row, if it is needed again. Without a proposal: what the row must still be.
    row: Option<Row>,
}

/// One statement's changes to one table.
pub struct Edit {
    table: Table,
    format: MapFormat,
    encode: RowEncoder,
    rule: Rule,
    returning: Vec<RowEvaluator>,
    items: Vec<Item>,
    by_key: BTreeMap<Bytes, usize>,
    /// The items that are not written yet, and those of the changes in flight with their results.
    open: Vec<usize>,
    sent: Vec<(usize, Row)>,
    results: BTreeMap<usize, Row>,
    /// Proposals that a later one of the statement has replaced.
    replaced: u64,
    count: u64,
    is_first_round: bool,
    /// Set if a scanned row may be missing because another program has written its key in another form.
    expects_entries: bool,
    held: Held,
    bytes: usize,
}

impl Edit {
    /// An edit without rows. `returning` is over the physical columns.
    pub fn new(table: &Table, rule: Rule, returning: Vec<RowEvaluator>) -> Result<Self> {
        let format = MapFormat::new(table)?;
        let (encode, table) = (format.encoder(table), table.clone());
        let (items, by_key, open, sent, results, replaced, count, held, bytes) = Default::default();
        Ok(Edit {
            table,
            format,
            encode,
            rule,
            returning,
            items,
            by_key,
            open,
            sent,
            results,
            replaced,
            count,
            is_first_round: true,
            expects_entries: false,
            held,
            bytes,
        })
    }

    /// Its table.
    pub fn table(&self) -> &Table {
        &self.table
    }

    /// The format of its map.
    pub fn format(&self) -> &MapFormat {
        &self.format
    }

    /// The memory that its rows take.
    pub fn bytes(&self) -> usize {
        self.bytes
    }

    fn hold(&mut self, bytes: usize) -> Result<()> {
        self.bytes += bytes;
        Cancellation::check()?;
        Ok(self.held.add_rows(bytes)?)
    }

    fn key_of(&self, row: &[Value]) -> Result<Bytes> {
        // The two zeros are one key.
        let part = |at: &usize| {
            if let Value::Float(number) = row[*at] { Value::Float(number + 0.0) } else { row[*at].clone() }
        };
        let mut key = Vec::new();
        if !self.table.primary_key.is_empty() {
            self.format.write_key(&Row::from_iter(self.table.primary_key.iter().map(part)), &mut key)?;
        }
        Ok(key.into())
    }

    fn value_of(&self, row: &[Value]) -> Result<Bytes> {
        let mut value = Vec::new();
        (self.encode)(row, &mut value)?;
        within("a row", value.len(), MAX_ROW_BYTES).map(|()| value.into())
    }

    fn read(&self, key: &[u8], codec: MapCodec, value: &[u8]) -> Result<Row> {
        let mut row = Row::new();
        self.format.read(key, codec, value, &mut row)?;
        Ok(row)
    }

    fn shown_key(&self, row: &[Value]) -> String {
        let part = |at: &usize| {
            let column = &self.table.columns[*at];
            format!("{} = {}", column.name, quoted(&to_text(&row[*at], &column.ty)))
        };
        Vec::from_iter(self.table.primary_key.iter().map(part)).join(", ")
    }

    fn add(&mut self, item: Item) -> Result<()> {
        let value = item.proposed.as_ref().map_or(0, Bytes::len);
        self.hold(ITEM_BYTES + item.key.len() + value + item.row.as_deref().map_or(0, size::of_row))?;
        if !self.table.primary_key.is_empty() {
            self.by_key.insert(item.key.clone(), self.items.len());
        }
        self.open.push(self.items.len());
        self.items.push(item);
        Ok(())
    }

    /// Adds a row to insert, with a value for each physical column.
    pub fn propose(&mut self, row: Row) -> Result<()> {
        row.iter().zip(&self.table.columns).try_for_each(|(value, column)| MapFormat::check_null(value, column))?;
        let (proposed, key) = (Some(self.value_of(&row)?), self.key_of(&row)?);
        within("a key", key.len(), MAX_KEY_BYTES)?;
        let earlier = self.by_key.get(&key).copied();
        match (earlier, &self.rule) {
            (None, _) | (_, Rule::Replace) => {}
            (_, Rule::Keep) => return Ok(()),
            (_, Rule::Refuse) => return Err(Failure::Duplicate(self.shown_key(&row))),
            _ => {
                let cause = format!("the statement would update the row with {} twice", self.shown_key(&row));
                return Err(bad(cause).with_remedy("give each key once").into());
            }
        }
        let is_needed = !self.returning.is_empty() || matches!(self.rule, Rule::Update(..));
        let item = Item { key, proposed, row: is_needed.then_some(row) };
        let Some(earlier) = earlier else { return self.add(item) };
        self.hold(item.proposed.as_ref().map_or(0, Bytes::len))?;
        (self.items[earlier], self.replaced) = (item, self.replaced + 1);
        Ok(())
    }

    /// Adds a key to update or delete.
    pub fn select_key(&mut self, key: Bytes) -> Result<()> {
        self.add(Item { key, proposed: None, row: None })
    }

    /// Adds a row to update or delete. It `must_stay` as it is if the rule cannot test a newer version.
    pub fn select(&mut self, row: Row, must_stay: bool) -> Result<()> {
        let key = self.key_of(&row)?;
        self.expects_entries = self.format.has_loose_keys() && !managed::is_managed(&self.table);
        if self.by_key.contains_key(&key) {
            return Ok(());
        }
        self.add(Item { key, proposed: None, row: must_stay.then_some(row) })
    }

    /// Whether every row has been written.
    pub fn is_done(&self) -> bool {
        self.open.is_empty()
    }

    /// The keys whose entries the next round needs; none if it can do without.
    pub fn reads(&self) -> Vec<Bytes> {
        let is_blind = match self.rule {
            Rule::Replace | Rule::Keep => true,
            Rule::Refuse => self.open.len() == 1 && self.is_first_round,
            Rule::Update(..) | Rule::Delete(_) => false,
        };
        if is_blind { Vec::new() } else { self.open.iter().map(|at| self.items[*at].key.clone()).collect() }
    }

    /// The changes of a round, given the entries of [`Edit::reads`].
    pub fn decide(&mut self, entries: Vec<Option<Version>>) -> Result<Vec<Change>> {
        let (mut entries, mut changes) = (entries.into_iter(), Vec::new());
        for at in std::mem::take(&mut self.open) {
            let Some((change, row)) = self.change(&self.items[at], entries.next().flatten())? else { continue };
            let result = self.returning.iter().map(|item| item.eval(&row)).collect::<keystead_stream::Result<Row>>()?;
            if self.is_first_round {
                let value = change.value.as_ref().filter(|_| matches!(change.expected, Expected::Revision(_)));
                self.hold(value.map_or(0, Bytes::len) + size::of_row(&result))?;
            }
            self.sent.push((at, result));
            changes.push(change);
        }
        self.is_first_round = false;
        Ok(changes)
    }

    /// An item's change, and the row that `RETURNING` sees.
    fn change(&self, item: &Item, entry: Option<Version>) -> Result<Option<(Change, Row)>> {
        let change = |expected, value| Change { key: item.key.clone(), expected, value };
        let Some(entry) = entry else {
            if self.expects_entries && self.is_first_round {
                let cause =
                    format!("a selected row is not under the key {}", quoted(&String::from_utf8_lossy(&item.key)));
                return Err(bad(cause)
                    .with_remedy("repeat the statement; if the map spells the key otherwise, use its commands")
                    .into());
            }
            let expected = if matches!(self.rule, Rule::Replace) { Expected::Any } else { Expected::Absent };
            let insert = |value| (change(expected, Some(value)), item.row.clone().unwrap_or_default());
            return Ok(item.proposed.clone().map(insert));
        };
        let (old, expected) = (self.read(&item.key, entry.codec, &entry.value)?, Expected::Revision(entry.revision));
        let both = match (&item.row, &item.proposed) {
            (Some(selected), None) if *selected != old => return Err(Failure::Overtaken(self.shown_key(&old))),
            (Some(proposed), Some(_)) => [&old[..], proposed].concat(),
            _ => old.clone(),
        };
        match &self.rule {
            Rule::Update(_, Some(filter)) | Rule::Delete(Some(filter)) if !filter.test(&both)? => Ok(None),
            Rule::Delete(_) => Ok(Some((change(expected, None), old))),
            Rule::Update(assignments, _) => {
                self.format.check_declared(&item.key, entry.codec, &entry.value)?;
                let mut new = old;
                for Assignment { column, value, ty } in assignments {
                    let target = &self.table.columns[*column];
                    new[*column] = assign(value.eval(&both)?, ty, target)?;
                    MapFormat::check_null(&new[*column], target)?;
                }
                if self.key_of(&new)? != item.key {
                    let error = Error::new(ErrorKind::Invalid, "UPDATE cannot change a primary key");
                    return Err(error.with_remedy("INSERT the new row and DELETE the old one").into());
                }
                let mut value = self.value_of(&new)?;
                if !managed::is_managed(&self.table) {
                    let assigned = Vec::from_iter(assignments.iter().map(|assignment| assignment.column));
                    value = self.format.keep_unassigned(&item.key, &entry.value, &value, &assigned)?.into();
                }
                Ok(Some((change(expected, Some(value)), new)))
            }
            Rule::Replace | Rule::Refuse | Rule::Keep => Err(Failure::Duplicate(self.shown_key(&old))),
        }
    }

    /// Ends a round, given the indexes of the changes whose conditions failed.
    pub fn settle(&mut self, mut failed: Vec<usize>) {
        failed.sort_unstable();
        self.count += std::mem::take(&mut self.replaced);
        for (change, (at, result)) in std::mem::take(&mut self.sent).into_iter().enumerate() {
            if failed.binary_search(&change).is_err() {
                self.count += 1;
                self.results.extend((!result.is_empty()).then_some((at, result)));
            } else if !matches!(self.rule, Rule::Keep) {
                self.open.push(at);
            }
        }
    }

    /// The rows that have been written.
    pub fn count(&self) -> u64 {
        self.count
    }

    /// Returns the rows of `RETURNING` in the statement's order, and makes room for further rows.
    pub fn take_results(&mut self) -> Vec<Row> {
        (self.items, self.by_key, self.held, self.bytes) = Default::default();
        self.is_first_round = true;
        std::mem::take(&mut self.results).into_values().collect()
    }
}

fn within(what: &str, bytes: usize, limit: usize) -> Result<()> {
    if bytes > limit {
        let error = Error::new(ErrorKind::TooLarge, format!("{what} has {bytes} bytes; the limit is {limit}"));
        return Err(error.with_remedy("shorten its values").into());
    }
    Ok(())
}
