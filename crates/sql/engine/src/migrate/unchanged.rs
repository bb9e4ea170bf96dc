//! Tells whether a job of 0.1.2 is unchanged, from the text of its statement and from what its plan shows.
//!
//! It assumes nothing about the optimizer. 0.1.2 did not record the views, functions, parameters and time zone of a job,
//! so a job that has any of these must show in another way that it is unchanged.

use crate::session::fingerprint::Job;
use crate::session::job::{MAX_STATEMENT_CHARACTERS, text_of};
use keystead_connectors::sql::Table;
use keystead_sql_planner::Settings;
use keystead_sql_planner::catalog::Entry;
use keystead_sql_streaming::evolution::canonical;
use keystead_sql_streaming::plan::{LookupJoin, Op, Plan, Scan};
use keystead_sql_streaming::tables::changelog;
use keystead_sql_syntax::{STATIC_PARTITION, Statement, compact};
use keystead_sql_types::data::SqlType;
use keystead_sql_types::expr::Expr;
use keystead_sql_types::functions::{workers, zones};
use std::collections::BTreeMap;

/// Whether the planner got the same input for `saved`, whose statement was `text`, as it got for `fresh`.
pub(super) fn has_same_inputs(saved: &Plan, text: &str, job: &Job<'_>, settings: &Settings, fresh: &Plan) -> bool {
    has_text(job.statement, text)
        && job.statement.queries().iter().all(|query| query.parameters == 0)
        && job.functions.is_empty()
        && settings.zone().is_none()
        && !has_unrecorded_inputs(saved, fresh)
        && tables(fresh).all(|table| tables(saved).any(|other| other == table))
        && job.entries.iter().all(|(name, entry)| has_definition(saved, fresh, name, entry))
}

/// Pairs the inserts of `saved` and `fresh` for which the planner got the same input. `plan_alone` plans one insert.
pub(super) fn inserts(
    saved: &Plan,
    text: &str,
    job: &Job<'_>,
    settings: &Settings,
    fresh: &Plan,
    plan_alone: &dyn Fn(&Statement) -> Option<Plan>,
) -> Vec<(usize, usize)> {
    let Statement::Insert(inserts) = job.statement else { return Vec::new() };
    // A plan has its inserts in the order of its statement.
    let texts = Vec::from_iter(text.split(";\n"));
    let saved_inserts = insert_nodes(saved);
    if texts.len() != saved_inserts.len() || text.chars().count() > MAX_STATEMENT_CHARACTERS {
        return Vec::new();
    }
    let mut pairs = Vec::new();
    for (insert, new) in inserts.iter().zip(insert_nodes(fresh)) {
        let statement = Statement::Insert(vec![insert.clone()]);
        let is_alike =
            |(text, old): &(&&str, &usize)| has_text(&statement, text) && saved.nodes[**old].op == fresh.nodes[new].op;
        if let Some((text, old)) = texts.iter().zip(&saved_inserts).find(is_alike)
            && let Ok(part) = job.part(&statement)
            && let Some(alone) = plan_alone(&statement)
            && has_same_inputs(saved, text, &part, settings, &alone)
        {
            pairs.push((*old, new));
        }
    }
    pairs
}

fn insert_nodes(plan: &Plan) -> Vec<usize> {
    (0..plan.nodes.len()).filter(|at| matches!(plan.nodes[*at].op, Op::Insert(_))).collect()
}

/// The text was cut at a limit, and lacks the values of a `PARTITION` clause.
fn has_text(statement: &Statement, text: &str) -> bool {
    let has_partition = match statement {
        Statement::Insert(inserts) => {
            inserts.iter().flat_map(|insert| &insert.options).any(|(name, _)| name.starts_with(STATIC_PARTITION))
        }
        _ => false,
    };
    !has_partition
        && text.chars().count() <= MAX_STATEMENT_CHARACTERS
        && text_of(statement).is_some_and(|own| compact(&own) == compact(text))
}

/// Whether the saved job called workers or had a time zone. A zone may show only in a constant that it has shifted.
fn has_unrecorded_inputs(saved: &Plan, fresh: &Plan) -> bool {
    let old = parts(saved);
    let is_unrecorded = |part: &&Expr| matches!(part, Expr::Call(name, ..) if name.starts_with(zones::PREFIX) || name.starts_with(workers::STORED));
    let is_other_time = |part: &&Expr| matches!(part, Expr::Literal(_, SqlType::Timestamp(_))) && !old.contains(part);
    old.iter().any(is_unrecorded) || parts(fresh).iter().any(is_other_time)
}

/// All expressions of a plan, with the expressions inside them.
fn parts(plan: &Plan) -> Vec<&Expr> {
    let mut open = Vec::from_iter(plan.nodes.iter().flat_map(|node| node.op.expressions()));
    let mut all = Vec::new();
    while let Some(expr) = open.pop() {
        if let Expr::Call(_, arguments, _) = expr {
            open.extend(arguments);
        }
        all.push(expr);
    }
    all
}

fn tables(plan: &Plan) -> impl Iterator<Item = &Table> {
    plan.nodes.iter().filter_map(|node| match &node.op {
        Op::Scan(Scan { table, .. }) | Op::LookupJoin(LookupJoin { table, .. }) | Op::Insert(table) => Some(table),
        _ => None,
    })
}

/// Whether the saved plan has a table as it is defined now. Today's plan lacks a table whose rows cannot matter.
fn has_definition(saved: &Plan, fresh: &Plan, name: &str, entry: &Entry) -> bool {
    let Entry::Table(entry) = entry else { return false };
    let Some(old) = tables(saved).find(|table| table.name == name) else { return false };
    let has_computed_columns = entry.columns.iter().any(|(_, computed)| computed.is_some());
    if tables(fresh).all(|table| table.name != name) {
        let mut defined = entry.table.clone();
        keystead_sql_streaming::plan::zones::forget_instants(&mut defined);
        return old.columns == defined.columns && !has_computed_columns;
    }
    if has_computed_columns && (computes_behind_scan(saved, name) || computes_behind_scan(fresh, name)) {
        return false;
    }
    let now = computed(fresh, name);
    let then = computed(saved, name);
    now.iter().all(|(part, values)| then.get(part) == Some(values))
}

/// Whether a plan computes a table's columns where they cannot be told from the query: behind a lookup, or behind the
/// scan of change events.
fn computes_behind_scan(plan: &Plan, name: &str) -> bool {
    plan.nodes.iter().any(|node| match &node.op {
        Op::LookupJoin(LookupJoin { table, .. }) => table.name == name,
        Op::Scan(Scan { table, .. }) => table.name == name && changelog::is_marked(table),
        _ => false,
    })
}

/// What a scan computes for a column.
#[derive(PartialEq, Eq, PartialOrd, Ord)]
enum Part<'a> {
    Value(&'a str),
    Watermark(&'a str),
}

/// What the scans of a table compute, over the table's columns.
fn computed<'a>(plan: &'a Plan, table: &str) -> BTreeMap<Part<'a>, Expr> {
    let mut computed = BTreeMap::new();
    for node in &plan.nodes {
        let Op::Scan(scan) = &node.op else { continue };
        if scan.table.name != table {
            continue;
        }
        for (column, value) in node.columns.iter().zip(scan.values_over_table()) {
            computed.insert(Part::Value(&column.name), canonical(&value));
        }
        if let (Some((time, _)), Some((_, watermark))) = (&scan.watermark, scan.time_over_table()) {
            computed.insert(Part::Watermark(&node.columns[*time].name), canonical(&watermark));
        }
    }
    computed
}
