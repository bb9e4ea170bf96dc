//! Rows packed into one contiguous buffer. Snapshot transfers and snapshot files share this format, so received data is
//! written to disk unchanged.
//!
//! ```text
//! row = key length (4) | key | value length (4) | value       numbers are little-endian
//! ```
//!
//! Parsing validates every length. Checksums are the responsibility of the enclosing format.

use bytes::{BufMut, Bytes, BytesMut};
use keystead_base::error::Result;

/// Per-row overhead in bytes.
pub const ROW_HEAD: usize = 8;

/// Appends a row. Key and value must be shorter than 4 GiB.
pub fn put_row(out: &mut BytesMut, key: &[u8], value: &[u8]) {
    for part in [key, value] {
        out.put_u32_le(part.len() as u32);
        out.put_slice(part);
    }
}

/// The next key or value; `None` if it is truncated.
fn part<'a>(rest: &mut &'a [u8]) -> Option<&'a [u8]> {
    let (length, behind) = rest.split_first_chunk()?;
    let (part, behind) = behind.split_at_checked(u32::from_le_bytes(*length) as usize)?;
    *rest = behind;
    Some(part)
}

/// A validated sequence of complete rows.
#[derive(Clone, Debug)]
pub struct PackedRows {
    bytes: Bytes,
    count: usize,
}

impl PackedRows {
    /// Passes each key and value to `visit`. Returns `None` if the bytes are malformed; the rows already visited must
    /// then be discarded.
    pub fn read(bytes: Bytes, mut visit: impl FnMut(&[u8], &[u8])) -> Option<Self> {
        let (mut rest, mut count) = (&bytes[..], 0);
        while !rest.is_empty() {
            let key = part(&mut rest)?;
            visit(key, part(&mut rest)?);
            count += 1;
        }
        Some(PackedRows { bytes, count })
    }

    /// Number of rows.
    pub fn len(&self) -> usize {
        self.count
    }

    /// Whether there are no rows.
    pub fn is_empty(&self) -> bool {
        self.count == 0
    }

    /// Borrows each key and value.
    pub(super) fn slices(&self) -> impl Iterator<Item = (&[u8], &[u8])> {
        let mut rest = &self.bytes[..];
        std::iter::from_fn(move || Some((part(&mut rest)?, part(&mut rest)?)))
    }

    /// The encoded rows.
    pub fn bytes(&self) -> &Bytes {
        &self.bytes
    }
}

impl Iterator for PackedRows {
    type Item = (Bytes, Bytes);

    /// The next row, without copying.
    fn next(&mut self) -> Option<Self::Item> {
        let mut rest = &self.bytes[..];
        let row = (part(&mut rest)?, part(&mut rest)?);
        let row = (self.bytes.slice_ref(row.0), self.bytes.slice_ref(row.1));
        let left = rest.len();
        self.bytes = self.bytes.split_off(self.bytes.len() - left);
        self.count -= 1;
        Some(row)
    }

    fn size_hint(&self) -> (usize, Option<usize>) {
        (self.count, Some(self.count))
    }
}

/// The rows of consecutive chunks, one by one.
pub(super) fn unpacked(
    chunks: impl Iterator<Item = Result<PackedRows>>,
) -> impl Iterator<Item = Result<(Bytes, Bytes)>> {
    chunks.flat_map(|rows| {
        let (rows, error) = rows.map_or_else(|error| (None, Some(Err(error))), |rows| (Some(rows), None));
        rows.into_iter().flatten().map(Ok).chain(error)
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn rows_have_golden_bytes_and_are_read_to_the_last_byte() {
        let mut out = BytesMut::new();
        put_row(&mut out, b"r", b"vv");
        put_row(&mut out, b"s", b"");
        let bytes = out.freeze();
        assert_eq!(&bytes[..], b"\x01\0\0\0r\x02\0\0\0vv\x01\0\0\0s\0\0\0\0");
        let mut seen = Vec::new();
        let rows = PackedRows::read(bytes.clone(), |key, value| seen.push((key.to_vec(), value.to_vec())));
        let rows = rows.expect("whole");
        assert_eq!((rows.len(), rows.bytes()), (2, &bytes));
        assert_eq!(seen, [(b"r".to_vec(), b"vv".to_vec()), (b"s".to_vec(), vec![])]);
        let each = [("r", "vv"), ("s", "")].map(|(key, value)| (Bytes::from(key), Bytes::from(value)));
        assert_eq!(rows.collect::<Vec<_>>(), each);
        let whole: Vec<usize> =
            (0..=bytes.len()).filter(|length| PackedRows::read(bytes.slice(..*length), |_, _| {}).is_some()).collect();
        assert_eq!(whole, [0, 11, 20], "only where a row ends");
    }
}
