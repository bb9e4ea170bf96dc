//! Computes the row changes that drain and remove members. Pure.

use super::codec::Extra;
use super::keys::MetaKey;
use super::no_data;
use super::planner::{RowChange, missing};
use super::rows::{MemberIntent, MemberRow, RemovedRow};
use super::view::{MetaView, Versioned};
use keystead_base::error::{Code, Error, Result};
use keystead_base::types::{GroupId, NodeId};
use std::collections::BTreeSet;

/// Finds a member by its id or its name.
///
/// # Errors
/// `NoSuchMember`; `InvalidRequest` when several have the name.
pub fn find_member<'a>(view: &'a MetaView, who: &str) -> Result<&'a Versioned<MemberRow>> {
    if let Some(member) = who.parse().ok().and_then(|node: NodeId| view.members.get(&node)) {
        return Ok(member);
    }
    let named: Vec<&Versioned<MemberRow>> = view.members.values().filter(|member| member.row.name == who).collect();
    match named[..] {
        [one] => Ok(one),
        [] => Err(Error::new(Code::NoSuchMember, format!("the grid has no member {who:?}"))),
        _ => {
            let ids: Vec<String> = named.iter().map(|member| member.row.node.to_string()).collect();
            let what = format!("several members are named {who:?}: {}", ids.join(", "));
            Err(Error::new(Code::InvalidRequest, what).remedy("name the member by its id"))
        }
    }
}

/// Finds a removed node by id or name; the most recently removed if several share the name.
fn find_removed(view: &MetaView, who: &str) -> Option<NodeId> {
    if let Some(node) = who.parse().ok().filter(|node: &NodeId| view.removed.contains_key(node)) {
        return Some(node);
    }
    let named = view.removed.values().filter(|removed| removed.row.name == who);
    named.max_by_key(|removed| removed.revision).map(|removed| removed.row.node)
}

/// Sets a member's intent. Idempotent: there are no changes if the row already has it, or if a removal has already
/// completed.
///
/// # Errors
/// `NoSuchMember`; `InvalidRequest` when draining or removing the last active member, or undoing a removal.
pub fn intend(view: &MetaView, who: &str, intent: MemberIntent) -> Result<(NodeId, Vec<RowChange>)> {
    let found = find_member(view, who);
    if let (Err(error), MemberIntent::Removing) = (&found, intent)
        && error.code == Code::NoSuchMember
        && let Some(removed) = find_removed(view, who)
    {
        return Ok((removed, Vec::new()));
    }
    let member = found?;
    let row = &member.row;
    if row.intent == intent {
        return Ok((row.node, Vec::new()));
    }
    if row.intent == MemberIntent::Removing {
        let what = "the member is being removed, which cannot be undone";
        return Err(Error::new(Code::InvalidRequest, what).at(who));
    }
    let stays = |other: &MemberRow| other.node != row.node && other.intent == MemberIntent::Active;
    if intent != MemberIntent::Active && !view.data_members().any(stays) {
        let what = "no other member is left to take over what this one holds";
        return Err(Error::new(Code::InvalidRequest, what).at(who).remedy("start another peer first"));
    }
    let changed = MemberRow { intent, ..row.clone() };
    let change = RowChange::of(&MetaKey::Member(row.node), Some(member.revision), &changed)?;
    Ok((row.node, vec![change]))
}

/// Completes the removal of a member that has no replicas left: deletes its rows and leaves a tombstone that prevents
/// it from rejoining. `voters` are the nodes of the meta group's committed voters.
///
/// # Errors
/// `NotReady` before bootstrap.
pub fn removed(view: &MetaView, voters: &BTreeSet<NodeId>) -> Result<Vec<RowChange>> {
    let placed = view.placement.get(&GroupId::META).ok_or_else(|| missing(&MetaKey::Placement(GroupId::META)))?;
    let is_free = |member: &&Versioned<MemberRow>| {
        let node = member.row.node;
        let votes = voters.contains(&node) || placed.row.replicas.iter().any(|(_, at)| *at == node);
        member.row.intent == MemberIntent::Removing
            && !votes
            && !view.held_by(node).any(|(group, _)| group != GroupId::META)
    };
    let Some(member) = view.members.values().find(is_free) else { return Ok(Vec::new()) };
    let node = member.row.node;
    let mut meta = placed.row.clone();
    meta.version += 1;
    meta.learners.retain(|(_, at)| *at != node);
    let extra = if member.row.holds_data() { Extra::new() } else { no_data::mark() };
    let note = RemovedRow { node, name: member.row.name.clone(), extra };
    let known = view.removed.get(&node).map(|row| row.revision);
    let mut changes = vec![
        RowChange::of(&MetaKey::Placement(GroupId::META), Some(placed.revision), &meta)?,
        RowChange::of(&MetaKey::Removed(node), known, &note)?,
        RowChange::delete(&MetaKey::Member(node), member.revision),
    ];
    if !member.row.holds_data() {
        changes.extend(no_data::forget_oldest(view));
    }
    Ok(changes)
}
