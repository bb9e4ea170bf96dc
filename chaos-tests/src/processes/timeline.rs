//! The timeline of injected faults: counted in memory, and written to a file for later inspection.

use keystead::clock::{Instant, SystemClock, WallClock};
use parking_lot::Mutex;
use std::collections::BTreeMap;
use std::fs::File;
use std::io::Write;
use std::path::Path;
use std::sync::Arc;

#[derive(Debug)]
struct Noted {
    file: File,
    faults: BTreeMap<&'static str, u64>,
    spared: BTreeMap<&'static str, u64>,
    /// Faults that struck while data moved between the peers.
    moving: BTreeMap<&'static str, u64>,
    /// Start times of the active faults.
    begun: BTreeMap<&'static str, Instant>,
    /// Whether a move was in progress at the last poll, and when one last was.
    moves: bool,
    moved: Option<Instant>,
}

/// The log of a run. Clones write the same.
#[derive(Clone, Debug)]
pub struct Timeline {
    begun: Instant,
    noted: Arc<Mutex<Noted>>,
}

impl Timeline {
    /// Begins now.
    ///
    /// # Errors
    /// When the file cannot be made.
    pub fn new(path: &Path) -> std::io::Result<Timeline> {
        let noted = Noted {
            file: File::create(path)?,
            faults: BTreeMap::new(),
            spared: BTreeMap::new(),
            moving: BTreeMap::new(),
            begun: BTreeMap::new(),
            moves: false,
            moved: None,
        };
        Ok(Timeline { begun: Instant::now(), noted: Arc::new(Mutex::new(noted)) })
    }

    /// Something happened.
    pub fn note(&self, what: impl std::fmt::Display) {
        let mut noted = self.noted.lock();
        // Write both clocks: the history uses this one, and the peers' logs use wall time.
        let wall = SystemClock.unix_ms();
        let _ = writeln!(noted.file, "{:>10.3} s, {wall} ms: {what}", self.begun.elapsed().as_secs_f64());
    }

    /// A fault of some length begins.
    pub fn begins(&self, kind: &'static str, what: impl std::fmt::Display) {
        self.note(format_args!("{kind} begins: {what}"));
        self.noted.lock().begun.insert(kind, Instant::now());
    }

    /// Records whether a move is in progress. `None` (no response) keeps the last state, because finishing a move needs
    /// a write.
    pub fn moves(&self, moves: Option<bool>) {
        let mut noted = self.noted.lock();
        noted.moves = moves.unwrap_or(noted.moves);
        if noted.moves {
            noted.moved = Some(Instant::now());
        }
    }

    /// A fault has struck.
    pub fn fault(&self, kind: &'static str, what: impl std::fmt::Display) {
        self.came_of(kind, true, what);
    }

    /// Records whether a fault hit or missed its target. It misses if, for example, the process was already dead or no
    /// traffic used the cut link.
    pub fn came_of(&self, kind: &'static str, struck: bool, what: impl std::fmt::Display) {
        self.note(format_args!("{kind}{}: {what}", if struck { "" } else { " spared" }));
        let mut noted = self.noted.lock();
        let begun = noted.begun.remove(kind);
        let moved = noted.moves || begun.is_some_and(|begun| noted.moved >= Some(begun));
        let counts = if struck { &mut noted.faults } else { &mut noted.spared };
        *counts.entry(kind).or_default() += 1;
        if struck {
            *noted.moving.entry(kind).or_default() += u64::from(moved);
        }
    }

    /// Faults that struck so far, by kind.
    pub fn faults(&self) -> BTreeMap<&'static str, u64> {
        self.noted.lock().faults.clone()
    }

    /// Faults that struck while data moved, by kind; 0 for those that never did.
    pub fn moving(&self) -> BTreeMap<&'static str, u64> {
        self.noted.lock().moving.clone()
    }

    /// Faults that missed their target, by kind.
    pub fn spared(&self) -> BTreeMap<&'static str, u64> {
        self.noted.lock().spared.clone()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_fault_that_overlaps_a_move_counts_as_during_it() {
        let dir = tempfile::tempdir().expect("a directory");
        let timeline = Timeline::new(&dir.path().join("timeline.txt")).expect("a file");
        timeline.fault("join", "n5");
        timeline.begins("kill", "n1");
        timeline.moves(Some(true));
        timeline.moves(Some(false));
        timeline.came_of("kill", true, "n1");
        timeline.begins("stop", "n1");
        timeline.came_of("stop", true, "n1");
        timeline.moves(Some(true));
        timeline.moves(None);
        timeline.fault("removal", "n1");
        let expected = [("join", 0), ("kill", 1), ("removal", 1), ("stop", 0)];
        assert_eq!(timeline.moving(), BTreeMap::from(expected));
    }

    #[test]
    fn only_what_struck_counts_as_a_fault() {
        let dir = tempfile::tempdir().expect("a directory");
        let path = dir.path().join("timeline.txt");
        let timeline = Timeline::new(&path).expect("a file");
        timeline.fault("join", "n5");
        timeline.came_of("kill", true, "n1");
        timeline.came_of("kill", false, "n1 n2");
        assert_eq!(timeline.faults(), BTreeMap::from([("join", 1), ("kill", 1)]));
        assert_eq!(timeline.spared(), BTreeMap::from([("kill", 1)]));
        let text = std::fs::read_to_string(&path).expect("the file");
        assert!(text.contains("kill: n1\n") && text.contains("kill spared: n1 n2\n"), "{text}");
    }
}
