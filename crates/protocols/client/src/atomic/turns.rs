//! Lets a client's closures take turns at entries on which they conflict.
//!
//! With pauses alone, a closure that has lost once keeps losing to new ones, until its deadline. Turns only reduce the
//! conflicts: the grid decides about each commit as it does without them.

use bytes::Bytes;
use keystead_base::types::slot_of;
use std::collections::BTreeSet;
use std::sync::OnceLock;
use tokio::sync::{Mutex, MutexGuard};

/// Keys share this many queues.
const QUEUES: usize = 1_024;

/// The queues of one client, made at its first conflict.
#[derive(Default)]
pub(crate) struct Turns(OnceLock<Box<[Mutex<()>]>>);

/// The numbers of some queues.
pub(super) type Queues = BTreeSet<usize>;

/// The front of some queues, until it is dropped.
#[derive(Default)]
pub(super) struct Turn<'a> {
    pub(super) queues: Queues,
    _fronts: Vec<MutexGuard<'a, ()>>,
}

pub(super) fn queues_of<'a>(keys: impl Iterator<Item = &'a Bytes>) -> Queues {
    keys.map(|key| usize::from(slot_of(key).0) % QUEUES).collect()
}

impl Turns {
    pub(super) fn is_any_taken(&self, queues: impl FnOnce() -> Queues) -> bool {
        self.0.get().is_some_and(|all| queues().into_iter().any(|queue| all[queue].try_lock().is_err()))
    }

    /// Waits in ascending order, so two turns never wait for each other.
    pub(super) async fn take(&self, queues: Queues) -> Turn<'_> {
        let (all, mut fronts) = (self.0.get_or_init(|| (0..QUEUES).map(|_| Mutex::new(())).collect()), Vec::new());
        for queue in &queues {
            fronts.push(all[*queue].lock().await);
        }
        Turn { queues, _fronts: fronts }
    }
}
