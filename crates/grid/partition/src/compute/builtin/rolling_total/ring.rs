//! How the buckets of a rolling total are stored. There are two formats, and one ring may hold both.
//!
//! | format | key after the prefix | schema | value (MessagePack) |
//! |---|---|---|---|
//! | single | index, 5 digits | 1 | `[bucket, amount]` |
//! | page | `p`, index / 64, 4 digits | 2 | `[step, amount, step, amount, ...]` |
//!
//! In a page the buckets ascend; a step is the wrapping difference to the bucket before, or to 0. Expiry and eviction
//! go by entry, so a map that has them gets singles. In any other map, the first write to a page takes over its singles.

use super::Input;
use crate::compute::TaskContext;
use crate::compute::context::Handled;
use keystead_base::error::{Code, Error};
use keystead_base::types::{SLOTS, Slot, Value, ValueCodec, affinity_of, msgpack, slot_of};
use serde::Serialize;
use std::io::Write;

const SINGLE_SCHEMA: u32 = 1;
const PAGE_SCHEMA: u32 = 2;
/// Ring indexes that share a page. Part of the format.
const PAGE_INDEXES: i64 = 64;

/// One key's window as it is stored.
pub(super) struct Ring<'a> {
    event: &'a Input,
    prefix: Vec<u8>,
    /// Bucket and amount, from both formats.
    buckets: Vec<(i64, i64)>,
    /// The buckets that are stored as singles.
    singles: Vec<i64>,
}

impl<'a> Ring<'a> {
    /// Reads the ring that an event belongs to.
    pub(super) fn read(context: &mut TaskContext<'_>, event: &'a Input) -> Handled<Self> {
        let prefix = key_prefix(context.key(), event.bucket_s, event.buckets);
        let (mut buckets, mut singles) = (Vec::new(), Vec::new());
        for (key, value) in context.scan(&event.map, &prefix, event.buckets as usize)? {
            if let Some(single) = decode_entry(&value) {
                buckets.push(single);
                singles.push(single.0);
            } else if decode_page(&value, &mut buckets).is_none() {
                let what = format!("the sub-window \"{}\" cannot be read", String::from_utf8_lossy(&key));
                return Err(Error::new(Code::CorruptRow, what).at(format!("map {}", event.map)).into());
            }
        }
        Ok(Ring { event, prefix, buckets, singles })
    }

    /// Bucket and amount, in no particular order.
    pub(super) fn buckets(&self) -> &[(i64, i64)] {
        &self.buckets
    }

    /// Stores a bucket's amount in place of whatever had its index.
    pub(super) fn write(mut self, context: &mut TaskContext<'_>, bucket: i64, amount: i64) -> Handled<()> {
        let (map, size) = (&self.event.map, i64::from(self.event.buckets));
        let index = bucket.rem_euclid(size);
        let page = index / PAGE_INDEXES;
        let has_pages = self.singles.len() < self.buckets.len();
        if !has_pages && self.needs_singles(context) {
            append(&mut self.prefix, format_args!("{index:05}"));
            return Ok(context.put_value(map, &self.prefix, encode(SINGLE_SCHEMA, &(bucket, amount))?)?);
        }
        for single in self.singles.iter().map(|single| single.rem_euclid(size)) {
            if single / PAGE_INDEXES == page {
                context.delete(map, &[&self.prefix[..], format!("{single:05}").as_bytes()].concat())?;
            }
        }
        self.buckets.retain(|(other, _)| {
            let other = other.rem_euclid(size);
            other / PAGE_INDEXES == page && other != index
        });
        self.buckets.push((bucket, amount));
        append(&mut self.prefix, format_args!("p{page:04}"));
        Ok(context.put_value(map, &self.prefix, encode_page(self.buckets)?)?)
    }

    fn needs_singles(&self, context: &TaskContext<'_>) -> bool {
        context.descriptor(&self.event.map).is_some_and(|map| map.options.ttl_ms != 0 || map.options.is_limited())
    }
}

fn encode(schema: u32, numbers: &impl Serialize) -> Handled<Value> {
    let data = rmp_serde::to_vec(numbers).map_err(|error| Error::internal(error.to_string()))?;
    Ok(Value { codec: ValueCodec::Msgpack, schema, data: data.into() })
}

fn encode_page(mut buckets: Vec<(i64, i64)>) -> Handled<Value> {
    buckets.sort_unstable();
    let (mut numbers, mut before) = (Vec::with_capacity(2 * buckets.len()), 0);
    for (bucket, amount) in buckets {
        numbers.extend([bucket.wrapping_sub(before), amount]);
        before = bucket;
    }
    encode(PAGE_SCHEMA, &numbers)
}

/// A single's bucket and amount; `None` if the value is not one.
pub(crate) fn decode_entry(value: &Value) -> Option<(i64, i64)> {
    let known = value.codec == ValueCodec::Msgpack && value.schema == SINGLE_SCHEMA;
    if known { msgpack::from_slice(&value.data).ok() } else { None }
}

/// Appends a page's buckets; `None` if the value is not one.
fn decode_page(value: &Value, buckets: &mut Vec<(i64, i64)>) -> Option<()> {
    if value.codec != ValueCodec::Msgpack || value.schema != PAGE_SCHEMA {
        return None;
    }
    let numbers: Vec<i64> = msgpack::from_slice(&value.data).ok()?;
    let (pairs @ [_, ..], []) = numbers.as_chunks::<2>() else { return None };
    let mut bucket = 0i64;
    buckets.extend(pairs.iter().map(|[step, amount]| {
        bucket = bucket.wrapping_add(*step);
        (bucket, *amount)
    }));
    Some(())
}

/// Builds the key prefix of a ring: the kind and length of the task's key, the key itself in a form that hashes to the
/// same slot, and the window's shape. The length separates the rings of two keys even if one key is a prefix of the
/// other. The prefix is valid text if the key is.
fn key_prefix(key: &[u8], bucket_s: i64, buckets: u32) -> Vec<u8> {
    let affinity = affinity_of(key);
    let length = key.len();
    let mut out = Vec::with_capacity(length + 64);
    if affinity.len() < length {
        // It has a tag, which stays the first one.
        append(&mut out, format_args!("rt:t{length}:"));
        out.extend_from_slice(key);
    } else if !key.is_empty() && !key.contains(&b'}') {
        append(&mut out, format_args!("rt:p{length}:{{"));
        out.extend_from_slice(key);
        out.push(b'}');
    } else {
        // This key cannot be used as a tag, so substitute a tag that hashes to the same slot.
        append(&mut out, format_args!("rt:o{length}:{{{}}}", tag_of(slot_of(affinity))));
        out.extend_from_slice(key);
    }
    append(&mut out, format_args!(":{bucket_s}:{buckets}:"));
    out
}

fn append(out: &mut Vec<u8>, text: std::fmt::Arguments<'_>) {
    // Writing to a vector cannot fail.
    let _ = out.write_fmt(text);
}

/// The smallest number whose decimal form hashes to the slot.
fn tag_of(slot: Slot) -> u32 {
    // The first `16 * SLOTS` numbers cover every slot; a test verifies this.
    (0..u32::from(SLOTS) * 16).find(|number| slot_of(number.to_string().as_bytes()) == slot).unwrap_or(0)
}
