//! What the connections of one peer share: subscriptions, cached scripts and the list of clients. Peers query each
//! other's hubs.

use crate::args::Result;
use crate::glob;
use crate::limits::MAX_CACHED_SCRIPT_BYTES;
use crate::reply::Reply;
use bytes::Bytes;
use parking_lot::{Mutex, MutexGuard};
use serde::{Deserialize, Serialize};
use std::collections::{BTreeMap, HashMap, VecDeque};
use std::sync::Arc;

/// How many positions inside slots are remembered for `SCAN`, and their total bytes.
const MAX_CURSORS: (usize, usize) = (16_384, 8 << 20);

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
    /// Delivers a message to a channel's subscribers, and counts them. A name in the answer is an error.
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
    last_client: u64,
    /// For each topic, the subscribers of each name.
    subscribers: [BTreeMap<Bytes, Vec<u64>>; 3],
    scripts: Cache<String>,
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

    /// The number of open connections.
    pub fn connections(&self) -> usize {
        self.state().clients.len()
    }

    /// Closes every connection.
    pub fn close_all(&self) {
        self.state().clients.values().for_each(|client| client.mailbox.close());
    }

    /// Answers a query.
    pub fn answer(&self, query: &Query) -> Found {
        let mut state = self.state();
        match query {
            Query::Publish(topic, channel, message) => match state.publish(*topic, channel, message) {
                Ok(count) => vec![(Bytes::new(), count)],
                Err(error) => vec![(error.into_text().into(), 0)],
            },
            Query::Subscribers(topic, names) => {
                let all = &state.subscribers[*topic as usize];
                let count = |name: &Bytes| (name.clone(), all.get(name).map_or(0, |clients| clients.len() as u64));
                names
                    .as_ref()
                    .map_or_else(|| all.keys().map(count).collect(), |names| names.iter().map(count).collect())
            }
            Query::Script(digest) => Vec::from_iter(state.scripts.values.get(digest).map(|script| (script.clone(), 1))),
            Query::Cursor(ticket) => Vec::from_iter(state.cursors.values.get(ticket).map(|key| (key.clone(), 1))),
            Query::FlushScripts => {
                state.scripts = Cache::default();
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
        self.scripts.insert(digest, source, (65_536, MAX_CACHED_SCRIPT_BYTES));
    }

    pub(crate) fn keep_cursor(&mut self, ticket: u64, key: &[u8]) {
        self.cursors.insert(ticket, key, MAX_CURSORS);
    }

    fn publish(&self, topic: Topic, channel: &Bytes, message: &Bytes) -> Result<u64> {
        let deliver = |clients: &[u64], kind: &'static str, pattern: Option<&Bytes>| {
            let parts = pattern.into_iter().chain([channel, message]).cloned().map(Reply::Bulk);
            let (push, mut encoded) =
                (Reply::Push([Reply::bulk(kind)].into_iter().chain(parts).collect()), [None, None]);
            for client in clients.iter().filter_map(|id| self.clients.get(id)) {
                let bytes = encoded[usize::from(client.resp3)].get_or_insert_with(|| push.to_bytes(client.resp3));
                client.mailbox.push(bytes.clone());
            }
            clients.len() as u64
        };
        let kind = if topic == Topic::Shard { "smessage" } else { "message" };
        let mut count = self.subscribers[topic as usize].get(channel).map_or(0, |clients| deliver(clients, kind, None));
        let mut matcher = glob::Matcher::new([channel]);
        for (pattern, clients) in self.subscribers[Topic::Pattern as usize].iter().filter(|_| topic == Topic::Channel) {
            if matcher.matches(pattern, channel)? {
                // Each pattern gets its own copy.
                matcher.spend_bytes(channel.len() + message.len())?;
                count += deliver(clients, "pmessage", Some(pattern));
            }
        }
        Ok(count)
    }
}
