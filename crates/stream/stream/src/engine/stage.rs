//! Drives one operator in one partition: records, timers, the watermark, and the undo of a step.

use super::context::{Context, Host};
use super::operator::Operator;
use super::output::Output;
use super::record::Record;
use super::rows::Writes;
use super::timers::{TimeDomain, Timer, Timers};
use crate::error::{Result, contain};
use crate::time::Timestamp;
use std::sync::Arc;
use std::time::Duration;

/// What one step of a stage reads and produces.
pub struct StepIo<'a> {
    /// The committed rows.
    pub host: &'a dyn Host,
    /// The emitted records.
    pub out: &'a mut Output,
    /// The processing time.
    pub now: Timestamp,
    /// The changed rows.
    pub writes: Writes,
    /// The number of late events.
    pub late: u64,
}

impl<'a> StepIo<'a> {
    /// Begins a step.
    pub fn new(host: &'a dyn Host, out: &'a mut Output, now: Timestamp) -> Self {
        StepIo { host, out, now, writes: Writes::default(), late: 0 }
    }
}

/// An operator with its timers and input watermark.
///
/// A step is any number of [`Stage::record`] and [`Stage::fire`], then [`Stage::flush`], and then either
/// [`Stage::keep`], after which the caller commits the writes, or [`Stage::undo`].
pub struct Stage {
    create: Arc<dyn Fn() -> Box<dyn Operator> + Send + Sync>,
    operator: Option<Box<dyn Operator>>,
    timers: Timers,
    id: u32,
    watermark: Timestamp,
    /// The watermark when the current step began.
    kept_watermark: Timestamp,
    lag: Duration,
    has_stepped: bool,
    was_dropped: bool,
}

impl Stage {
    /// Restores a stage from its committed rows. `id` is the node's id; those of its states follow it.
    pub fn load(
        create: Arc<dyn Fn() -> Box<dyn Operator> + Send + Sync>,
        host: &dyn Host,
        id: u32,
        watermark: Timestamp,
    ) -> Result<Self> {
        // If this panics, it does so again in the first step, where the error is reported.
        let operator = contain(|| Ok(create())).ok();
        let lag = operator.as_ref().map_or(Duration::ZERO, |operator| operator.watermark_lag());
        Ok(Stage {
            create,
            operator,
            timers: Timers::load(host, id)?,
            id,
            watermark,
            kept_watermark: watermark,
            lag,
            has_stepped: false,
            was_dropped: false,
        })
    }

    /// Between steps: loads the next timers, or lets go of the latest, if the host has a [`super::TimerIndex`]. Without
    /// this call, such a stage has timers that are due but cannot be popped.
    #[doc(hidden)]
    pub fn fit_timers(&mut self, host: &dyn Host) -> Result<()> {
        self.timers.fit(host)
    }

    #[inline]
    fn call(
        &mut self,
        io: &mut StepIo<'_>,
        work: impl FnOnce(&mut dyn Operator, &mut Context<'_>) -> Result<()>,
    ) -> Result<bool> {
        let operator = self.operator.get_or_insert_with(|| (self.create)());
        let mut cx = Context {
            host: io.host,
            writes: &mut io.writes,
            out: io.out,
            timers: &mut self.timers,
            id: self.id,
            watermark: self.watermark,
            now: io.now,
            late: &mut io.late,
            again: false,
            was_dropped: self.was_dropped,
        };
        work(operator.as_mut(), &mut cx)?;
        Ok(!cx.again)
    }

    /// Processes a record. `false`: the step must end, and the next one presents the record again.
    #[inline]
    pub fn record(&mut self, input: usize, record: &Record<'_>, io: &mut StepIo<'_>) -> Result<bool> {
        self.call(io, |operator, cx| operator.on_record(input, record, cx))
    }

    /// Raises the input watermark. The caller then fires what is due.
    #[inline]
    pub fn advance(&mut self, watermark: Timestamp) {
        self.watermark = self.watermark.max(watermark);
    }

    /// The input watermark.
    #[inline]
    pub fn watermark(&self) -> Timestamp {
        self.watermark
    }

    /// See [`Operator::watermark_lag`].
    #[inline]
    pub fn watermark_lag(&self) -> Duration {
        self.lag
    }

    /// When the earliest timer of a domain is due.
    #[inline]
    pub fn next_timer(&self, domain: TimeDomain) -> Option<Timestamp> {
        self.timers.next(domain)
    }

    /// The domain of a timer that is due. At the end of the input every timer is.
    #[inline]
    pub fn due(&self, now: Timestamp) -> Option<TimeDomain> {
        if self.timers.next(TimeDomain::Event).is_some_and(|time| time <= self.watermark) {
            return Some(TimeDomain::Event);
        }
        let is_due = |time: Timestamp| time <= now || self.watermark == Timestamp::MAX;
        self.timers.next(TimeDomain::Processing).is_some_and(is_due).then_some(TimeDomain::Processing)
    }

    /// Removes and returns the next timer that is due, for [`Stage::fire`].
    #[inline]
    pub fn pop_due(&mut self, now: Timestamp) -> Option<Timer> {
        self.timers.pop(self.due(now)?)
    }

    /// Fires a timer.
    pub fn fire(&mut self, timer: &Timer, io: &mut StepIo<'_>) -> Result<()> {
        self.call(io, |operator, cx| operator.on_timer(timer, cx)).map(drop)
    }

    /// Tells the operator that the input has ended and every timer has fired.
    pub fn end(&mut self, io: &mut StepIo<'_>) -> Result<()> {
        self.call(io, |operator, cx| operator.on_end(cx)).map(drop)
    }

    /// Ends a step: the operator's changed state and the changed timers go into the step's writes.
    pub fn flush(&mut self, io: &mut StepIo<'_>) -> Result<()> {
        self.call(io, |operator, cx| operator.flush(cx))?;
        self.timers.write_changes(&mut io.writes);
        Ok(())
    }

    /// The flushed step will be committed.
    pub fn keep(&mut self) {
        self.has_stepped |= self.operator.is_some();
        self.timers.keep_changes();
        self.kept_watermark = self.watermark;
    }

    /// Forgets the current step. The operator is created again and reads the committed rows.
    pub fn undo(&mut self) {
        self.timers.undo_changes();
        self.watermark = self.kept_watermark;
        self.drop_caches();
    }

    /// After [`Stage::keep`], until the next step: drops the operator with its caches.
    pub fn drop_caches(&mut self) {
        (self.operator, self.was_dropped) = (None, self.has_stepped);
    }

    /// A record as text, for a dead letter or an error message.
    pub fn describe(&mut self, input: usize, record: &Record<'_>) -> String {
        self.operator.get_or_insert_with(|| (self.create)()).describe(input, record)
    }

    /// The memory that the operator's caches take.
    pub fn cached_bytes(&self) -> usize {
        self.operator.as_ref().map_or(0, |operator| operator.cached_bytes())
    }

    /// The memory that the index of timers takes.
    pub fn timer_bytes(&self) -> usize {
        self.timers.bytes()
    }
}
