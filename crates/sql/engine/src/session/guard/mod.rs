//! The grid as one caller may use it. Sessions have no other way to the [`Host`], so every call is checked.

mod temporary;

use super::access::{self, Caller, Need, Resource, Role};
use super::job::SavedPlan;
use super::restore::Savepoint;
use super::{Entries, Entry, Error, Host, Job, MapInfo, Result, Source, Store, job};
use bytes::Bytes;
use keystead_connectors::sql::Table;
use keystead_sql_streaming::plan::Plan;
use keystead_sql_streaming::tables::{MapFormat, managed};
use keystead_sql_syntax::{Statement, on_large_stack};
use keystead_sql_tables::store::Slots;
use keystead_sql_tables::{self as direct, Gate, Pages, Transaction};
use keystead_sql_types::data::{Column, Row, Value};
use keystead_stream::ErrorKind;
use keystead_stream::engine::savepoint::Metadata;
use serde_json::Value as Json;
use std::collections::BTreeMap;
use std::sync::Arc;

#[derive(Clone)]
pub(crate) struct Guard {
    host: Arc<dyn Host>,
    caller: Arc<dyn Caller>,
    /// What reads and writes of maps go through.
    pub(super) transaction: Option<Arc<dyn Transaction>>,
}

/// A plan whose tables the caller may use.
pub(super) struct Permitted {
    plan: Plan,
    needs: Vec<Need>,
    /// The [`job::RUN`] of its job.
    pub(super) run: Option<u32>,
    /// The [`job::FINGERPRINT`] of its job.
    pub(super) fingerprint: Option<String>,
    /// Whether it is part of a batch query, whose reads count for an open transaction.
    is_batch: bool,
}

/// An entry of the audit log, written when it is dropped.
struct Record<'a> {
    caller: &'a dyn Caller,
    action: &'a str,
    resource: &'a str,
    outcome: Result<()>,
}

impl Drop for Record<'_> {
    fn drop(&mut self) {
        self.caller.audit(self.action, self.resource, self.outcome.as_ref().copied());
    }
}

impl Permitted {
    /// The arguments of the job that runs it.
    fn arguments(&self, statement: &Statement) -> Result<Json> {
        let mut arguments = job::arguments(&self.plan, None)?;
        if let Some(fingerprint) = &self.fingerprint {
            arguments[job::FINGERPRINT] = fingerprint.as_str().into();
        }
        if let Some(text) = job::text_of(statement) {
            arguments[job::STATEMENT] = text.into();
        }
        if let Some(run) = self.run {
            arguments[job::RUN] = run.into();
        }
        Ok(arguments)
    }
}

impl std::ops::Deref for Permitted {
    type Target = Plan;

    fn deref(&self) -> &Plan {
        &self.plan
    }
}

fn pipeline(name: &str) -> Resource {
    Resource::Pipeline(name.to_owned())
}

impl Guard {
    pub(super) fn new(host: Arc<dyn Host>, caller: Arc<dyn Caller>) -> Self {
        Guard { host, caller, transaction: None }
    }

    /// A copy for one query, whose scans do not show the writes of later statements.
    pub(crate) fn frozen(&self) -> Self {
        Guard { transaction: self.transaction.as_ref().map(|it| it.frozen()), ..self.clone() }
    }

    pub(crate) fn check(&self, role: Role, resource: &Resource) -> Result<()> {
        self.caller.check(role, resource)
    }

    pub(super) fn check_all(&self, needs: &[Need]) -> Result<()> {
        needs.iter().try_for_each(|(role, resource)| self.check(*role, resource))
    }

    pub(crate) fn allows(&self, role: Role, resource: &Resource) -> bool {
        self.caller.allows(role, resource)
    }

    /// Checks that a source may be read.
    pub(crate) fn check_source(&self, source: &Source) -> Result<()> {
        match source {
            Source::Map(name) => self.check(Role::Read, &Resource::Map(name.clone())),
            Source::State(name, _) => self.check(Role::Read, &pipeline(name)),
        }
    }

    /// Checks that the caller has some role, which is enough for what names no map or pipeline.
    pub(crate) fn check_session(&self) -> Result<()> {
        self.check(Role::Read, &Resource::Any)
    }

    /// `is_stored` says whether an external table is one of the catalogue's, unchanged.
    pub(super) fn permit(&self, plan: Plan, is_stored: impl Fn(&Table) -> bool) -> Result<Permitted> {
        let needs = access::of_plan(&plan, is_stored)?;
        self.check_all(&needs).map(|()| Permitted { plan, needs, run: None, fingerprint: None, is_batch: false })
    }

    /// Runs an administrative action and records it, also if its statement is cancelled.
    pub(super) async fn audited<T>(
        &self,
        action: &str,
        resource: &str,
        work: impl Future<Output = Result<T>>,
    ) -> Result<T> {
        let cause = "the statement was cancelled; the action may have taken effect";
        let outcome = Err(Error::new(ErrorKind::Unavailable, cause, ""));
        let mut record = Record { caller: &*self.caller, action, resource, outcome };
        let result = work.await;
        record.outcome = result.as_ref().map(drop).map_err(Error::clone);
        result
    }

    pub(crate) fn now_ms(&self) -> u64 {
        self.host.now_ms()
    }

    pub(super) fn random(&self) -> u64 {
        self.host.random()
    }

    /// The plan of a job, if there is one that the caller may launch.
    pub(super) fn saved_plan(&self, name: &str) -> Option<SavedPlan> {
        let arguments = self.host.job_arguments(name).filter(|_| self.allows(Role::Admin, &pipeline(name)))?;
        on_large_stack(|| SavedPlan::read(&arguments)).ok()
    }

    /// As [`Guard::saved_plan`], without what the plan was made from.
    pub(super) fn plan_of_job(&self, name: &str) -> Option<Plan> {
        self.saved_plan(name).map(|saved| saved.plan)
    }

    /// See [`Store::amend_job`].
    pub(crate) async fn amend_job(&self, name: &str, old: &Json, new: &Json) -> Result<()> {
        self.check(Role::Admin, &pipeline(name))?;
        self.any_store()?.amend_job(name, old, new).await
    }

    pub(crate) fn partitions(&self) -> Result<Vec<Slots>> {
        self.host.partitions()
    }

    /// The whole catalogue, with its secrets. Planning needs it; what a statement shows of it is checked there.
    pub(super) async fn objects(&self) -> Result<BTreeMap<String, String>> {
        self.check_session()?;
        self.host.objects().await
    }

    pub(super) async fn metadata_version(&self) -> Result<Option<u64>> {
        self.check_session()?;
        let Some(store) = self.host.store() else { return Ok(None) };
        Ok(Some(store.metadata_version().await?))
    }

    pub(super) async fn replace_object(&self, name: &str, old: Option<&str>, new: Option<&str>) -> Result<()> {
        self.check(Role::Admin, &Resource::Grid)?;
        let action = if new.is_some() { "sql.create" } else { "sql.drop" };
        self.audited(action, &format!("table:{name}"), self.host.replace_object(name, old, new)).await
    }

    /// See [`Store::replace_objects`]. The audit log has the last change.
    pub(super) async fn replace_objects(
        &self,
        resource: &str,
        changes: &[(&str, Option<&str>, Option<&str>)],
    ) -> Result<()> {
        self.check(Role::Admin, &Resource::Grid)?;
        let action = if matches!(changes, [.., (_, _, Some(_))]) { "sql.create" } else { "sql.drop" };
        self.audited(action, resource, self.any_store()?.replace_objects(changes)).await
    }

    pub(super) async fn name_function(&self, name: &str, function: Option<&str>) -> Result<()> {
        self.check(Role::Admin, &Resource::Grid)?;
        let action = if function.is_some() { "sql.create" } else { "sql.drop" };
        self.audited(action, &format!("function:{name}"), self.any_store()?.name_function(name, function)).await
    }

    /// The path may hold the plan of any job.
    pub(super) async fn saved(&self, path: &str) -> Result<Option<Metadata>> {
        self.check(Role::Admin, &Resource::Grid)?;
        self.host.saved(path).await
    }

    /// Launches a job, with empty state or from a savepoint.
    pub(super) async fn launch(
        &self,
        name: &str,
        statement: &Statement,
        plan: &Permitted,
        savepoint: Option<&Savepoint>,
    ) -> Result<()> {
        self.check_all(&plan.needs)?;
        self.check(Role::Admin, &pipeline(name))?;
        let mut arguments = match self.repeated_arguments(name, plan).await? {
            Some(arguments) => arguments,
            None => plan.arguments(statement)?,
        };
        let (action, launch) = match savepoint {
            Some(Savepoint { path, may_drop, options, job, .. }) => {
                // The path may hold the state of any pipeline.
                self.check(Role::Admin, &Resource::Grid)?;
                if let Some((saved, _)) = job {
                    job::set_restore_options(&mut arguments, saved, *options);
                }
                ("savepoint.restore", self.host.restore(name, arguments, path, *may_drop))
            }
            None => ("pipeline.launch", self.host.launch(name, arguments)),
        };
        self.audited(action, &format!("pipeline:{name}"), launch).await
    }

    /// The arguments of the job with this name, if it has this plan. A launch that is repeated must have them.
    async fn repeated_arguments(&self, name: &str, plan: &Permitted) -> Result<Option<Json>> {
        let Some(arguments) = self.host.job_arguments(name) else { return Ok(None) };
        let Ok(launched) = on_large_stack(|| SavedPlan::read(&arguments)) else { return Ok(None) };
        if launched.plan != plan.plan || arguments[job::RUN] != Json::from(plan.run) {
            let mismatch = launched.legacy.and_then(|legacy| legacy.mismatch(&launched.plan, &plan.plan));
            return mismatch.map_or(Ok(None), |error| Err(error.into()));
        }
        let Some(confirmed) = launched.legacy.and_then(|legacy| legacy.confirm(&arguments)) else {
            return Ok(Some(arguments));
        };
        self.amend_job(name, &arguments, &confirmed).await?;
        Ok(Some(confirmed))
    }

    /// Starts a stopped job again, as its savepoint has it.
    pub(super) async fn restore_unchanged(&self, name: &str, path: &str) -> Result<()> {
        let saved = self.saved(path).await?.and_then(|saved| serde_json::from_str(&saved.arguments).ok());
        let arguments = saved.ok_or_else(|| Error::invalid("the savepoint has no job", ""))?;
        self.audited("savepoint.restore", &format!("pipeline:{name}"), self.host.restore(name, arguments, path, false))
            .await
    }

    /// The jobs that the caller may read.
    pub(super) async fn jobs(&self) -> Result<Vec<Job>> {
        self.check_session()?;
        let mut jobs = self.host.jobs().await?;
        jobs.retain(|job| self.allows(Role::Read, &pipeline(&job.name)));
        Ok(jobs)
    }

    /// The [`Job::state`] of a view's job, which every reader of the view may know.
    pub(super) async fn state_of_view(&self, view: &str, job: &str) -> Result<Option<&'static str>> {
        self.check(Role::Read, &Resource::Map(view.to_owned()))?;
        if let Some(store) = self.host.store() {
            return Ok(store.state_of(job));
        }
        Ok(self.host.jobs().await?.into_iter().find(|each| each.name == job).map(|job| job.state))
    }

    pub(super) async fn finished(&self, name: &str) -> Result<()> {
        self.check(Role::Read, &pipeline(name))?;
        self.host.finished(name).await
    }

    pub(super) async fn remove(&self, name: &str, keeps_saved: bool) -> Result<Vec<String>> {
        self.check(Role::Admin, &pipeline(name))?;
        self.audited("pipeline.cancel", &format!("pipeline:{name}"), self.host.remove(name, keeps_saved)).await
    }

    pub(super) async fn savepoint(&self, name: &str, directory: Option<&str>, stop: bool) -> Result<String> {
        self.check(Role::Admin, &if directory.is_some() { Resource::Grid } else { pipeline(name) })?;
        let action = if stop { "pipeline.stop" } else { "savepoint.create" };
        self.audited(action, &format!("pipeline:{name}"), self.host.savepoint(name, directory, stop)).await
    }

    /// The maps that the caller may read.
    pub(crate) async fn maps(&self) -> Result<Vec<MapInfo>> {
        self.check_session()?;
        let mut maps = self.host.maps().await?;
        maps.retain(|map| self.allows(Role::Read, &Resource::Map(map.name.clone())));
        Ok(maps)
    }

    /// What a statement shows of its answers is checked there.
    pub(super) fn any_store(&self) -> Result<&dyn Store> {
        self.host.store().ok_or_else(|| Error::invalid("this host has no tables of the grid", "name a connector"))
    }

    /// The store, for calls about this map that need no more than this role.
    pub(super) fn store(&self, role: Role, map: &str) -> Result<&dyn Store> {
        self.check(role, &Resource::Map(map.to_owned()))?;
        self.any_store()
    }

    /// What a statement shows of them is checked there.
    pub(super) fn followers(&self, map: &str) -> Vec<String> {
        self.host.store().map(|store| store.followers(map)).unwrap_or_default()
    }

    /// What a statement shows of it is checked there.
    pub(super) fn has_job(&self, name: &str) -> bool {
        self.host.store().is_some_and(|store| store.state_of(name).is_some())
    }

    /// Whether jobs carry the changes of one map to another.
    pub(super) fn feeds(&self, from: &str, to: &str) -> bool {
        let (mut open, mut seen) = (vec![from.to_owned()], std::collections::BTreeSet::new());
        while let Some(map) = open.pop() {
            if let Some(store) = self.host.store().filter(|_| !seen.contains(&map)) {
                open.extend(store.derived_maps(&map));
            }
            seen.insert(map);
        }
        seen.contains(to)
    }

    pub(super) async fn launch_hashes(&self, job: &str, view: &str, prefix: &str) -> Result<()> {
        self.check(Role::Admin, &Resource::Grid)?;
        self.audited("pipeline.launch", &format!("pipeline:{job}"), self.any_store()?.launch_hashes(job, view, prefix))
            .await
    }

    /// See [`Store::replace_view`]. The standby is cancelled with the statement.
    pub(super) async fn replace_view(
        &self,
        view: &str,
        (job, statement, plan): (&str, &Statement, &Permitted),
        (standby, beside): (&str, &Plan),
        definitions: (&str, &str),
    ) -> Result<()> {
        self.check(Role::Admin, &Resource::Grid)?;
        let arguments = plan.arguments(statement)?;
        let lease = self.host.lease(standby)?;
        let standby = (standby, job::arguments(beside, Some(&lease.owner))?);
        let replace = self.any_store()?.replace_view(view, (job, arguments), standby, definitions);
        self.audited("sql.create", &format!("table:{view}"), replace).await
    }

    pub(super) async fn flush(&self, job: Option<&str>) -> Result<Vec<(String, Error)>> {
        self.check_session()?;
        self.any_store()?.flush(job).await
    }

    pub(super) async fn create_table(&self, table: &Table, definition: &str) -> Result<()> {
        self.check(Role::Admin, &Resource::Grid)?;
        let (name, formats) = (&table.name, MapFormat::new(table)?.formats());
        let (store, ttl_ms) = (self.any_store()?, managed::retention_ms(table)?);
        let create = async {
            let Some(stream) = managed::redis_stream(table) else {
                return store.create_table(name, Some(definition), formats, ttl_ms).await;
            };
            // The definition comes last, so that no table lacks entries of its stream.
            store.create_table(name, None, formats, ttl_ms).await?;
            if let Err(error) = store.mirror(name, stream).await {
                return self.host.drop_map(name).await.and(Err(error));
            }
            self.host.replace_object(name, None, Some(definition)).await
        };
        self.audited("sql.create", &format!("table:{name}"), create).await
    }

    pub(super) async fn drop_map(&self, name: &str) -> Result<()> {
        self.check(Role::Admin, &Resource::Map(name.to_owned()))?;
        self.transaction.iter().for_each(|transaction| transaction.forget(name));
        self.audited("map.drop", &format!("map:{name}"), self.host.drop_map(name)).await
    }

    pub(crate) async fn get(&self, source: &Source, key: Bytes) -> Result<Option<Entry>> {
        self.check_source(source)?;
        let (Source::Map(map), Some(transaction)) = (source, &self.transaction) else {
            return self.host.get(source, key).await;
        };
        let found = transaction.entries(map, vec![key]).await?.pop();
        Ok(found.map(|it| Entry { key: it.key, codec: it.codec, value: it.value }))
    }

    /// See [`Transaction::scan`].
    pub(crate) async fn scan_in_transaction(&self, map: &str, partition: Slots) -> Result<Option<Pages>> {
        let Some(transaction) = &self.transaction else { return Ok(None) };
        self.check(Role::Read, &Resource::Map(map.to_owned()))?;
        Ok(transaction.scan(map, partition).await?)
    }

    pub(crate) async fn scan(&self, source: &Source, cursor: Option<Bytes>, limit: usize) -> Result<Entries> {
        self.check_source(source)?;
        self.host.scan(source, cursor, limit).await
    }

    /// Runs a step of a fragment that reads `table`.
    pub(crate) async fn step(
        &self,
        table: &Table,
        partition: Slots,
        fragment: Bytes,
        cursor: Option<Bytes>,
    ) -> Result<(Bytes, Option<Bytes>)> {
        self.check(Role::Read, &Resource::Map(MapFormat::new(table)?.map().to_owned()))?;
        self.host.step(partition, fragment, cursor).await
    }

    /// A system table, without the rows of maps and pipelines that the caller may not read.
    pub(crate) async fn system_table(&self, name: &str) -> Result<(Vec<Column>, Vec<Row>)> {
        self.check_session()?;
        let resource_of: fn(String) -> Resource = match name {
            "maps" => Resource::Map,
            "pipelines" => Resource::Pipeline,
            "members" | "partitions" => return self.host.system_table(name).await,
            _ => |_| Resource::Grid,
        };
        let (columns, mut rows) = self.host.system_table(name).await?;
        rows.retain(|row| match row.first() {
            Some(Value::Text(name)) => self.allows(Role::Read, &resource_of(name.clone())),
            _ => self.allows(Role::Read, &Resource::Grid),
        });
        Ok((columns, rows))
    }
}

impl Gate for Guard {
    fn open(&self, need: direct::Need<'_>) -> keystead_stream::Result<&dyn direct::Store> {
        let store = match need {
            direct::Need::Session => self.check_session().and_then(|()| self.any_store()),
            direct::Need::Read(map) => self.store(Role::Read, map),
            direct::Need::Write(map) => self.store(Role::Write, map),
        };
        Ok(store.map_err(Error::lowered)?)
    }

    fn transaction(&self) -> Option<&dyn Transaction> {
        self.transaction.as_deref()
    }
}
