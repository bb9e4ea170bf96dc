//! Tables, maps and materialized views as the inputs of streaming statements, and `FLUSH`.

use crate::catalog::{Entry, TableEntry};
use crate::expr::Expr;
use crate::plan::{Op, Plan};
use crate::planner;
use crate::session::jobs::is_bounded;
use crate::session::objects::Objects;
use crate::session::state::FOLLOW_VIEWS;
use crate::session::views::job_of_view;
use crate::session::{Error, Outcome, Resource, Result, Role, Session, Source};
use crate::syntax::{Create, Definition, Name, Query, Statement};
use crate::tables::{MapFormat, Table, managed};

/// The tables of the grid that a plan follows.
pub(in crate::session) fn followed_tables(plan: &Plan) -> Vec<&Table> {
    let scanned =
        plan.nodes.iter().filter_map(|node| if let Op::Scan(scan) = &node.op { Some(&scan.table) } else { None });
    scanned.filter(|table| managed::is_map(table)).collect()
}

/// What a materialized view does not update as time passes. A view that follows the grid is refused instead.
pub(in crate::session) fn clock_warnings(plan: &Plan) -> Result<Vec<String>> {
    fn computes_with_now(expr: &Expr) -> bool {
        let uses_now = |part: &Expr| matches!(part, Expr::Call(name, ..) if name == "now") || computes_with_now(part);
        matches!(expr, Expr::Call(_, arguments, _) if arguments.iter().any(uses_now))
    }
    let is_frozen = plan.nodes.iter().any(|node| match &node.op {
        Op::Calc { filter, projection } => projection.iter().chain(filter).any(computes_with_now),
        Op::Join(join) => join.condition.iter().any(computes_with_now),
        Op::LookupJoin(join) => join.condition.iter().any(computes_with_now),
        Op::Deadlines(_) => is_bounded(plan),
        _ => false,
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
        mut objects: Objects,
    ) -> Result<Objects> {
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
                let Some(name) = parts.last().filter(|name| targets.iter().all(|it| it.text != **name)) else {
                    continue;
                };
                let table = match objects.results.get(name) {
                    Some(result) if follows_all || objects.following.contains(name) => result.clone(),
                    _ if objects.catalog.entries.contains_key(name) => continue,
                    _ => {
                        let Some(map) = host.maps().await?.into_iter().find(|map| map.name == *name) else { continue };
                        crate::batch::infer::table(host, &Source::Map(map.name), map.codec).await?
                    }
                };
                let columns = table.columns.iter().map(|column| (column.clone(), None)).collect();
                objects
                    .catalog
                    .entries
                    .insert(name.clone(), Entry::Table(TableEntry { table, columns, watermark: None }));
            }
        }
        Ok(objects)
    }

    /// Readies the maps that a plan follows.
    pub(in crate::session) async fn prepare_streams(&self, plan: &Plan) -> Result<()> {
        let map_of =
            |table: &Table| MapFormat::new(table).ok().filter(|_| managed::is_map(table)).map(|it| it.map().to_owned());
        for table in followed_tables(plan) {
            if plan.nodes.iter().any(|node| matches!(&node.op, Op::Insert(target) if map_of(target) == map_of(table))) {
                let cause = format!("a job cannot both follow and write {}", table.name);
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

    pub(super) async fn flush(&self, view: Option<&Name>) -> Result<Outcome> {
        let Some(view) = view else {
            return Ok(Outcome { warnings: self.catch_up(None).await?, ..Outcome::done("FLUSH") });
        };
        self.shared.host.check_source(&Source::Map(view.text.clone()))?;
        if !self.objects().await?.results.contains_key(&view.text) {
            let cause = format!("there is no materialized view {}", view.text);
            return Err(Error::invalid(cause, "FLUSH alone waits for all").at(view.location()));
        }
        match self.catch_up(Some(&job_of_view(&view.text))).await?.pop() {
            Some(warning) => Err(Error::invalid(warning, "resume that job")),
            None => Ok(Outcome::done("FLUSH")),
        }
    }
}
