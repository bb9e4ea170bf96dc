//! Three results from one stream of orders: each user's total over the past week in a map, a daily count in files,
//! and an alert when a user has not ordered for 30 days.
//!
//! `cargo run --example spending`

use keystead::Grid;
use keystead::stream::*;
use serde::{Deserialize, Serialize};
use std::path::PathBuf;

#[derive(Clone, Serialize, Deserialize)]
struct Order {
    user: u64,
    cents: i64,
    at: Timestamp,
}

fn spending(p: &Pipeline, dir: PathBuf) {
    let orders = p
        .source("orders", Files::<Order>::csv(dir.join("*.csv")))
        .event_time(|order| order.at, Disorder::up_to(HOUR))
        .filter(|order| order.cents > 0)
        .key_by(|order| order.user);
    orders.rolling("week", 7 * DAY, DAY, sum(|order: &Order| order.cents)).sink("totals", ToMap::new("totals"));
    orders.window(Tumbling::of(DAY)).aggregate("daily", count()).sink("report", ToFiles::json(dir.join("out")));
    orders.process("quiet", |state| GoneQuiet { due: state.value("due") }).sink("alerts", Subscription::new());
}

/// Emits a user 30 days after their last order.
struct GoneQuiet {
    due: ValueState<Timestamp>,
}

impl KeyedProcess<u64, Order> for GoneQuiet {
    type Out = u64;

    fn on_event(&mut self, order: Order, cx: &mut Keyed<u64, u64>) -> Result<()> {
        let due = order.at + 30 * DAY;
        if self.due.get(cx)?.is_none_or(|old| *old < due) {
            self.due.set(cx, due);
            cx.set_timer(due);
        }
        Ok(())
    }

    fn on_timer(&mut self, at: Timestamp, cx: &mut Keyed<u64, u64>) -> Result<()> {
        // The timers of earlier orders fire too, and find a later due time.
        if self.due.take_if(cx, |due| *due == at)?.is_some() {
            cx.emit(*cx.key());
        }
        Ok(())
    }
}

const ORDERS: &str = "user,cents,at
7,900,2025-01-02 10:00
42,5000,2025-02-20 09:00
42,1250,2025-03-01 12:00
42,-300,2025-03-01 12:30
7,400,2025-03-02 08:00
42,700,2025-03-04 18:30
42,50,2025-03-04 18:00
";

#[tokio::main]
async fn main() -> Result<(), Box<dyn std::error::Error>> {
    let files = tempfile::tempdir()?;
    std::fs::write(files.path().join("orders.csv"), ORDERS)?;

    let grid = Grid::builder().listen("127.0.0.1:0").memory().pipeline("spending", spending).start().await?;
    grid.wait_ready(MINUTE).await?;
    let running = grid.launch("spending", files.path()).await?;
    running.wait().await?;
    let week: Option<i64> = running.state("week").get(&42_u64).await?;
    println!("user 42 spent {week:?} cents in a week");
    println!("the map has {:?} for user 7", grid.map::<u64, i64>("totals").await?.get(&7).await?);

    let mut report = Vec::new();
    for file in std::fs::read_dir(files.path().join("out"))? {
        report.extend(std::fs::read_to_string(file?.path())?.lines().map(str::to_owned));
    }
    report.sort();
    println!("daily counts:\n{}", report.join("\n"));

    // The end of the input fires all timers, so every user goes quiet once more.
    let (mut alerts, mut quiet) = (running.subscribe::<u64>("alerts"), Vec::new());
    while let Some(user) = alerts.next().await? {
        quiet.push(user);
    }
    quiet.sort();
    println!("gone quiet: {quiet:?}");
    grid.shutdown().await;
    Ok(())
}
