//! Starting from a savepoint: the check before the launch, and what `EXPLAIN` says about state.

use super::guard::Permitted;
use super::{Result, Session, job};
use crate::plan::{Node, Op, Plan};
use keystead_sql_streaming::evolution::{
    self, Fate, IGNORE_FILTERS, IGNORE_UNCLAIMED, Options, Output, RECOVERY_PATH, Report,
};
use keystead_stream::engine::savepoint::Metadata;
use std::sync::atomic::{AtomicBool, Ordering};

/// What a plan with the rules of 0.1.1 lacks.
pub(super) const CORRECTIONS: &str = "later corrections of subqueries, row comparisons, USING, named windows, floats beside \
    decimals, casts to TIME(p), equal calls of RAND or UUID and ARRAY(query), which is empty, and any edit that 0.1.1 ignored";

/// The savepoint that the session's jobs start from.
pub(super) struct Savepoint {
    pub(super) path: String,
    pub(super) may_drop: bool,
    pub(super) options: Options,
    /// `None` if it is not a SQL job's, or the host cannot tell.
    pub(super) job: Option<(Metadata, Plan)>,
    /// Whether the statement has been planned as in 0.1.1, to fit it.
    keeps_plan: AtomicBool,
}

impl Savepoint {
    pub(super) fn may_have_first_rules(&self) -> bool {
        let arguments = |saved: &Metadata| serde_json::from_str::<serde_json::Value>(&saved.arguments).ok();
        self.job.as_ref().and_then(|(saved, _)| arguments(saved)).is_some_and(|it| it.get(job::CORRECTED).is_none())
    }

    pub(super) fn keeps_plan(&self) -> bool {
        self.keeps_plan.load(Ordering::Relaxed)
    }

    fn warning(&self) -> Option<String> {
        self.keeps_plan().then(|| {
            format!(
                "the saved state fits only the plan of 0.1.1, so the job keeps that plan and lacks {CORRECTIONS}; start it \
                 without a savepoint to get them"
            )
        })
    }
}

impl Session {
    pub(super) async fn recovery(&self, output: Output) -> Result<Option<Savepoint>> {
        let Some(path) = self.state.get(RECOVERY_PATH) else { return Ok(None) };
        let is_set = |key| self.state.get(key) == Some("true");
        let job = match self.shared.host.saved(path).await? {
            Some(metadata) => job::saved_plan(&metadata)?.map(|plan| (metadata, plan)),
            None => None,
        };
        let options = Options { output, ignores_filters: is_set(IGNORE_FILTERS) };
        Ok(Some(Savepoint {
            path: path.to_owned(),
            may_drop: is_set(IGNORE_UNCLAIMED),
            options,
            job,
            keeps_plan: AtomicBool::new(false),
        }))
    }

    pub(super) fn compare(&self, savepoint: &Savepoint, plan: &Plan) -> Result<Report> {
        let Some((metadata, saved)) = &savepoint.job else { return Ok(Report::default()) };
        Ok(evolution::compare((metadata, saved), plan, savepoint.options, &self.shared.functions)?.0)
    }

    /// Whether a plan can start from the savepoint without giving up state.
    pub(super) fn keeps_state(&self, savepoint: &Savepoint, plan: &Plan) -> bool {
        savepoint.job.as_ref().is_some_and(|(_, saved)| job::is_unchanged(saved, plan, savepoint.options))
            || self.compare(savepoint, plan).is_ok_and(|mut report| {
                report.needs_drain = false;
                report.check(false).is_ok()
            })
    }

    /// Takes the plan that 0.1.1 makes of a statement if it is the saved one, apart from the options of its tables.
    pub(super) fn adopts(&self, savepoint: &Savepoint, first: &Plan) -> bool {
        let Some((_, saved)) = &savepoint.job else { return false };
        let is_alike = |(old, new): (&Node, &Node)| {
            let is_table = matches!((&old.op, &new.op), (Op::Scan(_), Op::Scan(_)) | (Op::Insert(_), Op::Insert(_)));
            old.inputs == new.inputs && (is_table || old.op == new.op)
        };
        let is_saved = saved.nodes.len() == first.nodes.len() && saved.nodes.iter().zip(&first.nodes).all(is_alike);
        let is_adopted = is_saved && self.keeps_state(savepoint, first);
        savepoint.keeps_plan.store(is_adopted, Ordering::Relaxed);
        is_adopted
    }

    /// Refuses what the peers would refuse. Returns a warning for each state that does not simply continue.
    pub(super) fn check_restore(&self, savepoint: Option<&Savepoint>, plan: &Permitted) -> Result<Vec<String>> {
        let Some(savepoint) = savepoint else { return Ok(Vec::new()) };
        if savepoint.job.as_ref().is_some_and(|(_, saved)| job::is_unchanged(saved, plan, savepoint.options)) {
            return Ok(savepoint.warning().into_iter().collect());
        }
        let report = self.compare(savepoint, plan)?;
        report.check(savepoint.may_drop)?;
        let changed = report.states.iter().filter(|(fate, _)| !matches!(fate, Fate::Kept | Fate::Rebuilt));
        Ok(changed
            .map(|(fate, what)| format!("{fate} since the savepoint: {what}"))
            .chain(savepoint.warning())
            .collect())
    }

    pub(super) fn explain_restore(&self, savepoint: &Savepoint, plan: &Plan) -> Result<Vec<String>> {
        let Some((metadata, _)) = &savepoint.job else {
            return Ok(vec!["The savepoint has no state of a SQL job.".to_owned()]);
        };
        let mut report = self.compare(savepoint, plan)?;
        let mut lines = vec![format!("State from the savepoint of {}:", metadata.pipeline)];
        lines.extend(report.states.iter().map(|(fate, what)| format!("{fate}: {what}")));
        lines.extend(savepoint.warning());
        let needs_drain = std::mem::take(&mut report.needs_drain);
        match report.check(savepoint.may_drop) {
            Err(error) => lines.extend([format!("refused: {}", error.cause()), format!("remedy: {}", error.remedy())]),
            Ok(()) if needs_drain => {
                lines.push("This savepoint has rows in flight; start from that of STOP JOB.".to_owned());
            }
            Ok(()) => {}
        }
        Ok(lines)
    }
}
