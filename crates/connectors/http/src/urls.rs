//! Which URLs may be requested. A path or query can be a secret, so no message shows more than the origin.

use crate::{fatal, invalid};
use keystead_connectors::Allowlist;
use keystead_stream::Result;
use percent_encoding::percent_decode_str;
use url::{Position, Url};

/// What RFC 9110 asks every server to take.
pub(crate) const MAX_URL_BYTES: usize = 8_000;

pub(crate) fn parse(text: &str) -> Result<Url> {
    let refuse = |what: &str| {
        invalid(format!("the URL {what}"), "write it like https://host/path, and put credentials in a header")
    };
    let url = Url::parse(text).map_err(|error| refuse(&format!("is not valid: {error}")))?;
    if !matches!(url.scheme(), "http" | "https") {
        Err(refuse("does not start with http:// or https://"))
    } else if !url.username().is_empty() || url.password().is_some() || url.fragment().is_some() {
        Err(refuse("has a user, a password or a fragment"))
    } else if url.as_str().len() > MAX_URL_BYTES {
        Err(refuse(&format!("has more than {MAX_URL_BYTES} bytes")))
    } else if has_dot_segment(url.path()) {
        Err(refuse("has `.` or `..` as a segment"))
    } else {
        Ok(url)
    }
}

/// Whether some server would read a segment as `.` or `..`. Some decode slashes first, or drop what follows a `;`.
pub(crate) fn has_dot_segment(path: &str) -> bool {
    let path = percent_decode_str(path).decode_utf8_lossy();
    path.split(['/', '\\']).any(|segment| matches!(segment.split(';').next(), Some("." | "..")))
}

pub(crate) fn check_allowed(url: &Url) -> Result<()> {
    Allowlist::installed().check_url(&url[..Position::AfterPath]).map_err(|error| {
        fatal(format!("the URL at {} is not among the URLs that this peer may use", origin(url)), error.remedy())
    })
}

pub(crate) fn origin(url: &Url) -> String {
    url.origin().ascii_serialization()
}

/// Where a redirect leads, if it may be followed.
pub(crate) fn redirect(from: &Url, location: &str) -> Result<Url> {
    let refuse = |why: &str, remedy: &str| fatal(format!("the server's redirect is not followed: {why}"), remedy);
    let remedy = "use the final URL";
    let mut to = from.join(location).map_err(|error| refuse(&error.to_string(), remedy))?;
    to.set_fragment(None);
    let to = parse(to.as_str()).map_err(|error| refuse(error.cause(), remedy))?;
    if from.scheme() == "https" && to.scheme() != "https" {
        return Err(refuse("it leads from https to http", remedy));
    }
    check_allowed(&to).map_err(|error| refuse(error.cause(), error.remedy()))?;
    Ok(to)
}
