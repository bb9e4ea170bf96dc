//! Blocks: the sorted entries that are read, verified and cached as a unit. Numbers are little-endian.
//!
//! ```text
//! block = (key | value)* | ends* | number of entries (4) | crc32 of all these, seeded with the block's offset (4)
//! ends  = end of the key (4) | end of the value (4), with the top bit set for a tombstone
//! ```

use bytes::{Buf, BufMut, Bytes};

/// What an entry takes in a block besides its key and value.
pub(crate) const ENTRY_BYTES: usize = 8;
const TOMBSTONE: u32 = 1 << 31;
/// The most that the offsets of a block can address.
pub(crate) const MAX_BYTES: usize = TOMBSTONE as usize - 1;

/// A key with its value; `None` is a tombstone.
pub(crate) type Entry<'a> = (&'a [u8], Option<&'a [u8]>);

/// Where a block is in its file.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Handle {
    pub(crate) offset: u64,
    pub(crate) length: u32,
}

impl Handle {
    pub(crate) const BYTES: usize = 12;

    pub(crate) fn put(self, out: &mut Vec<u8>) {
        out.put_u64_le(self.offset);
        out.put_u32_le(self.length);
    }

    pub(crate) fn take(input: &mut &[u8]) -> Option<Self> {
        Some(Handle { offset: input.try_get_u64_le().ok()?, length: input.try_get_u32_le().ok()? })
    }
}

/// The seed exposes a block that was written to the wrong place.
fn checksum(bytes: &[u8], offset: u64) -> [u8; 4] {
    let mut hasher = crc32fast::Hasher::new_with_initial(offset as u32);
    hasher.update(bytes);
    hasher.finalize().to_le_bytes()
}

#[derive(Default)]
pub(crate) struct BlockBuilder {
    data: Vec<u8>,
    ends: Vec<u8>,
    last_key: std::ops::Range<usize>,
}

impl BlockBuilder {
    pub(crate) fn push(&mut self, (key, value): Entry<'_>) {
        self.last_key = self.data.len()..self.data.len() + key.len();
        self.data.extend_from_slice(key);
        self.ends.put_u32_le(self.data.len() as u32);
        self.data.extend_from_slice(value.unwrap_or_default());
        self.ends.put_u32_le(self.data.len() as u32 | if value.is_some() { 0 } else { TOMBSTONE });
    }

    pub(crate) fn bytes(&self) -> usize {
        self.data.len() + self.ends.len()
    }

    pub(crate) fn last_key(&self) -> Option<&[u8]> {
        (!self.ends.is_empty()).then(|| &self.data[self.last_key.clone()])
    }

    /// Appends the block, which will be at `offset` in its file, and begins the next.
    pub(crate) fn finish(&mut self, out: &mut Vec<u8>, offset: u64) -> Handle {
        let (start, count) = (out.len(), self.ends.len() / ENTRY_BYTES);
        out.append(&mut self.data);
        out.append(&mut self.ends);
        out.put_u32_le(count as u32);
        out.extend(checksum(&out[start..], offset));
        Handle { offset, length: (out.len() - start) as u32 }
    }
}

/// A verified block with at least one entry.
#[derive(Clone)]
pub(crate) struct Block {
    bytes: Bytes,
    /// Where the table of ends begins.
    table: usize,
    len: usize,
}

impl Block {
    /// `None` if the block is damaged.
    pub(crate) fn verify(bytes: Bytes, offset: u64) -> Option<Self> {
        let (body, _) = bytes.split_last_chunk::<4>().filter(|(body, crc)| checksum(body, offset) == **crc)?;
        let (rest, count) = body.split_last_chunk::<4>()?;
        let len = Some(u32::from_le_bytes(*count) as usize).filter(|len| *len > 0)?;
        let table = rest.len().checked_sub(len.checked_mul(ENTRY_BYTES)?)?;
        let block = Block { bytes, table, len };
        let ends = (0..2 * len).map(|at| (block.end(at) & !TOMBSTONE) as usize);
        ends.chain([table]).is_sorted().then_some(block)
    }

    fn end(&self, number: usize) -> u32 {
        (&self.bytes[self.table + 4 * number..]).get_u32_le()
    }

    fn offset(&self, number: usize) -> usize {
        (self.end(number) & !TOMBSTONE) as usize
    }

    pub(crate) fn len(&self) -> usize {
        self.len
    }

    pub(crate) fn bytes(&self) -> usize {
        self.bytes.len()
    }

    /// As it is in its file.
    pub(crate) fn raw(&self) -> &[u8] {
        &self.bytes
    }

    pub(crate) fn key(&self, at: usize) -> &[u8] {
        let start = if at == 0 { 0 } else { self.offset(2 * at - 1) };
        &self.bytes[start..self.offset(2 * at)]
    }

    pub(crate) fn value(&self, at: usize) -> Option<&[u8]> {
        let end = self.end(2 * at + 1);
        (end & TOMBSTONE == 0).then(|| &self.bytes[self.offset(2 * at)..end as usize])
    }

    /// The first entry whose key is not below this one.
    pub(crate) fn seek(&self, key: &[u8]) -> Option<usize> {
        let (mut low, mut high) = (0, self.len);
        while low < high {
            let middle = (low + high) / 2;
            if self.key(middle) < key { low = middle + 1 } else { high = middle }
        }
        (low < self.len).then_some(low)
    }
}
