//! Runs the built-in pipeline `bench` beside a scenario. It keeps one timer for each user, and none of them fires.

use super::progress;
use anyhow::{Result, bail};
use keystead::client::Client;
use keystead::clock::{self, Instant};
use serde_json::json;
use std::time::Duration;

const NAME: &str = "timers";
const EVENTS_PER_SECOND: u32 = 50_000;
/// A pipeline that takes no event for this long has stopped.
const STALLED: Duration = Duration::from_secs(60);

/// Launches the pipeline, and waits until it holds `count` timers.
pub async fn launch(client: &Client, count: u32) -> Result<()> {
    // With a tenth more users, 2.75 random events for each timer reach over `count` of them.
    let arguments = json!({ "events": u32::MAX, "users": count + count / 10, "rate": EVENTS_PER_SECOND });
    client.pipelines().launch_as(NAME, "bench", &arguments).await?;
    let (needed, mut events) = (u64::from(count) * 11 / 4, 0);
    while events < needed {
        events = more_than(client, events).await?;
        progress(format!("setting timers: {events} of {needed} events"));
    }
    Ok(())
}

/// Waits until the pipeline advances. Returns its events so far.
pub async fn check_progress(client: &Client) -> Result<u64> {
    more_than(client, more_than(client, 0).await?).await
}

async fn more_than(client: &Client, events: u64) -> Result<u64> {
    let began = Instant::now();
    while began.elapsed() < STALLED {
        clock::sleep(Duration::from_secs(5)).await;
        let report = client.pipelines().get(NAME).show().await?;
        let now = report.stages.iter().find(|stage| stage.uid == "totals").map_or(0, |stage| stage.events_in);
        if now > events {
            return Ok(now);
        }
    }
    bail!("the pipeline has stopped after {events} events")
}
