//! Tests the retry loop on a paused clock, with attempts that fail as scripted.

use super::*;
use crate::driver::RoutingView;
use crate::security::Dialer;
use crate::{ClientConfig, ConnectOptions};
use keystead_net::memory::MemoryNetwork;
use parking_lot::RwLock;
use std::sync::Arc;

const SECOND: Duration = Duration::from_secs(1);

#[derive(Clone, Copy)]
enum Step {
    Fails(Stage, Code),
    Hangs,
}
use Step::{Fails, Hangs};

const DOWN: Step = Fails(Stage::Unsent, Code::PeerUnreachable);
const STARTING: Step = Fails(Stage::Sent, Code::NotReady);
const REFUSES: Step = Fails(Stage::Sent, Code::Unauthorized);

fn read(order: Order<'_>) -> Policy<'_> {
    Policy::read(Instant::now() + 16 * SECOND, order, Timeout::Fixed(SECOND))
}

/// Calls the peers `a`, `b` and `c`, which answer once the script has ended. Returns the attempts and the error.
async fn turns(policy: Policy<'_>, script: &[Step]) -> (Vec<Turn>, Option<Code>) {
    let view = RoutingView { boundaries: Vec::new(), peers: ["a", "b", "c"].map(Peer::from).to_vec() };
    let (view, config) = (Arc::new(RwLock::new(view)), ClientConfig::default());
    let dialer = Dialer::new(Arc::new(MemoryNetwork::default()), &ConnectOptions::default(), &config, view.clone());
    let peers = Peers::new(dialer.expect("a dialer"), view, None, &config, None);
    let mut turns = Vec::new();
    let attempt = |turn| {
        let step = script.get(turns.len()).copied();
        turns.push(turn);
        async move {
            match step {
                Some(Fails(stage, code)) => Err(Failure { stage, error: Box::new(Error::new(code, "scripted")) }),
                Some(Hangs) => std::future::pending().await,
                None => Ok(()),
            }
        }
    };
    let error = peers.call(policy, attempt).await.err();
    (turns, error.map(|error| error.code))
}

async fn assert_call(policy: Policy<'_>, script: &[Step], asked: &str, error: Option<Code>) {
    let (turns, found) = turns(policy, script).await;
    assert_eq!((&*turns.iter().map(|turn| &*turn.peer).collect::<String>(), found), (asked, error));
}

#[tokio::test(start_paused = true)]
async fn a_read_goes_round_the_peers_until_an_answer_or_a_final_error() {
    for order in [Order::Rounds, Order::Turns] {
        assert_call(read(order), &[DOWN, Hangs, STARTING], "abca", None).await;
        assert_call(read(order), &[Hangs, REFUSES], "ab", Some(Code::Unauthorized)).await;
    }
}

#[tokio::test(start_paused = true)]
async fn calls_that_share_a_position_stay_with_the_peer_that_answered() {
    let position = AtomicUsize::new(0);
    assert_call(read(Order::Shared(&position)), &[DOWN], "ab", None).await;
    assert_call(read(Order::Shared(&position)), &[], "b", None).await;
}

#[tokio::test(start_paused = true)]
async fn a_round_is_finished_after_the_deadline_and_reports_the_preferred_error() {
    let late = |order| Policy { deadline: Instant::now(), ..read(order) };
    let script = [Fails(Stage::Sent, Code::NoMajority), DOWN, DOWN];
    assert_call(late(Order::Turns), &script, "a", Some(Code::NoMajority)).await;
    assert_call(late(Order::Rounds), &script, "abc", Some(Code::PeerUnreachable)).await;
    let keeping = Policy { keeps: |earlier, _| earlier.code == Code::NoMajority, ..late(Order::Rounds) };
    assert_call(keeping, &script, "abc", Some(Code::NoMajority)).await;
}

#[tokio::test(start_paused = true)]
async fn a_refused_write_has_an_unknown_outcome_only_after_an_attempt_that_may_have_run() {
    let write = || Policy { delivery: Delivery::Stamped { remedy: "" }, ..read(Order::Turns) };
    assert_call(write(), &[Hangs], "ab", None).await;
    assert_call(write(), &[DOWN, STARTING, REFUSES], "abc", Some(Code::Unauthorized)).await;
    assert_call(write(), &[Hangs, STARTING, REFUSES], "abc", Some(Code::OutcomeUnknown)).await;
}

#[tokio::test(start_paused = true)]
async fn an_at_most_once_call_is_repeated_only_if_it_has_not_run() {
    let change = || Policy { delivery: Delivery::AtMostOnce { remedy: "" }, ..read(Order::Turns) };
    assert_call(change(), &[DOWN, STARTING], "aba", None).await;
    for lost in [Hangs, Fails(Stage::Sent, Code::PeerUnreachable), Fails(Stage::Sent, Code::DeadlineExceeded)] {
        assert_call(change(), &[DOWN, lost], "ab", Some(Code::OutcomeUnknown)).await;
    }
}

#[tokio::test(start_paused = true)]
async fn a_peer_without_the_service_ends_a_call_only_when_all_are_like_it() {
    let lacks = Fails(Stage::Unsupported, Code::ProtocolMismatch);
    let patient = || Policy { is_final: |_, _| false, ..read(Order::Turns) };
    assert_call(patient(), &[lacks, lacks, DOWN, lacks], "abcab", None).await;
    assert_call(patient(), &[lacks, lacks, lacks], "abc", Some(Code::ProtocolMismatch)).await;

    let lacks = Fails(Stage::Unsent, Code::ProtocolMismatch);
    let probe = || Policy::probe(Instant::now() + SECOND, Order::Turns, Timeout::PerStep);
    assert_call(probe(), &[lacks, lacks], "abc", None).await;
    assert_call(probe(), &[lacks, lacks, lacks], "abc", Some(Code::ProtocolMismatch)).await;
    assert_call(probe(), &[REFUSES], "a", Some(Code::Unauthorized)).await;
}

#[tokio::test(start_paused = true)]
async fn each_attempt_is_given_its_part_of_the_deadline() {
    let cases = [
        (Timeout::Share { at_most: Duration::MAX }, [8, 4, 4]),
        (Timeout::Share { at_most: 6 * SECOND }, [6, 5, 5]),
        (Timeout::Doubling { first: 4 * SECOND }, [4, 8, 4]),
    ];
    for (timeout, expected) in cases {
        let (turns, _) = turns(Policy { timeout, ..read(Order::Rounds) }, &[Hangs, Hangs]).await;
        let given: Vec<_> = turns.iter().map(|turn| turn.within.as_secs_f64().round() as u64).collect();
        assert_eq!(given, expected);
    }
}

#[test]
fn a_minimum_backoff_of_zero_still_grows() {
    let view = Arc::new(RwLock::new(RoutingView { boundaries: Vec::new(), peers: Vec::new() }));
    let config = ClientConfig { backoff_min: Duration::ZERO, ..ClientConfig::default() };
    let dialer = Dialer::new(Arc::new(MemoryNetwork::default()), &ConnectOptions::default(), &config, view.clone());
    let peers = Peers::new(dialer.expect("a dialer"), view, None, &config, None);
    assert_eq!(peers.backoff().delay(20), config.backoff_max);
}
