//! The settings that Postgres clients set and show when they connect. None of them changes what a statement does.

use super::wire::{Failure, Result};
use std::collections::BTreeMap;

/// The version of Postgres that clients are told.
pub(super) const VERSION: &str = "15.0 (Keystead)";

/// Each setting with its default, and the beginnings of the other values that mean the same here. `""` allows any.
const KNOWN: [(&str, &str, &[&str]); 14] = [
    ("server_version", VERSION, &[]),
    ("server_encoding", "UTF8", &[]),
    ("client_encoding", "UTF8", &["utf-8", "unicode"]),
    ("DateStyle", "ISO, MDY", &["iso"]),
    ("IntervalStyle", "postgres", &[]),
    ("TimeZone", "UTC", &["etc/utc"]),
    ("integer_datetimes", "on", &[]),
    ("standard_conforming_strings", "on", &[]),
    ("application_name", "", &[""]),
    ("client_min_messages", "notice", &[""]),
    ("extra_float_digits", "1", &[""]),
    ("search_path", "public", &[""]),
    ("statement_timeout", "0", &[]),
    ("transaction isolation level", "read committed", &[]),
];
/// This many of them are sent at the start of a connection.
const REPORTED: usize = 8;

pub(super) fn reported() -> impl Iterator<Item = (&'static str, &'static str)> {
    KNOWN.iter().take(REPORTED).map(|(name, value, _)| (*name, *value))
}

#[derive(Default)]
pub(super) struct Settings(BTreeMap<&'static str, String>);

fn find(key: &str) -> Option<&'static (&'static str, &'static str, &'static [&'static str])> {
    KNOWN.iter().find(|(name, ..)| name.replace('_', " ").eq_ignore_ascii_case(&key.replace('_', " ")))
}

impl Settings {
    pub(super) fn get(&self, key: &str) -> Option<&str> {
        find(key).map(|(name, default, _)| self.0.get(name).map_or(*default, String::as_str))
    }

    /// `None` if it is not a setting of Postgres.
    pub(super) fn set(&mut self, key: &str, value: &str) -> Option<Result<()>> {
        let (name, default, others) = find(key)?;
        if !value.eq_ignore_ascii_case(default) && !others.iter().any(|other| value.to_lowercase().starts_with(other)) {
            return Some(Err(Failure::new("0A000", format!("{name} is always {default}"))));
        }
        self.0.insert(name, value.to_owned());
        Some(Ok(()))
    }
}
