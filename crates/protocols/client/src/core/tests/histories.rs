//! Tests the core against a model of partitions that lose, delay, reject and reorder requests.
//!
//! Each write must run once, writes to a slot must run in order, and every call must complete.

use super::*;
use keystead_api::testing::World;
use proptest::prelude::*;

fn execute(world: &World, command: &Request) -> Result<ReplyBody> {
    world.execute(command)
}

/// Runs one random history and returns the number of executed writes. `impatient`: some calls have short deadlines, and
/// requests on a broken stream may still arrive late.
fn history(seed: u64, impatient: bool) -> usize {
    let dice = Arc::new(Dice(AtomicU64::new(seed | 1)));
    let mut now = start();
    let mut core = core(dice.clone(), now);
    let world = World::new();
    let (mut leader, mut term) = ("a", 1);
    let mut in_flight: Vec<(LaneKey, u64, u64, Request)> = Vec::new();
    let mut back: Vec<(LaneKey, u64, Result<Reply>)> = Vec::new();
    let mut late: Vec<Request> = Vec::new();
    let (mut answered, mut submitted, mut ok) = (0, 0, 0);
    // Long enough for the longest attempt with a lost reply to time out and be retried.
    for step in 0..6000u64 {
        now += Duration::from_millis(dice.below(8));
        let fault_free = step > 2000;
        if step < 1500 && dice.below(3) == 0 {
            submitted += 1;
            let key = ["p", "q", "r"][dice.below(3) as usize];
            let op = if dice.below(6) == 0 {
                let entry = |key: &'static str| (Bytes::from_static(key.as_bytes()), Value::i64(submitted as i64));
                Op::PutMany { map: "m".into(), entries: vec![entry(["p", "q"][dice.below(2) as usize]), entry("r")] }
            } else {
                put(key, submitted)
            };
            let time = if impatient && dice.below(2) == 0 { 10 + dice.below(90) } else { 600_000 };
            core.submit(submitted, call(op, now + Duration::from_millis(time)), now);
        }
        if !late.is_empty() && dice.below(4) == 0 {
            let request = late.swap_remove(dice.below(late.len() as u64) as usize);
            drop(execute(&world, &request));
        }
        if !fault_free && dice.below(60) == 0 {
            leader = if leader == "a" { "b" } else { "a" };
            term += 1;
        }
        // Deliver something, in order per stream.
        if !in_flight.is_empty() {
            let at = dice.below(in_flight.len() as u64) as usize;
            let lane = in_flight[at].0.clone();
            let at = in_flight.iter().position(|(of, ..)| *of == lane).expect("it is there");
            let (lane, _, wire_id, request) = in_flight.remove(at);
            let fault = if fault_free { 9 } else { dice.below(10) };
            let outcome = if &*lane.0 != leader {
                Err(Error::new(Code::NotLeader, "no").leader(leader))
            } else if fault == 0 {
                Err(Error::new(Code::NoLeader, "refused"))
            } else {
                let body = execute(&world, &request);
                if fault == 1 {
                    Err(Error::new(Code::OutcomeUnknown, "lost"))
                } else {
                    body.map(|body| Reply { body, served: Served::default() })
                }
            };
            if fault != 2 {
                back.push((lane, wire_id, outcome));
            }
        }
        if !back.is_empty() {
            let at = dice.below(back.len() as u64) as usize;
            let (lane, wire_id, outcome) = back.remove(at);
            core.on_reply(&lane, wire_id, outcome, now);
        }
        if !fault_free && dice.below(100) == 0 {
            let lane = (Peer::from(["a", "b"][dice.below(2) as usize]), LaneKind::Kv);
            let epoch = core.epochs.get(&lane).copied().unwrap_or(0);
            let broken: Vec<_> = in_flight.extract_if(.., |(of, ..)| *of == lane).collect();
            late.extend(broken.into_iter().map(|(.., request)| request).filter(|_| impatient));
            back.retain(|(of, ..)| *of != lane);
            core.lane_down(&lane, epoch, &Error::new(Code::PeerUnreachable, "broke"), true, now);
        }
        core.tick(now);
        for effect in core.take_effects() {
            match effect {
                Effect::Send { lane, epoch, wire_id, request } => in_flight.push((lane, epoch, wire_id, request)),
                Effect::Close { lane } => {
                    let broken: Vec<_> = in_flight.extract_if(.., |(of, ..)| *of == lane).collect();
                    late.extend(broken.into_iter().map(|(.., request)| request).filter(|_| impatient));
                    back.retain(|(of, ..)| *of != lane);
                }
                Effect::Refresh { .. } => core.on_placement(Some(table(leader, term)), now),
                Effect::AskTime { .. } => {}
                Effect::Answer { outcome, .. } => {
                    answered += 1;
                    ok += usize::from(outcome.is_ok());
                }
            }
        }
        if fault_free && answered == submitted {
            break;
        }
    }
    assert_eq!(answered, submitted, "every call is answered (seed {seed})");
    assert!(impatient || ok as u64 == submitted, "with enough time every write succeeds (seed {seed})");
    assert!(
        core.pending.is_empty() && core.slots.is_empty() && core.timers.is_empty(),
        "nothing is left (seed {seed})"
    );
    late.iter().for_each(|request| drop(execute(&world, request)));
    let executed = world.executed();
    let numbers: BTreeSet<(u64, u64)> = executed.iter().map(|(session, number, ..)| (*session, *number)).collect();
    assert_eq!(numbers.len(), executed.len(), "each once (seed {seed})");
    let mut last: BTreeMap<Bytes, u64> = BTreeMap::new();
    for (_, number, _, op) in &executed {
        let keys: Vec<Bytes> = match op {
            Op::PutMany { entries, .. } => entries.iter().map(|(key, _)| key.clone()).collect(),
            op => op.routing_key().cloned().into_iter().collect(),
        };
        for key in keys {
            let before = last.insert(key.clone(), *number);
            assert!(before.is_none_or(|before| before < *number), "order of {key:?} (seed {seed})");
        }
    }
    executed.len()
}

proptest! {
    #![proptest_config(ProptestConfig { cases: 64, ..ProptestConfig::default() })]
    #[test]
    fn whatever_happens_each_write_runs_once_and_in_order(seed: u64) {
        let runtime = tokio::runtime::Builder::new_current_thread().enable_time().build().expect("runtime");
        let ran = runtime.block_on(async { history(seed, false) });
        prop_assert!(ran > 100, "only {ran} writes");
    }

    #[test]
    fn an_abandoned_write_never_runs_after_a_later_write(seed: u64) {
        let runtime = tokio::runtime::Builder::new_current_thread().enable_time().build().expect("runtime");
        let ran = runtime.block_on(async { history(seed, true) });
        prop_assert!(ran > 100, "only {ran} writes");
    }
}
