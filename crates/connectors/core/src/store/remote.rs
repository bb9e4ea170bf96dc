//! Runs an asynchronous object store client for blocking callers.

use super::{Backend, Object, invalid, put_if_missing};
use crate::blocking;
use bytes::Bytes;
use futures::future::BoxFuture;
use futures::{FutureExt, TryStreamExt};
use keystead_stream::{Error, ErrorKind, Result};
use object_store::path::Path;
use object_store::{Error as StoreError, GetOptions, ObjectMeta, ObjectStore, ObjectStoreExt, PutMode};
use std::ops::Range;
use std::sync::Arc;
use std::time::Duration;

/// A call that takes longer, with its retries, is given up.
pub(super) const CALL_TIMEOUT: Duration = Duration::from_secs(180);
const MAX_CAUSE_CHARS: usize = 600;
/// Errors that have the status of a client's fault, but pass when the request is sent and signed again.
const TRANSIENT_CODES: [&str; 9] = [
    "RequestTimeout",
    "IncompleteBody",
    "BadDigest",
    "XAmzContentSHA256Mismatch",
    "OperationAborted",
    "ConditionalRequestConflict",
    "RequestTimeTooSkewed",
    "Throttling",
    "SlowDown",
];

pub(super) struct Remote {
    pub client: Arc<dyn ObjectStore>,
    /// Values that must not appear in errors.
    pub secrets: Vec<String>,
}

impl Remote {
    /// Runs a request. `None` if the store answers that the object does not exist.
    fn call<T: Send + 'static>(
        &self,
        path: &str,
        request: impl Fn(Arc<dyn ObjectStore>, Path) -> BoxFuture<'static, Result<T, StoreError>>,
    ) -> Result<Option<T>> {
        let path = Path::parse(path).map_err(|error| invalid(error.to_string(), "use a plain name"))?;
        match blocking::wait("the store", CALL_TIMEOUT, request(self.client.clone(), path))? {
            Ok(value) => Ok(Some(value)),
            Err(StoreError::NotFound { source, .. }) if !source.to_string().contains("NoSuchBucket") => Ok(None),
            Err(error) => Err(self.explain(&error)),
        }
    }

    fn explain(&self, error: &StoreError) -> Error {
        let whole = error.to_string();
        let text = hide(&whole, &self.secrets);
        // Listings report every status as a generic error.
        let says = |statuses: &[&str]| statuses.iter().any(|status| text.contains(status));
        let (kind, what, remedy) = match error {
            _ if says(&["NoSuchBucket", "ContainerNotFound", "404 Not Found"]) => {
                (ErrorKind::Fatal, "the bucket does not exist", "create it, or correct the URL")
            }
            _ if TRANSIENT_CODES.iter().any(|code| whole.contains(&format!("<Code>{code}</Code>"))) => {
                (ErrorKind::Unavailable, "the store has given up a request", "check the network and this peer's clock")
            }
            _ if matches!(error, StoreError::PermissionDenied { .. } | StoreError::Unauthenticated { .. })
                || says(&["401 Unauthorized", "403 Forbidden", "PermissionDenied"]) =>
            {
                (ErrorKind::Fatal, "the store denies access", "check the credentials and their permissions")
            }
            StoreError::Generic { .. } if !says(&["400 Bad Request", "416 Range", "incorrectly configured region"]) => {
                (ErrorKind::Unavailable, "the store is not available", "check its endpoint and the network")
            }
            _ => (ErrorKind::Fatal, "the store refuses the request", "check the URL, its region and its options"),
        };
        Error::new(kind, format!("{what}: {text}")).with_remedy(remedy)
    }
}

/// A library's message on one line, without secrets and without the queries of URLs, which may hold signatures.
pub fn hide(text: &str, secrets: &[String]) -> String {
    let mut secrets: Vec<&String> = secrets.iter().filter(|secret| secret.len() > 3).collect();
    // The longest first, since one may contain another.
    secrets.sort_by_key(|secret| std::cmp::Reverse(secret.len()));
    let text = secrets.into_iter().fold(text.to_owned(), |text, secret| text.replace(secret, "***"));
    let words = text.split_whitespace().map(|word| match word.split_once('?') {
        Some((url, _)) if url.contains("://") => url,
        _ => word,
    });
    words.collect::<Vec<_>>().join(" ").chars().take(MAX_CAUSE_CHARS).collect()
}

fn object(found: ObjectMeta) -> Object {
    Object { name: found.location.into(), bytes: found.size, modified_ms: found.last_modified.timestamp_millis() }
}

impl Backend for Remote {
    fn put(&self, path: &str, content: Bytes) -> Result<()> {
        let stored = self.call(path, |client, path| {
            let content = content.clone();
            async move { client.put(&path, content.into()).await }.boxed()
        })?;
        let missing = || Error::new(ErrorKind::Fatal, "the bucket does not exist").with_remedy("create it");
        stored.map(drop).ok_or_else(missing)
    }

    fn put_new(&self, path: &str, content: Bytes) -> Result<bool> {
        let created = self.call(path, |client, path| {
            let content = content.clone();
            async move { client.put_opts(&path, content.into(), PutMode::Create.into()).await }.boxed()
        });
        match created {
            Ok(Some(_)) => Ok(true),
            Err(error) if error.kind() == ErrorKind::Unavailable && !error.cause().contains("501 Not") => Err(error),
            // The object exists, or the store has no conditional writes. Stores report these in many ways.
            _ => put_if_missing(self, path, content),
        }
    }

    fn get(&self, path: &str, range: Option<Range<u64>>) -> Result<Option<Bytes>> {
        self.call(path, |client, path| {
            let options = GetOptions { range: range.clone().map(Into::into), ..GetOptions::default() };
            async move { client.get_opts(&path, options).await?.bytes().await }.boxed()
        })
    }

    fn size(&self, path: &str) -> Result<Option<u64>> {
        self.call(path, |client, path| async move { Ok(client.head(&path).await?.size) }.boxed())
    }

    fn list(&self, folder: &str) -> Result<Vec<Object>> {
        let objects = self.call(folder, |client, path| {
            async move { client.list(Some(&path)).map_ok(object).try_collect().await }.boxed()
        })?;
        Ok(objects.unwrap_or_default())
    }

    fn stat(&self, path: &str) -> Result<Option<Object>> {
        self.call(path, |client, path| async move { client.head(&path).await.map(object) }.boxed())
    }

    fn files(&self, folder: &str) -> Result<Vec<Object>> {
        let listed =
            self.call(folder, |client, path| async move { client.list_with_delimiter(Some(&path)).await }.boxed())?;
        Ok(listed.into_iter().flat_map(|listed| listed.objects).map(object).collect())
    }

    fn folders(&self, folder: &str) -> Result<Vec<String>> {
        let listed =
            self.call(folder, |client, path| async move { client.list_with_delimiter(Some(&path)).await }.boxed())?;
        let folders = listed.into_iter().flat_map(|listed| listed.common_prefixes);
        let inside = folders.filter(|path| path.as_ref() != folder);
        Ok(inside.filter_map(|path| path.filename().map(str::to_owned)).collect())
    }

    fn delete(&self, path: &str) -> Result<()> {
        self.call(path, |client, path| async move { client.delete(&path).await }.boxed()).map(drop)
    }
}
