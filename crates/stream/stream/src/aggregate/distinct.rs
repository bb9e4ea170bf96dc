//! The number of distinct values: a set of 64-bit hashes up to 1,000 values, then a HyperLogLog sketch.
//!
//! The sketch is implemented here because its hash function and bytes are persisted and must never change.
//! The stored form is a varint and then either that many hashes (8 bytes each, little-endian, ascending) or, if the
//! varint is 4,096, that many registers. A hash is XXH3-64 of the value's MessagePack.

use super::{Aggregate, damaged};
use crate::engine::varint;
use crate::error::Result;
use serde::{Deserialize, Serialize};
use smallvec::SmallVec;

const MAX_EXACT: usize = 1_000;
const INDEX_BITS: u32 = 12;
const REGISTERS: usize = 1 << INDEX_BITS;
const MAX_RANK: usize = 65 - INDEX_BITS as usize;

/// The number of distinct values: exact up to 1,000, and above that an estimate with a standard error of 1.6%.
/// Values are equal if they serialize to the same bytes.
pub fn distinct_count<T, V: Serialize, F: Fn(&T) -> V>(value: F) -> DistinctCount<F> {
    DistinctCount(value)
}

/// See [`distinct_count`].
#[derive(Clone, Copy, Debug)]
pub struct DistinctCount<F>(F);

/// The accumulator of [`distinct_count`]. It depends only on the set of values, not on their order.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct DistinctValues(Set);

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
enum Set {
    /// Hashes in ascending order.
    Exact(Vec<u64>),
    /// For each register, the highest rank among its hashes.
    Sketch(Vec<u8>),
}

impl Set {
    fn extend(&mut self, more: &[u64]) {
        match self {
            Set::Sketch(registers) => observe(registers, more),
            Set::Exact(hashes) => {
                if let [hash] = more {
                    if let Err(at) = hashes.binary_search(hash) {
                        hashes.insert(at, *hash);
                    }
                } else {
                    hashes.extend_from_slice(more);
                    // The stable sort merges two sorted runs in linear time.
                    hashes.sort();
                    hashes.dedup();
                }
                if hashes.len() > MAX_EXACT {
                    let mut registers = vec![0; REGISTERS];
                    observe(&mut registers, hashes);
                    *self = Set::Sketch(registers);
                }
            }
        }
    }
}

fn observe(registers: &mut [u8], hashes: &[u64]) {
    for hash in hashes {
        let rank = ((hash << INDEX_BITS).leading_zeros() + 1).min(MAX_RANK as u32) as u8;
        let register = &mut registers[(hash >> (64 - INDEX_BITS)) as usize];
        *register = rank.max(*register);
    }
}

/// Ertl's improved estimator, which needs no bias tables. Its correction for saturated registers is left out: with
/// 64-bit hashes it matters only near 2^64 values.
fn estimate(registers: &[u8]) -> u64 {
    let mut histogram = [0_u32; MAX_RANK + 1];
    registers.iter().for_each(|rank| histogram[usize::from(*rank).min(MAX_RANK)] += 1);
    let size = REGISTERS as f64;
    let filled = histogram[1..].iter().rev().fold(0.0, |sum, count| 0.5 * (sum + f64::from(*count)));
    let mut power = f64::from(histogram[0]) / size;
    let (mut empty, mut weight) = (power, 1.0);
    // The terms vanish after about 18 rounds, even if only one register is filled.
    for _ in 0..24 {
        power *= power;
        empty += power * weight;
        weight *= 2.0;
    }
    (size * size / (2.0 * std::f64::consts::LN_2 * (filled + size * empty))).round() as u64
}

/// Takes a serialized value, without allocating if it is short.
struct Buffer(SmallVec<u8, 64>);

impl std::io::Write for Buffer {
    fn write(&mut self, bytes: &[u8]) -> std::io::Result<usize> {
        self.0.extend_from_slice_copy(bytes);
        Ok(bytes.len())
    }

    fn flush(&mut self) -> std::io::Result<()> {
        Ok(())
    }
}

impl<T, V: Serialize, F: Fn(&T) -> V + Send + Sync + 'static> Aggregate<T> for DistinctCount<F> {
    type Acc = DistinctValues;
    type Out = u64;

    fn accumulator(&self) -> DistinctValues {
        DistinctValues(Set::Exact(Vec::new()))
    }

    fn add(&self, acc: &mut DistinctValues, event: &T) -> Result<()> {
        let mut buffer = Buffer(SmallVec::new());
        rmp_serde::encode::write(&mut buffer, &(self.0)(event))?;
        acc.0.extend(&[xxhash_rust::xxh3::xxh3_64(&buffer.0)]);
        Ok(())
    }

    fn merge(&self, acc: &mut DistinctValues, other: &DistinctValues) -> Result<()> {
        match (&mut acc.0, &other.0) {
            (set, Set::Exact(hashes)) => set.extend(hashes),
            (Set::Sketch(own), Set::Sketch(other)) => {
                own.iter_mut().zip(other).for_each(|(own, other)| *own = (*own).max(*other));
            }
            (Set::Exact(hashes), Set::Sketch(other)) => {
                let mut registers = other.clone();
                observe(&mut registers, hashes);
                acc.0 = Set::Sketch(registers);
            }
        }
        Ok(())
    }

    fn result(&self, acc: &DistinctValues) -> Result<u64> {
        Ok(match &acc.0 {
            Set::Exact(hashes) => hashes.len() as u64,
            // A result of at most 1,000 is always exact.
            Set::Sketch(registers) => estimate(registers).max(MAX_EXACT as u64 + 1),
        })
    }

    fn format() -> String {
        "distinct/1".to_owned()
    }

    fn encode(acc: &DistinctValues, out: &mut Vec<u8>) -> Result<()> {
        match &acc.0 {
            Set::Exact(hashes) => {
                varint::put(out, hashes.len() as u64);
                hashes.iter().for_each(|hash| out.extend_from_slice(&hash.to_le_bytes()));
            }
            Set::Sketch(registers) => varint::put_bytes(out, registers),
        }
        Ok(())
    }

    fn decode(input: &mut &[u8]) -> Result<DistinctValues> {
        let set = match varint::take(input).and_then(|length| usize::try_from(length).ok()) {
            Some(REGISTERS) => input.split_off(..REGISTERS).map(|registers| Set::Sketch(registers.to_vec())),
            Some(length @ ..=MAX_EXACT) => input
                .split_off(..length * 8)
                .map(|bytes| Set::Exact(bytes.as_chunks().0.iter().copied().map(u64::from_le_bytes).collect())),
            _ => None,
        };
        set.map(DistinctValues).ok_or_else(damaged)
    }
}
