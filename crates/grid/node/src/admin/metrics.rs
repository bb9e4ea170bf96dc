//! Metrics in the Prometheus text format, collected at each scrape. `docs/METRICS.md` lists the names.

use crate::lifecycle::node::Node;
use crate::service::GridService;
use keystead_base::types::GroupId;
use keystead_partition::index::Index;
use keystead_raft::network::TransferStatus;
use keystead_storage::log::LogHealth;
use keystead_util::PROCESS_MEMORY;
use prometheus_client::collector::Collector;
use prometheus_client::encoding::{DescriptorEncoder, EncodeMetric};
use prometheus_client::metrics::counter::ConstCounter;
use prometheus_client::metrics::gauge::ConstGauge;
use prometheus_client::registry::Registry;
use std::sync::atomic::AtomicU64;
use std::sync::atomic::Ordering::Relaxed;

/// One sample: name without prefix, help text, value, and whether it is a counter.
pub(crate) type Reading = (&'static str, &'static str, u64, bool);

/// What SQL counts on this peer.
#[derive(Debug, Default)]
pub struct TableStats {
    pub cached_statements: AtomicU64,
    pub pushed_rows: AtomicU64,
}

#[derive(Debug)]
struct Readings {
    plain: Vec<Reading>,
    frames: Vec<(u8, u64, u64)>,
}

impl Collector for Readings {
    fn encode(&self, mut encoder: DescriptorEncoder) -> Result<(), std::fmt::Error> {
        for (name, help, value, is_counter) in &self.plain {
            if *is_counter {
                let counter = ConstCounter::new(*value);
                counter.encode(encoder.encode_descriptor(name, help, None, counter.metric_type())?)?;
            } else {
                let gauge = ConstGauge::new(i64::try_from(*value).unwrap_or(i64::MAX));
                gauge.encode(encoder.encode_descriptor(name, help, None, gauge.metric_type())?)?;
            }
        }
        for (at, name, help) in [
            (0, "peer_frames_sent", "Frames sent to other peers, by kind"),
            (1, "peer_bytes_sent", "Payload bytes sent to other peers, by kind"),
        ] {
            let first = ConstCounter::new(0u64);
            let mut metric = encoder.encode_descriptor(name, help, None, first.metric_type())?;
            for (kind, frames, bytes) in &self.frames {
                let counter = ConstCounter::new(if at == 0 { *frames } else { *bytes });
                counter.encode(metric.encode_family(&[("kind", kind.to_string())])?)?;
            }
        }
        Ok(())
    }
}

/// All metrics of a node.
pub fn text(node: &Node) -> String {
    let mut plain = readings(node);
    plain.extend(node.doctor.readings());
    plain.extend(node.doctor.worker_readings());
    let (splits, events) = node.pipelines.delegated();
    plain.push(("delegated_splits", "Splits of sources that this peer without data reads", splits, false));
    plain.push(("delegated_events", "Events that it has read from them", events, true));
    let mut registry = Registry::with_prefix("keystead");
    let frames = node.network_stats().iter().map(|stats| (stats.kind, stats.frames_out, stats.bytes_out)).collect();
    registry.register_collector(Box::new(Readings { plain, frames }));
    registry.register_collector(Box::new(super::pipeline_metrics::PipelineMetrics(node.pipelines.totals())));
    let mut text = String::new();
    match prometheus_client::encoding::text::encode(&mut text, &registry) {
        Ok(()) => text,
        Err(error) => format!("# the metrics cannot be encoded: {error}\n"),
    }
}

fn readings(node: &Node) -> Vec<Reading> {
    let groups = node.hosting.all();
    let partitions = || groups.iter().filter(|(group, _)| *group != GroupId::META);
    let executors = &node.hosting.stats;
    let transactions = |counter: fn(&keystead_transactions::Stats) -> &AtomicU64| {
        node.directory.links.get().map_or(0, |links| counter(links.stats()).load(Relaxed))
    };
    let log = node.log_stats();
    let healthy = matches!(*node.hosting.parts.log.health().borrow(), LogHealth::Ok);
    let rows: usize = partitions().map(|(_, hosted)| hosted.state.size().0).sum();
    let bytes: usize = partitions().map(|(_, hosted)| hosted.state.size().1).sum();
    let cold: usize = partitions().map(|(_, hosted)| hosted.state.cold_rows()).sum();
    let memory = &node.hosting.parts.memory;
    let runs = Vec::from_iter(partitions().filter_map(|(_, hosted)| hosted.state.runs()));
    let trees = |counter: fn(&keystead_storage::lsm::Stats) -> &AtomicU64| {
        memory.store().map_or(0, |store| counter(&store.stats).load(Relaxed))
    };
    let view = node.directory.view();
    let wanted = view.grid.as_ref().map_or(0, |grid| grid.row.replicas);
    let node_is_alive = |id| node.directory.is_alive(id);
    let serves = |group: GroupId| group.partition().is_some_and(|id| view.is_current(id));
    let short = view.placement.iter().filter(|(group, row)| {
        let here = row.row.replicas.iter().filter(|(_, node)| node_is_alive(*node)).count();
        serves(**group) && here < wanted
    });
    let elections = &node.hosting.parts.group_config.elections;
    let tasks = &node.hosting.parts.tasks;
    let movement = &node.movement.stats;
    let transfers = &node.hosting.parts.transfers;
    let sent = transfers.all();
    let commit_p99 = |at: usize| node.throttle.p99[at].load(Relaxed);
    let moving = view.placement.values().filter(|placed| placed.row.is_moving()).count() as u64;
    let unbuilt: usize = partitions().map(|(_, hosted)| Index::building(&hosted.state).len()).sum();
    let relayed = node.hosting.parts.transport.relayed().len() as u64;
    vec![
        ("ready", "1 when the peer is ready to serve", u64::from(node.ready().is_ok()), false),
        ("members", "Members listed in the cluster metadata", view.members.len() as u64, false),
        ("members_without_data", "Those of them that hold no data", view.members_without_data().count() as u64, false),
        ("links_relayed", "Peers that are reached only through a relay", relayed, false),
        ("moves_under_way", "Partitions whose replicas are being replaced", moving, false),
        ("moves_begun", "Moves started by this peer as the meta group's leader", movement.begun.load(Relaxed), true),
        ("moves_ended", "Moves completed by this peer as the partition's leader", movement.ended.load(Relaxed), true),
        ("moves_abandoned", "Moves abandoned by this peer", movement.abandoned.load(Relaxed), true),
        ("moves_paused", "1 while rebalancing is paused", u64::from(view.pause.is_some()), false),
        ("partitions", "Partitions of the grid", u64::from(view.partitions()), false),
        ("partition_changes", "Splits and merges in progress", view.pending_changes().len() as u64, false),
        (
            "partition_changes_committed",
            "Splits and merges completed by this peer as the meta group's leader",
            node.repartitions.committed.load(Relaxed),
            true,
        ),
        (
            "partition_changes_abandoned",
            "Splits and merges abandoned by this peer",
            node.repartitions.abandoned.load(Relaxed),
            true,
        ),
        ("snapshots_sent", "Outgoing snapshot transfers in progress", sent.len() as u64, false),
        (
            "snapshot_bytes_left",
            "Bytes that outgoing snapshot transfers still have to send",
            sent.iter().map(TransferStatus::bytes_left).sum(),
            false,
        ),
        (
            "snapshot_seconds_left",
            "Estimated seconds until all outgoing snapshot transfers finish, at their average rates so far",
            sent.iter().filter_map(TransferStatus::seconds_left).max().unwrap_or(0),
            false,
        ),
        ("snapshot_bytes_sent", "Snapshot bytes delivered to other peers", transfers.bytes().0, true),
        ("snapshot_bytes_received", "Snapshot bytes received", transfers.bytes().1, true),
        (
            "snapshot_budget_bytes",
            "Snapshot rate limit in bytes per second, sent and received combined; 0 if unlimited",
            transfers.rate().unwrap_or(0),
            false,
        ),
        ("commit_p99_us", "Recent p99 commit latency in microseconds", commit_p99(0), false),
        (
            "commit_calm_p99_us",
            "Baseline p99 commit latency in microseconds, measured while no snapshot was being transferred",
            commit_p99(1),
            false,
        ),
        (
            "stream_requests_at_once",
            "Requests of a client stream that may run concurrently, out of 1,000; lower while this peer is \
             overloaded",
            node.hosting.flow.admitted(1000) as u64,
            false,
        ),
        ("members_alive", "Members that gossip considers alive", node.directory.live().len() as u64, false),
        ("meta_version", "Revision of the local copy of the cluster metadata", view.version, false),
        ("partition_replicas", "Partition replicas on this peer", partitions().count() as u64, false),
        (
            "partition_leaders",
            "Partitions led by this peer",
            partitions().filter(|(group, h)| serves(*group) && h.leadership().is_me).count() as u64,
            false,
        ),
        (
            "partitions_parked",
            "Partition replicas on this peer that are parked because they receive no writes",
            partitions().filter(|(_, h)| h.group.is_parked()).count() as u64,
            false,
        ),
        (
            "partitions_under_replicated",
            "Partitions with fewer live replicas than configured",
            short.count() as u64,
            false,
        ),
        ("rows", "Rows in this peer's replicas", rows as u64, false),
        ("row_bytes", "Bytes of the rows in this peer's replicas", bytes as u64, false),
        ("rows_cold", "Rows whose values are only on disk", cold as u64, false),
        ("on_disk_replicas", "Partition replicas on this peer whose keys are on disk", runs.len() as u64, false),
        ("on_disk_files", "Sorted files of those replicas", runs.iter().map(|it| it.0 as u64).sum(), false),
        ("on_disk_bytes", "Bytes in those files", runs.iter().map(|it| it.1).sum(), false),
        (
            "on_disk_flushed_bytes",
            "Bytes written to them for new rows and changes",
            trees(|it| &it.flushed_bytes),
            true,
        ),
        ("on_disk_merged_bytes", "Bytes written to them by merges", trees(|it| &it.merged_bytes), true),
        ("on_disk_received_bytes", "Bytes of such files from other peers", trees(|it| &it.received_bytes), true),
        ("on_disk_blocks_read", "Blocks that reads did not find in the cache", trees(|it| &it.blocks_read), true),
        ("memory_limit_bytes", "RAM limit for the state in bytes; 0 if unlimited", memory.limit().unwrap_or(0), false),
        ("memory_used_bytes", "Bytes of RAM used by the state, including overhead", memory.used(), false),
        ("memory_shortages", "Times that the whole process has exceeded the limit", PROCESS_MEMORY.shortages(), true),
        ("memory_changed_bytes", "Bytes of RAM used by rows that are not written back yet", memory.dirty(), false),
        ("memory_evicted_values", "Values evicted from RAM", memory.stats.evicted.load(Relaxed), true),
        ("memory_cold_reads", "Values read from disk", memory.stats.cold_reads.load(Relaxed), true),
        (
            "memory_cold_reads_unforeseen",
            "Values read from disk one at a time on demand, without prefetching",
            memory.stats.cold_reads_inline.load(Relaxed),
            true,
        ),
        (
            "memory_stalls",
            "Log entries that waited for free memory before they were applied",
            memory.stats.stalls.load(Relaxed),
            true,
        ),
        (
            "memory_refused_writes",
            "Writes rejected because the memory limit was reached",
            memory.stats.refused.load(Relaxed),
            true,
        ),
        (
            "elections_by_hint",
            "Elections won by this peer after a hint that the leader's peer had failed",
            elections.by_hint.load(Relaxed),
            true,
        ),
        (
            "elections_by_timeout",
            "Elections won by this peer after the leader timed out",
            elections.by_timeout.load(Relaxed),
            true,
        ),
        (
            "elections_by_hand_over",
            "Elections won by this peer through a leadership transfer",
            elections.by_hand_over.load(Relaxed),
            true,
        ),
        (
            "leader_changes",
            "Leader changes in groups with a replica on this peer",
            elections.leader_changes.load(Relaxed),
            true,
        ),
        ("commands", "Commands completed by this peer's executors", executors.commands.load(Relaxed), true),
        ("batches", "Batches that took effect on this peer", executors.batches.load(Relaxed), true),
        ("read_rounds", "Rounds that confirmed leadership for reads", executors.read_rounds.load(Relaxed), true),
        ("runs", "Executor runs started", executors.runs.load(Relaxed), true),
        (
            "fenced_proposals",
            "Proposals that were rejected, failed or had no effect",
            executors.fenced.load(Relaxed),
            true,
        ),
        ("tasks", "Tasks run on this peer", executors.tasks.load(Relaxed), true),
        (
            "shed_commands",
            "Commands that were refused because they would have waited too long in their partition's queue",
            node.hosting.flow.monitor.shed.load(Relaxed),
            true,
        ),
        (
            "slow_calls",
            "Tasks and scripts that ran on beside their partition because they were slow",
            node.hosting.flow.monitor.slow_calls.load(Relaxed),
            true,
        ),
        (
            "entries_expired",
            "Entries deleted because their time to live expired",
            executors.expired.load(Relaxed),
            true,
        ),
        ("entries_evicted", "Entries deleted because their map was at a limit", executors.evicted.load(Relaxed), true),
        ("writes_map_full", "Writes rejected because their map was at a limit", executors.map_full.load(Relaxed), true),
        (
            "transactions_completed",
            "Transactions with locks that this peer has coordinated to a result",
            transactions(|stats| &stats.completed),
            true,
        ),
        (
            "transactions_failed",
            "Transactions with locks that ended here with an error",
            transactions(|stats| &stats.failed),
            true,
        ),
        (
            "transaction_conflicts",
            "Times that a transaction gave up locks to wait for a lower one",
            transactions(|stats| &stats.conflicts),
            true,
        ),
        (
            "transaction_locks_abandoned",
            "Locks released because their coordinator no longer knew them",
            transactions(|stats| &stats.abandoned),
            true,
        ),
        (
            "read_snapshots",
            "Snapshots that this peer has taken for reads",
            transactions(|stats| &stats.snapshots),
            true,
        ),
        ("task_cancellations", "Task cancellations received by this peer", node.hosting.cancelled.count(), true),
        ("job_tasks_running", "Background tasks running on this peer", node.jobs.count() as u64, false),
        ("scatter_steps", "Scatter steps run on this peer", node.mapper.steps.load(Relaxed), true),
        ("task_threads_stuck", "Threads stuck in user code", tasks.stuck_threads() as u64, false),
        ("task_state_reads_local", "Entries that tasks read from local state", tasks.state_reads(), true),
        ("task_state_reads_remote", "Entries that tasks read over the network", node.remote_state_reads(), true),
        (
            "sql_cached_statements",
            "Statements that a cached plan has answered",
            node.tables.cached_statements.load(Relaxed),
            true,
        ),
        (
            "table_rows_pushed",
            "New rows that producers have pushed through this peer",
            node.tables.pushed_rows.load(Relaxed),
            true,
        ),
        ("indexes_building", "Indexes of this peer's replicas that are not complete", unbuilt as u64, false),
        ("watches", "Watches served", node.watching.active() as u64, false),
        ("copy_bytes", "Bytes used by the local copies of replicated maps", node.replicated_maps.bytes() as u64, false),
        ("feed_bytes", "Bytes used by the change feeds", node.hosting.parts.feeds.bytes() as u64, false),
        ("requests_forwarded", "Requests forwarded to another peer", node.router.forwarded.load(Relaxed), true),
        (
            "clock_offset_ms",
            "Absolute offset of this peer's clock from the members' median, in milliseconds",
            node.clock_watch.offset_ms().unsigned_abs(),
            false,
        ),
        (
            "tls_certificate_expiry_timestamp_seconds",
            "When this peer's certificate expires, in seconds since 1970; 0 without TLS",
            node.acceptor().expires_at().unwrap_or(0),
            false,
        ),
        (
            "tls_handshake_failures",
            "Failed TLS handshakes, and gRPC or peer connections refused for lack of TLS or a peer certificate",
            node.acceptor().failures(),
            true,
        ),
        ("log_ok", "1 when the log is writable", u64::from(healthy), false),
        ("log_disk_bytes", "Bytes of the log's segments", log.disk_bytes, false),
        ("log_live_bytes", "Bytes of entries still needed", log.live_bytes, false),
        ("log_segments", "Segments of the log", log.segments, false),
        ("log_syncs", "Syncs of the log", log.syncs, true),
        ("log_batches", "Batches written to the log", log.batches, true),
        ("log_entries", "Entries appended to the log", log.entries, true),
        ("log_entry_bytes", "Bytes of entries appended to the log", log.entry_bytes, true),
        ("log_moved_bytes", "Bytes rewritten so that old segments could be deleted", log.moved_bytes, true),
    ]
}
