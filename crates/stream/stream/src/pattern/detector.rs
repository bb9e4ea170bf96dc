//! Runs a pattern over the encoded events of each key: puts them in order, keeps the state, and emits the matches.
//!
//! The format is persisted. State 0 has a key's `Progress`. In state 1, an event that waits for the watermark has the
//! sub-key 0 | time | the front end's order | arrival, and one in a partial match has 1 | number (numbers are 8 bytes,
//! big-endian). A timer without a tag is the millisecond after an event, or a time limit. A tag holds the two
//! arguments of a postponed [`Detector::resume`].

use super::automaton::{Automaton, Skip};
use super::partial::{Status, Taken};
use super::progress::{Progress, ProgressCodec, damaged};
use crate::engine::join::time_bytes;
use crate::engine::{Budget, Cache, Context, OrderedScan, OrderedState, Scope, StateId, TimeDomain, Timer, varint};
use crate::error::{Error, ErrorKind, Result, contain};
use crate::time::Timestamp;
use crate::window::span::check_time;
use bytes::Bytes;
use std::sync::Arc;

/// The most partial matches of one key.
pub const MAX_PARTIAL_MATCHES: usize = 10_000;
/// The most events that one key's partial matches hold.
pub const MAX_EVENTS: u64 = 100_000;
/// The most unbroken runs of events in them, which keeps their row below 1 MiB.
const MAX_RUNS: usize = 50_000;

const WAITING: u8 = 0;
const KEPT: u8 = 1;

/// The front end of a pattern, which understands the events. The error policy applies to its errors and panics.
pub trait Matching {
    /// A decoded event.
    type Event;

    /// Decodes an event.
    fn decode(&self, bytes: &[u8]) -> Result<Self::Event>;

    /// Whether an event meets a step's condition after the events that are `taken`.
    fn accepts(&mut self, step: usize, event: &Self::Event, taken: &Taken<'_, Self::Event>) -> Result<bool>;

    /// Emits a match of the key, or a partial match that has timed out.
    fn emit(
        &mut self,
        key: &[u8],
        taken: &Taken<'_, Self::Event>,
        timed_out: bool,
        time: Timestamp,
        cx: &mut Context<'_>,
    ) -> Result<()>;

    /// An event as text, for a dead letter.
    fn describe(&self, event: &Self::Event) -> String;
}

/// Finds a pattern in events of the type `E`. It uses the stage's states 0 and 1 and its timers.
pub struct Detector<E> {
    automaton: Arc<Automaton>,
    domain: TimeDomain,
    progress: Cache<Progress<E>, ProgressCodec>,
    rows: OrderedState,
    /// The encoded size of the events in `progress`.
    event_bytes: usize,
}

fn numbered(kind: u8, number: [u8; 8]) -> [u8; 9] {
    let mut sub = [kind; 9];
    sub[1..].copy_from_slice(&number);
    sub
}

impl<E> Detector<E> {
    /// The names and formats of its states.
    pub const STATES: [(&'static str, &'static str); 2] = [("matches", "pattern/1"), ("events", "pattern-events/1")];

    /// A detector with empty caches. In processing time it takes events in the order of their arrival.
    pub fn new(automaton: Arc<Automaton>, domain: TimeDomain) -> Self {
        let (progress, rows) = (Cache::new(StateId(0)), OrderedState::new(StateId(1)));
        Detector { automaton, domain, progress, rows, event_bytes: 0 }
    }

    /// Takes an event. Those with the same time are sorted by `order`, of which none may be a prefix of another, and
    /// then by arrival. In event time, one behind the watermark is counted as late and dropped.
    pub fn on_event(
        &mut self,
        (time, order, event): (Timestamp, &[u8], &[u8]),
        scope: Scope<'_>,
        cx: &mut Context<'_>,
        front: &mut impl Matching<Event = E>,
    ) -> Result<()> {
        if self.domain == TimeDomain::Processing {
            let (now, output_time) = (cx.now(), time.max(cx.watermark()));
            self.key(scope, cx, front)?.advance(Bytes::copy_from_slice(event), now.0, front)?;
            return self.resume(now.0, output_time, scope, cx, front);
        }
        if time < cx.watermark() {
            cx.count_late();
            return Ok(());
        }
        let time = check_time(time)?;
        let progress = self.progress.entry(cx, scope, &[])?.get_or_insert_default();
        let sub = [&numbered(WAITING, time_bytes(time)), order, &progress.arrivals.to_be_bytes()].concat();
        progress.arrivals += 1;
        progress.waiting += 1;
        self.rows.put(cx, scope, &sub, Bytes::copy_from_slice(event));
        cx.set_timer(TimeDomain::Event, scope, Timestamp(time + 1), &[]);
        Ok(())
    }

    /// Handles one of its timers.
    pub fn on_timer(
        &mut self,
        timer: &Timer,
        cx: &mut Context<'_>,
        front: &mut impl Matching<Event = E>,
    ) -> Result<()> {
        let (scope, mut tag) = (timer.scope(), timer.tag());
        if self.progress.get(cx, scope, &[])?.is_none() {
            return Ok(());
        }
        let (until, output_time) = match timer.domain {
            _ if !tag.is_empty() => {
                varint::take_signed(&mut tag).zip(varint::take_signed(&mut tag)).ok_or_else(damaged)?
            }
            TimeDomain::Event => (timer.time.0, timer.time.0 - 1),
            // At the end of the input, the timers of later time limits could not be set.
            TimeDomain::Processing if cx.watermark() == Timestamp::MAX => (i64::MAX, i64::MAX - 1),
            TimeDomain::Processing => (timer.time.0, cx.watermark().0),
        };
        self.resume(until, Timestamp(output_time), scope, cx, front)
    }

    /// Writes the step's changes.
    pub fn flush(&mut self, cx: &mut Context<'_>) -> Result<()> {
        self.progress.flush(cx)?;
        self.rows.flush(cx)
    }

    /// The memory that its caches take.
    pub fn cached_bytes(&self) -> usize {
        self.progress.bytes() + 2 * self.event_bytes
    }

    /// One key with its events read.
    fn key<'a, 'b>(
        &'a mut self,
        scope: Scope<'a>,
        cx: &'a mut Context<'b>,
        front: &impl Matching<Event = E>,
    ) -> Result<Key<'a, 'b, E>> {
        let Detector { automaton, progress, rows, event_bytes, .. } = self;
        let progress = progress.entry(cx, scope, &[])?.get_or_insert_default();
        if progress.events.list.is_empty() && progress.kept > 0 {
            let first = numbered(KEPT, progress.events.base.to_be_bytes());
            for (_, event) in rows.range(cx, scope, &[KEPT], &first, progress.kept as usize)? {
                progress.events.list.push_back((front.decode(&event)?, event.len()));
                *event_bytes += event.len();
            }
        }
        if progress.events.list.len() as u64 != progress.kept {
            return Err(damaged());
        }
        Ok(Key { automaton, progress, rows, event_bytes, scope, cx, budget: Budget::default() })
    }

    /// Takes the key's events of the millisecond before `until`, then applies the time limits up to `until`.
    fn resume(
        &mut self,
        until: i64,
        output_time: Timestamp,
        scope: Scope<'_>,
        cx: &mut Context<'_>,
        front: &mut impl Matching<Event = E>,
    ) -> Result<()> {
        let domain = self.domain;
        let mut key = self.key(scope, cx, front)?;
        if !key.run(until, output_time, front)? {
            let mut tag = Vec::new();
            [until, output_time.0].into_iter().for_each(|time| varint::put_signed(&mut tag, time));
            Budget::postpone(cx, scope, &tag);
            return Ok(());
        }
        let (within, Progress { partials, waiting, .. }) = (key.automaton.within, &*key.progress);
        let is_idle = partials.is_empty() && *waiting == 0;
        match within.zip(partials.first()) {
            Some((within, first)) => {
                key.cx.set_timer(domain, scope, Timestamp(first.began.saturating_add(within)), &[])
            }
            // A match that waits for a preferred one is emitted at the end of the input at the latest.
            None if partials.iter().any(|partial| partial.status != Status::Running) => {
                key.cx.set_timer(TimeDomain::Event, scope, Timestamp::MAX, &[]);
            }
            None => key.cx.delete_timer(TimeDomain::Event, scope, Timestamp::MAX, &[]),
        }
        if is_idle {
            *self.progress.entry(cx, scope, &[])? = None;
        }
        Ok(())
    }
}

/// One piece of work on one key.
struct Key<'a, 'b, E> {
    automaton: &'a Automaton,
    progress: &'a mut Progress<E>,
    rows: &'a mut OrderedState,
    event_bytes: &'a mut usize,
    scope: Scope<'a>,
    cx: &'a mut Context<'b>,
    budget: Budget,
}

impl<E> Key<'_, '_, E> {
    /// Does the work of [`Detector::resume`]. Returns whether the budget was enough.
    fn run(&mut self, until: i64, output_time: Timestamp, front: &mut impl Matching<Event = E>) -> Result<bool> {
        let mut scan = OrderedScan::new(&numbered(WAITING, time_bytes(until - 1)), &[]);
        loop {
            self.emit_decided(output_time, front)?;
            self.release();
            if self.budget.is_spent() {
                return Ok(false);
            }
            if self.progress.waiting > 0
                && let Some((sub, event)) = scan.next(self.rows, self.cx, self.scope)?
            {
                self.rows.delete(self.cx, self.scope, &sub);
                self.progress.waiting -= 1;
                self.budget.spend(sub.len() + 2 * self.scope.key.len() + event.len() + self.progress.partials.len());
                self.advance(event, until - 1, front)?;
            } else if !self.automaton.expire(&mut self.progress.partials, until) {
                return Ok(true);
            }
        }
    }

    /// Gives an event to the partial matches. If a condition fails, the event is set aside and changes nothing.
    fn advance(&mut self, bytes: Bytes, time: i64, front: &mut impl Matching<Event = E>) -> Result<()> {
        let (event, progress) = (front.decode(&bytes)?, &mut *self.progress);
        let accepts = |step: usize, taken: &Taken<'_, E>| front.accepts(step, &event, taken);
        let next = match contain(|| self.automaton.advance(&progress.partials, &progress.events, time, accepts)) {
            Ok(next) => next,
            Err(error) => return self.cx.output().reject(error, &front.describe(&event)),
        };
        let number = progress.events.end();
        let is_taken = next.iter().filter_map(|partial| partial.runs.last()).any(|run| run.first + run.length > number);
        let events = next.first().map_or(0, |first| number + u64::from(is_taken) - first.start());
        let runs: usize = next.iter().map(|partial| partial.runs.len()).sum();
        if next.len() > MAX_PARTIAL_MATCHES || events > MAX_EVENTS || runs > MAX_RUNS {
            // If the unfinished ones stayed, every later event of the key would fail as well.
            progress.partials.retain(|partial| partial.status == Status::Complete);
            return self.cx.output().reject(too_many(next.len(), events, runs), &front.describe(&event));
        }
        progress.partials = next;
        if is_taken {
            *self.event_bytes += bytes.len();
            progress.kept += 1;
            progress.events.list.push_back((event, bytes.len()));
            self.rows.put(self.cx, self.scope, &numbered(KEPT, number.to_be_bytes()), bytes);
        }
        Ok(())
    }

    /// Emits and removes the matches that nothing can replace, and the partial matches that have timed out.
    fn emit_decided(&mut self, time: Timestamp, front: &mut impl Matching<Event = E>) -> Result<()> {
        let Progress { partials, events, .. } = &mut *self.progress;
        let has_ended = |status| matches!(status, Status::Complete | Status::TimedOut);
        if !partials.iter().any(|partial| has_ended(partial.status)) {
            return Ok(());
        }
        let mut skipped = 0..0;
        for partial in std::mem::take(partials) {
            if skipped.contains(&partial.start()) {
                continue;
            }
            // Unless every event may begin a match, an earlier match could still skip this one.
            let is_first = |earlier: u64| self.automaton.skip == Skip::ToNext && earlier != partial.start();
            let is_decided = has_ended(partial.status) && partials.last().is_none_or(|last| is_first(last.start()));
            if !is_decided || self.budget.is_spent() {
                partials.push(partial);
                continue;
            }
            let (taken, timed_out) = (Taken { runs: &partial.runs, events }, partial.status == Status::TimedOut);
            if let Err(error) = contain(|| front.emit(self.scope.key, &taken, timed_out, time, self.cx)) {
                let first = taken.of(None).next().map(|event| front.describe(event)).unwrap_or_default();
                self.cx.output().reject(error, &format!("the match that begins with {first}"))?;
            }
            self.budget.spend(taken.bytes() + self.scope.key.len());
            if !timed_out {
                skipped = partial.start()..self.automaton.resume_at(&partial);
            }
        }
        Ok(())
    }

    /// Forgets the events before the first partial match.
    fn release(&mut self) {
        let Progress { partials, events, kept, deleted, .. } = &mut *self.progress;
        let base = partials.first().map_or(events.end(), |first| first.start());
        *self.event_bytes -= events.list.drain(..(base - events.base) as usize).map(|(_, bytes)| bytes).sum::<usize>();
        (events.base, *kept) = (base, events.list.len() as u64);
        while *deleted < base && !self.budget.is_spent() {
            self.rows.delete(self.cx, self.scope, &numbered(KEPT, deleted.to_be_bytes()));
            self.budget.spend(self.scope.key.len());
            *deleted += 1;
        }
    }
}

#[cold]
fn too_many(partials: usize, events: u64, runs: usize) -> Error {
    let cause = format!(
        "a key has {partials} partial matches with {events} events in {runs} runs; the limits are \
         {MAX_PARTIAL_MATCHES}, {MAX_EVENTS} and {MAX_RUNS}"
    );
    Error::new(ErrorKind::TooLarge, cause).with_remedy("limit the pattern's duration, or make its conditions stricter")
}
