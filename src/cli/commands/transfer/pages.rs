//! Reads a map page by page and finds the slot of each entry, which a scan does not report.

use super::{Record, affinity_for};
use crate::client::{CallOptions, Client, Page};
use crate::error::{Code, Error, Result};
use crate::types::{Cursor, MapDescriptor, Op, ReadLevel, ReplyBody, SLOTS, Slot, StoredValue, affinity_of, slot_of};
use bytes::Bytes;

const PAGE_ENTRIES: u32 = 512;
/// How often the search for a slot starts again because of concurrent writes.
const ATTEMPTS: usize = 16;

pub(super) struct Pages<'a> {
    client: &'a Client,
    map: &'a MapDescriptor,
    next: Option<Cursor>,
}

impl<'a> Pages<'a> {
    pub(super) fn new(client: &'a Client, map: &'a MapDescriptor) -> Self {
        Pages { client, map, next: Cursor::at_slot(map.id, 0) }
    }

    /// The next entries, possibly none; `None` after the last page.
    pub(super) async fn next_page(&mut self) -> Result<Option<Vec<Record>>> {
        let Some(from) = self.next.take() else { return Ok(None) };
        let page = self.scan(&from, PAGE_ENTRIES).await?;
        // A replicated map ignores affinities.
        if self.map.options.replicated || self.has_default_slots(&from, &page).await? {
            let now_ms = page.served.time.ms();
            self.next = page.next;
            return Ok(Some(page.entries.into_iter().map(|(key, entry)| record(key, entry, None, now_ms)).collect()));
        }
        let mut records = Vec::new();
        self.next = Some(from);
        for _ in 0..page.entries.len() {
            let Some(from) = self.next.take() else { break };
            records.extend(self.next_entry(&from).await?);
        }
        Ok(Some(records))
    }

    async fn scan(&self, from: &Cursor, limit: u32) -> Result<Page> {
        self.client.scan_page(&self.map.name, b"", Some(from.clone()), limit, ReadLevel::Linearizable).await
    }

    /// Whether every entry is in the slot of its key: the keys are distinct, their slots are in the range that the
    /// page covers, and a read without an affinity finds each of them.
    async fn has_default_slots(&self, from: &Cursor, page: &Page) -> Result<bool> {
        let keys: Vec<&Bytes> = page.entries.iter().map(|(key, _)| key).collect();
        let mut previous = (from.slot, from.after.as_ref());
        for key in &keys {
            let position = (slot_of(affinity_of(key)), Some(*key));
            if position <= previous {
                return Ok(false);
            }
            previous = position;
        }
        if !keys.is_empty() && page.next.as_ref().is_some_and(|next| previous > (next.slot, next.after.as_ref())) {
            return Ok(false);
        }
        Ok(self.client.get_many(&self.map.name, &keys).await?.iter().all(Option::is_some))
    }

    /// Reads one entry and advances. The cursor after an entry names its slot, unless it is its partition's last.
    async fn next_entry(&mut self, from: &Cursor) -> Result<Option<Record>> {
        for _ in 0..ATTEMPTS {
            let Page { entries, next, served } = self.scan(from, 1).await?;
            self.next.clone_from(&next);
            let Some((key, entry)) = entries.into_iter().next() else { return Ok(None) };
            let slot = match &next {
                Some(next) if next.after.is_some() => Some(next.slot),
                _ => self.slot_of_last(&key, from.slot, next.as_ref()).await?,
            };
            if slot.is_some() {
                return Ok(Some(record(key, entry, slot, served.time.ms())));
            }
        }
        let error = Error::new(Code::ConditionFailed, "the map changes too fast to find the slot of an entry");
        Err(error.at(format!("map {}", self.map.name)).remedy("export again"))
    }

    /// Bisects for the last slot from which a scan still finds the key; `None` if a write interfered.
    async fn slot_of_last(&self, key: &Bytes, first: Slot, end: Option<&Cursor>) -> Result<Option<Slot>> {
        let (mut low, mut high) = (first.0, end.map_or(SLOTS, |end| end.slot.0));
        while low + 1 < high {
            let middle = low.midpoint(high);
            let page = self.scan(&Cursor { map: self.map.id, slot: Slot(middle), after: None }, 1).await?;
            if page.next.as_ref() == end && page.entries.first().is_some_and(|(found, _)| found == key) {
                low = middle;
            } else {
                high = middle;
            }
        }
        let options = CallOptions { affinity: Some(affinity_for(Slot(low))?), ..CallOptions::default() };
        let reply = self.client.execute(Op::Get { map: self.map.name.clone(), key: key.clone() }, options).await?;
        Ok(matches!(reply.body, ReplyBody::Entry(Some(_))).then_some(Slot(low)))
    }
}

fn record(key: Bytes, entry: StoredValue, slot: Option<Slot>, now_ms: u64) -> Record {
    // An entry that is about to expire must not get 0, which means never.
    let ttl_ms = if entry.expires_ms == 0 { 0 } else { entry.expires_ms.saturating_sub(now_ms).max(1) };
    let slot = slot.filter(|slot| *slot != slot_of(affinity_of(&key)));
    Record { key, value: entry.value, ttl_ms: Some(ttl_ms), slot }
}
