//! Runs a [`Transaction`]: in one turn if its slots are here and free, and otherwise in an attempt.

use super::task::TaskPlan;
use super::{Draft, Work};
use crate::executor::run::Run;
use crate::executor::turn::Turn;
use crate::executor::{BoxedJob, count};
use crate::operations::user_code::TaskCall;
use crate::operations::{check_entry, check_key, holds, sum};
use crate::rows;
use crate::state::expiry::expires_at;
use bytes::Bytes;
use keystead_base::error::{Code, Error, Result};
use keystead_base::types::transaction::{Action, Item, Outcome, Task, Transaction};
use keystead_base::types::{Condition, Eviction, MapDescriptor, MapId, Op, ReplyBody, StoredValue};
use keystead_base::types::{affinity_of, slot_of};
use keystead_transactions::{Attempt, Writes, stored};
use std::collections::BTreeMap;

/// Bytes of the values that a transaction returns. The reply is stored in its batch.
const MAX_RETURNED_BYTES: usize = 4 << 20;

/// A transaction whose maps are known.
pub(in crate::executor) struct Plan {
    pub(super) maps: Vec<MapDescriptor>,
    /// Each item with the position of its map, and its row.
    items: Vec<(Item, usize, Bytes)>,
    /// The most bytes that it may write.
    limit: usize,
}

impl Plan {
    pub(super) fn rows(&self) -> Vec<Bytes> {
        self.items.iter().map(|(.., row)| row.clone()).collect()
    }

    /// The reply if a condition fails.
    pub(super) fn refusal(&self, get: impl Fn(&Bytes) -> Result<Option<StoredValue>>) -> Result<Option<ReplyBody>> {
        for (at, (item, _, row)) in
            self.items.iter().enumerate().filter(|(_, each)| each.0.condition != Condition::Always)
        {
            let present = get(row)?;
            if !holds(&item.condition, present.as_ref()) {
                return Ok(Some(ReplyBody::Transaction(Outcome::Refused(at, present))));
            }
        }
        Ok(None)
    }

    fn evaluate(
        &self,
        now_ms: u64,
        get: impl Fn(&Bytes) -> Result<Option<StoredValue>>,
    ) -> Result<(ReplyBody, Writes)> {
        if let Some(refused) = self.refusal(&get)? {
            return Ok((refused, Writes::default()));
        }
        let (mut written, mut results, mut returned) = (BTreeMap::<Bytes, Option<StoredValue>>::new(), Vec::new(), 0);
        for (item, map, row) in &self.items {
            let map = &self.maps[*map];
            let present = || written.get(row).map_or_else(|| get(row), |entry| Ok(entry.clone()));
            let entry = match &item.action {
                Action::Check | Action::Delete => None,
                Action::Get => present()?,
                Action::Put(value, ttl_ms) => {
                    let expires_ms = expires_at(now_ms, *ttl_ms, &map.options);
                    Some(StoredValue { revision: 0, value: value.clone(), expires_ms })
                }
                Action::Increment(delta) => {
                    let present = present()?;
                    let expires_ms =
                        present.as_ref().map_or(expires_at(now_ms, None, &map.options), |it| it.expires_ms);
                    Some(StoredValue { revision: 0, value: sum(map, &item.key, present, *delta)?.1, expires_ms })
                }
            };
            if item.action.writes() {
                written.insert(row.clone(), entry.clone());
            }
            let result = entry.filter(|_| !matches!(item.action, Action::Put(..)));
            returned += result.as_ref().map_or(0, |entry| entry.value.data.len());
            if returned > MAX_RETURNED_BYTES {
                return Err(Error::new(Code::TooLarge, "the values that the transaction returns exceed 4 MiB"));
            }
            results.push(result);
        }
        let size = |(row, entry): (&Bytes, &Option<StoredValue>)| {
            48 + row.len() + entry.as_ref().map_or(0, |entry| entry.value.data.len())
        };
        let bytes: usize = written.iter().map(size).sum();
        if bytes > self.limit {
            let what = format!("the transaction writes {bytes} bytes; the limit is {}", self.limit);
            return Err(Error::new(Code::TooLarge, what).remedy("divide it into several transactions"));
        }
        let writes = Writes { entries: Vec::from_iter(written), ..Writes::default() };
        Ok((ReplyBody::Transaction(Outcome::Committed(results)), writes))
    }

    pub(super) async fn run(&self, attempt: &mut Attempt) -> Result<(ReplyBody, Vec<Writes>)> {
        attempt.fetch(self.rows()).await?;
        let mut draft = Draft::new(attempt.fetched());
        let (reply, writes) = self.evaluate(draft.now_ms(), |row| draft.entry(row))?;
        draft.add(writes)?;
        Ok((reply, draft.writes))
    }
}

impl Run {
    pub(in crate::executor) fn execute_transaction(&mut self, turn: &mut Turn, job: BoxedJob) {
        let Op::Transaction(transaction) = &job.request.op else { return };
        let (plan, own) =
            match self.plan(transaction, job.request.affinity.is_some()).and_then(|plan| Ok((plan, self.own_slots()?)))
            {
                Ok(planned) => planned,
                Err(error) => return drop(self.record(turn, job, Err(error), Vec::new(), &[])),
            };
        if let Some(Task { name, key, payload }) = transaction.task.clone() {
            let (slot, deadline) = (slot_of(affinity_of(&key)), self.config.task_deadline);
            let call = TaskCall { name, slot, last_slot: None, affinity: None, key, payload, deadline, now_ms: 0 };
            let (runner, view) = (self.tasks.clone(), self.transactions.locked_view.clone());
            count(&self.stats.tasks);
            return self.coordinate(job, Work::Task(Box::new(TaskPlan { plan, call, runner, view })));
        }
        let mut slots = plan.items.iter().map(|(.., row)| stored::slot_of(row));
        if !slots.all(|slot| own.contains(&slot.0) && !self.transactions.locks.is_locked(slot)) {
            return self.coordinate(job, Work::Entries(plan));
        }
        let (body, writes) = match plan.evaluate(self.view.now_ms(), |row| self.view.stored(row)) {
            Ok((reply, writes)) => (Ok(reply), self.entry_rows(writes.entries)),
            Err(error) => (Err(error), Vec::new()),
        };
        self.revision += u64::from(!writes.is_empty());
        for (_, map, row) in plan.items.iter().filter(|(_, map, _)| plan.maps[*map].options.eviction != Eviction::None)
        {
            self.note_read(&plan.maps[*map], row);
        }
        let limited = Vec::from_iter(plan.maps.into_iter().filter(|map| map.options.is_limited()));
        self.record(turn, job, body, writes, &limited);
    }

    fn plan(&self, transaction: &Transaction, has_affinity: bool) -> Result<Plan> {
        let is_plain = |item: &Item| item.action == Action::Check && item.affinity.is_none();
        if transaction.task.is_some() && (has_affinity || !transaction.items.iter().all(is_plain)) {
            let what = "a transaction with a task has an action or an affinity";
            return Err(Error::new(Code::InvalidRequest, what).remedy("let the task write, and place keys by a {tag}"));
        }
        let mut plan = Plan { maps: Vec::new(), items: Vec::new(), limit: self.config.max_batch_bytes };
        for item in &transaction.items {
            let at = plan.maps.iter().position(|map| map.name == item.map).unwrap_or(plan.maps.len());
            if at == plan.maps.len() {
                let map = self.maps.map(&item.map).filter(|map| map.id != MapId(0));
                let map = map.ok_or_else(|| Error::new(Code::NoSuchMap, format!("there is no map {:?}", item.map)))?;
                self.check_not_dropped(&map)?;
                plan.maps.push(map);
            }
            let map = &plan.maps[at];
            match &item.action {
                Action::Put(value, _) => check_entry(map, &item.key, value)?,
                _ => check_key(map, &item.key)?,
            }
            let affinity = map.affinity().or_else(|| item.affinity.clone());
            let slot = slot_of(affinity.as_deref().unwrap_or_else(|| affinity_of(&item.key)));
            plan.items.push((item.clone(), at, rows::map_row(slot, map.id, &item.key)));
        }
        Ok(plan)
    }
}
