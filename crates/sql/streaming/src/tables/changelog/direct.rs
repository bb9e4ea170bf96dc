//! The rows of a table that is captured from its database's log, which may truncate it.
//!
//! The stage's key is one of [`BUCKETS`], so that a truncation is one record for each. State 0 has the rows in the row
//! codec, under their [`Address`]. Without a primary key, each is followed by its count. For a temporal join,
//! state 1 has the time of each bucket's last truncation, as a signed varint.

use super::address::{Address, BUCKETS};
use super::{Shape, Use};
use crate::data::{Row, SqlType, Value, codec};
use crate::operators::state::{damaged, take_signed};
use crate::operators::{Built, Change, Changes, Replay, RowOperator};
use crate::plan::Scan;
use crate::tables::normalize::Encoded;
use bytes::Bytes;
use keystead_formats::sql::{bad, in_column};
use keystead_stream::engine::{
    Budget, Context, Kind, OrderedScan, OrderedState, Scope, StateCodec, StateId, Timer, varint,
};
use keystead_stream::{Error, ErrorKind, Result, Timestamp};
use smallvec::SmallVec;
use std::sync::Arc;

/// The metadata that a scan gains: the row's bucket, and the indexes of the values that the log has left out, two
/// bytes each. An empty list, unlike `NULL`, truncates the bucket.
pub(super) const MARKS: [(&str, SqlType); 2] = [("$bucket", SqlType::Int), ("$missing", SqlType::Bytes)];
/// Starts the tag of the timer that continues a truncation. The sub-key at which it does follows.
const TRUNCATING: u8 = 1;

/// The columns of a marked scan.
#[derive(Clone)]
pub(crate) struct Layout {
    /// Those of the key, or all physical ones.
    pub(crate) identity: Vec<usize>,
    pub(crate) has_key: bool,
    bucket: usize,
    missing: usize,
}

impl Layout {
    pub(crate) fn of(Scan { table, read, .. }: &Scan) -> Result<Layout> {
        let [bucket, missing] = MARKS.map(|(key, _)| read.iter().position(|at| table.metadata_key(*at) == Some(key)));
        let unmarked = || Error::new(ErrorKind::Invalid, "the plan does not normalize a captured table");
        let ((bucket, missing), has_key) = (bucket.zip(missing).ok_or_else(unmarked)?, !table.primary_key.is_empty());
        let identity = match has_key {
            true => table.primary_key.iter().filter_map(|key| read.iter().position(|at| at == key)).collect(),
            false => (0..read.len()).filter(|at| read[*at] < table.physical().len()).collect(),
        };
        Ok(Layout { identity, has_key, bucket, missing })
    }

    fn locate(&self, row: &[Value], address: &mut Address) {
        address.set(self.identity.iter().map(|at| &row[*at]));
    }

    /// Sets a row's marks. The address is only a buffer.
    pub(crate) fn complete(&self, row: &mut [Value], missing: &[usize], address: &mut Address) {
        self.locate(row, address);
        row[self.bucket] = Value::Int(address.bucket().into());
        if !missing.is_empty() {
            row[self.missing] = Value::Bytes(missing.iter().flat_map(|at| (*at as u16).to_be_bytes()).collect());
        }
    }

    /// The deletes that empty the table.
    pub(crate) fn truncation(&self) -> Vec<Row> {
        let of_bucket = |bucket: u16| {
            let mut row = vec![Value::Null; self.missing + 1];
            (row[self.bucket], row[self.missing]) = (Value::Int(bucket.into()), Value::Bytes(Vec::new()));
            row
        };
        (0..BUCKETS).map(of_bucket).collect()
    }
}

pub(super) fn build(layout: Layout, shape: Shape) -> Built {
    let format = if layout.has_key { "sql-captured/2" } else { "sql-captured-counts/2" };
    Built {
        keys: vec![vec![layout.bucket]],
        states: ["rows", "truncated"].map(|name| (name, format.to_owned())).into(),
        create: Arc::new(move || {
            let [rows, truncated] = [0, 1].map(|id| OrderedState::new(StateId(id)));
            let (address, run) = Default::default();
            Box::new(Captured { shape: shape.clone(), layout: layout.clone(), rows, truncated, address, run })
        }),
    }
}

struct Captured {
    shape: Shape,
    layout: Layout,
    rows: OrderedState,
    truncated: OrderedState,
    /// That of the current record.
    address: Address,
    run: Run,
}

/// Rising keys of one bucket, as a snapshot and a sequence give them.
#[derive(Default)]
struct Run {
    bucket: Option<i64>,
    last: Vec<u8>,
    /// Whether the bucket has no row after the last key; `None` until that is looked up.
    is_at_end: Option<bool>,
}

impl Captured {
    /// The stored row at the current address. A run beyond the bucket's last row needs no reads.
    fn find(&mut self, change: &Change<'_>, cx: &Context<'_>) -> Result<Option<Bytes>> {
        let (run, sub, bucket) = (&mut self.run, self.address.sub_key(), change.row[self.layout.bucket].as_int());
        let continues = run.bucket == bucket && run.last[..] < *sub;
        (run.bucket, run.is_at_end) = (bucket, run.is_at_end.filter(|_| continues));
        sub.clone_into(&mut run.last);
        if run.is_at_end == Some(true) {
            return Ok(None);
        }
        let stored = self.rows.get(cx, change.scope, sub)?;
        if continues && stored.is_none() && run.is_at_end.is_none() {
            run.is_at_end = Some(self.rows.range(cx, change.scope, &[], sub, 1)?.is_empty());
        }
        Ok(stored)
    }

    /// A copy of an incoming row, without its list of missing values.
    fn unmarked(&self, row: &[Value], out: &mut Changes) -> Row {
        let mut copy = out.spare.pop().unwrap_or_default();
        copy.resize(row.len(), Value::Null);
        copy.iter_mut().zip(row).for_each(|(own, value)| own.set(value));
        copy[self.layout.missing] = Value::Null;
        copy
    }

    fn decode(&self, bytes: &[u8], out: &mut Changes) -> Result<(Row, i64)> {
        let mut row = out.spare.pop().unwrap_or_default();
        codec::load_columns(bytes, &mut row, 0..usize::MAX).map(|end| row.truncate(end))?;
        let count = if self.layout.has_key { Some(1) } else { row.pop().and_then(|count| count.as_int()) };
        Ok((row, count.ok_or_else(damaged)?))
    }

    fn store(&mut self, cx: &Context<'_>, scope: Scope<'_>, sub: &[u8], row: &[Value], count: i64) {
        if count == 0 {
            return self.rows.delete(cx, scope, sub);
        }
        let mut bytes = Vec::new();
        codec::put_row(&mut bytes, row);
        if !self.layout.has_key {
            codec::put_int(&mut bytes, count);
        }
        self.rows.put(cx, scope, sub, bytes);
    }

    fn time_of(&self, row: &[Value]) -> Timestamp {
        self.shape.time.and_then(|at| row[at].event_time()).unwrap_or(Timestamp::MIN)
    }

    /// A delete before the version that it ends would have no effect.
    fn retract(&self, row: Row, now: Timestamp, out: &mut Changes) {
        let least = if self.shape.used == Use::Versions { now } else { Timestamp::MIN };
        out.push(Kind::Delete, self.time_of(&row).max(least), row);
    }

    /// A version before the last truncation would count as deleted by it.
    fn earliest_version(&self, cx: &Context<'_>, scope: Scope<'_>) -> Result<Timestamp> {
        let stored = if self.shape.used == Use::Versions { self.truncated.get(cx, scope, &[])? } else { None };
        stored.map_or(Ok(Timestamp::MIN), |bytes| take_signed(&mut &bytes[..]).map(Timestamp))
    }

    fn start_truncation(&mut self, change: &Change<'_>, cx: &mut Context<'_>, out: &mut Changes) -> Result<()> {
        if self.shape.used == Use::Versions {
            let mut time = Vec::new();
            varint::put_signed(&mut time, change.watermark.0);
            self.truncated.put(cx, change.scope, &[], time);
        }
        self.truncate(change.scope, &[], cx, out)
    }

    /// Retracts a piece of a bucket. The rest follows before the stage's next record.
    fn truncate(&mut self, scope: Scope<'_>, from: &[u8], cx: &mut Context<'_>, out: &mut Changes) -> Result<()> {
        let (mut scan, mut budget) = (OrderedScan::new(&[], from), Budget::default());
        let time = self.earliest_version(cx, scope)?;
        while let Some((sub, bytes)) = scan.next(&self.rows, cx, scope)? {
            let (row, mut count) = self.decode(&bytes, out)?;
            while count > 0 && !budget.is_spent() {
                budget.spend(bytes.len());
                self.retract(row.clone(), time, out);
                count -= 1;
            }
            self.store(cx, scope, &sub, &row, count);
            if budget.is_spent() {
                Budget::postpone(cx, scope, &[&[TRUNCATING], &sub[..]].concat());
                break;
            }
        }
        Ok(())
    }

    fn fill(&self, row: &mut [Value], missing: &[u8], old: Option<&Row>) -> Result<()> {
        for at in missing.as_chunks().0.iter().map(|at| usize::from(u16::from_be_bytes(*at))) {
            let unknown = || {
                let error = bad("the update leaves out an unchanged value, and the row's earlier version was refused");
                in_column(error, &self.shape.columns[at].name).with_remedy("set the table's REPLICA IDENTITY to FULL")
            };
            row[at] = old.ok_or_else(unknown)?[at].clone();
        }
        Ok(())
    }
}

impl RowOperator for Captured {
    fn on_row(&mut self, _: usize, change: &Change<'_>, cx: &mut Context<'_>, out: &mut Changes) -> Result<()> {
        self.shape.relay_watermark(change, cx);
        let missing = match &change.row[self.layout.missing] {
            Value::Bytes(missing) if missing.is_empty() => return self.start_truncation(change, cx, out),
            Value::Bytes(missing) => &missing[..],
            _ => &[],
        };
        self.layout.locate(change.row, &mut self.address);
        let (scope, time) = (change.scope, change.time.max(self.earliest_version(cx, change.scope)?));
        let sub = SmallVec::<u8, 16>::from(self.address.sub_key());
        let stored = self.find(change, cx)?.map(|bytes| self.decode(&bytes, out)).transpose()?;
        match (change.kind, stored) {
            (Kind::Delete, Some((old, count))) => {
                self.store(cx, scope, &sub, &old, count - 1);
                self.retract(old, time, out);
            }
            // Without a snapshot, a sink may have rows that this stage has never seen.
            (Kind::Delete, None) if self.shape.passes_unknown() && (self.shape.key_suffices || missing.is_empty()) => {
                let row = self.unmarked(change.row, out);
                out.push(Kind::Delete, time, row);
            }
            (Kind::Delete, None) => {}
            (_, Some((equal, count))) if !self.layout.has_key => {
                self.store(cx, scope, &sub, &equal, count + 1);
                out.push(Kind::Insert, self.time_of(&equal), equal);
            }
            (_, stored) => {
                let (old, mut row) = (stored.map(|(old, _)| old), self.unmarked(change.row, out));
                self.fill(&mut row, missing, old.as_ref())?;
                if old.as_ref() == Some(&row) {
                    return Ok(());
                } else if self.layout.has_key && missing.is_empty() {
                    self.rows.put(cx, scope, &sub, Bytes::copy_from_slice(change.encoded));
                } else {
                    self.store(cx, scope, &sub, &row, 1);
                }
                let kind = if old.is_some() { Kind::UpdateAfter } else { Kind::Insert };
                old.into_iter().for_each(|old| out.push(Kind::UpdateBefore, self.time_of(&old), old));
                out.push(kind, time, row);
            }
        }
        Ok(())
    }

    fn on_timer(&mut self, timer: &Timer, cx: &mut Context<'_>, out: &mut Changes) -> Result<()> {
        self.truncate(timer.scope(), timer.tag().strip_prefix(&[TRUNCATING]).ok_or_else(damaged)?, cx, out)
    }

    fn flush(&mut self, cx: &mut Context<'_>, _: &mut Changes) -> Result<()> {
        self.truncated.flush(cx)?;
        self.rows.flush(cx)
    }

    fn cached_bytes(&self) -> usize {
        0
    }

    fn as_replay(&mut self) -> Option<&mut dyn Replay> {
        if self.layout.has_key { Some(self) } else { None }
    }
}

impl Replay for Captured {
    fn replay(
        &mut self,
        scope: Scope<'_>,
        from: &[u8],
        cx: &mut Context<'_>,
        rows: &mut Vec<Row>,
    ) -> Result<Option<Vec<u8>>> {
        let (mut scan, mut budget) = (OrderedScan::new(&[], from), Budget::default());
        while let Some((sub, bytes)) = scan.next(&self.rows, cx, scope)? {
            if budget.is_spent() {
                return Ok(Some(sub.to_vec()));
            }
            budget.spend(bytes.len());
            rows.push(Encoded::decode(&bytes)?);
        }
        Ok(None)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::dataflow::testing::Bench;
    use keystead_stream::testing::Setup;
    use rand::{RngExt, SeedableRng, rngs::StdRng};
    use std::collections::BTreeMap;

    /// Runs of rising keys pass over stored rows and rows of the same step, go beyond both, and follow truncations.
    #[test]
    fn runs_of_changes_leave_the_last_row_of_each_key() {
        let layout = Layout { identity: vec![0], has_key: true, bucket: 2, missing: 3 };
        let shape = Shape {
            columns: Vec::new(),
            values: vec![1],
            time: None,
            tombstone: None,
            unfit: None,
            used: Use::Rows,
            key_suffices: true,
            has_one_split: true,
            has_whole_rows: false,
        };
        let bucket_of = |id| {
            let mut row = [Value::Int(id), Value::Null, Value::Null];
            layout.complete(&mut row, &[], &mut Address::default());
            row[2].clone()
        };
        for seed in 0..40 {
            let (mut random, mut model, mut result) = (StdRng::seed_from_u64(seed), BTreeMap::new(), BTreeMap::new());
            let mut bench = Bench::new(build(layout.clone(), shape.clone()), Setup::batched()).unwrap();
            for _ in 0..30 {
                if random.random_bool(0.05) {
                    let is_used = |row: &Row| (-80..128).step_by(16).any(|id| bucket_of(id) == row[2]);
                    for row in layout.truncation().into_iter().filter(is_used) {
                        bench.send(0, Kind::Delete, 0, row).unwrap();
                    }
                    model.clear();
                }
                let (first, deletes) = (random.random_range(-80..80), random.random_bool(0.4));
                for id in (first..first + random.random_range(1..40)).step_by(random.random_range(1..4)) {
                    let (mut value, keeps_value) = (format!("{}", random.random_range(0..3)), random.random_bool(0.2));
                    let mut row = vec![Value::Int(id), Value::Text(value.clone()), Value::Null, Value::Null];
                    let kept =
                        model.remove(&id).filter(|_| keeps_value).map(|old| (row[1], value) = (Value::Null, old));
                    layout.complete(&mut row, kept.map_or(&[], |()| &[1]), &mut Address::default());
                    model.extend((!deletes).then_some((id, value)));
                    bench.send(0, if deletes { Kind::Delete } else { Kind::Insert }, 0, row).unwrap();
                }
                if random.random_bool(0.3) {
                    for (kind, row) in bench.take().unwrap() {
                        let [Value::Int(id), Value::Text(value), ..] = &row[..] else { panic!("{row:?}") };
                        match kind {
                            Kind::Insert | Kind::UpdateAfter => assert_eq!(result.insert(*id, value.clone()), None),
                            _ => assert_eq!(result.remove(id).as_ref(), Some(value)),
                        }
                    }
                    assert_eq!(result, model, "seed {seed}");
                }
            }
        }
    }
}
