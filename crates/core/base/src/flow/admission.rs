//! The client admission policy: how many requests of one stream run concurrently.
//!
//! A peer that accepts more than its CPUs can handle answers nothing: heartbeats queue behind requests, leaders lose
//! their leases, and every write is refused. So fewer requests run while the peer is overloaded. None is refused; the
//! rest wait in the network as backpressure. The share is halved and then grows in small steps, like TCP's congestion
//! window.

/// The share at which a stream may use its whole limit.
pub(super) const FULL_SHARE: usize = 1024;
/// This many requests always run, since some may be waiting for a partition that is unavailable.
const MIN_ADMITTED: usize = 32;

/// The share after one tick.
pub(super) fn next_share(share: usize, overloaded: bool) -> usize {
    let next = if overloaded { share / 2 } else { share + share / 8 + 1 };
    next.clamp(1, FULL_SHARE)
}

/// How many of `limit` requests run at this share.
pub(super) fn admitted(share: usize, limit: usize) -> usize {
    (limit * share / FULL_SHARE).max(MIN_ADMITTED).min(limit)
}

#[cfg(test)]
mod tests {
    use crate::flow::FlowControl;
    use std::time::Duration;

    #[test]
    fn fewer_requests_run_while_ticks_are_late_but_always_some() {
        let (flow, late) = (FlowControl::default(), Duration::from_millis(200));
        assert_eq!(flow.admitted(4096), 4096);
        (0..3).for_each(|_| flow.on_tick(late));
        assert_eq!(flow.admitted(4096), 512);
        (0..20).for_each(|_| flow.on_tick(late));
        assert_eq!((flow.admitted(4096), flow.admitted(8)), (32, 8));
        let ticks = (1..100).find(|_| {
            flow.on_tick(Duration::ZERO);
            flow.admitted(4096) == 4096
        });
        assert!(ticks.is_some_and(|ticks| ticks > 20), "recovery takes a few seconds: {ticks:?}");
    }
}
