//! Keeps other web sites from using a visitor's browser against a peer.
//!
//! A page of another origin is recognized by `Origin` and `Sec-Fetch-Site`, which it cannot forge, and it cannot send a
//! JSON content type without a preflight, which is never granted. With DNS rebinding it has the same origin, but then
//! `Host` holds its own name.

use http::header::{self, HeaderMap, HeaderName, HeaderValue};
use http::request::Parts;
use http::{Method, StatusCode};
use std::net::{Ipv4Addr, Ipv6Addr};

const POLICY: &str = "default-src 'none'; script-src 'self'; style-src 'self'; img-src 'self' data:; \
                      connect-src 'self'; base-uri 'none'; form-action 'self'; frame-ancestors 'none'";

const HEADERS: [(&str, &str); 7] = [
    ("content-security-policy", POLICY),
    ("x-content-type-options", "nosniff"),
    ("x-frame-options", "DENY"),
    ("cache-control", "no-store"),
    // With `no-referrer`, browsers would send `Origin: null` to the same origin too.
    ("referrer-policy", "same-origin"),
    ("cross-origin-resource-policy", "same-origin"),
    ("cross-origin-opener-policy", "same-origin"),
];

/// The longest DNS name.
const MAX_NAME_BYTES: usize = 253;

/// The names under which a peer may be addressed, besides `localhost` and IP addresses.
#[derive(Clone, Debug, Default)]
pub struct Hosts(Vec<String>);

impl Hosts {
    /// Each name may have a port, which is ignored. `*.example.com` covers all subdomains, and `*` every name.
    pub fn new<S: AsRef<str>>(names: impl IntoIterator<Item = S>) -> Self {
        Hosts(names.into_iter().filter_map(|name| Some(normalized(split(name.as_ref())?.0))).collect())
    }

    /// Whether [`Hosts::new`] can make use of a name.
    pub fn is_valid(name: &str) -> bool {
        split(name).is_some_and(|(host, _)| {
            host == "*" || is_address(host) || is_name(host.strip_prefix("*.").unwrap_or(host))
        })
    }

    fn allows(&self, host: &str) -> bool {
        let host = normalized(host);
        let covers = |name: &String| name.strip_prefix('*').map_or(*name == host, |suffix| host.ends_with(suffix));
        is_address(&host) || host == "localhost" || (is_name(&host) && self.0.iter().any(covers))
    }
}

fn normalized(host: &str) -> String {
    host.strip_suffix('.').unwrap_or(host).to_ascii_lowercase()
}

fn is_name(host: &str) -> bool {
    (1..=MAX_NAME_BYTES).contains(&host.len())
        && host.bytes().all(|byte| byte.is_ascii_alphanumeric() || b"-_.".contains(&byte))
}

fn is_address(host: &str) -> bool {
    match host.strip_prefix('[').and_then(|rest| rest.strip_suffix(']')) {
        Some(inner) => inner.parse::<Ipv6Addr>().is_ok(),
        None => host.parse::<Ipv4Addr>().is_ok(),
    }
}

/// Splits `host[:port]`; `None` if the port is not a number.
pub(crate) fn split(authority: &str) -> Option<(&str, Option<u16>)> {
    match authority.rsplit_once(':').filter(|_| !authority.ends_with(']')) {
        Some((host, port)) => Some((host, Some(port.parse().ok()?))),
        None => Some((authority, None)),
    }
}

/// Why a request is refused.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum Refusal {
    /// `Host` is not a name of this peer.
    UnknownHost(String),
    /// A page of another origin sent it.
    OtherOrigin,
    /// Its body is not declared as JSON.
    NotJson,
}

impl Refusal {
    /// The status to answer with.
    pub fn status(&self) -> StatusCode {
        match self {
            Refusal::UnknownHost(_) | Refusal::OtherOrigin => StatusCode::FORBIDDEN,
            Refusal::NotJson => StatusCode::UNSUPPORTED_MEDIA_TYPE,
        }
    }

    /// The cause.
    pub fn what(&self) -> String {
        match self {
            Refusal::UnknownHost(host) => format!("{host:?} is not a known host name of this peer"),
            Refusal::OtherOrigin => "the request comes from a page of another origin".to_owned(),
            Refusal::NotJson => "the request's content type is not JSON".to_owned(),
        }
    }

    /// How to fix it.
    pub fn remedy(&self) -> &'static str {
        match self {
            Refusal::UnknownHost(_) => "use the peer's IP address, or add the name to --http-hosts",
            Refusal::OtherOrigin => "use the peer's own console; a proxy must pass the Host header on unchanged",
            Refusal::NotJson => "send the header Content-Type: application/json, also without a body",
        }
    }
}

/// Checks a request's host, origin and content type.
///
/// # Errors
/// The first check that fails.
pub fn check(hosts: &Hosts, request: &Parts) -> Result<(), Refusal> {
    let all = |name: &str| {
        let values = request.headers.get_all(name).iter();
        values.map(|value| String::from_utf8_lossy(value.as_bytes())).collect::<Vec<_>>()
    };
    // Only programs can leave the header out.
    let named = all("host");
    if let Some(host) = named.iter().find(|host| !split(host).is_some_and(|(host, _)| hosts.allows(host))) {
        return Err(Refusal::UnknownHost(host.chars().take(MAX_NAME_BYTES).collect()));
    }
    // Any site may link to the console. Even a read of the API can make the peer contact a store.
    let is_page = matches!(request.method, Method::GET | Method::HEAD) && !request.uri.path().starts_with("/api/");
    let is_same_origin = all("sec-fetch-site").iter().all(|site| site == "same-origin" || site == "none")
        && all("origin").iter().all(|origin| matches!(&named[..], [host] if is_origin_of(origin, host)));
    if !is_page && !is_same_origin {
        return Err(Refusal::OtherOrigin);
    }
    let is_json = |text: &str| text.split(';').next().unwrap_or(text).trim().eq_ignore_ascii_case("application/json");
    let has_body = matches!(request.method, Method::POST | Method::PUT);
    if has_body && !matches!(&all("content-type")[..], [declared] if is_json(declared)) {
        return Err(Refusal::NotJson);
    }
    Ok(())
}

/// The scheme is not compared, because a proxy may have ended TLS.
fn is_origin_of(origin: &str, host: &str) -> bool {
    let compare = || {
        let (default, authority) = match origin.split_once("://")? {
            ("http", authority) => (80, authority),
            ("https", authority) => (443, authority),
            _ => return None,
        };
        let (theirs, ours) = (split(authority)?, split(host)?);
        Some(theirs.0.eq_ignore_ascii_case(ours.0) && theirs.1.unwrap_or(default) == ours.1.unwrap_or(default))
    };
    compare().unwrap_or(false)
}

/// The request's `Host` header, if it is text.
pub(crate) fn host(headers: &HeaderMap) -> Option<&str> {
    headers.get(header::HOST)?.to_str().ok()
}

/// Adds the headers that every response has: no inline code, no framing, no sniffing and no caching.
pub fn harden(headers: &mut HeaderMap) {
    for (name, value) in HEADERS {
        headers.insert(HeaderName::from_static(name), HeaderValue::from_static(value));
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const HOST: (&str, &str) = ("host", "127.0.0.1:8080");
    const JSON: (&str, &str) = ("content-type", "application/json");

    fn checked(method: &str, path: &str, headers: &[(&str, &str)]) -> Result<(), Refusal> {
        let request = http::Request::builder().method(method).uri(path);
        let request = headers.iter().fold(request, |request, (name, value)| request.header(*name, *value));
        let hosts = Hosts::new(["Grid.example.com:7400", "*.svc.local"]);
        check(&hosts, &request.body(()).expect("a request").into_parts().0)
    }

    #[test]
    fn only_addresses_and_known_names_are_hosts() {
        let known = ["10.1.2.3", "[::1]:80", "[::1]", "LOCALHOST:1", "grid.example.com.:443", "a.b.svc.local"];
        for host in known {
            assert_eq!(checked("GET", "/", &[("host", host)]), Ok(()), "{host}");
        }
        let others = [
            "other.test",
            "127.0.0.1.other.test",
            "localhost.other.test",
            "xgrid.example.com",
            "xsvc.local",
            "a@b.svc.local",
            "localhost:x",
            "[other.test]",
            "",
        ];
        for host in others {
            assert_eq!(checked("GET", "/", &[("host", host)]), Err(Refusal::UnknownHost(host.to_owned())));
        }
        assert!(checked("GET", "/", &[HOST, ("host", "other.test")]).is_err());
        assert_eq!(checked("GET", "/", &[]), Ok(()));
        assert!(Hosts::new(["*"]).allows("other.test"));
    }

    #[test]
    fn a_configured_name_is_a_host_or_a_pattern() {
        for name in ["a.b", "a:80", "*.a", "*", "[::1]:80"] {
            assert!(Hosts::is_valid(name), "{name}");
        }
        for name in ["", "https://a", "a/b", "*a", "a.*", "a b", "*."] {
            assert!(!Hosts::is_valid(name), "{name}");
        }
    }

    #[test]
    fn other_origins_may_only_link_to_pages() {
        let foreign = [
            ("origin", "http://other.test"),
            ("origin", "http://127.0.0.1:8081"),
            ("origin", "http://127.0.0.1"),
            ("origin", "null"),
            ("sec-fetch-site", "cross-site"),
            ("sec-fetch-site", "same-site"),
        ];
        for header in foreign {
            for method in ["GET", "POST", "PUT", "DELETE", "OPTIONS"] {
                assert_eq!(checked(method, "/api/v1/x", &[HOST, JSON, header]), Err(Refusal::OtherOrigin));
            }
            assert_eq!(checked("POST", "/", &[HOST, JSON, header]), Err(Refusal::OtherOrigin));
            assert_eq!(checked("GET", "/", &[HOST, header]), Ok(()));
        }
        let own = [HOST, JSON, ("origin", "http://127.0.0.1:8080"), ("sec-fetch-site", "same-origin")];
        assert_eq!(checked("POST", "/api/v1/x", &own), Ok(()));
        let proxied = [("host", "grid.example.com:443"), JSON, ("origin", "https://grid.example.com")];
        assert_eq!(checked("POST", "/api/v1/x", &proxied), Ok(()));
    }

    #[test]
    fn what_a_form_can_send_is_refused() {
        for declared in ["text/plain", "application/x-www-form-urlencoded", "text/plain; application/json"] {
            assert_eq!(checked("POST", "/api/v1/x", &[HOST, ("content-type", declared)]), Err(Refusal::NotJson));
        }
        assert_eq!(checked("PUT", "/api/v1/x", &[HOST]), Err(Refusal::NotJson));
        assert_eq!(checked("PUT", "/api/v1/x", &[HOST, ("content-type", "Application/JSON; charset=utf-8")]), Ok(()));
        assert_eq!(checked("DELETE", "/api/v1/x", &[HOST]), Ok(()));
    }
}
