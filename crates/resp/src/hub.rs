//! What the connections of one peer share: subscriptions, cached scripts and the list of clients. Peers query each
//! other's hubs.

use crate::limits::MAX_CACHED_SCRIPT_BYTES;
use crate::publication::Publication;
use bytes::Bytes;
use parking_lot::{Mutex, MutexGuard};
use serde::{Deserialize, Serialize};
use std::collections::{BTreeMap, HashMap, VecDeque};
use std::sync::Arc;
use std::task::Poll;

/// How many positions inside slots are remembered for `SCAN`, and their total bytes.
const MAX_CURSORS: (usize, usize) = (16_384, 8 << 20);

const MAX_SCRIPTS: usize = 65_536;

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
    pub last_client: u64,
    /// The number of commands so far.
    pub commands: u64,
    /// For each topic, the subscribers of each name.
    subscribers: [BTreeMap<Bytes, Vec<u64>>; 3],
    scripts: Cache<String>,
    /// The digests of cached scripts, by a hash that is much quicker than SHA-1.
    digests: Cache<u64>,
    cursors: Cache<u64>,
}

/// The shared state of a peer's connections.
#[derive(Default)]
pub struct Hub(Mutex<State>);

// `parking_lot`'s locks would take these auto traits away from a public type.
impl std::panic::UnwindSafe for Hub {}
impl std::panic::RefUnwindSafe for Hub {}

impl Hub {
    pub(crate) fn state(&self) -> MutexGuard<'_, State> {
        self.0.lock()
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

impl State {
    pub(crate) fn register(&mut self, client: Client) -> u64 {
        self.last_client += 1;
        self.clients.insert(self.last_client, client);
        self.last_client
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
