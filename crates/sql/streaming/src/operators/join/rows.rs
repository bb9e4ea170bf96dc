//! What all joins do with encoded rows: test the condition, and build the output rows.

use crate::data::text::to_text;
use crate::data::{Row, SqlType, Value, codec};
use crate::expr::RowEvaluator;
use crate::functions::Functions;
use crate::operators::Changes;
use crate::plan::{Join, Node};
use keystead_stream::Result;
use keystead_stream::engine::join::{JoinType, Side};
use keystead_stream::engine::{Context, contain};
use std::sync::Arc;

/// A row as text, for a dead letter.
pub(crate) fn describe(row: &[Value], types: &[SqlType]) -> String {
    format!("({})", row.iter().zip(types).map(|(value, ty)| to_text(value, ty)).collect::<Vec<_>>().join(", "))
}

#[derive(Clone)]
pub(super) struct Rows {
    pub(super) join_type: JoinType,
    /// The left columns, then the right ones.
    types: Arc<[SqlType]>,
    left_width: usize,
    /// By side: the key columns in which `NULL` matches nothing.
    pub(super) strict_keys: [Vec<usize>; 2],
    condition: Option<RowEvaluator>,
    scratch: Row,
}

impl Rows {
    pub(super) fn new(join: &Join, inputs: [&Node; 2], functions: &Functions) -> Result<Self> {
        let types: Arc<[SqlType]> = inputs.iter().flat_map(|input| &input.columns).map(|it| it.ty.clone()).collect();
        let strict = join.keys.iter().filter(|(_, _, is_null_safe)| !is_null_safe);
        let (left, right) = strict.map(|(left, right, _)| (*left, *right)).unzip();
        Ok(Rows {
            join_type: super::engine_type(join.join_type),
            condition: join.condition.as_ref().map(|it| RowEvaluator::new(it, &types, functions)).transpose()?,
            types,
            left_width: inputs[0].columns.len(),
            strict_keys: [left, right],
            scratch: Row::new(),
        })
    }

    /// Whether a row can have no partner because of a `NULL` in its key.
    pub(super) fn has_null_key(&self, side: Side, row: &[Value]) -> bool {
        self.strict_keys[side as usize].iter().any(|column| row[*column].is_null())
    }

    /// What the join needs of a row. Without a condition, all right rows of a key are alike to a semi or anti join.
    pub(super) fn relevant<'a>(&self, side: Side, row: &'a [u8]) -> &'a [u8] {
        if side == Side::Right && !self.join_type.emits_pairs() && self.condition.is_none() { &[] } else { row }
    }

    /// Has the next pair use the memory of a row that has been passed on.
    #[inline]
    pub(super) fn recycle(&mut self, out: &mut Changes) {
        if self.scratch.is_empty()
            && let Some(row) = out.spare.pop()
        {
            self.scratch = row;
        }
    }

    /// The output row of a pair that meets the condition; an empty one in a semi or anti join. If the condition fails,
    /// the error policy applies to the pair.
    pub(super) fn pair(&mut self, left: &[u8], right: &[u8], cx: &mut Context<'_>) -> Result<Option<Row>> {
        let emits = self.join_type.emits_pairs();
        if emits || self.condition.is_some() {
            self.scratch.reserve_exact(self.types.len().saturating_sub(self.scratch.len()));
            let middle = codec::load_columns(left, &mut self.scratch, 0..usize::MAX)?;
            let end = codec::load_columns(right, &mut self.scratch, middle..usize::MAX)?;
            self.scratch.truncate(end);
        }
        match self.condition.as_ref().map_or(Ok(true), |condition| contain(|| condition.test(&self.scratch))) {
            Ok(holds) => Ok(holds.then(|| if emits { std::mem::take(&mut self.scratch) } else { Row::new() })),
            Err(error) => cx.output().reject(error, &describe(&self.scratch, &self.types)).map(|()| None),
        }
    }

    /// The output row of a row alone, with `NULL` for the other side's columns if the output has them.
    pub(super) fn single(&self, side: Side, encoded: &[u8]) -> Result<Row> {
        let width = if self.join_type.emits_pairs() { self.types.len() } else { self.left_width };
        let mut row = Row::with_capacity(width);
        if side == Side::Right {
            row.resize(self.left_width, Value::Null);
        }
        codec::read_row(encoded, &mut row)?;
        row.resize(width, Value::Null);
        Ok(row)
    }
}
