//! Decides what a changed SQL job takes from a savepoint, by comparing its plan with the saved one. Pure.
//!
//! State is identified by what it computes, never by a name or position. `terms` and `meaning` give the rows and columns
//! of both plans identities. `stages` then keeps each source and operator, computes it again or starts it empty,
//! `sinks` checks that what was written before stays right, and `mapping` translates the result for the engine.
//! `equivalence` and `graft` keep the saved nodes of inserts that only an optimizer has changed.

mod conditions;
mod equivalence;
mod fit;
mod graft;
mod job;
mod mapping;
mod meaning;
mod refill;
mod report;
mod sinks;
mod stages;
mod terms;

pub use conditions::canonical;
pub use equivalence::is_equivalent;
pub use graft::graft;
pub use report::{Fate, Report};

use crate::functions::Functions;
use crate::plan::Plan;
use crate::tables::Connectors;
use job::Job;
use keystead_stream::engine::savepoint::{Mapping, Metadata};
use keystead_stream::{Error, ErrorKind, Result};
use serde::{Deserialize, Serialize};
use std::collections::{BTreeMap, BTreeSet};
use terms::{Id, Terms};

/// The setting that allows a restore to lose state.
pub const IGNORE_UNCLAIMED: &str = "execution.state-recovery.ignore-unclaimed-state";
/// The setting of [`Options::ignores_filters`].
pub const IGNORE_FILTERS: &str = "execution.state-recovery.ignore-changed-filters";
/// The setting that names the savepoint.
pub const RECOVERY_PATH: &str = "execution.state-recovery.path";

/// What a job writes.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Output {
    /// Tables, which keep what was written before.
    #[default]
    Tables,
    /// A materialized view that is empty, and needs the whole result.
    NewView,
    /// A materialized view that has the saved job's result.
    ReplacedView,
}

/// What a restore depends on besides the two plans.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct Options {
    /// What the new job writes.
    pub output: Output,
    /// Whether state is kept behind a changed condition on insert-only rows.
    pub ignores_filters: bool,
}

/// The comparison of two jobs while it is made.
struct Comparison<'a> {
    saved: &'a Metadata,
    options: Options,
    functions: &'a Functions,
    connectors: Connectors,
    terms: Terms,
    old: Job<'a>,
    new: Job<'a>,
    /// By insert of the new plan: the saved inserts into the same table.
    targets: BTreeMap<usize, Vec<usize>>,
    /// By source or stage of the new plan.
    starts: BTreeMap<usize, stages::Start>,
    /// By saved stage: why a stage that computes the same could not take its state.
    misfits: BTreeMap<usize, String>,
    /// The results of the aggregates that kept stages have lost, and gained.
    dropped_calls: BTreeSet<Id>,
    added_calls: BTreeSet<Id>,
    /// The columns that are `NULL` in saved rows, because those did not have them.
    blanks: BTreeSet<Id>,
    mapping: Mapping,
    /// The nodes of the new graph that cannot read the records that were in flight to them.
    changed_inputs: BTreeSet<usize>,
    /// The edges of the new graph on which a stage emits its result again.
    replays: BTreeSet<usize>,
    report: Report,
}

/// Compares a plan with that of a savepoint. The mapping is `None` if all is restored as it is, by uid; it may be used
/// only if [`Report::check`] passes.
pub fn compare(
    (saved, old): (&Metadata, &Plan),
    new: &Plan,
    options: Options,
    functions: &Functions,
    connectors: Connectors,
) -> Result<(Report, Option<Mapping>)> {
    let (old, new) = (Job::new(old, functions, connectors)?, Job::new(new, functions, connectors)?);
    if !old.graph.has_shape_of(&saved.graph) {
        let error = Error::new(ErrorKind::Invalid, "the savepoint's plan does not give the stages that it has");
        return Err(error.with_remedy("restore it with the release that wrote it"));
    }
    let mut comparison = Comparison {
        saved,
        options,
        functions,
        connectors,
        terms: Terms::default(),
        targets: sinks::targets(&old, &new, connectors)?,
        starts: BTreeMap::new(),
        misfits: BTreeMap::new(),
        dropped_calls: BTreeSet::new(),
        added_calls: BTreeSet::new(),
        blanks: BTreeSet::new(),
        mapping: Mapping { nodes: vec![None; new.graph.nodes.len()], edges: Vec::new() },
        changed_inputs: BTreeSet::new(),
        replays: BTreeSet::new(),
        report: Report::default(),
        old,
        new,
    };
    comparison.match_stages()?;
    comparison.match_sinks()?;
    Ok(comparison.finish())
}

/// The error for a change that needs a savepoint with no work in progress.
pub(crate) fn undrained(what: &str) -> Error {
    Error::new(ErrorKind::Invalid, format!("the query has changed, and {what}")).with_remedy(report::DRAIN)
}
