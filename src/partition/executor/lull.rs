//! When to hand a leadership over that could as well stay a little longer. Its partition answers nobody for about
//! four commits: the last entries, the votes, the new leader's first entries. On a busy peer commits take ten times
//! as long in one moment as in another, and so would that pause. Pure.
//!
//! In: how long each batch of the node took. Out: whether now is a good moment. Never says no for longer
//! than [`PATIENCE`] on end, and is not asked by a leader that must not go on.

use crate::clock::Instant;
use std::time::Duration;

/// Commits that take no longer are quick, whatever is usual.
const QUICK: Duration = Duration::from_millis(10);
/// About so many batches make up what they take just now, and what they usually take.
const RECENT: u32 = 8;
const USUAL: u32 = 2048;
/// After so long without a batch the last ones say nothing.
const STALE: Duration = Duration::from_millis(500);
/// A good moment is waited for so long; then any will do, until there has been one.
const PATIENCE: Duration = Duration::from_secs(2);
/// Who has not asked for so long waits no more.
const FORGOTTEN: Duration = Duration::from_secs(10);

/// How a node's commits fare just now.
#[derive(Debug, Default)]
pub(super) struct Lull {
    recent: Duration,
    usual: Duration,
    batches: u32,
    last: Option<Instant>,
    /// When a good moment was first asked for in vain, and when last.
    awaited: Option<(Instant, Instant)>,
}

impl Lull {
    /// A batch has taken so long.
    pub(super) fn note(&mut self, took: Duration, now: Instant) {
        self.batches = self.batches.saturating_add(1);
        for (mean, of) in [(&mut self.recent, RECENT), (&mut self.usual, USUAL)] {
            let of = of.min(self.batches);
            *mean = (*mean * (of - 1) + took) / of;
        }
        self.last = Some(now);
    }

    /// Whether commits take no longer than usual, or that has been waited for long enough.
    pub(super) fn has_come(&mut self, now: Instant) -> bool {
        let since = |then: Instant| now.saturating_duration_since(then);
        if self.recent <= self.usual.max(QUICK) || self.last.is_none_or(|last| since(last) > STALE) {
            self.awaited = None;
            return true;
        }
        let first = self.awaited.filter(|(_, last)| since(*last) < FORGOTTEN).map_or(now, |(first, _)| first);
        self.awaited = Some((first, now));
        since(first) >= PATIENCE
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn commits_that_are_slower_than_usual_are_waited_out_but_not_for_ever() {
        let (mut lull, begin, ms) = (Lull::default(), Instant::now(), Duration::from_millis);
        let mut after = |batches, took, at| {
            (0..batches).for_each(|_| lull.note(ms(took), begin + ms(at)));
            lull.has_come(begin + ms(at))
        };
        assert!(after(0, 0, 0), "nobody writes");
        assert!(after(100, 1, 0) && after(20, 9, 0), "slower, but quick");
        after(9000, 41, 0);
        assert!(after(50, 35, 0), "a long way is no reason to wait");
        assert!(!after(5, 200, 1000) && !after(5, 200, 2900));
        assert!(after(5, 200, 3000) && after(5, 200, 3100), "waited for long enough, by all who ask");
        assert!(after(50, 30, 4000), "it is over");
        assert!(!after(5, 200, 5000), "the next time is waited out anew");
        assert!(!after(5, 200, 65_000), "and so it is when nobody has asked in between");
        assert!(after(0, 0, 65_600), "nobody writes any more");
    }
}
