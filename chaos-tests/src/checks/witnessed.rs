//! Passes replica events from each node's witness, and disk losses from the nemesis, to the checks that run online.

use super::{Copies, DurablePromises, LogMatching, Violation};
use keystead_raft::{ReplicaEvent, Witness};
use parking_lot::Mutex;
use std::sync::Arc;

#[derive(Debug, Default)]
struct Checks {
    log: LogMatching,
    promises: DurablePromises,
    copies: Copies,
}

/// The checks of one run. Clones are the same; they outlive the nodes.
#[derive(Clone, Debug, Default)]
pub struct Witnessed {
    checks: Arc<Mutex<Checks>>,
}

impl Witnessed {
    /// Creates the checks for this replication factor.
    pub fn new(promised: usize) -> Self {
        let checks = Checks { copies: Copies::new(promised), ..Checks::default() };
        Witnessed { checks: Arc::new(Mutex::new(checks)) }
    }

    /// The witness of a node on this host.
    pub fn on(&self, host: &str) -> Witness {
        let (all, host) = (self.clone(), host.to_owned());
        Witness(Arc::new(move |group, replica, deed: &ReplicaEvent<'_>| {
            let mut checks = all.checks.lock();
            checks.log.told(group, replica, deed);
            checks.promises.told(&host, group, replica, deed);
            checks.copies.told(&host, group, replica, deed);
        }))
    }

    /// Records the loss of this host's disk.
    pub fn disk_lost(&self, host: &str) {
        let mut checks = self.checks.lock();
        checks.promises.disk_lost(host);
        checks.copies.disk_lost(host);
    }

    /// Whether enough replicas would remain if this host lost its disk.
    pub fn may_lose(&self, host: &str) -> bool {
        self.checks.lock().copies.may_lose(host)
    }

    /// Lowers the required number of replicas to `at_most`.
    pub fn promise(&self, at_most: usize) {
        self.checks.lock().copies.promise(at_most);
    }

    /// How many replicas became voters of a group that others had formed.
    pub fn newcomers(&self) -> u64 {
        self.checks.lock().copies.newcomers()
    }

    /// The violations so far.
    pub fn violations(&self) -> Vec<Violation> {
        let checks = self.checks.lock();
        let all = [checks.log.violations(), checks.promises.violations(), checks.copies.violations()];
        all.into_iter().flatten().cloned().collect()
    }
}
