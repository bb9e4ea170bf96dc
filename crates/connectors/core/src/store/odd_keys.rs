//! Keeps one odd key from failing the listing of an S3 folder.
//!
//! `object_store` refuses a listing in which any key has an empty segment, `.`, `..` or a control character, all of
//! which S3 allows. Such keys are renamed in the response. One that a source then selects is reported as missing.

use crate::https::StoreConnector;
use futures::FutureExt;
use futures::future::BoxFuture;
use object_store::ClientOptions;
use object_store::client::{HttpClient, HttpConnector, HttpError, HttpRequest, HttpResponse, HttpService};

#[derive(Debug)]
pub(super) struct TolerantListings;

impl HttpConnector for TolerantListings {
    fn connect(&self, options: &ClientOptions) -> object_store::Result<HttpClient> {
        Ok(HttpClient::new(Renaming(StoreConnector.connect(options)?)))
    }
}

#[derive(Debug)]
struct Renaming(HttpClient);

impl HttpService for Renaming {
    fn call<'a: 'b, 'b>(&'a self, request: HttpRequest) -> BoxFuture<'b, Result<HttpResponse, HttpError>>
    where
        Self: 'b,
    {
        let is_listing = request.uri().query().is_some_and(|query| query.split('&').any(|pair| pair == "list-type=2"));
        async move {
            let response = self.0.execute(request).await?;
            if !is_listing || !response.status().is_success() {
                return Ok(response);
            }
            let (head, body) = response.into_parts();
            let xml = String::from_utf8_lossy(&body.bytes().await?).into_owned();
            Ok(HttpResponse::from_parts(head, rename_in(&rename_in(&xml, "<Key>"), "<Prefix>").into()))
        }
        .boxed()
    }
}

/// Renames the text after each such tag.
fn rename_in(xml: &str, tag: &str) -> String {
    let mut parts = xml.split(tag);
    let mut renamed = parts.next().unwrap_or_default().to_owned();
    for part in parts {
        let (key, rest) = part.split_at(part.find('<').unwrap_or(0));
        let segments: Vec<String> = key.split_inclusive('/').map(rename_segment).collect();
        renamed.extend([tag, &segments.concat(), rest]);
    }
    renamed
}

/// A segment of a key as XML, with its slash if it has one.
fn rename_segment(segment: &str) -> String {
    match segment.strip_suffix('/').unwrap_or(segment) {
        "" => "%2F/".to_owned(),
        "." | ".." => segment.replace('.', "%2E"),
        _ => {
            let mut parts = segment.split("&#");
            let mut renamed = parts.next().unwrap_or_default().to_owned();
            for part in parts {
                let number = part.split(';').next().unwrap_or_default();
                let code = number.strip_prefix('x').map_or_else(|| number.parse(), |hex| u8::from_str_radix(hex, 16));
                renamed.extend([if code.is_ok_and(|code| code.is_ascii_control()) { "%" } else { "&#" }, part]);
            }
            renamed.replace(|character: char| character.is_ascii_control(), "%")
        }
    }
}
