//! `MATCH_RECOGNIZE`, on the engine's pattern [`Detector`]. Its events are rows as `codec::put_row` writes them,
//! with the event time as one more `Int`.

mod references;
#[cfg(test)]
mod tests;

use super::join::{INCLUSIVE_LAG, describe};
use super::{Built, Change, Changes, RowOperator};
use crate::data::{Row, SqlType, Value, codec};
use crate::functions::Functions;
use crate::plan::{self, Op, Plan, SortKey};
use keystead_stream::engine::pattern::{Automaton, Detector, Matching, Skip, Step, Taken};
use keystead_stream::engine::{Context, Kind, TimeDomain, Timer};
use keystead_stream::{Error, ErrorKind, Result, Timestamp};
use references::{Formula, References};
use std::sync::Arc;
use std::time::Duration;

/// What all operators of one node share.
struct Definition {
    types: Vec<SqlType>,
    keys: Vec<usize>,
    order: Vec<SortKey>,
    domain: TimeDomain,
    /// How long after its last row a match can be decided, if `WITHIN` bounds that in event time; otherwise zero.
    delay: Duration,
    references: References,
    /// By variable.
    conditions: Vec<Option<Formula>>,
    measures: Vec<Formula>,
}

/// Builds the operator of an [`Op::Match`].
pub(crate) fn build(plan: &Plan, node: usize, functions: &Functions) -> Result<Built> {
    let (Op::Match(spec), &[input]) = (&plan.nodes[node].op, &plan.nodes[node].inputs[..]) else {
        return Err(Error::new(ErrorKind::Invalid, "a node of the plan is not a MATCH_RECOGNIZE of one input"));
    };
    if plan.nodes[input].updating {
        let error = Error::new(ErrorKind::Invalid, "MATCH_RECOGNIZE over an updating input is not supported");
        return Err(error.with_remedy("use an insert-only input"));
    }
    let types: Vec<SqlType> = plan.nodes[input].columns.iter().map(|column| column.ty.clone()).collect();
    let references = References::new(&spec.references, &types, functions)?;
    let compile = |expr| references.formula(expr, functions);
    let conditions = spec.pattern.iter().map(|variable| variable.define.as_ref().map(compile).transpose());
    let conditions: Vec<Option<Formula>> = conditions.collect::<Result<_>>()?;
    let measures = spec.measures.iter().map(compile).collect::<Result<_>>()?;

    let steps = spec.pattern.iter().zip(&conditions).enumerate().map(|(at, (variable, condition))| Step {
        min: variable.times.0,
        max: variable.times.1,
        greedy: variable.greedy,
        strict: true,
        consecutive: true,
        negated: false,
        sees_history: condition.as_ref().is_some_and(|condition| references.sees_history(condition, at)),
    });
    let skip = match spec.skip {
        plan::Skip::PastLastRow => Skip::PastLast,
        plan::Skip::ToNextRow => Skip::ToNext,
        plan::Skip::ToFirst(variable) => Skip::ToFirst(variable),
        plan::Skip::ToLast(variable) => Skip::ToLast(variable),
    };
    let automaton = Arc::new(Automaton::new(steps.collect(), spec.within, skip)?);

    // Stored rows are positional, and partial matches refer to the variables by their index.
    let shape = (automaton.describe(), &types, &spec.keys, &spec.order, spec.by_arrival);
    let shape = xxhash_rust::xxh3::xxh3_64(&serde_json::to_vec(&shape)?);
    let states = Detector::<Row>::STATES.iter().map(|(name, format)| (*name, format!("{format} {shape:016x}")));
    let domain = if spec.by_arrival { TimeDomain::Processing } else { TimeDomain::Event };
    let (keys, order) = (spec.keys.clone(), spec.order.clone());
    let delay = Duration::from_millis(spec.within.filter(|_| !spec.by_arrival).map_or(0, i64::unsigned_abs));
    let definition = Arc::new(Definition { types, keys, order, domain, delay, references, conditions, measures });
    let create = move || -> Box<dyn RowOperator> {
        let (detector, definition) = (Detector::new(Arc::clone(&automaton), domain), Arc::clone(&definition));
        Box::new(Recognizer { detector, definition, values: Row::new(), order: Vec::new(), event: Vec::new() })
    };
    Ok(Built { keys: vec![spec.keys.clone()], states: states.collect(), create: Arc::new(create) })
}

struct Front<'a> {
    definition: &'a Definition,
    values: &'a mut Row,
    out: &'a mut Changes,
}

impl Matching for Front<'_> {
    type Event = Row;

    fn decode(&self, bytes: &[u8]) -> Result<Row> {
        let mut row = Row::with_capacity(self.definition.types.len() + 1);
        codec::read_row(bytes, &mut row).map(|()| row)
    }

    fn accepts(&mut self, step: usize, row: &Row, taken: &Taken<'_, Row>) -> Result<bool> {
        let Some(condition) = &self.definition.conditions[step] else { return Ok(true) };
        self.definition.references.resolve(condition, taken, Some((step, row)), self.values)?;
        condition.evaluator.test(self.values)
    }

    fn emit(
        &mut self,
        _: &[u8],
        taken: &Taken<'_, Row>,
        timed_out: bool,
        time: Timestamp,
        _: &mut Context<'_>,
    ) -> Result<()> {
        let Some(last) = taken.of(None).next_back().filter(|_| !timed_out) else { return Ok(()) };
        let mut row: Row = self.definition.keys.iter().map(|column| last[*column].clone()).collect();
        for measure in &self.definition.measures {
            self.definition.references.resolve(measure, taken, None, self.values)?;
            row.push(measure.evaluator.eval(self.values)?);
        }
        // A match has its last row's time, unless the watermark may have passed that. A match that only the end of the
        // input decides has no other.
        let own = last.last().and_then(Value::as_int).map_or(time, Timestamp);
        let time = if time >= Timestamp::MAX.previous() { own } else { own.max(time - self.definition.delay) };
        self.out.push(Kind::Insert, time, row);
        Ok(())
    }

    fn describe(&self, row: &Row) -> String {
        describe(row, &self.definition.types)
    }
}

struct Recognizer {
    detector: Detector<Row>,
    definition: Arc<Definition>,
    /// Buffers that are reused from row to row.
    values: Row,
    order: Vec<u8>,
    event: Vec<u8>,
}

impl RowOperator for Recognizer {
    fn on_row(&mut self, _: usize, change: &Change<'_>, cx: &mut Context<'_>, out: &mut Changes) -> Result<()> {
        if self.definition.domain == TimeDomain::Event && change.time <= change.watermark {
            cx.count_late();
            return Ok(());
        }
        self.order.clear();
        for key in &self.definition.order {
            codec::put_sortable(&mut self.order, &change.row[key.column], key.descending, key.nulls_first);
        }
        self.event.clear();
        self.event.extend_from_slice(change.encoded);
        codec::put_int(&mut self.event, change.time.0);
        let front = &mut Front { definition: &self.definition, values: &mut self.values, out };
        self.detector.on_event((change.time, &self.order, &self.event), change.scope, cx, front)
    }

    fn on_timer(&mut self, timer: &Timer, cx: &mut Context<'_>, out: &mut Changes) -> Result<()> {
        self.detector.on_timer(timer, cx, &mut Front { definition: &self.definition, values: &mut self.values, out })
    }

    fn flush(&mut self, cx: &mut Context<'_>, _: &mut Changes) -> Result<()> {
        self.detector.flush(cx)
    }

    fn cached_bytes(&self) -> usize {
        self.detector.cached_bytes()
    }

    fn watermark_lag(&self) -> Duration {
        self.definition.delay + INCLUSIVE_LAG
    }
}
