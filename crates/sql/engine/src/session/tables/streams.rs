//! Tables, maps and materialized views as the inputs of streaming statements, and `FLUSH`.

use super::job_of_hashes;
use crate::session::jobs::is_bounded;
use crate::session::objects::Objects;
use crate::session::restore::Savepoint;
use crate::session::state::FOLLOW_VIEWS;
use crate::session::views::job_of_view;
use crate::session::{Error, Outcome, Resource, Result, Role, Session, Source};
use keystead_connectors::sql::Table;
use keystead_sql_planner as planner;
use keystead_sql_planner::catalog::databases::key_of;
use keystead_sql_planner::catalog::{Entry, TableEntry};
use keystead_sql_streaming::plan::{Op, Plan};
use keystead_sql_streaming::tables::{MapFormat, managed};
use keystead_sql_syntax::{Create, Definition, Name, Query, Statement};
use keystead_sql_types::expr::Expr;
use keystead_stream::engine::savepoint::Purpose;
use std::collections::BTreeSet;
use std::sync::Arc;

/// The tables of the grid that a plan follows.
pub(in crate::session) fn followed_tables(plan: &Plan) -> Vec<&Table> {
    let scanned =
        plan.nodes.iter().filter_map(|node| if let Op::Scan(scan) = &node.op { Some(&scan.table) } else { None });
    scanned.filter(|table| managed::is_map(table)).collect()
}

pub(super) fn calls(expr: &Expr, function: &str) -> bool {
    matches!(expr, Expr::Call(name, arguments, _) if name == function || arguments.iter().any(|it| calls(it, function)))
}

/// Where a job does less for a table of the grid than a statement would.
pub(in crate::session) fn job_warnings(plan: &Plan, savepoint: Option<&Savepoint>) -> Vec<String> {
    let targets =
        plan.nodes.iter().filter_map(|node| if let Op::Insert(table) = &node.op { Some(table) } else { None });
    let keyed = targets.filter(|table| table.enforces_key && !table.primary_key.is_empty());
    let mut warnings: Vec<String> = keyed
        .map(|table| {
            format!("a job replaces the rows of {} that have the same key, as if it were NOT ENFORCED", table.name)
        })
        .collect();
    let went_on = savepoint.and_then(|it| it.job.as_ref()).is_some_and(|(saved, _)| saved.purpose != Purpose::Stop);
    if went_on && !followed_tables(plan).is_empty() {
        warnings.push(
            "results that were written after this savepoint stay, even if their rows have been deleted".to_owned(),
        );
    }
    warnings
}

/// What a materialized view does not update as time passes. A view that follows the grid is refused instead.
pub(in crate::session) fn clock_warnings(plan: &Plan) -> Result<Vec<String>> {
    let is_frozen = plan.nodes.iter().enumerate().any(|(at, node)| {
        // By itself, NOW() may stamp a result or be a table's event time.
        let may_stamp = at + 2 == plan.nodes.len() && !matches!(node.op, Op::Stamp(_))
            || matches!(&node.op, Op::Scan(scan) if scan.watermark.is_some());
        matches!(node.op, Op::Deadlines(_)) && is_bounded(plan)
            || node.op.expressions().into_iter().any(|expr| calls(expr, "now") && !(may_stamp && expr.is_clock()))
    });
    let cause = "the view's result would not change with NOW() as time passes";
    if is_frozen && !followed_tables(plan).is_empty() {
        let remedy = "outside ON and windows, compare a timestamp with NOW() - INTERVAL in days or smaller units; \
            PROCTIME() is the time at which a row arrives";
        return Err(Error::invalid(cause, remedy));
    }
    Ok(is_frozen.then(|| cause.replace("would", "does")).into_iter().collect())
}

impl Session {
    /// Makes tables of the maps and materialized views that a streaming statement follows.
    pub(in crate::session) async fn with_streams(
        &self,
        statement: &Statement,
        objects: Arc<Objects>,
    ) -> Result<Objects> {
        let mut objects = Arc::unwrap_or_clone(objects);
        let (queries, targets): (Vec<&Query>, Vec<&Name>) = match statement {
            Statement::Query(query) => (vec![query], Vec::new()),
            Statement::Insert(inserts) => inserts.iter().map(|insert| (&insert.query, &insert.table)).unzip(),
            Statement::Create(Create { name, definition: Definition::MaterializedView { query, .. }, .. }) => {
                (vec![query], vec![name])
            }
            _ => return Ok(objects),
        };
        let (host, follows_all) = (&self.shared.host, self.state.get(FOLLOW_VIEWS) == Some("true"));
        for query in queries {
            for parts in planner::tables_read(query, &objects.catalog)? {
                let Some(name) = &key_of(&parts).filter(|name| targets.iter().all(|it| it.text != *name)) else {
                    continue;
                };
                let table = match objects.results.get(name) {
                    Some(result) if follows_all || objects.following.contains_key(name) => result.clone(),
                    Some(_) if objects.stored(name)?.and_then(|it| it.zone) != self.zone().map(|it| it.to_string()) => {
                        let cause =
                            format!("the materialized view {name} would be computed again in another time zone");
                        return Err(Error::invalid(cause, format!("SET '{FOLLOW_VIEWS}' = 'true' to read its rows")));
                    }
                    _ if objects.catalog.entries.contains_key(name) => continue,
                    _ => {
                        let Some(map) = host.maps().await?.into_iter().find(|map| map.name == *name) else { continue };
                        crate::batch::infer::table(host, &Source::Map(map.name), map.codec).await?
                    }
                };
                objects.catalog.entries.insert(name.clone(), Entry::Table(TableEntry::of_stored(table)));
            }
        }
        Ok(objects)
    }

    /// Readies the maps that a plan follows.
    pub(in crate::session) async fn prepare_streams(&self, plan: &Plan) -> Result<()> {
        let map_of =
            |table: &Table| MapFormat::new(table).ok().filter(|_| managed::is_map(table)).map(|it| it.map().to_owned());
        for table in followed_tables(plan) {
            let feeds =
                |target| map_of(target).zip(map_of(table)).is_some_and(|(from, to)| self.shared.host.feeds(&from, &to));
            if plan.nodes.iter().any(|node| matches!(&node.op, Op::Insert(target) if feeds(target))) {
                let cause =
                    format!("a job cannot both follow and write {}, not even through other jobs or views", table.name);
                return Err(Error::invalid(cause, "write another table, or start each INSERT by itself"));
            }
            self.ensure_map(table).await?;
        }
        Ok(())
    }

    /// Waits for a job or for all. Fails if that job is not running; for others it returns warnings.
    pub(in crate::session) async fn catch_up(&self, job: Option<&str>) -> Result<Vec<String>> {
        let (host, mut warnings) = (&self.shared.host, Vec::new());
        for (name, error) in host.flush(job).await? {
            // The error may quote a row.
            let error = match host.allows(Role::Read, &Resource::Pipeline(name.clone())) {
                true if job == Some(&name) => error,
                true => Error { cause: format!("the job {name} is not running: {}", error.cause), ..error },
                false => Error::invalid("a job is not running", "ask an administrator"),
            };
            if job == Some(&name) {
                return Err(error);
            }
            warnings.push(format!("some results are out of date, because {}", error.cause));
        }
        warnings.dedup();
        Ok(warnings)
    }

    /// A warning for each of these views, and of those that they follow, that has no job any more.
    fn stopped_views(&self, mut open: Vec<String>, objects: &Objects) -> Result<Vec<String>> {
        let (host, mut seen, mut warnings) = (&self.shared.host, BTreeSet::new(), Vec::new());
        while let Some(view) = open.pop() {
            if objects.results.contains_key(&view)
                && seen.insert(view.clone())
                && let Some(stored) = objects.stored(&view)?
            {
                open.extend(stored.follows);
                if !host.has_job(&job_of_view(&view))
                    || stored.redis_prefix.is_some() && !host.has_job(&job_of_hashes(&view))
                {
                    let name = if host.allows(Role::Read, &Resource::Map(view.clone())) { &view } else { "a view" };
                    warnings.push(format!("some results are out of date, because the job of {name} was stopped"));
                }
            }
        }
        Ok(warnings)
    }

    pub(super) async fn flush(&self, view: Option<&Name>) -> Result<Outcome> {
        let objects = self.objects().await?;
        let Some(view @ Name { text: name, .. }) = view else {
            let stopped = self.stopped_views(objects.following.keys().cloned().collect(), &objects)?;
            return Ok(Outcome { warnings: [self.catch_up(None).await?, stopped].concat(), ..Outcome::done("FLUSH") });
        };
        self.shared.host.check_source(&Source::Map(name.clone()))?;
        if !objects.results.contains_key(name) {
            let cause = format!("there is no materialized view {name}");
            return Err(Error::invalid(cause, "FLUSH alone waits for all").at(view.location()));
        } else if let Some(warning) = self.stopped_views(vec![name.clone()], &objects)?.pop() {
            return Err(Error::invalid(warning, "CREATE OR REPLACE that view"));
        }
        let last = if objects.prefix_of(name)?.is_some() { job_of_hashes(name) } else { job_of_view(name) };
        match self.catch_up(Some(&last)).await?.pop() {
            Some(warning) => Err(Error::invalid(warning, "resume that job, or CREATE OR REPLACE its view")),
            None => Ok(Outcome::done("FLUSH")),
        }
    }
}
