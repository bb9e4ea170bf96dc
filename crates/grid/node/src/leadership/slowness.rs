//! Decides whether this peer is so slow that its clients would be better served by another leader. An overloaded grid
//! must keep its leaders, because the load would only follow them.

use crate::cluster::wire::StatusReport;
use crate::replicas::hosting::Hosting;
use keystead_base::clock::Instant;
use keystead_base::flow::Backoff;
use keystead_base::types::NodeId;
use rustix::time::{ClockId, clock_gettime};
use std::collections::BTreeMap;
use std::time::Duration;

/// The disk is slow after this many slow writes in a row. A pause of the machine causes one.
const SLOW_WRITES: u32 = 5;
/// How long a disk stays slow without a write. Taking leaderships back causes writes, so the time doubles with each
/// relapse.
const SLOW_FOR: Backoff = Backoff::new(Duration::from_secs(10), Duration::from_secs(3_600));
/// A starved leader recovers as soon as it leads nothing, so it stays slow for this long.
const STARVED_FOR: Duration = Duration::from_secs(60);
/// The same for a peer that led nothing, such as one that was catching up after its start.
const FOLLOWER_STARVED_FOR: Duration = Duration::from_secs(2);
/// For how long another peer must have had enough CPU time before it takes over from one that has not.
const RELIEVED_FOR: Duration = Duration::from_secs(2);

/// What earlier checks have found.
#[derive(Default)]
pub(crate) struct Slowness {
    is_disk_slow: bool,
    /// How often that has ended since the last fast write.
    retrials: u32,
    starved_until: Option<Instant>,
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
        if self.gets_little_cpu(now, used) && monitor.is_starved() {
            self.note_starved(now, hosting.all().iter().any(|(_, hosted)| hosted.leadership().is_me));
        }
        let has_slow_disk = self.has_slow_disk(hosting.parts.log.slow_writes(), now);
        self.needs_cpu = monitor.lacks_cpu() || !has_slow_disk;
        if has_slow_disk {
            Some("each write to its disk takes 200 ms or more")
        } else if self.is_starved(now) {
            Some("it has lately had too little CPU time")
        } else {
            self.spare_since.clear();
            None
        }
    }

    fn note_starved(&mut self, now: Instant, leads: bool) {
        let until = now + if leads { STARVED_FOR } else { FOLLOWER_STARVED_FOR };
        self.starved_until = self.starved_until.max(Some(until));
    }

    fn is_starved(&self, now: Instant) -> bool {
        self.starved_until.is_some_and(|until| now < until)
    }

    fn has_slow_disk(&mut self, series: Option<(u32, Instant)>, now: Instant) -> bool {
        let was_slow = self.is_disk_slow;
        self.is_disk_slow = series.is_some_and(|(count, last)| match was_slow {
            true => now < last + SLOW_FOR.delay(self.retrials),
            false => count >= SLOW_WRITES && now < last + SLOW_FOR.delay(0),
        });
        self.retrials = series.map_or(0, |_| self.retrials + u32::from(was_slow && !self.is_disk_slow));
        self.is_disk_slow
    }

    /// A peer that has got half a core or more since the last check is busy, not starved.
    fn gets_little_cpu(&mut self, now: Instant, used: Duration) -> bool {
        self.checked.replace((now, used)).is_some_and(|(at, before)| used.saturating_sub(before) < (now - at) / 2)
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

    #[test]
    fn an_idle_disk_that_stays_slow_is_tried_ever_less_often() {
        let (mut slowness, begin) = (Slowness::default(), Instant::now());
        let at = |seconds| begin + Duration::from_secs(seconds);
        let slow_for = |slowness: &mut Slowness, from: u64| {
            (from..).take_while(|now| slowness.has_slow_disk(Some((SLOW_WRITES, at(from))), at(*now))).count()
        };
        assert_eq!([0, 100, 200].map(|from| slow_for(&mut slowness, from)), [10, 20, 40]);
        assert!(!slowness.has_slow_disk(None, at(300)), "a fast write");
        assert_eq!(slow_for(&mut slowness, 400), 10);
    }

    #[test]
    fn only_a_starved_leader_stays_slow_for_a_minute() {
        let (mut slowness, begin) = (Slowness::default(), Instant::now());
        let at = |seconds| begin + Duration::from_secs(seconds);
        let recovers_at = [(0, false), (10, true), (11, false)].map(|(now, leads)| {
            slowness.note_starved(at(now), leads);
            (now..100).find(|then| !slowness.is_starved(at(*then)))
        });
        assert_eq!(recovers_at, [2, 70, 70].map(Some));
    }

    #[test]
    fn a_peer_with_half_a_core_is_not_starved() {
        let (mut slowness, begin, ms) = (Slowness::default(), Instant::now(), Duration::from_millis);
        let checks = [(0, 0), (1_000, 500), (2_000, 999), (3_000, 1_999)];
        assert_eq!(
            checks.map(|(at, used)| slowness.gets_little_cpu(begin + ms(at), ms(used))),
            [false, false, true, false]
        );
    }

    #[tokio::test(start_paused = true)]
    async fn a_moment_with_spare_cpu_time_is_not_enough() {
        let mut slowness = Slowness::default();
        for (lacks_cpu, has_spare) in [(false, false), (true, false), (false, false), (false, true)] {
            assert_eq!(slowness.has_spare_cpu(NodeId(2), lacks_cpu), has_spare);
            tokio::time::advance(RELIEVED_FOR).await;
        }
    }
}
