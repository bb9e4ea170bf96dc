//! Creates, changes and drops databases, and gives statements the current one.

use crate::session::{Error, Objects, Outcome, Result, Session};
use keystead_sql_planner::catalog::databases::{Database, RESERVED};
use keystead_sql_streaming::tables::holds_secret;
use keystead_sql_syntax::databases::{self, DEFAULT_DATABASE, is_default_qualifier};
use keystead_sql_syntax::{Name, Scope, Statement, Written, unknown};
use std::borrow::Cow;

/// Leaves room for a table's name in that of its map.
const MAX_NAME_BYTES: usize = 64;

impl Objects {
    /// Checks that a database exists. `None` is the default one.
    pub(in crate::session) fn database<'a>(&self, name: &'a Name) -> Result<Option<&'a str>> {
        let own = Some(name.text.as_str()).filter(|name| !is_default_qualifier(name));
        if own.is_some_and(|name| !self.databases.contains_key(name)) {
            let known = self.databases.keys().map(String::as_str).chain([DEFAULT_DATABASE]);
            return Err(unknown("database", &name.text, known).at(name.location()).into());
        }
        Ok(own)
    }

    /// The database of an object or map, and its name there.
    pub(in crate::session) fn split<'a>(&self, key: &'a str) -> (Option<&'a str>, &'a str) {
        let parts = key.split_once('.').filter(|(database, _)| self.databases.contains_key(*database));
        parts.map_or((None, key), |(database, name)| (Some(database), name))
    }

    fn stored_database(&self, name: &Name) -> Result<&(Database, String)> {
        let stored = self.database(name)?.and_then(|name| self.databases.get(name));
        stored.ok_or_else(|| {
            Error::invalid("the default database cannot be changed or dropped", "name another").at(name.location())
        })
    }
}

impl Session {
    /// What a script's next statement is parsed with.
    pub(in crate::session) async fn scope(&self, text: &str) -> Result<Scope<'_>> {
        let has_function = text.to_ascii_lowercase().contains(databases::FUNCTION)
            && !self
                .objects()
                .await?
                .functions
                .names()
                .iter()
                .any(|name| name.eq_ignore_ascii_case(databases::FUNCTION));
        Ok(Scope { database: self.state.database.as_deref(), has_function })
    }

    /// A Postgres client's statement, which it may have prepared before a `USE`.
    pub(crate) fn in_database<'a>(&self, statement: &'a Statement, written: &Written) -> Result<Cow<'a, Statement>> {
        Ok(match self.state.database.as_deref() {
            None => Cow::Borrowed(statement),
            database => Cow::Owned(written.parse(Scope { database, has_function: false })?),
        })
    }

    async fn store_database(&self, name: &Name, old: Option<&str>, new: Option<Database>) -> Result<()> {
        let (key, new) = (databases::key(Some(&name.text), ""), new.map(Database::encode).transpose()?);
        self.shared.host.replace_objects(&format!("database:{}", name.text), &[(&key, old, new.as_deref())]).await
    }

    pub(super) async fn create_database(
        &self,
        name: &Name,
        if_not_exists: bool,
        comment: &str,
        options: &[(Name, String)],
    ) -> Result<Outcome> {
        let (objects, text, done) = (self.objects().await?, name.text.as_str(), Ok(Outcome::done("CREATE DATABASE")));
        let refused = |cause: String, remedy: &str| Err(Error::invalid(cause, remedy).at(name.location()));
        let is_plain = text.len() <= MAX_NAME_BYTES && text.chars().all(|it| it.is_alphanumeric() || "-_".contains(it));
        let prefix = databases::key(Some(text), "");
        if text == DEFAULT_DATABASE || objects.databases.contains_key(text) {
            return if if_not_exists {
                done
            } else {
                refused(format!("the database {text} exists"), "use IF NOT EXISTS")
            };
        } else if RESERVED.contains(&text) || is_default_qualifier(text) {
            return refused(format!("the name {text} is reserved"), "choose another name");
        } else if !is_plain {
            return refused(
                format!("`{text}` cannot name a database"),
                &format!("use at most {MAX_NAME_BYTES} bytes of letters, digits, '-' or '_'"),
            );
        } else if let Some(taken) = objects.stored_names().find(|it| it.starts_with(&prefix)) {
            // DROP DATABASE would take it along.
            return refused(format!("`{taken}` exists, and would become part of the database"), "choose another name");
        }
        let options = options.iter().map(|(key, value)| (key.text.clone(), value.clone())).collect();
        self.store_database(name, None, Some(Database { comment: comment.to_owned(), options })).await.and(done)
    }

    pub(super) async fn alter_database(&self, name: &Name, options: &[(Name, String)]) -> Result<Outcome> {
        let (mut database, old) = self.objects().await?.stored_database(name)?.clone();
        database.options.extend(options.iter().map(|(key, value)| (key.text.clone(), value.clone())));
        self.store_database(name, Some(&old), Some(database)).await.map(|()| Outcome::done("ALTER DATABASE"))
    }

    pub(super) async fn drop_database(&mut self, name: &Name, if_exists: bool, cascades: bool) -> Result<Outcome> {
        let (objects, mut done) = (self.objects().await?, Outcome::done("DROP DATABASE"));
        if if_exists && objects.database(name).is_err() {
            return Ok(done);
        }
        let (_, old) = objects.stored_database(name)?;
        let refused = |why: &str, remedy| {
            Err(Error::invalid(format!("the database {} {why}", name.text), remedy).at(name.location()))
        };
        let is_inside = |key: &str| objects.split(key).0 == Some(&name.text);
        let inside = Vec::from_iter(
            objects.stored_names().filter(|it| is_inside(it)).map(|it| Name { text: it.clone(), ..name.clone() }),
        );
        if self.state.database.as_ref() == Some(&name.text) {
            return refused("is in use", "USE another first");
        } else if !cascades && !inside.is_empty() {
            return refused("is not empty", "drop its tables and views, or add CASCADE");
        }
        self.state.temporary.retain(|key, _| !is_inside(key));
        done.warnings = self.drop_in_order(&inside, true).await?;
        self.store_database(name, Some(old), None).await.map(|()| done)
    }

    pub(in crate::session) fn describe_database(&self, name: &Name, objects: &Objects) -> Result<Outcome> {
        self.check_administrator()?;
        let Database { comment, options } =
            objects.database(name)?.map(|name| objects.databases[name].0.clone()).unwrap_or_default();
        let options = options.into_iter().map(|(key, value)| {
            [format!("option:{key}"), if holds_secret(&key, &value) { "******".to_owned() } else { value }]
        });
        let rows = [["name".to_owned(), name.text.clone()], ["comment".to_owned(), comment]];
        Ok(Outcome::text("DESCRIBE", ["info name", "info value"], rows.into_iter().chain(options)))
    }
}
