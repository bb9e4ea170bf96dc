//! HyperLogLog, with Redis's hash function, estimator and string format, so that its sketches can be imported.

use super::prelude::*;
use crate::context::Entry;

const REGISTERS: usize = 1 << 14;
/// The bits of a hash that remain after the register's index.
const RANK_BITS: usize = 50;
const HEADER: usize = 16;
const DENSE_BYTES: usize = REGISTERS * 6 / 8;
const MAX_SPARSE_BYTES: usize = 3000;

/// MurmurHash64A.
fn hash(data: &[u8]) -> u64 {
    const M: u64 = 0xc6a4_a793_5bd1_e995;
    let number = |bytes: &[u8]| bytes.iter().rev().fold(0, |sum, byte| sum << 8 | u64::from(*byte));
    let mut hash = 0xadc8_3b19 ^ (data.len() as u64).wrapping_mul(M);
    for chunk in data.chunks(8) {
        let mut word = number(chunk);
        if chunk.len() == 8 {
            word = word.wrapping_mul(M);
            word = (word ^ word >> 47).wrapping_mul(M);
        }
        hash = (hash ^ word).wrapping_mul(M);
    }
    hash = (hash ^ hash >> 47).wrapping_mul(M);
    hash ^ hash >> 47
}

/// The registers of a key, which are zero if it does not exist.
fn registers(cx: &Context, entry: Option<&Entry>) -> Result<Vec<u8>> {
    const CORRUPT: Fail = fail("INVALIDOBJ Corrupted HLL object detected");
    cx.charge(REGISTERS)?;
    let Some(entry) = entry else { return Ok(vec![0; REGISTERS]) };
    let mut registers = Vec::with_capacity(REGISTERS);
    match entry.data.split_at_checked(HEADER) {
        Some(([b'H', b'Y', b'L', b'L', 0, ..], body)) if body.len() == DENSE_BYTES => {
            for bytes in body.as_chunks::<3>().0 {
                let packed = u32::from_le_bytes([bytes[0], bytes[1], bytes[2], 0]);
                registers.extend([0, 6, 12, 18].map(|shift| (packed >> shift & 63) as u8));
            }
        }
        Some(([b'H', b'Y', b'L', b'L', 1, ..], mut body)) => {
            while let Some(code) = body.split_off_first().map(|code| usize::from(*code)) {
                let (value, run) = match code {
                    0..0x40 => (0, code),
                    0x40..0x80 => (0, (code & 0x3f) << 8 | usize::from(*body.split_off_first().ok_or(CORRUPT)?)),
                    _ => ((code >> 2 & 31) as u8 + 1, code & 3),
                };
                ensure(registers.len() + run < REGISTERS, CORRUPT)?;
                registers.resize(registers.len() + run + 1, value);
            }
        }
        _ => return Err(fail("WRONGTYPE Key is not a valid HyperLogLog string value.")),
    }
    ensure(registers.len() == REGISTERS, CORRUPT)?;
    Ok(registers)
}

fn encode(registers: &[u8]) -> Vec<u8> {
    // The last bit marks the cached count as stale.
    let mut out = b"HYLL\x01\0\0\0\0\0\0\0\0\0\0\x80".to_vec();
    for run in registers.chunk_by(|a, b| a == b) {
        match (run[0], run.len() - 1) {
            (0, more @ 0..64) => out.push(more as u8),
            (0, more) => out.extend((0x4000 | more as u16).to_be_bytes()),
            (value, _) => out.extend(run.chunks(4).map(|part| 0x80 | (value - 1) << 2 | (part.len() as u8 - 1))),
        }
        if run[0] > 32 || out.len() > MAX_SPARSE_BYTES {
            out.truncate(HEADER);
            out[4] = 0;
            for four in registers.as_chunks::<4>().0 {
                let packed = four.iter().rev().fold(0, |sum, value| sum << 6 | u32::from(*value));
                out.extend(&packed.to_le_bytes()[..3]);
            }
            break;
        }
    }
    out
}

/// The estimator of Otmar Ertl, "New cardinality estimation algorithms for HyperLogLog sketches".
fn estimate(registers: &[u8]) -> u64 {
    let (m, mut histogram) = (REGISTERS as f64, [0.0; 64]);
    registers.iter().for_each(|value| histogram[usize::from(*value)] += 1.0);
    let mut z = m * tau((m - histogram[RANK_BITS + 1]) / m);
    for count in histogram[1..=RANK_BITS].iter().rev() {
        z = (z + count) * 0.5;
    }
    z += m * sigma(histogram[0] / m);
    (0.5 / std::f64::consts::LN_2 * m * m / z).round() as u64
}

fn sigma(mut x: f64) -> f64 {
    if x == 1.0 {
        return f64::INFINITY;
    }
    let (mut y, mut z, mut before) = (1.0, x, f64::NAN);
    while z != before {
        x *= x;
        (before, z, y) = (z, z + x * y, y + y);
    }
    z
}

fn tau(mut x: f64) -> f64 {
    if x == 0.0 || x == 1.0 {
        return 0.0;
    }
    let (mut y, mut z, mut before) = (1.0, 1.0 - x, f64::NAN);
    while z != before {
        (x, y) = (x.sqrt(), y * 0.5);
        (before, z) = (z, z - (1.0 - x).powi(2) * y);
    }
    z / 3.0
}

pub(crate) fn pfadd(cx: &Context, args: &[Bytes]) -> Result<Reply> {
    let old = cx.string(&args[1])?;
    let (mut registers, mut changed) = (registers(cx, old.as_ref())?, old.is_none());
    for element in &args[2..] {
        let hash = hash(element);
        let rank = (hash >> 14 | 1 << RANK_BITS).trailing_zeros() as u8 + 1;
        let register = &mut registers[hash as usize % REGISTERS];
        changed |= rank > *register;
        *register = rank.max(*register);
    }
    if changed {
        cx.put_string(&args[1], encode(&registers), old.map_or(0, |old| old.expires_ms));
    }
    Ok(changed.into())
}

fn union(cx: &Context, keys: &[Bytes]) -> Result<Vec<u8>> {
    let mut union = vec![0; REGISTERS];
    for key in keys {
        let other = registers(cx, cx.string(key)?.as_ref())?;
        union.iter_mut().zip(other).for_each(|(register, other)| *register = other.max(*register));
    }
    Ok(union)
}

pub(crate) fn pfcount(cx: &Context, args: &[Bytes]) -> Result<Reply> {
    Ok(estimate(&union(cx, &args[1..])?).into())
}

pub(crate) fn pfmerge(cx: &Context, args: &[Bytes]) -> Result<Reply> {
    let merged = encode(&union(cx, &args[1..])?);
    cx.put_string(&args[1], merged, cx.entry(&args[1])?.map_or(0, |old| old.expires_ms));
    Ok(OK)
}
