//! The stage that enriches the events of a pipeline in Rust. Its output is committed, so a replay cannot change it.

use crate::HttpLookup;
use keystead_stream::engine::{Context, Operator, Record, Routing};
use keystead_stream::{Collector, CreateOperator, Data, Result, StageSpec, Stream, decode_event, describe_event};
use serde::Serialize;
use serde::de::DeserializeOwned;
use std::sync::Arc;

type Enrich<T, Out> = Arc<dyn Fn(T) -> Result<Out> + Send + Sync>;

impl HttpLookup {
    /// Adds a stage that joins each event with the response for its key, or with `None`.
    ///
    /// A partition sends one request at a time. Call `spread` on the events to use all partitions.
    pub fn join<T: Data, K: Serialize, V: DeserializeOwned, Out: Data>(
        self,
        uid: &str,
        events: &Stream<T>,
        key: impl Fn(&T) -> K + Send + Sync + 'static,
        join: impl Fn(T, Option<V>) -> Out + Send + Sync + 'static,
    ) -> Stream<Out> {
        let label = self.to_string();
        if let Err(error) = self.validate() {
            events.pipeline().refuse(error.at(format!("stage {uid:?}")));
        }
        let enrich: Enrich<T, Out> = Arc::new(move |event| self.find(&key(&event)).map(|found| join(event, found)));
        let create: CreateOperator<Out> = Arc::new(move |next| Box::new(Join { enrich: Arc::clone(&enrich), next }));
        events.transform(uid, Routing::Forward, StageSpec { label, states: Vec::new(), create })
    }
}

struct Join<T, Out> {
    enrich: Enrich<T, Out>,
    next: Box<dyn Collector<Out>>,
}

impl<T: Data, Out> Operator for Join<T, Out> {
    fn on_record(&mut self, _: usize, record: &Record<'_>, cx: &mut Context<'_>) -> Result<()> {
        self.next.collect((self.enrich)(decode_event(record.payload)?)?, record.time, cx.output())
    }

    fn flush(&mut self, _: &mut Context<'_>) -> Result<()> {
        Ok(())
    }

    fn describe(&self, _: usize, record: &Record<'_>) -> String {
        describe_event::<T>(record)
    }
}
