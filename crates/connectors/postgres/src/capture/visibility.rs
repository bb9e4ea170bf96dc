//! Decides whether a snapshot already has a change that the log gives.

use super::catalog::Definition;
use super::position::Table;
use super::session::Session;
use keystead_connectors::change::Cell;
use keystead_stream::Result;
use serde::{Deserialize, Serialize};

/// `bigint`, `smallint` and `integer`.
const INTEGER_TYPES: [u32; 3] = [20, 21, 23];

impl Definition {
    pub(super) fn has_integer_key(&self) -> bool {
        self.key.iter().all(|at| INTEGER_TYPES.contains(&self.attributes[*at].type_id))
    }
}

/// A range of keys that was read in one of the server's snapshots. A reader that takes over begins a new one.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct Segment {
    /// It sees the transactions below this id, except those that were `running`.
    next_id: u64,
    running: Vec<u64>,
    /// An LSN after the commits that it sees.
    pub(super) horizon: u64,
    /// The last segment of a complete snapshot also covers all keys after this.
    pub(super) last_key: Vec<String>,
}

impl Segment {
    /// Reads the text of `pg_current_snapshot()`.
    pub(super) fn parse(snapshot: &str, horizon: u64) -> Option<Segment> {
        let (next_id, running) = snapshot.split_once(':')?.1.split_once(':')?;
        let running = running.split_terminator(',').map(|id| id.parse().ok()).collect::<Option<_>>()?;
        Some(Segment { next_id: next_id.parse().ok()?, running, horizon, last_key: Vec::new() })
    }

    /// The log has only the lower half of an id. A slot keeps ids from moving 2^31 ahead of it.
    pub(super) fn sees(&self, transaction: u32) -> bool {
        transaction.wrapping_sub(self.next_id as u32).cast_signed() < 0
            && !self.running.iter().any(|id| *id as u32 == transaction)
    }
}

/// Which of a transaction's changes a table's snapshot has.
#[derive(Clone, Copy)]
pub(super) enum Covered<'a> {
    All,
    None,
    /// Those with a greater key, since a later snapshot sees all that an earlier one does.
    After(&'a [String]),
}

impl<'a> Covered<'a> {
    pub(super) fn of(table: &'a Table, transaction: u32) -> Self {
        match table.segments.iter().position(|segment| segment.sees(transaction)) {
            None => Covered::None,
            Some(0) => Covered::All,
            Some(first) => Covered::After(&table.segments[first - 1].last_key),
        }
    }

    /// Only the server knows the order of most types.
    pub(super) fn has(self, table: &Table, row: &[Cell], session: &Session) -> Result<bool> {
        let Covered::After(bound) = self else { return Ok(matches!(self, Covered::All)) };
        let (definition, key) = (&table.definition, table.definition.key_of(row));
        if definition.has_integer_key() {
            let number = |text: &String| text.parse::<i64>().ok();
            return Ok(key.iter().map(number).gt(bound.iter().map(number)));
        }
        let (key, bound) = (definition.key_literals(&key), definition.key_literals(bound));
        Ok(session.row(format!("SELECT ({key}) > ({bound})"))?.flag(0))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn ids_are_compared_across_their_wraparound() {
        let segment = Segment::parse("4294967290:4294967302:4294967290,4294967300", 0).unwrap();
        let seen = [4_294_967_289, 4_294_967_290, u32::MAX, 3, 4, 5, 6, 7].map(|id| segment.sees(id));
        assert_eq!(seen, [true, false, true, true, false, true, false, false]);
    }
}
