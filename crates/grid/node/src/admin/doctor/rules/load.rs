//! Rules for hot partitions and keys, and for locks.

use crate::admin::doctor::observations::{Busy, GridObservations};
use keystead_partition::HotKey;
use keystead_wire::report::{Finding, Severity};

/// Below this many commands per second a partition is never hot, whatever the load on the others.
const HOT: u64 = 1_000;
/// A hot partition receives at least this multiple of the mean load.
const TIMES_MEAN: u64 = 4;
/// A key that receives this percentage of its partition's commands is considered the cause.
const HOT_KEY: u32 = 25;

pub(super) fn hot(observations: &GridObservations) -> Vec<Finding> {
    let all: u64 = observations.reports().map(|(_, report)| report.commands_per_second).sum();
    let mean = all / observations.partitions.len().max(1) as u64;
    let busiest = observations.reports().flat_map(|(peer, report)| report.busiest.iter().map(move |busy| (peer, busy)));
    let is_hot = |busy: &Busy| {
        let among_many = observations.partitions.len() as u64 > TIMES_MEAN;
        let has_hot_key = busy.keys.first().is_some_and(|key| key.percent >= HOT_KEY);
        // Among few partitions none can be far above the mean.
        let stands_out = if among_many { busy.per_second >= TIMES_MEAN * mean } else { has_hot_key };
        busy.refused > 0 || (busy.per_second >= HOT && stands_out)
    };
    let mut hot: Vec<_> = busiest.filter(|(_, busy)| is_hot(busy)).collect();
    hot.sort_by_key(|(_, busy)| std::cmp::Reverse((busy.refused, busy.per_second)));
    let finding = |(peer, busy): (&crate::admin::doctor::observations::PeerObservations, &Busy)| {
        let partition = busy.group.partition()?;
        let share = busy.per_second * 100 / all.max(1);
        let leader = &peer.name;
        let (severity, what) = match busy.refused {
            0 => (Severity::Note, format!("partition {partition} on {leader} gets {share} % of all commands")),
            _ => (Severity::Warning, format!("partition {partition} on {leader} is overloaded: it rejects commands")),
        };
        let key: Option<&HotKey> = busy.keys.first().filter(|key| key.percent >= HOT_KEY);
        let remedy = match key {
            Some(_) => {
                "split that key into several, read it with --read local, or keep it in a replicated map if it is \
                 rarely written"
            }
            None => {
                "its keys share a {tag} or a slot range: use different tags to spread them; adding peers does not \
                 help"
            }
        };
        let mut found = Finding::new(severity, "hot_partition", what, remedy)
            .shown_by(format!("{} commands per second; the mean is {mean}", busy.per_second));
        for key in &busy.keys {
            found = found.shown_by(format!("{} % are for {} of {}", key.percent, key.key, key.map));
        }
        Some(found)
    };
    hot.into_iter().filter_map(finding).collect()
}

/// Commands wait for a transaction whose outcome does not arrive.
pub fn locked(observations: &GridObservations) -> Vec<Finding> {
    let groups = observations.reports().flat_map(|(_, report)| &report.locked);
    let partitions = Vec::from_iter(groups.filter_map(|group| group.partition()));
    let what = format!("a transaction has long kept slots locked in partition {}", super::listed(&partitions));
    let remedy = "restore the quorum of the partition that coordinates it; a large commit ends by itself";
    let finding = Finding::new(Severity::Warning, "slots_locked", what, remedy).run("keystead partitions");
    Vec::from_iter((!partitions.is_empty()).then_some(finding))
}
