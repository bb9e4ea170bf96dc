//! The option `redis.prefix` of a materialized view. A job of its own follows the view and writes the hashes, so they
//! outlast a replacement, and queries never read Redis keys.

use crate::session::objects::Objects;
use crate::session::{Error, Result, Role, Session};
use keystead_connectors::sql::Table;

const MAX_PREFIX_BYTES: usize = 256;

pub(in crate::session) fn job_of_hashes(view: &str) -> String {
    format!("hashes-{view}")
}

impl Objects {
    pub(in crate::session) fn prefix_of(&self, view: &str) -> Result<Option<String>> {
        Ok(self.stored(view)?.and_then(|stored| stored.redis_prefix))
    }

    pub(in crate::session) fn check_prefix(&self, view: &Table, prefix: Option<&str>) -> Result<()> {
        if let Some(old) = self.prefix_of(&view.name)?.filter(|old| Some(old.as_str()) != prefix) {
            let cause = format!("{} is written as hashes under {old:?}", view.name);
            return Err(Error::invalid(cause, "repeat its option 'redis.prefix', or drop the view first"));
        }
        let Some(prefix) = prefix else { return Ok(()) };
        if !(1..=MAX_PREFIX_BYTES).contains(&prefix.len()) {
            return Err(Error::invalid(
                format!("'redis.prefix' has 1 to {MAX_PREFIX_BYTES} bytes"),
                "use one such as 'card:'",
            ));
        } else if view.primary_key.is_empty() || view.primary_key.iter().any(|at| view.columns[*at].ty.is_nested()) {
            let remedy = "select the columns of GROUP BY, or the primary key of its table";
            return Err(Error::invalid("a view with 'redis.prefix' needs a key of scalar columns", remedy));
        }
        // The hash of an old key could be deleted after that of a new one with the same text was written.
        let key = |table: &Table| Vec::from_iter(table.primary_key.iter().map(|at| table.columns[*at].ty.clone()));
        if self.prefix_of(&view.name)?.is_some()
            && self.results.get(&view.name).is_some_and(|old| key(old) != key(view))
        {
            return Err(Error::invalid(
                "the key of a view with 'redis.prefix' must keep its types",
                "drop the view first",
            ));
        }
        for other in self.results.keys().filter(|other| **other != view.name) {
            if let Some(taken) = self.prefix_of(other)?.filter(|it| it.starts_with(prefix) || prefix.starts_with(it)) {
                return Err(Error::invalid(
                    format!("the view {other} has the prefix {taken:?}"),
                    "choose one that does not overlap it",
                ));
            }
        }
        Ok(())
    }
}

impl Session {
    /// Deletes the hashes of a view whose job has been cancelled. They stay if their own job is not running.
    pub(in crate::session) async fn drop_hashes(&self, view: &str) -> Result<()> {
        let (host, job) = (&self.shared.host, job_of_hashes(view));
        if !host.followers(view).contains(&job) {
            return Ok(());
        }
        // A cancelled job may commit one more step.
        for _ in 0..2 {
            host.store(Role::Admin, view)?.clear(view).await?;
            host.flush(Some(&job)).await?;
        }
        host.remove(&job, false).await.map(drop)
    }
}
