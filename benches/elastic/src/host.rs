//! Tracks CPU steal time on a virtual machine, to separate pauses caused by the host from those caused by the grid.
//!
//! Samples the kernel's per-CPU counters 50 times per second. Reports the idle and stolen shares for any span of the
//! load, and the intervals in which the host stalled a CPU. Reports nothing if the kernel has no such counters.

use crate::answers::Gap;
use keystead::clock::{self, Instant, JoinHandle};
use parking_lot::Mutex;
use std::ops::Range;
use std::sync::Arc;
use std::time::Duration;

/// Sampling interval.
const POLL_INTERVAL: Duration = Duration::from_millis(20);
/// The unit of the kernel's counters.
const TICK: Duration = Duration::from_millis(10);
/// A CPU with this much steal time between two samples counts as stalled. Hosts that enforce a quota per 100 ms stop
/// the machine for the rest of that period.
const LONG: Duration = Duration::from_millis(50);

/// The totals of all CPUs, in ticks since boot.
#[derive(Clone, Copy, Debug, Default)]
struct Account {
    at: Duration,
    free: u64,
    taken: u64,
    all: u64,
}

/// The collected samples.
#[derive(Debug, Default)]
pub struct Host {
    accounts: Vec<Account>,
    /// The steal time of each CPU at the last sample.
    taken: Vec<u64>,
    /// The intervals in which a CPU was stalled.
    spells: Vec<Range<Duration>>,
}

/// Shares of the total CPU time.
#[derive(Clone, Copy, Debug, PartialEq)]
pub struct Shares {
    /// Idle time.
    pub free: f64,
    /// Steal time: this machine was runnable, but the host ran others.
    pub taken: f64,
}

impl Host {
    /// Records one sample; `stat` is the contents of `/proc/stat`.
    fn see(&mut self, at: Duration, stat: &str) {
        let (mut account, mut taken) = (Account { at, ..Account::default() }, Vec::new());
        for line in stat.lines().filter(|line| line.starts_with("cpu") && !line.starts_with("cpu ")) {
            let ticks: Vec<u64> = line.split_whitespace().skip(1).filter_map(|ticks| ticks.parse().ok()).collect();
            // user, nice, system, idle, iowait, irq, softirq, steal; guests are counted in the first two.
            let Some([_, _, _, idle, waiting, _, _, stolen]) = ticks.first_chunk::<8>() else { continue };
            account.free += idle + waiting;
            account.taken += stolen;
            account.all += ticks[..8].iter().sum::<u64>();
            taken.push(*stolen);
        }
        for (before, now) in self.taken.iter().zip(&taken) {
            let away = TICK * now.saturating_sub(*before) as u32;
            if away >= LONG {
                self.spells.push(at.saturating_sub(away)..at);
            }
        }
        self.taken = taken;
        self.accounts.push(account);
    }

    /// The shares in a span, or `None` if the kernel reports nothing.
    pub fn shares(&self, span: &Range<Duration>) -> Option<Shares> {
        let within = |account: &&Account| span.contains(&account.at);
        let first = self.accounts.iter().find(within)?;
        let last = self.accounts.iter().rev().find(within)?;
        let all = last.all.checked_sub(first.all).filter(|all| *all > 0)? as f64;
        let part = |of: fn(&Account) -> u64| of(last).saturating_sub(of(first)) as f64 / all;
        Some(Shares { free: part(|account| account.free), taken: part(|account| account.taken) })
    }

    /// The number of CPU stalls in a span.
    pub fn stops(&self, span: &Range<Duration>) -> usize {
        self.spells.iter().filter(|spell| span.contains(&spell.start)).count()
    }

    /// Whether a CPU stalled during the gap, or so shortly before it that the backlog was still being processed.
    pub fn disturbed(&self, gap: &Gap) -> bool {
        let end = gap.from + gap.length;
        self.spells.iter().any(|spell| spell.start < end && gap.from < spell.end + (spell.end - spell.start))
    }
}

/// Samples in the background until it is ended.
pub struct Watch {
    seen: Arc<Mutex<Host>>,
    work: JoinHandle<()>,
}

impl Watch {
    /// Starts sampling; `now` is the time since the load started.
    pub fn begin(now: Duration) -> Watch {
        let (seen, begun) = (Arc::new(Mutex::new(Host::default())), Instant::now());
        let to = seen.clone();
        let work = clock::spawn(async move {
            while let Ok(stat) = std::fs::read_to_string("/proc/stat") {
                to.lock().see(now + begun.elapsed(), &stat);
                clock::sleep(POLL_INTERVAL).await;
            }
        });
        Watch { seen, work }
    }

    /// Stops sampling and returns the samples.
    pub fn end(self) -> Host {
        self.work.abort();
        std::mem::take(&mut *self.seen.lock())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const fn ms(ms: u64) -> Duration {
        Duration::from_millis(ms)
    }

    #[test]
    fn a_processor_that_stood_still_is_known_and_so_is_when() {
        let mut host = Host::default();
        let stat = |idle: u64, stolen: [u64; 2]| {
            let cpu = |at: usize| format!("cpu{at} 10 0 5 {idle} 0 0 0 {} 0 0\n", stolen[at]);
            format!("cpu  1 1 1 1 1 1 1 1 0 0\n{}{}intr 7\n", cpu(0), cpu(1))
        };
        // Three ticks within 20 ms come from two short stalls, ten from one long stall.
        for (at, idle, stolen) in [(0, 0, [0, 0]), (20, 1, [3, 0]), (40, 2, [3, 10]), (60, 5, [3, 10])] {
            host.see(ms(at + 1000), &stat(idle, stolen));
        }
        assert_eq!(host.spells, [ms(940)..ms(1040)]);
        assert_eq!((host.stops(&(ms(0)..ms(2000))), host.stops(&(ms(1000)..ms(2000)))), (1, 0));
        let gap = |from, length| Gap { partition: 0, from: ms(from), length: ms(length) };
        assert!(host.disturbed(&gap(1000, 30)) && host.disturbed(&gap(1130, 50)), "in it, and right behind it");
        assert!(!host.disturbed(&gap(1140, 50)) && !host.disturbed(&gap(900, 40)));
        // Of 23 ticks, 10 are idle and 13 stolen.
        let shares = host.shares(&(ms(0)..ms(2000))).expect("the kernel's account");
        assert!((shares.free - 10.0 / 23.0).abs() < 1e-9 && (shares.taken - 13.0 / 23.0).abs() < 1e-9, "{shares:?}");
        assert_eq!(host.shares(&(ms(0)..ms(10))), None);
    }
}
