//! `CREATE OR REPLACE MATERIALIZED VIEW` of a running view: computes the new one beside the old one, or else
//! continues from a savepoint.

use super::streams::{calls, followed_tables};
use crate::session::guard::Permitted;
use crate::session::objects::Objects;
use crate::session::state::SAVEPOINT_DIRECTORY;
use crate::session::views::job_of_view;
use crate::session::{Error, Outcome, Result, Session};
use futures::future::BoxFuture;
use keystead_connectors::sql::Table;
use keystead_sql_streaming::evolution::RECOVERY_PATH;
use keystead_sql_streaming::plan::{Op, Plan};
use keystead_sql_streaming::tables::managed;
use keystead_sql_syntax::{Create, Statement};
use keystead_sql_tables::store::NO_SUCH_MAP;
use keystead_sql_types::budget;
use keystead_sql_types::data::Column;
use keystead_sql_types::expr::Expr;
use keystead_stream::ErrorKind;
use keystead_stream::engine::Cancellation;
use std::time::Duration;

/// Reads that have found the old map get this long to finish.
const READ_GRACE: Duration = Duration::from_secs(1);

/// Starts the names of a view's standby jobs and of their maps. A view's own name may be too long for that.
fn standby_prefix(view: &str) -> String {
    let mut checksum = flate2::Crc::new();
    checksum.update(view.as_bytes());
    format!("replacing-{view:.60}-{:08x}-", checksum.sum())
}

/// Whether the rows of a node are used only until they are `micros` old.
fn ages_out(plan: &Plan, node: usize, micros: i64) -> bool {
    plan.nodes.iter().enumerate().filter(|(_, next)| next.inputs.contains(&node)).all(|(at, next)| {
        let is_bound = |condition: &Expr| {
            let (Op::Deadlines(deadlines), Expr::Call(name, operands, _)) = (&plan.nodes[node].op, condition) else {
                return false;
            };
            let columns = (plan.nodes[node].columns.len() - deadlines.len()..).map(Expr::Column);
            name == "not"
                && columns
                    .zip(deadlines)
                    .any(|(column, it)| *operands == [column] && (1..=micros).contains(&(it.offset_micros - 1)))
        };
        match &next.op {
            Op::Calc { filter: Some(filter), .. } if filter.clone().conjuncts().iter().any(is_bound) => true,
            Op::Calc { .. } | Op::Deadlines(_) => ages_out(plan, at, micros),
            _ => false,
        }
    })
}

impl Session {
    /// Why a view that starts from its tables' present rows would lack something that the old one has.
    pub(in crate::session) fn obstacle_to_backfill(&self, plan: &Plan, objects: &Objects) -> Result<Option<String>> {
        for (at, node) in plan.nodes.iter().enumerate() {
            if matches!(node.op, Op::LookupJoin(_) | Op::Process(_))
                || node.op.expressions().into_iter().any(|expr| calls(expr, "proctime"))
            {
                return Ok(Some("its result depends on when rows arrived".to_owned()));
            }
            let Op::Scan(scan) = &node.op else { continue };
            let (table, name) = (&scan.table, &scan.table.name);
            if !managed::is_map(table) {
                return Ok(Some(format!("{name} is not a table of the grid")));
            }
            if self.may_have_expired(table, objects)?
                && !ages_out(plan, at, managed::retention_ms(table)?.cast_signed().saturating_mul(1_000))
            {
                return Ok(Some(format!("it needs rows of {name} beyond the table's retention")));
            }
        }
        Ok(None)
    }

    /// Whether an append-only table may have lost rows, or may lose some during a backfill.
    fn may_have_expired(&self, table: &Table, objects: &Objects) -> Result<bool> {
        let (true, retention_ms @ 1..) = (managed::is_append_only(table), managed::retention_ms(table)?) else {
            return Ok(false);
        };
        let created_ms = objects.stored(&table.name)?.and_then(|stored| stored.created_ms).unwrap_or(0);
        Ok(self.shared.host.now_ms() >= created_ms + retention_ms / 2)
    }

    /// A retention counts from a row's write, and [`ages_out`] from a time in the row.
    pub(in crate::session) fn expiry_warnings(&self, plan: &Plan, objects: &Objects) -> Result<Vec<String>> {
        let mut warnings = Vec::new();
        for table in followed_tables(plan) {
            if self.may_have_expired(table, objects)? {
                warnings
                    .push(format!("expired rows of {} have left the view, even if they were dated ahead", table.name));
            }
        }
        Ok(warnings)
    }

    /// Views and jobs that follow a view keep their plans, so they need its key and columns as they were.
    pub(in crate::session) fn check_followers(&self, old: &Table, new: &Table, objects: &Objects) -> Result<()> {
        let Some(follower) = self.followers_of(&old.name, objects)?.pop() else { return Ok(()) };
        let key = |table: &Table| Vec::from_iter(table.primary_key.iter().map(|at| table.columns[*at].name.clone()));
        let is_kept =
            |column: &Column| new.columns.iter().any(|other| (&other.name, &other.ty) == (&column.name, &column.ty));
        let what = match old.columns.iter().find(|column| !is_kept(column)) {
            Some(column) => format!("column `{}`", column.name),
            None if key(old) != key(new) => "key".to_owned(),
            None => return Ok(()),
        };
        let cause = format!("{follower} follows {}, whose {what} would change", old.name);
        Err(Error::invalid(cause, "only add columns, or drop what follows it first"))
    }

    /// `definitions` are the old and the new one.
    pub(in crate::session) async fn replace_view(
        &self,
        view: &str,
        statement: &Statement,
        plan: &Permitted,
        definitions: (&str, &str),
    ) -> Result<()> {
        let host = &self.shared.host;
        let (standby, mut beside) =
            (format!("{}{:08x}", standby_prefix(view), host.random() as u32), Plan::clone(plan));
        if let Some(Op::Insert(table)) = beside.nodes.last_mut().map(|node| &mut node.op) {
            table.options.insert("map".to_owned(), standby.clone());
        }
        self.drop_standby_maps(view).await?;
        let replaced =
            host.replace_view(view, (&job_of_view(view), statement, plan), (&standby, &beside), definitions).await;
        let is_superseded = |error: &Error| error.code == Some(NO_SUCH_MAP);
        let superseded = || {
            Error::invalid(format!("another session has replaced or dropped {view}"), "look at it, and decide again")
        };
        let replaced = replaced.map_err(|error| if is_superseded(&error) { superseded() } else { error });
        #[expect(clippy::disallowed_methods, reason = "SQL has threads of its own and is not simulated")]
        tokio::time::sleep(if replaced.is_ok() { READ_GRACE } else { Duration::ZERO }).await;
        replaced.and(self.drop_maps(&standby).await)
    }

    /// Stops the view's job with a savepoint, and starts the new definition from that, or after a refusal the old one.
    /// Readers have the view's rows throughout. It outlives a cancelled statement, which would leave the job stopped.
    pub(in crate::session) fn replace_by_savepoint(
        &self,
        statement: &Statement,
        create: &Create,
        prefix: Option<&str>,
        refusal: Error,
    ) -> BoxFuture<'static, Result<Outcome>> {
        let session = Session::new(self.shared.clone(), self.state.clone());
        let (statement, create, prefix) = (statement.clone(), create.clone(), prefix.map(str::to_owned));
        let work = async move { session.stop_and_replace(&statement, &create, prefix.as_deref(), refusal).await };
        // A budget takes over the thread's cancellation, which is the statement's.
        let budget = Cancellation::default().run(|| self.shared.budget());
        #[expect(clippy::disallowed_methods, reason = "SQL has threads of its own and is not simulated")]
        let task = tokio::spawn(budget::within(budget, work));
        let lost = |_| Error::new(ErrorKind::Unavailable, "the replacement was interrupted", "see SHOW JOBS");
        Box::pin(async move { task.await.map_err(lost)? })
    }

    async fn stop_and_replace(
        &self,
        statement: &Statement,
        create: &Create,
        prefix: Option<&str>,
        refusal: Error,
    ) -> Result<Outcome> {
        let objects = self.objects().await?;
        let (host, job) = (&self.shared.host, job_of_view(&create.name.text));
        if !host.has_job(&job) {
            return Err(refusal);
        }
        let unsaved =
            |error: Error| Error { cause: format!("{}; none was taken: {}", refusal.cause, error.cause), ..refusal };
        let path = host.savepoint(&job, self.state.get(SAVEPOINT_DIRECTORY), true).await.map_err(unsaved)?;
        let mut session = Session::new(self.shared.clone(), self.state.clone());
        let replaced = async {
            session.state.set(RECOVERY_PATH, &path)?;
            session.materialize(statement, create, prefix, &objects).await
        };
        match replaced.await {
            Ok(mut outcome) => {
                outcome
                    .warnings
                    .push(format!("the view continues from the savepoint {path}, which can be disposed of"));
                Ok(outcome)
            }
            Err(error) => Err(match host.restore_unchanged(&job, &path).await {
                Ok(()) => Error { cause: format!("{}; the old view continues from {path}", error.cause), ..error },
                Err(_) => Error { cause: format!("{}; the job {job} stays stopped at {path}", error.cause), ..error },
            }),
        }
    }

    /// Drops what an interrupted replacement has left. One that is under way then fails.
    pub(in crate::session) async fn drop_standby_maps(&self, view: &str) -> Result<()> {
        self.drop_maps(&standby_prefix(view)).await
    }

    async fn drop_maps(&self, prefix: &str) -> Result<()> {
        for map in self.shared.host.maps().await?.iter().filter(|map| map.name.starts_with(prefix)) {
            self.shared.host.drop_map(&map.name).await?;
        }
        Ok(())
    }
}
