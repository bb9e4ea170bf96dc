//! Features for a fraud model, computed at every payment: the card's sum, count and distinct devices over the past
//! hour, day and week. One stage keeps all nine, in buckets of five minutes.
//!
//! `cargo run --example fraud_features`

use keystead::Grid;
use keystead::stream::*;
use serde::{Deserialize, Serialize};
use std::path::PathBuf;

#[derive(Clone, Serialize, Deserialize)]
struct Payment {
    id: u64,
    card: String,
    device: String,
    cents: i64,
    at: Timestamp,
}

/// Sum, count and distinct devices.
type Activity = (i64, u64, u64);

#[derive(Clone, Serialize, Deserialize)]
struct Features {
    payment: u64,
    hour: Activity,
    day: Activity,
    week: Activity,
}

fn fraud(p: &Pipeline, input: PathBuf) {
    let cents = sum(|payment: &Payment| payment.cents);
    let devices = distinct_count(|payment: &Payment| payment.device.clone());
    p.source("payments", Files::<Payment>::csv(input))
        .event_time(|payment| payment.at, Disorder::up_to(MINUTE))
        .key_by(|payment| payment.card.clone())
        .rolling_with("activity", [HOUR, DAY, 7 * DAY], 5 * MINUTE, (cents, count(), devices), |payment, spans| {
            Features { payment: payment.id, hour: spans[0], day: spans[1], week: spans[2] }
        })
        .sink("features", Subscription::new());
}

const PAYMENTS: &str = "id,card,device,cents,at
1,anna,phone,2000,2025-03-01 09:00
2,anna,laptop,4500,2025-03-06 20:00
3,anna,phone,300,2025-03-09 08:00
4,ben,watch,150,2025-03-09 21:50
5,anna,unknown-1,9900,2025-03-09 22:00
6,anna,unknown-2,9900,2025-03-09 22:10
7,anna,unknown-2,9900,2025-03-09 22:12
";

#[tokio::main]
async fn main() -> Result<(), Box<dyn std::error::Error>> {
    let dir = tempfile::tempdir()?;
    let input = dir.path().join("payments.csv");
    std::fs::write(&input, PAYMENTS)?;

    let grid = Grid::builder().listen("127.0.0.1:0").memory().pipeline("fraud", fraud).start().await?;
    grid.wait_ready(MINUTE).await?;
    // One card's features arrive in order; those of different cards may overtake each other.
    let mut features = grid.launch("fraud", &input).await?.subscribe::<Features>("features");
    while let Some(Features { payment, hour, day, week }) = features.next().await? {
        println!("payment {payment}: hour {hour:?}, day {day:?}, week {week:?}");
    }
    grid.shutdown().await;
    Ok(())
}
