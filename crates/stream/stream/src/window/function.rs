//! What a window holds and emits: an accumulator, or its events in a row each.

use super::state::{EVENTS, put_window, set_sub_key, take_window};
use super::{Window, Windowed};
use crate::aggregate::{Aggregate, damaged, read_key};
use crate::collector::{Collector, Data};
use crate::engine::{Context, Named, OrderedState, Scope, StateCodec, TimeDomain, varint};
use crate::error::{Error, ErrorKind, Result};
use crate::key::Key;
use crate::time::Timestamp;
use serde::Serialize;
use smallvec::SmallVec;
use std::marker::PhantomData;

/// A whole-window function gets all events in memory at once.
const MAX_EVENTS: u64 = 1_000_000;
const MAX_BYTES: u64 = 64 << 20;
/// The number of rows that one event or timer deletes, which keeps a step within its size limit.
const DELETES: u32 = 128;

/// The window that a function is called for.
pub(super) struct Target<'a, 'b> {
    pub(super) cx: &'a mut Context<'b>,
    pub(super) events: &'a mut OrderedState,
    pub(super) scope: Scope<'a>,
    pub(super) window: Window,
}

pub(super) trait WindowFunction<T>: Send + Sync + 'static {
    type Contents: Send;
    type Out: Data;
    /// What a query shows of an open window.
    type Shown: Serialize;

    fn empty(&self) -> Self::Contents;
    fn add(&self, contents: &mut Self::Contents, event: &T, target: &mut Target<'_, '_>) -> Result<()>;
    fn merge(&self, contents: &mut Self::Contents, other: Self::Contents) -> Result<()>;
    fn fire(
        &self,
        contents: &Self::Contents,
        target: &mut Target<'_, '_>,
        time: Timestamp,
        next: &mut dyn Collector<Self::Out>,
    ) -> Result<()>;
    /// Deletes what the contents keep outside the window's row.
    fn discard(&self, _: Self::Contents, _: &mut Target<'_, '_>) {}
    fn show(&self, contents: &Self::Contents) -> Result<Self::Shown>;
    fn format() -> String;
    fn encode(contents: &Self::Contents, out: &mut Vec<u8>) -> Result<()>;
    fn decode(input: &mut &[u8]) -> Result<Self::Contents>;
}

/// Folds each event into an accumulator as it arrives.
pub(super) struct Incremental<K, A>(pub(super) A, pub(super) PhantomData<K>);

impl<K: Key + Data, T, A: Aggregate<T>> WindowFunction<T> for Incremental<K, A> {
    type Contents = A::Acc;
    type Out = Windowed<K, A::Out>;
    type Shown = A::Out;

    fn empty(&self) -> A::Acc {
        self.0.accumulator()
    }

    fn add(&self, acc: &mut A::Acc, event: &T, _: &mut Target<'_, '_>) -> Result<()> {
        self.0.add(acc, event)
    }

    fn merge(&self, acc: &mut A::Acc, other: A::Acc) -> Result<()> {
        self.0.merge(acc, &other)
    }

    fn fire(
        &self,
        acc: &A::Acc,
        target: &mut Target<'_, '_>,
        time: Timestamp,
        next: &mut dyn Collector<Self::Out>,
    ) -> Result<()> {
        next.collect(target.window.result(read_key(target.scope.key)?, self.0.result(acc)?), time, target.cx.output())
    }

    fn show(&self, acc: &A::Acc) -> Result<A::Out> {
        self.0.result(acc)
    }

    fn format() -> String {
        A::format()
    }

    fn encode(acc: &A::Acc, out: &mut Vec<u8>) -> Result<()> {
        A::encode(acc, out)
    }

    fn decode(input: &mut &[u8]) -> Result<A::Acc> {
        A::decode(input)
    }
}

/// Keeps the events, and passes all of them to a function at each firing.
pub(super) struct Whole<K, F>(pub(super) F, pub(super) PhantomData<K>);

/// Where a window's events are. Merging joins the lists of segments and moves no event.
#[derive(Default)]
pub(super) struct Segments {
    /// The window under which each segment's rows were first stored, and their number.
    segments: SmallVec<(Window, u32), 1>,
    bytes: u64,
}

impl Segments {
    fn count(&self) -> u64 {
        self.segments.iter().map(|(_, count)| u64::from(*count)).sum()
    }
}

fn event_key(segment: Window, index: Option<u32>) -> Vec<u8> {
    let mut sub = Vec::with_capacity(32);
    set_sub_key(&mut sub, EVENTS, segment);
    sub.extend(index.iter().flat_map(|index| index.to_be_bytes()));
    sub
}

/// Deletes the last `now` of a segment's `count` events, and leaves the rest to a timer that is already due. Since
/// due timers fire before the next record, the rows are gone before the segment can be used again.
fn delete_events(target: &mut Target<'_, '_>, segment: Window, count: u32, now: u32) {
    let rest = count.saturating_sub(now);
    (rest..count).for_each(|index| target.events.delete(target.cx, target.scope, &event_key(segment, Some(index))));
    if rest > 0 {
        let due = target.cx.watermark();
        target.cx.set_timer(TimeDomain::Event, target.scope, due, &event_key(segment, Some(rest)));
    }
}

/// Handles the timer of [`delete_events`]. `count` is the end of its tag.
pub(super) fn continue_deleting(target: &mut Target<'_, '_>, count: &[u8]) -> Result<()> {
    let count = u32::from_be_bytes(count.try_into().map_err(|_| damaged())?);
    delete_events(target, target.window, count, DELETES);
    Ok(())
}

impl<K: Key, T: Data, I, F> WindowFunction<T> for Whole<K, F>
where
    I: IntoIterator<Item: Data>,
    F: Fn(&K, Window, Vec<T>) -> Result<I> + Send + Sync + 'static,
{
    type Contents = Segments;
    type Out = I::Item;
    type Shown = u64;

    fn empty(&self) -> Segments {
        Segments::default()
    }

    fn add(&self, contents: &mut Segments, event: &T, target: &mut Target<'_, '_>) -> Result<()> {
        let mut bytes = Vec::new();
        Named::encode(event, &mut bytes)?;
        contents.bytes += bytes.len() as u64;
        if contents.count() >= MAX_EVENTS || contents.bytes > MAX_BYTES {
            let cause = format!("a window holds at most {MAX_EVENTS} events and {} MiB", MAX_BYTES >> 20);
            return Err(
                Error::new(ErrorKind::TooLarge, cause).with_remedy("use aggregate or reduce, or shorter windows")
            );
        }
        let (segment, count) = contents.segments.pop().unwrap_or((target.window, 0));
        contents.segments.push((segment, count + 1));
        target.events.put(target.cx, target.scope, &event_key(segment, Some(count)), bytes);
        Ok(())
    }

    fn merge(&self, contents: &mut Segments, other: Segments) -> Result<()> {
        contents.segments.extend(other.segments);
        contents.bytes += other.bytes;
        Ok(())
    }

    fn fire(
        &self,
        contents: &Segments,
        target: &mut Target<'_, '_>,
        time: Timestamp,
        next: &mut dyn Collector<I::Item>,
    ) -> Result<()> {
        let mut events = Vec::new();
        for (segment, count) in &contents.segments {
            let prefix = event_key(*segment, None);
            for (_, event) in target.events.range(target.cx, target.scope, &prefix, &[], *count as usize)? {
                events.push(Named::decode(&event)?);
            }
        }
        if events.len() as u64 != contents.count() {
            return Err(damaged());
        }
        let outputs = (self.0)(&read_key(target.scope.key)?, target.window, events)?;
        outputs.into_iter().try_for_each(|output| next.collect(output, time, target.cx.output()))
    }

    fn discard(&self, contents: Segments, target: &mut Target<'_, '_>) {
        let mut budget = DELETES;
        for (segment, count) in contents.segments {
            delete_events(target, segment, count, budget);
            budget = budget.saturating_sub(count);
        }
    }

    fn show(&self, contents: &Segments) -> Result<u64> {
        Ok(contents.count())
    }

    fn format() -> String {
        "process".to_owned()
    }

    fn encode(contents: &Segments, out: &mut Vec<u8>) -> Result<()> {
        varint::put(out, contents.bytes);
        for (segment, count) in &contents.segments {
            put_window(out, *segment);
            varint::put(out, (*count).into());
        }
        Ok(())
    }

    fn decode(input: &mut &[u8]) -> Result<Segments> {
        let mut contents = Segments { bytes: varint::take(input).ok_or_else(damaged)?, ..Segments::default() };
        while !input.is_empty() {
            let segment = take_window(input)?;
            let count = varint::take(input).and_then(|count| count.try_into().ok()).ok_or_else(damaged)?;
            contents.segments.push((segment, count));
        }
        Ok(contents)
    }
}
