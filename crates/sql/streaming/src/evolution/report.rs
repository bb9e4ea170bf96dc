//! What becomes of each saved state, in the words of SQL, and why a restore is refused.

use super::{IGNORE_UNCLAIMED, RECOVERY_PATH};
use keystead_stream::{Error, ErrorKind, Result};
use std::fmt;

pub(super) const DRAIN: &str = "take the savepoint with STOP JOB ... WITH SAVEPOINT while the old statement runs";

/// What becomes of a state.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Fate {
    /// It continues.
    Kept,
    /// It is computed again from the state before it, and lacks nothing.
    Rebuilt,
    /// It continues, although its definition differs.
    Changed,
    /// It starts empty.
    New,
    /// It is left out.
    Dropped,
}

impl fmt::Display for Fate {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Fate::Kept => "kept",
            Fate::Rebuilt => "rebuilt",
            Fate::Changed => "changed",
            Fate::New => "new",
            Fate::Dropped => "dropped",
        })
    }
}

/// The result of comparing a plan with a savepoint.
#[derive(Clone, Debug, Default)]
pub struct Report {
    /// Each state with its fate.
    pub states: Vec<(Fate, String)>,
    /// Causes for a refusal that the user may accept.
    pub(super) losses: Vec<String>,
    /// Causes for which the result would be wrong, with their remedies.
    pub(super) errors: Vec<(String, String)>,
    /// Whether rows were in flight where the query has changed.
    pub needs_drain: bool,
    /// Whether every row of a replaced view is written again.
    pub rewrites_view: bool,
}

impl Report {
    pub(super) fn add(&mut self, fate: Fate, what: String) {
        let line = (fate, what);
        if !self.states.contains(&line) {
            self.states.push(line);
        }
    }

    /// Refuses a restore that would be wrong, or that would lose state unless `may_drop`.
    pub fn check(&self, may_drop: bool) -> Result<()> {
        let (cause, remedy) = match (self.errors.first(), self.losses.first().filter(|_| !may_drop)) {
            (Some((cause, remedy)), loss) => (
                loss.map_or_else(|| cause.clone(), |loss| format!("{loss}; {cause}")),
                format!("{remedy}, or RESET '{RECOVERY_PATH}' to start without state"),
            ),
            (None, Some(loss)) => (
                loss.clone(),
                format!(
                    "undo that change, or accept it with SET '{IGNORE_UNCLAIMED}' = 'true'; EXPLAIN lists all state"
                ),
            ),
            (None, None) if self.needs_drain => return Err(super::undrained("the saved state has rows in flight")),
            (None, None) => return Ok(()),
        };
        Err(Error::new(ErrorKind::Invalid, cause).with_remedy(remedy))
    }
}
