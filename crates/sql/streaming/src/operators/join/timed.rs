//! Interval and window joins, on the engine's [`IntervalJoin`]. In a window join, a row's time is its window's last
//! millisecond.

use super::INCLUSIVE_LAG;
use super::rows::Rows;
use crate::operators::{Change, Changes, RowOperator};
use keystead_stream::engine::join::{IntervalJoin, Pairing, Side};
use keystead_stream::engine::windows::Zone;
use keystead_stream::engine::{Context, Kind, Timer};
use keystead_stream::{Error, Result, Timestamp};
use std::time::Duration;

pub(super) struct TimedJoin {
    pub(super) join: IntervalJoin,
    /// For a window join: the columns with the window's end, by side.
    pub(super) ends: Option<[usize; 2]>,
    /// That of those ends.
    pub(super) zone: Zone,
    pub(super) rows: Rows,
}

struct Front<'a>(&'a mut Rows, &'a mut Changes);

impl Pairing for Front<'_> {
    fn pair(&mut self, left: &[u8], right: &[u8], time: Option<Timestamp>, cx: &mut Context<'_>) -> Result<bool> {
        let Some(row) = self.0.pair(left, right, cx)? else { return Ok(false) };
        if let Some(time) = time {
            self.1.push(Kind::Insert, time, row);
        }
        Ok(true)
    }

    fn single(&mut self, side: Side, row: &[u8], time: Timestamp, _: &mut Context<'_>) -> Result<()> {
        self.1.push(Kind::Insert, time, self.0.single(side, row)?);
        Ok(())
    }
}

impl RowOperator for TimedJoin {
    fn on_row(&mut self, input: usize, change: &Change<'_>, cx: &mut Context<'_>, out: &mut Changes) -> Result<()> {
        let (time, is_late) = match self.ends {
            Some(ends) => {
                let end = change.row[ends[input]].event_time().ok_or_else(|| Error::failed("window_end is NULL"))?;
                let last = Timestamp(self.zone.last_before(end.0));
                (last, last <= change.watermark)
            }
            // Flink joins late rows too, so only those are dropped whose partners may be gone.
            None => (change.time, change.time < cx.watermark()),
        };
        if is_late {
            cx.count_late();
            return Ok(());
        }
        let side = Side::of(input);
        if !self.rows.has_null_key(side, change.row) {
            let row = self.rows.relevant(side, change.encoded);
            return self.join.on_row((side, time, row), change.scope, cx, &mut Front(&mut self.rows, out));
        }
        if self.rows.join_type.keeps_unmatched(side) {
            out.push(Kind::Insert, time, self.rows.single(side, change.encoded)?);
        }
        Ok(())
    }

    fn on_timer(&mut self, timer: &Timer, cx: &mut Context<'_>, out: &mut Changes) -> Result<()> {
        self.join.on_timer(timer, cx, &mut Front(&mut self.rows, out))
    }

    fn flush(&mut self, cx: &mut Context<'_>, _: &mut Changes) -> Result<()> {
        self.join.flush(cx)
    }

    fn cached_bytes(&self) -> usize {
        0
    }

    fn watermark_lag(&self) -> Duration {
        self.join.watermark_lag() + INCLUSIVE_LAG
    }
}
