//! The state directory of the `sled` backend.
//!
//! ```text
//! runs/      the durable checkpoints (see `durable`)
//! landed/    small states and received snapshots (see `staging`)
//! cache/     sled with the index of runs/, under a memory limit; deleted at every start
//! ```

use super::super::{DurableBackend, ReopeningBackend, StateBackend, io_error};
use super::{SledBackend, SledConfig};
use crate::disk::{StdDisk, remove_all};
use crate::migrate::sled_layout;
use keystead_base::error::Result;
use std::io;
use std::path::Path;
use std::sync::Arc;

pub const RUNS: &str = "runs";
const CACHE: &str = "cache";

/// Opens the checkpoints in a state directory, with an index in sled if `cache` is given. Blocks.
///
/// # Errors
/// The disk's; `CorruptLog` for damage.
pub fn open_durable_sled(dir: &Path, cache: Option<SledConfig>) -> Result<DurableBackend> {
    let failed = |error: io::Error| io_error("the state directory cannot be prepared", dir, &error);
    let backend = DurableBackend::open("sled", Arc::new(StdDisk), &dir.join(RUNS))?;
    remove_all(&dir.join(CACHE)).map_err(failed)?;
    sled_layout::convert(dir, &backend)?;
    let Some(config) = cache else { return Ok(backend) };
    let dir = dir.join(CACHE);
    let open = move || Ok(Box::new(SledBackend::open(&dir, config)?) as Box<dyn StateBackend>);
    Ok(backend.with_cache(Box::new(ReopeningBackend::open(open)?)))
}

#[cfg(test)]
mod tests {
    use super::super::super::ReplicaKey;
    use super::super::super::conformance::{self, Model, loaded};
    use super::*;
    use bytes::Bytes;
    use keystead_base::types::GroupId;
    use std::fs;

    const KEY: ReplicaKey = ReplicaKey { group: GroupId(3), replica: 9 };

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
    fn it_conforms_with_sled_as_the_cache() {
        let dir = tempfile::tempdir().expect("a directory");
        conformance::run(&|| Box::new(cached(dir.path())));
    }

    #[test]
    fn nothing_depends_on_the_files_of_sled() {
        let dir = tempfile::tempdir().expect("a directory");
        let model = written(&cached(dir.path()), KEY, 1);
        fs::remove_dir_all(dir.path().join(CACHE).join("blobs")).expect("removed");
        fs::write(dir.path().join(CACHE).join("db"), [0xEE; 4096]).expect("ruined");
        let backend = cached(dir.path());
        assert_eq!(loaded(&backend, KEY), Ok(Some(model)));
        assert_eq!(backend.get(KEY, &Bytes::from_static(&[2])), Ok(Some(Bytes::from(vec![1; 200_000]))));
    }
}
