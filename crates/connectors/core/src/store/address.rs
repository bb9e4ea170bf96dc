//! A store's URL: scheme, bucket, path and options, and the form of it that may be shown.

use super::invalid;
use keystead_stream::Result;
use std::collections::BTreeMap;
use url::{Url, form_urlencoded};

const MAX_URL_BYTES: usize = 8 << 10;
const FORMS: &str = "use a path, file:///dir, s3://bucket/dir, gs://bucket/dir, az://container/dir or \
    webhdfs://host:port/dir";

#[derive(Clone)]
pub(crate) struct Address {
    pub scheme: String,
    /// The bucket, or host and port; empty for local files.
    pub authority: String,
    /// Decoded, without a slash at either end.
    pub path: String,
    pub options: BTreeMap<String, String>,
}

/// Whether a text is a URL rather than a path.
pub fn is_url(text: &str) -> bool {
    let is_scheme = |scheme: &str| !scheme.is_empty() && scheme.bytes().all(|byte| byte.is_ascii_alphanumeric());
    text.split_once("://").is_some_and(|(scheme, _)| is_scheme(scheme))
}

/// Whether a path names the same files on every machine.
pub fn is_shared(path: &std::path::Path) -> bool {
    path.to_str().is_some_and(|text| is_url(text) && !text.get(..5).is_some_and(|it| it.eq_ignore_ascii_case("file:")))
}

/// A URL without its secret options, for plans, listings and logs. A path is returned as it is.
pub fn redact(url: &str) -> String {
    match url.split_once("://").filter(|_| is_url(url)) {
        Some((scheme, _)) => Address::parse(url, &[]).map_or_else(|_| format!("{scheme}://..."), |it| it.shown()),
        None => url.to_owned(),
    }
}

/// Checks a URL's form and scheme. Its options and credentials are checked when it is opened.
pub fn validate(url: &str) -> Result<()> {
    let address = Address::parse(url, &[])?;
    let is_known = ["file", "s3", "s3a", "gs", "az", "webhdfs", "swebhdfs"].contains(&address.scheme.as_str());
    if is_known { Ok(()) } else { Err(address.unknown_scheme()) }
}

pub(super) fn is_secret(option: &str) -> bool {
    ["key", "secret", "token", "password", "delegation", "proxy"].iter().any(|part| option.contains(part))
}

impl Address {
    pub fn parse(text: &str, options: &[(&str, &str)]) -> Result<Address> {
        if text.is_empty() || text.len() > MAX_URL_BYTES {
            return Err(invalid(format!("a store's URL has 1 to {MAX_URL_BYTES} bytes"), FORMS));
        }
        let mut options: BTreeMap<_, _> =
            options.iter().map(|(name, value)| (name.to_lowercase(), (*value).to_owned())).collect();
        if !is_url(text) {
            let path = std::path::absolute(text).ok().and_then(|path| path.into_os_string().into_string().ok());
            let path = path.ok_or_else(|| invalid("the path cannot be made absolute", FORMS))?;
            return Ok(Address { scheme: "file".to_owned(), authority: String::new(), path: tidy(&path), options });
        }
        // The text may hold secrets, so no error quotes it.
        let url = Url::parse(text).map_err(|error| invalid(format!("the store's URL is not valid: {error}"), FORMS))?;
        if !url.username().is_empty() || url.password().is_some() {
            let remedy = "pass credentials as options or environment variables";
            return Err(invalid("a store's URL has no user name or password", remedy));
        }
        if url.fragment().is_some() {
            return Err(invalid("a store's URL has no fragment", "write # as %23"));
        }
        let pairs = url.query().unwrap_or_default().split('&').filter(|pair| !pair.is_empty());
        for pair in pairs {
            let (name, value) = pair.split_once('=').ok_or_else(|| {
                invalid("an option in the store's URL has no value", "write NAME=VALUE, and & in a value as %26")
            })?;
            options.insert(decode(name).to_lowercase(), decode(value));
        }
        let (scheme, authority) = (url.scheme().to_owned(), url.authority().to_owned());
        if (scheme == "file") != authority.is_empty() {
            let what =
                if scheme == "file" { "a file URL has three slashes" } else { "the URL names no bucket or host" };
            return Err(invalid(what, FORMS));
        }
        Ok(Address { scheme, authority, path: tidy(&decode(url.path())), options })
    }

    /// The path of an object in this folder.
    pub fn join(&self, name: &str) -> Result<String> {
        if name.split('/').any(|segment| matches!(segment, "" | "." | "..")) || name.contains(char::is_control) {
            return Err(invalid(format!("{name:?} is not a valid object name"), "use plain names, separated by /"));
        }
        Ok(if self.path.is_empty() { name.to_owned() } else { format!("{}/{name}", self.path) })
    }

    pub fn shown(&self) -> String {
        // An endpoint is a URL itself, and may have a user or a query.
        let has_secret = |name: &str, value: &str| is_secret(name) || is_url(value) && value.contains(['@', '?']);
        let options = self.options.iter().filter(|(name, value)| !has_secret(name, value));
        let query: Vec<_> = options.map(|(name, value)| format!("{}={}", encode(name), encode(value))).collect();
        let mark = if query.is_empty() { "" } else { "?" };
        format!("{}://{}/{}{mark}{}", self.scheme, self.authority, encode(&self.path), query.join("&"))
    }

    pub fn unknown_scheme(&self) -> keystead_stream::Error {
        invalid(format!("there is no store for {}:// URLs", self.scheme), FORMS)
    }
}

fn tidy(path: &str) -> String {
    let mut segments = Vec::new();
    for segment in path.split('/') {
        match segment {
            "" | "." => {}
            ".." => drop(segments.pop()),
            _ => segments.push(segment),
        }
    }
    segments.join("/")
}

/// Decodes percent escapes. A plus sign stays, since keys often contain one.
fn decode(text: &str) -> String {
    let escaped = text.replace('+', "%2B").replace('&', "%26").replace('=', "%3D");
    form_urlencoded::parse(escaped.as_bytes()).map(|(text, _)| text).collect()
}

pub(super) fn encode(text: &str) -> String {
    let encoded: String = form_urlencoded::byte_serialize(text.as_bytes()).collect();
    encoded.replace('+', "%20").replace("%2F", "/").replace("%3A", ":").replace("%3D", "=")
}
