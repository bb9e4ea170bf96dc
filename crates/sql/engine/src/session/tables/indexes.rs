//! Secondary indexes. They are part of their table's definition, and each partition builds its own.

use crate::session::objects::{Objects, Stored};
use crate::session::{Error, Outcome, Resource, Result, Role, Session};
use keystead_index::{Definition, Search, fingerprint};
use keystead_sql_planner::catalog::Entry;
use keystead_sql_streaming::tables::managed;
use keystead_sql_syntax::{IndexStatement, Name};
use keystead_sql_tables::Target;
use keystead_sql_tables::store::Found;
use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

/// Each adds to every write of its table.
const MAX_INDEXES: usize = 8;
const MAX_COLUMNS: usize = 8;
const MAX_NAME_BYTES: usize = 200;
const POLL: Duration = Duration::from_millis(20);
/// A statement stops waiting for a build that has not advanced for so long.
const STALL_MS: u64 = 60_000;

fn names_of(index: &Definition) -> Vec<&str> {
    index.columns.iter().map(|column| column.name.as_str()).collect()
}

impl Objects {
    /// The map of a table or materialized view, with its indexes.
    pub(crate) fn target(&self, name: &str) -> Result<Option<Arc<Target>>> {
        let indexes = self.indexes.get(name).map_or(&[][..], Vec::as_slice);
        let target = match self.catalog.entries.get(name) {
            Some(Entry::Table(it)) => managed::is_map(&it.table).then(|| Target::new(&it.table, false, indexes)),
            _ => self.results.get(name).map(|table| Target::new(table, true, indexes)),
        };
        Ok(target.transpose()?)
    }

    fn owner_of_index(&self, index: &str) -> Option<&str> {
        self.indexes.iter().find(|(_, all)| all.iter().any(|it| it.name == index)).map(|(table, _)| table.as_str())
    }

    /// Gives an object's new definition the indexes of its old one. Returns a warning for each that no longer fits.
    pub(in crate::session) fn keep_indexes(&self, name: &str, new: &mut Stored) -> Result<Vec<String>> {
        let (old, mut warnings) = (self.stored(name)?.map(|old| old.indexes).unwrap_or_default(), Vec::new());
        let target =
            new.map_table().filter(|_| !old.is_empty()).map(|table| Target::new(table, false, &[])).transpose()?;
        for index in old {
            match target.as_ref().and_then(|target| target.define_index(&index.name, &names_of(&index)).ok()) {
                Some(index) => new.indexes.push(index),
                None => warnings.push(format!("the index {} no longer fits {name}, and was dropped", index.name)),
            }
        }
        Ok(warnings)
    }
}

impl Session {
    pub(super) async fn execute_on_indexes(&self, statement: &IndexStatement) -> Result<Outcome> {
        match statement {
            IndexStatement::Create { name, if_not_exists, table, columns } => {
                self.create_index(name.as_ref(), *if_not_exists, table, columns).await
            }
            IndexStatement::Drop { names, if_exists } => self.drop_indexes(names, *if_exists).await,
            IndexStatement::Show(table) => self.show_indexes(table.as_ref()).await,
        }
    }

    async fn create_index(&self, name: Option<&Name>, skips: bool, table: &Name, columns: &[Name]) -> Result<Outcome> {
        self.check_administrator()?;
        let (objects, columns) = (self.objects().await?, Vec::from_iter(columns.iter().map(|it| it.text.as_str())));
        let refused = |cause: String, remedy: &str| Err(Error::invalid(cause, remedy).at(table.location()));
        objects.catalog.find(table)?;
        let stored = objects.stored(&table.text)?.filter(|_| !self.state.temporary.contains_key(&table.text));
        let Some((target, mut stored)) = objects.target(&table.text)?.zip(stored) else {
            let cause = format!("`{}` is neither a stored table of the grid nor a materialized view", table.text);
            return refused(cause, "index the tables that hold its rows");
        };
        let is_taken =
            |name: &str| objects.owner_of_index(name).is_some() || objects.catalog.entries.contains_key(name);
        let mut free = (0..).map(|number: u32| {
            format!(
                "{}_{}_idx{}",
                objects.split(&table.text).1,
                columns.join("_"),
                if number > 0 { number.to_string() } else { String::new() }
            )
        });
        let name = name.map(|name| name.text.clone()).or_else(|| free.find(|name| !is_taken(name))).unwrap_or_default();
        if is_taken(&name) {
            let cause = format!("an index or table named {name} exists");
            return if skips { Ok(Outcome::done("CREATE INDEX")) } else { refused(cause, "choose another name") };
        } else if name.len() > MAX_NAME_BYTES {
            return refused(
                format!("the name of an index has at most {MAX_NAME_BYTES} bytes"),
                "give it a shorter one",
            );
        } else if stored.indexes.len() >= MAX_INDEXES {
            return refused(format!("a table has at most {MAX_INDEXES} indexes"), "drop one first");
        } else if columns.len() > MAX_COLUMNS || BTreeSet::from_iter(&columns).len() < columns.len() {
            return refused(format!("an index has 1 to {MAX_COLUMNS} different columns"), "list fewer");
        }
        let index = target.define_index(&name, &columns).map_err(|error| error.at(table.location()))?;
        self.ensure_map(&target.table).await?;
        stored.indexes.push(index.clone());
        self.shared.host.replace_object(&table.text, objects.definition(&table.text), Some(&stored.encode()?)).await?;
        Ok(Outcome { warnings: self.await_index(&index).await?, ..Outcome::done("CREATE INDEX") })
    }

    /// The partitions that still build an index, and the entries that they have added.
    async fn unbuilt(&self, index: &Definition) -> Result<(usize, u64)> {
        let store = self.shared.host.store(Role::Read, &index.map)?;
        let search = Search { index: fingerprint(&index.columns), ranges: Vec::new(), is_descending: false, top: None };
        let found = store.find(&index.map, &store.partitions(), &search).await?;
        let building =
            found.iter().filter_map(|found| if let Found::Building(added) = found { Some(added) } else { None });
        Ok(building.fold((0, 0), |(partitions, entries), added| (partitions + 1, entries + added)))
    }

    /// Returns warnings.
    async fn await_index(&self, index: &Definition) -> Result<Vec<String>> {
        let (host, name) = (&self.shared.host, &index.name);
        let (mut last, mut since_ms) = (None, host.now_ms());
        while let progress @ (1.., _) = self.unbuilt(index).await? {
            if self.objects().await?.owner_of_index(name).is_none() {
                return Err(Error::invalid(format!("another session has dropped the index {name}"), "create it again"));
            } else if last.replace(progress) != Some(progress) {
                since_ms = host.now_ms();
            } else if host.now_ms() > since_ms + STALL_MS {
                return Ok(vec![format!(
                    "the build of {name} waits, perhaps for memory; SHOW INDEXES says when it is done"
                )]);
            }
            #[expect(clippy::disallowed_methods, reason = "SQL has threads of its own and is not simulated")]
            tokio::time::sleep(POLL).await;
        }
        Ok(Vec::new())
    }

    async fn drop_indexes(&self, names: &[Name], if_exists: bool) -> Result<Outcome> {
        self.check_administrator()?;
        let objects = self.objects().await?;
        if let Some(name) = names.iter().find(|name| !if_exists && objects.owner_of_index(&name.text).is_none()) {
            let cause = format!("there is no index {}", name.text);
            return Err(Error::invalid(cause, "SHOW INDEXES lists them").at(name.location()));
        }
        for table in BTreeSet::from_iter(names.iter().filter_map(|name| objects.owner_of_index(&name.text))) {
            let Some(mut stored) = objects.stored(table)? else { continue };
            stored.indexes.retain(|index| names.iter().all(|name| name.text != index.name));
            self.shared.host.replace_object(table, objects.definition(table), Some(&stored.encode()?)).await?;
        }
        Ok(Outcome::done("DROP INDEX"))
    }

    async fn show_indexes(&self, only: Option<&Name>) -> Result<Outcome> {
        let (objects, host, mut rows) = (self.objects().await?, &self.shared.host, Vec::new());
        if let Some(name) = only {
            self.check_visible(&name.text, objects.catalog.find(name)?, &objects.catalog)?;
        }
        for (table, indexes) in objects.indexes.iter().filter(|(table, _)| only.is_none_or(|it| it.text == **table)) {
            for index in indexes.iter().filter(|index| host.allows(Role::Read, &Resource::Map(index.map.clone()))) {
                let state = match host.store(Role::Read, &index.map)?.has_map(&index.map) {
                    false => "without a map".to_owned(),
                    true => match self.unbuilt(index).await? {
                        (0, _) => "ready".to_owned(),
                        (partitions, entries) => {
                            format!("building: {partitions} partitions left, {entries} rows of theirs done")
                        }
                    },
                };
                rows.push([index.name.clone(), table.clone(), names_of(index).join(", "), state]);
            }
        }
        rows.sort();
        Ok(Outcome::text("SHOW", ["name", "table", "columns", "state"], rows))
    }
}
