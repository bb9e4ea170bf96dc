//! What is left of the grid: asked of every peer that is there, and put together.

use super::messages::{LostMember, LostPartition, RecoveryReport, Testimony};
use super::{Recover, Sight, partition_of};
use crate::error::{Code, Error, Result};
use crate::meta::{self, Loss, Remains};
use crate::node::wire::{self, kind};
use crate::raft::{LogStore, term_of};
use crate::types::{GroupId, NodeId, PartitionId, ReplicaId};
use bytes::Bytes;
use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

impl Recover {
    /// What this node has of each group.
    ///
    /// # Errors
    /// When a log cannot be read.
    pub(in crate::node) async fn testify(&self) -> Result<Testimony> {
        let log = &self.hosting.parts.log;
        let node = self.directory.me();
        let mut remains = Vec::new();
        for (group, replica) in log.replicas() {
            let last = LogStore::new(log.group(group, replica)?).last().await?;
            let hosted = self.hosting.get(group).filter(|hosted| hosted.group.replica() == replica);
            remains.push(Remains {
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
        Ok(Testimony { highest: known.max().unwrap_or(0), starts, remains, fenced })
    }

    /// Everybody who is there is asked: one who is not heard may have what seems to be lost.
    async fn hear_all(&self) -> Result<BTreeMap<NodeId, Testimony>> {
        let (me, own, view) = (self.directory.me(), self.directory.record(), self.directory.view());
        let grid = own.ok_or_else(|| Error::new(Code::NotReady, "this peer has no grid yet"))?.grid;
        let live = self.directory.live();
        let belongs = |node: &NodeId| {
            let removed = view.removed.contains_key(node);
            *node != me && !removed && live.get(node).is_some_and(|peer| peer.grid == Some(grid))
        };
        let others: Vec<NodeId> = live.keys().copied().filter(belongs).collect();
        let asked = others.into_iter().map(|node| async move {
            let answer = self.call(node, kind::REMAINS, Bytes::new()).await;
            let testimony = answer.and_then(|answer| wire::decode::<Testimony>(&answer));
            testimony.map(|testimony| (node, testimony)).map_err(|error| {
                let what =
                    format!("{} is there and does not say what it has: {}", self.directory.name_of(node), error.what);
                Error::new(Code::NotReady, what)
            })
        });
        let mut heard: BTreeMap<NodeId, Testimony> = futures::future::try_join_all(asked).await?.into_iter().collect();
        heard.insert(me, self.testify().await?);
        Ok(heard)
    }

    /// What is lost, and what would be done.
    pub(super) async fn look(&self) -> Result<Sight> {
        let heard = self.hear_all().await?;
        let view = self.directory.view();
        let remains: Vec<Remains> = heard.values().flat_map(|testimony| testimony.remains.clone()).collect();
        let mut groups: BTreeSet<GroupId> = (0..view.partitions()).map(|id| PartitionId(id).group()).collect();
        groups.insert(GroupId::META);
        // What begins anew on a peer that is there is lost no more.
        let begins = |group: &GroupId| {
            let row = view.placement_of(*group).filter(|row| row.founded_from.is_some());
            row.and_then(|row| row.replicas.first()).is_some_and(|(_, node)| heard.contains_key(node))
        };
        let begun = groups.iter().filter(|group| begins(group)).count() as u32;
        groups.retain(|group| !begins(group));
        let fenced = heard.values().flat_map(|testimony| testimony.fenced.iter().copied()).collect();
        let mut lost = meta::losses_without(groups, &remains, &fenced);
        let founds = self.directory.identity().founds_anew.is_some();
        let meta = lost.iter().position(|loss| loss.group == GroupId::META).map(|at| lost.remove(at));
        let meta = meta.filter(|_| !founds);
        let survivors: BTreeSet<NodeId> = heard.keys().copied().collect();
        let members = self.lost_members(meta.as_ref(), &lost, &survivors);
        let report = RecoveryReport {
            meta_lost: meta.is_some(),
            meta_best: meta.as_ref().and_then(|loss| loss.best.as_ref()).map(|best| self.directory.name_of(best.node)),
            partitions: lost.iter().map(|loss| self.partition(loss)).collect(),
            under_way: begun + u32::from(founds),
            waits_for: self.waits_for(&heard, &members),
            members,
        };
        let highest = heard.values().map(|testimony| testimony.highest).max().unwrap_or(0);
        Ok(Sight { survivors, highest, meta, partitions: lost, report })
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

    /// Who is to be removed: with the meta group everybody who is not there, else those who have a vote in
    /// what is lost.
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
            away_s: self.absence.away_for(*id).as_secs(),
        };
        gone.difference(survivors).map(member).collect()
    }

    /// Why nothing may be founded anew yet.
    fn waits_for(&self, heard: &BTreeMap<NodeId, Testimony>, lost: &[LostMember]) -> Option<String> {
        if let Some((node, _)) = heard.iter().find(|(_, testimony)| testimony.starts) {
            return Some(format!("{} is still starting its replicas", self.directory.name_of(*node)));
        }
        let patience = self.absence.patience;
        let left = |member: &LostMember| patience.saturating_sub(self.absence.away_for(member.id));
        let last = lost.iter().max_by_key(|member| left(member)).filter(|member| left(member) > Duration::ZERO)?;
        Some(format!(
            "{} was there {} s ago and may come back; a peer counts as lost after {} s",
            last.name,
            last.away_s,
            patience.as_secs()
        ))
    }
}
