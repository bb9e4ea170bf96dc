//! Finds replicas that are behind their leader and make no progress, by what each has applied. A leader's own
//! bookkeeping cannot show all of them: it believes that a replica still has what it once acknowledged.

use super::observations::Lag;
use super::{Doctor, REQUEST_TIMEOUT};
use crate::cluster::wire;
use crate::cluster::wire::{StatusReport, kind};
use bytes::Bytes;
use keystead_base::clock::{self, Instant};
use keystead_base::types::{GroupId, NodeId, ReplicaId};
use keystead_meta::MetaView;
use keystead_net::peer::Lane;
use std::collections::BTreeMap;
use std::time::Duration;

/// A replica that is behind and applies nothing for this long has stalled. Commits reach followers within 300 ms.
const STALLED_AFTER: Duration = Duration::from_secs(2);
/// Between two samples.
const SAMPLE_EVERY: Duration = Duration::from_millis(200);

/// The applied index of each running replica of a peer, and whether it leads.
type Applied = BTreeMap<(GroupId, ReplicaId), (u64, bool)>;

impl Doctor {
    /// The stalled replicas of these peers. Returns as soon as all that were behind have made progress.
    pub(super) async fn stalled(&self, view: &MetaView, nodes: Vec<NodeId>) -> Vec<Lag> {
        let (began, first) = (Instant::now(), self.sample(nodes).await);
        let mut behind = behind(view, &first);
        while !behind.is_empty() && began.elapsed() < STALLED_AFTER {
            clock::sleep(SAMPLE_EVERY).await;
            let mut nodes: Vec<NodeId> = behind.iter().map(|(lag, _)| lag.node).collect();
            nodes.dedup();
            let now = self.sample(nodes).await;
            let view = self.directory.view();
            behind.retain(|(lag, replica)| {
                let applied = |sample: &BTreeMap<NodeId, Applied>| {
                    sample.get(&lag.node).map(|all| all.get(&(lag.group, *replica)).map(|(index, _)| *index))
                };
                applied(&now) == applied(&first) && !view.is_given_up(lag.group, *replica)
            });
        }
        let for_ms = began.elapsed().as_millis() as u64;
        behind.into_iter().map(|(lag, _)| Lag { for_ms, ..lag }).collect()
    }

    async fn sample(&self, nodes: Vec<NodeId>) -> BTreeMap<NodeId, Applied> {
        let asked = nodes.into_iter().map(|node| async move { Some((node, self.applied_at(node).await?)) });
        futures::future::join_all(asked).await.into_iter().flatten().collect()
    }

    async fn applied_at(&self, node: NodeId) -> Option<Applied> {
        if node == self.directory.me() {
            let all = self.hosting.all().into_iter().map(|(group, hosted)| {
                ((group, hosted.group.replica()), (hosted.state.applied_now(), hosted.leadership().is_me))
            });
            return Some(all.collect());
        }
        let call = self.transport.call(node, Lane::Request, GroupId::META, kind::STATUS, Bytes::new(), REQUEST_TIMEOUT);
        let report: StatusReport = wire::decode(&call.await.ok()?).ok()?;
        let all = report.groups.into_iter();
        Some(all.map(|one| ((one.group, one.replica), (one.applied, one.leader == Some(node)))).collect())
    }
}

/// The replicas that have applied less than their leader or do not run, ordered by peer. Moves have their own rule.
fn behind(view: &MetaView, sample: &BTreeMap<NodeId, Applied>) -> Vec<(Lag, ReplicaId)> {
    let leaders = sample.values().flatten().filter(|(_, (_, leads))| *leads);
    let goals: BTreeMap<GroupId, u64> = leaders.map(|((group, _), (index, _))| (*group, *index)).collect();
    let mut behind = Vec::new();
    for (node, applied) in sample {
        for (group, replica) in view.held_by(*node) {
            let is_copied = group != GroupId::META && !view.replicas(group).contains(&(replica, *node));
            let index = applied.get(&(group, replica)).map_or(0, |(index, _)| *index);
            let entries = goals.get(&group).map_or(0, |goal| goal.saturating_sub(index));
            if entries > 0 && !is_copied {
                behind.push((Lag { group, node: *node, entries, for_ms: 0 }, replica));
            }
        }
    }
    behind
}
