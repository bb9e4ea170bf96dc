//! The signatures of 889cc2e's pipeline API. Generated from its source; nothing may be removed.
#![allow(dead_code, deprecated, clippy::all)]

use super::is;
use keystead::stream;
use serde::Serialize;
use serde::de::DeserializeOwned;
use std::collections::BTreeMap;
use std::ops::RangeBounds;
use std::sync::Arc;
use std::time::Duration;

fn aggregate_accumulator<T, This: stream::Aggregate<T>>(a: &This) -> This::Acc {
    <This as stream::Aggregate<T>>::accumulator(a)
}

fn aggregate_add<T, This: stream::Aggregate<T>>(a: &This, b: &mut This::Acc, c: &T) -> stream::Result<()> {
    <This as stream::Aggregate<T>>::add(a, b, c)
}

fn aggregate_merge<T, This: stream::Aggregate<T>>(a: &This, b: &mut This::Acc, c: &This::Acc) -> stream::Result<()> {
    <This as stream::Aggregate<T>>::merge(a, b, c)
}

fn aggregate_result<T, This: stream::Aggregate<T>>(a: &This, b: &This::Acc) -> stream::Result<This::Out> {
    <This as stream::Aggregate<T>>::result(a, b)
}

fn aggregate_format<T, This: stream::Aggregate<T>>() -> String {
    <This as stream::Aggregate<T>>::format()
}

fn aggregate_encode<T, This: stream::Aggregate<T>>(a: &This::Acc, b: &mut Vec<u8>) -> stream::Result<()> {
    <This as stream::Aggregate<T>>::encode(a, b)
}

fn aggregate_decode<T, This: stream::Aggregate<T>>(a: &mut &[u8]) -> stream::Result<This::Acc> {
    <This as stream::Aggregate<T>>::decode(a)
}

fn aggregating_state_add<T: 'static, Out: stream::Data>(
    a: &stream::AggregatingState<T, Out>,
    b: &mut impl stream::StateContext,
    c: &T,
) {
    <stream::AggregatingState<T, Out>>::add(a, b, c)
}

fn aggregating_state_get<T: 'static, Out: stream::Data>(
    a: &stream::AggregatingState<T, Out>,
    b: &mut impl stream::StateContext,
) -> stream::Result<Option<Out>> {
    <stream::AggregatingState<T, Out>>::get(a, b)
}

fn aggregating_state_clear<T: 'static, Out: stream::Data>(
    a: &stream::AggregatingState<T, Out>,
    b: &mut impl stream::StateContext,
) {
    <stream::AggregatingState<T, Out>>::clear(a, b)
}

fn broadcast_state_read<K: stream::Key + Ord, V: stream::Data>(
    a: &stream::BroadcastState<K, V>,
    b: &mut stream::StageContext<'_>,
) -> stream::Result<Arc<BTreeMap<K, V>>> {
    <stream::BroadcastState<K, V>>::read(a, b)
}

fn broadcast_state_insert<K: stream::Key + Ord, V: stream::Data, Out>(
    a: &stream::BroadcastState<K, V>,
    b: &mut stream::Broadcasting<'_, Out>,
    c: K,
    d: V,
) {
    <stream::BroadcastState<K, V>>::insert::<Out>(a, b, c, d)
}

fn broadcast_state_remove<K: stream::Key + Ord, V: stream::Data, Out>(
    a: &stream::BroadcastState<K, V>,
    b: &mut stream::Broadcasting<'_, Out>,
    c: &K,
) {
    <stream::BroadcastState<K, V>>::remove::<Out>(a, b, c)
}

fn broadcast_states_broadcast<K: stream::Key + stream::Data + Ord, V: stream::Data>(
    a: &mut stream::BroadcastStates,
    b: &str,
) -> stream::BroadcastState<K, V> {
    stream::BroadcastStates::broadcast::<K, V>(a, b)
}

fn broadcasting_emit<Out>(a: &mut stream::Broadcasting<'_, Out>, b: Out) {
    <stream::Broadcasting<'_, Out>>::emit(a, b)
}

fn collector_collect<T, This: stream::Collector<T>>(
    a: &mut This,
    b: T,
    c: stream::Timestamp,
    d: &mut stream::engine::Output,
) -> stream::Result<()> {
    <This as stream::Collector<T>>::collect(a, b, c, d)
}

fn connected_process<K: stream::Key, T: stream::Data, B: stream::Data, P: stream::KeyedBroadcastProcess<K, T, B>>(
    a: &stream::Connected<K, T, stream::BroadcastStream<B>>,
    b: &str,
    c: impl Fn(&mut stream::BroadcastStates) -> P + Send + Sync + 'static,
) -> stream::ProcessStream<P::Out> {
    <stream::Connected<K, T, stream::BroadcastStream<B>>>::process::<P>(a, b, c)
}

fn connected_process2<
    K: stream::Key,
    Left: stream::Data,
    Right: stream::Data,
    P: stream::KeyedCoProcess<K, Left, Right>,
>(
    a: &stream::Connected<K, Left, stream::KeyedStream<K, Right>>,
    b: &str,
    c: impl Fn(&mut stream::KeyedStates) -> P + Send + Sync + 'static,
) -> stream::ProcessStream<P::Out> {
    <stream::Connected<K, Left, stream::KeyedStream<K, Right>>>::process::<P>(a, b, c)
}

fn count_trigger_of(a: u64) -> stream::CountTrigger {
    stream::CountTrigger::of(a)
}

fn count_windows_of(a: u64) -> stream::CountWindows {
    stream::CountWindows::of(a)
}

fn create_operator<Out>(a: &stream::CreateOperator<Out>) {
    is::<Arc<dyn Fn(Box<dyn stream::Collector<Out>>) -> Box<dyn stream::engine::Operator> + Send + Sync>>(a)
}

fn create_side_operator<Out, Side>(a: &stream::CreateSideOperator<Out, Side>) {
    is::<
        Arc<
            dyn Fn(
                    Box<dyn stream::Collector<Out>>,
                    Box<dyn stream::Collector<Side>>,
                ) -> Box<dyn stream::engine::Operator>
                + Send
                + Sync,
        >,
    >(a)
}

const _: Duration = stream::DAY;

fn disorder_none() -> stream::Disorder {
    stream::Disorder::none()
}

fn disorder_up_to(a: Duration) -> stream::Disorder {
    stream::Disorder::up_to(a)
}

fn error_new(a: stream::ErrorKind, b: impl Into<String>) -> stream::Error {
    stream::Error::new(a, b)
}

fn error_failed(a: impl Into<String>) -> stream::Error {
    stream::Error::failed(a)
}

fn error_at(a: stream::Error, b: impl Into<String>) -> stream::Error {
    stream::Error::at(a, b)
}

fn error_with_remedy(a: stream::Error, b: impl Into<String>) -> stream::Error {
    stream::Error::with_remedy(a, b)
}

fn error_kind(a: &stream::Error) -> stream::ErrorKind {
    stream::Error::kind(a)
}

fn error_cause(a: &stream::Error) -> &str {
    stream::Error::cause(a)
}

fn error_location(a: &stream::Error) -> &str {
    stream::Error::location(a)
}

fn error_remedy(a: &stream::Error) -> &str {
    stream::Error::remedy(a)
}

fn error_is_about_one_event(a: &stream::Error) -> bool {
    stream::Error::is_about_one_event(a)
}

fn generator_new<T>(a: Option<u64>, b: impl Fn(u64) -> T + Send + Sync + 'static) -> stream::Generator<T> {
    <stream::Generator<T>>::new(a, b)
}

fn generator_rate<T>(a: stream::Generator<T>, b: u64) -> stream::Generator<T> {
    <stream::Generator<T>>::rate(a, b)
}

fn generator_splits<T>(a: stream::Generator<T>, b: u32) -> stream::Generator<T> {
    <stream::Generator<T>>::splits(a, b)
}

const _: Duration = stream::HOUR;

fn interval_around(a: Duration, b: Duration) -> stream::Interval {
    stream::Interval::around(a, b)
}

fn interval_after(a: Duration, b: Duration) -> stream::Interval {
    stream::Interval::after(a, b)
}

fn interval_before(a: Duration, b: Duration) -> stream::Interval {
    stream::Interval::before(a, b)
}

fn interval_trigger_event_time(a: Duration) -> stream::IntervalTrigger {
    stream::IntervalTrigger::event_time(a)
}

fn interval_trigger_processing_time(a: Duration) -> stream::IntervalTrigger {
    stream::IntervalTrigger::processing_time(a)
}

fn into_sink_attach<T, Marker, This: stream::IntoSink<T, Marker>>(a: This, b: &str, c: &stream::Stream<T>) {
    <This as stream::IntoSink<T, Marker>>::attach(a, b, c)
}

fn key_write<This: stream::Key>(a: &This, b: &mut Vec<u8>) {
    <This as stream::Key>::write(a, b)
}

fn key_read<This: stream::Key>(a: &[u8]) -> Option<This> {
    <This as stream::Key>::read(a)
}

fn key_to_bytes<This: stream::Key>(a: &This) -> Vec<u8> {
    <This as stream::Key>::to_bytes(a)
}

fn key_format_parse(a: stream::KeyFormat, b: &str) -> stream::Result<Vec<u8>> {
    stream::KeyFormat::parse(a, b)
}

fn key_format_show(a: stream::KeyFormat, b: &[u8]) -> String {
    stream::KeyFormat::show(a, b)
}

fn key_selector<K, T>(a: &stream::KeySelector<K, T>) {
    is::<Arc<dyn Fn(&T) -> K + Send + Sync>>(a)
}

fn keyed_key<'this, 'a, K: stream::Key, Out>(a: &'this stream::Keyed<'a, K, Out>) -> &'this K {
    <stream::Keyed<'a, K, Out>>::key(a)
}

fn keyed_emit<K, Out>(a: &mut stream::Keyed<'_, K, Out>, b: Out) {
    <stream::Keyed<'_, K, Out>>::emit(a, b)
}

fn keyed_set_timer<K, Out>(a: &mut stream::Keyed<'_, K, Out>, b: stream::Timestamp) {
    <stream::Keyed<'_, K, Out>>::set_timer(a, b)
}

fn keyed_delete_timer<K, Out>(a: &mut stream::Keyed<'_, K, Out>, b: stream::Timestamp) {
    <stream::Keyed<'_, K, Out>>::delete_timer(a, b)
}

fn keyed_set_processing_timer<K, Out>(a: &mut stream::Keyed<'_, K, Out>, b: stream::Timestamp) {
    <stream::Keyed<'_, K, Out>>::set_processing_timer(a, b)
}

fn keyed_delete_processing_timer<K, Out>(a: &mut stream::Keyed<'_, K, Out>, b: stream::Timestamp) {
    <stream::Keyed<'_, K, Out>>::delete_processing_timer(a, b)
}

fn keyed_broadcast_process_on_event<K, T, B, This: stream::KeyedBroadcastProcess<K, T, B>>(
    a: &mut This,
    b: T,
    c: &mut stream::Keyed<'_, K, This::Out>,
) -> stream::Result<()> {
    <This as stream::KeyedBroadcastProcess<K, T, B>>::on_event(a, b, c)
}

fn keyed_broadcast_process_on_broadcast<K, T, B, This: stream::KeyedBroadcastProcess<K, T, B>>(
    a: &mut This,
    b: B,
    c: &mut stream::Broadcasting<'_, This::Out>,
) -> stream::Result<()> {
    <This as stream::KeyedBroadcastProcess<K, T, B>>::on_broadcast(a, b, c)
}

fn keyed_broadcast_process_on_timer<K, T, B, This: stream::KeyedBroadcastProcess<K, T, B>>(
    a: &mut This,
    b: stream::Timestamp,
    c: &mut stream::Keyed<'_, K, This::Out>,
) -> stream::Result<()> {
    <This as stream::KeyedBroadcastProcess<K, T, B>>::on_timer(a, b, c)
}

fn keyed_broadcast_process_on_processing_timer<K, T, B, This: stream::KeyedBroadcastProcess<K, T, B>>(
    a: &mut This,
    b: stream::Timestamp,
    c: &mut stream::Keyed<'_, K, This::Out>,
) -> stream::Result<()> {
    <This as stream::KeyedBroadcastProcess<K, T, B>>::on_processing_timer(a, b, c)
}

fn keyed_co_process_on_left<K, Left, Right, This: stream::KeyedCoProcess<K, Left, Right>>(
    a: &mut This,
    b: Left,
    c: &mut stream::Keyed<'_, K, This::Out>,
) -> stream::Result<()> {
    <This as stream::KeyedCoProcess<K, Left, Right>>::on_left(a, b, c)
}

fn keyed_co_process_on_right<K, Left, Right, This: stream::KeyedCoProcess<K, Left, Right>>(
    a: &mut This,
    b: Right,
    c: &mut stream::Keyed<'_, K, This::Out>,
) -> stream::Result<()> {
    <This as stream::KeyedCoProcess<K, Left, Right>>::on_right(a, b, c)
}

fn keyed_co_process_on_timer<K, Left, Right, This: stream::KeyedCoProcess<K, Left, Right>>(
    a: &mut This,
    b: stream::Timestamp,
    c: &mut stream::Keyed<'_, K, This::Out>,
) -> stream::Result<()> {
    <This as stream::KeyedCoProcess<K, Left, Right>>::on_timer(a, b, c)
}

fn keyed_co_process_on_processing_timer<K, Left, Right, This: stream::KeyedCoProcess<K, Left, Right>>(
    a: &mut This,
    b: stream::Timestamp,
    c: &mut stream::Keyed<'_, K, This::Out>,
) -> stream::Result<()> {
    <This as stream::KeyedCoProcess<K, Left, Right>>::on_processing_timer(a, b, c)
}

fn keyed_process_on_event<K, T, This: stream::KeyedProcess<K, T>>(
    a: &mut This,
    b: T,
    c: &mut stream::Keyed<'_, K, This::Out>,
) -> stream::Result<()> {
    <This as stream::KeyedProcess<K, T>>::on_event(a, b, c)
}

fn keyed_process_on_timer<K, T, This: stream::KeyedProcess<K, T>>(
    a: &mut This,
    b: stream::Timestamp,
    c: &mut stream::Keyed<'_, K, This::Out>,
) -> stream::Result<()> {
    <This as stream::KeyedProcess<K, T>>::on_timer(a, b, c)
}

fn keyed_process_on_processing_timer<K, T, This: stream::KeyedProcess<K, T>>(
    a: &mut This,
    b: stream::Timestamp,
    c: &mut stream::Keyed<'_, K, This::Out>,
) -> stream::Result<()> {
    <This as stream::KeyedProcess<K, T>>::on_processing_timer(a, b, c)
}

fn keyed_states_value<V: stream::Data>(a: &mut stream::KeyedStates, b: &str) -> stream::ValueState<V> {
    stream::KeyedStates::value::<V>(a, b)
}

fn keyed_states_value_with_ttl<V: stream::Data>(
    a: &mut stream::KeyedStates,
    b: &str,
    c: Duration,
) -> stream::ValueState<V> {
    stream::KeyedStates::value_with_ttl::<V>(a, b, c)
}

fn keyed_states_list<V: stream::Data>(a: &mut stream::KeyedStates, b: &str) -> stream::ListState<V> {
    stream::KeyedStates::list::<V>(a, b)
}

fn keyed_states_list_with_ttl<V: stream::Data>(
    a: &mut stream::KeyedStates,
    b: &str,
    c: Duration,
) -> stream::ListState<V> {
    stream::KeyedStates::list_with_ttl::<V>(a, b, c)
}

fn keyed_states_map<K: stream::Key + stream::Data, V: stream::Data>(
    a: &mut stream::KeyedStates,
    b: &str,
) -> stream::MapState<K, V> {
    stream::KeyedStates::map::<K, V>(a, b)
}

fn keyed_states_map_with_ttl<K: stream::Key + stream::Data, V: stream::Data>(
    a: &mut stream::KeyedStates,
    b: &str,
    c: Duration,
) -> stream::MapState<K, V> {
    stream::KeyedStates::map_with_ttl::<K, V>(a, b, c)
}

fn keyed_states_reducing<V: stream::Data>(
    a: &mut stream::KeyedStates,
    b: &str,
    c: impl Fn(V, V) -> V + Send + 'static,
) -> stream::ReducingState<V> {
    stream::KeyedStates::reducing::<V>(a, b, c)
}

fn keyed_states_reducing_with_ttl<V: stream::Data>(
    a: &mut stream::KeyedStates,
    b: &str,
    c: Duration,
    d: impl Fn(V, V) -> V + Send + 'static,
) -> stream::ReducingState<V> {
    stream::KeyedStates::reducing_with_ttl::<V>(a, b, c, d)
}

fn keyed_states_aggregating<T: 'static, A: stream::Aggregate<T>>(
    a: &mut stream::KeyedStates,
    b: &str,
    c: A,
) -> stream::AggregatingState<T, A::Out> {
    stream::KeyedStates::aggregating::<T, A>(a, b, c)
}

fn keyed_states_aggregating_with_ttl<T: 'static, A: stream::Aggregate<T>>(
    a: &mut stream::KeyedStates,
    b: &str,
    c: Duration,
    d: A,
) -> stream::AggregatingState<T, A::Out> {
    stream::KeyedStates::aggregating_with_ttl::<T, A>(a, b, c, d)
}

fn keyed_states_side_output<S: stream::Data>(a: &mut stream::KeyedStates, b: &str) -> stream::SideOutput<S> {
    stream::KeyedStates::side_output::<S>(a, b)
}

fn keyed_stream_aggregate<K: stream::Key + stream::Data, T: stream::Data, A: stream::Aggregate<T>>(
    a: &stream::KeyedStream<K, T>,
    b: &str,
    c: A,
) -> stream::Stream<(K, A::Out)> {
    <stream::KeyedStream<K, T>>::aggregate::<A>(a, b, c)
}

fn keyed_stream_reduce<K: stream::Key + stream::Data, T: stream::Data>(
    a: &stream::KeyedStream<K, T>,
    b: &str,
    c: impl Fn(T, T) -> T + Send + Sync + 'static,
) -> stream::Stream<T> {
    <stream::KeyedStream<K, T>>::reduce(a, b, c)
}

fn keyed_stream_interval_join<K: stream::Key, T: stream::Data, R: stream::Data>(
    a: &stream::KeyedStream<K, T>,
    b: &stream::KeyedStream<K, R>,
    c: stream::Interval,
) -> stream::TimeJoin<K, T, R> {
    <stream::KeyedStream<K, T>>::interval_join::<R>(a, b, c)
}

fn keyed_stream_window_join<K: stream::Key, T: stream::Data, R: stream::Data, W>(
    a: &stream::KeyedStream<K, T>,
    b: &stream::KeyedStream<K, R>,
    c: W,
) -> stream::TimeJoin<K, T, R>
where
    W: stream::WindowAssigner<T> + stream::WindowAssigner<R>,
{
    <stream::KeyedStream<K, T>>::window_join::<R, W>(a, b, c)
}

fn keyed_stream_co_group<K: stream::Key, T: stream::Data, R: stream::Data, I: IntoIterator<Item: stream::Data>>(
    a: &stream::KeyedStream<K, T>,
    b: &str,
    c: &stream::KeyedStream<K, R>,
    d: impl stream::WindowAssigner<stream::Either<T, R>>,
    e: impl Fn(&K, stream::Window, Vec<T>, Vec<R>) -> stream::Result<I> + Send + Sync + 'static,
) -> stream::Stream<I::Item>
where
    K: stream::Data,
{
    <stream::KeyedStream<K, T>>::co_group::<R, I>(a, b, c, d, e)
}

fn keyed_stream_detect<K: stream::Key + stream::Data, T: stream::Data>(
    a: &stream::KeyedStream<K, T>,
    b: &str,
    c: stream::Pattern<T>,
) -> stream::Stream<stream::PatternMatch<K, T>> {
    <stream::KeyedStream<K, T>>::detect(a, b, c)
}

fn keyed_stream_detect_with_timeouts<K: stream::Key + stream::Data, T: stream::Data>(
    a: &stream::KeyedStream<K, T>,
    b: &str,
    c: stream::Pattern<T>,
) -> (stream::Stream<stream::PatternMatch<K, T>>, stream::Stream<stream::PatternMatch<K, T>>) {
    <stream::KeyedStream<K, T>>::detect_with_timeouts(a, b, c)
}

fn keyed_stream_connect<K: stream::Key, T: stream::Data, Other: Clone>(
    a: &stream::KeyedStream<K, T>,
    b: &Other,
) -> stream::Connected<K, T, Other> {
    <stream::KeyedStream<K, T>>::connect::<Other>(a, b)
}

fn keyed_stream_process<K: stream::Key, T: stream::Data, P: stream::KeyedProcess<K, T>>(
    a: &stream::KeyedStream<K, T>,
    b: &str,
    c: impl Fn(&mut stream::KeyedStates) -> P + Send + Sync + 'static,
) -> stream::ProcessStream<P::Out> {
    <stream::KeyedStream<K, T>>::process::<P>(a, b, c)
}

fn keyed_stream_rolling<K: stream::Key + stream::Data, T: stream::Data, A: stream::Aggregate<T>>(
    a: &stream::KeyedStream<K, T>,
    b: &str,
    c: Duration,
    d: Duration,
    e: A,
) -> stream::Stream<(K, A::Out)> {
    <stream::KeyedStream<K, T>>::rolling::<A>(a, b, c, d, e)
}

fn keyed_stream_rolling_with<
    K: stream::Key + stream::Data,
    T: stream::Data,
    A: stream::Aggregate<T>,
    Out: stream::Data,
>(
    a: &stream::KeyedStream<K, T>,
    b: &str,
    c: impl AsRef<[Duration]>,
    d: Duration,
    e: A,
    f: impl Fn(T, &[A::Out]) -> Out + Send + Sync + 'static,
) -> stream::Stream<Out> {
    <stream::KeyedStream<K, T>>::rolling_with::<A, Out>(a, b, c, d, e, f)
}

fn keyed_stream_rolling_with_late<
    K: stream::Key + stream::Data,
    T: stream::Data,
    A: stream::Aggregate<T>,
    Out: stream::Data,
>(
    a: &stream::KeyedStream<K, T>,
    b: &str,
    c: impl AsRef<[Duration]>,
    d: Duration,
    e: A,
    f: impl Fn(T, &[A::Out]) -> Out + Send + Sync + 'static,
) -> (stream::Stream<Out>, stream::Stream<T>) {
    <stream::KeyedStream<K, T>>::rolling_with_late::<A, Out>(a, b, c, d, e, f)
}

fn keyed_stream_unkeyed<K: stream::Key, T: stream::Data>(a: &stream::KeyedStream<K, T>) -> &stream::Stream<T> {
    <stream::KeyedStream<K, T>>::unkeyed(a)
}

fn keyed_stream_key_selector<K: stream::Key, T: stream::Data>(
    a: &stream::KeyedStream<K, T>,
) -> stream::KeySelector<K, T> {
    <stream::KeyedStream<K, T>>::key_selector(a)
}

fn keyed_stream_pipeline<K: stream::Key, T: stream::Data>(a: &stream::KeyedStream<K, T>) -> &stream::Pipeline {
    <stream::KeyedStream<K, T>>::pipeline(a)
}

fn keyed_stream_has_event_time<K: stream::Key, T: stream::Data>(a: &stream::KeyedStream<K, T>) -> bool {
    <stream::KeyedStream<K, T>>::has_event_time(a)
}

fn keyed_stream_require_event_time<K: stream::Key, T: stream::Data>(a: &stream::KeyedStream<K, T>, b: &str, c: &str) {
    <stream::KeyedStream<K, T>>::require_event_time(a, b, c)
}

fn keyed_stream_transform<K: stream::Key, T: stream::Data, Out: stream::Data>(
    a: &stream::KeyedStream<K, T>,
    b: &str,
    c: stream::StageSpec<Out>,
) -> stream::Stream<Out> {
    <stream::KeyedStream<K, T>>::transform::<Out>(a, b, c)
}

fn keyed_stream_transform_with_side<K: stream::Key, T: stream::Data, Out: stream::Data, Side: stream::Data>(
    a: &stream::KeyedStream<K, T>,
    b: &str,
    c: stream::SideStageSpec<Out, Side>,
) -> (stream::Stream<Out>, stream::Stream<Side>) {
    <stream::KeyedStream<K, T>>::transform_with_side::<Out, Side>(a, b, c)
}

fn keyed_stream_aggregate_combined<K: stream::Key + stream::Data, T: stream::Data, A: stream::Aggregate<T>>(
    a: &stream::KeyedStream<K, T>,
    b: &str,
    c: A,
) -> stream::Stream<(K, A::Out)> {
    <stream::KeyedStream<K, T>>::aggregate_combined::<A>(a, b, c)
}

fn keyed_stream_window<K: stream::Key, T: stream::Data, W: stream::WindowAssigner<T>>(
    a: &stream::KeyedStream<K, T>,
    b: W,
) -> stream::WindowedStream<K, T, W, W::Trigger> {
    <stream::KeyedStream<K, T>>::window::<W>(a, b)
}

fn lane_watermarks_advance(
    a: &mut stream::LaneWatermarks,
    b: Option<stream::Lane<'_>>,
    c: stream::Timestamp,
) -> stream::Timestamp {
    stream::LaneWatermarks::advance(a, b, c)
}

fn list_cursor_next<V: stream::Data>(
    a: &mut stream::ListCursor<V>,
    b: &mut impl stream::StateContext,
) -> stream::Result<Option<V>> {
    <stream::ListCursor<V>>::next(a, b)
}

fn list_state_push<V: stream::Data>(a: &stream::ListState<V>, b: &mut impl stream::StateContext, c: V) {
    <stream::ListState<V>>::push(a, b, c)
}

fn list_state_cursor<V: stream::Data>(a: &stream::ListState<V>) -> stream::ListCursor<V> {
    <stream::ListState<V>>::cursor(a)
}

fn list_state_to_vec<V: stream::Data>(
    a: &stream::ListState<V>,
    b: &mut impl stream::StateContext,
) -> stream::Result<Vec<V>> {
    <stream::ListState<V>>::to_vec(a, b)
}

fn list_state_take<V: stream::Data>(
    a: &stream::ListState<V>,
    b: &mut impl stream::StateContext,
) -> stream::Result<Vec<V>> {
    <stream::ListState<V>>::take(a, b)
}

fn list_state_replace<V: stream::Data>(
    a: &stream::ListState<V>,
    b: &mut impl stream::StateContext,
    c: impl IntoIterator<Item = V>,
) {
    <stream::ListState<V>>::replace(a, b, c)
}

fn list_state_len<V: stream::Data>(a: &stream::ListState<V>, b: &mut impl stream::StateContext) -> stream::Result<u64> {
    <stream::ListState<V>>::len(a, b)
}

fn list_state_is_empty<V: stream::Data>(
    a: &stream::ListState<V>,
    b: &mut impl stream::StateContext,
) -> stream::Result<bool> {
    <stream::ListState<V>>::is_empty(a, b)
}

fn list_state_clear<V: stream::Data>(a: &stream::ListState<V>, b: &mut impl stream::StateContext) {
    <stream::ListState<V>>::clear(a, b)
}

const _: Duration = stream::MINUTE;

fn map_cursor_next<K: stream::Key, V: stream::Data>(
    a: &mut stream::MapCursor<K, V>,
    b: &mut impl stream::StateContext,
) -> stream::Result<Option<(K, V)>> {
    <stream::MapCursor<K, V>>::next(a, b)
}

fn map_state_get<K: stream::Key, V: stream::Data>(
    a: &stream::MapState<K, V>,
    b: &mut impl stream::StateContext,
    c: &K,
) -> stream::Result<Option<V>> {
    <stream::MapState<K, V>>::get(a, b, c)
}

fn map_state_contains_key<K: stream::Key, V: stream::Data>(
    a: &stream::MapState<K, V>,
    b: &mut impl stream::StateContext,
    c: &K,
) -> stream::Result<bool> {
    <stream::MapState<K, V>>::contains_key(a, b, c)
}

fn map_state_insert<K: stream::Key, V: stream::Data>(
    a: &stream::MapState<K, V>,
    b: &mut impl stream::StateContext,
    c: &K,
    d: V,
) {
    <stream::MapState<K, V>>::insert(a, b, c, d)
}

fn map_state_remove<K: stream::Key, V: stream::Data>(
    a: &stream::MapState<K, V>,
    b: &mut impl stream::StateContext,
    c: &K,
) {
    <stream::MapState<K, V>>::remove(a, b, c)
}

fn map_state_cursor<K: stream::Key, V: stream::Data>(a: &stream::MapState<K, V>) -> stream::MapCursor<K, V> {
    <stream::MapState<K, V>>::cursor(a)
}

fn map_state_cursor_from<K: stream::Key, V: stream::Data>(
    a: &stream::MapState<K, V>,
    b: &K,
) -> stream::MapCursor<K, V> {
    <stream::MapState<K, V>>::cursor_from(a, b)
}

fn map_state_to_vec<K: stream::Key, V: stream::Data>(
    a: &stream::MapState<K, V>,
    b: &mut impl stream::StateContext,
) -> stream::Result<Vec<(K, V)>> {
    <stream::MapState<K, V>>::to_vec(a, b)
}

fn map_state_is_empty<K: stream::Key, V: stream::Data>(
    a: &stream::MapState<K, V>,
    b: &mut impl stream::StateContext,
) -> stream::Result<bool> {
    <stream::MapState<K, V>>::is_empty(a, b)
}

fn map_state_clear<K: stream::Key, V: stream::Data>(a: &stream::MapState<K, V>, b: &mut impl stream::StateContext) {
    <stream::MapState<K, V>>::clear(a, b)
}

fn matched_events<'a, T>(a: &stream::Matched<'a, T>, b: &str) -> impl DoubleEndedIterator<Item = &'a T> {
    <stream::Matched<'a, T>>::events(a, b)
}

fn matched_first<'a, T>(a: &stream::Matched<'a, T>, b: &str) -> Option<&'a T> {
    <stream::Matched<'a, T>>::first(a, b)
}

fn matched_last<'a, T>(a: &stream::Matched<'a, T>, b: &str) -> Option<&'a T> {
    <stream::Matched<'a, T>>::last(a, b)
}

fn matched_all<'a, T>(a: &stream::Matched<'a, T>) -> impl DoubleEndedIterator<Item = &'a T> {
    <stream::Matched<'a, T>>::all(a)
}

fn metrics_count(a: &mut stream::Metrics, b: &str, c: u64) {
    stream::Metrics::count(a, b, c)
}

fn metrics_gauge(a: &mut stream::Metrics, b: &str, c: f64) {
    stream::Metrics::gauge(a, b, c)
}

fn metrics_counters(a: &stream::Metrics) -> &[(String, u64)] {
    stream::Metrics::counters(a)
}

fn metrics_gauges(a: &stream::Metrics) -> &[(String, f64)] {
    stream::Metrics::gauges(a)
}

fn metrics_add(a: &mut stream::Metrics, b: &stream::Metrics) {
    stream::Metrics::add(a, b)
}

fn number_widen<This: stream::Number>(a: This) -> This::Total {
    <This as stream::Number>::widen(a)
}

fn operator_states_list<V: stream::Data>(a: &mut stream::OperatorStates, b: &str) -> stream::ListState<V> {
    stream::OperatorStates::list::<V>(a, b)
}

fn operator_states_union_list<V: stream::Data>(a: &mut stream::OperatorStates, b: &str) -> stream::ListState<V> {
    stream::OperatorStates::union_list::<V>(a, b)
}

fn operator_states_side_output<S: stream::Data>(a: &mut stream::OperatorStates, b: &str) -> stream::SideOutput<S> {
    stream::OperatorStates::side_output::<S>(a, b)
}

fn parsed_new<S: stream::Source, T>(
    a: S,
    b: impl Fn(&S::Event) -> stream::Result<T> + Send + Sync + 'static,
) -> stream::Parsed<S, T> {
    <stream::Parsed<S, T>>::new(a, b)
}

fn pattern_begin<T>(a: &str) -> stream::Pattern<T> {
    <stream::Pattern<T>>::begin(a)
}

fn pattern_next<T>(a: stream::Pattern<T>, b: &str) -> stream::Pattern<T> {
    <stream::Pattern<T>>::next(a, b)
}

fn pattern_followed_by<T>(a: stream::Pattern<T>, b: &str) -> stream::Pattern<T> {
    <stream::Pattern<T>>::followed_by(a, b)
}

fn pattern_not_next<T>(a: stream::Pattern<T>, b: &str) -> stream::Pattern<T> {
    <stream::Pattern<T>>::not_next(a, b)
}

fn pattern_not_followed_by<T>(a: stream::Pattern<T>, b: &str) -> stream::Pattern<T> {
    <stream::Pattern<T>>::not_followed_by(a, b)
}

fn pattern_when<T>(a: stream::Pattern<T>, b: impl Fn(&T) -> bool + Send + Sync + 'static) -> stream::Pattern<T> {
    <stream::Pattern<T>>::when(a, b)
}

fn pattern_when_matched<T>(
    a: stream::Pattern<T>,
    b: impl Fn(&T, &stream::Matched<'_, T>) -> bool + Send + Sync + 'static,
) -> stream::Pattern<T> {
    <stream::Pattern<T>>::when_matched(a, b)
}

fn pattern_repeat<T>(a: stream::Pattern<T>, b: impl RangeBounds<u32>) -> stream::Pattern<T> {
    <stream::Pattern<T>>::repeat(a, b)
}

fn pattern_times<T>(a: stream::Pattern<T>, b: u32) -> stream::Pattern<T> {
    <stream::Pattern<T>>::times(a, b)
}

fn pattern_optional<T>(a: stream::Pattern<T>) -> stream::Pattern<T> {
    <stream::Pattern<T>>::optional(a)
}

fn pattern_consecutive<T>(a: stream::Pattern<T>) -> stream::Pattern<T> {
    <stream::Pattern<T>>::consecutive(a)
}

fn pattern_reluctant<T>(a: stream::Pattern<T>) -> stream::Pattern<T> {
    <stream::Pattern<T>>::reluctant(a)
}

fn pattern_within<T>(a: stream::Pattern<T>, b: Duration) -> stream::Pattern<T> {
    <stream::Pattern<T>>::within(a, b)
}

fn pattern_after_match<T>(a: stream::Pattern<T>, b: stream::AfterMatch) -> stream::Pattern<T> {
    <stream::Pattern<T>>::after_match(a, b)
}

fn pattern_processing_time<T>(a: stream::Pattern<T>) -> stream::Pattern<T> {
    <stream::Pattern<T>>::processing_time(a)
}

fn pattern_match_events<'this, K, T>(a: &'this stream::PatternMatch<K, T>, b: &str) -> &'this [T] {
    <stream::PatternMatch<K, T>>::events(a, b)
}

fn pipeline_migrate_state<'this, Old: stream::Data, New: stream::Data>(
    a: &'this stream::Pipeline,
    b: &str,
    c: &str,
    d: u16,
    e: impl Fn(Old) -> New + Send + Sync + 'static,
) -> &'this stream::Pipeline {
    stream::Pipeline::migrate_state::<Old, New>(a, b, c, d, e)
}

fn pipeline_new() -> stream::Pipeline {
    stream::Pipeline::new()
}

fn pipeline_on_error(a: &stream::Pipeline, b: stream::ErrorPolicy) -> &stream::Pipeline {
    stream::Pipeline::on_error(a, b)
}

fn pipeline_commit_interval(a: &stream::Pipeline, b: Duration) -> &stream::Pipeline {
    stream::Pipeline::commit_interval(a, b)
}

fn pipeline_refuse(a: &stream::Pipeline, b: impl Into<stream::Error>) {
    stream::Pipeline::refuse(a, b)
}

fn pipeline_build(a: &stream::Pipeline) -> stream::Result<stream::engine::Dataflow> {
    stream::Pipeline::build(a)
}

fn pipeline_plan(a: &stream::Pipeline) -> stream::Result<String> {
    stream::Pipeline::plan(a)
}

fn pipeline_source<S: stream::Source<Event: stream::Data>>(
    a: &stream::Pipeline,
    b: &str,
    c: S,
) -> stream::SourceStream<S::Event> {
    stream::Pipeline::source::<S>(a, b, c)
}

fn pipeline_push<T: stream::Data>(a: &stream::Pipeline, b: &str) -> stream::SourceStream<T> {
    stream::Pipeline::push::<T>(a, b)
}

fn process_on_event<T, This: stream::Process<T>>(
    a: &mut This,
    b: T,
    c: &mut stream::Unkeyed<'_, This::Out>,
) -> stream::Result<()> {
    <This as stream::Process<T>>::on_event(a, b, c)
}

fn process_on_timer<T, This: stream::Process<T>>(
    a: &mut This,
    b: stream::Timestamp,
    c: &mut stream::Unkeyed<'_, This::Out>,
) -> stream::Result<()> {
    <This as stream::Process<T>>::on_timer(a, b, c)
}

fn process_on_processing_timer<T, This: stream::Process<T>>(
    a: &mut This,
    b: stream::Timestamp,
    c: &mut stream::Unkeyed<'_, This::Out>,
) -> stream::Result<()> {
    <This as stream::Process<T>>::on_processing_timer(a, b, c)
}

fn process_on_end<T, This: stream::Process<T>>(
    a: &mut This,
    b: &mut stream::Unkeyed<'_, This::Out>,
) -> stream::Result<()> {
    <This as stream::Process<T>>::on_end(a, b)
}

fn process_stream_side_output<T: stream::Data, S: stream::Data>(
    a: &stream::ProcessStream<T>,
    b: &str,
) -> stream::Stream<S> {
    <stream::ProcessStream<T>>::side_output::<S>(a, b)
}

fn purging_trigger_of<G>(a: G) -> stream::PurgingTrigger<G> {
    <stream::PurgingTrigger<G>>::of(a)
}

fn reducing_state_add<V: stream::Data>(a: &stream::ReducingState<V>, b: &mut impl stream::StateContext, c: V) {
    <stream::ReducingState<V>>::add(a, b, c)
}

fn reducing_state_get<'c, V: stream::Data>(
    a: &stream::ReducingState<V>,
    b: &'c mut impl stream::StateContext,
) -> stream::Result<Option<&'c V>> {
    <stream::ReducingState<V>>::get(a, b)
}

fn reducing_state_take<V: stream::Data>(
    a: &stream::ReducingState<V>,
    b: &mut impl stream::StateContext,
) -> stream::Result<Option<V>> {
    <stream::ReducingState<V>>::take(a, b)
}

fn reducing_state_clear<V: stream::Data>(a: &stream::ReducingState<V>, b: &mut impl stream::StateContext) {
    <stream::ReducingState<V>>::clear(a, b)
}

fn result<T, E>(a: &stream::Result<T, E>) {
    is::<Result<T, E>>(a)
}

const _: Duration = stream::SECOND;

fn sessions_with_gap(a: Duration) -> stream::Sessions {
    stream::Sessions::with_gap(a)
}

fn sessions_processing_time(a: stream::Sessions) -> stream::Sessions {
    stream::Sessions::processing_time(a)
}

fn side_output_emit<S: stream::Data>(a: &stream::SideOutput<S>, b: &mut stream::StageContext<'_>, c: S) {
    <stream::SideOutput<S>>::emit(a, b, c)
}

fn sink_describe<T, This: stream::Sink<T>>(a: &This) -> String {
    <This as stream::Sink<T>>::describe(a)
}

fn sink_linger<T, This: stream::Sink<T>>(a: &This) -> Duration {
    <This as stream::Sink<T>>::linger(a)
}

fn sink_needs_event_time<T, This: stream::Sink<T>>(a: &This) -> bool {
    <This as stream::Sink<T>>::needs_event_time(a)
}

fn sink_publish<T, This: stream::Sink<T>>(
    a: &This,
    b: &stream::BatchId,
    c: Vec<(stream::Timestamp, T)>,
) -> stream::Result<()> {
    <This as stream::Sink<T>>::publish(a, b, c)
}

fn sliding_of(a: Duration, b: Duration) -> stream::Sliding {
    stream::Sliding::of(a, b)
}

fn sliding_offset(a: stream::Sliding, b: Duration) -> stream::Sliding {
    stream::Sliding::offset(a, b)
}

fn sliding_processing_time(a: stream::Sliding) -> stream::Sliding {
    stream::Sliding::processing_time(a)
}

fn source_describe<This: stream::Source>(a: &This) -> String {
    <This as stream::Source>::describe(a)
}

fn source_splits<This: stream::Source>(a: &This) -> u32 {
    <This as stream::Source>::splits(a)
}

fn source_open<This: stream::Source>(
    a: &This,
    b: u32,
    c: Option<&[u8]>,
) -> stream::Result<Box<dyn stream::SplitReader<This::Event>>> {
    <This as stream::Source>::open(a, b, c)
}

fn source_stream_event_time<T: stream::Data>(
    a: &stream::SourceStream<T>,
    b: impl Fn(&T) -> stream::Timestamp + Send + Sync + 'static,
    c: impl stream::WatermarkGenerator<T>,
) -> stream::SourceStream<T> {
    <stream::SourceStream<T>>::event_time(a, b, c)
}

fn source_stream_ingestion_time<T: stream::Data>(a: &stream::SourceStream<T>) -> stream::SourceStream<T> {
    <stream::SourceStream<T>>::ingestion_time(a)
}

fn source_stream_idle_after<T: stream::Data>(a: &stream::SourceStream<T>, b: Duration) -> stream::SourceStream<T> {
    <stream::SourceStream<T>>::idle_after(a, b)
}

fn split_reader_next<T, This: stream::SplitReader<T>>(
    a: &mut This,
    b: stream::Timestamp,
) -> stream::Result<stream::Next<T>> {
    <This as stream::SplitReader<T>>::next(a, b)
}

fn split_reader_checkpoint<T, This: stream::SplitReader<T>>(a: &This) -> stream::Result<Vec<u8>> {
    <This as stream::SplitReader<T>>::checkpoint(a)
}

fn split_reader_location<T, This: stream::SplitReader<T>>(a: &This) -> String {
    <This as stream::SplitReader<T>>::location(a)
}

fn split_reader_progress<T, This: stream::SplitReader<T>>(a: &This) -> Option<stream::Progress> {
    <This as stream::SplitReader<T>>::progress(a)
}

fn split_reader_holds_watermark<T, This: stream::SplitReader<T>>(a: &This) -> bool {
    <This as stream::SplitReader<T>>::holds_watermark(a)
}

fn split_reader_lane<T, This: stream::SplitReader<T>>(a: &This) -> Option<stream::Lane<'_>> {
    <This as stream::SplitReader<T>>::lane(a)
}

fn stage_context_time(a: &stream::StageContext<'_>) -> stream::Timestamp {
    <stream::StageContext<'_>>::time(a)
}

fn stage_context_watermark(a: &stream::StageContext<'_>) -> stream::Timestamp {
    <stream::StageContext<'_>>::watermark(a)
}

fn stage_context_is_late(a: &stream::StageContext<'_>) -> bool {
    <stream::StageContext<'_>>::is_late(a)
}

fn stage_context_now(a: &stream::StageContext<'_>) -> stream::Timestamp {
    <stream::StageContext<'_>>::now(a)
}

fn stage_context_metrics<'this>(a: &'this mut stream::StageContext<'_>) -> &'this mut stream::Metrics {
    <stream::StageContext<'_>>::metrics(a)
}

fn stage_context_lookup<V: DeserializeOwned>(
    a: &stream::StageContext<'_>,
    b: &str,
    c: &impl stream::Key,
) -> stream::Result<Option<V>> {
    <stream::StageContext<'_>>::lookup::<V>(a, b, c)
}

fn stream_lookup<T: stream::Data, K: stream::Key, V: DeserializeOwned + 'static, Out: stream::Data>(
    a: &stream::Stream<T>,
    b: &str,
    c: &str,
    d: impl Fn(&T) -> K + Send + Sync + 'static,
    e: impl Fn(T, Option<V>) -> Out + Send + Sync + 'static,
) -> stream::Stream<Out> {
    <stream::Stream<T>>::lookup::<K, V, Out>(a, b, c, d, e)
}

fn stream_lookup_replicated<T: stream::Data, K: stream::Key, V: DeserializeOwned + 'static, Out: stream::Data>(
    a: &stream::Stream<T>,
    b: &str,
    c: &str,
    d: impl Fn(&T) -> K + Send + Sync + 'static,
    e: impl Fn(T, Option<V>) -> Out + Send + Sync + 'static,
) -> stream::Stream<Out> {
    <stream::Stream<T>>::lookup_replicated::<K, V, Out>(a, b, c, d, e)
}

fn stream_broadcast<B: stream::Data>(a: &stream::Stream<B>) -> stream::BroadcastStream<B> {
    <stream::Stream<B>>::broadcast(a)
}

fn stream_process<T: stream::Data, P: stream::Process<T>>(
    a: &stream::Stream<T>,
    b: &str,
    c: impl Fn(&mut stream::OperatorStates) -> P + Send + Sync + 'static,
) -> stream::ProcessStream<P::Out> {
    <stream::Stream<T>>::process::<P>(a, b, c)
}

fn stream_sink<T: stream::Data, Marker>(a: &stream::Stream<T>, b: &str, c: impl stream::IntoSink<T, Marker>) {
    <stream::Stream<T>>::sink::<Marker>(a, b, c)
}

fn stream_pipeline<T: stream::Data>(a: &stream::Stream<T>) -> &stream::Pipeline {
    <stream::Stream<T>>::pipeline(a)
}

fn stream_map<T: stream::Data, U: stream::Data>(
    a: &stream::Stream<T>,
    b: impl Fn(T) -> U + Send + Sync + 'static,
) -> stream::Stream<U> {
    <stream::Stream<T>>::map::<U>(a, b)
}

fn stream_try_map<T: stream::Data, U: stream::Data>(
    a: &stream::Stream<T>,
    b: impl Fn(T) -> stream::Result<U> + Send + Sync + 'static,
) -> stream::Stream<U> {
    <stream::Stream<T>>::try_map::<U>(a, b)
}

fn stream_filter<T: stream::Data>(
    a: &stream::Stream<T>,
    b: impl Fn(&T) -> bool + Send + Sync + 'static,
) -> stream::Stream<T> {
    <stream::Stream<T>>::filter(a, b)
}

fn stream_flat_map<T: stream::Data, U: stream::Data, I>(
    a: &stream::Stream<T>,
    b: impl Fn(T) -> I + Send + Sync + 'static,
) -> stream::Stream<U>
where
    I: IntoIterator<Item = U>,
{
    <stream::Stream<T>>::flat_map::<U, I>(a, b)
}

fn stream_inspect<T: stream::Data>(
    a: &stream::Stream<T>,
    b: impl Fn(&T, &mut stream::Metrics) + Send + Sync + 'static,
) -> stream::Stream<T> {
    <stream::Stream<T>>::inspect(a, b)
}

fn stream_union<T: stream::Data>(a: &stream::Stream<T>, b: &stream::Stream<T>) -> stream::Stream<T> {
    <stream::Stream<T>>::union(a, b)
}

fn stream_spread<T: stream::Data>(a: &stream::Stream<T>) -> stream::Stream<T> {
    <stream::Stream<T>>::spread(a)
}

fn stream_key_by<T: stream::Data, K: stream::Key>(
    a: &stream::Stream<T>,
    b: impl Fn(&T) -> K + Send + Sync + 'static,
) -> stream::KeyedStream<K, T> {
    <stream::Stream<T>>::key_by::<K>(a, b)
}

fn stream_has_event_time<T: stream::Data>(a: &stream::Stream<T>) -> bool {
    <stream::Stream<T>>::has_event_time(a)
}

fn stream_has_watermarks<T: stream::Data>(a: &stream::Stream<T>) -> bool {
    <stream::Stream<T>>::has_watermarks(a)
}

fn stream_require_event_time<T: stream::Data>(a: &stream::Stream<T>, b: &str, c: &str) {
    <stream::Stream<T>>::require_event_time(a, b, c)
}

fn stream_transform<T: stream::Data, Out: stream::Data>(
    a: &stream::Stream<T>,
    b: &str,
    c: stream::engine::Routing,
    d: stream::StageSpec<Out>,
) -> stream::Stream<Out> {
    <stream::Stream<T>>::transform::<Out>(a, b, c, d)
}

fn subscription_new() -> stream::Subscription {
    stream::Subscription::new()
}

fn time_join_matching<K: stream::Key, L: stream::Data, R: stream::Data>(
    a: stream::TimeJoin<K, L, R>,
    b: impl Fn(&L, &R) -> bool + Send + Sync + 'static,
) -> stream::TimeJoin<K, L, R> {
    <stream::TimeJoin<K, L, R>>::matching(a, b)
}

fn time_join_inner<K: stream::Key, L: stream::Data, R: stream::Data>(
    a: stream::TimeJoin<K, L, R>,
    b: &str,
) -> stream::Stream<(L, R)> {
    <stream::TimeJoin<K, L, R>>::inner(a, b)
}

fn time_join_left_outer<K: stream::Key, L: stream::Data, R: stream::Data>(
    a: stream::TimeJoin<K, L, R>,
    b: &str,
) -> stream::Stream<(L, Option<R>)> {
    <stream::TimeJoin<K, L, R>>::left_outer(a, b)
}

fn time_join_right_outer<K: stream::Key, L: stream::Data, R: stream::Data>(
    a: stream::TimeJoin<K, L, R>,
    b: &str,
) -> stream::Stream<(Option<L>, R)> {
    <stream::TimeJoin<K, L, R>>::right_outer(a, b)
}

fn time_join_full_outer<K: stream::Key, L: stream::Data, R: stream::Data>(
    a: stream::TimeJoin<K, L, R>,
    b: &str,
) -> stream::Stream<(Option<L>, Option<R>)> {
    <stream::TimeJoin<K, L, R>>::full_outer(a, b)
}

fn timestamp_min() -> stream::Timestamp {
    stream::Timestamp::MIN
}

fn timestamp_max() -> stream::Timestamp {
    stream::Timestamp::MAX
}

fn timestamp_previous(a: stream::Timestamp) -> stream::Timestamp {
    stream::Timestamp::previous(a)
}

fn to_map_new(a: impl Into<String>) -> stream::ToMap {
    stream::ToMap::new(a)
}

fn to_map_codec(a: stream::ToMap, b: stream::MapCodec) -> stream::ToMap {
    stream::ToMap::codec(a, b)
}

fn to_map_deleting(a: stream::ToMap) -> stream::ToMapDeleting {
    stream::ToMap::deleting(a)
}

fn total_plus<This: stream::Total>(a: This, b: This) -> Option<This> {
    <This as stream::Total>::plus(a, b)
}

fn total_to_f64<This: stream::Total>(a: This) -> f64 {
    <This as stream::Total>::to_f64(a)
}

fn total_put<This: stream::Total>(a: This, b: &mut Vec<u8>) {
    <This as stream::Total>::put(a, b)
}

fn total_take<This: stream::Total>(a: &mut &[u8]) -> Option<This> {
    <This as stream::Total>::take(a)
}

fn trigger_on_event<T, This: stream::Trigger<T>>(
    a: &This,
    b: &mut This::State,
    c: &T,
    d: &mut stream::TriggerContext<'_>,
) -> stream::Result<stream::TriggerAction> {
    <This as stream::Trigger<T>>::on_event(a, b, c, d)
}

fn trigger_on_timer<T, This: stream::Trigger<T>>(
    a: &This,
    b: &mut This::State,
    c: stream::TimeDomain,
    d: &mut stream::TriggerContext<'_>,
) -> stream::Result<stream::TriggerAction> {
    <This as stream::Trigger<T>>::on_timer(a, b, c, d)
}

fn trigger_merge<T, This: stream::Trigger<T>>(a: &This, b: &mut This::State, c: This::State) {
    <This as stream::Trigger<T>>::merge(a, b, c)
}

fn trigger_needs_event_time<T, This: stream::Trigger<T>>(a: &This) -> bool {
    <This as stream::Trigger<T>>::needs_event_time(a)
}

fn trigger_check<T, This: stream::Trigger<T>>(a: &This) -> stream::Result<()> {
    <This as stream::Trigger<T>>::check(a)
}

fn trigger_describe<T, This: stream::Trigger<T>>(a: &This) -> String {
    <This as stream::Trigger<T>>::describe(a)
}

fn trigger_action_fire_if(a: bool) -> stream::TriggerAction {
    stream::TriggerAction::fire_if(a)
}

fn trigger_context_window(a: &stream::TriggerContext<'_>) -> stream::Window {
    <stream::TriggerContext<'_>>::window(a)
}

fn trigger_context_domain(a: &stream::TriggerContext<'_>) -> stream::TimeDomain {
    <stream::TriggerContext<'_>>::domain(a)
}

fn trigger_context_time(a: &stream::TriggerContext<'_>) -> stream::Timestamp {
    <stream::TriggerContext<'_>>::time(a)
}

fn trigger_context_watermark(a: &stream::TriggerContext<'_>) -> stream::Timestamp {
    <stream::TriggerContext<'_>>::watermark(a)
}

fn trigger_context_now(a: &stream::TriggerContext<'_>) -> stream::Timestamp {
    <stream::TriggerContext<'_>>::now(a)
}

fn trigger_context_has_ended(a: &stream::TriggerContext<'_>) -> bool {
    <stream::TriggerContext<'_>>::has_ended(a)
}

fn trigger_context_set_timer(a: &mut stream::TriggerContext<'_>, b: stream::TimeDomain, c: stream::Timestamp) {
    <stream::TriggerContext<'_>>::set_timer(a, b, c)
}

fn trigger_context_delete_timer(a: &mut stream::TriggerContext<'_>, b: stream::TimeDomain, c: stream::Timestamp) {
    <stream::TriggerContext<'_>>::delete_timer(a, b, c)
}

fn tumbling_of(a: Duration) -> stream::Tumbling {
    stream::Tumbling::of(a)
}

fn tumbling_offset(a: stream::Tumbling, b: Duration) -> stream::Tumbling {
    stream::Tumbling::offset(a, b)
}

fn tumbling_processing_time(a: stream::Tumbling) -> stream::Tumbling {
    stream::Tumbling::processing_time(a)
}

fn unkeyed_emit<Out>(a: &mut stream::Unkeyed<'_, Out>, b: Out) {
    <stream::Unkeyed<'_, Out>>::emit(a, b)
}

fn unkeyed_set_timer<Out>(a: &mut stream::Unkeyed<'_, Out>, b: stream::Timestamp) {
    <stream::Unkeyed<'_, Out>>::set_timer(a, b)
}

fn unkeyed_delete_timer<Out>(a: &mut stream::Unkeyed<'_, Out>, b: stream::Timestamp) {
    <stream::Unkeyed<'_, Out>>::delete_timer(a, b)
}

fn unkeyed_set_processing_timer<Out>(a: &mut stream::Unkeyed<'_, Out>, b: stream::Timestamp) {
    <stream::Unkeyed<'_, Out>>::set_processing_timer(a, b)
}

fn unkeyed_delete_processing_timer<Out>(a: &mut stream::Unkeyed<'_, Out>, b: stream::Timestamp) {
    <stream::Unkeyed<'_, Out>>::delete_processing_timer(a, b)
}

fn value_state_get<'c, V: stream::Data>(
    a: &stream::ValueState<V>,
    b: &'c mut impl stream::StateContext,
) -> stream::Result<Option<&'c V>> {
    <stream::ValueState<V>>::get(a, b)
}

fn value_state_get_or_insert_with<'c, V: stream::Data>(
    a: &stream::ValueState<V>,
    b: &'c mut impl stream::StateContext,
    c: impl FnOnce() -> V,
) -> stream::Result<&'c mut V> {
    <stream::ValueState<V>>::get_or_insert_with(a, b, c)
}

fn value_state_get_or_default<'c, V: stream::Data>(
    a: &stream::ValueState<V>,
    b: &'c mut impl stream::StateContext,
) -> stream::Result<&'c mut V>
where
    V: Default,
{
    <stream::ValueState<V>>::get_or_default(a, b)
}

fn value_state_set<V: stream::Data>(a: &stream::ValueState<V>, b: &mut impl stream::StateContext, c: V) {
    <stream::ValueState<V>>::set(a, b, c)
}

fn value_state_take<V: stream::Data>(
    a: &stream::ValueState<V>,
    b: &mut impl stream::StateContext,
) -> stream::Result<Option<V>> {
    <stream::ValueState<V>>::take(a, b)
}

fn value_state_take_if<V: stream::Data>(
    a: &stream::ValueState<V>,
    b: &mut impl stream::StateContext,
    c: impl FnOnce(&V) -> bool,
) -> stream::Result<Option<V>> {
    <stream::ValueState<V>>::take_if(a, b, c)
}

fn value_state_clear<V: stream::Data>(a: &stream::ValueState<V>, b: &mut impl stream::StateContext) {
    <stream::ValueState<V>>::clear(a, b)
}

fn watermark_generator_on_event<T, This: stream::WatermarkGenerator<T>>(
    a: &This,
    b: &mut This::State,
    c: &T,
    d: stream::Timestamp,
) -> Option<stream::Timestamp> {
    <This as stream::WatermarkGenerator<T>>::on_event(a, b, c, d)
}

fn watermark_generator_advances<T, This: stream::WatermarkGenerator<T>>(a: &This) -> bool {
    <This as stream::WatermarkGenerator<T>>::advances(a)
}

fn watermark_generator_describe<T, This: stream::WatermarkGenerator<T>>(a: &This) -> String {
    <This as stream::WatermarkGenerator<T>>::describe(a)
}

fn window_global() -> stream::Window {
    stream::Window::GLOBAL
}

fn window_assigner_assign<T, This: stream::WindowAssigner<T>>(
    a: &This,
    b: &T,
    c: stream::Timestamp,
    d: &mut Vec<stream::Window>,
) {
    <This as stream::WindowAssigner<T>>::assign(a, b, c, d)
}

fn window_assigner_trigger<T, This: stream::WindowAssigner<T>>(a: &This) -> This::Trigger {
    <This as stream::WindowAssigner<T>>::trigger(a)
}

fn window_assigner_domain<T, This: stream::WindowAssigner<T>>(a: &This) -> Option<stream::TimeDomain> {
    <This as stream::WindowAssigner<T>>::domain(a)
}

fn window_assigner_merges<T, This: stream::WindowAssigner<T>>(a: &This) -> bool {
    <This as stream::WindowAssigner<T>>::merges(a)
}

fn window_assigner_as_sliding<T, This: stream::WindowAssigner<T>>(a: &This) -> Option<stream::Sliding> {
    <This as stream::WindowAssigner<T>>::as_sliding(a)
}

fn window_assigner_check<T, This: stream::WindowAssigner<T>>(a: &This) -> stream::Result<()> {
    <This as stream::WindowAssigner<T>>::check(a)
}

fn window_assigner_describe<T, This: stream::WindowAssigner<T>>(a: &This) -> String {
    <This as stream::WindowAssigner<T>>::describe(a)
}

fn windowed_stream_trigger<
    K: stream::Key + stream::Data,
    T: stream::Data,
    W: stream::WindowAssigner<T>,
    G: stream::Trigger<T>,
    H: stream::Trigger<T>,
>(
    a: stream::WindowedStream<K, T, W, G>,
    b: H,
) -> stream::WindowedStream<K, T, W, H> {
    <stream::WindowedStream<K, T, W, G>>::trigger::<H>(a, b)
}

fn windowed_stream_allowed_lateness<
    K: stream::Key + stream::Data,
    T: stream::Data,
    W: stream::WindowAssigner<T>,
    G: stream::Trigger<T>,
>(
    a: stream::WindowedStream<K, T, W, G>,
    b: Duration,
) -> stream::WindowedStream<K, T, W, G> {
    <stream::WindowedStream<K, T, W, G>>::allowed_lateness(a, b)
}

fn windowed_stream_aggregate<
    K: stream::Key + stream::Data,
    T: stream::Data,
    W: stream::WindowAssigner<T>,
    G: stream::Trigger<T>,
    A: stream::Aggregate<T>,
>(
    a: stream::WindowedStream<K, T, W, G>,
    b: &str,
    c: A,
) -> stream::Stream<stream::Windowed<K, A::Out>> {
    <stream::WindowedStream<K, T, W, G>>::aggregate::<A>(a, b, c)
}

fn windowed_stream_aggregate_with_late<
    K: stream::Key + stream::Data,
    T: stream::Data,
    W: stream::WindowAssigner<T>,
    G: stream::Trigger<T>,
    A: stream::Aggregate<T>,
>(
    a: stream::WindowedStream<K, T, W, G>,
    b: &str,
    c: A,
) -> (stream::Stream<stream::Windowed<K, A::Out>>, stream::Stream<T>) {
    <stream::WindowedStream<K, T, W, G>>::aggregate_with_late::<A>(a, b, c)
}

fn windowed_stream_aggregate_combined<
    K: stream::Key + stream::Data,
    T: stream::Data,
    W: stream::WindowAssigner<T>,
    G: stream::Trigger<T>,
    A: stream::Aggregate<T>,
>(
    a: stream::WindowedStream<K, T, W, G>,
    b: &str,
    c: A,
) -> stream::Stream<stream::Windowed<K, A::Out>> {
    <stream::WindowedStream<K, T, W, G>>::aggregate_combined::<A>(a, b, c)
}

fn windowed_stream_reduce<
    K: stream::Key + stream::Data,
    T: stream::Data,
    W: stream::WindowAssigner<T>,
    G: stream::Trigger<T>,
>(
    a: stream::WindowedStream<K, T, W, G>,
    b: &str,
    c: impl Fn(T, T) -> T + Send + Sync + 'static,
) -> stream::Stream<stream::Windowed<K, T>> {
    <stream::WindowedStream<K, T, W, G>>::reduce(a, b, c)
}

fn windowed_stream_reduce_with_late<
    K: stream::Key + stream::Data,
    T: stream::Data,
    W: stream::WindowAssigner<T>,
    G: stream::Trigger<T>,
>(
    a: stream::WindowedStream<K, T, W, G>,
    b: &str,
    c: impl Fn(T, T) -> T + Send + Sync + 'static,
) -> (stream::Stream<stream::Windowed<K, T>>, stream::Stream<T>) {
    <stream::WindowedStream<K, T, W, G>>::reduce_with_late(a, b, c)
}

fn windowed_stream_process<
    K: stream::Key + stream::Data,
    T: stream::Data,
    W: stream::WindowAssigner<T>,
    G: stream::Trigger<T>,
    I: IntoIterator<Item: stream::Data>,
>(
    a: stream::WindowedStream<K, T, W, G>,
    b: &str,
    c: impl Fn(&K, stream::Window, Vec<T>) -> stream::Result<I> + Send + Sync + 'static,
) -> stream::Stream<I::Item> {
    <stream::WindowedStream<K, T, W, G>>::process::<I>(a, b, c)
}

fn windowed_stream_process_with_late<
    K: stream::Key + stream::Data,
    T: stream::Data,
    W: stream::WindowAssigner<T>,
    G: stream::Trigger<T>,
    I: IntoIterator<Item: stream::Data>,
>(
    a: stream::WindowedStream<K, T, W, G>,
    b: &str,
    c: impl Fn(&K, stream::Window, Vec<T>) -> stream::Result<I> + Send + Sync + 'static,
) -> (stream::Stream<I::Item>, stream::Stream<T>) {
    <stream::WindowedStream<K, T, W, G>>::process_with_late::<I>(a, b, c)
}

fn count() -> stream::Count {
    stream::count()
}

fn decode_event<T: DeserializeOwned>(a: &[u8]) -> stream::Result<T> {
    stream::decode_event::<T>(a)
}

fn describe_event<T: Serialize + DeserializeOwned>(a: &stream::engine::Record<'_>) -> String {
    stream::describe_event::<T>(a)
}

fn distinct_count<T, V: Serialize, F: Fn(&T) -> V>(a: F) -> stream::DistinctCount<F> {
    stream::distinct_count::<T, V, F>(a)
}

fn factory<A: DeserializeOwned>(a: impl Fn(&stream::Pipeline, A) + Send + Sync + 'static) -> stream::engine::Factory {
    stream::factory::<A>(a)
}

fn max<T, V: PartialOrd, F: Fn(&T) -> V>(a: F) -> stream::Extreme<F, true> {
    stream::max::<T, V, F>(a)
}

fn mean<T, N: stream::Number, F: Fn(&T) -> N>(a: F) -> stream::Mean<F> {
    stream::mean::<T, N, F>(a)
}

fn min<T, V: PartialOrd, F: Fn(&T) -> V>(a: F) -> stream::Extreme<F, false> {
    stream::min::<T, V, F>(a)
}

fn sum<T, N: stream::Number, F: Fn(&T) -> N>(a: F) -> stream::Sum<F> {
    stream::sum::<T, N, F>(a)
}

fn testing_harness_send_to<T: stream::Data>(
    a: &mut stream::testing::Harness,
    b: &str,
    c: stream::Timestamp,
    d: T,
) -> stream::Result<()> {
    stream::testing::Harness::send_to::<T>(a, b, c, d)
}

fn testing_harness_push<T: stream::Data>(a: &mut stream::testing::Harness, b: &str, c: T) -> stream::Result<()> {
    stream::testing::Harness::push::<T>(a, b, c)
}

fn testing_harness_push_json(a: &mut stream::testing::Harness, b: &str, c: &str) -> stream::Result<()> {
    stream::testing::Harness::push_json(a, b, c)
}

fn testing_harness_advance_watermark(a: &mut stream::testing::Harness, b: stream::Timestamp) -> stream::Result<()> {
    stream::testing::Harness::advance_watermark(a, b)
}

fn testing_harness_advance_watermark_of(
    a: &mut stream::testing::Harness,
    b: &str,
    c: stream::Timestamp,
) -> stream::Result<()> {
    stream::testing::Harness::advance_watermark_of(a, b, c)
}

fn testing_harness_now(a: &stream::testing::Harness) -> stream::Timestamp {
    stream::testing::Harness::now(a)
}

fn testing_harness_set_time(a: &mut stream::testing::Harness, b: stream::Timestamp) -> stream::Result<()> {
    stream::testing::Harness::set_time(a, b)
}

fn testing_harness_advance_time(a: &mut stream::testing::Harness, b: Duration) -> stream::Result<()> {
    stream::testing::Harness::advance_time(a, b)
}

fn testing_harness_end_input(a: &mut stream::testing::Harness) -> stream::Result<()> {
    stream::testing::Harness::end_input(a)
}

fn testing_harness_run_to_end(a: &mut stream::testing::Harness) -> stream::Result<()> {
    stream::testing::Harness::run_to_end(a)
}

fn testing_harness_read(a: &mut stream::testing::Harness, b: &str, c: u64) -> stream::Result<u64> {
    stream::testing::Harness::read(a, b, c)
}

fn testing_harness_put<K: stream::Key, V: stream::Data>(
    a: &mut stream::testing::Harness,
    b: &str,
    c: &K,
    d: &V,
) -> stream::Result<()> {
    stream::testing::Harness::put::<K, V>(a, b, c, d)
}

fn testing_harness_put_as<K: stream::Key, V: stream::Data>(
    a: &mut stream::testing::Harness,
    b: &str,
    c: stream::MapCodec,
    d: &K,
    e: &V,
) -> stream::Result<()> {
    stream::testing::Harness::put_as::<K, V>(a, b, c, d, e)
}

fn testing_harness_replicate(a: &mut stream::testing::Harness, b: &str) {
    stream::testing::Harness::replicate(a, b)
}

fn testing_harness_take<T: stream::Data>(a: &mut stream::testing::Harness, b: &str) -> stream::Result<Vec<T>> {
    stream::testing::Harness::take::<T>(a, b)
}

fn testing_harness_take_timed<T: stream::Data>(
    a: &mut stream::testing::Harness,
    b: &str,
) -> stream::Result<Vec<(stream::Timestamp, T)>> {
    stream::testing::Harness::take_timed::<T>(a, b)
}

fn testing_harness_map<K: stream::Key + Ord, V: DeserializeOwned>(
    a: &mut stream::testing::Harness,
    b: &str,
) -> stream::Result<BTreeMap<K, V>> {
    stream::testing::Harness::map::<K, V>(a, b)
}

fn testing_harness_dead_letters(a: &mut stream::testing::Harness) -> stream::Result<Vec<stream::testing::DeadLetter>> {
    stream::testing::Harness::dead_letters(a)
}

fn testing_harness_state<V: DeserializeOwned>(
    a: &mut stream::testing::Harness,
    b: &str,
    c: &str,
    d: &impl stream::Key,
) -> stream::Result<Option<V>> {
    stream::testing::Harness::state::<V>(a, b, c, d)
}

fn testing_harness_operator_state<V: DeserializeOwned>(
    a: &mut stream::testing::Harness,
    b: &str,
    c: &str,
) -> stream::Result<Vec<V>> {
    stream::testing::Harness::operator_state::<V>(a, b, c)
}

fn testing_harness_state_rows(
    a: &mut stream::testing::Harness,
    b: &str,
    c: &str,
) -> stream::Result<Vec<stream::testing::StateRow>> {
    stream::testing::Harness::state_rows(a, b, c)
}

fn testing_harness_stored_rows(a: &mut stream::testing::Harness, b: &str) -> stream::Result<usize> {
    stream::testing::Harness::stored_rows(a, b)
}

fn testing_harness_largest_step(a: &mut stream::testing::Harness, b: &str) -> stream::Result<usize> {
    stream::testing::Harness::largest_step(a, b)
}

fn testing_harness_late_events(a: &mut stream::testing::Harness, b: &str) -> stream::Result<u64> {
    stream::testing::Harness::late_events(a, b)
}

fn testing_harness_watermark(a: &mut stream::testing::Harness, b: &str) -> stream::Result<stream::Timestamp> {
    stream::testing::Harness::watermark(a, b)
}

fn testing_harness_metrics(a: &mut stream::testing::Harness, b: &str) -> stream::Result<stream::Metrics> {
    stream::testing::Harness::metrics(a, b)
}

fn testing_harness_new(a: impl FnOnce(&stream::Pipeline)) -> stream::Result<stream::testing::Harness> {
    stream::testing::Harness::new(a)
}

fn testing_harness_commit(a: &mut stream::testing::Harness) -> stream::Result<()> {
    stream::testing::Harness::commit(a)
}

fn testing_operator_harness_new<In: stream::Data, Out: stream::Data, S: Into<stream::Stream<Out>>>(
    a: impl FnOnce(stream::Stream<In>) -> S,
) -> stream::Result<stream::testing::OperatorHarness<In, Out>> {
    <stream::testing::OperatorHarness<In, Out>>::new::<S>(a)
}

fn testing_operator_harness_send<In: stream::Data, Out: stream::Data>(
    a: &mut stream::testing::OperatorHarness<In, Out>,
    b: stream::Timestamp,
    c: In,
) -> stream::Result<()> {
    <stream::testing::OperatorHarness<In, Out>>::send(a, b, c)
}

fn testing_operator_harness_output<In: stream::Data, Out: stream::Data>(
    a: &mut stream::testing::OperatorHarness<In, Out>,
) -> stream::Result<Vec<Out>> {
    <stream::testing::OperatorHarness<In, Out>>::output(a)
}

fn testing_operator_harness_timed_output<In: stream::Data, Out: stream::Data>(
    a: &mut stream::testing::OperatorHarness<In, Out>,
) -> stream::Result<Vec<(stream::Timestamp, Out)>> {
    <stream::testing::OperatorHarness<In, Out>>::timed_output(a)
}

fn testing_setup_restoring() -> stream::testing::Setup {
    stream::testing::Setup::restoring()
}

fn testing_setup_batched() -> stream::testing::Setup {
    stream::testing::Setup::batched()
}

fn testing_setup_partitions(a: stream::testing::Setup, b: u32) -> stream::testing::Setup {
    stream::testing::Setup::partitions(a, b)
}

fn testing_setup_both() -> [stream::testing::Setup; 2] {
    stream::testing::Setup::both()
}

fn testing_setup_pipeline(
    a: stream::testing::Setup,
    b: impl FnOnce(&stream::Pipeline),
) -> stream::Result<stream::testing::Harness> {
    stream::testing::Setup::pipeline(a, b)
}

fn testing_setup_dataflow(
    a: stream::testing::Setup,
    b: stream::engine::Dataflow,
) -> stream::Result<stream::testing::Harness> {
    stream::testing::Setup::dataflow(a, b)
}

fn testing_setup_operator<In: stream::Data, Out: stream::Data, S: Into<stream::Stream<Out>>>(
    a: stream::testing::Setup,
    b: impl FnOnce(stream::Stream<In>) -> S,
) -> stream::Result<stream::testing::OperatorHarness<In, Out>> {
    stream::testing::Setup::operator::<In, Out, S>(a, b)
}

fn testing_state_row(a: &stream::testing::StateRow) {
    is::<(Vec<u8>, Vec<u8>, Vec<u8>)>(a)
}

fn testing_input<T: stream::Data>(a: &stream::Pipeline, b: &str) -> stream::Stream<T> {
    stream::testing::input::<T>(a, b)
}
