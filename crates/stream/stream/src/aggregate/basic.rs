//! Sum, count, minimum, maximum and mean.

use super::number::{Number, Total};
use super::{Aggregate, damaged, no_events};
use crate::collector::Data;
use crate::error::{Error, Result};

/// The sum of a number in each event, as `i64`, `u64` or `f64`. An overflow, an infinity or a NaN is an error.
pub fn sum<T, N: Number, F: Fn(&T) -> N>(value: F) -> Sum<F> {
    Sum(value)
}

/// The number of events.
pub fn count() -> Count {
    Count
}

/// The least of a value in each event. A NaN is an error.
pub fn min<T, V: PartialOrd, F: Fn(&T) -> V>(value: F) -> Extreme<F, false> {
    Extreme(value)
}

/// The greatest of a value in each event. A NaN is an error.
pub fn max<T, V: PartialOrd, F: Fn(&T) -> V>(value: F) -> Extreme<F, true> {
    Extreme(value)
}

/// The arithmetic mean of a number in each event, computed in `f64`. An infinity or a NaN is an error.
pub fn mean<T, N: Number, F: Fn(&T) -> N>(value: F) -> Mean<F> {
    Mean(value)
}

#[inline]
fn add_to<S: Total>(total: &mut S, amount: S) -> Result<()> {
    *total = total.plus(amount).ok_or_else(|| overflow(*total, amount))?;
    Ok(())
}

#[cold]
fn overflow<S: Total>(total: S, amount: S) -> Error {
    Error::failed(format!("the sum {total:?} + {amount:?} is outside the range of {}", S::NAME))
        .with_remedy("filter such values out, or sum in a larger unit")
}

/// See [`sum`].
#[derive(Clone, Copy, Debug)]
pub struct Sum<F>(F);

impl<T, N: Number, F: Fn(&T) -> N + Send + Sync + 'static> Aggregate<T> for Sum<F> {
    type Acc = N::Total;
    type Out = N::Total;

    fn accumulator(&self) -> N::Total {
        N::Total::default()
    }

    #[inline]
    fn add(&self, acc: &mut N::Total, event: &T) -> Result<()> {
        add_to(acc, (self.0)(event).widen())
    }

    #[inline]
    fn merge(&self, acc: &mut N::Total, other: &N::Total) -> Result<()> {
        add_to(acc, *other)
    }

    fn result(&self, acc: &N::Total) -> Result<N::Total> {
        Ok(*acc)
    }

    fn format() -> String {
        format!("sum<{}>", N::Total::NAME)
    }

    #[inline]
    fn encode(acc: &N::Total, out: &mut Vec<u8>) -> Result<()> {
        acc.put(out);
        Ok(())
    }

    #[inline]
    fn decode(input: &mut &[u8]) -> Result<N::Total> {
        Total::take(input).ok_or_else(damaged)
    }
}

/// See [`count`].
#[derive(Clone, Copy, Debug)]
pub struct Count;

impl<T> Aggregate<T> for Count {
    type Acc = u64;
    type Out = u64;

    fn accumulator(&self) -> u64 {
        0
    }

    fn add(&self, acc: &mut u64, _: &T) -> Result<()> {
        add_to(acc, 1)
    }

    fn merge(&self, acc: &mut u64, other: &u64) -> Result<()> {
        add_to(acc, *other)
    }

    fn result(&self, acc: &u64) -> Result<u64> {
        Ok(*acc)
    }

    fn format() -> String {
        "count".to_owned()
    }

    fn encode(acc: &u64, out: &mut Vec<u8>) -> Result<()> {
        acc.put(out);
        Ok(())
    }

    fn decode(input: &mut &[u8]) -> Result<u64> {
        Total::take(input).ok_or_else(damaged)
    }
}

/// See [`min`] and [`max`].
#[derive(Clone, Copy, Debug)]
pub struct Extreme<F, const MAX: bool>(F);

impl<F, const MAX: bool> Extreme<F, MAX> {
    fn replaces<V: PartialOrd>(value: &V, best: Option<&V>) -> Result<bool> {
        // The first value is compared with itself, which a NaN fails.
        let order = value.partial_cmp(best.unwrap_or(value)).ok_or_else(|| {
            Error::failed("a minimum or maximum got a value that cannot be compared, such as NaN")
                .with_remedy("filter such values out")
        })?;
        Ok(best.is_none() || if MAX { order.is_gt() } else { order.is_lt() })
    }
}

impl<T, V, F, const MAX: bool> Aggregate<T> for Extreme<F, MAX>
where
    V: Data + PartialOrd,
    F: Fn(&T) -> V + Send + Sync + 'static,
{
    type Acc = Option<V>;
    type Out = V;

    fn accumulator(&self) -> Option<V> {
        None
    }

    fn add(&self, acc: &mut Option<V>, event: &T) -> Result<()> {
        let value = (self.0)(event);
        if Self::replaces(&value, acc.as_ref())? {
            *acc = Some(value);
        }
        Ok(())
    }

    fn merge(&self, acc: &mut Option<V>, other: &Option<V>) -> Result<()> {
        if let Some(value) = other
            && Self::replaces(value, acc.as_ref())?
        {
            acc.clone_from(other);
        }
        Ok(())
    }

    fn result(&self, acc: &Option<V>) -> Result<V> {
        acc.clone().ok_or_else(|| no_events(if MAX { "maximum" } else { "minimum" }))
    }

    fn format() -> String {
        if MAX { "max" } else { "min" }.to_owned()
    }

    fn encode(acc: &Option<V>, out: &mut Vec<u8>) -> Result<()> {
        super::put_optional(acc, out)
    }

    fn decode(input: &mut &[u8]) -> Result<Option<V>> {
        super::take_optional(input)
    }
}

/// See [`mean`].
#[derive(Clone, Copy, Debug)]
pub struct Mean<F>(F);

impl<T, N: Number, F: Fn(&T) -> N + Send + Sync + 'static> Aggregate<T> for Mean<F> {
    type Acc = (f64, u64);
    type Out = f64;

    fn accumulator(&self) -> (f64, u64) {
        (0.0, 0)
    }

    fn add(&self, acc: &mut (f64, u64), event: &T) -> Result<()> {
        self.merge(acc, &((self.0)(event).widen().to_f64(), 1))
    }

    fn merge(&self, acc: &mut (f64, u64), other: &(f64, u64)) -> Result<()> {
        add_to(&mut acc.0, other.0)?;
        add_to(&mut acc.1, other.1)
    }

    fn result(&self, &(total, count): &(f64, u64)) -> Result<f64> {
        if count == 0 { Err(no_events("mean")) } else { Ok(total / count as f64) }
    }

    fn format() -> String {
        "mean".to_owned()
    }

    fn encode(acc: &(f64, u64), out: &mut Vec<u8>) -> Result<()> {
        acc.0.put(out);
        acc.1.put(out);
        Ok(())
    }

    fn decode(input: &mut &[u8]) -> Result<(f64, u64)> {
        f64::take(input).zip(u64::take(input)).ok_or_else(damaged)
    }
}
