//! A sink for a system that wants bulk writes. The buffer is operator state, so a crash loses none of it.
//!
//! `cargo run --example buffering_sink`

use keystead::Grid;
use keystead::stream::*;

const BULK_SIZE: u64 = 4;

/// Gathers a partition's events until there are enough, or the oldest has waited for a minute.
struct Buffer {
    events: ListState<u64>,
}

impl Buffer {
    fn flush(&self, cx: &mut Unkeyed<Vec<u64>>) -> Result<()> {
        let bulk = self.events.take(cx)?;
        if !bulk.is_empty() {
            cx.emit(bulk);
        }
        Ok(())
    }
}

impl Process<u64> for Buffer {
    type Out = Vec<u64>;

    fn on_event(&mut self, event: u64, cx: &mut Unkeyed<Vec<u64>>) -> Result<()> {
        self.events.push(cx, event);
        match self.events.len(cx)? {
            1 => cx.set_processing_timer(cx.now() + MINUTE),
            BULK_SIZE => self.flush(cx)?,
            _ => {}
        }
        Ok(())
    }

    // The end of the input fires this timer too.
    fn on_processing_timer(&mut self, _: Timestamp, cx: &mut Unkeyed<Vec<u64>>) -> Result<()> {
        self.flush(cx)
    }
}

/// Stands for the other system.
struct BulkWriter;

impl Sink<Vec<u64>> for BulkWriter {
    fn describe(&self) -> String {
        "bulk writer".to_owned()
    }

    // A failover may repeat the last call with the same id. Store the id with the data to write exactly once.
    fn publish(&self, _id: &BatchId, bulks: Vec<(Timestamp, Vec<u64>)>) -> Result<()> {
        for (_, bulk) in bulks {
            println!("bulk write: {bulk:?}");
        }
        Ok(())
    }
}

fn buffered(p: &Pipeline, events: u64) {
    p.source("numbers", Generator::new(Some(events), |index| index + 1))
        .process("buffer", |state| Buffer { events: state.list("events") })
        .sink("writer", BulkWriter);
}

#[tokio::main]
async fn main() -> Result<(), Box<dyn std::error::Error>> {
    let grid = Grid::builder().listen("127.0.0.1:0").memory().pipeline("buffered", buffered).start().await?;
    grid.wait_ready(MINUTE).await?;
    let report = grid.launch("buffered", &10).await?.wait().await?;
    for stage in report.stages {
        println!("{}: {} in", stage.uid, stage.events_in);
    }
    grid.shutdown().await;
    Ok(())
}
