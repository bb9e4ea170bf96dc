//! A session's settings and temporary objects. gRPC clients carry them from call to call, so any peer can serve them.

use super::{Error, Result};
use keystead_connectors::store;
use keystead_sql_planner::Settings;
use keystead_sql_planner::catalog::Entry;
use keystead_sql_streaming::evolution::{IGNORE_FILTERS, IGNORE_UNCLAIMED, RECOVERY_PATH};
use keystead_stream::ErrorKind;
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;

const MAX_BYTES: usize = 256 << 10;

/// Whether a statement that launches a job waits for its end: `true`, `false`, or `bounded` if its input ends.
pub(super) const WAIT: &str = "table.dml-sync";
/// Whether streaming statements also follow the materialized views of external tables, instead of computing them again.
pub(super) const FOLLOW_VIEWS: &str = "table.exec.follow-views";
/// The most rounds of a recursive query, and its default.
pub(super) const MAX_RECURSION: &str = "table.exec.max-recursion";
const ROUNDS: &str = "10000";
/// Where savepoints are written.
pub(super) const SAVEPOINT_DIRECTORY: &str = "execution.checkpointing.savepoint-dir";

/// The settings that are not the planner's, each with the name it had in earlier versions of Flink and its default.
const OWN: [(&str, &str, &str); 7] = [
    (MAX_RECURSION, MAX_RECURSION, ROUNDS),
    (FOLLOW_VIEWS, FOLLOW_VIEWS, "false"),
    (IGNORE_FILTERS, IGNORE_FILTERS, "false"),
    (IGNORE_UNCLAIMED, "execution.savepoint.ignore-unclaimed-state", "false"),
    (WAIT, WAIT, "false"),
    (RECOVERY_PATH, "execution.savepoint.path", ""),
    (SAVEPOINT_DIRECTORY, "state.savepoints.dir", ""),
];

#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(default)]
pub(crate) struct State {
    settings: BTreeMap<String, String>,
    pub(super) temporary: BTreeMap<String, Entry>,
    /// The temporary names of functions.
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    pub(super) functions: BTreeMap<String, String>,
    /// The current database, unless it is the default one.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(super) database: Option<String>,
}

fn own_name(key: &str) -> Option<&'static str> {
    OWN.iter().find(|(name, earlier, _)| key == *name || key == *earlier).map(|(name, ..)| *name)
}

impl State {
    pub(super) fn decode(text: &str) -> Result<State> {
        if text.is_empty() {
            return Ok(State::default());
        }
        let state = Some(text).filter(|text| text.len() <= MAX_BYTES).and_then(|text| serde_json::from_str(text).ok());
        state.ok_or_else(|| Error::invalid("the session cannot be read", "pass it as it was returned, or pass none"))
    }

    pub(super) fn encode(&self) -> Result<String> {
        serde_json::to_string(self).ok().filter(|text| text.len() <= MAX_BYTES).ok_or_else(|| {
            let cause = format!("a session's settings and temporary objects may take {MAX_BYTES} bytes");
            Error::new(ErrorKind::TooLarge, cause, "drop some temporary objects")
        })
    }

    /// Applies a change unless the result could not be carried to the next call.
    pub(super) fn change(&mut self, change: impl FnOnce(&mut State)) -> Result<()> {
        let mut changed = self.clone();
        change(&mut changed);
        *self = State::decode(&changed.encode()?)?;
        Ok(())
    }

    pub(super) fn set(&mut self, key: &str, value: &str) -> Result<()> {
        match own_name(key) {
            Some(WAIT) if !["true", "false", "bounded"].contains(&value) => {
                return Err(Error::invalid(
                    format!("{value:?} is not a value of {WAIT}"),
                    "use true, false or bounded",
                ));
            }
            Some(IGNORE_UNCLAIMED | IGNORE_FILTERS | FOLLOW_VIEWS) if !["true", "false"].contains(&value) => {
                return Err(Error::invalid(format!("{value:?} is not a value of {key}"), "use true or false"));
            }
            Some(MAX_RECURSION) if value.parse::<u32>().is_err() => {
                return Err(Error::invalid(format!("{value:?} is not a value of {key}"), "use a number of rounds"));
            }
            Some(_) => {}
            None => self.planning()?.set(key, value)?,
        }
        self.change(|state| drop(state.settings.insert(own_name(key).unwrap_or(key).to_owned(), value.to_owned())))
    }

    pub(super) fn reset(&mut self, key: Option<&str>) {
        self.settings.retain(|name, _| key.is_some_and(|key| own_name(key).unwrap_or(key) != name));
    }

    /// One of the settings that are not the planner's.
    pub(super) fn get(&self, key: &str) -> Option<&str> {
        self.settings.get(key).map(String::as_str).filter(|value| !value.is_empty())
    }

    pub(super) fn max_rounds(&self) -> u32 {
        self.get(MAX_RECURSION).unwrap_or(ROUNDS).parse().unwrap_or(0)
    }

    pub(super) fn planning(&self) -> Result<Settings> {
        let mut settings = Settings::default();
        for (key, value) in self.settings.iter().filter(|(key, _)| own_name(key).is_none()) {
            settings.set(key, value)?;
        }
        Ok(settings)
    }

    /// Every setting with its value, by name, without secrets.
    pub(super) fn list(&self) -> Result<BTreeMap<String, String>> {
        let shown = |value: &str| if store::is_url(value) { store::redact(value) } else { value.to_owned() };
        let own = OWN.iter().map(|(name, _, default)| ((*name).to_owned(), shown(self.get(name).unwrap_or(default))));
        Ok(self.planning()?.list().into_iter().chain(own).collect())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_listing_has_no_secret_of_a_url() {
        let mut state = State::default();
        for key in [RECOVERY_PATH, SAVEPOINT_DIRECTORY] {
            state.set(key, "s3://bucket/dir?region=eu&secret_access_key=hush").unwrap();
            assert_eq!(state.list().unwrap()[key], "s3://bucket/dir?region=eu");
        }
    }
}
