//! Transactions over any entries of any maps.
//!
//! A closure reads without locks and buffers its writes. They are committed on the condition that everything it has
//! read is unchanged; otherwise it runs again.

mod batch;
mod snapshot;
mod turns;

pub use batch::{AtomicBatch, BatchOutcome};
pub(crate) use turns::Turns;

use crate::Client;
use batch::item;
use bytes::Bytes;
use keystead_base::clock::{self, Instant};
use keystead_base::error::{Code, Error, Result};
use keystead_base::types::transaction::{Action, Outcome, Transaction};
use keystead_base::types::{Condition, Op, ReadLevel, ReplyBody, StoredValue, Value, whole_ms};
use parking_lot::Mutex;
use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;
use turns::{Turn, queues_of};

/// How often a closure runs at most.
const MAX_RUNS: u32 = 1_000;
/// The pause before the next run is random, below a bound that doubles from 1 ms up to this.
const LONGEST_PAUSE_MS: u64 = 64;

/// A map and a key.
type Place = (String, Bytes);

#[derive(Default)]
struct Buffer {
    read: BTreeMap<Place, Option<StoredValue>>,
    /// Puts and deletions.
    written: BTreeMap<Place, Action>,
}

/// One run of the closure of [`Client::atomically`]. Clones share it, so reads can run concurrently.
#[derive(Clone)]
pub struct TransactionContext {
    client: Client,
    buffer: Arc<Mutex<Buffer>>,
}

impl Client {
    /// Runs a closure as a strictly serializable transaction over any entries of any maps, and returns its result.
    ///
    /// The closure runs again whenever an entry that it has read has changed, or after it has given way to older closures
    /// of this client, so it should have no other effects. A run that is repeated may have seen entries of different
    /// moments. If the closure fails, nothing is written, and its error is returned only if what it has read was
    /// consistent.
    ///
    /// # Errors
    /// The closure's; `RowChanged` when it still conflicts after 1,000 runs or at the client's deadline; else as
    /// [`Client::execute`]. Only after an error of unknown outcome can anything have been written.
    pub async fn atomically<T, F>(&self, mut body: impl FnMut(TransactionContext) -> F) -> Result<T>
    where
        F: Future<Output = Result<T>>,
    {
        let deadline = Instant::now() + self.shared.config.deadline;
        let (turns, mut turn) = (&self.shared.turns, Turn::default());
        for run in 0..MAX_RUNS {
            let context = TransactionContext { client: self.clone(), buffer: Arc::default() };
            let result = body(context.clone()).await;
            if result.is_err() {
                context.discard_writes();
            }
            let buffer = std::mem::take(&mut *context.buffer.lock());
            let queues = queues_of(buffer.read.keys().chain(buffer.written.keys()).map(|(_, key)| key));
            // Its writes would make a closure run again that has been waiting for longer.
            let gives_way = run == 0 && turns.is_any_taken(|| queues_of(buffer.written.keys().map(|(_, key)| key)));
            if !gives_way && Box::pin(buffer.commit(self)).await? {
                return result;
            }
            let left = deadline.saturating_duration_since(Instant::now());
            if left.is_zero() && !gives_way {
                break;
            } else if queues.is_subset(&turn.queues) {
                // The conflict is with another client, or with plain writes.
                let bound_us = 1_000 * LONGEST_PAUSE_MS.min(1 << run.min(16));
                clock::sleep(Duration::from_micros(self.shared.random.next_u64() % bound_us)).await;
            } else {
                drop(turn);
                turn = clock::timeout(left / 2, turns.take(queues)).await.unwrap_or_default();
            }
        }
        Err(Error::new(
            Code::RowChanged,
            "the transaction conflicted with other writes every time; nothing was written",
        )
        .remedy(
            "try again, or let the grid do the update: use an atomic batch of increments, or a task with further keys",
        ))
    }
}

fn place(map: &str, key: &[u8]) -> Place {
    (map.to_owned(), Bytes::copy_from_slice(key))
}

impl TransactionContext {
    /// The entry as this run has written or read it, if it has.
    pub(crate) fn known(&self, map: &str, key: &[u8]) -> Option<Option<StoredValue>> {
        let (buffer, place) = (self.buffer.lock(), place(map, key));
        match buffer.written.get(&place) {
            Some(Action::Put(value, _)) => Some(Some(StoredValue { revision: 0, value: value.clone(), expires_ms: 0 })),
            Some(_) => Some(None),
            None => buffer.read.get(&place).cloned(),
        }
    }

    /// Reads an entry. It sees this run's writes, which have no revision and no expiry time yet, and stays the same
    /// otherwise.
    ///
    /// # Errors
    /// As [`Client::get`].
    pub async fn get(&self, map: &str, key: impl AsRef<[u8]>) -> Result<Option<StoredValue>> {
        if let Some(known) = self.known(map, key.as_ref()) {
            return Ok(known);
        }
        let place = place(map, key.as_ref());
        let get = Op::Get { map: place.0.clone(), key: place.1.clone() };
        let reply = self.client.execute_at(get, Default::default(), ReadLevel::Linearizable).await?;
        let ReplyBody::Entry(entry) = reply.body else { return Err(crate::ops::unexpected(&reply)) };
        Ok(self.buffer.lock().read.entry(place).or_insert(entry).clone())
    }

    /// Writes an entry with the map's default time to live.
    pub fn put(&self, map: &str, key: impl AsRef<[u8]>, value: Value) {
        self.buffer.lock().written.insert(place(map, key.as_ref()), Action::Put(value, None));
    }

    /// Writes an entry that expires after `ttl`; zero means never.
    pub fn put_with_ttl(&self, map: &str, key: impl AsRef<[u8]>, value: Value, ttl: Duration) {
        self.buffer.lock().written.insert(place(map, key.as_ref()), Action::Put(value, Some(whole_ms(ttl))));
    }

    /// Deletes an entry.
    pub fn delete(&self, map: &str, key: impl AsRef<[u8]>) {
        self.buffer.lock().written.insert(place(map, key.as_ref()), Action::Delete);
    }

    /// Forgets the writes so far.
    pub fn discard_writes(&self) {
        self.buffer.lock().written.clear();
    }
}

impl Buffer {
    /// Returns false if an entry that was read has changed.
    async fn commit(self, client: &Client) -> Result<bool> {
        let Buffer { mut read, written } = self;
        // One linearizable read is a transaction already.
        if written.is_empty() && read.len() <= 1 {
            return Ok(true);
        }
        let unchanged =
            |entry: Option<StoredValue>| entry.map_or(Condition::Absent, |entry| Condition::Revision(entry.revision));
        let mut items = Vec::with_capacity(read.len() + written.len());
        for (place, action) in written {
            items.push(item(&place.0, &place.1, read.remove(&place).map_or(Condition::Always, unchanged), action));
        }
        items.extend(read.into_iter().map(|((map, key), entry)| item(&map, &key, unchanged(entry), Action::Check)));
        Ok(matches!(client.commit(Transaction { items, task: None }).await?, Outcome::Committed(_)))
    }
}
