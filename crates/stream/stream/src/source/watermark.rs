//! Event times and watermarks at a source.

use crate::collector::{Collector, Data};
use crate::engine::{Named, Output, StateCodec};
use crate::error::Result;
use crate::time::Timestamp;
use std::sync::Arc;
use std::time::Duration;

/// Derives the watermark of a split from its events.
///
/// A watermark `w` says that no event with a time before `w` is expected. It never goes back: a lower result is
/// ignored. A stage's watermark is the lowest of all splits before it.
pub trait WatermarkGenerator<T>: Send + Sync + 'static {
    /// Its state per split; `()` if it has none. It is stored with the split's position.
    type State: Data + Default;

    /// The watermark after this event, or `None` to leave it as it is. It must depend only on its arguments.
    fn on_event(&self, state: &mut Self::State, event: &T, time: Timestamp) -> Option<Timestamp>;

    /// Whether it ever gives a watermark. If not, rolling aggregates drop old buckets without waiting for one.
    fn advances(&self) -> bool {
        true
    }

    /// A few words for the printed plan.
    fn describe(&self) -> String {
        "custom watermarks".to_owned()
    }
}

/// The usual watermarks: the highest event time of the split, less a fixed bound.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Disorder(Duration);

impl Disorder {
    /// Event times never decrease within a split.
    pub fn none() -> Self {
        Disorder(Duration::ZERO)
    }

    /// An event is at most `bound` older than any event before it in its split.
    pub fn up_to(bound: Duration) -> Self {
        Disorder(bound)
    }
}

impl<T> WatermarkGenerator<T> for Disorder {
    type State = ();

    #[inline]
    fn on_event(&self, (): &mut (), _: &T, time: Timestamp) -> Option<Timestamp> {
        Some(time - self.0)
    }

    fn describe(&self) -> String {
        if self.0.is_zero() { "in order".to_owned() } else { format!("disorder up to {:?}", self.0) }
    }
}

/// Event times without watermarks. Event-time windows and timers fire only at the end of the input, and a rolling
/// aggregate drops a key's old buckets as its newer events arrive.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct NoWatermarks;

impl<T> WatermarkGenerator<T> for NoWatermarks {
    type State = ();

    #[inline]
    fn on_event(&self, (): &mut (), _: &T, _: Timestamp) -> Option<Timestamp> {
        None
    }

    fn advances(&self) -> bool {
        false
    }

    fn describe(&self) -> String {
        "no watermarks".to_owned()
    }
}

/// Creates a split's assigner, from its saved state if there is one.
type Restore<T> = Arc<dyn Fn(Option<&[u8]>) -> Result<Box<dyn Assigner<T>>> + Send + Sync>;

/// Where a source's events get their time.
#[derive(Clone)]
pub(super) enum Timing<T> {
    None,
    Ingestion,
    Event { label: String, restore: Restore<T> },
}

impl<T: Data> Timing<T> {
    pub(super) fn event<G: WatermarkGenerator<T>>(
        time: impl Fn(&T) -> Timestamp + Send + Sync + 'static,
        generator: G,
    ) -> Self {
        let (label, code) = (generator.describe(), Arc::new((time, generator)));
        let restore: Restore<T> = Arc::new(move |saved| {
            let state: Option<G::State> = saved.map(Named::decode).transpose()?;
            Ok(Box::new(FromEvent { code: Arc::clone(&code), state: state.unwrap_or_default() }))
        });
        Timing::Event { label, restore }
    }

    /// What the plan adds to the source's description.
    pub(super) fn describe(&self) -> String {
        match self {
            Timing::None => String::new(),
            Timing::Ingestion => ", ingestion time".to_owned(),
            Timing::Event { label, .. } => format!(", event time ({label})"),
        }
    }

    /// The clock of one split. `saved` is what [`SplitClock::save`] gave, or empty.
    pub(super) fn start(&self, saved: &[u8]) -> Result<SplitClock<T>> {
        Ok(match self {
            Timing::None => SplitClock::None,
            Timing::Ingestion => SplitClock::Ingestion,
            Timing::Event { restore, .. } => SplitClock::Event(restore(Some(saved).filter(|saved| !saved.is_empty()))?),
        })
    }
}

pub(super) trait Assigner<T>: Send {
    /// The event's time, and the watermark after it.
    fn assign(&mut self, event: &T, holds_watermark: bool) -> (Timestamp, Option<Timestamp>);

    fn save(&self, out: &mut Vec<u8>) -> Result<()>;
}

struct FromEvent<F, G, S> {
    code: Arc<(F, G)>,
    state: S,
}

impl<T, F, G> Assigner<T> for FromEvent<F, G, G::State>
where
    F: Fn(&T) -> Timestamp + Send + Sync,
    G: WatermarkGenerator<T>,
{
    fn assign(&mut self, event: &T, holds_watermark: bool) -> (Timestamp, Option<Timestamp>) {
        let (time_of, generator) = &*self.code;
        let time = time_of(event);
        // A held event must not raise the watermarks of the events after it.
        let state = if holds_watermark { &mut self.state.clone() } else { &mut self.state };
        (time, generator.on_event(state, event, time))
    }

    fn save(&self, out: &mut Vec<u8>) -> Result<()> {
        if size_of::<G::State>() == 0 { Ok(()) } else { Named::encode(&self.state, out) }
    }
}

/// Gives the events of one split their times, and advances its watermark.
pub(super) enum SplitClock<T> {
    None,
    Ingestion,
    Event(Box<dyn Assigner<T>>),
}

impl<T> SplitClock<T> {
    /// Passes an event on with its time, and returns the watermark after it.
    #[inline]
    pub(super) fn emit(
        &mut self,
        event: T,
        now: Timestamp,
        holds_watermark: bool,
        next: &mut dyn Collector<T>,
        out: &mut Output,
    ) -> Result<Option<Timestamp>> {
        let (time, watermark) = match self {
            SplitClock::None => (Timestamp::MIN, None),
            // The clock of a peer that takes the split over may be behind.
            SplitClock::Ingestion => (now.max(out.watermark()), Some(now)),
            SplitClock::Event(assigner) => assigner.assign(&event, holds_watermark),
        };
        next.collect(event, time, out)?;
        Ok(watermark)
    }

    /// The state of the watermark generator; empty if it has none.
    pub(super) fn save(&self) -> Result<Vec<u8>> {
        let mut saved = Vec::new();
        if let SplitClock::Event(assigner) = self {
            assigner.save(&mut saved)?;
        }
        Ok(saved)
    }
}
