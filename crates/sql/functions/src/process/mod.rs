//! The stage of a process function. It gathers rows and due timers as events, which go to a worker with their keys' state.

mod call;
mod key;

use crate::batch;
use crate::callee::Callee;
use crate::pace::{self, FULL_BYTES, STEP_TIME};
use bytes::Bytes;
use grid_proto::keystead::v1::ProcessEventKind;
use key::{KeyEntry, NONE, WAKE};
use keystead_sql_streaming::data::{Column, Row, codec};
use keystead_sql_streaming::operators::state::{Key, Keyed, Piece};
use keystead_sql_streaming::operators::{Built, Change, Changes, RowOperator};
use keystead_sql_streaming::plan::{Node, Process};
use keystead_stream::engine::{Context, Kind, Scope, TimeDomain, Timer};
use keystead_stream::{Result, Timestamp};
use std::sync::Arc;
use std::time::Duration;

pub(crate) fn build(callee: Callee, spec: &Process, input: &Node) -> Result<Built> {
    let constants = batch::encode_rows(&spec.function.parameters[1..], &[&spec.constants])?;
    let keys = spec.keys.iter().map(|key| input.columns[*key].clone()).collect();
    let shape = Arc::new(Shape { callee, spec: spec.clone(), input: input.clone(), keys, constants });
    let create = move || -> Box<dyn RowOperator> {
        let (shape, keys) = (shape.clone(), Keyed::new(None));
        Box::new(Stage { shape, keys, events: Vec::new(), most: 0, bytes: 0, spent: Duration::ZERO })
    };
    let states = ["keys", "rows"].map(|name| (name, "sql-process/1".to_owned())).into();
    Ok(Built { keys: vec![spec.keys.clone()], states, create: Arc::new(create) })
}

struct Shape {
    callee: Callee,
    spec: Process,
    input: Node,
    keys: Vec<Column>,
    constants: Bytes,
}

struct Event {
    slot: u16,
    key: Key,
    kind: ProcessEventKind,
    time: i64,
    watermark: i64,
    /// Empty for a wake event.
    row: Row,
}

impl Event {
    fn scope(&self) -> Scope<'_> {
        Scope { slot: self.slot, key: &self.key }
    }
}

struct Stage {
    shape: Arc<Shape>,
    keys: Keyed<KeyEntry>,
    events: Vec<Event>,
    /// How many events are gathered.
    most: usize,
    bytes: usize,
    /// In this step's calls.
    spent: Duration,
}

impl Stage {
    fn push(&mut self, scope: Scope<'_>, kind: ProcessEventKind, [time, watermark]: [i64; 2], row: Row) {
        if self.events.is_empty() {
            self.most = self.shape.callee.rows();
        }
        self.bytes += scope.key.len();
        self.events.push(Event { slot: scope.slot, key: Key::from(scope.key), kind, time, watermark, row });
    }

    fn is_full(&self) -> bool {
        !self.events.is_empty() && (self.events.len() >= self.most || self.bytes >= FULL_BYTES)
    }

    fn run(&mut self, cx: &mut Context<'_>, out: &mut Changes) -> Result<()> {
        let began = pace::now();
        call::run(&self.shape, &mut self.keys, &self.events, cx, out)?;
        self.events.clear();
        (self.spent, self.bytes) = (self.spent + began.elapsed(), 0);
        Ok(())
    }

    /// A timer must not overtake a row that is still waiting.
    fn wake(&mut self, scope: Scope<'_>, cx: &mut Context<'_>) -> Result<()> {
        let first = self.keys.get(&(), cx, scope)?.waiting.first_time(cx)?;
        let watermark = first.map_or(i64::MAX, |time| time.saturating_sub(1)).min(cx.watermark().0);
        self.push(scope, ProcessEventKind::Wake, [NONE, watermark], Row::new());
        Ok(())
    }

    /// Takes the rows that the watermark has reached. Each follows the timers before its time.
    fn release(&mut self, scope: Scope<'_>, cx: &mut Context<'_>) -> Result<()> {
        let mut piece = Piece::default();
        loop {
            let has_room = !piece.is_full() && !self.is_full();
            let waiting = &mut self.keys.entry(&(), cx, scope, &[])?.waiting;
            let Some(time) = waiting.first_time(cx)?.filter(|time| *time <= cx.watermark().0 && has_room) else {
                waiting.wait(cx, scope)?;
                // At the end of the input the engine takes no timer in processing time that these rows may set.
                return if cx.watermark() == Timestamp::MAX { self.wake(scope, cx) } else { Ok(()) };
            };
            let (encoded, mut row) = (waiting.pop(cx)?, Row::new());
            codec::read_row(&encoded, &mut row)?;
            piece.count(&encoded);
            self.bytes += encoded.len();
            self.push(scope, ProcessEventKind::Insert, [time, time.saturating_sub(1)], row);
        }
    }
}

impl RowOperator for Stage {
    fn on_row(&mut self, _: usize, change: &Change<'_>, cx: &mut Context<'_>, out: &mut Changes) -> Result<()> {
        let spec = &self.shape.spec;
        if self.spent > STEP_TIME && change.kind != Kind::UpdateAfter {
            cx.continue_in_next_step();
        } else if spec.is_ordered && change.time < change.watermark {
            cx.count_late();
        } else if spec.is_ordered {
            self.keys.entry(&(), cx, change.scope, &[])?.waiting.hold(cx, change, &[])?;
        } else {
            let kind = match change.kind {
                Kind::Insert => ProcessEventKind::Insert,
                Kind::UpdateBefore => ProcessEventKind::UpdateBefore,
                Kind::UpdateAfter => ProcessEventKind::UpdateAfter,
                Kind::Delete => ProcessEventKind::Delete,
            };
            let times = if spec.has_event_time { [change.time.0, cx.watermark().0] } else { [NONE; 2] };
            self.bytes += change.encoded.len();
            self.push(change.scope, kind, times, change.row.to_vec());
        }
        if self.is_full() { self.run(cx, out) } else { Ok(()) }
    }

    fn on_timer(&mut self, timer: &Timer, cx: &mut Context<'_>, out: &mut Changes) -> Result<()> {
        let (scope, clock) = (timer.scope(), timer.domain as usize);
        if timer.tag() == WAKE {
            let held = &mut self.keys.entry(&(), cx, scope, &[])?.held;
            let follows_watermark = timer.domain == TimeDomain::Event || cx.watermark() == Timestamp::MAX;
            let reached = if follows_watermark { cx.watermark() } else { cx.now() };
            held.armed[clock] = NONE;
            match held.wakes[clock] != NONE && held.wakes[clock] <= reached.0 {
                true => self.wake(scope, cx)?,
                false => held.arm(cx, scope),
            }
        } else {
            self.release(scope, cx)?;
        }
        if self.is_full() { self.run(cx, out) } else { Ok(()) }
    }

    fn flush(&mut self, cx: &mut Context<'_>, out: &mut Changes) -> Result<()> {
        self.run(cx, out)?;
        self.spent = Duration::ZERO;
        self.keys.flush(&(), cx, |_, _, _| Ok(()))
    }

    fn cached_bytes(&self) -> usize {
        self.keys.bytes()
    }
}
