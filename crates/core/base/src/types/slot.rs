//! Slots: where a key lives. Exactly Redis Cluster's rule, so that its clients' hash tags mean
//! the same here (Redis Cluster specification, "Hash tags" and appendix A).

use crc::{CRC_16_XMODEM, Crc};
use serde::{Deserialize, Serialize};
use std::fmt;
use std::ops::RangeInclusive;

/// Number of slots; a partition is a contiguous range of them.
pub const SLOTS: u16 = 16384;

static CRC16: Crc<u16> = Crc::<u16>::new(&CRC_16_XMODEM);

/// A slot, `0..SLOTS`.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
#[serde(transparent)]
pub struct Slot(pub u16);

impl fmt::Display for Slot {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}", self.0)
    }
}

/// Adjacent slots; at least one.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub struct SlotRange {
    /// The lowest.
    pub first: Slot,
    /// The highest.
    pub last: Slot,
}

impl SlotRange {
    /// Every slot.
    pub const ALL: SlotRange = SlotRange::new(0, SLOTS - 1);

    /// From the first slot to the last.
    pub const fn new(first: u16, last: u16) -> Self {
        SlotRange { first: Slot(first), last: Slot(last) }
    }

    /// One slot.
    pub const fn only(slot: Slot) -> Self {
        SlotRange { first: slot, last: slot }
    }

    /// Whether it has this slot.
    #[inline]
    pub fn contains(self, slot: Slot) -> bool {
        self.first <= slot && slot <= self.last
    }

    /// The slots that both have.
    pub fn intersect(self, other: SlotRange) -> Option<SlotRange> {
        let (first, last) = (self.first.max(other.first), self.last.min(other.last));
        (first <= last).then_some(SlotRange { first, last })
    }

    /// Whether both have some slot.
    pub fn overlaps(self, other: SlotRange) -> bool {
        self.intersect(other).is_some()
    }

    /// The numbers of its slots.
    pub fn numbers(self) -> RangeInclusive<u16> {
        self.first.0..=self.last.0
    }

    /// Its form in row keys: both slots, big-endian.
    pub fn to_bytes(self) -> [u8; 4] {
        let ([a, b], [c, d]) = (self.first.0.to_be_bytes(), self.last.0.to_be_bytes());
        [a, b, c, d]
    }

    /// Reads the start of `bytes` as [`SlotRange::to_bytes`] wrote it.
    pub fn from_bytes(bytes: &[u8]) -> Option<Self> {
        let [a, b, c, d] = *bytes.first_chunk()?;
        SlotRange::new(u16::from_be_bytes([a, b]), u16::from_be_bytes([c, d])).intersect(SlotRange::ALL)
    }
}

impl From<RangeInclusive<u16>> for SlotRange {
    fn from(numbers: RangeInclusive<u16>) -> Self {
        SlotRange::new(*numbers.start(), *numbers.end())
    }
}

impl Default for SlotRange {
    fn default() -> Self {
        SlotRange::ALL
    }
}

impl fmt::Display for SlotRange {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "slots {} to {}", self.first, self.last)
    }
}

/// The part of a key that decides where it lives: the bytes inside the first `{...}` if that is
/// not empty, else the whole key.
pub fn affinity_of(key: &[u8]) -> &[u8] {
    let Some(open) = key.iter().position(|&byte| byte == b'{') else { return key };
    let inside = &key[open + 1..];
    match inside.iter().position(|&byte| byte == b'}') {
        Some(length) if length > 0 => &inside[..length],
        _ => key,
    }
}

/// The slot of an affinity (see [`affinity_of`]): `crc16_xmodem(affinity) mod 16384`.
pub fn slot_of(affinity: &[u8]) -> Slot {
    Slot(CRC16.checksum(affinity) % SLOTS)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn slots_are_those_of_redis_cluster() {
        // Values that `CLUSTER KEYSLOT` gives; the first is the specification's own check value.
        assert_eq!(CRC16.checksum(b"123456789"), 0x31C3);
        assert_eq!(slot_of(affinity_of(b"foo")), Slot(12182));
        assert_eq!(slot_of(affinity_of(b"somekey")), Slot(11058));
        assert_eq!(slot_of(affinity_of(b"foo{hash_tag}")), Slot(2515));
    }

    #[test]
    fn only_the_first_non_empty_tag_counts() {
        let table: [(&[u8], &[u8]); 6] = [
            (b"{user1000}.following", b"user1000"),
            (b"foo{}{bar}", b"foo{}{bar}"),
            (b"foo{{bar}}zap", b"{bar"),
            (b"foo{bar}{zap}", b"bar"),
            (b"foo{bar", b"foo{bar"),
            (b"", b""),
        ];
        for (key, affinity) in table {
            assert_eq!(affinity_of(key), affinity, "{}", String::from_utf8_lossy(key));
        }
    }
}
