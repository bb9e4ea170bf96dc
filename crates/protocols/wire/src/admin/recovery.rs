//! Converts recovery reports to and from protobuf.

use crate::node_id;
use crate::report::{LostMember, LostPartition, RecoveryReport};
use grid_proto::keystead::v1;
use keystead_base::error::Result;
use keystead_base::types::PartitionId;

/// Converts a recovery report to protobuf.
pub fn recovery_to_wire(report: RecoveryReport) -> v1::RecoverReply {
    let member =
        |member: LostMember| v1::LostMember { name: member.name, id: member.id.to_string(), away_s: member.away_s };
    let partition = |partition: LostPartition| v1::LostPartition {
        id: partition.id.0,
        torn: partition.best.is_some() && !partition.whole,
        best: partition.best.unwrap_or_default(),
        index: partition.index,
    };
    v1::RecoverReply {
        meta_lost: report.meta_lost,
        meta_best: report.meta_best.unwrap_or_default(),
        members: report.members.into_iter().map(member).collect(),
        partitions: report.partitions.into_iter().map(partition).collect(),
        under_way: report.under_way,
        waits_for: report.waits_for.unwrap_or_default(),
    }
}

/// Converts a recovery report from protobuf.
///
/// # Errors
/// `InvalidRequest` when a field is malformed.
pub fn recovery_from_wire(reply: v1::RecoverReply) -> Result<RecoveryReport> {
    let some = |text: String| Some(text).filter(|text| !text.is_empty());
    let member =
        |member: v1::LostMember| Ok(LostMember { id: node_id(&member.id)?, name: member.name, away_s: member.away_s });
    let partition = |partition: v1::LostPartition| {
        let best = some(partition.best);
        let whole = best.is_some() && !partition.torn;
        LostPartition { id: PartitionId(partition.id), best, index: partition.index, whole }
    };
    Ok(RecoveryReport {
        meta_lost: reply.meta_lost,
        meta_best: some(reply.meta_best),
        members: reply.members.into_iter().map(member).collect::<Result<_>>()?,
        partitions: reply.partitions.into_iter().map(partition).collect(),
        under_way: reply.under_way,
        waits_for: some(reply.waits_for),
    })
}

#[cfg(test)]
mod tests {
    use super::*;
    use keystead_base::types::NodeId;

    #[test]
    fn reports_round_trip() {
        let partition = |best: Option<&str>, whole| LostPartition {
            id: PartitionId(3),
            best: best.map(str::to_owned),
            index: 9,
            whole,
        };
        let report = RecoveryReport {
            meta_lost: true,
            meta_best: Some("n3".into()),
            members: vec![LostMember { name: "n1".into(), id: NodeId(7), away_s: 80 }],
            partitions: vec![partition(Some("n3"), true), partition(Some("n3"), false), partition(None, false)],
            under_way: 1,
            waits_for: Some("n1".into()),
        };
        for report in [report, RecoveryReport::default()] {
            assert_eq!(recovery_from_wire(recovery_to_wire(report.clone())), Ok(report));
        }
        let unreadable = v1::RecoverReply { members: vec![v1::LostMember::default()], ..v1::RecoverReply::default() };
        assert!(recovery_from_wire(unreadable).is_err());
    }
}
