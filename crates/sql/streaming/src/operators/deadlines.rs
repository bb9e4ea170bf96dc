//! Comparisons with `NOW()` in a materialized view: appends their results to each row, and updates it when one changes.
//!
//! A row is stored, under its hash, only until its last deadline. So a retracted row that is not stored is past all.

use super::{Built, Change, Changes, RowOperator};
use crate::data::{Row, Value, codec};
use crate::plan::{Deadline, Node};
use keystead_stream::engine::{Budget, Cache, Context, Kind, StateCodec, StateId, TimeDomain, Timer, varint};
use keystead_stream::{Error, ErrorKind, Result, Timestamp};
use std::sync::Arc;

/// The columns that route the rows. The changes of one unique key must stay in order.
pub(crate) fn keys(deadlines: &[Deadline], node: &Node) -> Vec<usize> {
    node.unique_key.clone().unwrap_or_else(|| deadlines.iter().take(1).map(|first| first.column).collect())
}

pub(super) fn build(deadlines: &[Deadline], node: &Node) -> Built {
    let (keys, deadlines) = (vec![keys(deadlines, node)], Arc::<[Deadline]>::from(deadlines));
    let create = move || -> Box<dyn RowOperator> {
        Box::new(Deadlines { deadlines: deadlines.clone(), waiting: Cache::new(StateId(0)) })
    };
    Built { keys, states: vec![("rows", "sql-deadlines/1".to_owned())], create: Arc::new(create) }
}

/// Equal rows that have a deadline ahead. Stored as: the four numbers as varints | the row.
#[derive(Debug, PartialEq)]
struct Waiting {
    copies: u64,
    /// The copies that have been updated for the next deadline, while that takes several steps.
    updated: u64,
    /// The clock for which the others were emitted.
    as_of: Timestamp,
    event_time: Timestamp,
    row: Row,
}

impl StateCodec<Waiting> for Waiting {
    fn encode(waiting: &Waiting, out: &mut Vec<u8>) -> Result<()> {
        [waiting.copies, waiting.updated].into_iter().for_each(|count| varint::put(out, count));
        [waiting.as_of, waiting.event_time].into_iter().for_each(|time| varint::put_signed(out, time.0));
        codec::put_row(out, &waiting.row);
        Ok(())
    }

    fn decode(mut bytes: &[u8]) -> Result<Waiting> {
        let head = |rest: &mut &[u8]| {
            let (copies, updated) = (varint::take(rest)?, varint::take(rest)?);
            let (as_of, event_time) = (Timestamp(varint::take_signed(rest)?), Timestamp(varint::take_signed(rest)?));
            Some(Waiting { copies, updated, as_of, event_time, row: Row::new() })
        };
        let mut waiting = head(&mut bytes).ok_or_else(|| Error::new(ErrorKind::Fatal, "a waiting row is damaged"))?;
        codec::read_row(bytes, &mut waiting.row).map(|()| waiting)
    }
}

struct Deadlines {
    deadlines: Arc<[Deadline]>,
    waiting: Cache<Waiting, Waiting>,
}

/// The first millisecond at which each deadline is reached.
fn times(deadlines: &[Deadline], row: &[Value]) -> impl Iterator<Item = Option<Timestamp>> {
    deadlines.iter().map(|deadline| {
        let micros = row.get(deadline.column)?.as_int()?.saturating_add(deadline.offset_micros);
        Some(Timestamp(micros.saturating_add(999).div_euclid(1_000)))
    })
}

fn next_after(deadlines: &[Deadline], row: &[Value], now: Timestamp) -> Option<Timestamp> {
    times(deadlines, row).flatten().filter(|time| *time > now).min()
}

fn as_of(deadlines: &[Deadline], row: &[Value], now: Timestamp) -> Row {
    let results = times(deadlines, row).map(|time| time.map_or(Value::Null, |time| Value::Bool(time <= now)));
    row.iter().cloned().chain(results).collect()
}

impl RowOperator for Deadlines {
    fn on_row(&mut self, _: usize, change: &Change<'_>, cx: &mut Context<'_>, out: &mut Changes) -> Result<()> {
        let (&Change { kind, time, scope, row, .. }, deadlines) = (change, &self.deadlines);
        let hash = codec::hash_row(row);
        let entry = self.waiting.entry(cx, scope, &hash)?;
        let now = match (entry.as_mut(), matches!(kind, Kind::Insert | Kind::UpdateAfter)) {
            (Some(waiting), true) => {
                waiting.copies += 1;
                waiting.as_of
            }
            (Some(waiting), false) => {
                waiting.copies -= 1;
                waiting.as_of
            }
            (None, true) => {
                if let Some(next) = next_after(deadlines, row, cx.now()) {
                    *entry =
                        Some(Waiting { copies: 1, updated: 0, as_of: cx.now(), event_time: time, row: row.to_vec() });
                    cx.set_timer(TimeDomain::Processing, scope, next, &hash);
                }
                cx.now()
            }
            (None, false) => Timestamp::MAX,
        };
        if let Some(next) = entry.take_if(|waiting| waiting.copies == 0).and_then(|_| next_after(deadlines, row, now)) {
            cx.delete_timer(TimeDomain::Processing, scope, next, &hash);
        }
        out.push(kind, time, as_of(deadlines, row, now));
        Ok(())
    }

    fn on_timer(&mut self, timer: &Timer, cx: &mut Context<'_>, out: &mut Changes) -> Result<()> {
        let (deadlines, entry) = (&self.deadlines, self.waiting.entry(cx, timer.scope(), timer.tag())?);
        // The end of the input fires all timers early. The result then stays as it is.
        let Some(waiting) = entry.as_mut().filter(|_| timer.time <= cx.now()) else { return Ok(()) };
        let reached = next_after(deadlines, &waiting.row, waiting.as_of).unwrap_or(waiting.as_of);
        let [old, new] = [waiting.as_of, reached].map(|now| as_of(deadlines, &waiting.row, now));
        let (mut budget, bytes) = (Budget::default(), 2 * crate::budget::size::of_row(&new));
        while waiting.updated < waiting.copies {
            if budget.is_spent() {
                Budget::postpone(cx, timer.scope(), timer.tag());
                return Ok(());
            }
            budget.spend(bytes);
            out.replace(waiting.event_time, Some(old.clone()), Some(new.clone()));
            waiting.updated += 1;
        }
        (waiting.updated, waiting.as_of) = (0, reached);
        match next_after(deadlines, &waiting.row, reached) {
            Some(next) => cx.set_timer(TimeDomain::Processing, timer.scope(), next, timer.tag()),
            None => *entry = None,
        }
        Ok(())
    }

    fn flush(&mut self, cx: &mut Context<'_>, _: &mut Changes) -> Result<()> {
        self.waiting.flush(cx)
    }

    fn cached_bytes(&self) -> usize {
        self.waiting.bytes()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_waiting_row_keeps_its_bytes() {
        let waiting =
            Waiting { copies: 3, updated: 1, as_of: Timestamp(5), event_time: Timestamp(-1), row: Row::new() };
        let mut bytes = Vec::new();
        Waiting::encode(&waiting, &mut bytes).unwrap();
        assert_eq!(bytes, [3, 1, 10, 1]);
        assert_eq!(Waiting::decode(&bytes).unwrap(), waiting);
    }
}
