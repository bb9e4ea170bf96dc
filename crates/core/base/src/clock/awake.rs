//! Detects whether the monotonic clock stopped while the machine was suspended.

use super::Instant;
use super::gate::Gate;
use parking_lot::Mutex;
use std::time::Duration;

/// Tolerance for clock readings taken back to back.
const TOLERANCE: Duration = Duration::from_millis(1);

/// The total time for which the monotonic clock was stopped; `None` if unknown.
fn suspended_time() -> Option<Duration> {
    match Gate::current() {
        Some(gate) => Some(gate.behind()),
        None => slept(),
    }
}

#[cfg(target_os = "linux")]
fn slept() -> Option<Duration> {
    use rustix::time::{ClockId, clock_gettime};
    let read = |clock| Duration::try_from(clock_gettime(clock)).ok();
    let before = read(ClockId::Monotonic)?;
    let all = read(ClockId::Boottime)?;
    let after = read(ClockId::Monotonic)?;
    // If this thread was preempted between the readings, they cannot be compared.
    (after.saturating_sub(before) < TOLERANCE).then(|| all.saturating_sub(before))
}

#[cfg(not(target_os = "linux"))]
fn slept() -> Option<Duration> {
    None
}

/// Detects pauses of the monotonic clock.
#[derive(Debug)]
pub struct Awake(Mutex<Option<(Duration, Instant)>>);

// `parking_lot`'s locks would take these auto traits away from a public type.
impl std::panic::UnwindSafe for Awake {}
impl std::panic::RefUnwindSafe for Awake {}

impl Default for Awake {
    /// Starts monitoring now.
    fn default() -> Self {
        let awake = Awake(Mutex::default());
        let _ = awake.since();
        awake
    }
}

impl Awake {
    /// The instant since which the clock has run without a pause; `None` if that cannot be determined.
    pub fn since(&self) -> Option<Instant> {
        let still = suspended_time()?;
        let mut known = self.0.lock();
        match *known {
            Some((before, since)) if before.abs_diff(still) < 2 * TOLERANCE => Some(since),
            _ => {
                let now = Instant::now();
                *known = Some((still, now));
                Some(now)
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::clock::{self, sleep};

    #[tokio::test(start_paused = true)]
    async fn a_clock_that_stood_still_is_noticed() {
        let gate = Gate::new();
        let (sender, mut samples) = tokio::sync::mpsc::unbounded_channel();
        let node = clock::spawn(gate.clone().run(async move {
            let awake = Awake::default();
            let began = Instant::now();
            while sender.send(awake.since().expect("known behind a gate") - began).is_ok() {
                sleep(Duration::from_millis(10)).await;
            }
        }));
        let pause = async |clock| {
            gate.shut(clock);
            clock::sleep(Duration::from_millis(500)).await;
            gate.open();
        };
        assert_eq!(samples.recv().await, Some(Duration::ZERO));
        pause(false).await;
        for _ in 0..3 {
            assert_eq!(samples.recv().await, Some(Duration::ZERO), "the clock went on");
        }
        pause(true).await;
        let after = samples.recv().await.expect("runs");
        assert!(after > Duration::from_millis(500), "{after:?}");
        assert_eq!(samples.recv().await, Some(after));
        node.abort();
    }

    #[cfg(target_os = "linux")]
    #[test]
    fn a_machine_that_is_awake_stays_so() {
        let awake = Awake::default();
        // A reading is `None` if the thread was preempted during it.
        let mut samples = std::iter::repeat_with(|| awake.since()).take(1000).flatten();
        let first = samples.next().expect("this system tells");
        assert!(samples.all(|since| since == first));
    }
}
