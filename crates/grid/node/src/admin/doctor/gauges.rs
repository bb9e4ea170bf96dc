//! Exports the values that `doctor` evaluates as metrics, where no other metric covers them.

use super::{Doctor, Problems, busiest};
use crate::admin::metrics::Reading;
use keystead_base::types::GroupId;

impl Doctor {
    /// The gauges as of the last samples, including the disk space.
    pub fn readings(&self) -> Vec<Reading> {
        let Problems { leaderless, lagging, misplaced, stuck_moves } = self.tracker.problems();
        let led: Vec<_> = self.hosting.all().into_iter().filter(|(_, hosted)| hosted.leadership().is_me).collect();
        let (_, busiest) = busiest(&led);
        let hottest = busiest.iter().flat_map(|busy| &busy.keys).map(|key| key.percent).max();
        let view = self.directory.view();
        let voters = view.replicas(GroupId::META).iter().filter(|(_, node)| self.directory.is_alive(*node));
        let space = self.tracker.disk_space().unwrap_or_default();
        let syncs = self.hosting.parts.log.took();
        let still = stuck_moves.iter().map(|one| one.for_ms / 1000).max();
        let gauge = |name, help, value| (name, help, value, false);
        vec![
            gauge(
                "fit_to_lead",
                "0 while a health fault makes the peer give up its leaderships",
                self.directory.trouble().is_none().into(),
            ),
            gauge("groups_leaderless", "Groups whose replica on this peer knows no leader", leaderless.len() as u64),
            gauge("replicas_lagging", "Lagging replicas of the groups led by this peer", lagging.len() as u64),
            gauge(
                "replica_lag_entries",
                "Largest lag of those replicas, in log entries",
                lagging.first().map_or(0, |lag| lag.entries),
            ),
            gauge(
                "leaders_misplaced",
                "Partitions led by this peer whose preferred leader is another peer",
                misplaced.len() as u64,
            ),
            gauge(
                "move_still_seconds",
                "Longest time without progress among the moves of partitions led by this peer, in seconds",
                still.unwrap_or(0),
            ),
            gauge("meta_voters_alive", "Voters of the meta group that are alive", voters.count() as u64),
            gauge(
                "partition_commands_per_second_max",
                "Commands per second of the busiest partition led by this peer",
                busiest.iter().map(|busy| busy.per_second).max().unwrap_or(0),
            ),
            gauge(
                "key_percent_max",
                "The hottest key's share of its partition's commands, in percent",
                hottest.unwrap_or(0).into(),
            ),
            gauge(
                "log_sync_p50_us",
                "Recent median latency of log writes including syncs, in microseconds",
                syncs.p50_us,
            ),
            gauge("log_sync_p99_us", "Recent p99 latency of log writes including syncs, in microseconds", syncs.p99_us),
            gauge("disk_free_bytes", "Free bytes on the disk of the data directory; 0 if unknown", space.free),
            gauge("disk_total_bytes", "Total bytes of the disk of the data directory", space.total),
        ]
    }
}
