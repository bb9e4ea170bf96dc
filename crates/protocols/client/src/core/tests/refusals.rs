//! Calls on a stream whose credentials are refused.

use super::*;

fn revoked() -> Error {
    Error::new(Code::Unauthorized, "the token was revoked").remedy("create another")
}

/// Ends one stream after another with these errors, and returns the call's error. `true`: the stream was open.
fn error_after(op: Op, endings: &[(Error, bool)]) -> Error {
    let mut now = start();
    let mut core = core(Arc::new(Dice(AtomicU64::new(1))), now);
    core.submit(1, call(op, now + Duration::from_secs(60)), now);
    for (error, connected) in endings {
        now += Duration::from_millis(200);
        core.tick(now);
        let sent = core.take_effects().into_iter().find_map(|effect| match effect {
            Effect::Send { lane, epoch, .. } => Some((lane, epoch)),
            _ => None,
        });
        let (lane, epoch) = sent.expect("an attempt");
        core.lane_down(&lane, epoch, error, *connected, now);
    }
    let answer = core.take_effects().into_iter().find_map(|effect| match effect {
        Effect::Answer { outcome, .. } => outcome.err(),
        _ => None,
    });
    answer.expect("the call fails without another attempt")
}

#[tokio::test]
async fn a_refusal_is_final_unless_a_write_may_have_been_applied() {
    let get = || Op::Get { map: "m".into(), key: Bytes::from_static(b"k") };
    let lost = || Error::new(Code::PeerUnreachable, "connection reset");
    assert_eq!(error_after(get(), &[(revoked(), true)]), revoked());
    assert_eq!(error_after(get(), &[(lost(), true), (revoked(), false)]), revoked());
    assert_eq!(error_after(put("k", 1), &[(revoked(), false)]), revoked());
    assert_eq!(error_after(put("k", 1), &[(lost(), false), (revoked(), false)]), revoked());
    for endings in [vec![(revoked(), true)], vec![(lost(), true), (revoked(), false)]] {
        let error = error_after(put("k", 1), &endings);
        assert_eq!((error.code, error.what), (Code::OutcomeUnknown, revoked().what));
    }
}

#[tokio::test]
async fn a_refused_refresh_is_not_repeated() {
    let now = start();
    let mut core = core(Arc::new(Dice(AtomicU64::new(1))), now);
    let refreshes = |core: &mut Core, seconds| {
        core.tick(now + Duration::from_secs(seconds));
        core.take_effects().iter().any(|effect| matches!(effect, Effect::Refresh { .. }))
    };
    core.on_placement(None, now);
    assert!(refreshes(&mut core, 5));
    core.on_placement_refused(now + Duration::from_secs(5));
    assert!(!refreshes(&mut core, 10));
}
