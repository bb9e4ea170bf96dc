//! The second stage of a live graph: merges what each vertex is sent, and lets it expire.

use super::sketch::Sketch;
use super::{LiveGraph, Neighbours, Update};
use crate::blocks;
use keystead_stream::{
    BroadcastState, BroadcastStates, Broadcasting, Data, Key, Keyed, KeyedBroadcastProcess, Result, Timestamp,
    ValueState,
};
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;

#[derive(Clone, Default, Serialize, Deserialize)]
struct Window {
    /// How many edges expire at each time.
    edges: BTreeMap<i64, u64>,
    /// Of the second-degree neighbours.
    sketch: Sketch,
    /// Its one timer, at the first expiry or before.
    timer: Option<Timestamp>,
}

pub(super) struct Counts {
    live: LiveGraph,
    counts: ValueState<Neighbours>,
    window: ValueState<Window>,
    /// Its one entry is the latest step of any edge.
    clock: BroadcastState<bool, Timestamp>,
}

type Out<K> = (K, Option<Neighbours>);

impl Counts {
    pub fn new(live: LiveGraph, state: &mut BroadcastStates) -> Self {
        Counts { live, counts: state.value("counts"), window: state.value("window"), clock: state.broadcast("clock") }
    }

    /// Stores and emits the counts if they have changed, and moves the timer forward to `expiry`.
    fn publish<K: Key + Data>(&self, expiry: Option<Timestamp>, cx: &mut Keyed<'_, K, Out<K>>) -> Result<()> {
        let window = self.window.get_or_default(cx)?;
        let (first, second) = (window.edges.values().sum(), window.sketch.count(self.live.bound + 1));
        if let Some(expiry) = expiry.filter(|expiry| window.timer.is_none_or(|timer| *expiry < timer)) {
            window.timer.replace(expiry).into_iter().for_each(|later| cx.delete_timer(later));
            cx.set_timer(expiry);
        }
        let new = (first > 0).then_some(Neighbours { first, second, is_exact: second <= self.live.bound as u64 });
        if self.counts.get(cx)? != new.as_ref() {
            match new {
                Some(new) => self.counts.set(cx, new),
                None => self.counts.clear(cx),
            }
            cx.emit((cx.key().clone(), new));
        }
        self.window.take_if(cx, |window| window.timer.is_none()).map(drop)
    }
}

impl<K: Key + Data> KeyedBroadcastProcess<K, (K, Update), Timestamp> for Counts {
    type Out = Out<K>;

    fn on_event(&mut self, (vertex, update): (K, Update), cx: &mut Keyed<'_, K, Out<K>>) -> Result<()> {
        let now = cx.watermark();
        let window = self.window.get_or_default(cx)?;
        let expiry = match update {
            Update::Edges { count, from, to } => {
                if let Some((from, edges)) = from.and_then(|from| Some((from, window.edges.remove(&from.0)?))) {
                    window.edges.extend((edges > count).then(|| (from.0, edges - count)));
                }
                to.filter(|to| *to > now).inspect(|to| *window.edges.entry(to.0).or_default() += count)
            }
            Update::Paths(mut elements) => {
                let own = blocks::hash(&vertex.to_bytes());
                elements.retain(|(hash, expiry)| *hash != own && *expiry > now);
                let expiry = elements.iter().map(|(_, expiry)| *expiry).min();
                window.sketch.add(elements, self.live.bound + 1);
                expiry
            }
        };
        self.publish(expiry, cx)
    }

    fn on_broadcast(&mut self, step: Timestamp, cx: &mut Broadcasting<'_, Out<K>>) -> Result<()> {
        if self.clock.read(cx)?.get(&true) < Some(&step) {
            self.clock.insert(cx, true, step);
        }
        Ok(())
    }

    fn on_timer(&mut self, at: Timestamp, cx: &mut Keyed<'_, K, Out<K>>) -> Result<()> {
        let now = match cx.watermark() {
            Timestamp::MAX => self.clock.read(cx)?.get(&true).copied().unwrap_or(Timestamp::MIN),
            watermark => watermark,
        };
        if at > now {
            return Ok(());
        }
        let window = self.window.get_or_default(cx)?;
        window.edges.retain(|expiry, _| *expiry > now.0);
        window.sketch.expire(now);
        window.timer = None;
        let paths = window.sketch.elements().iter().map(|(_, expiry)| *expiry);
        let next = paths.chain(window.edges.keys().next().copied().map(Timestamp)).min();
        self.publish(next, cx)
    }
}
