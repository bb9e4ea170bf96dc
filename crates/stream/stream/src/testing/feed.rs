//! What a test feeds into a harness: events, map entries, and the passing of time.

use super::INPUT_LABEL;
use super::instance::{BATCH, Queued};
use super::run::Harness;
use crate::collector::Data;
use crate::engine::EntryChange;
use crate::engine::{Code, MapCodec, MapValue, Read, Role, contain};
use crate::error::{Error, ErrorKind, Result};
use crate::key::Key;
use crate::map_value;
use crate::time::{HOUR, SECOND, Timestamp};
use std::time::Duration;

/// Ends a test that waits for the end of an endless source.
const MAX_ITEMS: u64 = 10_000_000;

impl Harness {
    /// Feeds an event with its event time into a source of [`input`](super::input).
    pub fn send_to<T: Data>(&mut self, uid: &str, time: Timestamp, event: T) -> Result<()> {
        self.feed(uid, true, time, rmp_serde::to_vec_named(&event)?)
    }

    /// Pushes an event to a source of [`Pipeline::push`](crate::Pipeline::push), as a client would.
    pub fn push<T: Data>(&mut self, uid: &str, event: T) -> Result<()> {
        self.push_json(uid, &serde_json::to_string(&event)?)
    }

    /// As [`Harness::push`], with the event as JSON text.
    pub fn push_json(&mut self, uid: &str, json: &str) -> Result<()> {
        self.feed(uid, false, self.now, json.into())
    }

    /// Feeds a change of an entry into a source of [`Pipeline::changes`](crate::Pipeline::changes).
    pub fn change<K: Key, V: Data>(&mut self, uid: &str, key: K, old: Option<V>, new: Option<V>) -> Result<()> {
        let at = self.find(uid, "source that follows a map", |role| matches!(role, Role::Follow(_)))?;
        let version =
            |value: V| rmp_serde::to_vec_named(&value).map(|data| EntryChange::version(MapCodec::Msgpack, &data));
        let ([old, new], mut payload) = ([old, new].map(|value| value.map_or(Ok(Vec::new()), version)), Vec::new());
        EntryChange::write(&mut payload, &key.to_bytes(), &old?, &new?);
        self.feed_node(uid, at, self.now, payload)
    }

    fn feed(&mut self, uid: &str, is_test_input: bool, time: Timestamp, payload: Vec<u8>) -> Result<()> {
        let at = self.find(uid, "input", |role| matches!(role, Role::Push { .. }))?;
        if is_test_input != (self.dataflow.graph().nodes[at].label == INPUT_LABEL) {
            return Err(Error::new(ErrorKind::Invalid, format!("{uid:?} is another kind of input"))
                .with_remedy("use send_to for testing::input, and push for Pipeline::push"));
        }
        self.feed_node(uid, at, time, payload)
    }

    fn feed_node(&mut self, uid: &str, at: usize, time: Timestamp, payload: Vec<u8>) -> Result<()> {
        if self.nodes[at].watermark() == Timestamp::MAX {
            return Err(Error::new(ErrorKind::Invalid, format!("the input {uid:?} has ended")));
        }
        if self.waiting.is_some_and(|other| other != at) {
            self.commit()?;
        }
        self.nodes[at].instances[0].queue.push_back(Queued::pushed(time, payload));
        let result = self.run_node(at, Timestamp::MIN, false);
        let source = &mut self.nodes[at];
        source.instances[0].queue.clear();
        source.watermark = Some(source.instances[0].out.watermark());
        result?;
        self.waiting = Some(at);
        if self.setup.restores { self.commit() } else { Ok(()) }
    }

    /// Raises the watermark of every test input and push source, and fires the timers that are due.
    pub fn advance_watermark(&mut self, watermark: Timestamp) -> Result<()> {
        self.raise(watermark, |_, role| matches!(role, Role::Push { .. } | Role::Follow(_)));
        self.commit()
    }

    /// As [`Harness::advance_watermark`], for one input. At [`Timestamp::MAX`] that input ends.
    pub fn advance_watermark_of(&mut self, uid: &str, watermark: Timestamp) -> Result<()> {
        let input = self.find(uid, "input", |role| matches!(role, Role::Push { .. }))?;
        self.raise(watermark, |at, _| at == input);
        self.commit()
    }

    fn raise(&mut self, watermark: Timestamp, applies: impl Fn(usize, &Role) -> bool) {
        for (at, (node, running)) in self.dataflow.graph().nodes.iter().zip(&mut self.nodes).enumerate() {
            if applies(at, &node.role) {
                running.instances.iter_mut().for_each(|instance| instance.out.advance_watermark(watermark));
                running.watermark = running.watermark.max(Some(watermark));
            }
        }
    }

    /// The processing time.
    pub fn now(&self) -> Timestamp {
        self.now
    }

    /// Moves the processing time forward to `now`, and fires the timers that are due.
    pub fn set_time(&mut self, now: Timestamp) -> Result<()> {
        self.commit()?;
        self.now = self.now.max(now);
        self.raise(self.now.min(Timestamp::MAX.previous()), |_, role| {
            matches!(
                role,
                Role::Push { ingestion_time: true, .. }
                    | Role::Follow(crate::engine::Follow { clock_lag_ms: Some(0), .. })
            )
        });
        self.commit()
    }

    /// Moves the processing time forward by `span`, and fires the timers that are due.
    pub fn advance_time(&mut self, span: Duration) -> Result<()> {
        self.set_time(self.now + span)
    }

    /// Ends all inputs and sources where they are: every timer fires, and then the end-of-input hooks run.
    pub fn end_input(&mut self) -> Result<()> {
        self.nodes.iter_mut().flat_map(|node| &mut node.splits).for_each(|split| split.has_ended = true);
        self.raise(Timestamp::MAX, |_, role| matches!(role, Role::Push { .. } | Role::Source { .. } | Role::Follow(_)));
        self.commit()
    }

    /// Reads every source to its end, and then ends the input. While the sources have nothing, the processing time
    /// moves in seconds. A source that is silent for an hour or gives ten million events is an error.
    pub fn run_to_end(&mut self) -> Result<()> {
        let (mut items, mut last_item) = (0, self.now);
        while self.nodes.iter().flat_map(|node| &node.splits).any(|split| !split.has_ended) {
            let mut read = 0;
            for at in 0..self.nodes.len() {
                read += self.read_node(at, BATCH as u64)?;
            }
            items += read;
            let is_open = self.nodes.iter().flat_map(|node| &node.splits).any(|split| !split.has_ended);
            if read > 0 {
                last_item = self.now;
            } else if is_open {
                self.advance_time(SECOND)?;
            }
            if items > MAX_ITEMS || self.now > last_item + HOUR {
                return Err(Error::new(ErrorKind::Invalid, "a source does not end")
                    .with_remedy("read a number of its events with Harness::read"));
            }
        }
        self.end_input()
    }

    /// Reads at most `limit` items from a source, from its splits in turn. Returns how many it has read: fewer once
    /// every split has ended or has nothing at the moment.
    pub fn read(&mut self, uid: &str, limit: u64) -> Result<u64> {
        self.read_node(self.find(uid, "source", |role| matches!(role, Role::Source { .. }))?, limit)
    }

    fn read_node(&mut self, at: usize, limit: u64) -> Result<u64> {
        let mut active: Vec<usize> = (0..self.nodes[at].splits.len()).collect();
        if active.is_empty() {
            return Ok(0);
        }
        let mut items = 0;
        while items < limit {
            let splits = &self.nodes[at].splits;
            active.retain(|split| !splits[*split].has_ended);
            let Some(&split) = active.iter().min_by_key(|split| splits[**split].items) else { break };
            let read = self.read_split(at, split);
            if self.setup.restores || read.is_err() {
                self.commit()?;
            }
            match read? {
                Read::Event => items += 1,
                Read::Commit => {}
                Read::Pending | Read::End => active.retain(|other| *other != split),
            }
        }
        self.commit().map(|()| items)
    }

    fn read_split(&mut self, at: usize, index: usize) -> Result<Read> {
        let Code::Source(open) = &self.dataflow.code()[at] else { return Ok(Read::End) };
        let node = &mut self.nodes[at];
        let split = &mut node.splits[index];
        let reader = match &mut split.reader {
            Some(reader) => reader,
            closed => closed.insert(open(index as u32, split.checkpoint.as_deref())?),
        };
        split.out.begin_event(split.items);
        let read = contain(|| reader.read(self.now, &mut split.out))?;
        split.items += u64::from(read == Read::Event);
        split.has_ended = read == Read::End;
        if self.setup.restores && matches!(read, Read::Event | Read::Commit) {
            split.checkpoint = Some(reader.checkpoint()?);
            split.reader = None;
        }
        let watermarks = node.splits.iter().filter(|split| !split.has_ended).map(|split| split.out.watermark());
        node.watermark = Some(watermarks.min().unwrap_or(Timestamp::MAX));
        Ok(read)
    }

    /// Puts an entry into a map, as a typed map would, for lookups to find.
    pub fn put<K: Key, V: Data>(&mut self, map: &str, key: &K, value: &V) -> Result<()> {
        self.put_as(map, MapCodec::Msgpack, key, value)
    }

    /// As [`Harness::put`], with a chosen codec.
    pub fn put_as<K: Key, V: Data>(&mut self, map: &str, codec: MapCodec, key: &K, value: &V) -> Result<()> {
        self.commit()?;
        let mut data = Vec::new();
        map_value::encode(codec, value, &mut data)?;
        self.maps
            .entries
            .entry(map.to_owned())
            .or_default()
            .insert(key.to_bytes(), MapValue { codec, data: data.into() });
        Ok(())
    }

    /// Makes a map replicated, so that a lookup finds its entries in every partition.
    pub fn replicate(&mut self, map: &str) {
        self.maps.replicated.insert(map.to_owned());
    }
}
