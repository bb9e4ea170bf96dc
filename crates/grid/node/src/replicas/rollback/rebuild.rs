//! Fences the replicas of a directory that went back in time, and replaces them under new ids.
//!
//! A fenced replica is stopped, and deleted only after its group has shown a quorum without it. Otherwise it stays on
//! disk, where `keystead recover` can use it.

use super::history::{Fence, Sighting};
use super::witness;
use crate::cluster::identity::Identity;
use crate::lifecycle::node::Node;
use futures::StreamExt;
use keystead_base::clock::{self, Instant};
use keystead_base::error::{Code, Error, Result};
use keystead_base::types::{GroupId, NodeId, Op, ReplicaId, Request, Slot};
use keystead_meta as meta;
use std::collections::BTreeSet;
use std::time::Duration;

/// Between two rounds of questions to other members.
const ASK_EVERY: Duration = Duration::from_secs(2);
/// Between two attempts at replacing fenced replicas.
const RETRY: Duration = Duration::from_millis(250);
/// Between two warnings that the rebuild cannot proceed.
const WARN_EVERY: Duration = Duration::from_secs(30);
/// How long a partition may take to show that it has a quorum.
const QUORUM_TIMEOUT: Duration = Duration::from_secs(2);
/// The number of partitions whose quorum is queried concurrently.
const AT_ONCE: usize = 64;

impl Node {
    /// Watches for evidence that the directory is an older copy, and rebuilds its replicas if so. Returns the error
    /// that ends the peer.
    pub(crate) async fn guard_against_rollback(&self) -> Error {
        let alarm = &self.hosting.parts.gate.alarm;
        let mut alarms = alarm.subscribe();
        loop {
            let raised = async { alarms.wait_for(Option::is_some).await.ok().and_then(|sighting| *sighting) };
            let work = async {
                self.rebuild().await;
                self.keep_asking().await;
            };
            let sighting = tokio::select! {
                biased;
                sighting = raised => sighting,
                () = work => None,
            };
            if let Some(sighting) = sighting
                && let Err(error) = self.fence_replicas(sighting).await
            {
                return error;
            }
            alarm.send_replace(None);
        }
    }

    /// Asks the members that have not been asked yet, and one more in turn: a copy may have been started while this
    /// peer was unreachable.
    async fn keep_asking(&self) {
        let gate = &self.hosting.parts.gate;
        for turn in 0..usize::MAX {
            clock::sleep(ASK_EVERY).await;
            let (view, live) = (self.directory.view(), self.directory.live());
            let is_other = |node: &NodeId| *node != self.id() && live.contains_key(node);
            let others: Vec<NodeId> = view.members.keys().copied().filter(is_other).collect();
            let is_due = |(at, node): &(usize, &NodeId)| *at == turn % others.len() || !gate.is_confirmed_by(**node);
            let asked: Vec<_> = others.iter().enumerate().filter(is_due).map(|(_, node)| gate.ask(*node)).collect();
            futures::future::join_all(asked).await;
        }
    }

    async fn fence_replicas(&self, sighting: Sighting) -> Result<()> {
        let (foreign, _) = sighting;
        let is_superseded = foreign > self.directory.greeting().incarnation;
        let fenced = self.bootstrap.change_identity(|identity| {
            // An answer that was in flight during the last fence is about a loss that has been handled.
            let lacks = identity.history.lacks(sighting);
            if lacks {
                witness::fence(identity, foreign);
            }
            Ok(lacks)
        });
        fenced.await?;
        if is_superseded {
            let what = "another copy of this data directory has been started since this peer was";
            return Err(Error::new(Code::DataDirBusy, what)
                .at(self.settings.data.display().to_string())
                .remedy("run only one of them; start this one with an empty data directory to add it as a new peer"));
        }
        self.halt_fenced().await
    }

    async fn halt_fenced(&self) -> Result<()> {
        // By the log, so that a replica whose start is in flight is waited for.
        for (group, _) in self.log.replicas() {
            self.hosting.halt_if_fenced(group).await?;
        }
        Ok(())
    }

    /// Returns when no replica is fenced any more.
    async fn rebuild(&self) {
        let mut warned = Instant::now();
        while let Some(fence) = self.directory.history(|history| history.fence.clone()) {
            let step = match fence.below {
                None => self.replace_meta(&fence).await,
                Some(below) => self.replace_partitions(below).await,
            };
            let Err(error) = step else { continue };
            if warned.elapsed() >= WARN_EVERY {
                warned = Instant::now();
                tracing::warn!(
                    cause = %error.what,
                    "the replicas of this older copy are not rebuilt yet. Start the other peers; if they are lost or \
                     were restored too, run `keystead recover`"
                );
            }
            clock::sleep(RETRY).await;
        }
    }

    /// Gets a new id in the meta group, unless `keystead recover` has provided one.
    async fn replace_meta(&self, fence: &Fence) -> Result<()> {
        let new = match self.directory.identity().meta_replica.filter(|id| *id > fence.meta) {
            Some(new) => new,
            None => self.new_meta_id(fence).await?,
        };
        let placed = self.bootstrap.change_identity(|identity| {
            if identity.meta_replica != Some(new) {
                check_not_recovering(identity, fence)?;
            }
            identity.meta_replica = Some(new);
            identity.history.fence = Some(Fence { below: Some(new), ..fence.clone() });
            Ok(true)
        });
        placed.await
    }

    async fn new_meta_id(&self, fence: &Fence) -> Result<ReplicaId> {
        let (identity, live) = (self.directory.identity(), self.directory.live());
        check_not_recovering(&identity, fence)?;
        let grid = identity.record.as_ref().map(|record| record.grid);
        let mut last = Error::new(Code::NoMajority, "no other peer is reachable");
        for peer in live.values().filter(|peer| peer.node != identity.node && peer.grid == grid) {
            let replaced = async {
                // The id may have changed since the copy was taken, so the present one is asked for first.
                let present = self.bootstrap.request_join(&peer.address, None).await?.meta_replica;
                check_not_recovering(&self.directory.identity(), fence)?;
                self.bootstrap.request_join(&peer.address, Some(present)).await
            };
            match replaced.await {
                Ok(welcome) => return Ok(welcome.meta_replica),
                Err(error) => last = error,
            }
        }
        Err(last)
    }

    /// Replaces the fenced replicas whose partitions have a quorum, and lifts the fence when none is left.
    async fn replace_partitions(&self, below: ReplicaId) -> Result<()> {
        let identity = self.directory.identity();
        if self.hosting.get(GroupId::META).is_none() && identity.promise.is_none() && identity.founds_anew.is_none() {
            self.hosting.ensure(GroupId::META, identity.meta_replica.unwrap_or(below)).await?;
        }
        self.meta_store.catch_up().await?;
        let view = self.directory.view();
        let fenced = view.held_by(self.id()).filter(|(group, replica)| self.directory.is_fenced(*group, *replica));
        let (only, fenced): (Vec<_>, Vec<_>) =
            fenced.partition(|(group, replica)| view.replicas(*group).iter().all(|(id, _)| id == replica));
        self.keep_only_copies(only.into_iter().map(|(_, replica)| replica).collect()).await?;
        let checks: Vec<_> = fenced.into_iter().map(|(group, replica)| self.with_quorum(group, replica)).collect();
        let checked: Vec<_> = futures::stream::iter(checks).buffered(AT_ONCE).collect().await;
        for (group, replica) in checked.iter().flatten().copied() {
            let replaced = self.meta_store.change(|view| {
                let replacement = meta::replacement(view, group, replica)?;
                Ok(((), replacement.map(|replacement| replacement.changes).unwrap_or_default()))
            });
            replaced.await?;
        }
        checked.into_iter().try_for_each(|quorum| quorum.map(drop))?;
        self.recover.retire_old_meta().await?;
        // With tombstones, not even outdated metadata can start one of the old ids again.
        let view = self.directory.view();
        for (group, replica) in self.log.replicas() {
            if self.directory.is_fenced(group, replica) && view.is_given_up(group, replica) {
                self.hosting.retire(group, replica).await?;
            }
        }
        self.bootstrap.change_identity(|identity| Ok(identity.history.fence.take().is_some())).await?;
        tracing::info!("all replicas of the older copy have new ids and are catching up");
        Ok(())
    }

    async fn keep_only_copies(&self, only: BTreeSet<ReplicaId>) -> Result<()> {
        if only.is_empty() {
            return Ok(());
        }
        tracing::warn!(partitions = only.len(), "partitions without another replica continue from the older copy");
        let kept = self.bootstrap.change_identity(|identity| {
            Ok(identity.history.fence.as_mut().map(|fence| fence.kept.extend(only)).is_some())
        });
        kept.await
    }

    /// Succeeds if the partition answers a linearizable read while the replica here is stopped.
    async fn with_quorum(&self, group: GroupId, replica: ReplicaId) -> Result<(GroupId, ReplicaId)> {
        let partition = group.partition().ok_or_else(|| Error::new(Code::NotReady, "the metadata is outdated"))?;
        let first = self.directory.view().range_of(partition).map_or(Slot(0), |range| range.slots().first);
        let request = Request::new(Op::QuorumProbe { slot: first }, QUORUM_TIMEOUT);
        self.router.execute_in(group, request, None, 0, Instant::now() + QUORUM_TIMEOUT).await?;
        Ok((group, replica))
    }
}

/// `keystead recover` assigns the id in the meta group itself.
fn check_not_recovering(identity: &Identity, fence: &Fence) -> Result<()> {
    let is_assigned = identity.meta_replica.is_some_and(|id| id > fence.meta);
    match is_assigned || identity.promise.is_some() || identity.founds_anew.is_some() {
        true => Err(Error::new(Code::NotReady, "the meta group is being recovered")),
        false => Ok(()),
    }
}
