//! The options for deployed apps.

use super::GridBuilder;
use std::path::PathBuf;

impl GridBuilder {
    /// Lets admins run code on this peer with `keystead deploy`. The interpreter needs the Python package `keystead`.
    #[must_use]
    pub fn worker_python(mut self, program: impl Into<PathBuf>) -> Self {
        self.workers.python = Some(program.into());
        self
    }

    /// The resident memory at which a deployed worker is replaced, in bytes: 2 GiB by default. It applies on Linux.
    #[must_use]
    pub fn worker_memory(mut self, bytes: u64) -> Self {
        self.workers.memory_bytes = bytes;
        self
    }
}
