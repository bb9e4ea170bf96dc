//! Stages received snapshots as files beside a database.
//!
//! A database ingests a full state row by row, far below disk and network speed. A received snapshot is therefore made
//! durable as a file, and its replica starts serving. The next checkpoint writes all rows to the database and deletes
//! the file.
//!
//! A first checkpoint, which also contains all rows, is staged the same way. A small state remains a file permanently,
//! because rewriting it is cheaper than writing its changes to the database.
//!
//! A replica's state is entirely in the file or entirely in the database. Only the database serves single rows, so
//! nothing is staged when values may be evicted from RAM.
//!
//! # Crash recovery
//! A staged file replaces the database's state, which is removed afterwards. A checkpoint into the database replaces
//! the file, which is removed afterwards. In both cases the two briefly coexist. A marker file, written before the
//! second kind of transition, distinguishes them: with a marker the database is newer, otherwise the file is. Opening
//! resolves this before any read.

use super::memory::format::SnapshotReader;
use super::packed::unpacked;
use super::{MemoryBackend, Received, ReplicaKey, Rows, StateBackend, io_error};
use crate::disk::{Disk, OpenMode};
use bytes::Bytes;
use keystead_base::error::{Code, Result};
use keystead_base::failpoint;
use parking_lot::Mutex;
use std::collections::BTreeSet;
use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;

/// The directory of staged files, beside the database's own.
pub const STAGING_DIR: &str = "landed";

const MARKER: &str = "into-database-";
/// Prefix of unreadable files, kept for inspection.
const DAMAGED: &str = "damaged-";

/// Wraps a database and stages received snapshots as files beside it.
pub struct StagingBackend {
    database: Arc<dyn StateBackend>,
    files: MemoryBackend,
    disk: Arc<dyn Disk>,
    dir: PathBuf,
    /// The next checkpoint rewrites a file of up to this size instead of moving it into the database.
    stays: u64,
    /// The replicas whose state is in a file.
    staged: Mutex<BTreeSet<ReplicaKey>>,
}

impl StagingBackend {
    /// Opens the staging directory, creating it if needed. Blocks.
    ///
    /// # Errors
    /// Disk and database errors.
    pub fn open(database: Arc<dyn StateBackend>, disk: Arc<dyn Disk>, dir: &Path) -> Result<Self> {
        let files = MemoryBackend::open(disk.clone(), dir)?;
        let staged = Mutex::new(files.replicas()?.into_iter().collect());
        let backend = StagingBackend { database, files, disk, dir: dir.to_owned(), stays: 0, staged };
        backend.resolve_duplicates()?;
        Ok(backend)
    }

    /// Keeps states of at most `stays` bytes as files.
    #[must_use]
    pub fn keeping(self, stays: u64) -> Self {
        StagingBackend { stays, ..self }
    }

    /// Moves all staged states into the database and returns it, for a node that may evict values from RAM. Blocks.
    ///
    /// # Errors
    /// As [`StateBackend::load`] and [`StateBackend::checkpoint`].
    pub fn into_database(self) -> Result<Arc<dyn StateBackend>> {
        // Move small states too: the files will not be read again.
        let all = StagingBackend { stays: 0, ..self };
        for key in all.files.replicas()? {
            // Verified first, so that damage of the file is not confused with a failure of the database.
            let loaded = match all.files.load(key, &mut |_, _| {}) {
                Err(error) if matches!(error.code, Code::CorruptLog | Code::CorruptRow) => {
                    // The other files are intact. When this replica starts, it checks whether other peers have its
                    // state.
                    tracing::error!(%key, %error, "a state file is damaged; quarantining it");
                    all.quarantine(key)?;
                    continue;
                }
                loaded => loaded?,
            };
            let Some(meta) = loaded else { continue };
            let path = all.files.path(key);
            let file = all.disk.open(&path, OpenMode::Read).map_err(|error| all.failed(&error))?;
            let mut reader = SnapshotReader::begin(file.as_ref(), &path, key)?;
            let mut rows = unpacked(std::iter::from_fn(|| reader.next_rows().transpose()));
            all.checkpoint(key, Rows::All(&mut rows), &mut || meta.clone())?;
        }
        Ok(all.database)
    }

    fn quarantine(&self, key: ReplicaKey) -> Result<()> {
        let to = self.dir.join(format!("{DAMAGED}{key}"));
        let moved = self.disk.rename(&self.files.path(key), &to).and_then(|()| self.disk.sync_dir(&self.dir));
        moved.map_err(|error| self.failed(&error))?;
        self.staged.lock().remove(&key);
        Ok(())
    }

    fn is_staged(&self, key: ReplicaKey) -> bool {
        self.staged.lock().contains(&key)
    }

    /// Whether a replica's state is in a file small enough to remain one.
    fn stays(&self, key: ReplicaKey) -> bool {
        let length = || self.disk.open(&self.files.path(key), OpenMode::Read)?.len();
        self.stays > 0 && length().is_ok_and(|length| length <= self.stays)
    }

    fn marker_path(&self, key: ReplicaKey) -> PathBuf {
        self.dir.join(format!("{MARKER}{key}"))
    }

    fn failed(&self, error: &io::Error) -> keystead_base::error::Error {
        io_error("could not update the staged snapshot directory", &self.dir, error)
    }

    fn write_marker(&self, key: ReplicaKey) -> Result<()> {
        let written = self.disk.open(&self.marker_path(key), OpenMode::Truncate).and_then(|file| file.sync_data());
        written.and_then(|()| self.disk.sync_dir(&self.dir)).map_err(|error| self.failed(&error))
    }

    /// Removes the marker file, if any.
    fn remove_marker(&self, key: ReplicaKey) -> Result<()> {
        match self.disk.remove(&self.marker_path(key)) {
            Ok(()) => self.disk.sync_dir(&self.dir).map_err(|error| self.failed(&error)),
            Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(()),
            Err(error) => Err(self.failed(&error)),
        }
    }

    /// Removes the older state of each replica that has two; see the module documentation.
    fn resolve_duplicates(&self) -> Result<()> {
        let in_database: BTreeSet<ReplicaKey> = self.database.replicas()?.into_iter().collect();
        let notes: BTreeSet<String> =
            self.disk.list(&self.dir).map_err(|error| self.failed(&error))?.into_iter().collect();
        let all: Vec<ReplicaKey> = self.staged.lock().iter().copied().collect();
        for key in all.into_iter().filter(|key| in_database.contains(key)) {
            match notes.contains(&format!("{MARKER}{key}")) {
                true => self.remove_file(key)?,
                false => self.database.remove(key)?,
            }
        }
        for name in notes.iter().filter(|name| name.starts_with(MARKER)) {
            self.disk.remove(&self.dir.join(name)).map_err(|error| self.failed(&error))?;
        }
        self.disk.sync_dir(&self.dir).map_err(|error| self.failed(&error))
    }

    /// Replaces the replica's state with the file that `write` produces.
    fn stage(&self, key: ReplicaKey, write: impl FnOnce() -> Result<()>) -> Result<()> {
        // A marker left by a failed attempt would make the new file look like the older state.
        self.remove_marker(key)?;
        write()?;
        failpoint::reach("landing-after-file");
        self.staged.lock().insert(key);
        self.database.remove(key)
    }

    fn remove_file(&self, key: ReplicaKey) -> Result<()> {
        self.files.remove(key)?;
        self.staged.lock().remove(&key);
        Ok(())
    }
}

impl StateBackend for StagingBackend {
    fn name(&self) -> &'static str {
        self.database.name()
    }

    fn takes_changes(&self) -> bool {
        self.database.takes_changes()
    }

    fn wants_all(&self, key: ReplicaKey) -> bool {
        self.is_staged(key) || self.database.wants_all(key)
    }

    fn load(&self, key: ReplicaKey, visit: &mut dyn FnMut(Bytes, Bytes)) -> Result<Option<Bytes>> {
        match self.is_staged(key) {
            true => self.files.load(key, visit),
            false => self.database.load(key, visit),
        }
    }

    fn ahead(&self, key: ReplicaKey) -> Result<Option<Bytes>> {
        if self.is_staged(key) { Ok(None) } else { self.database.ahead(key) }
    }

    fn checkpoint(&self, key: ReplicaKey, rows: Rows<'_>, meta: &mut dyn FnMut() -> Bytes) -> Result<()> {
        let rows = match rows {
            // A first checkpoint, usually of freshly loaded data, is also much faster as a file.
            Rows::All(rows) if !self.is_staged(key) => {
                return self.stage(key, || self.files.checkpoint(key, Rows::All(rows), meta));
            }
            Rows::Changed(_) if !self.is_staged(key) => return self.database.checkpoint(key, rows, meta),
            Rows::All(rows) if self.stays(key) => return self.files.checkpoint(key, Rows::All(rows), meta),
            rows => rows,
        };
        // Once the marker exists, leftovers of an older state would count as the newer one.
        self.database.remove(key)?;
        self.write_marker(key)?;
        // If this fails, the file remains authoritative: the database has nothing for the replica.
        self.database.checkpoint(key, rows, meta)?;
        failpoint::reach("landed-after-rows");
        self.remove_file(key)?;
        self.remove_marker(key)
    }

    fn install(&self, key: ReplicaKey, rows: Received<'_>, meta: &mut dyn FnMut() -> Bytes) -> Result<()> {
        self.stage(key, || self.files.install(key, rows, meta))
    }

    fn remove(&self, key: ReplicaKey) -> Result<()> {
        self.remove_marker(key)?;
        if self.is_staged(key) {
            self.remove_file(key)?;
        }
        self.database.remove(key)
    }

    fn replicas(&self) -> Result<Vec<ReplicaKey>> {
        let mut all = self.staged.lock().clone();
        all.extend(self.database.replicas()?);
        Ok(all.into_iter().collect())
    }
}

#[cfg(test)]
mod tests {
    use super::super::conformance::{self, Model, loaded};
    use super::super::{SledBackend, SledConfig};
    use super::*;
    use crate::disk::StdDisk;
    use keystead_base::types::GroupId;

    const KEY: ReplicaKey = ReplicaKey { group: GroupId(3), replica: 9 };
    const META: Bytes = Bytes::from_static(b"meta");

    fn open(dir: &Path) -> StagingBackend {
        let database = Arc::new(SledBackend::open(dir, SledConfig::default()).expect("opens"));
        StagingBackend::open(database, Arc::new(StdDisk), &dir.join("landed")).expect("opens")
    }

    fn model(value: &'static str) -> Model {
        let row = |row: &'static str| (Bytes::from_static(row.as_bytes()), Bytes::from_static(value.as_bytes()));
        Model { rows: ["a", "b"].map(row).into(), meta: META }
    }

    fn install(backend: &StagingBackend, model: &Model) {
        model.install(backend, KEY).expect("installed");
    }

    #[test]
    fn a_file_moves_into_the_database_without_being_held_in_ram() {
        let (dir, mut model) = (tempfile::tempdir().expect("a directory"), Model::default());
        let database = Arc::new(super::super::open_durable_sled(dir.path(), None).expect("opens"));
        let backend = StagingBackend::open(database.clone(), Arc::new(StdDisk), &dir.path().join(STAGING_DIR));
        let backend = backend.expect("opens");
        let rows: Vec<_> = (0..=255).map(|row| (vec![row].into(), Some(vec![row; 32 << 10].into()))).collect();
        model.checkpoint(&backend, KEY, &rows, &META, true).expect("written");
        let allocated = allocation_counter::measure(|| drop(backend.into_database().expect("moved")));
        assert!(allocated.bytes_max < 2 << 20, "{} bytes for 8 MiB", allocated.bytes_max);
        assert_eq!(loaded(&*database, KEY), Ok(Some(model)));
    }

    #[test]
    fn it_conforms() {
        let dir = tempfile::tempdir().expect("a directory");
        conformance::run(&|| Box::new(open(dir.path())));
    }

    #[test]
    fn a_staged_file_is_the_state_until_a_checkpoint_moves_it_into_the_database() {
        let dir = tempfile::tempdir().expect("a directory");
        let backend = open(dir.path());
        model("old").checkpoint(&*backend.database, KEY, &[], &META, true).expect("written");
        install(&backend, &model("landed"));
        assert!(backend.wants_all(KEY) && backend.database.replicas() == Ok(vec![]), "the old state goes");
        drop(backend);
        let backend = open(dir.path());
        assert_eq!((loaded(&backend, KEY), backend.replicas()), (Ok(Some(model("landed"))), Ok(vec![KEY])));
        model("new").checkpoint(&backend, KEY, &[], &META, true).expect("written");
        assert!(!backend.wants_all(KEY) && backend.files.replicas() == Ok(vec![]));
        drop(backend);
        assert_eq!(loaded(&open(dir.path()), KEY), Ok(Some(model("new"))));
        assert_eq!(std::fs::read_dir(dir.path().join("landed")).expect("there").count(), 0, "nothing is left over");
    }

    #[test]
    fn a_small_state_stays_a_file_until_it_is_large() {
        let dir = tempfile::tempdir().expect("a directory");
        let backend = open(dir.path()).keeping(4096);
        install(&backend, &model("landed"));
        model("anew").checkpoint(&backend, KEY, &[], &META, true).expect("written");
        assert!(backend.is_staged(KEY) && backend.database.replicas() == Ok(vec![]));
        assert_eq!(loaded(&backend, KEY), Ok(Some(model("anew"))));
        let mut large = Model { rows: [(Bytes::from_static(b"a"), Bytes::from(vec![7; 5000]))].into(), meta: META };
        large.checkpoint(&backend, KEY, &[], &META, true).expect("written");
        assert!(backend.is_staged(KEY), "the file was small before");
        large.checkpoint(&backend, KEY, &[], &META, true).expect("written");
        assert!(!backend.is_staged(KEY) && backend.database.replicas() == Ok(vec![KEY]));
        assert_eq!(loaded(&backend, KEY), Ok(Some(large)));
    }

    /// Simulates a power loss while both exist: just after staging, or just after the move into the database.
    #[test]
    fn of_two_states_the_newer_counts() {
        for (with_note, newer) in [(false, "landed"), (true, "database")] {
            let dir = tempfile::tempdir().expect("a directory");
            let backend = open(dir.path());
            install(&backend, &model("landed"));
            model("database").checkpoint(&*backend.database, KEY, &[], &META, true).expect("written");
            if with_note {
                backend.write_marker(KEY).expect("written");
            }
            drop(backend);
            let backend = open(dir.path());
            assert_eq!(loaded(&backend, KEY), Ok(Some(model(newer))), "with a note: {with_note}");
            let left =
                (backend.files.replicas().expect("read").len(), backend.database.replicas().expect("read").len());
            assert_eq!(left, if with_note { (0, 1) } else { (1, 0) });
        }
    }

    #[test]
    fn where_values_may_leave_ram_all_of_it_goes_into_the_database() {
        let dir = tempfile::tempdir().expect("a directory");
        let backend = open(dir.path()).keeping(4096);
        install(&backend, &model("landed"));
        let database = backend.into_database().expect("moved");
        assert_eq!(loaded(database.as_ref(), KEY), Ok(Some(model("landed"))));
        assert_eq!(std::fs::read_dir(dir.path().join("landed")).expect("there").count(), 0);
    }
}
