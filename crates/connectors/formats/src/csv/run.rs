//! Splits a run of ordinary records at once, 64 bytes at a time. [`Splitter`](super::Splitter) takes the others.

use super::Dialect;
use std::ops::Range;
use wide::u8x16;

const BLOCK: usize = 64;

/// Consecutive records that have the expected width, no escapes, and quotes only directly around whole cells.
#[doc(hidden)]
#[derive(Default)]
pub struct Run {
    width: usize,
    /// Without their quotes.
    cells: Vec<(u32, u32)>,
    records: Vec<Range<usize>>,
}

impl Run {
    /// Splits up to `most` records at the start of the text, and passes over blank lines. It stops before a record
    /// that `is_ordinary` refuses.
    pub fn split(
        &mut self,
        text: &[u8],
        dialect: Dialect,
        (width, most): (usize, usize),
        is_ordinary: impl Fn(&[u8]) -> bool,
    ) {
        self.width = width;
        self.cells.clear();
        self.records.clear();
        let text = &text[..text.len().min(u32::MAX as usize)];
        let special = [dialect.delimiter, dialect.quote.unwrap_or(b'\n'), dialect.escape.unwrap_or(b'\n')];
        let mut marks = Marks { text, special: special.map(u8x16::splat), next_block: 0, bits: 0 };
        let (mut record, mut start) = (0, 0);
        while let Some(mut end) = marks.next() {
            let mut cell = (start as u32, end as u32);
            if end == start && Some(text[end]) == dialect.quote {
                let closing = marks.find(|at| text[*at] != dialect.delimiter);
                let Some(closing) = closing.filter(|at| text[*at] == text[start]) else { break };
                (cell, end) = ((cell.0 + 1, closing as u32), closing + 1);
                if marks.next() != Some(end) {
                    break;
                }
            }
            start = end + 1;
            if text[end] == dialect.delimiter {
                self.cells.push(cell);
                continue;
            }
            if !matches!(text[end], b'\r' | b'\n') {
                break;
            }
            if end > record {
                self.cells.push(cell);
                let is_whole = self.cells.len() == (self.records.len() + 1) * width;
                if !is_whole || self.records.len() == most || !is_ordinary(&text[record..end]) {
                    break;
                }
                self.records.push(record..start);
            }
            record = start;
        }
    }

    /// Where the records are, each with the first byte of its line break.
    pub fn records(&self) -> &[Range<usize>] {
        &self.records
    }

    /// Where one cell of each record is.
    #[inline]
    pub fn column(&self, cell: usize) -> impl Iterator<Item = Range<usize>> {
        let records = self.cells[..self.records.len() * self.width].chunks_exact(self.width);
        records.map(move |cells| cells[cell].0 as usize..cells[cell].1 as usize)
    }
}

/// The positions of line breaks and of the special bytes.
struct Marks<'a> {
    text: &'a [u8],
    special: [u8x16; 3],
    next_block: usize,
    /// What is left of the block before.
    bits: u64,
}

impl Iterator for Marks<'_> {
    type Item = usize;

    #[inline(always)]
    fn next(&mut self) -> Option<usize> {
        while self.bits == 0 {
            let rest = self.text.get(self.next_block..)?;
            self.bits = match rest.first_chunk() {
                Some(block) => mask(block, &self.special),
                None => last_mask(rest, self.special),
            };
            self.next_block += BLOCK;
        }
        let at = self.next_block - BLOCK + self.bits.trailing_zeros() as usize;
        self.bits &= self.bits - 1;
        Some(at)
    }
}

#[cold]
fn last_mask(rest: &[u8], special: [u8x16; 3]) -> u64 {
    let mut block = [0; BLOCK];
    block[..rest.len()].copy_from_slice(rest);
    mask(&block, &special) & ((1 << rest.len()) - 1)
}

/// A bit for each mark.
#[inline(always)]
fn mask(block: &[u8; BLOCK], special: &[u8x16; 3]) -> u64 {
    let ([a, b, c], cr, lf) = (*special, u8x16::splat(b'\r'), u8x16::splat(b'\n'));
    block.as_chunks().0.iter().rev().fold(0, |bits, bytes| {
        let bytes = u8x16::from_array(*bytes);
        let marks = bytes.simd_eq(a) | bytes.simd_eq(b) | bytes.simd_eq(c) | bytes.simd_eq(cr) | bytes.simd_eq(lf);
        bits << 16 | u64::from(marks.to_bitmask())
    })
}
