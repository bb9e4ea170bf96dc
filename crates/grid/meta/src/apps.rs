//! The meta row of apps: the functions that workers serve, and the versions of deployed files.
//!
//! It holds a file's digest and not its content, because every peer decodes all rows after each change.

use super::codec::{Extra, Row};
use super::view::{Versioned, put, read};
use crate::{MetaView, RowChange};
use keystead_base::error::{Code, Error, Result};
use keystead_base::types::Condition;
use serde::{Deserialize, Serialize};
use std::collections::{BTreeMap, BTreeSet};

/// All apps share one row, so that two of them cannot take a name at the same time.
const KEY: &str = "apps";
const MAX_APPS: usize = 32;
const MAX_ROW_BYTES: usize = 256 << 10;
const KEPT_VERSIONS: usize = 8;

/// A SQL function. `FunctionDeclaration` in functions.proto describes the fields.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Function {
    pub kind: i32,
    /// Names and types.
    pub parameters: Vec<(String, String)>,
    pub results: Vec<(String, String)>,
    pub retracts: bool,
    pub concurrency: u32,
    pub timeout_ms: u32,
    #[serde(flatten)]
    pub extra: Extra,
}

/// By name, in lower case.
pub type Functions = BTreeMap<String, Function>;

/// A deployed file.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Version {
    pub number: u32,
    pub file_name: String,
    pub bytes: u64,
    pub sha256: String,
    pub deployed_ms: u64,
    pub tasks: BTreeSet<String>,
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub functions: Functions,
    #[serde(flatten)]
    pub extra: Extra,
}

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct App {
    /// 0 if users run its workers.
    pub active: u32,
    /// Those of the active version, or all that users' workers have registered.
    pub tasks: BTreeSet<String>,
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub functions: Functions,
    /// The names from `CREATE FUNCTION`, each with its function.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub aliases: BTreeMap<String, String>,
    /// Oldest first.
    pub versions: Vec<Version>,
    #[serde(flatten)]
    extra: Extra,
}

impl App {
    /// Such an app does not exist.
    pub fn is_empty(&self) -> bool {
        self.tasks.is_empty() && self.functions.is_empty()
    }

    /// Each name that SQL knows, with the function that it stands for.
    pub fn sql_names(&self) -> impl Iterator<Item = (&String, &String)> {
        self.functions.keys().map(|name| (name, name)).chain(&self.aliases)
    }

    pub fn active_version(&self) -> Option<&Version> {
        self.versions.iter().find(|version| version.number == self.active)
    }

    /// Adds a file as the active version, unless it is that already.
    pub fn deploy(&mut self, mut version: Version) -> Result<()> {
        if self.active == 0 && !self.is_empty() {
            return Err(other_kind("the app's workers are run by its users"));
        }
        let is_same = |active: &Version| {
            (&active.sha256, &active.file_name, &active.tasks) == (&version.sha256, &version.file_name, &version.tasks)
                && active.functions == version.functions
        };
        if self.active_version().is_some_and(is_same) {
            return Ok(());
        }
        let number = self.versions.last().map_or(1, |last| last.number + 1);
        if self.versions.len() >= KEPT_VERSIONS {
            // The version that is being replaced stays, for a rollback.
            self.versions.remove(usize::from(self.versions[0].number == self.active));
        }
        version.number = number;
        self.versions.push(version);
        self.activate(number)
    }

    pub fn activate(&mut self, number: u32) -> Result<()> {
        let version = self.versions.iter().find(|version| version.number == number).ok_or_else(|| {
            Error::new(Code::NoSuchJob, format!("the grid stores no version {number} of the app"))
                .remedy("`keystead app list` shows the versions")
        })?;
        (self.active, self.tasks, self.functions) = (number, version.tasks.clone(), version.functions.clone());
        Ok(())
    }

    /// Adds the tasks and functions of a worker that a user runs.
    pub fn register(&mut self, tasks: &BTreeSet<String>, functions: &Functions) -> Result<()> {
        if self.active != 0 {
            return Err(other_kind("the app is deployed, so the peers run its workers"));
        }
        self.tasks.extend(tasks.iter().cloned());
        self.functions.extend(functions.clone());
        Ok(())
    }
}

fn other_kind(what: &str) -> Error {
    Error::new(Code::ConditionFailed, what).remedy("use another name, or run `keystead app remove` first")
}

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
struct AppsRow {
    apps: BTreeMap<String, App>,
    #[serde(flatten)]
    extra: Extra,
}

impl Row for AppsRow {}

/// The grid's apps.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Apps(Option<Versioned<AppsRow>>);

impl Apps {
    pub(super) fn set(&mut self, key: &str, revision: u64, bytes: Option<&[u8]>) -> Result<()> {
        if key == KEY {
            self.0 = read(key, revision, bytes)?;
        }
        Ok(())
    }

    pub fn all(&self) -> impl Iterator<Item = (&String, &App)> {
        self.0.iter().flat_map(|stored| &stored.row.apps)
    }

    pub fn get(&self, name: &str) -> Option<&App> {
        self.0.as_ref()?.row.apps.get(name)
    }

    /// A SQL function by its own name, with its app.
    pub fn function(&self, name: &str) -> Option<(&String, &Function)> {
        self.all().find_map(|(owner, app)| Some((owner, app.functions.get(name)?)))
    }

    /// The app that has a task.
    pub fn owner(&self, task: &str) -> Option<&String> {
        self.all().find(|(_, app)| app.tasks.contains(task)).map(|(name, _)| name)
    }
}

/// Replaces, creates or deletes an app. No changes if it is `new` already.
pub fn replace(view: &MetaView, name: &str, new: Option<App>) -> Result<Vec<RowChange>> {
    let apps = &view.apps;
    if apps.get(name) == new.as_ref() {
        return Ok(Vec::new());
    }
    for task in new.iter().flat_map(|app| &app.tasks) {
        let member = view.members.values().find(|each| each.row.tasks.iter().any(|mark| mark.name == *task));
        let app = apps.owner(task).filter(|owner| *owner != name).map(|owner| format!("app {owner}"));
        if let Some(owner) = app.or(member.map(|member| format!("peer {}", member.row.name))) {
            return Err(Error::new(Code::InvalidName, format!("{owner} has a task {task:?}")).remedy("rename yours"));
        }
    }
    let mut names = BTreeMap::new();
    let others = apps.all().map(|(other, app)| (other.as_str(), app)).filter(|(other, _)| *other != name);
    for (owner, app) in others.chain(new.iter().map(|app| (name, app))) {
        for (called, function) in app.sql_names() {
            if let Some((first, _)) = names.insert(called, (owner, function)).filter(|it| *it != (owner, function)) {
                let what = format!("app {first} has a SQL function {called:?}");
                return Err(Error::new(Code::InvalidName, what).remedy("rename yours"));
            }
        }
    }
    let mut row = apps.0.as_ref().map(|stored| stored.row.clone()).unwrap_or_default();
    put(&mut row.apps, name.to_owned(), new);
    let value = row.encode()?;
    if row.apps.len() > MAX_APPS || value.len() > MAX_ROW_BYTES {
        let what = format!("a grid holds at most {MAX_APPS} apps, with {MAX_ROW_BYTES} bytes of declarations");
        return Err(Error::new(Code::TooLarge, what).remedy("remove those that are not needed"));
    }
    let condition = apps.0.as_ref().map_or(Condition::Absent, |stored| Condition::Revision(stored.revision));
    Ok(vec![RowChange { key: KEY.to_owned(), condition, value: Some(value) }])
}

#[cfg(test)]
mod tests {
    use super::*;

    fn file(content: u32) -> Version {
        Version { sha256: content.to_string(), tasks: [format!("t{content}")].into(), ..Version::default() }
    }

    #[test]
    fn the_row_has_golden_bytes() {
        let golden = concat!(
            "\x01",
            r#"{"apps":{"a":{"active":1,"tasks":["t7"],"versions":[{"number":1,"file_name":"","bytes":0,"#,
            r#""sha256":"7","deployed_ms":0,"tasks":["t7"]}]}}}"#
        );
        let mut app = App::default();
        app.deploy(file(7)).unwrap();
        let view = MetaView::build([(KEY, 3, golden.as_bytes())]).unwrap();
        assert_eq!(view.apps.get("a"), Some(&app));
        assert_eq!(replace(&view, "b", Some(app)).unwrap_err().code, Code::InvalidName);
        assert_eq!(view.apps.0.unwrap().row.encode().unwrap(), golden);
    }

    #[test]
    fn functions_have_golden_bytes_and_names_of_their_own() {
        let golden = concat!(
            "\x01",
            r#"{"apps":{"a":{"active":0,"tasks":[],"functions":{"f":{"kind":1,"parameters":[["x","INT"]],"#,
            r#""results":[["","STRING"]],"retracts":false,"concurrency":4,"timeout_ms":9}},"aliases":{"g":"f"},"#,
            r#""versions":[]}}}"#
        );
        let view = MetaView::build([(KEY, 3, golden.as_bytes())]).unwrap();
        let function = view.apps.function("f").unwrap().1;
        assert_eq!((function.concurrency, &*function.parameters[0].1), (4, "INT"));
        for (app, name) in [("b", "f"), ("b", "g"), ("a", "g")] {
            let mut changed = view.apps.get(app).cloned().unwrap_or_default();
            changed.functions.insert(name.to_owned(), function.clone());
            assert_eq!(replace(&view, app, Some(changed)).unwrap_err().code, Code::InvalidName);
        }
        assert_eq!(view.apps.0.unwrap().row.encode().unwrap(), golden);
    }

    #[test]
    fn the_replaced_version_is_kept_and_a_repeated_file_adds_none() {
        let mut app = App::default();
        (1..=8).for_each(|content| app.deploy(file(content)).unwrap());
        app.activate(1).unwrap();
        assert_eq!(app.tasks, file(1).tasks);
        [9, 9].into_iter().for_each(|content| app.deploy(file(content)).unwrap());
        assert_eq!(Vec::from_iter(app.versions.iter().map(|it| it.number)), [1, 3, 4, 5, 6, 7, 8, 9]);
        assert_eq!(app.activate(2).unwrap_err().code, Code::NoSuchJob);
        assert_eq!(app.register(&file(1).tasks, &Functions::new()).unwrap_err().code, Code::ConditionFailed);
    }
}
