//! Runs a task that has named further keys. It reads its own slot in place, and the others from the fetched rows. If it
//! reads a key there that it has not named, that is fetched and the task runs again.

use super::Draft;
use super::entries::Plan;
use crate::operations::check_entry;
use crate::operations::user_code::{EntryPosition, Page, SlotView, TaskCall, TaskRunner, TaskWrite};
use crate::state::expiry::expires_at;
use crate::{View, rows};
use bytes::Bytes;
use futures::future::OptionFuture;
use keystead_base::error::{Code, Error, Result};
use keystead_base::types::transaction::Outcome;
use keystead_base::types::{MapDescriptor, MapId, ReplyBody, Slot, StoredValue};
use keystead_transactions::{Attempt, Fetched, Writes};
use parking_lot::Mutex;
use std::sync::Arc;

/// The executor's view when it last locked slots for an attempt of its own. Locked rows do not change, so it shows
/// them as they are.
pub(super) type LockedView = Mutex<Option<View>>;

pub(in crate::executor) struct TaskPlan {
    /// The further keys and their conditions.
    pub(super) plan: Plan,
    pub(super) call: TaskCall,
    pub(super) runner: Arc<dyn TaskRunner>,
    pub(super) view: Arc<LockedView>,
}

struct Slots {
    own: Slot,
    view: View,
    fetched: Arc<Fetched>,
    missing: Mutex<Vec<(MapDescriptor, Bytes)>>,
}

impl SlotView for Slots {
    fn get(&self, slot: Slot, map: &str, key: &[u8]) -> Result<Option<StoredValue>> {
        if slot == self.own {
            return SlotView::get(&self.view, slot, map, key);
        }
        let map = self.view.named(map)?;
        let row = rows::map_row(slot, map.id, key);
        let Some(value) = Draft::new(&self.fetched).get(&row) else {
            self.missing.lock().push((map, row));
            return Err(Error::new(Code::NotReady, "the entry is not fetched yet; the task will run again"));
        };
        value.map(|value| StoredValue::decode(&value)).transpose()
    }

    fn has_further_slot(&self, slot: Slot) -> bool {
        self.fetched.partitions.contains_key(&slot)
    }

    fn descriptor(&self, map: &str) -> Option<MapDescriptor> {
        self.view.descriptor(map)
    }

    fn scan(&self, slot: Slot, map: &str, prefix: &[u8], limit: usize) -> Result<Vec<(Bytes, StoredValue)>> {
        self.view.scan(slot, map, prefix, limit)
    }

    fn replicated(&self, map: &str, key: &[u8]) -> Result<(Option<StoredValue>, u64)> {
        self.view.replicated(map, key)
    }

    fn page(&self, slots: (Slot, Slot), map: &str, after: Option<&EntryPosition>, limit: usize) -> Result<Page> {
        self.view.page(slots, map, after, limit)
    }
}

impl TaskPlan {
    pub(super) async fn run(&self, attempt: &mut Attempt) -> Result<(ReplyBody, Vec<Writes>)> {
        // No entry has this row. It only has the task's own slot locked.
        attempt.fetch(self.plan.rows().into_iter().chain([rows::map_row(self.call.slot, MapId(0), b"")])).await?;
        if let Some(refused) = self.plan.refusal(|row| Draft::new(attempt.fetched()).entry(row))? {
            return Ok((refused, Vec::new()));
        }
        loop {
            let (fetched, now_ms) = (attempt.fetched().clone(), attempt.fetched().time.ms());
            let view = self.view.lock().as_ref().map(|view| view.at(now_ms));
            let view =
                view.ok_or_else(|| Error::new(Code::NoLeader, "the leader of the task's partition has changed"))?;
            let slots = Arc::new(Slots { own: self.call.slot, view, fetched, missing: Mutex::default() });
            // Its slots are locked already. A slow call is detached so that it leaves its thread to other tasks.
            let calls = vec![TaskCall { now_ms, ..self.call.clone() }];
            let mut ran = self.runner.run_until_slow(slots.clone(), calls, &[true]).await;
            let outcome = OptionFuture::from(ran.slow).await.or(ran.outcomes.pop());
            let outcome = outcome.ok_or_else(|| Error::internal("a task has no outcome"))?;
            let missing = std::mem::take(&mut *slots.missing.lock());
            if !missing.is_empty() {
                missing.iter().for_each(|(map, _)| attempt.use_map(map.clone()));
                attempt.fetch(Vec::from_iter(missing.into_iter().map(|(_, row)| row))).await?;
                continue;
            }
            let (answer, mut writes) = (outcome.answer?, Writes::default());
            for TaskWrite { map, slot, key, value } in outcome.writes {
                let map = slots.view.named(&map)?;
                value.iter().try_for_each(|value| check_entry(&map, &key, value))?;
                let expires_ms = expires_at(now_ms, None, &map.options);
                let entry = value.map(|value| StoredValue { revision: 0, value, expires_ms });
                writes.entries.push((rows::map_row(slot, map.id, &key), entry));
                attempt.use_map(map);
            }
            // For the room that is left. All slots are locked already, so nothing that the task has read can change.
            attempt.fetch(Vec::from_iter(writes.entries.iter().map(|(row, _)| row.clone()))).await?;
            let mut draft = Draft::new(attempt.fetched());
            draft.add(writes)?;
            return Ok((ReplyBody::Transaction(Outcome::Answered(answer)), draft.writes));
        }
    }
}
