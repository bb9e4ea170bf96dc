//! The options that the sink and lookups have in common, each under its own prefix.

use crate::{Endpoint, Method};
use keystead_connectors::sql::Table;
use keystead_stream::Result;
use std::collections::BTreeSet;
use std::time::Duration;

const CA_FILES: &str = "http.security.cert.server";
const CERTIFICATE: &str = "http.security.cert.client";
const KEY: &str = "http.security.key.client";
const PREFIXED: [&str; 9] = [
    "header.*",
    "use-raw-authorization-header",
    "request.timeout",
    "retry-codes",
    "retry-after.max",
    "retry-strategy.type",
    "retry-strategy.fixed-delay.delay",
    "retry-strategy.exponential-delay.initial-backoff",
    "retry-strategy.exponential-delay.max-backoff",
];

/// The names of the sink's or the lookup's options.
pub(super) struct Side {
    pub(super) prefix: &'static str,
    pub(super) method: &'static str,
    pub(super) retries: &'static str,
}

impl Side {
    pub(super) fn options(&self) -> Vec<String> {
        let plain = ["url", CA_FILES, CERTIFICATE, KEY, self.method, self.retries].map(str::to_owned);
        PREFIXED.iter().map(|name| self.name(name)).chain(plain).collect()
    }

    fn name(&self, option: &str) -> String {
        format!("{}{option}", self.prefix)
    }

    pub(super) fn configure(&self, table: &Table, mut endpoint: Endpoint) -> Result<Endpoint> {
        endpoint = match table.choice(self.method, &["GET", "POST", "PUT"])? {
            Some("GET") => endpoint.method(Method::Get),
            Some("PUT") => endpoint.method(Method::Put),
            Some(_) => endpoint.method(Method::Post),
            None => endpoint,
        };
        let is_raw = table.flag(&self.name("use-raw-authorization-header"))? == Some(true);
        for (option, value) in &table.options {
            let Some(name) = option.strip_prefix(&self.name("header.")) else { continue };
            let is_login = |user: &str| name.eq_ignore_ascii_case("authorization") && !is_raw && !user.contains(' ');
            endpoint = match value.split_once(':') {
                Some((user, password)) if is_login(user) => endpoint.login(user, password),
                _ => endpoint.header(name, value),
            };
        }
        endpoint = items(table.option(CA_FILES).unwrap_or_default()).fold(endpoint, Endpoint::ca_file);
        if table.option(CERTIFICATE).or(table.option(KEY)).is_some() {
            endpoint = endpoint.identity(table.required(CERTIFICATE)?, table.required(KEY)?);
        }
        self.with_retries(table, endpoint)
    }

    fn with_retries(&self, table: &Table, mut endpoint: Endpoint) -> Result<Endpoint> {
        if let Some(timeout) = table.duration(&self.name("request.timeout"))? {
            endpoint = endpoint.timeout(timeout);
        }
        if let Some(codes) = codes(table, &self.name("retry-codes"))? {
            endpoint = endpoint.retry_codes(codes);
        }
        if let Some(longest) = table.duration(&self.name("retry-after.max"))? {
            endpoint = endpoint.max_retry_after(longest);
        }
        if let Some(retries) = table.number(self.retries, 0, 100)? {
            endpoint = endpoint.retries(retries as u32);
        }
        let pause = |name, usual| table.duration(&self.name(name)).map(|it| it.unwrap_or(Duration::from_secs(usual)));
        let fixed = pause("retry-strategy.fixed-delay.delay", 1)?;
        let first = pause("retry-strategy.exponential-delay.initial-backoff", 1)?;
        let longest = pause("retry-strategy.exponential-delay.max-backoff", 60)?;
        Ok(match table.choice(&self.name("retry-strategy.type"), &["fixed-delay", "exponential-delay"])? {
            Some("exponential-delay") => endpoint.backoff(first, longest),
            _ => endpoint.backoff(fixed, fixed),
        })
    }
}

/// The items of a list with commas.
pub(super) fn items(list: &str) -> impl Iterator<Item = &str> {
    list.split(',').map(str::trim).filter(|item| !item.is_empty())
}

/// The statuses that an option lists.
pub(super) fn codes(table: &Table, name: &str) -> Result<Option<BTreeSet<u16>>> {
    table.parsed(name, "a list of statuses such as '2XX,404,!203'", |list| {
        let (mut included, mut excluded) = (BTreeSet::new(), BTreeSet::new());
        for item in items(&list.to_ascii_uppercase()) {
            let (set, item) = item.strip_prefix('!').map_or((&mut included, item), |item| (&mut excluded, item));
            let bound = |digits| item.replace("XX", digits).parse::<u16>().ok().filter(|it| (100..600).contains(it));
            set.extend(bound("00")?..=bound("99")?);
        }
        Some(&included - &excluded)
    })
}
