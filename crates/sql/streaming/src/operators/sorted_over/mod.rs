//! `OVER` in any order, and top-N with ties. Once per step it computes each changed partition again, and emits the
//! difference from what it has emitted.
//!
//! A row's key is: order | tie | number among equal rows. The tie is the number of its arrival, or with retractions its
//! hash. The emitted rows are stored under the same keys.

mod calls;

use super::state::{Key, KeyState, Keyed, Piece, Place, Sorted, take_count};
use super::{Built, Change, Changes, Input, RowOperator, adds, decode, fatal, put_order};
use crate::data::codec;
use crate::functions::Functions;
use crate::plan::SortedOver;
use bytes::Bytes;
use calls::{Call, Ranked};
use keystead_stream::engine::{Budget, Cancellation, Context, Scope, Timer, varint};
use keystead_stream::{Error, ErrorKind, Result, Timestamp};
use std::sync::Arc;

/// The tags of a partition's rows.
const INPUT: u8 = 0;
const EMITTED: u8 = 1;
/// The tag of the timer that emits the next change. Timers and records share a step's limit, so larger pieces would
/// lower that, and partitions would be computed again for every few records.
const CONTINUE: &[u8] = &[0];
/// What follows the order in a key: 16 bytes of the tie, and 8 of the number.
const SUFFIX_BYTES: usize = 24;
/// The result of one partition, which is computed in memory.
const MAX_ROWS: usize = 250_000;
const MAX_BYTES: usize = 256 << 20;

struct Shape {
    over: SortedOver,
    calls: Vec<Call>,
    is_updating: bool,
}

pub(super) fn build(over: &SortedOver, input: &Input, functions: &Functions) -> Result<Built> {
    input.check_columns(over.order.iter().map(|key| key.column))?;
    let calls = over.calls.iter().map(|call| Call::new(call, input, functions)).collect::<Result<_>>()?;
    let (shape, ttl_ms) = (Arc::new(Shape { over: over.clone(), calls, is_updating: input.is_updating }), input.ttl_ms);
    input.built("sorted-over", &over.keys, &input.row_signature(&(over, input.is_updating)), move || Partitions {
        shape: shape.clone(),
        all: Keyed::new(ttl_ms),
        key: Vec::new(),
    })
}

/// Its header is `arrivals`, as a varint.
struct Partition {
    rows: Sorted<Bytes>,
    emitted: Sorted<Bytes>,
    arrivals: u64,
    /// The changes of `emitted` that are still to be made, last first. `None` until they are computed.
    pending: Option<Vec<(Key, Option<Bytes>)>>,
}

impl KeyState for Partition {
    type Shape = ();

    fn open((): &(), place: &Place, header: Option<&[u8]>) -> Result<Self> {
        let arrivals = header.map_or(Ok(0), |mut header| take_count(&mut header))?;
        Ok(Partition { rows: place.sorted(&[INPUT]), emitted: place.sorted(&[EMITTED]), arrivals, pending: None })
    }

    fn save(&mut self, (): &(), cx: &mut Context<'_>, header: &mut Vec<u8>) -> Result<bool> {
        let has_rows = self.rows.first(cx)?.is_some() || self.emitted.first(cx)?.is_some();
        varint::put(header, self.arrivals);
        self.rows.flush(cx)?;
        self.emitted.flush(cx).map(|()| has_rows)
    }

    fn bytes(&self) -> usize {
        let pending = self.pending.iter().flatten().map(|it| size_of_val(it) + it.1.as_ref().map_or(0, Bytes::len));
        self.rows.bytes() + self.emitted.bytes() + pending.sum::<usize>()
    }
}

fn order_of(key: &[u8]) -> &[u8] {
    &key[..key.len().saturating_sub(SUFFIX_BYTES)]
}

fn check_size(rows: usize, bytes: usize) -> Result<()> {
    if rows > MAX_ROWS || bytes > MAX_BYTES {
        let cause = format!("one partition of OVER has more than {MAX_ROWS} rows or {} MiB", MAX_BYTES >> 20);
        let remedy = "order it by a time attribute, or add columns to PARTITION BY";
        return Err(Error::new(ErrorKind::Fatal, cause).with_remedy(remedy));
    }
    Cancellation::check()
}

impl Partition {
    /// The rows that have a result, and their keys.
    fn ranked(&mut self, shape: &Shape, cx: &Context<'_>) -> Result<(Vec<Key>, Vec<Ranked>)> {
        let (mut keys, mut rows, mut from) = (Vec::<Key>::new(), Vec::new(), Key::new());
        let (mut rank, mut dense_rank, mut bytes) = (0, 0, 0);
        while let Some((key, encoded)) = self.rows.seek(cx, &from)? {
            if keys.last().is_none_or(|last| order_of(last) != order_of(key)) {
                (rank, dense_rank) = (rows.len() as i64 + 1, dense_rank + 1);
            }
            let place: i64 = if matches!(shape.calls[..], [Call::DenseRank]) { dense_rank } else { rank };
            if shape.over.limit.is_some_and(|limit| place.cast_unsigned() > limit) {
                break;
            }
            rows.push(Ranked { row: decode(encoded, 0)?, rank, dense_rank });
            keys.push(key.clone());
            bytes += encoded.len();
            check_size(rows.len(), bytes)?;
            from.clone_from(key);
            from.push(0);
        }
        Ok((keys, rows))
    }

    fn difference(&mut self, shape: &Shape, cx: &Context<'_>) -> Result<Vec<(Key, Option<Bytes>)>> {
        let (keys, rows) = self.ranked(shape, cx)?;
        let (mut calls, mut changes, mut encoded, mut bytes) = (shape.calls.clone(), Vec::new(), Vec::new(), 0);
        // Without retractions, a row that has left a top-N cannot come back.
        let known = if shape.is_updating { &mut self.emitted } else { &mut self.rows };
        let gone = known.all(cx)?.filter(|(key, _)| keys.binary_search(key).is_err());
        changes.extend(gone.map(|(key, _)| (key.clone(), None)));
        for (at, key) in keys.into_iter().enumerate() {
            encoded.clear();
            codec::put_row(&mut encoded, &rows[at].row);
            for call in &mut calls {
                codec::put_value(&mut encoded, &call.result(&rows, at, &shape.over.order)?);
            }
            bytes += encoded.len();
            check_size(at, bytes)?;
            if self.emitted.get(cx, &key)?.is_none_or(|old| old[..] != encoded[..]) {
                changes.push((key, Some(Bytes::copy_from_slice(&encoded))));
            }
        }
        changes.reverse();
        Ok(changes)
    }

    /// Makes the next change. Returns whether none is left.
    fn emit(&mut self, shape: &Shape, cx: &Context<'_>, piece: &mut Piece, out: &mut Changes) -> Result<bool> {
        // No single row is to blame for an error, so none can be set aside.
        let mut pending = self.pending.take().map_or_else(|| self.difference(shape, cx).map_err(fatal), Ok)?;
        if let Some((key, new)) = pending.pop() {
            let old = self.emitted.remove(cx, &key)?;
            piece.count(&key);
            old.iter().chain(&new).for_each(|row| piece.count(row));
            let [before, after] = [&old, &new].map(|row| row.as_ref().map(|row| decode(row, 0)).transpose());
            out.replace(Timestamp::MIN, before?, after?);
            match new {
                Some(new) => self.emitted.insert(&key, new),
                None if shape.is_updating => {}
                None => drop(self.rows.remove(cx, &key)?),
            }
        }
        let is_done = pending.is_empty();
        self.pending = Some(if is_done { Vec::new() } else { pending });
        Ok(is_done)
    }
}

struct Partitions {
    shape: Arc<Shape>,
    all: Keyed<Partition>,
    key: Vec<u8>,
}

impl RowOperator for Partitions {
    fn on_row(&mut self, _: usize, change: &Change<'_>, cx: &mut Context<'_>, _: &mut Changes) -> Result<()> {
        let (partition, key) = (self.all.entry(&(), cx, change.scope, &[])?, &mut self.key);
        put_order(key, &self.shape.over.order, change.row);
        let by_arrival = u128::from(partition.arrivals).to_be_bytes();
        key.extend(if self.shape.is_updating { codec::hash_row(change.row) } else { by_arrival });
        // Equal rows are numbered without gaps, so a search finds their count.
        let start = key.len();
        let mut has_copy = |number: u64| {
            key.truncate(start);
            key.extend(number.to_be_bytes());
            partition.rows.get(cx, key).map(|found| found.is_some())
        };
        let (mut count, mut step) = (0, 1);
        while self.shape.is_updating && step > 0 {
            (count, step) = if has_copy(count + step - 1)? { (count + step, step * 2) } else { (count, step / 2) };
        }
        key.truncate(start);
        if adds(change.kind) {
            key.extend(count.to_be_bytes());
            partition.rows.insert(key, Bytes::copy_from_slice(change.encoded));
        } else {
            key.extend(count.saturating_sub(1).to_be_bytes());
            partition.rows.remove(cx, key)?;
        }
        (partition.arrivals, partition.pending) = (partition.arrivals + 1, None);
        Ok(())
    }

    fn on_timer(&mut self, timer: &Timer, cx: &mut Context<'_>, out: &mut Changes) -> Result<()> {
        if !self.all.tidy(&(), timer, cx)?
            && !self.all.entry(&(), cx, timer.scope(), &[])?.emit(&self.shape, cx, &mut Piece::default(), out)?
        {
            Budget::postpone(cx, timer.scope(), CONTINUE);
        }
        Ok(())
    }

    fn flush(&mut self, cx: &mut Context<'_>, out: &mut Changes) -> Result<()> {
        let (mut piece, mut unfinished) = (Piece::default(), Vec::new());
        self.all.flush(&(), cx, |partition, cx, scope| {
            // A difference that has been computed has its timer.
            let mut is_settled = partition.pending.is_some();
            while !is_settled && !piece.is_full() {
                is_settled = partition.emit(&self.shape, cx, &mut piece, out)?;
            }
            if !is_settled {
                unfinished.push((scope.slot, Key::from(scope.key)));
            }
            Ok(())
        })?;
        unfinished.iter().for_each(|(slot, key)| Budget::postpone(cx, Scope { slot: *slot, key }, CONTINUE));
        Ok(())
    }

    fn cached_bytes(&self) -> usize {
        self.all.bytes()
    }
}
