//! The signatures of 889cc2e's connectors, savepoints and reports. Generated from its source; nothing may be removed.
#![allow(dead_code, deprecated, clippy::all)]

use bytes::Bytes;
use keystead::stream;
use serde::de::DeserializeOwned;
use std::borrow::Cow;
use std::fs::File;
use std::ops::Range;
use std::path::{Path, PathBuf};
use std::time::Duration;

fn allowlist_files(
    a: stream::Allowlist,
    b: impl IntoIterator<Item = impl AsRef<Path>>,
) -> stream::Result<stream::Allowlist> {
    stream::Allowlist::files(a, b)
}

fn allowlist_urls(
    a: stream::Allowlist,
    b: impl IntoIterator<Item = impl AsRef<str>>,
) -> stream::Result<stream::Allowlist> {
    stream::Allowlist::urls(a, b)
}

fn allowlist_store(a: stream::Allowlist, b: &str) -> stream::Result<stream::Allowlist> {
    stream::Allowlist::store(a, b)
}

fn allowlist_protect(a: stream::Allowlist, b: impl AsRef<Path>) -> stream::Result<stream::Allowlist> {
    stream::Allowlist::protect(a, b)
}

fn allowlist_install(a: stream::Allowlist) -> stream::Result<()> {
    stream::Allowlist::install(a)
}

fn allowlist_installed() -> &'static stream::Allowlist {
    stream::Allowlist::installed()
}

fn allowlist_check_file(a: &stream::Allowlist, b: &Path) -> stream::Result<()> {
    stream::Allowlist::check_file(a, b)
}

fn allowlist_check_url(a: &stream::Allowlist, b: &str) -> stream::Result<()> {
    stream::Allowlist::check_url(a, b)
}

fn binary_files_open(a: &Path, b: &stream::FileOptions, c: Option<&[u8]>) -> stream::Result<stream::BinaryFiles> {
    stream::BinaryFiles::open(a, b, c)
}

fn binary_files_advance(
    a: &mut stream::BinaryFiles,
    b: stream::Timestamp,
) -> stream::Result<stream::Next<(PathBuf, File, u64)>> {
    stream::BinaryFiles::advance(a, b)
}

fn binary_files_checkpoint(a: &stream::BinaryFiles, b: u64) -> stream::Result<Vec<u8>> {
    stream::BinaryFiles::checkpoint(a, b)
}

fn binary_files_progress(a: &stream::BinaryFiles, b: f64) -> Option<stream::Progress> {
    stream::BinaryFiles::progress(a, b)
}

fn binary_files_holds_watermark(a: &stream::BinaryFiles) -> bool {
    stream::BinaryFiles::holds_watermark(a)
}

fn checkpoints_every(a: Duration) -> stream::Checkpoints {
    stream::Checkpoints::every(a)
}

fn checkpoints_directory(a: stream::Checkpoints, b: impl Into<String>) -> stream::Checkpoints {
    stream::Checkpoints::directory(a, b)
}

fn checkpoints_keep(a: stream::Checkpoints, b: u32) -> stream::Checkpoints {
    stream::Checkpoints::keep(a, b)
}

fn decimal_new(a: i128, b: u32) -> Option<stream::Decimal> {
    stream::Decimal::new(a, b)
}

fn decimal_checked_add(a: stream::Decimal, b: stream::Decimal) -> Option<stream::Decimal> {
    stream::Decimal::checked_add(a, b)
}

fn decimal_checked_sub(a: stream::Decimal, b: stream::Decimal) -> Option<stream::Decimal> {
    stream::Decimal::checked_sub(a, b)
}

fn decimal_checked_mul(a: stream::Decimal, b: stream::Decimal) -> Option<stream::Decimal> {
    stream::Decimal::checked_mul(a, b)
}

fn decimal_round_to_units(a: stream::Decimal, b: u32) -> Option<i64> {
    stream::Decimal::round_to_units(a, b)
}

fn decimal_to_integer(a: stream::Decimal) -> Option<i128> {
    stream::Decimal::to_integer(a)
}

fn decimal_to_f64(a: stream::Decimal) -> f64 {
    stream::Decimal::to_f64(a)
}

fn file_options_set(a: &mut stream::FileOptions, b: &str, c: &str) -> stream::Result<()> {
    stream::FileOptions::set(a, b, c)
}

fn file_options_validate(a: &stream::FileOptions) -> stream::Result<()> {
    stream::FileOptions::validate(a)
}

fn files_lines(a: impl AsRef<Path>) -> stream::Files<String> {
    <stream::Files<String>>::lines(a)
}

fn files_csv<T>(a: impl AsRef<Path>) -> stream::Files<T> {
    <stream::Files<T>>::csv(a)
}

fn files_json<T>(a: impl AsRef<Path>) -> stream::Files<T> {
    <stream::Files<T>>::json(a)
}

fn files_new<T>(a: impl AsRef<Path>, b: stream::FileOptions) -> stream::Files<T> {
    <stream::Files<T>>::new(a, b)
}

fn files_watch<T>(a: stream::Files<T>, b: Duration) -> stream::Files<T> {
    <stream::Files<T>>::watch(a, b)
}

fn files_column<T>(a: stream::Files<T>, b: impl Into<String>, c: impl Into<String>) -> stream::Files<T> {
    <stream::Files<T>>::column(a, b, c)
}

fn files_row_number<T>(a: stream::Files<T>, b: impl Into<String>) -> stream::Files<T> {
    <stream::Files<T>>::row_number(a, b)
}

fn files_skip_if_empty<T>(a: stream::Files<T>, b: impl Into<String>) -> stream::Files<T> {
    <stream::Files<T>>::skip_if_empty(a, b)
}

fn files_null<T>(a: stream::Files<T>, b: impl Into<String>) -> stream::Files<T> {
    <stream::Files<T>>::null(a, b)
}

fn files_encoding<T>(a: stream::Files<T>, b: impl Into<String>) -> stream::Files<T> {
    <stream::Files<T>>::encoding(a, b)
}

fn files_delimiter<T>(a: stream::Files<T>, b: char) -> stream::Files<T> {
    <stream::Files<T>>::delimiter(a, b)
}

fn files_skip_lines<T>(a: stream::Files<T>, b: u32) -> stream::Files<T> {
    <stream::Files<T>>::skip_lines(a, b)
}

fn files_no_header<T>(a: stream::Files<T>) -> stream::Files<T> {
    <stream::Files<T>>::no_header(a)
}

fn files_decimal<T>(a: stream::Files<T>, b: stream::DecimalMark) -> stream::Files<T> {
    <stream::Files<T>>::decimal(a, b)
}

fn files_date_order<T>(a: stream::Files<T>, b: stream::DateOrder) -> stream::Files<T> {
    <stream::Files<T>>::date_order(a, b)
}

fn files_date_format<T>(a: stream::Files<T>, b: impl Into<String>) -> stream::Files<T> {
    <stream::Files<T>>::date_format(a, b)
}

fn files_utc_offset<T>(a: stream::Files<T>, b: impl Into<String>) -> stream::Files<T> {
    <stream::Files<T>>::utc_offset(a, b)
}

fn files_time_unit<T>(a: stream::Files<T>, b: stream::TimeUnit) -> stream::Files<T> {
    <stream::Files<T>>::time_unit(a, b)
}

fn files_check<T: DeserializeOwned + 'static>(a: &stream::Files<T>) -> stream::Result<()> {
    <stream::Files<T>>::check(a)
}

fn redis_stream_new(a: impl IntoIterator<Item = impl Into<String>>, b: impl Into<String>) -> stream::RedisStream {
    stream::RedisStream::new(a, b)
}

fn restore_from_savepoint(a: impl Into<String>) -> stream::Restore {
    stream::Restore::from_savepoint(a)
}

fn restore_name(a: stream::Restore, b: &str) -> stream::Restore {
    stream::Restore::name(a, b)
}

fn restore_kind(a: stream::Restore, b: &str, c: serde_json::Value) -> stream::Restore {
    stream::Restore::kind(a, b, c)
}

fn restore_allow_non_restored_state(a: stream::Restore, b: bool) -> stream::Restore {
    stream::Restore::allow_non_restored_state(a, b)
}

fn text_files_max_row_bytes() -> usize {
    stream::TextFiles::MAX_ROW_BYTES
}

fn text_files_open(a: &Path, b: &stream::FileOptions, c: Option<&[u8]>) -> stream::Result<stream::TextFiles> {
    stream::TextFiles::open(a, b, c)
}

fn text_files_advance(
    a: &mut stream::TextFiles,
    b: stream::Timestamp,
    c: impl FnMut(&Path, &[u8]) -> stream::Result<usize>,
) -> stream::Result<stream::Next<()>> {
    stream::TextFiles::advance(a, b, c)
}

fn text_files_window(a: &stream::TextFiles) -> (&[u8], bool) {
    stream::TextFiles::window(a)
}

fn text_files_fill(a: &mut stream::TextFiles) -> stream::Result<()> {
    stream::TextFiles::fill(a)
}

fn text_files_consume(a: &mut stream::TextFiles, b: usize) {
    stream::TextFiles::consume(a, b)
}

fn text_files_skip_line(a: &mut stream::TextFiles) -> stream::Result<()> {
    stream::TextFiles::skip_line(a)
}

fn text_files_checkpoint(a: &stream::TextFiles, b: usize) -> stream::Result<Vec<u8>> {
    stream::TextFiles::checkpoint(a, b)
}

fn text_files_location(a: &stream::TextFiles, b: usize) -> String {
    stream::TextFiles::location(a, b)
}

fn text_files_progress(a: &stream::TextFiles) -> Option<stream::Progress> {
    stream::TextFiles::progress(a)
}

fn text_files_holds_watermark(a: &stream::TextFiles) -> bool {
    stream::TextFiles::holds_watermark(a)
}

fn to_files_json(a: impl AsRef<Path>) -> stream::ToFiles {
    stream::ToFiles::json(a)
}

fn to_files_csv(a: impl AsRef<Path>) -> stream::ToFiles {
    stream::ToFiles::csv(a)
}

fn to_files_by_day(a: stream::ToFiles) -> stream::ToFiles {
    stream::ToFiles::by_day(a)
}

fn to_files_by_hour(a: stream::ToFiles) -> stream::ToFiles {
    stream::ToFiles::by_hour(a)
}

fn to_files_linger(a: stream::ToFiles, b: Duration) -> stream::ToFiles {
    stream::ToFiles::linger(a, b)
}

fn to_files_publish_encoded(
    a: &stream::ToFiles,
    b: &stream::BatchId,
    c: &'static str,
    d: impl IntoIterator<Item = stream::Result<(Vec<String>, Vec<u8>)>>,
) -> stream::Result<()> {
    stream::ToFiles::publish_encoded(a, b, c, d)
}

fn to_files_check(a: &stream::ToFiles) -> stream::Result<()> {
    stream::ToFiles::check(a)
}

fn postgres_from_postgres_new<T>(a: stream::postgres::PostgresTable) -> stream::postgres::FromPostgres<T> {
    <stream::postgres::FromPostgres<T>>::new(a)
}

fn postgres_from_postgres_key<T>(
    a: stream::postgres::FromPostgres<T>,
    b: impl IntoIterator<Item = impl Into<String>>,
) -> stream::postgres::FromPostgres<T> {
    <stream::postgres::FromPostgres<T>>::key(a, b)
}

fn postgres_postgres_new(a: &str) -> stream::Result<stream::postgres::Postgres> {
    stream::postgres::Postgres::new(a)
}

fn postgres_postgres_user(a: stream::postgres::Postgres, b: &str) -> stream::postgres::Postgres {
    stream::postgres::Postgres::user(a, b)
}

fn postgres_postgres_password(a: stream::postgres::Postgres, b: &str) -> stream::postgres::Postgres {
    stream::postgres::Postgres::password(a, b)
}

fn postgres_postgres_changes_upsert(a: &mut stream::postgres::PostgresChanges, b: &str) {
    stream::postgres::PostgresChanges::upsert(a, b)
}

fn postgres_postgres_changes_delete(a: &mut stream::postgres::PostgresChanges, b: &str) {
    stream::postgres::PostgresChanges::delete(a, b)
}

fn postgres_postgres_scan_advance(a: &mut stream::postgres::PostgresScan) -> stream::Result<stream::Next<()>> {
    stream::postgres::PostgresScan::advance(a)
}

fn postgres_postgres_scan_peek(a: &stream::postgres::PostgresScan, b: usize) -> Option<stream::Result<&str>> {
    stream::postgres::PostgresScan::peek(a, b)
}

fn postgres_postgres_scan_consume(a: &mut stream::postgres::PostgresScan, b: usize) {
    stream::postgres::PostgresScan::consume(a, b)
}

fn postgres_postgres_scan_checkpoint(a: &stream::postgres::PostgresScan, b: usize) -> stream::Result<Vec<u8>> {
    stream::postgres::PostgresScan::checkpoint(a, b)
}

fn postgres_postgres_scan_location(a: &stream::postgres::PostgresScan, b: usize) -> String {
    stream::postgres::PostgresScan::location(a, b)
}

fn postgres_postgres_table_scan(
    a: &stream::postgres::PostgresTable,
    b: Option<&[String]>,
    c: &[String],
    d: Option<&[u8]>,
) -> stream::Result<stream::postgres::PostgresScan> {
    stream::postgres::PostgresTable::scan(a, b, c, d)
}

fn postgres_postgres_table_new(a: stream::postgres::Postgres, b: impl Into<String>) -> stream::postgres::PostgresTable {
    stream::postgres::PostgresTable::new(a, b)
}

fn postgres_postgres_table_check(a: &stream::postgres::PostgresTable, b: &[String]) -> stream::Result<()> {
    stream::postgres::PostgresTable::check(a, b)
}

fn postgres_postgres_table_lookup(
    a: &stream::postgres::PostgresTable,
    b: &[String],
    c: &[String],
    d: &str,
) -> stream::Result<Vec<String>> {
    stream::postgres::PostgresTable::lookup(a, b, c, d)
}

fn postgres_postgres_table_publish(
    a: &stream::postgres::PostgresTable,
    b: &stream::BatchId,
    c: &[String],
    d: &[String],
    e: stream::postgres::PostgresChanges,
) -> stream::Result<()> {
    stream::postgres::PostgresTable::publish(a, b, c, d, e)
}

fn postgres_to_postgres_new<T>(a: stream::postgres::PostgresTable) -> stream::postgres::ToPostgres<T> {
    <stream::postgres::ToPostgres<T>>::new(a)
}

fn postgres_to_postgres_key<T>(
    a: stream::postgres::ToPostgres<T>,
    b: impl IntoIterator<Item = impl Into<String>>,
) -> stream::postgres::ToPostgres<T> {
    <stream::postgres::ToPostgres<T>>::key(a, b)
}

fn postgres_to_postgres_delete_if<T>(
    a: stream::postgres::ToPostgres<T>,
    b: impl Fn(&T) -> bool + Send + Sync + 'static,
) -> stream::postgres::ToPostgres<T> {
    <stream::postgres::ToPostgres<T>>::delete_if(a, b)
}

fn store_memory_stores_slow(a: Duration) -> stream::store::MemoryStores {
    stream::store::MemoryStores::slow(a)
}

fn store_memory_stores_set_down(a: &stream::store::MemoryStores, b: bool) {
    stream::store::MemoryStores::set_down(a, b)
}

fn store_store_open(a: &str) -> stream::Result<stream::store::Store> {
    stream::store::Store::open(a)
}

fn store_store_open_with(a: &str, b: &[(&str, &str)]) -> stream::Result<stream::store::Store> {
    stream::store::Store::open_with(a, b)
}

fn store_store_url(a: &stream::store::Store) -> String {
    stream::store::Store::url(a)
}

fn store_store_child(a: &stream::store::Store, b: &str) -> stream::Result<stream::store::Store> {
    stream::store::Store::child(a, b)
}

fn store_store_parent(a: &stream::store::Store) -> Option<(stream::store::Store, String)> {
    stream::store::Store::parent(a)
}

fn store_store_put(a: &stream::store::Store, b: &str, c: Bytes) -> stream::Result<()> {
    stream::store::Store::put(a, b, c)
}

fn store_store_get(a: &stream::store::Store, b: &str) -> stream::Result<Option<Bytes>> {
    stream::store::Store::get(a, b)
}

fn store_store_get_range(a: &stream::store::Store, b: &str, c: Range<u64>) -> stream::Result<Option<Bytes>> {
    stream::store::Store::get_range(a, b, c)
}

fn store_store_size(a: &stream::store::Store, b: &str) -> stream::Result<Option<u64>> {
    stream::store::Store::size(a, b)
}

fn store_store_delete(a: &stream::store::Store, b: &str) -> stream::Result<()> {
    stream::store::Store::delete(a, b)
}

fn store_store_list(a: &stream::store::Store) -> stream::Result<Vec<stream::store::Object>> {
    stream::store::Store::list(a)
}

fn store_store_folders(a: &stream::store::Store) -> stream::Result<Vec<String>> {
    stream::store::Store::folders(a)
}

fn store_stores_open<This: stream::store::Stores>(a: &This, b: &str) -> stream::Result<stream::store::Store> {
    <This as stream::store::Stores>::open(a, b)
}

fn store_is_url(a: &str) -> bool {
    stream::store::is_url(a)
}

fn store_redact(a: &str) -> String {
    stream::store::redact(a)
}

fn store_validate(a: &str) -> stream::Result<()> {
    stream::store::validate(a)
}

fn text_from_windows_1252(a: &[u8]) -> Option<Cow<'_, str>> {
    stream::text::from_windows_1252(a)
}

fn text_is_formula(a: &str) -> bool {
    stream::text::is_formula(a)
}
