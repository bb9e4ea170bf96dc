//! Runs an asynchronous object store client for blocking callers, on a small runtime of its own.

use super::{Backend, Object, invalid};
use bytes::Bytes;
use futures::future::BoxFuture;
use futures::{FutureExt, TryStreamExt};
use keystead_stream::{Error, ErrorKind, Result};
use object_store::path::Path;
use object_store::{Error as StoreError, GetOptions, ObjectStore, ObjectStoreExt};
use std::ops::Range;
use std::sync::{Arc, OnceLock, mpsc};
use std::time::Duration;
use tokio::runtime::{Builder, Runtime};

/// A call that takes longer, with its retries, is given up.
const CALL_TIMEOUT: Duration = Duration::from_secs(180);
const FIRST_PAUSE: Duration = Duration::from_millis(100);
const MAX_CAUSE_CHARS: usize = 600;

pub(super) struct Remote {
    pub client: Arc<dyn ObjectStore>,
    /// Retries on top of the client's own.
    pub retries: usize,
    /// Values that must not appear in errors.
    pub secrets: Vec<String>,
}

fn runtime() -> Result<&'static Runtime> {
    static RUNTIME: OnceLock<Runtime> = OnceLock::new();
    if let Some(runtime) = RUNTIME.get() {
        return Ok(runtime);
    }
    let built = Builder::new_multi_thread().worker_threads(2).thread_name("keystead-store").enable_all().build();
    let built = built.map_err(|error| Error::new(ErrorKind::Unavailable, format!("no thread can start: {error}")))?;
    if let Err(second) = RUNTIME.set(built) {
        second.shutdown_background();
    }
    runtime()
}

impl Remote {
    /// Runs a request. `None` if the store answers that the object does not exist.
    fn call<T: Send + 'static>(
        &self,
        path: &str,
        request: impl Fn(Arc<dyn ObjectStore>, Path) -> BoxFuture<'static, Result<T, StoreError>>,
    ) -> Result<Option<T>> {
        let path = Path::parse(path).map_err(|error| invalid(error.to_string(), "use a plain name"))?;
        let mut attempt = 0;
        loop {
            let (reply, answer) = mpsc::sync_channel(1);
            let request = request(self.client.clone(), path.clone());
            let task = runtime()?.spawn(async move { drop(reply.send(request.await)) });
            let error = match answer.recv_timeout(CALL_TIMEOUT) {
                Ok(Ok(value)) => return Ok(Some(value)),
                Ok(Err(StoreError::NotFound { source, .. })) if !source.to_string().contains("NoSuchBucket") => {
                    return Ok(None);
                }
                Ok(Err(error)) => self.explain(&error),
                Err(mpsc::RecvTimeoutError::Disconnected) => {
                    return Err(invalid("the store's client cannot form the request", "correct the URL's options"));
                }
                Err(mpsc::RecvTimeoutError::Timeout) => {
                    task.abort();
                    return Err(Error::new(ErrorKind::Unavailable, "the store does not answer"));
                }
            };
            if error.kind() != ErrorKind::Unavailable || attempt == self.retries {
                return Err(error);
            }
            std::thread::sleep(FIRST_PAUSE * (1 << attempt.min(5)));
            attempt += 1;
        }
    }

    fn explain(&self, error: &StoreError) -> Error {
        let text = hide(&error.to_string(), &self.secrets);
        // Listings report every status as a generic error.
        let says = |statuses: &[&str]| statuses.iter().any(|status| text.contains(status));
        let (kind, what, remedy) = match error {
            _ if says(&["NoSuchBucket", "ContainerNotFound", "404 Not Found"]) => {
                (ErrorKind::Fatal, "the bucket does not exist", "create it, or correct the URL")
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
pub(super) fn hide(text: &str, secrets: &[String]) -> String {
    let secrets = secrets.iter().filter(|secret| secret.len() > 3);
    let text = secrets.fold(text.to_owned(), |text, secret| text.replace(secret, "***"));
    let words = text.split_whitespace().map(|word| match word.split_once('?') {
        Some((url, _)) if url.contains("://") => url,
        _ => word,
    });
    words.collect::<Vec<_>>().join(" ").chars().take(MAX_CAUSE_CHARS).collect()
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
            let objects = async move {
                let listing = client.list(Some(&path)).map_ok(|found| Object {
                    name: found.location.into(),
                    bytes: found.size,
                    modified_ms: found.last_modified.timestamp_millis(),
                });
                listing.try_collect().await
            };
            objects.boxed()
        })?;
        Ok(objects.unwrap_or_default())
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
