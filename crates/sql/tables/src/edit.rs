//! The rows of one statement on their way into a map.
//!
//! A round reads the open keys, decides each change, and writes it on the condition that the entry is still what was
//! read. Keys whose condition failed stay open. All decisions of a round precede its writes, so a row that does not
//! fit leaves the table as it was. If the statement is written as a whole, one failed condition leaves all keys open.

use crate::access::Condition;
use crate::store::{Change, Expected, UNIQUE_VIOLATION, Version, WRITE_CONFLICT};
use crate::{Target, assign, bad};
use bytes::Bytes;
use keystead_sql_streaming::budget::{self, Held, size};
use keystead_sql_streaming::data::text::quoted;
use keystead_sql_streaming::data::{Row, SqlType, Value};
use keystead_sql_streaming::expr::RowEvaluator;
use keystead_sql_streaming::tables::MapFormat;
use keystead_stream::engine::Cancellation;
use keystead_stream::{Error, ErrorKind, Result};
use std::collections::BTreeMap;
use std::sync::Arc;

/// What an item takes besides its content.
const ITEM_BYTES: usize = 256;

/// One item of `SET`.
#[derive(Clone)]
pub struct Assignment {
    /// The physical column.
    pub column: usize,
    /// Its value, over the present row followed by the proposed one.
    pub value: RowEvaluator,
    /// The type of that.
    pub ty: SqlType,
}

/// What happens to a row that exists.
#[derive(Clone)]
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
    target: Arc<Target>,
    rule: Rule,
    /// A row that no longer meets these is left alone.
    pub(crate) conditions: Vec<Condition>,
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
    /// Whether a failed round leaves nothing behind.
    pub(crate) is_whole: bool,
    /// Set if a scanned row may be missing because another program has written its key in another form.
    expects_entries: bool,
    held: Held,
    bytes: usize,
}

impl Edit {
    /// An edit without rows. `returning` is over the physical columns.
    pub fn new(target: Arc<Target>, rule: Rule, returning: Vec<RowEvaluator>) -> Self {
        let (items, by_key, open, sent, results, replaced, count, held, bytes) = Default::default();
        Edit {
            target,
            rule,
            conditions: Vec::new(),
            returning,
            items,
            by_key,
            open,
            sent,
            results,
            replaced,
            count,
            is_first_round: true,
            is_whole: false,
            expects_entries: false,
            held,
            bytes,
        }
    }

    /// Its table.
    pub fn target(&self) -> &Arc<Target> {
        &self.target
    }

    /// The memory that its rows take.
    pub fn bytes(&self) -> usize {
        self.bytes
    }

    fn hold(&mut self, bytes: usize) -> Result<()> {
        self.bytes += bytes;
        Cancellation::check()?;
        self.held.add_rows(bytes)
    }

    fn duplicate(&self, row: &[Value]) -> Error {
        let error = Error::failed(format!("duplicate key: {}", self.target.shown_key(row)));
        error.with_remedy("use ON CONFLICT, or UPDATE").with_code(Some(UNIQUE_VIOLATION))
    }

    fn add(&mut self, item: Item) -> Result<()> {
        let value = item.proposed.as_ref().map_or(0, Bytes::len);
        self.hold(ITEM_BYTES + item.key.len() + value + item.row.as_deref().map_or(0, size::of_row))?;
        if !self.target.table.primary_key.is_empty() {
            self.by_key.insert(item.key.clone(), self.items.len());
        }
        self.open.push(self.items.len());
        self.items.push(item);
        Ok(())
    }

    /// Adds a row to insert, with a value for each physical column.
    pub fn propose(&mut self, row: Row) -> Result<()> {
        let (key, proposed) = self.target.entry_of(&row).map(|(key, value)| (key, Some(value)))?;
        let earlier = self.by_key.get(&key).copied();
        match (earlier, &self.rule) {
            (None, _) | (_, Rule::Replace) => {}
            (_, Rule::Keep) => return Ok(()),
            (_, Rule::Refuse) => return Err(self.duplicate(&row)),
            _ => {
                let cause = format!("the statement would update the row with {} twice", self.target.shown_key(&row));
                return Err(bad(cause).with_remedy("give each key once"));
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
        let key = self.target.key_of(&row)?;
        self.expects_entries = self.target.format.has_loose_keys() && !self.target.table.is_managed;
        if self.by_key.contains_key(&key) {
            return Ok(());
        }
        self.add(Item { key, proposed: None, row: must_stay.then_some(row) })
    }

    /// Whether every row has been written.
    pub fn is_done(&self) -> bool {
        self.open.is_empty()
    }

    /// The number of rows that are not written yet.
    pub(crate) fn open(&self) -> usize {
        self.open.len()
    }

    /// The keys whose entries the next round needs; none if it can do without.
    pub fn reads(&self) -> Vec<Bytes> {
        let is_blind = match self.rule {
            Rule::Replace => true,
            Rule::Keep => !self.is_whole,
            Rule::Refuse => (self.open.len() == 1 || self.is_whole) && self.is_first_round,
            Rule::Update(..) | Rule::Delete(_) => false,
        };
        if is_blind { Vec::new() } else { self.open.iter().map(|at| self.items[*at].key.clone()).collect() }
    }

    /// The changes of a round, given the entries of [`Edit::reads`].
    pub fn decide(&mut self, entries: Vec<Option<Version>>) -> Result<Vec<Change>> {
        let (mut entries, mut changes) = (entries.into_iter(), Vec::new());
        for at in std::mem::take(&mut self.open) {
            let Some((change, row)) = self.change(&self.items[at], entries.next().flatten())? else { continue };
            let (mut result, mut bytes) = (Row::with_capacity(self.returning.len()), 0);
            for item in &self.returning {
                result.push(item.eval(&row)?);
                bytes += size::of_row(&result[result.len() - 1..]);
                budget::fits(bytes)?;
            }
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
                    .with_remedy("repeat the statement; if the map spells the key otherwise, use its commands"));
            }
            let expected = if matches!(self.rule, Rule::Replace) { Expected::Any } else { Expected::Absent };
            let insert = |value| (change(expected, Some(value)), item.row.clone().unwrap_or_default());
            return Ok(item.proposed.clone().map(insert));
        };
        let (mut old, expected) = (Row::new(), Expected::Revision(entry.revision));
        self.target.format.read(&item.key, entry.codec, &entry.value, &mut old)?;
        let both = match (&item.row, &item.proposed) {
            (Some(selected), None) if *selected != old => {
                let error =
                    Error::failed(format!("another session has changed the row with {}", self.target.shown_key(&old)));
                return Err(error.with_remedy("repeat the statement").with_code(Some(WRITE_CONFLICT)));
            }
            (Some(proposed), Some(_)) => [&old[..], proposed].concat(),
            _ => old.clone(),
        };
        match &self.rule {
            _ if !self.conditions.iter().all(|condition| condition.holds(&old)) => Ok(None),
            Rule::Update(_, Some(filter)) | Rule::Delete(Some(filter)) if !filter.test(&both)? => Ok(None),
            Rule::Delete(_) => Ok(Some((change(expected, None), old))),
            Rule::Update(assignments, _) => {
                self.target.format.check_declared(&item.key, entry.codec, &entry.value)?;
                let mut new = old;
                for Assignment { column, value, ty } in assignments {
                    let target = &self.target.table.columns[*column];
                    new[*column] = assign(value.eval(&both)?, ty, target)?;
                    MapFormat::check_null(&new[*column], target)?;
                }
                if self.target.key_of(&new)? != item.key {
                    let error = Error::new(ErrorKind::Invalid, "UPDATE cannot change a primary key");
                    return Err(error.with_remedy("INSERT the new row and DELETE the old one"));
                }
                let mut value = self.target.value_of(&new)?;
                if !self.target.table.is_managed {
                    let assigned = Vec::from_iter(assignments.iter().map(|assignment| assignment.column));
                    value = self.target.format.keep_unassigned(&item.key, &entry.value, &value, &assigned)?.into();
                }
                Ok(Some((change(expected, Some(value)), new)))
            }
            Rule::Keep => Ok(None),
            Rule::Replace | Rule::Refuse => Err(self.duplicate(&old)),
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
            } else if self.is_whole || !matches!(self.rule, Rule::Keep) {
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
