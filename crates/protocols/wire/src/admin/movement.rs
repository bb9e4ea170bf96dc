//! Converts the rebalance status to and from protobuf.

use crate::report::{BudgetInfo, MoveInfo, MoveStep, PauseInfo, RebalanceInfo};
use grid_proto::keystead::v1;
use keystead_base::types::PartitionId;
use keystead_meta::MoveReason;

/// Converts a rebalance pause to protobuf.
pub fn pause_to_wire(pause: PauseInfo) -> v1::Pause {
    v1::Pause { by: pause.by, since_ms: pause.since_ms, repairs_too: pause.repairs_too }
}

/// Converts a rebalance pause from protobuf.
pub fn pause_from_wire(pause: v1::Pause) -> PauseInfo {
    PauseInfo { by: pause.by, since_ms: pause.since_ms, repairs_too: pause.repairs_too }
}

fn move_to_wire(one: MoveInfo) -> v1::Move {
    let step = match one.step {
        MoveStep::Following => v1::MoveStep::Unspecified,
        MoveStep::Copying => v1::MoveStep::Copying,
        MoveStep::Switching => v1::MoveStep::Switching,
    };
    v1::Move {
        partition: one.partition.0,
        reason: one.why.name().to_owned(),
        coming: one.coming,
        leaving: one.leaving,
        from: one.from.unwrap_or_default(),
        step: step.into(),
        bytes_done: one.bytes.0,
        bytes_total: one.bytes.1,
        bytes_per_second: one.rate,
        paused: one.paused,
    }
}

fn move_from_wire(one: v1::Move) -> MoveInfo {
    let step = match one.step() {
        v1::MoveStep::Unspecified => MoveStep::Following,
        v1::MoveStep::Copying => MoveStep::Copying,
        v1::MoveStep::Switching => MoveStep::Switching,
    };
    MoveInfo {
        partition: PartitionId(one.partition),
        why: MoveReason::of_name(&one.reason),
        coming: one.coming,
        leaving: one.leaving,
        from: Some(one.from).filter(|from| !from.is_empty()),
        step,
        bytes: (one.bytes_done, one.bytes_total),
        rate: one.bytes_per_second,
        paused: one.paused,
    }
}

/// Converts the rebalance status to protobuf.
pub fn rebalance_to_wire(info: RebalanceInfo) -> v1::RebalanceReply {
    let budget = |budget: BudgetInfo| v1::CopyBudget { peer: budget.peer, bytes_per_second: budget.rate };
    v1::RebalanceReply {
        moves: info.moves.into_iter().map(move_to_wire).collect(),
        pause: info.pause.map(pause_to_wire),
        budgets: info.budgets.into_iter().map(budget).collect(),
    }
}

/// Converts the rebalance status from protobuf.
pub fn rebalance_from_wire(reply: v1::RebalanceReply) -> RebalanceInfo {
    let budget = |budget: v1::CopyBudget| BudgetInfo { peer: budget.peer, rate: budget.bytes_per_second };
    RebalanceInfo {
        moves: reply.moves.into_iter().map(move_from_wire).collect(),
        pause: reply.pause.map(pause_from_wire),
        budgets: reply.budgets.into_iter().map(budget).collect(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn rebalance_status_round_trips() {
        let one = |step, why| MoveInfo {
            partition: PartitionId(7),
            why,
            coming: vec!["n4".to_owned()],
            leaving: vec!["n1".to_owned()],
            from: (step == MoveStep::Copying).then(|| "n2".to_owned()),
            step,
            bytes: (5, 9),
            rate: 3,
            paused: step == MoveStep::Copying,
        };
        let moves = vec![
            one(MoveStep::Following, MoveReason::Drained),
            one(MoveStep::Copying, MoveReason::Lost),
            one(MoveStep::Switching, MoveReason::Share),
        ];
        let budgets = [None, Some(5)].map(|rate| BudgetInfo { peer: "n1".to_owned(), rate }).to_vec();
        let pause = Some(PauseInfo { by: "ann".to_owned(), since_ms: 4, repairs_too: true });
        let info = RebalanceInfo { moves, pause, budgets };
        assert_eq!(rebalance_from_wire(rebalance_to_wire(info.clone())), info);
    }
}
