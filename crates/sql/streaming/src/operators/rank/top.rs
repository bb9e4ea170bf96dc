//! Top-N. Without windows it emits the difference of each key's ranking once per step.
//!
//! Without retractions only the best N rows are stored, under the key: order | number of the arrival. With retractions
//! all rows are, under: order | hash of the row, so that a retraction finds its row among many of equal rank.

use crate::data::{Row, Value};
use crate::operators::state::{
    Key, KeyState, Keyed, Piece, Place, Sorted, Stored, damaged, put_counter, take_count, time_key,
};
use crate::operators::{Built, Change, Changes, Input, Replay, RowOperator, adds, decode, put_order, window_bound};
use crate::plan::{Rank, RankOrder};
use bytes::Bytes;
use foldhash::{HashMap, HashMapExt};
use keystead_stream::engine::windows::Zone;
use keystead_stream::engine::{Context, Kind, Scope, TimeDomain, Timer, varint};
use keystead_stream::{Result, Timestamp};
use std::sync::Arc;
use xxhash_rust::xxh3::xxh3_128;

/// The first byte of the tag of a window's timer. The window's sub-key follows it.
const CLOSE: u8 = 0;

struct Shape {
    rank: Rank,
    is_updating: bool,
    later_wins: bool,
    zone: Zone,
    width: usize,
    unique_key: Option<Vec<usize>>,
}

pub(super) fn build(rank: &Rank, input: &Input, unique_key: Option<&[usize]>) -> Result<Built> {
    let signature = input.row_signature(&(&rank.order, rank.range, rank.window, input.is_updating));
    let (ttl_ms, unique_key) = (input.ttl_ms.filter(|_| rank.window.is_none()), unique_key.map(<[usize]>::to_vec));
    let shape = Shape {
        rank: rank.clone(),
        is_updating: input.is_updating,
        later_wins: input.later_wins,
        zone: if rank.window.is_some() { input.zone.clone()? } else { Zone::UTC },
        width: input.types.len(),
        unique_key,
    };
    let shape = Arc::new(shape);
    input.built("top", &rank.keys, &signature, move || Top {
        shape: shape.clone(),
        rankings: Keyed::new(ttl_ms),
        key: Vec::new(),
    })
}

/// Equal rows. It is stored as: count (varint) | row.
struct Copies {
    count: u64,
    row: Bytes,
}

impl Stored for Copies {
    fn encode(&self, out: &mut Vec<u8>) {
        varint::put(out, self.count);
        out.extend_from_slice(&self.row);
    }

    fn decode(bytes: Bytes) -> Result<Self> {
        let mut rest = &bytes[..];
        Ok(Copies { count: take_count(&mut rest)?, row: bytes.slice(bytes.len() - rest.len()..) })
    }
}

/// The rows of one key or window. The header is `len`, `arrivals` and `emitted`, as varints.
struct Ranking {
    rows: Sorted<Copies>,
    /// The number of entries.
    len: u64,
    arrivals: u64,
    /// The last row number that a closing window has reached.
    emitted: u64,
    /// If this step has changed it: the rows that were in range before.
    before: Option<Vec<Bytes>>,
    time: Timestamp,
}

impl KeyState for Ranking {
    type Shape = ();

    fn open((): &(), place: &Place, header: Option<&[u8]>) -> Result<Self> {
        let (len, arrivals, emitted) = match header {
            Some(mut header) => (take_count(&mut header)?, take_count(&mut header)?, take_count(&mut header)?),
            None => (0, 0, 0),
        };
        Ok(Ranking { rows: place.sorted(&[]), len, arrivals, emitted, before: None, time: Timestamp::MIN })
    }

    fn save(&mut self, (): &(), cx: &mut Context<'_>, header: &mut Vec<u8>) -> Result<bool> {
        [self.len, self.arrivals, self.emitted].into_iter().for_each(|number| varint::put(header, number));
        self.rows.flush(cx)?;
        Ok(self.len > 0)
    }

    fn bytes(&self) -> usize {
        self.rows.bytes()
    }
}

impl Ranking {
    fn in_range(&mut self, cx: &Context<'_>, (first, last): (u64, u64)) -> Result<Vec<Bytes>> {
        let last = usize::try_from(last).unwrap_or(usize::MAX);
        let entries = self.rows.head(cx, last.min(self.len as usize))?;
        let rows = entries.flat_map(|copies| std::iter::repeat_n(&copies.row, copies.count as usize));
        Ok(rows.take(last).skip(first.saturating_sub(1) as usize).cloned().collect())
    }

    fn worst(&mut self, cx: &Context<'_>) -> Result<Option<&Key>> {
        Ok(self.rows.all(cx)?.next_back().map(|(key, _)| key))
    }

    /// Completes the key of a row without retractions, and says whether the row is among the best.
    fn admits(&mut self, shape: &Shape, cx: &Context<'_>, key: &mut Vec<u8>) -> Result<bool> {
        let mut arrival = Key::new();
        put_counter(&mut arrival, if shape.later_wins { !self.arrivals } else { self.arrivals });
        key.extend_from_slice(&arrival);
        Ok(self.len < shape.rank.range.1 || self.worst(cx)?.is_some_and(|worst| key[..] < worst[..]))
    }

    fn apply(&mut self, shape: &Shape, cx: &Context<'_>, key: &[u8], change: &Change<'_>) -> Result<()> {
        let known = if shape.is_updating { self.rows.get_mut(cx, key)? } else { None };
        match (known, adds(change.kind)) {
            (Some(copies), true) => copies.count += 1,
            (Some(copies), false) if copies.count > 1 => copies.count -= 1,
            (Some(_), false) => self.remove(cx, key)?,
            // The row has expired, or the input never added it.
            (None, false) => {}
            (None, true) => {
                self.rows.insert(key, Copies { count: 1, row: Bytes::copy_from_slice(change.encoded) });
                (self.len, self.arrivals) = (self.len + 1, self.arrivals + 1);
            }
        }
        if !shape.is_updating && self.len > shape.rank.range.1 {
            let worst = self.worst(cx)?.cloned().ok_or_else(damaged)?;
            self.remove(cx, &worst)?;
        }
        Ok(())
    }

    fn remove(&mut self, cx: &Context<'_>, key: &[u8]) -> Result<()> {
        self.len -= 1;
        self.rows.remove(cx, key).map(drop)
    }
}

impl Shape {
    fn output(&self, encoded: &[u8], number: u64) -> Result<Row> {
        let mut row = decode(encoded, self.width + 1)?;
        row.extend(self.rank.with_number.then_some(Value::Int(number.cast_signed())));
        Ok(row)
    }

    /// Emits an update for each row number whose row has changed.
    fn emit_by_number(&self, before: &[Bytes], after: &[Bytes], time: Timestamp, out: &mut Changes) -> Result<()> {
        for at in (0..before.len().max(after.len())).filter(|at| before.get(*at) != after.get(*at)) {
            let number = self.rank.range.0.max(1) + at as u64;
            let [old, new] = [before, after].map(|rows| rows.get(at).map(|row| self.output(row, number)).transpose());
            out.replace(time, old?, new?);
        }
        Ok(())
    }

    /// Emits the rows that left and entered the range. Two with the same unique key are an update.
    fn emit_difference(&self, before: &[Bytes], after: &[Bytes], time: Timestamp, out: &mut Changes) -> Result<()> {
        let head = before.iter().zip(after).take_while(|(old, new)| old == new).count();
        let (before, after) = (&before[head..], &after[head..]);
        let tail = before.iter().rev().zip(after.iter().rev()).take_while(|(old, new)| old == new).count();
        let (before, after) = (&before[..before.len() - tail], &after[..after.len() - tail]);
        let mut surplus: HashMap<&[u8], usize> = HashMap::new();
        before.iter().for_each(|row| *surplus.entry(&row[..]).or_default() += 1);
        let mut take =
            |row: &Bytes| surplus.get_mut(&row[..]).filter(|count| **count > 0).map(|count| *count -= 1).is_some();
        let mut entered: Vec<(Option<Row>, Row)> = Vec::new();
        for row in after.iter().filter(|row| !take(row)) {
            entered.push((None, self.output(row, 0)?));
        }
        let identity =
            |row: &Row| Some(self.unique_key.as_ref()?.iter().map(|at| row.get(*at).cloned()).collect::<Vec<_>>());
        let mut places: HashMap<_, _> =
            entered.iter().enumerate().filter_map(|(at, (_, row))| Some((identity(row)?, at))).collect();
        for row in before.iter().filter(|row| take(row)) {
            let row = self.output(row, 0)?;
            match identity(&row).and_then(|identity| places.remove(&identity)) {
                Some(at) => entered[at].0 = Some(row),
                None => out.push(Kind::Delete, time, row),
            }
        }
        entered.into_iter().for_each(|(old, new)| out.replace(time, old, Some(new)));
        Ok(())
    }
}

struct Top {
    shape: Arc<Shape>,
    rankings: Keyed<Ranking>,
    key: Vec<u8>,
}

impl RowOperator for Top {
    fn on_row(&mut self, _: usize, change: &Change<'_>, cx: &mut Context<'_>, _: &mut Changes) -> Result<()> {
        let (shape, key, mut tag, mut closes) = (&*self.shape, &mut self.key, Key::from(&[CLOSE]), None);
        if let Some((start, end)) = shape.rank.window {
            let (start, end) = (window_bound(&change.row[start])?, window_bound(&change.row[end])?);
            let last = shape.zone.last_before(end);
            if last <= change.watermark.0 {
                cx.count_late();
                return Ok(());
            }
            tag.extend_from_slice_copy(&time_key(end));
            tag.extend_from_slice_copy(&time_key(start));
            closes = Some(Timestamp(last));
        }
        key.clear();
        if let RankOrder::Columns(order) = &shape.rank.order {
            put_order(key, order, change.row);
        }
        if shape.is_updating {
            key.extend_from_slice(&xxh3_128(change.encoded).to_be_bytes());
        }
        let is_affected =
            |ranking: &mut Ranking, cx: &Context<'_>| Ok(shape.is_updating || ranking.admits(shape, cx, key)?);
        let Some(ranking) = self.rankings.entry_if(&(), cx, change.scope, &tag[1..], is_affected)? else {
            return Ok(());
        };
        match closes {
            Some(time) if ranking.len == 0 => cx.set_timer(TimeDomain::Event, change.scope, time, &tag),
            None if ranking.before.is_none() => ranking.before = Some(ranking.in_range(cx, shape.rank.range)?),
            _ => {}
        }
        ranking.time = change.time;
        ranking.apply(shape, cx, key, change)
    }

    fn on_timer(&mut self, timer: &Timer, cx: &mut Context<'_>, out: &mut Changes) -> Result<()> {
        let Some(window) = timer.tag().strip_prefix(&[CLOSE]) else {
            return self.rankings.tidy(&(), timer, cx).map(drop);
        };
        let (ranking, mut piece) = (self.rankings.entry(&(), cx, timer.scope(), window)?, Piece::default());
        let (first, last) = self.shape.rank.range;
        while ranking.len > 0 && !piece.is_full() {
            let (key, mut copies) = ranking.rows.pop_first(cx)?.ok_or_else(damaged)?;
            piece.count(&copies.row);
            (ranking.emitted, copies.count) = (ranking.emitted + 1, copies.count.saturating_sub(1));
            if (first..=last).contains(&ranking.emitted) {
                out.push(Kind::Insert, timer.time, self.shape.output(&copies.row, ranking.emitted)?);
            }
            if copies.count > 0 && ranking.emitted < last {
                ranking.rows.insert(&key, copies);
            } else {
                ranking.len -= 1;
            }
        }
        if ranking.len > 0 {
            cx.set_timer(TimeDomain::Event, timer.scope(), timer.time, timer.tag());
        }
        Ok(())
    }

    fn flush(&mut self, cx: &mut Context<'_>, out: &mut Changes) -> Result<()> {
        let (shape, (first, last)) = (&*self.shape, self.shape.rank.range);
        self.rankings.flush(&(), cx, |ranking, cx, _| {
            let Some(before) = ranking.before.take() else { return Ok(()) };
            let after = ranking.in_range(cx, (first, last))?;
            if shape.rank.with_number || first == last {
                shape.emit_by_number(&before, &after, ranking.time, out)
            } else {
                shape.emit_difference(&before, &after, ranking.time, out)
            }
        })
    }

    fn decoded_columns(&self, _: usize) -> usize {
        if self.shape.rank.window.is_some() { usize::MAX } else { super::columns_of(&self.shape.rank.order) }
    }

    fn as_replay(&mut self) -> Option<&mut dyn Replay> {
        Some(self)
    }

    fn cached_bytes(&self) -> usize {
        self.rankings.bytes()
    }
}

impl Replay for Top {
    fn replay(
        &mut self,
        scope: Scope<'_>,
        cursor: &[u8],
        cx: &mut Context<'_>,
        rows: &mut Vec<Row>,
    ) -> Result<Option<Vec<u8>>> {
        let (first, last) = self.shape.rank.range;
        let (first, mut piece) = (cursor.try_into().map_or(first.max(1), u64::from_be_bytes), Piece::default());
        for (number, row) in (first..).zip(self.rankings.get(&(), cx, scope)?.in_range(cx, (first, last))?) {
            if piece.is_full() {
                return Ok(Some(number.to_be_bytes().to_vec()));
            }
            piece.count(&row);
            rows.push(self.shape.output(&row, number)?);
        }
        Ok(None)
    }
}
