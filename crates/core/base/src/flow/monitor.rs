//! Measures a peer's load: commit latency, the log's write rate, tick delay and run-queue delay.
//!
//! All estimates that the policies use are made here, as are the thresholds for an overloaded runtime, a quiet log
//! and contended CPUs.

use super::latency::{CommitTimes, LatencyCounts};
use crate::clock::Instant;
use parking_lot::Mutex;
use std::fs::File;
use std::io::{Read, Seek};
use std::sync::atomic::AtomicU64;
use std::time::Duration;

/// A tick this late means overload. A heartbeat and its reply pass about four such queues and have 500 ms.
const LATE_TICK: Duration = Duration::from_millis(100);
/// A log with fewer entries per second has no client traffic to speak of. Replica moves alone produce fewer.
const QUIET_LOG_RATE: f64 = 50.0;
/// The CPUs are contended when a thread spends this fraction of its time in the run queue.
const CONTENDED: f64 = 0.2;
/// A runtime that queues for a CPU is starved when its ticks are this late on average.
const STARVED_TICK: Duration = Duration::from_millis(50);
const RUN_QUEUE_SLICE: Duration = Duration::from_millis(500);
/// The fastest commit time grows by this fraction with each commit, so that it follows a slower network. It takes
/// tens of thousands of commits before a busy peer mistakes its queues for that.
const FASTEST_DECAY: f64 = 1.0 / 32_768.0;

/// Running estimates of the time from a batch's proposal to its verdict.
#[derive(Clone, Copy, Debug, Default)]
pub struct CommitLatency {
    /// The last commit's latency, in seconds.
    pub(super) last: f64,
    /// The lowest recent latency, in seconds: that of a commit that waits in no queue.
    pub(super) fastest: f64,
    /// Whether the peer's threads queue for a CPU.
    pub(super) lacks_cpu: bool,
}

impl CommitLatency {
    pub(super) fn record(&mut self, time: Duration) {
        self.last = time.as_secs_f64().max(1e-6);
        self.fastest = match self.fastest {
            0.0 => self.last,
            _ => (self.fastest * (1.0 + FASTEST_DECAY)).min(self.last),
        };
    }
}

/// The load between two calls of [`LoadMonitor::sample`].
#[derive(Clone, Copy, Debug, Default)]
pub struct LoadSample {
    /// The length of the interval.
    pub span: Duration,
    /// Commits of the partitions that this peer leads.
    pub commits: u64,
    /// The 99th percentile of their latency.
    pub p99: Duration,
    /// Whether hardly anything was written to the log, as leader or as follower.
    pub(crate) log_is_quiet: bool,
}

/// Collects a peer's load signals.
#[derive(Debug)]
pub struct LoadMonitor {
    commit_latency: Mutex<CommitLatency>,
    pub commit_times: CommitTimes,
    pub commit_counts: LatencyCounts,
    /// Tasks and scripts that have run on beside their executors.
    pub slow_calls: AtomicU64,
    /// The commands that a partition refused because its queue was too long.
    pub shed: AtomicU64,
    /// The time and the log's entry count at the last sample.
    sampled: Mutex<(Instant, u64)>,
    /// A moving average over some dozens of ticks.
    tick_delay: Mutex<Duration>,
}

impl Default for LoadMonitor {
    fn default() -> Self {
        let sampled = Mutex::new((Instant::now(), 0));
        let (commit_latency, commit_times, commit_counts, slow_calls, shed, tick_delay) = Default::default();
        LoadMonitor { commit_latency, commit_times, commit_counts, slow_calls, shed, sampled, tick_delay }
    }
}

impl LoadMonitor {
    /// Records a commit and returns the updated estimates.
    pub fn record_commit(&self, time: Duration) -> CommitLatency {
        self.commit_times.record(time);
        self.commit_counts.record(time);
        let mut latency = self.commit_latency.lock();
        latency.record(time);
        *latency
    }

    /// Ends a slice of the probe of a runtime thread once that is long enough. Returns the probe for the next call.
    pub fn sample_run_queue(&self, mut probe: RunQueueProbe) -> Option<RunQueueProbe> {
        if probe.elapsed() < RUN_QUEUE_SLICE {
            return Some(probe);
        }
        self.commit_latency.lock().lacks_cpu = probe.slice().is_some_and(WorkSlice::is_contended);
        probe.restart()
    }

    /// Whether the runtime has lately had to queue for a CPU. Always false where the system does not tell.
    pub fn lacks_cpu(&self) -> bool {
        self.commit_latency.lock().lacks_cpu
    }

    pub(super) fn record_tick(&self, delay: Duration) {
        let mut mean = self.tick_delay.lock();
        // One long pause must not count as starvation.
        *mean = (*mean * 31 + delay.min(STARVED_TICK * 4)) / 32;
    }

    /// Whether the runtime has had too little CPU time for some seconds.
    pub fn is_starved(&self) -> bool {
        *self.tick_delay.lock() >= STARVED_TICK && self.lacks_cpu()
    }

    /// Whether a tick that ran this late shows that the runtime is overloaded.
    pub(super) fn is_overloaded(tick_delay: Duration) -> bool {
        tick_delay > LATE_TICK
    }

    /// Ends the current interval. `log_entries` counts all entries that the log has written so far.
    pub fn sample(&self, log_entries: u64) -> LoadSample {
        let now = Instant::now();
        let (since, entries_before) = std::mem::replace(&mut *self.sampled.lock(), (now, log_entries));
        let (span, commits) = (now.saturating_duration_since(since), self.commit_times.look());
        let log_is_quiet = (log_entries.saturating_sub(entries_before) as f64) < QUIET_LOG_RATE * span.as_secs_f64();
        LoadSample { span, commits: commits.count, p99: commits.p99, log_is_quiet }
    }
}

/// How a thread spent a slice of time.
#[derive(Clone, Copy, Debug)]
pub struct WorkSlice {
    /// Computing, or waiting for the disk.
    pub(crate) worked: Duration,
    /// Waiting in the run queue.
    pub(crate) waited: Duration,
}

impl WorkSlice {
    pub(super) fn is_contended(self) -> bool {
        self.waited.as_secs_f64() > CONTENDED * (self.worked + self.waited).as_secs_f64()
    }
}

/// Measures the run-queue delay of the thread that opened it. Only Linux reports this.
pub struct RunQueueProbe {
    schedstat: File,
    began: Instant,
    waited_before: Duration,
}

impl RunQueueProbe {
    /// Starts the first slice.
    pub fn open() -> Option<Self> {
        let schedstat = File::open("/proc/thread-self/schedstat").ok()?;
        RunQueueProbe { schedstat, began: Instant::now(), waited_before: Duration::ZERO }.restart()
    }

    /// Starts a new slice.
    pub fn restart(mut self) -> Option<Self> {
        self.waited_before = self.waited()?;
        self.began = Instant::now();
        Some(self)
    }

    /// The length of the current slice. Cheap, unlike [`RunQueueProbe::slice`].
    pub fn elapsed(&self) -> Duration {
        self.began.elapsed()
    }

    /// The current slice so far.
    pub fn slice(&mut self) -> Option<WorkSlice> {
        let elapsed = self.elapsed();
        let waited = self.waited()?.saturating_sub(self.waited_before);
        Some(WorkSlice { worked: elapsed.saturating_sub(waited), waited })
    }

    /// The thread's total run-queue delay. The file's first field, CPU time, lags by up to a kernel tick; this one
    /// is exact.
    fn waited(&mut self) -> Option<Duration> {
        let mut text = String::new();
        self.schedstat.rewind().and_then(|()| self.schedstat.read_to_string(&mut text)).ok()?;
        text.split_ascii_whitespace().nth(1)?.parse().ok().map(Duration::from_nanos)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::clock;

    #[tokio::test(start_paused = true)]
    async fn a_sample_covers_the_time_since_the_previous_one() {
        let (monitor, second) = (LoadMonitor::default(), Duration::from_secs(1));
        monitor.record_commit(Duration::from_millis(3));
        clock::sleep(second).await;
        let busy = monitor.sample(50);
        assert_eq!((busy.span, busy.commits, busy.p99.as_millis(), busy.log_is_quiet), (second, 1, 3, false));
        clock::sleep(second).await;
        let quiet = monitor.sample(99);
        assert_eq!((quiet.span, quiet.commits, quiet.p99, quiet.log_is_quiet), (second, 0, Duration::ZERO, true));
    }

    #[test]
    fn starvation_takes_many_late_ticks_and_a_wait_for_the_cpu() {
        let monitor = LoadMonitor::default();
        monitor.commit_latency.lock().lacks_cpu = true;
        monitor.record_tick(Duration::from_secs(60));
        assert!(!monitor.is_starved(), "a pause");
        (0..40).for_each(|_| monitor.record_tick(Duration::from_millis(90)));
        assert!(monitor.is_starved());
        monitor.commit_latency.lock().lacks_cpu = false;
        assert!(!monitor.is_starved(), "busy with its own work");
    }

    #[cfg(target_os = "linux")]
    #[test]
    fn the_kernel_reports_how_long_a_thread_waited_for_a_cpu() {
        use rustix::time::{ClockId, clock_gettime};
        use std::sync::atomic::{AtomicBool, Ordering::Relaxed};
        let cpu_time = || Duration::try_from(clock_gettime(ClockId::ThreadCPUTime)).expect("a time");
        let stop = AtomicBool::new(false);
        std::thread::scope(|scope| {
            // With more threads than CPUs, this one has to wait.
            for _ in 0..2 * std::thread::available_parallelism().map_or(1, usize::from) {
                scope.spawn(|| {
                    while !stop.load(Relaxed) {
                        std::hint::spin_loop();
                    }
                });
            }
            let (begun, before) = (Instant::now(), cpu_time());
            let mut probe = RunQueueProbe::open().expect("opens");
            let waited = loop {
                let waited = probe.slice().expect("a slice").waited;
                if waited > Duration::from_millis(5) || begun.elapsed() > Duration::from_secs(20) {
                    break waited;
                }
            };
            let (computed, all) = (cpu_time() - before, begun.elapsed());
            stop.store(true, Relaxed);
            assert!(waited > Duration::from_millis(5), "{waited:?} of {all:?}");
            assert!(waited + computed <= all, "it either waited or ran: {waited:?}, {computed:?}, {all:?}");
        });
    }
}
