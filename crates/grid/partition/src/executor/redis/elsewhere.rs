//! Runs a unit on another thread. The executor waits for it, but only briefly.
//!
//! A slow unit that is the first of an ordered batch runs on beside the executor, with locks on the slots that it
//! names. Its result stands if no other slot that it has used has changed meanwhile; otherwise it runs again as a
//! transaction. A slow script at any other position is stopped and deferred, so that it comes first in a later batch.

use super::super::BoxedJob;
use super::super::run::{Ended, Run};
use super::super::tasks::TaskGroup;
use super::super::transactions::Finished;
use super::super::turn::Turn;
use super::unit::{BUSY, Database, Executed, Interrupt, OVER_BUDGET, error_text, too_slow};
use super::{Local, Tried};
use futures::future::BoxFuture;
use futures::{FutureExt, StreamExt};
use keystead_base::clock::{self, ThreadKind, run_on};
use keystead_base::planted::{SLOW_CALL, slow_call};
use keystead_base::types::{MapDescriptor, Slot};
use keystead_resp::Environment;
use keystead_resp::limits::MAX_READ_BYTES;
use keystead_resp::unit::{Unit, VERSION};
use parking_lot::Mutex;
use std::collections::BTreeSet;
use std::ops::RangeInclusive;
use std::pin::pin;
use std::time::Duration;

/// Longer than for a task, because a script may have to begin again.
const SLOW_AFTER: Duration = Duration::from_millis(20);

/// The slots that a unit uses.
pub(super) struct Uses {
    /// Those that it names, in order. They were free at its start, and any later lock on them is its own.
    named: Vec<Slot>,
    others: Mutex<BTreeSet<Slot>>,
}

impl Uses {
    /// Returns whether the unit names the slot.
    pub(super) fn note(&self, slot: Slot) -> bool {
        let is_named = self.named.binary_search(&slot).is_ok();
        self.others.lock().extend((!is_named).then_some(slot));
        is_named
    }
}

/// A unit on its thread, and the slots that it names. It yields the other slots that it has used.
pub(super) struct Running(BoxFuture<'static, (Tried, BTreeSet<Slot>)>, Vec<Slot>);

pub(super) enum Elsewhere {
    Ended(Tried),
    Running(Running),
}

/// The result of a detached unit, with its batch.
pub(in crate::executor) struct SlowUnit {
    map: MapDescriptor,
    units: Vec<Unit>,
    tried: Tried,
    others: BTreeSet<Slot>,
    /// The count of the run's writes at its start.
    written: u64,
}

impl Run {
    /// Handles the outcomes of earlier batches while it waits. `first` is set for the first unit of an ordered batch:
    /// it is the slot at which a retry of the batch would wait.
    pub(super) async fn execute_elsewhere(
        &mut self,
        (database, slots): (Database, &RangeInclusive<u16>),
        environment: Environment,
        unit: &Unit,
        first: Option<Slot>,
    ) -> Result<Elsewhere, Ended> {
        let Some(mut running) = self.start_unit((database, slots.clone()), environment, unit.clone(), first) else {
            return Ok(Elsewhere::Ended(Tried::Done(Executed::refusal(BUSY))));
        };
        // Release the permit, so that other partitions' batches are not delayed.
        self.permit = None;
        let (mut leadership, term) = (self.group.leadership(), self.term);
        let mut deposed = pin!(async move { drop(leadership.wait_for(|now| !now.is_me || now.term != term).await) });
        let (mut slow, mut is_slow) = (pin!(clock::sleep(SLOW_AFTER)), false);
        loop {
            tokio::select! {
                biased;
                () = &mut deposed => {
                    self.settle_ready();
                    return Err(Ended::LeadershipLost);
                }
                (tried, _) = &mut running.0 => return Ok(Elsewhere::Ended(tried)),
                Some(verdict) = self.verdicts.next(), if !self.verdicts.is_empty() => {
                    if !self.settle(verdict) {
                        return Err(Ended::ProposalFailed);
                    }
                }
                () = &mut slow, if !is_slow => match first {
                    _ if !self.may_detach() => is_slow = true,
                    Some(_) if self.transactions.locks.may_lock(&running.1) => return Ok(Elsewhere::Running(running)),
                    None if unit.is_script() && Interrupt::has_spare_threads() => {
                        return Ok(Elsewhere::Ended(Tried::Spans));
                    }
                    _ => is_slow = true,
                },
            }
        }
    }

    /// `None` while too many threads are overdue.
    fn start_unit(
        &self,
        (database, slots): (Database, RangeInclusive<u16>),
        environment: Environment,
        unit: Unit,
        first: Option<Slot>,
    ) -> Option<Running> {
        let (interrupt, running) = Interrupt::new()?;
        let environment = Environment { budget: MAX_READ_BYTES, interrupt: Some(interrupt.0.clone()), ..environment };
        let keys = unit.keys().into_iter().map(|key| Slot(keystead_resp::slot_of(&key)));
        let named = Vec::from_iter(BTreeSet::from_iter(keys.chain(first.filter(|slot| slots.contains(&slot.0)))));
        let uses = Uses { named: named.clone(), others: Mutex::default() };
        let (view, direct) = (self.view.clone(), self.direct.clone());
        let job = move || {
            let _running = running;
            let local = Local { view: &view, slots: &slots, direct: &direct, uses: Some(&uses) };
            (local.execute(database, &environment, &unit), std::mem::take(&mut *uses.others.lock()))
        };
        let (threads, limit) = (self.replica.threads.clone(), self.config.task_deadline);
        let outcome = async move {
            let _interrupt = interrupt;
            let refusal = |text| (Tried::Done(Executed::refusal(text)), BTreeSet::new());
            let outcome = clock::timeout(limit, run_on(&threads, ThreadKind::Task, job)).await;
            if slow_call() {
                clock::sleep(SLOW_CALL).await;
            }
            outcome
                .map_or_else(|_| refusal(too_slow(limit)), |it| it.unwrap_or_else(|error| refusal(error_text(&error))))
        };
        Some(Running(outcome.boxed(), named))
    }

    pub(super) fn detach_unit(
        &mut self,
        turn: &mut Turn,
        job: BoxedJob,
        (map, units): (MapDescriptor, Vec<Unit>),
        Running(outcome, named): Running,
    ) {
        let written = self.transactions.written.count();
        let finished = move |(tried, others)| Finished::Unit(Box::new(SlowUnit { map, units, tried, others, written }));
        self.detach(turn, job, named, outcome.map(finished).boxed());
    }

    /// Answers a batch with the result of its first unit.
    pub(in crate::executor) fn record_slow_unit(&mut self, turn: &mut Turn, job: BoxedJob, slow: SlowUnit) {
        let SlowUnit { map, units, tried, others, written } = slow;
        let Some(job) = self.admit(turn, &TaskGroup::default(), job) else { return };
        let has_changed =
            |slot: &Slot| self.direct.is_locked(*slot) || self.transactions.written.is_after(*slot, written);
        let executed = match (tried, self.check_not_dropped(&map)) {
            (_, Err(error)) => return drop(self.record(turn, job, Err(error), Vec::new(), &[])),
            (Tried::Done(executed), _) if !others.iter().any(has_changed) => executed,
            (Tried::TooHeavy, _) if !others.iter().any(has_changed) => Executed::refusal(OVER_BUDGET),
            _ => return self.coordinate_units(job, map, units),
        };
        let mut replies = vec![VERSION];
        self.settle_unit(turn, (&map, &units[0]), executed, &mut replies);
        self.record_replies(turn, job, replies);
    }
}
