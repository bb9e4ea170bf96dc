//! Tests of a three-replica group over the peer transport on an in-memory network.

mod group;
mod store;
mod transfers;

use super::*;
use crate::rpc_codec::{encode_answer, encode_request};
use group::{Group, eventually};
use openraft::alias::VoteOf;

#[tokio::test]
async fn a_group_elects_and_replicates() {
    let group = Group::start(RaftNetworkConfig::default()).await;
    for number in 0..20u8 {
        group.write(1, vec![number; 100]).await;
    }
    group.all_have_applied(20).await;
}

#[tokio::test]
async fn more_than_an_append_may_hold_goes_in_several() {
    let config = RaftNetworkConfig { max_append_bytes: 10_000, ..Default::default() };
    let group = Group::start(config).await;
    group.cut(3, true);
    let writes = (0..50u8).map(|number| group.write(1, vec![number; 3_000]));
    futures::future::join_all(writes).await;
    // Larger than the limit on its own.
    group.write(1, vec![9; 30_000]).await;
    group.cut(3, false);
    group.all_have_applied(51).await;
    assert!(group.largest(kind::APPEND) < 31_000, "{}", group.largest(kind::APPEND));
    assert!(group.largest(kind::APPEND) > 9_000, "entries should travel together");
}

#[tokio::test]
async fn leadership_is_transferred() {
    let group = Group::start(RaftNetworkConfig::default()).await;
    group.write(1, vec![1]).await;
    group.raft(1).trigger().transfer_leader(2).await.expect("asked");
    eventually("replica 2 leads", || group.leader_seen_by(3) == Some(2)).await;
    group.write(2, vec![2]).await;
    group.all_have_applied(2).await;
    assert!(group.largest(kind::TRANSFER) > 0);
}

#[tokio::test]
async fn a_replica_that_is_far_behind_gets_a_snapshot() {
    let config = RaftNetworkConfig { snapshot_chunk_bytes: 1_000, ..Default::default() };
    let group = Group::start(config).await;
    group.write(1, vec![0]).await;
    group.all_have_applied(1).await;
    group.cut(3, true);
    for number in 1..60u8 {
        group.write(1, vec![number; 200]).await;
    }
    group.compact(1).await;
    group.cut(3, false);
    group.all_have_applied(60).await;
    assert!(group.store(3).snapshots_installed() > 0, "it caught up from the log");
    assert!(group.largest(kind::SNAPSHOT_CHUNK) < 2_000);
    group.write(1, vec![60]).await;
    group.all_have_applied(61).await;
}

#[test]
fn a_candidate_that_lacks_entries_is_known_by_the_refusal() {
    use openraft::raft::{VoteRequest, VoteResponse};
    let vote = VoteOf::<TypeConfig>::new(9, 2);
    let leader = openraft::alias::CommittedLeaderIdOf::<TypeConfig>::new(3);
    let at = |index| Some(crate::LogId::new(leader, index));
    for (theirs, ours, granted, lacks) in [
        (at(7), at(8), false, true),
        (None, at(1), false, true),
        (at(8), at(8), false, false),
        (at(7), at(8), true, false),
    ] {
        let asked = encode_request(2, &VoteRequest::<TypeConfig>::new(vote, theirs)).expect("encodes");
        let answer = encode_answer(&VoteResponse::<TypeConfig>::new(vote, ours, granted)).expect("encodes");
        assert_eq!(lacks_entries(asked, answer), lacks, "{theirs:?} {ours:?} {granted}");
    }
    assert!(!lacks_entries(Bytes::new(), Bytes::new()), "malformed input");
}

#[test]
fn only_a_granted_vote_reports_a_log_end_and_it_can_be_removed() {
    use openraft::raft::VoteResponse;
    let end = crate::rpc_codec::log_id(3, 8);
    let answer = |granted| {
        let answer = VoteResponse::<TypeConfig>::new(VoteOf::<TypeConfig>::new(9, 2), Some(end), granted);
        encode_answer(&answer).expect("encodes")
    };
    assert_eq!((end_of_voter(&answer(true)), end_of_voter(&answer(false))), (Some(end), None));
    let silent = without_end(answer(true)).expect("the same");
    assert_eq!(end_of_voter(&silent), None);
    let silent: VoteResponse<TypeConfig> = crate::rpc_codec::decode_answer(silent).expect("an answer");
    assert!(silent.vote_granted && silent.vote == VoteOf::<TypeConfig>::new(9, 2));
}

#[tokio::test]
async fn a_frame_for_another_replica_is_refused() {
    let group = Group::start(RaftNetworkConfig::default()).await;
    let receptions = IncomingSnapshots::new(IncomingSnapshotConfig::default());
    let request = openraft::raft::VoteRequest::<TypeConfig>::new(VoteOf::<TypeConfig>::new(9, 2), None);
    let payload = crate::rpc_codec::encode_request(77, &request).expect("encodes");
    let answer = dispatch(group.raft(1), &receptions, GroupId(1), kind::VOTE, payload).await;
    assert_eq!(answer.expect_err("refused").code, keystead_base::error::Code::NotReady);
}

#[tokio::test]
async fn an_append_with_a_gap_is_refused() {
    use crate::rpc_codec::{encode_append, log_id};
    use crate::types::{Entry, EntryPayload};
    let group = Group::start(RaftNetworkConfig::default()).await;
    let receptions = IncomingSnapshots::new(IncomingSnapshotConfig::default());
    for (previous, indexes) in [(None, vec![1]), (Some(0), vec![2, 3]), (Some(0), vec![1, 3])] {
        let entry = |index| Entry { log_id: log_id(9, index), payload: EntryPayload::Blank };
        let request = openraft::raft::AppendEntriesRequest::<TypeConfig> {
            vote: VoteOf::<TypeConfig>::new_committed(9, 3),
            prev_log_id: previous.map(|index| log_id(0, index)),
            entries: indexes.into_iter().map(entry).collect(),
            leader_commit: None,
        };
        let payload = encode_append(2, &request, usize::MAX, None).expect("encodes");
        let answer = dispatch(group.raft(2), &receptions, GroupId(1), kind::APPEND, payload).await;
        assert!(answer.expect_err("refused").what.contains("gap"));
    }
    group.write(1, vec![1]).await;
    group.all_have_applied(1).await;
}
