//! Aggregates: functions that fold events into an accumulator, for windows, rolling spans and running results.

mod basic;
mod distinct;
mod number;
mod running;
mod tuple;

pub use basic::{Count, Extreme, Mean, Sum, count, max, mean, min, sum};
pub use distinct::{DistinctCount, DistinctValues, distinct_count};
pub use number::{Number, Total};
pub(crate) use running::Reduce;

use crate::collector::Data;
use crate::engine::{StateSpec, StateView};
use crate::error::{Error, ErrorKind, Result};
use crate::key::Key;

/// Folds events of type `T` into an accumulator, from which a result is computed.
///
/// A tuple of up to eight aggregates is an aggregate whose result is the tuple of their results. After an error the
/// accumulator is discarded and the error policy applies to the event.
///
/// ```
/// use keystead_stream::{Aggregate, Result};
///
/// /// The length of the longest word.
/// struct Longest;
///
/// impl Aggregate<String> for Longest {
///     type Acc = usize;
///     type Out = usize;
///
///     fn accumulator(&self) -> usize {
///         0
///     }
///     fn add(&self, longest: &mut usize, word: &String) -> Result<()> {
///         self.merge(longest, &word.len())
///     }
///     fn merge(&self, longest: &mut usize, other: &usize) -> Result<()> {
///         *longest = (*longest).max(*other);
///         Ok(())
///     }
///     fn result(&self, longest: &usize) -> Result<usize> {
///         Ok(*longest)
///     }
/// }
/// ```
pub trait Aggregate<T>: Send + Sync + 'static {
    /// The accumulator, which is stored as state.
    type Acc: Data;
    /// The result.
    type Out: Data;

    /// The accumulator of no events.
    fn accumulator(&self) -> Self::Acc;

    /// Adds one event.
    fn add(&self, acc: &mut Self::Acc, event: &T) -> Result<()>;

    /// Adds the events of another accumulator. Buckets, panes and sessions are merged from the oldest to the newest.
    fn merge(&self, acc: &mut Self::Acc, other: &Self::Acc) -> Result<()>;

    /// The result. Operators ask for it only after at least one event.
    fn result(&self, acc: &Self::Acc) -> Result<Self::Out>;

    /// Names the format of the stored accumulator. Code with another name cannot take a pipeline's state over.
    fn format() -> String {
        "custom".to_owned()
    }

    /// Appends the stored form of an accumulator; by default MessagePack with field names.
    fn encode(acc: &Self::Acc, out: &mut Vec<u8>) -> Result<()> {
        Ok(rmp_serde::encode::write_named(out, acc)?)
    }

    /// Takes what [`Aggregate::encode`] wrote from the front of the input, and leaves the rest.
    fn decode(input: &mut &[u8]) -> Result<Self::Acc> {
        take_named(input)
    }
}

/// Takes one MessagePack value from the front of stored state.
pub(crate) fn take_named<V: serde::de::DeserializeOwned>(input: &mut &[u8]) -> Result<V> {
    rmp_serde::from_read(input).map_err(|error| {
        Error::new(ErrorKind::Fatal, format!("stored state cannot be decoded: {error}"))
            .with_remedy("run code whose state type matches, or give new fields a default")
    })
}

/// The error for packed state that ends early or holds an impossible value.
#[cold]
pub(crate) fn damaged() -> Error {
    Error::new(ErrorKind::Fatal, "the stored state of an aggregate or window cannot be decoded")
        .with_remedy("run the code that wrote it, or launch the pipeline again")
}

#[cold]
fn no_events(what: &str) -> Error {
    Error::failed(format!("the {what} of no events is undefined"))
}

/// Appends a flag and the value. MessagePack alone would store `Some(None)` and `Some(())` as `None`.
fn put_optional<V: Data>(value: &Option<V>, out: &mut Vec<u8>) -> Result<()> {
    out.push(value.is_some().into());
    value.iter().try_for_each(|value| Ok(rmp_serde::encode::write_named(out, value)?))
}

/// Takes what [`put_optional`] wrote.
fn take_optional<V: Data>(input: &mut &[u8]) -> Result<Option<V>> {
    match input.split_off_first() {
        Some(0) => Ok(None),
        Some(1) => take_named(input).map(Some),
        _ => Err(damaged()),
    }
}

/// The states of a stage that has one, keyed by `K`.
pub(crate) fn keyed_state<K: Key>(name: &str, kind: String, view: StateView) -> Vec<(StateSpec, StateView)> {
    vec![(StateSpec { name: name.to_owned(), kind, key: Some(K::FORMAT) }, view)]
}

/// A value as a [`StateView`] returns it.
pub(crate) fn show<V: serde::Serialize>(value: &V) -> Result<Vec<u8>> {
    Ok(rmp_serde::to_vec_named(value)?)
}

/// The key of a record or timer.
#[inline]
pub(crate) fn read_key<K: Key>(bytes: &[u8]) -> Result<K> {
    K::read(bytes).ok_or_else(|| {
        Error::new(ErrorKind::Fatal, format!("the key \"{}\" is not of the stream's key type", bytes.escape_ascii()))
            .with_remedy("run code whose key type matches")
    })
}
