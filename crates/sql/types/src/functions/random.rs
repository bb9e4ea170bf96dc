//! `RAND` and `RAND_INTEGER`. With a seed they give the numbers of `java.util.Random`.

use super::site::{Args, Bound, Site};
use crate::data::SqlType::{Double, Int};
use crate::data::{SqlType, Value};
use keystead_stream::{Error, Result};
use parking_lot::Mutex;

pub(super) fn fraction(site: &Site<'_>) -> Result<Bound> {
    if site.types.is_empty() {
        return site.function(&[], 0, Double, |_| Ok(Value::Float(rand::random())));
    }
    seeded(site, &[Int], Double, |numbers, _| {
        Ok(Value::Float(((numbers.bits(26) << 27) + numbers.bits(27)) as f64 / (1_i64 << 53) as f64))
    })
}

pub(super) fn integer(site: &Site<'_>) -> Result<Bound> {
    match site.types.len() {
        1 => site.function(&[Int], 1, Int, |a| Ok(Value::Int(rand::random_range(0..positive(a.int(0))?)))),
        _ => seeded(site, &[Int, Int], Int, |numbers, a| Ok(Value::Int(numbers.below(positive(a.int(1))?)))),
    }
}

fn positive(bound: i64) -> Result<i64> {
    if bound > 0 { Ok(bound) } else { Err(Error::failed("the bound of RAND_INTEGER must be positive")) }
}

/// A constant seed starts a sequence. Any other gives the first number of its own.
fn seeded(
    site: &Site<'_>,
    parameters: &[SqlType],
    result: SqlType,
    draw: fn(&mut Sequence, Args<'_>) -> Result<Value>,
) -> Result<Bound> {
    let shared = site.constant(0).and_then(Value::as_int).map(|seed| Mutex::new(Sequence::new(seed)));
    site.function(parameters, parameters.len(), result, move |a| match &shared {
        Some(numbers) => draw(&mut numbers.lock(), a),
        None => draw(&mut Sequence::new(a.int(0)), a),
    })
}

/// A linear congruential generator of 48 bits.
struct Sequence(i64);

impl Sequence {
    const FACTOR: i64 = 0x5_DEEC_E66D;

    fn new(seed: i64) -> Self {
        Sequence(seed ^ Self::FACTOR)
    }

    fn bits(&mut self, count: u32) -> i64 {
        self.0 = self.0.wrapping_mul(Self::FACTOR).wrapping_add(11) & ((1 << 48) - 1);
        self.0 >> (48 - count)
    }

    fn below(&mut self, bound: i64) -> i64 {
        loop {
            match self.bits(31) {
                bits if bound.cast_unsigned().is_power_of_two() => return (bits * bound) >> 31,
                bits if bits < (1 << 31) / bound * bound => return bits % bound,
                _ => {}
            }
        }
    }
}
