//! Tests that the client adds little to an overload.

use super::silence::{ms, run};
use super::*;
use keystead_base::flow::check_wait;

fn get(deadline: Instant) -> Call {
    call(Op::Get { map: "m".into(), key: Bytes::from_static(b"k") }, deadline)
}

fn shed() -> Error {
    check_wait(ms(60_000), 1, ms(1)).unwrap_err()
}

/// Has calls refused, which spends the budget. Returns how many attempts that took.
fn refuse_calls(core: &mut Core, calls: u64, now: Instant) -> u64 {
    let mut attempts = 0;
    for id in 1..=calls {
        core.submit(id, get(now + ms(10_000)), now);
    }
    for round in 0..10 {
        core.tick(now + ms(20 * round));
        for (lane, wire_id, _) in sends(core) {
            attempts += 1;
            core.on_reply(&lane, wire_id, Err(shed()), now + ms(20 * round));
        }
    }
    attempts
}

#[tokio::test]
async fn a_call_that_is_shed_with_all_its_time_fails_at_once() {
    let now = start();
    let mut core = core(Arc::new(Dice(AtomicU64::new(1))), now);
    assert_eq!((refuse_calls(&mut core, 100, now), core.pending.len()), (200, 0));
    assert_eq!((refuse_calls(&mut core, 100, now + ms(500)), core.pending.len()), (100, 0), "the budget is spent");
}

#[tokio::test]
async fn one_of_many_calls_gets_all_its_time_and_waits_while_the_queue_moves() {
    for (reply_after, is_resent) in [(10, true), (900, false)] {
        let now = start();
        let mut core = core(Arc::new(Dice(AtomicU64::new(1))), now);
        core.timing.attempt = ms(1_000);
        (1..=101).for_each(|id| core.submit(id, get(now + ms(10_000)), now));
        let sent = sends(&mut core);
        assert_eq!((sent[99].2.deadline_ms, sent[100].2.deadline_ms), (1_000, 9_500));
        for (lane, wire_id, _) in &sent[..100] {
            core.on_reply(lane, *wire_id, Ok(written()), now + ms(reply_after));
        }
        let effects = run(&mut core, now + ms(1_850));
        assert_eq!(effects.iter().any(|effect| matches!(effect, Effect::Send { .. })), is_resent);
    }
}

#[tokio::test]
async fn without_a_budget_only_a_later_term_causes_a_resend() {
    let now = start();
    let mut core = core(Arc::new(Dice(AtomicU64::new(1))), now);
    refuse_calls(&mut core, 100, now);
    let now = now + ms(500);
    core.submit(200, get(now + ms(10_000)), now);
    core.submit(201, get(now + ms(10_000)), now);
    let sent = sends(&mut core);
    assert_eq!(sent[0].2.deadline_ms, 9_500);
    core.on_reply(&sent[1].0, sent[1].1, Ok(written()), now + ms(100));
    let resends = |effects: Vec<Effect>| effects.iter().filter(|effect| matches!(effect, Effect::Send { .. })).count();
    assert_eq!(resends(run(&mut core, now + ms(5_000))), 0);
    core.on_placement(Some(table("b", 2)), now + ms(5_000));
    assert_eq!(resends(run(&mut core, now + ms(5_500))), 1);
}

/// One reply for every five calls, from a queue that drops what has expired.
#[tokio::test]
async fn resends_add_at_most_a_fifth_to_an_overload() {
    let begin = start();
    let mut core = core(Arc::new(Dice(AtomicU64::new(1))), begin);
    let (mut queue, mut attempts, calls) = (VecDeque::new(), 0, 30_000);
    for step in 0..calls / 5 + 2_000 {
        let now = begin + ms(10 * step);
        for id in (step * 5..step * 5 + 5).filter(|id| *id < calls) {
            core.submit(id + 1, get(now + ms(10_000)), now);
        }
        core.tick(now);
        for (lane, wire_id, request) in sends(&mut core) {
            attempts += 1;
            queue.push_back((lane, wire_id, now + ms(request.deadline_ms.into())));
        }
        while let Some((lane, wire_id, expires)) = queue.pop_front() {
            if now < expires {
                core.on_reply(&lane, wire_id, Ok(written()), now);
                break;
            }
            core.on_reply(&lane, wire_id, Err(Error::new(Code::DeadlineExceeded, "expired")), now);
        }
    }
    assert!(attempts <= calls + calls / 5, "{attempts} attempts");
}

#[tokio::test]
async fn a_call_that_was_shed_waits_on_a_silent_stream() {
    let now = start();
    let mut core = core(Arc::new(Dice(AtomicU64::new(1))), now);
    core.submit(1, get(now + ms(10_000)), now);
    let (lane, wire_id, _) = sends(&mut core).remove(0);
    core.on_reply(&lane, wire_id, Err(shed()), now);
    assert_eq!(sends(&mut core).len(), 1);
    assert!(run(&mut core, now + ms(9_000)).iter().all(|effect| matches!(effect, Effect::Refresh { .. })));
}

#[tokio::test]
async fn writes_behind_a_refused_one_are_resent_without_it() {
    let now = start();
    let mut core = core(Arc::new(Dice(AtomicU64::new(1))), now);
    refuse_calls(&mut core, 100, now);
    let now = now + ms(500);
    (201..=204).for_each(|id| core.submit(id, call(put("k", id), now + ms(10_000)), now));
    let sent = sends(&mut core);
    sent[..2].iter().for_each(|(lane, wire_id, _)| core.on_reply(lane, *wire_id, Err(shed()), now));
    assert!(sends(&mut core).is_empty(), "more refusals may be on their way");
    core.tick(now + ms(50));
    let chain = |(_, _, request): (_, _, Request)| (number(&request), request.stamp.unwrap().previous);
    let (third, fourth) = (number(&sent[2].2), number(&sent[3].2));
    assert_eq!(Vec::from_iter(sends(&mut core).into_iter().map(chain)), [(third, None), (fourth, Some(third))]);
}
