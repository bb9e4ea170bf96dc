//! The operator of a typed interval or window join.
//!
//! A row is the start of its window (0 in an interval join) and its event, as MessagePack with field names.

use super::buffer::{Entry, Side};
use super::interval::{IntervalJoin, Pairing};
use crate::aggregate::show;
use crate::collector::{Collector, Data};
use crate::engine::{Context, Named, Operator, Record, StateCodec, Timer};
use crate::error::{Result, contain};
use crate::event::{decode_event, describe_event};
use crate::time::Timestamp;
use bytes::Bytes;
use std::sync::Arc;
use std::time::Duration;

pub(super) type Condition<L, R> = Arc<dyn Fn(&L, &R) -> bool + Send + Sync>;

/// An event and the start of its window.
pub(super) type Placed<T> = (i64, T);

pub(super) struct Front<L, R> {
    pub(super) condition: Option<Condition<L, R>>,
    pub(super) next: Box<dyn Collector<(Option<L>, Option<R>)>>,
}

fn describe_row<T: Data>(row: &[u8]) -> String {
    let json = contain(|| Ok(serde_json::to_string(&<Named as StateCodec<Placed<T>>>::decode(row)?.1)?));
    json.unwrap_or_else(|_| row.escape_ascii().to_string())
}

impl<L: Data, R: Data> Pairing for Front<L, R> {
    fn pair(&mut self, left: &[u8], right: &[u8], time: Option<Timestamp>, cx: &mut Context<'_>) -> Result<bool> {
        let mut is_match = false;
        let paired = contain(|| {
            let (left, right): (Placed<L>, Placed<R>) = (Named::decode(left)?, Named::decode(right)?);
            is_match = left.0 == right.0 && self.condition.as_ref().is_none_or(|holds| holds(&left.1, &right.1));
            match time.filter(|_| is_match) {
                Some(time) => self.next.collect((Some(left.1), Some(right.1)), time, cx.output()),
                None => Ok(()),
            }
        });
        if let Err(error) = paired {
            cx.output().reject(error, &format!("[{},{}]", describe_row::<L>(left), describe_row::<R>(right)))?;
        }
        Ok(is_match)
    }

    fn single(&mut self, side: Side, row: &[u8], time: Timestamp, cx: &mut Context<'_>) -> Result<()> {
        let emitted = contain(|| {
            let alone = match side {
                Side::Left => (Some(<Named as StateCodec<Placed<L>>>::decode(row)?.1), None),
                Side::Right => (None, Some(<Named as StateCodec<Placed<R>>>::decode(row)?.1)),
            };
            self.next.collect(alone, time, cx.output())
        });
        emitted.or_else(|error| {
            let text = if side == Side::Left { describe_row::<L>(row) } else { describe_row::<R>(row) };
            cx.output().reject(error, &text)
        })
    }
}

pub(super) struct JoinOperator<L, R> {
    pub(super) join: IntervalJoin,
    pub(super) front: Front<L, R>,
    /// The left stream takes the first inputs: several after a union.
    pub(super) left_inputs: usize,
    pub(super) row: Vec<u8>,
}

impl<L: Data, R: Data> Operator for JoinOperator<L, R> {
    fn on_record(&mut self, input: usize, record: &Record<'_>, cx: &mut Context<'_>) -> Result<()> {
        if record.time < cx.watermark() {
            cx.count_late();
            return Ok(());
        }
        let side = if input < self.left_inputs { Side::Left } else { Side::Right };
        self.row.clear();
        match side {
            Side::Left => Named::encode(&decode_event::<Placed<L>>(record.payload)?, &mut self.row)?,
            Side::Right => Named::encode(&decode_event::<Placed<R>>(record.payload)?, &mut self.row)?,
        }
        self.join.on_row((side, record.time, &self.row), record.scope, cx, &mut self.front)
    }

    fn on_timer(&mut self, timer: &Timer, cx: &mut Context<'_>) -> Result<()> {
        self.join.on_timer(timer, cx, &mut self.front)
    }

    fn flush(&mut self, cx: &mut Context<'_>) -> Result<()> {
        self.join.flush(cx)
    }

    fn watermark_lag(&self) -> Duration {
        self.join.watermark_lag()
    }

    fn describe(&self, input: usize, record: &Record<'_>) -> String {
        if input < self.left_inputs { describe_event::<Placed<L>>(record) } else { describe_event::<Placed<R>>(record) }
    }
}

/// The numbers of a key's left and right events, for a query.
pub(super) fn view(rows: &[(Bytes, Bytes)], _: Timestamp) -> Result<Option<Vec<u8>>> {
    let mut counts = [0; 2];
    for (sub, value) in rows {
        counts[usize::from(sub.first() != Some(&0))] += Entry::read(value)?.count;
    }
    (!rows.is_empty()).then(|| show(&counts)).transpose()
}
