//! Card fraud as a pattern: a thief tries a stolen card with small payments, and then makes a large one. A match
//! blocks the card. Small payments that nothing follows time out, and put the card on a watch list.
//!
//! `cargo run --example card_fraud`

use keystead::Grid;
use keystead::stream::*;
use serde::{Deserialize, Serialize};
use std::path::PathBuf;

#[derive(Clone, Serialize, Deserialize)]
struct Payment {
    card: String,
    cents: i64,
    at: Timestamp,
}

fn card_testing() -> Pattern<Payment> {
    Pattern::<Payment>::begin("tests")
        .when(|payment| payment.cents < 200)
        .repeat(2..)
        .followed_by("theft")
        .when_matched(|payment, matched| payment.cents > 100 * matched.events("tests").map(|it| it.cents).sum::<i64>())
        .within(10 * MINUTE)
        .after_match(AfterMatch::SkipPastLast)
}

fn fraud(p: &Pipeline, input: PathBuf) {
    let (thefts, timeouts) = p
        .source("payments", Files::<Payment>::csv(input))
        .event_time(|payment| payment.at, Disorder::up_to(5 * MINUTE))
        .key_by(|payment| payment.card.clone())
        .detect_with_timeouts("card-testing", card_testing());
    let blocked = thefts.map(|found| {
        let (tests, cents) = (found.events("tests").len(), found.events("theft")[0].cents);
        format!("block {}: {tests} test payments, then {cents} cents", found.key)
    });
    let watched = timeouts
        .filter(|found| found.events("tests").len() >= 2)
        .map(|found| format!("watch {}: {} test payments", found.key, found.events("tests").len()));
    blocked.union(&watched).sink("alerts", Subscription::new());
}

const PAYMENTS: &str = "card,cents,at
anna,100,2025-03-01 09:00
ben,150,2025-03-01 09:00
anna,120,2025-03-01 09:01
anna,99,2025-03-01 09:03
anna,2500,2025-03-01 09:02
ben,95000,2025-03-01 09:04
anna,89900,2025-03-01 09:05
cleo,100,2025-03-01 09:10
cleo,100,2025-03-01 09:11
cleo,70000,2025-03-01 09:40
";

#[tokio::main]
async fn main() -> Result<(), Box<dyn std::error::Error>> {
    let dir = tempfile::tempdir()?;
    let input = dir.path().join("payments.csv");
    std::fs::write(&input, PAYMENTS)?;

    let grid = Grid::builder().listen("127.0.0.1:0").memory().pipeline("fraud", fraud).start().await?;
    grid.wait_ready(MINUTE).await?;
    let mut alerts = grid.launch("fraud", &input).await?.subscribe::<String>("alerts");
    while let Some(alert) = alerts.next().await? {
        println!("{alert}");
    }
    grid.shutdown().await;
    Ok(())
}
