//! Reads CSV. A record is split in place, and only the cells of the columns that are read are converted.

use super::columns::{Builder, Columns};
use super::{Field, bad, in_column, scalar};
use crate::data::{SqlType, Value};
use crate::tables::Table;
use keystead_stream::Result;
use std::borrow::Cow;
use std::ops::Range;

pub(super) const OPTIONS: [&str; 10] = [
    "field-delimiter",
    "quote-character",
    "disable-quote-character",
    "escape-character",
    "array-element-delimiter",
    "null-literal",
    "allow-comments",
    "ignore-parse-errors",
    "write-header",
    "escape-formulas",
];
/// A file's header is also tried with these, unless the delimiter is given.
const DELIMITERS: [u8; 3] = [b';', b'\t', b'|'];

#[derive(Clone)]
pub(super) struct Dialect {
    pub(super) delimiter: u8,
    detects_delimiter: bool,
    pub(super) quote: Option<u8>,
    pub(super) escape: Option<u8>,
    pub(super) element_delimiter: u8,
    pub(super) null: Option<String>,
    comments: bool,
    pub(super) writes_header: bool,
    pub(super) escapes_formulas: bool,
}

impl Dialect {
    pub(super) fn new(table: &Table, prefix: &str, fields: &[Field]) -> Result<Dialect> {
        if let Some(Field { column, .. }) = fields.iter().find(|field| !fits(&field.column.ty)) {
            let cause = format!("CSV cannot hold the type {} of the column {:?}", column.ty, column.name);
            return Err(table.invalid(cause).with_remedy("use the format 'json'"));
        }
        let flag = |name: &str| table.flag(&format!("{prefix}{name}"));
        let character = |name: &str| {
            table.parsed(&format!("{prefix}{name}"), "one ASCII character other than a line break", |text| {
                match text.as_bytes() {
                    b"\\t" => Some(b'\t'),
                    [byte] if !matches!(byte, b'\r' | b'\n') => Some(*byte),
                    _ => None,
                }
            })
        };
        let (delimiter, quote) = (character("field-delimiter")?, character("quote-character")?.unwrap_or(b'"'));
        let dialect = Dialect {
            delimiter: delimiter.unwrap_or(b','),
            detects_delimiter: delimiter.is_none(),
            quote: Some(quote).filter(|_| flag("disable-quote-character") != Ok(Some(true))),
            escape: character("escape-character")?.filter(|escape| *escape != quote),
            element_delimiter: character("array-element-delimiter")?.unwrap_or(b';'),
            null: table.option(&format!("{prefix}null-literal")).map(str::to_owned),
            comments: flag("allow-comments")?.unwrap_or(false),
            writes_header: flag("write-header")?.unwrap_or(false),
            escapes_formulas: flag("escape-formulas")?.unwrap_or(table.connector() == "filesystem"),
        };
        flag("disable-quote-character")?;
        if [dialect.quote, dialect.escape].contains(&Some(dialect.delimiter)) {
            return Err(table.invalid("the field delimiter is also the quote or escape character"));
        }
        Ok(dialect)
    }
}

/// A cell holds a scalar, or an array or row of scalars.
fn fits(ty: &SqlType) -> bool {
    let is_scalar = |ty: &SqlType| !matches!(ty, SqlType::Array(_) | SqlType::Map(..) | SqlType::Row(_));
    match ty {
        SqlType::Array(element) => is_scalar(element),
        SqlType::Row(fields) => fields.iter().all(|field| is_scalar(&field.ty)),
        other => is_scalar(other),
    }
}

struct Cell {
    /// Without the enclosing quotes.
    text: Range<usize>,
    /// Whether it has escapes or doubled quotes to remove.
    is_escaped: bool,
}

pub(in crate::tables) struct Decoder {
    declared: Dialect,
    dialect: Dialect,
    fields: Vec<Field>,
    /// For each cell of a record, the index of its field.
    layout: Vec<Option<usize>>,
    lenient: bool,
    cells: Vec<Cell>,
    has_stray_text: bool,
    /// Whether `cells` describe the record that is decoded next.
    is_split: bool,
}

impl Decoder {
    pub(super) fn new(dialect: Dialect, fields: &[Field], lenient: bool) -> Decoder {
        Decoder {
            declared: dialect.clone(),
            dialect,
            fields: fields.to_vec(),
            layout: (0..fields.len()).map(Some).collect(),
            lenient,
            cells: Vec::new(),
            has_stray_text: false,
            is_split: false,
        }
    }

    /// Starts a file with its first text, and returns the length of its header. The first record is a header if it
    /// has the names of all columns; the cells are then matched to the columns by name.
    pub(in crate::tables) fn begin_file(&mut self, text: &[u8]) -> usize {
        let mut start = 0;
        while let Some(length) = self.ignored_line(&text[start..], true).filter(|length| *length > 0) {
            start += length;
        }
        let others = DELIMITERS.iter().filter(|_| self.declared.detects_delimiter).copied();
        for delimiter in std::iter::once(self.declared.delimiter).chain(others).collect::<Vec<_>>() {
            self.dialect.delimiter = delimiter;
            if let Some(length) = self.split(&text[start..], true)
                && let Some(layout) = self.header(&text[start..])
            {
                self.layout = layout;
                return start + length;
            }
        }
        (self.dialect, self.layout) = (self.declared.clone(), (0..self.fields.len()).map(Some).collect());
        0
    }

    fn header(&self, record: &[u8]) -> Option<Vec<Option<usize>>> {
        let name = |cell| scalar::utf8(&self.text(record, cell)).map(|name| name.trim().to_owned()).unwrap_or_default();
        let names: Vec<String> = self.cells.iter().map(name).collect();
        let plain = |name: &str| name.to_lowercase().replace([' ', '_', '-'], "");
        let mut layout = vec![None; names.iter().rposition(|name| !name.is_empty())? + 1];
        for (at, Field { column, .. }) in self.fields.iter().enumerate() {
            let exact = names.iter().position(|name| *name == column.name);
            let cell = exact.or_else(|| names.iter().position(|name| plain(name) == plain(&column.name)))?;
            layout.get_mut(cell)?.replace(at).is_none().then_some(())?;
        }
        Some(layout)
    }

    /// The length of the blank line or comment that starts the text: 0 if there is none, `None` if it is incomplete.
    #[inline]
    pub(in crate::tables) fn ignored_line(&self, text: &[u8], at_end: bool) -> Option<usize> {
        match text.first() {
            Some(b'\r' | b'\n') => Some(1),
            Some(b'#') if self.dialect.comments => {
                memchr::memchr2(b'\r', b'\n', text).map(|at| at + 1).or(at_end.then_some(text.len()))
            }
            Some(b' ') if self.fields.len() > 1 && self.dialect.delimiter != b' ' => {
                match text.iter().position(|byte| *byte != b' ') {
                    Some(end) => Some(if matches!(text[end], b'\r' | b'\n') { end + 1 } else { 0 }),
                    None => at_end.then_some(text.len()),
                }
            }
            _ => Some(0),
        }
    }

    /// Splits the record that starts the text, for the next call of `decode`. Returns its length with the first byte
    /// of its line break, or `None` if the text ends within it.
    #[inline]
    pub(in crate::tables) fn split(&mut self, text: &[u8], at_end: bool) -> Option<usize> {
        self.cells.clear();
        (self.has_stray_text, self.is_split) = (false, false);
        let mut at = 0;
        loop {
            // As in Flink, blanks may stand around a quoted cell.
            let blanks = text[at..].iter().take_while(|byte| **byte == b' ' && self.dialect.delimiter != b' ').count();
            let end = match self.dialect.quote {
                Some(quote) if text.get(at + blanks) == Some(&quote) => {
                    let cell = self.quoted(text, at + blanks + 1, quote)?;
                    let end = self.plain(text, cell.text.end + 1).text.end;
                    self.has_stray_text |= !text[cell.text.end + 1..end].trim_ascii().is_empty();
                    self.cells.push(cell);
                    end
                }
                _ => {
                    let cell = self.plain(text, at);
                    let end = cell.text.end;
                    self.cells.push(cell);
                    end
                }
            };
            if text.get(end) != Some(&self.dialect.delimiter) {
                self.is_split = end < text.len() || at_end;
                return self.is_split.then(|| text.len().min(end + 1));
            }
            at = end + 1;
        }
    }

    #[inline]
    fn plain(&self, text: &[u8], start: usize) -> Cell {
        let (mut at, mut is_escaped) = (start, false);
        loop {
            let end = memchr::memchr3(self.dialect.delimiter, b'\n', b'\r', &text[at..]).map_or(text.len(), |n| at + n);
            let Some(escape) = self.dialect.escape.and_then(|escape| memchr::memchr(escape, &text[at..end])) else {
                return Cell { text: start..end, is_escaped };
            };
            (at, is_escaped) = (text.len().min(at + escape + 2), true);
        }
    }

    fn quoted(&self, text: &[u8], start: usize, quote: u8) -> Option<Cell> {
        let mut at = start;
        loop {
            let found = at + memchr::memchr2(quote, self.dialect.escape.unwrap_or(quote), text.get(at..)?)?;
            if text[found] == quote && text.get(found + 1) != Some(&quote) {
                return Some(Cell { text: start..found, is_escaped: at > start });
            }
            at = found + 2;
        }
    }

    #[inline]
    fn text<'a>(&self, record: &'a [u8], cell: &Cell) -> Cow<'a, [u8]> {
        let text = &record[cell.text.clone()];
        if !cell.is_escaped {
            return Cow::Borrowed(text);
        }
        let (mut bytes, mut plain) = (text.iter().copied().peekable(), Vec::with_capacity(text.len()));
        while let Some(byte) = bytes.next() {
            if Some(byte) == self.dialect.escape {
                plain.extend(bytes.next().map(|escaped| match escaped {
                    b'n' => b'\n',
                    b'r' => b'\r',
                    b't' => b'\t',
                    other => other,
                }));
            } else {
                bytes.next_if(|next| *next == byte && Some(byte) == self.dialect.quote);
                plain.push(byte);
            }
        }
        Cow::Owned(plain)
    }

    /// Sets the fields of the current row.
    pub(super) fn decode(&mut self, record: &[u8], out: &mut Columns) -> Result<()> {
        if !self.is_split {
            let length = self.split(record, true).ok_or_else(|| bad("a quote is opened and never closed"))?;
            if !record[length..].trim_ascii().is_empty() {
                self.is_split = false;
                return Err(bad("the message has more than one line"));
            }
        }
        self.is_split = false;
        if self.has_stray_text {
            return Err(bad("text follows a closing quote").with_remedy("double the quotes within a quoted cell"));
        }
        let (width, wanted) = (self.cells.len(), self.layout.len());
        if !self.lenient && (width < wanted || self.cells[wanted..].iter().any(|cell| !cell.text.is_empty())) {
            return Err(bad(format!("the table has {wanted} columns, but the row has {width}"))
                .with_remedy("check 'csv.field-delimiter', and put quotes around cells that contain the delimiter"));
        }
        for (cell, field) in self.cells.iter().zip(&self.layout) {
            let Some(slot) = field.and_then(|field| self.fields[field].slot) else { continue };
            let builder = &mut out.builders[slot];
            if let Err(error) = self.convert(&self.text(record, cell), builder)
                && !self.lenient
            {
                return Err(in_column(error, &builder.column.name));
            }
        }
        Ok(())
    }

    #[inline]
    fn convert(&self, text: &[u8], builder: &mut Builder) -> Result<()> {
        if matches!(builder.column.ty, SqlType::String) && !self.is_null(text) {
            builder.push_text(&scalar::utf8(text)?);
        } else {
            builder.push(self.value(text, &builder.column.ty)?);
        }
        Ok(())
    }

    #[inline]
    fn is_null(&self, text: &[u8]) -> bool {
        self.dialect.null.as_ref().is_some_and(|null| null.as_bytes() == text)
    }

    #[inline]
    fn value(&self, text: &[u8], ty: &SqlType) -> Result<Value> {
        let elements = || text.split(|byte| *byte == self.dialect.element_delimiter);
        let list = |values: Result<Vec<Value>>| values.map(Value::List);
        match ty {
            _ if self.is_null(text) => Ok(Value::Null),
            SqlType::String | SqlType::Bytes => scalar::parse(text, ty),
            SqlType::Array(_) if text.is_empty() => Ok(Value::List(Vec::new())),
            _ if text.trim_ascii().is_empty() => Ok(Value::Null),
            SqlType::Array(element) => list(elements().map(|text| self.value(text, element)).collect()),
            SqlType::Row(fields) if elements().count() == fields.len() => {
                list(elements().zip(fields).map(|(text, field)| self.value(text, &field.ty)).collect())
            }
            SqlType::Row(_) => Err(scalar::mismatch(text, ty)),
            _ => scalar::parse(text, ty),
        }
    }
}
