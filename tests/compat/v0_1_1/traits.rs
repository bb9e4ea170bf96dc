//! The traits that 889cc2e added, implemented with only the methods that it requires. Generated from its source;
//! nothing may be removed.
#![allow(dead_code, deprecated, clippy::all)]

use super::Mine;
use bytes::Bytes;
use keystead::stream;

impl<T, This: stream::Aggregate<T>> stream::Aggregate<T> for Mine<This>
where
    Self: Send + Sync + 'static,
{
    type Acc = This::Acc;
    type Out = This::Out;
    fn accumulator(&self) -> Self::Acc {
        unreachable!()
    }
    fn add(&self, _: &mut Self::Acc, _: &T) -> stream::Result<()> {
        unreachable!()
    }
    fn merge(&self, _: &mut Self::Acc, _: &Self::Acc) -> stream::Result<()> {
        unreachable!()
    }
    fn result(&self, _: &Self::Acc) -> stream::Result<Self::Out> {
        unreachable!()
    }
}

impl<T, This: stream::Collector<T>> stream::Collector<T> for Mine<This>
where
    Self: Send,
{
    fn collect(&mut self, _: T, _: stream::Timestamp, _: &mut stream::engine::Output) -> stream::Result<()> {
        unreachable!()
    }
}

impl<This: stream::Key> stream::Key for Mine<This>
where
    Self: Clone + Send + Sync + 'static,
{
    const FORMAT: stream::KeyFormat = This::FORMAT;
    fn write(&self, _: &mut Vec<u8>) {
        unreachable!()
    }
    fn read(_: &[u8]) -> Option<Self> {
        unreachable!()
    }
}

impl<K, T, B, This: stream::KeyedBroadcastProcess<K, T, B>> stream::KeyedBroadcastProcess<K, T, B> for Mine<This>
where
    Self: Send + 'static,
{
    type Out = This::Out;
    fn on_event(&mut self, _: T, _: &mut stream::Keyed<'_, K, Self::Out>) -> stream::Result<()> {
        unreachable!()
    }
    fn on_broadcast(&mut self, _: B, _: &mut stream::Broadcasting<'_, Self::Out>) -> stream::Result<()> {
        unreachable!()
    }
}

impl<K, Left, Right, This: stream::KeyedCoProcess<K, Left, Right>> stream::KeyedCoProcess<K, Left, Right> for Mine<This>
where
    Self: Send + 'static,
{
    type Out = This::Out;
    fn on_left(&mut self, _: Left, _: &mut stream::Keyed<'_, K, Self::Out>) -> stream::Result<()> {
        unreachable!()
    }
    fn on_right(&mut self, _: Right, _: &mut stream::Keyed<'_, K, Self::Out>) -> stream::Result<()> {
        unreachable!()
    }
}

impl<K, T, This: stream::KeyedProcess<K, T>> stream::KeyedProcess<K, T> for Mine<This>
where
    Self: Send + 'static,
{
    type Out = This::Out;
    fn on_event(&mut self, _: T, _: &mut stream::Keyed<'_, K, Self::Out>) -> stream::Result<()> {
        unreachable!()
    }
}

impl<This: stream::Number> stream::Number for Mine<This>
where
    Self: Copy + 'static,
{
    type Total = This::Total;
    fn widen(self) -> Self::Total {
        unreachable!()
    }
}

impl<T, This: stream::Process<T>> stream::Process<T> for Mine<This>
where
    Self: Send + 'static,
{
    type Out = This::Out;
    fn on_event(&mut self, _: T, _: &mut stream::Unkeyed<'_, Self::Out>) -> stream::Result<()> {
        unreachable!()
    }
}

impl<T, This: stream::Sink<T>> stream::Sink<T> for Mine<This>
where
    Self: Send + Sync + 'static,
{
    fn describe(&self) -> String {
        unreachable!()
    }
    fn publish(&self, _: &stream::BatchId, _: Vec<(stream::Timestamp, T)>) -> stream::Result<()> {
        unreachable!()
    }
}

impl<This: stream::Source> stream::Source for Mine<This>
where
    Self: Send + Sync + 'static,
{
    type Event = This::Event;
    fn describe(&self) -> String {
        unreachable!()
    }
    fn open(&self, _: u32, _: Option<&[u8]>) -> stream::Result<Box<dyn stream::SplitReader<Self::Event>>> {
        unreachable!()
    }
}

impl<T, This: stream::SplitReader<T>> stream::SplitReader<T> for Mine<This>
where
    Self: Send,
{
    fn next(&mut self, _: stream::Timestamp) -> stream::Result<stream::Next<T>> {
        unreachable!()
    }
    fn checkpoint(&self) -> stream::Result<Vec<u8>> {
        unreachable!()
    }
}

impl<T, This: stream::Trigger<T>> stream::Trigger<T> for Mine<This>
where
    Self: Send + Sync + 'static,
{
    type State = This::State;
    fn on_event(
        &self,
        _: &mut Self::State,
        _: &T,
        _: &mut stream::TriggerContext<'_>,
    ) -> stream::Result<stream::TriggerAction> {
        unreachable!()
    }
    fn merge(&self, _: &mut Self::State, _: Self::State) {
        unreachable!()
    }
}

impl<T, This: stream::WatermarkGenerator<T>> stream::WatermarkGenerator<T> for Mine<This>
where
    Self: Send + Sync + 'static,
{
    type State = This::State;
    fn on_event(&self, _: &mut Self::State, _: &T, _: stream::Timestamp) -> Option<stream::Timestamp> {
        unreachable!()
    }
}

impl<T, This: stream::WindowAssigner<T>> stream::WindowAssigner<T> for Mine<This>
where
    Self: Send + Sync + 'static,
{
    type Trigger = This::Trigger;
    fn assign(&self, _: &T, _: stream::Timestamp, _: &mut Vec<stream::Window>) {
        unreachable!()
    }
    fn trigger(&self) -> Self::Trigger {
        unreachable!()
    }
}

impl<This: stream::engine::Host> stream::engine::Host for Mine<This>
where
    Self: Send + Sync,
{
    fn get(&self, _: &[u8]) -> stream::Result<Option<Bytes>> {
        unreachable!()
    }
    fn scan(&self, _: &[u8], _: &[u8], _: usize) -> stream::Result<Vec<stream::engine::StoredRow>> {
        unreachable!()
    }
    fn scan_slots(
        &self,
        _: stream::engine::rows::Table,
        _: u32,
        _: Option<&[u8]>,
        _: usize,
    ) -> stream::Result<Vec<stream::engine::StoredRow>> {
        unreachable!()
    }
    fn lookup(&self, _: &str, _: &[u8]) -> stream::Result<Option<stream::engine::MapValue>> {
        unreachable!()
    }
}

impl<This: stream::engine::JsonKeys> stream::engine::JsonKeys for Mine<This>
where
    Self: Send + Sync,
{
    fn to_stored(&self, _: &str) -> stream::Result<Vec<u8>> {
        unreachable!()
    }
    fn to_json(&self, _: &[u8]) -> stream::Result<Vec<u8>> {
        unreachable!()
    }
}

impl<This: stream::engine::Operator> stream::engine::Operator for Mine<This>
where
    Self: Send,
{
    fn on_record(
        &mut self,
        _: usize,
        _: &stream::engine::Record<'_>,
        _: &mut stream::engine::Context<'_>,
    ) -> stream::Result<()> {
        unreachable!()
    }
    fn flush(&mut self, _: &mut stream::engine::Context<'_>) -> stream::Result<()> {
        unreachable!()
    }
}

impl<This: stream::engine::Publisher> stream::engine::Publisher for Mine<This>
where
    Self: Send + Sync,
{
    fn publish(&self, _: &stream::BatchId, _: &[stream::engine::Record<'_>]) -> stream::Result<()> {
        unreachable!()
    }
}

impl<This: stream::engine::Reader> stream::engine::Reader for Mine<This>
where
    Self: Send,
{
    fn read(&mut self, _: stream::Timestamp, _: &mut stream::engine::Output) -> stream::Result<stream::engine::Read> {
        unreachable!()
    }
    fn checkpoint(&self) -> stream::Result<Vec<u8>> {
        unreachable!()
    }
}

impl<V, This: stream::engine::StateCodec<V>> stream::engine::StateCodec<V> for Mine<This> {
    fn encode(_: &V, _: &mut Vec<u8>) -> stream::Result<()> {
        unreachable!()
    }
    fn decode(_: &[u8]) -> stream::Result<V> {
        unreachable!()
    }
}

impl<This: stream::engine::join::Pairing> stream::engine::join::Pairing for Mine<This> {
    fn pair(
        &mut self,
        _: &[u8],
        _: &[u8],
        _: Option<stream::Timestamp>,
        _: &mut stream::engine::Context<'_>,
    ) -> stream::Result<bool> {
        unreachable!()
    }
    fn single(
        &mut self,
        _: stream::engine::join::Side,
        _: &[u8],
        _: stream::Timestamp,
        _: &mut stream::engine::Context<'_>,
    ) -> stream::Result<()> {
        unreachable!()
    }
}

impl<This: stream::engine::pattern::Matching> stream::engine::pattern::Matching for Mine<This> {
    type Event = This::Event;
    fn decode(&self, _: &[u8]) -> stream::Result<Self::Event> {
        unreachable!()
    }
    fn accepts(
        &mut self,
        _: usize,
        _: &Self::Event,
        _: &stream::engine::pattern::Taken<'_, Self::Event>,
    ) -> stream::Result<bool> {
        unreachable!()
    }
    fn emit(
        &mut self,
        _: &[u8],
        _: &stream::engine::pattern::Taken<'_, Self::Event>,
        _: bool,
        _: stream::Timestamp,
        _: &mut stream::engine::Context<'_>,
    ) -> stream::Result<()> {
        unreachable!()
    }
    fn describe(&self, _: &Self::Event) -> String {
        unreachable!()
    }
}

impl<This: stream::store::Stores> stream::store::Stores for Mine<This>
where
    Self: Send + Sync + 'static,
{
    fn open(&self, _: &str) -> stream::Result<stream::store::Store> {
        unreachable!()
    }
}
