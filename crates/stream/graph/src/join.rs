//! Joins bounded streams with the data of vertices.

use crate::blocks::{self, Block, Flow, Program};
use crate::codec::{self, Encoder};
use crate::mail;
use foldhash::HashMap;
use keystead_stream::{Data, Key, Result, Stream};
use std::marker::PhantomData;
use std::sync::Arc;

const EVENTS: u8 = 0;
const DATA: u8 = 1;

/// Each event with its key's data. `data` has each key at most once.
pub(crate) fn join<K: Key + Data, T: Data, V: Data>(
    (uid, blocks): (&str, u32),
    events: &Stream<(K, T)>,
    data: &Stream<(K, V)>,
) -> Stream<(K, T, Option<V>)> {
    let program = Arc::new(Join::<K, T, V>(PhantomData));
    let (inputs, output) = blocks::add(events.pipeline(), (uid, "join with vertices"), blocks, program);
    inputs.add_pairs(EVENTS, events);
    inputs.add_pairs(DATA, data);
    output
}

struct Join<K, T, V>(PhantomData<fn(K, T, V)>);

impl<K: Key + Data, T: Data, V: Data> Program for Join<K, T, V> {
    fn superstep(&self, block: &mut Block<'_>) -> Result<Flow> {
        let (data, mut by_key) = (block.input(DATA)?, HashMap::default());
        for pair in mail::pairs(&data) {
            let (key, value) = pair?;
            if by_key.insert(key, value).is_some() {
                return Err(mail::repeated::<K>(key, "row of vertex data"));
            }
        }
        let encoder = Encoder::<(K, T, Option<V>)>::new();
        for pair in mail::pairs(&block.input(EVENTS)?) {
            let (key, event) = pair?;
            let value = by_key.get(key).map(|value| codec::value(value)).transpose()?;
            block.emit(&encoder, &(codec::key(key)?, codec::value(event)?, value))?;
        }
        Ok(Flow::Finish)
    }
}
