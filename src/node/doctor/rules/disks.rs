//! Disks that are slow or full.

use super::super::facts::{GridFacts, PeerFacts, PeerReport};
use super::super::finding::{Finding, Severity};
use super::{bytes, listed};

/// Writes of the log in the last minute from which on their times say anything.
const ENOUGH: u64 = 20;
/// At this p99 of a write and its sync every write of a client waits noticeably, in microseconds.
const SLOW_US: u64 = 50_000;
/// At this one elections and heartbeats suffer: an election timeout is 300 ms.
const TOO_SLOW_US: u64 = 300_000;
/// Less room than this is short, if it is little of the disk, too: the log may take a GiB by itself.
const SHORT: u64 = 5 << 30;
/// Less than this is as good as none.
const NONE: u64 = 512 << 20;
/// What little of a disk is, in percent.
const LITTLE: u64 = 10;

pub(super) fn slow(facts: &GridFacts) -> Vec<Finding> {
    let ms = |us: u64| format!("{:.1} ms", us as f64 / 1e3);
    let finding = |(peer, report): (&PeerFacts, &PeerReport)| {
        let took = report.syncs;
        let severity = match took.p99_us {
            _ if took.count < ENOUGH => return None,
            0..SLOW_US => return None,
            SLOW_US..TOO_SLOW_US => Severity::Warning,
            _ => Severity::Critical,
        };
        let others = facts.reports().filter(|(other, report)| other.node != peer.node && report.syncs.count >= ENOUGH);
        let others: Vec<String> =
            others.map(|(other, its)| format!("{} {}", other.name, ms(its.syncs.p99_us))).collect();
        let what = format!("{}'s disk is slow: one sync of 100 takes {} or more", peer.name, ms(took.p99_us));
        let remedy = "give its data directory a disk of its own, an SSD that keeps its promises at a loss of power";
        let found = Finding::new(severity, "slow_disk", what, remedy)
            .shown_by(format!("half of them take {}", ms(took.p50_us)));
        Some(if others.is_empty() { found } else { found.shown_by(format!("the others: {}", listed(others))) })
    };
    facts.reports().filter_map(finding).collect()
}

pub(super) fn full(facts: &GridFacts) -> Vec<Finding> {
    let finding = |(peer, report): (&PeerFacts, &PeerReport)| {
        let room = report.disk.unwrap_or_default();
        let is_short = room.total > 0 && room.free < SHORT && room.free < room.total / 100 * LITTLE;
        let (severity, what) = match () {
            () if report.disk_full => {
                (Severity::Critical, format!("{}'s disk is full: it leads nothing any more", peer.name))
            }
            () if is_short && room.free < NONE => (Severity::Critical, format!("{}'s disk is almost full", peer.name)),
            () if is_short => (Severity::Warning, format!("{}'s disk fills up", peer.name)),
            () => return None,
        };
        let found = Finding::new(severity, "full_disk", what, "make room: the peer goes on by itself");
        Some(match room.total {
            0 => found,
            total => found.shown_by(format!("{} of {} are free", bytes(room.free), bytes(total))),
        })
    };
    facts.reports().filter_map(finding).collect()
}

/// Peers that were started from an older copy of their data directory.
pub(super) fn restored(facts: &GridFacts) -> Vec<Finding> {
    let finding = |peer: &PeerFacts| {
        let what =
            format!("{} was started from an older copy of its data directory: its replicas do not vote", peer.name);
        let remedy = "they are rebuilt as soon as their groups have a quorum without them. If the other peers are lost or \
                      were restored too, `keystead recover` continues from the newest data";
        Finding::new(Severity::Warning, "restored", what, remedy)
    };
    facts.reports().filter(|(_, report)| report.rebuilding).map(|(peer, _)| finding(peer)).collect()
}
