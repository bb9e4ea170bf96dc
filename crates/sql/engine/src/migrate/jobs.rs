//! Reads the arguments of the jobs of 0.1.1 and 0.1.2, which have no fingerprint.
//!
//! The planner of 0.1.1 got some statements wrong, and stored only the plan. 0.1.2 added the statement's text, and marked
//! the plans of its corrected planner. It kept a plan of 0.1.1, with the text but unmarked, if the state fitted no other.

use super::unchanged;
use crate::session::fingerprint::Job;
use crate::session::job::{self, STATEMENT};
use crate::session::views::view_of_job;
use keystead_sql_planner::Settings;
use keystead_sql_streaming::evolution::{RECOVERY_PATH, is_equivalent};
use keystead_sql_streaming::plan::{FORMAT, Plan};
use keystead_sql_syntax::Statement;
use keystead_stream::{Error, ErrorKind};
use serde_json::Value as Json;

/// Present if the corrected planner has made the plan, or one that is equivalent.
const CORRECTED: &str = "corrected";
/// Present if the corrected planner has been found to make another plan of the job's statement.
const DIFFERS: &str = "differs";

/// What is known about a plan of an earlier release.
#[derive(Debug, PartialEq)]
pub(crate) enum Legacy {
    /// It is right.
    Corrected { statement: Option<String> },
    /// It is one of 0.1.1, and has not been compared with its statement.
    Unchecked,
    /// It is one of 0.1.1, and not what its statement gives today.
    Differs,
}

fn classify(arguments: &Json) -> Legacy {
    let statement = arguments[STATEMENT].as_str().map(str::to_owned);
    if arguments.get(CORRECTED).is_some() {
        Legacy::Corrected { statement }
    } else if statement.is_some() || arguments.get(DIFFERS).is_some() {
        Legacy::Differs
    } else {
        Legacy::Unchecked
    }
}

/// Whether a SQL job may be a view's whose plan has not been compared with its statement. This does not read the plan.
pub fn awaits_review(name: &str, arguments: &Json) -> bool {
    view_of_job(name).is_some() && arguments.get(job::FINGERPRINT).is_none() && classify(arguments) == Legacy::Unchecked
}

/// A job's arguments, with the result of comparing its plan with today's plan of its statement.
pub(super) fn with_verdict(arguments: &Json, is_equivalent: bool) -> Json {
    let mut arguments = arguments.clone();
    arguments[if is_equivalent { CORRECTED } else { DIFFERS }] = true.into();
    arguments
}

fn from_savepoint() -> String {
    format!(
        "SET '{RECOVERY_PATH}' to the job's savepoint (STOP JOB ... WITH SAVEPOINT takes one) and run its statement, which \
         keeps the state that fits; see docs/SQL-CHANGES.md"
    )
}

impl Legacy {
    /// `None` if the plan was stored in today's format.
    pub(crate) fn of(stored: &Plan, arguments: &Json) -> Option<Legacy> {
        (stored.format < FORMAT).then(|| classify(arguments))
    }

    pub(crate) fn lacks_corrections(&self) -> bool {
        !matches!(self, Legacy::Corrected { .. })
    }

    /// A job's arguments once its launch has been repeated with the same plan, if that tells something new.
    pub(crate) fn confirm(&self, arguments: &Json) -> Option<Json> {
        if !self.lacks_corrections() {
            return None;
        }
        let mut confirmed = with_verdict(arguments, true);
        // A stored text is that of a statement which gave another plan, and must not pass for this plan's.
        confirmed.as_object_mut()?.remove(STATEMENT);
        Some(confirmed)
    }

    /// Why a launch with the plan `fresh` does not confirm the job's own. The usual advice for a name that is taken would
    /// lose the job's state.
    pub(crate) fn mismatch(&self, launched: &Plan, fresh: &Plan) -> Option<Error> {
        if !self.lacks_corrections() {
            return None;
        }
        let (cause, remedy) = if launched.nodes == fresh.nodes {
            (
                "a job with this name exists, and has a plan of 0.1.1 with other settings",
                "SET 'table.exec.state.ttl' and 'pipeline.on-error' to the values that the job had".to_owned(),
            )
        } else {
            ("a job with this name exists, and has a plan of 0.1.1 that this statement does not give", from_savepoint())
        };
        Some(Error::new(ErrorKind::Invalid, cause).with_remedy(remedy))
    }

    /// Whether `saved` is a right plan of a job, of which `fresh` is today's plan.
    pub(crate) fn is_plan_of(&self, saved: &Plan, job: &Job<'_>, settings: &Settings, fresh: &Plan) -> bool {
        if let Legacy::Corrected { statement: Some(text) } = self
            && unchanged::has_same_inputs(saved, text, job, settings, fresh)
        {
            return true;
        }
        is_equivalent(saved, fresh)
    }

    /// Pairs the inserts of `saved` with those of `fresh`, a changed job's plan, that have the same text and tables.
    pub(crate) fn unchanged_inserts(
        &self,
        saved: &Plan,
        job: &Job<'_>,
        settings: &Settings,
        fresh: &Plan,
        plan_alone: &dyn Fn(&Statement) -> Option<Plan>,
    ) -> Vec<(usize, usize)> {
        match self {
            Legacy::Corrected { statement: Some(text) } => {
                unchanged::inserts(saved, text, job, settings, fresh, plan_alone)
            }
            _ => Vec::new(),
        }
    }

    /// Why the plan must not run. A wrong plan is often the right plan of another statement, so only the statement can
    /// clear one.
    pub(crate) fn refusal(&self) -> Option<Error> {
        let (cause, remedy) = match self {
            Legacy::Corrected { .. } => return None,
            Legacy::Unchecked => (
                "the job has a plan of 0.1.1, which may be wrong and has not been compared with its statement",
                format!(
                    "for an INSERT job that exists, run it again with its 'pipeline.name'; otherwise {}",
                    from_savepoint()
                ),
            ),
            Legacy::Differs => {
                ("the job has a plan of 0.1.1, and its statement gives another one today", from_savepoint())
            }
        };
        Some(Error::new(ErrorKind::Invalid, cause).with_remedy(remedy))
    }

    /// Adds to a restore's refusal why even an unchanged statement may not fit the savepoint.
    pub(crate) fn explain_misfit(&self, error: &Error) -> Error {
        let mut cause = error.cause().to_owned();
        let mut remedy = error.remedy().to_owned();
        if self.lacks_corrections() {
            cause += "; the savepoint has a plan of 0.1.1, which may be wrong";
        } else {
            remedy +=
                "; if nothing has changed, `keystead pipeline run --from-savepoint` continues with the saved plan";
        }
        Error::new(error.kind(), cause).with_remedy(remedy)
    }
}
