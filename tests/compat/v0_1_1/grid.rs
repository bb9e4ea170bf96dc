//! The signatures that 889cc2e added to the peer, the client and their types. Generated from its source; nothing may be
//! removed.
#![allow(dead_code, deprecated, clippy::all)]

use super::is;
use bytes::Bytes;
use keystead::{Client, Grid, GridBuilder, Result, client, compute, stream, types};
use serde::Serialize;
use serde::de::DeserializeOwned;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

fn client_backups(a: &Client) -> client::Backups {
    Client::backups(a)
}

fn client_pipelines(a: &Client) -> client::Pipelines {
    Client::pipelines(a)
}

fn client_users(a: &Client) -> client::Users {
    Client::users(a)
}

fn grid_postgres_address(a: &Grid) -> Option<&str> {
    Grid::postgres_address(a)
}

fn grid_redis_address(a: &Grid) -> Option<&str> {
    Grid::redis_address(a)
}

async fn grid_launch(a: &Grid, b: &str, c: &(impl Serialize + ?Sized)) -> Result<client::RunningPipeline> {
    Grid::launch(a, b, c).await
}

async fn grid_launch_as(a: &Grid, b: &str, c: &str, d: &(impl Serialize + ?Sized)) -> Result<client::RunningPipeline> {
    Grid::launch_as(a, b, c, d).await
}

async fn grid_pipeline(a: &Grid, b: &str) -> Result<client::RunningPipeline> {
    Grid::pipeline(a, b).await
}

fn grid_builder_audit_log(a: GridBuilder, b: impl Into<PathBuf>) -> GridBuilder {
    GridBuilder::audit_log(a, b)
}

fn grid_builder_pipeline<A, F>(a: GridBuilder, b: &str, c: F) -> GridBuilder
where
    A: DeserializeOwned + 'static,
    F: Fn(&stream::Pipeline, A) + Send + Sync + 'static,
{
    GridBuilder::pipeline::<A, F>(a, b, c)
}

fn grid_builder_dataflow(a: GridBuilder, b: &str, c: stream::engine::Factory) -> GridBuilder {
    GridBuilder::dataflow(a, b, c)
}

fn grid_builder_savepoint_dir(a: GridBuilder, b: impl Into<String>) -> GridBuilder {
    GridBuilder::savepoint_dir(a, b)
}

fn grid_builder_stores(a: GridBuilder, b: Arc<dyn stream::store::Stores>) -> GridBuilder {
    GridBuilder::stores(a, b)
}

fn grid_builder_log_limit(a: GridBuilder, b: u64) -> GridBuilder {
    GridBuilder::log_limit(a, b)
}

fn grid_builder_allow_small_map_limits(a: GridBuilder) -> GridBuilder {
    GridBuilder::allow_small_map_limits(a)
}

fn grid_builder_http_hosts<S: Into<String>>(a: GridBuilder, b: impl IntoIterator<Item = S>) -> GridBuilder {
    GridBuilder::http_hosts::<S>(a, b)
}

fn grid_builder_postgres(a: GridBuilder, b: &str) -> GridBuilder {
    GridBuilder::postgres(a, b)
}

fn grid_builder_redis(a: GridBuilder, b: &str) -> GridBuilder {
    GridBuilder::redis(a, b)
}

fn grid_builder_tls(
    a: GridBuilder,
    b: impl Into<PathBuf>,
    c: impl Into<PathBuf>,
    d: impl Into<PathBuf>,
) -> GridBuilder {
    GridBuilder::tls(a, b, c, d)
}

fn client_backups_on_progress(a: client::Backups, b: impl Fn(&str) + Send + Sync + 'static) -> client::Backups {
    client::Backups::on_progress(a, b)
}

async fn client_backups_create(a: &client::Backups, b: &str) -> Result<stream::BackupInfo> {
    client::Backups::create(a, b).await
}

async fn client_backups_verify(a: &client::Backups, b: &str) -> Result<stream::BackupInfo> {
    client::Backups::verify(a, b).await
}

async fn client_backups_restore(a: &client::Backups, b: &str) -> Result<stream::BackupInfo> {
    client::Backups::restore(a, b).await
}

fn client_client_builder_options(a: client::ClientBuilder, b: client::ConnectOptions) -> client::ClientBuilder {
    client::ClientBuilder::options(a, b)
}

fn client_connect_options_new() -> client::ConnectOptions {
    client::ConnectOptions::new()
}

fn client_connect_options_tls(a: client::ConnectOptions) -> client::ConnectOptions {
    client::ConnectOptions::tls(a)
}

fn client_connect_options_tls_ca(a: client::ConnectOptions, b: impl Into<PathBuf>) -> client::ConnectOptions {
    client::ConnectOptions::tls_ca(a, b)
}

fn client_connect_options_tls_identity(
    a: client::ConnectOptions,
    b: impl Into<PathBuf>,
    c: impl Into<PathBuf>,
) -> client::ConnectOptions {
    client::ConnectOptions::tls_identity(a, b, c)
}

fn client_connect_options_token(a: client::ConnectOptions, b: impl Into<String>) -> client::ConnectOptions {
    client::ConnectOptions::token(a, b)
}

fn client_connect_options_password(
    a: client::ConnectOptions,
    b: impl Into<String>,
    c: impl Into<String>,
) -> client::ConnectOptions {
    client::ConnectOptions::password(a, b, c)
}

fn client_connect_options_allow_plaintext(a: client::ConnectOptions) -> client::ConnectOptions {
    client::ConnectOptions::allow_plaintext(a)
}

fn client_pipelines_on_savepoint_progress(
    a: client::Pipelines,
    b: impl Fn(&stream::SavepointProgress) + Send + Sync + 'static,
) -> client::Pipelines {
    client::Pipelines::on_savepoint_progress(a, b)
}

async fn client_pipelines_restore(a: &client::Pipelines, b: &stream::Restore) -> Result<client::RunningPipeline> {
    client::Pipelines::restore(a, b).await
}

async fn client_pipelines_savepoints(a: &client::Pipelines, b: Option<&str>) -> Result<Vec<stream::SavepointInfo>> {
    client::Pipelines::savepoints(a, b).await
}

async fn client_pipelines_savepoint(a: &client::Pipelines, b: &str, c: bool) -> Result<stream::SavepointInfo> {
    client::Pipelines::savepoint(a, b, c).await
}

async fn client_pipelines_dispose_savepoint(a: &client::Pipelines, b: &str) -> Result<stream::SavepointInfo> {
    client::Pipelines::dispose_savepoint(a, b).await
}

async fn client_pipelines_launch(
    a: &client::Pipelines,
    b: &str,
    c: &(impl Serialize + ?Sized),
) -> Result<client::RunningPipeline> {
    client::Pipelines::launch(a, b, c).await
}

async fn client_pipelines_launch_as(
    a: &client::Pipelines,
    b: &str,
    c: &str,
    d: &(impl Serialize + ?Sized),
) -> Result<client::RunningPipeline> {
    client::Pipelines::launch_as(a, b, c, d).await
}

fn client_pipelines_get(a: &client::Pipelines, b: &str) -> client::RunningPipeline {
    client::Pipelines::get(a, b)
}

async fn client_pipelines_list(a: &client::Pipelines) -> Result<Vec<stream::PipelineInfo>> {
    client::Pipelines::list(a).await
}

async fn client_pipelines_kinds(a: &client::Pipelines) -> Result<Vec<String>> {
    client::Pipelines::kinds(a).await
}

fn client_pusher_starting_at(a: client::Pusher, b: u64) -> client::Pusher {
    client::Pusher::starting_at(a, b)
}

async fn client_pusher_committed(a: &client::Pusher) -> Result<u64> {
    client::Pusher::committed(a).await
}

async fn client_pusher_send(a: &mut client::Pusher, b: &(impl Serialize + ?Sized)) -> Result<()> {
    client::Pusher::send(a, b).await
}

async fn client_pusher_send_json(a: &mut client::Pusher, b: &str) -> Result<()> {
    client::Pusher::send_json(a, b).await
}

async fn client_pusher_flush(a: &mut client::Pusher) -> Result<()> {
    client::Pusher::flush(a).await
}

async fn client_pusher_finish(a: &mut client::Pusher) -> Result<()> {
    client::Pusher::finish(a).await
}

async fn client_running_pipeline_savepoint(
    a: &client::RunningPipeline,
    b: Option<&str>,
) -> Result<stream::SavepointInfo> {
    client::RunningPipeline::savepoint(a, b).await
}

async fn client_running_pipeline_stop_with_savepoint(
    a: &client::RunningPipeline,
    b: Option<&str>,
) -> Result<stream::SavepointInfo> {
    client::RunningPipeline::stop_with_savepoint(a, b).await
}

async fn client_running_pipeline_set_checkpoints(
    a: &client::RunningPipeline,
    b: Option<stream::Checkpoints>,
) -> Result<stream::PipelineInfo> {
    client::RunningPipeline::set_checkpoints(a, b).await
}

fn client_running_pipeline_name(a: &client::RunningPipeline) -> &str {
    client::RunningPipeline::name(a)
}

async fn client_running_pipeline_info(a: &client::RunningPipeline) -> Result<stream::PipelineInfo> {
    client::RunningPipeline::info(a).await
}

async fn client_running_pipeline_show(a: &client::RunningPipeline) -> Result<stream::PipelineReport> {
    client::RunningPipeline::show(a).await
}

async fn client_running_pipeline_wait(a: &client::RunningPipeline) -> Result<stream::PipelineReport> {
    client::RunningPipeline::wait(a).await
}

async fn client_running_pipeline_pause(a: &client::RunningPipeline) -> Result<stream::PipelineInfo> {
    client::RunningPipeline::pause(a).await
}

async fn client_running_pipeline_resume(a: &client::RunningPipeline) -> Result<stream::PipelineInfo> {
    client::RunningPipeline::resume(a).await
}

async fn client_running_pipeline_cancel(a: &client::RunningPipeline) -> Result<stream::PipelineInfo> {
    client::RunningPipeline::cancel(a).await
}

fn client_running_pipeline_state(a: &client::RunningPipeline, b: &str) -> client::StateQuery {
    client::RunningPipeline::state(a, b)
}

fn client_running_pipeline_pusher(a: &client::RunningPipeline, b: &str, c: &str) -> client::Pusher {
    client::RunningPipeline::pusher(a, b, c)
}

fn client_running_pipeline_subscribe<T: DeserializeOwned>(
    a: &client::RunningPipeline,
    b: &str,
) -> client::Subscriber<T> {
    client::RunningPipeline::subscribe::<T>(a, b)
}

async fn client_state_query_get<V: DeserializeOwned>(
    a: &client::StateQuery,
    b: &impl stream::Key,
) -> Result<Option<V>> {
    client::StateQuery::get::<V>(a, b).await
}

async fn client_state_query_get_text<V: DeserializeOwned>(a: &client::StateQuery, b: &str) -> Result<Option<V>> {
    client::StateQuery::get_text::<V>(a, b).await
}

fn client_state_query_scan<K: stream::Key, V: DeserializeOwned>(a: &client::StateQuery) -> client::StateScan<K, V> {
    client::StateQuery::scan::<K, V>(a)
}

async fn client_state_query_page(a: &client::StateQuery, b: Option<Bytes>, c: u32) -> Result<stream::StatePage> {
    client::StateQuery::page(a, b, c).await
}

async fn client_state_scan_next<K: stream::Key, V: DeserializeOwned>(
    a: &mut client::StateScan<K, V>,
) -> Result<Option<(K, V)>> {
    <client::StateScan<K, V>>::next(a).await
}

async fn client_state_scan_collect<K: stream::Key, V: DeserializeOwned>(
    a: client::StateScan<K, V>,
) -> Result<Vec<(K, V)>> {
    <client::StateScan<K, V>>::collect(a).await
}

async fn client_subscriber_next<T: DeserializeOwned>(a: &mut client::Subscriber<T>) -> Result<Option<T>> {
    <client::Subscriber<T>>::next(a).await
}

async fn client_subscriber_next_batch<T: DeserializeOwned>(a: &mut client::Subscriber<T>) -> Result<Option<Vec<T>>> {
    <client::Subscriber<T>>::next_batch(a).await
}

fn client_subscriber_resume_from<T>(a: client::Subscriber<T>, b: client::SubscriptionToken) -> client::Subscriber<T> {
    <client::Subscriber<T>>::resume_from(a, b)
}

fn client_subscriber_token<T>(a: &client::Subscriber<T>) -> &client::SubscriptionToken {
    <client::Subscriber<T>>::token(a)
}

async fn client_subscriber_next_outputs<T>(
    a: &mut client::Subscriber<T>,
    b: usize,
) -> Result<Option<Vec<stream::Output>>> {
    <client::Subscriber<T>>::next_outputs(a, b).await
}

async fn client_subscriber_acknowledge<T>(a: &mut client::Subscriber<T>) -> Result<()> {
    <client::Subscriber<T>>::acknowledge(a).await
}

async fn client_users_whoami(a: &client::Users) -> Result<client::Identity> {
    client::Users::whoami(a).await
}

async fn client_users_create(a: &client::Users, b: &str, c: &[&str], d: Option<&str>) -> Result<client::UserInfo> {
    client::Users::create(a, b, c, d).await
}

async fn client_users_list(a: &client::Users) -> Result<Vec<client::UserInfo>> {
    client::Users::list(a).await
}

async fn client_users_delete(a: &client::Users, b: &str) -> Result<client::UserInfo> {
    client::Users::delete(a, b).await
}

async fn client_users_set_password(a: &client::Users, b: &str, c: Option<&str>) -> Result<client::UserInfo> {
    client::Users::set_password(a, b, c).await
}

async fn client_users_grant(a: &client::Users, b: &str, c: &[&str]) -> Result<client::UserInfo> {
    client::Users::grant(a, b, c).await
}

async fn client_users_revoke(a: &client::Users, b: &str, c: &[&str]) -> Result<client::UserInfo> {
    client::Users::revoke(a, b, c).await
}

async fn client_users_create_token(
    a: &client::Users,
    b: &str,
    c: &str,
    d: Option<Duration>,
) -> Result<client::NewToken> {
    client::Users::create_token(a, b, c, d).await
}

async fn client_users_tokens(a: &client::Users, b: Option<&str>) -> Result<Vec<client::TokenInfo>> {
    client::Users::tokens(a, b).await
}

async fn client_users_revoke_token(a: &client::Users, b: &str) -> Result<client::TokenInfo> {
    client::Users::revoke_token(a, b).await
}

fn client_watch_builder_bind_tokens(a: client::WatchBuilder) -> client::WatchBuilder {
    client::WatchBuilder::bind_tokens(a)
}

fn compute_cancellation_check<'a>(a: &compute::CancellationCheck<'a>) {
    is::<&'a (dyn Fn() -> Result<()> + Send + Sync)>(a)
}

const _: usize = types::MAX_ABANDONED_RANGES;

fn types_slot_set(a: &types::SlotSet) {
    is::<Vec<types::Slot>>(a)
}
