//! Tracks the expected state and checks reads against it. Each key has one writer at a time, so a read must return the
//! key's last acknowledged write.

use crate::{CHUNK, Done, IN_FLIGHT, MAP};
use keystead::client::Client;
use keystead::clock::{self, Instant};
use keystead::types::Value;
use keystead_util::mix;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering::Relaxed};

/// Workers of the mixed workload.
const WORKERS: u64 = 64;

pub fn key(number: u64) -> String {
    format!("key-{number:012}")
}

/// The incompressible value of a key's n-th write.
fn value(number: u64, version: u64, size: usize) -> Value {
    let words = (0..size.div_ceil(8) as u64).map(|at| mix(mix(number ^ (version << 48)).wrapping_add(at)));
    let mut data: Vec<u8> = words.flat_map(u64::to_le_bytes).collect();
    data.truncate(size);
    Value::bytes(data)
}

/// Runs `work` for every chunk of entries, several chunks concurrently.
async fn in_chunks<F>(entries: u64, work: impl Fn(std::ops::Range<u64>) -> F + Send + Sync + 'static) -> Done<()>
where
    F: Future<Output = Done<()>> + Send + 'static,
{
    let (next, work) = (Arc::new(AtomicU64::new(0)), Arc::new(work));
    let workers: Vec<_> = (0..IN_FLIGHT)
        .map(|_| {
            let (next, work) = (next.clone(), work.clone());
            clock::spawn(async move {
                loop {
                    let first = next.fetch_add(CHUNK, Relaxed);
                    if first >= entries {
                        return Done::Ok(());
                    }
                    work(first..(first + CHUNK).min(entries)).await?;
                }
            })
        })
        .collect();
    for worker in workers {
        worker.await??;
    }
    Ok(())
}

/// The last acknowledged write of every key.
#[derive(Clone)]
pub struct History {
    client: Client,
    size: usize,
    /// Per key: twice the number of its last write, plus one if that was a deletion.
    last: Arc<Vec<AtomicU64>>,
}

impl History {
    /// A history of `entries` unwritten keys.
    pub fn new(client: Client, entries: u64, size: usize) -> Self {
        History { client, size, last: Arc::new((0..entries).map(|_| AtomicU64::new(1)).collect()) }
    }

    /// The same history, seen through another client.
    pub fn through(&self, client: Client) -> Self {
        History { client, ..self.clone() }
    }

    fn entries(&self) -> u64 {
        self.last.len() as u64
    }

    fn expected(&self, number: u64) -> Option<Value> {
        let last = self.last[number as usize].load(Relaxed);
        last.is_multiple_of(2).then(|| value(number, last / 2, self.size))
    }

    /// Writes every key, and every tenth key twice. Returns the elapsed seconds.
    pub async fn load(&self) -> Done<f64> {
        let begun = Instant::now();
        for again in [false, true] {
            let all = self.clone();
            in_chunks(self.entries(), move |chunk| {
                let all = all.clone();
                async move {
                    let numbers: Vec<u64> = chunk.filter(|number| !again || number % 10 == 3).collect();
                    let version = u64::from(again);
                    let entry = |number: &u64| (key(*number), value(*number, version, all.size));
                    all.client.put_many(MAP, numbers.iter().map(entry).collect::<Vec<_>>()).await?;
                    numbers.iter().for_each(|number| all.last[*number as usize].store(2 * version, Relaxed));
                    Ok(())
                }
            })
            .await?;
        }
        Ok(begun.elapsed().as_secs_f64())
    }

    /// Reads and verifies every key. Returns the elapsed seconds.
    pub async fn check(&self) -> Done<f64> {
        let begun = Instant::now();
        let all = self.clone();
        in_chunks(self.entries(), move |chunk| {
            let all = all.clone();
            async move {
                let keys: Vec<String> = chunk.clone().map(key).collect();
                let found = all.client.get_many(MAP, &keys).await?;
                for (number, found) in chunk.zip(found) {
                    if found.map(|stored| stored.value) != all.expected(number) {
                        return Err(format!("{} differs from the acknowledged value", key(number)).into());
                    }
                }
                Ok(())
            }
        })
        .await?;
        Ok(begun.elapsed().as_secs_f64())
    }

    /// Runs concurrent reads, writes and deletions of random keys, and verifies each read. Returns the elapsed seconds.
    pub async fn mix(&self, operations: u64) -> Done<f64> {
        let begun = Instant::now();
        let worker = |worker| {
            let all = self.clone();
            clock::spawn(async move { all.work(worker, operations / WORKERS).await })
        };
        for worker in (0..WORKERS).map(worker).collect::<Vec<_>>() {
            worker.await??;
        }
        Ok(begun.elapsed().as_secs_f64())
    }

    /// One worker's part, on keys that no other touches.
    async fn work(&self, worker: u64, operations: u64) -> Done<()> {
        let own = self.entries() / WORKERS;
        for step in 0..operations {
            let draw = mix(worker << 32 | step);
            let number = (draw >> 16) % own * WORKERS + worker;
            let last = self.last[number as usize].load(Relaxed);
            match draw % 100 {
                0..50 => {
                    let found = self.client.get(MAP, key(number)).await?.map(|stored| stored.value);
                    if found != self.expected(number) {
                        return Err(format!("{} differs from the last acknowledged value", key(number)).into());
                    }
                }
                50..90 => {
                    let next = last / 2 + 1;
                    self.client.put(MAP, key(number), value(number, next, self.size)).await?;
                    self.last[number as usize].store(2 * next, Relaxed);
                }
                _ => {
                    let existed = self.client.delete(MAP, key(number)).await?.existed;
                    if existed != last.is_multiple_of(2) {
                        return Err(format!(
                            "the existence of {} contradicts the last acknowledged write",
                            key(number)
                        )
                        .into());
                    }
                    self.last[number as usize].store(last | 1, Relaxed);
                }
            }
        }
        Ok(())
    }
}
