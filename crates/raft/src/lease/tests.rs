//! Tests of when a quorum acknowledgement grants a lease, and for how long.

use super::*;
use keystead_base::clock::sleep;

const WITHIN: Duration = Duration::from_millis(400);
const MOMENT: Duration = Duration::from_millis(1);

#[tokio::test(start_paused = true)]
async fn a_lease_starts_when_the_request_was_sent() {
    let (lease, awake) = (Lease::default(), Instant::now());
    sleep(MOMENT).await;
    let sent = Instant::now();
    sleep(WITHIN - MOMENT).await;
    assert!(lease.holds(5, sent, awake, WITHIN));
    assert!(!lease.holds(5, sent, awake, Duration::ZERO), "leases are disabled");
    sleep(MOMENT).await;
    assert!(!lease.holds(5, sent, awake, WITHIN));
}

#[tokio::test(start_paused = true)]
async fn what_was_sent_before_the_machine_slept_proves_nothing() {
    let (lease, sent) = (Lease::default(), Instant::now());
    assert!(!lease.holds(5, sent, sent, WITHIN));
    assert!(lease.holds(5, sent + MOMENT, sent, WITHIN));
}

#[tokio::test(start_paused = true)]
async fn a_leadership_transfer_ends_the_lease_for_that_term() {
    let (lease, awake) = (Lease::default(), Instant::now());
    let sent = awake + MOMENT;
    lease.record_transfer(5);
    lease.record_transfer(4);
    assert!(!lease.holds(5, sent, awake, WITHIN));
    assert!(lease.holds(6, sent, awake, WITHIN), "it was elected again");
}

#[tokio::test(start_paused = true)]
async fn a_synthesized_response_grants_no_lease() {
    let (lease, awake) = (Lease::default(), Instant::now());
    sleep(MOMENT).await;
    let sent = Instant::now();
    lease.record_synthesized_response();
    assert!(!lease.holds(5, sent, awake, WITHIN));
    assert!(lease.holds(5, sent + MOMENT, awake, WITHIN), "sent afterwards");
}

#[tokio::test(start_paused = true)]
async fn a_restarted_replica_does_not_vote_for_one_lease() {
    let lease = Lease::default();
    assert!(!lease.is_voting_blocked(), "one that is new has promised nothing");
    lease.block_voting(WITHIN);
    sleep(WITHIN - MOMENT).await;
    assert!(lease.is_voting_blocked());
    sleep(MOMENT).await;
    assert!(!lease.is_voting_blocked());
}
