//! HDFS through WebHDFS. A file is visible there while it is written, so an object is written under a hidden name and
//! then renamed. OpenDAL has no rename for WebHDFS; that one request is made here.

use super::address::{Address, encode};
use super::remote::{CALL_TIMEOUT, hide};
use super::{Backend, Object, invalid};
use crate::blocking::{self, causes};
use crate::https::{StoreConnector, http_client};
use bytes::Bytes;
use keystead_stream::{Error, ErrorKind, Result};
use object_store::ClientOptions;
use object_store::client::{HttpClient, HttpConnector, HttpRequest, HttpRequestBody};
use opendal::{ErrorKind as Kind, HttpTransporter, Metadata, OperationContext, Operator};
use opendal_http_transport_reqwest::ReqwestTransport;
use std::hash::{BuildHasher, RandomState};
use std::ops::Range;

const TEMPORARY_SUFFIX: &str = ".keystead.tmp";
/// WebHDFS answers 403 to most failures, also to those that pass. These do not pass.
const DENIALS: [&str; 5] =
    ["AccessControlException", "SecurityException", "InvalidToken", "AuthorizationException", "status: 401"];
const REFUSALS: [&str; 5] = [
    "ParentNotDirectoryException",
    "FileAlreadyExistsException",
    "PathComponentTooLongException",
    "InvalidPathException",
    "status: 400",
];

pub(super) struct Hdfs {
    operator: Operator,
    http: HttpClient,
    endpoint: String,
    /// The parameters that name the caller, each after a `&`.
    identity: String,
    retries: usize,
    secrets: Vec<String>,
}

impl Hdfs {
    pub fn new(
        address: &Address,
        user: Option<&str>,
        delegation: Option<&str>,
        retries: usize,
        secrets: Vec<String>,
    ) -> Result<Hdfs> {
        let endpoint =
            format!("{}://{}", if address.scheme == "swebhdfs" { "https" } else { "http" }, address.authority);
        // OpenDAL puts these two into URLs as they are.
        let (user, delegation) = (encode(user.unwrap_or_default()), encode(delegation.unwrap_or_default()));
        let builder = opendal::services::Webhdfs::default().endpoint(&endpoint).disable_list_batch();
        let refused = |text: String| invalid(hide(&text, &secrets), "correct the store's options");
        let operator = Operator::new(builder.user_name(&user).delegation(&delegation));
        let transport = ReqwestTransport::new(http_client().build().map_err(|error| refused(causes(&error)))?);
        let context = OperationContext::new().with_http_transport(HttpTransporter::new(transport));
        let operator = operator.map_err(|error| refused(error.to_string()))?.with_context(context);
        let http = StoreConnector.connect(&ClientOptions::new().with_allow_http(true));
        let http = http.map_err(|error| refused(error.to_string()))?;
        let given = [("user.name", user), ("delegation", delegation)].into_iter().filter(|(_, it)| !it.is_empty());
        let identity = given.map(|(name, value)| format!("&{name}={value}")).collect();
        Ok(Hdfs { operator, http, endpoint, identity, retries, secrets })
    }

    /// Runs a request, with retries. `None` if the path does not exist.
    fn call<T: Send + 'static, F: Future<Output = opendal::Result<T>> + Send + 'static>(
        &self,
        path: &str,
        request: impl Fn(Operator, String) -> F,
    ) -> Result<Option<T>> {
        let mut attempt = 0;
        loop {
            let request = Box::pin(request(self.operator.clone(), path.to_owned()));
            let error = match blocking::wait("the store", CALL_TIMEOUT, request)? {
                Ok(value) => return Ok(Some(value)),
                Err(error) if error.kind() == Kind::NotFound => return Ok(None),
                Err(error) => self.explain(&error),
            };
            if error.kind() != ErrorKind::Unavailable || attempt == self.retries {
                return Err(error);
            }
            blocking::back_off(attempt);
            attempt += 1;
        }
    }

    fn explain(&self, error: &opendal::Error) -> Error {
        let whole = error.to_string();
        let says = |words: &[&str]| words.iter().any(|word| whole.contains(word));
        let (kind, what, remedy) = if says(&REFUSALS) || whole.contains("(is not a directory)") {
            (ErrorKind::Fatal, "the store refuses the request", "check the URL's path and options")
        } else if says(&DENIALS) {
            (ErrorKind::Fatal, "the store denies access", "check the option user or delegation, and its permissions")
        } else {
            (ErrorKind::Unavailable, "the store is not available", "check the name node and the data nodes")
        };
        // The context in front of the message has the URL and all headers.
        let text = whole.split_once(" => ").map_or(whole.as_str(), |(_, message)| message);
        Error::new(kind, format!("{what}: {}", hide(text, &self.secrets))).with_remedy(remedy)
    }

    /// The files and the folders directly inside a folder, with their whole paths.
    fn entries(&self, folder: &str) -> Result<(Vec<Object>, Vec<String>)> {
        let listed = self.call(folder, |hdfs, path| async move { hdfs.list(&format!("{path}/")).await })?;
        let (mut files, mut folders) = (Vec::new(), Vec::new());
        for entry in listed.unwrap_or_default() {
            match entry.path().trim_matches('/') {
                path if path == folder || path.ends_with(TEMPORARY_SUFFIX) => {}
                path if entry.metadata().is_dir() => folders.push(path.to_owned()),
                path => files.push(object(path, entry.metadata())),
            }
        }
        Ok((files, folders))
    }
}

fn object(path: &str, metadata: &Metadata) -> Object {
    let modified_ms = metadata.last_modified().map_or(0, |time| time.into_inner().as_millisecond());
    Object { name: path.to_owned(), bytes: metadata.content_length(), modified_ms }
}

/// Sends a `PUT` without a body.
async fn put_empty(http: HttpClient, url: String) -> opendal::Result<()> {
    fn failed(error: impl std::error::Error + 'static) -> opendal::Error {
        opendal::Error::new(Kind::Unexpected, causes(&error))
    }
    let mut request = HttpRequest::new(HttpRequestBody::empty());
    *request.method_mut() = TryFrom::try_from("PUT").map_err(failed)?;
    *request.uri_mut() = TryFrom::try_from(url).map_err(failed)?;
    let response = http.execute(request).await.map_err(failed)?;
    let status = response.status();
    let body = response.into_body().bytes().await.map_err(failed)?;
    if status.is_success() {
        return Ok(());
    }
    Err(opendal::Error::new(Kind::Unexpected, format!("status: {status}, {}", String::from_utf8_lossy(&body))))
}

impl Backend for Hdfs {
    fn put(&self, path: &str, content: Bytes) -> Result<()> {
        let folder = &path[..path.rfind('/').map_or(0, |slash| slash + 1)];
        let stored = self.call(path, |hdfs, path| {
            // Each attempt has a name of its own, since a failed one may still hold its lease.
            let temporary = format!("{folder}.{:016x}{TEMPORARY_SUFFIX}", RandomState::new().hash_one(0));
            let (from, to, endpoint, identity) = (encode(&temporary), encode(&path), &self.endpoint, &self.identity);
            let rename =
                format!("{endpoint}/webhdfs/v1/{from}?op=RENAME&destination=/{to}&renameoptions=OVERWRITE{identity}");
            let (http, content) = (self.http.clone(), content.clone());
            async move {
                let stored = match hdfs.write(&temporary, content).await {
                    Ok(_) => put_empty(http, rename).await,
                    Err(error) => Err(error),
                };
                if stored.is_err() {
                    drop(hdfs.delete(&temporary).await);
                }
                stored
            }
        })?;
        stored.ok_or_else(|| {
            Error::new(ErrorKind::Fatal, "the server has no WebHDFS").with_remedy("name the name node's HTTP port")
        })
    }

    fn get(&self, path: &str, range: Option<Range<u64>>) -> Result<Option<Bytes>> {
        let content = self.call(path, |hdfs, path| {
            let range = range.clone();
            async move {
                let Some(range) = range else { return hdfs.read(&path).await };
                // OpenDAL takes a range that ends after the file for a broken transfer.
                let size = hdfs.stat(&path).await?.content_length();
                hdfs.read_with(&path).range(range.start.min(size)..range.end.min(size)).await
            }
        })?;
        Ok(content.map(|content| content.to_bytes()))
    }

    fn size(&self, path: &str) -> Result<Option<u64>> {
        Ok(self.stat(path)?.map(|object| object.bytes))
    }

    fn stat(&self, path: &str) -> Result<Option<Object>> {
        let metadata = self.call(path, |hdfs, path| async move { hdfs.stat(&path).await })?;
        Ok(metadata.filter(Metadata::is_file).map(|metadata| object(path, &metadata)))
    }

    fn list(&self, folder: &str) -> Result<Vec<Object>> {
        let (mut objects, mut pending) = (Vec::new(), vec![folder.to_owned()]);
        while let Some(folder) = pending.pop() {
            let (files, folders) = self.entries(&folder)?;
            objects.extend(files);
            pending.extend(folders);
        }
        Ok(objects)
    }

    fn files(&self, folder: &str) -> Result<Vec<Object>> {
        Ok(self.entries(folder)?.0)
    }

    fn folders(&self, folder: &str) -> Result<Vec<String>> {
        Ok(self.entries(folder)?.1.iter().filter_map(|path| path.rsplit('/').next()).map(str::to_owned).collect())
    }

    fn delete(&self, path: &str) -> Result<()> {
        self.call(path, |hdfs, path| async move { hdfs.delete(&path).await }).map(drop)
    }
}
