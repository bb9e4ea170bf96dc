//! A write load that tracks acknowledgements. Each key has one writer, which writes increasing numbers.

use keystead::client::{CallOptions, Client};
use keystead::clock::{self, Instant, JoinHandle};
use keystead::types::{Op, Value, slot_of};
use keystead_meta::ring::partition_of;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering::Relaxed};
use std::sync::{Arc, Mutex};
use std::time::Duration;

pub const MAP: &str = "m";
/// Keys per request when filling and verifying the map.
const KEYS_PER_REQUEST: usize = 1000;

pub fn key(number: usize) -> String {
    format!("key-{number:06}")
}

/// The last acknowledged and the last sent number of one key.
#[derive(Default)]
struct Known {
    acknowledged: AtomicU64,
    sent: AtomicU64,
}

/// The running writers and their per-key state.
pub struct Load {
    known: Arc<Vec<Known>>,
    stop: Arc<AtomicBool>,
    /// Number of completed writes and reads.
    pub done: Arc<AtomicU64>,
    /// Every error returned to a caller.
    pub errors: Arc<Mutex<Vec<String>>>,
    workers: Vec<JoinHandle<()>>,
}

impl Load {
    /// Fills the map with `keys` keys without starting any writer.
    pub async fn fill(client: &Client, keys: usize) -> Load {
        let known: Vec<Known> = (0..keys).map(|_| Known::default()).collect();
        for from in (0..keys).step_by(KEYS_PER_REQUEST) {
            let entries =
                (from..keys.min(from + KEYS_PER_REQUEST)).map(|at| (key(at), Value::utf8("0"))).collect::<Vec<_>>();
            client.put_many(MAP, entries).await.expect("filled");
        }
        let (stop, done, errors) = Default::default();
        Load { known: Arc::new(known), stop, done, errors, workers: Vec::new() }
    }

    /// Starts the writers, each with the client that `client` returns and a `pause` between requests. Every fourth
    /// request reads back the last write.
    pub fn work(&mut self, writers: usize, pause: Duration, client: impl Fn(usize) -> Client) {
        self.stop = Arc::default();
        for writer in 0..writers {
            let (known, client) = (self.known.clone(), client(writer));
            let (stop, done, errors) = (self.stop.clone(), self.done.clone(), self.errors.clone());
            self.workers.push(clock::spawn(async move {
                let mut at = writer;
                while !stop.load(Relaxed) {
                    let begun = Instant::now();
                    let told = step(&client, &known[at], at).await;
                    match told {
                        Ok(()) => drop(done.fetch_add(1, Relaxed)),
                        Err(error) if !stop.load(Relaxed) => {
                            let after = begun.elapsed();
                            errors.lock().expect("a list").push(format!("{} after {after:?}: {error}", key(at)));
                        }
                        Err(_) => {}
                    }
                    at += writers;
                    if at >= known.len() {
                        at = writer;
                    }
                    clock::sleep(pause).await;
                }
            }));
        }
    }

    /// Stops the writers, and aborts any that is still waiting for a dead grid after `within`.
    pub async fn stop(&mut self, within: Duration) {
        self.stop.store(true, Relaxed);
        for worker in self.workers.drain(..) {
            let mut worker = worker;
            if clock::timeout(within, &mut worker).await.is_err() {
                worker.abort();
            }
        }
    }

    /// Waits until `more` further requests have completed.
    pub async fn wait_for_progress(&self, more: u64) {
        let (wanted, until) = (self.done.load(Relaxed) + more, Instant::now() + super::TIMEOUT);
        while self.done.load(Relaxed) < wanted {
            assert!(Instant::now() < until, "the load makes no progress: {:?}", self.errors.lock().expect("a list"));
            clock::sleep(Duration::from_millis(10)).await;
        }
    }

    /// Asserts that every key holds a number between the last acknowledged and the last sent.
    pub async fn check(&self, client: &Client) {
        for from in (0..self.known.len()).step_by(KEYS_PER_REQUEST) {
            let keys: Vec<String> = (from..self.known.len().min(from + KEYS_PER_REQUEST)).map(key).collect();
            let found = client.get_many(MAP, &keys).await.expect("reads");
            for (at, (key, found)) in (from..).zip(keys.iter().zip(found)) {
                let text = found.and_then(|entry| String::from_utf8(entry.value.data.to_vec()).ok());
                let number = text.as_deref().and_then(|text| text.parse::<u64>().ok());
                let (least, most) = (self.known[at].acknowledged.load(Relaxed), self.known[at].sent.load(Relaxed));
                assert!(
                    number.is_some_and(|number| (least..=most).contains(&number)),
                    "{key} is {text:?}; acknowledged was {least}, sent {most}"
                );
            }
        }
    }
}

async fn step(client: &Client, known: &Known, at: usize) -> keystead::error::Result<()> {
    let number = known.sent.load(Relaxed) + 1;
    if number.is_multiple_of(4) {
        let least = known.acknowledged.load(Relaxed);
        let found = client.get(MAP, key(at)).await?;
        let text = found.map(|entry| String::from_utf8_lossy(&entry.value.data).into_owned()).unwrap_or_default();
        assert!(text.parse::<u64>().is_ok_and(|found| found >= least), "{} is {text:?}, not {least}", key(at));
    }
    known.sent.store(number, Relaxed);
    client.put(MAP, key(at), Value::utf8(number.to_string())).await?;
    known.acknowledged.store(number, Relaxed);
    Ok(())
}

/// The lowest key of each of the grid's partitions.
fn key_per_partition(partitions: u32) -> Vec<String> {
    let of = |number: usize| partition_of(slot_of(key(number).as_bytes()), partitions).0;
    let first = |partition: u32| (0..).find(|number| of(*number) == partition).expect("there is one");
    (0..partitions).map(|partition| key(first(partition))).collect()
}

/// Waits until every partition has served a linearizable read. Returns the latencies in ascending order.
pub async fn every_partition_answers(client: &Client, partitions: u32) -> Vec<Duration> {
    let begun = Instant::now();
    let reads = key_per_partition(partitions).into_iter().map(|key| async move {
        let op = Op::Get { map: MAP.to_owned(), key: key.into() };
        let options = CallOptions { deadline: Some(super::TIMEOUT), ..CallOptions::default() };
        client.execute(op, options).await.map(|_| begun.elapsed())
    });
    let mut answered = futures::future::try_join_all(reads).await.expect("every partition answers");
    answered.sort();
    answered
}
