//! A tree's current runs, and the commits that change them.
//!
//! A commit syncs the directory for its new runs, replaces the manifest and syncs again. Runs that it has dropped are
//! deleted only after that, with their last reader.

use crate::backend::ReplicaKey;
use crate::disk::OpenMode;
use crate::lsm::ahead::Batch;
use crate::lsm::manifest::Manifest;
use crate::lsm::run::Run;
use crate::lsm::store::{Store, failed};
use bytes::Bytes;
use keystead_base::error::{Code, Error, Result};
use keystead_base::failpoint;
use parking_lot::{Mutex, RwLock};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering::Relaxed};

#[derive(Clone, Default)]
pub(crate) struct Version {
    /// Newest first.
    pub(crate) runs: Arc<[Arc<Run>]>,
    /// Changes when the content of the runs does. A merge leaves it as it is.
    pub(crate) flushes: u64,
    pub(crate) live_bytes: u64,
    /// `None` until a manifest lists the runs.
    pub(crate) meta: Option<Bytes>,
}

/// What a tree shares with its readers, flushes and merges.
pub(crate) struct Files {
    pub(crate) store: Arc<Store>,
    pub(crate) key: ReplicaKey,
    /// Its part of the keys in the row cache.
    pub(crate) id: u64,
    pub(crate) version: RwLock<Version>,
    pub(crate) ahead: RwLock<Vec<Arc<Batch>>>,
    committing: Mutex<()>,
    is_closed: AtomicBool,
}

impl Files {
    pub(crate) fn new(store: &Arc<Store>, key: ReplicaKey, version: Version) -> Arc<Self> {
        let (id, version) = (store.next_number(), RwLock::new(version));
        let (ahead, committing, is_closed) = Default::default();
        Arc::new(Files { store: store.clone(), key, id, version, ahead, committing, is_closed })
    }

    pub(crate) fn current(&self) -> Version {
        self.version.read().clone()
    }

    /// Waits for a commit in progress, and refuses further ones.
    pub(crate) fn close(&self) {
        let _one = self.committing.lock();
        self.is_closed.store(true, Relaxed);
    }

    pub(crate) fn check_open(&self) -> Result<()> {
        match self.is_closed.load(Relaxed) {
            true => Err(Error::new(Code::ShuttingDown, "the replica has stopped")),
            false => Ok(()),
        }
    }

    /// After an error the version is unchanged, but a crash may leave either one.
    pub(crate) fn commit(&self, change: impl FnOnce(&Version) -> Result<Version>) -> Result<()> {
        let _one = self.committing.lock();
        self.check_open()?;
        let old = self.current();
        let new = change(&old)?;
        let runs = new.runs.iter().map(|run| run.info).collect();
        let manifest = Manifest { live_bytes: new.live_bytes, runs, meta: new.meta.clone().unwrap_or_default() };
        let (disk, path) = (&self.store.disk, self.store.manifest_path(self.key));
        let temporary = path.with_extension("tmp");
        let write = || {
            failpoint::disk("state-room")?;
            let file = disk.open(&temporary, OpenMode::Truncate)?;
            file.write_all_at(&manifest.encode(), 0)?;
            file.sync_data()
        };
        self.store.create_dir()?;
        write().map_err(|error| failed(&temporary, &error))?;
        self.store.sync()?;
        new.runs.iter().for_each(|run| run.file.is_listed.store(true, Relaxed));
        failpoint::reach("tree-before-rename");
        disk.rename(&temporary, &path).map_err(|error| failed(&path, &error))?;
        failpoint::reach("tree-before-sync-dir");
        self.store.sync()?;
        let dropped = old.runs.iter().filter(|run| !new.runs.iter().any(|kept| Arc::ptr_eq(kept, run)));
        dropped.for_each(|run| run.file.is_listed.store(false, Relaxed));
        *self.version.write() = new;
        Ok(())
    }
}
