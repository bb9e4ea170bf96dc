//! Emits the average of every two readings of a sensor, and queries the keyed state while the pipeline runs.
//!
//! `cargo run --example average_of_two`

use keystead::Grid;
use keystead::stream::*;

/// A sensor and its value.
type Reading = (String, f64);

struct AverageOfTwo {
    /// The first reading of a pair.
    first: ValueState<f64>,
}

impl KeyedProcess<String, Reading> for AverageOfTwo {
    type Out = Reading;

    fn on_event(&mut self, (sensor, value): Reading, cx: &mut Keyed<String, Reading>) -> Result<()> {
        match self.first.take(cx)? {
            Some(first) => cx.emit((sensor, (first + value) / 2.0)),
            None => self.first.set(cx, value),
        }
        Ok(())
    }
}

fn averages(p: &Pipeline, (): ()) {
    p.push::<Reading>("readings")
        .key_by(|(sensor, _)| sensor.clone())
        .process("pairs", |state| AverageOfTwo { first: state.value("first") })
        .sink("averages", Subscription::new());
}

#[tokio::main]
async fn main() -> Result<(), Box<dyn std::error::Error>> {
    let grid = Grid::builder().listen("127.0.0.1:0").memory().pipeline("averages", averages).start().await?;
    grid.wait_ready(MINUTE).await?;
    let running = grid.launch("averages", &()).await?;
    let (mut readings, mut averages) = (running.pusher("readings", "example"), running.subscribe("averages"));

    for values in [&[3.0, 5.0, 7.0][..], &[4.0]] {
        for value in values {
            readings.send(&("boiler", value)).await?;
        }
        readings.flush().await?;
        let average: Option<Reading> = averages.next().await?;
        println!("average: {average:?}");
        // State is committed together with the output, so the query sees at least what led to it.
        let first: Option<f64> = running.state("pairs/first").get(&"boiler".to_owned()).await?;
        println!("waiting for a second reading: {first:?}");
    }
    averages.acknowledge().await?;
    println!("the pipeline is {}", running.info().await?.state.name());
    grid.shutdown().await;
    Ok(())
}
