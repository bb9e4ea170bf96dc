//! The address and properties of a REST catalogue.

use crate::invalid;
use keystead_connectors::errors::quoted;
use keystead_stream::Result;
use std::collections::BTreeMap;
use url::Url;

pub(crate) type Properties = BTreeMap<String, String>;

pub(crate) const DELEGATION: &str = "header.X-Iceberg-Access-Delegation";

/// An Iceberg REST catalogue, and the access to its warehouse.
#[derive(Clone)]
#[must_use]
pub struct RestCatalog {
    pub(crate) uri: String,
    pub(crate) properties: Properties,
}

impl RestCatalog {
    /// The names that [`RestCatalog::property`] takes.
    pub const PROPERTIES: &[&str] = &[
        "warehouse",
        "prefix",
        "token",
        "credential",
        "scope",
        "oauth2-server-uri",
        DELEGATION,
        "client.region",
        "s3.region",
        "s3.endpoint",
        "s3.access-key-id",
        "s3.secret-access-key",
        "s3.session-token",
        "s3.path-style-access",
        "s3.instance-role",
    ];

    /// The catalogue at a URL, which ends before `/v1`.
    pub fn new(uri: impl Into<String>) -> Self {
        RestCatalog { uri: uri.into(), properties: Properties::new() }
    }

    /// Sets one of [`RestCatalog::PROPERTIES`].
    pub fn property(mut self, name: impl Into<String>, value: impl Into<String>) -> Self {
        self.properties.insert(name.into(), value.into());
        self
    }

    pub(crate) fn get(&self, name: &str) -> Option<&str> {
        self.properties.get(name).map(String::as_str)
    }

    pub(crate) fn validate(&self) -> Result<()> {
        if let Some(name) = self.properties.keys().find(|name| !Self::PROPERTIES.contains(&name.as_str())) {
            return Err(invalid(format!("a catalogue has no property {}", quoted(name)), "docs/ICEBERG.md lists them"));
        } else if self.get("token").and(self.get("credential")).is_some() {
            return Err(invalid("the catalogue has both a 'token' and a 'credential'", "remove one"));
        } else if self.get("s3.access-key-id").xor(self.get("s3.secret-access-key")).is_some() {
            return Err(invalid("'s3.access-key-id' and 's3.secret-access-key' belong together", "set both"));
        }
        self.get("oauth2-server-uri").into_iter().chain([&*self.uri]).try_for_each(|text| url(text).map(drop))
    }
}

/// An HTTP URL without the parts that could hold a secret.
pub(crate) fn url(text: &str) -> Result<Url> {
    let is_plain = |url: &Url| {
        matches!(url.scheme(), "http" | "https") && !url.authority().contains('@') && !text.contains(['?', '#'])
    };
    Url::parse(text).ok().filter(is_plain).ok_or_else(|| {
        invalid("a URL of the catalogue is not valid", "give one such as https://host/catalog, without a user or query")
    })
}
