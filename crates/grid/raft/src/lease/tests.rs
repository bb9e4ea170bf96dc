//! Tests of when a quorum acknowledgement grants a lease, and for how long.

use super::*;
use keystead_base::clock::sleep;

const WITHIN: Duration = Duration::from_millis(400);
const SHORT_PROMISE: Duration = Duration::from_millis(150);
const SHORT_LEASE: Duration = Duration::from_millis(120);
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
async fn a_short_promise_shortens_the_lease_until_a_later_message_is_acknowledged() {
    let (lease, awake) = (Lease::default(), Instant::now());
    sleep(MOMENT).await;
    let sent = Instant::now();
    lease.known().short = Some(SHORT_PROMISE);
    assert_eq!((lease.name_promise(), lease.heartbeat(WITHIN)), (Some(SHORT_PROMISE), WITHIN));
    sleep(SHORT_LEASE - MOMENT).await;
    assert!(lease.holds(5, sent, awake, WITHIN) && lease.heartbeat(WITHIN) < SHORT_LEASE / 2);
    lease.known().short = None;
    sleep(MOMENT).await;
    assert_eq!((lease.name_promise(), lease.holds(5, sent, awake, WITHIN)), (None, false));
    sleep(SHORT_LEASE).await;
    assert!(lease.holds(5, sent + MOMENT, awake, WITHIN));
}
