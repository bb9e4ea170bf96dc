//! Peers that are away, silent, or not fit.

use super::super::facts::{GridFacts, PeerFacts, PeerReport};
use super::super::finding::{Finding, Severity};
use super::{bytes, counted, lasting};
use crate::meta::MemberIntent;
use crate::types::MAX_AHEAD_MS;

/// From this offset on a clock is reported, in milliseconds.
const CLOCK_MS: u64 = 500;
/// Above this share of the limit memory is short, in percent.
const MEMORY_PERCENT: u64 = 90;

pub(super) fn not_serving(facts: &GridFacts) -> Vec<Finding> {
    let Some(why) = &facts.not_ready else { return Vec::new() };
    let severity = if facts.partitions.is_empty() { Severity::Critical } else { Severity::Warning };
    let remedy = match facts.partitions.is_empty() {
        true => "a grid forms when all its founders are there: start them, and compare their seed lists",
        false => "it mends that by itself where it can; what else is found here may say why",
    };
    vec![Finding::new(severity, "not_ready", format!("the asked peer does not serve: {why}"), remedy)]
}

pub(super) fn away(facts: &GridFacts) -> Vec<Finding> {
    let finding = |peer: &PeerFacts| {
        let since = facts.away_for(peer.node);
        let held = counted(peer.replicas as usize, "partition replica");
        let mut what = format!("{} ({}) is away", peer.name, peer.address);
        if let Some(ms) = since {
            what += &format!(", for {}", lasting(ms));
        }
        let needing = facts.needing(peer.node);
        if needing > 0 {
            let fate =
                format!("{needing} of its {held} are of partitions without a majority: nobody can take their place");
            return Finding::new(Severity::Warning, "away", what, "start it again: those partitions need it")
                .shown_by(fate);
        }
        let takers = facts.peers.iter().filter(|other| {
            other.node != peer.node && other.intent == MemberIntent::Active && facts.is_there(other.node)
        });
        let fate = match (peer.replicas, since) {
            (0, _) => "it holds nothing any more".to_owned(),
            _ if takers.count() < facts.replicas => format!("it holds {held}; too few peers are left to take them"),
            _ if peer.intent == MemberIntent::Draining => format!("its {held} are being created elsewhere"),
            (_, Some(ms)) if ms >= facts.replace_after_ms => format!("its {held} are being created elsewhere"),
            (_, Some(ms)) => format!("its {held} are created elsewhere in {}", lasting(facts.replace_after_ms - ms)),
            (_, None) => format!("it holds {held}"),
        };
        Finding::new(Severity::Warning, "away", what, "start it again; if it never comes back, remove it")
            .run(format!("keystead remove {}", peer.name))
            .shown_by(fate)
    };
    // Whoever is to hold nothing, and does, may be off; one that is being removed is told of as such.
    let is_expected = |peer: &PeerFacts| match peer.intent {
        MemberIntent::Active => false,
        MemberIntent::Draining => peer.replicas == 0,
        MemberIntent::Removing => true,
    };
    let is_away = |peer: &&PeerFacts| !facts.is_there(peer.node) && !is_expected(peer);
    facts.peers.iter().filter(is_away).map(finding).collect()
}

pub(super) fn silent(facts: &GridFacts) -> Vec<Finding> {
    let is_silent = |peer: &&PeerFacts| peer.alive && peer.report.is_none();
    let finding = |peer: &PeerFacts| {
        let what = format!("{} ({}) is there and does not answer", peer.name, peer.address);
        let remedy = "it has just died, or is overloaded, stopped or cut off: look at its machine and its log";
        Finding::new(Severity::Warning, "silent", what, remedy).shown_by(peer.silence.clone())
    };
    facts.peers.iter().filter(is_silent).map(finding).collect()
}

pub(super) fn unheard(facts: &GridFacts) -> Vec<Finding> {
    let is_unheard = |peer: &&PeerFacts| !peer.alive && peer.report.is_some();
    let finding = |peer: &PeerFacts| {
        let what = format!("{} answers, but gossip does not hear it: it counts as away", peer.name);
        let remedy = format!("if it has not just started: let UDP pass to {}, as TCP does", peer.address);
        Finding::new(Severity::Warning, "unheard", what, remedy)
    };
    facts.peers.iter().filter(is_unheard).map(finding).collect()
}

pub(super) fn wrong_clock(facts: &GridFacts) -> Vec<Finding> {
    let finding = |(peer, report): (&PeerFacts, &PeerReport)| {
        let offset = report.clock_offset_ms.unsigned_abs();
        let severity = match offset {
            0..CLOCK_MS => return None,
            CLOCK_MS..MAX_AHEAD_MS => Severity::Warning,
            _ => Severity::Critical,
        };
        let side = if report.clock_offset_ms > 0 { "ahead of" } else { "behind" };
        let what = format!("{}'s clock is {:.1} s {side} the members' median", peer.name, offset as f64 / 1e3);
        let limit = lasting(MAX_AHEAD_MS);
        let found = Finding::new(severity, "clock", what, "set it, and keep it right by NTP");
        Some(found.shown_by(format!("at {limit} a peer leads nothing any more")))
    };
    facts.reports().filter_map(finding).collect()
}

pub(super) fn short_of_memory(facts: &GridFacts) -> Vec<Finding> {
    let finding = |(peer, report): (&PeerFacts, &PeerReport)| {
        let (used, limit) = (report.memory_used, report.memory_limit);
        if limit == 0 || (used < limit / 100 * MEMORY_PERCENT && !report.memory_exhausted) {
            return None;
        }
        let shown = format!("{} of {} are used", bytes(used), bytes(limit));
        let remedy = "raise --memory-limit, delete entries, or start another peer";
        let found = match report.memory_exhausted {
            true => Finding::new(
                Severity::Critical,
                "memory",
                format!("{} refuses writes: its memory limit is reached", peer.name),
                remedy,
            ),
            false => {
                Finding::new(Severity::Warning, "memory", format!("{} is near its memory limit", peer.name), remedy)
            }
        };
        Some(found.shown_by(shown))
    };
    facts.reports().filter_map(finding).collect()
}

pub(super) fn stuck_code(facts: &GridFacts) -> Vec<Finding> {
    let stuck = facts.reports().filter(|(_, report)| report.stuck_threads > 0);
    let finding = |(peer, report): (&PeerFacts, &PeerReport)| {
        let threads = counted(report.stuck_threads as usize, "thread");
        let what = format!("user code holds {threads} of {} and does not end", peer.name);
        let remedy = "mend the task (its log names it) and restart the peer: a thread cannot be ended from outside";
        Finding::new(Severity::Warning, "stuck_code", what, remedy)
    };
    stuck.map(finding).collect()
}

/// What a peer says itself of why it leads nothing, where no other rule says it.
pub(super) fn unfit(facts: &GridFacts) -> Vec<Finding> {
    let finding = |(peer, report): (&PeerFacts, &PeerReport)| {
        let is_told = report.disk_full || report.clock_offset_ms.unsigned_abs() >= MAX_AHEAD_MS;
        let trouble = report.trouble.as_ref().filter(|_| !is_told)?;
        let what = format!("{} gives up its leaderships", peer.name);
        Some(
            Finding::new(Severity::Critical, "unfit", what, "mend what it names: then it leads again by itself")
                .shown_by(trouble.clone()),
        )
    };
    facts.reports().filter_map(finding).collect()
}
