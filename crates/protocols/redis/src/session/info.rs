//! `INFO`. It describes this peer, except for the number of keys.

use super::server::VERSION;
use super::{Host, Session};
use crate::args::{Result, is};
use crate::hub::{Client, Topic};
use crate::reply::Reply;
use bytes::Bytes;
use std::collections::BTreeSet;
use std::fmt::Display;

/// Clients wait while Redis loads or saves. Nothing of that happens here.
const PERSISTENCE: &str = "loading:0\r\nasync_loading:0\r\nrdb_bgsave_in_progress:0\r\nrdb_last_bgsave_status:ok\r\n\
                           aof_enabled:1\r\naof_rewrite_in_progress:0\r\naof_rewrite_scheduled:0\r\n";

/// Counters of the host, which cannot be reset.
const REMOVED: [&str; 2] = ["expired_keys", "evicted_keys"];

fn lines<N: Display, V: Display>(fields: impl IntoIterator<Item = (N, V)>) -> String {
    fields.into_iter().map(|(name, value)| format!("{name}:{value}\r\n")).collect()
}

fn human(bytes: u64) -> String {
    match bytes.max(1).ilog2() / 10 {
        0 => format!("{bytes}B"),
        power => format!("{:.2}{}", bytes as f64 / (1_u64 << (10 * power)) as f64, b" KMGTPE"[power as usize] as char),
    }
}

impl<H: Host> Session<H> {
    pub(super) async fn info(&mut self, wanted: &[Bytes]) -> Result<Reply> {
        let is_named = |names: &[&str]| wanted.iter().any(|arg| names.iter().any(|name| is(arg, name)));
        let is_wanted = |section: &str| {
            is_named(&[section, "all", "everything"])
                || section != "Commandstats" && (wanted.is_empty() || is_named(&["default"]))
        };
        let sizes = match is_wanted("keyspace") {
            // Clients send `INFO` to see whether the server is ready, so it must not fail with a partition.
            true if wanted.is_empty() => self.host.sizes(false).await.unwrap_or_default(),
            true => self.host.sizes(true).await?,
            false => Vec::new(),
        };
        let sizes = sizes.into_iter().filter(|size| size.1 > 0);
        let keyspace = lines(sizes.map(|(at, keys)| (format!("db{at}"), format!("keys={keys},expires=0,avg_ttl=0"))));
        self.report_activity(false);
        let mut sections = self.sections();
        sections.push(("Keyspace", keyspace));
        let listed = sections.into_iter().filter(|(name, _)| is_wanted(name));
        Ok(Reply::Text(listed.map(|(name, lines)| format!("# {name}\r\n{lines}")).collect::<Vec<_>>().join("\r\n")))
    }

    fn sections(&self) -> Vec<(&'static str, String)> {
        let facts = |names: &[&str]| lines(names.iter().map(|name| (name, self.host.fact(name))));
        let server = lines([
            ("redis_version", VERSION.to_owned()),
            ("keystead_version", env!("CARGO_PKG_VERSION").to_owned()),
            ("redis_mode", "cluster".to_owned()),
            ("os", format!("{} {}", std::env::consts::OS, std::env::consts::ARCH)),
            ("arch_bits", "64".to_owned()),
            ("run_id", format!("{:040x}", self.host.fact("run_id"))),
            ("tcp_port", self.host.fact("port").to_string()),
            ("server_time_usec", (self.host.now_ms() * 1000).to_string()),
            ("uptime_in_days", (self.host.fact("uptime_in_seconds") / 86_400).to_string()),
        ]) + &facts(&["process_id", "uptime_in_seconds"]);
        let sizes = ["used_memory", "maxmemory"];
        let memory = facts(&sizes) + &lines(sizes.map(|name| (format!("{name}_human"), human(self.host.fact(name)))));
        let changes = facts(&["rdb_changes_since_last_save"]);
        let (limit, removed) = (facts(&["maxclients"]), REMOVED.map(|name| self.host.fact(name)));
        let state = self.host.hub().state();
        let count = |holds: fn(&Client) -> bool| state.clients.values().filter(|client| holds(client)).count();
        let awaited = |only_groups: bool| {
            let waits = state.clients.values().map(|client| &client.activity.awaited);
            BTreeSet::from_iter(waits.filter(|wait| wait.1 || !only_groups).flat_map(|wait| &wait.0)).len()
        };
        let clients = lines([
            ("connected_clients", count(|_| true)),
            ("blocked_clients", count(|client| client.activity.is_blocked)),
            ("pubsub_clients", count(Client::is_subscriber)),
            ("tracking_clients", state.tracking.trackers.len()),
            ("total_blocking_keys", awaited(false)),
            ("total_blocking_keys_on_nokey", awaited(true)),
        ]);
        let (counts, names) = (&state.statistics, |topic| state.subscribers(topic).len() as u64);
        let stats = lines([
            ("total_connections_received", counts.connections),
            ("total_commands_processed", counts.commands),
            ("total_error_replies", counts.errors),
            ("keyspace_hits", counts.hits),
            ("keyspace_misses", counts.misses),
            (REMOVED[0], removed[0].saturating_sub(state.removed_before[0])),
            (REMOVED[1], removed[1].saturating_sub(state.removed_before[1])),
            ("pubsub_channels", names(Topic::Channel)),
            ("pubsub_patterns", names(Topic::Pattern)),
            ("pubsubshard_channels", names(Topic::Shard)),
            ("tracking_total_keys", state.tracking.keys.len() as u64),
        ]);
        let commands = counts.by_command.iter().map(|(name, calls)| {
            let errors = format!("rejected_calls={},failed_calls={}", calls.rejected, calls.failed);
            (format!("cmdstat_{name}"), format!("calls={},usec=0,usec_per_call=0.00,{errors}", calls.run))
        });
        let errors =
            counts.by_error.iter().map(|(code, count)| (format!("errorstat_{code}"), format!("count={count}")));
        let scripts = lines([
            ("number_of_cached_scripts", state.cached_scripts()),
            ("used_memory_vm_total", crate::script::idle_bytes()),
        ]);
        vec![
            ("Server", server),
            ("Clients", clients + &limit),
            ("Memory", memory + "maxmemory_policy:noeviction\r\n" + &scripts),
            ("Persistence", PERSISTENCE.to_owned() + &changes),
            ("Stats", stats),
            ("Replication", "role:master\r\nconnected_slaves:0\r\n".to_owned()),
            ("Commandstats", lines(commands)),
            ("Errorstats", lines(errors)),
            ("Cluster", "cluster_enabled:1\r\n".to_owned()),
        ]
    }

    /// `CONFIG RESETSTAT`.
    pub(super) fn reset_statistics(&mut self) {
        let removed = REMOVED.map(|name| self.host.fact(name));
        let mut state = self.host.hub().state();
        (state.statistics, state.removed_before, self.uncounted) = (Default::default(), removed, Default::default());
    }
}
