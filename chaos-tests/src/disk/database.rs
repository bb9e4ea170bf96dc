//! A model of a database: trees of rows, changed by atomic batches.
//!
//! Flushed batches survive a process crash, as does a prefix of the later ones. The same holds after a power loss if
//! flushes sync, as fjall's do. sled's do not, and sled deletes old data before the new data is durable, so a power
//! loss may drop any of its rows.

use crate::dice::Dice;
use bytes::Bytes;
use std::collections::BTreeMap;

/// A tree's rows.
pub(crate) type Tree = BTreeMap<Bytes, Bytes>;

/// All trees, by name.
pub(crate) type Trees = BTreeMap<String, Tree>;

/// One atomic change.
#[derive(Clone, Debug)]
pub(crate) enum Batch {
    /// Puts and deletes in one tree.
    Rows(String, Vec<(Bytes, Option<Bytes>)>),
    /// Drops a tree.
    Drop(String),
}

fn apply(trees: &mut Trees, batch: &Batch) {
    match batch {
        Batch::Drop(tree) => drop(trees.remove(tree)),
        Batch::Rows(tree, rows) => {
            let tree = trees.entry(tree.clone()).or_default();
            for (row, value) in rows {
                match value {
                    Some(value) => drop(tree.insert(row.clone(), value.clone())),
                    None => drop(tree.remove(row)),
                }
            }
        }
    }
}

#[derive(Debug, Default)]
pub(crate) struct Database {
    now: Trees,
    flushed: Trees,
    unflushed: Vec<Batch>,
    is_sled: bool,
}

impl Database {
    /// An empty one whose flushes do not sync.
    pub(crate) fn sled() -> Self {
        Database { is_sled: true, ..Database::default() }
    }

    /// Applies the additional effects of a power loss; `survives` decides for each sled row.
    pub(crate) fn lose_power(&mut self, mut survives: impl FnMut() -> bool) {
        if self.is_sled {
            self.flushed.values_mut().for_each(|tree| tree.retain(|_, _| survives()));
            self.now = self.flushed.clone();
        }
    }

    pub(crate) fn trees(&self) -> &Trees {
        &self.now
    }

    pub(crate) fn apply(&mut self, batch: Batch) {
        apply(&mut self.now, &batch);
        self.unflushed.push(batch);
    }

    pub(crate) fn flush(&mut self) {
        let all = self.unflushed.len();
        self.keep(all);
    }

    /// Ends the process: a prefix of the unflushed batches survives.
    pub(crate) fn crash(&mut self, dice: &mut Dice) {
        let kept = dice.index(self.unflushed.len() + 1);
        self.keep(kept);
        self.forget_unflushed();
    }

    pub(crate) fn forget_unflushed(&mut self) {
        if !self.unflushed.is_empty() {
            self.unflushed.clear();
            self.now = self.flushed.clone();
        }
    }

    fn keep(&mut self, batches: usize) {
        for batch in self.unflushed.drain(..batches) {
            apply(&mut self.flushed, &batch);
        }
    }
}
