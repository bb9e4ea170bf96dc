//! The rules of `doctor`: pure functions from observations to findings, each with a table test.

mod disks;
mod load;
mod movement;
mod partitions;
mod peers;
mod pipelines;
mod sizing;

#[cfg(test)]
mod tests;

pub use partitions::leaderless;

use super::observations::GridObservations;
use keystead_wire::report::Finding;

/// A rule.
type Rule = fn(&GridObservations) -> Vec<Finding>;

const RULES: &[Rule] = &[
    peers::not_serving,
    peers::expiring_certificate,
    disks::restored,
    movement::meta_group,
    partitions::without_leader,
    peers::unreachable,
    peers::silent,
    peers::unseen_by_gossip,
    peers::cut_links,
    disks::full,
    disks::slow,
    disks::no_room_to_merge,
    disks::merges_behind,
    peers::wrong_clock,
    peers::short_of_memory,
    peers::stuck_code,
    peers::without_worker,
    peers::unfit,
    peers::slow,
    partitions::stalled,
    partitions::lagging,
    partitions::too_few_replicas,
    movement::paused,
    movement::stuck,
    movement::uneven_leaders,
    movement::leaving,
    load::locked,
    pipelines::failed,
    pipelines::journal_grows,
    pipelines::source_log,
    sizing::indexing,
    load::hot,
    sizing::changing,
    sizing::outgrown,
    sizing::coarse_map_limits,
];

/// All findings, most severe first. Within a severity, causes precede their consequences.
pub fn examine(observations: &GridObservations) -> Vec<Finding> {
    let mut findings: Vec<Finding> = RULES.iter().flat_map(|rule| rule(observations)).collect();
    findings.sort_by_key(|finding| finding.severity);
    findings
}

/// Maximum length of a list of names; a longer list is truncated and the remainder counted.
const LISTED: usize = 6;

/// `a, b and 3 more`.
fn listed<T: ToString>(names: impl IntoIterator<Item = T>) -> String {
    let names: Vec<String> = names.into_iter().map(|name| name.to_string()).collect();
    match names.len() {
        many if many > LISTED => format!("{} and {} more", names[..LISTED - 1].join(", "), many - LISTED + 1),
        _ => names.join(", "),
    }
}

/// `1 partition`, `2 partitions`.
fn counted(count: usize, what: &str) -> String {
    if count == 1 { format!("1 {what}") } else { format!("{count} {what}s") }
}

/// Formats a duration: `9 s`, `3 min`, `5 h`, `9 days`.
fn duration(ms: u64) -> String {
    match ms / 1000 {
        seconds @ 0..120 => format!("{seconds} s"),
        seconds @ 120..7_200 => format!("{} min", seconds / 60),
        seconds @ 7_200..172_800 => format!("{} h", seconds / 3600),
        seconds => format!("{} days", seconds / 86_400),
    }
}

/// Formats a size in bytes.
fn bytes(count: u64) -> String {
    match count {
        small if small < 10 << 20 => format!("{} KiB", small >> 10),
        some if some < 10 << 30 => format!("{} MiB", some >> 20),
        many => format!("{} GiB", many >> 30),
    }
}
