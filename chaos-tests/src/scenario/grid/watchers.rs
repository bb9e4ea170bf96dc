//! Clients that watch the map of numbers through all faults, and occasionally disconnect and resume from their token
//! through another peer.

use super::clients::{connect, read_numbers};
use super::workload::MAP;
use super::{QUIET_FROM, Records};
use crate::checks::{Finals, Seen, Violation, Watched};
use crate::dice::Dice;
use crate::machine::Life;
use keystead::client::{Client, Watch};
use keystead::clock::{Instant, sleep};
use keystead::error::{Class, Code, Error};
use keystead::types::{PartitionId, Value, WatchKind, WatchMessage, WatchToken};
use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

/// Prefix of the end-of-run marker keys, which other clients never touch.
const MARK: &str = "z";
/// Maximum number of final reads while the data keeps changing; this outlasts any client's write deadline.
const ROUNDS: u32 = 20;
/// The number of the clients that watch, as readers.
const WATCHER: u32 = 98;

/// Watches changes from some point on, and starts a new watch if the feed was compacted.
pub(super) async fn follow(life: Life, seed: u64, endpoints: Vec<String>, slow_ms: u64, records: Records) {
    let mut watcher = Watcher::new(&life, seed, endpoints, (false, slow_ms)).await;
    let mut watched = Watched { name: life.name.clone(), ..Watched::default() };
    let mut begun = false;
    loop {
        let last = |key: &str| watched.events.iter().rev().find(|event| event.key == key).map(|event| event.value);
        if let Some(end) = watcher.ends(&records, last).await {
            watched.end = Some(end);
            records.watched.borrow_mut().push(watched);
            return;
        }
        match watcher.next().await {
            Ok(message) => {
                if !std::mem::replace(&mut begun, true) {
                    watched.from = records.history.mark();
                }
                for event in message.events {
                    let key = String::from_utf8_lossy(&event.key).into_owned();
                    let value = match &event.kind {
                        WatchKind::Put(value) => number(value),
                        WatchKind::Removed(_) => None,
                        WatchKind::Entry(_) | WatchKind::Reset => {
                            return violate(&records, &life, "an event of a snapshot that was not asked for");
                        }
                    };
                    watcher.note_mark(&key, event.partition);
                    watched.events.push(Seen { partition: event.partition.0, revision: event.revision, key, value });
                }
            }
            Err(error) if error.code == Code::Compacted => {
                crate::event!(&life.name, "the history has passed");
                let ended = Watched { name: life.name.clone(), ..Watched::default() };
                records.watched.borrow_mut().push(std::mem::replace(&mut watched, ended));
                begun = false;
                watcher.restart();
            }
            Err(error) => check_error(&error, &records, &life).await,
        }
    }
}

/// Maintains a copy from snapshots and changes, which must match the map at the end.
pub(super) async fn copy(life: Life, seed: u64, endpoints: Vec<String>, slow_ms: u64, records: Records) {
    let mut watcher = Watcher::new(&life, seed, endpoints, (true, slow_ms)).await;
    let mut entries: BTreeMap<String, (PartitionId, u64, Option<i64>)> = BTreeMap::new();
    let end = loop {
        let last = |key: &str| Some(entries.get(key).and_then(|(.., value)| *value));
        if let Some(end) = watcher.ends(&records, last).await {
            break end;
        }
        let message = match watcher.next().await {
            Ok(message) => message,
            Err(error) => {
                check_error(&error, &records, &life).await;
                continue;
            }
        };
        for event in message.events {
            let key = String::from_utf8_lossy(&event.key).into_owned();
            let value = match &event.kind {
                WatchKind::Reset => {
                    crate::event!(&life.name, "partition {} restarts", event.partition);
                    entries.retain(|_, (partition, ..)| *partition != event.partition);
                    watcher.marked.remove(&event.partition);
                    continue;
                }
                WatchKind::Entry(value) | WatchKind::Put(value) => number(value),
                WatchKind::Removed(_) => None,
            };
            watcher.note_mark(&key, event.partition);
            let before = entries.insert(key.clone(), (event.partition, event.revision, value));
            if before.is_some_and(|(_, revision, _)| revision >= event.revision) {
                return violate(&records, &life, &format!("key {key} went back to revision {}", event.revision));
            }
        }
    };
    if let Some(wrong) = differs(&end, &entries) {
        violate(&records, &life, &wrong);
    }
}

fn differs(end: &Finals, entries: &BTreeMap<String, (PartitionId, u64, Option<i64>)>) -> Option<String> {
    end.iter().find_map(|(key, value)| {
        let copy = entries.get(key).and_then(|(.., value)| *value);
        (copy != *value).then(|| format!("the copy of key {key} ends with {copy:?}, the entry with {value:?}"))
    })
}

fn number(value: &Value) -> Option<i64> {
    value.data.as_ref().try_into().ok().map(i64::from_le_bytes)
}

fn violate(records: &Records, life: &Life, what: &str) {
    let what = format!("{}: {what}", life.name);
    records.violations.borrow_mut().push(Violation { check: "watch without gap or repeat", what });
}

/// Errors that no fault explains are violations; others are retried after a pause.
async fn check_error(error: &Error, records: &Records, life: &Life) {
    crate::event!(&life.name, "{error}");
    let excused = matches!(error.code.facts().0, Class::Unavailable | Class::DeadlineExceeded | Class::Exhausted);
    if !excused && error.code != Code::NoSuchMap {
        violate(records, life, &error.to_string());
    }
    sleep(Duration::from_millis(100)).await;
}

struct Watcher {
    life: Life,
    endpoints: Vec<String>,
    client: Client,
    watch: Watch,
    snapshot: bool,
    /// Maximum pause between messages during the faults.
    slow_ms: u64,
    started: Instant,
    dice: Dice,
    partitions: BTreeSet<PartitionId>,
    /// The values read after the run ended and before the markers from `first` on were written.
    read: Option<Finals>,
    /// Partitions that have delivered such a marker.
    marked: BTreeSet<PartitionId>,
    first: u32,
    marks: u32,
    rounds: u32,
}

impl Watcher {
    async fn new(life: &Life, seed: u64, endpoints: Vec<String>, (snapshot, slow_ms): (bool, u64)) -> Self {
        let client = connect(life, &endpoints).await;
        super::clients::create_maps(&client).await;
        let watch = watch(&client, None, snapshot);
        Watcher {
            life: life.clone(),
            endpoints,
            client,
            watch,
            snapshot,
            slow_ms,
            started: Instant::now(),
            dice: Dice::new(seed, &life.name),
            partitions: BTreeSet::new(),
            read: None,
            marked: BTreeSet::new(),
            first: 0,
            marks: 0,
            rounds: 0,
        }
    }

    fn begin(&mut self, token: Option<WatchToken>) {
        self.watch = watch(&self.client, token, self.snapshot);
    }

    /// Starts a new watch and discards earlier progress.
    fn restart(&mut self) {
        self.begin(None);
        self.marked.clear();
    }

    async fn next(&mut self) -> keystead::error::Result<WatchMessage> {
        if self.dice.per_mille(30) {
            let token = self.watch.token().cloned();
            crate::event!(&self.life.name, "goes on elsewhere");
            self.endpoints.rotate_left(1);
            self.client = connect(&self.life, &self.endpoints).await;
            self.begin(token);
        }
        if self.slow_ms > 0 && self.started.elapsed() < QUIET_FROM {
            sleep(Duration::from_millis(self.dice.below(self.slow_ms))).await;
        }
        let message = self.watch.next().await?;
        self.partitions = message.token.positions.keys().copied().collect();
        Ok(message)
    }

    /// Notes a mark of this round.
    fn note_mark(&mut self, key: &str, partition: PartitionId) {
        let number = key.strip_prefix(&self.mark()).and_then(|number| number.parse::<u32>().ok());
        if number.is_some_and(|number| number >= self.first) {
            self.marked.insert(partition);
        }
    }

    /// Prefix of this watcher's markers.
    fn mark(&self) -> String {
        format!("{MARK}{}-", self.life.name)
    }

    /// The final values, once the run is over and each partition has delivered a marker written after the values were
    /// read. An abandoned write may take effect in between; the values are then read again. `last` gives the watcher's
    /// last event for a key.
    async fn ends(&mut self, records: &Records, last: impl Fn(&str) -> Option<Option<i64>>) -> Option<Finals> {
        if !*records.judged.borrow() || self.partitions.is_empty() {
            return None;
        }
        if self.read.is_some() && self.marked.is_superset(&self.partitions) {
            let read = self.read.take()?;
            let moved = read.iter().any(|(key, value)| last(key).is_some_and(|last| last != *value));
            if !moved || self.rounds == ROUNDS {
                return Some(read);
            }
            self.rounds += 1;
        }
        if self.read.is_none() {
            self.read = Some(read_numbers(&self.client, WATCHER, records).await);
            self.marked.clear();
            self.first = self.marks + 1;
        }
        self.marks += 1;
        // The outcome does not matter: markers are written until each partition has delivered one.
        let _ = self.client.put(MAP, format!("{}{}", self.mark(), self.marks), Value::i64(0)).await;
        None
    }
}

fn watch(client: &Client, token: Option<WatchToken>, snapshot: bool) -> Watch {
    let mut builder = client.watch(MAP);
    if let Some(token) = token {
        builder = builder.from(token);
    }
    if snapshot {
        builder = builder.snapshot();
    }
    builder.start()
}
