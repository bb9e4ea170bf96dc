//! The values of a table's rows, column by column. They tell a partial old row from that of an unknown row.
//!
//! The state counts each value that is not blank under the XXH3-64 of its encoding, seeded with its column.

use super::is_blank;
use super::keyless::{add, take};
use crate::data::{Value, codec};
use keystead_stream::Result;
use keystead_stream::engine::{Cache, Context, Scope, StateId};
use xxhash_rust::xxh3::xxh3_64_with_seed;

/// From this many distinct values on, every value is taken for present. A changelog that starts in the middle shows
/// sooner that its old rows are whole, and one that starts with a snapshot has no unknown rows.
const MAX_VALUES: u64 = 100_000;
/// The sub-keys of the numbers of rows and of distinct values.
const ROWS: &[u8] = b"r";
const VALUES: &[u8] = b"v";

pub(super) struct LiveValues {
    pub(super) counts: Cache<u64>,
    columns: Vec<usize>,
}

impl LiveValues {
    pub(super) fn new(state: StateId, columns: Vec<usize>) -> Self {
        LiveValues { counts: Cache::new(state), columns }
    }

    /// `None` once there are too many values.
    fn hashes(&mut self, cx: &Context<'_>, scope: Scope<'_>, row: &[Value]) -> Result<Option<Vec<[u8; 8]>>> {
        let is_full = self.counts.get(cx, scope, VALUES)?.is_some_and(|values| *values >= MAX_VALUES);
        let mut encoded = Vec::new();
        let hash = |at: &usize| {
            encoded.clear();
            codec::put_value(&mut encoded, &row[*at]);
            xxh3_64_with_seed(&encoded, *at as u64).to_be_bytes()
        };
        Ok((!is_full).then(|| self.columns.iter().filter(|at| !is_blank(&row[**at])).map(hash).collect()))
    }

    pub(super) fn add(&mut self, cx: &Context<'_>, scope: Scope<'_>, row: &[Value]) -> Result<()> {
        add(self.counts.entry(cx, scope, ROWS)?);
        for hash in self.hashes(cx, scope, row)?.unwrap_or_default() {
            if add(self.counts.entry(cx, scope, &hash)?) == 1 {
                add(self.counts.entry(cx, scope, VALUES)?);
            }
        }
        Ok(())
    }

    pub(super) fn remove(&mut self, cx: &Context<'_>, scope: Scope<'_>, row: &[Value]) -> Result<()> {
        take(self.counts.entry(cx, scope, ROWS)?);
        for hash in self.hashes(cx, scope, row)?.unwrap_or_default() {
            let count = self.counts.entry(cx, scope, &hash)?;
            if take(count) && count.is_none() {
                take(self.counts.entry(cx, scope, VALUES)?);
            }
        }
        Ok(())
    }

    /// Whether a row of the table may have all those of these values that are not blank.
    pub(super) fn may_match(&mut self, cx: &Context<'_>, scope: Scope<'_>, row: &[Value]) -> Result<bool> {
        for hash in self.hashes(cx, scope, row)?.unwrap_or_default() {
            if self.counts.get(cx, scope, &hash)?.is_none() {
                return Ok(false);
            }
        }
        Ok(self.counts.get(cx, scope, ROWS)?.is_some())
    }
}
