//! The changelog of a table with a primary key. State 0 has each key's row, in the row codec. State 1 has an empty row
//! for each deleted key, where a repeated delete could remove another row from a sink.
//!
//! The sub-key is empty, or the XXH3-128 of the row's [unfit text](super::UNFIT).

use super::{Shape, Use, is_blank, unavailable};
use crate::data::{Row, Value};
use crate::operators::state::Piece;
use crate::operators::{Change, Changes, Replay, RowOperator};
use crate::tables::normalize::Encoded;
use keystead_stream::Result;
use keystead_stream::engine::{Cache, Context, Kind, Scope, StateCodec, StateId};
use xxhash_rust::xxh3::xxh3_128;

/// The most rows in one piece of a replay.
const REPLAYED_ROWS: usize = 64;

pub(super) fn create(shape: Shape) -> Box<dyn RowOperator> {
    Box::new(LastRows { shape, rows: Cache::new(StateId(0)), deleted: Cache::new(StateId(1)), claimed: None })
}

struct LastRows {
    shape: Shape,
    rows: Cache<Row, Encoded>,
    deleted: Cache<Row, Encoded>,
    /// The old row as the current event gives it. It counts only if the key has no row.
    claimed: Option<Row>,
}

impl RowOperator for LastRows {
    fn on_row(&mut self, _: usize, change: &Change<'_>, cx: &mut Context<'_>, out: &mut Changes) -> Result<()> {
        let (shape, row) = (&self.shape, change.row);
        shape.relay_watermark(change, cx);
        let adds = matches!(change.kind, Kind::Insert | Kind::UpdateAfter);
        if !adds && shape.passes_unknown() {
            // A tombstone follows every delete, and would repeat it.
            let is_tombstone = shape.tombstone.is_some_and(|at| row[at] == Value::Bool(true));
            let is_usable =
                shape.key_suffices || shape.has_whole_rows || !shape.values.iter().all(|at| is_blank(&row[*at]));
            self.claimed = (is_usable && !is_tombstone).then(|| row.to_vec());
        }
        if change.kind == Kind::UpdateBefore {
            return Ok(());
        }
        let hash = shape.unfit_text(row).map(|text| xxh3_128(text).to_be_bytes());
        let sub = hash.as_ref().map_or(&[][..], |hash| hash);
        let (entry, claimed) = (self.rows.entry(cx, change.scope, sub)?, self.claimed.take());
        let remembers = shape.passes_unknown() && (shape.used == Use::Copy || !shape.key_suffices);
        let was_deleted = remembers
            && (!adds || entry.is_none())
            && std::mem::replace(self.deleted.entry(cx, change.scope, sub)?, (!adds).then(Row::new)).is_some();
        let claimed = claimed.filter(|_| !was_deleted);
        let new = adds.then(|| unavailable::completed(row, entry.as_deref(), &shape.columns)).transpose()?;
        let old = std::mem::replace(entry, new.clone()).or_else(|| claimed.filter(|old| Some(old) != new.as_ref()));
        let time_of = |row: &Row| shape.time.and_then(|at| row[at].event_time()).unwrap_or(change.time);
        match (old, new) {
            (Some(old), Some(new)) if old != new => {
                out.push(Kind::UpdateBefore, time_of(&old), old);
                out.push(Kind::UpdateAfter, change.time, new);
            }
            // A delete before the version that it ends would have no effect.
            (Some(old), None) if shape.used == Use::Versions => {
                out.push(Kind::Delete, time_of(&old).max(change.time), old)
            }
            (Some(old), None) => out.push(Kind::Delete, time_of(&old), old),
            (None, Some(new)) => out.push(Kind::Insert, change.time, new),
            _ => {}
        }
        Ok(())
    }

    fn flush(&mut self, cx: &mut Context<'_>, _: &mut Changes) -> Result<()> {
        self.deleted.flush(cx)?;
        self.rows.flush(cx)
    }

    fn as_replay(&mut self) -> Option<&mut dyn Replay> {
        Some(self)
    }

    fn cached_bytes(&self) -> usize {
        self.rows.bytes() + self.deleted.bytes()
    }
}

impl Replay for LastRows {
    fn replay(
        &mut self,
        scope: Scope<'_>,
        cursor: &[u8],
        cx: &mut Context<'_>,
        rows: &mut Vec<Row>,
    ) -> Result<Option<Vec<u8>>> {
        let [prefix, from] = [&[][..], cursor].map(|sub| cx.row(StateId(0), scope, sub));
        let mut piece = Piece::default();
        for (at, (key, value)) in cx.scan(&prefix, &from, REPLAYED_ROWS + 1)?.iter().enumerate() {
            if at == REPLAYED_ROWS || piece.is_full() {
                return Ok(Some(key[prefix.len()..].to_vec()));
            }
            piece.count(value);
            rows.push(Encoded::decode(value)?);
        }
        Ok(None)
    }
}
