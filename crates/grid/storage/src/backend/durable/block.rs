//! Index blocks, which locate consecutive rows of a run.
//!
//! A *page* is a range of whole rows in the run's file that is read and verified as a unit. Blocks are rebuilt at
//! every start and never outlive the process, so they have no version. Numbers are big-endian.
//!
//! ```text
//! block = number of pages (1) | page* | entry*, sorted
//! page  = offset in the file (8) | length (4) | crc32 of its bytes (4)
//! entry = hash of a row's key (2) | number of its page (1)
//! ```

use super::super::{PackedRows, ROW_HEAD};
use bytes::{Buf, BufMut, Bytes};

/// A page has at most this many bytes, or a single row.
const PAGE_BYTES: usize = 2048;
/// A block ends with the page that brings it to this size. sled reads up to 16 blocks to serve one.
const BLOCK_BYTES: usize = 512;
const PAGE: usize = 16;
const ENTRY: usize = 3;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Page {
    pub(super) offset: u64,
    pub(super) length: u32,
    pub(super) crc: u32,
}

fn hash(row: &[u8]) -> u16 {
    crc32fast::hash(row) as u16
}

/// The pages that may hold a row; `None` if the block is malformed.
pub(super) fn pages_of(block: &[u8], row: &[u8]) -> Option<Vec<Page>> {
    let (count, rest) = block.split_first()?;
    let (pages, entries) = rest.split_at_checked(usize::from(*count) * PAGE)?;
    let (pages, entries) = (pages.as_chunks::<PAGE>().0, entries.as_chunks::<ENTRY>().0);
    let (wanted, hash_in) = (hash(row), |entry: &[u8; ENTRY]| u16::from_be_bytes([entry[0], entry[1]]));
    let page = |entry: &[u8; ENTRY]| {
        let mut page = &pages.get(usize::from(entry[2]))?[..];
        Some(Page { offset: page.get_u64(), length: page.get_u32(), crc: page.get_u32() })
    };
    let from = entries.partition_point(|entry| hash_in(entry) < wanted);
    entries[from..].iter().take_while(|entry| hash_in(entry) == wanted).map(page).collect()
}

/// An encoded block.
pub(super) struct Block {
    pub(super) first_row: Box<[u8]>,
    pub(super) bytes: Bytes,
}

/// Cuts the rows of a run into pages and blocks.
#[derive(Default)]
pub(super) struct BlockBuilder {
    first_row: Option<Box<[u8]>>,
    pages: Vec<u8>,
    /// Each in the low three bytes.
    entries: Vec<u32>,
}

impl BlockBuilder {
    /// Adds rows that begin at `offset` in the file, and returns the blocks that they complete.
    pub(super) fn add(&mut self, offset: u64, rows: &PackedRows) -> Vec<Block> {
        let (mut blocks, mut page) = (Vec::new(), 0..0);
        for (row, value) in rows.slices() {
            let length = ROW_HEAD + row.len() + value.len();
            if page.len() + length > PAGE_BYTES {
                blocks.extend(self.end_page(offset + page.start as u64, &rows.bytes()[page.clone()]));
                page.start = page.end;
            }
            self.first_row.get_or_insert_with(|| row.into());
            self.entries.push(u32::from(hash(row)) << 8 | (self.pages.len() / PAGE) as u32);
            page.end += length;
        }
        blocks.extend(self.end_page(offset + page.start as u64, &rows.bytes()[page]));
        blocks
    }

    fn end_page(&mut self, offset: u64, page: &[u8]) -> Option<Block> {
        if page.is_empty() {
            return None;
        }
        self.pages.put_u64(offset);
        self.pages.put_u32(page.len() as u32);
        self.pages.put_u32(crc32fast::hash(page));
        if self.pages.len() + ENTRY * self.entries.len() >= BLOCK_BYTES { self.end_block() } else { None }
    }

    /// The block of the rows added since the previous one, if there are any.
    pub(super) fn end_block(&mut self) -> Option<Block> {
        let first_row = self.first_row.take()?;
        let mut bytes = Vec::with_capacity(1 + self.pages.len() + ENTRY * self.entries.len());
        bytes.push((self.pages.len() / PAGE) as u8);
        bytes.append(&mut self.pages);
        self.entries.sort_unstable();
        self.entries.drain(..).for_each(|entry| bytes.extend_from_slice(&entry.to_be_bytes()[1..]));
        Some(Block { first_row, bytes: bytes.into() })
    }
}
