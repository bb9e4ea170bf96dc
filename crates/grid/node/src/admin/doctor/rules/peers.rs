//! Rules for peers that are unreachable, unresponsive or unfit to lead.

use super::{bytes, counted, duration};
use crate::admin::doctor::observations::{GridObservations, PeerObservations, PeerReport};
use keystead_base::types::{MAX_AHEAD_MS, NodeId};
use keystead_meta::MemberIntent;
use keystead_wire::report::{Finding, Severity};

/// Clock offsets of at least this many milliseconds are reported.
const CLOCK_MS: u64 = 500;
/// Memory counts as low above this percentage of the limit.
const MEMORY_PERCENT: u64 = 90;
/// A certificate is reported at most this many seconds before it expires.
const CERTIFICATE_NOTICE: i64 = 14 * 86_400;

pub(super) fn not_serving(observations: &GridObservations) -> Vec<Finding> {
    let Some(why) = &observations.not_ready else { return Vec::new() };
    let severity = if observations.partitions.is_empty() { Severity::Critical } else { Severity::Warning };
    let remedy = match observations.partitions.is_empty() {
        true => "a grid forms once all its bootstrap peers are running: start them and compare their seed lists",
        false => "it recovers automatically where possible; the other findings may show the cause",
    };
    vec![Finding::new(severity, "not_ready", format!("the queried peer is not ready: {why}"), remedy)]
}

pub(super) fn expiring_certificate(observations: &GridObservations) -> Vec<Finding> {
    let finding = |(peer, report): (&PeerObservations, &PeerReport)| {
        let (age, left) = report.certificate?;
        let time = duration(left.unsigned_abs().saturating_mul(1000));
        // Issuers of short-lived certificates usually renew them when a third of their validity is left.
        let (severity, when) = match left {
            ..0 => (Severity::Critical, format!("expired {time} ago")),
            _ if left < CERTIFICATE_NOTICE.min(age / 3) => (Severity::Warning, format!("expires in {time}")),
            _ => return None,
        };
        let what = format!("{}'s TLS certificate {when}", peer.name);
        let found = Finding::new(severity, "certificate", what, "replace its files; the peer reloads them");
        Some(found.shown_by("an expired certificate makes every new connection fail".to_owned()))
    };
    observations.reports().filter_map(finding).collect()
}

pub(super) fn unreachable(observations: &GridObservations) -> Vec<Finding> {
    let finding = |peer: &PeerObservations| {
        let since = observations.unreachable_for(peer.node);
        let held = counted(peer.replicas as usize, "partition replica");
        let mut what = format!("{} ({}) is unreachable", peer.name, peer.address);
        if let Some(ms) = since {
            what += &format!(" (for {})", duration(ms));
        }
        if peer.is_without_data {
            let fate = format!("it holds no data, and is removed after {}", duration(observations.replace_after_ms));
            return Finding::new(Severity::Note, "away", what, "start it again if it is needed").shown_by(fate);
        }
        let count_without_quorum = observations.count_without_quorum(peer.node);
        if count_without_quorum > 0 {
            let fate = format!(
                "{count_without_quorum} of its {held} belong to partitions without a quorum and cannot be replaced"
            );
            return Finding::new(Severity::Warning, "away", what, "restart it: those partitions need it")
                .shown_by(fate);
        }
        let takers = observations
            .peers
            .iter()
            .filter(|other| other.node != peer.node && other.takes_replicas() && observations.is_reachable(other.node));
        let fate = match (peer.replicas, since) {
            (0, _) => "it no longer holds any replicas".to_owned(),
            _ if takers.count() < observations.replicas => {
                format!("it holds {held}; too few peers are left to take them")
            }
            _ if peer.intent == MemberIntent::Draining => format!("its {held} are being re-created elsewhere"),
            (_, Some(ms)) if ms >= observations.replace_after_ms => {
                format!("its {held} are being re-created elsewhere")
            }
            (_, Some(ms)) => {
                format!("its {held} will be re-created elsewhere in {}", duration(observations.replace_after_ms - ms))
            }
            (_, None) => format!("it holds {held}"),
        };
        Finding::new(Severity::Warning, "away", what, "restart it, or remove it if it will not come back")
            .run(format!("keystead remove {}", peer.name))
            .shown_by(fate)
    };
    // A fully drained peer may be shut down, and another rule reports a peer that is being removed.
    let is_expected = |peer: &PeerObservations| match peer.intent {
        MemberIntent::Active => false,
        MemberIntent::Draining => peer.replicas == 0,
        MemberIntent::Removing => true,
    };
    let is_unreachable = |peer: &&PeerObservations| !observations.is_reachable(peer.node) && !is_expected(peer);
    observations.peers.iter().filter(is_unreachable).map(finding).collect()
}

pub(super) fn silent(observations: &GridObservations) -> Vec<Finding> {
    let is_silent = |peer: &&PeerObservations| peer.alive && peer.report.is_none();
    let finding = |peer: &PeerObservations| {
        let what = format!("{} ({}) is alive according to gossip but does not respond", peer.name, peer.address);
        let remedy = "it has just failed, or is overloaded, suspended or cut off: check its machine and its log";
        Finding::new(Severity::Warning, "silent", what, remedy).shown_by(peer.report_error.clone())
    };
    observations.peers.iter().filter(is_silent).map(finding).collect()
}

pub(super) fn unseen_by_gossip(observations: &GridObservations) -> Vec<Finding> {
    let is_unseen = |peer: &&PeerObservations| !peer.alive && peer.report.is_some();
    let finding = |peer: &PeerObservations| {
        let what = format!("{} responds, but gossip does not see it: it counts as unreachable", peer.name);
        let remedy = format!("unless it has just started, allow UDP traffic to {} in addition to TCP", peer.address);
        Finding::new(Severity::Warning, "unheard", what, remedy)
    };
    observations.peers.iter().filter(is_unseen).map(finding).collect()
}

pub(super) fn cut_links(observations: &GridObservations) -> Vec<Finding> {
    let peer_of = |node| observations.peers.iter().find(|peer| peer.node == node);
    let links = observations.reports().flat_map(|(from, report)| report.relayed.iter().map(move |link| (from, link)));
    let finding = |(from, (to, relay)): (&PeerObservations, &(NodeId, NodeId))| {
        let (to, relay) = (peer_of(*to)?, peer_of(*relay)?);
        let what = format!("{} cannot connect to {} ({})", from.name, to.name, to.address);
        let remedy = "check the firewalls and routes between the two; the relay ends when the link is back";
        let found = Finding::new(Severity::Warning, "cut_link", what, remedy);
        Some(found.shown_by(format!("{} relays the traffic, and the link is lost if no other peer can", relay.name)))
    };
    links.filter_map(finding).collect()
}

pub(super) fn wrong_clock(observations: &GridObservations) -> Vec<Finding> {
    let finding = |(peer, report): (&PeerObservations, &PeerReport)| {
        let offset = report.clock_offset_ms.unsigned_abs();
        let severity = match offset {
            0..CLOCK_MS => return None,
            CLOCK_MS..MAX_AHEAD_MS => Severity::Warning,
            _ => Severity::Critical,
        };
        let side = if report.clock_offset_ms > 0 { "ahead of" } else { "behind" };
        let what = format!("{}'s clock is {:.1} s {side} the members' median", peer.name, offset as f64 / 1e3);
        let limit = duration(MAX_AHEAD_MS);
        let found = Finding::new(severity, "clock", what, "set the clock and keep it synchronized with NTP");
        Some(found.shown_by(format!("a peer stops leading at an offset of {limit}")))
    };
    observations.reports().filter_map(finding).collect()
}

pub(super) fn short_of_memory(observations: &GridObservations) -> Vec<Finding> {
    let finding = |(peer, report): (&PeerObservations, &PeerReport)| {
        let (used, limit) = (report.memory_used, report.memory_limit);
        if let Some(resident) = report.memory_over.filter(|_| !report.memory_exhausted) {
            let what = format!("{} has reached its memory limit, and slows its queries and sources", peer.name);
            let remedy = "raise --memory-limit, run fewer jobs and queries at once, or add peers without data";
            let shown = format!("the process takes {}, and the limit is {}", bytes(resident), bytes(limit));
            return Some(Finding::new(Severity::Warning, "memory", what, remedy).shown_by(shown));
        }
        if limit == 0 || (used < limit / 100 * MEMORY_PERCENT && !report.memory_exhausted) {
            return None;
        }
        let shown = format!("{} of {} are used", bytes(used), bytes(limit));
        let remedy = "raise --memory-limit, delete entries, or start another peer";
        let found = match report.memory_exhausted {
            true => Finding::new(
                Severity::Critical,
                "memory",
                format!("{} rejects writes: its memory limit is reached", peer.name),
                remedy,
            ),
            false => {
                Finding::new(Severity::Warning, "memory", format!("{} is near its memory limit", peer.name), remedy)
            }
        };
        Some(found.shown_by(shown))
    };
    observations.reports().filter_map(finding).collect()
}

pub(super) fn stuck_code(observations: &GridObservations) -> Vec<Finding> {
    let stuck = observations.reports().filter(|(_, report)| report.stuck_threads > 0);
    let finding = |(peer, report): (&PeerObservations, &PeerReport)| {
        let threads = counted(report.stuck_threads as usize, "thread");
        let what = format!("user code is stuck on {threads} of {}", peer.name);
        let remedy = "fix the task (the peer's log names it) and restart the peer: a thread cannot be killed";
        Finding::new(Severity::Warning, "stuck_code", what, remedy)
    };
    stuck.map(finding).collect()
}

/// Reports the health fault that makes a peer give up its leaderships, unless another rule covers it.
pub(super) fn unfit(observations: &GridObservations) -> Vec<Finding> {
    let finding = |(peer, report): (&PeerObservations, &PeerReport)| {
        let is_covered = report.disk_full || report.clock_offset_ms.unsigned_abs() >= MAX_AHEAD_MS;
        let trouble = report.trouble.as_ref().filter(|_| !is_covered)?;
        let what = format!("{} gives up its leaderships", peer.name);
        Some(
            Finding::new(
                Severity::Critical,
                "unfit",
                what,
                "fix the reported fault: the peer then leads again automatically",
            )
            .shown_by(trouble.clone()),
        )
    };
    observations.reports().filter_map(finding).collect()
}

pub(super) fn slow(observations: &GridObservations) -> Vec<Finding> {
    let finding = |(peer, report): (&PeerObservations, &PeerReport)| {
        let what = format!("{} is slow, and leads only where no faster peer can", peer.name);
        let remedy = "give it a faster disk or more CPU time: it then leads again automatically";
        Some(Finding::new(Severity::Warning, "slow_peer", what, remedy).shown_by(report.slowness.clone()?))
    };
    observations.reports().filter_map(finding).collect()
}

pub(super) fn without_worker(observations: &GridObservations) -> Vec<Finding> {
    let mut findings = Vec::new();
    for (peer, report) in observations.reports() {
        for (app, why) in &report.unserved_apps {
            let what = format!("app {app} has no worker of its current version on {}", peer.name);
            let remedy =
                format!("start its worker, or see `keystead app logs {app}`; `keystead app remove` ends an app");
            findings.push(Finding::new(Severity::Warning, "no_worker", what, remedy).shown_by(why.clone()));
        }
    }
    findings
}
