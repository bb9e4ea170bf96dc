//! Fuses the stateless functions behind a source or stage into one chain of collectors.

use crate::collector::{Collector, Data};
use crate::engine::{Kind, Output};
use crate::error::Result;
use crate::time::Timestamp;
use std::cell::RefCell;
use std::rc::Rc;
use std::sync::Arc;

/// Creates the chain for one split or partition.
pub(crate) type Chain<T> = Arc<dyn Fn() -> Box<dyn Collector<T>> + Send + Sync>;

type Consumer<T> = Box<dyn Fn() -> Chain<T>>;

/// A point in a node's chain. Consumers attach to it until the pipeline is built.
pub(crate) struct Tap<T> {
    /// The index of the node whose chain this is.
    pub(crate) node: usize,
    consumers: RefCell<Vec<Consumer<T>>>,
}

impl<T: Data> Tap<T> {
    pub(crate) fn new(node: usize) -> Rc<Self> {
        Rc::new(Tap { node, consumers: RefCell::default() })
    }

    /// Attaches a function that passes any number of events on, and returns the point behind it.
    pub(crate) fn fuse<U: Data, F>(&self, function: Arc<F>) -> Rc<Tap<U>>
    where
        F: Fn(T, Timestamp, &mut dyn Collector<U>, &mut Output) -> Result<()> + Send + Sync + 'static,
    {
        let behind = Tap::<U>::new(self.node);
        let tap = Rc::clone(&behind);
        self.consumers.borrow_mut().push(Box::new(move || {
            let (function, next) = (Arc::clone(&function), tap.compile());
            Arc::new(move || Box::new(Fused { function: Arc::clone(&function), next: next() }))
        }));
        behind
    }

    /// Attaches an outgoing edge. `encode` writes an event's key and payload.
    pub(crate) fn emit<F>(&self, port: usize, encode: Arc<F>)
    where
        F: Encode<T>,
    {
        let chain: Chain<T> = Arc::new(move || Box::new(Emit { port, encode: Arc::clone(&encode) }));
        self.consumers.borrow_mut().push(Box::new(move || Arc::clone(&chain)));
    }

    /// The chain of everything that is attached.
    pub(crate) fn compile(&self) -> Chain<T> {
        let chains: Vec<Chain<T>> = self.consumers.borrow().iter().map(|consumer| consumer()).collect();
        match &chains[..] {
            [only] => Arc::clone(only),
            _ => Arc::new(move || Box::new(FanOut(chains.iter().map(|chain| chain()).collect()))),
        }
    }
}

/// How the events of an edge become records.
pub(crate) trait Encode<T>: Send + Sync + 'static {
    fn kind(&self, _event: &T) -> Kind {
        Kind::Insert
    }

    fn encode(&self, event: &T, key: &mut Vec<u8>, payload: &mut Vec<u8>) -> Result<()>;
}

impl<T, F> Encode<T> for F
where
    F: Fn(&T, &mut Vec<u8>, &mut Vec<u8>) -> Result<()> + Send + Sync + 'static,
{
    #[inline]
    fn encode(&self, event: &T, key: &mut Vec<u8>, payload: &mut Vec<u8>) -> Result<()> {
        self(event, key, payload)
    }
}

struct Fused<F, U> {
    function: Arc<F>,
    next: Box<dyn Collector<U>>,
}

impl<T, U, F> Collector<T> for Fused<F, U>
where
    F: Fn(T, Timestamp, &mut dyn Collector<U>, &mut Output) -> Result<()> + Send + Sync,
{
    fn collect(&mut self, event: T, time: Timestamp, out: &mut Output) -> Result<()> {
        (self.function)(event, time, self.next.as_mut(), out)
    }
}

struct Emit<F> {
    port: usize,
    encode: Arc<F>,
}

impl<T, F: Encode<T>> Collector<T> for Emit<F> {
    fn collect(&mut self, event: T, time: Timestamp, out: &mut Output) -> Result<()> {
        let kind = self.encode.kind(&event);
        out.emit_with(self.port, kind, time, |key, payload| self.encode.encode(&event, key, payload))
    }
}

/// Gives each consumer a copy. Without consumers it drops the event.
struct FanOut<T>(Vec<Box<dyn Collector<T>>>);

impl<T: Clone> Collector<T> for FanOut<T> {
    fn collect(&mut self, event: T, time: Timestamp, out: &mut Output) -> Result<()> {
        let Some((last, others)) = self.0.split_last_mut() else { return Ok(()) };
        others.iter_mut().try_for_each(|other| other.collect(event.clone(), time, out))?;
        last.collect(event, time, out)
    }
}
