//! Reads the results of plans that run in the engine's test harness.

#[cfg(test)]
pub(crate) use super::bench::Bench;

use super::{RESULT, decode_change};
use crate::data::Row;
use crate::plan::{Op, Plan};
use keystead_stream::Result;
use keystead_stream::engine::Kind;
use keystead_stream::testing::Harness;
use serde_json::value::RawValue;

/// The changes since the last call.
pub fn take(harness: &mut Harness, plan: &Plan) -> Result<Vec<(Kind, Row)>> {
    let collect = plan.nodes.iter().find(|node| node.op == Op::Collect).expect("the plan ends in Collect");
    let columns = &plan.nodes[collect.inputs[0]].columns;
    let payloads = harness.take::<Box<RawValue>>(RESULT)?;
    payloads.iter().map(|payload| decode_change(payload.get().as_bytes(), columns)).collect()
}

/// The rows that are left, in order. It panics if an absent row is retracted or the halves of an update are apart.
pub fn apply(changes: impl IntoIterator<Item = (Kind, Row)>) -> Vec<Row> {
    let (mut rows, mut is_inside_update) = (Vec::<Row>::new(), false);
    for (kind, row) in changes {
        assert_eq!(kind == Kind::UpdateAfter, is_inside_update, "{kind:?} of {row:?} breaks an update");
        is_inside_update = kind == Kind::UpdateBefore;
        match (kind, rows.binary_search(&row)) {
            (Kind::Insert | Kind::UpdateAfter, Ok(at) | Err(at)) => rows.insert(at, row),
            (_, Ok(at)) => drop(rows.remove(at)),
            (_, Err(_)) => panic!("{row:?} is retracted but is not there"),
        }
    }
    assert!(!is_inside_update, "the last update has no new row");
    rows
}
