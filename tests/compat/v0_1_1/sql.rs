//! The signatures and types of 889cc2e's SQL API. Generated from its source; nothing may be removed.
#![allow(dead_code, deprecated, clippy::all)]

use super::{Mine, is};
use keystead::{Client, Grid, GridBuilder, Result, client, grid, stream};
use serde::de::DeserializeOwned;

async fn client_sql(a: &Client, b: &str) -> Result<client::SqlResult> {
    Client::sql(a, b).await
}

fn client_sql_session(a: &Client) -> client::SqlSession {
    Client::sql_session(a)
}

async fn grid_sql(a: &Grid, b: &str) -> Result<client::SqlResult> {
    Grid::sql(a, b).await
}

async fn grid_sql_session(a: &Grid) -> Result<client::SqlSession> {
    Grid::sql_session(a).await
}

fn grid_builder_sql_function<F>(
    a: GridBuilder,
    b: &str,
    c: &[grid::sql::SqlType],
    d: grid::sql::SqlType,
    e: F,
) -> GridBuilder
where
    F: Fn(&[grid::sql::Value]) -> stream::Result<grid::sql::Value> + Send + Sync + 'static,
{
    GridBuilder::sql_function::<F>(a, b, c, d, e)
}

fn grid_builder_sql_aggregate(
    a: GridBuilder,
    b: &str,
    c: &[grid::sql::SqlType],
    d: grid::sql::SqlType,
    e: impl grid::sql::AggregateFunction,
) -> GridBuilder {
    GridBuilder::sql_aggregate(a, b, c, d, e)
}

fn grid_builder_sql_memory_limit(a: GridBuilder, b: usize) -> GridBuilder {
    GridBuilder::sql_memory_limit(a, b)
}

fn client_sql_column(this: &client::SqlColumn) {
    let client::SqlColumn { name, ty, .. } = this;
    is::<String>(name);
    is::<String>(ty);
}

fn client_sql_result_tag(a: &client::SqlResult) -> &str {
    client::SqlResult::tag(a)
}

fn client_sql_result_columns(a: &client::SqlResult) -> &[client::SqlColumn] {
    client::SqlResult::columns(a)
}

fn client_sql_result_is_updating(a: &client::SqlResult) -> bool {
    client::SqlResult::is_updating(a)
}

fn client_sql_result_is_bounded(a: &client::SqlResult) -> bool {
    client::SqlResult::is_bounded(a)
}

fn client_sql_result_job(a: &client::SqlResult) -> Option<&str> {
    client::SqlResult::job(a)
}

async fn client_sql_result_next_rows(a: &mut client::SqlResult) -> Result<Option<Vec<client::SqlRow>>> {
    client::SqlResult::next_rows(a).await
}

async fn client_sql_result_collect<T: DeserializeOwned>(a: client::SqlResult) -> Result<Vec<T>> {
    client::SqlResult::collect::<T>(a).await
}

async fn client_sql_result_next_statement(a: client::SqlResult) -> Result<Option<client::SqlResult>> {
    client::SqlResult::next_statement(a).await
}

fn client_sql_row_kind(a: &client::SqlRow) -> stream::engine::Kind {
    client::SqlRow::kind(a)
}

fn client_sql_row_is_retraction(a: &client::SqlRow) -> bool {
    client::SqlRow::is_retraction(a)
}

fn client_sql_row_json(a: &client::SqlRow) -> &str {
    client::SqlRow::json(a)
}

fn client_sql_row_read<T: DeserializeOwned>(a: &client::SqlRow) -> Result<T> {
    client::SqlRow::read::<T>(a)
}

async fn client_sql_session_execute(
    a: &client::SqlSession,
    b: &str,
    c: &[serde_json::Value],
) -> Result<client::SqlResult> {
    client::SqlSession::execute(a, b, c).await
}

async fn client_sql_session_script(
    a: &client::SqlSession,
    b: &str,
    c: &[serde_json::Value],
) -> Result<Option<client::SqlResult>> {
    client::SqlSession::script(a, b, c).await
}

fn grid_sql_aggregate_function_initial<This: grid::sql::AggregateFunction>(a: &This) -> grid::sql::Value {
    <This as grid::sql::AggregateFunction>::initial(a)
}

fn grid_sql_aggregate_function_add<This: grid::sql::AggregateFunction>(
    a: &This,
    b: &mut grid::sql::Value,
    c: &[grid::sql::Value],
) -> stream::Result<()> {
    <This as grid::sql::AggregateFunction>::add(a, b, c)
}

fn grid_sql_aggregate_function_merge<This: grid::sql::AggregateFunction>(
    a: &This,
    b: &mut grid::sql::Value,
    c: &grid::sql::Value,
) -> stream::Result<()> {
    <This as grid::sql::AggregateFunction>::merge(a, b, c)
}

fn grid_sql_aggregate_function_result<This: grid::sql::AggregateFunction>(
    a: &This,
    b: &grid::sql::Value,
) -> stream::Result<grid::sql::Value> {
    <This as grid::sql::AggregateFunction>::result(a, b)
}

fn grid_sql_aggregate_function_can_retract<This: grid::sql::AggregateFunction>(a: &This) -> bool {
    <This as grid::sql::AggregateFunction>::can_retract(a)
}

fn grid_sql_aggregate_function_retract<This: grid::sql::AggregateFunction>(
    a: &This,
    b: &mut grid::sql::Value,
    c: &[grid::sql::Value],
) -> stream::Result<()> {
    <This as grid::sql::AggregateFunction>::retract(a, b, c)
}

impl<This: grid::sql::AggregateFunction> grid::sql::AggregateFunction for Mine<This>
where
    Self: Send + Sync + 'static,
{
    fn initial(&self) -> grid::sql::Value {
        unreachable!()
    }
    fn add(&self, _: &mut grid::sql::Value, _: &[grid::sql::Value]) -> stream::Result<()> {
        unreachable!()
    }
    fn merge(&self, _: &mut grid::sql::Value, _: &grid::sql::Value) -> stream::Result<()> {
        unreachable!()
    }
    fn result(&self, _: &grid::sql::Value) -> stream::Result<grid::sql::Value> {
        unreachable!()
    }
}

fn grid_sql_column(this: &grid::sql::Column) {
    let grid::sql::Column { name, ty, nullable } = this;
    is::<String>(name);
    is::<grid::sql::SqlType>(ty);
    is::<bool>(nullable);
}

fn grid_sql_column_new(a: impl Into<String>, b: grid::sql::SqlType) -> grid::sql::Column {
    grid::sql::Column::new(a, b)
}

fn grid_sql_sql_type(this: &grid::sql::SqlType) {
    use grid::sql::SqlType as Enum;
    match this {
        Enum::Null
        | Enum::Boolean
        | Enum::TinyInt
        | Enum::SmallInt
        | Enum::Int
        | Enum::BigInt
        | Enum::Float
        | Enum::Double
        | Enum::String
        | Enum::Bytes
        | Enum::Date
        | Enum::Time
        | Enum::IntervalDay
        | Enum::IntervalMonth => {}
        Enum::Decimal(a, b) => {
            is::<u8>(a);
            is::<i8>(b);
        }
        Enum::Timestamp(a) => is::<u8>(a),
        Enum::Array(a) => is::<Box<grid::sql::SqlType>>(a),
        Enum::Map(a, b) => {
            is::<Box<grid::sql::SqlType>>(a);
            is::<Box<grid::sql::SqlType>>(b);
        }
        Enum::Row(a) => is::<Vec<grid::sql::Column>>(a),
        _ => {}
    }
}

fn grid_sql_sql_type_is_integer(a: &grid::sql::SqlType) -> bool {
    grid::sql::SqlType::is_integer(a)
}

fn grid_sql_sql_type_is_numeric(a: &grid::sql::SqlType) -> bool {
    grid::sql::SqlType::is_numeric(a)
}

fn grid_sql_sql_type_common(a: &grid::sql::SqlType, b: &grid::sql::SqlType) -> Option<grid::sql::SqlType> {
    grid::sql::SqlType::common(a, b)
}

fn grid_sql_value(this: &grid::sql::Value) {
    use grid::sql::Value as Enum;
    match this {
        Enum::Null => {}
        Enum::Bool(a) => is::<bool>(a),
        Enum::Int(a) => is::<i64>(a),
        Enum::Float(a) => is::<f64>(a),
        Enum::Decimal(a) => is::<i128>(a),
        Enum::Text(a) => is::<String>(a),
        Enum::Bytes(a) => is::<Vec<u8>>(a),
        Enum::List(a) => is::<Vec<grid::sql::Value>>(a),
        _ => {}
    }
}

fn grid_sql_value_timestamp(a: stream::Timestamp) -> grid::sql::Value {
    grid::sql::Value::timestamp(a)
}

fn grid_sql_value_event_time(a: &grid::sql::Value) -> Option<stream::Timestamp> {
    grid::sql::Value::event_time(a)
}

fn grid_sql_value_is_null(a: &grid::sql::Value) -> bool {
    grid::sql::Value::is_null(a)
}

fn grid_sql_value_as_int(a: &grid::sql::Value) -> Option<i64> {
    grid::sql::Value::as_int(a)
}

#[rustfmt::skip]
fn implemented() {
    implements!(client::SqlColumn => Clone Debug Eq PartialEq Send Sync);
    implements!(client::SqlResult => Debug Send Sync);
    implements!(client::SqlRow => Clone Debug Eq PartialEq Send Sync);
    implements!(client::SqlSession => Clone Send Sync);
    implements!(grid::sql::Column => Clone Debug DeserializeOwned Eq Hash PartialEq Send Serialize Sync);
    implements!(grid::sql::SqlType => Clone Debug DeserializeOwned Display Eq Hash PartialEq Send Serialize Sync);
    implements!(grid::sql::Value =>
        Clone Debug Default DeserializeOwned Eq Hash Ord PartialEq PartialOrd Send Serialize Sync);
}
