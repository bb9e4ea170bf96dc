//! What tables of the grid need from the peer.

use crate::session::{AppFunctions, Error, Result};
use keystead_sql_streaming::tables::secrets::Origin;
use keystead_stream::{KeyFormat, MapCodec};
use serde_json::Value as Json;

/// What definitions need, besides what rows do.
#[async_trait::async_trait]
pub trait Store: keystead_sql_tables::Store {
    /// The state of a pipeline, as of that moment.
    fn state_of(&self, job: &str) -> Option<&'static str>;
    /// Whether a map exists, as of the last [`Host::objects`](crate::session::Host::objects).
    fn has_map(&self, map: &str) -> bool;

    /// The functions of workers, as of the same moment.
    fn functions(&self) -> AppFunctions;

    /// Gives a function a further name, or removes that name.
    async fn name_function(&self, name: &str, function: Option<&str>) -> Result<()>;

    /// The secrets as of the same moment, each with its origin unless that is its value.
    fn secrets(&self) -> std::collections::BTreeMap<String, Option<Origin>>;
    /// Sets or deletes a secret, provided that it still `exists` or not.
    async fn replace_secret(&self, name: &str, exists: bool, new: Option<&Origin>) -> Result<()>;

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
    /// Gives a job other arguments for the same stages, if it still has the `old` ones. If it has failed, it runs again.
    async fn amend_job(&self, name: &str, old: &Json, new: &Json) -> Result<()>;
    /// Replaces definitions together, each by its name, its old text and its new one.
    async fn replace_objects(&self, changes: &[(&str, Option<&str>, Option<&str>)]) -> Result<()>;
    /// Creates a map unless it exists.
    async fn create_map(&self, map: &str, formats: (KeyFormat, MapCodec)) -> Result<()>;

    /// Creates a table's definition and its map together, or only the map. Neither may exist.
    async fn create_table(
        &self,
        name: &str,
        definition: Option<&str>,
        formats: (KeyFormat, MapCodec),
        ttl_ms: u64,
    ) -> Result<()>;

    /// Gives a map the entries of a Redis stream: those that it has, and from then on each new one.
    async fn mirror(&self, map: &str, stream: &str) -> Result<()>;

    /// Deletes all entries.
    async fn clear(&self, map: &str) -> Result<()>;

    /// Waits until a job, or every job, has processed the earlier writes. Returns those that are not running.
    async fn flush(&self, job: Option<&str>) -> Result<Vec<(String, Error)>>;
}
