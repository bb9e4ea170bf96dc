//! `ALTER TABLE` and `ALTER VIEW`. They change definitions, and neither rows nor running jobs.

use crate::session::objects::{Stored, keyword};
use crate::session::tables::check_altered;
use crate::session::{Error, Objects, Outcome, Result, Session};
use crate::tables::CONNECTORS;
use keystead_sql_planner::catalog::{Entry, alter};
use keystead_sql_streaming::tables::managed;
use keystead_sql_syntax::{Alteration, Change, Create, Definition, Name, ObjectKind};

impl Session {
    pub(super) async fn alter(
        &self,
        kind: ObjectKind,
        name: &Name,
        if_exists: bool,
        alteration: &Alteration,
    ) -> Result<Outcome> {
        let (objects, key, mut done) =
            (self.objects().await?, &name.text, Outcome::done(format!("ALTER {}", keyword(kind))));
        if if_exists && !objects.catalog.entries.contains_key(key) {
            return Ok(done);
        }
        let refused = |cause: String, remedy: String| Err(Error::invalid(cause, remedy).at(name.location()));
        let present = objects.catalog.find(name)?.kind();
        let Some(old) = objects.stored(key)?.filter(|_| !self.state.temporary.contains_key(key)) else {
            return refused(format!("a temporary {present} cannot be altered"), "create it again".to_owned());
        };
        let entry = match alteration {
            _ if present != kind => {
                let verb = if present == ObjectKind::MaterializedView { "CREATE OR REPLACE" } else { "ALTER" };
                return refused(format!("{key} is a {present}"), format!("use {verb} {}", keyword(present)));
            }
            Alteration::Rename(new) => {
                let readers = objects.readers_of(key)?.into_iter();
                done.warnings
                    .extend(readers.map(|(view, kind)| format!("the {kind} {view} still needs the name {key}")));
                return self.rename(name, new, old, &objects).await.map(|()| done);
            }
            Alteration::Query(query) => {
                let definition = Definition::View { columns: Vec::new(), query: query.clone() };
                self.define(&Create::replacing(name, definition), &objects).await?
            }
            Alteration::Table(changes) => {
                alter::altered(name, changes, &objects.catalog, &objects.functions, CONNECTORS)?
            }
        };
        if let (Entry::Table(before), Entry::Table(after)) = (&old.entry, &entry) {
            check_altered(before, after).map_err(|error| error.at(name.location()))?;
            self.check_secrets(after.table.clone()).await?;
        }
        self.check_views_fit(key, &entry, None, &objects).await?;
        let mut stored = Stored::new(entry, None).created_at(old.created_ms);
        done.warnings = objects.keep_indexes(key, &mut stored)?;
        let adds = |change: &Change| matches!(change, Change::Put { is_new: true, .. });
        if !matches!(alteration, Alteration::Table(changes) if changes.iter().all(adds)) {
            let stale = objects.readers_of(key)?.into_iter().filter(|(_, kind)| *kind == ObjectKind::MaterializedView);
            done.warnings.extend(stale.map(|(view, kind)| {
                format!("the {kind} {view} keeps the earlier definition of {key} until it is replaced")
            }));
        }
        self.shared.host.replace_object(key, objects.definition(key), Some(&stored.encode()?)).await.map(|()| done)
    }

    async fn rename(&self, old: &Name, new: &Name, mut stored: Stored, objects: &Objects) -> Result<()> {
        if objects.is_managed(&old.text) {
            let cause = "a table of the grid has the name of its map, and cannot be renamed";
            return Err(Error::invalid(cause, "create a view with the new name, or copy the rows").at(old.location()));
        } else if let Some(taken) = objects.catalog.entries.get(&new.text) {
            return Err(Error::invalid(format!("the {} {} exists", taken.kind(), new.text), "choose another name")
                .at(new.location()));
        }
        self.check_unused(old, objects, &[]).map_err(|error| Error { remedy: "drop it first".to_owned(), ..error })?;
        if let Entry::Table(entry) = &mut stored.entry {
            entry.table.name.clone_from(&new.text);
            if managed::is_map(&entry.table) {
                entry.table.options.entry("map".to_owned()).or_insert_with(|| old.text.clone());
            }
        }
        let text = stored.encode()?;
        let changes = [(&*old.text, objects.definition(&old.text), None), (&*new.text, None, Some(&*text))];
        self.shared.host.replace_objects(&format!("table:{}", new.text), &changes).await
    }
}
