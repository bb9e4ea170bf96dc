//! Imports the state directory of release 0.1.0, in which sled was the only copy: `db`, `conf`, `snap.*` and `blobs/`.
//!
//! That database counts for as long as `db` exists, and the peer does not serve until it is gone, so an interrupted
//! import is simply repeated. The import reads a copy: sled writes even when it is only read.

use crate::backend::{DurableBackend, SledBackend, SledConfig, StateBackend, io_error};
use crate::disk::{Disk, StdDisk, remove_all};
use keystead_base::error::{Code, Error, Result};
use std::fs::{self, File};
use std::io;
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::path::Path;

/// The copy of the old database that is being imported.
const IMPORT: &str = "import";
/// Where an old database with a damaged replica is kept for inspection.
const DAMAGED: &str = "damaged-database";
pub(super) const MAIN_FILE: &str = "db";
const BLOBS: &str = "blobs";

/// Moves the checkpoints of an old database, if the directory has one, into `backend`. Blocks.
///
/// # Errors
/// The disk's; `CorruptLog` if the database cannot be opened.
pub(crate) fn convert(dir: &Path, backend: &DurableBackend) -> Result<()> {
    let failed = |error: io::Error| io_error("the state directory cannot be prepared", dir, &error);
    remove_all(&dir.join(IMPORT)).map_err(failed)?;
    if dir.join(MAIN_FILE).try_exists().map_err(failed)? {
        import(dir, backend)?;
    }
    // The removal of `db` must be durable before its other files go and before any newer checkpoint is written.
    StdDisk.sync_dir(dir).map_err(failed)?;
    for name in old_files(dir).map_err(failed)? {
        remove_all(&dir.join(name)).map_err(failed)?;
    }
    Ok(())
}

/// Opens a copy of the old database.
pub(super) fn open_copy(copy: &Path) -> Result<SledBackend> {
    SledBackend::open(copy, SledConfig { cache_bytes: 4 << 20, ..SledConfig::default() })
}

/// Copies every checkpoint of the old database into `backend`, then retires the database.
fn import(dir: &Path, backend: &DurableBackend) -> Result<()> {
    let failed = |error: io::Error| {
        io_error("the sled database cannot be converted to the current layout", dir, &error)
            .remedy("the database is intact; check the disk, free twice the size of this directory, and start again")
    };
    let copy = dir.join(IMPORT);
    copy_database(dir, &copy).map_err(failed)?;
    let database = open_copy(&copy)?;
    let (replicas, mut damaged) = (database.replicas()?, false);
    for key in &replicas {
        // sled panics on some corruption, and reports other corruption as an internal bug.
        let imported = catch_unwind(AssertUnwindSafe(|| backend.import(*key, &database)));
        match imported.unwrap_or_else(|_| Err(Error::new(Code::CorruptLog, "sled cannot read the checkpoint"))) {
            // The other replicas are intact. When this one starts, it checks whether other peers have its state.
            Err(error) if matches!(error.code, Code::CorruptLog | Code::CorruptRow | Code::Internal) => {
                tracing::error!(%key, %error, "a checkpoint is damaged; the sled database is kept in {DAMAGED}");
                damaged = true;
            }
            imported => imported?,
        }
    }
    drop(database);
    if damaged {
        let kept = dir.join(DAMAGED);
        remove_all(&kept).and_then(|()| copy_database(dir, &kept)).map_err(failed)?;
    }
    fs::remove_file(dir.join(MAIN_FILE)).map_err(failed)?;
    // sled's threads may still be writing there; the next start removes any leftovers.
    drop(remove_all(&copy));
    tracing::info!(replicas = replicas.len(), "the sled database was converted to the current layout");
    Ok(())
}

/// The names of sled's own files in a directory.
fn old_files(dir: &Path) -> io::Result<Vec<String>> {
    let mut names = StdDisk.list(dir)?;
    names.retain(|name| [MAIN_FILE, BLOBS, "conf"].contains(&name.as_str()) || name.starts_with("snap."));
    Ok(names)
}

/// Copies a database, and syncs the original, which its last process may have left in the page cache only.
pub(super) fn copy_database(from: &Path, to: &Path) -> io::Result<()> {
    fs::create_dir_all(to.join(BLOBS))?;
    for name in old_files(from)? {
        let (from, to) = (from.join(&name), to.join(&name));
        if name == BLOBS {
            for blob in StdDisk.list(&from)? {
                let (from, to) = (from.join(&blob), to.join(&blob));
                File::open(&from)?.sync_all()?;
                // sled never changes a blob, so a link is as good as a copy.
                fs::hard_link(&from, &to).or_else(|_| fs::copy(&from, &to).map(drop))?;
            }
        } else {
            fs::copy(&from, &to)?;
        }
        File::open(&from)?.sync_all()?;
    }
    StdDisk.sync_dir(from)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::backend::conformance::{Model, loaded};
    use crate::backend::{ReplicaKey, Rows, open_durable_sled};
    use bytes::Bytes;
    use keystead_base::types::GroupId;

    const KEY: ReplicaKey = ReplicaKey { group: GroupId(3), replica: 9 };
    const OTHER: ReplicaKey = ReplicaKey { group: GroupId(4), replica: 9 };

    /// Values large enough for sled to put them into blobs.
    fn rows(byte: u8) -> Vec<(Bytes, Option<Bytes>)> {
        (0..4).map(|row| (Bytes::from(vec![row]), Some(Bytes::from(vec![byte; 200_000])))).collect()
    }

    fn written(backend: &dyn StateBackend, key: ReplicaKey, byte: u8) -> Model {
        let mut model = Model::default();
        model.checkpoint(backend, key, &rows(byte), &Bytes::from(vec![byte]), true).expect("written");
        model
    }

    fn cached(dir: &Path) -> DurableBackend {
        open_durable_sled(dir, Some(SledConfig::default())).expect("opens")
    }

    #[test]
    fn the_old_layout_is_imported_once_with_how_far_its_rows_are_ahead() {
        let dir = tempfile::tempdir().expect("a directory");
        // Leftovers of an interrupted import of the same replica.
        written(&open_durable_sled(dir.path(), None).expect("opens"), KEY, 9);
        let old = SledBackend::open(dir.path(), SledConfig { max_batch_rows: 2, ..SledConfig::default() });
        let old = old.expect("opens");
        written(&old, KEY, 1);
        let mut cut_short = rows(2).into_iter().take(3).map(Ok).chain([Err(Error::internal("a crash"))]);
        old.checkpoint(KEY, Rows::Changed(&mut cut_short), &mut || "ahead".into()).expect_err("cut short");
        let other = written(&old, OTHER, 3);
        let fuzzy = loaded(&old, KEY).expect("loads");
        drop(old);
        for _ in 0..2 {
            let backend = cached(dir.path());
            assert_eq!((loaded(&backend, KEY), loaded(&backend, OTHER)), (Ok(fuzzy.clone()), Ok(Some(other.clone()))));
            assert_eq!((backend.ahead(KEY), backend.ahead(OTHER)), (Ok(Some("ahead".into())), Ok(None)));
            assert_eq!(old_files(dir.path()).expect("listed"), Vec::<String>::new());
        }
    }

    #[test]
    fn a_damaged_replica_of_the_old_layout_is_kept_and_the_others_are_imported() {
        let dir = tempfile::tempdir().expect("a directory");
        let old = SledBackend::open(dir.path(), SledConfig::default()).expect("opens");
        written(&old, KEY, 1);
        old.db.open_tree("rows-3-9-1").expect("opens").insert(b"r\x01", b"\x01damaged").expect("written");
        let other = written(&old, OTHER, 3);
        drop(old);
        let backend = open_durable_sled(dir.path(), None).expect("opens");
        assert_eq!((backend.replicas(), loaded(&backend, OTHER)), (Ok(vec![OTHER]), Ok(Some(other))));
        let kept = SledBackend::open(&dir.path().join(DAMAGED), SledConfig::default()).expect("opens");
        assert_eq!(kept.replicas(), Ok(vec![KEY, OTHER]));
    }
}
