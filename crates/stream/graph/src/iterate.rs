//! Bulk and delta iterations over keyed state.

use crate::blocks::{self, Block, DEFAULT_BLOCKS, File, Flow, Program};
use crate::codec::{self, Encoder};
use crate::mail::{self, Messages, Outbox};
use crate::total::{self, Limit, Total};
use keystead_stream::engine::contain;
use keystead_stream::{Data, Key, Result, Stream};
use std::collections::BTreeMap;
use std::marker::PhantomData;
use std::sync::Arc;

const STATES: u8 = 0;
const WORKSET: u8 = 1;
/// A block keeps its states in this many files, so that a small workset reads and writes little.
const PAGES: usize = 64;

/// The step function of [`Iterate::iterate`] and [`Iterate::iterate_delta`].
pub trait Iteration<K>: Send + Sync + 'static {
    /// What a key keeps from one superstep to the next, and has in the result.
    type State: Data;
    /// What keys send each other.
    type Message: Data;
    /// The aggregator; `()` for none.
    type Total: Total;

    /// Runs for one key, with the messages that were sent to it in the previous superstep. It may create, change or
    /// remove the key's state.
    fn step(
        &self,
        state: &mut Option<Self::State>,
        messages: Vec<Self::Message>,
        cx: &mut Superstep<'_, K, Self::Message, Self::Total>,
    ) -> Result<()>;

    /// The combiner: merges a message into another one for the same key, or returns it to keep both.
    fn combine(&self, into: &mut Self::Message, other: Self::Message) -> Option<Self::Message> {
        let _ = into;
        Some(other)
    }

    /// The convergence test, after each superstep. It must depend on nothing but that superstep's total.
    fn has_converged(&self, total: &Self::Total) -> bool {
        let _ = total;
        false
    }
}

/// What [`Iteration::step`] can read and do.
pub struct Superstep<'a, K, M, T> {
    key: K,
    round: &'a mut dyn Round<K, M, T>,
}

/// Hides the lifetimes of a block's superstep from the user's signature.
trait Round<K, M, T> {
    fn number(&self) -> u32;
    fn previous(&self) -> &T;
    fn total(&mut self) -> &mut T;
    fn send(&mut self, key: &K, message: M);
}

struct Shared<'a, M, T> {
    number: u32,
    previous: T,
    total: T,
    outbox: Outbox<'a, M>,
}

impl<K: Key, M: Data, T> Round<K, M, T> for Shared<'_, M, T> {
    fn number(&self) -> u32 {
        self.number
    }

    fn previous(&self) -> &T {
        &self.previous
    }

    fn total(&mut self) -> &mut T {
        &mut self.total
    }

    fn send(&mut self, key: &K, message: M) {
        self.outbox.send(key, message);
    }
}

impl<K, M, T: Total> Superstep<'_, K, M, T> {
    /// The current key.
    pub fn key(&self) -> &K {
        &self.key
    }

    /// Counts the supersteps from 0.
    pub fn number(&self) -> u32 {
        self.round.number()
    }

    /// Sends a message that a key gets in the next superstep. That key need not have a state.
    pub fn send(&mut self, key: &K, message: M) {
        self.round.send(key, message);
    }

    /// Adds to this superstep's total.
    pub fn add(&mut self, part: T) {
        self.round.total().merge(part);
    }

    /// The total of the previous superstep; the default value in the first.
    pub fn total(&self) -> &T {
        self.round.previous()
    }
}

/// How an iteration runs. A [`Limit`] converts into it.
#[derive(Clone, Copy, Debug)]
pub struct Rounds {
    limit: Limit,
    blocks: u32,
}

impl From<Limit> for Rounds {
    fn from(limit: Limit) -> Self {
        Rounds { limit, blocks: DEFAULT_BLOCKS }
    }
}

impl Limit {
    /// This limit with another number of [blocks](crate::Graph::blocks).
    pub fn blocks(self, blocks: u32) -> Rounds {
        Rounds { limit: self, blocks }
    }
}

/// Iterations over a bounded stream of `(key, state)`, which has each key once. They begin when their input has ended,
/// and emit the final states.
pub trait Iterate<K, S> {
    /// A bulk iteration: each superstep runs for every key that has a state or a message.
    fn iterate<I: Iteration<K, State = S>>(&self, uid: &str, rounds: impl Into<Rounds>, iteration: I)
    -> Stream<(K, S)>;

    /// A delta iteration: each superstep runs only for the keys that have a message, and `workset` has the first
    /// messages. It has converged when there are none.
    fn iterate_delta<I: Iteration<K, State = S>>(
        &self,
        uid: &str,
        workset: &Stream<(K, I::Message)>,
        rounds: impl Into<Rounds>,
        iteration: I,
    ) -> Stream<(K, S)>;
}

impl<K: Key + Data, S: Data> Iterate<K, S> for Stream<(K, S)> {
    fn iterate<I: Iteration<K, State = S>>(
        &self,
        uid: &str,
        rounds: impl Into<Rounds>,
        iteration: I,
    ) -> Stream<(K, S)> {
        add(uid, self, None, rounds.into(), iteration)
    }

    fn iterate_delta<I: Iteration<K, State = S>>(
        &self,
        uid: &str,
        workset: &Stream<(K, I::Message)>,
        rounds: impl Into<Rounds>,
        iteration: I,
    ) -> Stream<(K, S)> {
        add(uid, self, Some(workset), rounds.into(), iteration)
    }
}

fn add<K: Key + Data, I: Iteration<K>>(
    uid: &str,
    states: &Stream<(K, I::State)>,
    workset: Option<&Stream<(K, I::Message)>>,
    Rounds { limit, blocks }: Rounds,
    iteration: I,
) -> Stream<(K, I::State)> {
    let kind = if workset.is_some() { "delta iteration" } else { "bulk iteration" };
    let program = Runner { iteration, limit, is_bulk: workset.is_none(), key: PhantomData };
    let (inputs, output) = blocks::add(states.pipeline(), (uid, kind), blocks, Arc::new(program));
    inputs.add_pairs(STATES, states);
    workset.into_iter().for_each(|workset| inputs.add_pairs(WORKSET, workset));
    output
}

struct Runner<K, I> {
    iteration: I,
    limit: Limit,
    is_bulk: bool,
    key: PhantomData<fn(K)>,
}

/// One key during a superstep.
struct Entry<'a, M> {
    state: Option<&'a [u8]>,
    messages: Messages<M>,
}

type Page<'a, M> = BTreeMap<&'a [u8], Entry<'a, M>>;

fn entry<'a, 'p, M>(page: &'p mut Page<'a, M>, key: &'a [u8]) -> &'p mut Entry<'a, M> {
    page.entry(key).or_insert_with(|| Entry { state: None, messages: Messages::new() })
}

fn page_of(key: &[u8]) -> usize {
    blocks::hash(key) as u32 as usize % PAGES
}

impl<K: Key + Data, I: Iteration<K>> Program for Runner<K, I> {
    fn superstep(&self, block: &mut Block<'_>) -> Result<Flow> {
        let (number, inbox) = (block.superstep, block.inbox()?);
        let (has_work, previous) = total::merged::<I::Total>(&inbox)?;
        let has_converged = number > 0 && (!has_work || self.iteration.has_converged(&previous));
        let (states, workset) = (block.input(STATES)?, block.input(WORKSET)?);
        let mut pages = Vec::from_iter((0..PAGES).map(|_| Page::<I::Message>::new()));
        for pair in mail::pairs(&states) {
            let (key, state) = pair?;
            if entry(&mut pages[page_of(key)], key).state.replace(state).is_some() {
                return Err(mail::repeated::<K>(key, "first state"));
            }
        }
        if self.limit.ends(number, has_converged)? {
            return finish::<K, I::State>(block, &states);
        }
        let combine = |into: &mut I::Message, other| self.iteration.combine(into, other);
        for pair in inbox.iter().map(|message| &message.body).chain([&workset]).flat_map(|body| mail::pairs(body)) {
            let (key, message) = pair?;
            mail::add(&mut entry(&mut pages[page_of(key)], key).messages, codec::value(message)?, combine);
        }
        let mut shared = Shared { number, previous, total: I::Total::default(), outbox: Outbox::new(&combine) };
        let mut has_states = false;
        for (at, page) in (0..).zip(pages).filter(|(_, page)| self.is_bulk || !page.is_empty()) {
            let stored = block.store.read(File(0, at))?;
            let changed = self.run_page(page, &stored, &mut shared)?;
            has_states |= !changed.is_empty();
            if changed != stored {
                block.write(File(0, at), changed);
            }
        }
        for (receiver, body) in shared.outbox.into_bodies(block)?.into_iter().enumerate() {
            *block.body(receiver) = body;
        }
        block.count_superstep();
        block.summarize(&(block.has_bodies() || self.is_bulk && has_states, shared.total))?;
        Ok(Flow::Continue)
    }
}

impl<K: Key + Data, I: Iteration<K>> Runner<K, I> {
    /// Returns the page's new file.
    fn run_page<'a>(
        &self,
        mut page: Page<'a, I::Message>,
        stored: &'a [u8],
        shared: &mut Shared<'_, I::Message, I::Total>,
    ) -> Result<Vec<u8>> {
        for pair in mail::pairs(stored) {
            let (key, state) = pair?;
            entry(&mut page, key).state = Some(state);
        }
        let (encoder, mut file, number) = (Encoder::<I::State>::new(), Vec::with_capacity(stored.len()), shared.number);
        for (key, Entry { state, messages }) in page {
            if let Some(state) = state.filter(|_| !self.is_bulk && messages.is_empty()) {
                [key, state].into_iter().for_each(|bytes| codec::put_bytes(&mut file, bytes));
                continue;
            }
            blocks::beat()?;
            let mut state = state.map(codec::value).transpose()?;
            let mut cx = Superstep { key: codec::key(key)?, round: shared };
            contain(|| self.iteration.step(&mut state, messages.into_vec(), &mut cx))
                .map_err(|error| mail::at_key::<K>(error, key, number))?;
            if let Some(state) = state {
                codec::put_bytes(&mut file, key);
                codec::put_with(&mut file, |out| encoder.encode(&state, out))?;
            }
        }
        Ok(file)
    }
}

/// `first` has the states if no superstep has run.
fn finish<K: Key + Data, S: Data>(block: &mut Block<'_>, first: &bytes::Bytes) -> Result<Flow> {
    let (encoder, store) = (Encoder::<(K, S)>::new(), block.store);
    for file in (0..PAGES as u32).map(|at| store.read(File(0, at))).chain([Ok(first.clone())]) {
        for pair in mail::pairs(&file?) {
            let (key, state) = pair?;
            block.emit(&encoder, &(codec::key(key)?, codec::value(state)?))?;
        }
    }
    Ok(Flow::Finish)
}
