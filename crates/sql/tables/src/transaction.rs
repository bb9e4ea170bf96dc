//! What a block's statements read and write through, in place of the store.

use crate::store::{Entry, RowStore};
use futures::stream::BoxStream;
use keystead_stream::Result;
use std::sync::Arc;

/// Entries of a map.
pub type Pages = BoxStream<'static, Result<Vec<Entry>>>;

/// It buffers its writes, shows them to its own reads, and notes what those have found. It holds no lock.
#[async_trait::async_trait]
pub trait Transaction: RowStore {
    /// From now on it reads from one snapshot.
    fn use_snapshot(&self);

    /// Notes what 0.1.1 did not have: a table without a connector, or any write but a plain `INSERT`.
    fn make_strict(&self);

    /// Unless it is strict, it refuses nothing that 0.1.1 took: its reads cause no conflict unless they come from a
    /// snapshot, and an error does not end it.
    fn is_strict(&self) -> bool;

    /// Whether there is anything to commit.
    fn has_writes(&self) -> bool;

    /// How far its writes have come.
    fn position(&self) -> usize;

    /// Undoes the writes after a position. Returns false if some of them are committed.
    fn roll_back_to(&self, position: usize) -> bool;

    /// Forgets a map that its session is about to drop.
    fn forget(&self, map: &str);

    /// A handle whose scans do not show later writes.
    fn frozen(&self) -> Arc<dyn Transaction>;

    /// Notes the scan of a partition. Returns its entries, unless its leader's newest will do.
    async fn scan(&self, map: &str, partition: crate::store::Slots) -> Result<Option<Pages>>;

    /// Deletes all entries of a map.
    async fn clear(&self, map: &str) -> Result<()>;

    /// Commits the writes so far, if what it has read is unchanged. Afterwards it has none.
    async fn commit(&self) -> Result<()>;
}
