//! Publish and subscribe. A message goes to every live peer before `PUBLISH` replies, so the messages of one connection
//! arrive in order.

use super::{Host, Session};
use crate::args::{Result, ensure, fail, is, unknown_subcommand, word};
use crate::events::NOTIFY;
use crate::glob;
use crate::hub::tracking::UNCACHEABLE;
use crate::hub::{Found, Query, Topic};
use crate::limits::MAX_NAME_BYTES;
use crate::reply::Reply;
use crate::table::Spec;
use crate::unit::{Answer, Effect};
use bytes::Bytes;
use std::collections::{BTreeMap, BTreeSet};

const TOPICS: [Topic; 3] = [Topic::Channel, Topic::Pattern, Topic::Shard];

fn cost(name: &[u8]) -> usize {
    name.len() + 64
}

impl<H: Host> Session<H> {
    /// Whether messages can arrive for this connection.
    pub fn has_subscriptions(&self) -> bool {
        self.subscribed_bytes > 0
    }

    /// Whether replies could be taken for messages.
    pub(super) fn is_subscriber(&self) -> bool {
        !self.resp3 && self.has_subscriptions()
    }

    pub(super) fn check_subscribed(&self, spec: &Spec) -> Result<()> {
        if !self.is_subscriber() || spec.name.ends_with("subscribe") || matches!(spec.name, "ping" | "quit" | "reset") {
            return Ok(());
        }
        let allowed = "only (P|S)SUBSCRIBE / (P|S)UNSUBSCRIBE / PING / QUIT / RESET are allowed in this context";
        Err(format!("ERR Can't execute '{}': {allowed}", spec.name).into())
    }

    /// `SUBSCRIBE`, `UNSUBSCRIBE` and their kin, which reply once for each name.
    pub(super) fn subscribe(&mut self, command: &'static str, names: &[Bytes]) -> Result<Reply> {
        let topic = match command {
            "subscribe" | "unsubscribe" => Topic::Channel,
            "psubscribe" | "punsubscribe" => Topic::Pattern,
            _ => Topic::Shard,
        };
        let adds = !command.ends_with("unsubscribe");
        let wanted = self.subscribed_bytes + names.iter().map(|name| cost(name)).sum::<usize>();
        ensure(!adds || wanted <= MAX_NAME_BYTES, fail("ERR the subscriptions exceed the limit of 8 MiB"))?;
        let is_long = command == "psubscribe" && names.iter().any(|name| name.len() > crate::limits::MAX_PATTERN_BYTES);
        ensure(!is_long, fail("ERR the pattern exceeds the limit of 256 bytes"))?;
        let mut names: Vec<Option<Bytes>> = match names {
            [] => self.subscriptions[topic as usize].iter().cloned().map(Some).collect(),
            _ => names.iter().map(|name| Some(Bytes::copy_from_slice(name))).collect(),
        };
        names.resize(names.len().max(1), None);
        let mut out = Vec::new();
        for name in names {
            let own = &mut self.subscriptions[topic as usize];
            match &name {
                Some(name) if adds && own.insert(name.clone()) => {
                    self.subscribed_bytes += cost(name);
                    self.host.hub().state().subscribe(topic, name, self.id);
                }
                Some(name) if !adds && own.remove(name) => {
                    self.subscribed_bytes -= cost(name);
                    self.host.hub().state().unsubscribe(topic, name, self.id);
                }
                _ => {}
            }
            let [channels, patterns, shards] = self.subscriptions.each_ref().map(BTreeSet::len);
            let count = if topic == Topic::Shard { shards } else { channels + patterns };
            Reply::Push(vec![Reply::bulk(command), name.into(), count.into()]).encode(self.resp3, &mut out);
        }
        if !adds {
            // After the confirmation, the client would take a message for the reply to its next command.
            self.host.take_messages(&mut self.out);
        }
        Ok(Reply::Encoded(out.into()))
    }

    pub(super) fn unsubscribe_all(&mut self) {
        for (topic, names) in TOPICS.into_iter().zip(std::mem::take(&mut self.subscriptions)) {
            names.iter().for_each(|name| self.host.hub().state().unsubscribe(topic, name, self.id));
        }
        self.subscribed_bytes = 0;
    }

    pub(super) async fn ask_all(&mut self, query: Query) -> Found {
        let mut found = self.host.hub().answer_in_slices(&query).await;
        found.extend(self.host.ask_peers(&query).await);
        found
    }

    pub(super) async fn publish(&mut self, args: &[Bytes]) -> Reply {
        let [name, channel, message] = args else { return Reply::Int(0) };
        let topic = if is(name, "spublish") { Topic::Shard } else { Topic::Channel };
        let found = self.ask_all(Query::Publish(topic, channel.clone(), message.clone())).await;
        found.iter().map(|each| each.1).sum::<u64>().into()
    }

    /// Takes the keyspace events and invalidations out of the answers. The events are published together.
    pub(super) async fn notify(&mut self, answers: &mut [Answer]) {
        let mut messages = Vec::new();
        for answer in answers {
            answer.effects.retain(|effect| match effect {
                Effect::Publish(args) if args.len() == 3 && args[0] == NOTIFY => {
                    messages.push((args[1].clone(), args[2].clone()));
                    false
                }
                Effect::Publish(args) if args.len() == 2 && args[0] == UNCACHEABLE => {
                    self.cached.iter_mut().for_each(|cached| cached.written.push(args[1].clone()));
                    false
                }
                _ => true,
            });
        }
        if !messages.is_empty() {
            self.host.hub().publish_all(&messages).await;
            self.host.publish_elsewhere(&messages).await;
        }
    }

    pub(super) async fn pubsub(&mut self, args: &[Bytes]) -> Result<Reply> {
        let subcommand = word(&args[1]);
        let (topic, names) = match (subcommand.as_str(), args.len()) {
            ("channels", 2 | 3) => (Topic::Channel, None),
            ("shardchannels", 2 | 3) => (Topic::Shard, None),
            ("numpat", 2) => (Topic::Pattern, None),
            ("numsub", _) => (Topic::Channel, Some(args[2..].to_vec())),
            ("shardnumsub", _) => (Topic::Shard, Some(args[2..].to_vec())),
            _ => return Err(unknown_subcommand(args)),
        };
        let distinct = names.as_ref().map(|names| Vec::from_iter(BTreeSet::from_iter(names.iter().cloned())));
        let mut counts = BTreeMap::<Bytes, u64>::new();
        for (name, count) in self.ask_all(Query::Subscribers(topic, distinct)).await {
            *counts.entry(name).or_default() += count;
        }
        let counted = |name: Bytes| [Reply::Bulk(name.clone()), counts.get(&name).copied().unwrap_or(0).into()];
        Ok(match names {
            Some(names) => Reply::Array(names.into_iter().flat_map(counted).collect()),
            None if topic == Topic::Pattern => counts.len().into(),
            None => {
                let (mut found, mut matcher) = (Vec::new(), glob::Matcher::new(counts.keys()));
                for name in counts.into_keys() {
                    if args.get(2).map_or(Ok(true), |pattern| matcher.matches(pattern, &name))? {
                        found.push(name);
                    }
                }
                Reply::bulks(found)
            }
        })
    }
}
