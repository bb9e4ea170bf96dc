//! Tests of transfer rate limits, pauses and permits, on a paused clock.

use super::*;

#[tokio::test(start_paused = true)]
async fn bytes_go_at_the_rate_that_is_set_and_no_debt_outlives_a_change() {
    let transfers = Arc::new(Transfers::default());
    let active = transfers.begin(GroupId(1), (2, NodeId(3)), 100);
    let begun = Instant::now();
    assert!(active.wait_to_send(1 << 30, Duration::ZERO).await && begun.elapsed().is_zero(), "no rate, no wait");
    transfers.set_rate(Some(1000));
    for _ in 0..5 {
        assert!(active.wait_to_send(500, Duration::ZERO).await);
    }
    assert_eq!(begun.elapsed().as_millis(), 2000, "four pieces are paid for when the fifth goes");
    transfers.set_rate(Some(1 << 30));
    assert!(active.wait_to_send(1, Duration::ZERO).await && begun.elapsed().as_millis() == 2000);
}

#[tokio::test(start_paused = true)]
async fn remaining_time_is_estimated_after_the_first_chunk() {
    let transfers = Arc::new(Transfers::default());
    let active = transfers.begin(GroupId(1), (2, NodeId(3)), 1000);
    clock::sleep(Duration::from_secs(2)).await;
    let left = || transfers.all().first().map(|one| (one.bytes_left(), one.seconds_left()));
    assert_eq!(left(), Some((1000, None)), "no rate to estimate from");
    active.arrived(400);
    assert_eq!(left(), Some((600, Some(3))));
    active.arrived(700);
    assert_eq!(left(), Some((0, Some(0))), "the size was an estimate");
}

#[tokio::test(start_paused = true)]
async fn a_paused_transfer_waits_and_eventually_times_out() {
    let transfers = Arc::new(Transfers::default());
    let ways = [1, 2].map(|group| transfers.begin(GroupId(group), (2, NodeId(3)), 100));
    transfers.rest(BTreeSet::from([GroupId(1)]));
    assert!(ways[1].wait_to_send(1, Duration::ZERO).await);
    assert!(!ways[0].wait_to_send(1, Duration::from_secs(1)).await);
    let (left, ()) = tokio::join!(ways[0].wait_to_send(1, Duration::from_secs(9)), async {
        clock::sleep(Duration::from_secs(1)).await;
        transfers.rest(BTreeSet::new());
    });
    assert!(left);
}

#[tokio::test(start_paused = true)]
async fn transfers_per_node_are_limited_unless_the_others_stall() {
    let transfers = Arc::new(Transfers::default());
    let (begun, mut turns) = (Instant::now(), Vec::new());
    let turn = |node| transfers.turn(NodeId(node), SMALL);
    for _ in 0..MAX_TRANSFERS_PER_NODE {
        turns.push(turn(1).await.expect("its turn"));
        turns.iter_mut().for_each(TransferPermit::release_sending);
    }
    assert!(transfers.turn(NodeId(1), SMALL - 1).await.is_none() && turn(2).await.is_some());
    assert!(begun.elapsed().is_zero(), "small transfers and transfers to another node do not wait");
    let active = transfers.begin(GroupId(1), (2, NodeId(1)), 100);
    let (next, ()) = tokio::join!(turn(1), async {
        for _ in 0..9 {
            clock::sleep(STALL_TIMEOUT / 2).await;
            active.arrived(1);
        }
        drop(turns.pop());
    });
    assert!(next.is_some() && begun.elapsed() == STALL_TIMEOUT / 2 * 9, "it waits while the others make progress");
    assert!(turn(1).await.is_none() && begun.elapsed() == STALL_TIMEOUT / 2 * 11, "the others are stalled");
}

#[tokio::test(start_paused = true)]
async fn the_next_snapshot_is_sent_while_the_previous_one_is_installed() {
    let transfers = Arc::new(Transfers::default());
    let turn = || transfers.turn(NodeId(1), SMALL);
    let mut first = turn().await.expect("its turn");
    assert!(clock::timeout(STALL_TIMEOUT / 4, turn()).await.is_err(), "the first transfer is still sending");
    first.release_sending();
    assert!(clock::timeout(STALL_TIMEOUT / 4, turn()).await.is_ok_and(|turn| turn.is_some()));
}

#[test]
fn only_large_copies_are_hurried_and_only_while_they_are_urgent() {
    let transfers = Arc::new(Transfers::default());
    let large = transfers.begin(GroupId(1), (2, NodeId(3)), SMALL);
    let _small = transfers.begin(GroupId(2), (5, NodeId(4)), SMALL - 1);
    let seen = || (transfers.thread_kind(), [3, 4].map(|node| transfers.hurries_to(NodeId(node))));
    assert_eq!(seen(), (ThreadKind::Bulk, [false, false]));
    transfers.set_urgent(true);
    assert_eq!(seen(), (ThreadKind::Backend, [true, false]));
    drop(large);
    assert!(!transfers.hurries_to(NodeId(3)));
}

#[test]
fn a_transfer_is_seen_until_it_ends() {
    let transfers = Arc::new(Transfers::default());
    let old = transfers.begin(GroupId(1), (2, NodeId(3)), 100);
    let active = transfers.begin(GroupId(1), (2, NodeId(3)), 100);
    drop(old);
    active.arrived(40);
    assert_eq!(transfers.all().iter().map(|one| (one.replica, one.bytes, one.of)).collect::<Vec<_>>(), [(2, 40, 100)]);
    drop(active);
    assert_eq!((transfers.all().len(), transfers.bytes()), (0, (40, 0)));
}
