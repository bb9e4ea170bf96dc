//! Tests of how the core routes, orders and retries calls.

mod histories;
mod overload;
mod refusals;
mod silence;

use super::*;
use bytes::Bytes;
use keystead_base::types::{AckLevel, GridId, HybridTime, Op, ReadLevel, ReplyBody, Served, Value, slot_of};
use keystead_wire::report::PlacementTable;
use std::sync::atomic::{AtomicU64, Ordering};

struct Dice(AtomicU64);

impl Dice {
    fn below(&self, n: u64) -> u64 {
        self.next_u64() % n
    }
}

impl Random for Dice {
    fn next_u64(&self) -> u64 {
        let mut x = self.0.load(Ordering::Relaxed);
        x ^= x << 13;
        x ^= x >> 7;
        x ^= x << 17;
        self.0.store(x, Ordering::Relaxed);
        x
    }
}

fn timing() -> Timing {
    Timing {
        attempt: Duration::from_secs(1),
        backoff_min: Duration::from_millis(10),
        backoff_max: Duration::from_millis(100),
    }
}

fn table(leader: &str, term: u64) -> PlacementTable {
    PlacementTable { grid: GridId(1), version: 1, partitions: vec![(0, leader.into(), term)] }
}

fn core(dice: Arc<Dice>, now: Instant) -> Core {
    let endpoints = vec![Peer::from("a"), Peer::from("b")];
    let time = GridTime::new(HybridTime::from_ms(1000), now);
    Core::new(timing(), dice, Routes::new(endpoints, table("a", 1)), time)
}

fn request(op: Op) -> Request {
    let (read, ack) = (ReadLevel::Linearizable, AckLevel::MajorityFsync);
    Request { affinity: None, op, read, ack, stamp: None, deadline_ms: 0 }
}

fn put(key: &str, value: u64) -> Op {
    let key = Bytes::copy_from_slice(key.as_bytes());
    Op::Put {
        map: "m".into(),
        key,
        value: Value::i64(value as i64),
        condition: Default::default(),
        previous: false,
        ttl_ms: None,
    }
}

fn call(op: Op, deadline: Instant) -> Call {
    let slot_of_key = |key: &Bytes| slot_of(key);
    let slot = slot_of_key(op.routing_key().expect("a key"));
    let others = match &op {
        Op::PutMany { entries, .. } => {
            let all: BTreeSet<Slot> = entries.iter().map(|(key, _)| slot_of_key(key)).collect();
            all.into_iter().filter(|other| *other != slot).collect()
        }
        _ => Vec::new(),
    };
    Call { request: request(op), slot, others, deadline }
}

fn sends(core: &mut Core) -> Vec<(LaneKey, u64, Request)> {
    let send = |effect| match effect {
        Effect::Send { lane, wire_id, request, .. } => Some((lane, wire_id, request)),
        _ => None,
    };
    core.take_effects().into_iter().filter_map(send).collect()
}

fn number(request: &Request) -> u64 {
    request.stamp.as_ref().expect("stamped").number
}

fn written() -> Reply {
    Reply { body: ReplyBody::Written { revision: 1, previous: None }, served: Served::default() }
}

fn start() -> Instant {
    Instant::now()
}

/// The final error of a call whose first attempt failed with `error` and whose second hit an unreachable peer.
fn error_after_unreachable_retry(op: Op, error: Error) -> Error {
    let now = start();
    let mut core = core(Arc::new(Dice(AtomicU64::new(1))), now);
    core.submit(1, call(op, now + Duration::from_secs(5)), now);
    let (lane, wire_id, _) = sends(&mut core).remove(0);
    core.on_reply(&lane, wire_id, Err(error), now);
    core.tick(now + Duration::from_secs(1));
    for effect in core.take_effects() {
        if let Effect::Send { lane, epoch, .. } = effect {
            let gone = Error::new(Code::PeerUnreachable, "connection refused");
            core.lane_down(&lane, epoch, &gone, true, now + Duration::from_secs(1));
        }
    }
    core.take_effects();
    core.pending.values_mut().for_each(|pending| pending.state = State::Waiting { until: now });
    core.tick(now + Duration::from_secs(6));
    let answer = core.take_effects().into_iter().find_map(|effect| match effect {
        Effect::Answer { outcome, .. } => outcome.err(),
        _ => None,
    });
    answer.expect("the call times out")
}

#[tokio::test]
async fn a_timed_out_call_reports_the_peers_error() {
    let missing = || Error::new(Code::NoMajority, "2 of 3 peers of partition 0 cannot be reached: n2, n3");
    let get = Op::Get { map: "m".into(), key: Bytes::from_static(b"k") };
    assert_eq!(error_after_unreachable_retry(get, missing()), missing());
    // The write's second attempt may have arrived, so the unknown outcome takes precedence.
    let write = error_after_unreachable_retry(put("k", 1), missing());
    assert_eq!(write.code, Code::OutcomeUnknown);
    assert!(write.what.contains("KS3013: 2 of 3 peers") && !write.what.contains("refused"), "{write}");
}

#[tokio::test]
async fn disk_full_is_final_after_half_of_the_deadline() {
    for (unsure, ends) in [(false, true), (true, false)] {
        let now = start();
        let mut core = core(Arc::new(Dice(AtomicU64::new(1))), now);
        core.submit(1, call(put("k", 1), now + Duration::from_secs(10)), now);
        let mut refuse = |code, at: u64| {
            let at = now + Duration::from_secs(at);
            core.tick(at);
            let (lane, wire_id, _) = sends(&mut core).remove(0);
            core.on_reply(&lane, wire_id, Err(Error::new(code, "no room")), at);
            core.pending.len()
        };
        let first = if unsure { Code::OutcomeUnknown } else { Code::DiskFull };
        assert_eq!(refuse(first, 0), 1, "another peer may have disk space");
        assert_eq!(refuse(Code::DiskFull, 4), 1);
        assert_eq!(refuse(Code::DiskFull, 6), usize::from(!ends), "unsure: {unsure}");
    }
}

/// The error that a call returns at its deadline.
fn at_the_end(core: &mut Core, id: u64, now: Instant) -> Error {
    core.take_effects();
    core.pending.values_mut().for_each(|pending| pending.state = State::Waiting { until: now });
    core.tick(now + Duration::from_secs(60));
    let answer = core.take_effects().into_iter().find_map(|effect| match effect {
        Effect::Answer { id: of, outcome } if of == id => outcome.err(),
        _ => None,
    });
    answer.expect("the call times out")
}

#[tokio::test]
async fn an_unknown_outcome_is_retried_at_another_peer() {
    for silent in [Code::OutcomeUnknown, Code::DeadlineExceeded] {
        let now = start();
        let mut core = core(Arc::new(Dice(AtomicU64::new(1))), now);
        core.submit(1, call(put("k", 1), now + Duration::from_secs(60)), now);
        let (lane, wire_id, first) = sends(&mut core).remove(0);
        assert_eq!(&*lane.0, "a");
        core.on_reply(&lane, wire_id, Err(Error::new(silent, "2 of 3 cannot be reached")), now);
        let later = now + Duration::from_secs(1);
        core.tick(later);
        let (lane, wire_id, again) = sends(&mut core).remove(0);
        assert_eq!((&*lane.0, number(&again)), ("b", number(&first)), "{silent}");
        core.on_reply(&lane, wire_id, Ok(written()), later);
    }
}

#[tokio::test]
async fn a_write_already_sent_elsewhere_is_not_reported_as_rejected() {
    let now = start();
    let mut core = core(Arc::new(Dice(AtomicU64::new(1))), now);
    let deadline = now + Duration::from_secs(5);
    core.submit(1, call(put("k", 1), deadline), now);
    core.take_effects();
    core.on_placement(Some(table("b", 2)), now);
    core.submit(2, call(put("k", 2), deadline), now);
    let (lane, wire_id, _) = sends(&mut core).remove(0);
    assert_eq!(&*lane.0, "b");
    let missing = |number| Error::new(Code::ResendFrom, "a write is missing").resend_from(number);
    core.on_reply(&lane, wire_id, Err(missing(1)), now);
    // The first write is resent to "b"; its outcome at "a" is unknown.
    core.tick(now + Duration::from_secs(1));
    for (lane, wire_id, _) in sends(&mut core) {
        core.on_reply(&lane, wire_id, Err(Error::new(Code::NoMajority, "2 of 3")), now + Duration::from_secs(1));
    }
    assert_eq!(at_the_end(&mut core, 1, now).code, Code::OutcomeUnknown);
}

#[tokio::test]
async fn rejecting_the_caller_does_not_hide_an_unknown_outcome() {
    for (second, said) in [(Code::ForeignGrid, Code::OutcomeUnknown), (Code::MapFull, Code::MapFull)] {
        let now = start();
        let mut core = core(Arc::new(Dice(AtomicU64::new(1))), now);
        core.submit(1, call(put("k", 1), now + Duration::from_secs(60)), now);
        let (lane, wire_id, _) = sends(&mut core).remove(0);
        core.on_reply(&lane, wire_id, Err(Error::new(Code::OutcomeUnknown, "lost")), now);
        core.tick(now + Duration::from_secs(1));
        let (lane, wire_id, _) = sends(&mut core).remove(0);
        core.on_reply(&lane, wire_id, Err(Error::new(second, "no")), now + Duration::from_secs(1));
        let answered = core
            .take_effects()
            .into_iter()
            .any(|effect| matches!(effect, Effect::Answer { id: 1, outcome: Err(error) } if error.code == said));
        assert!(answered, "{said}");
    }
}

#[tokio::test]
async fn not_leader_redirects_immediately_with_the_same_number() {
    let now = start();
    let mut core = core(Arc::new(Dice(AtomicU64::new(1))), now);
    core.submit(1, call(put("k", 1), now + Duration::from_secs(10)), now);
    let (lane, wire_id, first) = sends(&mut core).remove(0);
    assert_eq!(&*lane.0, "a");
    core.on_reply(&lane, wire_id, Err(Error::new(Code::NotLeader, "no").leader("c")), now);
    let (lane, second_id, second) = sends(&mut core).remove(0);
    assert_eq!(&*lane.0, "c");
    assert_ne!(second_id, wire_id);
    assert_eq!(number(&second), number(&first));
    assert_eq!(second.stamp.as_ref().map(|s| s.first_sent), first.stamp.as_ref().map(|s| s.first_sent));
    // The next call goes there straight away.
    core.submit(2, call(put("k", 2), now + Duration::from_secs(10)), now);
    let (lane, _, next) = sends(&mut core).remove(0);
    assert_eq!(&*lane.0, "c");
    let stamp = next.stamp.expect("stamped");
    assert_eq!((stamp.number, stamp.previous, stamp.lowest_unanswered), (2, Some(1), 1));
}

#[tokio::test]
async fn final_errors_are_answered_and_others_wait_for_a_pause() {
    let now = start();
    let mut core = core(Arc::new(Dice(AtomicU64::new(1))), now);
    core.submit(1, call(put("k", 1), now + Duration::from_secs(10)), now);
    let (lane, wire_id, _) = sends(&mut core).remove(0);
    core.on_reply(&lane, wire_id, Err(Error::new(Code::Overloaded, "full")), now);
    assert!(sends(&mut core).is_empty(), "a pause comes first");
    core.tick(core.next_wakeup().expect("a timer"));
    let (lane, wire_id, _) = sends(&mut core).remove(0);
    core.on_reply(&lane, wire_id, Err(Error::new(Code::WrongCodec, "no")), now);
    let effects = core.take_effects();
    assert!(matches!(&effects[..], [Effect::Answer { id: 1, outcome: Err(error) }] if error.code == Code::WrongCodec));
}

#[tokio::test]
async fn a_broken_stream_sends_everything_elsewhere_in_order() {
    let now = start();
    let mut core = core(Arc::new(Dice(AtomicU64::new(1))), now);
    for id in 1..=5 {
        core.submit(id, call(put("k", id), now + Duration::from_secs(10)), now);
    }
    let lane = sends(&mut core).remove(0).0;
    core.lane_down(&lane, 0, &Error::new(Code::PeerUnreachable, "gone"), true, now);
    let mut numbers = Vec::new();
    let mut at = now;
    while numbers.len() < 5 {
        core.tick(at);
        numbers.extend(sends(&mut core).into_iter().map(|(lane, _, request)| {
            assert_eq!(&*lane.0, "b");
            number(&request)
        }));
        at += Duration::from_millis(5);
    }
    assert_eq!(numbers, [1, 2, 3, 4, 5]);
}

#[tokio::test]
async fn a_write_is_unknown_only_if_it_may_have_been_sent() {
    let now = start();
    for (connected, code) in [(true, Code::OutcomeUnknown), (false, Code::DeadlineExceeded)] {
        let mut core = core(Arc::new(Dice(AtomicU64::new(1))), now);
        core.submit(1, call(put("k", 1), now + Duration::from_secs(3)), now);
        let answer = (0..3_100).find_map(|ms| {
            let at = now + Duration::from_millis(ms);
            core.tick(at);
            let effects = core.take_effects();
            effects.into_iter().find_map(|effect| match effect {
                Effect::Send { lane, epoch, .. } => {
                    core.lane_down(&lane, epoch, &Error::new(Code::PeerUnreachable, "gone"), connected, at);
                    None
                }
                Effect::Answer { outcome, .. } => Some(outcome.expect_err("no peer is reachable").code),
                _ => None,
            })
        });
        assert_eq!(answer, Some(code), "connected: {connected}");
    }
}

#[tokio::test]
async fn silence_ends_at_the_attempts_end_and_at_last_at_the_deadline() {
    let now = start();
    let mut core = core(Arc::new(Dice(AtomicU64::new(1))), now);
    core.submit(1, call(put("k", 1), now + Duration::from_secs(3)), now);
    assert_eq!(sends(&mut core).len(), 1);
    core.tick(now + Duration::from_millis(1499));
    assert!(sends(&mut core).is_empty());
    core.tick(now + Duration::from_millis(1500));
    let effects = core.take_effects();
    assert!(effects.iter().any(|effect| matches!(effect, Effect::Close { lane } if &*lane.0 == "a")), "{effects:?}");
    core.tick(now + Duration::from_secs(3));
    let unknown = core.take_effects().into_iter().any(
        |effect| matches!(effect, Effect::Answer { id: 1, outcome: Err(error) } if error.code == Code::OutcomeUnknown),
    );
    assert!(unknown);
    assert_eq!(core.next_wakeup().filter(|at| *at > now + Duration::from_secs(60)), None);
    assert!(core.pending.is_empty() && core.slots.is_empty() && core.timers.is_empty());
}

#[tokio::test]
async fn an_ended_session_is_reported_and_replaced() {
    let now = start();
    let mut core = core(Arc::new(Dice(AtomicU64::new(1))), now);
    core.submit(1, call(put("k", 1), now + Duration::from_secs(3)), now);
    let (lane, wire_id, first) = sends(&mut core).remove(0);
    core.on_reply(&lane, wire_id, Err(Error::new(Code::SessionEnded, "forgotten")), now);
    let effects = core.take_effects();
    assert!(
        matches!(&effects[..], [Effect::AskTime { .. }, Effect::Answer { outcome: Err(error), .. }] if error.code == Code::SessionEnded)
    );
    core.on_time(HybridTime::from_ms(900_000), now);
    core.submit(2, call(put("k", 2), now + Duration::from_secs(3)), now);
    let second = sends(&mut core).remove(0).2;
    let session = |request: &Request| request.stamp.as_ref().map(|stamp| stamp.session);
    assert_ne!(session(&first), session(&second));
    assert_eq!(number(&second), 1);
    let first_sent = second.stamp.as_ref().map(|stamp| stamp.first_sent.ms());
    assert_eq!(first_sent, Some(900_000), "a clock that stood still would end the next session as well");
}

#[tokio::test]
async fn first_sent_follows_replies_and_the_own_clock_but_stays_over_retries() {
    let now = start();
    let mut core = core(Arc::new(Dice(AtomicU64::new(1))), now);
    let first_sent = |request: &Request| request.stamp.as_ref().map(|stamp| stamp.first_sent.ms());
    core.submit(1, call(put("k", 1), now + Duration::from_secs(60)), now + Duration::from_millis(5));
    let (lane, wire_id, first) = sends(&mut core).remove(0);
    assert_eq!(first_sent(&first), Some(1005));
    let mut reply = written();
    reply.served.time = HybridTime::from_ms(5000);
    core.on_reply(&lane, wire_id, Ok(reply), now + Duration::from_millis(10));
    core.take_effects();
    core.submit(2, call(put("k", 2), now + Duration::from_secs(60)), now + Duration::from_millis(12));
    let (lane, wire_id, second) = sends(&mut core).remove(0);
    assert_eq!(first_sent(&second), Some(5002));
    core.on_reply(&lane, wire_id, Err(Error::new(Code::OutcomeUnknown, "?")), now + Duration::from_millis(500));
    core.tick(now + Duration::from_secs(1));
    let again = sends(&mut core).remove(0).2;
    assert_eq!((first_sent(&again), number(&again)), (Some(5002), number(&second)));
}

#[tokio::test]
async fn a_write_of_several_slots_waits_for_what_is_before_it_and_holds_what_is_after() {
    let now = start();
    let mut core = core(Arc::new(Dice(AtomicU64::new(1))), now);
    let deadline = now + Duration::from_secs(10);
    let entry = |key: &'static str| (Bytes::from_static(key.as_bytes()), Value::i64(0));
    core.submit(1, call(put("x", 1), deadline), now);
    let many = Op::PutMany { map: "m".into(), entries: vec![entry("y"), entry("x")] };
    core.submit(2, call(many, deadline), now);
    core.submit(3, call(put("y", 3), deadline), now);
    core.submit(4, call(put("x", 4), deadline), now);
    let mut order = Vec::new();
    let mut sent = sends(&mut core);
    while let Some((lane, wire_id, request)) = sent.first().cloned() {
        sent.remove(0);
        order.push(number(&request));
        core.on_reply(&lane, wire_id, Ok(written()), now);
        sent.extend(sends(&mut core));
    }
    assert_eq!(order, [1, 2, 3, 4]);
}

#[tokio::test]
async fn the_leader_that_is_named_is_asked_even_before_any_placement_is_known() {
    let now = start();
    let nothing = PlacementTable::default();
    let routes = Routes::new(vec![Peer::from("a"), Peer::from("b")], nothing);
    let time = GridTime::new(HybridTime::from_ms(1000), now);
    let mut core = Core::new(timing(), Arc::new(Dice(AtomicU64::new(1))), routes, time);
    core.submit(1, call(put("k", 1), now + Duration::from_secs(10)), now);
    let (lane, wire_id, _) = sends(&mut core).remove(0);
    core.on_reply(&lane, wire_id, Err(Error::new(Code::NotLeader, "no").leader("c")), now);
    assert_eq!(&*sends(&mut core).remove(0).0.0, "c");
}

#[tokio::test]
async fn a_leader_of_an_earlier_term_that_has_failed_is_not_asked_again_for_a_while() {
    let now = start();
    let mut core = core(Arc::new(Dice(AtomicU64::new(1))), now);
    let mut next = |id: u64, said: PlacementTable, at: Instant| {
        core.on_placement(Some(said), at);
        core.submit(id, call(put("k", id), at + Duration::from_secs(10)), at);
        let (mut lane, mut wire_id, _) = sends(&mut core).remove(0);
        let first = lane.0.to_string();
        if first == "a" {
            core.on_reply(&lane, wire_id, Err(Error::new(Code::OutcomeUnknown, "2 of 3")), at);
            core.tick(at + Duration::from_secs(1));
            (lane, wire_id, _) = sends(&mut core).remove(0);
        }
        let served = Served { term: 5, hops: 1, ..Served::default() };
        core.on_reply(&lane, wire_id, Ok(Reply { served, ..written() }), at + Duration::from_secs(1));
        first
    };
    assert_eq!(next(1, table("a", 1), now), "a");
    // Another peer replied in a later term, so placements from earlier terms are ignored.
    let soon = now + Duration::from_secs(2);
    assert_eq!(next(2, table("a", 1), soon), "b");
    assert_eq!(next(3, table("c", 5), soon), "c");
    assert_eq!(next(4, table("a", 1), soon), "c");
}

#[tokio::test]
async fn a_reply_from_another_partition_does_not_misroute_permanently() {
    let now = start();
    let mut core = core(Arc::new(Dice(AtomicU64::new(1))), now);
    let mut next = |id: u64, fails: bool, at: Instant| {
        core.on_placement(Some(table("a", 3)), at);
        core.submit(id, call(put("k", id), at + Duration::from_secs(10)), at);
        let (mut lane, mut wire_id, _) = sends(&mut core).remove(0);
        let first = lane.0.to_string();
        if fails {
            core.on_reply(&lane, wire_id, Err(Error::new(Code::OutcomeUnknown, "2 of 3")), at);
            core.tick(at + Duration::from_secs(1));
            (lane, wire_id, _) = sends(&mut core).remove(0);
        }
        let served = Served { term: 7, hops: 1, ..Served::default() };
        core.on_reply(&lane, wire_id, Ok(Reply { served, ..written() }), at);
        first
    };
    assert_eq!(next(1, false, now), "a");
    assert_eq!(next(2, true, now), "a", "the known leader has not failed");
    assert_eq!(next(3, false, now), "b");
    assert_eq!(next(4, false, now + Duration::from_secs(3)), "a", "not for ever");
}

#[tokio::test]
async fn a_late_reply_of_an_earlier_attempt_changes_nothing() {
    let now = start();
    let mut core = core(Arc::new(Dice(AtomicU64::new(1))), now);
    core.submit(1, call(put("k", 1), now + Duration::from_secs(10)), now);
    let (lane, first, _) = sends(&mut core).remove(0);
    core.on_reply(&lane, first, Err(Error::new(Code::NotLeader, "no").leader("b")), now);
    let (lane, second, _) = sends(&mut core).remove(0);
    core.on_reply(&lane, first, Err(Error::new(Code::WrongCodec, "late")), now);
    assert!(core.take_effects().is_empty());
    core.on_reply(&lane, second, Ok(written()), now);
    assert!(matches!(&core.take_effects()[..], [Effect::Answer { outcome: Ok(_), .. }]));
}
