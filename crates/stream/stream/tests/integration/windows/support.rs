//! Events, seeded scripts and helpers that the tests share.

use keystead_stream::testing::{OperatorHarness, Setup, input};
use keystead_stream::*;
use serde::{Deserialize, Serialize};
use std::time::Duration;

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Event {
    pub key: u64,
    pub at: i64,
    pub value: i64,
}

pub type Events = KeyedStream<u64, Event>;

pub fn ms(millis: i64) -> Duration {
    Duration::from_millis(millis.try_into().expect("not negative"))
}

pub fn total() -> impl Aggregate<Event, Out = i64> {
    sum(|event: &Event| event.value)
}

/// Lists the values, which shows exactly which events a result covers.
pub struct Values;

impl Aggregate<Event> for Values {
    type Acc = Vec<i64>;
    type Out = Vec<i64>;

    fn accumulator(&self) -> Vec<i64> {
        Vec::new()
    }

    fn add(&self, acc: &mut Vec<i64>, event: &Event) -> Result<()> {
        acc.push(event.value);
        Ok(())
    }

    fn merge(&self, acc: &mut Vec<i64>, other: &Vec<i64>) -> Result<()> {
        acc.extend(other);
        Ok(())
    }

    fn result(&self, acc: &Vec<i64>) -> Result<Vec<i64>> {
        Ok(acc.clone())
    }
}

pub fn sorted<T: Ord>(mut all: Vec<T>) -> Vec<T> {
    all.sort();
    all
}

pub fn keyed<Out: Data>(setup: Setup, define: impl FnOnce(Events) -> Stream<Out>) -> OperatorHarness<Event, Out> {
    setup.operator(|events: Stream<Event>| define(events.key_by(|event| event.key))).expect("a valid pipeline")
}

/// Sends (time, value) pairs for the key 1.
pub fn send<Out: Data>(harness: &mut OperatorHarness<Event, Out>, events: &[(i64, i64)]) {
    for &(at, value) in events {
        harness.send(Timestamp(at), Event { key: 1, at, value }).expect("an event");
    }
}

/// The error with which a definition is refused.
pub fn refusal<Out>(define: impl FnOnce(Events) -> Out) -> String {
    let pipeline = Pipeline::new();
    define(input::<Event>(&pipeline, "in").key_by(|event| event.key));
    let error = pipeline.plan().expect_err("a refusal");
    assert_eq!(error.kind(), ErrorKind::Invalid);
    error.to_string()
}

/// SplitMix64.
pub struct Random(pub u64);

impl Random {
    pub fn below(&mut self, limit: i64) -> i64 {
        self.0 = self.0.wrapping_add(0x9E37_79B9_7F4A_7C15);
        let z = (self.0 ^ (self.0 >> 30)).wrapping_mul(0xBF58_476D_1CE4_E5B9);
        let z = (z ^ (z >> 27)).wrapping_mul(0x94D0_49BB_1331_11EB);
        ((z ^ (z >> 31)) % limit.cast_unsigned()).cast_signed()
    }
}

#[derive(Clone, Copy, Debug)]
pub enum Step {
    Event(Event),
    Watermark(i64),
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Order {
    Sorted,
    /// Out of order, but never behind the watermark.
    Shuffled,
    /// Some events are behind the watermark.
    Late,
}

pub const KEYS: u64 = 3;

/// The order of events and the harness for a seed. Six seeds in a row cover all pairs.
pub fn mode(seed: u64) -> (Order, Setup) {
    ([Order::Sorted, Order::Shuffled, Order::Late][seed as usize % 3], Setup::both()[seed as usize % 2])
}

/// Events from before 1970 to after it, with pauses, and watermarks between them. Each event has its own value.
pub fn script(random: &mut Random, order: Order, events: i64) -> Vec<Step> {
    let bound = if order == Order::Sorted { 0 } else { 1 + random.below(80) };
    let (mut steps, mut now) = (Vec::new(), -events);
    for value in 0..events {
        now += if random.below(60) == 0 { random.below(200) } else { random.below(4) };
        let is_straggler = order == Order::Late && random.below(4) == 0;
        let at = now - random.below(bound + 1) - if is_straggler { random.below(120) } else { 0 };
        steps.push(Step::Event(Event { key: random.below(KEYS as i64) as u64, at, value }));
        if random.below(6) == 0 {
            steps.push(Step::Watermark(now - bound));
        }
    }
    steps.push(Step::Watermark(now - bound));
    steps
}
