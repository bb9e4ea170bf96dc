//! Measures the demand on a grid's partitions, and decides when its automatic count follows.

use crate::admin::status::Status;
use keystead_base::clock::Instant;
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
        let (mut sizes, mut busy_percent, mut is_saturated) = (BTreeMap::new(), 0, false);
        for (node, report) in status.gather().await {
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
        let has_cores =
            || std::thread::available_parallelism().is_ok_and(|cores| wanted(view) < peers * cores.get() as u32);
        let holds = is_saturated && !view.is_repartitioning() && has_cores();
        let is_saturated = has_lasted(&mut self.saturated_since, holds, RAISE_AFTER);
        let memory_limit = status.hosting.parts.memory.limit();
        let demand = Demand { peers, bytes: sizes.values().sum(), memory_limit, busy_percent, is_saturated };
        // A partition without a leader reports no size.
        let is_complete = sizes.len() == view.partitions() as usize;
        partitions::propose(view, demand).filter(|proposal| is_complete || proposal.count > wanted(view))
    }
}
