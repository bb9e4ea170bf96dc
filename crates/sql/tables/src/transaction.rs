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

    /// Whether there is anything to commit.
    fn has_writes(&self) -> bool;

    /// How far its writes have come.
    fn position(&self) -> usize;

    /// Undoes the writes after a position.
    fn roll_back_to(&self, position: usize);

    /// Forgets a map that its session is about to drop.
    fn forget(&self, map: &str);

    /// A handle whose scans do not show later writes.
    fn frozen(&self) -> Arc<dyn Transaction>;

    /// Notes the scan of a partition. Returns its entries, unless its leader's newest will do.
    async fn scan(&self, map: &str, partition: crate::store::Slots) -> Result<Option<Pages>>;

    /// Deletes all entries of a map.
    async fn clear(&self, map: &str) -> Result<()>;

    /// Commits its writes, if what it has read is unchanged. This ends it.
    async fn commit(&self) -> Result<()>;
}
