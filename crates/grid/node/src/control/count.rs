//! Measures the demand on a grid's partitions, and decides when its automatic count follows.

use crate::admin::status::Status;
use crate::cluster::wire::StatusReport;
use keystead_base::clock::Instant;
use keystead_base::types::NodeId;
use keystead_meta::MetaView;
use keystead_meta::partitions::{self, Demand, Proposal, SATURATED_PERCENT};
use std::collections::BTreeMap;
use std::time::Duration;

const MEASURE_EVERY: Duration = Duration::from_secs(5);
/// The count goes up for load only when an executor has been saturated for this long.
const RAISE_AFTER: Duration = Duration::from_secs(60);
/// It goes down only when a lower one would have done for this long.
const LOWER_AFTER: Duration = Duration::from_secs(600);

/// What one leadership of the meta group has measured.
#[derive(Default)]
pub(crate) struct Chooser {
    /// When the count was last chosen, and for how many peers.
    measured: Option<(Instant, u32)>,
    saturated_since: Option<Instant>,
    lower_since: Option<Instant>,
}

/// Notes whether a condition holds, and returns whether it has done so for a time.
fn has_lasted(since: &mut Option<Instant>, holds: bool, time: Duration) -> bool {
    *since = holds.then(|| since.unwrap_or_else(Instant::now));
    since.is_some_and(|since| since.elapsed() >= time)
}

fn wanted(view: &MetaView) -> u32 {
    view.partition_table().map_or(view.partitions(), |table| table.wanted)
}

impl Chooser {
    /// The count to adopt, if it is automatic and a measurement is due.
    pub(super) async fn next(&mut self, status: &Status, view: &MetaView, peers: u32) -> Option<Proposal> {
        let is_fresh = self.measured.is_some_and(|(at, known)| at.elapsed() < MEASURE_EVERY && known == peers);
        if is_fresh || !view.has_automatic_count() {
            return None;
        }
        self.measured = Some((Instant::now(), peers));
        let proposal = self.propose(status, view, peers).await;
        let is_lower = proposal.as_ref().is_some_and(|proposal| proposal.count < wanted(view));
        let may_lower = has_lasted(&mut self.lower_since, is_lower, LOWER_AFTER);
        proposal.filter(|_| may_lower || !is_lower)
    }

    /// The automatic count for this many peers and the present data and load.
    pub(crate) async fn propose(&mut self, status: &Status, view: &MetaView, peers: u32) -> Option<Proposal> {
        let (reports, memory) = (status.gather().await, &status.hosting.parts.memory);
        // Partitions on disk need not fit in memory, and more of them would only make their flushes smaller.
        let memory_limit = memory.limit().filter(|_| !memory.replicas().iter().any(|state| state.is_on_disk()));
        let cores = || std::thread::available_parallelism().map_or(0, |cores| cores.get() as u32);
        self.propose_for(reports, view, Demand { peers, memory_limit, ..Demand::default() }, cores)
    }

    /// Completes the demand from the peers' reports. `cores` are those of one peer.
    fn propose_for(
        &mut self,
        reports: BTreeMap<NodeId, StatusReport>,
        view: &MetaView,
        demand: Demand,
        cores: impl Fn() -> u32,
    ) -> Option<Proposal> {
        let (mut sizes, mut busy_percent, mut is_saturated) = (BTreeMap::new(), 0, false);
        for (node, report) in reports {
            let led = report.groups.iter().filter(|it| it.leader == Some(node));
            for (id, replica) in
                led.filter_map(|it| Some((it.group.partition().filter(|id| view.is_current(*id))?, it)))
            {
                sizes.insert(id, replica.bytes);
                busy_percent += replica.busy_percent.unwrap_or(0);
                is_saturated |= replica.busy_percent > Some(SATURATED_PERCENT) && !report.lacks_cpu;
            }
        }
        // Executors also count as busy while they wait for task threads, so more of them than cores gain nothing.
        let holds = is_saturated && !view.is_repartitioning() && wanted(view) < demand.peers * cores();
        let is_saturated = has_lasted(&mut self.saturated_since, holds, RAISE_AFTER);
        let demand = Demand { bytes: sizes.values().sum(), busy_percent, is_saturated, ..demand };
        // A partition without a leader reports no size.
        let is_complete = sizes.len() == view.partitions() as usize;
        partitions::propose(view, demand).filter(|proposal| is_complete || proposal.count > wanted(view))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::cluster::testing::repartitioned;
    use crate::cluster::wire::GroupReport;
    use keystead_base::clock;
    use keystead_base::types::PartitionId;

    /// The counts for a peer with one partition, whose executor is this busy in measurements half a minute apart.
    async fn counts(busy: [u32; 5], lacks_cpu: bool, cores: u32) -> Vec<u32> {
        let (view, mut chooser, mut counts) = (repartitioned(3, 1), Chooser::default(), Vec::new());
        for busy_percent in busy.map(Some) {
            let (group, leader) = (PartitionId(3).group(), Some(NodeId(1)));
            let led = GroupReport {
                group,
                replica: 1,
                leader,
                term: 1,
                applied: 1,
                rows: 0,
                bytes: 0,
                parked: false,
                busy_percent,
            };
            let reports = [(NodeId(1), StatusReport { groups: vec![led], lacks_cpu, ..StatusReport::default() })];
            let demand = Demand { peers: 1, ..Demand::default() };
            counts.push(chooser.propose_for(reports.into(), &view, demand, || cores).unwrap().count);
            clock::sleep(RAISE_AFTER / 2).await;
        }
        counts
    }

    #[tokio::test(start_paused = true)]
    async fn load_raises_the_count_only_if_it_lasts_and_cores_are_free() {
        assert_eq!(counts([90; 5], false, 8).await, [1, 1, 3, 3, 3]);
        assert_eq!(counts([90, 90, 10, 90, 90], false, 8).await, [1; 5]);
        assert_eq!(counts([90; 5], true, 8).await, [1; 5]);
        assert_eq!(counts([90; 5], false, 1).await, [1; 5]);
    }
}
