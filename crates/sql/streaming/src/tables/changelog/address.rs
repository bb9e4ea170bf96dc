//! Where the stage of a captured table keeps a row: a bucket and a sub-key, which follow from the row's identity.
//! Both are persisted.
//!
//! A short identity is its own sub-key, in the order of its values, so that a snapshot appends to each bucket instead
//! of writing all over it. A longer one is replaced by its XXH3-128.

use crate::data::{Value, codec};
use xxhash_rust::xxh3::{xxh3_64, xxh3_128};

pub(super) const BUCKETS: u16 = 1_024;
/// A sub-key of this length is a hash, and a shorter one is not.
const HASH_BYTES: usize = 16;
/// Identities that differ only in these bits of a last integer share a bucket.
const NEIGHBOURS: u8 = 63;

#[derive(Clone, Default)]
pub(crate) struct Address {
    bytes: Vec<u8>,
    ends_in_integer: bool,
}

impl Address {
    #[inline]
    pub(super) fn set<'a>(&mut self, identity: impl Iterator<Item = &'a Value>) {
        self.bytes.clear();
        for value in identity {
            self.ends_in_integer = matches!(value, Value::Int(_));
            match value {
                Value::Int(number) => put_integer(&mut self.bytes, *number),
                _ => codec::put_sortable(&mut self.bytes, value, false, true),
            }
        }
        if self.bytes.len() >= HASH_BYTES {
            let hash = xxh3_128(&self.bytes);
            self.bytes.clear();
            self.bytes.extend_from_slice(&hash.to_be_bytes());
            self.ends_in_integer = false;
        }
    }

    pub(super) fn sub_key(&self) -> &[u8] {
        &self.bytes
    }

    #[inline]
    pub(super) fn bucket(&self) -> u16 {
        let (mut shared, length) = ([0; HASH_BYTES], self.bytes.len());
        shared[..length].copy_from_slice(&self.bytes);
        if self.ends_in_integer {
            shared[length - 1] &= !NEIGHBOURS;
        }
        xxh3_64(&shared) as u16 % BUCKETS
    }
}

/// A tag with the sign and length, which no other type has, and one to eight bytes. With the nine bytes of
/// `put_sortable`, a key of two integers would be hashed.
#[inline]
fn put_integer(out: &mut Vec<u8>, number: i64) {
    let magnitude = if number < 0 { !number } else { number };
    let length = 8 - (magnitude | 1).leading_zeros() as u8 / 8;
    out.push(if number < 0 { 0x80 - length } else { 0x80 + length });
    out.extend_from_slice(&number.to_be_bytes()[usize::from(8 - length)..]);
}

#[cfg(test)]
mod tests {
    use super::*;

    fn of(identity: &[Value]) -> (u16, String) {
        let mut address = Address::default();
        address.set(identity.iter());
        (address.bucket(), hex::encode(address.sub_key()))
    }

    #[test]
    fn addresses_have_golden_bytes() {
        let (number, text) = (Value::Int, |text: &str| Value::Text(text.to_owned()));
        let identities =
            [vec![], vec![number(-257)], vec![number(300), number(7)], vec![text("ab")], vec![text("thirteen long")]];
        let expected = [
            (360, ""),
            (539, "7efeff"),
            (466, "82012c8107"),
            (812, "0661620000"),
            (672, "8effe40e9495ebec3a335be92a94a1c2"),
        ];
        assert_eq!(identities.map(|it| of(&it)), expected.map(|(bucket, sub_key)| (bucket, sub_key.to_owned())));
    }

    #[test]
    fn integers_keep_their_order_and_spread_over_all_buckets_in_runs() {
        let edges = (0..63).flat_map(|bits| [(1 << bits) - 1, 1 << bits, -(1 << bits), -(1 << bits) - 1]);
        let numbers = std::collections::BTreeSet::from_iter(edges.chain([i64::MIN, i64::MAX]));
        assert!(
            numbers.into_iter().map(|it| of(&[Value::Int(it), Value::Int(-it.signum())]).1).is_sorted_by(|a, b| a < b)
        );

        let mut runs = [0; BUCKETS as usize];
        for first in (0..2_000_000).step_by(64) {
            let [bucket, last] = [first, first + 63].map(|id| of(&[Value::Int(id)]).0);
            assert_eq!(bucket, last);
            runs[usize::from(bucket)] += 1;
        }
        assert!(runs.iter().all(|count| (10..60).contains(count)), "{runs:?}");
    }
}
