//! Work on whole states takes its time: a checkpoint, or a snapshot that is taken in, computes for tens to hundreds
//! of milliseconds, and keeps the disk busy. On a machine whose processors are nearly full that is enough to let all
//! clients queue, however low its threads' priority is; and what the log syncs waits for what such work writes. Nobody
//! waits for the work itself.
//!
//! In: how long it took, and how long it waited for a processor (Linux tells; elsewhere it never rests). Out: rests on
//! the threads that do it, which may block. It does not rest where threads run inline, while memory is short, while
//! lost replicas are being rebuilt, while the log is near its limit, or when the replica is to stop.

use super::replica::ReplicaState;
use crate::clock::Instant;
use crate::types::GroupId;
use std::fs::File;
use std::io::{Read, Seek};
use std::sync::atomic::{AtomicU32, Ordering::Relaxed};
use std::sync::{Mutex, PoisonError};
use std::time::Duration;

/// So long is worked between two rests.
const STRETCH: Duration = Duration::from_millis(2);
/// Processors are nearly full when a thread that gives way waits for them for so long, as a part of its time.
const CONTENDED: f64 = 0.2;
/// However much was done, and by however many threads, nobody rests longer in one go.
const LONGEST: Duration = Duration::from_secs(1);
/// While resting it is asked so often whether it is wanted by now.
const NAP: Duration = Duration::from_millis(20);

/// How much time a node's threads take for whole states.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Haste {
    /// The log is written to all the time: a fifth of a thread's time, all together; where processors are nearly full a
    /// twenty-fifth, which is 10 to 20 MiB a second.
    None,
    /// Hardly anything is written: all there is, but where processors are nearly full a twenty-fifth.
    Little,
    /// The log waits for checkpoints before it can be shorter: half of the time; where processors are nearly full a
    /// fifth.
    Some,
    /// Lost replicas are being rebuilt, or the log is near its limit: no pauses.
    Great,
}

impl Haste {
    /// Rests are so many times as long as the work: where there are free processors, and where they are nearly full.
    fn rests(self) -> [u32; 2] {
        match self {
            Haste::None => [4, 24],
            Haste::Little => [0, 24],
            Haste::Some => [1, 4],
            Haste::Great => [0, 0],
        }
    }
}

/// A node's account of such work.
#[derive(Debug)]
pub struct Ease {
    /// See [`Haste::rests`].
    rests: [AtomicU32; 2],
    /// What was done so far is rested for at this time, by all threads together.
    rested: Mutex<Option<Instant>>,
}

impl Default for Ease {
    fn default() -> Self {
        Ease { rests: Haste::None.rests().map(AtomicU32::new), rested: Mutex::default() }
    }
}

impl Ease {
    /// Says how much the work matters from now on.
    pub fn set(&self, haste: Haste) {
        for (rests, now) in self.rests.iter().zip(haste.rests()) {
            rests.store(now, Relaxed);
        }
    }

    /// Whether there is to be no rest at all.
    pub(super) fn is_urgent(&self) -> bool {
        self.rests.iter().all(|rests| rests.load(Relaxed) == 0)
    }

    /// When a stretch of work is rested for, after all that came before it; `None`: at once.
    fn rested_at(&self, now: Instant, stretch: Stretch) -> Option<Instant> {
        let mut rested = self.rested.lock().unwrap_or_else(PoisonError::into_inner);
        let rests = self.rests[usize::from(stretch.is_contended())].load(Relaxed);
        if rests == 0 {
            *rested = None;
            return None;
        }
        let at = rested.map_or(now, |at| at.max(now)) + stretch.worked * rests;
        let at = at.min(now + LONGEST);
        *rested = Some(at);
        Some(at)
    }
}

/// What a thread did with its time.
#[derive(Clone, Copy, Debug)]
struct Stretch {
    /// It computed, or the disk worked for it.
    worked: Duration,
    /// It could have computed, and others did.
    waited: Duration,
}

impl Stretch {
    fn is_contended(self) -> bool {
        self.waited.as_secs_f64() > CONTENDED * (self.worked + self.waited).as_secs_f64()
    }
}

/// The kernel's account of the thread that opened it.
struct Account(File);

impl Account {
    fn open() -> Option<Account> {
        File::open("/proc/thread-self/schedstat").ok().map(Account)
    }

    /// How long the thread has waited for a processor in its life. The first number, how long it has had one, is up to
    /// a tick of the kernel's old; this one is exact.
    fn waited(&mut self) -> Option<Duration> {
        let mut text = String::new();
        self.0.rewind().and_then(|()| self.0.read_to_string(&mut text)).ok()?;
        text.split_ascii_whitespace().nth(1)?.parse().ok().map(Duration::from_nanos)
    }

    /// A stretch begins.
    fn begin(mut self) -> Option<(Account, Instant, Duration)> {
        let waited = self.waited()?;
        Some((self, Instant::now(), waited))
    }
}

/// One piece of such work, from its beginning. It stays on its thread.
pub(super) struct Breath<'a> {
    state: &'a ReplicaState,
    /// Since when the stretch lasts, and how long the thread had waited by then; `None`: it never rests.
    stretch: Option<(Account, Instant, Duration)>,
}

impl ReplicaState {
    /// Begins long work on the state. Where it is not `patient`, somebody waits for it, and it never rests.
    pub(super) fn breath(&self, patient: bool) -> Breath<'_> {
        // The grid's own facts are small, and whoever joins waits for them.
        let patient = patient && self.key.group != GroupId::META && !self.threads.inline();
        let account = if patient { Account::open() } else { None };
        Breath { state: self, stretch: account.and_then(Account::begin) }
    }

    /// Whether work on the whole state is not to rest now.
    fn is_wanted(&self) -> bool {
        let memory = &self.memory;
        let is_short = memory.excess() > 0 || memory.wants_checkpoints() || memory.is_stalled();
        is_short || memory.ease.is_urgent() || self.ending.load(Relaxed)
    }
}

impl Breath<'_> {
    /// To be called often, without a lock: rests when it is time to.
    pub(super) fn take(&mut self) {
        let Some((account, since, before)) = &mut self.stretch else { return };
        let now = Instant::now();
        let took = now.saturating_duration_since(*since);
        if took < STRETCH {
            return;
        }
        let Some(waited) = account.waited() else {
            self.stretch = None;
            return;
        };
        let waited = waited.saturating_sub(*before);
        let stretch = Stretch { worked: took.saturating_sub(waited), waited };
        // What is not rested for is no debt of those that come after it.
        if !self.state.is_wanted()
            && let Some(until) = self.state.memory.ease.rested_at(now, stretch)
        {
            while Instant::now() < until && !self.state.is_wanted() {
                std::thread::sleep(until.saturating_duration_since(Instant::now()).min(NAP));
            }
        }
        // After a rest the thread may have waited, too, which is no part of the next stretch.
        self.stretch = self.stretch.take().and_then(|(account, ..)| account.begin());
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn stretch(worked: u64, waited: u64) -> Stretch {
        Stretch { worked: Duration::from_millis(worked), waited: Duration::from_millis(waited) }
    }

    #[test]
    fn all_threads_rest_for_what_they_do_together() {
        let (ease, now) = (Ease::default(), Instant::now());
        let after = |ran| ease.rested_at(now, ran).map(|at| at.saturating_duration_since(now).as_millis());
        assert_eq!((after(stretch(2, 1)), after(stretch(2, 9))), (Some(48), Some(96)));
        assert_eq!(after(stretch(9, 1)), Some(96 + 36), "nobody else wants the processor, but perhaps the disk");
        ease.set(Haste::Some);
        assert_eq!((after(stretch(2, 1)), after(stretch(9, 1))), (Some(132 + 8), Some(140 + 9)));
        ease.set(Haste::Little);
        assert_eq!(after(stretch(9, 1)), None, "nobody writes");
        assert_eq!(after(stretch(1, 1)), Some(24), "which ended the debt");
        assert_eq!(after(stretch(500, 500)), Some(1000), "and not for ever");
        assert!(!ease.is_urgent());
        ease.set(Haste::Great);
        assert_eq!((after(stretch(2, 9)), ease.is_urgent()), (None, true));
    }

    #[cfg(target_os = "linux")]
    #[test]
    fn a_thread_rests_for_what_it_did_unless_somebody_waits_for_the_work() {
        use crate::clock::SystemThreads;
        use crate::partition::Memory;
        use crate::storage::backend::{MemoryBackend, ReplicaKey};
        use crate::storage::disk::StdDisk;
        use std::sync::Arc;
        let dir = tempfile::tempdir().expect("a directory");
        let backend = Arc::new(MemoryBackend::open(Arc::new(StdDisk), dir.path()).expect("opens"));
        let key = ReplicaKey { group: GroupId(1), replica: 1 };
        let state = ReplicaState::load(key, backend, Arc::new(SystemThreads), Memory::new(None)).expect("loads");
        // Until when the thread was to rest, as of the end of a stretch of work; it is over when this returns.
        let works = |patient| {
            let (mut breath, begun) = (state.breath(patient), Instant::now());
            while begun.elapsed() < STRETCH {
                std::hint::spin_loop();
            }
            let before = Instant::now();
            breath.take();
            let rested = *state.memory.ease.rested.lock().expect("no thread has panicked");
            rested.inspect(|at| assert!(before < *at && *at <= Instant::now(), "it has not rested"))
        };
        assert_eq!(works(false), None, "somebody waits for this very work");
        state.memory.ease.set(Haste::Great);
        assert_eq!(works(true), None, "lost replicas are being rebuilt");
        state.memory.ease.set(Haste::None);
        assert!(works(true).is_some());
    }

    #[cfg(target_os = "linux")]
    #[test]
    fn the_kernel_tells_how_long_a_thread_waited_for_a_processor() {
        use rustix::time::{ClockId, clock_gettime};
        let computed = || Duration::try_from(clock_gettime(ClockId::ThreadCPUTime)).expect("a time");
        let stop = std::sync::atomic::AtomicBool::new(false);
        std::thread::scope(|scope| {
            // More threads than processors: this one must wait for its turn.
            for _ in 0..2 * std::thread::available_parallelism().map_or(1, usize::from) {
                scope.spawn(|| {
                    while !stop.load(Relaxed) {
                        std::hint::spin_loop();
                    }
                });
            }
            let begun = Instant::now();
            let (mut account, before) = (Account::open().expect("is there"), computed());
            let waited_before = account.waited().expect("a number");
            let waited = loop {
                let waited = account.waited().expect("a number") - waited_before;
                if waited > Duration::from_millis(5) || begun.elapsed() > Duration::from_secs(20) {
                    break waited;
                }
            };
            let (computed, all) = (computed() - before, begun.elapsed());
            stop.store(true, Relaxed);
            assert!(waited > Duration::from_millis(5), "{waited:?} of {all:?}");
            assert!(waited + computed <= all, "it did one or the other: {waited:?}, {computed:?}, {all:?}");
        });
    }
}
