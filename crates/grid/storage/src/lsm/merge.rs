//! Chooses runs to merge, and merges them.
//!
//! Runs of similar size are merged four or more at a time, so a row is rewritten about once for each fourfold growth of
//! its tree. All runs are merged when a third of their bytes are overwritten or deleted rows.

use crate::backend::ReplicaKey;
use crate::lsm::merged::{self, Layer};
use crate::lsm::run::{Caching, Cursor, Run};
use crate::lsm::store::Store;
use crate::lsm::version::{Files, Version};
use crate::lsm::writer::RunWriter;
use keystead_base::error::{Error, Result};
use keystead_base::planted::{Bug, planted};
use std::ops::{ControlFlow, Range};
use std::sync::Arc;

const FAN_IN: usize = 4;
/// With more runs than this, some are merged although their sizes differ.
const MANY_RUNS: usize = 12;

/// The runs to merge, given their sizes, newest first.
pub(crate) fn choose(sizes: &[u64], live_bytes: u64) -> Option<Range<usize>> {
    if sizes.len() > 1 && sizes.iter().sum::<u64>() > live_bytes.saturating_add(live_bytes / 2) {
        return Some(0..sizes.len());
    }
    let similar = |start: usize| {
        let mut largest = sizes[start];
        let fits = |size: &&u64| {
            let fits = **size <= 2 * largest;
            largest = largest.max(**size);
            fits
        };
        start..start + sizes[start..].iter().take_while(fits).count()
    };
    (0..sizes.len()).map(similar).find(|runs| runs.len() >= FAN_IN).or_else(|| {
        let windows = sizes.windows(FAN_IN).enumerate().filter(|_| sizes.len() > MANY_RUNS);
        windows.min_by_key(|(_, window)| window.iter().sum::<u64>()).map(|(start, _)| start..start + FAN_IN)
    })
}

pub(crate) fn sizes(runs: &[Arc<Run>]) -> Vec<u64> {
    runs.iter().map(|run| run.info.entry_bytes).collect()
}

/// Writes consecutive runs as one. `step` is called for each entry.
pub(crate) fn rewrite(
    (store, key): (&Arc<Store>, ReplicaKey),
    runs: &[Arc<Run>],
    keeps_tombstones: bool,
    step: &mut dyn FnMut() -> Result<()>,
) -> Result<Option<Arc<Run>>> {
    let layers = runs.iter().map(|run| Cursor::seek(run, &[], false, Caching::Bypass).map(Layer::Run));
    let mut writer = RunWriter::create(store, key, true)?;
    merged::visit(layers.collect::<Result<_>>()?, false, |entry| {
        step()?;
        if keeps_tombstones || entry.1.is_some() {
            writer.push(entry)?;
        }
        Ok(ControlFlow::Continue(()))
    })?;
    writer.finish()
}

/// A merge that is due. It may run beside flushes, but not beside another merge of its tree.
pub struct Merge {
    files: Arc<Files>,
    inputs: Vec<Arc<Run>>,
    has_oldest: bool,
}

impl Merge {
    pub(crate) fn due(files: &Arc<Files>) -> Option<Self> {
        let version = Some(files.current()).filter(|version| version.meta.is_some() && files.check_open().is_ok())?;
        let runs = choose(&sizes(&version.runs), version.live_bytes)?;
        let has_oldest = runs.end == version.runs.len();
        Some(Merge { files: files.clone(), inputs: version.runs[runs].to_vec(), has_oldest })
    }

    /// Blocks, and calls `pause` for each entry. It needs as much free disk space as its result takes.
    ///
    /// # Errors
    /// `CorruptRow`, disk errors; `ShuttingDown` if the tree is closed. The tree's content is the same in any case.
    pub fn run(self, pause: &mut dyn FnMut()) -> Result<()> {
        let keeps_tombstones = !self.has_oldest && !planted(Bug::DropTombstoneEarly);
        let mut step = || {
            pause();
            self.files.check_open()
        };
        let merged = rewrite((&self.files.store, self.files.key), &self.inputs, keeps_tombstones, &mut step)?;
        self.files.commit(|version| {
            let are_inputs = |runs: &[Arc<Run>]| runs.iter().zip(&self.inputs).all(|(a, b)| Arc::ptr_eq(a, b));
            let start = version.runs.windows(self.inputs.len()).position(are_inputs);
            let start = start.ok_or_else(|| Error::internal("two merges of one tree ran at once"))?;
            let mut runs = version.runs.to_vec();
            runs.splice(start..start + self.inputs.len(), merged);
            Ok(Version { runs: runs.into(), ..version.clone() })
        })
    }
}
