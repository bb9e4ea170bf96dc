//! Converts the saved rows of `OVER` aggregates.

use super::{FRAME, Shape, Source, WAITING};
use crate::data::{Value, codec};
use crate::functions::Functions;
use crate::operators::convert::{
    CallMap, ColumnMap, Difference, HEADERS, after_stamps, before, tag_at, tag_of, with_value,
};
use crate::operators::state::{take_count, take_key, take_signed};
use crate::operators::{Input, decode};
use crate::plan::Over;
use keystead_stream::Result;
use keystead_stream::engine::savepoint::Convert;
use std::sync::Arc;

struct Conversion {
    columns: ColumnMap,
    calls: CallMap,
    saved_width: usize,
    saved_lags: usize,
    lags: Vec<Option<usize>>,
    /// For each column of a frame's row: the saved column, if an aggregate that continues reads it.
    operands: Vec<Option<usize>>,
}

pub(in crate::operators) fn conversion(
    (old, was): (&Over, &Input),
    (new, input): (&Over, &Input),
    difference: &Difference,
    functions: &Functions,
) -> Result<Option<Convert>> {
    let (from, to) = (Shape::new(old, was, functions)?, Shape::new(new, input, functions)?);
    // The saved timers and stamps are those of the other way to expire.
    if from.lifetime != to.lifetime {
        return Ok(None);
    }
    let (is_call, is_lag) = (|it: &&Source| matches!(it, Source::Call), |it: &&Source| matches!(it, Source::Lag(..)));
    let origins = |is_alike: fn(&&Source) -> bool| -> Vec<Option<usize>> {
        let alike = to.sources.iter().zip(&difference.calls).filter(|(source, _)| is_alike(source));
        alike.map(|(_, origin)| origin.map(|at| from.sources[..at].iter().filter(is_alike).count())).collect()
    };
    let mut operands = vec![None; input.types.len()];
    for (call, origin) in new.aggregates.iter().zip(&difference.calls) {
        let saved = origin.iter().flat_map(|origin| &old.aggregates[*origin].arguments);
        call.arguments.iter().zip(saved).for_each(|(column, saved)| operands[*column] = Some(*saved));
    }
    let (calls, lags, saved_lags) = (origins(is_call), origins(is_lag), from.sources.iter().filter(is_lag).count());
    let Some(calls) = CallMap::new(from.calls, to.calls, calls) else { return Ok(None) };
    let (columns, saved_width) = (difference.columns[0].clone(), was.types.len());
    let conversion = Conversion { columns, calls, saved_width, saved_lags, lags, operands };
    Ok(Some(Arc::new(move |row| match tag_of(&row) {
        Some(WAITING) => with_value(row, |value| conversion.columns.suffix(value, value)),
        Some(FRAME) => with_value(row, |value| conversion.frame_row(value)),
        Some(_) => conversion.calls.entry(&row, tag_at(&row) + 1),
        None if row.item == HEADERS => with_value(row, |value| conversion.header(value)),
        None => Ok(vec![row]),
    })))
}

impl Conversion {
    fn header(&self, value: &[u8]) -> Result<Vec<u8>> {
        let rest = &mut after_stamps(value)?;
        // The two buffers have two counts each.
        (0..4).try_for_each(|_| take_count(rest).map(drop))?;
        let mut out = before(value, rest);
        self.calls.put_states(rest, &mut out)?;
        let progress = *rest;
        let _latest_entered_emitted_cleanup =
            (take_signed(rest)?, take_key(rest)?, take_count(rest)?, take_count(rest)?);
        out.extend(before(progress, rest));
        let mut histories = Vec::new();
        for _ in 0..self.saved_lags {
            let history = *rest;
            (0..take_count(rest)?).try_for_each(|_| codec::take_value(rest).map(drop))?;
            histories.push(before(history, rest));
        }
        self.lags.iter().for_each(|origin| out.extend_from_slice(origin.map_or(&[0], |at| &histories[at])));
        Ok(out)
    }

    /// The row with the flags of [`Shape::converted`].
    fn frame_row(&self, value: &[u8]) -> Result<Vec<u8>> {
        let (saved, mut out) = (decode(value, 0)?, Vec::new());
        for column in &self.operands {
            codec::put_value(&mut out, column.and_then(|column| saved.get(column)).unwrap_or(&Value::Null));
        }
        let has_taken = |call: usize| match saved.get(self.saved_width + call) {
            Some(flag) => *flag == Value::Bool(true),
            None => self.calls.old.list[call].takes(&saved),
        };
        for origin in &self.calls.origins {
            codec::put_value(&mut out, &Value::Bool(origin.is_some_and(has_taken)));
        }
        Ok(out)
    }
}
