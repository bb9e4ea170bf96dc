//! Which views and jobs read an object, and what that means for `DROP`.

use crate::session::objects::Objects;
use crate::session::views::job_of_view;
use crate::session::{Error, Outcome, Resource, Result, Role, Session};
use keystead_connectors::sql::Table;
use keystead_sql_planner::catalog::Entry;
use keystead_sql_planner::catalog::databases::key_of;
use keystead_sql_streaming::tables::{MapFormat, managed};
use keystead_sql_syntax::{Name, ObjectKind, Query, on_large_stack};
use keystead_sql_types::data::SqlType;

/// A view, and a name in its query.
struct Edge {
    view: String,
    kind: ObjectKind,
    reads: String,
}

impl Objects {
    fn edges(&self) -> Result<Vec<Edge>> {
        self.edges_of(|view| self.definition(view).is_some())
    }

    fn edges_of(&self, is_wanted: impl Fn(&str) -> bool) -> Result<Vec<Edge>> {
        let mut edges = Vec::new();
        for (view, entry) in self.catalog.entries.iter().filter(|(name, _)| is_wanted(name)) {
            let (Entry::View(definition) | Entry::MaterializedView(definition)) = entry else { continue };
            let names =
                on_large_stack(|| Ok(Query::parse(&definition.query).map(|it| it.tables()).unwrap_or_default()))?;
            for parts in names {
                let own = if self.catalog.resolve(&parts).is_some() { key_of(&parts) } else { None };
                edges.push(Edge {
                    view: view.clone(),
                    kind: entry.kind(),
                    reads: own.unwrap_or_else(|| parts.join(".")),
                });
            }
        }
        Ok(edges)
    }

    /// The views that read an object, directly or through others.
    pub(in crate::session) fn readers_of(&self, name: &str) -> Result<Vec<(String, ObjectKind)>> {
        let mut readers = Vec::new();
        add_with_readers(name, ObjectKind::Table, &mut self.edges_of(|_| true)?, &mut readers);
        readers.retain(|(view, _)| view != name);
        Ok(readers)
    }

    /// Whether it is a managed table, or a view that follows the grid. Only dependencies that involve one guard a
    /// `DROP`. As in Flink, other objects can be dropped while views read them.
    pub(in crate::session) fn is_guarded(&self, name: &str) -> bool {
        self.following.contains_key(name) || self.is_managed(name)
    }

    pub(in crate::session) fn is_managed(&self, name: &str) -> bool {
        matches!(self.catalog.entries.get(name), Some(Entry::Table(entry)) if entry.table.is_managed)
    }
}

/// Adds an object behind the views that read it.
fn add_with_readers(name: &str, kind: ObjectKind, edges: &mut Vec<Edge>, order: &mut Vec<(String, ObjectKind)>) {
    for edge in Vec::from_iter(edges.extract_if(.., |edge| edge.reads == name)) {
        add_with_readers(&edge.view, edge.kind, edges, order);
    }
    if order.iter().all(|(known, _)| known != name) {
        order.push((name.to_owned(), kind));
    }
}

impl Session {
    /// The pipelines that follow an object's map, apart from those of views.
    fn following_jobs(&self, name: &str, objects: &Objects) -> Result<Vec<String>> {
        let map = match objects.catalog.entries.get(name) {
            Some(Entry::Table(entry)) if managed::is_map(&entry.table) => {
                MapFormat::new(&entry.table)?.map().to_owned()
            }
            Some(Entry::MaterializedView(_)) => name.to_owned(),
            _ => return Ok(Vec::new()),
        };
        let mut jobs = self.shared.host.followers(&map);
        jobs.retain(|job| {
            !objects.results.keys().any(|view| [job_of_view(view), super::job_of_hashes(view)].contains(job))
        });
        Ok(jobs)
    }

    /// The materialized views, running or not, and the jobs that follow an object.
    pub(super) fn followers_of(&self, name: &str, objects: &Objects) -> Result<Vec<String>> {
        let mut followers = self.following_jobs(name, objects)?;
        followers.extend(
            objects.following.iter().filter(|(_, follows)| follows.contains(name)).map(|(view, _)| view.clone()),
        );
        Ok(followers)
    }

    /// Refuses an object's new definition if that would change the columns of a view whose query is planned again when
    /// it is read. `result` is the map of a materialized view.
    pub(in crate::session) async fn check_views_fit(
        &self,
        name: &str,
        entry: &Entry,
        result: Option<&Table>,
        objects: &Objects,
    ) -> Result<()> {
        let mut changed = objects.clone();
        changed.catalog.entries.insert(name.to_owned(), entry.clone());
        changed.results.extend(result.map(|table| (name.to_owned(), table.clone())));
        for Edge { view, .. } in objects.edges_of(|_| true)?.into_iter().filter(|edge| edge.reads == name) {
            let (definition, remedy) = match objects.catalog.entries.get(&view) {
                Some(Entry::View(it)) => (it, "drop it, or name its columns with CREATE OR REPLACE VIEW first"),
                // A streaming query computes it again, and names its columns by their positions.
                Some(Entry::MaterializedView(it)) if result.is_none() && !objects.following.contains_key(&view) => {
                    (it, "drop it, or name its columns with CREATE OR REPLACE MATERIALIZED VIEW first")
                }
                _ => continue,
            };
            let query = Query::parse(&definition.query)?;
            let before = self.columns_over(&query, objects).await;
            if before.is_some() && before != self.columns_over(&query, &changed).await {
                let cause = format!("the view {view} would change with the columns of {name}");
                return Err(Error::invalid(cause, remedy));
            }
        }
        Ok(())
    }

    async fn columns_over(&self, query: &Query, objects: &Objects) -> Option<Vec<(String, SqlType)>> {
        let columns = self.columns_of(query, objects).await.ok()?;
        Some(columns.into_iter().map(|column| (column.name, column.ty)).collect())
    }

    fn check_no_jobs(&self, name: &str, objects: &Objects) -> Result<()> {
        let owns_map = objects.is_managed(name) || objects.results.contains_key(name);
        let Some(job) = self.following_jobs(name, objects)?.pop().filter(|_| owns_map) else { return Ok(()) };
        Err(Error::invalid(format!("the job {job} follows {name}"), format!("STOP JOB '{job}' first")))
    }

    /// Refuses to drop an object that is read by anything but `also_dropped`.
    pub(in crate::session) fn check_unused(&self, name: &Name, objects: &Objects, also_dropped: &[Name]) -> Result<()> {
        self.check_no_jobs(&name.text, objects)?;
        if objects.following.is_empty() && !objects.is_managed(&name.text) {
            return Ok(());
        }
        let mut readers = Vec::new();
        add_with_readers(&name.text, ObjectKind::Table, &mut objects.edges()?, &mut readers);
        let guards = |view: &String| {
            (objects.is_guarded(&name.text) || objects.is_guarded(view))
                && also_dropped.iter().chain([name]).all(|other| other.text != *view)
        };
        readers.iter().rfind(|(view, _)| guards(view)).map_or(Ok(()), |(view, kind)| {
            let cause = format!("the {kind} {view} depends on {}", name.text);
            Err(Error::invalid(cause, "drop it first, or add CASCADE").at(name.location()))
        })
    }

    pub(super) async fn drop_all(
        &mut self,
        kind: ObjectKind,
        names: &[Name],
        if_exists: bool,
        cascades: bool,
    ) -> Result<Outcome> {
        self.check_administrator()?;
        let objects = self.objects().await?;
        let names = Vec::from_iter(
            names.iter().filter(|name| !if_exists || objects.catalog.entries.contains_key(&name.text)).cloned(),
        );
        names.iter().try_for_each(|name| self.check_kind(kind, name, false, &objects))?;
        let warnings = self.drop_in_order(&names, cascades).await?;
        Ok(Outcome { warnings, ..Outcome::done(format!("DROP {}", kind.to_string().to_uppercase())) })
    }

    /// Drops stored objects, each after the views that read it. Returns warnings.
    pub(in crate::session) async fn drop_in_order(&mut self, names: &[Name], cascades: bool) -> Result<Vec<String>> {
        let objects = self.objects().await?;
        let (mut edges, mut order) = (objects.edges()?, Vec::new());
        for name in names {
            if !cascades {
                self.check_unused(name, &objects, names)?;
            }
            add_with_readers(&name.text, objects.catalog.find(name)?.kind(), &mut edges, &mut order);
        }
        let is_named = |name: &str| names.iter().any(|named| named.text == name);
        order.retain(|(name, _)| cascades || is_named(name));
        order.iter().try_for_each(|(name, _)| self.check_no_jobs(name, &objects))?;
        let mut warnings = Vec::new();
        for (text, kind) in order {
            warnings.extend((!is_named(&text)).then(|| format!("the {kind} {text} was dropped too")));
            self.drop_object(kind, &Name { text, ..names[0].clone() }, true, false).await?;
        }
        Ok(warnings)
    }

    pub(super) async fn show_dependencies(&self) -> Result<Outcome> {
        let (objects, visible, host) = (self.objects().await?, self.visible().await?, &self.shared.host);
        let edges = objects.edges()?.into_iter().filter(|edge| visible.contains_key(&edge.view));
        let mut rows: Vec<[String; 3]> = edges.map(|edge| [edge.view, edge.kind.to_string(), edge.reads]).collect();
        for name in visible.keys() {
            let jobs = self.following_jobs(name, &objects)?.into_iter();
            let jobs = jobs.filter(|job| host.allows(Role::Read, &Resource::Pipeline(job.clone())));
            rows.extend(jobs.map(|job| [job, "job".to_owned(), name.clone()]));
        }
        rows.sort();
        rows.dedup();
        Ok(Outcome::text("SHOW", ["name", "kind", "reads"], rows))
    }
}
