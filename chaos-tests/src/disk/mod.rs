//! A simulated disk that loses unsynced data in a crash.
//!
//! A [`Mount`] implements `keystead_storage::disk::Disk`, and [`SimDisk`] injects faults. After [`SimDisk::crash`] the
//! seed picks one of the states that a real disk could be in: some unsynced writes of each file survive, and a prefix
//! of each directory's unsynced changes. Calls never block and take no simulated time.

pub(crate) mod database;
mod files;
mod mount;
mod names;
pub mod suite;

#[cfg(test)]
mod tests;

pub use mount::Mount;

use crate::dice::Dice;
use database::Database;
use files::Files;
use names::Names;
use parking_lot::Mutex;
use std::collections::BTreeSet;
use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

/// Operation counters of a disk.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct DiskCounts {
    /// Mutating calls: writes, truncations, syncs, creations, renames, removals.
    pub changes: u64,
    /// Syncs of a file.
    pub file_syncs: u64,
    /// Syncs of a directory.
    pub dir_syncs: u64,
    /// Writes to files.
    pub writes: u64,
    /// Crashes so far.
    pub crashes: u64,
}

/// Scheduled faults.
#[derive(Clone, Copy, Debug, Default)]
struct Faults {
    /// This sync of a file fails, counted from the disk's first.
    fail_sync: Option<u64>,
    /// Power fails at this change, counted from the disk's first.
    power_off: Option<u64>,
    /// This write to a file fails, counted from the disk's first.
    fail_write: Option<u64>,
    /// Bytes that fit on the disk.
    capacity: Option<u64>,
    /// Added latency of each log write.
    lag: Duration,
    /// File syncs are acknowledged but not performed.
    lying: bool,
}

#[derive(Debug)]
pub(crate) struct State {
    dice: Dice,
    files: Files,
    names: Names,
    database: Database,
    locks: BTreeSet<PathBuf>,
    faults: Faults,
    counts: DiskCounts,
    /// When a file was written to last.
    last_write: Duration,
    /// Calls of earlier mounts fail.
    generation: u64,
    /// Power is off: every call fails.
    off: bool,
    /// Power failed during a change, and the machine has not been crashed yet.
    power_lost: bool,
    /// A write or sync has failed in this incarnation.
    failed: bool,
    /// Bytes were damaged since the disk was new.
    damaged: bool,
    /// How often it was replaced by an empty one.
    replaced: u32,
}

/// One machine's disk. Clones are the same disk.
#[derive(Clone, Debug)]
pub struct SimDisk {
    state: Arc<Mutex<State>>,
}

impl SimDisk {
    /// An empty disk. Only its root directory exists, and durably.
    pub fn new(dice: Dice) -> Self {
        let state = State {
            dice,
            files: Files::default(),
            names: Names::default(),
            database: Database::default(),
            locks: BTreeSet::new(),
            faults: Faults::default(),
            counts: DiskCounts::default(),
            last_write: Duration::ZERO,
            generation: 0,
            off: false,
            power_lost: false,
            failed: false,
            damaged: false,
            replaced: 0,
        };
        SimDisk { state: Arc::new(Mutex::new(state)) }
    }

    /// Mounts the disk for one incarnation of a process; the next crash invalidates the mount.
    pub fn mount(&self) -> Mount {
        let mut state = self.state.lock();
        state.off = false;
        Mount::new(self.clone(), state.generation)
    }

    /// Power loss: drops unsynced data as the seed decides, and invalidates mounts and locks.
    pub fn crash(&self) {
        let state = &mut *self.state.lock();
        state.files.crash(&mut state.dice);
        state.names.crash(&mut state.dice);
        state.database.crash(&mut state.dice);
        state.database.lose_power(|| state.dice.per_mille(500));
        state.forget_orphans();
        state.end_life();
    }

    /// Power loss with the worst outcome: nothing that was not synced is left.
    pub fn crash_hard(&self) {
        let state = &mut *self.state.lock();
        state.files.forget_unsynced();
        state.names.forget_unsynced();
        state.database.forget_unflushed();
        state.database.lose_power(|| false);
        state.forget_orphans();
        state.end_life();
    }

    /// Process crash: files keep all data, but mounts, locks and the database's in-memory state are lost.
    pub fn kill(&self) {
        let state = &mut *self.state.lock();
        state.database.crash(&mut state.dice);
        state.end_life();
    }

    /// Cuts power in the middle of the n-th change from now.
    pub fn power_off_after(&self, changes: u64) {
        let mut state = self.state.lock();
        state.faults.power_off = Some(state.counts.changes + changes.max(1));
    }

    /// Whether power failed during a change; the simulation must then crash the machine.
    pub fn has_lost_power(&self) -> bool {
        self.state.lock().power_lost
    }

    /// The n-th sync of a file from now fails, and what it covered will never be durable.
    pub fn fail_sync_after(&self, syncs: u64) {
        let mut state = self.state.lock();
        state.faults.fail_sync = Some(state.counts.file_syncs + syncs.max(1));
    }

    /// Makes the disk acknowledge file syncs without performing them. No software survives crashes on such a disk; it
    /// tests that the checks notice.
    pub fn set_lying(&self, lying: bool) {
        self.state.lock().faults.lying = lying;
    }

    /// Limits the capacity; `None` for no limit. Existing data stays.
    pub fn set_capacity(&self, bytes: Option<u64>) {
        self.state.lock().faults.capacity = bytes;
    }

    /// Cancels pending faults, except that a lying disk keeps lying.
    pub fn clear_faults(&self) {
        let mut state = self.state.lock();
        state.faults = Faults { lying: state.faults.lying, ..Faults::default() };
    }

    /// The n-th write to a file from now fails; a part of it may have been written.
    pub fn fail_write_after(&self, writes: u64) {
        let mut state = self.state.lock();
        state.faults.fail_write = Some(state.counts.writes + writes.max(1));
    }

    /// Cancels pending write and sync failures.
    pub fn clear_errors(&self) {
        let mut state = self.state.lock();
        state.faults.fail_write = None;
        state.faults.fail_sync = None;
    }

    /// Delays each log write by `lag`.
    pub fn set_lag(&self, lag: Duration) {
        self.state.lock().faults.lag = lag;
    }

    /// The disk is replaced by an empty one. The machine must be down.
    pub fn replace(&self) {
        let state = &mut *self.state.lock();
        state.files = Files::default();
        state.names = Names::default();
        state.database = Database::default();
        state.damaged = false;
        state.replaced += 1;
        state.faults = Faults { lying: state.faults.lying, ..Faults::default() };
        state.end_life();
    }

    /// How often it was replaced.
    pub fn replaced(&self) -> u32 {
        self.state.lock().replaced
    }

    /// Whether bytes of it were damaged.
    pub fn is_damaged(&self) -> bool {
        self.state.lock().damaged
    }

    /// Whether a write or sync has failed in this incarnation.
    pub fn has_failed(&self) -> bool {
        self.state.lock().failed
    }

    /// Whether its capacity is limited.
    pub fn has_limit(&self) -> bool {
        self.state.lock().faults.capacity.is_some()
    }

    /// The end of a file's durable bytes, excluding trailing zeros.
    ///
    /// # Errors
    /// `NotFound` if there is no such file.
    pub fn written_end(&self, path: &Path) -> io::Result<u64> {
        let state = self.state.lock();
        state.files.written_end(state.names.file(path)?)
    }

    /// Damages one durable byte of a file.
    ///
    /// # Errors
    /// `NotFound` without such a file or byte.
    pub fn rot(&self, path: &Path, offset: u64) -> io::Result<()> {
        let mut state = self.state.lock();
        let file = state.names.file(path)?;
        state.files.rot(file, offset)?;
        state.damaged = true;
        Ok(())
    }

    /// The paths of all files, sorted.
    pub fn paths(&self) -> Vec<PathBuf> {
        self.state.lock().names.paths()
    }

    /// When a file was written to last, in simulated time.
    pub fn last_write(&self) -> Duration {
        self.state.lock().last_write
    }

    /// The operation counters.
    pub fn counts(&self) -> DiskCounts {
        self.state.lock().counts
    }

    /// Bytes in use.
    pub fn used(&self) -> u64 {
        self.state.lock().files.used()
    }
}

impl State {
    fn end_life(&mut self) {
        self.generation += 1;
        self.counts.crashes += 1;
        self.locks.clear();
        self.off = true;
        self.power_lost = false;
        self.failed = false;
        self.faults.power_off = None;
        self.faults.fail_sync = None;
        self.faults.fail_write = None;
    }

    fn forget_orphans(&mut self) {
        let named = self.names.files();
        self.files.retain(&named);
    }

    /// Fails unless the mount is alive and the power on.
    fn alive(&self, generation: u64) -> io::Result<()> {
        if generation != self.generation {
            return Err(io::Error::other("the process that had this mount is gone"));
        }
        if self.off {
            return Err(io::Error::other("the disk has no power"));
        }
        Ok(())
    }

    /// Counts a change; true if power fails during it.
    fn change(&mut self, generation: u64) -> io::Result<bool> {
        self.alive(generation)?;
        self.counts.changes += 1;
        if self.faults.power_off.is_some_and(|at| self.counts.changes >= at) {
            self.off = true;
            self.power_lost = true;
            self.faults.power_off = None;
            return Ok(true);
        }
        Ok(false)
    }

    /// Counts an atomic change, which does not happen if power fails.
    fn change_or_off(&mut self, generation: u64) -> io::Result<()> {
        if self.change(generation)? {
            return Err(io::Error::other("the disk has no power"));
        }
        Ok(())
    }
}
