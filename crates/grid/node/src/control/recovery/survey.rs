//! Surveys all live peers for their surviving replicas and combines the results.

use super::messages::{LostMember, LostPartition, RecoveryReport, ReplicaInventory};
use super::{Recover, Survey, partition_of};
use crate::cluster::wire;
use crate::cluster::wire::kind;
use bytes::Bytes;
use keystead_base::error::{Code, Error, Result};
use keystead_base::types::{GroupId, NodeId, ReplicaId};
use keystead_meta::{self as meta, Loss, SurvivingReplica};
use keystead_raft::{LogStore, term_of};
use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

impl Recover {
    /// This node's inventory of its replicas.
    ///
    /// # Errors
    /// If a log cannot be read.
    pub(crate) async fn inventory(&self) -> Result<ReplicaInventory> {
        let log = &self.hosting.parts.log;
        let node = self.directory.me();
        let mut remains = Vec::new();
        for (group, replica) in log.replicas() {
            let last = LogStore::new(log.group(group, replica)?).last().await?;
            let hosted = self.hosting.get(group).filter(|hosted| hosted.group.replica() == replica);
            remains.push(SurvivingReplica {
                group,
                node,
                replica,
                last: last.map(|id| (term_of(&id), id.index)),
                voters: hosted.as_ref().map(|hosted| hosted.group.voter_sets()).unwrap_or_default(),
                whole: hosted.is_none_or(|hosted| hosted.state.may_serve()),
            });
        }
        let known = remains.iter().map(|one| one.replica).chain(log.tombstones().into_iter().map(|(_, id)| id));
        let waits = self.directory.identity().promise.is_some();
        let is_fenced = |(group, replica): &(GroupId, ReplicaId)| self.directory.is_fenced(*group, *replica);
        let fenced = log.replicas().into_iter().filter(is_fenced).map(|(_, replica)| replica).collect();
        let view = self.directory.view();
        let mut held = view.held_by(node).filter(|held| !is_fenced(held));
        let missing = held.any(|(group, _)| self.hosting.get(group).is_none() && !(waits && group == GroupId::META));
        let starts = missing || !waits && !self.directory.has_tried_meta();
        let has_users = self.access.has_sign_of_users();
        let is_without_data = self.directory.is_without_data();
        Ok(ReplicaInventory { highest: known.max().unwrap_or(0), starts, remains, fenced, has_users, is_without_data })
    }

    /// Collects the inventories of all live peers. All must respond, because any of them may hold data that appears to
    /// be lost.
    async fn collect_inventories(&self) -> Result<BTreeMap<NodeId, ReplicaInventory>> {
        let (me, own, view) = (self.directory.me(), self.directory.record(), self.directory.view());
        let grid = own.ok_or_else(|| Error::new(Code::NotReady, "this peer has no grid yet"))?.grid;
        let live = self.directory.live();
        let belongs = |node: &NodeId| {
            let removed = view.removed.contains_key(node);
            *node != me && !removed && live.get(node).is_some_and(|peer| peer.grid == Some(grid))
        };
        let others: Vec<NodeId> = live.keys().copied().filter(belongs).collect();
        let asked = others.into_iter().map(|node| async move {
            let answer = self.call(node, kind::INVENTORY, Bytes::new()).await;
            let inventory = answer.and_then(|answer| wire::decode::<ReplicaInventory>(&answer));
            inventory.map(|inventory| (node, inventory)).map_err(|error| {
                let what = format!(
                    "{} is alive but did not report its replicas: {}",
                    self.directory.name_of(node),
                    error.what
                );
                Error::new(Code::NotReady, what)
            })
        });
        let mut inventories: BTreeMap<NodeId, ReplicaInventory> =
            futures::future::try_join_all(asked).await?.into_iter().collect();
        // A peer without metadata admits anyone to `recover`, which only a grid without users may do.
        if let Some((node, _)) = inventories.iter().find(|(_, inventory)| inventory.has_users)
            && !self.access.has_sign_of_users()
        {
            let remedy = format!("run the command against {}", self.directory.name_of(*node));
            return Err(
                Error::new(Code::NotReady, "the grid has users, and this peer does not know them").remedy(remedy)
            );
        }
        inventories.insert(me, self.inventory().await?);
        Ok(inventories)
    }

    /// Determines what is lost and what a forced recovery would do.
    pub(super) async fn survey_grid(&self) -> Result<Survey> {
        if self.directory.is_without_data() {
            let error = Error::new(Code::InvalidRequest, "a peer without data cannot recover a grid");
            return Err(error.remedy("run the command against a peer with data"));
        }
        let mut inventories = self.collect_inventories().await?;
        let responding: BTreeSet<NodeId> = inventories.keys().copied().collect();
        let highest = inventories.values().map(|inventory| inventory.highest).max().unwrap_or(0);
        // What they hold is erased at their next start, so nothing may continue from it or be placed there.
        inventories.retain(|_, inventory| !inventory.is_without_data);
        let view = self.directory.view();
        let remains: Vec<SurvivingReplica> =
            inventories.values().flat_map(|inventory| inventory.remains.clone()).collect();
        let mut groups: BTreeSet<GroupId> = view.ranges().iter().map(|range| range.id.group()).collect();
        groups.insert(GroupId::META);
        // A group that is already being force-recovered on a live peer no longer counts as lost.
        let begins = |group: &GroupId| {
            let row = view.placement_of(*group).filter(|row| row.founded_from.is_some());
            row.and_then(|row| row.replicas.first()).is_some_and(|(_, node)| inventories.contains_key(node))
        };
        let begun = groups.iter().filter(|group| begins(group)).count() as u32;
        groups.retain(|group| !begins(group));
        let fenced = inventories.values().flat_map(|inventory| inventory.fenced.iter().copied()).collect();
        let mut lost = meta::losses_without(groups, &remains, &fenced);
        let recovering = self.directory.identity().founds_anew.is_some();
        let meta = lost.iter().position(|loss| loss.group == GroupId::META).map(|at| lost.remove(at));
        let meta = meta.filter(|_| !recovering);
        let survivors: BTreeSet<NodeId> = inventories.keys().copied().collect();
        let members = self.lost_members(meta.as_ref(), &lost, &responding);
        let report = RecoveryReport {
            meta_lost: meta.is_some(),
            meta_best: meta.as_ref().and_then(|loss| loss.best.as_ref()).map(|best| self.directory.name_of(best.node)),
            partitions: lost.iter().map(|loss| self.partition(loss)).collect(),
            under_way: begun + u32::from(recovering),
            waits_for: self.waits_for(&inventories, &members),
            members,
        };
        Ok(Survey { survivors, highest, meta, partitions: lost, report })
    }

    fn partition(&self, loss: &Loss) -> LostPartition {
        let best = loss.best.as_ref();
        LostPartition {
            id: partition_of(loss.group),
            best: best.map(|best| self.directory.name_of(best.node)),
            index: best.and_then(|best| best.last).map_or(0, |(_, index)| index),
            whole: best.is_some_and(|best| best.whole),
        }
    }

    /// The members to remove: every unreachable member if the meta group is lost, otherwise only the voters of the lost
    /// groups.
    fn lost_members(&self, meta: Option<&Loss>, lost: &[Loss], survivors: &BTreeSet<NodeId>) -> Vec<LostMember> {
        let view = self.directory.view();
        let mut gone: BTreeSet<NodeId> = lost.iter().chain(meta).flat_map(|loss| loss.gone.iter().copied()).collect();
        if meta.is_some() {
            gone.extend(view.members.keys());
            if view.grid.is_none() {
                // A restored peer has no metadata yet. Without this, it would not wait for any absent member.
                gone.extend(self.directory.record().iter().flat_map(|record| &record.founders).map(|peer| peer.node));
            }
        }
        for loss in lost {
            gone.extend(view.placement_of(loss.group).into_iter().flat_map(|row| row.all().map(|(_, node)| node)));
        }
        let member = |id: &NodeId| LostMember {
            name: self.directory.name_of(*id),
            id: *id,
            away_s: self.absence.unreachable_for(*id).as_secs(),
        };
        gone.difference(survivors).map(member).collect()
    }

    /// The reason why forced recovery must not start yet, if there is one.
    fn waits_for(&self, inventories: &BTreeMap<NodeId, ReplicaInventory>, lost: &[LostMember]) -> Option<String> {
        if let Some((node, _)) = inventories.iter().find(|(_, inventory)| inventory.starts) {
            return Some(format!("{} is still starting its replicas", self.directory.name_of(*node)));
        }
        let lost_after = self.absence.lost_after;
        let left = |member: &LostMember| lost_after.saturating_sub(self.absence.unreachable_for(member.id));
        let last = lost.iter().max_by_key(|member| left(member)).filter(|member| left(member) > Duration::ZERO)?;
        Some(format!(
            "{} was last seen {} s ago and may come back; a peer counts as lost after {} s",
            last.name,
            last.away_s,
            lost_after.as_secs()
        ))
    }
}
