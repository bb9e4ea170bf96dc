//! A node's supervisor: finds or bootstraps the grid, starts all background tasks, replaces damaged replicas, and keeps
//! the node's member row up to date.

use super::catching_up::CatchingUp;
use super::node::Node;
use crate::control::drops::Drops;
use crate::control::reconcile::Reconciler;
use crate::control::repartition::Repartitioner;
use keystead_base::clock;
use keystead_base::error::{Code, Error, Result};
use keystead_base::types::{GroupId, ReplicaId};
use keystead_meta::{self as meta, MemberRow};
use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

/// Interval and batch size for contacting members that gossip has not found.
const SEEK_EVERY: Duration = Duration::from_secs(1);
const SEEK_BATCH: usize = 8;

impl Node {
    /// Enters the grid, then starts all background tasks.
    pub(crate) async fn supervise(self: Arc<Self>) {
        // First, because no executor runs until the clocks have been compared.
        let watch = self.clock_watch.clone();
        self.keep(clock::spawn(async move { watch.work().await }));
        if let Err(error) = self.enter_grid().await {
            return self.fail(error);
        }
        let (meta_store, reconciler) = (self.meta_store.clone(), self.reconciler());
        let (housekeeper, hosting, starter) = (self.housekeeper.clone(), self.clone(), self.clone());
        let (member, seeds) = (self.clone(), self.bootstrap.clone());
        let housekeeping = self.clone();
        let replicated_maps = self.replicated_maps.clone();
        let (removal, seeker) = (self.clone(), self.clone());
        self.keep(clock::spawn(async move { removal.watch_removal().await }));
        self.keep(clock::spawn(async move { meta_store.follow().await }));
        self.keep(clock::spawn(async move { replicated_maps.work().await }));
        self.keep(clock::spawn(async move { hosting.start_replicas().await }));
        let cleanup = self.hosting.clone();
        self.keep(clock::spawn(async move { cleanup.remove_retired_states().await }));
        self.keep(clock::spawn(async move { reconciler.work().await }));
        self.keep(clock::spawn(async move { member.update_member_row().await }));
        self.keep(clock::spawn(async move { seeker.seek_members().await }));
        self.keep(clock::spawn(async move { starter.replace_damaged().await }));
        self.keep(clock::spawn(async move {
            let why = housekeeper.work().await;
            housekeeping.fail(Error::new(Code::DiskFailed, why));
        }));
        let ticking = self.hosting.clone();
        self.keep(clock::spawn(async move { ticking.run_ticks().await }));
        let elections = self.elections.clone();
        self.keep(clock::spawn(async move { elections.work().await }));
        let doctor = self.doctor.clone();
        self.keep(clock::spawn(async move { doctor.work().await }));
        let parking = self.parking.clone();
        self.keep(clock::spawn(async move { parking.work().await }));
        let recover = self.recover.clone();
        self.keep(clock::spawn(async move { recover.absence.watch().await }));
        let recover = self.recover.clone();
        self.keep(clock::spawn(async move {
            let ended = recover.resume_forced_recovery().await;
            if let Err(error) = ended.and(recover.retire_old_meta().await) {
                tracing::error!(%error, "could not finish the meta group's forced recovery or retire its old local replica");
            }
        }));
        let catching_up = CatchingUp {
            directory: self.directory.clone(),
            hosting: self.hosting.clone(),
            status: self.status.clone(),
        };
        self.keep(clock::spawn(async move { catching_up.work().await }));
        let pipelines = self.pipelines.clone();
        self.keep(clock::spawn(async move { pipelines.work().await }));
        let repartitioner = Arc::new(Repartitioner {
            meta_store: self.meta_store.clone(),
            movement: self.movement.clone(),
            status: self.status.clone(),
            stats: self.repartitions.clone(),
        });
        self.keep(clock::spawn(repartitioner.work()));
        let drops = self.drops();
        self.keep(clock::spawn(async move { drops.work().await }));
        let status = self.status.clone();
        self.keep(clock::spawn(async move { status.follow_leaders().await }));
        let guarded = self.clone();
        self.keep(clock::spawn(async move { guarded.fail(guarded.guard_against_rollback().await) }));
        let forgetting = self.clone();
        self.keep(clock::spawn(async move { forgetting.forget_former_members().await }));
        let checked = self.clone();
        self.keep(clock::spawn(async move {
            let error = seeds.check_membership().await;
            checked.fail(error);
        }));
    }

    /// The component that drops maps and deletes their entries.
    pub(crate) fn drops(&self) -> Drops {
        Drops {
            directory: self.directory.clone(),
            hosting: self.hosting.clone(),
            router: self.router.clone(),
            meta_store: self.meta_store.clone(),
        }
    }

    fn reconciler(&self) -> Reconciler {
        Reconciler {
            bootstrap: self.bootstrap.clone(),
            directory: self.directory.clone(),
            hosting: self.hosting.clone(),
            meta_store: self.meta_store.clone(),
            movement: self.movement.clone(),
            changing: Default::default(),
            marked: Default::default(),
            silent: Default::default(),
        }
    }

    /// Finds, joins or bootstraps a grid, and starts the meta group replica.
    async fn enter_grid(&self) -> Result<()> {
        let record = self.bootstrap.find_grid().await?;
        if let Some(gossip) = self.directory.gossip() {
            gossip.announce_grid(Some(record.grid)).await;
        }
        let identity = self.directory.identity();
        if identity.founds_anew.is_some() || identity.promise.is_some() {
            self.directory.set_tried_meta();
        }
        if let Some(begun) = &identity.founds_anew {
            return self.hosting.force_recover(GroupId::META, Some(begun.from), begun.to).await.map(drop);
        }
        if identity.promise.is_some() {
            return self.recover.join_recovered_meta().await;
        }
        let bootstrap_replica = identity.bootstrap_replica();
        let Some(mut replica) = identity.meta_replica.or(bootstrap_replica) else {
            return Err(Error::internal("the member has neither bootstrapped nor joined the grid"));
        };
        if self.directory.is_fenced(GroupId::META, replica) {
            // The rebuild gets it a new id.
            self.directory.set_tried_meta();
            return Ok(());
        }
        let key = (GroupId::META, replica);
        let unusable = self.recovery.damaged.contains(&key) || self.recovery.tombstoned.contains(&key);
        let started = match unusable {
            true => Err(Error::new(Code::CorruptLog, "the log of the meta group's replica is damaged")),
            false => self.hosting.ensure(GroupId::META, replica).await,
        };
        self.directory.set_tried_meta();
        let myself = &self.bootstrap.settings.address;
        let is_alone = record.founders.len() == 1 && self.settings.seeds.iter().all(|seed| seed == myself);
        let meta = match started {
            Err(error) if is_alone => {
                return Err(self.only_replica_error("the meta group", replica, &error));
            }
            Err(error) if matches!(error.code, Code::CorruptLog | Code::CorruptRow) => {
                tracing::warn!(replica, %error, "this peer's replica of the meta group is replaced under a new id");
                self.hosting.retire_id(GroupId::META, replica).await?;
                self.bootstrap.replace_meta_replica(replica).await?;
                let new = self.directory.identity().meta_replica;
                replica = new.ok_or_else(|| Error::internal("the replacement replica has no id"))?;
                self.hosting.ensure(GroupId::META, replica).await?
            }
            started => started?,
        };
        // Do not initialize the group under an id that has just replaced the bootstrap replica's.
        if bootstrap_replica == Some(1) && replica == 1 {
            let founders = record.founders.iter().map(|founder| founder.node);
            meta.group.initialize((1..).zip(founders).collect()).await?;
        }
        Ok(())
    }

    /// Updates this node's member row: name, address, zone, weight and incarnation.
    async fn update_member_row(&self) {
        let settings = &self.bootstrap.settings;
        let mut view = self.directory.watch_view();
        if view.wait_for(|view| view.grid.is_some()).await.is_err() {
            return;
        }
        let incarnation = self.directory.identity().incarnation;
        let row = MemberRow {
            node: self.id(),
            name: settings.name.clone(),
            address: settings.address.clone(),
            zone: settings.zone.clone(),
            weight: settings.weight,
            incarnation,
            since: self.router.time().ms(),
            intent: Default::default(),
            tasks: self.settings.tasks.clone(),
            extra: self.pipelines.capabilities().to_extra().into_iter().chain(self.access.member_fields()).collect(),
        };
        let report = |view: &meta::MetaView| {
            // The row may be the last evidence of a start that this directory does not know.
            self.hosting.parts.gate.judge(view.member(row.node).map(|known| (known.incarnation, 0)))?;
            Ok(((), meta::member_change(view, &row)?))
        };
        while let Err(error) = self.meta_store.change(report).await {
            if error.code == Code::MemberRemoved {
                return self.fail(error);
            }
            tracing::debug!(%error, "could not write this peer's member row; retrying");
            clock::sleep(Duration::from_millis(500)).await;
        }
    }

    /// Contacts members that gossip has not found at their addresses in the metadata, because all peers in the seed
    /// list may have left.
    async fn seek_members(&self) {
        for turn in 0..usize::MAX {
            clock::sleep(SEEK_EVERY).await;
            let Some(gossip) = self.directory.gossip() else { continue };
            let view = self.directory.view();
            let unseen = view.members.values().filter(|member| !self.directory.is_alive(member.row.node));
            let mut members: Vec<&str> = unseen.map(|member| &*member.row.address).collect();
            let first = turn * SEEK_BATCH % members.len().max(1);
            members.rotate_left(first);
            for address in members.into_iter().take(SEEK_BATCH) {
                gossip.seek(address).await;
            }
        }
    }

    /// Waits until the metadata lists this node as removed, then stops the node.
    async fn watch_removal(&self) {
        let mut view = self.directory.watch_view();
        if view.wait_for(|view| view.removed.contains_key(&self.id())).await.is_ok() {
            let what = "this peer was removed from the grid; its replicas have moved to other peers";
            self.fail(Error::new(Code::MemberRemoved, what).at(&*self.settings.name));
        }
    }

    /// Retires the ids of replicas with damaged logs and obtains replacement ids.
    async fn replace_damaged(&self) {
        let mut view = self.directory.watch_view();
        if view.wait_for(|view| view.grid.is_some()).await.is_err() {
            return;
        }
        // Ids retired in an earlier incarnation may still be waiting for their replacement.
        let retired = self.log.tombstones();
        let waiting: Vec<_> = self.directory.view().held_by(self.id()).filter(|key| retired.contains(key)).collect();
        let lost: BTreeSet<_> = self.recovery.damaged.iter().copied().chain(waiting).collect();
        for (group, replica) in lost.into_iter().filter(|(group, _)| *group != GroupId::META) {
            tracing::warn!(%group, replica, "a replica's log is damaged; it is replaced under a new id");
            let error = Error::new(Code::CorruptLog, "the replica's log is damaged");
            self.replace(group, replica, &error).await;
        }
    }

    /// The error for damage to a group's only replica. Retiring that replica would repair nothing, so the peer stops
    /// and leaves every file untouched.
    fn only_replica_error(&self, of: &str, replica: ReplicaId, error: &Error) -> Error {
        // A full disk or a newer format is not damage and has its own remedy.
        if !matches!(error.code, Code::CorruptLog | Code::CorruptRow) {
            return error.clone();
        }
        let place = if error.place.is_empty() { String::new() } else { format!(" ({})", error.place) };
        let what = format!("{}{place}, and this peer has the only copy of {of} (replica {replica})", error.what);
        let remedy = "restore the data directory from a backup, or start with an empty one and lose its data";
        Error::new(Code::CorruptLog, what).at(self.settings.data.display().to_string()).remedy(remedy)
    }

    /// Retires a lost replica's id and obtains a replacement id. Retries until it succeeds.
    pub(crate) async fn replace(&self, group: GroupId, replica: ReplicaId, why: &Error) {
        if self.directory.view().replicas(group).iter().all(|(held, _)| *held == replica) {
            let of =
                group.partition().map_or("the meta group".to_owned(), |partition| format!("partition {partition}"));
            return self.fail(self.only_replica_error(&of, replica, why));
        }
        loop {
            let retired = self.hosting.retire_id(group, replica).await;
            let replaced = self.meta_store.change(|view| {
                let replacement = meta::replacement(view, group, replica)?;
                Ok(((), replacement.map(|replacement| replacement.changes).unwrap_or_default()))
            });
            match retired.and(replaced.await) {
                Ok(()) => return,
                Err(error) => {
                    tracing::warn!(%group, %error, "a damaged replica could not be replaced yet");
                    clock::sleep(Duration::from_secs(1)).await;
                }
            }
        }
    }
}
