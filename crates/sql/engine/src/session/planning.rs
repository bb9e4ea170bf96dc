//! Finds the plan of a streaming statement. A job that continues unchanged has one already, and is not planned again.

use super::fingerprint::Job;
use super::guard::Permitted;
use super::job::SavedPlan;
use super::objects::Objects;
use super::restore::Savepoint;
use super::views::write_to_map;
use super::{Result, Session};
use crate::migrate::jobs::Legacy;
use crate::tables::CONNECTORS;
use keystead_sql_planner::{self as planner, Parameter, Settings};
use keystead_sql_streaming::plan::{Op, Plan};
use keystead_sql_syntax::Statement;

/// The plans that a job may continue.
#[derive(Clone, Copy, Default)]
pub(super) struct Earlier<'a> {
    /// That of the job which has its name. Repeating a launch is no error if it gives the same plan.
    pub(super) launched: Option<&'a SavedPlan>,
    pub(super) savepoint: Option<&'a Savepoint>,
}

impl<'a> Earlier<'a> {
    fn saved(self) -> Option<&'a SavedPlan> {
        self.savepoint?.job.as_ref().map(|(_, saved)| saved)
    }

    fn plans(self) -> impl Iterator<Item = &'a SavedPlan> {
        self.launched.into_iter().chain(self.saved())
    }
}

impl Session {
    /// Plans a streaming statement that continues nothing, and checks the roles that its tables need.
    pub(super) fn plan(&self, statement: &Statement, objects: &Objects, parameters: &[Parameter]) -> Result<Permitted> {
        let plan = self.plan_anew(Earlier::default(), statement, objects, parameters)?;
        self.shared.host.permit(plan, |table| objects.is_stored(table))
    }

    /// The plan of inserts or of a materialized view, with its fingerprint. Checks the roles that its tables need.
    pub(super) fn plan_job(
        &self,
        earlier: Earlier<'_>,
        statement: &Statement,
        objects: &Objects,
        parameters: &[Parameter],
    ) -> Result<Permitted> {
        let settings = self.state.planning()?;
        let job = Job::new(statement, parameters, &objects.catalog, &objects.functions)?;
        let fingerprint = job.fingerprint(&settings);
        let plan = match earlier.plans().find(|saved| saved.fingerprint.as_ref() == Some(&fingerprint)) {
            Some(unchanged) => settings.apply_to(&unchanged.plan),
            None => {
                let plan = self.plan_anew(earlier, statement, objects, parameters)?;
                let is_unchanged = |saved: &&SavedPlan| {
                    saved.legacy.as_ref().is_some_and(|legacy| legacy.is_plan_of(&saved.plan, &job, &settings, &plan))
                };
                match (earlier.plans().find(is_unchanged), earlier.savepoint) {
                    (Some(unchanged), _) => settings.apply_to(&unchanged.plan),
                    (None, Some(savepoint)) => self.fit_to(savepoint, plan, |saved, fresh| {
                        let Some(legacy) = &saved.legacy else { return Vec::new() };
                        let plan_alone = |insert: &Statement| self.plan_anew(earlier, insert, objects, parameters).ok();
                        legacy.unchanged_inserts(&saved.plan, &job, &settings, fresh, &plan_alone)
                    }),
                    (None, None) => plan,
                }
            }
        };
        let mut plan = self.shared.host.permit(plan, |table| objects.is_stored(table))?;
        plan.fingerprint = Some(fingerprint);
        Ok(plan)
    }

    /// Runs the planner. Where it has a choice, it makes that of the earlier plan, so that the state fits.
    fn plan_anew(
        &self,
        earlier: Earlier<'_>,
        statement: &Statement,
        objects: &Objects,
        parameters: &[Parameter],
    ) -> Result<Plan> {
        let mut settings = self.state.planning()?;
        settings.writers.seed = self.shared.host.random();
        if let Some(followed) = earlier.saved().or(earlier.launched) {
            settings.follow(&followed.plan);
            settings.writers.follow(&earlier.launched.unwrap_or(followed).plan);
        }
        if matches!(statement, Statement::Create(_)) {
            settings.follows_clock = earlier.saved().is_none_or(may_follow_clock);
            return plan_materialized_view(statement, objects, settings);
        }
        let mut plan =
            planner::plan(statement, &objects.catalog, &settings, &objects.functions, parameters, CONNECTORS)?;
        if let Some(Savepoint { job: Some((metadata, saved)), options, .. }) = earlier.savepoint
            && earlier.launched.is_none()
        {
            settings.writers.match_state(
                &mut plan,
                (metadata, &saved.plan),
                *options,
                &objects.functions,
                CONNECTORS,
            )?;
        }
        Ok(plan)
    }
}

/// A view that has compared each row with the clock only once has no state from which to retract its rows later.
fn may_follow_clock(saved: &SavedPlan) -> bool {
    saved.plan.nodes.iter().any(|node| matches!(node.op, Op::Deadlines(_)))
        || saved.legacy.as_ref().is_some_and(Legacy::lacks_corrections)
}

/// The plan that writes the map of the view which a statement creates.
pub(crate) fn plan_materialized_view(statement: &Statement, objects: &Objects, mut settings: Settings) -> Result<Plan> {
    let plan_with =
        |settings: &Settings| planner::plan(statement, &objects.catalog, settings, &objects.functions, &[], CONNECTORS);
    let mut plan = match plan_with(&settings) {
        // Some operators take no retractions. Such a view compares each row with the clock once, and warns of that.
        Err(error) if settings.follows_clock => {
            settings.follows_clock = false;
            plan_with(&settings).map_err(|_| error)?
        }
        planned => planned?,
    };
    if let Statement::Create(create) = statement {
        let view = planner::define(create, &objects.catalog, &objects.functions, CONNECTORS)?;
        write_to_map(&mut plan, &create.name.text, &view)?;
    }
    Ok(plan)
}
