//! Rings of cards that share devices. One card on one phone is normal; many cards that are linked through a few
//! devices are likely one person's. Connected components find the rings, and a live graph rates a device as it pays.
//!
//! `cargo run --example card_rings`

use keystead::Grid;
use keystead::graph::{Edge, Graph, Limit, LiveGraph, Neighbours};
use keystead::stream::*;
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;
use std::path::PathBuf;

#[derive(Clone, Serialize, Deserialize)]
struct Payment {
    card: String,
    device: String,
    at: Timestamp,
}

fn rings(p: &Pipeline, input: PathBuf) {
    // The prefixes keep a card and a device with the same id apart.
    let edges = p
        .source("payments", Files::<Payment>::csv(input))
        .event_time(|payment| payment.at, Disorder::up_to(HOUR))
        .map(|payment| Edge::new(format!("card:{}", payment.card), format!("device:{}", payment.device)));
    LiveGraph::over(7 * DAY, DAY).count("week", &edges);
    Graph::new(&edges).connected_components("components", Limit::FailAfter(100)).sink("members", Subscription::new());
}

const PAYMENTS: &str = "card,device,at
dan,kiosk,2025-02-10 12:00
anna,laptop,2025-03-01 09:00
ben,laptop,2025-03-01 09:20
ben,kiosk,2025-03-02 18:00
cleo,kiosk,2025-03-03 08:00
cleo,tablet,2025-03-03 21:00
eve,phone,2025-03-04 10:00
eve,watch,2025-03-04 11:00
finn,desktop,2025-03-05 16:00
gus,desktop,2025-03-05 17:00
";

#[tokio::main]
async fn main() -> Result<(), Box<dyn std::error::Error>> {
    let dir = tempfile::tempdir()?;
    let input = dir.path().join("payments.csv");
    std::fs::write(&input, PAYMENTS)?;

    let grid = Grid::builder().listen("127.0.0.1:0").memory().pipeline("rings", rings).start().await?;
    grid.wait_ready(MINUTE).await?;
    let running = grid.launch("rings", &input).await?;

    let (mut members, mut components) =
        (running.subscribe::<(String, String)>("members"), BTreeMap::<_, Vec<_>>::new());
    while let Some(batch) = members.next_batch().await? {
        batch.into_iter().for_each(|(vertex, component)| components.entry(component).or_default().push(vertex));
        members.acknowledge().await?;
    }
    for vertices in components.into_values() {
        let (mut cards, devices): (Vec<_>, Vec<_>) =
            vertices.into_iter().partition(|vertex| vertex.starts_with("card:"));
        if cards.len() >= 3 {
            cards.sort();
            println!("ring of {} cards on {} devices: {}", cards.len(), devices.len(), cards.join(", "));
        }
    }

    let device = "device:kiosk".to_owned();
    let Neighbours { first, second, .. } = running.state("week/counts").get(&device).await?.unwrap_or_default();
    println!("{device} has seen {first} cards this week, which have used {second} other devices");
    grid.shutdown().await;
    Ok(())
}
