//! Runs a [`Program`] in supersteps, in a stage that sends to itself.
//!
//! Keys hash to a fixed number of *blocks*. A block is one key of the stage, so its rows and its timer follow a
//! failover, a split or a restore like any keyed state. The stage's watermark is the barrier between supersteps.
//! `docs/design/iteration.md` has the protocol and the formats.

mod block;
mod operator;
mod rows;

pub(crate) use block::{Block, File, Message, Store};

use crate::codec;
use keystead_stream::engine::{Cancellation, Scope, StateSpec, StateView, partition_of};
use keystead_stream::{
    Data, Error, ErrorKind, Generator, Key, KeyFormat, LoopInputs, Pipeline, Result, StageSpec, Stream,
};
use operator::{Emitter, Supersteps};
use std::sync::Arc;
use xxhash_rust::xxh3::xxh3_64;

/// Two for each of a pipeline's usual twelve shards.
pub(crate) const DEFAULT_BLOCKS: u32 = 24;
/// Every block sends every other a record in each superstep.
const MAX_BLOCKS: u32 = 384;

/// The first byte of a record's payload. Those of the inputs follow.
const START: u8 = 0;
const MESSAGE: u8 = 1;
const FIRST_INPUT: u8 = 2;

/// What follows a superstep. All blocks must decide alike.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Flow {
    Continue,
    Finish,
}

pub(crate) trait Program: Send + Sync + 'static {
    /// Computes one superstep of one block. Nothing takes effect before it returns, and it may be called again.
    fn superstep(&self, block: &mut Block<'_>) -> Result<Flow>;
}

/// The hash that places a key.
#[inline]
pub(crate) fn hash(key: &[u8]) -> u64 {
    xxh3_64(key)
}

/// Blocks are ranges of hashes.
#[inline]
pub(crate) fn block_of(hash: u64, blocks: usize) -> usize {
    (((hash >> 32) * blocks as u64) >> 32) as usize
}

/// Tells the watchdog that a long superstep makes progress, and ends it if its pipeline has stopped.
pub(crate) fn beat() -> Result<()> {
    Cancellation::current().note_wait();
    Cancellation::check()
}

/// The key of each block: its number, and the first suffix that puts it into its own range of slots.
fn keys(blocks: u32) -> Arc<[Vec<u8>]> {
    let key = |block: u32| {
        let mut candidates = (0_u32..).map(|suffix| format!("{block}.{suffix}").into_bytes());
        candidates.find(|key| partition_of(Scope::of(key).slot, blocks) == block).unwrap_or_default()
    };
    (0..blocks).map(key).collect()
}

/// A stage that runs a program, while its inputs are being added.
pub(crate) struct Inputs {
    stage: LoopInputs,
    keys: Arc<[Vec<u8>]>,
}

/// Adds the stage, and a source that starts its blocks. `kind` names the layout of the program's files and messages.
pub(crate) fn add<Out: Data>(
    pipeline: &Pipeline,
    (uid, kind): (&str, &str),
    blocks: u32,
    program: Arc<dyn Program>,
) -> (Inputs, Stream<Out>) {
    if !(1..=MAX_BLOCKS).contains(&blocks) {
        let error = Error::new(ErrorKind::Invalid, format!("an iteration cannot have {blocks} blocks"));
        pipeline.refuse(error.at(format!("stage {uid}")).with_remedy(format!("use 1 to {MAX_BLOCKS}")));
    }
    let keys = keys(blocks.clamp(1, MAX_BLOCKS));
    let start = pipeline.source(&format!("{uid:.58}:start"), Generator::new(Some(keys.len() as u64), |block| block));
    // A savepoint fits only the same program and number of blocks.
    let state =
        StateSpec { name: "blocks".to_owned(), kind: format!("blocks/1+{kind}+{blocks}"), key: Some(KeyFormat::Utf8) };
    let size: StateView = Arc::new(|rows, _| Ok(Some(rmp_serde::to_vec(&rows.len())?)));
    let own = keys.clone();
    let (stage, output) = pipeline.add_loop(
        uid,
        StageSpec {
            label: format!("{kind} in {blocks} blocks"),
            states: vec![(state, size)],
            create: Arc::new(move |next| {
                Box::new(Supersteps::new(program.clone(), own.clone(), Box::new(Emitter::<Out>(next))))
            }),
        },
    );
    let own = keys.clone();
    stage.add(&start, move |block, key, payload| {
        key.extend_from_slice(&own[*block as usize]);
        payload.push(START);
        Ok(())
    });
    (Inputs { stage, keys }, output)
}

impl Inputs {
    /// Sends each event to the block of its key. [`Block::input`] has that key, and then what `encode` appends.
    pub fn add<T: Data, K: Key>(
        &self,
        (input, stream): (u8, &Stream<T>),
        key_of: impl Fn(&T) -> &K + Send + Sync + 'static,
        encode: impl Fn(&T, &mut Vec<u8>) -> Result<()> + Send + Sync + 'static,
    ) {
        let keys = self.keys.clone();
        self.stage.add(stream, move |event, key, payload| {
            key_of(event).write(key);
            payload.push(FIRST_INPUT + input);
            codec::put_bytes(payload, key);
            let block = block_of(hash(key), keys.len());
            key.clear();
            key.extend_from_slice(&keys[block]);
            encode(event, payload)
        });
    }

    /// Adds pairs. Each is a key and an encoded value, both after their length.
    pub fn add_pairs<K: Key + Data, V: Data>(&self, input: u8, pairs: &Stream<(K, V)>) {
        let encoder = codec::Encoder::<V>::new();
        self.add(
            (input, pairs),
            |pair| &pair.0,
            move |pair, out| codec::put_with(out, |out| encoder.encode(&pair.1, out)),
        );
    }
}
