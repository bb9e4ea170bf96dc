//! Embedded peers, each on a runtime of its own, so that one can be killed: its tasks stop immediately and its sockets
//! close, without a leadership transfer or a goodbye.

use crate::common::{TIMEOUT, addresses, free_ports, until};
use keystead::client::{Client, RunningPipeline};
use keystead::stream::{PipelineReport, StageReport};
use keystead::{Grid, GridBuilder};
use std::sync::mpsc::{Sender, channel};
use tokio::runtime::{Builder, Runtime};

pub const PARTITIONS: u32 = 8;

pub struct Peers {
    addresses: Vec<String>,
    founders: usize,
    running: Vec<Option<(Grid, Runtime)>>,
    dir: tempfile::TempDir,
}

impl Drop for Peers {
    fn drop(&mut self) {
        (0..self.running.len()).for_each(|at| self.kill(at));
    }
}

impl Peers {
    /// Starts a grid of `founders` peers and reserves addresses for three more.
    pub async fn start(founders: usize, register: impl Fn(GridBuilder) -> GridBuilder) -> Peers {
        let (addresses, dir) = (addresses(&free_ports(founders + 3)), tempfile::tempdir().expect("a directory"));
        let mut peers = Peers { addresses, founders, running: Vec::new(), dir };
        for _ in 0..founders {
            peers.add(&register).await;
        }
        for at in 0..founders {
            peers.grid(at).wait_ready(TIMEOUT).await.expect("serves");
        }
        peers
    }

    /// Starts a further peer, named `n1`, `n2` and so on.
    pub async fn add(&mut self, register: impl Fn(GridBuilder) -> GridBuilder) {
        let name = format!("n{}", self.running.len() + 1);
        let builder = Grid::builder()
            .name(&name)
            .listen(&self.addresses[self.running.len()])
            .seeds(self.addresses[..self.founders].to_vec())
            .data(self.dir.path().join(name))
            .partitions(PARTITIONS);
        let runtime = Builder::new_multi_thread().worker_threads(1).enable_all().build().expect("a runtime");
        let grid = runtime.spawn(register(builder).start()).await.expect("no panic").expect("starts");
        self.running.push(Some((grid, runtime)));
    }

    pub fn kill(&mut self, at: usize) {
        if let Some((_, runtime)) = self.running[at].take() {
            runtime.shutdown_background();
        }
    }

    /// Stops a peer's tasks, as a long pause of its machine would, until the result is dropped.
    pub fn freeze(&self, at: usize) -> Sender<()> {
        let (guard, released) = channel();
        self.running[at].as_ref().expect("runs").1.spawn(async move { released.recv() });
        guard
    }

    pub fn grid(&self, at: usize) -> &Grid {
        &self.running[at].as_ref().expect("runs").0
    }

    pub fn living(&self) -> impl Iterator<Item = &Grid> {
        self.running.iter().flatten().map(|(grid, _)| grid)
    }

    pub async fn client(&self) -> Client {
        Client::builder().connect(self.addresses[..self.founders].to_vec()).await.expect("connects")
    }

    /// The number of partitions that a peer leads.
    pub fn leads(&self, at: usize) -> usize {
        let leads = |partition: &u32| self.grid(at).node().leads(keystead::types::PartitionId(*partition).group());
        (0..PARTITIONS).filter(|partition| leads(partition).is_some()).count()
    }
}

pub fn stage<'a>(report: &'a PipelineReport, uid: &str) -> &'a StageReport {
    report.stages.iter().find(|stage| stage.uid == uid).expect("a stage of this uid")
}

/// Waits for a complete report of which something holds.
pub async fn report_until(
    pipeline: &RunningPipeline,
    what: &str,
    holds: impl Fn(&PipelineReport) -> bool,
) -> PipelineReport {
    let mut found = None;
    until(what, async || {
        found = pipeline.show().await.ok().filter(|report| report.missing_partitions.is_empty() && holds(report));
        found.is_some()
    })
    .await;
    found.expect("a report")
}
