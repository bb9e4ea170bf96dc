//! Aggregators, and the decision whether another superstep follows.

use crate::blocks::Message;
use crate::codec;
use keystead_stream::{Data, Error, ErrorKind, Result};
use serde::{Deserialize, Serialize};

/// An aggregator: all keys add to it during a superstep, and read it in the next one.
///
/// Numbers are summed, `bool` is true if any is, and tuples and vectors are merged element by element.
pub trait Total: Data + Default {
    /// Adds another total. The default value must change nothing.
    fn merge(&mut self, other: Self);
}

impl Total for () {
    fn merge(&mut self, (): ()) {}
}

impl Total for bool {
    fn merge(&mut self, other: bool) {
        *self |= other;
    }
}

impl Total for f64 {
    fn merge(&mut self, other: f64) {
        *self += other;
    }
}

macro_rules! summed {
    ($($integer:ty),*) => {$(
        impl Total for $integer {
            /// Panics on overflow, which fails the pipeline.
            fn merge(&mut self, other: Self) {
                *self = self.checked_add(other).expect("a total overflows");
            }
        }
    )*};
}
summed!(i32, i64, u32, u64);

impl<A: Total, B: Total> Total for (A, B) {
    fn merge(&mut self, (a, b): Self) {
        self.0.merge(a);
        self.1.merge(b);
    }
}

impl<A: Total, B: Total, C: Total> Total for (A, B, C) {
    fn merge(&mut self, (a, b, c): Self) {
        self.0.merge(a);
        self.1.merge(b);
        self.2.merge(c);
    }
}

impl<T: Total> Total for Vec<T> {
    fn merge(&mut self, other: Self) {
        self.resize_with(self.len().max(other.len()), T::default);
        self.iter_mut().zip(other).for_each(|(own, other)| own.merge(other));
    }
}

macro_rules! extreme {
    ($(#[$doc:meta])* $name:ident, $beats:tt) => {
        $(#[$doc])*
        #[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
        pub struct $name<T>(pub Option<T>);

        impl<T> Default for $name<T> {
            fn default() -> Self {
                $name(None)
            }
        }

        impl<T: Data + PartialOrd> Total for $name<T> {
            fn merge(&mut self, other: Self) {
                if let Some(other) = other.0.filter(|other| self.0.as_ref().is_none_or(|own| other $beats own)) {
                    self.0 = Some(other);
                }
            }
        }
    };
}
extreme!(
    /// A [`Total`] that keeps the least value.
    Least, <
);
extreme!(
    /// A [`Total`] that keeps the greatest value.
    Greatest, >
);

/// The most supersteps that an iteration runs.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum Limit {
    /// After so many, what it has is its result.
    StopAfter(u32),
    /// If it has not converged after so many, the pipeline fails.
    FailAfter(u32),
}

impl Limit {
    /// Whether an iteration ends after `done` supersteps.
    pub(crate) fn ends(self, done: u32, has_converged: bool) -> Result<bool> {
        match self {
            _ if has_converged => Ok(true),
            Limit::StopAfter(limit) => Ok(done >= limit),
            Limit::FailAfter(limit) if done < limit => Ok(false),
            Limit::FailAfter(limit) => {
                Err(Error::new(ErrorKind::Fatal, format!("the iteration has not converged after {limit} supersteps"))
                    .with_remedy("raise its limit, and launch it again"))
            }
        }
    }
}

/// What the blocks tell each other after a superstep: whether any has work for the next one, and the total.
pub(crate) fn merged<T: Total>(inbox: &[Message]) -> Result<(bool, T)> {
    let mut all = <(bool, T)>::default();
    for message in inbox {
        all.merge(codec::value(&message.summary)?);
    }
    Ok(all)
}
