//! Turns captured change events into a changelog in which every retraction is a row that was added.
//!
//! Debezium repeats events, and may give only the key of an old row. The planner marks such a scan and puts a
//! `Normalize` directly behind it. The scans of earlier plans have no mark, and pass events on as they are.

pub(crate) mod address;
pub(super) mod direct;
mod keyed;
mod keyless;
mod unavailable;

pub use keystead_connectors::sql::changelog::is_marked;

use super::{Connectors, Table};
use crate::data::{Column, SqlType, Value};
use crate::operators::{Built, Change};
use crate::plan::{JoinKind, Node, Op, Plan, Scan};
use keystead_connectors::sql::changelog::{MARK, TOMBSTONE, UNFIT, UNUSED};
use keystead_formats::sql::binlog;
use keystead_formats::sql::metadata::is_of_format;
use keystead_stream::Result;
use keystead_stream::engine::Context;
use std::collections::BTreeMap;
use std::sync::Arc;

/// Whether a table's messages are captured change events.
pub fn is_captured(table: &Table) -> bool {
    matches!(table.value_format(), "debezium-json" | "debezium-avro-confluent") || is_binlog(table)
}

/// Whether a table is captured from its database's log. Its scans are always marked.
pub fn is_direct(table: &Table) -> bool {
    matches!(table.connector(), "postgres-cdc" | "mysql-cdc")
}

/// Whether they are Canal's or Maxwell's.
pub(super) fn is_binlog(table: &Table) -> bool {
    matches!(table.value_format(), binlog::CANAL | binlog::MAXWELL)
}

/// A warning for a scan whose retractions differ from their rows, because each has the metadata of its own event.
pub fn warning(op: &Op) -> Option<String> {
    let Op::Scan(Scan { table, read, .. }) = op else { return None };
    let varies = |key: &str| is_of_format(table, key) && (key.ends_with("timestamp") || key.ends_with("properties"));
    let at = read.iter().find(|at| table.primary_key.is_empty() && table.metadata_key(**at).is_some_and(varies))?;
    let (name, column) = (&table.name, &table.columns[*at].name);
    Some(format!(
        "updates and deletes in {name} have their own `{column}`, so old rows may stay in the result; declare a PRIMARY KEY"
    ))
}

/// Marks a scan, and appends the columns that its `Normalize` needs to those that it reads.
pub fn mark(scan: &mut Scan) {
    let Scan { table, read, .. } = scan;
    table.options.insert(MARK.to_owned(), "true".to_owned());
    // Without a key, all columns identify a row. A log gives each change once, so the columns in use are enough.
    let is_direct = is_direct(table);
    let identifies = |at: &usize| table.primary_key.is_empty() && !is_direct || table.primary_key.contains(at);
    let unread: Vec<usize> = (0..table.physical().len()).filter(|at| identifies(at) && !read.contains(at)).collect();
    let (has_key, has_unused) = (!table.primary_key.is_empty(), !unread.is_empty());
    if has_unused {
        table.options.insert(UNUSED.to_owned(), Vec::from_iter(unread.iter().map(usize::to_string)).join(","));
    }
    read.extend(unread);
    let tombstone = (table.connector() == "kafka" && has_key).then_some((TOMBSTONE, SqlType::Boolean));
    // The counts of a table without a key cannot be converted, so its columns must not depend on the query.
    let unfit = (has_unused || !has_key).then_some((UNFIT, SqlType::String));
    let marks = if is_direct { direct::MARKS.map(Some) } else { [tombstone, unfit] };
    for (name, ty) in marks.into_iter().flatten() {
        read.push(table.columns.len());
        table.columns.push(Column::new(name, ty));
        table.metadata.push((name.to_owned(), true));
    }
}

/// Restores a scan's table as it was defined.
pub fn unmark(table: &mut Table) {
    table.options.remove(UNUSED);
    let is_marked = table.options.remove(MARK).is_some();
    while is_marked && table.metadata.pop_if(|(key, _)| key.starts_with('$')).is_some() {
        table.columns.pop();
    }
}

/// A scan's options, without those that depend on the query.
pub(crate) fn source_options(table: &Table) -> BTreeMap<String, String> {
    let mut options = table.options.clone();
    options.remove(UNUSED);
    options
}

/// The marked scan that a node reads, if any.
pub(crate) fn marked_input<'a>(plan: &'a Plan, node: &Node) -> Option<&'a Scan> {
    match &plan.nodes.get(*node.inputs.first()?)?.op {
        Op::Scan(scan) if is_marked(&scan.table) => Some(scan),
        _ => None,
    }
}

/// What an operator does with changes. One `Normalize` serves one of these.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Use {
    /// It finds a retracted row by its values and its event time.
    Rows,
    /// It keeps each key's versions, and a delete is one.
    Versions,
    /// It writes by key to a table that may have rows from before the first event.
    Upserts,
    /// It writes the changes themselves.
    Copy,
}

impl Use {
    /// That of an operator's input; `None` if it only passes changes on.
    pub fn of(op: &Op, input: usize) -> Option<Use> {
        Some(match op {
            Op::Calc { .. } | Op::Union | Op::Unnest { .. } => return None,
            Op::Join(join) if join.kind == JoinKind::Temporal && input == 1 => Use::Versions,
            Op::Insert(table) if !table.primary_key.is_empty() => Use::Upserts,
            Op::Insert(table) if table.connector() != "keystead" => Use::Copy,
            _ => Use::Rows,
        })
    }
}

/// What both operators know of their input and consumers.
#[derive(Clone)]
struct Shape {
    columns: Vec<Column>,
    /// The physical columns outside the key.
    values: Vec<usize>,
    time: Option<usize>,
    tombstone: Option<usize>,
    unfit: Option<usize>,
    used: Use,
    /// Whether the keys of all sinks follow from the table's key.
    key_suffices: bool,
    has_one_split: bool,
    /// Whether the format always has whole old rows.
    has_whole_rows: bool,
}

impl Shape {
    /// See [`UNFIT`].
    fn unfit_text<'a>(&self, row: &'a [Value]) -> Option<&'a [u8]> {
        if let Value::Text(text) = &row[self.unfit?] { Some(text.as_bytes()) } else { None }
    }

    /// Whether the retraction of a row that was never added is passed on: a changelog may start in the middle.
    fn passes_unknown(&self) -> bool {
        matches!(self.used, Use::Upserts | Use::Copy)
    }

    /// Has the output carry the split's watermark, so that which rows are late does not depend on timing.
    fn relay_watermark(&self, change: &Change<'_>, cx: &mut Context<'_>) {
        if self.has_one_split {
            cx.output().advance_watermark(change.watermark);
        }
    }
}

/// Whether Debezium writes this for a column that the old row lacks. A `NOT NULL` column gets its type's zero.
fn is_blank(value: &Value) -> bool {
    match value {
        Value::Null | Value::Bool(false) | Value::Int(0) | Value::Decimal(0) => true,
        Value::Float(number) => *number == 0.0,
        Value::Text(text) => text.is_empty(),
        Value::Bytes(bytes) => bytes.is_empty(),
        Value::List(values) => values.is_empty(),
        _ => false,
    }
}

/// The operator for the `Normalize` at `node`, behind a marked scan whose output starts with the columns that it reads.
pub(super) fn build(plan: &Plan, node: usize, scan: &Scan, keys: &[usize], connectors: Connectors) -> Result<Built> {
    let metadata = |at: &usize| scan.table.metadata_key(scan.read[*at]);
    let (used, key_suffices) = consumers(plan, node, keys);
    let shape = Shape {
        columns: plan.nodes[node].columns.clone(),
        values: (0..scan.read.len()).filter(|at| !keys.contains(at) && metadata(at).is_none()).collect(),
        time: scan.watermark.as_ref().map(|(time, _)| *time),
        tombstone: (0..scan.read.len()).find(|at| metadata(at) == Some(TOMBSTONE)),
        unfit: (0..scan.read.len()).find(|at| metadata(at) == Some(UNFIT)),
        used,
        key_suffices,
        has_whole_rows: is_binlog(&scan.table),
        has_one_split: is_direct(&scan.table) || super::source(scan, &Default::default(), connectors)?.splits == 1,
    };
    if is_direct(&scan.table) {
        return Ok(direct::build(direct::Layout::of(scan)?, shape));
    }
    let format = if keys.is_empty() { "sql-changelog-counts/1" } else { "sql-changelog/1" };
    let create = if keys.is_empty() { keyless::create } else { keyed::create };
    let create = Arc::new(move || create(shape.clone()));
    let names = if keys.is_empty() { &["rows"][..] } else { &["rows", "deleted"] };
    let states = names.iter().map(|name| (*name, format.to_owned())).collect();
    Ok(Built { keys: vec![keys.to_vec()], states, create })
}

/// The use of a node's output, and whether the keys of the sinks behind it follow from these columns.
fn consumers(plan: &Plan, node: usize, keys: &[usize]) -> (Use, bool) {
    let (mut used, mut key_suffices) = (Use::Copy, true);
    // For the nodes that pass the changes on: the columns that follow from the key.
    let mut derived: Vec<Option<Vec<usize>>> = vec![None; plan.nodes.len()];
    derived[node] = Some(keys.to_vec());
    for (at, consumer) in plan.nodes.iter().enumerate().skip(node + 1) {
        for (input, from) in consumer.inputs.iter().enumerate() {
            let Some(mut known) = derived[*from].clone() else { continue };
            match &consumer.op {
                Op::Insert(table) => key_suffices &= table.primary_key.iter().all(|key| known.contains(key)),
                Op::Calc { projection, .. } => {
                    let follows = |at: &usize| projection[*at].columns().iter().all(|column| known.contains(column));
                    known = (0..projection.len()).filter(follows).collect();
                }
                _ => known.retain(|column| derived[at].as_ref().is_none_or(|other| other.contains(column))),
            }
            match Use::of(&consumer.op, input) {
                Some(own) => used = used.min(own),
                None => derived[at] = Some(known),
            }
        }
    }
    (used, key_suffices)
}
