//! A store's folder for asynchronous callers: its blocking calls run on threads, and its errors get codes.

use crate::errors::cut;
use crate::runtime::{Env, Runtime};
use bytes::Bytes;
use keystead_base::clock::{ThreadKind, Threads, run_on};
use keystead_base::error::{Code, Error, Result};
use keystead_connectors::store::{Store, is_url, redact};
use keystead_stream::ErrorKind;
use keystead_stream::engine::savepoint::{DATA_SUFFIX, DataFile, METADATA, Metadata};
use std::collections::BTreeSet;
use std::sync::Arc;

/// A store's error as a coded one.
pub(super) fn store_error(error: &keystead_stream::Error) -> Error {
    let code = match error.kind() {
        ErrorKind::Invalid => Code::InvalidRequest,
        ErrorKind::Unavailable => Code::NotReady,
        _ => Code::ConditionFailed,
    };
    let remedy = if error.remedy().is_empty() { "try again when the store is available" } else { error.remedy() };
    Error::new(code, cut(error.cause())).at(cut(error.location())).remedy(remedy)
}

pub(super) fn check_absolute(url: &str) -> Result<()> {
    if is_url(url) || url.starts_with('/') {
        return Ok(());
    }
    let path = cut(url.split('?').next().unwrap_or_default());
    Err(Error::new(Code::InvalidRequest, format!("the path {path:?} is relative"))
        .remedy("give a URL or an absolute path; peers have working directories of their own"))
}

#[derive(Clone)]
pub(crate) struct Folder {
    pub store: Store,
    threads: Arc<dyn Threads>,
}

impl Runtime {
    /// The URL of a directory for savepoints.
    pub(super) fn directory<'a>(&'a self, given: Option<&'a str>) -> Result<&'a str> {
        given.or(self.env.savepoints.directory.as_deref()).ok_or_else(|| {
            Error::new(Code::InvalidRequest, "no directory for savepoints is given")
                .remedy("name one, or set the option savepoint_dir on every peer")
        })
    }
}

impl Folder {
    pub fn open(env: &Env, url: &str) -> Result<Folder> {
        check_absolute(url)?;
        let settings = &env.savepoints;
        let below_default = settings.directory.as_deref().and_then(|directory| {
            let shown = redact(directory);
            let (base, options) = shown.split_once('?').unwrap_or((&shown, ""));
            let (path, own_options) = url.split_once('?').unwrap_or((url, ""));
            let name = path.strip_prefix(base.trim_end_matches('/'))?.strip_prefix('/')?;
            settings
                .stores
                .open(directory)
                .ok()
                .filter(|_| options == own_options && !name.contains('%'))?
                .child(name)
                .ok()
        });
        let store = below_default.map_or_else(|| settings.stores.open(url), Ok).map_err(|error| store_error(&error))?;
        Ok(Folder { store, threads: env.threads.clone() })
    }

    pub fn url(&self) -> String {
        self.store.url()
    }

    pub fn child(&self, name: &str) -> Result<Folder> {
        Ok(Folder { store: self.store.child(name).map_err(|error| store_error(&error))?, ..self.clone() })
    }

    /// The directory that holds this folder, and this folder's name.
    pub fn parent(&self) -> Option<(Folder, String)> {
        self.store.parent().map(|(store, name)| (Folder { store, ..self.clone() }, name))
    }

    /// Makes blocking calls.
    pub async fn with<T: Send + 'static>(
        &self,
        calls: impl FnOnce(&Store) -> keystead_stream::Result<T> + Send + 'static,
    ) -> Result<T> {
        let store = self.store.clone();
        run_on(&self.threads, ThreadKind::Bulk, move || calls(&store)).await?.map_err(|error| store_error(&error))
    }

    /// Writes a file unless it exists, and returns the content that it has now.
    pub async fn put_once(&self, name: &str, content: Bytes) -> Result<Bytes> {
        let name = name.to_owned();
        self.with(move |store| store.put_once(&name, content)).await
    }

    /// Deletes the data files directly in this folder, except those that are `used`, and the folder if it is then empty.
    pub async fn sweep(&self, used: BTreeSet<String>) -> Result<()> {
        self.with(move |store| {
            let is_unused = |name: &String| name.ends_with(DATA_SUFFIX) && !name.contains('/') && !used.contains(name);
            let (unused, others): (Vec<_>, Vec<_>) = store.list()?.into_iter().map(|it| it.name).partition(is_unused);
            unused.iter().try_for_each(|name| store.delete(name))?;
            // Some stores keep empty folders. One that stays does no harm.
            if let Some((parent, name)) = store.parent().filter(|_| others.is_empty()) {
                drop(parent.delete(&name));
            }
            Ok(())
        })
        .await
    }

    /// An error about the savepoint in this folder as a coded one.
    pub fn refusal(&self, error: &keystead_stream::Error) -> Error {
        let code = if error.kind() == ErrorKind::Invalid { Code::InvalidRequest } else { Code::CorruptRow };
        Error { code, ..store_error(error) }.at(self.url())
    }

    /// The metadata of the savepoint in this folder; `None` if it has none.
    pub async fn find_metadata(&self) -> Result<Option<Metadata>> {
        let decoded = self.with(|store| Ok(store.get(METADATA)?.map(|bytes| Metadata::decode(&bytes)))).await?;
        decoded.transpose().map_err(|error| self.refusal(&error))
    }

    pub async fn metadata(&self) -> Result<Metadata> {
        self.find_metadata().await?.ok_or_else(|| {
            Error::new(Code::NoSuchJob, format!("there is no complete savepoint: the folder has no {METADATA}"))
                .at(self.url())
                .remedy("`keystead savepoint list` shows the savepoints in a directory")
        })
    }

    /// A data file of the savepoint in this folder, after its checksum has been verified.
    pub async fn read(&self, file: &DataFile) -> Result<Bytes> {
        let holder = match (&file.folder, self.parent()) {
            (Some(sibling), Some((parent, _))) => parent.child(sibling)?,
            _ => self.clone(),
        };
        let file = file.clone();
        holder.with(move |store| Ok(file.check(store.get(&file.name)?))).await?.map_err(|error| holder.refusal(&error))
    }
}
