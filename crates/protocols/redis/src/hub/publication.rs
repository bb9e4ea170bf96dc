//! Delivers one message to a peer's subscribers, in slices of bounded work.
//!
//! A limit on the work would let one client's patterns keep messages from the others, and a script's message is sent
//! after the script has its reply, so nobody could be told.

use crate::glob::{Matcher, Progress};
use crate::hub::{Hub, State, Topic};
use crate::reply::Reply;
use bytes::Bytes;
use std::ops::Bound;

pub(crate) struct Publication<'a> {
    hub: &'a Hub,
    topic: Topic,
    channel: &'a Bytes,
    message: &'a Bytes,
    /// The pattern at which the last slice ended. Subscriptions may change before the next.
    paused: Option<(Bytes, Progress)>,
    /// The subscriptions that have received the message.
    pub(crate) count: u64,
}

impl<'a> Publication<'a> {
    pub(crate) fn new(hub: &'a Hub, topic: Topic, channel: &'a Bytes, message: &'a Bytes) -> Self {
        Publication { hub, topic, channel, message, paused: None, count: 0 }
    }

    /// Does one slice, and returns whether it was the last.
    pub(crate) fn advance(&mut self) -> bool {
        let (state, paused) = (&*self.hub.state(), self.paused.take());
        if let (None, Some(clients)) = (&paused, state.subscribers(self.topic).get(self.channel)) {
            self.deliver(state, clients, if self.topic == Topic::Shard { "smessage" } else { "message" }, None);
        }
        if self.topic != Topic::Channel {
            return true;
        }
        let from = paused.as_ref().map_or(Bound::Unbounded, |(pattern, _)| Bound::Included(pattern));
        let mut matcher = Matcher::slice();
        for (pattern, clients) in state.subscribers(Topic::Pattern).range::<Bytes, _>((from, Bound::Unbounded)) {
            let mut progress = paused.as_ref().filter(|(at, _)| at == pattern).map(|at| at.1).unwrap_or_default();
            let Some(is_match) = matcher.resume(pattern, self.channel, &mut progress) else {
                self.paused = Some((pattern.clone(), progress));
                return false;
            };
            if is_match {
                // Each pattern gets its own copy.
                matcher.spend_bytes(self.channel.len() + self.message.len());
                self.deliver(state, clients, "pmessage", Some(pattern));
            }
        }
        true
    }

    fn deliver(&mut self, state: &State, clients: &[u64], kind: &'static str, pattern: Option<&Bytes>) {
        let parts = pattern.into_iter().chain([self.channel, self.message]).cloned().map(Reply::Bulk);
        let (push, mut encoded) = (Reply::Push([Reply::bulk(kind)].into_iter().chain(parts).collect()), [None, None]);
        for client in clients.iter().filter_map(|id| state.clients.get(id)) {
            let bytes = encoded[usize::from(client.resp3)].get_or_insert_with(|| push.to_bytes(client.resp3));
            client.mailbox.push(bytes.clone());
        }
        self.count += clients.len() as u64;
    }
}

/// A call from another peer is dropped at its deadline. A disconnect tells subscribers that they may lack a message.
impl Drop for Publication<'_> {
    fn drop(&mut self) {
        let Some((pattern, _)) = &self.paused else { return };
        let state = self.hub.state();
        let unreached = state.subscribers(Topic::Pattern).range::<Bytes, _>(pattern..).flat_map(|(_, clients)| clients);
        unreached.filter_map(|id| state.clients.get(id)).for_each(|client| client.mailbox.close());
    }
}
