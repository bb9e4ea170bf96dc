//! Writes the generator's events as the CSV files of `queries/tables.sql`.

use anyhow::{Context, Result};
use chrono::DateTime;
use nexmark::EventGenerator;
use nexmark::config::NexmarkConfig;
use nexmark::event::Event;
use std::fs::{self, File};
use std::io::{BufWriter, Write};
use std::path::Path;

/// 2024-01-31 07:59:55 UTC. The event time then advances by a second every 10,000 events.
const START_MS: u64 = 1_706_687_995_000;

/// Writes `count` events into `folder`, unless it has them already. No field needs quotes.
pub(crate) fn write(folder: &Path, count: usize) -> Result<()> {
    fs::create_dir_all(folder)?;
    fs::write(folder.join("side_input.csv"), Vec::from_iter((0..10_000).map(|key| format!("{key},{key}\n"))).concat())?;
    let complete = folder.join("complete");
    if complete.exists() {
        return Ok(());
    }
    eprintln!("Generating {count} events");
    let create = |name: &str| File::create(folder.join(name)).map(BufWriter::new);
    let (mut people, mut auctions, mut bids) = (create("person.csv")?, create("auction.csv")?, create("bid.csv")?);
    for event in EventGenerator::new(NexmarkConfig { base_time: START_MS, ..NexmarkConfig::default() }).take(count) {
        match event {
            Event::Person(p) => {
                write!(people, "{},{},{},{},", p.id, p.name, p.email_address, p.credit_card)?;
                writeln!(people, "{},{},{},{}", p.city, p.state, time(p.date_time)?, p.extra)?;
            }
            Event::Auction(a) => {
                write!(auctions, "{},{},{},{},{},", a.id, a.item_name, a.description, a.initial_bid, a.reserve)?;
                writeln!(
                    auctions,
                    "{},{},{},{},{}",
                    time(a.date_time)?,
                    time(a.expires)?,
                    a.seller,
                    a.category,
                    a.extra
                )?;
            }
            Event::Bid(b) => {
                write!(bids, "{},{},{},{},", b.auction, b.bidder, b.price, b.channel)?;
                writeln!(bids, "{},{},{}", b.url, time(b.date_time)?, b.extra)?;
            }
        }
    }
    for file in [people, auctions, bids] {
        // Otherwise the first query's syncs would wait for these pages.
        file.into_inner()?.sync_all()?;
    }
    Ok(fs::write(complete, "")?)
}

fn time(milliseconds: u64) -> Result<String> {
    let time = DateTime::from_timestamp_millis(milliseconds.try_into()?).context("an event's time is out of range")?;
    Ok(time.format("%Y-%m-%d %H:%M:%S%.3f").to_string())
}
