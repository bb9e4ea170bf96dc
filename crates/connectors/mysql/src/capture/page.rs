//! The rows of a snapshot in a checkpoint. Each cell is a tag, which a text follows with its varint length.

use bytes::Bytes;
use keystead_connectors::change::Cell;
use keystead_stream::engine::varint;

/// The most text in one row. A page and its corrections each have about as much, and a checkpoint holds 2 MiB.
pub(super) const PAGE_BYTES: usize = 900 << 10;

const NULL: u8 = 0;
const TEXT: u8 = 1;
const MISSING: u8 = 2;
const END_OF_ROW: u8 = 3;

/// Of a row that is too large, only the key is kept.
pub(super) fn put_row(out: &mut Vec<u8>, row: &[Cell], key: &[usize]) {
    let bytes: usize = row.iter().map(|cell| if let Cell::Text(text) = cell { text.len() } else { 0 }).sum();
    for (at, cell) in row.iter().enumerate() {
        match cell {
            Cell::Null => out.push(NULL),
            Cell::Text(text) if bytes <= PAGE_BYTES || key.contains(&at) => {
                out.push(TEXT);
                varint::put_bytes(out, text);
            }
            _ => out.push(MISSING),
        }
    }
    out.push(END_OF_ROW);
}

pub(super) fn take_row(page: &mut Bytes, columns: usize) -> Option<Vec<Cell>> {
    let (mut rest, mut row) = (&page[..], Vec::with_capacity(columns));
    for _ in 0..columns {
        row.push(match *rest.split_off_first()? {
            NULL => Cell::Null,
            TEXT => Cell::Text(page.slice_ref(varint::take_bytes(&mut rest)?)),
            MISSING => Cell::Missing,
            _ => return None,
        });
    }
    *page = page.slice_ref(rest.strip_prefix(&[END_OF_ROW])?);
    Some(row)
}
