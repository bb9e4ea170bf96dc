//! Messages that are addressed by key. In a body, each is a key and an encoded message, both after their length.

use crate::blocks::{self, Block};
use crate::codec::{self, Encoder, Reader};
use foldhash::HashMap;
use keystead_stream::{Data, Key, Result};
use smallvec::SmallVec;

/// The messages for one key. With a combiner there is only one.
pub(crate) type Messages<M> = SmallVec<M, 1>;

/// Merges a message into an earlier one, or gives it back.
pub(crate) type Combine<'a, M> = &'a dyn Fn(&mut M, M) -> Option<M>;

#[inline]
pub(crate) fn add<M>(messages: &mut Messages<M>, message: M, combine: impl FnOnce(&mut M, M) -> Option<M>) {
    let left = match messages.last_mut() {
        Some(last) => combine(last, message),
        None => Some(message),
    };
    if let Some(left) = left {
        messages.push(left);
    }
}

/// What a block sends in one superstep.
pub(crate) struct Outbox<'a, M> {
    by_key: HashMap<Vec<u8>, Messages<M>>,
    combine: Combine<'a, M>,
    key: Vec<u8>,
}

impl<'a, M: Data> Outbox<'a, M> {
    pub fn new(combine: Combine<'a, M>) -> Self {
        Outbox { by_key: HashMap::default(), combine, key: Vec::new() }
    }

    pub fn send<K: Key>(&mut self, key: &K, message: M) {
        self.key.clear();
        key.write(&mut self.key);
        match self.by_key.get_mut(&self.key) {
            Some(messages) => add(messages, message, self.combine),
            None => drop(self.by_key.insert(self.key.clone(), Messages::inline([message]))),
        }
    }

    /// The encoded messages for each block.
    pub fn into_bodies(self, block: &Block<'_>) -> Result<Vec<Vec<u8>>> {
        let (encoder, mut bodies) = (Encoder::<M>::new(), vec![Vec::new(); block.count]);
        for (key, messages) in self.by_key {
            let body = &mut bodies[blocks::block_of(blocks::hash(&key), block.count)];
            for message in &messages {
                codec::put_bytes(body, &key);
                codec::put_with(body, |out| encoder.encode(message, out))?;
            }
        }
        Ok(bodies)
    }
}

/// The keys and encoded values in a body, an input or a page.
pub(crate) fn pairs(bytes: &[u8]) -> impl Iterator<Item = Result<(&[u8], &[u8])>> {
    let mut reader = Reader(bytes);
    std::iter::from_fn(move || reader.has_more().then(|| Ok((reader.bytes()?, reader.bytes()?))))
}

/// The error for an input that must have each key once.
pub(crate) fn repeated<K: Key + Data>(key: &[u8], what: &str) -> keystead_stream::Error {
    keystead_stream::Error::failed(format!("the key {} has more than one {what}", show::<K>(key)))
        .with_remedy("give each key one, and launch the pipeline again")
}

/// A key for an error message.
pub(crate) fn show<K: Key + Data>(key: &[u8]) -> String {
    K::read(key).and_then(|key| serde_json::to_string(&key).ok()).unwrap_or_else(|| key.escape_ascii().to_string())
}

/// Names the key at which a user's function has failed.
pub(crate) fn at_key<K: Key + Data>(
    error: keystead_stream::Error,
    key: &[u8],
    superstep: u32,
) -> keystead_stream::Error {
    if error.location().is_empty() { error.at(format!("key {}, superstep {superstep}", show::<K>(key))) } else { error }
}
