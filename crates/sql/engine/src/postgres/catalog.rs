//! Answers queries of `pg_catalog` and `information_schema` from the objects that the session's user can read.

use super::planned;
use crate::batch::{self, KEY_COLUMN};
use crate::session::{Resource, Role, Session, Shared, is_streamed};
use futures::StreamExt;
use keystead_pg::Type;
use keystead_pg::catalog::{Catalog, Kind, Object, Snapshot};
use keystead_pg::codec::Field;
use keystead_pg::query::{self, Outline, Plan};
use keystead_pg::server::Running;
use keystead_pg::server::values::{self, Arguments};
use keystead_pg::server::wire::Result;
use keystead_pg::settings::Settings;
use keystead_pg::syntax::Parser;
use keystead_sql_planner::catalog::Entry;
use keystead_sql_streaming::tables::{MapFormat, managed};
use keystead_sql_syntax::on_large_stack;
use keystead_sql_types::budget::Budget;
use keystead_sql_types::data::{Column, DefaultValue, SqlType};
use std::collections::BTreeMap;
use std::rc::Rc;

pub(super) struct Query {
    pub(super) text: String,
    pub(super) outline: Outline,
    /// The same text in Keystead's dialect, if it may be meant so.
    pub(super) own: Option<super::command::Command>,
    /// After an error, only DataFusion can read it.
    parsed: keystead_pg::Result<query::Query>,
}

impl Drop for Query {
    /// A chain of operators is a deep tree, and a connection's thread has a small stack.
    fn drop(&mut self) {
        const SHORT_BYTES: usize = 2_000;
        if self.text.len() > SHORT_BYTES {
            let parsed = std::mem::replace(&mut self.parsed, query::Query::parse(Parser::new("")));
            drop(on_large_stack(move || {
                drop(parsed);
                Ok(())
            }));
        }
    }
}

impl Query {
    pub(super) fn parse(text: &str, parser: Parser<'_>, outline: Outline) -> Result<Query> {
        let own = super::dialect::as_own(text, &outline);
        match query::Query::parse(parser) {
            Err(error) if own.is_none() && (!error.may_be_valid() || planned::parse(text).is_err()) => {
                Err(error.into())
            }
            parsed => Ok(Query { text: text.to_owned(), outline, own, parsed }),
        }
    }

    fn plan(&self, catalog: &Rc<Catalog>, arguments: &Arguments) -> keystead_pg::Result<Plan> {
        let values = arguments.parameters.iter().map(|(value, _)| value.clone());
        let (parsed, parameters) = (self.parsed.as_ref().map_err(Clone::clone)?, values.zip(arguments.types.clone()));
        Budget::current().plan(|| parsed.plan(catalog, parameters.collect()))?
    }

    pub(super) fn parameter_types(&self, snapshot: &Snapshot, types: &[Type]) -> Vec<Type> {
        self.plan(&snapshot.open(), &Arguments::placeholders(types)).map(|plan| plan.parameters).unwrap_or_default()
    }

    pub(super) async fn fields(
        &self,
        shared: &Shared,
        snapshot: &Snapshot,
        arguments: &Arguments,
    ) -> Result<Vec<Field>> {
        let fields = self.plan(&snapshot.open(), arguments).map(|plan| plan.fields());
        match fields {
            Ok(fields) => values::formatted(fields, &arguments.formats),
            Err(refusal) => Ok(planned::run(self, refusal, shared, snapshot, arguments)
                .await?
                .fields()
                .unwrap_or_default()
                .to_vec()),
        }
    }

    pub(super) async fn run(
        &self,
        shared: &Shared,
        snapshot: &Snapshot,
        arguments: &Arguments,
        settings: &mut Settings,
    ) -> Result<Running> {
        let snapshot = &Box::pin(planned::with_routines(self, shared, snapshot.clone())).await?;
        // The interpreter does not yield, so the thread's other statements move to another.
        let interpreted = tokio::task::block_in_place(|| {
            let catalog = snapshot.open();
            self.plan(&catalog, arguments).map(|plan| {
                let fields = values::formatted(plan.fields(), &arguments.formats)?;
                let (rows, held) = plan.run(&fields)?;
                *settings = catalog.settings.take();
                let pages = futures::stream::iter([Ok(rows)]).inspect(move |_| {
                    let _held = &held;
                });
                Ok(Running::new("SELECT", fields, pages.boxed()))
            })
        });
        match interpreted {
            Ok(running) => running,
            Err(refusal) => planned::run(self, refusal, shared, snapshot, arguments).await,
        }
    }
}

/// The session's objects and the maps. A map's columns take a sample, so they are found only if needed.
pub(super) async fn objects(session: &Session, with_columns: bool) -> Result<BTreeMap<String, Object>> {
    let (shared, mut objects) = (&session.shared, BTreeMap::new());
    let stored_objects = session.objects().await?;
    for (name, entry) in session.visible().await? {
        let indexes = stored_objects.indexes.get(&name).into_iter().flatten();
        let indexes =
            indexes.map(|index| (index.name.clone(), index.columns.iter().map(|it| it.name.clone()).collect()));
        let object = Object { indexes: indexes.collect(), ..object(shared, entry)? };
        objects.insert(name, object);
    }
    for map in shared.host.maps().await? {
        if let std::collections::btree_map::Entry::Vacant(vacant) = objects.entry(map.name) {
            let columns = if with_columns { batch::columns_of(shared, vacant.key()).await? } else { None };
            let columns = stored(columns.unwrap_or_else(|| vec![Column::new(KEY_COLUMN, SqlType::String)]));
            vacant.insert(Object { columns, key: vec![KEY_COLUMN.to_owned()], ..Object::default() });
        }
    }
    Ok(objects)
}

fn stored(columns: Vec<Column>) -> Vec<(Column, Option<String>)> {
    columns.into_iter().map(|column| (column, None)).collect()
}

fn object(shared: &Shared, entry: Entry) -> Result<Object> {
    let is_map = !is_streamed(&entry);
    let (kind, view) = match entry {
        Entry::View(view) => (Kind::View, view),
        Entry::MaterializedView(view) => (Kind::MaterializedView, view),
        Entry::Table(entry) => {
            let resource =
                if is_map { Resource::Map(MapFormat::new(&entry.table)?.map().to_owned()) } else { Resource::Grid };
            let key = entry.primary_key().into_iter().map(str::to_owned).collect();
            let is_writable = shared.host.allows(Role::Write, &resource);
            let mut object = Object { key, is_writable, ..Object::default() };
            for Column { name, details, .. } in &entry.table.columns {
                match &details.default {
                    Some(DefaultValue::Serial) => object.identities.extend([name.clone()]),
                    Some(DefaultValue::Expression(text)) => object.defaults.extend([(name.clone(), text.clone())]),
                    None => {}
                }
                if !details.instants.is_empty() && managed::is_zoned(&entry.table, name) {
                    object.zoned.extend([name.clone()]);
                }
            }
            return Ok(Object { columns: entry.columns, ..object });
        }
    };
    Ok(Object { kind, columns: stored(view.columns), query: Some(view.query), ..Object::default() })
}
