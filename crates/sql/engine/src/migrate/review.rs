//! Plans a materialized view of 0.1.1 again, from its definition, and records whether its job has the right plan.

use super::jobs::{Legacy, with_verdict};
use super::unchanged;
use crate::session::fingerprint::Job;
use crate::session::job::SavedPlan;
use crate::session::planning::plan_materialized_view;
use crate::session::views::view_of_job;
use crate::session::{Caller, Engine, Error, Objects, Resource, Result, Role, Session};
use futures::future::BoxFuture;
use keystead_connectors::sql::Table;
use keystead_sql_planner::Settings;
use keystead_sql_planner::catalog::Entry;
use keystead_sql_streaming::evolution::is_equivalent;
use keystead_sql_streaming::plan::{LookupJoin, Op, Plan, Scan};
use keystead_sql_syntax as syntax;
use keystead_sql_types::budget;
use keystead_stream::ErrorKind;
use serde_json::Value as Json;
use std::sync::Arc;
use tokio::sync::oneshot;

impl Engine {
    /// Reviews the job with this name and these arguments. It continues if today's plan is equivalent to its own, and
    /// otherwise fails with the reason. After an error the call can be repeated.
    pub fn review_view(&self, job: String, arguments: Json) -> BoxFuture<'static, Result<()>> {
        let (reply, replied) = oneshot::channel();
        let spawned = self.admit(Arc::new(Peer)).map(Session::open).and_then(|session| {
            self.spawn(async move {
                let reviewed = budget::within(session.shared.budget(), review(&session, &job, &arguments)).await;
                drop(reply.send(reviewed));
            })
        });
        let lost = |_| Error::new(ErrorKind::Unavailable, "the review was interrupted", "try again");
        Box::pin(async move {
            spawned?;
            replied.await.map_err(lost)?
        })
    }
}

async fn review(session: &Session, job: &str, arguments: &Json) -> Result<()> {
    let Ok(SavedPlan { plan, legacy: Some(Legacy::Unchecked), .. }) = SavedPlan::read(arguments) else { return Ok(()) };
    let objects = session.objects().await?;
    let Some(is_right) = view_of_job(job).and_then(|view| check_view(view, &plan, &objects)) else { return Ok(()) };
    session.shared.host.amend_job(job, arguments, &with_verdict(arguments, is_right)).await
}

/// The [`verdict`] on `saved`, which writes a view. `None` also if the catalogue no longer has the view.
fn check_view(view: &str, saved: &Plan, objects: &Objects) -> Option<bool> {
    let entry = objects.catalog.entries.get(view).filter(|entry| matches!(entry, Entry::MaterializedView(_)))?;
    let Op::Insert(written) = &saved.nodes.last()?.op else { return None };
    let statement = syntax::parse(&entry.to_sql(view)).ok()?.pop().filter(|_| written.name == view)?;
    let mut settings = Settings::default();
    settings.follow(saved);
    settings.follows_clock = true;
    let fresh = plan_materialized_view(&statement, objects, settings).ok()?;
    let job = Job::new(&statement, &[], &objects.catalog, &objects.functions).ok()?;
    verdict(saved, &fresh, &job)
}

/// Whether `saved` is a right plan of a job, of which `fresh` is today's plan. `None` if the tables or views that it reads
/// may have been altered since, so that a difference would prove nothing.
pub(super) fn verdict(saved: &Plan, fresh: &Plan, job: &Job<'_>) -> Option<bool> {
    if !tables_read(fresh).all(|table| tables_read(saved).any(|other| other == table)) {
        return None;
    }
    if is_equivalent(saved, fresh) {
        return Some(true);
    }
    let may_be_altered = job.entries.iter().any(|(name, entry)| unchanged::may_be_altered(saved, fresh, name, entry));
    (!may_be_altered).then_some(false)
}

fn tables_read(plan: &Plan) -> impl Iterator<Item = &Table> {
    plan.nodes.iter().filter_map(|node| match &node.op {
        Op::Scan(Scan { table, .. }) | Op::LookupJoin(LookupJoin { table, .. }) => Some(table),
        _ => None,
    })
}

/// The peer itself. It runs no statement of a user.
struct Peer;

#[async_trait::async_trait]
impl Caller for Peer {
    fn check(&self, _: Role, _: &Resource) -> Result<()> {
        Ok(())
    }

    fn allows(&self, _: Role, _: &Resource) -> bool {
        true
    }

    async fn revoked(&self) -> Error {
        std::future::pending().await
    }

    fn audit(&self, _: &str, _: &str, _: Result<(), &Error>) {}
}
