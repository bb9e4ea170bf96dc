//! The changelog of a table without a primary key. A partial old row cannot be completed, so it is refused if the query
//! needs what it lacks.
//!
//! State 0 has the count of each row under the XXH3-128 of its encoded values, and under the empty sub-key whether old
//! rows are known to be whole. Until they are, state 1 has the [`LiveValues`]. All rows have one key, which keeps their
//! order.

use super::live_values::LiveValues;
use super::{Shape, is_blank, unavailable};
use crate::data::{Value, codec};
use crate::operators::{Change, Changes, RowOperator};
use crate::tables::formats::bad;
use keystead_stream::Result;
use keystead_stream::engine::{Cache, Context, Kind, StateId};
use xxhash_rust::xxh3::xxh3_128;

pub(super) fn create(shape: Shape) -> Box<dyn RowOperator> {
    let values = LiveValues::new(StateId(1), shape.values.clone());
    Box::new(Counts { shape, counts: Cache::new(StateId(0)), values, encoded: Vec::new() })
}

/// Rows have been added, and no whole old row has come.
const UNPROVEN: u64 = 0;
const WHOLE: u64 = 1;
/// The sub-key that counts the rows with a placeholder in an unused column, whose hashes no old row has.
const UNHASHED: &[u8] = b"u";

/// Increases a count, and returns it.
pub(super) fn add(count: &mut Option<u64>) -> u64 {
    *count.insert(count.unwrap_or(0) + 1)
}

/// Decreases a count; `false` if there is none.
pub(super) fn take(count: &mut Option<u64>) -> bool {
    let Some(before) = *count else { return false };
    *count = Some(before - 1).filter(|count| *count > 0);
    true
}

struct Counts {
    shape: Shape,
    counts: Cache<u64>,
    values: LiveValues,
    encoded: Vec<u8>,
}

impl RowOperator for Counts {
    fn on_row(&mut self, _: usize, change: &Change<'_>, cx: &mut Context<'_>, out: &mut Changes) -> Result<()> {
        let (shape, Change { kind, time, scope, row, .. }) = (&self.shape, change);
        shape.relay_watermark(change, cx);
        // The row's hash, with NULL from the column `end` on.
        let mut hash_before = |end: usize| {
            self.encoded.clear();
            for at in &shape.values {
                codec::put_value(&mut self.encoded, if *at < end { &row[*at] } else { &Value::Null });
            }
            xxh3_128(&self.encoded).to_be_bytes()
        };
        let hash = hash_before(row.len());
        if matches!(kind, Kind::Insert | Kind::UpdateAfter) {
            let (used, unused) = row.split_at(shape.first_unused);
            let mut new = unavailable::completed(used, None, &shape.columns)?;
            new.extend_from_slice(unused);
            out.push(*kind, *time, new);
            let sub = if unused.iter().any(unavailable::is_placeholder) { UNHASHED } else { &hash };
            add(self.counts.entry(cx, *scope, sub)?);
            if *self.counts.entry(cx, *scope, &[])?.get_or_insert(UNPROVEN) == UNPROVEN {
                self.values.add(cx, *scope, row)?;
            }
            return Ok(());
        }
        let mut is_known = take(self.counts.entry(cx, *scope, &hash)?);
        // A column that was added with a default is in the old row, but was not in the row's own event.
        for end in shape.values.iter().rev().take_while(|at| **at >= shape.first_unused) {
            is_known = is_known || take(self.counts.entry(cx, *scope, &hash_before(*end))?);
        }
        let first_blank = shape.values.iter().find(|at| is_blank(&row[**at]));
        let old_rows = self.counts.entry(cx, *scope, &[])?;
        // Where deletes have only the key, updates have no old row at all.
        if *kind == Kind::UpdateBefore || first_blank.is_none() {
            *old_rows = Some(WHOLE);
        } else if *old_rows == Some(UNPROVEN) && (is_known || self.values.may_match(cx, *scope, row)?) {
            if !is_known && first_blank.is_some_and(|at| *at < shape.first_unused) {
                return Err(bad("the old row of a delete matches no row, and seems to have only its key").with_remedy(
                    "declare the table's PRIMARY KEY, or set REPLICA IDENTITY FULL in PostgreSQL; if old rows are \
                     whole, SET 'table.exec.source.cdc-events-duplicate' = 'false'",
                ));
            }
            self.values.remove(cx, *scope, row)?;
            is_known = true;
        }
        if is_known || take(self.counts.entry(cx, *scope, UNHASHED)?) || shape.passes_unknown() {
            out.push(*kind, *time, row.to_vec());
        }
        Ok(())
    }

    fn flush(&mut self, cx: &mut Context<'_>, _: &mut Changes) -> Result<()> {
        self.values.counts.flush(cx)?;
        self.counts.flush(cx)
    }

    fn cached_bytes(&self) -> usize {
        self.counts.bytes() + self.values.counts.bytes()
    }
}
