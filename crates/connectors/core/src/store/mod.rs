//! Object stores by URL: local directories, S3, Google Cloud Storage, Azure Blob Storage and WebHDFS.
//!
//! Every call blocks. Errors have the kind `Invalid` for a wrong URL or option, `Fatal` if the store refuses, and
//! `Unavailable` if it does not answer after retries. They contain no secrets.

mod address;
mod clients;
#[cfg(feature = "hdfs")]
mod hdfs;
mod local;
mod memory;
mod odd_keys;
mod remote;
#[cfg(test)]
mod tests;

#[doc(hidden)]
pub use address::is_shared;
pub use address::{is_url, redact, validate};
pub use memory::MemoryStores;
#[doc(hidden)]
pub use memory::Moment;
#[doc(hidden)]
pub use remote::hide;

pub(crate) use address::Address;

use crate::Allowlist;
use bytes::Bytes;
use keystead_stream::{Error, ErrorKind, Result};
use std::fmt;
use std::ops::Range;
use std::sync::Arc;

/// An object in a listing.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct Object {
    /// Its name, relative to the store that was listed.
    pub name: String,
    /// Its size.
    pub bytes: u64,
    /// When it was written, in Unix milliseconds.
    pub modified_ms: i64,
}

/// A bucket or file system. Paths are relative to its root, with `/` between their segments.
trait Backend: Send + Sync {
    fn put(&self, path: &str, content: Bytes) -> Result<()>;
    fn get(&self, path: &str, range: Option<Range<u64>>) -> Result<Option<Bytes>>;
    fn size(&self, path: &str) -> Result<Option<u64>>;
    /// All objects below a folder, with their whole paths.
    fn list(&self, folder: &str) -> Result<Vec<Object>>;
    fn folders(&self, folder: &str) -> Result<Vec<String>>;
    fn delete(&self, path: &str) -> Result<()>;

    /// Writes an object unless it exists, and returns whether it did. This default is not atomic.
    fn put_new(&self, path: &str, content: Bytes) -> Result<bool> {
        put_if_missing(self, path, content)
    }

    /// One object. Its time is 0 where the backend does not tell it.
    fn stat(&self, path: &str) -> Result<Option<Object>> {
        Ok(self.size(path)?.map(|bytes| Object { name: path.to_owned(), bytes, modified_ms: 0 }))
    }

    /// The objects directly inside a folder, with their whole paths. It may give deeper ones too.
    fn files(&self, folder: &str) -> Result<Vec<Object>> {
        self.list(folder)
    }
}

fn put_if_missing(backend: &(impl Backend + ?Sized), path: &str, content: Bytes) -> Result<bool> {
    if backend.size(path)?.is_some() { Ok(false) } else { backend.put(path, content).map(|()| true) }
}

/// Opens stores. A simulation replaces [`SystemStores`] with [`MemoryStores`].
pub trait Stores: Send + Sync + 'static {
    /// The store at a URL. It does no I/O.
    fn open(&self, url: &str) -> Result<Store>;
}

/// The real stores, for savepoints and backups. Only the peer's user can read the local files that they write.
#[derive(Clone, Copy, Debug, Default)]
pub struct SystemStores;

impl Stores for SystemStores {
    fn open(&self, url: &str) -> Result<Store> {
        let mut store = Store::open(url)?;
        if store.address.scheme == "file" {
            store.backend = Arc::new(local::Local::PRIVATE);
        }
        Ok(store)
    }
}

/// A folder in an object store or file system.
#[derive(Clone)]
pub struct Store {
    backend: Arc<dyn Backend>,
    address: Address,
}

impl fmt::Debug for Store {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_tuple("Store").field(&self.url()).finish()
    }
}

impl Store {
    /// The store at a URL or path. The URL's query holds the options. Nothing is sent yet.
    pub fn open(url: &str) -> Result<Store> {
        Store::open_with(url, &[])
    }

    /// As [`Store::open`], with further options. Those in the URL take precedence.
    pub fn open_with(url: &str, options: &[(&str, &str)]) -> Result<Store> {
        let address = Address::parse(url, options)?;
        if address.scheme == "file" {
            Allowlist::installed().check_file(&local::file(&address.path))?;
        } else {
            validate(url)?;
            let location = Address { options: Default::default(), ..address.clone() }.shown();
            Allowlist::installed().check_store(&location, &address.options)?;
        }
        let variables = std::env::vars_os()
            .filter_map(|(name, value)| Some((name.into_string().ok()?, value.into_string().ok()?)))
            .collect();
        let backend = clients::connect(&address, &variables).map_err(|error| error.at(address.shown()))?;
        Ok(Store { backend, address })
    }

    /// Its URL, without secret options.
    pub fn url(&self) -> String {
        self.address.shown()
    }

    /// A folder inside this one.
    pub fn child(&self, name: &str) -> Result<Store> {
        let address = Address { path: self.address.join(name)?, ..self.address.clone() };
        Ok(Store { backend: self.backend.clone(), address })
    }

    /// The folder that contains this one, and this one's name in it.
    pub fn parent(&self) -> Option<(Store, String)> {
        let (path, name) = self.address.path.rsplit_once('/').unwrap_or(("", &self.address.path));
        let address = Address { path: path.to_owned(), ..self.address.clone() };
        (!name.is_empty()).then(|| (Store { backend: self.backend.clone(), address }, name.to_owned()))
    }

    /// Writes or replaces an object, durably. Readers see all of it or nothing.
    pub fn put(&self, name: &str, content: Bytes) -> Result<()> {
        self.on(name, |path| self.backend.put(path, content))
    }

    /// Writes an object unless it exists, and returns the content that it has now. Of concurrent writers one wins,
    /// except in HDFS and in stores without conditional writes, where a check precedes the write.
    #[doc(hidden)]
    pub fn put_once(&self, name: &str, content: Bytes) -> Result<Bytes> {
        self.on(name, |path| {
            if self.backend.put_new(path, content.clone())? {
                return Ok(content);
            }
            let deleted = || Error::new(ErrorKind::Unavailable, "another writer has created and deleted the object");
            self.backend.get(path, None)?.ok_or_else(deleted)
        })
    }

    /// An object's content; `None` if it does not exist.
    pub fn get(&self, name: &str) -> Result<Option<Bytes>> {
        self.on(name, |path| self.backend.get(path, None))
    }

    /// Part of an object. The range must start inside it, and is cut at its end.
    pub fn get_range(&self, name: &str, range: Range<u64>) -> Result<Option<Bytes>> {
        if range.is_empty() {
            return Ok(self.size(name)?.map(|_| Bytes::new()));
        }
        self.on(name, |path| self.backend.get(path, Some(range)))
    }

    /// An object's size; `None` if it does not exist.
    pub fn size(&self, name: &str) -> Result<Option<u64>> {
        self.on(name, |path| self.backend.size(path))
    }

    /// Deletes an object, if it exists.
    pub fn delete(&self, name: &str) -> Result<()> {
        self.on(name, |path| self.backend.delete(path))
    }

    /// All objects in this folder and below it, by name.
    pub fn list(&self) -> Result<Vec<Object>> {
        let folder = &self.address.path;
        let mut objects = self.backend.list(folder).map_err(|error| error.at(self.url()))?;
        let skipped = if folder.is_empty() { 0 } else { folder.len() + 1 };
        objects.retain(|object| object.name.len() > skipped);
        objects.iter_mut().for_each(|object| drop(object.name.drain(..skipped)));
        objects.sort_by(|a, b| a.name.cmp(&b.name));
        Ok(objects)
    }

    /// The names of the folders directly inside this one, sorted.
    pub fn folders(&self) -> Result<Vec<String>> {
        let mut folders = self.backend.folders(&self.address.path).map_err(|error| error.at(self.url()))?;
        folders.sort();
        folders.dedup();
        Ok(folders)
    }

    /// The bucket that holds this folder, the start of its URL up to the path, and the folder's path.
    #[doc(hidden)]
    pub fn into_bucket(mut self) -> (Store, String, String) {
        let prefix = format!("{}://{}/", self.address.scheme, self.address.authority);
        let path = std::mem::take(&mut self.address.path);
        (self, prefix, path)
    }

    #[doc(hidden)]
    pub fn stat(&self, name: &str) -> Result<Option<Object>> {
        self.on(name, |path| self.backend.stat(path))
    }

    /// The objects in a folder of a bucket, with their whole paths: at least those directly inside it, or all.
    #[doc(hidden)]
    pub fn objects_in(&self, folder: &str, is_deep: bool) -> Result<Vec<Object>> {
        let objects = if is_deep { self.backend.list(folder) } else { self.backend.files(folder) };
        objects.map_err(|error| error.at(Address { path: folder.to_owned(), ..self.address.clone() }.shown()))
    }

    fn on<T>(&self, name: &str, work: impl FnOnce(&str) -> Result<T>) -> Result<T> {
        let path = self.address.join(name)?;
        work(&path).map_err(|error| error.at(Address { path, ..self.address.clone() }.shown()))
    }
}

fn invalid(cause: impl Into<String>, remedy: impl Into<String>) -> Error {
    Error::new(ErrorKind::Invalid, cause).with_remedy(remedy)
}
