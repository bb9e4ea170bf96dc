//! The signatures of `stream::engine` in 889cc2e. Generated from its source; nothing may be removed.
#![allow(dead_code, deprecated, clippy::all)]

use super::is;
use bytes::Bytes;
use keystead::stream;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

fn engine_budget_spend(a: &mut stream::engine::Budget, b: usize) {
    stream::engine::Budget::spend(a, b)
}

fn engine_budget_is_spent(a: &stream::engine::Budget) -> bool {
    stream::engine::Budget::is_spent(a)
}

fn engine_budget_postpone(a: &mut stream::engine::Context<'_>, b: stream::engine::Scope<'_>, c: &[u8]) {
    stream::engine::Budget::postpone(a, b, c)
}

fn engine_cache_new<V, C: stream::engine::StateCodec<V>>(a: stream::engine::StateId) -> stream::engine::Cache<V, C> {
    <stream::engine::Cache<V, C>>::new(a)
}

fn engine_cache_get<'this, V, C: stream::engine::StateCodec<V>>(
    a: &'this mut stream::engine::Cache<V, C>,
    b: &stream::engine::Context<'_>,
    c: stream::engine::Scope<'_>,
    d: &[u8],
) -> stream::Result<Option<&'this V>> {
    <stream::engine::Cache<V, C>>::get(a, b, c, d)
}

fn engine_cache_entry<'this, V, C: stream::engine::StateCodec<V>>(
    a: &'this mut stream::engine::Cache<V, C>,
    b: &stream::engine::Context<'_>,
    c: stream::engine::Scope<'_>,
    d: &[u8],
) -> stream::Result<&'this mut Option<V>> {
    <stream::engine::Cache<V, C>>::entry(a, b, c, d)
}

fn engine_cache_flush<V, C: stream::engine::StateCodec<V>>(
    a: &mut stream::engine::Cache<V, C>,
    b: &mut stream::engine::Context<'_>,
) -> stream::Result<()> {
    <stream::engine::Cache<V, C>>::flush(a, b)
}

fn engine_cache_bytes<V, C: stream::engine::StateCodec<V>>(a: &stream::engine::Cache<V, C>) -> usize {
    <stream::engine::Cache<V, C>>::bytes(a)
}

fn engine_context_watermark(a: &stream::engine::Context<'_>) -> stream::Timestamp {
    <stream::engine::Context<'_>>::watermark(a)
}

fn engine_context_now(a: &stream::engine::Context<'_>) -> stream::Timestamp {
    <stream::engine::Context<'_>>::now(a)
}

fn engine_context_output<'this>(a: &'this mut stream::engine::Context<'_>) -> &'this mut stream::engine::Output {
    <stream::engine::Context<'_>>::output(a)
}

fn engine_context_count_late(a: &mut stream::engine::Context<'_>) {
    <stream::engine::Context<'_>>::count_late(a)
}

fn engine_context_continue_in_next_step(a: &mut stream::engine::Context<'_>) {
    <stream::engine::Context<'_>>::continue_in_next_step(a)
}

fn engine_context_set_timer(
    a: &mut stream::engine::Context<'_>,
    b: stream::TimeDomain,
    c: stream::engine::Scope<'_>,
    d: stream::Timestamp,
    e: &[u8],
) {
    <stream::engine::Context<'_>>::set_timer(a, b, c, d, e)
}

fn engine_context_delete_timer(
    a: &mut stream::engine::Context<'_>,
    b: stream::TimeDomain,
    c: stream::engine::Scope<'_>,
    d: stream::Timestamp,
    e: &[u8],
) {
    <stream::engine::Context<'_>>::delete_timer(a, b, c, d, e)
}

fn engine_context_lookup(
    a: &stream::engine::Context<'_>,
    b: &str,
    c: &[u8],
) -> stream::Result<Option<stream::engine::MapValue>> {
    <stream::engine::Context<'_>>::lookup(a, b, c)
}

fn engine_context_row(
    a: &stream::engine::Context<'_>,
    b: stream::engine::StateId,
    c: stream::engine::Scope<'_>,
    d: &[u8],
) -> stream::engine::rows::RowKey {
    <stream::engine::Context<'_>>::row(a, b, c, d)
}

fn engine_context_stored(a: &stream::engine::Context<'_>, b: &[u8]) -> stream::Result<Option<Bytes>> {
    <stream::engine::Context<'_>>::stored(a, b)
}

fn engine_context_scan(
    a: &stream::engine::Context<'_>,
    b: &[u8],
    c: &[u8],
    d: usize,
) -> stream::Result<Vec<stream::engine::StoredRow>> {
    <stream::engine::Context<'_>>::scan(a, b, c, d)
}

fn engine_context_scan_state(
    a: &stream::engine::Context<'_>,
    b: stream::engine::StateId,
    c: Option<&[u8]>,
    d: usize,
) -> stream::Result<Vec<stream::engine::StoredRow>> {
    <stream::engine::Context<'_>>::scan_state(a, b, c, d)
}

fn engine_context_store(a: &mut stream::engine::Context<'_>, b: &[u8], c: Option<&[u8]>) -> stream::Result<()> {
    <stream::engine::Context<'_>>::store(a, b, c)
}

fn engine_cursor_offset(a: &stream::engine::Cursor) -> usize {
    stream::engine::Cursor::offset(a)
}

fn engine_cursor_write(a: &mut stream::engine::Cursor, b: &mut Vec<u8>, c: &stream::engine::Record<'_>) {
    stream::engine::Cursor::write(a, b, c)
}

fn engine_cursor_read<'a>(
    a: &mut stream::engine::Cursor,
    b: &'a [u8],
) -> stream::Result<Option<stream::engine::Record<'a>>> {
    stream::engine::Cursor::read(a, b)
}

const _: &str = stream::engine::DEAD_LETTERS;

fn engine_dataflow_new(
    a: stream::engine::Graph,
    b: Vec<stream::engine::Code>,
) -> stream::Result<stream::engine::Dataflow> {
    stream::engine::Dataflow::new(a, b)
}

fn engine_dataflow_set_json_keys(a: &mut stream::engine::Dataflow, b: usize, c: Arc<dyn stream::engine::JsonKeys>) {
    stream::engine::Dataflow::set_json_keys(a, b, c)
}

fn engine_dataflow_json_keys(a: &stream::engine::Dataflow, b: usize) -> Option<&Arc<dyn stream::engine::JsonKeys>> {
    stream::engine::Dataflow::json_keys(a, b)
}

fn engine_dataflow_graph(a: &stream::engine::Dataflow) -> &stream::engine::Graph {
    stream::engine::Dataflow::graph(a)
}

fn engine_dataflow_state_versions(a: &stream::engine::Dataflow) -> BTreeMap<String, u32> {
    stream::engine::Dataflow::state_versions(a)
}

fn engine_dataflow_code(a: &stream::engine::Dataflow) -> &[stream::engine::Code] {
    stream::engine::Dataflow::code(a)
}

fn engine_dataflow_ports(a: &stream::engine::Dataflow, b: usize) -> Vec<stream::engine::Port> {
    stream::engine::Dataflow::ports(a, b)
}

fn engine_factory(a: &stream::engine::Factory) {
    is::<Arc<dyn Fn(&serde_json::Value) -> stream::Result<stream::engine::Dataflow> + Send + Sync>>(a)
}

fn engine_graph_inputs(a: &stream::engine::Graph, b: usize) -> impl Iterator<Item = usize> {
    stream::engine::Graph::inputs(a, b)
}

fn engine_graph_outputs(a: &stream::engine::Graph, b: usize) -> impl Iterator<Item = usize> {
    stream::engine::Graph::outputs(a, b)
}

fn engine_graph_find(a: &stream::engine::Graph, b: &str) -> Option<usize> {
    stream::engine::Graph::find(a, b)
}

fn engine_graph_has_shape_of(a: &stream::engine::Graph, b: &stream::engine::Graph) -> bool {
    stream::engine::Graph::has_shape_of(a, b)
}

fn engine_graph_check(a: &stream::engine::Graph) -> stream::Result<()> {
    stream::engine::Graph::check(a)
}

fn engine_host_get<This: stream::engine::Host>(a: &This, b: &[u8]) -> stream::Result<Option<Bytes>> {
    <This as stream::engine::Host>::get(a, b)
}

fn engine_host_scan<This: stream::engine::Host>(
    a: &This,
    b: &[u8],
    c: &[u8],
    d: usize,
) -> stream::Result<Vec<stream::engine::StoredRow>> {
    <This as stream::engine::Host>::scan(a, b, c, d)
}

fn engine_host_scan_slots<This: stream::engine::Host>(
    a: &This,
    b: stream::engine::rows::Table,
    c: u32,
    d: Option<&[u8]>,
    e: usize,
) -> stream::Result<Vec<stream::engine::StoredRow>> {
    <This as stream::engine::Host>::scan_slots(a, b, c, d, e)
}

fn engine_host_lookup<This: stream::engine::Host>(
    a: &This,
    b: &str,
    c: &[u8],
) -> stream::Result<Option<stream::engine::MapValue>> {
    <This as stream::engine::Host>::lookup(a, b, c)
}

fn engine_json_keys_to_stored<This: stream::engine::JsonKeys>(a: &This, b: &str) -> stream::Result<Vec<u8>> {
    <This as stream::engine::JsonKeys>::to_stored(a, b)
}

fn engine_json_keys_to_json<This: stream::engine::JsonKeys>(a: &This, b: &[u8]) -> stream::Result<Vec<u8>> {
    <This as stream::engine::JsonKeys>::to_json(a, b)
}

const _: usize = stream::engine::MAX_EVENT_BYTES;

const _: usize = stream::engine::MAX_KEY_BYTES;

fn engine_memory_host_apply(a: &mut stream::engine::MemoryHost, b: &stream::engine::rows::Writes) {
    stream::engine::MemoryHost::apply(a, b)
}

fn engine_operator_on_record<This: stream::engine::Operator>(
    a: &mut This,
    b: usize,
    c: &stream::engine::Record<'_>,
    d: &mut stream::engine::Context<'_>,
) -> stream::Result<()> {
    <This as stream::engine::Operator>::on_record(a, b, c, d)
}

fn engine_operator_on_timer<This: stream::engine::Operator>(
    a: &mut This,
    b: &stream::engine::Timer,
    c: &mut stream::engine::Context<'_>,
) -> stream::Result<()> {
    <This as stream::engine::Operator>::on_timer(a, b, c)
}

fn engine_operator_on_end<This: stream::engine::Operator>(
    a: &mut This,
    b: &mut stream::engine::Context<'_>,
) -> stream::Result<()> {
    <This as stream::engine::Operator>::on_end(a, b)
}

fn engine_operator_flush<This: stream::engine::Operator>(
    a: &mut This,
    b: &mut stream::engine::Context<'_>,
) -> stream::Result<()> {
    <This as stream::engine::Operator>::flush(a, b)
}

fn engine_operator_cached_bytes<This: stream::engine::Operator>(a: &This) -> usize {
    <This as stream::engine::Operator>::cached_bytes(a)
}

fn engine_operator_watermark_lag<This: stream::engine::Operator>(a: &This) -> Duration {
    <This as stream::engine::Operator>::watermark_lag(a)
}

fn engine_operator_describe<This: stream::engine::Operator>(
    a: &This,
    b: usize,
    c: &stream::engine::Record<'_>,
) -> String {
    <This as stream::engine::Operator>::describe(a, b, c)
}

fn engine_ordered_scan_new(a: &[u8], b: &[u8]) -> stream::engine::OrderedScan {
    stream::engine::OrderedScan::new(a, b)
}

fn engine_ordered_scan_next(
    a: &mut stream::engine::OrderedScan,
    b: &stream::engine::OrderedState,
    c: &stream::engine::Context<'_>,
    d: stream::engine::Scope<'_>,
) -> stream::Result<Option<(Bytes, Bytes)>> {
    stream::engine::OrderedScan::next(a, b, c, d)
}

fn engine_ordered_state_new(a: stream::engine::StateId) -> stream::engine::OrderedState {
    stream::engine::OrderedState::new(a)
}

fn engine_ordered_state_get(
    a: &stream::engine::OrderedState,
    b: &stream::engine::Context<'_>,
    c: stream::engine::Scope<'_>,
    d: &[u8],
) -> stream::Result<Option<Bytes>> {
    stream::engine::OrderedState::get(a, b, c, d)
}

fn engine_ordered_state_put(
    a: &mut stream::engine::OrderedState,
    b: &stream::engine::Context<'_>,
    c: stream::engine::Scope<'_>,
    d: &[u8],
    e: impl Into<Bytes>,
) {
    stream::engine::OrderedState::put(a, b, c, d, e)
}

fn engine_ordered_state_delete(
    a: &mut stream::engine::OrderedState,
    b: &stream::engine::Context<'_>,
    c: stream::engine::Scope<'_>,
    d: &[u8],
) {
    stream::engine::OrderedState::delete(a, b, c, d)
}

fn engine_ordered_state_range(
    a: &stream::engine::OrderedState,
    b: &stream::engine::Context<'_>,
    c: stream::engine::Scope<'_>,
    d: &[u8],
    e: &[u8],
    f: usize,
) -> stream::Result<Vec<(Bytes, Bytes)>> {
    stream::engine::OrderedState::range(a, b, c, d, e, f)
}

fn engine_ordered_state_flush(
    a: &mut stream::engine::OrderedState,
    b: &mut stream::engine::Context<'_>,
) -> stream::Result<()> {
    stream::engine::OrderedState::flush(a, b)
}

fn engine_output_new(a: Vec<stream::engine::Port>, b: u32, c: u32, d: String) -> stream::engine::Output {
    stream::engine::Output::new(a, b, c, d)
}

fn engine_output_emit(
    a: &mut stream::engine::Output,
    b: usize,
    c: stream::engine::Kind,
    d: stream::Timestamp,
    e: &[u8],
    f: &[u8],
) -> stream::Result<()> {
    stream::engine::Output::emit(a, b, c, d, e, f)
}

fn engine_output_emit_with(
    a: &mut stream::engine::Output,
    b: usize,
    c: stream::engine::Kind,
    d: stream::Timestamp,
    e: impl FnOnce(&mut Vec<u8>, &mut Vec<u8>) -> stream::Result<()>,
) -> stream::Result<()> {
    stream::engine::Output::emit_with(a, b, c, d, e)
}

fn engine_output_emit_update(
    a: &mut stream::engine::Output,
    b: usize,
    c: stream::Timestamp,
    d: (&[u8], &[u8]),
    e: (&[u8], &[u8]),
) -> stream::Result<()> {
    stream::engine::Output::emit_update(a, b, c, d, e)
}

fn engine_output_reject(a: &mut stream::engine::Output, b: stream::Error, c: &str) -> stream::Result<()> {
    stream::engine::Output::reject(a, b, c)
}

fn engine_output_advance_watermark(a: &mut stream::engine::Output, b: stream::Timestamp) {
    stream::engine::Output::advance_watermark(a, b)
}

fn engine_output_watermark(a: &stream::engine::Output) -> stream::Timestamp {
    stream::engine::Output::watermark(a)
}

fn engine_output_metrics(a: &mut stream::engine::Output) -> &mut stream::Metrics {
    stream::engine::Output::metrics(a)
}

fn engine_output_begin_event(a: &mut stream::engine::Output, b: u64) {
    stream::engine::Output::begin_event(a, b)
}

fn engine_output_skip(a: &mut stream::engine::Output, b: Vec<stream::engine::Seen>) {
    stream::engine::Output::skip(a, b)
}

fn engine_output_position(a: &stream::engine::Output) -> u64 {
    stream::engine::Output::position(a)
}

fn engine_output_reset(a: &mut stream::engine::Output, b: u64, c: stream::Timestamp, d: stream::Metrics) {
    stream::engine::Output::reset(a, b, c, d)
}

fn engine_output_bytes(a: &stream::engine::Output) -> usize {
    stream::engine::Output::bytes(a)
}

fn engine_output_take_counts(a: &mut stream::engine::Output) -> (u64, u64) {
    stream::engine::Output::take_counts(a)
}

fn engine_output_take(a: &mut stream::engine::Output) -> Vec<stream::engine::Section> {
    stream::engine::Output::take(a)
}

fn engine_publisher_publish<This: stream::engine::Publisher>(
    a: &This,
    b: &stream::BatchId,
    c: &[stream::engine::Record<'_>],
) -> stream::Result<()> {
    <This as stream::engine::Publisher>::publish(a, b, c)
}

fn engine_reader_read<This: stream::engine::Reader>(
    a: &mut This,
    b: stream::Timestamp,
    c: &mut stream::engine::Output,
) -> stream::Result<stream::engine::Read> {
    <This as stream::engine::Reader>::read(a, b, c)
}

fn engine_reader_checkpoint<This: stream::engine::Reader>(a: &This) -> stream::Result<Vec<u8>> {
    <This as stream::engine::Reader>::checkpoint(a)
}

fn engine_reader_progress<This: stream::engine::Reader>(a: &This) -> Option<stream::Progress> {
    <This as stream::engine::Reader>::progress(a)
}

fn engine_scope_operator<'a>() -> stream::engine::Scope<'static> {
    <stream::engine::Scope<'a>>::OPERATOR
}

fn engine_scope_of<'a>(a: &'a [u8]) -> stream::engine::Scope<'a> {
    <stream::engine::Scope<'a>>::of(a)
}

fn engine_stage_load(
    a: Arc<dyn Fn() -> Box<dyn stream::engine::Operator> + Send + Sync>,
    b: &dyn stream::engine::Host,
    c: u32,
    d: stream::Timestamp,
) -> stream::Result<stream::engine::Stage> {
    stream::engine::Stage::load(a, b, c, d)
}

fn engine_stage_record(
    a: &mut stream::engine::Stage,
    b: usize,
    c: &stream::engine::Record<'_>,
    d: &mut stream::engine::StepIo<'_>,
) -> stream::Result<bool> {
    stream::engine::Stage::record(a, b, c, d)
}

fn engine_stage_advance(a: &mut stream::engine::Stage, b: stream::Timestamp) {
    stream::engine::Stage::advance(a, b)
}

fn engine_stage_watermark(a: &stream::engine::Stage) -> stream::Timestamp {
    stream::engine::Stage::watermark(a)
}

fn engine_stage_watermark_lag(a: &stream::engine::Stage) -> Duration {
    stream::engine::Stage::watermark_lag(a)
}

fn engine_stage_next_timer(a: &stream::engine::Stage, b: stream::TimeDomain) -> Option<stream::Timestamp> {
    stream::engine::Stage::next_timer(a, b)
}

fn engine_stage_due(a: &stream::engine::Stage, b: stream::Timestamp) -> Option<stream::TimeDomain> {
    stream::engine::Stage::due(a, b)
}

fn engine_stage_pop_due(a: &mut stream::engine::Stage, b: stream::Timestamp) -> Option<stream::engine::Timer> {
    stream::engine::Stage::pop_due(a, b)
}

fn engine_stage_fire(
    a: &mut stream::engine::Stage,
    b: &stream::engine::Timer,
    c: &mut stream::engine::StepIo<'_>,
) -> stream::Result<()> {
    stream::engine::Stage::fire(a, b, c)
}

fn engine_stage_end(a: &mut stream::engine::Stage, b: &mut stream::engine::StepIo<'_>) -> stream::Result<()> {
    stream::engine::Stage::end(a, b)
}

fn engine_stage_flush(a: &mut stream::engine::Stage, b: &mut stream::engine::StepIo<'_>) -> stream::Result<()> {
    stream::engine::Stage::flush(a, b)
}

fn engine_stage_keep(a: &mut stream::engine::Stage) {
    stream::engine::Stage::keep(a)
}

fn engine_stage_undo(a: &mut stream::engine::Stage) {
    stream::engine::Stage::undo(a)
}

fn engine_stage_drop_caches(a: &mut stream::engine::Stage) {
    stream::engine::Stage::drop_caches(a)
}

fn engine_stage_describe(a: &mut stream::engine::Stage, b: usize, c: &stream::engine::Record<'_>) -> String {
    stream::engine::Stage::describe(a, b, c)
}

fn engine_stage_cached_bytes(a: &stream::engine::Stage) -> usize {
    stream::engine::Stage::cached_bytes(a)
}

fn engine_stage_timer_bytes(a: &stream::engine::Stage) -> usize {
    stream::engine::Stage::timer_bytes(a)
}

fn engine_state_codec_encode<V, This: stream::engine::StateCodec<V>>(a: &V, b: &mut Vec<u8>) -> stream::Result<()> {
    <This as stream::engine::StateCodec<V>>::encode(a, b)
}

fn engine_state_codec_decode<V, This: stream::engine::StateCodec<V>>(a: &[u8]) -> stream::Result<V> {
    <This as stream::engine::StateCodec<V>>::decode(a)
}

fn engine_state_view(a: &stream::engine::StateView) {
    is::<Arc<dyn Fn(&[(Bytes, Bytes)], stream::Timestamp) -> stream::Result<Option<Vec<u8>>> + Send + Sync>>(a)
}

fn engine_step_io_new<'a>(
    a: &'a dyn stream::engine::Host,
    b: &'a mut stream::engine::Output,
    c: stream::Timestamp,
) -> stream::engine::StepIo<'a> {
    <stream::engine::StepIo<'a>>::new(a, b, c)
}

fn engine_stored_row(a: &stream::engine::StoredRow) {
    is::<(Bytes, Bytes)>(a)
}

fn engine_timer_scope(a: &stream::engine::Timer) -> stream::engine::Scope<'_> {
    stream::engine::Timer::scope(a)
}

fn engine_timer_tag(a: &stream::engine::Timer) -> &[u8] {
    stream::engine::Timer::tag(a)
}

fn engine_contain<T>(a: impl FnOnce() -> stream::Result<T>) -> stream::Result<T> {
    stream::engine::contain::<T>(a)
}

fn engine_event_end(a: u64) -> u64 {
    stream::engine::event_end(a)
}

fn engine_event_start(a: u64) -> u64 {
    stream::engine::event_start(a)
}

fn engine_join_buffer_new(a: stream::engine::StateId) -> stream::engine::join::Buffer {
    stream::engine::join::Buffer::new(a)
}

fn engine_join_buffer_find(
    a: &stream::engine::join::Buffer,
    b: &stream::engine::Context<'_>,
    c: stream::engine::Scope<'_>,
    d: &[u8],
    e: &[u8],
) -> stream::Result<(stream::engine::rows::RowKey, Option<Bytes>)> {
    stream::engine::join::Buffer::find(a, b, c, d, e)
}

fn engine_join_buffer_find_stored(
    a: &stream::engine::join::Buffer,
    b: &stream::engine::Context<'_>,
    c: stream::engine::Scope<'_>,
    d: &[u8],
    e: &[u8],
) -> stream::Result<Option<(stream::engine::rows::RowKey, Bytes)>> {
    stream::engine::join::Buffer::find_stored(a, b, c, d, e)
}

fn engine_join_buffer_put(
    a: &mut stream::engine::join::Buffer,
    b: &stream::engine::Context<'_>,
    c: stream::engine::Scope<'_>,
    d: &[u8],
    e: &stream::engine::join::Entry<'_>,
) {
    stream::engine::join::Buffer::put(a, b, c, d, e)
}

fn engine_join_entry_read<'a>(a: &'a [u8]) -> stream::Result<stream::engine::join::Entry<'a>> {
    <stream::engine::join::Entry<'a>>::read(a)
}

fn engine_join_entry_of<'a>(a: &'a [u8], b: Option<&'a [u8]>) -> stream::Result<stream::engine::join::Entry<'a>> {
    <stream::engine::join::Entry<'a>>::of(a, b)
}

fn engine_join_interval_join_states() -> [(&'static str, &'static str); 2] {
    stream::engine::join::IntervalJoin::STATES
}

fn engine_join_interval_join_new(a: stream::engine::join::IntervalSpec) -> stream::engine::join::IntervalJoin {
    stream::engine::join::IntervalJoin::new(a)
}

fn engine_join_interval_join_watermark_lag(a: &stream::engine::join::IntervalJoin) -> Duration {
    stream::engine::join::IntervalJoin::watermark_lag(a)
}

fn engine_join_interval_join_on_row(
    a: &mut stream::engine::join::IntervalJoin,
    b: (stream::engine::join::Side, stream::Timestamp, &[u8]),
    c: stream::engine::Scope<'_>,
    d: &mut stream::engine::Context<'_>,
    e: &mut impl stream::engine::join::Pairing,
) -> stream::Result<()> {
    stream::engine::join::IntervalJoin::on_row(a, b, c, d, e)
}

fn engine_join_interval_join_on_timer(
    a: &mut stream::engine::join::IntervalJoin,
    b: &stream::engine::Timer,
    c: &mut stream::engine::Context<'_>,
    d: &mut impl stream::engine::join::Pairing,
) -> stream::Result<()> {
    stream::engine::join::IntervalJoin::on_timer(a, b, c, d)
}

fn engine_join_interval_join_flush(
    a: &mut stream::engine::join::IntervalJoin,
    b: &mut stream::engine::Context<'_>,
) -> stream::Result<()> {
    stream::engine::join::IntervalJoin::flush(a, b)
}

fn engine_join_join_type_keeps_unmatched(a: stream::engine::join::JoinType, b: stream::engine::join::Side) -> bool {
    stream::engine::join::JoinType::keeps_unmatched(a, b)
}

fn engine_join_join_type_emits_pairs(a: stream::engine::join::JoinType) -> bool {
    stream::engine::join::JoinType::emits_pairs(a)
}

fn engine_join_pairing_pair<This: stream::engine::join::Pairing>(
    a: &mut This,
    b: &[u8],
    c: &[u8],
    d: Option<stream::Timestamp>,
    e: &mut stream::engine::Context<'_>,
) -> stream::Result<bool> {
    <This as stream::engine::join::Pairing>::pair(a, b, c, d, e)
}

fn engine_join_pairing_single<This: stream::engine::join::Pairing>(
    a: &mut This,
    b: stream::engine::join::Side,
    c: &[u8],
    d: stream::Timestamp,
    e: &mut stream::engine::Context<'_>,
) -> stream::Result<()> {
    <This as stream::engine::join::Pairing>::single(a, b, c, d, e)
}

fn engine_join_side_of(a: usize) -> stream::engine::join::Side {
    stream::engine::join::Side::of(a)
}

fn engine_join_side_other(a: stream::engine::join::Side) -> stream::engine::join::Side {
    stream::engine::join::Side::other(a)
}

fn engine_join_side_order<T>(a: stream::engine::join::Side, b: T, c: T) -> (T, T) {
    stream::engine::join::Side::order::<T>(a, b, c)
}

fn engine_join_read_time(a: &[u8]) -> stream::Result<i64> {
    stream::engine::join::read_time(a)
}

fn engine_join_time_bytes(a: i64) -> [u8; 8] {
    stream::engine::join::time_bytes(a)
}

fn engine_pattern_automaton_new(
    a: Vec<stream::engine::pattern::Step>,
    b: Option<i64>,
    c: stream::engine::pattern::Skip,
) -> stream::Result<stream::engine::pattern::Automaton> {
    stream::engine::pattern::Automaton::new(a, b, c)
}

fn engine_pattern_automaton_describe(a: &stream::engine::pattern::Automaton) -> String {
    stream::engine::pattern::Automaton::describe(a)
}

fn engine_pattern_detector_states<E>() -> [(&'static str, &'static str); 2] {
    <stream::engine::pattern::Detector<E>>::STATES
}

fn engine_pattern_detector_new<E>(
    a: Arc<stream::engine::pattern::Automaton>,
    b: stream::TimeDomain,
) -> stream::engine::pattern::Detector<E> {
    <stream::engine::pattern::Detector<E>>::new(a, b)
}

fn engine_pattern_detector_on_event<E>(
    a: &mut stream::engine::pattern::Detector<E>,
    b: (stream::Timestamp, &[u8], &[u8]),
    c: stream::engine::Scope<'_>,
    d: &mut stream::engine::Context<'_>,
    e: &mut impl stream::engine::pattern::Matching<Event = E>,
) -> stream::Result<()> {
    <stream::engine::pattern::Detector<E>>::on_event(a, b, c, d, e)
}

fn engine_pattern_detector_on_timer<E>(
    a: &mut stream::engine::pattern::Detector<E>,
    b: &stream::engine::Timer,
    c: &mut stream::engine::Context<'_>,
    d: &mut impl stream::engine::pattern::Matching<Event = E>,
) -> stream::Result<()> {
    <stream::engine::pattern::Detector<E>>::on_timer(a, b, c, d)
}

fn engine_pattern_detector_flush<E>(
    a: &mut stream::engine::pattern::Detector<E>,
    b: &mut stream::engine::Context<'_>,
) -> stream::Result<()> {
    <stream::engine::pattern::Detector<E>>::flush(a, b)
}

fn engine_pattern_detector_cached_bytes<E>(a: &stream::engine::pattern::Detector<E>) -> usize {
    <stream::engine::pattern::Detector<E>>::cached_bytes(a)
}

const _: u64 = stream::engine::pattern::MAX_EVENTS;

const _: usize = stream::engine::pattern::MAX_PARTIAL_MATCHES;

const _: usize = stream::engine::pattern::MAX_STEPS;

fn engine_pattern_matching_decode<This: stream::engine::pattern::Matching>(
    a: &This,
    b: &[u8],
) -> stream::Result<This::Event> {
    <This as stream::engine::pattern::Matching>::decode(a, b)
}

fn engine_pattern_matching_accepts<This: stream::engine::pattern::Matching>(
    a: &mut This,
    b: usize,
    c: &This::Event,
    d: &stream::engine::pattern::Taken<'_, This::Event>,
) -> stream::Result<bool> {
    <This as stream::engine::pattern::Matching>::accepts(a, b, c, d)
}

fn engine_pattern_matching_emit<This: stream::engine::pattern::Matching>(
    a: &mut This,
    b: &[u8],
    c: &stream::engine::pattern::Taken<'_, This::Event>,
    d: bool,
    e: stream::Timestamp,
    f: &mut stream::engine::Context<'_>,
) -> stream::Result<()> {
    <This as stream::engine::pattern::Matching>::emit(a, b, c, d, e, f)
}

fn engine_pattern_matching_describe<This: stream::engine::pattern::Matching>(a: &This, b: &This::Event) -> String {
    <This as stream::engine::pattern::Matching>::describe(a, b)
}

fn engine_pattern_taken_of<'a, E>(
    a: &stream::engine::pattern::Taken<'a, E>,
    b: Option<usize>,
) -> impl DoubleEndedIterator<Item = &'a E> {
    <stream::engine::pattern::Taken<'a, E>>::of(a, b)
}

fn engine_rows_writes_put(a: &mut stream::engine::rows::Writes, b: &[u8], c: &[u8]) {
    stream::engine::rows::Writes::put(a, b, c)
}

fn engine_rows_writes_delete(a: &mut stream::engine::rows::Writes, b: &[u8]) {
    stream::engine::rows::Writes::delete(a, b)
}

fn engine_rows_writes_append(a: &mut stream::engine::rows::Writes, b: stream::engine::rows::Writes) {
    stream::engine::rows::Writes::append(a, b)
}

fn engine_rows_writes_count(a: &stream::engine::rows::Writes) -> u32 {
    stream::engine::rows::Writes::count(a)
}

fn engine_rows_writes_as_bytes(a: &stream::engine::rows::Writes) -> &[u8] {
    stream::engine::rows::Writes::as_bytes(a)
}

fn engine_rows_writes_iter(a: &stream::engine::rows::Writes) -> impl Iterator<Item = (&[u8], Option<&[u8]>)> {
    stream::engine::rows::Writes::iter(a)
}

fn engine_rows_id_of(a: &[u8]) -> Option<u32> {
    stream::engine::rows::id_of(a)
}

fn engine_rows_key(
    a: stream::engine::rows::Table,
    b: u32,
    c: stream::engine::Scope<'_>,
    d: &[u8],
) -> stream::engine::rows::RowKey {
    stream::engine::rows::key(a, b, c, d)
}

fn engine_rows_prefix(a: u16, b: stream::engine::rows::Table, c: u32) -> [u8; 7] {
    stream::engine::rows::prefix(a, b, c)
}

fn engine_rows_split(a: &[u8]) -> Option<(stream::engine::Scope<'_>, &[u8])> {
    stream::engine::rows::split(a)
}

fn engine_savepoint_changes_since(a: u64) -> stream::engine::savepoint::Changes {
    stream::engine::savepoint::Changes::since(a)
}

fn engine_savepoint_changes_note(a: &mut stream::engine::savepoint::Changes, b: &stream::engine::rows::Writes, c: u64) {
    stream::engine::savepoint::Changes::note(a, b, c)
}

fn engine_savepoint_changes_after(
    a: &mut stream::engine::savepoint::Changes,
    b: u64,
) -> Option<Vec<stream::engine::rows::RowKey>> {
    stream::engine::savepoint::Changes::after(a, b)
}

fn engine_savepoint_changes_bytes(a: &stream::engine::savepoint::Changes) -> usize {
    stream::engine::savepoint::Changes::bytes(a)
}

const _: &str = stream::engine::savepoint::DATA_SUFFIX;

fn engine_savepoint_data_file_check(
    a: &stream::engine::savepoint::DataFile,
    b: Option<Bytes>,
) -> stream::Result<Bytes> {
    stream::engine::savepoint::DataFile::check(a, b)
}

fn engine_savepoint_images_lacks(a: &stream::engine::savepoint::Images, b: &[u8]) -> bool {
    stream::engine::savepoint::Images::lacks(a, b)
}

fn engine_savepoint_images_keep(a: &mut stream::engine::savepoint::Images, b: Bytes, c: Option<Bytes>) {
    stream::engine::savepoint::Images::keep(a, b, c)
}

fn engine_savepoint_images_correct(
    a: &mut stream::engine::savepoint::Images,
    b: Vec<(Bytes, Option<Bytes>)>,
    c: Bytes,
) -> BTreeMap<Bytes, Option<Bytes>> {
    stream::engine::savepoint::Images::correct(a, b, c)
}

fn engine_savepoint_images_bytes(a: &stream::engine::savepoint::Images) -> usize {
    stream::engine::savepoint::Images::bytes(a)
}

const _: &str = stream::engine::savepoint::METADATA;

fn engine_savepoint_metadata_encode(a: &stream::engine::savepoint::Metadata) -> stream::Result<Bytes> {
    stream::engine::savepoint::Metadata::encode(a)
}

fn engine_savepoint_metadata_decode(a: &[u8]) -> stream::Result<stream::engine::savepoint::Metadata> {
    stream::engine::savepoint::Metadata::decode(a)
}

fn engine_savepoint_metadata_check(a: &stream::engine::savepoint::Metadata) -> stream::Result<()> {
    stream::engine::savepoint::Metadata::check(a)
}

fn engine_savepoint_metadata_files(
    a: &stream::engine::savepoint::Metadata,
) -> impl Iterator<Item = &stream::engine::savepoint::DataFile> {
    stream::engine::savepoint::Metadata::files(a)
}

fn engine_savepoint_metadata_sizes(a: &stream::engine::savepoint::Metadata) -> BTreeMap<String, u64> {
    stream::engine::savepoint::Metadata::sizes(a)
}

fn engine_savepoint_part_takes_delta(a: &stream::engine::savepoint::Part) -> bool {
    stream::engine::savepoint::Part::takes_delta(a)
}

fn engine_savepoint_part_build_on(
    a: &mut stream::engine::savepoint::Part,
    b: &stream::engine::savepoint::Part,
    c: &str,
) {
    stream::engine::savepoint::Part::build_on(a, b, c)
}

fn engine_savepoint_part_writer_new(a: u64, b: u32, c: bool, d: usize) -> stream::engine::savepoint::PartWriter {
    stream::engine::savepoint::PartWriter::new(a, b, c, d)
}

fn engine_savepoint_part_writer_row(
    a: &mut stream::engine::savepoint::PartWriter,
    b: usize,
    c: stream::engine::savepoint::Item,
    d: stream::engine::Scope<'_>,
    e: &[u8],
    f: Option<&[u8]>,
) {
    stream::engine::savepoint::PartWriter::row(a, b, c, d, e, f)
}

fn engine_savepoint_part_writer_records(
    a: &mut stream::engine::savepoint::PartWriter,
    b: bool,
    c: stream::engine::savepoint::Channel,
    d: &[u8],
) {
    stream::engine::savepoint::PartWriter::records(a, b, c, d)
}

fn engine_savepoint_part_writer_finish(a: &mut stream::engine::savepoint::PartWriter) {
    stream::engine::savepoint::PartWriter::finish(a)
}

fn engine_savepoint_part_writer_take_files(a: &mut stream::engine::savepoint::PartWriter) -> Vec<(String, Bytes)> {
    stream::engine::savepoint::PartWriter::take_files(a)
}

fn engine_savepoint_plan_new(
    a: stream::engine::savepoint::Metadata,
    b: &stream::engine::Dataflow,
    c: u32,
    d: bool,
) -> stream::Result<stream::engine::savepoint::Plan> {
    stream::engine::savepoint::Plan::new(a, b, c, d)
}

fn engine_savepoint_plan_saved(a: &stream::engine::savepoint::Plan) -> &stream::engine::savepoint::Metadata {
    stream::engine::savepoint::Plan::saved(a)
}

fn engine_savepoint_plan_dropped(a: &stream::engine::savepoint::Plan) -> &BTreeSet<String> {
    stream::engine::savepoint::Plan::dropped(a)
}

fn engine_savepoint_plan_verify(a: &stream::engine::savepoint::Plan, b: &[u8]) -> stream::Result<()> {
    stream::engine::savepoint::Plan::verify(a, b)
}

fn engine_savepoint_position_start(a: usize, b: u32) -> stream::engine::savepoint::Position {
    stream::engine::savepoint::Position::start(a, b)
}

fn engine_savepoint_restorer_new(
    a: Arc<stream::engine::savepoint::Plan>,
    b: u32,
    c: Vec<stream::engine::savepoint::NodeRows>,
) -> stream::engine::savepoint::Restorer {
    stream::engine::savepoint::Restorer::new(a, b, c)
}

fn engine_savepoint_restorer_steps(a: &stream::engine::savepoint::Restorer) -> Vec<stream::engine::savepoint::Step> {
    stream::engine::savepoint::Restorer::steps(a)
}

fn engine_savepoint_restorer_take(
    a: &mut stream::engine::savepoint::Restorer,
    b: &stream::engine::savepoint::Step,
    c: &[Bytes],
) -> stream::Result<Vec<stream::engine::rows::Writes>> {
    stream::engine::savepoint::Restorer::take(a, b, c)
}

fn engine_savepoint_restorer_finish(a: stream::engine::savepoint::Restorer) -> stream::engine::savepoint::Remainder {
    stream::engine::savepoint::Restorer::finish(a)
}

fn engine_varint_put(a: &mut Vec<u8>, b: u64) {
    stream::engine::varint::put(a, b)
}

fn engine_varint_put_bytes(a: &mut Vec<u8>, b: &[u8]) {
    stream::engine::varint::put_bytes(a, b)
}

fn engine_varint_put_signed(a: &mut Vec<u8>, b: i64) {
    stream::engine::varint::put_signed(a, b)
}

fn engine_varint_take(a: &mut &[u8]) -> Option<u64> {
    stream::engine::varint::take(a)
}

fn engine_varint_take_bytes<'a>(a: &mut &'a [u8]) -> Option<&'a [u8]> {
    stream::engine::varint::take_bytes(a)
}

fn engine_varint_take_signed(a: &mut &[u8]) -> Option<i64> {
    stream::engine::varint::take_signed(a)
}
