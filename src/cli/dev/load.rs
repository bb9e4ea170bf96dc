//! A light load of map writes and reads at a fixed rate, so that the table shows some activity.

use crate::client::Client;
use crate::clock::{self, Instant};
use crate::types::{KeyCodec, Value, ValueCodec};
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::{Semaphore, watch};

const MAP: &str = "dev";
/// Keys that are written and read.
const KEYS: u64 = 10_000;
/// Maximum requests in flight. Further requests are skipped.
const MAX_IN_FLIGHT: usize = 256;
/// Interval between bursts of requests.
const TICK: Duration = Duration::from_millis(20);

/// The load generator. It stops when dropped.
pub(super) struct Load {
    rate: watch::Sender<u32>,
}

impl Load {
    /// Starts the load at the rate in the channel.
    pub(super) fn new(client: Client, rate: watch::Sender<u32>) -> Self {
        clock::spawn(work(client, rate.subscribe()));
        Load { rate }
    }

    /// Changes the rate.
    pub(super) fn set(&mut self, rate: u32) {
        self.rate.send_replace(rate);
    }

    /// Requests per second.
    pub(super) fn rate(&self) -> u32 {
        *self.rate.borrow()
    }
}

async fn work(client: Client, mut rate: watch::Receiver<u32>) {
    if rate.wait_for(|rate| *rate > 0).await.is_err() {
        return;
    }
    while client.create_map(MAP, KeyCodec::Utf8, ValueCodec::Utf8, 0).await.is_err() {
        clock::sleep(TICK).await;
    }
    let permits = Arc::new(Semaphore::new(MAX_IN_FLIGHT));
    let mut tick = clock::interval(TICK);
    let (mut owed, mut number, mut last) = (0.0, 0u64, Instant::now());
    // The sender is dropped when the command exits.
    while rate.has_changed().is_ok() {
        tick.tick().await;
        owed += f64::from(*rate.borrow_and_update()) * last.elapsed().as_secs_f64();
        last = Instant::now();
        while owed >= 1.0 {
            let Ok(permit) = permits.clone().try_acquire_owned() else {
                owed = 0.0;
                break;
            };
            owed -= 1.0;
            number += 1;
            let (client, number) = (client.clone(), number);
            clock::spawn(async move {
                let key = format!("key-{}", number.wrapping_mul(7919) % KEYS);
                // Failures show in the table as a lower rate.
                if number % 2 == 0 {
                    drop(client.get(MAP, key).await);
                } else {
                    drop(client.put(MAP, key, Value::utf8(number.to_string())).await);
                }
                drop(permit);
            });
        }
    }
}
