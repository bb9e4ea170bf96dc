//! The formats `text` and `csv`.

use super::{Format, Reader, Record, check_width};
use crate::assign::{check_offset, in_column, of_text};
use crate::bad;
use keystead_sql_streaming::data::{Column, Value};
use keystead_stream::Result;
use std::borrow::Cow;

const BYTE_ORDER_MARK: &[u8] = b"\xef\xbb\xbf";

/// `None` is `NULL`.
type Fields<'a> = Vec<Option<Cow<'a, [u8]>>>;

impl Reader {
    pub(super) fn line(&mut self, data: &[u8], at_end: bool) -> Result<Option<(usize, Record)>> {
        let line = data.strip_prefix(BYTE_ORDER_MARK).filter(|_| self.records == 0).unwrap_or(data);
        let split = if self.options.format == Format::Csv { self.csv(line, at_end)? } else { self.text(line, at_end) };
        let Some((mut length, fields)) = split else { return Ok(None) };
        match (line[..length].last(), line.get(length)) {
            (Some(b'\r'), Some(b'\n')) => length += 1,
            (Some(b'\r'), None) if !at_end => return Ok(None),
            _ => {}
        }
        let record = if matches!(&line[..length], b"\\." | b"\\.\n" | b"\\.\r\n") {
            Record::End
        } else if self.records == 0 && self.options.has_header || length == 0 {
            Record::Skipped
        } else {
            check_width(fields.len(), &self.columns)?;
            let values = fields.iter().zip(&self.columns).map(|(field, column)| {
                if let Some((text, table)) = field.as_deref().zip(self.table.as_ref()) {
                    check_offset(text, column, table)?;
                }
                value(field.as_deref(), column)
            });
            Record::Row(values.collect::<Result<_>>()?)
        };
        Ok(Some((data.len() - line.len() + length, record)))
    }

    fn csv<'a>(&mut self, line: &'a [u8], at_end: bool) -> Result<Option<(usize, Fields<'a>)>> {
        let Some(length) = self.splitter.split(line, at_end) else { return Ok(None) };
        let (null, quote) = (self.options.null.as_deref().unwrap_or_default(), self.options.quote.unwrap_or(b'"'));
        let mut fields = Vec::with_capacity(self.columns.len());
        for cell in self.splitter.cells() {
            let text = self.splitter.text(line, cell);
            if self.splitter.has_stray_text() || !cell.is_quoted() && text.contains(&quote) {
                return Err(
                    bad("a field is only partly in quotes").with_remedy("quote all of it, and double its quotes")
                );
            }
            fields.push((cell.is_quoted() || *text != *null.as_bytes()).then_some(text));
        }
        Ok(Some((length, fields)))
    }

    fn text<'a>(&self, line: &'a [u8], at_end: bool) -> Option<(usize, Fields<'a>)> {
        let (null, delimiter) = (self.options.null.as_deref().unwrap_or("\\N"), self.splitter.dialect().delimiter);
        let (mut fields, mut start, mut at) = (Vec::with_capacity(self.columns.len()), 0, 0);
        loop {
            match line.get(at) {
                Some(b'\\') => at += 1,
                Some(byte) if *byte != delimiter && !matches!(byte, b'\n' | b'\r') => {}
                None if !at_end => return None,
                end => {
                    let field = line.get(start..at)?;
                    fields.push((field != null.as_bytes()).then(|| unescape(field)));
                    if end != Some(&delimiter) {
                        return Some((line.len().min(at + 1), fields));
                    }
                    start = at + 1;
                }
            }
            at += 1;
        }
    }
}

fn value(field: Option<&[u8]>, column: &Column) -> Result<Value> {
    let Some(field) = field else { return Ok(Value::Null) };
    let text = str::from_utf8(field).ok().filter(|text| !text.contains('\0'));
    let value = text.map_or_else(|| Err(bad("the text is not UTF-8, or has a NUL")), |text| of_text(text, &column.ty));
    value.map_err(|error| in_column(&error, column))
}

fn unescape(mut field: &[u8]) -> Cow<'_, [u8]> {
    if !field.contains(&b'\\') {
        return Cow::Borrowed(field);
    }
    let number = |digits: &[u8], radix: u32, most: usize, before: usize| {
        let digits = digits.iter().take(most).map_while(|digit| char::from(*digit).to_digit(radix));
        digits.fold((0_u8, before), |(sum, length), digit| (sum.wrapping_mul(radix as u8) + digit as u8, length + 1))
    };
    let mut plain = Vec::with_capacity(field.len());
    loop {
        let (byte, length) = match *field {
            [b'\\', b'0'..=b'7', ..] => number(&field[1..], 8, 3, 1),
            [b'\\', b'x', digit, ..] if digit.is_ascii_hexdigit() => number(&field[2..], 16, 2, 2),
            // These letters stand for the bytes 8 to 13.
            [b'\\', letter, ..] => {
                (b"btnvfr".iter().position(|known| *known == letter).map_or(letter, |at| 8 + at as u8), 2)
            }
            [byte, ..] => (byte, 1),
            [] => return Cow::Owned(plain),
        };
        plain.push(byte);
        field = &field[length..];
    }
}
