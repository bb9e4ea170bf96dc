//! Rules for slow or full disks.

use super::{bytes, listed};
use crate::admin::doctor::observations::{GridObservations, PeerObservations, PeerReport};
use keystead_wire::report::{Finding, Severity};

/// Minimum number of log writes in the last minute for their latency to be meaningful.
const MIN_SYNCS: u64 = 20;
/// From this p99 of a write plus sync, in microseconds, every client write is noticeably delayed.
const SLOW_US: u64 = 50_000;
/// From this p99, elections and heartbeats are affected: an election timeout is 300 ms.
const TOO_SLOW_US: u64 = 300_000;
/// Less free space than this is low, if it is also a small share of the disk: the log alone may take 1 GiB.
const LOW_SPACE: u64 = 5 << 30;
/// Less free space than this is critical.
const CRITICAL_SPACE: u64 = 512 << 20;
/// The share of a disk, in percent, that counts as small.
const LOW_SPACE_PERCENT: u64 = 10;

pub(super) fn slow(observations: &GridObservations) -> Vec<Finding> {
    let ms = |us: u64| format!("{:.1} ms", us as f64 / 1e3);
    let finding = |(peer, report): (&PeerObservations, &PeerReport)| {
        let latency = report.syncs;
        let severity = match latency.p99_us {
            _ if latency.count < MIN_SYNCS => return None,
            0..SLOW_US => return None,
            SLOW_US..TOO_SLOW_US => Severity::Warning,
            _ => Severity::Critical,
        };
        let others =
            observations.reports().filter(|(other, report)| other.node != peer.node && report.syncs.count >= MIN_SYNCS);
        let others: Vec<String> =
            others.map(|(other, its)| format!("{} {}", other.name, ms(its.syncs.p99_us))).collect();
        let what = format!("{}'s disk is slow: the p99 sync latency is {}", peer.name, ms(latency.p99_us));
        let remedy = "move its data directory to a dedicated SSD with power-loss protection";
        let found =
            Finding::new(severity, "slow_disk", what, remedy).shown_by(format!("the median is {}", ms(latency.p50_us)));
        Some(if others.is_empty() { found } else { found.shown_by(format!("other peers: {}", listed(others))) })
    };
    observations.reports().filter_map(finding).collect()
}

pub(super) fn full(observations: &GridObservations) -> Vec<Finding> {
    let finding = |(peer, report): (&PeerObservations, &PeerReport)| {
        let space = report.disk.unwrap_or_default();
        let is_short = space.total > 0 && space.free < LOW_SPACE && space.free < space.total / 100 * LOW_SPACE_PERCENT;
        let (severity, what) = match () {
            () if report.disk_full => {
                (Severity::Critical, format!("{}'s disk is full: it no longer leads any partition", peer.name))
            }
            () if is_short && space.free < CRITICAL_SPACE => {
                (Severity::Critical, format!("{}'s disk is almost full", peer.name))
            }
            () if is_short => (Severity::Warning, format!("{}'s disk is filling up", peer.name)),
            () => return None,
        };
        let found = Finding::new(severity, "full_disk", what, "free disk space: the peer resumes automatically");
        Some(match space.total {
            0 => found,
            total => found.shown_by(format!("{} of {} are free", bytes(space.free), bytes(total))),
        })
    };
    observations.reports().filter_map(finding).collect()
}

/// A merge writes its output before it deletes its inputs, which can be all files of a replica.
pub(super) fn no_room_to_merge(observations: &GridObservations) -> Vec<Finding> {
    let finding = |(peer, report): (&PeerObservations, &PeerReport)| {
        let (free, largest) = (report.disk?.free, report.largest_on_disk?);
        (free < largest).then(|| {
            let what = format!("{}'s disk has no room to merge the files of its largest partition", peer.name);
            let remedy = "free or add disk space, or start another peer";
            Finding::new(Severity::Warning, "no_room_to_merge", what, remedy).shown_by(format!(
                "{} are free, and the partition takes {}",
                bytes(free),
                bytes(largest)
            ))
        })
    };
    observations.reports().filter_map(finding).collect()
}

pub(super) fn merges_behind(observations: &GridObservations) -> Vec<Finding> {
    let behind = observations.reports().filter(|(_, report)| !report.awaiting_merges.is_empty());
    let finding = |(peer, report): (&PeerObservations, &PeerReport)| {
        let what = format!("{} slows writes until the files of its partitions on disk are merged", peer.name);
        let remedy = "if it lasts, give the peer a faster disk or a higher --memory-limit, or start another peer";
        let partitions = report.awaiting_merges.iter().filter_map(|group| group.partition());
        Finding::new(Severity::Warning, "merges_behind", what, remedy)
            .shown_by(format!("partitions: {}", listed(partitions)))
    };
    behind.map(finding).collect()
}

/// Peers that were started from an older copy of their data directory.
pub(super) fn restored(observations: &GridObservations) -> Vec<Finding> {
    let finding = |peer: &PeerObservations| {
        let what =
            format!("{} was started from an older copy of its data directory: its replicas do not vote", peer.name);
        let remedy = "they are rebuilt as soon as their groups have a quorum without them. If the other peers are lost or \
                      were restored too, `keystead recover` continues from the newest data";
        Finding::new(Severity::Warning, "restored", what, remedy)
    };
    observations.reports().filter(|(_, report)| report.rebuilding).map(|(peer, _)| finding(peer)).collect()
}
