//! The operator of rolling aggregates: which buckets it keeps, and which events are late.

use super::history::{Histories, History};
use crate::aggregate::Aggregate;
use crate::collector::{Collector, Data};
use crate::engine::{Context, Operator, Record, Scope, StateId, TimeDomain, Timer};
use crate::error::Result;
use crate::event::{decode_event, describe_event};
use crate::time::Timestamp;
use crate::window::span::check_time;
use std::sync::Arc;

/// The definition of a rolling stage.
pub(super) struct Rolling<A, F> {
    pub(super) aggregate: A,
    /// Makes the output from the key's bytes, the event and one result per span.
    pub(super) emit: F,
    /// A bucket's width in milliseconds.
    pub(super) width: i64,
    /// The spans in buckets.
    pub(super) spans: Vec<i64>,
    pub(super) longest: i64,
    /// Taken from the definition: a watermark that has not advanced yet is indistinguishable from none.
    pub(super) has_watermarks: bool,
}

impl<A, F> Rolling<A, F> {
    /// Replaces `results` with those for the spans that end with the bucket `last`.
    #[inline]
    pub(super) fn results<T>(&self, history: &History<A::Acc>, last: i64, results: &mut Vec<A::Out>) -> Result<()>
    where
        A: Aggregate<T>,
    {
        results.clear();
        for span in &self.spans {
            results.push(history.result(&self.aggregate, last - span, last)?);
        }
        Ok(())
    }

    /// From this watermark on, no event that is on time needs the bucket `number`.
    fn expiry(&self, number: i64) -> Timestamp {
        Timestamp((number + self.longest) * self.width)
    }

    /// Each key has one timer. It is not moved by events, but set again when it fires too early.
    fn set_timer(&self, cx: &mut Context<'_>, scope: Scope<'_>, newest: i64) {
        cx.set_timer(TimeDomain::Event, scope, self.expiry(newest), &[]);
    }
}

pub(super) struct RollingOperator<T, A: Aggregate<T>, F, Out> {
    rolling: Arc<Rolling<A, F>>,
    histories: Histories<T, A>,
    results: Vec<A::Out>,
    next: Box<dyn Collector<Out>>,
    late: Box<dyn Collector<T>>,
}

impl<T, A: Aggregate<T>, F, Out> RollingOperator<T, A, F, Out> {
    pub(super) fn new(rolling: Arc<Rolling<A, F>>, next: Box<dyn Collector<Out>>, late: Box<dyn Collector<T>>) -> Self {
        RollingOperator { rolling, histories: Histories::new(StateId(0)), results: Vec::new(), next, late }
    }

    #[cold]
    fn on_late(&mut self, event: T, time: Timestamp, cx: &mut Context<'_>) -> Result<()> {
        cx.count_late();
        self.late.collect(event, time, cx.output())
    }
}

impl<T: Data, A: Aggregate<T>, F, Out> Operator for RollingOperator<T, A, F, Out>
where
    F: Fn(&[u8], T, &mut Vec<A::Out>) -> Result<Out> + Send + Sync,
{
    fn on_record(&mut self, _: usize, record: &Record<'_>, cx: &mut Context<'_>) -> Result<()> {
        let rolling = &*self.rolling;
        let event: T = decode_event(record.payload)?;
        let number = check_time(record.time)?.div_euclid(rolling.width);
        if (number + 1) * rolling.width <= cx.watermark().0 {
            return self.on_late(event, record.time, cx);
        }
        let mut key = self.histories.open(cx, record.scope)?;
        let (newest, dropped) = key.get().map_or((i64::MIN, i64::MIN), |history| (history.newest(), history.dropped()));
        // The oldest bucket in which an event can still be on time. Without watermarks, one bucket of slack keeps
        // slight disorder at a bucket's boundary from making events late.
        let oldest_open = match rolling.has_watermarks {
            true => cx.watermark().0.div_euclid(rolling.width),
            false => newest.max(number) - 1,
        };
        let expired = oldest_open.saturating_sub(rolling.longest);
        if number <= expired || dropped > number - rolling.longest {
            return self.on_late(event, record.time, cx);
        }
        let (history, _) = key.add(cx, &rolling.aggregate, &event, number, expired)?;
        rolling.results(history, number, &mut self.results)?;
        if rolling.has_watermarks && newest == i64::MIN {
            rolling.set_timer(cx, record.scope, number);
        }
        let output = (rolling.emit)(record.scope.key, event, &mut self.results)?;
        self.next.collect(output, record.time, cx.output())
    }

    fn on_timer(&mut self, timer: &Timer, cx: &mut Context<'_>) -> Result<()> {
        // The end of the input leaves the state to be queried.
        if cx.watermark() == Timestamp::MAX {
            return Ok(());
        }
        let mut key = self.histories.open(cx, timer.scope())?;
        match key.get().map(History::newest) {
            Some(newest) if self.rolling.expiry(newest) > cx.watermark() => {
                self.rolling.set_timer(cx, timer.scope(), newest);
            }
            _ => key.expire(cx, i64::MAX),
        }
        Ok(())
    }

    fn flush(&mut self, cx: &mut Context<'_>) -> Result<()> {
        self.histories.flush(cx)
    }

    fn cached_bytes(&self) -> usize {
        self.histories.bytes()
    }

    fn describe(&self, _: usize, record: &Record<'_>) -> String {
        describe_event::<T>(record)
    }
}
