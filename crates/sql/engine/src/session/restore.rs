//! Starting from a savepoint: the check before the launch, and what `EXPLAIN` says about state.

use super::guard::Permitted;
use super::job::SavedPlan;
use super::{Result, Session, job};
use crate::tables::CONNECTORS;
use keystead_sql_streaming::evolution::{
    self, Fate, IGNORE_FILTERS, IGNORE_UNCLAIMED, Options, Output, RECOVERY_PATH, Report,
};
use keystead_sql_streaming::plan::Plan;
use keystead_stream::engine::savepoint::Metadata;

/// The savepoint that the session's jobs start from.
pub(super) struct Savepoint {
    pub(super) path: String,
    pub(super) may_drop: bool,
    pub(super) options: Options,
    /// `None` if it is not a SQL job's, or the host cannot tell.
    pub(super) job: Option<(Metadata, SavedPlan)>,
}

impl Session {
    pub(super) async fn recovery(&self, output: Output) -> Result<Option<Savepoint>> {
        let Some(path) = self.state.get(RECOVERY_PATH) else { return Ok(None) };
        let is_set = |key| self.state.get(key) == Some("true");
        let job = match self.shared.host.saved(path).await? {
            Some(metadata) => SavedPlan::of_savepoint(&metadata)?.map(|plan| (metadata, plan)),
            None => None,
        };
        let options = Options { output, ignores_filters: is_set(IGNORE_FILTERS) };
        Ok(Some(Savepoint { path: path.to_owned(), may_drop: is_set(IGNORE_UNCLAIMED), options, job }))
    }

    pub(super) fn compare(&self, savepoint: &Savepoint, plan: &Plan) -> Result<Report> {
        let Some((metadata, saved)) = &savepoint.job else { return Ok(Report::default()) };
        Ok(evolution::compare((metadata, &saved.plan), plan, savepoint.options, &self.shared.functions, CONNECTORS)?.0)
    }

    /// A changed job's plan, with the saved nodes of its unchanged inserts if the state fits only those.
    /// `unchanged_inserts` pairs those of the saved and the new plan that are known to be unchanged.
    pub(super) fn fit_to(
        &self,
        savepoint: &Savepoint,
        plan: Plan,
        unchanged_inserts: impl FnOnce(&SavedPlan, &Plan) -> Vec<(usize, usize)>,
    ) -> Plan {
        let fits = |plan: &Plan, may_drop| {
            self.compare(savepoint, plan).is_ok_and(|mut report| {
                report.needs_drain = false;
                report.check(may_drop).is_ok()
            })
        };
        match &savepoint.job {
            Some((_, saved)) if !fits(&plan, false) => {
                let grafted = evolution::graft(&saved.plan, &plan, unchanged_inserts(saved, &plan));
                grafted.filter(|grafted| fits(grafted, savepoint.may_drop)).unwrap_or(plan)
            }
            _ => plan,
        }
    }

    /// Refuses what the peers would refuse. Returns a warning for each state that does not simply continue.
    pub(super) fn check_restore(&self, savepoint: Option<&Savepoint>, plan: &Permitted) -> Result<Vec<String>> {
        let Some(savepoint @ Savepoint { job: Some((_, saved)), .. }) = savepoint else { return Ok(Vec::new()) };
        if job::is_unchanged(&saved.plan, plan, savepoint.options) {
            return Ok(Vec::new());
        }
        let report = self.compare(savepoint, plan)?;
        check(&report, savepoint, saved)?;
        let changed = report.states.iter().filter(|(fate, _)| !matches!(fate, Fate::Kept | Fate::Rebuilt));
        Ok(changed.map(|(fate, what)| format!("{fate} since the savepoint: {what}")).collect())
    }

    pub(super) fn explain_restore(&self, savepoint: &Savepoint, plan: &Plan) -> Result<Vec<String>> {
        let Some((metadata, saved)) = &savepoint.job else {
            return Ok(vec!["The savepoint has no state of a SQL job.".to_owned()]);
        };
        let mut report = self.compare(savepoint, plan)?;
        let mut lines = vec![format!("State from the savepoint of {}:", metadata.pipeline)];
        lines.extend(report.states.iter().map(|(fate, what)| format!("{fate}: {what}")));
        let needs_drain = std::mem::take(&mut report.needs_drain);
        match check(&report, savepoint, saved) {
            Err(error) => lines.extend([format!("refused: {}", error.cause()), format!("remedy: {}", error.remedy())]),
            Ok(()) if needs_drain => {
                lines.push("This savepoint has rows in flight; start from that of STOP JOB.".to_owned());
            }
            Ok(()) => {}
        }
        Ok(lines)
    }
}

fn check(report: &Report, savepoint: &Savepoint, saved: &SavedPlan) -> keystead_stream::Result<()> {
    report.check(savepoint.may_drop).map_err(|error| match &saved.legacy {
        Some(legacy) => legacy.explain_misfit(&error),
        None => error,
    })
}
