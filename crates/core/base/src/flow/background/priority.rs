//! The share of time that checkpoints and snapshot installs may take.
//!
//! Such work computes for tens to hundreds of milliseconds and keeps the disk busy. On a nearly saturated machine that
//! makes all clients queue, whatever the thread's priority, and the log's syncs wait behind its writes. So it pauses.

use crate::flow::LoadSample;

/// How urgent background work is.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Priority {
    /// Clients are writing: 1/5 of one thread's time, or 1/25 (10 to 20 MiB/s) if the CPUs are contended.
    None,
    /// Hardly anything is written: no limit, or 1/25 if the CPUs are contended.
    Little,
    /// The log cannot shrink without checkpoints: 1/2, or 1/5 if the CPUs are contended.
    Some,
    /// Lost replicas are being re-created, or the log is near its limit: no pauses.
    Great,
}

/// What depends on background work.
#[derive(Clone, Copy, Debug, Default)]
pub struct Urgency {
    pub repairing: bool,
    pub log_near_limit: bool,
    pub log_needs_checkpoints: bool,
}

impl Priority {
    pub fn of(urgency: Urgency, load: &LoadSample) -> Priority {
        if urgency.repairing || urgency.log_near_limit {
            Priority::Great
        } else if urgency.log_needs_checkpoints {
            Priority::Some
        } else if load.log_is_quiet {
            Priority::Little
        } else {
            Priority::None
        }
    }

    /// The length of a pause as a multiple of the work before it.
    pub(in crate::flow) fn pause_factor(self, contended: bool) -> u32 {
        match (self, contended) {
            (Priority::None | Priority::Little, true) => 24,
            (Priority::None, false) | (Priority::Some, true) => 4,
            (Priority::Some, false) => 1,
            (Priority::Little, false) | (Priority::Great, _) => 0,
        }
    }
}
