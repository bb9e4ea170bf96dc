//! Tests of waiting for a member to drain, with scripted poll results.

use super::*;
use crate::types::PartitionId;
use keystead_node::ReplicaInfo;
use std::cell::RefCell;
use std::collections::VecDeque;

fn member(id: u64, state: MemberState, replicas: u32) -> MemberInfo {
    let (name, address) = (format!("n{id}"), format!("a:{id}"));
    let (zone, trouble, tasks) = (None, None, Vec::new());
    MemberInfo { name, id: NodeId(id), address, zone, state, leaders: 0, replicas, trouble, tasks }
}

/// A partition with replicas on `nodes`; the first replica has the state `first`.
fn partition(id: u32, nodes: &[u64], first: ReplicaState) -> PartitionInfo {
    let replica = |(at, node): (usize, &u64)| ReplicaInfo {
        replica: *node,
        node: NodeId(*node),
        name: format!("n{node}"),
        state: if at == 0 { first } else { ReplicaState::Holding },
    };
    let replicas = nodes.iter().enumerate().map(replica).collect();
    PartitionInfo {
        id: PartitionId(id),
        first_slot: 0,
        last_slot: 1,
        leader: None,
        replicas,
        term: 1,
        applied: 1,
        rows: 0,
        bytes: 0,
        under_replicated: 0,
        parked: false,
    }
}

/// Members 1 to `count`, of which the second is leaving, and one partition on the first three.
fn status(count: u64, leaves: MemberState, first: ReplicaState) -> GridStatus {
    let state = |id| if id == 2 { leaves } else { MemberState::Alive };
    let nodes: Vec<u64> = (1..=count.min(3)).collect();
    let members = (1..=count).map(|id| member(id, state(id), 1)).collect();
    GridStatus { members, without_data: Vec::new(), partitions: vec![partition(0, &nodes, first)], paused_by: None }
}

#[test]
fn a_member_is_stuck_only_if_no_peer_can_take_its_replicas() {
    use MemberState::{Alive, Draining, Removing};
    use ReplicaState::{Coming, Holding, Leaving};
    let stuck = |count, state, first| status(count, state, first).is_stuck(NodeId(2));
    assert!(stuck(3, Draining, Holding), "two peers cannot hold three replicas");
    assert!(stuck(2, Draining, Holding));
    assert!(!stuck(4, Draining, Holding), "the fourth takes it");
    assert!(!stuck(3, Draining, Coming) && !stuck(3, Draining, Leaving), "something moves");
    assert!(!stuck(3, Alive, Holding), "the drain is not seen yet");
    assert!(!stuck(3, Removing, Holding), "a removal leaves two replicas");
    let mut alone = status(2, Removing, Holding);
    assert!(!alone.is_stuck(NodeId(2)));
    alone.members[0].state = Draining;
    assert!(alone.is_stuck(NodeId(2)), "no other member remains");
    alone.partitions.clear();
    assert!(!alone.is_stuck(NodeId(2)), "it holds nothing");
}

async fn wait_for(polls: Vec<Result<GridStatus>>, within: Duration) -> (Result<()>, usize) {
    let polls = RefCell::new(VecDeque::from(polls));
    let next = || polls.borrow_mut().pop_front().unwrap_or_else(|| Err(Error::internal("no more poll results")));
    let poll = || std::future::ready(next());
    let is_empty = |member: Option<&MemberInfo>| member.is_none_or(|member| member.replicas == 0);
    let waited = wait("n2", NodeId(2), within, poll, is_empty).await;
    (waited, polls.into_inner().len())
}

fn unreachable() -> Result<GridStatus> {
    Err(Error::new(Code::PeerUnreachable, "no answer in time"))
}

#[tokio::test(start_paused = true)]
async fn a_failed_poll_does_not_end_the_wait() {
    let draining = || Ok(status(4, MemberState::Draining, ReplicaState::Holding));
    let mut empty = status(4, MemberState::Draining, ReplicaState::Holding);
    empty.members[1].replicas = 0;
    let (waited, left) = wait_for(vec![unreachable(), draining(), unreachable(), Ok(empty)], POLL_INTERVAL * 10).await;
    assert!(waited.is_ok() && left == 0, "{waited:?}");
}

#[tokio::test(start_paused = true)]
async fn a_timeout_reports_remaining_replicas_or_the_poll_error() {
    let draining = || Ok(status(4, MemberState::Draining, ReplicaState::Holding));
    let (waited, _) = wait_for(vec![draining(), unreachable()], Duration::ZERO).await;
    let error = waited.expect_err("the time is over");
    assert!(
        error.code == Code::DeadlineExceeded && error.what.contains("still holds 1 replicas; nothing moves"),
        "{error}"
    );
    let moving = Ok(status(4, MemberState::Draining, ReplicaState::Coming));
    let error = wait_for(vec![moving], Duration::ZERO).await.0.expect_err("the time is over");
    assert!(error.what.contains("still being moved"), "{error}");
    let paused =
        GridStatus { paused_by: Some("ops".to_owned()), ..status(4, MemberState::Draining, ReplicaState::Holding) };
    let error = wait_for(vec![Ok(paused)], Duration::ZERO).await.0.expect_err("the time is over");
    assert!(error.what.contains("paused by ops") && error.remedy.contains("rebalance resume"), "{error}");
    let (waited, _) = wait_for(vec![unreachable()], Duration::ZERO).await;
    assert_eq!(waited.expect_err("nothing was seen").code, Code::PeerUnreachable);
    let stuck = status(3, MemberState::Draining, ReplicaState::Holding);
    let (waited, _) = wait_for(vec![draining(), Ok(stuck), draining()], Duration::from_secs(600)).await;
    let error = waited.expect_err("no peer can take the replica");
    assert!(error.code == Code::NotReady && error.what.contains("no peer is left to take the 1 replicas"), "{error}");
    assert!(error.remedy.contains("`keystead drain n2 --undo`"), "{error}");
}
