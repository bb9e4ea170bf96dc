//! Compares URLs with allowed prefixes, and classifies the options of stores.

use crate::store::Address;
use keystead_stream::{Error, ErrorKind, Result};
use std::collections::BTreeMap;
use std::fmt;

const SCHEMES: [&str; 11] =
    ["s3", "gs", "az", "webhdfs", "swebhdfs", "kafka", "kinesis", "mysql", "postgresql", "http", "https"];

/// Credentials and tuning, without their `aws_`, `google_` or `azure_storage_` prefix.
const HARMLESS: [&str; 14] = [
    "access_key_id",
    "secret_access_key",
    "session_token",
    "token",
    "account_key",
    "access_key",
    "sas_key",
    "sas_token",
    "skip_signature",
    "retries",
    "timeout",
    "connect_timeout",
    "user",
    "delegation",
];

/// A URL, normalised for comparison.
#[derive(Clone)]
pub(super) struct Prefix {
    scheme: String,
    authority: String,
    path: String,
    options: BTreeMap<String, String>,
}

impl Prefix {
    pub(super) fn parse(text: &str) -> Result<Prefix> {
        let Address { scheme, authority, path, options } = Address::parse(text, &[])?;
        let scheme = match scheme.as_str() {
            "s3a" => "s3".to_owned(),
            "postgres" => "postgresql".to_owned(),
            _ => scheme,
        };
        if !SCHEMES.contains(&scheme.as_str()) {
            let cause = format!("an allowed URL cannot have the scheme {scheme}");
            let remedy = format!("use one of {}; directories have their own list", SCHEMES.join(", "));
            return Err(Error::new(ErrorKind::Invalid, cause).with_remedy(remedy));
        }
        let mut authority = authority.to_ascii_lowercase();
        let has_port = authority.rsplit_once(':').is_some_and(|(_, port)| port.parse::<u16>().is_ok());
        match scheme.as_str() {
            "kafka" if !has_port => authority.push_str(":9092"),
            "mysql" if !has_port => authority.push_str(":3306"),
            "postgresql" if !has_port => authority.push_str(":5432"),
            _ => {}
        }
        Ok(Prefix { scheme, authority, path, options })
    }

    /// Whether `other` is this URL or lies below it. Only whole segments match.
    pub(super) fn contains(&self, other: &Prefix) -> bool {
        let below = other.path.strip_prefix(&self.path);
        (&self.scheme, &self.authority) == (&other.scheme, &other.authority)
            && below.is_some_and(|rest| self.path.is_empty() || rest.is_empty() || rest.starts_with('/'))
    }

    pub(super) fn has_option(&self, name: &str, value: &str) -> bool {
        self.options.get(name).is_some_and(|given| given == value)
    }
}

/// Leaves out the options, which may hold secrets.
impl fmt::Debug for Prefix {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}://{}/{}", self.scheme, self.authority, self.path)
    }
}

fn short(name: &str) -> &str {
    ["aws_", "google_", "azure_storage_"].iter().find_map(|prefix| name.strip_prefix(prefix)).unwrap_or(name)
}

pub(super) fn is_harmless(name: &str, value: &str) -> bool {
    match short(name) {
        // It becomes part of a host name.
        "region" | "default_region" => value.bytes().all(|byte| byte.is_ascii_alphanumeric() || byte == b'-'),
        name => HARMLESS.contains(&name),
    }
}

pub(super) fn names_an_endpoint(name: &str) -> bool {
    matches!(short(name), "endpoint" | "endpoint_url" | "base_url")
}

pub(super) fn names_a_file(name: &str) -> bool {
    ["_file", "_path", "service_account", "application_credentials"].iter().any(|end| name.ends_with(end))
}
