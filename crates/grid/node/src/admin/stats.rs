//! The counters behind the console's charts. A peer reads them from memory and keeps no history: the reader subtracts
//! its own samples.

use crate::cluster::directory::Directory;
use crate::cluster::wire::{self, kind};
use crate::replicas::hosting::Hosting;
use crate::replicas::resident::resident_bytes;
use bytes::Bytes;
use keystead_base::clock::Instant;
use keystead_base::error::{Code, Error, Result};
use keystead_base::types::{GroupId, NodeId};
use keystead_net::peer::{Lane, PeerTransport};
use keystead_runtime::Runtime;
use parking_lot::Mutex;
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;
use std::time::Duration;

/// The longest that a peer which has just failed, and which gossip still considers alive, can delay the answer.
const REQUEST_TIMEOUT: Duration = Duration::from_millis(500);

/// One peer's counters and gauges. `Figures` in `crates/protocols/web/openapi.json` describes them.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub(crate) struct Figures {
    incarnation: String,
    uptime_ms: u64,
    commands: u64,
    tasks: u64,
    pipeline_events: u64,
    commit_latency: Vec<u64>,
    leaders: u32,
    replicas: u32,
    memory_used: u64,
    memory_limit: u64,
    #[serde(skip_serializing_if = "Option::is_none")]
    memory_resident: Option<u64>,
}

/// The answer to [`kind::STATS`].
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub(crate) struct Report {
    http: Option<String>,
    figures: Figures,
}

/// What is known of one member.
#[derive(Debug, Serialize)]
pub struct PeerStats {
    name: String,
    id: String,
    up: bool,
    error: Option<String>,
    http: Option<String>,
    figures: Option<Figures>,
}

/// Reports this peer's figures and collects those of the others.
pub struct Stats {
    directory: Arc<Directory>,
    hosting: Arc<Hosting>,
    pipelines: Arc<Runtime>,
    transport: Arc<PeerTransport>,
    started: Instant,
    /// The URL of each member's HTTP listener, as last reported.
    urls: Mutex<BTreeMap<NodeId, String>>,
}

impl Stats {
    pub(crate) fn new(hosting: Arc<Hosting>, pipelines: Arc<Runtime>) -> Self {
        let (directory, transport) = (hosting.parts.directory.clone(), hosting.parts.transport.clone());
        Stats { directory, hosting, pipelines, transport, started: Instant::now(), urls: Mutex::default() }
    }

    /// Sets the URL that this peer reports for its HTTP listener.
    pub fn set_url(&self, url: String) {
        self.urls.lock().insert(self.directory.me(), url);
    }

    pub(crate) fn report(&self) -> Report {
        let mut groups = self.hosting.all();
        groups.retain(|(group, _)| *group != GroupId::META);
        let (executors, memory) = (&self.hosting.stats, &self.hosting.parts.memory);
        let figures = Figures {
            incarnation: self.directory.greeting().incarnation.to_string(),
            uptime_ms: Instant::now().saturating_duration_since(self.started).as_millis() as u64,
            commands: executors.commands.load(Relaxed),
            tasks: executors.tasks.load(Relaxed),
            pipeline_events: self.pipelines.source_events(),
            commit_latency: self.hosting.flow.monitor.commit_counts.read(),
            leaders: groups.iter().filter(|(_, hosted)| hosted.leadership().is_me).count() as u32,
            replicas: groups.len() as u32,
            memory_used: memory.used(),
            memory_limit: memory.limit().unwrap_or(0),
            memory_resident: resident_bytes(),
        };
        Report { http: self.urls.lock().get(&self.directory.me()).cloned(), figures }
    }

    async fn ask(&self, node: NodeId) -> Result<Report> {
        if node == self.directory.me() {
            return Ok(self.report());
        }
        if !self.directory.is_alive(node) {
            return Err(Error::new(Code::PeerUnreachable, "the peer is unreachable"));
        }
        let call = self.transport.call(node, Lane::Request, GroupId::META, kind::STATS, Bytes::new(), REQUEST_TIMEOUT);
        wire::decode(&call.await?)
    }

    /// Every member, by name.
    pub async fn gather(&self) -> Vec<PeerStats> {
        let view = self.directory.view();
        let reports = futures::future::join_all(view.members.keys().map(|node| self.ask(*node))).await;
        let mut urls = self.urls.lock();
        urls.retain(|node, _| *node == self.directory.me() || view.members.contains_key(node));
        let mut peers = Vec::new();
        for ((node, member), report) in view.members.iter().zip(reports) {
            let (up, error, figures) = match report {
                Ok(Report { http, figures }) => {
                    match http {
                        Some(url) => urls.insert(*node, url),
                        None => urls.remove(node),
                    };
                    (true, None, Some(figures))
                }
                Err(error) => (false, Some(error.what), None),
            };
            let (name, id, http) = (member.row.name.clone(), node.to_string(), urls.get(node).cloned());
            peers.push(PeerStats { name, id, up, error, http, figures });
        }
        peers.sort_by(|a, b| a.name.cmp(&b.name));
        peers
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_report_has_golden_bytes_and_one_with_other_fields_is_read() {
        let figures = Figures { incarnation: "1".to_owned(), commit_latency: vec![2], ..Figures::default() };
        let report = Report { http: Some("u".to_owned()), figures };
        let golden = b"\x01\x82\xa4http\xa1u\xa7figures\x8a\xabincarnation\xa11\xa9uptime_ms\0\xa8commands\0\
            \xa5tasks\0\xafpipeline_events\0\xaecommit_latency\x91\x02\xa7leaders\0\xa8replicas\0\xabmemory_used\0\
            \xacmemory_limit\0";
        assert_eq!(&wire::encode(&report).expect("encodes")[..], golden);
        assert_eq!(wire::decode::<Report>(golden).expect("decodes"), report);
        assert_eq!(wire::decode::<Report>(b"\x01\x81\xa6colour\x05").expect("decodes"), Report::default());
    }

    #[cfg(target_os = "linux")]
    #[test]
    fn resident_memory_is_in_bytes() {
        assert!(resident_bytes().is_some_and(|bytes| bytes > 1 << 20));
    }
}
