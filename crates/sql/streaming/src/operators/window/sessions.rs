//! Session windows. Each open session is a pane, stored under its start.
//!
//! A row that extends a session does not move its timer: when the timer fires early, it is set again.
//! As in Flink, gaps are measured in local time.

use super::pane::{PANES, Pane, Panes, bounds, settle};
use super::{checked_time, span, to_instants};
use crate::operators::calls::{Calls, Delta};
use crate::operators::state::{KeyState, Keyed, Piece, Place, Sorted, damaged, put_counter, time_key, time_of};
use crate::operators::{Built, Change, Changes, Input, RowOperator, decode};
use bytes::Bytes;
use keystead_stream::engine::windows::{Span, Zone, merge_sessions};
use keystead_stream::engine::{Context, Kind, Scope, TimeDomain, Timer};
use keystead_stream::{Result, Timestamp};
use smallvec::SmallVec;
use std::sync::Arc;

/// The tag of the rows that wait for their session to close. They are stored under: time | number in the session.
pub(in crate::operators) const ROWS: u8 = 1;

pub(super) fn build(gap: i64, keys: &[usize], calls: Arc<Calls>, input: &Input) -> Result<Built> {
    input.require_inserts("SESSION")?;
    let (signature, width) = (calls.signature(), keys.len() + calls.list.len() + 3);
    let zone = input.zone.clone()?;
    input.built("sessions", keys, &signature, move || Sessions {
        gap,
        zone,
        calls: calls.clone(),
        width,
        keys: Keyed::new(None),
        has_new_rows: false,
        scratch: Vec::new(),
    })
}

/// `SESSION` without an aggregation: it emits each row with its window.
pub(in crate::operators) fn build_assigner(gap: i64, keys: &[usize], input: &Input) -> Result<Built> {
    input.require_inserts("SESSION")?;
    let (gap, width) = (span(gap)?, input.types.len() + 3);
    let zone = input.zone.clone()?;
    input.built("session-rows", keys, &input.row_signature(&()), move || Assigner {
        gap,
        zone,
        calls: Calls::default(),
        width,
        keys: Keyed::new(None),
    })
}

/// The session of a row, after extending and merging those that it touches. `None` if the row is late.
fn session_of<'a>(
    sessions: &'a mut Sorted<Pane>,
    calls: &Calls,
    gap: i64,
    zone: Zone,
    change: &Change<'_>,
    cx: &mut Context<'_>,
) -> Result<Option<&'a mut Pane>> {
    let time = zone.local(checked_time(change.time)?);
    let earlier = sessions.through(cx, &time_key(time + gap))?.rev().map(|session| (session.start, session.end));
    let mut touched = SmallVec::<Span, 2>::new();
    let (start, end) = merge_sessions((time, time + gap), earlier, |session| touched.push(session));
    if zone.last_before(end) <= change.watermark.0 {
        cx.count_late();
        return Ok(None);
    }
    let key = time_key(start);
    if !matches!(touched[..], [(only, _)] if only == start) {
        if touched.is_empty() && sessions.first(cx)?.is_none_or(|(first, _)| key < *first) {
            cx.set_timer(TimeDomain::Event, change.scope, Timestamp(zone.last_before(end)), &[]);
        }
        let mut merged = Pane::new(start, end, calls.initial());
        for (start, _) in touched.iter().rev() {
            merged.merge(calls, &sessions.remove(cx, &time_key(*start))?.ok_or_else(damaged)?)?;
        }
        sessions.insert(&key, merged);
    }
    let session = sessions.get_mut(cx, &key)?.ok_or_else(damaged)?;
    session.end = end;
    Ok(Some(session))
}

/// The first session, if the watermark has closed it.
fn closed<'a>(sessions: &'a mut Sorted<Pane>, zone: Zone, cx: &Context<'_>) -> Result<Option<&'a Pane>> {
    Ok(sessions
        .first(cx)?
        .map(|(_, session)| session)
        .filter(|session| zone.last_before(session.end) <= cx.watermark().0))
}

fn wait(sessions: &mut Sorted<Pane>, zone: Zone, cx: &mut Context<'_>, scope: Scope<'_>) -> Result<()> {
    if let Some(end) = sessions.first(cx)?.map(|(_, session)| session.end) {
        cx.set_timer(TimeDomain::Event, scope, Timestamp(zone.last_before(end)), &[]);
    }
    Ok(())
}

struct Sessions {
    gap: i64,
    zone: Zone,
    calls: Arc<Calls>,
    width: usize,
    keys: Keyed<Panes>,
    has_new_rows: bool,
    scratch: Vec<u8>,
}

impl RowOperator for Sessions {
    fn on_row(&mut self, _: usize, change: &Change<'_>, cx: &mut Context<'_>, _: &mut Changes) -> Result<()> {
        self.has_new_rows = true;
        let Panes { panes, sets } = self.keys.entry(&(), cx, change.scope, &[])?;
        let Some(session) = session_of(panes, &self.calls, self.gap, self.zone, change, cx)? else { return Ok(()) };
        // No other session can begin with a row of this time.
        let id = session.any_set().unwrap_or_else(|| time_key(self.zone.local(change.time.0)));
        sets.update(&self.calls, cx, (session, &id), Delta { row: change.row, adds: true }, &mut self.scratch)
    }

    fn on_timer(&mut self, timer: &Timer, cx: &mut Context<'_>, out: &mut Changes) -> Result<()> {
        if std::mem::take(&mut self.has_new_rows) {
            settle(&self.calls, &mut self.keys)?;
        }
        if self.keys.tidy(&(), timer, cx)? {
            return Ok(());
        }
        let Panes { panes, sets } = self.keys.entry(&(), cx, timer.scope(), &[])?;
        let emitted = out.rows.len();
        if closed(panes, self.zone, cx)?.is_some() {
            let (_, session) = panes.pop_first(cx)?.ok_or_else(damaged)?;
            sets.emit(&self.calls, cx, (timer.scope(), self.width), (&session, false), out)?;
            sets.discard(cx, &session)?;
        }
        to_instants(self.zone, out, emitted);
        wait(panes, self.zone, cx, timer.scope())
    }

    fn flush(&mut self, cx: &mut Context<'_>, _: &mut Changes) -> Result<()> {
        settle(&self.calls, &mut self.keys)?;
        self.keys.flush(&(), cx, |_, _, _| Ok(()))
    }

    fn cached_bytes(&self) -> usize {
        self.keys.bytes()
    }
}

/// One key's sessions with their rows. It has no header.
struct Visits {
    sessions: Sorted<Pane>,
    rows: Sorted<Bytes>,
}

impl KeyState for Visits {
    type Shape = ();

    const HAS_HEADER: bool = false;

    fn open((): &(), place: &Place, _: Option<&[u8]>) -> Result<Self> {
        Ok(Visits { sessions: place.sorted(&[PANES]), rows: place.sorted(&[ROWS]) })
    }

    fn save(&mut self, (): &(), cx: &mut Context<'_>, _: &mut Vec<u8>) -> Result<bool> {
        self.sessions.flush(cx)?;
        self.rows.flush(cx)?;
        Ok(!self.sessions.is_exhausted())
    }

    fn bytes(&self) -> usize {
        self.sessions.bytes() + self.rows.bytes()
    }
}

struct Assigner {
    gap: i64,
    zone: Zone,
    /// None: its sessions only count their rows.
    calls: Calls,
    width: usize,
    keys: Keyed<Visits>,
}

impl RowOperator for Assigner {
    fn on_row(&mut self, _: usize, change: &Change<'_>, cx: &mut Context<'_>, _: &mut Changes) -> Result<()> {
        let Visits { sessions, rows } = self.keys.entry(&(), cx, change.scope, &[])?;
        if let Some(session) = session_of(sessions, &self.calls, self.gap, self.zone, change, cx)? {
            let mut key = time_key(self.zone.local(change.time.0));
            put_counter(&mut key, session.rows);
            session.rows += 1;
            rows.insert(&key, Bytes::copy_from_slice(change.encoded));
        }
        Ok(())
    }

    fn on_timer(&mut self, timer: &Timer, cx: &mut Context<'_>, out: &mut Changes) -> Result<()> {
        let Visits { sessions, rows } = self.keys.entry(&(), cx, timer.scope(), &[])?;
        let emitted = out.rows.len();
        if let Some((end, bounds)) = closed(sessions, self.zone, cx)?.map(|session| (session.end, bounds(session))) {
            let mut piece = Piece::default();
            while !piece.is_full() {
                if rows.first(cx)?.is_none_or(|(key, _)| time_of(key) >= end) {
                    sessions.pop_first(cx)?;
                    break;
                }
                let (_, encoded) = rows.pop_first(cx)?.ok_or_else(damaged)?;
                piece.count(&encoded);
                let mut row = decode(&encoded, self.width)?;
                row.extend_from_slice(&bounds);
                out.push(Kind::Insert, Timestamp(end - 1), row);
            }
        }
        to_instants(self.zone, out, emitted);
        wait(sessions, self.zone, cx, timer.scope())
    }

    fn flush(&mut self, cx: &mut Context<'_>, _: &mut Changes) -> Result<()> {
        self.keys.flush(&(), cx, |_, _, _| Ok(()))
    }

    fn cached_bytes(&self) -> usize {
        self.keys.bytes()
    }
}
