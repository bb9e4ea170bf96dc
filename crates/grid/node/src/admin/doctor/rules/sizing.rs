//! Whether the partition count fits the grid and its maps.

use super::{LISTED, bytes, counted};
use crate::admin::doctor::observations::GridObservations;
use keystead_base::config::MAX_PARTITIONS;
use keystead_meta::partitions::MAX_FACTOR;
use keystead_wire::report::{Finding, Severity};
use std::collections::BTreeSet;

/// Beyond this size a partition is slow to move and to rebuild.
const LARGE: u64 = 2 << 30;
/// The partition size that a suggested count aims at.
const TARGET: u64 = 512 << 20;
/// With this many partitions per peer, no peer leads more than a quarter above the average.
const PER_PEER: usize = 4;

/// The partitions are being split or merged, or cannot be.
pub fn changing(observations: &GridObservations) -> Vec<Finding> {
    let state = &observations.partitioning;
    if state.is_settled() {
        return Vec::new();
    }
    let what = format!(
        "the grid is going from {} to {}: {}",
        counted(state.count as usize, "partition"),
        state.wanted,
        state.reason
    );
    let finding = match (&state.obstacle, &state.failure) {
        (Some(why), _) => Finding::new(Severity::Warning, "repartition_held_up", what, why),
        (None, Some(why)) => {
            Finding::new(Severity::Warning, "repartition_retried", what, "remove the cause; the grid tries again")
                .shown_by(format!("the last attempt failed: {why}"))
        }
        (None, None) => Finding::new(Severity::Note, "repartitioning", what, "wait; the grid serves meanwhile"),
    };
    let finding =
        state.changes.iter().take(LISTED).fold(finding, |finding, change| finding.shown_by(change.to_string()));
    vec![finding.run("keystead repartition")]
}

/// Too few partitions to spread over the peers, or partitions that have grown too large.
pub fn outgrown(observations: &GridObservations) -> Vec<Finding> {
    let partitions = observations.partitions.len();
    let peers = observations.peers.iter().filter(|peer| peer.takes_replicas()).count();
    if partitions == 0 || peers == 0 || !observations.partitioning.is_settled() {
        return Vec::new();
    }
    let largest = observations.reports().filter_map(|(_, report)| report.largest_partition).max().unwrap_or(0);
    let for_data = (largest.div_ceil(TARGET) as usize).saturating_mul(partitions);
    let suggested = for_data.max(PER_PEER * peers).div_ceil(partitions);
    let suggested = partitions * suggested.min(MAX_FACTOR as usize).min(MAX_PARTITIONS as usize / partitions);
    let remedy = format!("run `keystead repartition {suggested}`, or `keystead repartition auto`");
    let mut findings = Vec::new();
    let most_led = partitions.div_ceil(peers);
    // While every peer holds every partition, a low count is a choice for speed.
    if peers > observations.replicas && (peers > partitions || 2 * most_led * peers > 3 * partitions) {
        let what = format!("{} cannot be balanced over {peers} peers", counted(partitions, "partition"));
        let evidence = format!("at best, some peers lead {most_led} and others {}", partitions / peers);
        findings.push(Finding::new(Severity::Note, "too_few_partitions", what, &remedy).shown_by(evidence));
    }
    if largest > LARGE {
        let what = format!("partitions have grown beyond {}, so they are slow to move and to rebuild", bytes(LARGE));
        let evidence = format!("the largest of {partitions} holds {}", bytes(largest));
        let remedy = format!("{remedy}; keys with the same affinity always share a partition");
        findings.push(Finding::new(Severity::Note, "large_partitions", what, remedy).shown_by(evidence));
    }
    findings
}

/// Maps whose limits are too small to be divided evenly among the partitions.
pub fn coarse_map_limits(observations: &GridObservations) -> Vec<Finding> {
    let maps = &observations.coarse_maps;
    if maps.is_empty() {
        return Vec::new();
    }
    let what = format!("the limits of {} are approximate", counted(maps.len(), "map"));
    let remedy = "use a larger limit, or a replicated map, whose limits are exact";
    let finding = Finding::new(Severity::Note, "coarse_map_limits", what, remedy);
    vec![maps.iter().take(LISTED).fold(finding, |finding, (map, bounds)| finding.shown_by(format!("{map}: {bounds}")))]
}

/// Queries scan a table although it has an index.
pub fn indexing(observations: &GridObservations) -> Vec<Finding> {
    let maps = BTreeSet::from_iter(observations.reports().flat_map(|(_, report)| &report.indexing));
    let finding = |map| {
        let what = format!("an index of {map} is not complete, so queries scan some partitions");
        let remedy = "wait for it; a build pauses while its peer's memory is exhausted";
        Finding::new(Severity::Note, "index_building", what, remedy).run("keystead sql -e 'SHOW INDEXES'")
    };
    maps.into_iter().take(LISTED).map(finding).collect()
}
