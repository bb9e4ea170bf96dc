//! Stages without state that read the watermark or change the event time. Rows stay in their partition and order.

use super::{Built, Change, Changes, Input, RowOperator};
use crate::data::Value;
use keystead_stream::engine::Context;
use keystead_stream::{Error, Result, Timestamp};
use std::sync::Arc;
use std::time::Duration;

#[derive(Clone, Copy)]
pub(super) enum Times {
    Watermark,
    /// The column, and the milliseconds by which the watermark is held back.
    Retime(usize, u64),
}

pub(super) fn build(times: Times, input: &Input) -> Result<Built> {
    match times {
        Times::Watermark => input.require_inserts("CURRENT_WATERMARK")?,
        Times::Retime(column, _) => input.check_columns([column])?,
    }
    Ok(Built { keys: vec![Vec::new()], states: Vec::new(), create: Arc::new(move || Box::new(times)) })
}

impl RowOperator for Times {
    fn on_row(&mut self, _: usize, change: &Change<'_>, _: &mut Context<'_>, out: &mut Changes) -> Result<()> {
        match *self {
            Times::Watermark => {
                let has_begun = change.watermark > Timestamp::MIN;
                let watermark = if has_begun { Value::timestamp(change.watermark) } else { Value::Null };
                out.relay(change.split_watermark);
                out.push(change.kind, change.time, [change.row, &[watermark]].concat());
            }
            Times::Retime(column, _) => {
                let time = change.row[column].event_time().ok_or_else(|| Error::failed("the event time is NULL"))?;
                out.push(change.kind, time, change.row.to_vec());
            }
        }
        Ok(())
    }

    fn flush(&mut self, _: &mut Context<'_>, _: &mut Changes) -> Result<()> {
        Ok(())
    }

    fn cached_bytes(&self) -> usize {
        0
    }

    fn watermark_lag(&self) -> Duration {
        if let Times::Retime(_, lag_ms) = self { Duration::from_millis(*lag_ms) } else { Duration::ZERO }
    }
}
