//! Forced recovery of the meta group by the survivor with the most advanced replica, and how the other survivors rejoin
//! it.
//!
//! All other survivors first persist a promise to keep their old replicas stopped, because those could otherwise form a
//! quorum with returning peers. The recovering peer then persists the start of the recovery. That is the point of no
//! return: all later steps are retried until they complete.

use super::messages::PromiseRequest;
use super::{RETRY_BACKOFF, Recover};
use crate::cluster::identity::{ForcedRecovery, Promise};
use crate::cluster::wire;
use crate::cluster::wire::kind;
use futures::TryFutureExt;
use keystead_base::clock;
use keystead_base::error::{Code, Error, Result};
use keystead_base::types::{GroupId, NodeId, ReplicaId};
use keystead_meta as meta;
use keystead_net::peer::AddressBook;
use std::collections::BTreeSet;
use std::sync::Arc;

/// Number of replica ids to skip: the lost peers may have been assigned ids that no survivor knows of.
const SKIPPED_IDS: u64 = 1_000_000;

impl Recover {
    /// Collects the other survivors' promises and starts the forced recovery.
    pub(super) async fn force_recover_meta(
        &self,
        from: ReplicaId,
        highest: ReplicaId,
        survivors: BTreeSet<NodeId>,
    ) -> Result<()> {
        let me = self.directory.me();
        let mut promised = BTreeSet::new();
        while promised.len() + 1 < survivors.len() {
            let before = promised.len();
            let mut refused = None;
            for node in survivors.iter().copied().filter(|node| *node != me) {
                let address = self.directory.address_of(me).unwrap_or_default();
                let ask = PromiseRequest { to: me, address, survivors: survivors.clone(), promised: promised.clone() };
                match self.call(node, kind::PROMISE, wire::encode(&ask)?).await {
                    Ok(_) => drop(promised.insert(node)),
                    Err(error) => refused = refused.or(Some(error)),
                }
            }
            // Retry while rounds make progress: a peer that promised another can switch once that other peer has
            // promised this one.
            if let Some(error) = refused.filter(|_| promised.len() == before) {
                return Err(error);
            }
        }
        let begin = ForcedRecovery { from, to: highest + SKIPPED_IDS, survivors: survivors.clone() };
        let begin = self.bootstrap.change_identity(|identity| {
            if let Some(promise) =
                identity.promise.as_ref().filter(|promise| !may_break(promise, &survivors, &promised))
            {
                return Err(busy(promise.to));
            }
            identity.promise = None;
            // A recovery that has started keeps its parameters.
            identity.founds_anew.get_or_insert(begin);
            Ok(true)
        });
        begin.await?;
        tracing::warn!(
            ?survivors,
            "force-recovering the meta group on this peer; all members except the survivors are removed from the grid"
        );
        self.resume_forced_recovery().await
    }

    /// Completes a forced recovery that this node started, in this incarnation or an earlier one.
    ///
    /// # Errors
    /// Damage in the surviving replica; disk errors.
    pub(crate) async fn resume_forced_recovery(&self) -> Result<()> {
        let Some(begun) = self.directory.identity().founds_anew else { return Ok(()) };
        self.hosting.force_recover(GroupId::META, Some(begun.from), begun.to).await?;
        let me = self.directory.me();
        let plan =
            |view: &meta::MetaView| Ok(((), meta::force_recovered_meta(view, (begun.to, me), &begun.survivors)?));
        while let Err(error) = self.meta_store.change(plan).await {
            tracing::debug!(%error, "the new meta group is not available yet");
            clock::sleep(RETRY_BACKOFF).await;
        }
        let ended = self.bootstrap.change_identity(|identity| {
            identity.meta_replica = Some(begun.to);
            identity.founds_anew = None;
            Ok(true)
        });
        ended.await?;
        tracing::info!(replica = begun.to, "the meta group is available again");
        self.retire_old_meta().await
    }

    /// Retires this node's former meta group replicas, once the current one has caught up.
    ///
    /// # Errors
    /// Disk errors.
    pub(crate) async fn retire_old_meta(&self) -> Result<()> {
        let Some(present) = self.hosting.get(GroupId::META).map(|meta| meta.group.replica()) else { return Ok(()) };
        let is_old = |(group, replica): &(GroupId, ReplicaId)| *group == GroupId::META && *replica != present;
        let old: Vec<_> = self.hosting.parts.log.replicas().into_iter().filter(is_old).collect();
        if old.is_empty() {
            return Ok(());
        }
        while let Err(error) = self.meta_store.catch_up().await {
            tracing::debug!(%error, "the new replica of the meta group has not caught up yet");
            clock::sleep(RETRY_BACKOFF).await;
        }
        for (group, replica) in old {
            self.hosting.retire_id(group, replica).await?;
        }
        Ok(())
    }

    /// Persists a promise to keep the local meta group replica stopped, and stops it.
    ///
    /// # Errors
    /// `NotReady` if this node has made that promise to another peer, or is force-recovering the group itself.
    pub(crate) async fn promise(self: &Arc<Self>, ask: PromiseRequest) -> Result<()> {
        let promise = Promise { to: ask.to, address: ask.address, survivors: ask.survivors };
        let me = self.directory.me();
        let mut is_new = false;
        let promised = self.bootstrap.change_identity(|identity| {
            if identity.founds_anew.is_some() {
                return Err(busy(me));
            }
            match &identity.promise {
                Some(given) if given.to == promise.to => return Ok(false),
                Some(given) if !may_break(given, &promise.survivors, &ask.promised) => return Err(busy(given.to)),
                _ => {}
            }
            identity.promise = Some(promise);
            is_new = true;
            Ok(true)
        });
        promised.await?;
        if !is_new {
            return Ok(());
        }
        self.hosting.halt(GroupId::META).await?;
        let recovery = self.clone();
        clock::spawn(async move {
            let placed = recovery.join_recovered_meta().await;
            if let Err(error) = futures::future::ready(placed).and_then(|()| recovery.retire_old_meta()).await {
                tracing::error!(%error, "this peer could not join the new meta group; restart it");
            }
        });
        Ok(())
    }

    /// Waits for a replica id in the meta group that another peer force-recovers, and starts that replica. The old
    /// replica's data stays on disk for now.
    ///
    /// # Errors
    /// Disk errors.
    pub(crate) async fn join_recovered_meta(&self) -> Result<()> {
        let welcome = loop {
            let identity = self.directory.identity();
            let lost = identity.meta_replica.or_else(|| identity.bootstrap_replica());
            let Some(promise) = identity.promise else { return Ok(()) };
            let address = self.directory.address_of(promise.to).unwrap_or(promise.address);
            match self.bootstrap.request_join(&address, lost).await {
                Ok(welcome) => break welcome,
                Err(error) => tracing::debug!(%error, address, "no replica id in the new meta group yet"),
            }
            clock::sleep(RETRY_BACKOFF).await;
        };
        self.hosting.ensure(GroupId::META, welcome.meta_replica).await?;
        let placed = self.bootstrap.change_identity(|identity| {
            identity.meta_replica = Some(welcome.meta_replica);
            identity.promise = None;
            Ok(true)
        });
        placed.await
    }
}

/// Whether the peer that received a promise can no longer start a recovery: it is lost, or has itself promised another
/// peer.
fn may_break(given: &Promise, survivors: &BTreeSet<NodeId>, promised: &BTreeSet<NodeId>) -> bool {
    !survivors.contains(&given.to) || promised.contains(&given.to)
}

fn busy(with: NodeId) -> Error {
    Error::new(Code::NotReady, format!("the meta group is being force-recovered by node {with}"))
        .remedy("run `keystead recover` again in a moment")
}
