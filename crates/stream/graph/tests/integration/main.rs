//! Iterations and graphs in the harness, beside plain programs.

mod algorithms;
mod formats;
mod iterate;
mod jobs;
mod live;
mod programs;

use keystead_stream::testing::{Capture, Harness, Setup};
use keystead_stream::{Data, Generator, Pipeline, Result, Stream};

fn setups() -> [Setup; 2] {
    [Setup::restoring().partitions(2), Setup::batched().partitions(5)]
}

fn listed<T: Data>(p: &Pipeline, uid: &str, events: &[T]) -> Stream<T> {
    let events = events.to_vec();
    p.source(uid, Generator::new(Some(events.len() as u64), move |at| events[at as usize].clone())).into()
}

fn finished<T: Data>(setup: Setup, define: impl FnOnce(&Pipeline) -> Stream<T>) -> Result<Harness> {
    let mut harness = setup.pipeline(|p| define(p).sink("out", Capture))?;
    harness.run_to_end().map(|()| harness)
}

fn output<T: Data>(setup: Setup, define: impl FnOnce(&Pipeline) -> Stream<T>) -> Vec<T> {
    finished(setup, define).unwrap().take("out").unwrap()
}

/// Sorted by key, each of which must occur once.
fn by_key<K: Data + Ord, V: Data>(setup: Setup, define: impl FnOnce(&Pipeline) -> Stream<(K, V)>) -> Vec<(K, V)> {
    let mut pairs = output(setup, define);
    pairs.sort_by(|a, b| a.0.cmp(&b.0));
    assert!(pairs.windows(2).all(|pair| pair[0].0 != pair[1].0));
    pairs
}

fn failure<T: Data>(define: impl FnOnce(&Pipeline) -> Stream<T>) -> String {
    finished(Setup::batched(), define).err().expect("it fails").to_string()
}
