//! Tests of leadership transfers, and of elections with a single voter.

use super::*;
use crate::Reason;

/// Delivers messages to the replicas of one group, except for the first requests of a leadership transfer.
struct LosesTransfers {
    groups: Mutex<BTreeMap<NodeId, Arc<Group>>>,
    receptions: IncomingSnapshots,
    transfers: std::sync::atomic::AtomicUsize,
    lost: usize,
    round_trip: Mutex<Duration>,
}

impl LosesTransfers {
    fn new(lost: usize) -> Arc<Self> {
        let receptions = IncomingSnapshots::new(IncomingSnapshotConfig::default());
        Arc::new(LosesTransfers {
            groups: Mutex::default(),
            receptions,
            transfers: 0.into(),
            lost,
            round_trip: Mutex::default(),
        })
    }

    /// Forms a group that replica 1 leads: the others know no members at first.
    async fn form(self: &Arc<Self>, dir: &std::path::Path, replicas: u64, config: &GroupConfig) -> Vec<Arc<Group>> {
        let mut groups = Vec::new();
        for replica in 1..=replicas {
            let group = start_on(new_log(dir, replica).await, replica, self.clone(), config).await;
            self.groups.lock().expect("lock").insert(NodeId(replica), group.clone());
            groups.push(group);
        }
        groups[0].initialize((1..=replicas).map(|id| (id, NodeId(id))).collect()).await.expect("forms");
        eventually("all have applied", || groups.iter().all(|group| group.status().applied > 0)).await;
        groups
    }
}

/// No promise and no timeout ends during a test.
fn endless() -> GroupConfig {
    GroupConfig { election: (Duration::from_secs(600), Duration::from_secs(900)), ..GroupConfig::default() }
}

#[async_trait::async_trait]
impl RaftTransport for LosesTransfers {
    async fn call(&self, to: NodeId, _: Lane, _: GroupId, asked: u8, payload: Bytes, _: Duration) -> Result<Bytes> {
        let is_lost = asked == kind::TRANSFER && self.transfers.fetch_add(1, Relaxed) < self.lost;
        let group = self.groups.lock().expect("lock").get(&to).filter(|_| !is_lost).cloned();
        let group = group.ok_or_else(|| Error::new(Code::PeerUnreachable, "lost"))?;
        let answer = group.receive(NodeId(1), &self.receptions, asked, payload).await;
        group.heard(asked);
        answer
    }

    fn round_trip(&self, _: NodeId) -> Duration {
        *self.round_trip.lock().expect("lock")
    }
}

#[tokio::test]
async fn a_transfer_that_parked_followers_miss_ends_even_if_the_successor_dies() {
    let (dir, wire) = (tempfile::tempdir().expect("a directory"), LosesTransfers::new(2));
    let mut groups = wire.form(dir.path(), 3, &GroupConfig::default()).await;
    let term = groups[0].status().term;
    assert!(groups.iter().all(|group| group.park(group.acts())));

    assert!(groups[0].transfer_leadership(2).await.expect("asked") && groups[0].is_transferring());
    eventually("both requests are lost", || wire.transfers.load(Relaxed) >= 2).await;
    wire.groups.lock().expect("lock").remove(&NodeId(2));
    groups.remove(1).shutdown().await;
    eventually("a leader of a later term", || {
        groups.iter().filter(|group| !group.is_parked()).for_each(|group| group.pulse());
        groups.iter().map(|group| group.leadership_now()).any(|now| now.is_me && now.term > term)
    })
    .await;
    for group in groups {
        assert!(!group.is_transferring());
        group.shutdown().await;
    }
}

#[tokio::test]
async fn a_transfer_that_fails_is_repeated_with_the_next_voter() {
    let (dir, wire) = (tempfile::tempdir().expect("a directory"), LosesTransfers::new(usize::MAX));
    let groups = wire.form(dir.path(), 3, &GroupConfig::default()).await;
    let term = groups[0].status().term;
    assert!(groups[1..].iter().all(|group| group.park(group.acts())));
    assert!(groups[0].transfer_leadership(2).await.expect("asked"));
    eventually("3 is named", || groups[0].campaign.successor(term).is_some_and(|(to, _)| to == 3)).await;
    for group in groups {
        group.shutdown().await;
    }
}

#[tokio::test]
async fn the_only_voter_leads_again_after_a_restart_without_waiting() {
    let (dir, wire) = (tempfile::tempdir().expect("a directory"), LosesTransfers::new(0));
    let group = wire.form(dir.path(), 1, &endless()).await.remove(0);
    group.shutdown().await;
    let group = start_on(group.log.clone(), 1, wire, &endless()).await;
    eventually("it leads", || group.leadership_now().is_me).await;
    group.shutdown().await;
}

#[tokio::test]
async fn a_removed_leader_steps_down_and_the_last_voter_keeps_its_promise() {
    let (dir, wire) = (tempfile::tempdir().expect("a directory"), LosesTransfers::new(usize::MAX));
    let groups = wire.form(dir.path(), 2, &endless()).await;
    let term = groups[0].status().term;
    groups[0].change_voters([2].into(), false).await.expect("is removed");
    groups[1].stand(Reason::Connection).await.expect("runs");
    eventually("it steps down", || !groups[0].leadership_now().is_me).await;
    assert_eq!(groups[1].status().term, term, "the old leader may have a read lease");
    for group in groups {
        group.shutdown().await;
    }
}

#[tokio::test]
async fn a_follower_trusts_a_distant_leader_for_longer() {
    let (dir, wire) = (tempfile::tempdir().expect("a directory"), LosesTransfers::new(0));
    let groups = wire.form(dir.path(), 3, &GroupConfig::default()).await;
    let follower = groups[1].clone();
    groups[0].shutdown().await;
    groups[2].shutdown().await;
    *wire.round_trip.lock().expect("lock") = Duration::from_secs(60);
    clock::sleep(follower.lease()).await;
    assert!(follower.trusts_leader());
    follower.set_leader_suspected(true);
    assert!(!follower.trusts_leader());
    follower.shutdown().await;
}
