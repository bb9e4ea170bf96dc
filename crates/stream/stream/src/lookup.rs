//! Stages that enrich each event with an entry of one of the grid's maps.

use crate::collector::{Collector, Data};
use crate::engine::{Context, Operator, Record, Routing};
use crate::error::Result;
use crate::event::{decode_event, describe_event};
use crate::key::Key;
use crate::map_value;
use crate::stream::{KeySelector, Stream};
use crate::transform::{CreateOperator, StageSpec};
use serde::de::DeserializeOwned;
use std::sync::Arc;

impl<T: Data> Stream<T> {
    /// Joins each event with the entry of `map` that has its key, or with `None`. The event travels to the partition
    /// of that key, so the read is local. It sees the entry as committed at that moment, whatever the event's time.
    pub fn lookup<K: Key, V: DeserializeOwned + 'static, Out: Data>(
        &self,
        uid: &str,
        map: &str,
        key: impl Fn(&T) -> K + Send + Sync + 'static,
        join: impl Fn(T, Option<V>) -> Out + Send + Sync + 'static,
    ) -> Stream<Out> {
        let keyed = self.key_by(key);
        keyed.transform(uid, spec(format!("lookup in map {map:?}"), map, keyed.key_selector(), Arc::new(join)))
    }

    /// As [`Stream::lookup`], for a replicated map. Every peer has all its entries, so the event stays where it is.
    pub fn lookup_replicated<K: Key, V: DeserializeOwned + 'static, Out: Data>(
        &self,
        uid: &str,
        map: &str,
        key: impl Fn(&T) -> K + Send + Sync + 'static,
        join: impl Fn(T, Option<V>) -> Out + Send + Sync + 'static,
    ) -> Stream<Out> {
        let label = format!("lookup in replicated map {map:?}");
        self.transform(uid, Routing::Forward, spec(label, map, Arc::new(key), Arc::new(join)))
    }
}

type Join<T, V, Out> = Arc<dyn Fn(T, Option<V>) -> Out + Send + Sync>;

fn spec<K: Key, T: Data, V: DeserializeOwned + 'static, Out: Data>(
    label: String,
    map: &str,
    key: KeySelector<K, T>,
    join: Join<T, V, Out>,
) -> StageSpec<Out> {
    let map = map.to_owned();
    let create: CreateOperator<Out> = Arc::new(move |next| {
        Box::new(Lookup { map: map.clone(), key: Arc::clone(&key), join: Arc::clone(&join), bytes: Vec::new(), next })
    });
    StageSpec { label, states: Vec::new(), create }
}

struct Lookup<K, T, V, Out> {
    map: String,
    key: KeySelector<K, T>,
    join: Join<T, V, Out>,
    /// Reused for each key.
    bytes: Vec<u8>,
    next: Box<dyn Collector<Out>>,
}

impl<K: Key, T: Data, V: DeserializeOwned, Out> Operator for Lookup<K, T, V, Out> {
    fn on_record(&mut self, _: usize, record: &Record<'_>, cx: &mut Context<'_>) -> Result<()> {
        let event = decode_event(record.payload)?;
        self.bytes.clear();
        (self.key)(&event).write(&mut self.bytes);
        let value = cx.lookup(&self.map, &self.bytes)?.map(|value| map_value::decode(&self.map, &value)).transpose()?;
        self.next.collect((self.join)(event, value), record.time, cx.output())
    }

    fn flush(&mut self, _: &mut Context<'_>) -> Result<()> {
        Ok(())
    }

    fn describe(&self, _: usize, record: &Record<'_>) -> String {
        describe_event::<T>(record)
    }
}
