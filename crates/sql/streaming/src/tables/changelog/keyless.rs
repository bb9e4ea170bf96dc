//! The changelog of a table without a primary key. A partial old row cannot be completed, so it is refused.
//!
//! The state has the count of each row under the XXH3-128 of its encoded values and unfit text, and under the empty
//! sub-key whether old rows are known to be whole. All rows have one key, which keeps their order.

use super::{Shape, is_blank, unavailable};
use crate::data::codec;
use crate::operators::{Change, Changes, RowOperator};
use keystead_formats::sql::bad;
use keystead_stream::Result;
use keystead_stream::engine::{Cache, Context, Kind, StateId};
use xxhash_rust::xxh3::xxh3_128;

pub(super) fn create(shape: Shape) -> Box<dyn RowOperator> {
    Box::new(Counts { shape, counts: Cache::new(StateId(0)), encoded: Vec::new() })
}

/// Rows have been added, and no whole old row has come.
const UNPROVEN: u64 = 0;
const WHOLE: u64 = 1;

struct Counts {
    shape: Shape,
    counts: Cache<u64>,
    encoded: Vec<u8>,
}

impl RowOperator for Counts {
    fn on_row(&mut self, _: usize, change: &Change<'_>, cx: &mut Context<'_>, out: &mut Changes) -> Result<()> {
        let (shape, Change { kind, time, scope, row, .. }) = (&self.shape, change);
        shape.relay_watermark(change, cx);
        self.encoded.clear();
        shape.values.iter().for_each(|at| codec::put_value(&mut self.encoded, &row[*at]));
        self.encoded.extend_from_slice(shape.unfit_text(row).unwrap_or_default());
        let hash = xxh3_128(&self.encoded).to_be_bytes();
        if matches!(kind, Kind::Insert | Kind::UpdateAfter) {
            out.push(*kind, *time, unavailable::completed(row, None, &shape.columns)?);
            *self.counts.entry(cx, *scope, &hash)?.get_or_insert(0) += 1;
            self.counts.entry(cx, *scope, &[])?.get_or_insert(UNPROVEN);
            return Ok(());
        }
        let count = self.counts.entry(cx, *scope, &hash)?;
        let is_known = count.is_some();
        *count = count.map(|count| count - 1).filter(|count| *count > 0);
        let old_rows = self.counts.entry(cx, *scope, &[])?;
        // Where deletes have only the key, updates have no old row at all.
        if shape.has_whole_rows || *kind == Kind::UpdateBefore || !shape.values.iter().any(|at| is_blank(&row[*at])) {
            *old_rows = Some(WHOLE);
        } else if !is_known && *old_rows == Some(UNPROVEN) {
            return Err(bad("the old row of a delete matches no row, and seems to have only its key").with_remedy(
                "declare the table's PRIMARY KEY, or set REPLICA IDENTITY FULL in PostgreSQL; if old rows are whole, \
                 SET 'table.exec.source.cdc-events-duplicate' = 'false'",
            ));
        }
        if is_known || shape.passes_unknown() {
            out.push(*kind, *time, row.to_vec());
        }
        Ok(())
    }

    fn flush(&mut self, cx: &mut Context<'_>, _: &mut Changes) -> Result<()> {
        self.counts.flush(cx)
    }

    fn cached_bytes(&self) -> usize {
        self.counts.bytes()
    }
}
