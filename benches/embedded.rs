//! Latency of an embedded peer's own calls: a linearizable get, a put and a task, one at a time, in a grid of one.
//!
//! `cargo bench --bench embedded`. Puts and tasks are synced to a temporary directory, so their figures include the
//! disk's sync time.

use anyhow::{Result, ensure};
use hdrhistogram::Histogram;
use keystead::Grid;
use keystead::clock::Instant;
use keystead::compute::{TaskContext, TaskError};
use std::time::Duration;

const MAP: &str = "counters";
const KEYS: u64 = 1_000;
const READS: u64 = 500_000;
const WRITES: u64 = 5_000;

fn increment(context: &mut TaskContext<'_>, amount: u64) -> Result<u64, TaskError> {
    let key = context.key().to_vec();
    let sum = context.get::<u64>(MAP, &key)?.unwrap_or(0) + amount;
    context.put(MAP, &key, &sum)?;
    Ok(sum)
}

/// Calls `call` with each key in turn, `count` times in all, and prints a row of latencies.
async fn measure(name: &str, count: u64, call: impl AsyncFn(&str) -> Result<()>) -> Result<()> {
    let keys: Vec<String> = (0..KEYS).map(|key| format!("key-{key}")).collect();
    let mut nanos = Histogram::<u64>::new_with_max(60_000_000_000, 3)?;
    for key in keys.iter().cycle().take(count as usize) {
        let began = Instant::now();
        call(key).await?;
        nanos.saturating_record(began.elapsed().as_nanos() as u64);
    }
    let [p50, p99, p999] = [0.5, 0.99, 0.999].map(|quantile| nanos.value_at_quantile(quantile) as f64 / 1e3);
    println!("{name:<6}{count:>9}{:>10.1}{p50:>10.1}{p99:>10.1}{p999:>10.1}", nanos.mean() / 1e3);
    Ok(())
}

#[tokio::main]
async fn main() -> Result<()> {
    let dir = tempfile::tempdir()?;
    let grid = Grid::builder().listen("127.0.0.1:0").data(dir.path()).task("increment", increment).start().await?;
    grid.wait_ready(Duration::from_secs(30)).await?;
    let counters = grid.map::<str, u64>(MAP).await?;

    println!("{:<6}{:>9}{:>10}{:>10}{:>10}{:>10}", "call", "count", "mean us", "p50 us", "p99 us", "p99.9 us");
    measure("put", WRITES, async |key| Ok(counters.put(key, &0).await.map(drop)?)).await?;
    measure("task", WRITES, async |key| Ok(grid.submit::<u64, u64>("increment", key, &1).await.map(drop)?)).await?;
    measure("get", READS, async |key| {
        let value = counters.get(key).await?;
        ensure!(value == Some(WRITES / KEYS), "{key} holds {value:?}");
        Ok(())
    })
    .await?;
    grid.shutdown().await;
    Ok(())
}
