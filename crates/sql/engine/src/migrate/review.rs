//! Plans a materialized view of 0.1.1 again, from its definition, and records whether its job has the right plan.

use super::jobs::{Legacy, with_verdict};
use crate::session::job::SavedPlan;
use crate::session::planning::plan_materialized_view;
use crate::session::views::view_of_job;
use crate::session::{Caller, Engine, Error, Resource, Result, Role, Session};
use futures::future::BoxFuture;
use keystead_connectors::sql::Table;
use keystead_connectors::sql::options::IDLE_TIMEOUT;
use keystead_sql_planner::Settings;
use keystead_sql_planner::catalog::{Catalog, Entry};
use keystead_sql_streaming::evolution::is_equivalent;
use keystead_sql_streaming::plan::{LookupJoin, Op, Plan, Scan};
use keystead_sql_syntax::{self as syntax, Statement};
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
    let Some(statement) = view_of_job(job).and_then(|view| definition_of(view, &plan, &objects.catalog)) else {
        return Ok(());
    };
    match plan_materialized_view(&statement, &objects, settings_of(&plan, &objects.catalog)?) {
        Ok(fresh) => {
            session.shared.host.amend_job(job, arguments, &with_verdict(arguments, agree(&plan, &fresh))).await
        }
        // No verdict is recorded, since another peer may have a function that this one lacks.
        Err(error) => {
            tracing::warn!(pipeline = job, %error, "the definition of a view cannot be planned, so its job stays stopped");
            Ok(())
        }
    }
}

/// The statement that creates a view, if the catalogue still has the view and `saved` writes it.
fn definition_of(view: &str, saved: &Plan, catalog: &Catalog) -> Option<Statement> {
    let entry = catalog.entries.get(view).filter(|entry| matches!(entry, Entry::MaterializedView(_)))?;
    let Op::Insert(written) = &saved.nodes.last()?.op else { return None };
    syntax::parse(&entry.to_sql(view)).ok()?.pop().filter(|_| written.name == view)
}

/// The settings of the session that made a plan, as far as they shape its nodes.
pub(super) fn settings_of(saved: &Plan, catalog: &Catalog) -> Result<Settings> {
    let mut settings = Settings::default();
    settings.follow(saved);
    settings.follows_clock = true;
    // The session's idle timeout was copied to each table that had none.
    for table in tables_read(saved) {
        let has_own = matches!(
            catalog.entries.get(&table.name),
            Some(Entry::Table(entry)) if entry.table.options.contains_key(IDLE_TIMEOUT)
        );
        if !has_own && let Some(timeout) = table.options.get(IDLE_TIMEOUT) {
            settings.set("table.exec.source.idle-timeout", timeout)?;
        }
    }
    Ok(settings)
}

/// Whether two plans compute the same from the same tables.
pub(super) fn agree(saved: &Plan, fresh: &Plan) -> bool {
    tables_read(fresh).all(|table| tables_read(saved).any(|other| other == table)) && is_equivalent(saved, fresh)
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
