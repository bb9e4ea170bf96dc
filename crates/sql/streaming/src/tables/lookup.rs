//! The lookup join: each row is joined with the rows that a table has for its key at that moment.

use super::Connectors;
use super::normalize::Encoded;
use super::secrets::{self, Resolver};
use crate::data::{Row, SqlType, Value};
use crate::expr::{Expr, RowEvaluator};
use crate::functions::Functions;
use crate::operators::{Built, Change, Changes, RowOperator};
use crate::plan::{self, Op, Plan};
use keystead_connectors::sql::lookup::{Find, KeyWriter, Lookup};
use keystead_connectors::sql::options::printable;
use keystead_stream::engine::{Cache, Context, Kind, StateId};
use keystead_stream::{Error, ErrorKind, Result};
use std::sync::Arc;
use xxhash_rust::xxh3::xxh3_128;

/// The operator for the `LookupJoin` at `node`, and the key of its input.
pub(crate) fn lookup(
    plan: &Plan,
    node: usize,
    functions: &Functions,
    connectors: Connectors,
) -> Result<(Built, KeyWriter)> {
    let node = &plan.nodes[node];
    let Op::LookupJoin(join) = &node.op else {
        return Err(Error::new(ErrorKind::Fatal, "the plan's node is not a lookup join"));
    };
    check_sent(join, plan.nodes[node.inputs[0]].columns.len())?;
    let outline = Resolver::placeholders(&join.table);
    let connector = connectors.find(&outline)?;
    let Lookup { key, mut find, compares_text } = connector.lookup(&outline, &join.keys)?;
    if secrets::has_any(&join.table) {
        find = secrets::find(connector, &join.table, join.keys.clone(), functions)?;
    }
    let types: Vec<SqlType> = node.columns.iter().map(|column| column.ty.clone()).collect();
    let spec = Arc::new(Spec {
        find,
        compares_text,
        keys: join.keys.clone(),
        condition: join.condition.as_ref().map(|test| RowEvaluator::new(test, &types, functions)).transpose()?,
        padding: join.outer.then(|| vec![Value::Null; join.table.physical().len()]),
        remembers: plan.nodes[node.inputs[0]].updating,
    });
    let built = Built {
        keys: vec![join.keys.iter().map(|(input, _)| *input).collect()],
        states: if spec.remembers { vec![("matches", "sql-lookup/1".to_owned())] } else { Vec::new() },
        create: Arc::new(move || {
            Box::new(LookupJoin { spec: Arc::clone(&spec), matches: Cache::new(StateId(0)), before: Vec::new() })
        }),
    };
    Ok((built, key))
}

/// A column that is cast for its `=` is no key. A database then finds more rows, but a web service that expects the
/// whole key is asked another question.
fn check_sent(join: &plan::LookupJoin, input_width: usize) -> Result<()> {
    let table = &join.table;
    let sends_whole_key = matches!(table.connector(), "http" | "rest-lookup")
        && match table.option("lookup-method").is_none_or(|method| method.eq_ignore_ascii_case("GET")) {
            true => !table.required("url")?.contains("{{"),
            false => table.option("http.request.body-template").is_none(),
        };
    let left_out = |cast: &Expr, value: &Expr| {
        let [Expr::Column(column)] = arguments("cast", cast) else { return None };
        let column = column.checked_sub(input_width).filter(|column| join.keys.iter().all(|key| key.1 != *column));
        column.filter(|_| value.columns().iter().all(|read| *read < input_width))
    };
    for part in join.condition.iter().filter(|_| sends_whole_key).cloned().flat_map(Expr::conjuncts) {
        let [a, b] = arguments("=", &part) else { continue };
        if let Some(column) = left_out(a, b).or(left_out(b, a)) {
            let name = printable(&table.columns[column].name);
            let remedy = "CAST the value to the column's type, or name the columns to send as placeholders";
            let cause = format!("the column '{name}' is compared with a value of another type, which cannot be sent");
            return Err(table.invalid(cause).with_remedy(remedy));
        }
    }
    Ok(())
}

/// Empty unless the expression is a call of that function.
fn arguments<'a>(function: &str, expr: &'a Expr) -> &'a [Expr] {
    match expr {
        Expr::Call(name, arguments, _) if name == function => arguments,
        _ => &[],
    }
}

struct Spec {
    find: Find,
    compares_text: bool,
    keys: Vec<(usize, usize)>,
    condition: Option<RowEvaluator>,
    /// Stands in for the match of a row that has none, in an outer join.
    padding: Option<Row>,
    /// The table may change before a row is retracted, so the matches of an updating input are kept.
    remembers: bool,
}

impl Spec {
    fn matches(&self, change: &Change<'_>, cx: &Context<'_>) -> Result<Vec<Row>> {
        let mut matches = Vec::new();
        if self.keys.iter().all(|(input, _)| !change.row[*input].is_null()) {
            for found in (self.find)(change.scope.key, cx)? {
                let is_equal = |(input, table): &(usize, usize)| {
                    self.compares_text && matches!(found[*table], Value::Text(_)) || change.row[*input] == found[*table]
                };
                if self.keys.iter().all(is_equal)
                    && self.condition.as_ref().map_or(Ok(true), |test| test.test_pair(change.row, &found))?
                {
                    matches.push(found);
                }
            }
        }
        if matches.is_empty() {
            matches.extend(self.padding.clone());
        }
        Ok(matches)
    }
}

struct LookupJoin {
    spec: Arc<Spec>,
    /// By the hash of an input row: how often it is present, then a list for each of its matches.
    matches: Cache<Row, Encoded>,
    /// The output for the first half of an update.
    before: Vec<Row>,
}

impl LookupJoin {
    fn remembered(&mut self, change: &Change<'_>, cx: &Context<'_>) -> Result<Vec<Row>> {
        let adds = matches!(change.kind, Kind::Insert | Kind::UpdateAfter);
        let entry = self.matches.entry(cx, change.scope, &xxh3_128(change.encoded).to_be_bytes())?;
        let mut stored = match entry.take() {
            Some(stored) => stored,
            None if adds => {
                let matches = self.spec.matches(change, cx)?.into_iter().map(Value::List);
                std::iter::once(Value::Int(0)).chain(matches).collect()
            }
            // A changelog that starts in the middle retracts rows that this join has not seen.
            None => return self.spec.matches(change, cx),
        };
        let matches = stored.iter().filter_map(|row| if let Value::List(row) = row { Some(row.clone()) } else { None });
        let matches = matches.collect();
        if let Some(Value::Int(count)) = stored.first_mut() {
            *count += if adds { 1 } else { -1 };
            *entry = (*count > 0).then_some(stored);
        }
        Ok(matches)
    }
}

impl RowOperator for LookupJoin {
    fn on_row(&mut self, _: usize, change: &Change<'_>, cx: &mut Context<'_>, out: &mut Changes) -> Result<()> {
        let matches = if self.spec.remembers { self.remembered(change, cx)? } else { self.spec.matches(change, cx)? };
        let mut rows = matches.into_iter().map(|found| change.row.iter().cloned().chain(found).collect::<Row>());
        match change.kind {
            Kind::UpdateBefore => self.before = rows.collect(),
            Kind::UpdateAfter => {
                for old in self.before.drain(..) {
                    let Some(new) = rows.next() else {
                        out.push(Kind::Delete, change.time, old);
                        continue;
                    };
                    out.push(Kind::UpdateBefore, change.time, old);
                    out.push(Kind::UpdateAfter, change.time, new);
                }
                rows.for_each(|row| out.push(Kind::Insert, change.time, row));
            }
            kind => rows.for_each(|row| out.push(kind, change.time, row)),
        }
        Ok(())
    }

    fn flush(&mut self, cx: &mut Context<'_>, _: &mut Changes) -> Result<()> {
        self.matches.flush(cx)
    }

    fn cached_bytes(&self) -> usize {
        self.matches.bytes()
    }
}
