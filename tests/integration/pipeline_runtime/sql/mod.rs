//! SQL on running grids: jobs, the catalogue, queries over the grid, the command and the Postgres protocol.

mod alignment;
mod batch_mode;
mod catalog;
mod changes;
mod command;
mod feeds;
mod graphs;
mod indexes;
mod jobs;
mod postgres;
mod queries;
mod recursion;
mod slow_tasks;
mod tables;
mod transactions;
mod views;

use crate::common::TIMEOUT;
use keystead::{Client, Grid, GridBuilder};
use serde::de::DeserializeOwned;

/// A ready grid of one, and a client of it.
async fn one_peer(configure: impl FnOnce(GridBuilder) -> GridBuilder) -> (Grid, Client) {
    let grid = configure(Grid::builder().listen("127.0.0.1:0").partitions(4).memory()).start().await.expect("starts");
    grid.wait_ready(TIMEOUT).await.expect("serves");
    let client = grid.client().await.expect("connects");
    (grid, client)
}

/// The final rows of a script's last statement.
async fn rows<T: DeserializeOwned>(client: &Client, script: &str) -> Vec<T> {
    let rows = async { client.sql(script).await?.collect().await };
    rows.await.unwrap_or_else(|error| panic!("{script}: {error}"))
}

async fn sorted<T: DeserializeOwned + Ord>(client: &Client, script: &str) -> Vec<T> {
    let mut rows = rows(client, script).await;
    rows.sort();
    rows
}

async fn run(client: &Client, script: &str) {
    rows::<serde_json::Value>(client, script).await;
}

/// A result of one string in each row, as lines.
async fn text(client: &Client, script: &str) -> String {
    rows::<(String,)>(client, script).await.into_iter().map(|(line,)| line + "\n").collect()
}

async fn refusal(client: &Client, script: &str) -> String {
    let rows = async { client.sql(script).await?.collect::<serde_json::Value>().await };
    rows.await.expect_err(script).to_string()
}

/// Defines `numbers`, whose `id` counts from 1 to `last`.
fn numbers(last: u32) -> String {
    format!(
        "CREATE TABLE numbers (id BIGINT) WITH ('connector' = 'datagen',
           'fields.id.kind' = 'sequence', 'fields.id.start' = '1', 'fields.id.end' = '{last}');"
    )
}

/// Defines `ticks`, which never ends.
const TICKS: &str = "CREATE TABLE ticks (n INT) WITH ('connector' = 'datagen', 'rows-per-second' = '50');";

async fn pipelines(client: &Client) -> Vec<String> {
    client.pipelines().list().await.expect("listed").into_iter().map(|info| info.name).collect()
}
