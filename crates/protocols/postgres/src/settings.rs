//! The settings that Postgres clients set and show. A value that Keystead would not obey is refused.

use crate::codec::text;
use crate::{Error, Result, Type, Value};
use std::collections::BTreeMap;
use std::sync::Arc;

/// The version of Postgres that clients are told.
pub const VERSION: &str = "15.0 (Keystead)";
/// Whether the current transaction may only read.
pub const READ_ONLY: &str = "transaction_read_only";
/// Whether transactions may only read, unless they say otherwise.
pub const DEFAULT_READ_ONLY: &str = "default_transaction_read_only";
/// The isolation level of the current transaction.
pub const ISOLATION: &str = "transaction_isolation";
/// That of the transactions that name none.
pub const DEFAULT_ISOLATION: &str = "default_transaction_isolation";
pub(crate) const LEVELS: &[&str] = &["serializable", "repeatable read", "read committed", "read uncommitted"];

/// A longer value is cut, because each savepoint can keep another.
const MAX_VALUE_BYTES: usize = 1 << 10;
const ANY: &[&str] = &[""];
/// Each setting with its default, and the beginnings of the other values that it takes.
const KNOWN: &[(&str, &str, &[&str])] = &[
    ("server_version", VERSION, &[]),
    ("server_encoding", "UTF8", &[]),
    ("client_encoding", "UTF8", &["utf-8", "unicode", "sql_ascii"]),
    ("DateStyle", "ISO, MDY", &["iso"]),
    ("IntervalStyle", "postgres", &[]),
    ("TimeZone", "UTC", &["etc/utc"]),
    ("integer_datetimes", "on", &[]),
    ("standard_conforming_strings", "on", &[]),
    ("application_name", "", ANY),
    ("bytea_output", "hex", &[]),
    ("client_min_messages", "notice", ANY),
    ("default_table_access_method", "heap", &[]),
    ("default_tablespace", "", &[]),
    (DEFAULT_ISOLATION, "read committed", LEVELS),
    (DEFAULT_READ_ONLY, "off", ANY),
    ("extra_float_digits", "1", ANY),
    ("idle_in_transaction_session_timeout", "0", &[]),
    ("in_hot_standby", "off", &[]),
    ("jit", "off", ANY),
    ("lc_collate", "C", &[]),
    ("lc_ctype", "C", &[]),
    ("lock_timeout", "0", &[]),
    ("max_identifier_length", "63", &[]),
    ("max_index_keys", "32", &[]),
    ("search_path", "public", ANY),
    ("server_version_num", "150000", &[]),
    ("statement_timeout", "0", &[]),
    (ISOLATION, "read committed", LEVELS),
    (READ_ONLY, "off", ANY),
];
/// This many of them are sent at the start of a connection.
const REPORTED: usize = 8;

/// The names and values that are sent at the start of a connection.
pub fn reported() -> impl Iterator<Item = (&'static str, &'static str)> {
    defaults().take(REPORTED)
}

pub(crate) fn defaults() -> impl Iterator<Item = (&'static str, &'static str)> {
    KNOWN.iter().map(|(name, value, _)| (*name, *value))
}

fn find(key: &str) -> Result<&'static (&'static str, &'static str, &'static [&'static str])> {
    let joined = key.replace(' ', "_").to_ascii_lowercase();
    let wanted = match joined.as_str() {
        "transaction_isolation_level" => "transaction_isolation",
        "time_zone" => "timezone",
        other => other,
    };
    let known = KNOWN.iter().find(|(name, ..)| name.eq_ignore_ascii_case(wanted));
    known.ok_or_else(|| Error::new("42704", format!("unrecognized configuration parameter \"{key}\"")))
}

pub(crate) fn wants_snapshot(level: &str) -> bool {
    LEVELS[..2].contains(&level)
}

/// `0`, `+00:00`, `GMT` or `INTERVAL '+00:00' HOUR TO MINUTE`.
fn is_zero_offset(zone: &str) -> bool {
    let zone = zone.to_ascii_lowercase();
    let interval = zone.strip_prefix("interval").and_then(|rest| rest.split('\'').nth(1));
    let offset = interval.unwrap_or(&zone).trim_start_matches(['+', '-', ' ']);
    offset == "gmt" || offset.starts_with('0') && offset.bytes().all(|byte| matches!(byte, b'0' | b':'))
}

/// Whether a search path has `public`, and no other schema that could hold a table.
fn is_public_path(path: &str) -> bool {
    let mut schemas = path.split(',').map(|schema| schema.trim().trim_matches('"').to_ascii_lowercase());
    schemas.clone().any(|schema| schema == "public")
        && schemas.all(|schema| matches!(schema.as_str(), "public" | "$user" | "pg_catalog" | "pg_temp"))
}

/// Splits at blanks, unless a backslash precedes them.
fn words(text: &str) -> Vec<String> {
    let (mut words, mut word, mut letters) = (Vec::new(), String::new(), text.chars());
    while let Some(letter) = letters.next() {
        match letter {
            '\\' => word.extend(letters.next()),
            _ if letter.is_ascii_whitespace() => words.push(std::mem::take(&mut word)),
            _ => word.push(letter),
        }
    }
    words.push(word);
    words.retain(|word| !word.is_empty());
    words
}

/// The settings in the startup parameter `options`: `-c name=value`, `-cname=value` or `--name=value`.
fn options(text: &str) -> Result<Vec<(String, String)>> {
    let (mut settings, mut words) = (Vec::new(), words(text).into_iter());
    while let Some(word) = words.next() {
        let setting = match word.strip_prefix("-c").or_else(|| word.strip_prefix("--")) {
            Some("") => words.next(),
            rest => rest.map(str::to_owned),
        };
        let Some((key, value)) = setting.as_deref().and_then(|setting| setting.split_once('=')) else {
            return Err(Error::new("42601", format!("{word:?} in options sets nothing; write -c name=value")));
        };
        settings.push((key.replace('-', "_"), value.to_owned()));
    }
    Ok(settings)
}

/// A connection's settings.
#[derive(Clone, Debug, Default)]
pub struct Settings {
    /// What a reset returns to.
    startup: BTreeMap<&'static str, Arc<str>>,
    session: BTreeMap<&'static str, Arc<str>>,
    /// These end with the transaction.
    local: BTreeMap<&'static str, Arc<str>>,
}

impl Settings {
    /// Applies a startup message as `SET` would. As in Postgres, a parameter overrides the same one in `options`.
    pub fn at_startup(given: &BTreeMap<String, String>) -> Result<Settings> {
        // JDBC always sends these two, whatever the application wants, and then follows the zone that it is told.
        let is_jdbc = given.contains_key("TimeZone") && given.get("DateStyle").is_some_and(|style| style == "ISO");
        let is_setting = |key: &str| match key {
            "user" | "database" | "options" => false,
            "TimeZone" => !is_jdbc,
            _ => !key.starts_with("_pq_."),
        };
        let mut all = options(given.get("options").map_or("", String::as_str))?;
        all.extend(given.iter().filter(|(key, _)| is_setting(key)).map(|(key, value)| (key.clone(), value.clone())));
        let mut settings = Settings::default();
        for (key, value) in &all {
            let (name, value) = match find(key)?.0 {
                // No transaction is open yet, so these would be forgotten.
                READ_ONLY => (DEFAULT_READ_ONLY, value.as_str()),
                ISOLATION => (DEFAULT_ISOLATION, value.as_str()),
                // asyncpg quotes it.
                name @ "client_encoding" => (name, value.trim_matches('\'')),
                name => (name, value.as_str()),
            };
            settings.set(name, Some(value), false)?;
        }
        settings.startup = settings.session.clone();
        Ok(settings)
    }

    /// `RESET ALL`.
    pub fn reset(&mut self) {
        self.session = self.startup.clone();
        self.local.retain(|name, _| matches!(*name, READ_ONLY | ISOLATION));
    }

    /// Whether Postgres has this setting, and Keystead answers for it.
    pub fn knows(key: &str) -> bool {
        find(key).is_ok()
    }

    /// A setting's value.
    pub fn get(&self, key: &str) -> Result<&str> {
        let (name, default, _) = find(key)?;
        match self.local.get(name).or(self.session.get(name)) {
            None if *name == READ_ONLY => self.get(DEFAULT_READ_ONLY),
            None if *name == ISOLATION => self.get(DEFAULT_ISOLATION),
            value => Ok(value.map_or(*default, |value| value)),
        }
    }

    /// Whether writes are refused.
    pub fn is_read_only(&self) -> bool {
        let default = || self.local.get(DEFAULT_READ_ONLY).or(self.session.get(DEFAULT_READ_ONLY));
        self.local.get(READ_ONLY).or_else(default).is_some_and(|value| &**value == "on")
    }

    /// Whether statements read from a snapshot.
    pub fn wants_snapshot(&self) -> bool {
        let default = || self.local.get(DEFAULT_ISOLATION).or(self.session.get(DEFAULT_ISOLATION));
        self.local.get(ISOLATION).or_else(default).is_some_and(|level| wants_snapshot(level))
    }

    /// Changes a setting; without a value, to its default.
    pub fn set(&mut self, key: &str, value: Option<&str>, is_local: bool) -> Result<()> {
        let (name, default, others) = find(key)?;
        let mut value = value.or(self.startup.get(name).map(|value| &**value)).unwrap_or(default);
        value = &value[..value.floor_char_boundary(MAX_VALUE_BYTES)];
        if *name == "TimeZone" && is_zero_offset(value) {
            value = default;
        } else if *name == "search_path" && !is_public_path(value) {
            let message = "search_path is always public; to work in another database, run USE with its name";
            return Err(Error::new("0A000", message));
        } else if *others == LEVELS {
            let unknown = || Error::new("22023", format!("{name} is one of: {}", LEVELS.join(", ")));
            value = LEVELS.iter().find(|level| level.eq_ignore_ascii_case(value)).ok_or_else(unknown)?;
        } else if matches!(*default, "on" | "off") {
            value = if text::read(value, Type::BOOL)?.0 == Value::Bool(true) { "on" } else { "off" };
        }
        if !value.eq_ignore_ascii_case(default) && !others.iter().any(|other| value.to_lowercase().starts_with(other)) {
            let remedy = if *name == "TimeZone" {
                "SET 'table.local-time-zone' to compute in another zone"
            } else {
                "leave it unset"
            };
            return Err(Error::new("0A000", format!("{name} is always {default}; {remedy}")));
        }
        self.local.remove(name);
        let values =
            if is_local || matches!(*name, READ_ONLY | ISOLATION) { &mut self.local } else { &mut self.session };
        values.insert(name, value.into());
        Ok(())
    }

    /// Forgets the values that were set for one transaction.
    pub fn end_transaction(&mut self) {
        self.local.clear();
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn start(given: &[(&str, &str)]) -> Result<Settings> {
        Settings::at_startup(&given.iter().map(|(key, value)| ((*key).to_owned(), (*value).to_owned())).collect())
    }

    #[test]
    fn a_startup_setting_is_obeyed_also_after_a_reset() {
        for given in [
            (DEFAULT_READ_ONLY, "true"),
            (READ_ONLY, "on"),
            ("options", "-c default_transaction_read_only=on"),
            ("options", "-cjit=off  --default-transaction-read-only=on"),
        ] {
            let mut settings = start(&[given]).unwrap();
            settings.end_transaction();
            settings.reset();
            assert!(settings.is_read_only(), "{given:?}");
        }
        assert!(start(&[("options", r"-c default_transaction_isolation=repeatable\ read")]).unwrap().wants_snapshot());
    }

    #[test]
    fn a_startup_setting_that_would_be_ignored_is_refused() {
        for (given, expected) in [
            (("search_path", "shop"), "0A000"),
            (("options", "-c search_path=shop,public"), "0A000"),
            (("timezone", "Asia/Tokyo"), "0A000"),
            (("TimeZone", "Asia/Tokyo"), "0A000"),
            (("statement_timeout", "500"), "0A000"),
            (("options", "-c role=reader"), "42704"),
            (("options", "-c"), "42601"),
        ] {
            assert!(matches!(start(&[given]), Err(Error::State(state, _)) if state == expected), "{given:?}");
        }
    }

    #[test]
    fn what_drivers_send_unasked_is_accepted() {
        let jdbc = [("user", "me"), ("DateStyle", "ISO"), ("TimeZone", "Asia/Tokyo"), ("extra_float_digits", "2")];
        assert_eq!(start(&jdbc).unwrap().get("TimeZone").unwrap(), "UTC");
        for encoding in ["UTF8", "'utf-8'", "SQL_ASCII"] {
            start(&[("client_encoding", encoding), ("search_path", "\"$user\", public")]).unwrap();
        }
    }
}
