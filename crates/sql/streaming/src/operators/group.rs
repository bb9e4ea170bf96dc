//! `GROUP BY` without a window. It emits at most one change per key and step.

use super::calls::{Calls, Delta, Purpose};
use super::convert::{CallMap, HEADERS, ROWS, after_stamps, before, tag_at, with_value};
use super::running::Running;
use super::state::{KeyState, Keyed, Place, live_header, take_count};
use super::{Built, Change, Changes, Input, Replay, RowOperator, decode};
use crate::aggregates::State;
use crate::data::{Row, json};
use crate::functions::Functions;
use crate::plan::{Group, Plan};
use keystead_stream::engine::savepoint::Convert;
use keystead_stream::engine::{Context, Kind, Scope, StateView, Timer, varint};
use keystead_stream::{Result, Timestamp};
use std::sync::Arc;

pub(super) fn build(group: &Group, input: &Input, functions: &Functions) -> Result<Built> {
    let calls = Calls::new(&group.aggregates, &input.types, functions, input.is_updating, false)?.batched();
    let (signature, ttl_ms) = (calls.signature(), input.ttl_ms);
    let width = group.keys.len() + group.aggregates.len();
    // The distinct rows of insert-only input are insert-only, so they must not be sent again as updates.
    let refreshes = ttl_ms.is_some() && (input.is_updating || !group.aggregates.is_empty());
    let is_updating = input.is_updating;
    input.built("group", &group.keys, &signature, move || Grouping {
        calls: calls.clone(),
        groups: Keyed::new(ttl_ms),
        width,
        refreshes,
        is_updating,
        scratch: Vec::new(),
    })
}

/// Presents a group's header to a query: `rows`, and each aggregate under its function's name. Aggregates whose result
/// is in a set, such as `MIN` over updating input, are left out.
pub(crate) fn view(group: &Group, plan: &Plan, node: usize, functions: &Functions) -> Result<StateView> {
    let input = Input::of(plan, node)?;
    let calls = Calls::new(&group.aggregates, &input.types, functions, input.is_updating, false)?;
    let (aggregates, ttl_ms) = (group.aggregates.clone(), input.ttl_ms);
    Ok(Arc::new(move |rows, now| {
        let Some((_, stored)) = rows.first() else { return Ok(None) };
        let Some(mut header) = live_header(stored, ttl_ms, now)? else { return Ok(None) };
        let mut fields = serde_json::Map::from_iter([("rows".to_owned(), take_count(&mut header)?.into())]);
        for (at, (call, aggregate)) in calls.list.iter().zip(&aggregates).enumerate() {
            let state = State::take(&mut header)?;
            if calls.sets.iter().any(|set| set.purpose != Purpose::Distinct && set.members.contains(&at)) {
                continue;
            }
            let mut value = Vec::new();
            json::write_json(&mut value, &call.result(&state)?, &aggregate.ty);
            let (mut name, mut number) = (aggregate.function.clone(), 0);
            while fields.contains_key(&name) {
                (name, number) = (format!("{}{number}", aggregate.function), number + 1);
            }
            fields.insert(name, serde_json::from_slice(&value)?);
        }
        Ok(Some(rmp_serde::to_vec_named(&fields)?))
    }))
}

/// The header is the number of rows (varint), then the accumulators.
struct Totals {
    rows: u64,
    running: Running,
    /// If this step has changed it: the output row from before, if it had one.
    before: Option<Option<Row>>,
    time: Timestamp,
}

impl KeyState for Totals {
    type Shape = Calls;

    fn open(calls: &Calls, place: &Place, mut header: Option<&[u8]>) -> Result<Self> {
        let rows = header.as_mut().map_or(Ok(0), take_count)?;
        Ok(Totals { rows, running: Running::open(calls, place, &mut header)?, before: None, time: Timestamp::MIN })
    }

    fn save(&mut self, _: &Calls, cx: &mut Context<'_>, header: &mut Vec<u8>) -> Result<bool> {
        varint::put(header, self.rows);
        self.running.save(cx, header)?;
        Ok(self.rows > 0)
    }

    fn bytes(&self) -> usize {
        self.running.bytes()
    }
}

impl Totals {
    fn output(&mut self, calls: &Calls, cx: &Context<'_>, scope: Scope<'_>, width: usize) -> Result<Option<Row>> {
        if self.rows == 0 {
            return Ok(None);
        }
        let mut row = decode(scope.key, width)?;
        self.running.results(calls, cx, &mut row)?;
        Ok(Some(row))
    }
}

struct Grouping {
    calls: Arc<Calls>,
    groups: Keyed<Totals>,
    width: usize,
    refreshes: bool,
    is_updating: bool,
    scratch: Vec<u8>,
}

impl RowOperator for Grouping {
    fn on_row(&mut self, _: usize, change: &Change<'_>, cx: &mut Context<'_>, _: &mut Changes) -> Result<()> {
        let (calls, delta) = (&*self.calls, Delta { row: change.row, adds: super::adds(change.kind) });
        let totals = self.groups.entry(calls, cx, change.scope, &[])?;
        // The group has expired, or the input retracts a row that it never added.
        if totals.rows == 0 && !delta.adds {
            return Ok(());
        }
        if totals.before.is_none() {
            totals.before = Some(totals.output(calls, cx, change.scope, self.width)?);
        }
        totals.time = change.time;
        totals.rows = if delta.adds { totals.rows + 1 } else { totals.rows - 1 };
        if totals.rows == 0 {
            return totals.running.clear(calls, cx);
        }
        // If the row were set aside, its retraction would later be taken from the other rows.
        let updated = totals.running.update(calls, cx, delta, &mut self.scratch);
        updated.map_err(|error| if self.is_updating { super::fatal(error) } else { error })
    }

    fn on_timer(&mut self, timer: &Timer, cx: &mut Context<'_>, _: &mut Changes) -> Result<()> {
        self.groups.tidy(&self.calls, timer, cx).map(drop)
    }

    fn flush(&mut self, cx: &mut Context<'_>, out: &mut Changes) -> Result<()> {
        let (calls, width, refreshes) = (&*self.calls, self.width, self.refreshes);
        if calls.is_batched() {
            calls.settle(self.groups.changed_mut().filter(|it| it.rows > 0).map(|it| &mut it.running.states))?;
        }
        let is_fatal = self.is_updating && calls.is_batched();
        self.groups.flush(calls, cx, |totals, cx, scope| {
            let Some(before) = totals.before.take() else { return Ok(()) };
            let after = totals.output(calls, cx, scope, width);
            let after = after.map_err(|error| if is_fatal { super::fatal(error) } else { error })?;
            if before != after {
                out.replace(totals.time, before, after);
            } else if let Some((before, after)) = before.zip(after).filter(|_| refreshes) {
                // An unchanged row is sent again to keep the state of later operators from expiring. The times must
                // differ, as the dataflow drops an update that changes neither the row nor its time.
                out.push(Kind::UpdateBefore, Timestamp::MIN, before);
                out.push(Kind::UpdateAfter, Timestamp(totals.time.0.max(i64::MIN + 1)), after);
            }
            Ok(())
        })
    }

    fn as_replay(&mut self) -> Option<&mut dyn Replay> {
        Some(self)
    }

    fn cached_bytes(&self) -> usize {
        self.groups.bytes()
    }
}

impl Replay for Grouping {
    fn replay(
        &mut self,
        scope: Scope<'_>,
        _: &[u8],
        cx: &mut Context<'_>,
        rows: &mut Vec<Row>,
    ) -> Result<Option<Vec<u8>>> {
        rows.extend(self.groups.get(&self.calls, cx, scope)?.output(&self.calls, cx, scope, self.width)?);
        Ok(None)
    }
}

pub(super) fn conversion(calls: CallMap) -> Convert {
    Arc::new(move |row| match row.item {
        HEADERS => with_value(row, |value| {
            let rest = &mut after_stamps(value)?;
            take_count(rest)?;
            let mut header = before(value, rest);
            calls.put_states(rest, &mut header).map(|()| header)
        }),
        ROWS => calls.entry(&row, tag_at(&row) + 1),
        _ => Ok(vec![row]),
    })
}
