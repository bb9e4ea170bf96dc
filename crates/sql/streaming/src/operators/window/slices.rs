//! Tumbling, hopping and cumulating windows. A row updates one slice of time, however many windows contain it.
//!
//! A key's panes are stored under their end. Its timer is that of the next window of its earliest pane.

use super::pane::{Pane, Panes, settle};
use super::{checked_time, to_instants};
use crate::operators::calls::{Calls, Delta};
use crate::operators::state::{Key, Keyed, damaged, time_key, time_of};
use crate::operators::{Change, Changes, RowOperator, adds, window_bound};
use keystead_stream::engine::windows::{Grid, PaneGrid, Zone};
use keystead_stream::engine::{Context, Scope, TimeDomain, Timer};
use keystead_stream::{Result, Timestamp};
use std::sync::Arc;

#[derive(Clone, Copy)]
pub(super) enum Slicing {
    Assigned(Grid, PaneGrid),
    /// The columns with the window's start and end. Each window is one pane, stored under its end and start.
    Attached(usize, usize),
}

pub(super) struct Slices {
    slicing: Slicing,
    /// Panes and windows are in its local time. Timers and watermarks are instants.
    zone: Zone,
    calls: Arc<Calls>,
    width: usize,
    keys: Keyed<Panes>,
    has_new_rows: bool,
    scratch: Vec<u8>,
}

impl Slices {
    pub(super) fn new(slicing: Slicing, zone: Zone, calls: Arc<Calls>, width: usize) -> Self {
        Slices { slicing, zone, calls, width, keys: Keyed::new(None), has_new_rows: false, scratch: Vec::new() }
    }

    /// Closes the hopping or tumbling window that ends at `end`.
    fn close_hop(
        &mut self,
        grid: Grid,
        end: i64,
        scope: Scope<'_>,
        cx: &mut Context<'_>,
        out: &mut Changes,
    ) -> Result<()> {
        let (calls, Panes { panes, sets }) = (&*self.calls, self.keys.entry(&(), cx, scope, &[])?);
        let mut window = Pane::new(end - grid.size(), end, calls.initial());
        for pane in panes.through(cx, &time_key(end))?.filter(|pane| pane.start >= end - grid.size()) {
            window.merge(calls, pane)?;
        }
        sets.emit(calls, cx, (scope, self.width), (&window, false), out)?;
        while let Some(start) = panes.first(cx)?.map(|(_, pane)| pane.start) {
            if grid.last_end(start) > end {
                set_timer(cx, self.zone, scope, grid.next_end(start.max(end)));
                break;
            }
            let (_, pane) = panes.pop_first(cx)?.ok_or_else(damaged)?;
            sets.discard(cx, &pane)?;
        }
        Ok(())
    }

    /// Closes the cumulating window that ends at `end`. Its panes become one, from which the next window continues.
    fn close_step(
        &mut self,
        grid: Grid,
        end: i64,
        scope: Scope<'_>,
        cx: &mut Context<'_>,
        out: &mut Changes,
    ) -> Result<()> {
        let (calls, Panes { panes, sets }) = (&*self.calls, self.keys.entry(&(), cx, scope, &[])?);
        let (last_end, mut merged) = (grid.last_end(end - 1), None::<Pane>);
        while panes.first(cx)?.is_some_and(|(_, pane)| pane.end <= end) {
            let (_, pane) = panes.pop_first(cx)?.ok_or_else(damaged)?;
            match &mut merged {
                // Its last timer became a dead letter.
                _ if pane.start < last_end - grid.size() => sets.discard(cx, &pane)?,
                Some(window) => window.merge(calls, &pane)?,
                None => merged = Some(pane),
            }
        }
        if let Some(mut window) = merged {
            (window.start, window.end) = (last_end - grid.size(), end);
            sets.emit(calls, cx, (scope, self.width), (&window, end < last_end), out)?;
            if end < last_end {
                panes.insert(&time_key(end), window);
            } else {
                sets.discard(cx, &window)?;
            }
        }
        if let Some(start) = panes.first(cx)?.map(|(_, pane)| pane.start) {
            set_timer(cx, self.zone, scope, grid.next_end(start.max(end)));
        }
        Ok(())
    }

    fn close_attached(&mut self, end: i64, scope: Scope<'_>, cx: &mut Context<'_>, out: &mut Changes) -> Result<()> {
        let (calls, Panes { panes, sets }) = (&*self.calls, self.keys.entry(&(), cx, scope, &[])?);
        if panes.first(cx)?.is_some_and(|(_, pane)| pane.end <= end) {
            let (_, window) = panes.pop_first(cx)?.ok_or_else(damaged)?;
            sets.emit(calls, cx, (scope, self.width), (&window, false), out)?;
            sets.discard(cx, &window)?;
        }
        if let Some(end) = panes.first(cx)?.map(|(_, pane)| pane.end) {
            set_timer(cx, self.zone, scope, end);
        }
        Ok(())
    }
}

/// Several windows close at once when the clocks go forward, so outside UTC the tag has the end.
fn set_timer(cx: &mut Context<'_>, zone: Zone, scope: Scope<'_>, window_end: i64) {
    let tag = if zone == Zone::UTC { Key::new() } else { time_key(window_end) };
    cx.set_timer(TimeDomain::Event, scope, Timestamp(zone.last_before(window_end)), &tag);
}

impl RowOperator for Slices {
    fn on_row(&mut self, _: usize, change: &Change<'_>, cx: &mut Context<'_>, _: &mut Changes) -> Result<()> {
        let (start, end, last_end) = match self.slicing {
            Slicing::Assigned(grid, panes) => {
                let (start, end) = panes.span(panes.number(self.zone.local(checked_time(change.time)?)));
                (start, end, grid.last_end(start))
            }
            Slicing::Attached(start, end) => {
                let end = window_bound(&change.row[end])?;
                (window_bound(&change.row[start])?, end, end)
            }
        };
        // Windows that are shorter than their slide leave gaps.
        if last_end < end {
            return Ok(());
        }
        if self.zone.last_before(last_end) <= change.watermark.0 {
            cx.count_late();
            return Ok(());
        }
        let (calls, delta) = (&*self.calls, Delta { row: change.row, adds: adds(change.kind) });
        self.has_new_rows = true;
        let Panes { panes, sets } = self.keys.entry(&(), cx, change.scope, &[])?;
        let (mut id, mut merged) = (time_key(end), None::<Key>);
        match self.slicing {
            Slicing::Attached(..) => id.extend_from_slice_copy(&time_key(start)),
            Slicing::Assigned(grid, _) if grid.is_cumulating() && self.zone.last_before(end) <= cx.watermark().0 => {
                sets.forget_fold();
                merged = panes.seek(cx, &id)?.filter(|(_, pane)| pane.start <= start).map(|(key, _)| key.clone());
            }
            Slicing::Assigned(..) => {}
        }
        if let Some(pane) = panes.get_mut(cx, merged.as_ref().unwrap_or(&id))? {
            return sets.update(calls, cx, (pane, &id), delta, &mut self.scratch);
        }
        if !delta.adds {
            return Ok(());
        }
        if panes.first(cx)?.is_none_or(|(first, _)| id < *first) {
            let first_end = match self.slicing {
                Slicing::Assigned(grid, _) => grid.next_end(start.max(self.zone.earliest_after(cx.watermark().0))),
                Slicing::Attached(..) => end,
            };
            set_timer(cx, self.zone, change.scope, first_end);
        }
        let mut pane = Pane::new(start, end, calls.initial());
        sets.update(calls, cx, (&mut pane, &id), delta, &mut self.scratch)?;
        panes.insert(&id, pane);
        Ok(())
    }

    fn on_timer(&mut self, timer: &Timer, cx: &mut Context<'_>, out: &mut Changes) -> Result<()> {
        if std::mem::take(&mut self.has_new_rows) {
            settle(&self.calls, &mut self.keys)?;
        }
        if self.keys.tidy(&(), timer, cx)? {
            return Ok(());
        }
        let end = if timer.tag().is_empty() { timer.time.0 + 1 } else { time_of(timer.tag()) };
        let (scope, emitted) = (timer.scope(), out.rows.len());
        match self.slicing {
            Slicing::Assigned(grid, _) if grid.is_cumulating() => self.close_step(grid, end, scope, cx, out),
            Slicing::Assigned(grid, _) => self.close_hop(grid, end, scope, cx, out),
            Slicing::Attached(..) => self.close_attached(end, scope, cx, out),
        }?;
        to_instants(self.zone, out, emitted);
        Ok(())
    }

    fn flush(&mut self, cx: &mut Context<'_>, _: &mut Changes) -> Result<()> {
        settle(&self.calls, &mut self.keys)?;
        self.keys.flush(&(), cx, |_, _, _| Ok(()))
    }

    fn cached_bytes(&self) -> usize {
        self.keys.bytes()
    }
}
