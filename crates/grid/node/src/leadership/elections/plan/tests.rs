//! Tests of which replica campaigns when, using tables of inputs and a model of three voters.

use super::*;

const LEASE: Duration = Duration::from_millis(500);
const LEADER: NodeId = NodeId(1);

fn ms(ms: u64) -> Duration {
    Duration::from_millis(ms)
}

fn follower(group: u32, heard: Instant) -> Follower {
    Follower {
        group: GroupId(group),
        leader: Some(LEADER),
        heard: Some(heard),
        spoke: Some(heard),
        lease: LEASE,
        promised_until: Some(heard + LEASE),
        patience: LEASE,
        round_trip: Duration::ZERO,
        voted: None,
    }
}

fn first(_: GroupId, _: &dyn Fn(NodeId) -> bool) -> Option<usize> {
    Some(0)
}

/// Polls on the requested schedule until a replica campaigns. Returns the elapsed time and the campaigning groups.
fn campaigns(
    watch: &mut FailureDetector,
    followers: &[Follower],
    from: Instant,
    rank: usize,
) -> (Duration, Vec<(GroupId, Reason)>) {
    let mut now = from;
    loop {
        let poll = watch.poll(followers, |_, _| Some(rank), now);
        if !poll.campaign.is_empty() {
            return (now.saturating_duration_since(from), poll.campaign);
        }
        now = poll.next.expect("another poll is scheduled");
    }
}

#[tokio::test]
async fn a_replica_campaigns_when_its_lease_expires_and_the_others_in_order() {
    let start = Instant::now();
    let followers = [follower(1, start - ms(20))];
    for (rank, at) in [(0, 480), (1, 630), (2, 780)] {
        let mut watch = FailureDetector::new(start);
        watch.hint(LEADER, Reason::Connection, start);
        let campaigned = campaigns(&mut watch, &followers, start, rank);
        assert_eq!(campaigned, (ms(at), vec![(GroupId(1), Reason::Connection)]), "turn {rank}");
    }
}

#[tokio::test]
async fn only_a_broken_connection_is_acted_on_when_a_short_promise_ends() {
    let start = Instant::now();
    let followers = [Follower { promised_until: Some(start + ms(150)), ..follower(1, start) }];
    for (reason, at) in [(Reason::Connection, 150), (Reason::Silence, 500)] {
        let mut watch = FailureDetector::new(start);
        watch.hint(LEADER, reason, start);
        assert_eq!(campaigns(&mut watch, &followers, start, 0).0, ms(at), "{reason:?}");
    }
}

#[tokio::test]
async fn on_a_slow_network_silence_and_turns_are_longer_but_a_broken_connection_counts_at_once() {
    let start = Instant::now();
    let followers = [Follower { patience: ms(1_100), round_trip: ms(500), ..follower(1, start) }];
    for (reason, rank, at) in
        [(Reason::Silence, 0, 1_100), (Reason::Connection, 0, 500), (Reason::Connection, 1, 1_650)]
    {
        let mut watch = FailureDetector::new(start);
        watch.hint(LEADER, reason, start);
        assert_eq!(campaigns(&mut watch, &followers, start, rank).0, ms(at), "{reason:?}, turn {rank}");
    }
}

#[tokio::test]
async fn without_a_hint_only_a_silence_for_all_groups_counts() {
    let start = Instant::now();
    // One group is silent but its peer is not: that case is left to Raft's own timeout.
    let mut watch = FailureDetector::new(start);
    let poll = watch.poll(&[follower(1, start - ms(700)), follower(2, start)], first, start);
    assert_eq!(poll, PollResult { next: Some(start + ms(600)), ..PollResult::default() });
    let mut watch = FailureDetector::new(start);
    let (at, campaigned) = campaigns(&mut watch, &[follower(1, start - ms(60)), follower(2, start)], start, 0);
    assert_eq!(at, ms(600));
    assert_eq!(campaigned, vec![(GroupId(1), Reason::Silence), (GroupId(2), Reason::Silence)]);
}

#[tokio::test]
async fn a_message_from_the_leader_refutes_a_hint() {
    let start = Instant::now();
    let mut watch = FailureDetector::new(start);
    watch.hint(LEADER, Reason::Connection, start);
    let now = start + ms(400);
    assert_eq!(watch.poll(&[follower(1, start - ms(200)), follower(2, now)], first, now).campaign, vec![]);
    assert!(watch.hints.is_empty());
    // A message that was in flight when the connection broke does not refute the hint.
    let mut watch = FailureDetector::new(start);
    watch.hint(LEADER, Reason::Connection, start);
    watch.poll(&[follower(1, start + ms(10))], first, now);
    assert!(!watch.hints.is_empty());
}

#[tokio::test]
async fn waking_a_parked_replica_does_not_refute_a_hint() {
    let start = Instant::now();
    let mut watch = FailureDetector::new(start);
    watch.connected(LEADER, Incarnation(1), start);
    watch.hint(LEADER, Reason::Connection, start);
    let awake = follower(1, start);
    assert!(watch.poll(&[awake], first, start + ms(360)).campaign.is_empty());
    // The probe of the leader's peer failed: this replica campaigns immediately, and the other one still does when its
    // lease expires.
    watch.orphaned(GroupId(2), LEADER, Reason::Connection, start + ms(360));
    let woken = Follower { spoke: Some(start - ms(9000)), ..follower(2, start + ms(360)) };
    assert_eq!(watch.poll(&[awake, woken], first, start + ms(360)).campaign, [(GroupId(2), Reason::Connection)]);
    let led = Follower { leader: Some(NodeId(2)), ..follower(2, start + ms(380)) };
    let campaigned = campaigns(&mut watch, &[awake, led], start + ms(380), 0);
    assert_eq!(campaigned, (ms(120), vec![(GroupId(1), Reason::Connection)]));
}

#[tokio::test]
async fn a_false_alarm_extends_the_silence_timeout() {
    let start = Instant::now();
    let mut watch = FailureDetector::new(start);
    watch.connected(LEADER, Incarnation(1), start);
    watch.hint(LEADER, Reason::Silence, start);
    watch.mark_alive(LEADER, start + ms(300));
    watch.hint(LEADER, Reason::Silence, start + ms(400));
    assert_eq!(campaigns(&mut watch, &[follower(1, start + ms(400))], start + ms(400), 0).0, LEASE * 2);
    // A broken connection indicates a crash, so the longer timeout for silence does not apply.
    let mut watch = FailureDetector::new(start);
    watch.connected(LEADER, Incarnation(1), start);
    watch.hint(LEADER, Reason::Silence, start);
    watch.mark_alive(LEADER, start + ms(300));
    watch.hint(LEADER, Reason::Silence, start + ms(400));
    watch.hint(LEADER, Reason::Connection, start + ms(400));
    assert_eq!(campaigns(&mut watch, &[follower(1, start + ms(400))], start + ms(400), 0).0, LEASE);
    // A peer that really was unreachable and has returned is not a false alarm.
    let mut watch = FailureDetector::new(start);
    watch.connected(LEADER, Incarnation(1), start);
    watch.hint(LEADER, Reason::Silence, start);
    watch.mark_alive(LEADER, start + ms(1300));
    watch.hint(LEADER, Reason::Silence, start + ms(1400));
    assert_eq!(campaigns(&mut watch, &[follower(1, start + ms(1400))], start + ms(1400), 0).0, LEASE);
    // Nor is a peer that this node could not reach right after its own start.
    let mut watch = FailureDetector::new(start);
    watch.hint(LEADER, Reason::Silence, start);
    watch.connected(LEADER, Incarnation(1), start + ms(300));
    assert_eq!((watch.timeout(LEADER, LEASE, LEASE, start + ms(400)), watch.hints.len()), (LEASE, 0));
}

#[tokio::test]
async fn a_peer_that_restarts_immediately_has_lost_its_leaderships() {
    let start = Instant::now();
    let mut watch = FailureDetector::new(start);
    watch.connected(LEADER, Incarnation(1), start);
    watch.hint(LEADER, Reason::Connection, start);
    watch.connected(LEADER, Incarnation(2), start + ms(200));
    let campaigned = campaigns(&mut watch, &[follower(1, start)], start + ms(200), 0);
    assert_eq!(campaigned, (ms(300), vec![(GroupId(1), Reason::Connection)]));
    // A further connection to the restarted peer does not refute the hint, and is not a false alarm.
    watch.connected(LEADER, Incarnation(2), start + ms(600));
    assert_eq!(watch.timeout(LEADER, LEASE, LEASE, start + ms(600)), ms(500));
    assert!(watch.hints.contains_key(&LEADER));
    // The peer is killed again: the hint restarts now and does not expire with the first one.
    watch.hint(LEADER, Reason::Connection, start + ms(2_900));
    let campaigned = campaigns(&mut watch, &[follower(1, start + ms(2_900))], start + ms(2_900), 0);
    assert_eq!(campaigned, (ms(500), vec![(GroupId(1), Reason::Connection)]));
}

#[tokio::test]
async fn a_stalled_node_waits_for_heartbeats_first() {
    let start = Instant::now();
    let mut watch = FailureDetector::new(start);
    let followers = [follower(1, start)];
    assert_eq!(watch.poll(&followers, first, start).next, Some(start + ms(600)));
    // This process was suspended for ten seconds, so it cannot have received any messages.
    let now = start + ms(10_000);
    assert_eq!(watch.poll(&followers, first, now), PollResult { next: Some(now + ms(250)), ..PollResult::default() });
    assert!(watch.hints.is_empty());
    // It now finds that the other peers closed their connections in the meantime.
    watch.hint(LEADER, Reason::Connection, now);
    assert_eq!(campaigns(&mut watch, &followers, now + ms(1), 0).0, ms(249));
    assert_eq!(watch.poll(&[follower(1, now + ms(260))], first, now + ms(270)).campaign, vec![]);
}

#[tokio::test]
async fn a_replica_retries_while_leases_hold_and_waits_during_an_election() {
    let start = Instant::now();
    let mut watch = FailureDetector::new(start);
    watch.hint(LEADER, Reason::Connection, start);
    let silent = [follower(1, start)];
    assert_eq!(campaigns(&mut watch, &silent, start, 0).0, ms(500));
    assert_eq!(campaigns(&mut watch, &silent, start + ms(501), 0).0, ms(19), "the other voters' leases expire later");
    // A vote was cast, for this replica or another.
    let voted = [Follower { leader: None, voted: Some(start + ms(530)), ..silent[0] }];
    assert_eq!(campaigns(&mut watch, &voted, start + ms(531), 0).0, ms(199));
    // A leader was elected: only its heartbeats need monitoring.
    let led = [Follower { leader: Some(NodeId(2)), ..follower(1, start + ms(740)) }];
    let poll = watch.poll(&led, first, start + ms(741));
    assert_eq!(poll, PollResult { next: Some(start + ms(1340)), ..PollResult::default() });
    assert!(watch.orphans.is_empty());
}

#[tokio::test]
async fn without_leases_a_replica_campaigns_immediately() {
    let start = Instant::now();
    let mut watch = FailureDetector::new(start);
    watch.orphaned(GroupId(1), LEADER, Reason::Gossip, start);
    // The replica has just been woken, which counts as contact with the leader.
    let woken = [follower(1, start)];
    assert_eq!(campaigns(&mut watch, &woken, start, 0), (ms(0), vec![(GroupId(1), Reason::Gossip)]));
    let led = [Follower { leader: Some(NodeId(2)), ..woken[0] }];
    assert_eq!(watch.poll(&led, first, start + ms(30)).campaign, vec![]);
}

#[tokio::test]
async fn a_failed_election_doubles_the_timeout() {
    let start = Instant::now();
    let mut watch = FailureDetector::new(start);
    watch.hint(LEADER, Reason::Connection, start);
    let (mut voted, mut timeout) = (start + campaigns(&mut watch, &[follower(1, start)], start, 0).0, Vec::new());
    while timeout.len() < 3 {
        let split = [Follower { leader: None, voted: Some(voted), ..follower(1, start) }];
        let (after, _) = campaigns(&mut watch, &split, voted, 0);
        timeout.push(after);
        voted += after;
    }
    assert_eq!(timeout, [ms(200), ms(400), ms(800)]);
}

#[tokio::test]
async fn polling_continues_without_a_leader_or_a_local_candidate() {
    let start = Instant::now();
    let mut watch = FailureDetector::new(start);
    let leaderless = [Follower { leader: None, heard: None, voted: Some(start), ..follower(1, start) }];
    assert_eq!(
        watch.poll(&leaderless, first, start),
        PollResult { next: Some(start + MAX_POLL_INTERVAL), ..PollResult::default() }
    );
    let silent = [follower(1, start)];
    let now = start + ms(600);
    assert_eq!(
        watch.poll(&silent, |_, _| None, now),
        PollResult { silent: vec![LEADER], next: Some(now + MAX_POLL_INTERVAL), ..PollResult::default() }
    );
}

#[tokio::test]
async fn campaigns_back_off_when_no_candidate_can_win() {
    let start = Instant::now();
    let mut watch = FailureDetector::new(start);
    let (mut now, mut times) = (start, 0);
    while now < start + ms(10_000) {
        watch.hint(LEADER, Reason::Connection, now);
        let poll = watch.poll(&[follower(1, start)], first, now);
        times += poll.campaign.len();
        now = poll.next.expect("another poll is scheduled");
    }
    assert!((15..40).contains(&times), "{times}");
}

#[test]
fn live_peers_that_may_lead_campaign_first_in_placement_order() {
    let order = |order: [(u64, bool, bool); 4]| {
        let all = order.map(|(node, alive, may_lead)| Candidate { node: NodeId(node), alive, may_lead });
        [1, 2, 3, 4, 5].map(|node| rank_of(NodeId(node), &all))
    };
    let all = order([(1, true, true), (2, true, true), (3, true, true), (4, true, true)]);
    assert_eq!(all, [Some(0), Some(1), Some(2), Some(3), None]);
    // A node always counts itself as alive, even if it is suspected.
    let some = order([(1, false, true), (2, true, false), (3, true, true), (4, true, true)]);
    assert_eq!(some, [Some(0), Some(2), Some(0), Some(1), None]);
}
