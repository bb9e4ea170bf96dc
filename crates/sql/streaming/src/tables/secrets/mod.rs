//! Options that refer to secrets.
//!
//! `'password' = SECRET db` is kept as the option `secret:password` with the value `db`. No connector knows that name,
//! so no literal is taken for a reference, and no reference for a password. A connector gets a table with placeholders
//! where it describes itself, and one with the current values where it connects.

mod live;
mod statements;
#[cfg(test)]
mod tests;

pub use keystead_connectors::sql::options::{SECRET_PREFIX as PREFIX, option_of};
pub(super) use live::{find, open, publisher};
pub use statements::{Change, Origin, Users, Verb};

use super::Table;
use crate::functions::Functions;
use keystead_connectors::secrets::{PLACEHOLDER, Rotating, Secret, Secrets};
use keystead_connectors::sql::options::{is_credential, printable};
use keystead_stream::{Error, ErrorKind, Result};
use std::fmt::Write;

/// These log in nowhere, and some turn options into rows.
const WITHOUT_LOGIN: [&str; 5] = ["blackhole", "datagen", "keystead", "print", "values"];
const OF_STORES: [&str; 5] = ["key", "secret", "token", "password", "delegation"];

/// The options that refer to a secret, each with its name.
pub fn references(table: &Table) -> impl Iterator<Item = (&str, &str)> {
    table.options.iter().filter_map(|(key, name)| Some((key.strip_prefix(PREFIX)?, name.as_str())))
}

/// Whether a table refers to a secret.
pub fn has_any(table: &Table) -> bool {
    references(table).next().is_some()
}

/// For `path.NAME` and `url.NAME`: the option with the URL, and the parameter that is added to it.
fn parameter(option: &str) -> Option<(&str, &str)> {
    option.split_once('.').filter(|(url, _)| matches!(*url, "path" | "url"))
}

/// Only credentials may be secrets. Any other option could change what a running job reads, or show in its plan.
pub(super) fn check(table: &Table) -> Result<()> {
    let is_allowed = |option| match parameter(option).map(|(url, name)| (url, table.option(url).unwrap_or(""), name)) {
        _ if WITHOUT_LOGIN.contains(&table.connector()) => false,
        Some(("url", url, _)) => url.starts_with("http") && !url.contains('#'),
        Some((_, path, name)) => {
            let is_remote = keystead_connectors::store::is_url(path) && !path.starts_with("file:");
            is_remote && OF_STORES.iter().any(|word| name.contains(word))
        }
        // A webhook's URL is its credential. That of a lookup also decides its keys.
        None if option == "url" => matches!(table.connector(), "http-sink" | "http-async-sink"),
        None => is_credential(option),
    };
    references(table).find(|(option, _)| !is_allowed(*option)).map_or(Ok(()), |(option, _)| {
        Err(table
            .invalid(format!("the option '{}' of this table cannot be a secret", printable(option)))
            .with_remedy("use SECRET for a user, password, key, token or header; see docs/SECRETS.md"))
    })
}

fn percent_encoded(text: &str) -> String {
    text.bytes().fold(String::new(), |mut out, byte| {
        let is_plain = byte.is_ascii_alphanumeric() || b"-._~".contains(&byte);
        let _ = if is_plain { write!(out, "{}", char::from(byte)) } else { write!(out, "%{byte:02X}") };
        out
    })
}

/// A table with these options in place of its references.
fn filled<'a>(table: &Table, options: impl Iterator<Item = (&'a str, &'a str)>) -> Table {
    let mut table = table.clone();
    table.options.retain(|key, _| !key.starts_with(PREFIX));
    for (option, value) in options {
        match parameter(option).and_then(|(url, name)| Some((table.options.get_mut(url)?, name))) {
            Some((url, name)) => {
                let joint = if url.contains('?') { '&' } else { '?' };
                let _ = write!(url, "{joint}{}={}", percent_encoded(name), percent_encoded(value));
            }
            None => drop(table.options.insert(option.to_owned(), value.to_owned())),
        }
    }
    table
}

fn with_values(table: &Table, values: &[String]) -> Table {
    filled(table, references(table).zip(values).map(|((option, _), value)| (option, value.as_str())))
}

/// A job waits for a secret that is missing. A statement fails, and its client must not repeat it.
fn at_once(error: Error) -> Error {
    Error::new(ErrorKind::Invalid, error.cause()).at(error.location()).with_remedy(error.remedy())
}

/// Gives tables the values of one grid's secrets.
#[derive(Clone)]
pub struct Resolver(Secrets);

impl Resolver {
    pub fn of(functions: &Functions) -> Resolver {
        let read = functions.secrets().cloned();
        Resolver(Secrets::new(move |name| match &read {
            Some(read) => read(name),
            None => Err(Error::new(ErrorKind::Invalid, format!("the secret {} is out of reach", printable(name)))
                .with_remedy("run the statement in a grid")),
        }))
    }

    /// The table with a constant of the right form for each secret. It does no I/O, and must not be used to connect.
    pub fn placeholders(table: &Table) -> Table {
        let options = references(table).map(|(option, _)| option).filter(|option| parameter(option).is_none());
        let placeholder = |option: &str| match option.rsplit('.').next() {
            _ if option.ends_with("jaas.config") => "username=unset password=unset",
            Some("url") => "https://secret.invalid/",
            Some("user-info") => "unset:unset",
            _ => PLACEHOLDER,
        };
        filled(table, options.map(|option| (option, placeholder(option))))
    }

    fn secrets(&self, table: &Table) -> Result<Vec<Secret>> {
        // A temporary table comes from the client, so `tables::check` may not have seen it.
        check(table).map(|()| references(table).map(|(_, name)| self.0.named(name)).collect())
    }

    fn values(&self, table: &Table) -> Result<Vec<String>> {
        self.secrets(table)?.iter().map(Secret::read).collect()
    }

    /// The table with the current values. Blocks.
    pub fn resolve(&self, table: &Table) -> Result<Table> {
        Ok(with_values(table, &self.values(table)?))
    }

    /// What the error of a connection means for a job, given the table with its references. Blocks.
    pub fn judge(&self, table: &Table, error: Error) -> Error {
        self.values(table)
            .map_or_else(|unreadable| unreadable, |values| keystead_connectors::secrets::judge(&error, &values))
    }

    /// Does a statement's work on the table with the current values, and keeps those out of its error. Blocks.
    pub fn once<T>(&self, table: &Table, work: impl FnOnce(&Table) -> Result<T>) -> Result<T> {
        let values = self.values(table).map_err(at_once)?;
        work(&with_values(table, &values)).map_err(|error| keystead_connectors::secrets::hide(&error, &values))
    }

    fn rotating<T>(
        &self,
        table: &Table,
        build: impl Fn(&Table) -> Result<T> + Send + Sync + 'static,
    ) -> Result<Rotating<T>> {
        let (secrets, table) = (self.secrets(table)?, table.clone());
        Ok(Rotating::new(secrets, move |values| build(&with_values(&table, values))))
    }
}
