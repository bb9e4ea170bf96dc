//! Bloom filters over the xxh3 hashes of keys. A key sets six bits in one line of 64 bytes, so a test misses the CPU's
//! caches once. About one absent key in a hundred passes.

const BITS_PER_KEY: usize = 10;
const LINE_BYTES: usize = 64;
const PROBES: usize = 6;

pub(crate) fn hash(key: &[u8]) -> u64 {
    xxhash_rust::xxh3::xxh3_64(key)
}

/// The bytes and masks of a key in a filter of this length.
fn probes(hash: u64, bytes: usize) -> impl Iterator<Item = (usize, u8)> {
    let line = (((hash >> 32) * (bytes / LINE_BYTES) as u64) >> 32) as usize;
    let bits = hash.wrapping_mul(0x9E37_79B9_7F4A_7C15);
    (0..PROBES).map(move |probe| {
        let bit = (bits >> (55 - 9 * probe)) as usize % (8 * LINE_BYTES);
        (line * LINE_BYTES + bit / 8, 1 << (bit % 8))
    })
}

pub(crate) fn build(hashes: &[u64]) -> Vec<u8> {
    let mut filter = vec![0; (hashes.len() * BITS_PER_KEY).div_ceil(8 * LINE_BYTES) * LINE_BYTES];
    for hash in hashes {
        probes(*hash, filter.len()).for_each(|(at, mask)| filter[at] |= mask);
    }
    filter
}

pub(crate) fn may_contain(filter: &[u8], hash: u64) -> bool {
    probes(hash, filter.len()).all(|(at, mask)| filter.get(at).is_none_or(|byte| byte & mask != 0))
}
