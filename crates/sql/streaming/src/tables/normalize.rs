//! Turns upserts and deletes by key into a changelog, in which every retraction has the whole old row.

use super::{Connectors, changelog};
use crate::data::{Row, codec};
use crate::operators::{Built, Change, Changes, Replay, RowOperator};
use crate::plan::{Op, Plan};
use keystead_stream::engine::{Cache, Context, Kind, Scope, StateCodec, StateId};
use keystead_stream::{Error, ErrorKind, Result};
use std::sync::Arc;

/// The operator for the `Normalize` at `node`.
pub(crate) fn normalize(plan: &Plan, node: usize, connectors: Connectors) -> Result<Built> {
    let Op::Normalize(keys) = &plan.nodes[node].op else {
        return Err(Error::new(ErrorKind::Fatal, "the plan's node does not normalize"));
    };
    if let Some(scan) = changelog::marked_input(plan, &plan.nodes[node]) {
        return changelog::build(plan, node, scan, keys, connectors);
    }
    Ok(Built {
        keys: vec![keys.clone()],
        states: vec![("rows", "sql-normalize/1".to_owned())],
        create: Arc::new(|| Box::new(Normalize { rows: Cache::new(StateId(0)) })),
    })
}

/// Stores a row with the row codec.
pub(super) struct Encoded;

impl StateCodec<Row> for Encoded {
    fn encode(row: &Row, out: &mut Vec<u8>) -> Result<()> {
        codec::put_row(out, row);
        Ok(())
    }

    fn decode(bytes: &[u8]) -> Result<Row> {
        let mut row = Row::new();
        codec::read_row(bytes, &mut row).map(|()| row)
    }
}

struct Normalize {
    rows: Cache<Row, Encoded>,
}

impl RowOperator for Normalize {
    fn on_row(&mut self, _: usize, change: &Change<'_>, cx: &mut Context<'_>, out: &mut Changes) -> Result<()> {
        let new = match change.kind {
            Kind::Insert | Kind::UpdateAfter => Some(change.row.to_vec()),
            Kind::Delete => None,
            Kind::UpdateBefore => return Ok(()),
        };
        match (std::mem::replace(self.rows.entry(cx, change.scope, &[])?, new.clone()), new) {
            (Some(old), Some(new)) if old != new => {
                out.push(Kind::UpdateBefore, change.time, old);
                out.push(Kind::UpdateAfter, change.time, new);
            }
            (Some(old), None) => out.push(Kind::Delete, change.time, old),
            (None, Some(new)) => out.push(Kind::Insert, change.time, new),
            _ => {}
        }
        Ok(())
    }

    fn flush(&mut self, cx: &mut Context<'_>, _: &mut Changes) -> Result<()> {
        self.rows.flush(cx)
    }

    fn as_replay(&mut self) -> Option<&mut dyn Replay> {
        Some(self)
    }

    fn cached_bytes(&self) -> usize {
        self.rows.bytes()
    }
}

impl Replay for Normalize {
    fn replay(
        &mut self,
        scope: Scope<'_>,
        _: &[u8],
        cx: &mut Context<'_>,
        rows: &mut Vec<Row>,
    ) -> Result<Option<Vec<u8>>> {
        rows.extend(self.rows.get(cx, scope, &[])?.cloned());
        Ok(None)
    }
}
