//! The operator behind every process function: it owns the stores and collectors, and builds the contexts.

use super::context::StageContext;
use super::side::{ProcessStream, SideTap};
use crate::collector::{Collector, Data};
use crate::engine::{Context, Operator, Record, Scope, StateSpec, TimeDomain, Timer};
use crate::error::{Error, ErrorKind, Result};
use crate::pipeline::Pipeline;
use crate::state::{Access, Chore, Declared, Store};
use crate::stream::Stream;
use crate::time::Timestamp;
use std::any::Any;
use std::rc::Rc;
use std::sync::Arc;

/// The untyped context and the main output, from which a handler builds its kind of context.
pub(super) struct Call<'a, Out> {
    pub(super) stage: StageContext<'a>,
    pub(super) next: &'a mut dyn Collector<Out>,
}

/// Adapts one kind of process function.
pub(super) trait Handler: Send + 'static {
    type Out: Data;

    fn on_record(&mut self, input: usize, record: &Record<'_>, call: Call<'_, Self::Out>) -> Result<()>;

    fn on_timer(&mut self, timer: &Timer, call: Call<'_, Self::Out>) -> Result<()>;

    fn on_end(&mut self, _call: Call<'_, Self::Out>) -> Result<()> {
        Ok(())
    }

    fn describe(&self, input: usize, record: &Record<'_>) -> String;
}

/// The names, kinds and types that a constructor has declared.
fn outline(declared: &Declared) -> (Vec<StateSpec>, Vec<(String, &'static str)>) {
    let states = declared.states.iter().map(|(spec, _)| spec.clone()).collect();
    (states, declared.sides.iter().map(|side| (side.name.clone(), side.type_name)).collect())
}

/// Adds the stage of a process function; the caller then sends its inputs to the result's node. `construct` runs
/// once now, for its declarations, and then for every operator.
pub(super) fn add_process<H: Handler>(
    pipeline: &Pipeline,
    uid: &str,
    label: &str,
    has_event_time: bool,
    construct: impl Fn() -> (H, Declared) + Send + Sync + 'static,
) -> ProcessStream<H::Out> {
    let (_, declared) = construct();
    check(pipeline, uid, &declared);
    for (state, check) in &declared.checks {
        pipeline.with_schemas(|schemas| schemas.declare(uid, &declared.states[*state].0.name, *check));
    }
    let (construct, expected) = (Arc::new(construct), Arc::new(outline(&declared)));
    let main = pipeline.next_tap::<H::Out>();
    let taps: Vec<Rc<dyn SideTap>> = declared.sides.iter().map(|side| (side.tap)(main.node)).collect();
    let sides = declared.sides.into_iter().zip(taps.clone()).collect();
    let output = ProcessStream { stream: Stream::new(pipeline, Rc::clone(&main)), node: main.node, sides };
    pipeline.add_stage(uid, label.to_owned(), declared.states, move || {
        let (construct, expected, main) = (Arc::clone(&construct), Arc::clone(&expected), main.compile());
        let sides: Vec<_> = taps.iter().map(|tap| tap.compile_side()).collect();
        Arc::new(move || {
            let (handler, declared) = construct();
            Box::new(ProcessOperator {
                handler,
                is_as_defined: outline(&declared) == *expected,
                has_event_time,
                stores: declared.stores,
                next: main(),
                sides: sides.iter().map(|side| side()).collect(),
            })
        })
    });
    output
}

fn check(pipeline: &Pipeline, uid: &str, declared: &Declared) {
    if let Some(name) = &declared.too_short {
        pipeline.refuse_stage(uid, format!("the time to live of the state {name:?} is too short"), "use at least 1 ms");
    }
    for (at, side) in declared.sides.iter().enumerate() {
        if declared.sides[..at].iter().any(|earlier| earlier.name == side.name) {
            pipeline.refuse_stage(
                uid,
                format!("the side output {:?} is declared twice", side.name),
                "rename one of the two",
            );
        }
    }
}

struct ProcessOperator<H: Handler> {
    handler: H,
    /// Whether the constructor has declared what it did when the pipeline was defined.
    is_as_defined: bool,
    has_event_time: bool,
    stores: Vec<Box<dyn Store>>,
    next: Box<dyn Collector<H::Out>>,
    sides: Vec<Box<dyn Any + Send>>,
}

impl<H: Handler> ProcessOperator<H> {
    #[inline]
    fn check_declarations(&self) -> Result<()> {
        if self.is_as_defined {
            return Ok(());
        }
        Err(Error::new(ErrorKind::Fatal, "a stage declares other states or side outputs than in its definition")
            .with_remedy("declare the same ones, in the same order, on every call"))
    }

    #[inline]
    fn call(
        &mut self,
        cx: &mut Context<'_>,
        scope: Scope<'_>,
        time: Timestamp,
        work: impl FnOnce(&mut H, Call<'_, H::Out>) -> Result<()>,
    ) -> Result<()> {
        self.check_declarations()?;
        let mut failed = None;
        let access = Access { cx: cx.reborrow(), scope, stores: &mut self.stores, failed: &mut failed };
        let stage = StageContext { access, sides: &mut self.sides, time, has_event_time: self.has_event_time };
        let result = work(&mut self.handler, Call { stage, next: self.next.as_mut() });
        failed.map_or(result, Err)
    }
}

/// The time of outputs that have no event or event-time timer behind them. They must not be late downstream.
fn on_time(cx: &Context<'_>) -> Timestamp {
    cx.watermark().min(Timestamp::MAX.previous())
}

impl<H: Handler> Operator for ProcessOperator<H> {
    fn on_record(&mut self, input: usize, record: &Record<'_>, cx: &mut Context<'_>) -> Result<()> {
        self.call(cx, record.scope, record.time, |handler, call| handler.on_record(input, record, call))
    }

    fn on_timer(&mut self, timer: &Timer, cx: &mut Context<'_>) -> Result<()> {
        if let Some((state, chore)) = Chore::of(timer) {
            self.check_declarations()?;
            return self.stores.get_mut(state).map_or(Ok(()), |store| store.on_chore(chore, cx));
        }
        let time = match timer.domain {
            TimeDomain::Event => timer.time.min(Timestamp::MAX.previous()),
            TimeDomain::Processing => on_time(cx),
        };
        self.call(cx, timer.scope(), time, |handler, call| handler.on_timer(timer, call))
    }

    fn on_end(&mut self, cx: &mut Context<'_>) -> Result<()> {
        let time = on_time(cx);
        self.call(cx, Scope::OPERATOR, time, |handler, call| handler.on_end(call))
    }

    fn flush(&mut self, cx: &mut Context<'_>) -> Result<()> {
        self.stores.iter_mut().try_for_each(|store| store.flush(cx))
    }

    fn cached_bytes(&self) -> usize {
        self.stores.iter().map(|store| store.cached_bytes()).sum()
    }

    fn describe(&self, input: usize, record: &Record<'_>) -> String {
        self.handler.describe(input, record)
    }
}
