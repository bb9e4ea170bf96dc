//! The stages that turn a stream with retractions into upserts and deletes by key. They work on encoded rows.

use keystead_stream::engine::{
    Cache, Context, Kind, Operator, OrderedState, Record, Scope, StateCodec, StateId, varint,
};
use keystead_stream::{Error, ErrorKind, Result, Timestamp};
use std::collections::BTreeMap;
use std::io::Write;
use xxhash_rust::xxh3::xxh3_128;

/// Sub-keys of the hidden rows: by a row's hash its number and count, and by its number, newest first, the row.
const BY_HASH: u8 = b'h';
const BY_AGE: u8 = b'n';

/// Appends the key under which equal rows meet.
pub(super) fn write_hash(row: &[u8], key: &mut Vec<u8>) {
    // Writing to a vector does not fail.
    let _ = write!(key, "{:032x}", xxh3_128(row));
}

fn adds(kind: Kind) -> bool {
    matches!(kind, Kind::Insert | Kind::UpdateAfter)
}

fn damaged() -> Error {
    Error::new(ErrorKind::Fatal, "the state of a sink is damaged")
}

/// Keeps all rows of each key that have not been retracted, and shows the newest.
///
/// When a row moves between partitions upstream, the insert of its new version can overtake the retraction of the old.
/// Taken as a delete by key, that retraction would remove the new version.
pub(super) struct Materializer {
    shown: Cache<Shown, Shown>,
    hidden: OrderedState,
    /// The last change of each key in this step.
    changed: BTreeMap<Vec<u8>, (Kind, Timestamp, Vec<u8>)>,
    /// Whether a key's change is emitted before that of another key is taken.
    keeps_order: bool,
}

/// A key's newest row. Stored as three varints and the row.
struct Shown {
    /// How often the row has been inserted and not retracted.
    count: u64,
    /// The number of other distinct rows.
    hidden: u64,
    /// Numbers the next row that is hidden.
    next: u64,
    row: Vec<u8>,
}

impl StateCodec<Shown> for Shown {
    fn encode(shown: &Shown, out: &mut Vec<u8>) -> Result<()> {
        [shown.count, shown.hidden, shown.next].into_iter().for_each(|number| varint::put(out, number));
        out.extend_from_slice(&shown.row);
        Ok(())
    }

    fn decode(mut bytes: &[u8]) -> Result<Shown> {
        let mut take = || varint::take(&mut bytes).ok_or_else(damaged);
        let (count, hidden, next) = (take()?, take()?, take()?);
        Ok(Shown { count, hidden, next, row: bytes.to_vec() })
    }
}

impl Materializer {
    pub(super) const STATES: [(&str, &str); 2] = [("shown", "sql-upsert/1"), ("hidden", "sql-upsert-rows/1")];

    pub(super) fn new(keeps_order: bool) -> Self {
        let (shown, hidden) = (Cache::new(StateId(0)), OrderedState::new(StateId(1)));
        Materializer { shown, hidden, changed: BTreeMap::new(), keeps_order }
    }

    fn emit(&mut self, cx: &mut Context<'_>) -> Result<()> {
        for (key, (kind, time, row)) in std::mem::take(&mut self.changed) {
            cx.output().emit(0, kind, time, &key, &row)?;
        }
        Ok(())
    }

    /// Adds a row; `true` if it replaces the one shown.
    fn add(&mut self, cx: &Context<'_>, scope: Scope<'_>, row: &[u8]) -> Result<bool> {
        let entry = self.shown.entry(cx, scope, &[])?;
        let Some(shown) = entry else {
            *entry = Some(Shown { count: 1, hidden: 0, next: 0, row: row.to_vec() });
            return Ok(true);
        };
        if shown.row == row {
            shown.count += 1;
            return Ok(false);
        }
        let earlier = if shown.hidden > 0 { take_hidden(&mut self.hidden, cx, scope, row)? } else { None };
        hide(&mut self.hidden, cx, scope, std::mem::replace(&mut shown.row, row.to_vec()), (shown.next, shown.count));
        shown.next += 1;
        shown.hidden += u64::from(earlier.is_none());
        shown.count = earlier.map_or(0, |(_, count)| count) + 1;
        Ok(true)
    }

    /// Retracts a row. Returns the change of the key, if any.
    fn retract(&mut self, cx: &Context<'_>, scope: Scope<'_>, row: &[u8]) -> Result<Option<(Kind, Vec<u8>)>> {
        let entry = self.shown.entry(cx, scope, &[])?;
        // A changelog that starts in the middle deletes rows that were written before this pipeline.
        let Some(shown) = entry else { return Ok(Some((Kind::Delete, row.to_vec()))) };
        if shown.row != row {
            match if shown.hidden > 0 { take_hidden(&mut self.hidden, cx, scope, row)? } else { None } {
                Some((_, 1)) => shown.hidden -= 1,
                Some((number, count)) => hide(&mut self.hidden, cx, scope, row.to_vec(), (number, count - 1)),
                None => {}
            }
            return Ok(None);
        }
        if shown.count > 1 {
            shown.count -= 1;
            return Ok(None);
        }
        if shown.hidden == 0 {
            return Ok(entry.take().map(|shown| (Kind::Delete, shown.row)));
        }
        let (_, newest) = self.hidden.range(cx, scope, &[BY_AGE], &[], 1)?.pop().ok_or_else(damaged)?;
        shown.count = take_hidden(&mut self.hidden, cx, scope, &newest)?.ok_or_else(damaged)?.1;
        shown.hidden -= 1;
        shown.row = newest.to_vec();
        Ok(Some((Kind::Insert, newest.to_vec())))
    }
}

fn by_hash(row: &[u8]) -> Vec<u8> {
    [&[BY_HASH][..], &xxh3_128(row).to_be_bytes()].concat()
}

fn by_age(number: u64) -> Vec<u8> {
    [&[BY_AGE][..], &(!number).to_be_bytes()].concat()
}

fn hide(hidden: &mut OrderedState, cx: &Context<'_>, scope: Scope<'_>, row: Vec<u8>, (number, count): (u64, u64)) {
    let mut value = Vec::new();
    varint::put(&mut value, number);
    varint::put(&mut value, count);
    hidden.put(cx, scope, &by_hash(&row), value);
    hidden.put(cx, scope, &by_age(number), row);
}

/// Removes a hidden row, and returns its number and count.
fn take_hidden(
    hidden: &mut OrderedState,
    cx: &Context<'_>,
    scope: Scope<'_>,
    row: &[u8],
) -> Result<Option<(u64, u64)>> {
    let sub = by_hash(row);
    let Some(value) = hidden.get(cx, scope, &sub)? else { return Ok(None) };
    let mut value = &value[..];
    let (number, count) = varint::take(&mut value).zip(varint::take(&mut value)).ok_or_else(damaged)?;
    hidden.delete(cx, scope, &sub);
    hidden.delete(cx, scope, &by_age(number));
    Ok(Some((number, count)))
}

impl Operator for Materializer {
    fn on_record(&mut self, _: usize, record: &Record<'_>, cx: &mut Context<'_>) -> Result<()> {
        let change = match adds(record.kind) {
            true => self.add(cx, record.scope, record.payload)?.then(|| (Kind::Insert, record.payload.to_vec())),
            false => self.retract(cx, record.scope, record.payload)?,
        };
        if let Some((kind, row)) = change {
            if self.keeps_order && !self.changed.contains_key(record.scope.key) {
                self.emit(cx)?;
            }
            self.changed.insert(record.scope.key.to_vec(), (kind, record.time, row));
        }
        Ok(())
    }

    fn flush(&mut self, cx: &mut Context<'_>) -> Result<()> {
        self.emit(cx)?;
        self.shown.flush(cx)?;
        self.hidden.flush(cx)
    }

    fn cached_bytes(&self) -> usize {
        self.shown.bytes()
    }
}

/// Gives the n-th of equal rows the key `{hash}-n-writer`, or `{hash}-n` if the insert has no [id](super::writers).
/// The braces keep that key in this partition.
pub(super) struct Duplicates {
    counts: Cache<u64>,
    suffix: String,
}

impl Duplicates {
    pub(super) const STATES: [(&str, &str); 1] = [("counts", "sql-duplicates/1")];

    pub(super) fn new(writer: Option<&str>) -> Self {
        Duplicates { counts: Cache::new(StateId(0)), suffix: writer.map(|id| format!("-{id}")).unwrap_or_default() }
    }
}

impl Operator for Duplicates {
    fn on_record(&mut self, _: usize, record: &Record<'_>, cx: &mut Context<'_>) -> Result<()> {
        let entry = self.counts.entry(cx, record.scope, &[])?;
        let (kind, number, count) = match (adds(record.kind), entry.unwrap_or(0)) {
            (true, count) => (Kind::Insert, count + 1, count + 1),
            (false, 0) => return Ok(()),
            (false, count) => (Kind::Delete, count, count - 1),
        };
        *entry = Some(count).filter(|count| *count > 0);
        cx.output().emit_with(0, kind, record.time, |key, payload| {
            payload.extend_from_slice(record.payload);
            Ok(write!(key, "{{{}}}-{number}{}", record.scope.key.escape_ascii(), self.suffix)?)
        })
    }

    fn flush(&mut self, cx: &mut Context<'_>) -> Result<()> {
        self.counts.flush(cx)
    }

    fn cached_bytes(&self) -> usize {
        self.counts.bytes()
    }
}
