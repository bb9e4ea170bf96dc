//! Reads one group's checkpoints from a state directory of any backend, and leaves that directory as it is.
//!
//! Every backend repairs or converts its files when it is opened. So the files that are needed are copied to a scratch
//! directory and opened there. Files that their database never changes are linked instead.

use super::sled_layout;
use crate::backend::{DurableBackend, MemoryBackend, RUNS, STAGING_DIR, StateBackend, io_error};
use crate::disk::{Disk, StdDisk, remove_all};
use bytes::Bytes;
use keystead_base::error::{Error, Result};
use keystead_base::types::GroupId;
use std::fs;
use std::io;
use std::path::Path;
use std::sync::Arc;

/// The rows of all checkpoints of a group's replicas. `scratch` is created and removed again; it must be on the same
/// file system as `state`. Blocks.
///
/// # Errors
/// The disk's, and those of [`StateBackend::load`].
pub fn checkpoint_rows(state: &Path, scratch: &Path, group: GroupId) -> Result<Vec<(Bytes, Bytes)>> {
    // A crash may have left it behind.
    remove_all(scratch).map_err(|error| not_copied(scratch, &error))?;
    let rows = open_copies(state, scratch, group).and_then(|backends| {
        let mut rows = Vec::new();
        for backend in backends {
            for key in backend.replicas()?.into_iter().filter(|key| key.group == group) {
                backend.load(key, &mut |row, value| rows.push((row, value)))?;
            }
        }
        Ok(rows)
    });
    if let Err(error) = remove_all(scratch) {
        tracing::warn!(%error, "could not remove {}; it is not needed", scratch.display());
    }
    rows
}

fn not_copied(path: &Path, error: &io::Error) -> Error {
    io_error("the checkpoints cannot be copied", path, error)
}

/// Each store that the directory may hold, on a copy that has at least the group's checkpoints.
fn open_copies(state: &Path, scratch: &Path, group: GroupId) -> Result<Vec<Box<dyn StateBackend>>> {
    let failed = |error: io::Error| not_copied(state, &error);
    let mut backends: Vec<Box<dyn StateBackend>> = Vec::new();

    let runs = scratch.join(RUNS);
    copy_files(&state.join(RUNS), &runs, &format!("{group}-")).map_err(failed)?;
    backends.push(Box::new(DurableBackend::open("sled", Arc::new(StdDisk), &runs)?));

    // Those of the `memory` backend, and the small states of the `sled` backend.
    let snapshots = scratch.join("snapshots");
    for dir in [state, &state.join(STAGING_DIR)] {
        copy_files(dir, &snapshots, &format!("snap-{group}-")).map_err(failed)?;
    }
    backends.push(Box::new(MemoryBackend::open(Arc::new(StdDisk), snapshots)?));

    if state.join(sled_layout::MAIN_FILE).exists() {
        let copy = scratch.join("sled");
        sled_layout::copy_database(state, &copy).map_err(failed)?;
        backends.push(Box::new(sled_layout::open_copy(&copy)?));
    }
    #[cfg(feature = "fjall")]
    if state.join("keyspaces").exists() {
        use crate::backend::{FjallBackend, FjallConfig};
        let copy = scratch.join("fjall");
        copy_fjall(state, &copy).map_err(failed)?;
        backends.push(Box::new(FjallBackend::open(&copy, FjallConfig::default())?));
    }
    Ok(backends)
}

/// Copies the files whose names begin with `prefix`, if their directory exists.
fn copy_files(from: &Path, to: &Path, prefix: &str) -> io::Result<()> {
    fs::create_dir_all(to)?;
    if !from.is_dir() {
        return Ok(());
    }
    for name in StdDisk.list(from)?.into_iter().filter(|name| name.starts_with(prefix)) {
        fs::copy(from.join(&name), to.join(&name))?;
    }
    Ok(())
}

/// Copies a fjall database. Its tables hold nearly all of its bytes, and are never changed.
#[cfg(feature = "fjall")]
fn copy_fjall(from: &Path, to: &Path) -> io::Result<()> {
    fs::create_dir_all(to)?;
    let has_tables = from.ends_with("tables");
    for name in StdDisk.list(from)? {
        let (from, to) = (from.join(&name), to.join(&name));
        if from.is_dir() {
            copy_fjall(&from, &to)?;
        } else if !has_tables || fs::hard_link(&from, &to).is_err() {
            fs::copy(&from, &to)?;
        }
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::backend::{ReplicaKey, Rows, SledBackend, SledConfig, open_durable_sled};
    use std::collections::BTreeMap;
    use std::path::PathBuf;

    fn files(dir: &Path) -> BTreeMap<PathBuf, Vec<u8>> {
        let mut found = BTreeMap::new();
        for path in StdDisk.list(dir).expect("listed").into_iter().map(|name| dir.join(name)) {
            if path.is_dir() {
                found.extend(files(&path));
            } else {
                found.insert(path.clone(), fs::read(&path).expect("read"));
            }
        }
        found
    }

    fn check_inspection<B: StateBackend>(open: impl Fn(&Path) -> Result<B>) {
        let dir = tempfile::tempdir().expect("a directory");
        let state = dir.path().join("state");
        let backend = open(&state).expect("opens");
        for (group, value) in [(1, "wanted"), (10, "other")] {
            let key = ReplicaKey { group: GroupId(group), replica: 2 };
            let mut rows = std::iter::once(Ok((Bytes::from("row"), Bytes::from(value))));
            backend.checkpoint(key, Rows::All(&mut rows), &mut || "meta".into()).expect("written");
        }
        drop(backend);
        let before = files(&state);
        let rows = checkpoint_rows(&state, &dir.path().join("scratch"), GroupId(1));
        assert_eq!(rows, Ok(vec![("row".into(), "wanted".into())]));
        assert!(files(&state) == before, "the files have changed");
    }

    #[test]
    fn every_layout_is_read_and_left_unchanged() {
        check_inspection(|state| MemoryBackend::open(Arc::new(StdDisk), state));
        check_inspection(|state| MemoryBackend::open(Arc::new(StdDisk), state.join(STAGING_DIR)));
        check_inspection(|state| open_durable_sled(state, None));
        check_inspection(|state| SledBackend::open(state, SledConfig::default()));
        #[cfg(feature = "fjall")]
        check_inspection(|state| crate::backend::FjallBackend::open(state, Default::default()));
    }
}
