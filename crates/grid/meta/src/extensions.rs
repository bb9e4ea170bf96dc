//! The part of the metadata view that may grow.

use super::access::Users;
use super::catalog::Catalog;
use super::pipelines::Pipelines;
use keystead_base::error::Result;

/// The rows that have no [`MetaKey`](super::MetaKey). That enum and [`MetaView`](super::MetaView) are released and
/// exhaustive, so a new kind of row gets a field here.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct Extensions {
    pub pipelines: Pipelines,
    /// The tables and views of SQL.
    pub catalog: Catalog,
    pub apps: crate::apps::Apps,
    pub secrets: crate::secrets::Secrets,
    pub(super) users: Users,
    pub(super) partitions: crate::partitions::Table,
}

impl Extensions {
    /// Applies a row to the part that it belongs to. Rows of unknown kinds are ignored.
    pub(super) fn set(&mut self, key: &str, revision: u64, bytes: Option<&[u8]>) -> Result<()> {
        self.pipelines.set(key, revision, bytes)?;
        self.partitions.set(key, revision, bytes)?;
        self.apps.set(key, revision, bytes)?;
        self.secrets.set(key, revision, bytes)?;
        self.users.set(key, revision, bytes);
        self.catalog.set(key, revision, bytes)
    }
}
