//! Starts a replica that replaces a group's lost replicas during forced recovery. It starts from the data of a local
//! replica, or empty if no replica survived. The old replica stays on disk until it is retired separately.

use super::{Hosted, Hosting, check_state_complete};
use keystead_base::clock::{ThreadKind, run_on};
use keystead_base::error::Result;
use keystead_base::types::{GroupId, ReplicaId};
use keystead_partition::{ReplicaMachine, ReplicaState};
use keystead_raft::{LogStore, only_voter};
use keystead_storage::backend::ReplicaKey;
use std::collections::BTreeMap;
use std::sync::Arc;

impl Hosting {
    /// Starts `replica` as the only voter of its group, with the state and all log entries of the replica `from`.
    /// Idempotent, so it can be repeated after a crash.
    ///
    /// # Errors
    /// Damage in the data of `from`; disk errors.
    pub async fn force_recover(
        &self,
        group: GroupId,
        from: Option<ReplicaId>,
        replica: ReplicaId,
    ) -> Result<Arc<Hosted>> {
        let _change = self.changes.begin(group).await?;
        if let Some(hosted) = self.get(group) {
            if hosted.group.replica() == replica {
                return Ok(hosted);
            }
            self.stop(group).await;
        }
        if let Some(from) = from {
            self.take_over(group, from, replica).await?;
        }
        let hosted = Arc::new(self.start(group, replica).await?);
        // A no-op if existing state was taken over.
        hosted.group.initialize(BTreeMap::from([(replica, self.parts.directory.me())])).await?;
        self.hosted.write().insert(group, hosted.clone());
        Ok(hosted)
    }

    /// Stops a group's local replica, if there is one. Its data stays on disk.
    ///
    /// # Errors
    /// `ShuttingDown`.
    pub async fn halt(&self, group: GroupId) -> Result<()> {
        let _change = self.changes.begin(group).await?;
        self.stop(group).await;
        Ok(())
    }

    /// As [`Hosting::halt`], if the replica is fenced. Waits for a start that is in flight.
    ///
    /// # Errors
    /// `ShuttingDown`.
    pub async fn halt_if_fenced(&self, group: GroupId) -> Result<()> {
        let _change = self.changes.begin(group).await?;
        if self.get(group).is_some_and(|hosted| self.parts.directory.is_fenced(group, hosted.group.replica())) {
            self.stop(group).await;
        }
        Ok(())
    }

    async fn take_over(&self, group: GroupId, from: ReplicaId, replica: ReplicaId) -> Result<()> {
        let parts = &self.parts;
        let new = LogStore::new(parts.log.register(group, replica).await?);
        if new.goes_on() {
            return Ok(());
        }
        // Look the log up instead of registering it: a retired or unknown replica must not pass for an empty one.
        let old = LogStore::new(parts.log.group(group, from)?);
        let state = self.load(ReplicaKey { group, replica: from }).await?;
        let continued = self.continue_as(ReplicaKey { group, replica }, from, &state, (&old, &new)).await;
        state.close().await;
        continued
    }

    async fn continue_as(
        &self,
        ReplicaKey { group, replica }: ReplicaKey,
        from: ReplicaId,
        state: &Arc<ReplicaState>,
        (old, new): (&LogStore, &LogStore),
    ) -> Result<()> {
        let parts = &self.parts;
        check_state_complete(old.log(), state)?;
        let Some(last) = old.apply_all(&ReplicaMachine(state.clone())).await? else { return Ok(()) };
        if !state.may_serve() {
            tracing::warn!(%group, from, "the surviving replica had not caught up after a snapshot: its rows are from different points in time");
        }
        let members = only_voter(Some(last), replica, parts.directory.me())?;
        let written = state.clone();
        let write = move || written.write_as(ReplicaKey { group, replica }, members);
        run_on(&parts.ports.threads, ThreadKind::Backend, write).await??;
        new.go_on_behind(old, last).await?;
        tracing::warn!(%group, from, replica, index = last.index, "force-recovered a group from the local replica");
        Ok(())
    }
}
