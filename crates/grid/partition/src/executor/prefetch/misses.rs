//! The commands that wait for the disk, while those of other slots go on.
//!
//! A command is held if a row that it reads is not in RAM, or if it must not overtake a held one: they share a slot or a
//! session, or one of them names no keys. One load runs at a time, for the oldest held commands.

use super::super::{BoxedJob, QueuedJob};
use futures::future::BoxFuture;
use keystead_base::types::footprint::Keys;
use keystead_base::types::{Op, SessionId, Slot};
use std::collections::{BTreeSet, VecDeque};

#[derive(Default)]
pub(in crate::executor) struct Misses {
    held: VecDeque<BoxedJob>,
    slots: BTreeSet<Slot>,
    sessions: BTreeSet<SessionId>,
    holds_all: bool,
    /// The running load, and the number of held commands that it is for.
    load: Option<(BoxFuture<'static, ()>, usize)>,
}

/// `None` if the command may touch any slot.
fn slots_of(job: &QueuedJob) -> Option<impl Iterator<Item = Slot>> {
    let keys = job.request.op.footprint().keys;
    let is_keyed = !matches!(job.request.op, Op::Table(_))
        && matches!(keys, Keys::One(_) | Keys::Many(_) | Keys::Entries(_) | Keys::Checked(..));
    is_keyed.then(|| keys.iter().map(|key| job.request.slot_of(key)))
}

fn session_of(job: &QueuedJob) -> Option<SessionId> {
    job.request.stamp.as_ref().map(|stamp| stamp.session)
}

impl Misses {
    pub(in crate::executor) fn held(&self) -> usize {
        self.held.len()
    }

    /// Whether a newer command has to stay behind a held one.
    pub(in crate::executor) fn holds_up(&self, job: &QueuedJob) -> bool {
        !self.held.is_empty()
            && (self.holds_all
                || session_of(job).is_some_and(|session| self.sessions.contains(&session))
                || slots_of(job).is_none_or(|mut slots| slots.any(|slot| self.slots.contains(&slot))))
    }

    pub(in crate::executor) fn hold(&mut self, job: BoxedJob) {
        match slots_of(&job) {
            Some(slots) => self.slots.extend(slots),
            None => self.holds_all = true,
        }
        self.sessions.extend(session_of(&job));
        self.held.push_back(job);
    }

    pub(in crate::executor) fn is_loading(&self) -> bool {
        self.load.is_some()
    }

    /// Begins the load for this many of the oldest held commands.
    pub(in crate::executor) fn begin(&mut self, load: BoxFuture<'static, ()>, commands: usize) {
        self.load = Some((load, commands));
    }

    /// Waits for the running load. [`Misses::release`] must follow.
    pub(in crate::executor) async fn loaded(&mut self) {
        match &mut self.load {
            Some((load, _)) => load.await,
            None => std::future::pending().await,
        }
    }

    /// Returns all held commands to the backlog. There they follow the commands that have passed, which may be older.
    pub(in crate::executor) fn release(&mut self, backlog: &mut VecDeque<BoxedJob>) {
        let Misses { mut held, load, .. } = std::mem::take(self);
        let loaded = load.map_or(0, |(_, commands)| commands);
        held.iter_mut().take(loaded).for_each(|job| job.has_passed = true);
        let newer = backlog.split_off(backlog.iter().rposition(|job| job.has_passed).map_or(0, |last| last + 1));
        backlog.extend(held.into_iter().chain(newer));
    }
}
