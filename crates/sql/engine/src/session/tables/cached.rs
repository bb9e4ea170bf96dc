//! Fills the peer's cache of plans, and runs statements from it.

use crate::session::objects::Objects;
use crate::session::views::job_of_view;
use crate::session::{Outcome, Resource, Result, Role, Rows, Session, Store};
use keystead_sql_planner::Parameter;
use keystead_sql_planner::catalog::{Entry, TableEntry};
use keystead_sql_planner::writes::RowPlanner;
use keystead_sql_planner::writes::direct::Planner;
use keystead_sql_syntax::{self as syntax, Lookup, Statement, Write};
use keystead_sql_tables::plan::{Cached, Direct, Plan, Template};
use std::collections::BTreeSet;
use std::sync::Arc;

/// Whether the jobs of a view and of those that it follows are running. Otherwise a query of it has warnings.
fn is_current(name: &str, objects: &Objects, store: &dyn Store) -> bool {
    let (mut open, mut seen) = (vec![name], BTreeSet::new());
    while let Some(view) = open.pop() {
        if objects.results.contains_key(view) && seen.insert(view) {
            if !matches!(store.state_of(&job_of_view(view)), Some("running" | "finished")) {
                return false;
            }
            open.extend(objects.following.get(view).into_iter().flatten().map(String::as_str));
        }
    }
    true
}

impl Session {
    /// Unless a temporary object or another database may give a name another meaning.
    /// Cached plans are those of UTC.
    pub(crate) fn direct(&self) -> Option<&Direct> {
        self.direct
            .as_ref()
            .filter(|_| self.zone().is_none() && self.state.temporary.is_empty() && self.state.database.is_none())
    }

    /// Runs a statement if a cached plan answers it.
    pub(in crate::session) async fn execute_cached(
        &self,
        template: Option<&Template>,
        parameters: &[Parameter],
    ) -> Result<Option<Outcome>> {
        let Some((template, direct)) = template.zip(self.direct()) else { return Ok(None) };
        let plan = match direct.find(template).await? {
            Cached::Plan(plan) => Some(plan),
            Cached::Unsuited => None,
            Cached::Unknown => self.cache(template).await?,
        };
        let Some(plan) = plan else { return Ok(None) };
        Ok(direct.run(&plan, template, parameters).await?.map(|answer| {
            let columns = plan.columns.as_ref().map(|all| all.iter().map(|(column, _)| column.clone()).collect());
            let rows = columns.map(|columns| Rows::of(columns, answer.rows));
            Outcome { rows, count: answer.count, ..Outcome::done(answer.tag) }
        }))
    }

    /// Plans a template, and notes the outcome for all sessions.
    pub(crate) async fn cache(&self, template: &Template) -> Result<Option<Arc<Plan>>> {
        let (objects, host) = (self.objects().await?, &self.shared.host);
        let Some((direct, version)) = self.direct().zip(objects.version) else { return Ok(None) };
        let statement = syntax::parse(&template.statement()).ok().and_then(|mut all| all.pop());
        let mut plan = statement.as_ref().and_then(|statement| self.plan_directly(statement, &objects));
        if let Some((plan, statement)) = plan.as_mut().zip(statement.as_ref()) {
            let (role, map) = (if plan.is_write() { Role::Write } else { Role::Read }, plan.target.map().to_owned());
            // The full planner words the refusal.
            if !host.allows(role, &Resource::Map(map)) {
                return Ok(None);
            }
            let zones = self.zones(statement).await?;
            plan.columns.iter_mut().flatten().for_each(|(column, is_zoned)| *is_zoned = zones.has_column(&column.name));
        }
        // A plan may be missing only because the statement was cancelled.
        keystead_stream::engine::Cancellation::check()?;
        let plan = plan.map(Arc::new);
        direct.plans.insert(template, version, plan.clone());
        Ok(plan)
    }

    fn plan_directly(&self, statement: &Statement, objects: &Objects) -> Option<Plan> {
        let (write, query) =
            (Write::in_statement(statement), if let Statement::Query(it) = statement { Some(it) } else { None });
        let lookup = query.and_then(|query| Lookup::of(query.tree()));
        let name = lookup.as_ref().map(|lookup| lookup.table).or(write.as_ref().map(|write| &*write.table.text))?;
        let (target, store) = (objects.target(name).ok()??, self.shared.host.any_store().ok()?);
        let of_view;
        let entry = match objects.catalog.entries.get(name)? {
            Entry::Table(entry) => entry,
            _ if write.is_some() => return None,
            _ => {
                of_view = TableEntry::of_stored(target.table.clone());
                &of_view
            }
        };
        let planner = Planner { target: &target, rows: RowPlanner::new(entry, self.shared.functions.clone(), &[]) };
        let (columns, body) = match (lookup.as_ref().zip(query), &write) {
            (Some((lookup, query)), _) => planner.read(lookup, query)?,
            _ if matches!(statement, Statement::Insert(all) if all.iter().any(|it| !it.options.is_empty())) => {
                return None;
            }
            (None, write) => planner.write(write.as_ref()?)?,
        };
        let is_ready = planner.rows.is_quick() && store.has_map(target.map()) && is_current(name, objects, store);
        let columns = columns.map(|columns| columns.into_iter().map(|column| (column, false)).collect());
        Some(Plan { target, columns, body }).filter(|plan| is_ready && plan.has_path())
    }
}
