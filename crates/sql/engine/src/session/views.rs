//! Materialized views: a definition, the job that computes it, and the map that holds its rows.

use super::guard::Permitted;
use super::jobs::retraction_warnings;
use super::objects::{Objects, Stored};
use super::planning::Earlier;
use super::restore::Savepoint;
use super::state::SAVEPOINT_DIRECTORY;
use super::tables::{clock_warnings, followed_tables, job_of_hashes};
use super::{Error, Outcome, Result, Session, job};
use crate::tables::{self, CONNECTORS};
use keystead_connectors::sql::Table;
use keystead_sql_planner as planner;
use keystead_sql_planner::catalog::databases::key_of;
use keystead_sql_planner::catalog::{Entry, MAP_CONNECTOR, ViewEntry};
use keystead_sql_streaming::evolution::{Output, RECOVERY_PATH};
use keystead_sql_streaming::plan::{Node, Op, Plan, zones};
use keystead_sql_syntax::{Create, Definition, Query, Statement};
use keystead_stream::engine::savepoint::Purpose;
use serde::{Deserialize, Serialize};
use std::collections::BTreeSet;

/// Leaves room for the prefix of a materialized view's pipeline.
const MAX_VIEW_NAME_BYTES: usize = 90;

/// Prefix of the name of a materialized view's pipeline.
const JOB_PREFIX: &str = "view-";

/// The pipeline that maintains a materialized view.
pub(super) fn job_of_view(view: &str) -> String {
    format!("{JOB_PREFIX}{view}")
}

/// The materialized view that a pipeline of this name would maintain.
pub(crate) fn view_of_job(job: &str) -> Option<&str> {
    job.strip_prefix(JOB_PREFIX)
}

/// What has written a view's map. It is stored with the definition, unless that has never recorded it.
#[derive(Debug, PartialEq, Serialize, Deserialize)]
pub(super) struct Contents {
    /// The checksum of its job's plan.
    plan: u32,
    /// The columns of earlier definitions that entries may still have.
    removed: BTreeSet<String>,
    /// The [`job::RUN`] of its job, if it follows the grid.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    run: Option<u32>,
}

/// Whether a savepoint is that of the view's present definition, whose rows the map has.
fn is_savepoint_of(savepoint: &Savepoint, view: &Stored) -> bool {
    let Some((saved, job::SavedPlan { plan, .. })) = &savepoint.job else { return false };
    let arguments: serde_json::Value = serde_json::from_str(&saved.arguments).unwrap_or_default();
    let mut written = view.result.clone();
    written.iter_mut().for_each(zones::forget_instants);
    // A view that follows the grid could not undo what it wrote after an earlier savepoint.
    (view.follows.is_empty() || saved.purpose == Purpose::Stop)
        && plan.nodes.last().map(|end| end.op.clone()) == written.map(Op::Insert)
        && view.contents.as_ref().is_none_or(|contents| {
            contents.plan == job::checksum(&arguments) && contents.run.is_none_or(|run| arguments[job::RUN] == run)
        })
}

/// A materialized view that has been planned.
pub(super) struct View {
    pub(super) plan: Permitted,
    pub(super) savepoint: Option<Savepoint>,
    stored: Stored,
}

/// Makes a plan write a view's map.
pub(super) fn write_to_map(plan: &mut Plan, name: &str, entry: &Entry) -> Result<()> {
    let follows_grid = !followed_tables(plan).is_empty();
    let last = plan.nodes.last_mut().ok_or_else(|| Error::invalid("the view has no plan", ""))?;
    let options = [("connector", MAP_CONNECTOR), ("map", name), ("key.format", "json")];
    let is_single = follows_grid && last.unique_key.as_ref().is_some_and(Vec::is_empty);
    let table = Table {
        name: name.to_owned(),
        columns: entry.columns(),
        primary_key: last.unique_key.clone().unwrap_or_default(),
        options: options.map(|(key, value)| (key.to_owned(), value.to_owned())).into(),
        is_single_row: is_single,
        ..Table::default()
    };
    tables::check(&table)?;
    last.op = Op::Insert(table);
    Ok(())
}

impl Session {
    /// The inner error is that of a replacement which a savepoint of the view's job might make possible.
    pub(super) async fn plan_view(
        &self,
        statement: &Statement,
        create: &Create,
        objects: &Objects,
    ) -> Result<Result<View>> {
        let name = &create.name.text;
        let refused = |cause: String, remedy: &str| Err(Error::invalid(cause, remedy).at(create.name.location()));
        if create.temporary {
            return refused("a materialized view cannot be temporary".to_owned(), "leave out TEMPORARY");
        }
        if name.len() > MAX_VIEW_NAME_BYTES || !name.chars().all(super::jobs::is_name_character) {
            let remedy = format!("use at most {MAX_VIEW_NAME_BYTES} letters, digits, '-', '_', '.' or ':'");
            return refused(format!("{name:?} cannot name the map of a materialized view"), &remedy);
        }
        let replaced = objects.stored(name)?.filter(|stored| create.or_replace && stored.result.is_some());
        let savepoint = self.recovery(if replaced.is_some() { Output::ReplacedView } else { Output::NewView }).await?;
        let needs_savepoint = |why: &str| {
            let cause = format!("the materialized view {name} exists, and is replaced only from its savepoint{why}");
            let job = job_of_view(name);
            let remedy = format!(
                "SET '{SAVEPOINT_DIRECTORY}' while it runs, or STOP JOB '{job}' WITH SAVEPOINT and SET '{RECOVERY_PATH}' to \
                 that; to start again without its rows, DROP MATERIALIZED VIEW first"
            );
            Error::invalid(cause, remedy).at(create.name.location())
        };
        if savepoint.as_ref().zip(replaced.as_ref()).is_some_and(|(savepoint, view)| !is_savepoint_of(savepoint, view))
        {
            return Err(needs_savepoint(""));
        }
        let earlier = Earlier { launched: None, savepoint: savepoint.as_ref() };
        let planned = self.plan_job(earlier, statement, objects, &[])?;
        let plan = Plan::clone(&planned);
        let (Some(Node { op: Op::Insert(table), .. }), Definition::MaterializedView { query, .. }) =
            (plan.nodes.last(), &create.definition)
        else {
            return refused("only a query, an INSERT or a materialized view has a plan".to_owned(), "");
        };
        // The view has the columns of the plan that writes them, which may be a saved one.
        let table = table.clone();
        let entry = Entry::MaterializedView(ViewEntry { query: query.text.clone(), columns: table.columns.clone() });
        if let Some(old) = replaced.as_ref().and_then(|view| view.result.as_ref()) {
            self.check_followers(old, &table, objects)?;
            self.check_views_fit(name, &entry, Some(&table), objects).await?;
            if savepoint.is_none() && !objects.following.contains_key(name) {
                return Ok(Err(needs_savepoint("")));
            } else if savepoint.is_none()
                && let Some(why) = self.obstacle_to_backfill(&plan, objects)?
            {
                return Ok(Err(needs_savepoint(&format!(", because {why}"))));
            }
        }
        let mut removed = BTreeSet::new();
        if let Some((view, savepoint)) = replaced.zip(savepoint.as_ref())
            && !self.compare(savepoint, &plan)?.rewrites_view
        {
            removed = view.contents.map(|contents| contents.removed).unwrap_or_default();
            if let Some(column) = table.columns.iter().find(|column| removed.contains(&column.name)) {
                let cause = format!("earlier rows of {name} still have a column {} that was removed", column.name);
                return refused(cause, "give the new column another name");
            }
            removed.extend(view.result.into_iter().flat_map(|table| table.columns).map(|column| column.name));
            removed.retain(|name| table.columns.iter().all(|column| column.name != *name));
        }
        let (columns, mut stored) = (entry.columns(), Stored::new(entry, Some(table)));
        stored.zone = self.zone().map(|zone| zone.to_string());
        let masks = planner::zoned_columns(query, &columns, &objects.catalog, &objects.functions, CONNECTORS)?;
        for column in stored.result.iter_mut().flat_map(|table| &mut table.columns) {
            column.details.instants = masks.get(&column.name).cloned().unwrap_or_default();
        }
        stored.follows = followed_tables(&plan).into_iter().map(|table| table.name.clone()).collect();
        let mut plan = self.shared.host.permit(plan, |_| false)?;
        plan.fingerprint = planned.fingerprint;
        plan.run = (!stored.follows.is_empty()).then(|| self.shared.host.random() as u32);
        stored.contents = Some(Contents { plan: job::checksum(&job::arguments(&plan, None)?), removed, run: plan.run });
        Ok(Ok(View { plan, savepoint, stored }))
    }

    /// Stores a materialized view and launches the pipeline that writes its map.
    pub(super) async fn materialize(
        &self,
        statement: &Statement,
        create: &Create,
        prefix: Option<&str>,
        objects: &Objects,
    ) -> Result<Outcome> {
        let View { plan, savepoint, mut stored } = match self.plan_view(statement, create, objects).await? {
            Ok(view) => view,
            Err(refusal) => return self.replace_by_savepoint(statement, create, prefix, refusal).await,
        };
        stored.result.iter().try_for_each(|table| objects.check_prefix(table, prefix))?;
        stored.redis_prefix = prefix.map(str::to_owned);
        let (host, name) = (&self.shared.host, &create.name.text);
        let lost_indexes = objects.keep_indexes(name, &mut stored)?;
        let (job, before, definition) = (job_of_view(name), objects.definition(name), stored.encode()?);
        let has_map = host.maps().await?.iter().any(|map| map.name == *name);
        let has_job = host.jobs().await?.iter().any(|other| other.name == job);
        let obstacle = match before {
            // Dropping the view drops its map and its job, so it must not adopt somebody else's.
            None if has_map || has_job => {
                Some((format!("a map named {name} or a job named {job} exists"), "choose another name"))
            }
            Some(_) if savepoint.is_none() => None,
            Some(_) if has_job => {
                Some((format!("the job {job} exists"), "STOP it WITH SAVEPOINT, and start from that"))
            }
            Some(_) if !has_map => Some((format!("the map {name} was dropped"), "DROP MATERIALIZED VIEW first")),
            _ => None,
        };
        if let Some((cause, remedy)) = obstacle {
            return Err(Error::invalid(cause, remedy).at(create.name.location()));
        }
        let mut warnings = self.check_restore(savepoint.as_ref(), &plan)?;
        warnings.extend(clock_warnings(&plan)?.into_iter().chain(lost_indexes));
        // No other insert writes the view's map.
        warnings.extend(retraction_warnings(&plan.nodes[..plan.nodes.len() - 1]));
        let plan = self.probed(plan).await?;
        if let Some(before) = before.filter(|_| savepoint.is_none()) {
            warnings.extend(self.expiry_warnings(&plan, objects)?);
            self.replace_view(name, statement, &plan, (before, &definition)).await?;
        } else {
            // The definition comes first, so that DROP can clean up after a failure at any later point.
            host.replace_object(name, before, Some(&definition)).await?;
            if let Err(error) = host.launch(&job, statement, &plan, savepoint.as_ref()).await {
                drop(self.revert_view(name, &definition, before, true).await);
                return Err(error);
            }
        }
        if objects.prefix_of(name)?.is_some() && !host.has_job(&job_of_hashes(name)) {
            warnings
                .push(format!("{} was cancelled, so the hashes of rows deleted since then stay", job_of_hashes(name)));
        }
        match self.fill_view(name, &stored).await {
            Ok(more) => warnings.extend(more),
            // A replaced view has written its map by now, so it cannot be reverted.
            Err(error) if before.is_some() => warnings.push(format!("the view is out of date: {error}")),
            Err(error) => {
                drop(self.revert_view(name, &definition, None, true).await);
                return Err(error);
            }
        }
        Ok(Outcome { job: self.settle(job, &plan).await?, warnings, ..Outcome::done("CREATE MATERIALIZED VIEW") })
    }

    /// Waits until a view and its hashes have the rows of its tables. Returns warnings.
    async fn fill_view(&self, name: &str, stored: &Stored) -> Result<Vec<String>> {
        let warnings =
            if stored.follows.is_empty() { Vec::new() } else { self.catch_up(Some(&job_of_view(name))).await? };
        let Some(prefix) = &stored.redis_prefix else { return Ok(warnings) };
        self.shared.host.launch_hashes(&job_of_hashes(name), name, prefix).await?;
        self.catch_up(Some(&job_of_hashes(name))).await
    }

    /// A replacement that is under way fails without its map. One that has switched meanwhile is dropped in turn.
    /// Returns warnings.
    pub(super) async fn drop_view(&self, name: &str, definition: &str) -> Result<Vec<String>> {
        self.drop_standby_maps(name).await?;
        let error = match self.revert_view(name, definition, None, false).await {
            Ok(warnings) => return Ok(warnings),
            Err(error) => error,
        };
        let objects = self.objects().await?;
        match objects.definition(name).filter(|new| *new != definition && objects.following.contains_key(name)) {
            Some(new) => self.revert_view(name, new, None, false).await,
            None => Err(error),
        }
    }

    /// Cancels a view's job and puts its earlier definition back. Without one, the view is removed with its map.
    /// A statement that fails `keeps_saved`, so that the savepoint which it started from can be used again.
    async fn revert_view(
        &self,
        name: &str,
        definition: &str,
        before: Option<&str>,
        keeps_saved: bool,
    ) -> Result<Vec<String>> {
        let host = &self.shared.host;
        let warnings = host.remove(&job_of_view(name), keeps_saved).await?;
        if before.is_none() {
            self.drop_hashes(name).await?;

            host.drop_map(name).await?;
        }
        host.replace_object(name, Some(definition), before).await.map(|()| warnings)
    }

    /// A warning for each materialized view of a batch query that no longer follows its input.
    pub(super) async fn frozen_views(&self, query: &Query, objects: &Objects) -> Result<Vec<String>> {
        if objects.results.is_empty() {
            return Ok(Vec::new());
        }
        let names = planner::tables_read(query, &objects.catalog)?;
        let (mut open, mut seen, mut warnings) = (std::collections::VecDeque::from(names), BTreeSet::new(), Vec::new());
        while let Some(name) = open.pop_front() {
            let key = key_of(name.strip_prefix(&["maps".to_owned()]).filter(|it| it.len() == 1).unwrap_or(&name));
            let Some(view) = key.as_deref() else { continue };
            if !objects.results.contains_key(view) || !seen.insert(view.to_owned()) {
                continue;
            }
            let inputs = objects.following.get(view).into_iter().flatten().cloned();
            let is_readable =
                |input: &String| self.shared.host.allows(super::Role::Read, &super::Resource::Map(input.clone()));
            open.extend(inputs.filter(is_readable).map(|input| vec![input]));
            let job = job_of_view(view);
            let why = match self.shared.host.state_of_view(view, &job).await? {
                Some("running" | "finished") => continue,
                Some("failed") => "has failed; SHOW JOBS says why",
                Some(_) => "is paused; `keystead pipeline resume` continues it",
                None => "was stopped; create the view again",
            };
            warnings.push(format!("the materialized view {view} may be out of date: its job {job} {why}"));
        }
        Ok(warnings)
    }
}
