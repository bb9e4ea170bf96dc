//! Running results per key: `reduce` and `aggregate` on a keyed stream.

use super::{Aggregate, keyed_state, no_events, put_optional, read_key, show, take_optional};
use crate::collector::{Collector, Data};
use crate::engine::{Cache, Context, Operator, Record, StateCodec, StateId, StateView};
use crate::error::Result;
use crate::event::{decode_event, describe_event};
use crate::key::Key;
use crate::stream::{KeyedStream, Stream};
use crate::transform::StageSpec;
use std::marker::PhantomData;
use std::sync::Arc;

impl<K: Key + Data, T: Data> KeyedStream<K, T> {
    /// Emits at every event its key and the aggregate of all events of that key so far. A query of the state `uid`
    /// returns a key's latest result. The state of a key is kept for ever.
    pub fn aggregate<A: Aggregate<T>>(&self, uid: &str, aggregate: A) -> Stream<(K, A::Out)> {
        self.running(uid, aggregate, |key, result| Ok((read_key(key)?, result)))
    }

    /// Combines each event with the previous result of its key, as `combine(previous, event)`, and emits the new
    /// result. The first event of a key is its own result. A query of the state `uid` returns a key's latest result.
    pub fn reduce(&self, uid: &str, combine: impl Fn(T, T) -> T + Send + Sync + 'static) -> Stream<T> {
        self.running(uid, Reduce(combine), |_, result| Ok(result))
    }

    fn running<A: Aggregate<T>, Out: Data>(
        &self,
        uid: &str,
        aggregate: A,
        emit: impl Fn(&[u8], A::Out) -> Result<Out> + Copy + Send + Sync + 'static,
    ) -> Stream<Out> {
        let aggregate = Arc::new(aggregate);
        let viewed = Arc::clone(&aggregate);
        let view: StateView = Arc::new(move |rows, _| {
            rows.first().map(|(_, acc)| show(&viewed.result(&A::decode(&mut &acc[..])?)?)).transpose()
        });
        let spec = StageSpec {
            label: format!("running {}", A::format()),
            states: keyed_state::<K>("result", format!("aggregate/1 {}", A::format()), view),
            create: Arc::new(move |next| {
                Box::new(Running { aggregate: Arc::clone(&aggregate), accs: Cache::new(StateId(0)), emit, next })
            }),
        };
        self.transform(uid, spec)
    }
}

/// Stores an accumulator in its aggregate's own format.
struct AccCodec<T, A>(PhantomData<fn(T, A)>);

impl<T, A: Aggregate<T>> StateCodec<A::Acc> for AccCodec<T, A> {
    #[inline]
    fn encode(acc: &A::Acc, out: &mut Vec<u8>) -> Result<()> {
        A::encode(acc, out)
    }

    #[inline]
    fn decode(mut bytes: &[u8]) -> Result<A::Acc> {
        A::decode(&mut bytes)
    }
}

struct Running<T, A: Aggregate<T>, F, Out> {
    aggregate: Arc<A>,
    accs: Cache<A::Acc, AccCodec<T, A>>,
    emit: F,
    next: Box<dyn Collector<Out>>,
}

impl<T: Data, A: Aggregate<T>, F: Fn(&[u8], A::Out) -> Result<Out> + Send, Out> Operator for Running<T, A, F, Out> {
    fn on_record(&mut self, _: usize, record: &Record<'_>, cx: &mut Context<'_>) -> Result<()> {
        let event: T = decode_event(record.payload)?;
        let acc = self.accs.entry(cx, record.scope, &[])?.get_or_insert_with(|| self.aggregate.accumulator());
        self.aggregate.add(acc, &event)?;
        let output = (self.emit)(record.scope.key, self.aggregate.result(acc)?)?;
        self.next.collect(output, record.time, cx.output())
    }

    fn flush(&mut self, cx: &mut Context<'_>) -> Result<()> {
        self.accs.flush(cx)
    }

    fn cached_bytes(&self) -> usize {
        self.accs.bytes()
    }

    fn describe(&self, _: usize, record: &Record<'_>) -> String {
        describe_event::<T>(record)
    }
}

/// A reduce function as an aggregate.
pub(crate) struct Reduce<F>(pub(crate) F);

impl<T: Data, F: Fn(T, T) -> T + Send + Sync + 'static> Aggregate<T> for Reduce<F> {
    type Acc = Option<T>;
    type Out = T;

    fn accumulator(&self) -> Option<T> {
        None
    }

    fn add(&self, acc: &mut Option<T>, event: &T) -> Result<()> {
        *acc = Some(match acc.take() {
            Some(previous) => (self.0)(previous, event.clone()),
            None => event.clone(),
        });
        Ok(())
    }

    fn merge(&self, acc: &mut Option<T>, other: &Option<T>) -> Result<()> {
        other.iter().try_for_each(|other| self.add(acc, other))
    }

    fn result(&self, acc: &Option<T>) -> Result<T> {
        acc.clone().ok_or_else(|| no_events("reduction"))
    }

    fn format() -> String {
        "reduce".to_owned()
    }

    fn encode(acc: &Option<T>, out: &mut Vec<u8>) -> Result<()> {
        put_optional(acc, out)
    }

    fn decode(input: &mut &[u8]) -> Result<Option<T>> {
        take_optional(input)
    }
}
