//! The output of `COPY ... TO STDOUT`.

use super::{Field, encode, text};
use crate::Value;
use bytes::{BufMut, BytesMut};

/// How rows are written.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Format {
    /// With backslashes before special characters.
    Text,
    /// With quotes around values that have special characters.
    Csv,
    /// As in a result in binary.
    Binary,
}

/// The options of a `COPY`.
#[derive(Clone, Debug)]
pub struct Options {
    /// Its format.
    pub format: Format,
    /// Whether the first line names the columns.
    pub has_header: bool,
    /// What separates columns.
    pub delimiter: char,
    /// What stands for `NULL`.
    pub null: String,
    /// What encloses a value in CSV.
    pub quote: char,
    /// What precedes a quote inside such a value.
    pub escape: char,
}

impl Options {
    /// Appends what precedes the rows.
    pub fn start(&self, out: &mut BytesMut, fields: &[Field]) {
        if self.format == Format::Binary {
            out.put_slice(b"PGCOPY\n\xff\r\n\0\0\0\0\0\0\0\0\0");
        } else if self.has_header {
            self.row(out, &Vec::from_iter(fields.iter().map(|field| Value::Text(field.name.clone()))), fields);
        }
    }

    /// Appends a row.
    pub fn row(&self, out: &mut BytesMut, row: &[Value], fields: &[Field]) {
        if self.format == Format::Binary {
            out.put_u16(row.len() as u16);
            return encode(out, row, fields);
        }
        let (mut line, mut cell) = (String::new(), String::new());
        for (at, (value, field)) in row.iter().zip(fields).enumerate() {
            line.extend((at > 0).then_some(self.delimiter));
            cell.clear();
            text::write(&mut cell, value, field.ty, &field.own);
            match self.format {
                _ if value.is_null() => line.push_str(&self.null),
                Format::Csv => self.put_quoted(&mut line, &cell),
                _ => self.put_escaped(&mut line, &cell),
            }
        }
        out.put_slice(line.as_bytes());
        out.put_u8(b'\n');
    }

    /// Appends what follows the rows.
    pub fn end(&self, out: &mut BytesMut) {
        if self.format == Format::Binary {
            out.put_i16(-1);
        }
    }

    fn put_quoted(&self, line: &mut String, cell: &str) {
        if cell != self.null && cell != "\\." && !cell.contains([self.delimiter, self.quote, '\n', '\r']) {
            return line.push_str(cell);
        }
        line.push(self.quote);
        for letter in cell.chars() {
            line.extend([self.quote, self.escape].contains(&letter).then_some(self.escape));
            line.push(letter);
        }
        line.push(self.quote);
    }

    fn put_escaped(&self, line: &mut String, cell: &str) {
        for letter in cell.chars() {
            match letter {
                '\x08'..='\r' => line.extend(['\\', b"btnvfr"[letter as usize - 8].into()]),
                _ if letter == '\\' || letter == self.delimiter => line.extend(['\\', letter]),
                _ => line.push(letter),
            }
        }
    }
}
