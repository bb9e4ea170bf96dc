//! Packed reply rows: the small replies of one batch to one session, stored in one row for deduplication. Golden tests
//! pin the encoding.
//!
//! version (2) | lowest unanswered number (8) | per reply: number (8) | length (2) | reply. Little-endian, in execution
//! order. Version 1 has no lowest number.

use bytes::{Buf, BufMut, Bytes};
use keystead_base::error::{Code, Error, Result};

const VERSION: u8 = 2;
/// The version in which the replies directly follow the version byte.
const WITHOUT_LOWEST: u8 = 1;
const HEADER: usize = 9;

/// A larger reply gets its own row.
pub(crate) const MAX_PACKED_REPLY_BYTES: usize = 256;

/// Bookkeeping for a packed reply row that has been written.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Lot {
    /// Replies still retained. The row is deleted with the last one.
    pub(crate) left: usize,
    /// Its row's bytes.
    pub(crate) bytes: usize,
}

/// A packed reply row under construction.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct PackedRowBuilder {
    first: u64,
    lowest: u64,
    count: usize,
    row: Vec<u8>,
}

impl PackedRowBuilder {
    /// Starts a row, which is keyed by its first write number.
    pub(crate) fn new(first: u64) -> Self {
        let mut row = Vec::with_capacity(512);
        row.resize(HEADER, 0);
        row[0] = VERSION;
        PackedRowBuilder { first, lowest: first, count: 0, row }
    }

    /// The first write number.
    pub(crate) fn first(&self) -> u64 {
        self.first
    }

    /// The lowest number in it.
    pub(crate) fn lowest(&self) -> u64 {
        self.lowest
    }

    /// Adds a reply of at most [`MAX_PACKED_REPLY_BYTES`] bytes.
    pub(crate) fn add(&mut self, number: u64, answer: &[u8]) {
        self.lowest = self.lowest.min(number);
        self.count += 1;
        self.row.put_u64_le(number);
        self.row.put_u16_le(answer.len() as u16);
        self.row.put_slice(answer);
    }

    /// The row's bytes so far.
    pub(crate) fn so_far(&self) -> &[u8] {
        &self.row
    }

    /// Records the session's lowest unanswered number, and returns the first number, the reply count and the row.
    pub(crate) fn finish(mut self, unanswered_from: u64) -> (u64, usize, Bytes) {
        self.row[1..HEADER].copy_from_slice(&unanswered_from.to_le_bytes());
        (self.first, self.count, self.row.into())
    }
}

/// The bytes after the header, and the header's length; `None` for an unknown format.
fn body(row: &[u8]) -> Option<(&[u8], usize)> {
    let header = match *row.first()? {
        VERSION => HEADER,
        WITHOUT_LOWEST => 1,
        _ => return None,
    };
    Some((row.get(header..)?, header))
}

fn answers(row: &[u8]) -> impl Iterator<Item = (u64, &[u8])> {
    let mut rest = body(row).map_or(&[][..], |(body, _)| body);
    std::iter::from_fn(move || {
        let number = rest.try_get_u64_le().ok()?;
        let length = usize::from(rest.try_get_u16_le().ok()?);
        let (answer, behind) = rest.split_at_checked(length)?;
        rest = behind;
        Some((number, answer))
    })
}

/// Validates a packed reply row.
///
/// # Errors
/// `UnknownFormat`, `CorruptRow`.
pub(crate) fn check(row: &[u8]) -> Result<()> {
    if !matches!(row.first(), Some(&VERSION | &WITHOUT_LOWEST)) {
        let what = format!("a packed reply row has format version {:?}", row.first());
        return Err(Error::new(Code::UnknownFormat, what));
    }
    let header = body(row).map_or(0, |(_, header)| header);
    let read: usize = header + answers(row).map(|(_, answer)| 10 + answer.len()).sum::<usize>();
    if header == 0 || read != row.len() {
        let what = format!("a packed reply row is truncated: {read} of {} bytes can be read", row.len());
        return Err(Error::new(Code::CorruptRow, what));
    }
    Ok(())
}

/// The session's lowest unanswered number when the row was written; 0 if the row does not record it.
pub(crate) fn unanswered_from(row: &[u8]) -> u64 {
    let number = row.get(1..HEADER).filter(|_| row[0] == VERSION);
    number.map_or(0, |mut number| number.get_u64_le())
}

/// The write numbers in a row.
pub(crate) fn numbers(row: &[u8]) -> impl Iterator<Item = u64> {
    answers(row).map(|(number, _)| number)
}

/// The reply to a write number; `None` if the row does not hold it.
pub(crate) fn find(row: &[u8], number: u64) -> Option<Bytes> {
    answers(row).find(|(found, _)| *found == number).map(|(_, answer)| Bytes::copy_from_slice(answer))
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;

    #[test]
    fn a_packed_row_has_golden_bytes() {
        let mut packed = PackedRowBuilder::new(7);
        packed.add(7, b"one");
        packed.add(3, b"");
        assert_eq!(
            (packed.first(), packed.lowest(), find(packed.so_far(), 7)),
            (7, 3, Some(Bytes::from_static(b"one")))
        );
        let (first, count, row) = packed.finish(6);
        assert_eq!((first, count, unanswered_from(&row)), (7, 2, 6));
        let answers = b"\x07\0\0\0\0\0\0\0\x03\0one\x03\0\0\0\0\0\0\0\0\0";
        assert_eq!(&row[..], [&b"\x02\x06\0\0\0\0\0\0\0"[..], answers].concat());

        let before = [&b"\x01"[..], answers].concat();
        assert_eq!((check(&before), unanswered_from(&before)), (Ok(()), 0), "rows of version 1");
        assert!(numbers(&before).eq([7, 3]));
    }

    proptest! {
        #[test]
        fn everything_is_found(answers: std::collections::BTreeMap<u64, Vec<u8>>, garbage: Vec<u8>) {
            let mut packed = PackedRowBuilder::new(9);
            answers.iter().for_each(|(number, answer)| packed.add(*number, answer));
            let (_, count, row) = packed.finish(1);
            prop_assert_eq!(count, answers.len());
            prop_assert!(numbers(&row).eq(answers.keys().copied()));
            for (number, answer) in &answers {
                prop_assert_eq!(find(&row, *number), Some(Bytes::copy_from_slice(answer)));
            }
            prop_assert_eq!(check(&row), Ok(()));
            let ends: Vec<usize> = answers.values().scan(HEADER, |at, answer| { *at += 10 + answer.len(); Some(*at) }).collect();
            for length in 0..row.len() {
                prop_assert_eq!(check(&row[..length]).is_ok(), length == HEADER || ends.contains(&length), "{}", length);
            }
            let _ = (numbers(&garbage).count(), check(&garbage), unanswered_from(&garbage));
        }
    }
}
