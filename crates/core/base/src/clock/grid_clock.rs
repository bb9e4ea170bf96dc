//! A wall clock that a jump of one machine's clock does not move.
//!
//! The peer compares its clock with the other members' every few seconds, and carries the time that they agree on
//! forward by the monotonic clock. While the machine's clock stays close to that time, it is used; otherwise the agreed
//! time is. A suspension looks the same as a jump, so a sudden difference puts the time in doubt until the next
//! comparison, which is then made at once.

use super::{Instant, WallClock, sleep};
use crate::planted::{Bug, planted};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicI64, Ordering::SeqCst};
use std::time::Duration;
use tokio::sync::Notify;

/// The machine's clock is used while it is within this many milliseconds of the agreed time.
const TOLERANCE_MS: u64 = 1_000;
/// How often a caller looks whether a doubt has ended.
const DOUBT_POLL: Duration = Duration::from_millis(2);

/// Another member's clocks at some recent moment.
#[derive(Clone, Copy, Debug)]
pub struct ClockReading {
    /// That moment.
    pub at: Instant,
    /// Its machine's clock.
    pub wall_ms: u64,
    /// The time that it has agreed on with others, if it has.
    pub agreed_ms: Option<u64>,
}

impl ClockReading {
    fn brought_up(&self, ms: u64) -> i64 {
        ms.cast_signed() + self.at.elapsed().as_millis() as i64
    }

    /// What its machine's clock shows now.
    pub fn wall_now_ms(&self) -> i64 {
        self.brought_up(self.wall_ms)
    }
}

/// The time that a majority's clocks support.
pub struct GridClock {
    wall: Arc<dyn WallClock>,
    started: Instant,
    /// The agreed time and the machine's, each less the time since `started`, as of the last comparison.
    agreed: AtomicI64,
    own: AtomicI64,
    is_confirmed: AtomicBool,
    is_in_doubt: AtomicBool,
    doubted: Notify,
}

impl GridClock {
    /// A clock that is in doubt until its first comparison.
    pub fn new(wall: Arc<dyn WallClock>) -> Self {
        let (agreed, own, is_confirmed, doubted) = Default::default();
        GridClock { wall, started: Instant::now(), agreed, own, is_confirmed, is_in_doubt: true.into(), doubted }
    }

    /// The machine's clock.
    pub fn wall_ms(&self) -> u64 {
        self.wall.unix_ms()
    }

    fn elapsed_ms(&self) -> i64 {
        self.started.elapsed().as_millis() as i64
    }

    /// Waits until the machine's clock has jumped.
    pub async fn doubted(&self) {
        self.doubted.notified().await;
    }

    /// When another clock showed `wall_ms`, in the reply to a call that was `sent` then and has just ended. It is the
    /// moment of the call that agrees best with this clock: at the midpoint, a pause here would shift all readings alike.
    pub fn moment_of(&self, wall_ms: u64, sent: Instant) -> Instant {
        let age = Duration::from_millis(self.unix_ms().saturating_sub(wall_ms));
        sent + sent.elapsed().saturating_sub(age)
    }

    /// Whether another clock agrees with the machine's.
    pub fn is_close_to(&self, other: &ClockReading) -> bool {
        other.wall_now_ms().abs_diff(self.wall_ms().cast_signed()) <= TOLERANCE_MS
    }

    /// Whether the machine's clock was far from the agreed time at the last comparison.
    pub fn is_outvoted(&self) -> bool {
        self.is_confirmed() && self.own.load(SeqCst).abs_diff(self.agreed.load(SeqCst)) > TOLERANCE_MS
    }

    /// Ends a comparison in a grid of this many members, or of an unknown number if that is zero. The agreed time jumps
    /// only with a majority of them.
    pub fn compare(&self, others: &[ClockReading], members: usize) {
        let (elapsed, wall) = (self.elapsed_ms(), self.wall_ms().cast_signed());
        let walls = others.iter().map(ClockReading::wall_now_ms).chain([wall]);
        let mut clocks: Vec<i64> = walls.map(|ms| ms - elapsed).collect();
        if members == 1 || !others.is_empty() {
            // Between two medians the time goes on as it did, here or on another peer. If all have just started, the
            // earlier one counts, so that stored entries do not expire early.
            let elsewhere = || others.iter().filter_map(|it| Some(it.brought_up(it.agreed_ms?) - elapsed)).min();
            let so_far = self.is_confirmed().then(|| self.agreed.load(SeqCst)).or_else(elsewhere);
            let mut agreed = median(&mut clocks, so_far.unwrap_or(i64::MIN));
            if let Some(so_far) = so_far.filter(|so_far| so_far.abs_diff(agreed) > TOLERANCE_MS) {
                // Members that have not answered count against the jump.
                clocks.resize(clocks.len().max(members), so_far);
                agreed = median(&mut clocks, so_far);
            }
            self.agreed.store(agreed, SeqCst);
            self.is_confirmed.store(true, SeqCst);
        }
        self.own.store(wall - elapsed, SeqCst);
        self.is_in_doubt.store(false, SeqCst);
    }
}

/// The median. Between two it is the value closest to `preferred`.
fn median(clocks: &mut [i64], preferred: i64) -> i64 {
    clocks.sort_unstable();
    preferred.clamp(clocks[(clocks.len() - 1) / 2], clocks[clocks.len() / 2])
}

impl WallClock for GridClock {
    fn unix_ms(&self) -> u64 {
        let wall = self.wall_ms();
        if !self.is_confirmed() || planted(Bug::TrustOwnClock) {
            return wall;
        }
        let elapsed = self.elapsed_ms();
        let now = |at_start: &AtomicI64| (at_start.load(SeqCst) + elapsed).max(0).cast_unsigned();
        if wall.abs_diff(now(&self.own)) > TOLERANCE_MS && !self.is_in_doubt.swap(true, SeqCst) {
            self.doubted.notify_one();
        }
        let agreed = now(&self.agreed);
        if wall.abs_diff(agreed) > TOLERANCE_MS { agreed } else { wall }
    }

    fn is_in_doubt(&self) -> bool {
        self.is_in_doubt.load(SeqCst)
    }

    fn is_confirmed(&self) -> bool {
        self.is_confirmed.load(SeqCst)
    }
}

/// The clock's time, once that is not in doubt.
pub async fn settled_ms(clock: &dyn WallClock) -> u64 {
    loop {
        let was_in_doubt = clock.is_in_doubt();
        let now_ms = clock.unix_ms();
        if !was_in_doubt && !clock.is_in_doubt() {
            return now_ms;
        }
        sleep(DOUBT_POLL).await;
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::sync::atomic::AtomicU64;

    const NOON: u64 = 1_800_000_000_000;
    const HOUR: u64 = 3_600_000;

    struct Manual(AtomicU64);

    impl WallClock for Manual {
        fn unix_ms(&self) -> u64 {
            self.0.load(SeqCst)
        }
    }

    fn compare(clock: &GridClock, others: &[u64]) {
        let reading = |ms: &u64| ClockReading { at: Instant::now(), wall_ms: *ms, agreed_ms: None };
        clock.compare(&Vec::from_iter(others.iter().map(reading)), 3);
    }

    /// A clock that agreed on noon with two others, and whose machine now says `jumped_to`.
    fn jumped(jumped_to: u64) -> GridClock {
        let wall = Arc::new(Manual(NOON.into()));
        let clock = GridClock::new(wall.clone());
        compare(&clock, &[NOON - 5, NOON + 5]);
        assert_eq!((clock.unix_ms(), clock.is_in_doubt()), (NOON, false));
        wall.0.store(jumped_to, SeqCst);
        assert_eq!((clock.unix_ms(), clock.is_in_doubt()), (NOON, true));
        clock
    }

    #[tokio::test(start_paused = true)]
    async fn a_jump_counts_only_with_a_majority() {
        let (ahead, behind) = (NOON + HOUR, NOON - HOUR);
        for (own, others, time) in [
            (ahead, &[NOON, NOON][..], NOON),
            (behind, &[NOON, NOON], NOON),
            (ahead, &[NOON], NOON),
            (behind, &[NOON], NOON),
            (ahead, &[], NOON),
            (ahead, &[ahead, NOON], ahead),
            (ahead, &[ahead], ahead),
        ] {
            let clock = jumped(own);
            compare(&clock, others);
            assert_eq!((clock.unix_ms(), clock.is_in_doubt()), (time, false), "{own} with {others:?}");
        }
    }

    #[tokio::test(start_paused = true)]
    async fn two_of_five_that_hear_only_each_other_do_not_move_the_time() {
        let clock = jumped(NOON + HOUR);
        let ahead = ClockReading { at: Instant::now(), wall_ms: NOON + HOUR, agreed_ms: None };
        clock.compare(&[ahead], 5);
        assert_eq!((clock.unix_ms(), clock.is_outvoted()), (NOON, true));
        clock.compare(&[ahead, ahead], 5);
        assert_eq!((clock.unix_ms(), clock.is_outvoted()), (NOON + HOUR, false));
    }

    #[tokio::test(start_paused = true)]
    async fn the_agreed_time_runs_on_beside_a_wrong_clock() {
        let clock = jumped(NOON + HOUR);
        sleep(Duration::from_secs(7)).await;
        assert_eq!(clock.unix_ms(), NOON + 7_000);
    }

    #[tokio::test(start_paused = true)]
    async fn a_pause_during_a_comparison_does_not_move_the_time() {
        let now = NOON + 8_000;
        for (wall_ms, time) in [(NOON, now), (now, now), (now + HOUR, now + HOUR), (NOON - HOUR, now - HOUR)] {
            let (clock, sent) = (jumped(now), Instant::now());
            sleep(Duration::from_secs(8)).await;
            clock.compare(&[ClockReading { at: clock.moment_of(wall_ms, sent), wall_ms, agreed_ms: None }; 2], 3);
            assert_eq!(clock.unix_ms(), time, "the others answered {wall_ms}");
        }
    }

    #[tokio::test(start_paused = true)]
    async fn the_only_member_follows_its_clock() {
        let clock = jumped(NOON + HOUR);
        clock.compare(&[], 1);
        assert_eq!(settled_ms(&clock).await, NOON + HOUR);
    }

    #[tokio::test(start_paused = true)]
    async fn a_starting_peer_does_not_adopt_a_clock_that_is_known_to_be_behind() {
        let clock = GridClock::new(Arc::new(Manual(NOON.into())));
        clock.compare(&[ClockReading { at: Instant::now(), wall_ms: NOON - HOUR, agreed_ms: Some(NOON) }], 3);
        assert_eq!(clock.unix_ms(), NOON);
    }

    #[tokio::test(start_paused = true)]
    async fn a_peer_that_starts_with_a_wrong_clock_needs_another() {
        let clock = GridClock::new(Arc::new(Manual((NOON + HOUR).into())));
        compare(&clock, &[]);
        assert!(!clock.is_confirmed());
        compare(&clock, &[NOON]);
        assert_eq!((clock.is_confirmed(), clock.unix_ms()), (true, NOON));
    }
}
