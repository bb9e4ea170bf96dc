//! Reads CSV. A record is split in place, and only the cells of the columns that are read are converted.

mod runs;

use super::columns::{Builder, Columns};
use super::notations::{self, Written};
use super::{Field, bad, in_column, scalar};
use crate::DecimalMark;
use crate::csv::{self, Guard, Quoting, Splitter, Style};
use keystead_connectors::sql::Table;
use keystead_connectors::sql::options::printable;
use keystead_sql_types::data::{SqlType, Value};
use keystead_stream::{Error, Result};

pub(super) const OPTIONS: [&str; 12] = [
    "field-delimiter",
    "quote-character",
    "disable-quote-character",
    "escape-character",
    "array-element-delimiter",
    "null-literal",
    "allow-comments",
    "ignore-parse-errors",
    "header",
    "write-header",
    "escape-formulas",
    "decimal-mark",
];

#[derive(Clone)]
pub(super) struct Dialect {
    pub(super) syntax: csv::Dialect,
    /// Whether a file's header may use another delimiter.
    detects_delimiter: bool,
    pub(super) element_delimiter: u8,
    pub(super) null: Option<String>,
    /// Whether an empty cell without quotes is `NULL` in every type, so that empty text needs quotes.
    pub(super) has_bare_nulls: bool,
    pub(super) decimal: Option<DecimalMark>,
    comments: bool,
    /// Whether files start with a header; `None` if that is detected.
    has_header: Option<bool>,
    pub(super) writes_header: bool,
    pub(super) style: Style,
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
        let syntax = csv::Dialect {
            delimiter: delimiter.unwrap_or(b','),
            quote: (flag("disable-quote-character") != Ok(Some(true))).then_some(quote),
            escape: character("escape-character")?.filter(|escape| *escape != quote),
            // As in Flink, blanks may stand around a quoted cell.
            padded: true,
        };
        let guard = |is_on| if is_on { Guard::Reversible } else { Guard::Off };
        let null = table.option(&format!("{prefix}null-literal")).map(str::to_owned);
        let dialect = Dialect {
            syntax,
            detects_delimiter: delimiter.is_none(),
            element_delimiter: character("array-element-delimiter")?.unwrap_or(b';'),
            has_bare_nulls: table.connector() == "filesystem" && null.is_none() && syntax.quote.is_some(),
            null,
            decimal: table
                .choice(&format!("{prefix}decimal-mark"), &["point", "comma"])?
                .map(|mark| if mark == "comma" { DecimalMark::Comma } else { DecimalMark::Point }),
            comments: flag("allow-comments")?.unwrap_or(false),
            has_header: flag("header")?,
            writes_header: flag("write-header")?.or(flag("header")?).unwrap_or(false),
            style: Style {
                quoting: Quoting::Sparing,
                guard: guard(flag("escape-formulas")?.unwrap_or(table.connector() == "filesystem")),
            },
        };
        flag("disable-quote-character")?;
        if [syntax.quote, syntax.escape].contains(&Some(syntax.delimiter)) {
            return Err(table.invalid("the field delimiter is also the quote or escape character"));
        }
        Ok(dialect)
    }
}

/// A cell holds a scalar, or an array or row of scalars.
fn fits(ty: &SqlType) -> bool {
    let is_scalar = |ty: &SqlType| !ty.is_nested();
    match ty {
        SqlType::Array(element) => is_scalar(element),
        SqlType::Row(fields) => fields.iter().all(|field| is_scalar(&field.ty)),
        other => is_scalar(other),
    }
}

fn lacks_column(name: &str, header: &[String]) -> Error {
    let cause = format!("the header has no column '{}'; it has '{}'", printable(name), printable(&header.join("', '")));
    bad(cause).with_remedy(
        "name the columns as the file does; or take the cells in order, with 'csv.header' = 'true' to skip this row \
        or 'false' to read it",
    )
}

pub struct Decoder {
    dialect: Dialect,
    fields: Vec<Field>,
    /// For each cell of a record, the index of its field.
    layout: Vec<Option<usize>>,
    /// For each cell of the current file. Messages have none, unless the decimal mark is given.
    notations: Vec<Option<Written>>,
    lenient: bool,
    /// Has the delimiter of the current file.
    splitter: Splitter,
    /// Whether the splitter has the cells of the record that is decoded next.
    is_split: bool,
    /// Whether the current file's header has blanks after its delimiters, which are then no part of any cell.
    is_padded: bool,
    /// Whether rows without any text are left out, as spreadsheets write them between tables.
    skips_empty: bool,
    /// The current file's header if it lacks a column, and the error for that row.
    bad_header: Option<(Vec<u8>, Error)>,
    run: csv::Run,
    /// The rows of runs since the last bad one.
    good_rows: usize,
}

impl Decoder {
    pub(super) fn new(dialect: Dialect, fields: &[Field], lenient: bool) -> Decoder {
        let types: Vec<_> = fields.iter().map(|field| Some(&field.column.ty)).collect();
        let notations = dialect.decimal.map(|mark| notations::settle(&types, dialect.syntax, Some(mark), &[], 0));
        Decoder {
            splitter: Splitter::new(dialect.syntax),
            dialect,
            fields: fields.to_vec(),
            layout: (0..fields.len()).map(Some).collect(),
            notations: notations.unwrap_or_default(),
            lenient,
            is_split: false,
            is_padded: false,
            skips_empty: false,
            bad_header: None,
            run: csv::Run::default(),
            good_rows: 0,
        }
    }

    pub(super) fn for_same_file(&self) -> Decoder {
        Decoder {
            dialect: self.dialect.clone(),
            fields: self.fields.clone(),
            layout: self.layout.clone(),
            notations: self.notations.clone(),
            splitter: Splitter::new(self.splitter.dialect()),
            is_split: false,
            bad_header: self.bad_header.clone(),
            run: csv::Run::default(),
            ..*self
        }
    }

    /// Starts a file with its first text, and returns the length of its titles and header. A file that has been
    /// read in part is not refused.
    pub fn begin_file(&mut self, text: &[u8], is_resumed: bool) -> Result<usize> {
        let first_row = self.read_header(text, is_resumed)?;
        // With ignored errors, any other notation is NULL, as in Flink.
        if !self.lenient || self.dialect.decimal.is_some() {
            let types: Vec<_> = self.layout.iter().map(|field| Some(&self.fields[(*field)?].column.ty)).collect();
            self.notations = notations::settle(&types, self.splitter.dialect(), self.dialect.decimal, text, first_row);
        }
        Ok(first_row)
    }

    fn read_header(&mut self, text: &[u8], is_resumed: bool) -> Result<usize> {
        let mut start = 0;
        while let Some(length) = self.ignored_line(&text[start..], true).filter(|length| *length > 0) {
            start += length;
        }
        let Dialect { syntax, detects_delimiter, has_header, writes_header, .. } = self.dialect;
        let names: Vec<&str> = self.fields.iter().map(|field| field.column.name.as_str()).collect();
        (self.splitter, self.layout) = (Splitter::new(syntax), (0..names.len()).map(Some).collect());
        (self.is_split, self.is_padded, self.skips_empty, self.bad_header) = (false, false, false, None);
        if has_header == Some(false) {
            return Ok(0);
        }
        let Some(header) = csv::match_first_row(&text[start..], syntax, detects_delimiter, &names) else {
            let first_row = self.splitter.split(&text[start..], true).filter(|_| has_header == Some(true));
            return Ok(first_row.map_or(0, |length| start + length));
        };
        let is_in_order = header.columns.iter().enumerate().all(|(cell, column)| column.is_none_or(|at| at == cell));
        match (0..names.len()).find(|at| !header.columns.contains(&Some(*at))) {
            None => self.layout = header.columns,
            Some(_) if has_header == Some(true) => {}
            Some(missing) => {
                let error = lacks_column(names[missing], &header.names);
                let is_bad_row =
                    self.fields.iter().any(|field| field.slot.is_some() && field.column.ty != SqlType::String);
                // Jobs get past such a header with the error policy, or with the option that ignores errors.
                if !(is_resumed || is_in_order && (self.lenient || is_bad_row)) {
                    return Err(error);
                }
                self.bad_header = Some((text[start..][..header.length].trim_ascii().to_vec(), error));
                return Ok(0);
            }
        }
        (self.splitter, self.is_padded) = (Splitter::new(header.dialect), header.is_padded);
        // A table that writes a header writes a row of NULLs like this.
        self.skips_empty = !writes_header && names.len() > 1;
        Ok(start + header.length)
    }

    /// Whether the record that has just been split is left out.
    #[inline]
    pub fn is_skipped(&self) -> bool {
        self.skips_empty && self.splitter.cells().iter().all(|cell| cell.is_empty() && !cell.is_quoted())
    }

    /// The length of the blank line or comment that starts the text: 0 if there is none, `None` if it is incomplete.
    #[inline]
    pub fn ignored_line(&self, text: &[u8], at_end: bool) -> Option<usize> {
        match text.first() {
            Some(b'\r' | b'\n') => Some(1),
            Some(b'#') if self.dialect.comments => {
                memchr::memchr2(b'\r', b'\n', text).map(|at| at + 1).or(at_end.then_some(text.len()))
            }
            Some(b' ') if self.fields.len() > 1 && self.dialect.syntax.delimiter != b' ' => {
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
    pub fn split(&mut self, text: &[u8], at_end: bool) -> Option<usize> {
        let length = self.splitter.split(text, at_end);
        self.is_split = length.is_some();
        length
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
        if self.splitter.has_stray_text() {
            return Err(bad("text follows a closing quote").with_remedy("double the quotes within a quoted cell"));
        }
        let cells = self.splitter.cells();
        let (width, wanted) = (cells.len(), self.layout.len());
        if !self.lenient && (width < wanted || cells[wanted..].iter().any(|cell| !cell.is_empty())) {
            return Err(bad(format!("the table has {wanted} columns, but the row has {width}"))
                .with_remedy("check 'csv.field-delimiter', and put quotes around cells that contain the delimiter"));
        }
        for (at, (cell, field)) in cells.iter().zip(&self.layout).enumerate() {
            let Some(slot) = field.and_then(|field| self.fields[field].slot) else { continue };
            let builder = &mut out.builders[slot];
            let text = self.splitter.text(record, cell);
            let text = if self.is_padded && !cell.is_quoted() { text.trim_ascii() } else { &text };
            if text.is_empty() && !cell.is_quoted() && self.reads_bare_null(builder) {
                builder.push(Value::Null);
            } else if let Err(error) = self.convert(at, self.dialect.style.guard.remove_from(text), builder)
                && !self.lenient
            {
                let header = self.bad_header.as_ref().filter(|(header, _)| header.ends_with(record.trim_ascii()));
                return Err(header.map_or_else(|| in_column(error, &builder.column.name), |(_, error)| error.clone()));
            }
        }
        Ok(())
    }

    #[inline]
    fn convert(&self, cell: usize, text: &[u8], builder: &mut Builder) -> Result<()> {
        if matches!(builder.column.ty, SqlType::String) && !self.is_null(text) {
            builder.push_text(&scalar::utf8(text)?);
        } else if let Some(Some(written)) = self.notations.get(cell)
            && !text.trim_ascii().is_empty()
            && !self.is_null(text)
        {
            builder.push(written.parse(text, &builder.column.ty)?);
        } else {
            builder.push(self.value(text, &builder.column.ty)?);
        }
        Ok(())
    }

    /// Whether an empty cell without quotes is `NULL` in this column.
    #[inline]
    fn reads_bare_null(&self, builder: &Builder) -> bool {
        self.dialect.has_bare_nulls && builder.column.nullable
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
