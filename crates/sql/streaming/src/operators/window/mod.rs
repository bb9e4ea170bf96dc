//! `GROUP BY` a window, and the assignment of rows to sessions.

mod pane;
mod sessions;
mod slices;

pub(super) use pane::conversion;
pub(super) use sessions::{ROWS as SESSION_ROWS, build_assigner};

use super::calls::Calls;
use super::{Built, Changes, Input};
use crate::data::Value;
use crate::functions::Functions;
use crate::plan::{Window, WindowGroup, Windowing};
use keystead_stream::engine::windows::{Grid, Zone};
use keystead_stream::{Error, ErrorKind, Result, Timestamp};
use slices::Slicing;

/// Times and spans up to this many milliseconds can be added without overflow. Every `TIMESTAMP` is smaller.
const MAX_MILLIS: i64 = 1 << 56;

pub(super) fn build(group: &WindowGroup, input: &Input, functions: &Functions) -> Result<Built> {
    input.require_row_times()?;
    let calls = Calls::new(&group.aggregates, &input.types, functions, input.is_updating, true)?.batched();
    let (slicing, windows) = match group.windowing {
        Windowing::Attached(start, end) => {
            input.check_columns([start, end])?;
            (Slicing::Attached(start, end), "attached".to_owned())
        }
        Windowing::Assigned(window) => {
            let grid = match window {
                Window::Tumble { size, offset } => Grid::sliding(span(size)?, size, offset),
                Window::Hop { slide, size, offset } => Grid::sliding(span(size)?, span(slide)?, offset),
                Window::Cumulate { step, size, offset } if span(size)? % span(step)? == 0 => {
                    Grid::cumulating(size, step, offset)
                }
                Window::Cumulate { .. } => {
                    return Err(Error::new(ErrorKind::Invalid, "the size of CUMULATE is not a multiple of its step"));
                }
                Window::Session { gap } => return sessions::build(span(gap)?, &group.keys, calls, input),
            };
            (Slicing::Assigned(grid, grid.panes()), serde_json::to_string(&window)?)
        }
    };
    let (signature, width) = (format!("{windows} {}", calls.signature()), group.keys.len() + calls.list.len() + 3);
    let zone = input.zone.clone()?;
    input.built("slices", &group.keys, &signature, move || slices::Slices::new(slicing, zone, calls.clone(), width))
}

fn span(millis: i64) -> Result<i64> {
    if (1..MAX_MILLIS).contains(&millis) {
        return Ok(millis);
    }
    Err(Error::new(ErrorKind::Invalid, format!("{millis} ms is not a valid length of a window"))
        .with_remedy("use an interval of at least 1 millisecond"))
}

/// Turns the local `window_time` of the rows from an index on into an instant.
fn to_instants(zone: Zone, out: &mut Changes, from: usize) {
    for (_, time, row) in out.rows.iter_mut().skip(from).take_while(|_| zone != Zone::UTC) {
        *time = Timestamp(zone.last_before(time.0 + 1));
        row.pop();
        row.push(Value::timestamp(*time));
    }
}

#[inline]
fn checked_time(time: Timestamp) -> Result<i64> {
    if (-MAX_MILLIS..MAX_MILLIS).contains(&time.0) {
        return Ok(time.0);
    }
    Err(Error::failed("a row without a valid event time cannot be assigned to a window"))
}
