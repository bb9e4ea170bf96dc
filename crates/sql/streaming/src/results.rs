//! Prepares the rows of a result for clients.

use crate::data::codec::put_row;
use crate::data::json::write_json;
use crate::data::{Column, Row, SqlType, Value};
use keystead_stream::engine::Kind;
use std::collections::BTreeMap;

/// A reply takes no further row at this size.
const REPLY_BYTES: usize = 256 << 10;
const PAGE_ROWS: usize = 1024;

/// Rows as changes.
pub fn inserts(rows: Vec<Row>) -> Vec<(Kind, Row)> {
    rows.into_iter().map(|row| (Kind::Insert, row)).collect()
}

/// Renders rows, and groups them into replies.
pub fn as_json(changes: Vec<(Kind, Row)>, columns: &[Column]) -> Vec<Vec<(Kind, String)>> {
    let (mut replies, mut reply, mut bytes, mut json) = (Vec::new(), Vec::new(), 0, Vec::new());
    for (kind, row) in changes {
        json.clear();
        json.push(b'[');
        for (at, (value, column)) in row.iter().zip(columns).enumerate() {
            if at > 0 {
                json.push(b',');
            }
            write_json(&mut json, value, &column.ty);
        }
        json.push(b']');
        bytes += json.len();
        reply.push((kind, String::from_utf8_lossy(&json).into_owned()));
        if bytes >= REPLY_BYTES {
            replies.push(std::mem::take(&mut reply));
            bytes = 0;
        }
    }
    replies.extend(Some(reply).filter(|reply| !reply.is_empty()));
    replies
}

/// Whether Postgres has no such type, so that its values are sent as JSON text.
pub fn is_foreign(ty: &SqlType) -> bool {
    let is_nested = |ty: &SqlType| *ty == SqlType::Null || ty.is_nested();
    if let SqlType::Array(element) = ty { is_nested(element) } else { is_nested(ty) }
}

/// The rows that a changelog leaves.
#[derive(Default)]
pub struct Remaining {
    /// Counts may be negative for a while: the changes of different partitions arrive in any order.
    counts: BTreeMap<Row, i64>,
    encoded: Vec<u8>,
}

/// What a change did to the memory of [`Remaining`], in bytes.
pub enum Memory {
    Taken(usize),
    Freed(usize),
    Same,
}

impl Remaining {
    /// Applies one change.
    pub fn apply(&mut self, kind: Kind, row: Row) -> Memory {
        self.encoded.clear();
        put_row(&mut self.encoded, &row);
        let bytes = self.encoded.len() + (row.len() + 2) * size_of::<Value>();
        let delta = if matches!(kind, Kind::Insert | Kind::UpdateAfter) { 1 } else { -1 };
        let (count, memory) = match self.counts.remove(&row) {
            Some(count) if count + delta == 0 => return Memory::Freed(bytes),
            Some(count) => (count + delta, Memory::Same),
            None => (delta, Memory::Taken(bytes)),
        };
        self.counts.insert(row, count);
        memory
    }

    /// The rows in order, as pages of inserts.
    pub fn into_pages(self) -> Box<dyn Iterator<Item = Vec<(Kind, Row)>> + Send> {
        let rows = self.counts.into_iter().flat_map(|(row, count)| std::iter::repeat_n(row, count.max(0) as usize));
        let mut inserts = rows.map(|row| (Kind::Insert, row));
        let page = move || Some(inserts.by_ref().take(PAGE_ROWS).collect::<Vec<_>>()).filter(|page| !page.is_empty());
        Box::new(std::iter::from_fn(page))
    }
}
