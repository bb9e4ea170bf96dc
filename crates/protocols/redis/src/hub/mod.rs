//! What the connections of one peer share: subscriptions, cached scripts and the list of clients. Peers query each
//! other's hubs.

pub(crate) mod publication;
pub(crate) mod statistics;
pub(crate) mod tracking;

use crate::limits::MAX_CACHED_SCRIPT_BYTES;
use crate::notifications::Classes;
use bytes::Bytes;
use parking_lot::{Mutex, MutexGuard};
use publication::Publication;
use serde::{Deserialize, Serialize};
use statistics::Statistics;
use std::collections::{BTreeMap, HashMap, VecDeque};
use std::sync::Arc;
use std::sync::atomic::{AtomicU16, Ordering};
use std::task::Poll;
use tracking::Tracking;

/// How many positions inside slots are remembered for `SCAN`, and their total bytes.
const MAX_CURSORS: (usize, usize) = (16_384, 8 << 20);

const MAX_SCRIPTS: usize = 65_536;

/// The name of the setting that turns keyspace notifications on.
pub const NOTIFICATIONS: &str = "notify-keyspace-events";

/// A connection, as other connections reach it.
pub trait Mailbox: Send + Sync {
    /// Queues a message. It must not block: a connection that is too far behind is closed instead.
    fn push(&self, message: Bytes);

    /// Closes the connection.
    fn close(&self);
}

/// The kinds of subscription.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Topic {
    /// `SUBSCRIBE`.
    Channel,
    /// `PSUBSCRIBE`.
    Pattern,
    /// `SSUBSCRIBE`.
    Shard,
}

/// A request to the hub of a peer. Each is answered with a list of names and numbers.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Query {
    /// Delivers a message to a channel's subscribers, and counts them.
    Publish(Topic, Bytes, Bytes),
    /// Counts the subscribers of each of these names, or of all names.
    Subscribers(Topic, Option<Vec<Bytes>>),
    /// The script with this digest.
    Script(String),
    /// Forgets all scripts.
    FlushScripts,
    /// The key at which a scan resumes.
    Cursor(u64),
}

/// The answer to a [`Query`].
pub type Found = Vec<(Bytes, u64)>;

/// A connection's entry.
#[derive(Clone)]
pub(crate) struct Client {
    pub mailbox: Arc<dyn Mailbox>,
    pub address: String,
    pub name: String,
    pub user: String,
    /// The client library's name and version.
    pub library: [String; 2],
    pub resp3: bool,
    pub opened_ms: u64,
    pub activity: Activity,
}

/// A connection's state when it last waited.
#[derive(Clone, Default)]
pub(crate) struct Activity {
    pub last_command: String,
    pub last_command_ms: u64,
    pub is_blocked: bool,
    /// The number of subscriptions to each topic.
    pub subscriptions: [usize; 3],
    /// The number of commands in its open transaction.
    pub queued: Option<usize>,
    /// While it is blocked: the keys, and whether it wakes when they are deleted.
    pub awaited: (Vec<Bytes>, bool),
    pub database: u8,
    /// `CLIENT UNBLOCK` has ended its wait; with an error, if true.
    pub unblocked: Option<bool>,
}

impl Client {
    pub(crate) fn is_subscriber(&self) -> bool {
        self.activity.subscriptions != [0; 3]
    }
}

/// Values that are forgotten in the order of their arrival.
#[derive(Default)]
struct Cache<K> {
    values: HashMap<K, Bytes>,
    order: VecDeque<K>,
    bytes: usize,
}

impl<K: Clone + Eq + std::hash::Hash> Cache<K> {
    fn insert(&mut self, key: K, value: &[u8], (most, most_bytes): (usize, usize)) {
        if self.values.contains_key(&key) {
            return;
        }
        self.bytes += value.len();
        self.values.insert(key.clone(), Bytes::copy_from_slice(value));
        self.order.push_back(key);
        while self.order.len() > most || self.bytes > most_bytes {
            let Some(oldest) = self.order.pop_front() else { break };
            self.bytes -= self.values.remove(&oldest).map_or(0, |value| value.len());
        }
    }
}

#[derive(Default)]
pub(crate) struct State {
    pub clients: BTreeMap<u64, Client>,
    /// The number of connections so far.
    last_client: u64,
    pub statistics: Statistics,
    /// The numbers of expired and evicted keys at the last `CONFIG RESETSTAT`.
    pub removed_before: [u64; 2],
    /// What `CONFIG SET` has accepted without an effect.
    pub tuning: BTreeMap<String, String>,
    pub tracking: Tracking,
    /// For each topic, the subscribers of each name.
    subscribers: [BTreeMap<Bytes, Vec<u64>>; 3],
    scripts: Cache<String>,
    /// The digests of cached scripts, by a hash that is much quicker than SHA-1.
    digests: Cache<u64>,
    cursors: Cache<u64>,
}

/// The shared state of a peer's connections.
#[derive(Default)]
pub struct Hub {
    state: Mutex<State>,
    /// Outside the lock, because every write reads it.
    notifications: AtomicU16,
    /// As in a unit's origin; 0 for the default.
    pub(crate) trim_block: AtomicU16,
}

// `parking_lot`'s locks would take these auto traits away from a public type.
impl std::panic::UnwindSafe for Hub {}
impl std::panic::RefUnwindSafe for Hub {}

impl Hub {
    pub(crate) fn state(&self) -> MutexGuard<'_, State> {
        self.state.lock()
    }

    /// Caches a script, whose digest is computed only if it is new.
    pub(crate) fn keep_source(&self, source: &[u8]) {
        let hash = xxhash_rust::xxh3::xxh3_64(source);
        let known = {
            let state = self.state();
            let digest = state.digests.values.get(&hash).and_then(|digest| str::from_utf8(digest).ok());
            digest.and_then(|digest| state.scripts.values.get(digest).cloned())
        };
        if known.is_none_or(|known| known != source) {
            let digest = crate::script::digest(source);
            let mut state = self.state();
            state.digests.insert(hash, digest.as_bytes(), (MAX_SCRIPTS, usize::MAX));
            state.keep_script(digest, source);
        }
    }

    /// The number of open connections.
    pub fn connections(&self) -> usize {
        self.state().clients.len()
    }

    /// Closes every connection.
    pub fn close_all(&self) {
        self.state().clients.values().for_each(|client| client.mailbox.close());
    }

    /// As [`Hub::answer`], but lets other tasks run while a message passes costly patterns.
    pub async fn answer_in_slices(&self, query: &Query) -> Found {
        let Query::Publish(topic, channel, message) = query else { return self.answer(query) };
        let mut publication = Publication::new(self, *topic, channel, message);
        std::future::poll_fn(|context| {
            if publication.advance() {
                return Poll::Ready(vec![(Bytes::new(), publication.count)]);
            }
            context.waker().wake_by_ref();
            Poll::Pending
        })
        .await
    }

    /// Answers a query.
    pub fn answer(&self, query: &Query) -> Found {
        match query {
            Query::Publish(topic, channel, message) => {
                let mut publication = Publication::new(self, *topic, channel, message);
                while !publication.advance() {}
                vec![(Bytes::new(), publication.count)]
            }
            Query::Subscribers(topic, names) => {
                let state = self.state();
                let all = state.subscribers(*topic);
                let count = |name: &Bytes| (name.clone(), all.get(name).map_or(0, |clients| clients.len() as u64));
                names
                    .as_ref()
                    .map_or_else(|| all.keys().map(count).collect(), |names| names.iter().map(count).collect())
            }
            Query::Script(digest) => {
                Vec::from_iter(self.state().scripts.values.get(digest).map(|script| (script.clone(), 1)))
            }
            Query::Cursor(ticket) => {
                Vec::from_iter(self.state().cursors.values.get(ticket).map(|key| (key.clone(), 1)))
            }
            Query::FlushScripts => {
                self.state().scripts = Cache::default();
                Vec::new()
            }
        }
    }
}

/// What the peer learns about the grid's keys and settings.
impl Hub {
    pub(crate) fn notifications(&self) -> Classes {
        Classes(self.notifications.load(Ordering::Relaxed))
    }

    /// Takes over the stored value of [`NOTIFICATIONS`].
    pub fn set_notifications(&self, text: &[u8]) {
        self.notifications.store(Classes::parse(text).unwrap_or_default().0, Ordering::Relaxed);
    }

    /// Whether a client caches keys.
    pub fn is_tracking(&self) -> bool {
        let tracking = &self.state().tracking;
        !tracking.trackers.is_empty() || !tracking.waiting.is_empty()
    }

    /// Whether [`Hub::changed`] has anyone to tell.
    pub fn needs_changes(&self) -> bool {
        let classes = self.notifications();
        let may_listen = || {
            let state = self.state();
            let mut channels = state.subscribers(Topic::Channel).range(Bytes::from("__key")..);
            channels.next().is_some_and(|(name, _)| name.starts_with(b"__key"))
                || !state.subscribers(Topic::Pattern).is_empty()
        };
        self.is_tracking() || classes.are_on() && (classes.has(b'x') || classes.has(b'e')) && may_listen()
    }

    /// Tells this peer's clients of changed keys. A key that no command has removed comes with `expired` or `evicted`.
    pub async fn changed(&self, database: u8, keys: &[(Bytes, Option<&'static str>)]) {
        self.state().invalidate(keys.iter().map(|each| &each.0));
        for (key, event) in keys.iter().filter_map(|(key, event)| Some((key, (*event)?))) {
            let class = if event == "expired" { b'x' } else { b'e' };
            self.publish_all(&self.notifications().messages(database, (class, event), key)).await;
        }
    }

    /// Makes the clients empty their caches, because changes may have been missed.
    pub fn invalidate_all(&self) {
        self.state().invalidate_all();
    }

    /// Delivers messages to this peer's subscribers of their channels.
    pub async fn publish_all(&self, messages: &[(Bytes, Bytes)]) {
        for (channel, message) in messages {
            self.answer_in_slices(&Query::Publish(Topic::Channel, channel.clone(), message.clone())).await;
        }
    }
}

impl State {
    pub(crate) fn register(&mut self, client: Client, ids_after: u64) -> u64 {
        self.last_client += 1;
        self.statistics.connections += 1;
        self.clients.insert(ids_after + self.last_client, client);
        ids_after + self.last_client
    }

    pub(crate) fn subscribe(&mut self, topic: Topic, name: &Bytes, client: u64) {
        self.subscribers[topic as usize].entry(name.clone()).or_default().push(client);
    }

    pub(crate) fn unsubscribe(&mut self, topic: Topic, name: &Bytes, client: u64) {
        let all = &mut self.subscribers[topic as usize];
        let Some(clients) = all.get_mut(name) else { return };
        clients.retain(|other| *other != client);
        if clients.is_empty() {
            all.remove(name);
        }
    }

    pub(crate) fn keep_script(&mut self, digest: String, source: &[u8]) {
        self.scripts.insert(digest, source, (MAX_SCRIPTS, MAX_CACHED_SCRIPT_BYTES));
    }

    pub(crate) fn cached_scripts(&self) -> usize {
        self.scripts.values.len()
    }

    pub(crate) fn keep_cursor(&mut self, ticket: u64, key: &[u8]) {
        self.cursors.insert(ticket, key, MAX_CURSORS);
    }

    pub(crate) fn subscribers(&self, topic: Topic) -> &BTreeMap<Bytes, Vec<u64>> {
        &self.subscribers[topic as usize]
    }
}
