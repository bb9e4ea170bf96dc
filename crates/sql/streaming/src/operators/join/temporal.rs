//! The temporal join: each left row waits for the watermark, and then meets the right row that was valid at its time.
//!
//! The format is persisted. State 0 is a [`Buffer`] of left rows with the prefix 0 | time. State 1 has the versions,
//! newest first: the sub-key is 1 | the time's complement, and the value 1 | row, or 0 for a deletion. Timers lie one
//! millisecond after a row; their tag is the row's side, and for left rows the sub-key at which to continue.

use super::INCLUSIVE_LAG;
use super::rows::Rows;
use crate::operators::{Change, Changes, RowOperator};
use bytes::Bytes;
use keystead_stream::engine::join::{Buffer, Entry, JoinType, Side, read_time, time_bytes};
use keystead_stream::engine::{Budget, Context, Kind, OrderedScan, OrderedState, Scope, StateId, TimeDomain, Timer};
use keystead_stream::{Result, Timestamp};
use std::time::Duration;

pub(super) struct TemporalJoin {
    rows: Rows,
    waiting: Buffer,
    versions: OrderedState,
}

fn sub_key(side: Side, time: Timestamp) -> [u8; 9] {
    let mut sub = [side as u8; 9];
    sub[1..].copy_from_slice(&time_bytes(if side == Side::Left { time.0 } else { !time.0 }));
    sub
}

impl TemporalJoin {
    pub(super) const STATES: [(&str, &str); 2] = [("rows", "temporal-join/1"), ("versions", "temporal-versions/1")];

    pub(super) fn new(rows: Rows) -> Self {
        TemporalJoin { rows, waiting: Buffer::new(StateId(0)), versions: OrderedState::new(StateId(1)) }
    }

    /// The sub-key and value of the last version that is not after `time`.
    fn version_at(&self, time: Timestamp, scope: Scope<'_>, cx: &Context<'_>) -> Result<Option<(Bytes, Bytes)>> {
        Ok(self.versions.range(cx, scope, &[], &sub_key(Side::Right, time), 1)?.pop())
    }

    fn add_version(&mut self, change: &Change<'_>, time: Timestamp, cx: &mut Context<'_>) -> Result<bool> {
        if time < cx.watermark()
            && let Some((current, _)) = self.version_at(cx.watermark().previous(), change.scope, cx)?
            && !read_time(&current)? > time.0
        {
            // The timer that would have deleted it has fired.
            cx.count_late();
            return Ok(false);
        }
        let value = if change.kind == Kind::Delete { vec![0] } else { [&[1], change.encoded].concat() };
        self.versions.put(cx, change.scope, &sub_key(Side::Right, time), value);
        Ok(true)
    }

    fn join_waiting(&mut self, timer: &Timer, from: &[u8], cx: &mut Context<'_>, out: &mut Changes) -> Result<()> {
        let (scope, time) = (timer.scope(), timer.time.previous());
        let version = self.version_at(time, scope, cx)?;
        let right = version.as_ref().and_then(|(_, value)| value.strip_prefix(&[1]));
        let (mut scan, mut budget) = (OrderedScan::new(&sub_key(Side::Left, time), from), Budget::default());
        while let Some((sub, value)) = scan.next(&self.waiting.rows, cx, scope)? {
            let mut entry = Entry::read(&value)?;
            while entry.count > 0 && !budget.is_spent() {
                match right.map(|right| self.rows.pair(entry.row, right, cx)).transpose()?.flatten() {
                    Some(row) => out.push(Kind::Insert, time, row),
                    None => self.emit_alone(entry.row, time, out)?,
                }
                budget.spend(scope.key.len() + entry.row.len() + right.map_or(0, <[u8]>::len));
                entry.count -= 1;
            }
            self.waiting.put(cx, scope, &sub, &entry);
            if budget.is_spent() {
                cx.set_timer(TimeDomain::Event, scope, timer.time, &[&[Side::Left as u8], &sub[..]].concat());
                break;
            }
        }
        Ok(())
    }

    fn emit_alone(&self, left: &[u8], time: Timestamp, out: &mut Changes) -> Result<()> {
        if self.rows.join_type == JoinType::Left {
            out.push(Kind::Insert, time, self.rows.single(Side::Left, left)?);
        }
        Ok(())
    }
}

impl RowOperator for TemporalJoin {
    fn on_row(&mut self, input: usize, change: &Change<'_>, cx: &mut Context<'_>, out: &mut Changes) -> Result<()> {
        let (side, scope, time) = (Side::of(input), change.scope, change.time.min(Timestamp::MAX.previous()));
        let has_null_key = self.rows.has_null_key(side, change.row);
        if side == Side::Right {
            if has_null_key || change.kind == Kind::UpdateBefore || !self.add_version(change, time, cx)? {
                return Ok(());
            }
        } else if time < cx.watermark() {
            cx.count_late();
            return Ok(());
        } else if has_null_key {
            return self.emit_alone(change.encoded, time, out);
        } else {
            let (sub, value) = self.waiting.find(cx, scope, &sub_key(side, time), change.encoded)?;
            let entry = Entry::of(change.encoded, value.as_deref())?;
            self.waiting.put(cx, scope, &sub, &Entry { count: entry.count + 1, ..entry });
        }
        cx.set_timer(TimeDomain::Event, scope, Timestamp(time.0 + 1), &[side as u8]);
        Ok(())
    }

    fn on_timer(&mut self, timer: &Timer, cx: &mut Context<'_>, out: &mut Changes) -> Result<()> {
        if let Some(from) = timer.tag().strip_prefix(&[Side::Left as u8]) {
            return self.join_waiting(timer, from, cx, out);
        }
        // Each version deletes the one before it.
        if let Some((replaced, _)) = self.version_at(timer.time.previous().previous(), timer.scope(), cx)? {
            self.versions.delete(cx, timer.scope(), &replaced);
        }
        Ok(())
    }

    fn flush(&mut self, cx: &mut Context<'_>, _: &mut Changes) -> Result<()> {
        self.waiting.rows.flush(cx)?;
        self.versions.flush(cx)
    }

    fn cached_bytes(&self) -> usize {
        0
    }

    fn watermark_lag(&self) -> Duration {
        INCLUSIVE_LAG
    }
}
