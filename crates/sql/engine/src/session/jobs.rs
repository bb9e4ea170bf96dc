//! Statements that launch and stop pipelines: `INSERT`, streaming `SELECT`, `STOP JOB` and savepoints.

use super::guard::Permitted;
use super::objects::Objects;
use super::planning::Earlier;
use super::restore::Savepoint;
use super::state::{SAVEPOINT_DIRECTORY, WAIT};
use super::tables::followed_tables;
use super::{Error, Job, Outcome, Resource, Result, Role, Rows, Session};
use crate::tables;
use futures::{StreamExt, TryStreamExt};
use keystead_connectors::sql::Table;
use keystead_sql_planner::Parameter;
use keystead_sql_streaming::dataflow::decode_change;
use keystead_sql_streaming::evolution::Output;
use keystead_sql_streaming::plan::{Node, Op, Plan};
use keystead_sql_streaming::tables::{changelog, managed};
use keystead_sql_syntax::Statement;
use keystead_stream::ErrorKind;

pub(super) const SAVEPOINT_COLUMN: &str = "savepoint path";
/// The most of a table's or a session's name for a job that goes into the pipeline's name.
const MAX_NAME_CHARACTERS: usize = 80;

pub(super) fn is_name_character(character: char) -> bool {
    character.is_ascii_alphanumeric() || "-_.:".contains(character)
}

/// Text as part of a pipeline's name.
pub(super) fn plain(text: &str) -> String {
    text.chars().take(MAX_NAME_CHARACTERS).map(|each| if is_name_character(each) { each } else { '-' }).collect()
}

fn is_constant(plan: &Plan) -> bool {
    !plan.nodes.iter().any(|node| matches!(node.op, Op::Scan(_)))
}

pub(super) fn is_bounded(plan: &Plan) -> bool {
    let ends = |table| tables::capabilities(table).is_ok_and(|table| table.bounded);
    plan.nodes.iter().all(|node| if let Op::Scan(scan) = &node.op { ends(&scan.table) } else { true })
}

/// The number of rows of inserts that have only `VALUES`.
fn listed_rows(statement: &Statement) -> Option<u64> {
    let Statement::Insert(inserts) = statement else { return None };
    inserts.iter().map(|insert| Some(insert.query.values()?.len() as u64)).sum()
}

/// The number of rows after which the result of a plain `LIMIT` is complete, even if its input goes on.
fn row_limit(plan: &Plan) -> Option<usize> {
    let mut node = plan.nodes.last().filter(|last| !last.updating)?;
    while matches!(node.op, Op::Collect | Op::Calc { filter: None, .. }) {
        node = plan.nodes.get(*node.inputs.first()?)?;
    }
    let Op::Rank(rank) = &node.op else { return None };
    let rows = rank.range.1.checked_sub(rank.range.0)?.checked_add(1)?;
    usize::try_from(rows).ok().filter(|_| rank.keys.is_empty() && rank.window.is_none())
}

/// Where the retractions of these nodes may not match their rows.
pub(super) fn retraction_warnings(nodes: &[Node]) -> Vec<String> {
    nodes.iter().filter_map(|node| changelog::warning(&node.op)).collect()
}

/// The result of a query's plan, still without rows.
pub(super) fn result_of(plan: &Plan) -> Result<Rows> {
    let last = plan.nodes.last().ok_or_else(|| Error::new(ErrorKind::Fatal, "the plan is empty", ""))?;
    let is_bounded = is_bounded(plan) || row_limit(plan).is_some();
    Ok(Rows { is_updating: last.updating, is_bounded, ..Rows::of(last.columns.clone(), Vec::new()) })
}

impl Session {
    /// Checks that a streaming statement may run.
    pub(super) async fn probed(&self, plan: Permitted) -> Result<Permitted> {
        if self.state.planning()?.is_batch() && !is_constant(&plan) {
            let cause = "in batch mode, no statement leaves a job running or follows a table";
            return Err(Error::invalid(cause, "RESET 'execution.runtime-mode', or use CREATE TABLE AS"));
        }
        self.reachable(plan).await
    }

    /// Checks that the plan's files, topics and databases can be reached.
    pub(super) async fn reachable(&self, plan: Permitted) -> Result<Permitted> {
        self.prepare_streams(&plan).await?;
        self.blocking(move |resolver| tables::probe(&plan, resolver).map(|()| plan)).await
    }

    /// Waits for a job's end if the session asks for that. Otherwise returns the job, which is still running.
    pub(super) async fn settle(&self, job: String, plan: &Plan) -> Result<Option<String>> {
        match self.state.get(WAIT) {
            Some("true") => {}
            Some("bounded") if is_bounded(plan) => {}
            _ => return Ok(Some(job)),
        }
        self.shared.host.finished(&job).await.map(|()| None)
    }

    /// Plans inserts, with the savepoint that they start from. Constant rows use none.
    pub(super) async fn plan_inserts(
        &self,
        statement: &Statement,
        objects: &Objects,
        parameters: &[Parameter],
    ) -> Result<(Permitted, Option<Savepoint>)> {
        let plan_alone = || self.plan(statement, objects, parameters);
        if statement.queries().iter().all(|query| query.tables().is_empty()) {
            return Ok((plan_alone()?, None));
        }
        let savepoint = match self.recovery(Output::Tables).await {
            Ok(savepoint) => savepoint,
            Err(error) => {
                let plan = plan_alone()?;
                return if is_constant(&plan) { Ok((plan, None)) } else { Err(error) };
            }
        };
        let launched = self.state.planning()?.name.and_then(|name| self.shared.host.saved_plan(&plain(&name)));
        let earlier = Earlier { launched: launched.as_ref(), savepoint: savepoint.as_ref() };
        let plan = self.plan_job(earlier, statement, objects, parameters)?;
        if is_constant(&plan) && (savepoint.is_some() || launched.is_some()) {
            // They must not take the ids under which that job has written its rows.
            return Ok((plan_alone()?, None));
        }
        Ok((plan, savepoint))
    }

    pub(super) async fn insert(&self, statement: &Statement, parameters: &[Parameter]) -> Result<Outcome> {
        let objects = self.objects().await?;
        if let Some(outcome) = self.insert_directly(statement, &objects, parameters).await? {
            return Ok(outcome);
        } else if let Some(inserts) = self.batch_inserts(statement, &objects, parameters)? {
            return Box::pin(self.insert_once(inserts, &objects, parameters)).await;
        }
        let (plan, savepoint) =
            self.plan_inserts(statement, &self.with_streams(statement, objects).await?, parameters).await?;
        let mut warnings = self.check_restore(savepoint.as_ref(), &plan)?;
        warnings.extend(retraction_warnings(&plan.nodes));
        warnings.extend(super::tables::job_warnings(&plan, savepoint.as_ref()));
        let (plan, host, done) = (self.probed(plan).await?, &self.shared.host, Outcome::done("INSERT"));
        // Constant rows are written at once, and must not use up the grid's number of pipelines.
        if is_constant(&plan) {
            // The block's earlier writes would overwrite these rows at its commit.
            let has_writes = host.transaction.as_ref().is_some_and(|transaction| transaction.has_writes());
            let needs_block = |table: &Table| {
                table.is_managed || has_writes && managed::is_map(table) && !table.primary_key.is_empty()
            };
            let is_table = |node: &Node| matches!(&node.op, Op::Insert(table) if needs_block(table));
            if host.transaction.is_some() && plan.nodes.iter().any(is_table) {
                let cause = "a transaction cannot insert values with a statement set, with hints or through a pipeline";
                return Err(Error::invalid(cause, "use one plain INSERT for each table"));
            }
            let count = listed_rows(statement).filter(|_| plan.on_error == keystead_stream::ErrorPolicy::Stop);
            return host.launch_temporary(&plan).await?.complete().await.map(|()| Outcome {
                warnings,
                count,
                is_piped: true,
                ..done
            });
        }
        let name = self.state.planning()?.name.as_deref().map(plain).unwrap_or_else(|| {
            let mut tables =
                plan.nodes.iter().filter_map(|node| if let Op::Insert(table) = &node.op { Some(table) } else { None });
            format!(
                "insert-{}-{:08x}",
                tables.next().map(|table| plain(&table.name)).unwrap_or_default(),
                host.random() as u32
            )
        });
        host.launch(&name, statement, &plan, savepoint.as_ref()).await?;
        if !followed_tables(&plan).is_empty() {
            warnings.extend(self.catch_up(Some(&name)).await?);
        }
        Ok(Outcome { job: self.settle(name, &plan).await?, warnings, ..done })
    }

    /// Runs a query as a pipeline that lives as long as its result.
    pub(super) async fn stream(&self, plan: Permitted) -> Result<Rows> {
        self.changes_of(&self.probed(plan).await?).await
    }

    pub(super) async fn changes_of(&self, plan: &Permitted) -> Result<Rows> {
        let rows = result_of(plan)?;
        let reader = (self.shared.host.launch_temporary(plan).await?.pages(), rows.columns.clone());
        let limit = row_limit(plan).unwrap_or(usize::MAX);
        let pages = futures::stream::try_unfold(Some((reader, limit)), |reading| async move {
            let Some(((mut pages, columns), left)) = reading else { return Ok(None) };
            let Some(page) = pages.try_next().await? else { return Ok(None) };
            let changes = page.iter().map(|payload| decode_change(payload, &columns)).collect::<Result<Vec<_>, _>>()?;
            let left = left.saturating_sub(changes.len());
            Result::<_>::Ok(Some((changes, (left > 0).then_some(((pages, columns), left)))))
        });
        Ok(Rows { changes: pages.boxed(), ..rows })
    }

    /// Checks that a job may be administered, and then that it exists.
    async fn check_job(&self, name: &str) -> Result<Job> {
        self.shared.host.check(Role::Admin, &Resource::Pipeline(name.to_owned()))?;
        let mut jobs = self.shared.host.jobs().await?;
        if let Some(at) = jobs.iter().position(|job| job.name == name) {
            return Ok(jobs.swap_remove(at));
        }
        let remedy = match keystead_util::nearest(name, jobs.iter().map(|job| job.name.as_str())) {
            Some(nearest) => format!("did you mean '{nearest}'?"),
            None => "SHOW JOBS lists them".to_owned(),
        };
        Err(Error::invalid(format!("there is no job {name:?}"), remedy))
    }

    /// Warnings about the files that stopping a job leaves open.
    fn open_files(&self, job: &Job, remedy: &str) -> Vec<String> {
        let plan = self.shared.host.plan_of_job(&job.name).filter(|_| job.state != "finished");
        let warning = |node: &Node| match &node.op {
            Op::Insert(table) if keystead_files::sql::rolls_files(table) => {
                Some(format!("the last rows of {} may be in hidden folders .open-*; {remedy}", table.name))
            }
            _ => None,
        };
        plan.iter().flat_map(|plan| &plan.nodes).filter_map(warning).collect()
    }

    pub(super) async fn stop(&self, job: &str) -> Result<Outcome> {
        let mut warnings =
            self.open_files(&self.check_job(job).await?, "move their files up, under unique names, to publish them");
        warnings.extend(self.shared.host.remove(job, false).await?);
        Ok(Outcome { warnings, ..Outcome::done("STOP JOB") })
    }

    pub(super) async fn savepoint(&self, job: &str, directory: Option<&str>, stop: bool) -> Result<Outcome> {
        let found = self.check_job(job).await?;
        let warnings = if stop { self.open_files(&found, "the job that continues publishes them") } else { Vec::new() };
        let directory = directory.or(self.state.get(SAVEPOINT_DIRECTORY));
        let path = self.shared.host.savepoint(job, directory, stop).await?;
        let tag = if stop { "STOP JOB" } else { "CREATE SAVEPOINT" };
        Ok(Outcome { warnings, ..Outcome::text(tag, [SAVEPOINT_COLUMN], [[path]]) })
    }
}
