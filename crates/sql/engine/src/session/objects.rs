//! The catalogue: its stored form, `CREATE` and `DROP`.

use super::access::{self, is_external};
use super::statements::is_streaming;
use super::views::Contents;
use super::{Error, Outcome, Resource, Result, Role, Session};
use crate::migrate;
use crate::tables::CONNECTORS;
use keystead_connectors::sql::Table;
use keystead_index::Definition as Index;
use keystead_sql_planner as planner;
use keystead_sql_planner::catalog::databases::Database;
use keystead_sql_planner::catalog::{Catalog, Entry};
use keystead_sql_streaming::tables::managed;
use keystead_sql_syntax::{Create, Definition, Name, ObjectKind, Query, Statement};
use keystead_sql_types::data::Column;
use keystead_sql_types::functions::Functions;
use keystead_stream::ErrorKind;
use keystead_stream::engine::Cancellation;
use serde::{Deserialize, Serialize};
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

const FORMAT: u32 = 2;

/// The stored definition of one object.
#[derive(Debug, PartialEq, Serialize, Deserialize)]
pub(crate) struct Stored {
    format: u32,
    pub(crate) entry: Entry,
    /// The map that holds a materialized view's rows.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) result: Option<Table>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(super) contents: Option<Contents>,
    /// The tables and views of the grid that a materialized view follows.
    #[serde(default, skip_serializing_if = "BTreeSet::is_empty")]
    pub(super) follows: BTreeSet<String>,
    /// Starts the Redis keys under which a materialized view's rows are written.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(super) redis_prefix: Option<String>,
    /// When a managed table was created.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(super) created_ms: Option<u64>,
    /// Every peer reads this member, also one without SQL.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub(super) indexes: Vec<Index>,
    /// The time zone of a materialized view's job, unless it is UTC.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(super) zone: Option<String>,
}

impl Stored {
    pub(super) fn new(entry: Entry, result: Option<Table>) -> Self {
        Stored {
            format: FORMAT,
            entry,
            result,
            contents: None,
            follows: BTreeSet::new(),
            redis_prefix: None,
            created_ms: None,
            indexes: Vec::new(),
            zone: None,
        }
    }

    pub(super) fn created_at(self, created_ms: Option<u64>) -> Self {
        Stored { created_ms, ..self }
    }

    /// The table whose rows are in a map.
    pub(super) fn map_table(&self) -> Option<&Table> {
        match &self.entry {
            Entry::Table(entry) => Some(&entry.table).filter(|table| managed::is_map(table)),
            _ => self.result.as_ref(),
        }
    }

    fn is_managed(&self) -> bool {
        matches!(&self.entry, Entry::Table(entry) if entry.table.is_managed)
    }

    pub(crate) fn decode(name: &str, text: &str) -> Result<Stored> {
        let read = || {
            let mut stored: Stored = serde_json::from_str(text).ok()?;
            if stored.format != FORMAT {
                migrate::definitions::convert(stored.format, text, &mut stored.entry, stored.result.as_mut())?;
                stored.format = FORMAT;
            }
            Some(stored)
        };
        read().ok_or_else(|| {
            Error::new(ErrorKind::Fatal, format!("the definition of {name} cannot be read"), "upgrade this peer")
        })
    }

    /// A definition that could not be read back would make the whole catalogue unreadable.
    pub(crate) fn encode(&self) -> Result<String> {
        let text = serde_json::to_string(self).ok().filter(|text| Stored::decode("", text).is_ok());
        text.ok_or_else(|| Error::invalid("the definition cannot be stored", "nest its types less deeply"))
    }
}

/// The objects that a statement sees.
#[derive(Clone)]
pub(crate) struct Objects {
    /// The stored objects, and in front of them the temporary ones.
    pub(crate) catalog: Catalog,
    /// With those of workers.
    pub(crate) functions: Functions,
    /// The maps of the materialized views.
    pub(crate) results: BTreeMap<String, Table>,
    /// The materialized views that follow the grid, with what they follow.
    pub(super) following: BTreeMap<String, BTreeSet<String>>,
    /// Whether some table has a `TIMESTAMPTZ`.
    pub(super) has_zones: bool,
    /// Of the tables and materialized views that have some.
    pub(crate) indexes: BTreeMap<String, Vec<Index>>,
    /// Set if all sessions see these objects at this version of the metadata.
    pub(super) version: Option<u64>,
    /// Without the default one. Each has its stored text.
    pub(super) databases: BTreeMap<String, (Database, String)>,
    definitions: BTreeMap<String, String>,
}

impl Objects {
    pub(super) fn stored(&self, name: &str) -> Result<Option<Stored>> {
        self.definitions.get(name).map(|text| Stored::decode(name, text)).transpose()
    }

    /// Whether a plan's table is a stored one, unchanged. A temporary table comes from the client and proves nothing.
    pub(super) fn is_stored(&self, table: &Table) -> bool {
        matches!(self.stored(&table.name), Ok(Some(Stored { entry: Entry::Table(stored), .. }))
            if access::is_unchanged(table, &stored.table))
    }

    pub(super) fn stored_names(&self) -> impl Iterator<Item = &String> {
        self.definitions.keys()
    }

    pub(super) fn definition(&self, name: &str) -> Option<&str> {
        self.definitions.get(name).map(String::as_str)
    }
}

pub(super) fn keyword(kind: ObjectKind) -> String {
    kind.to_string().to_uppercase()
}

impl Session {
    /// The peer's sessions share the decoded catalogue until the metadata changes.
    pub(crate) async fn objects(&self) -> Result<Arc<Objects>> {
        let is_shared = self.zone().is_none() && self.state.temporary.is_empty() && self.state.functions.is_empty();
        let version = if is_shared { self.shared.host.metadata_version().await? } else { None };
        let Some(version) = version else { return self.decode_objects().await.map(Arc::new) };
        if let Some(objects) = self.shared.decoded().lock().as_ref().filter(|known| known.version == Some(version)) {
            return Ok(objects.clone());
        }
        let objects = Arc::new(Objects { version: Some(version), ..self.decode_objects().await? });
        *self.shared.decoded().lock() = Some(objects.clone());
        Ok(objects)
    }

    async fn decode_objects(&self) -> Result<Objects> {
        let (mut definitions, mut databases) = (self.shared.host.objects().await?, BTreeMap::new());
        definitions.retain(|key, text| {
            Database::decode(key, text).map(|(name, it)| databases.insert(name, (it, text.clone()))).is_none()
        });
        let (mut catalog, mut results, mut following) = (Catalog::default(), BTreeMap::new(), BTreeMap::new());
        let mut indexes = BTreeMap::new();
        for (name, text) in definitions.iter().filter(|(name, _)| !self.state.temporary.contains_key(*name)) {
            let Stored { entry, result, follows, indexes: own, .. } = Stored::decode(name, text)?;
            indexes.extend((!own.is_empty()).then(|| (name.clone(), own)));
            following.extend((!follows.is_empty()).then(|| (name.clone(), follows)));
            catalog.entries.insert(name.clone(), entry);
            results.extend(result.map(|table| (name.clone(), table)));
        }
        catalog.entries.extend(self.state.temporary.clone());
        let is_zoned = |table: &Table| table.columns.iter().any(|column| !column.details.instants.is_empty());
        let has_zones = catalog.entries.values().any(|entry| matches!(entry, Entry::Table(it) if is_zoned(&it.table)));
        let functions = self.callable().in_zone(self.zone());
        Ok(Objects {
            catalog,
            functions,
            results,
            following,
            has_zones,
            indexes,
            version: None,
            databases,
            definitions,
        })
    }

    /// The objects that listings show: the temporary ones, and those that the caller could query.
    pub(crate) async fn visible(&self) -> Result<BTreeMap<String, Entry>> {
        let (catalog, host) = (self.objects().await?.catalog.clone(), &self.shared.host);
        if host.allows(Role::Read, &Resource::Grid) {
            return Ok(catalog.entries);
        }
        let is_visible = |(name, entry): &(&String, &Entry)| {
            self.state.temporary.contains_key(*name)
                || access::of_object(name, entry, &catalog)
                    .is_ok_and(|needs| needs.iter().all(|(role, resource)| host.allows(*role, resource)))
        };
        let visible =
            catalog.entries.iter().filter(is_visible).map(|(name, entry)| (name.clone(), entry.clone())).collect();
        // After a cancellation no view seems visible.
        Cancellation::check()?;
        Ok(visible)
    }

    /// Checks that an object's columns may be shown.
    pub(super) fn check_visible(&self, name: &str, entry: &Entry, catalog: &Catalog) -> Result<()> {
        if self.state.temporary.contains_key(name) {
            return Ok(());
        }
        self.shared.host.check_all(&access::of_object(name, entry, catalog)?)
    }

    /// Checks that an object's whole definition may be shown or copied.
    pub(super) fn check_definition(&self, name: &str, entry: &Entry, catalog: &Catalog) -> Result<()> {
        match entry {
            Entry::Table(entry) if is_external(&entry.table) => self.check_administrator(),
            _ => self.check_visible(name, entry, catalog),
        }
    }

    /// Every user resolves names in the one catalogue, so a changed definition redirects other users' statements.
    pub(super) fn check_administrator(&self) -> Result<()> {
        self.shared.host.check(Role::Admin, &Resource::Grid)
    }

    pub(super) async fn create(
        &mut self,
        statement: &Statement,
        create: &Create,
        prefix: Option<&str>,
    ) -> Result<Outcome> {
        if !create.temporary {
            self.check_administrator()?;
        }
        let (objects, name, kind) = (self.objects().await?, &create.name.text, create.kind());
        let mut done = Outcome::done(format!("CREATE {}", keyword(kind)));
        let present = match create.temporary {
            true => self.state.temporary.get(name).map(Entry::kind),
            false => objects.stored(name)?.map(|stored| stored.entry.kind()),
        };
        match present {
            Some(_) if create.if_not_exists => return Ok(done),
            Some(present)
                if !create.or_replace
                    || present != kind
                    || objects.stored(name)?.is_some_and(|it| !create.temporary && it.is_managed()) =>
            {
                let remedy = format!("use IF NOT EXISTS, or DROP {} first", keyword(present));
                return Err(Error::invalid(format!("the {present} {name} exists"), remedy).at(create.name.location()));
            }
            _ => {}
        }
        if kind == ObjectKind::MaterializedView {
            let objects = self.with_streams(statement, objects).await?;
            return Box::pin(self.materialize(statement, create, prefix, &objects)).await;
        }
        // `LIKE` copies options, passwords included, into a session that the client carries.
        if let Definition::Table(syntax) = &create.definition
            && let Some((like, _)) = syntax.like.as_deref()
        {
            self.check_definition(&like.text, objects.catalog.find(like)?, &objects.catalog)?;
        }
        let entry = self.define(&self.with_derived_columns(create.clone()).await?, &objects).await?;
        if let Entry::Table(entry) = &entry
            && is_external(&entry.table)
        {
            self.check_administrator()?;
            self.check_secrets(entry.table.clone()).await?;
        }
        if let Entry::Table(entry) = &entry
            && entry.table.is_managed
        {
            self.create_managed(create, entry).await?;
        } else if create.temporary {
            self.state.change(|state| drop(state.temporary.insert(name.clone(), entry)))?;
        } else {
            let mut stored = Stored::new(entry, None);
            done.warnings = objects.keep_indexes(name, &mut stored)?;
            self.shared.host.replace_object(name, objects.definition(name), Some(&stored.encode()?)).await?;
        }
        Ok(done)
    }

    /// The entry of a table or plain view.
    pub(super) async fn define(&self, create: &Create, objects: &Objects) -> Result<Entry> {
        Ok(match &create.definition {
            Definition::View { query, .. } if !is_streaming(query, &objects.catalog)? => {
                self.batch_over_tables(query, objects).await?.define(create)?
            }
            _ => planner::define(create, &objects.catalog, &objects.functions, CONNECTORS)?,
        })
    }

    /// The columns of a streaming or batch query.
    pub(super) async fn columns_of(&self, query: &Query, objects: &Objects) -> Result<Vec<Column>> {
        let view = Definition::View { columns: Vec::new(), query: Query::clone(query) };
        Ok(self
            .define(&Create::replacing(&Name { text: String::new(), line: 1, column: 1 }, view), objects)
            .await?
            .columns())
    }

    /// Checks that an object is what a `DROP` takes it for.
    pub(super) fn check_kind(&self, kind: ObjectKind, name: &Name, temporary: bool, objects: &Objects) -> Result<()> {
        let (key, is_temporary) = (&name.text, self.state.temporary.contains_key(&name.text));
        let present = objects.catalog.find(name)?.kind();
        if present != kind || is_temporary != temporary {
            let words = format!("{}{}", if is_temporary { "TEMPORARY " } else { "" }, keyword(present));
            let cause = format!(
                "{key} is a {}{}",
                if temporary && !is_temporary { "stored " } else { "" },
                words.to_lowercase()
            );
            return Err(Error::invalid(cause, format!("use DROP {words}")).at(name.location()));
        }
        Ok(())
    }

    pub(super) async fn drop_object(
        &mut self,
        kind: ObjectKind,
        name: &Name,
        if_exists: bool,
        temporary: bool,
    ) -> Result<Outcome> {
        if !temporary {
            self.check_administrator()?;
        }
        let (objects, key) = (self.objects().await?, &name.text);
        let mut done = Outcome::done(format!("DROP {}", keyword(kind)));
        let is_temporary = self.state.temporary.contains_key(key);
        if if_exists && (!objects.catalog.entries.contains_key(key) || temporary && !is_temporary) {
            return Ok(done);
        }
        self.check_kind(kind, name, temporary, &objects)?;
        if !temporary {
            self.check_unused(name, &objects, &[])?;
        }
        if !temporary && objects.is_managed(key) {
            self.shared.host.drop_map(key).await?;
        }
        match objects.definition(key).filter(|_| !temporary) {
            None => drop(self.state.temporary.remove(key)),
            Some(definition) if kind == ObjectKind::MaterializedView => {
                done.warnings = self.drop_view(key, definition).await?;
            }
            Some(definition) => self.shared.host.replace_object(key, Some(definition), None).await?,
        }
        Ok(done)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const GOLDEN: &str = concat!(
        r#"{"format":2,"entry":{"table":{"table":{"name":"t","columns":[{"name":"id","ty":"int","nullable":true"#,
        r#"},{"name":"ts","ty":{"timestamp":3},"nullable":true}],"metadata":[],"primary_key":[],"options":{"con"#,
        r#"nector":"datagen"}},"columns":[[{"name":"id","ty":"int","nullable":true},null],[{"name":"ts","ty":{""#,
        r#"timestamp":3},"nullable":true},null],[{"name":"twice","ty":"int","nullable":true},"id * 2"]],"waterm"#,
        r#"ark":["ts","ts"]}}}"#,
    );

    #[test]
    fn a_stored_definition_has_golden_text() {
        let text = "CREATE TABLE t (id INT, ts TIMESTAMP(3), twice AS id * 2, WATERMARK FOR ts AS ts) WITH ('connector' = 'datagen')";
        let Statement::Create(create) = &keystead_sql_syntax::parse(text).expect("parses")[0] else {
            panic!("not CREATE")
        };
        let entry = planner::define(create, &Catalog::default(), &Functions::default(), CONNECTORS).expect("defined");
        let stored = Stored::new(entry, None);
        assert_eq!(stored.encode().expect("encodes"), GOLDEN);
        assert_eq!(Stored::decode("t", GOLDEN), Ok(stored));
        assert!(Stored::decode("t", &GOLDEN.replace(r#""format":2"#, r#""format":3"#)).is_err());
    }
}
