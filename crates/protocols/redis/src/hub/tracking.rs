//! Which of a peer's clients have cached which keys, and the messages that invalidate them.
//!
//! As in Redis, a key is one name in all databases, and is forgotten with its first invalidation.

use crate::hub::State;
use crate::limits::MAX_TRACKED_BYTES;
use crate::reply::Reply;
use bytes::Bytes;
use std::collections::{BTreeMap, BTreeSet};

/// Takes the place of the command's name in an effect. The key that follows can change without a write.
pub(crate) const UNCACHEABLE: &str = "uncacheable";

/// The options of `CLIENT TRACKING`.
#[derive(Clone, Default)]
pub(crate) struct Tracker {
    /// The connection that gets the messages instead.
    pub redirect: Option<u64>,
    /// In the mode `BCAST`, the prefixes of the keys that are announced.
    pub prefixes: Option<Vec<Bytes>>,
    /// With `OPTIN` or `OPTOUT`: whether a read counts that no `CLIENT CACHING` precedes.
    pub by_default: Option<bool>,
    pub skips_own: bool,
}

#[derive(Default)]
pub(crate) struct Tracking {
    pub trackers: BTreeMap<u64, Tracker>,
    /// The connections that wait for the peer to follow the changes, before they become trackers.
    pub waiting: BTreeSet<u64>,
    pub keys: BTreeMap<Bytes, BTreeSet<u64>>,
    bytes: usize,
}

fn cost(key: &[u8]) -> usize {
    key.len() + 64
}

impl State {
    /// Notes that a client is about to read a key.
    pub(crate) fn track(&mut self, client: u64, key: &[u8]) {
        if self.tracking.bytes > MAX_TRACKED_BYTES {
            self.invalidate_all();
        }
        if self.tracking.keys.entry(Bytes::copy_from_slice(key)).or_default().insert(client) {
            self.tracking.bytes += cost(key);
        }
    }

    pub(crate) fn stop_tracking(&mut self, client: u64) {
        self.tracking.waiting.remove(&client);
        if self.tracking.trackers.remove(&client).is_some() && self.tracking.trackers.is_empty() {
            (self.tracking.keys, self.tracking.bytes) = Default::default();
        }
    }

    pub(crate) fn invalidate<'a>(&mut self, keys: impl Iterator<Item = &'a Bytes>) {
        let (tracking, mut by_client) = (&mut self.tracking, BTreeMap::<u64, BTreeSet<Bytes>>::new());
        let broadcasts =
            Vec::from_iter(tracking.trackers.iter().filter_map(|(id, each)| Some((*id, each.prefixes.as_ref()?))));
        for key in keys {
            let readers = tracking.keys.remove(key).unwrap_or_default();
            tracking.bytes -= readers.len() * cost(key);
            let interested =
                broadcasts.iter().filter(|(_, prefixes)| prefixes.iter().any(|prefix| key.starts_with(prefix)));
            for client in readers.into_iter().chain(interested.map(|each| each.0)) {
                by_client.entry(client).or_default().insert(key.clone());
            }
        }
        by_client.into_iter().for_each(|(client, keys)| self.tell(client, Reply::bulks(keys)));
    }

    /// Makes every tracker empty its cache.
    pub(crate) fn invalidate_all(&mut self) {
        (self.tracking.keys, self.tracking.bytes) = Default::default();
        self.tracking.trackers.keys().for_each(|client| self.tell(*client, Reply::Nil));
    }

    pub(crate) fn tell(&self, id: u64, keys: Reply) {
        let (Some(tracker), Some(own)) = (self.tracking.trackers.get(&id), self.clients.get(&id)) else { return };
        let target = tracker.redirect.unwrap_or(id);
        let (client, parts) = match self.clients.get(&target) {
            Some(client) if client.resp3 => (client, vec![Reply::bulk("invalidate"), keys]),
            Some(client) if client.is_subscriber() && tracker.redirect.is_some() => {
                (client, vec![Reply::bulk("message"), Reply::bulk("__redis__:invalidate"), keys])
            }
            None if own.resp3 => (own, vec![Reply::bulk("tracking-redir-broken"), target.into()]),
            _ => return,
        };
        client.mailbox.push(Reply::Push(parts).to_bytes(client.resp3));
    }
}
