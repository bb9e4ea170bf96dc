//! What the operators with one input share: the checks when they are built, and small helpers for rows.

use super::{Built, RowOperator};
use crate::data::{Row, SqlType, Value, codec};
use crate::plan::{Join, JoinKind, Op, Plan, Rank, RankOrder, SortKey};
use keystead_stream::engine::windows::Zone;
use keystead_stream::engine::{Context, Kind};
use keystead_stream::{Error, ErrorKind, Result};
use serde::Serialize;
use std::sync::Arc;
use xxhash_rust::xxh3::xxh3_64;

/// The version of the layouts in `state`, and of each operator's headers and rows.
const FORMAT: u32 = 1;

/// The input of a plan's node.
pub(super) struct Input {
    pub(super) types: Vec<SqlType>,
    pub(super) is_updating: bool,
    pub(super) ttl_ms: Option<u64>,
    /// Whether each retraction has the event time of the row that it retracts.
    retracts_in_time: bool,
    /// Whether the plan has a temporal join, which needs every version of a row.
    pub(super) has_versions: bool,
    /// Whether a ranking puts the later of two equal rows first.
    pub(super) later_wins: bool,
    /// That of the bounds of windows. An error matters only to an operator that has windows.
    pub(super) zone: Result<Zone>,
}

impl Input {
    pub(super) fn of(plan: &Plan, node: usize) -> Result<Self> {
        let input = plan.nodes.get(node).and_then(|node| plan.nodes.get(*node.inputs.first()?));
        let input = input.ok_or_else(|| Error::new(ErrorKind::Invalid, "an operator of the plan has no input"))?;
        let types = input.columns.iter().map(|column| column.ty.clone()).collect();
        Ok(Input {
            types,
            is_updating: input.updating,
            ttl_ms: plan.state_ttl_ms.filter(|ttl| *ttl > 0),
            retracts_in_time: retracts_in_time(plan, plan.nodes[node].inputs[0]),
            later_wins: super::rank::later_wins(plan, node),
            zone: crate::plan::zones::of_time(plan, node),
            has_versions: plan
                .nodes
                .iter()
                .any(|node| matches!(node.op, Op::Join(Join { kind: JoinKind::Temporal, .. }))),
        })
    }

    /// A window must find a retraction where it put the row.
    pub(super) fn require_row_times(&self) -> Result<()> {
        if !self.retracts_in_time {
            let what = "a window over the updates of a GROUP BY, top-N, join or upsert table";
            return Err(unsupported(what, "apply the window first, or read a changelog with whole rows"));
        }
        Ok(())
    }

    pub(super) fn require_inserts(&self, what: &str) -> Result<()> {
        if self.is_updating {
            let remedy = "apply it before the GROUP BY, top-N or outer join that produces updates";
            return Err(unsupported(&format!("{what} over updating input"), remedy));
        }
        Ok(())
    }

    pub(super) fn check_columns(&self, columns: impl IntoIterator<Item = usize>) -> Result<()> {
        match columns.into_iter().find(|column| *column >= self.types.len()) {
            Some(column) => {
                Err(Error::new(ErrorKind::Invalid, format!("the plan reads column {column}, which does not exist")))
            }
            None => Ok(()),
        }
    }

    /// The signature of an operator that stores whole input rows in the order that `spec` describes.
    pub(super) fn row_signature(&self, spec: &(impl Serialize + ?Sized)) -> String {
        serde_json::to_string(&(&self.types, spec)).unwrap_or_default()
    }

    /// The state's format ends with a hash of `signature` and the key's types, so that a savepoint of a query that
    /// stored something else is refused.
    pub(super) fn built<O: RowOperator + 'static>(
        &self,
        kind: &str,
        keys: &[usize],
        signature: &str,
        create: impl Fn() -> O + Send + Sync + 'static,
    ) -> Result<Built> {
        self.check_columns(keys.iter().copied())?;
        let key_types = serde_json::to_string(&keys.iter().map(|key| &self.types[*key]).collect::<Vec<_>>())?;
        let format = format!("sql-{kind}/{FORMAT}:{:016x}", xxh3_64(format!("{key_types} {signature}").as_bytes()));
        Ok(Built {
            keys: vec![keys.to_vec()],
            states: vec![("keys", format.clone()), ("rows", format)],
            create: Arc::new(move || Box::new(create())),
        })
    }
}

fn retracts_in_time(plan: &Plan, at: usize) -> bool {
    let mut is_fine: Vec<bool> = Vec::new();
    for node in plan.nodes.iter().take(at + 1) {
        is_fine.push(match node.op {
            Op::Normalize(_) => crate::tables::changelog::marked_input(plan, node).is_some(),
            Op::Scan(_) | Op::Values(_) | Op::Rank(Rank { order: RankOrder::LastByTime, .. }) => true,
            Op::Calc { .. } | Op::Unnest { .. } | Op::Union | Op::AssignWindows(_) => {
                node.inputs.iter().all(|input| is_fine.get(*input) == Some(&true))
            }
            _ => !node.updating,
        });
    }
    is_fine.last() == Some(&true)
}

pub(super) fn unsupported(what: &str, remedy: &str) -> Error {
    Error::new(ErrorKind::Invalid, format!("{what} is not supported")).with_remedy(remedy)
}

#[inline]
pub fn adds(kind: Kind) -> bool {
    matches!(kind, Kind::Insert | Kind::UpdateAfter)
}

/// Decodes a row with room for `capacity` columns.
#[inline]
pub(super) fn decode(encoded: &[u8], capacity: usize) -> Result<Row> {
    let mut row = Row::with_capacity(capacity);
    codec::read_row(encoded, &mut row)?;
    Ok(row)
}

/// Decodes a row into one whose memory is used again.
#[inline]
pub(super) fn decode_into(encoded: &[u8], row: &mut Row) -> Result<()> {
    codec::load_columns(encoded, row, 0..usize::MAX).map(|end| row.truncate(end))
}

/// Replaces `out` with bytes that compare as the rows do.
#[inline]
pub(super) fn put_order(out: &mut Vec<u8>, order: &[SortKey], row: &[Value]) {
    out.clear();
    order.iter().for_each(|key| codec::put_sortable(out, &row[key.column], key.descending, key.nulls_first));
}

/// The milliseconds of a `window_start` or `window_end`.
#[inline]
pub(super) fn window_bound(value: &Value) -> Result<i64> {
    value.event_time().map(|time| time.0).ok_or_else(|| Error::failed("the start or end of a row's window is NULL"))
}

/// Applies the error policy to one output row of a timer, so that the timer's other work is not lost with it.
#[cold]
pub(super) fn reject(cx: &mut Context<'_>, error: Error, row: &[Value]) -> Result<()> {
    cx.output().reject(error, &serde_json::to_string(row)?)
}
