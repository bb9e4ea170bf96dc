//! Rolling aggregates: at every event, the aggregate of its key over the last span, in buckets.

pub(crate) mod history;
mod operator;

use crate::aggregate::{Aggregate, keyed_state, read_key, show};
use crate::collector::Data;
use crate::engine::StateView;
use crate::error::{Error, ErrorKind, Result};
use crate::key::Key;
use crate::stream::{KeyedStream, Stream};
use crate::time::millis;
use crate::transform::SideStageSpec;
use crate::window::span::{check_span, span_text};
use history::{History, Packed};
use operator::{Rolling, RollingOperator};
use std::sync::Arc;
use std::time::Duration;

const MAX_SPANS: usize = 16;
/// Every event merges all buckets of its spans that hold events.
const MAX_BUCKETS: i64 = 10_000;

impl<K: Key + Data, T: Data> KeyedStream<K, T> {
    /// Emits at every event its key and the aggregate of that key over the last `span`.
    ///
    /// Time is divided into buckets of the width `bucket`, counted from 1970, and `span` is a whole number `n` of
    /// them. The result for an event in bucket `b` covers the events so far in the buckets `b - n + 1` to `b`.
    ///
    /// An event is late if the watermark has passed the end of its bucket. With
    /// [`NoWatermarks`](crate::NoWatermarks) it is late if it is more than `n` buckets behind its key's newest
    /// event, or if newer events have displaced a bucket that it may need. A late event is counted, has no result
    /// and is not part of later results.
    ///
    /// A query of the state `uid` returns the result for the span that ends at the key's newest event.
    pub fn rolling<A: Aggregate<T>>(
        &self,
        uid: &str,
        span: Duration,
        bucket: Duration,
        aggregate: A,
    ) -> Stream<(K, A::Out)> {
        let emit = |key: &[u8], _: T, results: &mut Vec<A::Out>| Ok((read_key(key)?, results.swap_remove(0)));
        self.rolling_stage(uid, &[span], bucket, aggregate, emit, |results| show(&results[0])).0
    }

    /// As [`KeyedStream::rolling`], for up to 16 spans together. `output` gets each event with one result per span,
    /// in the order of `spans`. A query of the state returns a list of results in the same order.
    pub fn rolling_with<A: Aggregate<T>, Out: Data>(
        &self,
        uid: &str,
        spans: impl AsRef<[Duration]>,
        bucket: Duration,
        aggregate: A,
        output: impl Fn(T, &[A::Out]) -> Out + Send + Sync + 'static,
    ) -> Stream<Out> {
        self.rolling_with_late(uid, spans, bucket, aggregate, output).0
    }

    /// As [`KeyedStream::rolling_with`]; the second stream has the late events.
    pub fn rolling_with_late<A: Aggregate<T>, Out: Data>(
        &self,
        uid: &str,
        spans: impl AsRef<[Duration]>,
        bucket: Duration,
        aggregate: A,
        output: impl Fn(T, &[A::Out]) -> Out + Send + Sync + 'static,
    ) -> (Stream<Out>, Stream<T>) {
        let emit = move |_: &[u8], event: T, results: &mut Vec<A::Out>| Ok(output(event, results));
        self.rolling_stage(uid, spans.as_ref(), bucket, aggregate, emit, |results| show(&results))
    }

    fn rolling_stage<A: Aggregate<T>, Out: Data>(
        &self,
        uid: &str,
        spans: &[Duration],
        bucket: Duration,
        aggregate: A,
        emit: impl Fn(&[u8], T, &mut Vec<A::Out>) -> Result<Out> + Send + Sync + 'static,
        present: fn(&[A::Out]) -> Result<Vec<u8>>,
    ) -> (Stream<Out>, Stream<T>) {
        self.require_event_time(uid, "a rolling aggregate");
        let counts = bucket_counts(spans, bucket).unwrap_or_else(|error| {
            self.pipeline().refuse(error.at(format!("stage {uid}")));
            Vec::new()
        });
        let (width, longest) = (millis(bucket), counts.iter().copied().max().unwrap_or(0));
        let has_watermarks = self.unkeyed().has_watermarks();
        let rolling = Arc::new(Rolling { aggregate, emit, width, spans: counts, longest, has_watermarks });

        let viewed = Arc::clone(&rolling);
        let view: StateView = Arc::new(move |rows, _| {
            let at_newest = |history: History<A::Acc>| {
                let mut results = Vec::new();
                viewed.results(&history, history.newest(), &mut results)?;
                present(&results)
            };
            Packed::<T, A>::from_rows(rows)?.map(at_newest).transpose()
        });
        let spans = spans.iter().map(|span| span_text(*span)).collect::<Vec<_>>().join(", ");
        let spec = SideStageSpec {
            label: format!("rolling {} over {spans} in buckets of {}", A::format(), span_text(bucket)),
            states: keyed_state::<K>("buckets", format!("rolling/1 {longest}x{width}ms {}", A::format()), view),
            create: Arc::new(move |next, late| Box::new(RollingOperator::new(Arc::clone(&rolling), next, late))),
        };
        self.transform_with_side(uid, spec)
    }
}

/// The length of each span in buckets.
fn bucket_counts(spans: &[Duration], bucket: Duration) -> Result<Vec<i64>> {
    if !(1..=MAX_SPANS).contains(&spans.len()) {
        let cause = format!("a rolling aggregate has 1 to {MAX_SPANS} spans, not {}", spans.len());
        return Err(Error::new(ErrorKind::Invalid, cause).with_remedy("use one stage for each group of spans"));
    }
    let width = check_span("the bucket", bucket)?;
    let count = |span: &Duration| {
        let (length, text, bucket) = (check_span("a span", *span)?, span_text(*span), span_text(bucket));
        let cause = match length / width {
            _ if length % width != 0 => format!("the span {text} is not a whole number of buckets of {bucket}"),
            count @ ..=MAX_BUCKETS => return Ok(count),
            count => format!("the span {text} has {count} buckets of {bucket}; the limit is {MAX_BUCKETS}"),
        };
        Err(Error::new(ErrorKind::Invalid, cause).with_remedy("choose another bucket width"))
    };
    spans.iter().map(count).collect()
}
