//! Combining for skewed keys: a stage before the exchange that sends one accumulator per key, pane and step.
//!
//! It cannot run in a source's reader, whose batches differ at a replay. As a stage it needs no state, because its
//! output is committed with the step that consumed the events.

use super::panes::Panes;
use super::span::check_time;
use crate::aggregate::Aggregate;
use crate::collector::{Collector, Data};
use crate::engine::{Context, Operator, Record, Routing};
use crate::error::Result;
use crate::event::{decode_event, describe_event};
use crate::key::Key;
use crate::stream::{KeySelector, KeyedStream, Stream};
use crate::time::Timestamp;
use crate::transform::{CreateOperator, StageSpec};
use foldhash::HashMap;
use std::marker::PhantomData;
use std::sync::Arc;

/// The accumulators of a combining stage by key, and the aggregate that merges them.
pub(super) type Combined<K, T, A> = (KeyedStream<K, (K, <A as Aggregate<T>>::Acc)>, Merging<T, A>);

impl<K: Key + Data, T: Data> KeyedStream<K, T> {
    /// As [`KeyedStream::aggregate`], for streams in which a few keys have most of the events. The stage
    /// `<uid>:combine` first aggregates the events of each commit in all partitions, so a result is emitted for each
    /// group of events, not for each event. The aggregate must not depend on the order of events.
    pub fn aggregate_combined<A: Aggregate<T>>(&self, uid: &str, aggregate: A) -> Stream<(K, A::Out)> {
        let (partials, merging) = self.combine(uid, aggregate, None);
        partials.aggregate(uid, merging)
    }

    pub(super) fn combine<A: Aggregate<T>>(
        &self,
        uid: &str,
        aggregate: A,
        panes: Option<Panes<()>>,
    ) -> Combined<K, T, A> {
        let (aggregate, key_of, panes) = (Arc::new(aggregate), self.key_selector(), panes.map(Arc::new));
        let merging = Merging(Arc::clone(&aggregate), PhantomData);
        let create: CreateOperator<(K, A::Acc)> = Arc::new(move |next| {
            Box::new(Combiner {
                aggregate: Arc::clone(&aggregate),
                key_of: Arc::clone(&key_of),
                panes: panes.clone(),
                index: HashMap::default(),
                partials: Vec::new(),
                group: Vec::new(),
                next,
            })
        });
        let spec = StageSpec { label: format!("combine {}", A::format()), states: Vec::new(), create };
        let partials = self.unkeyed().transform(&format!("{uid}:combine"), Routing::Spread, spec);
        (partials.key_by(|(key, _)| key.clone()), merging)
    }
}

struct Combiner<K, T, A: Aggregate<T>> {
    aggregate: Arc<A>,
    key_of: KeySelector<K, T>,
    panes: Option<Arc<Panes<()>>>,
    /// Positions in `partials`, by key bytes and pane.
    index: HashMap<Vec<u8>, usize>,
    /// Each with the latest time of its events.
    partials: Vec<(K, A::Acc, Timestamp)>,
    group: Vec<u8>,
    next: Box<dyn Collector<(K, A::Acc)>>,
}

impl<K: Key, T: Data, A: Aggregate<T>> Operator for Combiner<K, T, A> {
    fn on_record(&mut self, _: usize, record: &Record<'_>, cx: &mut Context<'_>) -> Result<()> {
        let event: T = decode_event(record.payload)?;
        let key = (self.key_of)(&event);
        self.group.clear();
        key.write(&mut self.group);
        if let Some(panes) = &self.panes {
            let time = Timestamp(check_time(record.time)?);
            let Some(pane) = panes.open_pane(time, cx.watermark()) else {
                if panes.is_late(time, cx.watermark()) {
                    cx.count_late();
                }
                return Ok(());
            };
            self.group.extend_from_slice(&pane.to_le_bytes());
        }
        let at = self.index.get(&self.group).copied().unwrap_or(self.partials.len());
        if at == self.partials.len() {
            self.index.insert(self.group.clone(), at);
            self.partials.push((key, self.aggregate.accumulator(), record.time));
        }
        let (_, acc, latest) = &mut self.partials[at];
        *latest = record.time.max(*latest);
        self.aggregate.add(acc, &event)
    }

    fn flush(&mut self, cx: &mut Context<'_>) -> Result<()> {
        self.index.clear();
        self.partials.drain(..).try_for_each(|(key, acc, time)| self.next.collect((key, acc), time, cx.output()))
    }

    fn describe(&self, _: usize, record: &Record<'_>) -> String {
        describe_event::<T>(record)
    }
}

/// An aggregate whose events are the accumulators of another.
pub(super) struct Merging<T, A>(Arc<A>, PhantomData<fn(T)>);

impl<K, T: 'static, A: Aggregate<T>> Aggregate<(K, A::Acc)> for Merging<T, A> {
    type Acc = A::Acc;
    type Out = A::Out;

    fn accumulator(&self) -> A::Acc {
        self.0.accumulator()
    }

    fn add(&self, acc: &mut A::Acc, (_, partial): &(K, A::Acc)) -> Result<()> {
        self.0.merge(acc, partial)
    }

    fn merge(&self, acc: &mut A::Acc, other: &A::Acc) -> Result<()> {
        self.0.merge(acc, other)
    }

    fn result(&self, acc: &A::Acc) -> Result<A::Out> {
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
