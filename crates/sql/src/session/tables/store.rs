//! What tables of the grid need from the peer.

use crate::session::{Error, Result};
use bytes::Bytes;
use keystead_sql_write::{Change, Version};
use keystead_stream::{KeyFormat, MapCodec};
use serde_json::Value as Json;

/// The [`Error::code`] of a duplicate key.
pub const UNIQUE_VIOLATION: u16 = 2010;
/// The [`Error::code`] of a statement that lost a race for a row, and may be repeated.
pub const WRITE_CONFLICT: u16 = 2005;
pub(super) const NO_SUCH_MAP: u16 = 2001;

/// A write takes effect once, also through a failover. After an error, a part of it may have taken effect.
#[async_trait::async_trait]
pub trait Store: Send + Sync {
    /// Catches up with the metadata, and returns a number that changes with it.
    async fn metadata_version(&self) -> Result<u64>;
    /// The state of a pipeline, as of that moment.
    fn state_of(&self, job: &str) -> Option<&'static str>;
    /// Whether a map exists, as of the last [`Host::objects`](crate::session::Host::objects).
    fn has_map(&self, map: &str) -> bool;

    /// The pipelines that follow a map, as of the same moment.
    fn followers(&self, map: &str) -> Vec<String>;

    /// The maps that those pipelines write.
    fn derived_maps(&self, map: &str) -> Vec<String>;
    /// Launches the job that keeps a Redis hash for each row of a view.
    async fn launch_hashes(&self, job: &str, view: &str, prefix: &str) -> Result<()>;
    /// Launches `standby`, and when it has caught up, makes it `job` and swaps their maps. Each is a name and
    /// arguments. The view's definition changes from the first to the second at that moment.
    async fn replace_view(
        &self,
        view: &str,
        job: (&str, Json),
        standby: (&str, Json),
        definitions: (&str, &str),
    ) -> Result<()>;
    /// Creates a map unless it exists.
    async fn create_map(&self, map: &str, formats: (KeyFormat, MapCodec)) -> Result<()>;

    /// Creates a table's definition and its map together. Neither may exist.
    async fn create_table(
        &self,
        name: &str,
        definition: &str,
        formats: (KeyFormat, MapCodec),
        ttl_ms: u64,
    ) -> Result<()>;

    /// The entries of these keys.
    async fn read(&self, map: &str, keys: Vec<Bytes>) -> Result<Vec<Option<Version>>>;

    /// Changes distinct entries. Returns the indexes of the changes whose conditions failed.
    async fn change(&self, map: &str, codec: MapCodec, changes: Vec<Change>) -> Result<Vec<usize>>;

    /// Appends the changes' values to a shard, in order.
    async fn append(&self, map: &str, codec: MapCodec, shard: u32, changes: Vec<Change>) -> Result<()>;

    /// Takes the next numbers of a column's sequence, and returns the first.
    async fn reserve(&self, map: &str, column: &str, count: u64) -> Result<u64>;

    /// Deletes all entries.
    async fn clear(&self, map: &str) -> Result<()>;

    /// Waits until a job, or every job, has processed the earlier writes. Returns those that are not running.
    async fn flush(&self, job: Option<&str>) -> Result<Vec<(String, Error)>>;
}
