//! Tests that the client leaves a silent leader but not a slow one, and that timeouts grow after an attempt times out.

use super::*;

pub(super) fn ms(ms: u64) -> Duration {
    Duration::from_millis(ms)
}

/// Runs every tick that is due up to `until` and returns the effects.
pub(super) fn run(core: &mut Core, until: Instant) -> Vec<Effect> {
    let mut effects = core.take_effects();
    while let Some(at) = core.next_wakeup().filter(|at| *at <= until) {
        core.tick(at);
        effects.extend(core.take_effects());
    }
    effects
}

fn refreshed(effects: &[Effect]) -> Vec<&str> {
    let mut peers = Vec::new();
    for effect in effects {
        if let Effect::Refresh { peer, .. } = effect {
            peers.push(&**peer);
        }
    }
    peers
}

#[tokio::test]
async fn a_silent_leader_is_left_for_that_of_a_later_term_with_the_same_numbers() {
    let now = start();
    let mut core = core(Arc::new(Dice(AtomicU64::new(1))), now);
    let deadline = now + Duration::from_secs(10);
    core.submit(1, call(put("k", 1), deadline), now);
    core.submit(2, call(put("k", 2), deadline), now);
    assert_eq!(sends(&mut core).len(), 2);
    assert_eq!(refreshed(&run(&mut core, now + ms(299))), [] as [&str; 0]);
    assert_eq!(refreshed(&run(&mut core, now + ms(300))), ["b"], "another peer is asked");
    // There is no new leader yet, so the client stays with the known one and refreshes again.
    core.on_placement(Some(table("a", 1)), now + ms(301));
    let effects = run(&mut core, now + ms(500));
    assert!(!effects.iter().any(|effect| matches!(effect, Effect::Send { .. } | Effect::Close { .. })), "{effects:?}");
    assert_eq!(refreshed(&effects), ["b"]);
    core.on_placement(Some(table("b", 2)), now + ms(501));
    let moved: Vec<_> =
        sends(&mut core).into_iter().map(|(lane, _, request)| (lane.0.to_string(), number(&request))).collect();
    assert_eq!(moved, [("b".to_owned(), 1), ("b".to_owned(), 2)]);
}

#[tokio::test]
async fn a_leader_that_is_only_slow_keeps_its_requests() {
    let now = start();
    let mut core = core(Arc::new(Dice(AtomicU64::new(1))), now);
    let deadline = now + Duration::from_secs(10);
    let mut in_flight = Vec::new();
    for step in 0..20 {
        let at = now + ms(200 * step);
        let effects = run(&mut core, at);
        assert_eq!(refreshed(&effects), [] as [&str; 0], "something comes all the time");
        core.submit(step + 1, call(put("k", step), deadline), at);
        in_flight.extend(sends(&mut core));
        // Keep four requests queued.
        if in_flight.len() > 4 {
            let (lane, wire_id, _) = in_flight.remove(0);
            core.on_reply(&lane, wire_id, Ok(written()), at);
        } else if step > 0 {
            core.on_reply(&in_flight[0].0, 0, Ok(written()), at);
        }
        // A placement names another leader, but the old one still replies and would redirect.
        core.on_placement(Some(table("b", 2)), at);
        core.on_placement(Some(table("a", 3 + step)), at);
        assert!(sends(&mut core).is_empty());
    }
}

#[tokio::test]
async fn each_attempt_that_takes_too_long_gives_the_next_twice_the_time() {
    let now = start();
    let mut core = core(Arc::new(Dice(AtomicU64::new(1))), now);
    core.submit(1, call(put("k", 1), now + Duration::from_secs(60)), now);
    let mut at = now;
    let mut times = Vec::new();
    while times.len() < 4 {
        for (lane, wire_id, request) in sends(&mut core) {
            times.push(request.deadline_ms);
            at += ms(u64::from(request.deadline_ms));
            core.on_reply(&lane, wire_id, Err(Error::new(Code::DeadlineExceeded, "a long line")), at);
        }
        at = core.next_wakeup().expect("it tries again").max(at);
        core.tick(at);
    }
    assert_eq!(times, [1_000, 2_000, 4_000, 8_000]);
}

#[tokio::test]
async fn a_stream_on_which_replies_come_is_not_closed_for_one_that_does_not() {
    let now = start();
    let mut core = core(Arc::new(Dice(AtomicU64::new(1))), now);
    core.submit(1, call(put("k", 1), now + Duration::from_secs(60)), now);
    let (lane, ..) = sends(&mut core).remove(0);
    let mut effects = Vec::new();
    for step in 1..=20 {
        let at = now + ms(100 * step);
        core.on_reply(&lane, 0, Ok(written()), at);
        core.tick(at);
        effects.extend(core.take_effects());
    }
    assert!(!effects.iter().any(|effect| matches!(effect, Effect::Close { .. })), "{effects:?}");
    let again =
        effects.iter().any(|effect| matches!(effect, Effect::Send { request, .. } if request.deadline_ms == 2_000));
    assert!(again, "it asks again, with more time: {effects:?}");
}

#[tokio::test]
async fn a_stream_that_is_silent_for_a_moment_at_an_attempts_end_is_not_closed() {
    let now = start();
    let mut core = core(Arc::new(Dice(AtomicU64::new(1))), now);
    core.submit(1, call(put("k", 1), now + Duration::from_secs(60)), now);
    let (lane, ..) = sends(&mut core).remove(0);
    core.on_reply(&lane, 0, Ok(written()), now + ms(900));
    let effects = run(&mut core, now + ms(1_600));
    assert!(!effects.iter().any(|effect| matches!(effect, Effect::Close { .. })), "{effects:?}");
    assert!(effects.iter().any(|effect| matches!(effect, Effect::Send { .. })), "it asks again: {effects:?}");
}

#[tokio::test]
async fn one_timeout_extends_the_timeout_of_later_requests() {
    let now = start();
    let mut core = core(Arc::new(Dice(AtomicU64::new(1))), now);
    let deadline = now + Duration::from_secs(60);
    core.submit(1, call(put("k", 1), deadline), now);
    let (lane, wire_id, _) = sends(&mut core).remove(0);
    // A write that may have reached a log fails with `OutcomeUnknown`, which still counts as a timeout.
    core.on_reply(&lane, wire_id, Err(Error::new(Code::OutcomeUnknown, "a long line")), now + ms(1_000));
    let times = |core: &mut Core, id: u64, key: &str, at: Instant| -> Vec<u32> {
        core.submit(id, call(put(key, 1), deadline), at);
        sends(core).iter().map(|(.., request)| request.deadline_ms).collect()
    };
    assert_eq!(times(&mut core, 2, "other", now + ms(1_001)), [2_000]);
    assert_eq!(times(&mut core, 3, "third", now + ms(9_000)).last(), Some(&1_000), "it is forgotten again");
}
