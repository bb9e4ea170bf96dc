//! Aggregates `OVER` a frame that ends at the current row. A row enters the accumulators once and leaves them once.

mod convert;

pub(super) use convert::conversion;

use super::calls::{Calls, Delta};
use super::running::Running;
use super::state::{Buffer, Key, KeyState, Keyed, Piece, Place, damaged, take_count, take_key, take_signed, time_of};
use super::{Built, Change, Changes, Input, RowOperator, decode_into, reject};
use crate::data::{Row, SqlType, Value, codec};
use crate::functions::Functions;
use crate::plan::{Aggregate, Frame, Over};
use keystead_stream::engine::{Context, Kind, Scope, TimeDomain, Timer, varint};
use keystead_stream::{Error, Result, Timestamp};
use std::collections::VecDeque;
use std::sync::Arc;

/// The tags of a key's rows; [`Running`] has 0.
const WAITING: u8 = 1;
const FRAME: u8 = 2;
/// The tag of the timer that empties a `RANGE` frame.
const CLEANUP: &[u8] = &[1];
/// The values of `LAG` are in the key's header.
const MAX_LAG: i64 = 10_000;

/// Where an output column comes from.
enum Source {
    /// The next of the aggregate calls.
    Call,
    /// The columns with the value, the offset and the default.
    Lag(usize, Option<usize>, Option<usize>),
    Number,
}

struct Shape {
    calls: Calls,
    /// The same calls, for the rows of a frame that were converted from a savepoint. Such a row ends with a flag for
    /// each call, which says whether the call has taken it.
    converted: Calls,
    sources: Vec<Source>,
    frame: Frame,
    by_arrival: bool,
    /// For each input column, whether a call reads it.
    is_read: Vec<bool>,
    /// The length of a `RANGE` frame, if a key's state is only that frame and so can be dropped with it.
    lifetime: Option<i64>,
}

impl Shape {
    fn new(over: &Over, input: &Input, functions: &Functions) -> Result<Self> {
        input.require_inserts("OVER")?;
        let read = || over.aggregates.iter().flat_map(|call| call.arguments.iter().chain(&call.filter).copied());
        input.check_columns(read())?;
        let sources: Vec<Source> = over.aggregates.iter().map(source).collect::<Result<_>>()?;
        let aggregates = over.aggregates.iter().zip(&sources).filter(|(_, source)| matches!(source, Source::Call));
        let is_bounded = !matches!(over.frame, Frame::Rows(None) | Frame::Range(None));
        let mut aggregates: Vec<Aggregate> = aggregates.map(|(call, _)| call.clone()).collect();
        let calls = Calls::new(&aggregates, &input.types, functions, is_bounded, false)?;
        (input.types.len()..).zip(&mut aggregates).for_each(|(flag, call)| call.filter = Some(flag));
        let flagged = [input.types.clone(), vec![SqlType::Boolean; aggregates.len()]].concat();
        let converted = Calls::new(&aggregates, &flagged, functions, is_bounded, false)?;
        let lifetime = match over.frame {
            Frame::Range(Some(..0)) => return Err(super::unsupported("a negative OVER frame", "use PRECEDING")),
            Frame::Range(range) if calls.list.len() == sources.len() => range,
            _ => None,
        };
        let is_read = (0..input.types.len()).map(|column| read().any(|other| other == column)).collect();
        Ok(Shape { calls, converted, sources, frame: over.frame, by_arrival: over.by_arrival, is_read, lifetime })
    }
}

pub(super) fn build(over: &Over, input: &Input, functions: &Functions) -> Result<Built> {
    let shape = Arc::new(Shape::new(over, input, functions)?);
    let (signature, ttl_ms) = (input.row_signature(over), input.ttl_ms.filter(|_| shape.lifetime.is_none()));
    input.built("over", &over.keys, &signature, move || Frames {
        shape: shape.clone(),
        partitions: Keyed::new(ttl_ms),
        scratch: Vec::new(),
        leaving: Row::new(),
    })
}

fn source(call: &Aggregate) -> Result<Source> {
    match (call.function.as_str(), &call.arguments[..]) {
        ("lag" | "row_number", _) if call.distinct || call.filter.is_some() => Err(super::unsupported(
            &format!("{} with DISTINCT or FILTER", call.function.to_uppercase()),
            "leave it out",
        )),
        ("lag", [value, rest @ ..]) => Ok(Source::Lag(*value, rest.first().copied(), rest.get(1).copied())),
        ("row_number", []) => Ok(Source::Number),
        _ => Ok(Source::Call),
    }
}

/// The state of one key. The header has the fields in this order; `history` is a count and values for each `LAG`.
struct Partition {
    /// The rows that the watermark has not passed.
    waiting: Buffer,
    /// The rows of a bounded frame, with `NULL` for the columns that no call reads.
    frame: Buffer,
    running: Running,
    /// The time of the last row that entered.
    latest: i64,
    /// For a `RANGE` frame: the key of the last waiting row that entered. Rows of one time enter before any is emitted.
    entered: Key,
    emitted: u64,
    has_cleanup: bool,
    history: Vec<VecDeque<Value>>,
}

impl KeyState for Partition {
    type Shape = Shape;

    fn open(shape: &Shape, place: &Place, mut header: Option<&[u8]>) -> Result<Self> {
        let lags = shape.sources.iter().filter(|source| matches!(source, Source::Lag(..))).count();
        let mut partition = Partition {
            waiting: Buffer::open(place, WAITING, &mut header)?,
            frame: Buffer::open(place, FRAME, &mut header)?,
            running: Running::open(&shape.calls, place, &mut header)?,
            latest: i64::MIN,
            entered: Key::new(),
            emitted: 0,
            has_cleanup: false,
            history: vec![VecDeque::new(); lags],
        };
        if let Some(header) = &mut header {
            (partition.latest, partition.entered) = (take_signed(header)?, take_key(header)?);
            (partition.emitted, partition.has_cleanup) = (take_count(header)?, take_count(header)? != 0);
            for values in &mut partition.history {
                *values = (0..take_count(header)?).map(|_| codec::take_value(header)).collect::<Result<_>>()?;
            }
        }
        Ok(partition)
    }

    fn save(&mut self, shape: &Shape, cx: &mut Context<'_>, header: &mut Vec<u8>) -> Result<bool> {
        self.waiting.save(cx, header)?;
        self.frame.save(cx, header)?;
        self.running.save(cx, header)?;
        varint::put_signed(header, self.latest);
        varint::put_bytes(header, &self.entered);
        varint::put(header, self.emitted);
        varint::put(header, self.has_cleanup.into());
        for values in &self.history {
            varint::put(header, values.len() as u64);
            values.iter().for_each(|value| codec::put_value(header, value));
        }
        Ok(self.is_waiting() || if shape.lifetime.is_some() { self.has_cleanup } else { self.emitted > 0 })
    }

    fn bytes(&self) -> usize {
        let history = self.history.iter().map(|values| values.capacity() * size_of::<Value>());
        self.waiting.bytes() + self.frame.bytes() + self.running.bytes() + history.sum::<usize>()
    }

    fn is_waiting(&self) -> bool {
        !self.waiting.is_empty()
    }
}

/// One key while a row or timer is processed.
struct Work<'a, 'b> {
    shape: &'a Shape,
    partition: &'a mut Partition,
    cx: &'a mut Context<'b>,
    scope: Scope<'a>,
    scratch: &'a mut Vec<u8>,
    /// Space for a row that leaves the frame.
    leaving: &'a mut Row,
    piece: Piece,
}

impl Work<'_, '_> {
    /// Emits the rows that the watermark has passed, until the piece is full.
    fn advance(&mut self, out: &mut Changes) -> Result<()> {
        let (watermark, width) = (self.cx.watermark().0, self.shape.is_read.len() + self.shape.sources.len());
        while let Some(time) = self.partition.waiting.first_time(self.cx)?.filter(|time| *time <= watermark) {
            if !self.make_room(time)? {
                break;
            }
            let has_peers = matches!(self.shape.frame, Frame::Range(_));
            let mut row = out.spare.pop().unwrap_or_else(|| Row::with_capacity(width));
            let is_decoded = has_peers && self.enter_peer(time, &mut row)?;
            // The only waiting row has no peer to wait for.
            if is_decoded && self.partition.waiting.len() > 1 {
                out.spare.push(row);
                continue;
            }
            let encoded = self.partition.waiting.pop(self.cx)?;
            self.piece.count(&encoded);
            if !is_decoded {
                decode_into(&encoded, &mut row)?;
            }
            if !has_peers {
                self.enter(time, &row)?;
            }
            match self.complete(&mut row) {
                Ok(()) => out.push(Kind::Insert, Timestamp(time), row),
                Err(error) => reject(self.cx, error, &row[..self.shape.is_read.len()])?,
            }
        }
        self.partition.waiting.wait(self.cx, self.scope)
    }

    /// Enters the next waiting row of this time, if one is left.
    fn enter_peer(&mut self, time: i64, row: &mut Row) -> Result<bool> {
        let mut from = Key::from(&self.partition.entered[..]);
        from.push(0);
        let next = self.partition.waiting.seek(self.cx, &from, |key, encoded| {
            (time_of(key) == time).then(|| {
                self.piece.count(encoded);
                decode_into(encoded, row).map(|()| Key::from(key))
            })
        })?;
        let Some(key) = next.flatten() else { return Ok(false) };
        self.partition.entered = key?;
        self.enter(time, row).map(|()| true)
    }

    /// Retracts the rows that are outside the frame of a row at `time`. `false` if the piece is full.
    fn make_room(&mut self, time: i64) -> Result<bool> {
        while !self.piece.is_full() {
            let frame = &mut self.partition.frame;
            let is_outside = match self.shape.frame {
                Frame::Rows(Some(rows)) => frame.len() > rows,
                Frame::Range(Some(range)) => {
                    frame.first_time(self.cx)?.is_some_and(|at| at < time.saturating_sub(range))
                }
                Frame::Rows(None) | Frame::Range(None) => false,
            };
            if !is_outside {
                return Ok(true);
            }
            let encoded = frame.pop(self.cx)?;
            self.piece.count(&encoded);
            decode_into(&encoded, self.leaving)?;
            let delta = Delta { row: self.leaving, adds: false };
            let is_converted = delta.row.len() > self.shape.is_read.len();
            let calls = if is_converted { &self.shape.converted } else { &self.shape.calls };
            self.partition.running.update(calls, self.cx, delta, self.scratch)?;
        }
        Ok(false)
    }

    fn enter(&mut self, time: i64, row: &[Value]) -> Result<()> {
        self.partition.running.update(&self.shape.calls, self.cx, Delta { row, adds: true }, self.scratch)?;
        self.partition.latest = time;
        if matches!(self.shape.frame, Frame::Rows(Some(_)) | Frame::Range(Some(_))) {
            self.scratch.clear();
            for (value, is_read) in row.iter().zip(&self.shape.is_read) {
                codec::put_value(self.scratch, if *is_read { value } else { &Value::Null });
            }
            self.partition.frame.push(self.cx, time, &[], self.scratch)?;
        }
        if !self.partition.has_cleanup {
            self.schedule_cleanup();
        }
        Ok(())
    }

    /// Appends the output columns to the next row.
    fn complete(&mut self, row: &mut Row) -> Result<()> {
        let (partition, start) = (&mut *self.partition, row.len());
        partition.emitted += 1;
        // Every LAG must see the row, even if an aggregate fails on it.
        let (mut others, mut history) = (Vec::new(), partition.history.iter_mut());
        for (at, source) in self.shape.sources.iter().enumerate() {
            match source {
                Source::Call => {}
                Source::Number => others.push((at, Value::Int(partition.emitted.cast_signed()))),
                Source::Lag(value, offset, default) => {
                    let earlier = lag(history.next().ok_or_else(damaged)?, &row[*value], offset.map(|at| &row[at]))?;
                    others.push((at, earlier.unwrap_or_else(|| default.map_or(Value::Null, |at| row[at].clone()))));
                }
            }
        }
        partition.running.results(&self.shape.calls, self.cx, row)?;
        others.into_iter().for_each(|(at, value)| row.insert(start + at, value));
        Ok(())
    }

    /// When no row that is still accepted can have the latest one in its frame.
    fn cleanup_time(&self) -> Option<(TimeDomain, Timestamp)> {
        let (range, latest) = (self.shape.lifetime?, self.partition.latest);
        Some(match self.shape.by_arrival {
            true => (TimeDomain::Processing, Timestamp(latest.saturating_add(range).saturating_add(1))),
            false => (TimeDomain::Event, Timestamp(latest.saturating_add(range).saturating_add(range))),
        })
    }

    fn schedule_cleanup(&mut self) {
        if let Some((domain, time)) = self.cleanup_time() {
            self.cx.set_timer(domain, self.scope, time, CLEANUP);
            self.partition.has_cleanup = true;
        }
    }

    fn clean_up(&mut self, now: Timestamp) -> Result<()> {
        self.partition.has_cleanup = false;
        if self.cleanup_time().is_some_and(|(_, due)| due > now) || !self.make_room(i64::MAX)? {
            self.schedule_cleanup();
        }
        Ok(())
    }
}

/// Remembers a value, and returns the one `offset` rows before it.
fn lag(history: &mut VecDeque<Value>, value: &Value, offset: Option<&Value>) -> Result<Option<Value>> {
    let Some(offset) = offset.map_or(Some(1), Value::as_int).filter(|offset| (0..=MAX_LAG).contains(offset)) else {
        return Err(Error::failed(format!("the offset of LAG must be from 0 to {MAX_LAG}")));
    };
    history.push_back(value.clone());
    Ok(if history.len() > offset as usize { history.pop_front() } else { None })
}

struct Frames {
    shape: Arc<Shape>,
    partitions: Keyed<Partition>,
    scratch: Vec<u8>,
    leaving: Row,
}

impl Frames {
    fn work<'a, 'b>(&'a mut self, cx: &'a mut Context<'b>, scope: Scope<'a>) -> Result<Work<'a, 'b>> {
        let partition = self.partitions.entry(&self.shape, cx, scope, &[])?;
        Ok(Work {
            shape: &self.shape,
            partition,
            cx,
            scope,
            scratch: &mut self.scratch,
            leaving: &mut self.leaving,
            piece: Piece::default(),
        })
    }
}

impl RowOperator for Frames {
    fn on_row(&mut self, _: usize, change: &Change<'_>, cx: &mut Context<'_>, out: &mut Changes) -> Result<()> {
        let (mut work, time) = (self.work(cx, change.scope)?, change.time.0);
        if work.shape.by_arrival {
            let now = work.cx.now().0;
            if !work.make_room(now)? {
                work.cx.continue_in_next_step();
                return Ok(());
            }
            let mut row = Row::with_capacity(change.row.len() + work.shape.sources.len());
            row.extend_from_slice(change.row);
            work.enter(now, &row)?;
            work.complete(&mut row)?;
            out.push(Kind::Insert, change.time, row);
            return Ok(());
        }
        // A bounded frame takes a row behind the watermark as long as no later row of its key was emitted.
        let is_late = match work.shape.frame {
            Frame::Rows(None) | Frame::Range(None) => change.time <= change.watermark,
            Frame::Rows(Some(_)) => false,
            Frame::Range(Some(range)) => time.saturating_add(range) <= change.watermark.0,
        };
        if is_late || time <= work.partition.latest {
            work.cx.count_late();
            return Ok(());
        }
        work.partition.waiting.hold(work.cx, change, &[])
    }

    fn on_timer(&mut self, timer: &Timer, cx: &mut Context<'_>, out: &mut Changes) -> Result<()> {
        if self.partitions.tidy(&self.shape, timer, cx)? {
            return Ok(());
        }
        let mut work = self.work(cx, timer.scope())?;
        let result = if timer.tag() == CLEANUP { work.clean_up(timer.time) } else { work.advance(out) };
        // Setting the timer aside would leave the key's rows waiting for ever.
        result.map_err(super::fatal)
    }

    fn flush(&mut self, cx: &mut Context<'_>, _: &mut Changes) -> Result<()> {
        self.partitions.flush(&self.shape, cx, |_, _, _| Ok(()))
    }

    fn decoded_columns(&self, _: usize) -> usize {
        if self.shape.by_arrival { usize::MAX } else { 0 }
    }

    fn cached_bytes(&self) -> usize {
        self.partitions.bytes()
    }
}
