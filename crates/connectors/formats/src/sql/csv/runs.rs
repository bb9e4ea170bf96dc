//! Decodes a run of a file's ordinary records column by column. Any other record is left to be decoded alone.

use super::Decoder;
use crate::csv::limits::ROW_BYTES;
use crate::sql::columns::{Builder, Columns};
use crate::sql::scalar;
use keystead_sql_types::data::{SqlType, Value};
use std::ops::Range;

impl Decoder {
    /// Appends the rows of up to `most` records that start the text, and returns where those are.
    pub fn decode_run(
        &mut self,
        text: &[u8],
        most: usize,
        constants: &[(usize, Value)],
        out: &mut Columns,
    ) -> &[Range<usize>] {
        let width = self.layout.len();
        // The caller skips blank lines one by one, and each attempt would pass over all that follow.
        if self.is_padded || width == 0 || matches!(text, [b'\r' | b'\n', ..]) {
            return &[];
        }
        // Empty rows, comments and lines of blanks may have to be left out.
        let is_ordinary =
            |record: &[u8]| (width..ROW_BYTES).contains(&record.len()) && !matches!(record[0], b'#' | b' ');
        // Records after a bad one must be decoded again, so runs grow only while there is none.
        self.run.split(text, self.splitter.dialect(), (width, most.min(self.good_rows + 1)), is_ordinary);
        let Some(last) = self.run.records().last() else { return &[] };
        let (text, mut rows) = (&text[..last.end], self.run.records().len());
        let utf8 = std::cell::LazyCell::new(|| str::from_utf8(text).ok());
        for (at, field) in self.layout.iter().enumerate() {
            let Some(slot) = field.and_then(|field| self.fields[field].slot) else { continue };
            let (builder, mut minute) = (&mut out.builders[slot], Minute::default());
            rows = match builder.column.ty {
                SqlType::BigInt => self.column(text, (at, rows), builder, |cell, builder| {
                    number(text, cell, 18).map(|number| builder.push_int(number))
                }),
                SqlType::Int => self.column(text, (at, rows), builder, |cell, builder| {
                    number(text, cell, 9).map(|number| builder.push_int(number))
                }),
                SqlType::Timestamp(1..=3) => self.column(text, (at, rows), builder, |cell, builder| {
                    minute.read(&text[cell]).map(|micros| builder.push_int(micros))
                }),
                SqlType::String => self.column(text, (at, rows), builder, |cell, builder| {
                    (*utf8)?.get(cell).filter(|text| !text.starts_with('\'')).map(|text| builder.push_text(text))
                }),
                _ => self.column(text, (at, rows), builder, |_, _| None),
            };
        }
        for (slot, value) in constants {
            (0..rows).for_each(|_| out.builders[*slot].push(value.clone()));
        }
        let rows = out.end_inserts(rows);
        self.good_rows = if rows == self.run.records().len() { self.good_rows + rows } else { 0 };
        &self.run.records()[..rows]
    }

    /// Converts one cell of the first records, with `quickly` where that can. Returns how many precede a bad one.
    #[inline]
    fn column(
        &self,
        text: &[u8],
        (at, rows): (usize, usize),
        builder: &mut Builder,
        mut quickly: impl FnMut(Range<usize>, &mut Builder) -> Option<()>,
    ) -> usize {
        let is_bad = |cell: Range<usize>| {
            // A cell in quotes ends at the closing one.
            if cell.is_empty()
                && text.get(cell.end).copied() != self.dialect.syntax.quote
                && self.reads_bare_null(builder)
            {
                builder.push(Value::Null);
                return false;
            }
            let text = &text[cell.clone()];
            (self.is_null(text) || quickly(cell, builder).is_none())
                && self.convert(at, self.dialect.style.guard.remove_from(text), builder).is_err()
        };
        self.run.column(at).take(rows).position(is_bad).unwrap_or(rows)
    }
}

/// As [`digits`] of a cell. Lengths vary at random, so up to eight digits are converted without a branch on theirs.
#[inline]
fn number(text: &[u8], cell: Range<usize>, most: usize) -> Option<i64> {
    const ONES: u64 = u64::MAX / 0xFF;
    let (Some(bytes), length @ 1..=8) = (text[cell.start..].first_chunk(), cell.len()) else {
        return digits(&text[cell], most);
    };
    let word = (u64::from_le_bytes(*bytes) ^ (ONES * u64::from(b'0'))) << (64 - 8 * length);
    if (word | word.wrapping_add(ONES * 6)) & (ONES * 0xF0) != 0 {
        return None;
    }
    let word = (word * 10 + (word >> 8)) & 0x00FF_00FF_00FF_00FF;
    let word = (word * 100 + (word >> 16)) & 0x0000_FFFF_0000_FFFF;
    Some(((word * 10_000 + (word >> 32)) & 0xFFFF_FFFF).cast_signed())
}

/// A number of up to `most` digits and nothing else.
#[inline]
fn digits(text: &[u8], most: usize) -> Option<i64> {
    let add = |sum: i64, byte: &u8| byte.is_ascii_digit().then(|| sum * 10 + i64::from(byte - b'0'));
    if (1..=most).contains(&text.len()) { text.iter().try_fold(0, add) } else { None }
}

/// The last `2024-01-31 08:15` with its microseconds. The next row's time is mostly in the same minute.
#[derive(Default)]
struct Minute(Option<([u8; 16], i64)>);

impl Minute {
    #[inline]
    fn read(&mut self, text: &[u8]) -> Option<i64> {
        let (minute, rest) = text.split_first_chunk()?;
        let millis = match *rest {
            [b':', tens @ b'0'..=b'5', ones] => digits(&[tens, ones], 2)? * 1_000,
            [b':', tens @ b'0'..=b'5', ones, b'.', a, b, c] => digits(&[tens, ones, a, b, c], 5)?,
            _ => return None,
        };
        let start = match &self.0 {
            Some((last, start)) if last == minute => *start,
            _ => self.0.insert((*minute, scalar::timestamp(minute)?)).1,
        };
        Some(start + millis * 1_000)
    }
}

#[cfg(test)]
mod tests {
    #[test]
    fn a_number_is_its_digits_whatever_byte_stands_in_or_beside_it() {
        for (length, at, byte) in
            (0..11).flat_map(|length| (0..12).flat_map(move |at| (0..=255).map(move |byte| (length, at, byte))))
        {
            let mut text = *b"199807654399";
            text[at] = byte;
            let expected = str::from_utf8(&text[1..1 + length]).ok().filter(|cell| !cell.starts_with(['+', '-']));
            assert_eq!(super::number(&text, 1..1 + length, 18), expected.and_then(|cell| cell.parse().ok()));
        }
    }
}
