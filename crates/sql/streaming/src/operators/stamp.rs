//! Computes `NOW()`, `RAND()` and the like for updating rows, and keeps the values until their row is retracted.

use super::state::{KeyState, Keyed, Place, Sorted, damaged, take_count};
use super::{Built, Change, Changes, Input, RowOperator, adds, decode};
use crate::data::codec;
use crate::expr::{Expr, RowEvaluator};
use crate::functions::Functions;
use crate::plan::{Node, Op, order_key};
use bytes::Bytes;
use keystead_stream::Result;
use keystead_stream::engine::{Context, Timer, varint};

/// `nodes` ends with its own.
pub(super) fn build(values: &[Expr], input: &Input, nodes: &[Node], functions: &Functions) -> Result<Built> {
    let (signature, keys) = (input.row_signature(values), order_key(nodes, nodes.len() - 1));
    let ttl_ms = input.ttl_ms.filter(|_| may_expire(nodes));
    let values = values.iter().map(|value| RowEvaluator::new(value, &input.types, functions));
    let values = values.collect::<Result<Vec<_>>>()?;
    input.built("stamp", &keys, &signature, move || Stamp { values: values.clone(), rows: Keyed::new(ttl_ms) })
}

/// Whether an operator before the last node may forget a row. Otherwise its retraction can come at any time.
fn may_expire(nodes: &[Node]) -> bool {
    let mut expires = Vec::new();
    for node in nodes {
        let has_ttl = node.updating && matches!(node.op, Op::Group(_) | Op::Rank(_) | Op::Join(_) | Op::SortedOver(_));
        expires.push(has_ttl || node.inputs.iter().any(|input| expires.get(*input) == Some(&true)));
    }
    expires.last() == Some(&true)
}

/// Equal rows, under their hash. The header is their count, as a varint.
struct Copies {
    count: u64,
    /// By the number of the copy.
    values: Sorted<Bytes>,
}

impl KeyState for Copies {
    type Shape = ();

    fn open((): &(), place: &Place, header: Option<&[u8]>) -> Result<Self> {
        Ok(Copies { count: header.map_or(Ok(0), |mut header| take_count(&mut header))?, values: place.sorted(&[]) })
    }

    fn save(&mut self, (): &(), cx: &mut Context<'_>, header: &mut Vec<u8>) -> Result<bool> {
        varint::put(header, self.count);
        self.values.flush(cx).map(|()| self.count > 0)
    }

    fn bytes(&self) -> usize {
        self.values.bytes()
    }
}

struct Stamp {
    values: Vec<RowEvaluator>,
    rows: Keyed<Copies>,
}

impl RowOperator for Stamp {
    fn on_row(&mut self, _: usize, change: &Change<'_>, cx: &mut Context<'_>, out: &mut Changes) -> Result<()> {
        let copies = self.rows.entry(&(), cx, change.scope, &codec::hash_row(change.row))?;
        let values = if adds(change.kind) {
            let (values, mut encoded) = (RowEvaluator::eval_all(&self.values, change.row)?, Vec::new());
            codec::put_row(&mut encoded, &values);
            copies.values.insert(&copies.count.to_be_bytes(), encoded.into());
            copies.count += 1;
            values
        } else {
            // The row has expired, or was set aside.
            let Some(last) = copies.count.checked_sub(1) else { return Ok(()) };
            copies.count = last;
            decode(&copies.values.remove(cx, &last.to_be_bytes())?.ok_or_else(damaged)?, 0)?
        };
        out.push(change.kind, change.time, [change.row, &values].concat());
        Ok(())
    }

    fn on_timer(&mut self, timer: &Timer, cx: &mut Context<'_>, _: &mut Changes) -> Result<()> {
        self.rows.tidy(&(), timer, cx).map(drop)
    }

    fn flush(&mut self, cx: &mut Context<'_>, _: &mut Changes) -> Result<()> {
        self.rows.flush(&(), cx, |_, _, _| Ok(()))
    }

    fn cached_bytes(&self) -> usize {
        self.rows.bytes()
    }
}
