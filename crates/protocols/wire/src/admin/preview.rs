//! Converts rebalance previews to and from protobuf.

use crate::values::bad;
use crate::{check_name, node_id};
use grid_proto::keystead::v1;
use keystead_base::error::Result;
use keystead_base::types::{NodeId, PartitionId};
use keystead_meta::{Preview, PreviewMember, PreviewMove, WhatIf};

/// Converts a hypothetical membership change to protobuf.
pub fn what_if_to_wire(what_if: &WhatIf) -> v1::PlanRebalanceRequest {
    v1::PlanRebalanceRequest {
        add: what_if.add,
        zones: what_if.zones.clone(),
        weight: what_if.weight,
        drain: what_if.drain.clone(),
        remove: what_if.remove.clone(),
    }
}

/// Converts a hypothetical membership change from protobuf.
///
/// # Errors
/// `InvalidName` for an invalid zone name; `InvalidRequest` for a weight that is out of range.
pub fn what_if_from_wire(request: v1::PlanRebalanceRequest) -> Result<WhatIf> {
    request.zones.iter().try_for_each(|zone| check_name("zone", zone))?;
    let most = keystead_base::config::MAX_WEIGHT;
    if request.weight > most {
        return Err(bad(format!("a weight of {} is not within 1 to {most}", request.weight)));
    }
    Ok(WhatIf {
        add: request.add,
        zones: request.zones,
        weight: request.weight.max(1),
        drain: request.drain,
        remove: request.remove,
    })
}

fn ids(nodes: Vec<NodeId>) -> Vec<String> {
    nodes.iter().map(NodeId::to_string).collect()
}

fn nodes(ids: &[String]) -> Result<Vec<NodeId>> {
    ids.iter().map(|id| node_id(id)).collect()
}

/// Converts a preview to protobuf.
pub fn preview_to_wire(preview: Preview) -> v1::PlanRebalanceReply {
    let member = |member: PreviewMember| v1::PlannedMember {
        id: member.node.to_string(),
        name: member.name,
        zone: member.zone.unwrap_or_default(),
        is_new: member.is_new,
        is_away: member.is_away,
        replicas_now: member.replicas.0 as u32,
        replicas_then: member.replicas.1 as u32,
        leaders_now: member.leaders.0 as u32,
        leaders_then: member.leaders.1 as u32,
    };
    let planned = |planned: PreviewMove| v1::PlannedMove {
        partition: planned.partition.0,
        coming: ids(planned.coming),
        leaving: ids(planned.leaving),
        why: planned.why,
        bytes: planned.bytes,
    };
    v1::PlanRebalanceReply {
        members: preview.members.into_iter().map(member).collect(),
        moves: preview.moves.into_iter().map(planned).collect(),
        under_way: preview.under_way as u32,
        missing: preview.missing as u32,
    }
}

/// Converts a preview from protobuf.
///
/// # Errors
/// `InvalidRequest` when a field is malformed.
pub fn preview_from_wire(reply: v1::PlanRebalanceReply) -> Result<Preview> {
    let member = |member: v1::PlannedMember| {
        Ok(PreviewMember {
            node: node_id(&member.id)?,
            name: member.name,
            zone: Some(member.zone).filter(|zone| !zone.is_empty()),
            is_new: member.is_new,
            is_away: member.is_away,
            replicas: (member.replicas_now as usize, member.replicas_then as usize),
            leaders: (member.leaders_now as usize, member.leaders_then as usize),
        })
    };
    let planned = |planned: v1::PlannedMove| {
        Ok(PreviewMove {
            partition: PartitionId(planned.partition),
            coming: nodes(&planned.coming)?,
            leaving: nodes(&planned.leaving)?,
            why: planned.why,
            bytes: planned.bytes,
        })
    };
    Ok(Preview {
        members: reply.members.into_iter().map(member).collect::<Result<_>>()?,
        moves: reply.moves.into_iter().map(planned).collect::<Result<_>>()?,
        under_way: reply.under_way as usize,
        missing: reply.missing as usize,
    })
}

#[cfg(test)]
mod tests {
    use super::*;
    use keystead_base::error::Code;

    #[test]
    fn a_preview_survives_the_wire() {
        let member = |node, is_new: bool, is_away| PreviewMember {
            node: NodeId(node),
            name: format!("n{node}"),
            zone: is_new.then(|| "b".to_owned()),
            is_new,
            is_away,
            replicas: (1, 2),
            leaders: (3, 4),
        };
        let planned = |bytes| PreviewMove {
            partition: PartitionId(5),
            coming: vec![NodeId(1)],
            leaving: vec![NodeId(2)],
            why: "because".to_owned(),
            bytes,
        };
        let preview = Preview {
            members: vec![member(1, true, false), member(2, false, true)],
            moves: vec![planned(None), planned(Some(0)), planned(Some(7))],
            under_way: 6,
            missing: 8,
        };
        assert_eq!(preview_from_wire(preview_to_wire(preview.clone())), Ok(preview));
    }

    #[test]
    fn hypothetical_changes_are_validated() {
        let what_if = WhatIf { add: 2, zones: vec!["b".to_owned()], weight: 3, ..WhatIf::default() };
        assert_eq!(what_if_from_wire(what_if_to_wire(&what_if)), Ok(what_if.clone()));
        let unnamed = WhatIf { zones: vec![String::new()], ..what_if.clone() };
        let heavy = WhatIf { weight: 101, ..what_if };
        for (what_if, code) in [(unnamed, Code::InvalidName), (heavy, Code::InvalidRequest)] {
            assert_eq!(what_if_from_wire(what_if_to_wire(&what_if)).map_err(|error| error.code), Err(code));
        }
    }
}
