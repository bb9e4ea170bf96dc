//! The start of a pipeline: replayable sources, push sources, maps, and the time of their events.

mod changes;
mod generator;
mod parsed;
mod push;
mod reader;
mod watermark;

pub use changes::MapChange;
pub use generator::Generator;
pub use parsed::Parsed;
pub use watermark::{Disorder, NoWatermarks, WatermarkGenerator};

use crate::Key;
use crate::chain::Tap;
use crate::collector::Data;
use crate::connector::Source;
use crate::engine::Follow;
use crate::engine::{Code, ErrorPolicy, Node, Role};
use crate::pipeline::Pipeline;
use crate::stream::Stream;
use crate::time::{Timestamp, millis};
use std::cell::RefCell;
use std::ops::Deref;
use std::rc::Rc;
use std::sync::Arc;
use std::time::Duration;
use watermark::Timing;

/// What the methods of [`SourceStream`] have chosen.
struct Settings<T> {
    timing: Timing<T>,
    idle_after_ms: Option<u64>,
}

/// The stream of a source. It dereferences to [`Stream`], and adds the choice of the events' time.
///
/// Without that choice the events have the time [`Timestamp::MIN`], and the watermark stays there until the input
/// ends.
#[derive(Clone)]
pub struct SourceStream<T> {
    stream: Stream<T>,
    node: usize,
    settings: Rc<RefCell<Settings<T>>>,
}

impl Pipeline {
    /// Adds a replayable source. `uid` is its stable name, under which its progress is stored.
    pub fn source<S: Source<Event: Data>>(&self, uid: &str, source: S) -> SourceStream<S::Event> {
        let (label, splits, source) = (source.describe(), source.splits(), Arc::new(source));
        if let Some(resource) = source.external_resource() {
            self.add_resource(self.node_count(), Arc::new(reader::TypedResource(resource)));
        }
        if source.is_portable() {
            self.mark_portable(self.node_count());
        }
        self.add_source(uid, label, Role::Source { splits, idle_after_ms: None }, move |node, policy, tap, settings| {
            node.role = Role::Source { splits, idle_after_ms: settings.idle_after_ms };
            let keeps_input = policy == ErrorPolicy::DeadLetter;
            reader::code(Arc::clone(&source), settings.timing.clone(), tap.compile(), keeps_input)
        })
    }

    /// Adds a source to which clients push numbered events as JSON. An event that is not a valid `T` is refused to
    /// its client.
    pub fn push<T: Data>(&self, uid: &str) -> SourceStream<T> {
        let role = Role::Push { idle_after_ms: None, ingestion_time: false };
        self.add_source(uid, "push".to_owned(), role, |node, _, tap, settings| {
            let ingestion_time = matches!(settings.timing, Timing::Ingestion);
            node.role = Role::Push { idle_after_ms: settings.idle_after_ms, ingestion_time };
            node.states = vec![push::state()];
            push::code(settings.timing.clone(), tap.compile())
        })
    }

    /// Adds a source that emits a map's entries and then every later change, exactly once and in order per key. It
    /// runs in each of the map's partitions. The state of a [`WatermarkGenerator`] is not stored for it.
    pub fn changes<K: Key + Data, V: Data>(&self, uid: &str, map: &str) -> SourceStream<MapChange<K, V>> {
        self.add_follower(uid, format!("changes of map {map:?}"), Follow::of(map))
    }

    /// Adds a bounded source of a map's entries. It runs in each of the map's partitions, and reads no snapshot: an
    /// entry that exists throughout is emitted exactly once, and one that is added or removed meanwhile at most once.
    pub fn entries<K: Key + Data, V: Data>(&self, uid: &str, map: &str) -> Stream<(K, V)> {
        let follow = Follow { is_bounded: true, ..Follow::of(map) };
        let changes = self.add_follower::<K, V>(uid, format!("entries of map {map:?}"), follow);
        changes.flat_map(|change| change.new.map(|value| (change.key, value)))
    }

    fn add_follower<K: Key + Data, V: Data>(
        &self,
        uid: &str,
        label: String,
        follow: Follow,
    ) -> SourceStream<MapChange<K, V>> {
        self.add_source(uid, label, Role::Follow(follow.clone()), move |node, _, tap, settings| {
            let clock_lag_ms = matches!(settings.timing, Timing::Ingestion).then_some(0);
            node.role = Role::Follow(Follow { idle_after_ms: settings.idle_after_ms, clock_lag_ms, ..follow.clone() });
            node.states = vec![follow.state()];
            changes::code(follow.map.clone(), settings.timing.clone(), tap.compile())
        })
    }

    fn add_source<T: Data>(
        &self,
        uid: &str,
        label: String,
        role: Role,
        compile: impl Fn(&mut Node, ErrorPolicy, &Tap<T>, &Settings<T>) -> Code + 'static,
    ) -> SourceStream<T> {
        let tap = self.next_tap::<T>();
        let settings = Rc::new(RefCell::new(Settings { timing: Timing::None, idle_after_ms: None }));
        let (stream, chosen) = (Stream::new(self, Rc::clone(&tap)), Rc::clone(&settings));
        let compile = move |node: &mut Node, policy| {
            let settings = chosen.borrow();
            node.label.push_str(&settings.timing.describe());
            compile(node, policy, &tap, &settings)
        };
        SourceStream { stream, node: self.add_node(uid, label, role, Vec::new(), Box::new(compile)), settings }
    }
}

impl<T: Data> SourceStream<T> {
    /// Takes each event's time from the event. `watermarks` says how far events may be out of order within a split:
    /// a [`Disorder`], or a [`WatermarkGenerator`] of your own.
    pub fn event_time(
        &self,
        time: impl Fn(&T) -> Timestamp + Send + Sync + 'static,
        watermarks: impl WatermarkGenerator<T>,
    ) -> Self {
        if !watermarks.advances() {
            self.stream.pipeline().withhold_watermarks(self.node);
        }
        self.set_timing(Timing::event(time, watermarks))
    }

    /// Gives each event the time at which it is read. The watermark follows the clock, so no event is late. Events
    /// that are read again after a failover get a new time.
    pub fn ingestion_time(&self) -> Self {
        self.set_timing(Timing::Ingestion)
    }

    /// Lets the watermark pass a split that has had no event for this long. Its next events may then be late.
    pub fn idle_after(&self, silence: Duration) -> Self {
        self.settings.borrow_mut().idle_after_ms = Some(millis(silence).cast_unsigned());
        self.clone()
    }

    fn set_timing(&self, timing: Timing<T>) -> Self {
        let pipeline = self.stream.pipeline();
        if !matches!(std::mem::replace(&mut self.settings.borrow_mut().timing, timing), Timing::None) {
            let remedy = "call event_time or ingestion_time once per source";
            pipeline.refuse_stage(&pipeline.node(self.node).uid, "the source's time is chosen twice", remedy);
        }
        pipeline.give_event_time(self.node);
        self.clone()
    }
}

impl<T> Deref for SourceStream<T> {
    type Target = Stream<T>;

    fn deref(&self) -> &Stream<T> {
        &self.stream
    }
}

impl<T> From<SourceStream<T>> for Stream<T> {
    fn from(source: SourceStream<T>) -> Self {
        source.stream
    }
}
