//! Faults inside a peer. Without the feature `faults` they do nothing, and their scenarios are left out.

#[cfg(feature = "faults")]
pub(super) use keystead_base::planted::{freeze_views, repeat_steps};

/// The scenarios that use them.
const SCENARIOS: [&str; 4] = ["sealed-parent-reads", "stale-leader-of-a-parent", "late-piece", "cancelled-pipeline"];

pub(super) fn can_run(scenario: &str) -> bool {
    cfg!(feature = "faults") || !SCENARIOS.contains(&scenario)
}

#[cfg(not(feature = "faults"))]
pub(super) fn freeze_views(_: Vec<&'static str>) {}

#[cfg(not(feature = "faults"))]
pub(super) fn repeat_steps(_: bool) {}
