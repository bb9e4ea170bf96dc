//! Decides whether this peer is so slow that its clients would be better served by another leader. An overloaded grid
//! must keep its leaders, because the load would only follow them.

use crate::cluster::wire::StatusReport;
use crate::replicas::hosting::Hosting;
use keystead_base::clock::Instant;
use keystead_base::types::NodeId;
use rustix::time::{ClockId, clock_gettime};
use std::collections::BTreeMap;
use std::time::Duration;

/// The disk is slow after this many slow writes in a row. A pause of the machine causes one.
const SLOW_WRITES: u32 = 5;
/// A starved peer recovers as soon as it leads nothing, so it stays slow for this long.
const STARVED_FOR: Duration = Duration::from_secs(60);
/// For how long another peer must have had enough CPU time before it takes over from one that has not.
const RELIEVED_FOR: Duration = Duration::from_secs(2);

/// What earlier checks have found.
#[derive(Default)]
pub(crate) struct Slowness {
    starved: Option<Instant>,
    /// The time of the last check, and the process's CPU time then.
    checked: Option<(Instant, Duration)>,
    /// Whether only a peer with CPU time to spare is faster.
    needs_cpu: bool,
    /// Since when each other peer has reported that.
    spare_since: BTreeMap<NodeId, Instant>,
}

impl Slowness {
    /// Why the peer is slow, if it is.
    pub(crate) fn check(&mut self, hosting: &Hosting) -> Option<&'static str> {
        let (now, monitor) = (Instant::now(), &hosting.flow.monitor);
        let used = Duration::try_from(clock_gettime(ClockId::ProcessCPUTime)).unwrap_or_default();
        // A peer that gets half a core or more is busy, not starved.
        let gets_little = |(at, before): (Instant, Duration)| used.saturating_sub(before) < (now - at) / 2;
        if self.checked.replace((now, used)).is_some_and(gets_little) && monitor.is_starved() {
            self.starved = Some(now);
        }
        let has_slow_disk = hosting.parts.log.slow_writes() >= SLOW_WRITES;
        self.needs_cpu = monitor.lacks_cpu() || !has_slow_disk;
        if has_slow_disk {
            Some("each write to its disk takes 200 ms or more")
        } else if self.starved.is_some_and(|at| now < at + STARVED_FOR) {
            Some("it has lately had too little CPU time")
        } else {
            self.spare_since.clear();
            None
        }
    }

    /// Whether another peer would serve better than this slow one.
    pub(crate) fn is_faster(&mut self, node: NodeId, report: &StatusReport) -> bool {
        (self.has_spare_cpu(node, report.lacks_cpu) || !self.needs_cpu) && !report.is_slow
    }

    fn has_spare_cpu(&mut self, node: NodeId, lacks_cpu: bool) -> bool {
        if lacks_cpu {
            self.spare_since.remove(&node);
        }
        !lacks_cpu && self.spare_since.entry(node).or_insert_with(Instant::now).elapsed() >= RELIEVED_FOR
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test(start_paused = true)]
    async fn a_moment_with_spare_cpu_time_is_not_enough() {
        let mut slowness = Slowness::default();
        for (lacks_cpu, has_spare) in [(false, false), (true, false), (false, false), (false, true)] {
            assert_eq!(slowness.has_spare_cpu(NodeId(2), lacks_cpu), has_spare);
            tokio::time::advance(RELIEVED_FOR).await;
        }
    }
}
