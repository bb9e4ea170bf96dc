//! An application that speaks only Redis adds payments to a stream. A pipeline turns them into a feature for each
//! card, and the application reads that with `GET`.
//!
//! `cargo run --example redis_features`

use keystead::Grid;
use keystead::stream::*;
use serde::{Deserialize, Serialize};
use tokio::io::{AsyncBufReadExt, AsyncWriteExt, BufStream};
use tokio::net::TcpStream;

#[derive(Clone, Default, Serialize, Deserialize)]
struct Features {
    payments: u64,
    cents: i64,
}

fn features(p: &Pipeline, servers: Vec<String>) {
    p.source("payments", RedisStream::new(servers, "payments"))
        .key_by(|payment| payment.fields.get("card").cloned().unwrap_or_default())
        .process("totals", |state| Totals { so_far: state.value("so-far") })
        .sink("features", ToMap::new("redis"));
}

struct Totals {
    so_far: ValueState<Features>,
}

impl KeyedProcess<String, RedisEntry> for Totals {
    type Out = (String, Features);

    fn on_event(&mut self, payment: RedisEntry, cx: &mut Keyed<String, Self::Out>) -> Result<()> {
        let cents = payment.fields.get("cents").and_then(|cents| cents.parse::<i64>().ok());
        let cents = cents.ok_or_else(|| Error::failed("the payment has no amount"))?;
        let old = self.so_far.get(cx)?.cloned().unwrap_or_default();
        let new = Features { payments: old.payments + 1, cents: old.cents + cents };
        self.so_far.set(cx, new.clone());
        cx.emit((format!("features:{}", cx.key()), new));
        Ok(())
    }
}

/// Stands in for any Redis client: sends a command and reads a reply of one line.
async fn redis(connection: &mut BufStream<TcpStream>, command: &str) -> std::io::Result<String> {
    connection.write_all(format!("{command}\r\n").as_bytes()).await?;
    connection.flush().await?;
    let mut line = String::new();
    connection.read_line(&mut line).await?;
    if line.starts_with('$') && !line.starts_with("$-1") {
        line.clear();
        connection.read_line(&mut line).await?;
    }
    Ok(line.trim_end().to_owned())
}

#[tokio::main]
async fn main() -> Result<(), Box<dyn std::error::Error>> {
    let builder = Grid::builder().listen("127.0.0.1:0").memory().redis("127.0.0.1:0");
    let grid = builder.pipeline("features", features).start().await?;
    grid.wait_ready(MINUTE).await?;
    let address = grid.redis_address().ok_or("no Redis listener")?.to_owned();
    grid.launch("features", &vec![address.clone()]).await?;

    let mut connection = BufStream::new(TcpStream::connect(&address).await?);
    for (card, cents) in [("anna", 1200), ("ben", 80), ("anna", 350)] {
        redis(&mut connection, &format!("XADD payments * card {card} cents {cents}")).await?;
    }
    let mut found = String::new();
    while !found.contains("\"payments\":2") {
        keystead::clock::sleep(SECOND / 20).await;
        found = redis(&mut connection, "GET features:anna").await?;
    }
    println!("features:anna is {found}");
    grid.shutdown().await;
    Ok(())
}
